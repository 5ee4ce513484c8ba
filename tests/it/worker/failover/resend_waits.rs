//! Delivery resends that wait: for a dead spare, a pause or credit. And the timer, when receipts are lost.

use std::sync::Arc;

use chrono::{DateTime, Utc};
use nuncio::domain::evidence::receipt::Delivery::{self, Delivered, Undelivered};
use nuncio::domain::evidence::receipt::ReceiptScope;
use nuncio::domain::request::RequestOutcome::{Accepted, NotSent, Pending};
use nuncio::ledger::{Ledger, LedgerSettings};
use nuncio::provider::client::Client;
use nuncio::simulation::sandbox::Fault;
use nuncio::telemetry::metrics::Metrics;
use nuncio::worker::breakers::Breakers;
use nuncio::worker::delivery_resend::resend_undelivered;
use nuncio::worker::lane::{Lane, LaneContext};
use nuncio::worker::limiter::Limiters;
use nuncio::worker::settler::Settler;
use reqwest::Method;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::breaker::always;
use super::delivery_resends::Shop;
use super::requests::requests;
use super::resends::operate;
use super::routes::{american, ledger};
use super::routing::sent;
use crate::harness::receipts::receipts_url;
use crate::harness::{HttpClient, World, execute, wait_until};

impl Shop {
    async fn json(&self, command: &str) -> Value {
        let arguments = Vec::from_iter(command.split(' ').chain(["--json"]));
        let exit = self.world.nuncio(&self.config, &arguments).await;
        serde_json::from_str(&exit.stdout).unwrap_or_else(|_| panic!("{exit:?}"))
    }

    /// The level, cause and count of each finding with this code.
    pub(super) async fn findings(&self, code: &str) -> Value {
        let status = self.json("list --stuck").await;
        let all = status["health"].as_array().unwrap().iter();
        all.filter(|it| it["code"] == code)
            .map(|it| json!([it["level"], it["cause"], it["count"]]))
            .collect()
    }

