//! The deadline of at-least-once, and what each provider's evidence means after a resend has moved.

use std::time::Duration;

use nuncio::domain::evidence::receipt::Delivery::{self, Bounced, Delivered, Undelivered};
use nuncio::domain::phase::Phase::{Parked, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings};
use nuncio::telemetry::metrics::Metrics;
use serde_json::Value;

use super::breaker::{always, keys};
use super::routes::ledger;
use super::routing::{audit, sent};
use crate::harness::receipts::receipt;
use crate::harness::{Channel, Config, Row, Sandbox, Supports, World, execute, wait_until};

const HOUR: Duration = Duration::from_hours(1);

/// Only the deadline can end its waits within a test.
fn with_deadline(supports: Supports) -> Channel {
    let channel = Channel {
        settle: "30m".into(),
        ..Channel::new("sms", AtLeastOnce, supports)
    };
    channel.setting("retry = { first = \"10m\", longest = \"10m\" }\nresend = { first = \"10m\", within = \"1s\" }")
}

pub(super) async fn with_spare(channel: Channel) -> (World, Sandbox, Config) {
    let (world, spare) = (
        World::new().await,
        Sandbox::serve(Settings::default()).await,
    );
    let config = world
        .config()
        .channel(channel.fallback("spare", spare.address));
    (world, spare, config)
}

/// Runs an operator's command, which must succeed.
pub(super) async fn operate(world: &World, config: &Config, command: &[&str]) {
    let arguments = [command, &["--reason", "outage", "--by", "ann", "--yes"]].concat();
    let exit = world.nuncio(config, &arguments).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
}

/// Sends `count` messages, until each is final or parked.
async fn run(world: &World, config: &Config, count: usize) -> Vec<Row> {
    let worker = world.start(config).await;
    world
        .publisher(config)
        .await
        .send_all(keys("sms", count))
        .await;
    let rows = world.wait_until_terminal(count).await;
    worker.stop().await;
    rows
}

/// Records the first provider's receipt for the first send key.
async fn report(world: &World, delivery: Delivery) -> Row {
    let recorder = ReceiptRecorder {
        ledger: ledger(world),
        metrics: Metrics::new().into(),
    };
    let mut incoming = receipt(
        Some(World::reference("sms", "sms 0")),
        Some("first"),
        delivery,
    );
    incoming.provider = "sms".into();
    recorder.receive(&[incoming]).await.unwrap();
    world.row("sms", "sms 0").await
}

