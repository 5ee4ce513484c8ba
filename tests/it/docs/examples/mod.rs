//! The programs in `examples/`, run unchanged, and a new user's first steps.

mod compose;
mod first_steps;
mod guides;
mod ledgers;
mod move_an_application;
mod production;
mod readme;
mod rules;

use std::path::Path;

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::tools;
use crate::harness::{Channel, Supports, World};

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples");

/// The contents of the page's code blocks in one language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let blocks = page.split("```").skip(1).step_by(2);
    let blocks = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.collect()
}

#[tokio::test]
async fn each_example_sends_one_text_however_often_it_runs() {
    let world = World::new().await;
    let mut config = world.config().channel(Channel::new(
        "sms-transactional",
        AtMostOnce,
        Supports::Nothing,
    ));
    config.end = format!(
        "[intake]\nlisten = \"127.0.0.1:0\"\n[outbox.shop]\nurl = \"{}\"\n",
        world.database.url
    );
    let installed = world
        .nuncio(&config, &["outbox", "install", "--apply", "shop"])
        .await;
    assert_eq!(installed.code, Some(0), "{}", installed.stderr);
    let mut worker = world
        .start_with_roles(&config, "worker,resolver,intake,outbox")
        .await;
    let line = worker.wait_for_log("listening for notifications").await;
    let (_, address) = line
        .split_once("address=")
        .expect("the log has the address");
    let environment = [
        ("AMQP_URL", world.broker.url.to_string()),
        ("NUNCIO_EXCHANGE", config.exchange()),
        ("NUNCIO_URL", format!("http://{}", address.trim())),
        ("DATABASE_URL", world.database.url.to_string()),
    ];
    let programs = [
        "queue_.py",
        "http_.py",
        "outbox.py",
        "queue.mjs",
        "http.mjs",
        "outbox.mjs",
    ];
    for (order, name) in programs.iter().enumerate() {
        let mut run = if name.ends_with(".mjs") {
            tools::node(&Path::new(EXAMPLES).join("node").join(name)).await
        } else {
            let mut python = tools::python().await;
            python.arg(Path::new(EXAMPLES).join("python").join(name));
            python
        };
        run.arg(order.to_string()).envs(environment.clone());
        for _ in 0..2 {
            let output = run.output().await.expect("an interpreter");
            assert!(output.status.success(), "{name}: {output:?}");
        }
    }
    let rows = world.wait_until_terminal(programs.len()).await;
    assert!(
        rows.iter().all(|row| (row.phase, row.sends) == (Sent, 1)),
        "{rows:#?}"
    );
    worker.stop().await;
    world.audit(&config).await;
}
