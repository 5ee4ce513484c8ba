//! After a template change, a message in doubt is replayed with its original bytes.

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use crate::harness::Supports::{Replay, Tombstone};
use crate::harness::{Channel, Config, World};

const KEY: &str = "order-1";

/// One channel for each policy and kind of deduplication. Requests include the default sender.
fn channels(world: &World) -> Config {
    let mut config = world.config();
    for (name, policy, supports) in [
        ("once", AtMostOnce, Replay),
        ("least", AtLeastOnce, Replay),
        ("tombstone", AtLeastOnce, Tombstone),
    ] {
        let mut channel = Channel::new(name, policy, supports)
            .setting("from = \"ACME\"")
            .field("sender", "{{ from }}");
        channel.provider_extra = "auth = { bearer = \"hush\" }".into();
        config = config.channel(channel);
    }
    config
}

/// Sends one message per channel, loses its response, and stops the worker.
async fn lose_responses(world: &World, config: &Config) {
    let faults = config.channels.iter().map(|channel| {
        let reference = World::reference(&channel.name, KEY);
        (reference, vec![Fault::CutAfterAccept])
    });
    world.sandbox.script(faults).await;
    let worker = world.start_with_roles(config, "worker").await;
    let publisher = world.publisher(config).await;
    for channel in &config.channels {
        publisher.send(&channel.name, KEY).await;
        let in_doubt = |row: &crate::harness::Row| row.doubt_since.is_some();
        world
            .wait_for_row("in doubt", &channel.name, KEY, in_doubt)
            .await;
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_replay_after_a_template_and_sender_change_causes_no_duplicate() {
    let world = World::new().await;
    let mut config = channels(&world);
    lose_responses(&world, &config).await;

    for channel in &mut config.channels {
        channel.more = channel.more.replace("ACME", "ACME Ltd");
        // The messages in doubt lack what the new template needs.
        *channel = channel
            .clone()
            .field("priority", "p{{ metadata.priority }}");
    }
    let worker = world.start(&config).await;
    for row in world.wait_until_terminal(config.channels.len()).await {
        let proof = row.settled_by.as_deref();
        assert_eq!((row.phase, proof), (Sent, Some("replay")), "{row:?}");
        assert_eq!((row.generation, row.possible_duplicates), (1, 0), "{row:?}");
        let arrived = world.sandbox.requests_for(row.id).await;
        assert_eq!(
            (arrived.accepted, arrived.requests.len()),
            (1, 2),
            "{row:?}"
        );
    }
    worker.stop().await;

    let templates: Vec<String> = sqlx::query_scalar("select form from request_form")
        .fetch_all(&world.database.pool)
        .await
        .expect("the ledger can be read");
    assert_eq!(templates.len(), 2 * config.channels.len());
    let has_a_secret = |template: &String| template.contains("hush");
    assert!(!templates.iter().any(has_a_secret), "{templates:#?}");
}