#[tokio::test(flavor = "multi_thread")]
async fn at_the_deadline_the_spare_sends_what_neither_log_nor_replay_has_settled() {
    for (supports, fault, expected) in [
        (Supports::FuzzyLookup, Fault::Fail500, ("spare", 2, 1)),
        (Supports::Replay, Fault::Fail500, ("spare", 3, 1)),
        (Supports::Lookup, Fault::AcceptThen502, ("sms", 1, 0)),
    ] {
        let (world, spare, config) = with_spare(with_deadline(supports)).await;
        world.sandbox.plan(always(fault)).await;
        let row = &run(&world, &config, 1).await[0];
        assert_eq!(
            (&*row.provider, row.generation, row.possible_duplicates),
            expected,
            "{supports:?}"
        );
        assert_eq!(sent(&world.sandbox).await + sent(&spare).await, 1);
        audit(&world, &config, &spare).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_returns_from_a_dead_spare_to_an_avoided_provider_and_is_counted_once() {
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).max_sends(10);
    let (world, spare, config) = with_spare(channel).await;
    let on_trial = "insert into failing_provider (provider, record)
        select 'sms', jsonb_build_object('failures', 2, 'avoidance', jsonb_build_object(
            'since', now(), 'responds', true, 'trials_from', now(), 'next_test', later, 'next_trial', later))
        from (values (now() + interval '1 hour')) as v(later)";
    execute(&world, on_trial).await;
    let faults = [vec![Fault::Fail500], vec![Fault::Refuse503; 9]].concat();
    spare.script([("*", faults)]).await;
    let row = &run(&world, &config, 1).await[0];
    assert_eq!((row.phase, &*row.provider), (Sent, "sms"));
    assert_eq!(
        (row.sends, row.generation, row.possible_duplicates),
        (3, 2, 1)
    );
    assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_at_a_dead_spare_probes_the_first_provider_without_other_traffic() {
    assert_resend_returns_from(Fault::Refuse503).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_at_a_spare_that_refuses_the_account_probes_the_first_provider() {
    assert_resend_returns_from(Fault::Unauthorized).await;
}

/// Trips both providers while a resend is at the spare, which fails with `fault`. Only the first provider works.
async fn assert_resend_returns_from(fault: Fault) {
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).max_sends(1000);
    let (world, spare, config) = with_spare(channel).await;
    let trip = "insert into closed_provider (provider, cause, detail, opens_at, times)
        values ('sms', 'account_refused', 'HTTP 401', now() + interval '1 hour', 1)";
    execute(&world, trip).await;
    let faults = [vec![Fault::Fail500], vec![fault; 999]].concat();
    spare.script([("*", faults)]).await;
    let _worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "a").await;
    world
        .wait_for_row("resent", "sms", "a", |it| it.possible_duplicates == 1)
        .await;
    execute(
        &world,
        "insert into closed_provider (provider, cause, detail, opens_at, times)
         select name, 'failing', 'HTTP 503', now(), 1 from unnest('{sms,spare}'::text[]) name
         on conflict (provider) do update set opens_at = now()",
    )
    .await;
    let row = world.wait_for_row("sent", "sms", "a", |it| it.phase == Sent);
    let row = row.await;
    assert_eq!((&*row.provider, row.possible_duplicates), ("sms", 1));
    assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_that_is_not_processed_is_retried_up_to_max_sends_and_counted_once() {
    for (max_sends, phase) in [(4, Sent), (3, Parked)] {
        let world = World::new().await;
        let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).max_sends(max_sends);
        let faults = vec![Fault::Fail500, Fault::Refuse503, Fault::Refuse503];
        world.sandbox.script([("*", faults)]).await;
        let row = &run(&world, &world.config().channel(channel), 1).await[0];
        assert_eq!((row.phase, row.possible_duplicates), (phase, 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_during_an_attempt_that_sends_nothing_settles_the_message_without_a_lost_claim() {
    // The receipt blocks a first attempt's retry, a resend's retry, and a resend's move to the spare.
    for (faults, attempt, has_spare) in [
        (vec![Fault::Refuse503], 1, false),
        (vec![Fault::Fail500, Fault::Refuse503], 3, false),
        (vec![Fault::Fail500], 3, true),
    ] {
        let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).timeouts("3s", "10m");
        let (world, spare, mut config) = with_spare(channel.clone()).await;
        if !has_spare {
            config = world.config().channel(channel);
        }
        let receipt = format!(
            "create function deliver() returns trigger language plpgsql as $$
                begin new.delivery = 'delivered'; new.delivery_at = now(); return new; end $$;
             create trigger deliver before insert or update on entry for each row
                when (new.attempt = {attempt}) execute function deliver()"
        );
        execute(&world, &receipt).await;
        world.sandbox.script([("*", faults)]).await;
        let row = &run(&world, &config, 1).await[0];
        assert_eq!(
            (row.phase, row.settled_by.as_deref()),
            (Sent, Some("receipt"))
        );
        assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (0, 0));
        let lost = sqlx::query_scalar::<_, i64>("select count(*) from lost_claim");
        let lost = lost.fetch_one(&mut world.database.session().await).await;
        assert_eq!(lost.unwrap(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unclassified_response_is_followed_by_one_counted_resend_at_the_spare() {
    for (spare_faults, phase) in [(vec![], Sent), (vec![Fault::Html200], Parked)] {
        let (world, spare, config) = with_spare(with_deadline(Supports::Nothing)).await;
        world.sandbox.script([("*", vec![Fault::ErrorIn200])]).await;
        spare.script([("*", spare_faults)]).await;
        let row = &run(&world, &config, 1).await[0];
        assert_eq!(
            (row.phase, &*row.provider, row.possible_duplicates),
            (phase, "spare", 1)
        );
        assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (0, 1));
    }
}

/// One lookup at a time would take longer than a test waits.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_without_capacity_delays_no_resend_beyond_one_request_timeout() {
    let mut channel = with_deadline(Supports::Lookup).timeouts("3s", "60s");
    channel.first_provider_extra = "lookup_rate = \"60/h\"".into();
    let (world, spare, config) = with_spare(channel).await;
    world.sandbox.plan(always(Fault::Fail500)).await;
    run(&world, &config, 8).await;
    assert_eq!(sent(&spare).await, 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_setting_or_a_spare_each_resend_comes_halfway_to_the_expiry() {
    let world = World::new().await;
    let channel = Channel {
        settle: "30m".into(),
        ..Channel::new("sms", AtLeastOnce, Supports::FuzzyLookup)
    };
    let config = world
        .config()
        .channel(channel.setting("expires_after = \"10m\""));
    world.sandbox.script([("*", vec![Fault::Fail500; 2])]).await;
    let _worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "code").await;
    let shift = "update entry set due_at = due_at - $2, doubt_since = doubt_since - $2, expires_at = expires_at - $2,
            first_request_at = first_request_at - $2, last_request_at = last_request_at - $2
        where possible_duplicates = $1 and due_at > now() + interval '90 s'";
    for (copies, seconds) in [(0, 300), (1, 150)] {
        wait_until("the resolver waits", async || {
            let query = sqlx::query(shift)
                .bind(copies)
                .bind(Duration::from_secs(seconds));
            let shifted = query.execute(&world.database.pool).await.unwrap();
            (shifted.rows_affected() == 1).then_some(())
        })
        .await;
    }
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, row.possible_duplicates), (Sent, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operators_resend_leaves_a_paused_provider_but_not_a_healthy_one_that_deduplicates() {
    for (is_paused, expected) in [(true, ("spare", 2)), (false, ("sms", 1))] {
        let (world, spare, config) =
            with_spare(Channel::new("sms", AtMostOnce, Supports::Replay)).await;
        world
            .sandbox
            .script([("*", vec![Fault::CutAfterAccept])])
            .await;
        let mut worker = world.start_with_roles(&config, "worker").await;
        world.publisher(&config).await.send("sms", "k").await;
        world
            .wait_for_row("is in doubt", "sms", "k", |row| row.doubt_since.is_some())
            .await;
        execute(
            &world,
            "update entry set phase = 'parked', parked_at = now(), due_at = null",
        )
        .await;
        if is_paused {
            operate(&world, &config, &["pause", "--provider", "sms"]).await;
            worker.wait_for_log("paused by an operator").await;
        }
        operate(
            &world,
            &config,
            &["resolve", "k", "--channel", "sms", "--resend"],
        )
        .await;
        let row = &world.wait_until_terminal(1).await[0];
        assert_eq!((&*row.provider, row.generation), expected);
        assert_eq!(
            (sent(&world.sandbox).await, sent(&spare).await),
            (1, is_paused.into())
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_providers_receipt_settles_doubt_but_its_undelivered_does_not_mark_the_current_copy()
 {
    let (world, spare, config) = with_spare(with_deadline(Supports::Nothing)).await;
    world.sandbox.plan(always(Fault::CutAfterAccept)).await;
    spare.plan(always(Fault::Fail500)).await;
    let _worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "sms 0").await;
    let has_failed_again = |row: &Row| {
        row.last_text
            .as_ref()
            .is_some_and(|text| text.contains("HTTP 500"))
    };
    world
        .wait_for_row("is in doubt at the spare", "sms", "sms 0", has_failed_again)
        .await;
    let row = report(&world, Undelivered).await;
    assert_eq!(
        (row.phase, &*row.provider, row.delivery),
        (Sending, "spare", None)
    );
    let row = report(&world, Delivered).await;
    assert_eq!(
        (row.phase, &*row.provider, row.provider_id.as_deref()),
        (Sent, "sms", Some("first"))
    );

    let (world, _spare, config) = with_spare(with_deadline(Supports::Nothing)).await;
    world.sandbox.plan(always(Fault::CutAfterAccept)).await;
    run(&world, &config, 1).await;
    assert_eq!(report(&world, Undelivered).await.delivery, None);
    let row = report(&world, Bounced).await;
    assert_eq!((&*row.provider, row.delivery), ("spare", Some(Bounced)));
    let suppressed = sqlx::query_scalar::<_, i64>("select count(*) from suppression");
    assert_eq!(suppressed.fetch_one(&world.database.pool).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn absence_at_the_spare_ends_no_doubt_and_both_logs_reconcile() {
    for (supports, at_spare, phase, provider) in [
        (Supports::Lookup, Fault::Fail500, Parked, "sms"),
        (Supports::Lookup, Fault::Ok, Sent, "spare"),
        (Supports::FuzzyLookup, Fault::Ok, Sent, "spare"),
    ] {
        let channel = Channel::new("sms", AtLeastOnce, supports)
            .setting("resend.within = \"1s\"\nmax_possible_duplicates = 1");
        let (world, spare, mut config) = with_spare(channel).await;
        if supports == Supports::Lookup {
            let trusted = "[providers.spare]\ntrust_absence = \"always\"";
            config.whole = Some(config.toml().replace("[providers.spare]", trusted));
        }
        world
            .sandbox
            .plan(FaultPlan {
                log_lag: Some(HOUR),
                ..always(Fault::CutAfterAccept)
            })
            .await;
        spare.script([("*", vec![at_spare])]).await;
        assert_eq!(run(&world, &config, 1).await[0].phase, phase);

        world.sandbox.plan(FaultPlan::default()).await;
        let full = world
            .nuncio(
                &config,
                &["reconcile", "--full", "--since", "30m", "--json"],
            )
            .await;
        let report: Value = serde_json::from_str(&full.stdout).unwrap();
        let [first, second] = [0, 1].map(|index| &report["providers"][index]);
        assert_eq!(
            [&first["status"], &second["status"]],
            ["matches"; 2],
            "{report}"
        );
        assert_eq!(first["counts"]["log_messages"], 1);
        let row = world.row("sms", "sms 0").await;
        assert_eq!((row.phase, &*row.provider), (Sent, provider));
    }
}
