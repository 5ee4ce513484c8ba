//! How many messages get through while the first provider leaves its requests in doubt, or does not deliver.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use futures_util::future::join_all;
use nuncio::domain::policy::Policy;
use nuncio::output::table::{indented, table};
use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings};
use serde::Serialize;
use tokio::runtime::Handle;

use crate::Report;
use crate::harness::{HttpClient, Sandbox, body, recipient};
use crate::setup::{Setup, plan, sandbox_provider};

/// Per policy, one a second.
const MESSAGES: u32 = 180;
/// In seconds. It outlasts [`LIFETIME`], so that waiting for its end loses messages.
const OUTAGE: Range<u32> = 10..160;
const LIFETIME: Duration = Duration::from_mins(2);
const ON_TIME: TimeDelta = TimeDelta::minutes(1);
/// The messages that may be doubled, or with at-most-once late: 5 %.
const TOLERANCE: u32 = MESSAGES / 20;
/// The difference between two runs without a spare: a message may just miss the breaker's trip, or expire during its probe.
const NOISE: u32 = 3;

#[derive(Clone, Copy, Serialize)]
struct Outage {
    failing_percent: u8,
    /// Of the failing requests, those that the provider sends anyway.
    sent_percent: u8,
    has_spare: bool,
    /// The provider accepts the failing requests, and then reports them as undelivered.
    fails_delivery: bool,
}

/// At 40 %, the circuit breaker never trips.
const OUTAGES: [Outage; 5] = [
    Outage {
        failing_percent: 100,
        sent_percent: 25,
        has_spare: true,
        fails_delivery: false,
    },
    Outage {
        failing_percent: 40,
        sent_percent: 25,
        has_spare: true,
        fails_delivery: false,
    },
    Outage {
        failing_percent: 100,
        sent_percent: 25,
        has_spare: false,
        fails_delivery: false,
    },
    Outage {
        failing_percent: 100,
        sent_percent: 0,
        has_spare: false,
        fails_delivery: false,
    },
    Outage {
        failing_percent: 100,
        sent_percent: 0,
        has_spare: true,
        fails_delivery: true,
    },
];

const RECEIPTS: &str = r#"
receipts = { auth = { bearer = "sandbox" }, records = "$.events", reference = "$.reference", status = "$.status" }
statuses.delivered = "delivered"
statuses.undelivered = "undelivered"
"#;

/// What became of one channel's messages.
#[derive(Clone, Copy, Default, Serialize)]
struct Deliveries {
    on_time: u32,
    lost: u32,
    duplicates: u32,
    /// The ledger's possible duplicates.
    counted: u32,
    /// Duplicates beyond their own row's count.
    uncounted: u32,
}

#[derive(Serialize)]
struct Comparison {
    outage: Outage,
    policy: Policy,
    nuncio: Deliveries,
    baseline: Deliveries,
    holds: bool,
}

/// Runs every outage with both builds, side by side.
pub async fn compare(nuncio: &Path, baseline: &Path) -> Report {
    eprintln!("running the outages; this takes five minutes");
    let runs = OUTAGES.map(|outage| {
        [nuncio, baseline].map(|binary| {
            let binary = binary.to_owned();
            // The harness blocks while it cleans up.
            tokio::task::spawn_blocking(move || Handle::current().block_on(outage.run(&binary)))
        })
    });
    let mut comparisons = Vec::new();
    for (outage, [nuncio, baseline]) in OUTAGES.into_iter().zip(runs) {
        let runs = [nuncio.await, baseline.await].map(|run| run.expect("the run completes"));
        for (index, policy) in Policy::ALL.into_iter().enumerate() {
            let [nuncio, baseline] = runs.map(|run| run[index]);
            let holds = outage.meets_requirement(policy, nuncio, baseline);
            comparisons.push(Comparison {
                outage,
                policy,
                nuncio,
                baseline,
                holds,
            });
        }
    }
    Report {
        holds: comparisons.iter().all(|one| one.holds),
        text: render(&comparisons),
        json: serde_json::json!(comparisons),
    }
}

