//! Several recipients through a provider that cannot show them.

use axum::http::StatusCode;
use nuncio::domain::phase::Phase::{Queued, Sent};
use serde_json::{Value, json};

use super::{Service, config};
use crate::harness::{Config, Row, World, execute, wait_until};

fn with_private_copies(mut config: Config, is_allowed: bool) -> Config {
    let setting = format!("private_copies = {is_allowed}\nmax_attachments");
    config.end = config.end.replace("max_attachments", &setting);
    config
}

fn with_cc() -> Value {
    json!({ "key": "k", "to": "ann@example.org", "cc": "bob@example.org", "subject": "Hi", "text": "Hello" })
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_each_recipient_gets_a_private_copy_and_explain_says_so() {
    let (world, service) = (World::new().await, Service::serve().await);
    let config = config(&world, "1MB", &[("resend", &service.url)]);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.json("mail", &with_cc()).await;
    let rows = world.wait_until_terminal(2).await;
    worker.stop().await;
    assert!(rows.iter().all(|row| row.phase == Sent));
    assert_eq!(service.state().requests.len(), 2);
    let copy = rows.iter().find(|row| row.key != "k").unwrap();
    let explained = world.nuncio(&config, &["explain", &copy.key]).await.stdout;
    assert!(explained.contains("only its own recipient"), "{explained}");
}

#[tokio::test(flavor = "multi_thread")]
async fn forbidding_private_copies_holds_a_queued_one_of_0_6_0_and_replays_one_in_doubt() {
    let (world, service) = (World::new().await, Service::serve().await);
    let [allowing, forbidding] = [true, false].map(|is_allowed| {
        let config = config(&world, "1MB", &[("resend", &service.url)]);
        with_private_copies(config, is_allowed)
    });
    let failures = [StatusCode::BAD_GATEWAY; 2];
    service.state().failures.extend(failures);
    // Without the resolver, both copies stay in doubt.
    let worker = world.start_with_roles(&allowing, "worker").await;
    let publisher = world.publisher(&allowing).await;
    let mut later = with_cc();
    later["key"] = "later".into();
    later["send_at"] = "2999-01-01T00:00:00Z".into();
    publisher.json("mail", &later).await;
    publisher.json("mail", &with_cc()).await;
    world
        .wait_for_row("scheduled", "mail", "later", |_| true)
        .await;
    let has_both = async || (service.state().requests.len() == 2).then_some(());
    wait_until("both copies are requested", has_both).await;
    worker.stop().await;

    let as_released = r#"update entry set due_at = now(), content = convert_to(replace(convert_from(content, 'UTF8'),
        '"extended":{}', '"extended":{"shown":{"to":["ann@example.org"],"cc":["bob@example.org"]}}'), 'UTF8')"#;
    execute(&world, as_released).await;
    let worker = world.start(&forbidding).await;
    let is_sent = |row: &Row| row.phase == Sent;
    let row = world.wait_for_row("sent", "mail", "k", is_sent).await;
    assert_eq!(row.settled_by.as_deref(), Some("replay"));
    let is_held = |row: &Row| row.phase == Queued && row.last_text.is_some();
    let row = world.wait_for_row("held", "mail", "later", is_held).await;
    assert_eq!(row.sends, 0);
    assert!(row.last_text.unwrap().contains("private_copies = true"));
    let requests = service.state().requests.clone();
    assert!(requests[2..].iter().all(|it| requests[..2].contains(it)));
    worker.stop().await;
}
