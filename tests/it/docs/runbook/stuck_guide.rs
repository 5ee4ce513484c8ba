//! The commands of docs/guides/stuck.md, with the example configuration's channels in place of the guide's.

use nuncio::domain::phase::Phase::{Queued, Sent, Unconfirmed};
use nuncio::domain::send::outcome::Doubt;
use uuid::Uuid;

use super::page::normalize;
use super::system::System;
use crate::docs::references::assert_quotes;
use crate::harness::body;
use crate::harness::manual::{blocks, page};

fn guide() -> String {
    page("docs/guides/stuck.md").replace("sms-marketing", "sms")
}

async fn run(system: &mut System, command: &str) -> String {
    let result = system.run(command).await;
    println!("$ {command}\n{}", result.output);
    assert_eq!(result.code, 0, "{command}");
    result.output
}

/// Dates the notification's only request six minutes back, which is past the log's settle time.
async fn backdate(system: &System, id: Uuid) {
    let columns = [
        "accepted_at",
        "first_request_at",
        "last_request_at",
        "doubt_since",
    ];
    let times = columns.map(|column| format!("{column} = now() - interval '6 min'"));
    system.ledger.set(id, &times.join(", ")).await;
}

#[tokio::test]
async fn a_message_in_doubt_looks_as_shown() {
    let mut system = System::new().await;
    let worker = system.world.start(&system.config).await;
    let id = system.ledger.doubtful("spring/7").await;
    backdate(&system, id).await;
    let details = "recipient = '+442079460018', doubt_cause = 'server_error'";
    system.ledger.set(id, details).await;
    let transcript = format!("\n{}", blocks(&guide(), "console").concat());
    for step in transcript.split("\n$ ").skip(1) {
        let (command, shown) = step.split_once('\n').expect("a command and its output");
        let printed = run(&mut system, command).await;
        let shown: Vec<String> = shown.lines().map(normalize).collect();
        assert_quotes(&shown.join("\n"), &normalize(&printed));
    }
    worker.stop().await;
}

#[tokio::test]
async fn each_decision_settles_a_parked_message() {
    let mut system = System::new().await;
    let guide = guide();
    let mut commands = blocks(&guide, "sh")[0].lines();
    for phase in [Sent, Queued, Unconfirmed] {
        let command = commands.find(|line| !line.starts_with('#'));
        let command = command.expect("three decisions");
        let id = system.ledger.parked(phase.as_str(), Doubt::Timeout).await;
        run(&mut system, &command.replace("spring/7", phase.as_str())).await;
        assert_eq!(system.ledger.row(id).await.phase, phase);
    }
}

#[tokio::test]
async fn a_parked_message_that_the_log_lacks_is_resent() {
    let mut system = System::new().await;
    // A later message shows that the log has caught up.
    let worker = system.world.start(&system.config).await;
    let publisher = system.world.publisher(&system.config).await;
    publisher.json("sms", &body("sms", "spring/8")).await;
    drop(publisher);
    system.world.wait_until_terminal(1).await;
    worker.stop().await;
    let id = system.ledger.parked("spring/7", Doubt::Timeout).await;
    backdate(&system, id).await;

    run(&mut system, blocks(&guide(), "sh")[1].trim()).await;
    assert_eq!(system.ledger.row(id).await.phase, Queued);
}
