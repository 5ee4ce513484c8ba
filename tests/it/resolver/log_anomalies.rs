//! Unexpected records in a provider's log or idempotency cache.

use nuncio::domain::message::identity::send_key;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Proxy, Supports, World};

/// The gateway retries internally, so one request produces two messages. nuncio must not add a third.
#[tokio::test]
async fn two_log_records_for_one_request_are_flagged_and_cause_no_resend() {
    use Supports::{FuzzyLookup, Lookup};
    let world = World::new().await;
    let mut config = world.config();
    let table = [
        ("a", Lookup, AtMostOnce, Phase::Sent),
        ("b", Lookup, AtLeastOnce, Phase::Sent),
        ("c", FuzzyLookup, AtMostOnce, Phase::Parked),
        ("d", FuzzyLookup, AtLeastOnce, Phase::Parked),
    ];
    let mut proxies = Vec::new();
    for (name, supports, policy, _) in table {
        let proxy = Proxy::for_address(world.sandbox.address).await;
        proxy.cut_after("content of");
        let channel = Channel::new(name, policy, supports).provider_at(proxy.address);
        config = config.channel(channel);
        proxies.push(proxy);
    }
    let twice = |name| (World::reference(name, name), vec![Fault::Twice]);
    world
        .sandbox
        .script(table.map(|(name, ..)| twice(name)))
        .await;
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    for (name, ..) in table {
        publisher.send(name, name).await;
    }
    world.wait_until_terminal(table.len()).await;
    worker.stop().await;
    for (name, supports, _, phase) in table {
        let row = world.row(name, name).await;
        assert_eq!(row.phase, phase, "{row:?}");
        let arrived = world
            .sandbox
            .requests_for(World::reference(name, name))
            .await;
        assert_eq!(
            (arrived.requests.len(), arrived.accepted),
            (1, 2),
            "{row:?}"
        );
        if supports == Lookup {
            assert_eq!(row.settled_by.as_deref(), Some("look_up"));
            let history = world.history(name, name).await;
            let flagged = history
                .iter()
                .find(|entry| entry.detail.contains("2 messages, more than nuncio sent"));
            let flagged = &flagged.unwrap_or_else(|| panic!("{history:?}")).detail;
            let id = row.provider_id.expect("the provider's id");
            assert!(flagged.contains(&id) && flagged.contains(", "), "{flagged}");
        }
    }
}

/// The provider caches the first request's failure under its key. Only a new key can succeed, and at-most-once uses one
/// only if the old key certainly had no effect.
#[tokio::test]
async fn a_cached_failure_leads_to_one_new_key_or_a_parked_row() {
    use Supports::{Replay, ReplayAndLookup};
    let world = World::new().await;
    let mut config = world.config();
    // Channel, provider capability, policy, final phase, keys used, and possible duplicates.
    let table = [
        ("a", ReplayAndLookup, AtMostOnce, Phase::Sent, 2, 0),
        ("b", ReplayAndLookup, AtLeastOnce, Phase::Sent, 2, 0),
        ("c", Replay, AtMostOnce, Phase::Parked, 1, 0),
        ("d", Replay, AtLeastOnce, Phase::Sent, 2, 1),
    ];
    for (name, supports, policy, ..) in table {
        config = config.channel(Channel::new(name, policy, supports).with_punctual_log());
    }
    let cached = |name| {
        (
            World::reference(name, "order-1"),
            vec![Fault::Fail500Cached],
        )
    };
    world
        .sandbox
        .script(table.map(|(name, ..)| cached(name)))
        .await;
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    for (name, ..) in table {
        publisher.send(name, "order-1").await;
    }
    world.wait_until_terminal(table.len()).await;
    worker.stop().await;
    for (name, _, _, phase, generation, duplicates) in table {
        let row = world.row(name, "order-1").await;
        assert_eq!(row.phase, phase, "{row:?}");
        assert_eq!(
            (row.generation, row.possible_duplicates),
            (generation, duplicates),
            "{row:?}"
        );
        let counts = world.sandbox.counts().await;
        let keys = (1..=2).map(|n| send_key(name, "order-1", n).to_string());
        let sent: u64 = keys.filter_map(|key| counts.get(&key)).sum();
        assert_eq!(sent, u64::from(phase == Phase::Sent), "{row:?}");
        let history = world.history(name, "order-1").await;
        assert!(
            history
                .iter()
                .any(|line| line.detail.contains("stored failure")),
            "the history mentions the cached failure: {history:?}"
        );
        // The original and one replay, however long the log takes to settle.
        let tried = world
            .sandbox
            .requests_for(World::reference(name, "order-1"))
            .await;
        assert_eq!(tried.requests.len(), 2, "{tried:?}");
    }
    let parked = world.row("c", "order-1").await;
    assert_eq!(parked.doubt_cause.as_deref(), Some("replayed_failure"));
    world.audit(&config).await;
}
