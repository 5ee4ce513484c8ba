//! What logs, proof files and commands make of a notification with several requests.

use std::time::Duration;

use nuncio::domain::event::Destination;
use nuncio::domain::evidence::receipt::Delivery::{self, Delivered, Undelivered};
use nuncio::domain::evidence::receipt::FailureCause;
use nuncio::domain::phase::Phase::{Parked, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::domain::request::ProviderRequest;
use nuncio::ledger::Ledger;
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings};
use nuncio::telemetry::metrics::Metrics;
use serde_json::{Value, json};

use super::{count, reconcile, send};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::record_outage;
use crate::harness::receipts::receipt;
use crate::harness::{
    Channel, Config, HttpClient, Sandbox, Supports, Worker, World, execute, recipient, wait_until,
};

/// A channel that resends once, after a second.
fn codes(supports: Supports) -> Channel {
    Channel::new("sms", AtLeastOnce, supports)
        .setting("resend.within = \"1s\"\nmax_possible_duplicates = 1")
}

struct Shop {
    world: World,
    spare: Sandbox,
    config: Config,
    ledger: Ledger,
}

impl Shop {
    async fn new(channel: Channel, has_spare: bool) -> Self {
        let world = World::new().await;
        let spare = Sandbox::serve(Settings::default()).await;
        let channel = if has_spare {
            channel.fallback("spare", spare.address)
        } else {
            channel
        };
        let config = world.config().channel(channel);
        let ledger = crate::harness::ledger::open(&world, 1);
        Self {
            world,
            spare,
            config,
            ledger,
        }
    }

    /// The first provider sends `k`, loses its responses, and shows nothing in its log until nuncio has finished.
    async fn outage(&self, at_spare: Fault) {
        let first = &self.world.sandbox;
        first
            .plan(FaultPlan {
                log_lag: Some(Duration::from_hours(1)),
                rates: [(Fault::CutAfterAccept, 1.0)].into(),
                ..FaultPlan::default()
            })
            .await;
        self.spare.script([("*", vec![at_spare])]).await;
        let rows = send(&self.world, &self.config, "worker,resolver", &["k"]).await;
        assert_eq!(rows[0].possible_duplicates, 1);
        first.plan(FaultPlan::default()).await;
    }

    /// The output of a command that must succeed.
    async fn run(&self, command: &str) -> String {
        let exit = self
            .world
            .nuncio(&self.config, &Vec::from_iter(command.split(' ')))
            .await;
        assert_eq!(exit.code, Some(0), "{exit:?}");
        exit.stdout
    }

    /// These fields of each object in an array of a command's JSON, sorted.
    async fn select(&self, command: &str, array: &str, fields: &[&str]) -> Value {
        let output: Value =
            serde_json::from_str(&self.run(&format!("{command} --json")).await).unwrap();
        let objects = output.pointer(array).and_then(Value::as_array).unwrap();
        let mut selected: Vec<Value> = objects
            .iter()
            .map(|it| fields.iter().map(|name| it[name].clone()).collect())
            .collect();
        selected.sort_by_key(Value::to_string);
        selected.into()
    }

    async fn stats(&self, by: &str, fields: &[&str]) -> Value {
        self.ledger.catch_up_stats().await.unwrap();
        self.select(
            &format!("stats --by {by}"),
            "/groups",
            &[&[by], fields].concat(),
        )
        .await
    }

    async fn listed(&self, phase: &str) -> Value {
        self.select(&format!("list --phase {phase}"), "/rows", &["key"])
            .await
    }

    async fn requests(&self) -> Vec<ProviderRequest> {
        let id = World::reference("sms", "k");
        self.ledger
            .requests(&[id])
            .await
            .unwrap()
            .remove(&id)
            .unwrap_or_default()
    }

    /// The providers of the requests that have an id.
    async fn confirmed(&self) -> Vec<String> {
        self.requests()
            .await
            .into_iter()
            .filter_map(|it| it.provider_id.and(it.provider))
            .collect()
    }

