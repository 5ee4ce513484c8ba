//! docs/guides/rabbitmq.md, followed in Python and in Node.js.

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use super::first_steps::{directory, isolate, run_step};
use super::{blocks, interpreter};
use crate::harness::manual::page;
use crate::harness::{WAIT_TIMEOUT, World};

const GUIDE: &str = "docs/guides/rabbitmq.md";

#[test]
fn the_guide_shows_the_example_programs_unchanged() {
    for (language, files) in [
        ("python", ["python/queue_.py", "python/outcomes.py"]),
        ("js", ["node/queue.mjs", "node/outcomes.mjs"]),
    ] {
        let programs = files.map(|file| page(&format!("examples/{file}")));
        assert_eq!(blocks(page(GUIDE), language), programs);
    }
}

#[tokio::test]
async fn a_producer_hears_that_its_text_was_sent_in_python() {
    follow("python", "py").await;
}

#[tokio::test]
async fn a_producer_hears_that_its_text_was_sent_in_node() {
    follow("js", "mjs").await;
}

async fn follow(language: &str, extension: &str) {
    let world = World::new().await;
    let directory = directory(&world);
    let guide = page(GUIDE);
    let init = guide.split('`').find(|it| it.starts_with("nuncio init"));
    let enable_events = blocks(guide, "sh")[0].lines().next();
    for command in [init, enable_events] {
        run_step(&directory, command.expect("a command"), &[]).await;
    }
    let written = std::fs::read_to_string(directory.join("nuncio.toml")).expect("a configuration");
    // The file ends with `[events]`.
    let exchange = world.config().exchange();
    let text = format!("{written}exchange = \"{exchange}.events\"\n[broker]\nenabled = true\n");
    let config = isolate(&world, &text);
    let programs = blocks(guide, language);

    // The consumer starts first, when nothing has declared the exchange.
    let mut consumer = save(&world, &format!("consumer.{extension}"), programs[1]).await;
    let consumer = consumer.stdout(Stdio::piped()).spawn();
    let mut consumer = consumer.expect("an interpreter");
    let mut lines = BufReader::new(consumer.stdout.take().expect("a pipe")).lines();
    let mut next_line = async || {
        let line = tokio::time::timeout(WAIT_TIMEOUT, lines.next_line()).await;
        let line = line.expect("the consumer prints a line").expect("UTF-8");
        line.expect("the consumer is running")
    };
    let mut printed = vec![next_line().await];

    let mut worker = world.spawn(&config, &[]);
    worker.ready().await;
    let mut producer = save(&world, &format!("producer.{extension}"), programs[0]).await;
    let output = producer.arg("43").output().await.expect("an interpreter");
    assert!(output.status.success(), "{output:?}");
    printed.push(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    printed.push(next_line().await);

    let shown = blocks(guide, "console")[1].lines();
    let shown: Vec<&str> = shown.filter(|line| !line.starts_with("$ ")).collect();
    assert_eq!(printed, shown);
    let variables = [("NUNCIO_CONFIG", world.file(&config).display().to_string())];
    let explain = "nuncio explain order/43/shipped # Sent";
    run_step(&directory, explain, &variables).await;
    worker.stop().await;
    assert_eq!(world.sandbox.summary().await["sent"], 1);
}

/// Saves a program with the world's exchanges and queue, and returns the command that runs it.
async fn save(world: &World, name: &str, source: &str) -> Command {
    let exchange = world.config().exchange();
    let source = source
        .replace("nuncio.events", &format!("{exchange}.events"))
        .replace("shop.outcomes", &format!("{exchange}.outcomes"));
    let path = directory(world).join(name);
    std::fs::write(&path, source).expect("the program is written");
    let mut command = interpreter(&path).await;
    command
        .env("AMQP_URL", world.broker.url.as_str())
        .env("NUNCIO_EXCHANGE", exchange);
    command
}
