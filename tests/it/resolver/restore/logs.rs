//! The providers' logs decide about the rows of a gap. `tests/chaos/restores.rs` has the cases with traffic.

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Parked, Queued, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings};
use serde_json::{Value, json};

use super::{dated, make_due, schedule, wait_for_gap};
use crate::harness::{Backup, Channel, Config, Sandbox, Supports, World, execute, wait_until};

/// A channel with a spare. Its short lease lets the logs settle within seconds of a gap.
struct Shop {
    world: World,
    spare: Sandbox,
    config: Config,
}

impl Shop {
    async fn new(policy: Policy, edit: fn(&mut Channel)) -> Self {
        let world = World::new().await;
        let spare = Sandbox::serve(Settings::default()).await;
        let mut channel = Channel::new("sms", policy, Supports::Lookup)
            .timeouts("2s", "8s")
            .fallback("spare", spare.address);
        edit(&mut channel);
        let config = world.config().channel(channel);
        Self {
            world,
            spare,
            config,
        }
    }

    /// Schedules these keys, and returns a backup.
    async fn back_up(&self, keys: &[&str]) -> Backup {
        let worker = self.world.start(&self.config).await;
        schedule(&self.world, &self.config, "sms", keys).await;
        worker.stop().await;
        self.world.database.dump().await
    }

    /// Has the spare send this message, and then restores a ledger that lacks it.
    async fn lose_at_spare(&self, message: &Value) {
        let (world, backup) = (&self.world, self.back_up(&[]).await);
        let refusals = [("*", vec![Fault::Unauthorized; 1000])];
        world.sandbox.script(refusals).await;
        let worker = world.start(&self.config).await;
        let publisher = world.publisher(&self.config).await;
        publisher.json("sms", message).await;
        assert_eq!(world.wait_until_terminal(1).await[0].provider, "spare");
        worker.stop().await;
        world.sandbox.script([("*", Vec::new())]).await;
        world.database.restore(&backup).await;
    }

    async fn copies(&self) -> u64 {
        let counts = [self.world.sandbox.counts().await, self.spare.counts().await];
        counts.iter().flat_map(|it| it.values()).sum()
    }

    async fn wait_for_checks(&self, rows: i64) {
        wait_until("the logs are compared with the rows", async || {
            let query =
                sqlx::query_scalar("select count(*) from request_scope where generation = 0");
            let checked: i64 = query.fetch_one(&self.world.database.pool).await.ok()?;
            (checked == rows).then_some(())
        })
        .await;
    }

    async fn run(&self, line: &str) -> String {
        let arguments = Vec::from_iter(line.split(' '));
        let exit = self.world.nuncio(&self.config, &arguments).await;
        exit.stdout + &exit.stderr
    }

