//! The examples of the README, of `nuncio dev` and of docs/guides/policy.md.

use super::blocks;
use super::first_steps::{directory, run_step, shell};
use crate::dev::Dev;
use crate::docs::references::assert_quotes;
use crate::harness::manual::page;
use crate::harness::{HttpClient, World, wait_until};

/// The command of the page's `console` block, and the lines that it quotes from the output.
fn transcript(page: &str) -> (&str, &str) {
    blocks(page, "console")[0]
        .strip_prefix("$ ")
        .and_then(|block| block.split_once('\n'))
        .expect("a command and its output")
}

/// Runs a block of commands against `nuncio dev`.
async fn run_in(dev: &Dev, commands: &str) {
    let commands = commands
        .replace("\\\n", "")
        .replace("127.0.0.1:8082", dev.printed("api"))
        .replace("127.0.0.1:8083/inbox", dev.printed("inbox"));
    for command in commands.lines() {
        run_step(&dev.folder, command, &[]).await;
    }
}

#[tokio::test]
async fn the_readme_example_sends_one_email_although_the_response_is_lost() {
    let readme = page("README.md");
    let mut dev = Dev::new();
    dev.start(&[], &[]).await;
    dev.set_fault("postmark", "lose_response").await;
    let post = blocks(readme, "sh")
        .into_iter()
        .find(|block| block.starts_with("curl "));
    for _ in 0..2 {
        run_in(&dev, post.expect("a request")).await;
    }
    let copies = dev.wait_for_copies("order/42", 1).await;
    let path = format!(
        "notifications/{}",
        copies[0]["notification"]["id"].as_str().expect("an id")
    );
    let (http, url) = (
        HttpClient::new(),
        dev.printed("inbox").replace("inbox", &path),
    );
    let shown = wait_until("the receipt has arrived", async || {
        Some(http.get(&url).await.text).filter(|it| it.contains("receipt:"))
    })
    .await;
    // Each line has a time, an actor and an event.
    for line in blocks(readme, "text")[0].lines() {
        assert_quotes(line.rsplit("  ").next().expect("an event"), &shown);
    }
    dev.stop().await;
}

#[tokio::test]
async fn the_tutorial_and_the_guide_use_nuncio_dev_as_written() {
    let mut dev = Dev::new();
    dev.start(&[], &[]).await;
    for (path, end) in [
        ("docs/get-started/tutorial.md", "## Step 2"),
        ("docs/guides/develop.md", "## Run your tests"),
    ] {
        let (text, _) = page(path).split_once(end).expect("the end");
        let blocks = blocks(text, "sh");
        assert_eq!(blocks[0], "nuncio dev\n");
        for block in &blocks[1..] {
            run_in(&dev, block).await;
        }
    }
    for key in ["login/1", "welcome/1"] {
        dev.wait_for_copies(key, 1).await;
    }
    dev.stop().await;
}

#[tokio::test]
async fn plan_recommends_what_the_policy_guide_and_init_do() {
    let world = World::new().await;
    let directory = directory(&world);
    run_step(&directory, "nuncio init --provider twilio", &[]).await;
    let guide = page("docs/guides/policy.md");
    let options = guide.split('`').find(|code| code.starts_with("--channel"));
    let campaign = format!("nuncio plan {}", options.expect("options for a campaign"));
    for (command, quoted) in [
        transcript(guide),
        (&campaign, "now at-most-once…at-most-once is cheaper: "),
    ] {
        let output = shell(&directory, command, &[]).await;
        assert_quotes(quoted, &String::from_utf8_lossy(&output.stdout));
    }
}
