//! `latest_only`: only the newest code goes out, and asking again tries the spare. The rules' cases are in
//! `ledger::latest_only` and `domain::send::diversion`.

use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::receipt::Delivery::{self, Delivered, Undelivered};
use nuncio::domain::evidence::receipt::FailureCause::{self, Refused, Route};
use nuncio::domain::phase::Phase::{self, Parked, Sent, Superseded, Unconfirmed};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::ledger::query::filter::{Filter, Subset};
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox::Fault;
use nuncio::telemetry::metrics::Metrics;
use serde_json::Value;

use super::requests::requests;
use super::resends::{operate, with_spare};
use super::routes::{american, ledger, message, send};
use super::routing::sent;
use crate::harness::receipts::receipt;
use crate::harness::{Channel, Config, Publisher, Supports, Worker, World, execute, wait_until};

fn codes(policy: Policy, supports: Supports) -> Channel {
    Channel::new("sms", policy, supports).setting("latest_only = true\nexpires_after = \"1h\"")
}

/// A message that was asked for `age` seconds ago.
fn code(key: &str, recipient: u32, age: i64) -> Value {
    let mut code = message(key, &american(recipient));
    code["occurred_at"] = (Utc::now() - TimeDelta::seconds(age)).to_rfc3339().into();
    code
}

/// Returns the provider that sent it.
async fn ask(world: &World, publisher: &Publisher, key: &str, recipient: u32, age: i64) -> String {
    let row = send(world, publisher, "sms", code(key, recipient, age)).await;
    assert_eq!(
        (row.phase, row.sends, row.possible_duplicates),
        (Sent, 1, 0)
    );
    row.provider
}

async fn report(world: &World, key: &str, delivery: Delivery, cause: Option<FailureCause>) {
    let request = requests(world, key).await.remove(0);
    let mut incoming = receipt(request.send_key, request.provider_id.as_deref(), delivery);
    incoming.provider = request.provider.unwrap().into();
    incoming.receipt = incoming.receipt.caused_by(cause);
    let recorder = ReceiptRecorder {
        ledger: ledger(world),
        metrics: Metrics::new().into(),
    };
    recorder.receive(&[incoming]).await.unwrap();
}

