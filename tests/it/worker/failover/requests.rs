//! Each request that may have been sent has a record, to which its receipts go.

use std::time::Duration;

use nuncio::domain::evidence::receipt::Delivery::{self, Delivered, Undelivered};
use nuncio::domain::message::identity::of_generation;
use nuncio::domain::phase::Phase::{Parked, Queued, Sending, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::domain::request::ProviderRequest;
use nuncio::domain::request::RequestOutcome::{Accepted, NotSent, Unknown};
use nuncio::domain::send::settle::Source;
use nuncio::ledger::transition::{DoubtAfter, Move};
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox::Fault;
use nuncio::telemetry::metrics::Metrics;
use uuid::Uuid;

use super::resends::with_spare;
use super::routes::ledger;
use crate::harness::ledger::first;
use crate::harness::receipts::receipt;
use crate::harness::{Channel, Config, Row, Supports, World, wait_until};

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

/// Leaves `k` in doubt after one request with each of these faults, each under its own send key at the same provider.
async fn in_doubt_under_two_keys(faults: [Fault; 2]) -> (World, Config) {
    let world = World::new().await;
    let channel = Channel {
        provider_extra: "trust_absence = \"never\"\n".into(),
        ..Channel::new("sms", AtLeastOnce, Supports::Lookup)
    };
    let resends = "resend = { first = \"200ms\", longest = \"1s\" }\nmax_possible_duplicates = 1";
    let config = world.config().channel(channel.setting(resends));
    let id = World::reference("sms", "k");
    let scripts = (1..).zip(faults);
    let scripts = scripts.map(|(generation, fault)| (of_generation(id, generation), vec![fault]));
    world.sandbox.script(scripts).await;
    let worker = world.start_with_roles(&config, "worker").await;
    world.publisher(&config).await.send("sms", "k").await;
    let has_failed = |row: &Row| row.doubt_since.is_some();
    world.wait_for_row("in doubt", "sms", "k", has_failed).await;
    let resend = Move::new(id, 1, Sending, Queued).unwrap();
    let resend = resend.doubt(DoubtAfter::Kept).possible_duplicate();
    let resend = [resend.new_key(true).wait(Duration::ZERO)];
    assert_eq!(ledger(&world).apply(&resend).await.unwrap().len(), 1);
    world
        .sandbox
        .wait_for_responses(of_generation(id, 2), 1)
        .await;
    worker.stop().await;
    (world, config)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_in_the_log_is_recorded_on_the_request_with_its_send_key() {
    for (faults, expected) in [
        ([Fault::CutAfterAccept, Fault::Fail500], [Accepted, Unknown]),
        ([Fault::Fail500, Fault::CutAfterAccept], [Unknown, Accepted]),
    ] {
        for is_listed in [false, true] {
            let (world, config) = in_doubt_under_two_keys(faults).await;
            if is_listed {
                // No lookup is made for a parked row.
                let row = world.row("sms", "k").await;
                let park = Move::new(row.id, row.attempt as u32, Sending, Parked).unwrap();
                let park = [park.doubt(DoubtAfter::Kept)];
                assert_eq!(ledger(&world).apply(&park).await.unwrap().len(), 1);
                wait_until("a listing has the message", async || {
                    world
                        .nuncio(&config, &["reconcile", "--full", "--since", "30m"])
                        .await;
                    (world.row("sms", "k").await.phase == Sent).then_some(())
                })
                .await;
            } else {
                let resolver = world.spawn_command(&config, &["run", "--role", "resolver"]);
                world.wait_until_terminal(1).await;
                resolver.stop().await;
            }
            assert_eq!(world.row("sms", "k").await.phase, Sent);
            let made = requests(&world, "k").await;
            let outcomes = Vec::from_iter(made.iter().map(|it| it.outcome));
            assert_eq!(outcomes, expected, "listed: {is_listed}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_after_its_lease_is_recorded_on_the_request_with_its_send_key() {
    let (world, _) = in_doubt_under_two_keys([Fault::Fail500, Fault::CutAfterAccept]).await;
    let id = World::reference("sms", "k");
    let mut claim = first(Uuid::nil(), id);
    claim.send_key = of_generation(id, 2);
    let accepted = Move::accepted(claim, Some("late".to_owned())).unwrap();
    let recorder = ReceiptRecorder {
        ledger: ledger(&world),
        metrics: Metrics::new().into(),
    };
    let late = accepted.as_evidence(&"sms".into()).unwrap();
    recorder.record(&[late]).await.unwrap();
    let made = requests(&world, "k").await;
    assert_eq!(
        Vec::from_iter(made.iter().map(|it| it.outcome)),
        [Unknown, Accepted]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_record_found_by_recipient_nor_a_losing_response_credits_an_earlier_key() {
    let id = World::reference("sms", "k");
    let response = |attempt, generation| {
        let mut claim = first(Uuid::nil(), id);
        (claim.attempt, claim.send_key) = (attempt, of_generation(id, generation));
        Move::accepted(claim, Some(format!("id-{generation}"))).unwrap()
    };
    for is_by_recipient in [true, false] {
        let (world, _) = in_doubt_under_two_keys([Fault::Fail500, Fault::CutAfterAccept]).await;
        let attempt = world.row("sms", "k").await.attempt as u32;
        let moves = if is_by_recipient {
            let sent = Move::new(id, attempt, Sending, Sent).unwrap();
            let sent = sent.proof(Source::Inferred, Some("id-2".into()));
            vec![sent.under_key(Some(of_generation(id, 1)))]
        } else {
            vec![response(attempt, 2), response(1, 1)]
        };
        assert_eq!(ledger(&world).apply(&moves).await.unwrap().len(), 1);
        let made = requests(&world, "k").await;
        let outcomes = Vec::from_iter(made.iter().map(|it| it.outcome));
        assert_eq!(
            outcomes,
            [Unknown, Accepted],
            "by recipient: {is_by_recipient}"
        );
    }
}

#[test]
fn a_proof_under_a_foreign_key_still_names_its_notification() {
    let id = World::reference("sms", "k");
    let reference = |key| {
        let sent = Move::new(id, 1, Sending, Sent).unwrap();
        let sent = sent.proof(Source::LookUp, None).under_key(Some(key));
        sent.as_evidence(&"sms".into()).unwrap().receipt.reference
    };
    assert_eq!(reference(of_generation(id, 2)), Some(of_generation(id, 2)));
    assert_eq!(reference(World::reference("sms", "other")), Some(id));
}
