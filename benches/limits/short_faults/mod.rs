//! Whether anybody is worse off with nuncio than with a plain sender, when the only provider has a short fault.

mod people;
mod vendor;

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use chrono::Utc;
use futures_util::future::join_all;
use nuncio::output::table::{indented, table};
use serde::Serialize;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::people::{CODES, Experience, ORDERS, PEOPLE, Sms, send_plainly, visit};
use self::vendor::{Fault, Vendor};
use crate::Report;
use crate::harness::twilio::SECRET;
use crate::harness::{Publisher, Worker};
use crate::setup::Setup;

#[derive(Clone, Copy)]
struct Scenario {
    name: &'static str,
    fault: Fault,
    seconds: u64,
    /// One order is the only traffic.
    is_lone: bool,
}

const SCENARIOS: [Scenario; 9] = [
    Scenario::new("502", Fault::Error(StatusCode::BAD_GATEWAY), 3),
    Scenario::new("502", Fault::Error(StatusCode::BAD_GATEWAY), 25),
    Scenario::new("502 after sending", Fault::LostResponse, 3),
    Scenario::new("429", Fault::Error(StatusCode::TOO_MANY_REQUESTS), 10),
    Scenario::new("responses take 12 s", Fault::Slow, 60),
    Scenario::new("no credit", Fault::NoCredit, 25),
    Scenario::new("late carrier", Fault::LateCarrier, 180),
    Scenario {
        is_lone: true,
        ..Scenario::new("a lone order, 502 on sends", Fault::FailingSends, 90)
    },
    Scenario::new("crash after requests hang", Fault::Crash, 3),
];

#[derive(Serialize)]
struct Comparison {
    fault: &'static str,
    seconds: u64,
    /// The same people, in the same order.
    nuncio: Vec<Experience>,
    plain: Vec<Experience>,
    worse_off: usize,
    better_off: usize,
}

/// Runs every scenario with both senders, side by side. It holds if nobody is worse off.
pub async fn compare(nuncio: &Path) -> Report {
    eprintln!("running the short faults; this takes five minutes");
    let mut shops = Vec::new();
    // No fault starts while workers still compete for the CPU to start.
    for scenario in SCENARIOS {
        shops.push(Shop::open(scenario, nuncio).await);
    }
    let comparisons = join_all(shops.iter_mut().map(|shop| shop.compare(nuncio))).await;
    Report {
        holds: comparisons.iter().all(|one| one.worse_off == 0),
        text: render(&comparisons),
        json: json!(comparisons),
    }
}

impl Scenario {
    const fn new(name: &'static str, fault: Fault, seconds: u64) -> Self {
        Self {
            name,
            fault,
            seconds,
            is_lone: false,
        }
    }
}

/// A worker with one provider, and a channel for each purpose.
struct Shop {
    scenario: Scenario,
    vendor: Arc<Vendor>,
    publisher: Publisher,
    client: reqwest::Client,
    workers: Vec<Worker>,
    setup: Setup,
}

impl Shop {
    async fn open(scenario: Scenario, nuncio: &Path) -> Self {
        let mut setup = Setup::new().await;
        let client = reqwest::Client::new();
        let vendor = Vendor::serve().await;
        let mut provider = vendor.twilio().settings();
        // Only receipts show these faults. The others run without, as a new installation does.
        let has_receipts = matches!(scenario.fault, Fault::NoCredit | Fault::LateCarrier);
        if has_receipts {
            setup.listen_for_receipts();
            provider += &format!("receipts.secret = \"{SECRET}\"");
        }
        setup.add_provider("twilio", &provider);
        for (purpose, from) in [(CODES, "+15005550010"), (ORDERS, "+15005550006")] {
            let settings =
                format!("purpose = \"{purpose}\"\nignores_suppression = false\nfrom = \"{from}\"");
            setup.add_channel(purpose, "sms", "twilio", &settings);
        }
        let publisher = setup.publisher().await;
        let mut workers = setup.start(nuncio, 1).await;
        if has_receipts {
            let line = workers[0]
                .wait_for_log("listening for receipts address=")
                .await;
            let address = line
                .split_whitespace()
                .find_map(|word| word.strip_prefix("address="));
            vendor
                .receipts_address
                .get_or_init(|| address.expect("an address").to_owned());
        }
        Self {
            scenario,
            vendor,
            publisher,
            client,
            workers,
            setup,
        }
    }

    async fn compare(&mut self, binary: &Path) -> Comparison {
        let twin = Vendor::serve().await;
        let url = format!(
            "{}2010-04-01/Accounts/AC1/Messages.json",
            twin.twilio().fake.url
        );
        let publish = async |sms: Sms| {
            let message = json!({ "key": sms.text, "to": sms.to, "text": sms.text, "occurred_at": Utc::now() });
            self.publisher.json(sms.channel, &message).await;
        };
        let calls = RefCell::new(JoinSet::new());
        let call = async |sms| {
            calls
                .borrow_mut()
                .spawn(send_plainly(self.client.clone(), url.clone(), sms));
        };
        let crash = async {
            if self.scenario.fault == Fault::Crash {
                sleep(Duration::from_secs(self.scenario.seconds)).await;
                calls.borrow_mut().abort_all();
                self.workers.remove(0).kill().await;
                self.workers = self.setup.start(binary, 1).await;
            }
        };
        let ((), nuncio, plain) = tokio::join!(
            crash,
            visit(self.scenario, &self.vendor, publish),
            visit(self.scenario, &twin, call)
        );
        let pairs = || nuncio.iter().copied().zip(plain.iter().copied());
        Comparison {
            fault: self.scenario.name,
            seconds: self.scenario.seconds,
            worse_off: pairs()
                .filter(|(own, twin)| own.is_worse_than(*twin))
                .count(),
            better_off: pairs()
                .filter(|(own, twin)| twin.is_worse_than(*own) && !own.is_worse_than(*twin))
                .count(),
            nuncio,
            plain,
        }
    }
}

fn render(comparisons: &[Comparison]) -> String {
    let mut table = table([
        "fault",
        "slowest login, s",
        "locked out",
        "slowest order, s",
        "orders lost",
        "duplicates",
        "worse off",
        "better off",
    ]);
    for one in comparisons {
        let both = |figure: fn(&[Experience]) -> String| {
            format!("{} ({})", figure(&one.nuncio), figure(&one.plain))
        };
        table.add_row([
            format!("{}, for {} s", one.fault, one.seconds),
            both(|people| slowest(people, CODES)),
            both(|people| unserved(people, CODES)),
            both(|people| slowest(people, ORDERS)),
            both(|people| unserved(people, ORDERS)),
            both(|people| {
                people
                    .iter()
                    .map(|it| it.duplicates)
                    .sum::<usize>()
                    .to_string()
            }),
            one.worse_off.to_string(),
            one.better_off.to_string(),
        ]);
    }
    format!(
        "{PEOPLE} people each, except for the lone order, with the plain sender in parentheses:\n{}",
        indented(&table)
    )
}

fn slowest(people: &[Experience], channel: &str) -> String {
    let waits = people
        .iter()
        .filter(|it| it.channel == channel)
        .filter_map(|it| it.seconds);
    waits
        .reduce(f64::max)
        .map_or("-".to_owned(), |seconds| format!("{seconds:.0}"))
}

fn unserved(people: &[Experience], channel: &str) -> String {
    people
        .iter()
        .filter(|it| it.channel == channel && it.seconds.is_none())
        .count()
        .to_string()
}
