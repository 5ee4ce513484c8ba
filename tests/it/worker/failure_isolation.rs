//! One message's failure does not affect other messages.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Supports, World, wait_until};

#[tokio::test]
async fn only_the_refused_message_of_a_batch_is_retried() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let refused = World::reference("sms", "order-3");
    world
        .sandbox
        .script([(refused, vec![Fault::Refuse503])])
        .await;
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    let five = || (1..=5).map(|n| ("sms".to_owned(), format!("order-{n}")));
    publisher.send_all(five()).await;
    let rows = world.wait_until_terminal(5).await;
    // The producer publishes all five again.
    publisher.send_all(five()).await;
    wait_until("the duplicates are dropped", async || {
        let metrics = worker.metrics().await;
        let dropped = metrics.sum("nuncio_duplicates_dropped_total", "channel=\"sms\"");
        (dropped == 5.0).then_some(())
    })
    .await;

    assert_eq!(world.rows().await, rows, "duplicates change nothing");
    let sends: Vec<_> = rows.iter().map(|row| (row.phase, row.sends)).collect();
    let once = (Phase::Sent, 1);
    assert_eq!(sends, [once, once, (Phase::Sent, 2), once, once]);
    let summary = world.sandbox.summary().await;
    assert_eq!(
        (&summary["requests"], &summary["sent"]),
        (&6.into(), &5.into())
    );
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn a_timeout_after_acceptance_is_settled_by_evidence_or_policy() {
    use Supports::{Lookup, Nothing, Replay};
    let world = World::new().await;
    let mut config = world.config();
    // Channel, provider capability, policy, final phase, and messages sent.
    let table = [
        ("a", Nothing, AtMostOnce, Phase::Parked, 1),
        ("b", Nothing, AtLeastOnce, Phase::Sent, 2),
        ("c", Lookup, AtMostOnce, Phase::Sent, 1),
        ("d", Replay, AtLeastOnce, Phase::Sent, 1),
    ];
    for (name, supports, policy, ..) in table {
        config = config.channel(Channel::new(name, policy, supports).timeouts("5s", "15s"));
        let first = World::reference(name, "order-1");
        world.sandbox.requests_for(first).await;
    }
    world
        .sandbox
        .script(table.map(|(name, ..)| (World::reference(name, "order-1"), vec![Fault::Hang])))
        .await;
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    for (name, ..) in table {
        publisher.send(name, "order-1").await;
    }
    let rows = world.wait_until_terminal(table.len()).await;
    for (row, (name, _, _, phase, sent)) in rows.iter().zip(table) {
        assert_eq!(row.phase, phase, "{row:?}");
        let counts = world.sandbox.counts().await;
        let keys = (1..=2).map(|n| nuncio::domain::message::identity::send_key(name, "order-1", n));
        let copies: u64 = keys.filter_map(|key| counts.get(&key.to_string())).sum();
        assert_eq!(copies, sent, "{row:?}");
        let history = world.history(name, "order-1").await;
        assert!(
            history
                .iter()
                .any(|line| line.detail.contains("no complete response within 5 s")),
            "{history:?}"
        );
        assert!(
            !history.iter().any(|line| line.detail.contains("failed")),
            "{history:?}"
        );
    }
    assert_eq!(world.row("b", "order-1").await.possible_duplicates, 1);
    world.sandbox.release().await;
    worker.stop().await;
    world.audit(&config).await;
}
