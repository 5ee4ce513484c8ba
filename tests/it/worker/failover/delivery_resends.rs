//! The one resend through a spare after a failed or late delivery. `domain::request::tests` has the rules' cases.

use nuncio::domain::evidence::receipt::Delivery::{self, Bounced, Delivered, Undelivered};
use nuncio::domain::evidence::receipt::{FailureCause, ReceiptScope};
use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::domain::request::ProviderRequest;
use nuncio::domain::request::RequestOutcome::{self, Accepted, NotSent, Pending, Unknown};
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox::Fault;
use nuncio::telemetry::metrics::Metrics;

use super::breaker::always;
use super::requests::requests;
use super::resends::{operate, with_spare};
use super::routes::{american, ledger, message, send};
use super::routing::sent;
use crate::harness::receipts::receipt;
use crate::harness::{
    Channel, Config, Publisher, Sandbox, Supports, Worker, World, execute, wait_until,
};

const ROLES: &str = "worker,resolver,receipts";

pub(super) struct Shop {
    pub world: World,
    pub spare: Sandbox,
    pub config: Config,
    pub worker: Worker,
    publisher: Publisher,
}

fn channel() -> Channel {
    Channel::new("sms", AtLeastOnce, Supports::Lookup).setting("resend.undelivered = true")
}

impl Shop {
    pub async fn start(settings: &str) -> Self {
        let (world, spare, config) = with_spare(channel().setting(settings)).await;
        Self::run(world, spare, config).await
    }

    pub async fn without_spare(settings: &str) -> Self {
        let (world, unused, _) = with_spare(channel()).await;
        let config = world.config().channel(channel().setting(settings));
        Self::run(world, unused, config).await
    }

    async fn run(world: World, spare: Sandbox, config: Config) -> Self {
        let config = config.receipts().pool(1);
        let worker = world.start_with_roles(&config, ROLES).await;
        let publisher = world.publisher(&config).await;
        let shop = Self {
            world,
            spare,
            config,
            worker,
            publisher,
        };
        shop.wait_for_rows("select from resending_channel").await;
        shop
    }

    pub async fn wait_for_rows(&self, query: &'static str) {
        let pool = &self.world.database.pool;
        wait_until(query, async || {
            sqlx::query(query).fetch_optional(pool).await.unwrap()
        })
        .await;
    }

    pub async fn send(&self, key: &str, to: &str) {
        let row = send(&self.world, &self.publisher, "sms", message(key, to)).await;
        assert_eq!((row.phase, &*row.provider), (Sent, "sms"));
    }

    /// Posts a receipt for the request with this index. `Undelivered` blames the route.
    pub async fn report(&self, key: &str, index: usize, delivery: Delivery) {
        self.report_about(key, index, delivery, ReceiptScope::Nothing)
            .await;
    }

    pub async fn report_about(
        &self,
        key: &str,
        index: usize,
        delivery: Delivery,
        scope: ReceiptScope,
    ) {
        let request = requests(&self.world, key).await.remove(index);
        let mut incoming = receipt(request.send_key, request.provider_id.as_deref(), delivery);
        incoming.provider = request.provider.unwrap().into();
        incoming.receipt = incoming.receipt.caused_by(Some(FailureCause::Route));
        incoming.receipt.beyond = scope;
        let recorder = ReceiptRecorder {
            ledger: ledger(&self.world),
            metrics: Metrics::new().into(),
        };
        recorder.receive(&[incoming]).await.unwrap();
    }

    /// A pending resend counts once a worker has postponed it.
    pub async fn wait_for_resend(&self, key: &str, outcome: RequestOutcome) -> ProviderRequest {
        wait_until(&format!("the resend of {key} is {outcome}"), async || {
            let mut made = requests(&self.world, key).await.into_iter();
            let resend = made.find(|it| it.resend_reason.is_some());
            resend.filter(|it| it.outcome == outcome && (outcome != Pending || it.attempt > 1))
        })
        .await
    }

