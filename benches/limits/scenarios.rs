//! The table of scenarios. benches/README.md describes each.

use std::path::Path;

use serde::Serialize;

use crate::campaign::Campaign;
use crate::{configured_rate, reconciling, sending, uplink};

/// Name, the sandbox's send limit, and the sends per second that it allows.
const SEND_LIMITS: [(&str, &str, f64); 5] = [
    ("bucket", "30/s", 30.0),
    ("bucket-retry-after", "30/s,retry-after", 30.0),
    ("window", "30/s,window", 30.0),
    ("window-retry-after", "30/s,window,retry-after", 30.0),
    // At a mean latency of 200 ms.
    ("concurrency", "concurrency=6", 30.0),
];

const HIGH: &str = "priority = \"high\"";

/// Name, the provider's settings, the code channel's settings, and the allowed p99 of a code's delay in ms.
const CODES: [(&str, &str, &str, f64); 6] = [
    ("default-no-rate", "", "", 10_000.0),
    ("default-wrong-rate", "rate = \"30/s\"", "", 10_000.0),
    ("default-right-rate", "rate = \"25/s\"", "", 10_000.0),
    ("high-no-rate", "", HIGH, 2000.0),
    ("high-wrong-rate", "rate = \"30/s\"", HIGH, 2000.0),
    ("high-right-rate", "rate = \"25/s\"", HIGH, 300.0),
];

const CODES_PURPOSE: &str = "purpose = \"codes\"\nignores_suppression = false\nfrom = \"Codes\"";

/// The rows of [`CODES`] with high priority also run with purposes. A name, and the campaign's settings.
const PURPOSES: [(&str, &str); 2] = [
    ("purposes", "purpose = \"marketing\"\nfrom = \"Offers\""),
    (
        "purposes-paced",
        "purpose = \"marketing\"\nfrom = \"Offers\"\nrate = \"25/s\"",
    ),
];

/// Name, the segments per second that the campaign's number may send, and the segments of each text.
const NUMBERS: [(&str, usize, usize); 2] = [("slow", 1, 1), ("fast", 30, 3)];

#[derive(Clone, Copy)]
pub enum Scenario {
    Campaign(Campaign),
    Send {
        workers: usize,
        limit: &'static str,
        allowed: f64,
    },
    Codes {
        workers: usize,
        provider: &'static str,
        channel: &'static str,
        offers: &'static str,
        allowed_ms: f64,
    },
    SmtpConnections {
        workers: usize,
    },
    SmtpReconnect,
    SlowUplink {
        is_smtp: bool,
    },
    SharedRate,
    SharedRateWithFaults,
    LimitedLog,
    LostRequests,
    KilledWorker,
    SlowLog,
    LargeBacklog,
}

#[derive(Default, Serialize)]
pub struct Measurement {
    pub achieved: f64,
    pub allowed: f64,
    pub unit: &'static str,
    /// Whether the whole requirement is met, including the figures in `detail`.
    pub holds: bool,
    pub detail: String,
}

/// Every scenario with its name, the longest first.
pub fn all() -> Vec<(String, Scenario)> {
    let single = [
        ("reconcile-limited-log", Scenario::LimitedLog),
        ("reconcile-lost-requests", Scenario::LostRequests),
        ("reconcile-killed-worker", Scenario::KilledWorker),
        ("reconcile-slow-log", Scenario::SlowLog),
        ("reconcile-large-backlog", Scenario::LargeBacklog),
        ("smtp-reconnect", Scenario::SmtpReconnect),
        ("uplink-smtp", Scenario::SlowUplink { is_smtp: true }),
        ("uplink-http", Scenario::SlowUplink { is_smtp: false }),
        ("rate-shared", Scenario::SharedRate),
        ("rate-worker-faults", Scenario::SharedRateWithFaults),
    ];
    let mut all = Vec::from(single.map(|(name, scenario)| (name.to_owned(), scenario)));
    for workers in [1, 4] {
        for (name, limit, allowed) in SEND_LIMITS {
            let scenario = Scenario::Send {
                workers,
                limit,
                allowed,
            };
            all.push((format!("send-{workers}-{name}"), scenario));
        }
        for (name, provider, channel, allowed_ms) in CODES {
            let scenario = |channel, offers| Scenario::Codes {
                workers,
                provider,
                channel,
                offers,
                allowed_ms,
            };
            all.push((format!("codes-{workers}-{name}"), scenario(channel, "")));
            if let Some(rate) = name.strip_prefix("high-") {
                for (name, offers) in PURPOSES {
                    all.push((
                        format!("codes-{workers}-{name}-{rate}"),
                        scenario(CODES_PURPOSE, offers),
                    ));
                }
            }
        }
        for (number, limit, segments) in NUMBERS {
            for (rate, has_rate) in [("no-rate", false), ("rate", true)] {
                let campaign = Campaign {
                    workers,
                    limit,
                    segments,
                    has_rate,
                };
                all.push((
                    format!("campaign-{workers}-{number}-{rate}"),
                    Scenario::Campaign(campaign),
                ));
            }
        }
        let scenario = Scenario::SmtpConnections { workers };
        all.push((format!("smtp-{workers}-connections"), scenario));
    }
    all
}

impl Scenario {
    /// Whether it needs the machine to itself. A stall bunches the requests of several workers, and a fixed window with
    /// `Retry-After` then pauses them all.
    pub fn runs_alone(self) -> bool {
        matches!(self, Self::SmtpReconnect | Self::LargeBacklog)
            || matches!(self, Self::Send { workers: 2.., limit, .. } if limit.ends_with("window,retry-after"))
    }

    pub async fn run(self, nuncio: &Path) -> Measurement {
        match self {
            Self::Send {
                workers,
                limit,
                allowed,
            } => sending::backlog(nuncio, workers, limit, allowed).await,
            Self::Codes {
                workers,
                provider,
                channel,
                offers,
                allowed_ms,
            } => sending::codes(nuncio, workers, provider, channel, offers, allowed_ms).await,
            Self::Campaign(campaign) => campaign.run(nuncio).await,
            Self::SmtpConnections { workers } => sending::smtp_connections(nuncio, workers).await,
            Self::SmtpReconnect => sending::smtp_reconnect(nuncio).await,
            Self::SlowUplink { is_smtp } => uplink::invoices(nuncio, is_smtp).await,
            Self::SharedRate => configured_rate::shared(nuncio).await,
            Self::SharedRateWithFaults => configured_rate::with_faults(nuncio).await,
            Self::LimitedLog => reconciling::limited_log(nuncio).await,
            Self::LostRequests => reconciling::lost_requests(nuncio).await,
            Self::KilledWorker => reconciling::killed_worker(nuncio).await,
            Self::SlowLog => reconciling::slow_log(nuncio).await,
            Self::LargeBacklog => reconciling::large_backlog(nuncio).await,
        }
    }
}