    /// Waits for the listener's next report, and returns since when it has taken all receipts of the first provider.
    async fn next_uptime(&self) -> DateTime<Utc> {
        let pool = &self.world.database.pool;
        let now = sqlx::query_scalar("select now()").fetch_one(pool);
        let now: DateTime<Utc> = now.await.unwrap();
        wait_until("the listener reports", async || {
            sqlx::query_scalar(
                "select since from receipt_uptime where provider = 'sms' and until > $1",
            )
            .bind(now)
            .fetch_optional(pool)
            .await
            .unwrap()
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_is_dropped_after_a_minute_without_a_healthy_spare_and_an_operator_can_then_resend()
 {
    let shop = Shop::start("").await;
    shop.spare.plan(always(Fault::Refuse503)).await;
    shop.send("k", &american(0)).await;
    shop.report("k", 0, Undelivered).await;
    shop.wait_for_resend("k", Pending).await;
    wait_until("the resend is dropped", async || {
        // Repeated, because the worker may write the record at the same time.
        let age = "update provider_request set waiting_since = now() - interval '1 min' where outcome = 'pending'";
        execute(&shop.world, age).await;
        (shop.status("k").await == (Some(Undelivered), 1)).then_some(())
    })
    .await;
    let resend = [
        "resolve",
        "--channel",
        "sms",
        "--delivery",
        "undelivered",
        "--resend",
        "--expect",
        "1",
    ];
    operate(&shop.world, &shop.config, &resend).await;
    shop.wait_for_rows("select from notification where phase = 'sent' and generation = 2")
        .await;
    assert_eq!(
        (sent(&shop.world.sandbox).await, sent(&shop.spare).await),
        (2, 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn resends_outlast_a_pause_as_a_finding_unless_an_operator_replaces_them() {
    let mut shop = Shop::start("").await;
    shop.fail_during_pause(&["kept", "replaced"]).await;
    let age = "update provider_request set recorded_at = recorded_at - interval '1 min' where outcome = 'pending'";
    execute(&shop.world, age).await;
    assert_eq!(
        shop.findings("resends_waiting").await,
        json!([["warning", "pause", 2]])
    );
    let listed = shop.json("list --phase resend_waiting").await;
    assert_eq!(listed["rows"].as_array().unwrap().len(), 2);

    let resend =
        "resolve --channel sms --delivery undelivered --key-prefix rep --resend --expect 1";
    operate(
        &shop.world,
        &shop.config,
        &Vec::from_iter(resend.split(' ')),
    )
    .await;
    shop.wait_for_resend("replaced", NotSent).await;
    shop.wait_for_rows("select from notification where phase = 'sent' and generation = 2")
        .await;

    // Only `resume` can end this wait within the test.
    let postpone =
        "update provider_request set due_at = now() + interval '5 min', attempt = attempt + 1
        where outcome = 'pending'";
    execute(&shop.world, postpone).await;
    operate(
        &shop.world,
        &shop.config,
        &["resume", "--provider", "spare"],
    )
    .await;
    shop.wait_for_resend("kept", Accepted).await;
    assert_eq!(
        (sent(&shop.world.sandbox).await, sent(&shop.spare).await),
        (3, 1)
    );
    assert_eq!(shop.findings("resends_waiting").await, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_credit_resends_wait_until_the_provider_delivers_a_later_message() {
    let shop = Shop::without_spare("").await;
    for (index, key) in (0..).zip(["network", "earlier", "first", "probe"]) {
        shop.send(key, &american(index)).await;
    }
    shop.report("network", 0, Undelivered).await;
    assert_eq!(shop.status("network").await, (Some(Undelivered), 0));
    for key in ["first", "probe"] {
        shop.report_about(key, 0, Undelivered, ReceiptScope::Account)
            .await;
        shop.wait_for_resend(key, Pending).await;
    }
    shop.report("earlier", 0, Delivered).await;
    shop.wait_for_rows("select from account_refusal").await;
    assert_eq!(
        shop.findings("resends_waiting").await,
        json!([["critical", "credit", 2]])
    );
    let explained = shop.json("explain first").await.to_string();
    assert!(
        explained.contains("Not delivered")
            && explained.contains("waiting for the provider's account"),
        "{explained}"
    );

    assert_eq!(shop.json("providers try sms").await["result"], "accepted");
    shop.wait_for_resend("probe", Accepted).await;
    // The provider's wait for a receipt that refuses the probe is over.
    execute(&shop.world, "delete from closed_provider").await;
    shop.send("unconfirmed", &american(4)).await;
    assert_eq!(requests(&shop.world, "first").await[1].outcome, Pending);

    shop.report("probe", 1, Delivered).await;
    shop.wait_for_resend("first", Accepted).await;
    assert_eq!(shop.status("probe").await, (Some(Delivered), 1));
    assert_eq!(shop.status("first").await, (Some(Delivery::Accepted), 1));
    assert_eq!(sent(&shop.world.sandbox).await, 7);
    // That delivery is no reason to avoid the route.
    let probe = World::reference("sms", "probe");
    let progress = ledger(&shop.world).request_progress("sms", &[probe]).await;
    assert_eq!(progress.unwrap()[&probe].resent_by, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_obeys_a_trip_that_no_periodic_poll_has_seen() {
    let mut shop = Shop::start("").await;
    shop.send("k", &american(0)).await;
    shop.worker.kill().await;

    // Only the scheduler of delivery resends runs, in this process.
    let config = nuncio::config::load(&shop.world.file(&shop.config), &|_| None).unwrap();
    let ledger = Ledger::open(LedgerSettings::with_pool(&config, 1)).unwrap();
    let (metrics, stop) = (Arc::new(Metrics::new()), CancellationToken::new());
    let breakers = Arc::new(Breakers::new(ledger.clone(), metrics.clone()));
    breakers.poll().await.unwrap();
    let context = LaneContext {
        settler: Settler::new(ledger.clone(), metrics.clone(), stop.clone()).0,
        ledger: ledger.clone(),
        client: Client::new().unwrap(),
        breakers,
        limiters: Limiters::new(&config, &ledger, &metrics),
        metrics,
    };
    let lane = Lane::new(config.channels[0].clone(), context, config.retention);

    let trip = "insert into closed_provider (provider, cause, detail, opens_at, times)
        values ('spare', 'throttled', 'throttled', now() + interval '1 hour', 1)";
    execute(&shop.world, trip).await;
    shop.report("k", 0, Undelivered).await;
    tokio::select! {
        () = resend_undelivered(vec![lane.into()], ledger, Arc::default(), stop) => panic!("the scheduler ended"),
        _ = shop.wait_for_resend("k", Pending) => assert_eq!(sent(&shop.spare).await, 0),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overtaken_code_is_not_released_to_test_an_account() {
    let shop = Shop::start("latest_only = true\nexpires_after = \"1h\"").await;
    shop.spare.plan(always(Fault::Refuse503)).await;
    for (index, key) in (0..).zip(["valid", "overtaken", "newer"]) {
        shop.send(key, &american(index)).await;
    }
    for key in ["valid", "overtaken"] {
        shop.report_about(key, 0, Undelivered, ReceiptScope::Account)
            .await;
        shop.wait_for_resend(key, Pending).await;
    }
    // A worker would drop the resend at its next try.
    shop.worker.stop().await;
    let overtake = "update recipient_message set asked_at = asked_at + interval '3 s', recipient = (
            select m.recipient from recipient_message m join entry on id = notification_id where key = 'overtaken')
        where notification_id = (select id from entry where key = 'newer')";
    execute(&shop.world, overtake).await;
    assert!(
        ledger(&shop.world)
            .release_probe_resend("sms", &["sms"])
            .await
            .unwrap()
    );
    let probe = sqlx::query_scalar("select key from entry join account_refusal on probe = id");
    let probe: String = probe.fetch_one(&shop.world.database.pool).await.unwrap();
    assert_eq!(probe, "valid");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_cancel_stops_the_future_resends_of_sent_messages() {
    let shop = Shop::start("").await;
    for (index, key) in (0..).zip(["wrong/open", "wrong/delivered", "right"]) {
        shop.send(key, &american(index)).await;
    }
    shop.report("wrong/delivered", 0, Delivered).await;
    let cancel = "cancel --channel sms --key-prefix wrong/ --reason wrong --by ann --yes --expect";
    for (expect, stopped) in [
        ("0 --dry-run --phase resendable", 1),
        ("0 --dry-run --phase queued,sent", 1),
        ("0 --dry-run --phase queued", 0),
        ("5", 0),
        ("0", 1),
        ("0", 0),
    ] {
        let report = shop.json(&format!("{cancel} {expect}")).await;
        let counts = json!([report["fit"], report["changed"], report["stopped_resends"]]);
        assert_eq!(counts, json!([0, 0, stopped]), "{report}");
    }
    shop.send("late", &american(3)).await;
    let late = shop
        .json("cancel --channel sms --key-prefix late --by ann --yes")
        .await;
    assert_eq!(late["stopped_resends"], 1, "{late}");
    for key in ["wrong/open", "right"] {
        shop.report(key, 0, Undelivered).await;
    }
    shop.wait_for_resend("right", Accepted).await;
    assert_eq!(shop.status("wrong/open").await, (Some(Undelivered), 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_cancel_stops_queued_messages_before_a_search_for_resends_that_can_be_resumed() {
    let shop = Shop::start("").await;
    let publisher = shop.world.publisher(&shop.config).await;
    for index in [0, 1] {
        let (key, to) = (format!("queued/{index}"), american(index));
        shop.send(&format!("sent/{index}"), &to).await;
        let message =
            json!({"key": key, "to": to, "text": "Hi", "send_at": "2999-01-01T00:00:00Z"});
        publisher.json("sms", &message).await;
        shop.world
            .wait_for_row("queued", "sms", &key, |_| true)
            .await;
    }
    let cancel = |index| {
        format!(
            "cancel --channel sms --to {} --reason wrong --by ann --yes --expect 1",
            american(index)
        )
    };

    execute(
        &shop.world,
        "alter table decided add constraint interrupt check (phase <> 'sent')",
    )
    .await;
    let line = cancel(0);
    let exit = shop
        .world
        .nuncio(&shop.config, &Vec::from_iter(line.split(' ')))
        .await;
    assert!(
        exit.stderr.contains("Completed changes are kept"),
        "{exit:?}"
    );
    let decision = &shop.json("decisions").await[0];
    assert_eq!(
        json!([decision["done"], decision["ended_at"]]),
        json!([1, null])
    );

    execute(&shop.world, "alter table decided drop constraint interrupt").await;
    shop.send("corrected", &american(0)).await;
    let resumed = shop
        .json(&format!("decisions --continue {}", decision["id"]))
        .await;
    assert!(resumed[0]["ended_at"].is_string(), "{resumed}");
    let pinned = sqlx::query_scalar("select key from entry where is_pinned");
    let pinned: Vec<String> = pinned.fetch_all(&shop.world.database.pool).await.unwrap();
    assert_eq!(pinned, ["sent/0"]);

    for (flag, changed) in [(" --dry-run", 0), ("", 1)] {
        let report = shop.json(&(cancel(1) + flag)).await;
        let counts = json!([report["fit"], report["changed"], report["stopped_resends"]]);
        assert_eq!(counts, json!([1, changed, 1]), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_rejected_requests_only_a_post_interrupts_the_receipts() {
    let mut shop = Shop::start("resend.undelivered_after = \"5m\"").await;
    let url = receipts_url(&mut shop.worker)
        .await
        .replace("/mail", "/sms");
    shop.wait_for_rows("select from receipt_uptime").await;
    execute(&shop.world, "update receipt_uptime set since = 'epoch'").await;
    let http = HttpClient::new();
    assert_eq!(http.get(&url).await.status, 401);
    assert_eq!(shop.next_uptime().await, DateTime::UNIX_EPOCH);
    assert_eq!(
        http.request(Method::POST, &url, "{}".into()).await.status,
        401
    );
    shop.wait_for_rows("select from receipt_uptime where provider = 'sms' and since > 'epoch'")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_timer_rests_after_three_resends_without_any_receipt_until_the_next_one() {
    let mut shop = Shop::start("resend.undelivered_after = \"5m\"").await;
    shop.wait_for_rows("select from receipt_uptime").await;
    let profile = r#"insert into route_profile (provider, destination, record)
        values ('sms', 'US', '{"lateness": {"usual": {"total": 100}}}')"#;
    execute(&shop.world, profile).await;
    for (index, key) in (0..).zip(["a", "b", "c"]) {
        shop.send(key, &american(index)).await;
    }
    execute(
        &shop.world,
        "update provider_message set at = now() - interval '5 min 10 s'",
    )
    .await;
    for key in ["a", "b", "c"] {
        shop.wait_for_resend(key, Accepted).await;
    }
    // The first two have waited for their receipts, and then the third.
    let age = "update provider_request set ended_at = now() + interval '1 hour' where sends = 0;
        update provider_request set ended_at = now() - interval '15 s'
        where sends = 0 and notification_id in (select id from entry where key <> 'c')";
    sqlx::raw_sql(age)
        .execute(&shop.world.database.pool)
        .await
        .unwrap();
    assert_eq!(shop.findings("receipts_stopped").await, json!([]));
    execute(&shop.world, "update receipt_uptime set since = 'epoch'").await;
    execute(
        &shop.world,
        "update provider_request set ended_at = now() - interval '15 s' where sends = 0",
    )
    .await;
    assert_eq!(
        shop.findings("receipts_stopped").await,
        json!([["warning", null, 3]])
    );
    // The timer skips whatever was sent before `since`.
    shop.wait_for_rows("select from receipt_uptime where provider = 'sms' and since > 'epoch'")
        .await;

    shop.world
        .sandbox
        .post_receipts_to(&mut shop.worker, "sms")
        .await;
    shop.send("reported", &american(3)).await;
    shop.wait_for_rows("select from receipt_uptime where last_receipt_at is not null")
        .await;
    assert_eq!(shop.findings("receipts_stopped").await, json!([]));
}
