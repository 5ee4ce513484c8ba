//! The demo's three channels and their providers, which run in this process and count what they send.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context as _;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::args::DemoArgs;
use super::promise::Promise;
use crate::simulation::plan::Situation;
use nuncio_domain::evidence::capability::{Dedupe, Lookup};
use nuncio_domain::policy::Policy;
use nuncio_sandbox::{Fault, FaultPlan, Settings, serve};

/// Requests in flight per channel and worker, and so the maximum that one kill leaves in doubt there.
pub(super) const CONCURRENCY: u32 = 8;

/// The target duration of sending, which leaves time for the kills. The send limit and latencies may override it.
const SENDING: Duration = Duration::from_secs(6);

/// Bounds of how long a response takes after the acceptance: long enough that a kill finds requests
/// open, and far below the request timeout.
const LATENCIES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(500)];

/// With much more jitter, two workers would not reach the default send limit.
const JITTER: Duration = Duration::from_millis(100);

/// Total time for a request. A lost one fails at once; this is for a machine that is busy.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The shortest lease that the configuration allows.
pub(super) const LEASE: Duration = Duration::from_millis(7100);

/// The idempotency window. Longer than the first replays take, and shorter than a lease, so that a killed worker's rows
/// are settled by lookup.
pub(super) const WINDOW: Duration = Duration::from_secs(8);

/// How long the provider's log lags.
pub(super) const LOG_LAG: Duration = Duration::from_secs(1);
/// The settle time configured for that log.
pub(super) const SETTLE: Duration = Duration::from_secs(3);

/// How long its log is kept, by the sandbox and by the configuration.
pub(super) const RETENTION: Duration = Duration::from_hours(30 * 24);

/// Attempts for one notification: with up to three in four failing, one in 10^124 runs out.
pub(super) const MAX_SENDS: u32 = 1000;

/// About how long after an attempt the resolver acts on it.
const ACT_AFTER: Duration = Duration::from_secs(1);

/// Attempts that the prediction follows; what is left after them is too rare to show.
const TRIES: u32 = 40;

/// One of the three channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DemoChannel {
    /// The channel's name, and its provider's.
    pub(super) name: &'static str,
    pub(super) policy: Policy,
    pub(super) promise: Promise,
    /// Whether its provider has idempotency keys and a searchable log.
    pub(super) remembers: bool,
}

pub(super) const CHANNELS: [DemoChannel; 3] = [
    DemoChannel {
        name: "at-most-once",
        policy: Policy::AtMostOnce,
        promise: Promise::NeverTwice,
        remembers: false,
    },
    DemoChannel {
        name: "at-least-once",
        policy: Policy::AtLeastOnce,
        promise: Promise::NeverLost,
        remembers: false,
    },
    DemoChannel {
        name: "at-least-once-with-key",
        policy: Policy::AtLeastOnce,
        promise: Promise::EachOnce,
        remembers: true,
    },
];

impl DemoChannel {
    /// The provider's capabilities, as shown in the report.
    pub(super) fn capability(&self) -> &'static str {
        if self.remembers {
            "key and look-up"
        } else {
            "no key, no look-up"
        }
    }

    /// How its provider behaves.
    pub(super) fn settings(&self, args: &DemoArgs) -> Settings {
        let rates = [(Fault::Drop, args.drop), (Fault::CutAfterAccept, args.cut)];
        Settings {
            plan: FaultPlan {
                seed: args.seed,
                rates: rates.map(|(fault, share)| (fault, share.get())).into(),
                ..FaultPlan::default()
            },
            window: WINDOW,
            log_lag: LOG_LAG,
            log_retention: RETENTION,
            idempotency: self.remembers,
            latency: latency(args),
            log_latency: latency(args),
            jitter: JITTER,
            send_limit: args.send_limit,
            log_limit: args.log_limit,
            ..Settings::default()
        }
    }

    /// The same behaviour, as input for the prediction.
    pub(super) fn situation(&self, args: &DemoArgs) -> Situation {
        let (dedupe, lookup) = if self.remembers {
            let lookup = Lookup::ByReference {
                settle: SETTLE,
                retention: RETENTION,
            };
            (Dedupe::Replay { window: WINDOW }, lookup)
        } else {
            (Dedupe::None, Lookup::None)
        };
        Situation {
            tries: TRIES,
            act_after: ACT_AFTER,
            margin: REQUEST_TIMEOUT,
            ..Situation::new(dedupe, lookup, args.drop, args.cut)
        }
    }
}

/// The fewer notifications, the slower the responses.
fn latency(args: &DemoArgs) -> Duration {
    let [least, max] = LATENCIES;
    (SENDING * CONCURRENCY * args.workers / args.messages).clamp(least, max)
}

/// The three channels' providers, until dropped.
pub(super) struct DemoProviders {
    addresses: HashMap<&'static str, SocketAddr>,
    client: reqwest::Client,
    _stop: DropGuard,
}

#[derive(Debug, Default)]
pub(super) struct ProviderCounts {
    /// Physical sends by reference; also references that were never sent.
    pub(super) sends: HashMap<String, u32>,
    /// Requests within the send limit.
    pub(super) requests: u64,
    /// Requests over it.
    pub(super) throttled: u64,
}

#[derive(Deserialize)]
struct SandboxTotals {
    requests: u64,
    throttled: u64,
}

impl SandboxTotals {
    /// The totals are not read atomically, so `throttled` can be ahead.
    fn admitted(&self) -> u64 {
        self.requests.saturating_sub(self.throttled)
    }
}

#[derive(Deserialize)]
struct Sends {
    references: HashMap<String, u32>,
}

impl DemoProviders {
    /// Starts one for each channel, on free ports.
    pub(super) async fn start(args: &DemoArgs) -> anyhow::Result<Self> {
        let stop = CancellationToken::new();
        let mut addresses = HashMap::new();
        for channel in &CHANNELS {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
                .await
                .context("cannot bind a port for the demo's providers")?;
            addresses.insert(channel.name, listener.local_addr()?);
            tokio::spawn(serve(listener, channel.settings(args), stop.clone()));
        }
        Ok(Self {
            addresses,
            client: reqwest::Client::builder().build()?,
            _stop: stop.drop_guard(),
        })
    }

    /// Where a channel's provider listens.
    pub(super) fn address(&self, channel: &DemoChannel) -> SocketAddr {
        self.addresses[channel.name]
    }

    /// Requests that all of them have admitted so far.
    pub(super) async fn requests(&self) -> anyhow::Result<u64> {
        let mut sum = 0;
        for channel in &CHANNELS {
            sum += self.summary(channel).await?.admitted();
        }
        Ok(sum)
    }

    /// Everything that a channel's provider counted.
    pub(super) async fn count(&self, channel: &DemoChannel) -> anyhow::Result<ProviderCounts> {
        let sends: Sends = self.get(channel, "/counts").await?;
        let summary = self.summary(channel).await?;
        Ok(ProviderCounts {
            requests: summary.admitted(),
            throttled: summary.throttled,
            sends: sends.references,
        })
    }

    async fn summary(&self, channel: &DemoChannel) -> anyhow::Result<SandboxTotals> {
        self.get(channel, "/counts?summary=true").await
    }

    async fn get<T: DeserializeOwned>(
        &self,
        channel: &DemoChannel,
        path: &str,
    ) -> anyhow::Result<T> {
        let url = format!("http://{}{path}", self.address(channel));
        let response = self.client.get(url).send().await?.bytes().await?;
        Ok(serde_json::from_slice(&response)?)
    }
}