async fn wait_for(world: &World, key: &str, phase: Phase) {
    let reached = world.wait_for_row(phase.as_str(), "sms", key, |row| row.phase == phase);
    reached.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_backlog_only_the_newest_codes_go_out_and_a_replayed_one_does_not() {
    let world = World::new().await;
    let channel = codes(AtLeastOnce, Supports::Nothing).concurrency(4);
    let config = world
        .config()
        .channel(channel.setting("per_recipient = \"2/h\""));
    let publisher = world.publisher(&config).await;
    world.start(&config).await.stop().await;
    for age in [300, 200, 100] {
        for recipient in 0..5 {
            let key = format!("{recipient}/{age}");
            publisher.json("sms", &code(&key, recipient, age)).await;
        }
    }
    publisher.json("sms", &code("together/100", 4, 100)).await;
    let _worker = world.start(&config).await;
    for row in world.wait_until_terminal(16).await {
        let is_newest = row.key.ends_with("/100");
        let expected = if is_newest { Sent } else { Superseded };
        assert_eq!(row.phase, expected, "{}", row.key);
    }
    let replayed = send(&world, &publisher, "sms", code("replayed", 0, 400)).await;
    assert_eq!(
        (replayed.phase, sent(&world.sandbox).await),
        (Superseded, 6)
    );

    operate(&world, &config, &["forget", &american(0)]).await;
    let left = sqlx::query_scalar::<_, i64>("select count(*) from recipient_message");
    assert_eq!(left.fetch_one(&world.database.pool).await.unwrap(), 13);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gate_stops_a_first_claim_and_an_operator_cannot_resend_an_old_code() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(codes(AtLeastOnce, Supports::Nothing));
    let _worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    ask(&world, &publisher, "undelivered", 0, 60).await;
    report(&world, "undelivered", Undelivered, Some(Route)).await;
    ask(&world, &publisher, "new", 0, 0).await;
    let resend = [
        "resolve",
        "undelivered",
        "--channel=sms",
        "--resend",
        "--reason",
        "x",
        "--by",
        "ann",
        "--yes",
    ];
    let declined = world.nuncio(&config, &resend).await;
    let printed = format!("{}{}", declined.stdout, declined.stderr);
    assert!(printed.contains("has a newer message"), "{printed}");
    assert_eq!(world.row("sms", "undelivered").await.phase, Sent);

    // As if it had arrived between the claim and the request of the next.
    execute(
        &world,
        "update recipient_message set asked_at = asked_at + interval '10 min'",
    )
    .await;
    let row = send(&world, &publisher, "sms", message("claimed", &american(0))).await;
    assert_eq!(
        (row.phase, row.sends, row.last_request_at.is_some()),
        (Superseded, 0, true)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_code_in_doubt_is_closed_without_a_loss_although_the_newer_one_is_in_doubt_too() {
    for (policy, supports, before) in [
        (AtLeastOnce, Supports::Replay, None),
        (AtLeastOnce, Supports::Nothing, Some(Phase::Queued)),
        (AtMostOnce, Supports::Nothing, Some(Parked)),
    ] {
        let (world, spare, config) =
            with_spare(codes(policy, supports).setting("resend.first = \"200ms\"")).await;
        let old = World::reference("sms", "old");
        world.sandbox.script([(old, vec![Fault::Fail500])]).await;
        spare.plan(super::breaker::always(Fault::Fail500)).await;
        let worker = world.start_with_roles(&config, "worker").await;
        let publisher = world.publisher(&config).await;
        let leave_in_doubt = async |key, age| {
            publisher.json("sms", &code(key, 0, age)).await;
            let doubt =
                world.wait_for_row("is in doubt", "sms", key, |row| row.doubt_since.is_some());
            doubt.await.provider
        };
        assert_eq!(leave_in_doubt("old", 60).await, "sms");
        worker.stop().await;
        if let Some(phase) = before {
            let resolver = world.start_with_roles(&config, "resolver").await;
            wait_for(&world, "old", phase).await;
            resolver.stop().await;
        }
        execute(
            &world,
            "update entry set due_at = due_at + interval '1 hour'",
        )
        .await;
        let worker = world.start_with_roles(&config, "worker").await;
        assert_eq!(leave_in_doubt("new", 30).await, "spare");
        worker.stop().await;
        execute(
            &world,
            "update entry set due_at = now() where due_at is not null and key = 'old'",
        )
        .await;
        let _worker = world.start(&config).await;
        wait_for(&world, "old", Unconfirmed).await;
        assert_eq!(world.row("sms", "old").await.possible_duplicates, 0);
        assert_eq!(requests(&world, "old").await.len(), 1);
        let lost = Filter {
            phases: vec![Unconfirmed],
            subset: Some(Subset::Lost),
            ..Filter::default()
        };
        assert_eq!(ledger(&world).count_rows(&lost, 1).await.unwrap(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn asking_again_after_a_failed_route_uses_the_spare_which_counts_as_a_rescue_and_in_no_rate()
{
    let (world, _spare, config) = with_spare(codes(AtLeastOnce, Supports::Lookup)).await;
    let config = config.pool(1);
    let _worker = world.start(&config).await;
    let (publisher, ledger) = (world.publisher(&config).await, ledger(&world));
    for (recipient, delivery) in [(0, Delivered), (1, Undelivered)] {
        let [first, second] = [1, 2].map(|number| format!("{recipient}/{number}"));
        assert_eq!(ask(&world, &publisher, &first, recipient, 60).await, "sms");
        report(&world, &first, Undelivered, Some(Route)).await;
        assert_eq!(
            ask(&world, &publisher, &second, recipient, 0).await,
            "spare"
        );
        report(&world, &second, delivery, Some(Route)).await;
        let ids = [&first, &second].map(|key| World::reference("sms", key));
        let progress = ledger.request_progress("sms", &ids).await.unwrap();
        assert_eq!(progress[&ids[0]].resent_by.is_some(), delivery == Delivered);
        assert!(
            ledger
                .request_progress("spare", &ids)
                .await
                .unwrap()
                .is_empty()
        );
    }
    let history = world.history("sms", "0/2").await;
    assert!(
        history[0].detail.ends_with("starts at spare"),
        "{history:?}"
    );

    ledger.catch_up_stats().await.unwrap();
    for (provider, expected) in [("sms", [2, 2, 0, 0]), ("spare", [2, 1, 2, 1])] {
        let (channels, providers) = (["sms".to_owned()], [provider.to_owned()]);
        let periods = nuncio::health::findings::rates::PERIODS;
        let recent = ledger
            .cohorts(&channels, &providers, &[], periods)
            .await
            .unwrap();
        let sums = recent.cohorts.iter().fold([0; 4], |[a, b, c, d], it| {
            [
                a + it.sent,
                b + it.undelivered,
                c + it.rescues.sent,
                d + it.rescues.undelivered,
            ]
        });
        assert_eq!(sums, expected, "{provider}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_code_is_diverted_after_a_refusal_with_a_category_or_across_a_gap() {
    let (world, _spare, mut config) = with_spare(codes(AtLeastOnce, Supports::Lookup)).await;
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let ask_twice = async |name: &str, recipient| {
        let [first, second] = [1, 2].map(|number| format!("{name}/{number}"));
        assert_eq!(ask(&world, &publisher, &first, recipient, 60).await, "sms");
        report(&world, &first, Undelivered, Some(Route)).await;
        ask(&world, &publisher, &second, recipient, 0).await
    };
    for (recipient, phase) in [(5, Phase::Failed), (6, Phase::Suppressed)] {
        ask(&world, &publisher, phase.as_str(), recipient, 90).await;
        let refuse =
            sqlx::query("update entry set phase = $1, settled_by = null where key = $1::text");
        refuse
            .bind(phase)
            .execute(&world.database.pool)
            .await
            .unwrap();
        assert_eq!(ask_twice(phase.as_str(), recipient).await, "sms", "{phase}");
    }
    for (name, recipient, age, expected) in
        [("filtered", 1, 90, "sms"), ("long ago", 2, 3000, "spare")]
    {
        ask(&world, &publisher, name, recipient, age).await;
        report(&world, name, Undelivered, Some(Refused)).await;
        let earlier = "update recipient_message set asked_at = asked_at - interval '20 min'
            where asked_at < now() - interval '45 min'";
        execute(&world, earlier).await;
        assert_eq!(ask_twice(name, recipient).await, expected, "{name}");
    }
    worker.stop().await;

    let plain = config.clone();
    config.channels[0] = config.channels[0].clone().setting("category = \"news\"");
    let worker = world.start(&config).await;
    assert_eq!(ask_twice("category", 3).await, "sms");
    worker.stop().await;

    let backup = world.database.dump().await;
    world.database.restore(&backup).await;
    let _worker = world.start(&plain).await;
    // Without timestamps, which would date them from the gap.
    for key in ["gap/1", "gap/2"] {
        let row = send(&world, &publisher, "sms", message(key, &american(4))).await;
        assert_eq!((row.phase, &*row.provider), (Sent, "sms"));
        report(&world, key, Undelivered, Some(Route)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_receipt_diverts_without_history_but_is_then_a_rescue_only_within_regions() {
    let confirms = r#"insert into route_profile (provider, destination, record)
        values ('sms', 'US', '{"lateness": {"usual": {"total": 100}}}')
        on conflict (provider, destination) do update set record = excluded.record"#;
    let was_listening = "update receipt_uptime set since = now() - interval '1 hour'";
    let restarted = "update receipt_uptime set since = now()";
    let anywhere = [
        (was_listening, "spare", false),
        (confirms, "spare", true),
        (restarted, "sms", false),
    ];
    for (regions, steps) in [
        ("", &anywhere[..]),
        ("regions = [\"US\"]", &[(was_listening, "spare", true)]),
    ] {
        let settings = format!("resend.undelivered_after = \"30m\"\n{regions}");
        let (world, _spare, config) =
            with_spare(codes(AtLeastOnce, Supports::Lookup).setting(&settings)).await;
        let config = config.receipts();
        let _worker = world.start_with_roles(&config, "worker,receipts").await;
        let (publisher, ledger) = (world.publisher(&config).await, ledger(&world));
        wait_until("receipts can be taken", async || {
            let uptimes = ledger.receipt_uptimes().await.unwrap();
            uptimes.contains_key("sms").then_some(())
        })
        .await;
        for (recipient, &(statement, expected, is_rescue)) in (0..).zip(steps) {
            let [first, second] = [1, 2].map(|number| format!("{recipient}/{number}"));
            ask(&world, &publisher, &first, recipient, 60).await;
            let age = "update entry set first_request_at = now() - interval '20 s', last_request_at = now() - interval '20 s'";
            execute(&world, age).await;
            execute(&world, statement).await;
            let provider = ask(&world, &publisher, &second, recipient, 0).await;
            report(&world, &second, Delivered, None).await;
            let id = World::reference("sms", &first);
            let progress = ledger.request_progress("sms", &[id]).await.unwrap();
            assert_eq!(
                (&*provider, progress[&id].resent_by.is_some()),
                (expected, is_rescue),
                "{regions} {statement}"
            );
        }
    }
}

/// Starts a worker without a resolver, at which the first request for `first` sends nothing and ends in doubt.
async fn start_with_doubt(world: &World, config: &Config, first: &Value) -> (Worker, Publisher) {
    let key = first["key"].as_str().unwrap();
    world
        .sandbox
        .script([(World::reference("sms", key), vec![Fault::Fail500])])
        .await;
    let worker = world.start_with_roles(config, "worker").await;
    let publisher = world.publisher(config).await;
    publisher.json("sms", first).await;
    world
        .wait_for_row("is in doubt", "sms", key, |row| row.doubt_since.is_some())
        .await;
    (worker, publisher)
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_messages_that_were_posted_together_the_first_is_still_resent() {
    let world = World::new().await;
    let settings = "resend.first = \"200ms\"";
    let config = world
        .config()
        .channel(codes(AtLeastOnce, Supports::Nothing).setting(settings));
    let (first, mut second) = (code("first", 0, 0), code("second", 0, 0));
    second["occurred_at"] = first["occurred_at"].clone();
    let (_worker, publisher) = start_with_doubt(&world, &config, &first).await;
    send(&world, &publisher, "sms", second).await;
    let _resolver = world.start_with_roles(&config, "resolver").await;
    let rows = world.wait_until_terminal(2).await;
    assert!(rows.iter().all(|row| row.phase == Sent), "{rows:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_code_replaces_one_in_doubt_follows_a_failed_one_and_overtakes_nothing_if_suppressed()
 {
    let world = World::new().await;
    let channel = codes(AtLeastOnce, Supports::Lookup).setting("same_text_within = \"1h\"");
    let config = world.config().channel(channel).pool(1);
    let repeat = |key, age| {
        let mut repeat = code(key, 0, age);
        repeat["text"] = "Code 481516".into();
        repeat
    };
    let (first, between) = (repeat("first", 900), code("another text", 0, 100));
    let (_worker, publisher) = start_with_doubt(&world, &config, &first).await;
    for (key, age, delivery) in [("second", 600, Undelivered), ("third", 300, Delivered)] {
        let row = send(&world, &publisher, "sms", repeat(key, age)).await;
        assert_eq!((row.phase, row.possible_duplicates), (Sent, 1), "{key}");
        report(
            &world,
            key,
            delivery,
            (delivery == Undelivered).then_some(Route),
        )
        .await;
    }
    let last = send(&world, &publisher, "sms", repeat("last", 0)).await;
    assert_eq!(last.phase, Phase::Suppressed);
    assert_eq!(send(&world, &publisher, "sms", between).await.phase, Sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_that_replaces_its_original_keeps_its_own_resend() {
    let world = World::new().await;
    let channel = codes(AtLeastOnce, Supports::Nothing).setting(
        "same_text_within = \"1h\"\nresend.first = \"100ms\"\nmax_possible_duplicates = 1",
    );
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let _worker = world.start(&config).await;
    for (key, age, counted) in [("original", 600, 1), ("repeat", 0, 2)] {
        let faults = vec![Fault::Fail500; 2];
        world
            .sandbox
            .script([(World::reference("sms", key), faults)])
            .await;
        let mut message = code(key, 0, age);
        message["text"] = "Code 481516".into();
        publisher.json("sms", &message).await;
        let row = world
            .wait_for_row("is parked", "sms", key, |row| row.phase == Parked)
            .await;
        assert_eq!((row.sends, row.possible_duplicates), (2, counted), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_that_is_not_recorded_yet_is_not_sampled_as_the_failure_before_it() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let worker = world.start(&config).await;
    ask(&world, &world.publisher(&config).await, "k", 0, 0).await;
    worker.stop().await;
    report(&world, "k", Undelivered, Some(Route)).await;
    let (ledger, ids) = (ledger(&world), [World::reference("sms", "k")]);
    assert_eq!(ledger.request_progress("sms", &ids).await.unwrap().len(), 1);

    operate(
        &world,
        &config,
        &[
            "resolve",
            "--channel",
            "sms",
            "--delivery",
            "undelivered",
            "--resend",
            "--expect",
            "1",
        ],
    )
    .await;
    world
        .sandbox
        .plan(super::breaker::always(Fault::Hang))
        .await;
    let _worker = world.start_with_roles(&config, "worker").await;
    wait_for(&world, "k", Phase::Sending).await;
    assert_eq!(ledger.request_progress("sms", &ids).await.unwrap().len(), 0);
}