    async fn resend_absent(&self, flags: &str) -> String {
        let command = "resolve --channel sms --proof-listing --rest resend --reason gap --by ann";
        self.run(&format!("{command} {flags}")).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_campaign_waits_for_the_operator_despite_resend_absent_and_then_leaves_at_its_time()
 {
    let shop = Shop::new(AtMostOnce, |it| {
        it.fallbacks.clear();
        it.provider_extra += "resend_absent = true";
    })
    .await;
    let world = &shop.world;
    let backup = shop.back_up(&["later", "cancelled"]).await;
    world.database.restore(&backup).await;
    let _worker = world.start(&shop.config).await;
    let publisher = world.publisher(&shop.config).await;
    shop.wait_for_checks(2).await;
    wait_until("a later message can serve as a control", async || {
        let key = format!("control/{}", Utc::now().timestamp());
        publisher.send("sms", &key).await;
        let row = world
            .wait_for_row("sent", "sms", &key, |it| it.phase == Sent)
            .await;
        (row.settled_at > world.row("sms", "later").await.last_request_at).then_some(())
    })
    .await;
    let status = shop.run("status").await;
    assert!(status.contains("2 held by a gap"), "{status}");

    wait_until("the operator has decided from the log", async || {
        shop.resend_absent("--yes --expect 2").await;
        (world.row("sms", "later").await.possible_duplicates == 1).then_some(())
    })
    .await;
    for key in ["later", "cancelled"] {
        let row = world.wait_for_row("decided", "sms", key, |it| it.possible_duplicates == 1);
        let row = row.await;
        assert_eq!((row.phase, row.sends), (Queued, 0));
        assert!(row.due_at > Some(Utc::now() + TimeDelta::minutes(30)));
    }
    let status = shop.run("status").await;
    assert!(!status.contains("held by a gap"), "{status}");

    shop.run("cancel cancelled --channel sms --by ann --yes")
        .await;
    let row = world.row("sms", "cancelled").await;
    assert_eq!((row.phase, row.possible_duplicates), (Unconfirmed, 0));
    execute(
        world,
        "update entry set doubt_since = now() - interval '7 days' where key = 'later'",
    )
    .await;
    world.sandbox.script([("*", vec![Fault::Fail500])]).await;
    make_due(world).await;
    let row = world.wait_for_row("requested", "sms", "later", |it| it.phase == Parked);
    let row = row.await;
    assert!(
        row.doubt_since > Some(Utc::now() - TimeDelta::days(1)),
        "{row:?}"
    );
    let requests = world.sandbox.requests_for(World::reference("sms", "later"));
    assert_eq!(
        (requests.await.requests.len(), row.possible_duplicates),
        (1, 1)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_that_allows_no_duplicate_resends_no_row_of_a_gap() {
    let shop = Shop::new(AtLeastOnce, |it| {
        it.more += "resend = { first = '200ms' }\nmax_possible_duplicates = 0\n"
    })
    .await;
    let world = &shop.world;
    let backup = shop.back_up(&["later"]).await;
    world.database.restore(&backup).await;
    let _worker = world.start(&shop.config).await;
    shop.wait_for_checks(1).await;
    make_due(world).await;
    let row = world.wait_for_row("parked", "sms", "later", |it| it.phase == Parked);
    assert_eq!((row.await.possible_duplicates, shop.copies().await), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_gap_or_a_release_takes_back_a_resend_that_is_not_due_yet() {
    let shop = Shop::new(AtLeastOnce, |_| {}).await;
    let world = &shop.world;
    world
        .database
        .restore(&shop.back_up(&["later"]).await)
        .await;
    for command in [
        "restored --since 1s",
        "restored --since 1h --nothing-rescheduled",
    ] {
        let worker = world.start(&shop.config).await;
        let is_decided = |row: &crate::harness::Row| row.possible_duplicates == 1;
        world
            .wait_for_row("decided", "sms", "later", is_decided)
            .await;
        worker.stop().await;
        let output = shop.run(&format!("{command} --yes --by ann")).await;
        let row = world.row("sms", "later").await;
        assert_eq!(
            (row.phase, row.possible_duplicates),
            (Queued, 0),
            "{output}"
        );
    }
    assert_eq!(world.row("sms", "later").await.doubt_since, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_resends_only_what_the_log_of_each_unchanged_provider_lacks() {
    let mut shop = Shop::new(AtMostOnce, |_| {}).await;
    let backup = shop.back_up(&["due", "later"]).await;
    shop.world.database.restore(&backup).await;
    execute(
        &shop.world,
        "update entry set due_at = now(), send_at = now() where key = 'due'",
    )
    .await;
    let refused = shop.run("reconcile --full").await;
    assert!(refused.contains("run `nuncio restored` first"), "{refused}");
    let worker = shop.world.start(&shop.config).await;
    let is_parked = |row: &crate::harness::Row| row.phase == Parked;
    shop.world
        .wait_for_row("parked", "sms", "due", is_parked)
        .await;
    shop.world
        .publisher(&shop.config)
        .await
        .send("sms", "control")
        .await;
    shop.world
        .wait_for_row("sent", "sms", "control", |it| it.phase == Sent)
        .await;
    worker.stop().await;

    let explained = shop.run("explain due").await;
    for part in [
        "are assumed",
        "No message has gone through spare",
        "--proof-complete",
    ] {
        assert!(explained.contains(part), "{part}: {explained}");
    }
    wait_until("only the spare's log lacks a control", async || {
        let preview = shop.resend_absent("--dry-run").await;
        preview
            .contains("Skipping 2: The log of spare lacks them")
            .then_some(())
    })
    .await;
    let complete = shop.config.clone();
    let other_account = Sandbox::serve(Settings::default()).await;
    for spares in [vec![], vec![("spare".to_owned(), other_account.address)]] {
        shop.config.channels[0].fallbacks = spares;
        let preview = shop.resend_absent("--proof-complete --dry-run").await;
        let expected = "Skipping 2: Since the gap in the ledger, the channel has lost a provider or changed an account";
        assert!(preview.contains(expected), "{preview}");
    }
    // Another configuration has the provider, but cannot know the channel's spare.
    shop.config.whole = Some(complete.toml().replace("channels.sms", "channels.other"));
    let preview = shop.resend_absent("--proof-complete --dry-run").await;
    let expected = "Skipping 2: Their channel is not in this configuration";
    assert!(preview.contains(expected), "{preview}");
    shop.config = complete;

    let output = shop
        .resend_absent("--proof-complete --yes --expect 2")
        .await;
    let _worker = shop.world.start(&shop.config).await;
    let row = shop.world.row("sms", "later").await;
    assert_eq!(
        (row.phase, row.possible_duplicates),
        (Queued, 1),
        "{output}"
    );
    shop.world
        .wait_for_row("sent", "sms", "due", |it| it.phase == Sent)
        .await;
    assert_eq!(shop.copies().await, 2);
    make_due(&shop.world).await;
    let rows = shop.world.wait_until_terminal(3).await;
    assert!(rows.iter().all(|it| it.phase == Sent), "{rows:?}");
    assert_eq!(shop.copies().await, 3);
    shop.run("reconcile --full").await;
    let explained = shop.run("explain due").await;
    assert!(
        explained.contains("Assumed: a request in the gap"),
        "{explained}"
    );
    assert!(!explained.contains("not in sms's log"), "{explained}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_expires_before_the_logs_settle_gets_an_early_listing() {
    let shop = Shop::new(AtLeastOnce, |it| it.lease = "30m".into()).await;
    let mut message = dated("sms", "code");
    message["expires_at"] = json!(Utc::now() + TimeDelta::minutes(10));
    shop.lose_at_spare(&message).await;
    let _worker = shop.world.start(&shop.config).await;
    shop.world
        .publisher(&shop.config)
        .await
        .json("sms", &message)
        .await;
    let row = shop.world.wait_until_terminal(1).await.remove(0);
    assert_eq!(
        (row.phase, &*row.provider, shop.copies().await),
        (Sent, "spare", 1)
    );
    let explained = shop.run("explain code").await;
    assert!(explained.contains(&row.provider_id.unwrap()), "{explained}");
    assert!(!explained.contains("claimed for sending"), "{explained}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_costs_money_is_not_listed_but_searched() {
    let shop = Shop::new(AtLeastOnce, |it| it.listing_extra += "paid = true\n").await;
    let message = dated("sms", "order");
    shop.lose_at_spare(&message).await;
    let steps = shop.run("restored --dry-run").await;
    assert!(
        steps.contains("nuncio reconcile --full --provider spare --since"),
        "{steps}"
    );
    let _worker = shop.world.start(&shop.config).await;
    shop.world
        .publisher(&shop.config)
        .await
        .json("sms", &message)
        .await;
    let row = shop.world.wait_until_terminal(1).await.remove(0);
    assert_eq!(
        (row.phase, &*row.provider, shop.copies().await),
        (Sent, "spare", 1)
    );
    assert_eq!(shop.spare.summary().await["listings"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reconcile_job_reports_what_the_listing_of_a_gap_has_settled() {
    let shop = Shop::new(AtMostOnce, |_| {}).await;
    let (world, backup) = (&shop.world, shop.back_up(&["order"]).await);
    make_due(world).await;
    let worker = world.start(&shop.config).await;
    world.wait_until_terminal(1).await;
    worker.stop().await;
    world.database.restore(&backup).await;
    shop.run("restored --yes --by ann").await;
    let report = wait_until("the job has settled it", async || {
        let report = shop.run("reconcile").await;
        (world.row("sms", "order").await.phase == Sent).then_some(report)
    })
    .await;
    assert!(report.contains("1 settled as sent by listing"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_or_a_job_that_stops_gives_up_its_listings() {
    let shop = Shop::new(AtMostOnce, |it| {
        it.fallbacks.clear();
        it.provider_extra += "reconcile_every = '10m'";
    })
    .await;
    let world = &shop.world;
    let backup = shop.back_up(&["order"]).await;
    world.database.restore(&backup).await;
    execute(world, "delete from reconciliation").await;
    let slow_log = serde_json::from_value(json!({"log_latency": "10m"}));
    world.sandbox.plan(slow_log.unwrap()).await;
    let leased_runs = async || -> Vec<String> {
        let query = "select name from reconcile_run where lease_ends > now() order by 1";
        let names = sqlx::query_scalar(query).fetch_all(&world.database.pool);
        names.await.unwrap()
    };
    let worker = world.start(&shop.config).await;
    wait_until("the log is being listed twice", async || {
        (leased_runs().await == ["continuous", "gap sms"]).then_some(())
    })
    .await;
    worker.stop().await;
    assert_eq!(leased_runs().await, [""; 0]);

    let job = world.spawn_command(&shop.config, &["reconcile"]);
    wait_until("the job lists the log", async || {
        (leased_runs().await == ["gap sms"]).then_some(())
    })
    .await;
    job.stop().await;
    assert_eq!(leased_runs().await, [""; 0]);

    world.sandbox.plan(FaultPlan::default()).await;
    let _worker = world.start(&shop.config).await;
    shop.wait_for_checks(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_cannot_be_read_holds_a_message_only_for_resolve_within() {
    let shop = Shop::new(AtLeastOnce, |it| it.more += "resolve_within = \"3s\"\n").await;
    let world = &shop.world;
    world
        .database
        .restore(&shop.back_up(&["order"]).await)
        .await;
    drop(shop.spare);
    make_due(world).await;
    let mut worker = world.start(&shop.config).await;
    worker.wait_for_log("cannot list the log for a gap").await;
    let row = world.wait_until_terminal(1).await.remove(0);
    assert_eq!((row.phase, row.possible_duplicates), (Sent, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_from_the_spare_makes_it_the_provider_of_a_row_of_a_gap() {
    use nuncio::domain::evidence::receipt::Delivery::Delivered;
    use nuncio::ledger::Ledger;
    use nuncio::ledger::receipt::IncomingReceipt;
    use nuncio::resolver::reconcile::as_receipt;

    let shop = Shop::new(AtMostOnce, |it| it.has_listing = false).await;
    let world = &shop.world;
    world
        .database
        .restore(&shop.back_up(&["order"]).await)
        .await;
    let _worker = world.start(&shop.config).await;
    wait_for_gap(world).await;
    let mut receipt = as_receipt(&Default::default(), Some(World::reference("sms", "order")));
    (receipt.provider_id, receipt.delivery) = (Some("SM1".into()), Delivered);
    let recorder = nuncio::receipts::record::ReceiptRecorder {
        ledger: Ledger::open(world.database.url.as_str()).unwrap(),
        metrics: nuncio::telemetry::metrics::Metrics::new().into(),
    };
    let provider = "spare".into();
    recorder
        .record(&[IncomingReceipt { provider, receipt }])
        .await
        .unwrap();
    let row = world.row("sms", "order").await;
    assert_eq!(
        (row.phase, &*row.provider, row.provider_id.as_deref()),
        (Sent, "spare", Some("SM1"))
    );
}
