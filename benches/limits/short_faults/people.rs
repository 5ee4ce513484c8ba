//! People who wait for a login code or an order's confirmation, and the plain sender.

use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until};

use super::Scenario;
use super::vendor::Vendor;
use crate::harness::recipient;
use crate::harness::twilio::form;

/// Every third one places an order, and the others log in.
pub const PEOPLE: u32 = 18;
/// They come at even intervals during the fault, or during this much of a longer one.
const MAX_SPREAD: Duration = Duration::from_secs(20);
/// Whoever has no code after this long asks for another, which invalidates the earlier ones.
const PATIENCE: Duration = Duration::from_secs(30);
/// From the start of the fault. What has not arrived by then is lost.
const RUN_TIME: Duration = Duration::from_mins(4);
/// A login that is later by no more than this many seconds is not worse.
const LOGIN_MARGIN: f64 = 10.0;

/// The channels, which are named after their purposes.
pub const CODES: &str = "codes";
pub const ORDERS: &str = "transactional";

pub struct Sms {
    pub channel: &'static str,
    pub to: String,
    /// Unique, and so also its key.
    pub text: String,
}

/// What one person got.
#[derive(Clone, Copy, Serialize)]
pub struct Experience {
    pub channel: &'static str,
    /// From the first request until the confirmation, or a valid code, arrived.
    pub seconds: Option<f64>,
    pub duplicates: usize,
}

impl Experience {
    pub fn is_worse_than(self, other: Self) -> bool {
        match (self.seconds, other.seconds) {
            (Some(own), Some(others)) => {
                (self.channel == CODES && own > others + LOGIN_MARGIN)
                    || self.duplicates > other.duplicates
            }
            (_, others) => others.is_some(),
        }
    }
}

/// Starts the fault, and lets everybody ask `send` for their messages.
pub async fn visit(
    scenario: Scenario,
    vendor: &Vendor,
    send: impl AsyncFn(Sms),
) -> Vec<Experience> {
    let (start, length) = (Instant::now(), Duration::from_secs(scenario.seconds));
    let end = start + RUN_TIME;
    vendor.start_fault(scenario.fault, start + length);
    let person = async |number: u32| {
        let channel = if number % 3 == 1 { ORDERS } else { CODES };
        let first = start + length.min(MAX_SPREAD) * number / PEOPLE;
        sleep_until(first).await;
        let (mut texts, mut arrival) = (Vec::new(), None);
        while arrival.is_none() && Instant::now() < end {
            let text = format!("person-{number}-message-{}", texts.len());
            let patience = if channel == CODES { PATIENCE } else { RUN_TIME };
            let deadline = end.min(Instant::now() + patience);
            send(Sms {
                channel,
                to: recipient(&number.to_string()),
                text: text.clone(),
            })
            .await;
            sleep_until(deadline).await;
            arrival = vendor.arrivals(&text).first().copied();
            texts.push(text);
        }
        sleep_until(end).await;
        Experience {
            channel,
            seconds: arrival.map(|at| (at - first).as_secs_f64()),
            duplicates: texts
                .iter()
                .map(|text| vendor.arrivals(text).len().saturating_sub(1))
                .sum(),
        }
    };
    let people = if scenario.is_lone { 1..2 } else { 0..PEOPLE };
    join_all(people.map(person)).await
}

/// What an application does without nuncio: it calls the vendor, and retries any error three times.
pub async fn send_plainly(client: reqwest::Client, url: String, sms: Sms) {
    let body = form(&[
        ("From", "+15005550006"),
        ("To", &sms.to),
        ("Body", &sms.text),
    ]);
    for pause in [0, 1, 2, 4] {
        sleep(Duration::from_secs(pause)).await;
        let request = client
            .post(&url)
            .body(body.clone())
            .timeout(Duration::from_secs(30));
        if request
            .send()
            .await
            .is_ok_and(|response| response.status().is_success())
        {
            return;
        }
    }
}
