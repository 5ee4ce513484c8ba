//! `latest_only` stops a message that was in doubt before the channel had that setting.

use nuncio::domain::phase::Phase::{Queued, Superseded};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::Fault;

use super::routes::{american, message, send};
use crate::harness::{Channel, Config, Supports, World, execute};

fn config(world: &World, supports: Supports, latest_only: bool) -> Config {
    let mut channel = Channel::new("sms", AtLeastOnce, supports)
        .setting("expires_after = \"1h\"\nresend.first = \"200ms\"")
        .setting(&format!("latest_only = {latest_only}"));
    if supports == Supports::Lookup {
        channel.provider_extra = "trust_absence = \"always\"".into();
    }
    world.config().channel(channel)
}

/// Leaves the message `old` in doubt, with no process running. Returns the configuration with `latest_only`.
async fn in_doubt(supports: Supports) -> (World, Config) {
    let world = World::new().await;
    let (config, latest_only) = (
        config(&world, supports, false),
        config(&world, supports, true),
    );
    world
        .sandbox
        .script([(World::reference("sms", "old"), vec![Fault::Fail500])])
        .await;
    let worker = world.start_with_roles(&config, "worker").await;
    world
        .publisher(&config)
        .await
        .json("sms", &message("old", &american(0)))
        .await;
    world
        .wait_for_row("is in doubt", "sms", "old", |row| row.doubt_since.is_some())
        .await;
    worker.stop().await;
    execute(
        &world,
        "update entry set accepted_at = accepted_at - interval '1 min'",
    )
    .await;
    (world, latest_only)
}

async fn send_newer(world: &World, config: &Config) {
    let worker = world.start_with_roles(config, "worker").await;
    send(
        world,
        &world.publisher(config).await,
        "sms",
        message("new", &american(0)),
    )
    .await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_message_supersedes_a_resend_after_proved_absence() {
    let (world, config) = in_doubt(Supports::Lookup).await;
    let resolver = world.start_with_roles(&config, "resolver").await;
    world
        .wait_for_row("is queued", "sms", "old", |row| row.phase == Queued)
        .await;
    resolver.stop().await;
    execute(
        &world,
        "update entry set due_at = due_at + interval '1 hour'",
    )
    .await;
    send_newer(&world, &config).await;
    execute(
        &world,
        "update entry set due_at = now() where due_at is not null",
    )
    .await;
    let _worker = world.start(&config).await;
    let row = world
        .wait_for_row("is final", "sms", "old", |row| row.phase.is_final())
        .await;
    assert_eq!((row.phase, row.possible_duplicates), (Superseded, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_says_when_a_code_in_doubt_is_overtaken() {
    let (world, config) = in_doubt(Supports::Nothing).await;
    let explain = async || world.nuncio(&config, &["explain", "old"]).await.stdout;
    assert!(!explain().await.contains("overtaken"));
    send_newer(&world, &config).await;
    let text = explain().await;
    assert!(
        text.contains("has overtaken it") && !text.contains("parks it"),
        "{text}"
    );
}