    async fn report(&self, index: usize, delivery: Delivery) {
        let request = self.requests().await.remove(index);
        let mut incoming = receipt(request.send_key, request.provider_id.as_deref(), delivery);
        incoming.provider = request.provider.unwrap().into();
        incoming.receipt = incoming.receipt.caused_by(Some(FailureCause::Unclear));
        incoming.receipt.error_code = delivery.is_failure().then(|| "30008".into());
        let recorder = ReceiptRecorder {
            ledger: self.ledger.clone(),
            metrics: Metrics::new().into(),
        };
        recorder.receive(&[incoming]).await.unwrap();
    }

    async fn wait_for(&self, from: &str) {
        wait_until(from, async || {
            (count(&self.world, from).await > 0).then_some(())
        })
        .await;
    }

    /// Gives the parked row back to the resolver, for its last check.
    async fn check_again(&self) {
        execute(&self.world,
            "update entry set phase = 'sending', parked_at = null, due_at = now(), empty_reads = 1 where phase = 'parked'",
        ).await;
        self.run("reconcile").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_doubled_and_erased_code_reconciles_and_is_then_found_listed_and_counted() {
    let shop = Shop::new(
        codes(Supports::FuzzyLookup).setting("keep_content = \"0s\""),
        true,
    )
    .await;
    shop.outage(Fault::Ok).await;
    let worker = shop.world.start(&shop.config).await;
    shop.wait_for("entry where is_content_erased(content)")
        .await;
    worker.stop().await;
    let figures = ["sent", "segments", "resent", "sent_twice"];
    assert_eq!(
        shop.stats("channel", &figures).await,
        json!([["sms", 1, 1, 1, 0]])
    );
    assert_eq!(shop.listed("resent").await, json!([["k"]]));
    assert_eq!(shop.listed("sent_twice").await, json!([]));

    for _ in 0..2 {
        let (code, report) = reconcile(&shop.world, &shop.config, &[]).await;
        assert_eq!(code, 0, "{report}");
    }
    assert_eq!(shop.confirmed().await, ["sms", "spare"]);
    let id = shop.requests().await.remove(0).provider_id.unwrap();
    let requests = shop
        .select(
            &format!("explain {id}"),
            "/notifications/0/requests",
            &["provider", "outcome"],
        )
        .await;
    assert_eq!(
        requests,
        json!([["sms", "accepted"], ["spare", "accepted"]])
    );
    assert_eq!(shop.listed("sent_twice").await, json!([["k"]]));
    assert_eq!(
        shop.stats("channel", &figures).await,
        json!([["sms", 1, 2, 1, 1]])
    );
    execute(&shop.world, "delete from stats_state").await;
    let by_provider = json!([["sms", 1, 1, 0, 0], ["spare", 1, 1, 1, 1]]);
    assert_eq!(shop.stats("provider", &figures).await, by_provider);

    let now = shop.ledger.now().await.unwrap();
    shop.ledger
        .prune_notifications(chrono::DateTime::UNIX_EPOCH, now, 10)
        .await
        .unwrap();
    for table in ["entry", "provider_request", "stats_resend"] {
        assert_eq!(count(&shop.world, table).await, 0, "{table}");
    }
    assert_eq!(shop.stats("provider", &figures).await, by_provider);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lookup_that_finds_a_message_for_each_request_settles_the_row() {
    for supports in [Supports::FuzzyLookup, Supports::Lookup] {
        let shop = Shop::new(codes(supports).setting("resolve_within = \"3s\""), false).await;
        shop.outage(Fault::Ok).await;
        shop.check_again().await;
        assert_eq!(shop.world.row("sms", "k").await.phase, Sent);
        assert_eq!(shop.confirmed().await, ["sms", "sms"]);
        let explained = shop.run("explain k").await;
        assert!(!explained.contains("more than nuncio sent"), "{explained}");
    }
}

/// `k` is parked at the spare, and only the first provider has sent it.
async fn moved() -> Shop {
    let shop = Shop::new(codes(Supports::FuzzyLookup), true).await;
    shop.outage(Fault::Fail500).await;
    let row = shop.world.row("sms", "k").await;
    assert_eq!((row.phase, &*row.provider), (Parked, "spare"));
    shop
}

async fn assert_settled_at_first_provider(shop: &Shop) {
    let row = shop.world.row("sms", "k").await;
    assert_eq!((row.phase, &*row.provider), (Sent, "sms"));
    assert_eq!(shop.confirmed().await, ["sms"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lookup_at_the_first_provider_settles_a_moved_row() {
    let shop = moved().await;
    shop.check_again().await;
    assert_settled_at_first_provider(&shop).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_providers_listing_settles_a_moved_row() {
    let shop = moved().await;
    let (code, report) = reconcile(&shop.world, &shop.config, &[]).await;
    assert_eq!(code, 0, "{report}");
    assert_settled_at_first_provider(&shop).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_providers_export_settles_a_moved_row_but_never_resends_it() {
    let shop = moved().await;
    let path = shop.world.file(&shop.config).with_extension("csv");
    let at = shop.requests().await[0].requested_at.unwrap().to_rfc3339();
    let export = |status| {
        let lines = format!(
            "Message ID,To,Sent,Status\nSM00000001,{},{at},{status}\n",
            recipient("k")
        );
        std::fs::write(&path, lines).unwrap();
    };
    let command = format!(
        "resolve --channel sms --proof-file {} --reason outage --by ann --yes",
        path.display()
    );
    export("failed");
    for (more, expected) in [
        ("", "(sms, spare)"),
        ("--provider sms --rest resend --again", ""),
    ] {
        let arguments = Vec::from_iter(command.split(' ').chain(more.split_whitespace()));
        let exit = shop.world.nuncio(&shop.config, &arguments).await;
        assert_eq!(exit.code == Some(64), more.is_empty(), "{exit:?}");
        assert!(exit.stderr.contains(expected), "{exit:?}");
        assert_eq!(shop.world.row("sms", "k").await.phase, Parked);
    }
    export("delivered");
    shop.run(&format!("{command} --provider sms --expect 1"))
        .await;
    assert_settled_at_first_provider(&shop).await;
}

/// A channel that resends what was not delivered. The first provider has accepted `k`.
async fn accepted() -> (Shop, Worker) {
    let channel = codes(Supports::FuzzyLookup).setting("resend.undelivered = true");
    let mut shop = Shop::new(channel, true).await;
    shop.config = shop.config.receipts();
    shop.config.end += "[console]\nlisten = \"127.0.0.1:0\"\n[intake]\nlisten = \"127.0.0.1:0\"\n";
    let worker = shop
        .world
        .start_with_roles(&shop.config, "worker,receipts,intake,console")
        .await;
    shop.wait_for("resending_channel").await;
    shop.world
        .publisher(&shop.config)
        .await
        .send("sms", "k")
        .await;
    shop.world.wait_until_terminal(1).await;
    (shop, worker)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_resend_is_shown_counted_and_reconciled_at_both_providers() {
    let (shop, mut worker) = accepted().await;
    assert!(
        shop.ledger
            .enable_events(Destination::Webhook, 20)
            .await
            .unwrap()
    );
    assert_eq!(shop.listed("resent").await, json!([]));
    shop.report(0, Undelivered).await;
    shop.wait_for("provider_request where provider = 'spare' and outcome = 'accepted'")
        .await;
    shop.ledger.catch_up_stats().await.unwrap();
    shop.report(1, Delivered).await;

    let figures = ["sent", "delivered", "undelivered", "segments", "sent_twice"];
    assert_eq!(
        shop.stats("provider", &figures).await,
        json!([["sms", 1, 0, 1, 1, 0], ["spare", 1, 1, 0, 1, 0]])
    );
    assert_eq!(
        shop.stats("channel", &figures).await,
        json!([["sms", 1, 1, 0, 2, 0]])
    );
    assert_eq!(shop.listed("sent_twice").await, json!([]));
    let cohorts = shop
        .ledger
        .cohorts(
            &["sms".into()],
            &["sms".into()],
            &[],
            nuncio::health::findings::rates::PERIODS,
        )
        .await
        .unwrap()
        .cohorts;
    assert_eq!(cohorts.iter().map(|it| it.undelivered).sum::<u64>(), 1);
    let event = shop
        .ledger
        .events(Destination::Webhook, 10, false)
        .await
        .unwrap()
        .pop();
    let event = event.unwrap().details.unwrap();
    assert_eq!(
        (
            event.delivery,
            event.provider.as_deref(),
            event.possible_duplicates
        ),
        (Some(Delivered), Some("spare"), 1)
    );

    let (id, to) = (World::reference("sms", "k"), recipient("k"));
    let console = crate::harness::console::address(&mut worker).await;
    let get = async |url: String| HttpClient::new().get(&url).await;
    let failure = format!(
        "undelivered, error 30008 ({})",
        FailureCause::Unclear.describe()
    );
    for text in [
        shop.run("explain k").await,
        shop.run(&format!("find {to}")).await,
        get(format!("http://{console}/notifications/{id}"))
            .await
            .text,
        get(format!(
            "http://{console}/find?q={}",
            to.replace('+', "%2B")
        ))
        .await
        .text,
    ] {
        assert!(
            text.contains(&failure)
                && text.contains("spare, after a failed delivery: accepted as "),
            "{text}"
        );
        assert!(
            !text.contains("while in doubt") && !text.contains("no record"),
            "{text}"
        );
    }
    let line = worker.wait_for_log("listening for notifications").await;
    let api = line.split_once("address=").unwrap().1.trim();
    let status = get(format!("http://{api}/v1/notifications/{id}"))
        .await
        .json();
    assert_eq!(status["requests"][0]["failure_cause"], "unclear");
    assert_eq!(status["requests"][1]["resend_reason"], "undelivered");
    worker.stop().await;
    shop.run("reconcile --full --since 30m").await;

    // As if the resend had waited for hours, and had lost its response.
    execute(&shop.world, "update provider_request set outcome = 'unknown', provider_id = null, delivery = null where provider = 'spare'").await;
    execute(
        &shop.world,
        "update entry set last_request_at = now() - interval '3 hours'",
    )
    .await;
    execute(&shop.world, "delete from provider_message").await;
    shop.run("reconcile --full --since 30m --provider spare")
        .await;
    assert_eq!(shop.confirmed().await, ["sms", "spare"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn forgetting_a_recipient_drops_the_pending_resend() {
    let (shop, worker) = accepted().await;
    worker.stop().await;
    shop.report(0, Undelivered).await;
    let pending = "provider_request where due_at is not null";
    assert_eq!(count(&shop.world, pending).await, 1);
    shop.run(&format!(
        "forget {} --reason asked --by ann --yes",
        recipient("k")
    ))
    .await;
    assert_eq!(count(&shop.world, pending).await, 0);
    assert_eq!(count(&shop.world, "entry where last_text is null").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incident_counts_no_duplicate_that_a_complete_listing_lacks() {
    use Fault::{CutAfterAccept, Drop};
    let shop = Shop::new(codes(Supports::FuzzyLookup), false).await;
    let (world, log_lag) = (&shop.world, Some(Duration::from_hours(1)));
    let scripts = [
        ("once", [Drop, Fault::Ok]),
        ("twice", [CutAfterAccept, Fault::Ok]),
        ("parked", [CutAfterAccept, Drop]),
    ];
    let script = scripts
        .map(|(key, faults)| (World::reference("sms", key).to_string(), faults.to_vec()))
        .into();
    world
        .sandbox
        .plan(FaultPlan {
            log_lag,
            script,
            ..FaultPlan::default()
        })
        .await;
    send(
        world,
        &shop.config,
        "worker,resolver",
        &scripts.map(|(key, _)| key),
    )
    .await;
    world.sandbox.plan(FaultPlan::default()).await;
    super::age_requests(world).await;
    send(
        world,
        &shop.config,
        "worker",
        &["once", "twice", "parked", "control"],
    )
    .await;
    let id = record_outage(&harness(world)).await;
    let list = format!("list --incident {id}:duplicate");
    assert_eq!(
        shop.select(&list, "/rows", &["key"]).await,
        json!([["once"], ["twice"]])
    );

    shop.wait_for("entry where key = 'control' and accepted_at < now() - interval '2 s'")
        .await;
    let (_, report) = reconcile(world, &shop.config, &[]).await;
    assert_eq!(
        shop.select(&list, "/rows", &["key"]).await,
        json!([["twice"]]),
        "{report}"
    );
    assert_eq!(world.sandbox.counts().await.values().sum::<u64>(), 4 + 1);
    assert_eq!(
        count(
            world,
            "entry where phase = 'sent' and possible_duplicates = 1"
        )
        .await,
        3
    );
}
