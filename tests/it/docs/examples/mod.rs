//! The programs in `examples/`, run unchanged, and a new user's first steps.

mod compose;
mod first_steps;
mod guides;
mod ledgers;
mod move_an_application;
mod production;
mod rabbitmq;
mod readme;
mod rules;

use std::path::Path;

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;
use tokio::process::Command;

use crate::harness::manual::blocks;
use crate::harness::tools;
use crate::harness::{Channel, Proxy, Supports, World};

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples");

/// The command that runs a Python or Node.js program.
async fn interpreter(program: &Path) -> Command {
    if program.extension().is_some_and(|it| it == "mjs") {
        return tools::node(program).await;
    }
    let mut python = tools::python().await;
    python.arg(program);
    python
}

#[tokio::test]
async fn each_example_sends_one_text_despite_a_cut_connection_and_a_second_run() {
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
    let api = Proxy::for_address(address.trim().parse().expect("an address")).await;
    let broker = Proxy::for_url(&world.broker.url).await;
    let mut proxied = config.clone().broker_via(broker.address);
    let environment = [
        ("AMQP_URL", proxied.broker_url().to_string()),
        ("NUNCIO_EXCHANGE", config.exchange()),
        ("NUNCIO_URL", format!("http://{}", api.address)),
        ("DATABASE_URL", world.database.url.to_string()),
    ];
    let programs = [
        ("python/queue_.py", Some(&broker)),
        ("python/http_.py", Some(&api)),
        ("python/outbox.py", None),
        ("node/queue.mjs", Some(&broker)),
        ("node/http.mjs", Some(&api)),
        ("node/outbox.mjs", None),
    ];
    for (order, (name, proxy)) in programs.iter().enumerate() {
        if let Some(proxy) = proxy {
            // The message arrives, but its confirmation is lost.
            proxy.cut_after(&format!("order/{order}/shipped"));
        }
        let mut run = interpreter(&Path::new(EXAMPLES).join(name)).await;
        run.arg(order.to_string()).envs(environment.clone());
        for _ in 0..2 {
            let output = run.output().await.expect("an interpreter");
            assert!(output.status.success(), "{name}: {output:?}");
        }
    }
    assert_eq!((broker.traps_fired(), api.traps_fired()), (2, 2));
    let rows = world.wait_until_terminal(programs.len()).await;
    assert!(
        rows.iter().all(|row| (row.phase, row.sends) == (Sent, 1)),
        "{rows:#?}"
    );
    worker.stop().await;
    world.audit(&config).await;
}
