//! Deciding from the provider's log while the resolver still has the messages.

use std::time::Duration;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;

use super::{ConsoleClient, token_config};
use crate::harness::console::address;
use crate::harness::{Channel, Supports, World, execute, wait_until};

const ANN: [(&str, &str); 2] = [
    ("authorization", "Bearer annann"),
    ("accept", "application/json"),
];

const FORM: [(&str, &str); 5] = [
    ("decision", "proof_listing"),
    ("provider", "sms"),
    ("phase", "sending,parked"),
    ("rest", "resend"),
    ("reason", "crash"),
];

#[tokio::test(flavor = "multi_thread")]
async fn after_a_crash_a_settled_log_resends_exactly_what_the_provider_never_got() {
    let world = World::new().await;
    let config = |settle: &str| {
        let mut channel = Channel::new("sms", AtMostOnce, Supports::Lookup).timeouts("5m", "6m");
        channel.settle = settle.into();
        let mut config = world.config().channel(channel).grace("6m");
        config.end = format!(
            "[console]\nlisten = '127.0.0.1:0'\n{}",
            token_config("ann", "act")
        );
        config
    };
    let id = |key| World::reference("sms", key);
    let faults = [
        ("arrived", Fault::Hang),
        ("lost", Fault::HangBefore),
        ("replaying", Fault::HangBefore),
        ("replayed", Fault::HangBefore),
    ];
    world
        .sandbox
        .script(faults.map(|(key, fault)| (id(key), vec![fault])))
        .await;
    let mut worker = world.start_with_roles(&config("15m"), "worker").await;
    let publisher = world.publisher(&config("15m")).await;
    for (key, _) in faults {
        publisher.send("sms", key).await;
        world.sandbox.wait_for_requests(id(key), 1).await;
    }
    world.sandbox.wait_for_sends(id("arrived"), 1).await;
    worker.kill().await;
    world.advance_time(Duration::from_mins(7)).await;

    let mut settled = world.start_with_roles(&config("1s"), "console").await;
    let settled = ConsoleClient::new(address(&mut settled).await);
    let page = settled
        .submit("/decisions/listing", &ANN[..1], &FORM)
        .await
        .text;
    assert!(
        page.contains("Trust the log")
            && page.contains(r#"type="hidden" name="proof_complete" value="yes""#),
        "{page}"
    );

    let mut early = world
        .start_with_roles(&config("15m"), "worker,console")
        .await;
    publisher.send("sms", "control").await;
    world
        .wait_for_row("is sent", "sms", "control", |row| row.phase == Phase::Sent)
        .await;
    let console = ConsoleClient::new(address(&mut early).await);
    for path in ["/list".to_owned(), format!("/notifications/{}", id("lost"))] {
        let page = console.get(&path, &ANN[..1]).await.text;
        assert!(
            page.contains("/decisions/listing") && page.contains("settles at"),
            "{page}"
        );
    }
    let plan = console.post("/decisions/listing", &ANN, &FORM).await.json();
    assert!(
        plan["count"] == 1 && plan["file"]["settles_at"].is_string(),
        "{plan}"
    );

    let console = settled;
    let plan = console.post("/decisions/listing", &ANN, &FORM).await.json();
    assert!(plan["count"] == 4 && plan["file"]["absent"] == 3, "{plan}");

    // Before the confirmation, a resolver checks them all, and repeats two requests.
    execute(&world,
        "update entry set attempt = attempt + 1, due_at = now() + interval '1 hour',
            doubt_since = now(), doubt_cause = 'worker_lost', doubt_generation = 1,
            last_request_at = case key when 'replaying' then now() + interval '1 hour' when 'replayed' then now() else last_request_at end
         where key <> 'control'",
    )
    .await;
    let path = format!("/decisions/{}", plan["id"]);
    console.post(&path, &ANN, &[("expect", "4")]).await;
    let done = wait_until("the decision is applied", async || {
        Some(console.get(&path, &ANN).await.json()).filter(|it| it["left"] == 0)
    })
    .await;
    assert!(done["done"] == 2 && done["moved"] == 2, "{done}");
    world
        .wait_for_row("is resent", "sms", "lost", |row| row.phase == Phase::Sent)
        .await;
    let received = world.sandbox.counts().await;
    for (key, expected) in [
        ("arrived", (Phase::Sent, 0, 1)),
        ("lost", (Phase::Sent, 1, 1)),
        ("replaying", (Phase::Sending, 0, 0)),
        ("replayed", (Phase::Sending, 0, 0)),
    ] {
        let row = world.row("sms", key).await;
        let copies = received.get(&id(key).to_string()).copied().unwrap_or(0);
        assert_eq!(
            (row.phase, row.possible_duplicates, copies),
            expected,
            "{key}"
        );
    }
}