    /// Sends these messages, each to its own recipient, and leaves their resends waiting for the paused spare.
    pub async fn fail_during_pause(&mut self, keys: &[&str]) {
        operate(&self.world, &self.config, &["pause", "--provider", "spare"]).await;
        self.worker.wait_for_log("paused by an operator").await;
        for (index, key) in (0..).zip(keys) {
            self.send(key, &american(index)).await;
            self.report(key, 0, Undelivered).await;
        }
        for key in keys {
            self.wait_for_resend(key, Pending).await;
        }
    }

    pub async fn status(&self, key: &str) -> (Option<Delivery>, i32) {
        let row = self.world.row("sms", key).await;
        assert_eq!((row.phase, &*row.provider, row.sends), (Sent, "sms", 1));
        (row.delivery, row.possible_duplicates)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undelivered_message_goes_through_the_spare_once_and_gets_the_higher_delivery() {
    let mut shop = Shop::start("per_recipient = \"1/h\"").await;
    shop.spare
        .script([(
            nuncio::domain::message::identity::send_key("sms", "delivered", 65_535),
            vec![Fault::Refuse503],
        )])
        .await;
    for (index, delivery) in (0..).zip([Delivered, Undelivered, Bounced]) {
        let key = delivery.as_str();
        shop.send(key, &american(index)).await;
        shop.report(key, 0, Undelivered).await;
        shop.wait_for_resend(key, Accepted).await;
        shop.report(key, 0, Undelivered).await;
        assert_eq!(shop.status(key).await, (Some(Delivery::Accepted), 1));
        shop.report(key, 1, delivery).await;
        assert_eq!(shop.status(key).await, (Some(delivery), 1));
    }
    shop.wait_for_rows("select from suppression").await;
    let ledger = ledger(&shop.world);
    wait_until("the spare counts as in use", async || {
        ledger.catch_up_stats().await.unwrap();
        let hour = std::time::Duration::from_hours(1);
        ledger
            .has_recent_sends("spare", hour)
            .await
            .unwrap()
            .then_some(())
    })
    .await;
    assert_eq!(
        shop.worker
            .metrics()
            .await
            .sum("nuncio_possible_duplicates_total", "sms"),
        3.0
    );
    assert_eq!(
        shop.worker
            .metrics()
            .await
            .sum("nuncio_spare_resends_total", "undelivered"),
        3.0
    );
    assert_eq!(
        (sent(&shop.world.sandbox).await, sent(&shop.spare).await),
        (3, 3)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_resend_is_stopped_by_a_delivery_an_opt_out_or_a_cancel() {
    let mut shop = Shop::start("").await;
    shop.fail_during_pause(&["opted-out", "delivered", "cancelled", "bulk/1", "wanted"])
        .await;
    let (world, config) = (&shop.world, &shop.config);
    let explained = world.nuncio(config, &["explain", "wanted"]).await.stdout;
    for command in ["nuncio resume --provider spare", "--cancel"] {
        assert!(explained.contains(command), "{explained}");
    }
    shop.report("delivered", 0, Delivered).await;
    operate(world, config, &["suppress", "add", &american(0)]).await;
    let cancel = world
        .nuncio(
            config,
            &["cancel", "cancelled", "--reason", "wrong", "--by", "ann"],
        )
        .await;
    assert!(cancel.stdout.contains("will not be resent"), "{cancel:?}");
    let line = "cancel --channel sms --key-prefix bulk/ --by ann --yes --expect 1";
    let cancel = world.nuncio(config, &Vec::from_iter(line.split(' '))).await;
    assert!(
        cancel.stdout.contains("1 notification changed"),
        "{cancel:?}"
    );
    operate(world, config, &["resume", "--provider", "spare"]).await;
    for key in ["opted-out", "delivered", "cancelled", "bulk/1"] {
        shop.wait_for_resend(key, NotSent).await;
        let delivery = if key == "delivered" {
            Delivered
        } else {
            Undelivered
        };
        assert_eq!(shop.status(key).await, (Some(delivery), 0), "{key}");
    }
    shop.wait_for_resend("wanted", Accepted).await;
    assert_eq!(sent(&shop.spare).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_resend_is_dropped_after_a_restore_or_when_the_setting_is_removed() {
    for is_restored in [true, false] {
        let mut shop = Shop::start("").await;
        shop.fail_during_pause(&["k"]).await;
        shop.worker.kill().await;
        if is_restored {
            let backup = shop.world.database.dump().await;
            shop.world.database.restore(&backup).await;
        } else {
            shop.config.channels[0].more.clear();
        }
        execute(
            &shop.world,
            "update provider_request set due_at = now() where due_at is not null",
        )
        .await;
        shop.worker = shop.world.start_with_roles(&shop.config, ROLES).await;
        shop.wait_for_resend("k", NotSent).await;
        assert_eq!(shop.status("k").await, (Some(Undelivered), 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_is_counted_before_its_request_and_not_repeated_after_a_crash() {
    let mut shop = Shop::start("").await;
    shop.spare.plan(always(Fault::Hang)).await;
    shop.send("k", &american(0)).await;
    shop.report("k", 0, Undelivered).await;
    let key = shop.wait_for_resend("k", Unknown).await.send_key.unwrap();
    shop.spare.wait_for_sends(key, 1).await;
    shop.worker.kill().await;
    assert_eq!(shop.status("k").await, (Some(Delivery::Accepted), 1));
    execute(
        &shop.world,
        "update provider_request set due_at = now() where due_at is not null",
    )
    .await;
    shop.worker = shop.world.start_with_roles(&shop.config, ROLES).await;
    shop.wait_for_rows("select from entry where delivery = 'undelivered'")
        .await;
    assert_eq!(
        (
            sent(&shop.spare).await,
            requests(&shop.world, "k").await[1].outcome
        ),
        (1, Unknown)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn resends_leave_the_last_fifth_of_the_budget_to_new_messages() {
    let shop = Shop::start("budget = \"5/d\"\nmax_segments = 1").await;
    for (index, key) in (0..).zip(["a", "b", "c"]) {
        shop.send(key, &american(index)).await;
    }
    // Midnight must not renew it.
    execute(
        &shop.world,
        "update budget_usage set used = 3, period_start = period_start + interval '1 day'",
    )
    .await;
    for (key, outcome) in [("a", Accepted), ("b", Pending)] {
        shop.report(key, 0, Undelivered).await;
        shop.wait_for_resend(key, outcome).await;
    }
    shop.send("d", &american(3)).await;
    assert_eq!(sent(&shop.spare).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_receipt_causes_a_resend_only_on_a_confirming_route_and_if_receipts_could_be_taken()
 {
    let shop = Shop::start("resend.undelivered_after = \"5m\"").await;
    shop.wait_for_rows("select from receipt_uptime").await;
    let profiles = r#"insert into route_profile (provider, destination, record) values
        ('sms', 'US', '{"lateness": {"usual": {"total": 100}}}'),
        ('sms', 'GB', '{"lateness": {"usual": {"total": 10, "bad": 10}}}')"#;
    execute(&shop.world, profiles).await;
    shop.send("before the listener", &american(0)).await;
    execute(&shop.world, "update receipt_uptime set since = now()").await;
    shop.send("delivered", &american(1)).await;
    shop.report("delivered", 0, Delivered).await;
    shop.send("never confirms", "+447400123456").await;
    shop.send("late", &american(2)).await;
    // All ids are recorded at one time, as by lookups after a restart.
    let age = "update provider_message set at = now() - interval '5 min'";
    execute(&shop.world, age).await;
    shop.wait_for_resend("late", Accepted).await;
    assert_eq!(shop.status("late").await, (None, 1));
    for key in ["before the listener", "delivered", "never confirms"] {
        let made = requests(&shop.world, key).await;
        assert_eq!((made.len(), made[0].recorded_at), (1, None), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_was_cancelled_in_doubt_is_not_resent_when_receipts_prove_it_sent() {
    let shop = Shop::start("retry = { first = \"10m\", longest = \"10m\" }").await;
    shop.world.sandbox.plan(always(Fault::CutAfterAccept)).await;
    shop.publisher.send("sms", "k").await;
    shop.wait_for_rows("select from entry where doubt_since is not null")
        .await;
    operate(&shop.world, &shop.config, &["cancel", "k"]).await;
    shop.report("k", 0, Delivery::Forwarded).await;
    shop.report("k", 0, Undelivered).await;
    assert_eq!(shop.status("k").await, (Some(Undelivered), 0));
    assert_eq!(requests(&shop.world, "k").await.len(), 1);
}
