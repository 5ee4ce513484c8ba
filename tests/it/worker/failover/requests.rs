//! Each request that may have been sent has a record, to which its receipts go.

use nuncio::domain::evidence::receipt::Delivery::{self, Delivered, Undelivered};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::domain::request::ProviderRequest;
use nuncio::domain::request::RequestOutcome::{Accepted, NotSent, Unknown};
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox::Fault;
use nuncio::telemetry::metrics::Metrics;
use uuid::Uuid;

use super::resends::with_spare;
use super::routes::ledger;
use crate::harness::{Channel, Supports, World};
use crate::receipts::phases::receipt;

pub(super) async fn requests(world: &World, key: &str) -> Vec<ProviderRequest> {
    let id = World::reference("sms", key);
    let mut all = ledger(world).requests(&[id]).await.unwrap();
    all.remove(&id).unwrap_or_default()
}

/// Returns whether the receipt counts as a copy that nuncio did not send.
async fn report(world: &World, key: Option<Uuid>, id: &str, delivery: Delivery) -> bool {
    let recorder = ReceiptRecorder {
        ledger: ledger(world),
        metrics: Metrics::new().into(),
    };
    let mut incoming = receipt(key, Some(id), delivery);
    incoming.provider = "sms".into();
    recorder.receive(&[incoming]).await.unwrap();
    recorder.metrics.text().contains("sent_twice")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_at_the_spare_keeps_the_first_request_with_its_id_and_receipts() {
    let (world, _spare, config) =
        with_spare(Channel::new("sms", AtLeastOnce, Supports::Nothing)).await;
    world
        .sandbox
        .script([("*", vec![Fault::CutAfterAccept])])
        .await;
    let _worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "k").await;
    let row = world.wait_until_terminal(1).await.remove(0);
    let made = requests(&world, "k").await;
    let summary = made.iter().map(|it| {
        (
            it.provider.as_deref().unwrap(),
            it.outcome,
            it.provider_id.clone(),
        )
    });
    assert_eq!(
        Vec::from_iter(summary),
        [("sms", Unknown, None), ("spare", Accepted, row.provider_id)]
    );
    assert_eq!(made[0].send_key, Some(row.id));

    assert!(!report(&world, Some(row.id), "first", Undelivered).await);
    assert_eq!(world.row("sms", "k").await.delivery, None);
    assert!(!report(&world, None, "first", Delivered).await);
    let made = requests(&world, "k").await;
    assert_eq!(
        (made[0].outcome, made[0].delivery, made[1].delivery),
        (Accepted, Some(Delivered), None)
    );
    assert!(report(&world, Some(row.id), "third", Delivered).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn resends_under_one_key_have_a_record_each_and_replays_have_none() {
    for (supports, expected) in [
        (Supports::Nothing, &[Unknown, NotSent, Accepted][..]),
        (Supports::Replay, &[]),
    ] {
        let world = World::new().await;
        let config = world
            .config()
            .channel(Channel::new("sms", AtLeastOnce, supports).timeouts("3s", "10s"));
        world
            .sandbox
            .script([("*", vec![Fault::CutAfterAccept, Fault::Refuse503])])
            .await;
        let _worker = world.start(&config).await;
        world.publisher(&config).await.send("sms", "k").await;
        let row = world.wait_until_terminal(1).await.remove(0);
        report(&world, Some(row.id), &row.provider_id.unwrap(), Delivered).await;
        let mut stored = requests(&world, "k").await;
        stored.retain(|it| it.recorded_at.is_some());
        assert_eq!(Vec::from_iter(stored.iter().map(|it| it.outcome)), expected);
        assert!(stored.iter().all(|it| it.send_key == Some(row.id)));
    }
}
