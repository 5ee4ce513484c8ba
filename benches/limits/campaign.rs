//! Codes and orders beside a campaign, at a vendor that throttles only the campaign's number.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::harness::body;
use crate::harness::fake::{Fake, FakeRequest, Reply};
use crate::scenarios::Measurement;
use crate::setup::{JITTER, MIN_LATENCY, Setup};

const CAMPAIGN_NUMBER: &str = "+12025550101";

/// From the campaign's start, so it includes the time to learn the limit.
const RUN: Duration = Duration::from_mins(1);

/// On each of the two other channels. A prime, so that they arrive at every offset in the vendor's second.
const MESSAGES: u32 = 67;

const MAX_P95: Duration = Duration::from_secs(2);
const MIN_UTILIZATION: f64 = 0.8;

/// The characters that fit into one segment of a long text.
const SEGMENT_CHARS: usize = 153;

#[derive(Clone, Copy)]
pub struct Campaign {
    pub workers: usize,
    /// The segments per second that its number may send.
    pub limit: usize,
    /// The size of each text.
    pub segments: usize,
    /// Whether the channel has the limit as its `rate`.
    pub has_rate: bool,
}

/// Vonage's SMS API. It throttles the campaign's number once that has used up the current second.
struct Vendor {
    campaign: Campaign,
    origin: Instant,
    /// The segments since `origin` that were used or have lapsed.
    used: usize,
    offers: usize,
    throttled: usize,
    /// When each other text was accepted.
    accepted: HashMap<String, Instant>,
}

impl Vendor {
    fn respond(&mut self, request: &FakeRequest) -> Reply {
        let form: HashMap<_, _> = request.form().into_iter().collect();
        let Some(text) = form.get("text") else {
            return Reply::json(200, json!({ "value": 100 }));
        };
        let reply = |status| {
            let message = json!({ "status": status, "message-id": form["client-ref"] });
            Reply::json(200, json!({ "messages": [message] }))
        };
        if CAMPAIGN_NUMBER.ends_with(&form["from"]) {
            let lapsed = self.origin.elapsed().as_secs() as usize * self.campaign.limit;
            if self.used >= lapsed + self.campaign.limit {
                self.throttled += 1;
                return reply("1").delayed(MIN_LATENCY / 10);
            }
            self.used = self.used.max(lapsed) + self.campaign.segments;
            self.offers += 1;
        } else {
            self.accepted.insert(text.clone(), Instant::now());
        }
        reply("0").delayed(MIN_LATENCY + JITTER.mul_f64(fastrand::f64()))
    }
}

impl Campaign {
    pub async fn run(self, nuncio: &Path) -> Measurement {
        let vendor = Arc::new(Mutex::new(Vendor {
            campaign: self,
            origin: Instant::now(),
            used: 0,
            offers: 0,
            throttled: 0,
            accepted: HashMap::new(),
        }));
        let shared = vendor.clone();
        let fake =
            Fake::serve(move |_, request| shared.lock().expect("no panic").respond(request)).await;
        let vendor = || vendor.lock().expect("no panic");
        let setup = self.setup(&fake).await;
        let (marketing, shop) = (setup.publisher().await, setup.publisher().await);
        let _workers = setup.start(nuncio, self.workers).await;

        let offer = async |number: u32| {
            let mut offer = body("offers", &number.to_string());
            offer["text"] = "x".repeat(SEGMENT_CHARS * self.segments).into();
            marketing.json("offers", &offer).await;
        };
        let delay = async |channel: &str, number: u32| {
            sleep(RUN * number / MESSAGES).await;
            let (message, published) = (
                body(channel, &format!("{channel}-{number}")),
                Instant::now(),
            );
            shop.json(channel, &message).await;
            sleep(5 * MAX_P95).await;
            let accepted = vendor()
                .accepted
                .get(message["text"].as_str().expect("a text"))
                .copied();
            accepted.map_or(f64::INFINITY, |at| (at - published).as_secs_f64())
        };
        let p95 = async |channel: &str| {
            let mut delays = join_all((0..MESSAGES).map(|number| delay(channel, number))).await;
            delays.sort_by(f64::total_cmp);
            delays[(delays.len() * 95).div_ceil(100) - 1]
        };
        let totals = async {
            sleep(RUN).await;
            let vendor = vendor();
            (vendor.offers, vendor.throttled)
        };
        let (_, codes, orders, (offers, throttled)) = tokio::join!(
            join_all((0..1500).map(offer)),
            p95("codes"),
            p95("orders"),
            totals
        );
        let achieved = (offers * self.segments) as f64 / RUN.as_secs_f64();
        let allowed = self.limit as f64;
        Measurement {
            achieved,
            allowed,
            unit: "segments/s",
            holds: achieved >= MIN_UTILIZATION * allowed
                && codes.max(orders) <= MAX_P95.as_secs_f64(),
            detail: format!(
                "p95 of codes {codes:.2} s, of orders {orders:.2} s; {offers} offers sent, {throttled} throttled"
            ),
        }
    }

    async fn setup(self, vendor: &Fake) -> Setup {
        let mut setup = Setup::new().await;
        let account = "kind = \"vonage-sms\"\napi_key = \"key\"\napi_secret = \"secret\"";
        setup.add_provider(
            "vonage",
            &format!("{account}\ntest_url = \"{}\"", vendor.url),
        );
        for (name, purpose, policy, from) in [
            ("offers", "marketing", AtMostOnce, CAMPAIGN_NUMBER),
            ("orders", "transactional", AtLeastOnce, "+12025550102"),
            ("codes", "codes", AtLeastOnce, "+12025550103"),
        ] {
            let mut settings = format!(
                "purpose = \"{purpose}\"\nignores_suppression = false\nfrom = \"{from}\"\n"
            );
            if self.has_rate && from == CAMPAIGN_NUMBER {
                settings += &format!("rate = \"{}/s\"", self.limit);
            }
            setup.add_channel_with(name, "sms", policy, &["vonage"], &settings);
        }
        setup
    }
}