impl Outage {
    /// The deliveries under each of [`Policy::ALL`].
    async fn run(self, binary: &Path) -> [Deliveries; 2] {
        let spare = Sandbox::serve(Settings::default()).await;
        let setup = self.configure(&spare).await;
        let (first, publisher) = (&setup.world.sandbox, setup.publisher().await);
        join_all([first, &spare].map(|sandbox| sandbox.plan(plan("none", "none")))).await;
        // Each build creates its own ledger, because the previous release refuses the current schema.
        sqlx::raw_sql("drop schema public cascade; create schema public")
            .execute(&setup.world.database.pool)
            .await
            .expect("the database can be emptied");
        let mut workers = setup.start(binary, 2).await;
        if self.fails_delivery {
            first.post_receipts_to(&mut workers[0], "first").await;
            spare.post_receipts_to(&mut workers[1], "spare").await;
        }

        let mut published = Vec::new();
        let mut seconds = tokio::time::interval(Duration::from_secs(1));
        for second in 0..MESSAGES {
            seconds.tick().await;
            if second == OUTAGE.start {
                first.plan(self.faults()).await;
            } else if second == OUTAGE.end {
                first.plan(plan("none", "none")).await;
            } else if second == OUTAGE.end + 1 && !self.has_spare {
                // Probes are a minute apart by now. Whether one just misses the recovery would decide the comparison.
                sqlx::query("update closed_provider set opens_at = now()")
                    .execute(&setup.world.database.pool)
                    .await
                    .expect("the probe becomes due");
            }
            for (index, policy) in Policy::ALL.into_iter().enumerate() {
                let key = format!("{index}{second}");
                let (mut message, now) = (body(policy.as_str(), &key), Utc::now());
                // Otherwise its lifetime starts when a worker reads it. During an outage, workers read about eight messages at
                // each probe. Those would expire together, so that a second's delay in the recovery could lose all eight.
                message["occurred_at"] = serde_json::json!(now);
                publisher.json(policy.as_str(), &message).await;
                published.push((index, key, now));
            }
        }
        tokio::time::sleep(LIFETIME).await;
        drop(workers);

        // Without latency, the logs are quick to read.
        join_all([first, &spare].map(|sandbox| sandbox.plan(FaultPlan::default()))).await;
        let (http, mut deliveries) = (HttpClient::new(), [Deliveries::default(); 2]);
        for (index, key, at) in published {
            let copies =
                join_all([first, &spare].map(|sandbox| sent_at(&http, sandbox, &key))).await;
            let row = setup.world.row(Policy::ALL[index].as_str(), &key).await;
            deliveries[index].add(at, &copies.concat(), row.possible_duplicates.unsigned_abs());
        }
        deliveries
    }

    async fn configure(self, spare: &Sandbox) -> Setup {
        let mut setup = Setup::new().await;
        let mut receipts = String::new();
        if self.fails_delivery {
            setup.listen_for_receipts();
            receipts += RECEIPTS;
        }
        let resend = if self.fails_delivery {
            receipts += "statuses.causes.route = \"undelivered\"";
            "resend.undelivered = true"
        } else {
            "resend.within = \"20s\""
        };
        setup.add_provider(
            "first",
            &(sandbox_provider(&setup.world.sandbox) + &receipts),
        );
        let mut providers = vec!["first"];
        if self.has_spare {
            setup.add_provider("spare", &(sandbox_provider(spare) + &receipts));
            providers.push("spare");
        }
        for (policy, resend) in [(Policy::AtMostOnce, ""), (Policy::AtLeastOnce, resend)] {
            let settings = format!("expires_after = \"{}s\"\n{resend}", LIFETIME.as_secs());
            setup.add_channel_with(policy.as_str(), "sms", policy, &providers, &settings);
        }
        setup
    }

