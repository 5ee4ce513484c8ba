//! The examples of the README and of docs/guides/policy.md.

use super::blocks;
use super::first_steps::{directory, run_step, shell};
use crate::docs::references::page;
use crate::harness::World;
use crate::providers::fake::{Fake, Fault};
use crate::providers::postmark::postmark;

const INTAKE: &str = "127.0.0.1:8082";

/// The command of the page's `console` block, and the lines that it quotes from the output.
fn transcript(page: &str) -> (&str, &str) {
    blocks(page, "console")[0]
        .strip_prefix("$ ")
        .and_then(|block| block.split_once('\n'))
        .expect("a command and its output")
}

/// `…` stands for omitted text.
fn assert_quotes(quoted: &str, printed: &str) {
    let mut rest = printed;
    for part in quoted.split(['\n', '…']) {
        let found = rest.split_once(part);
        (_, rest) = found.unwrap_or_else(|| panic!("no {part:?} in:\n{printed}"));
    }
}

#[tokio::test]
async fn the_readme_example_sends_one_email_although_the_response_is_lost() {
    let world = World::new().await;
    let directory = directory(&world);
    let readme = page("README.md");
    let provider = Fake::serve(postmark).await;
    provider.inject(Fault::LoseResponse);

    let mut config = world.config();
    config.whole = Some(format!(
        "{}test_url = \"{}\"\n[http]\nlisten = \"127.0.0.1:0\"\n",
        blocks(readme, "toml")[0].replace(INTAKE, "127.0.0.1:0"),
        provider.url
    ));
    let variables = [
        ("NUNCIO_CONFIG", world.file(&config).display().to_string()),
        ("NUNCIO_DATABASE_URL", world.database.url.to_string()),
        ("POSTMARK_SERVER_TOKEN", "server_token".to_owned()),
    ];
    let mut worker = world.spawn_with(&config, &[], &variables);
    let line = worker.wait_for_log("listening for notifications").await;
    let (_, address) = line.split_once("address=").expect("a logged address");
    worker.ready().await;

    let post = blocks(readme, "sh")
        .into_iter()
        .find(|block| block.starts_with(&format!("curl {INTAKE}/")))
        .expect("a request");
    let post = post.replace(INTAKE, address.trim());
    for _ in 0..2 {
        run_step(&directory, &post, &variables).await;
        world.wait_until_terminal(1).await;
    }

    let (explain, quoted) = transcript(readme);
    let output = shell(&directory, explain, &variables).await;
    let times = regex::Regex::new(r"\d\d:\d\d:\d\d|\d+ s ago").expect("a valid pattern");
    assert_quotes(
        &times.replace_all(quoted, "…"),
        &String::from_utf8_lossy(&output.stdout),
    );
    worker.stop().await;
    assert_eq!(provider.state().accepted.len(), 1);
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