    fn faults(self) -> FaultPlan {
        let share = f64::from(self.failing_percent) / 100.0;
        let sent = f64::from(self.sent_percent) / 100.0;
        let mut faults = plan("none", "none");
        if self.fails_delivery {
            faults.undelivered = vec![share.to_string().parse().expect("a share")];
            return faults;
        }
        faults.rates = [
            (Fault::Fail500, (1.0 - sent) * share),
            (Fault::AcceptThen502, sent * share),
        ]
        .into();
        faults.log.fail = serde_json::from_value("500".into()).expect("a log fault");
        faults.log.rate = Some(share);
        faults
    }

    fn meets_requirement(self, policy: Policy, own: Deliveries, baseline: Deliveries) -> bool {
        let late = MESSAGES - own.on_time;
        let gets_through = match policy {
            _ if !self.has_spare && self.sent_percent == 0 => own.lost <= baseline.lost + NOISE,
            // Chance decides which failing requests are sent.
            _ if !self.has_spare => own.lost <= baseline.lost + TOLERANCE,
            // It follows after three rescues, which workers notice within six seconds.
            Policy::AtMostOnce if self.fails_delivery => late <= 2 * TOLERANCE,
            Policy::AtMostOnce => late <= TOLERANCE,
            Policy::AtLeastOnce => {
                own.lost == 0 && late <= MESSAGES / 100 && own.duplicates <= TOLERANCE
            }
        };
        gets_through && own.uncounted == 0 && (policy == Policy::AtLeastOnce || own.duplicates == 0)
    }
}

impl Deliveries {
    fn add(&mut self, published: DateTime<Utc>, copies: &[DateTime<Utc>], counted: u32) {
        let duplicates = copies.len().saturating_sub(1) as u32;
        self.on_time += u32::from(copies.iter().any(|at| *at - published <= ON_TIME));
        self.lost += u32::from(copies.is_empty());
        self.duplicates += duplicates;
        self.counted += counted;
        self.uncounted += duplicates.saturating_sub(counted);
    }
}

/// When a provider delivered each copy of a message, under any send key.
async fn sent_at(http: &HttpClient, sandbox: &Sandbox, key: &str) -> Vec<DateTime<Utc>> {
    let to = recipient(key).replace('+', "%2B");
    let url = format!("http://{}/log?to={to}", sandbox.address);
    let log = http.get(&url).await.json();
    let records = log["records"].as_array().expect("a list of records");
    records
        .iter()
        .filter(|record| record["status"] != "undelivered")
        .map(|record| serde_json::from_value(record["at"].clone()).expect("a time"))
        .collect()
}

fn render(comparisons: &[Comparison]) -> String {
    let mut table = table([
        "fault",
        "failing",
        "sent anyway",
        "spare",
        "policy",
        "% on time",
        "lost",
        "duplicates",
        "counted",
        "uncounted",
        "holds",
    ]);
    for one in comparisons {
        let both = |figure: fn(Deliveries) -> u32| {
            format!("{} ({})", figure(one.nuncio), figure(one.baseline))
        };
        table.add_row([
            if one.outage.fails_delivery {
                "undelivered"
            } else {
                "5xx"
            }
            .to_owned(),
            format!("{} %", one.outage.failing_percent),
            format!("{} %", one.outage.sent_percent),
            if one.outage.has_spare { "yes" } else { "no" }.to_owned(),
            one.policy.to_string(),
            both(|it| 100 * it.on_time / MESSAGES),
            both(|it| it.lost),
            both(|it| it.duplicates),
            both(|it| it.counted),
            both(|it| it.uncounted),
            if one.holds { "yes" } else { "NO" }.to_owned(),
        ]);
    }
    format!(
        "{MESSAGES} messages each, with the baseline in parentheses:\n{}",
        indented(&table)
    )
}
