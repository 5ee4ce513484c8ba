//! Delivery receipts: provider webhooks, from the listener to the ledger.
//!
//! | step | module | purpose |
//! |---|---|---|
//! | listen | [`listener`] | `POST /receipts/PROVIDER`, with size, time and rate limits |
//! | parse | [`parse`] | the provider's adapter authenticates the request and extracts receipts |
//! | batch | [`writer`] | concurrent requests are written together, on one connection |
//! | apply | `side_effects` | account failures, inbound texts, and opt-outs that refer to no message |
//! | complete | `channel_rules` | a stand-in's account limits, and a `validity` that ran out |
//! | record | [`record`] | each receipt is stored on its row, and settles it if it is in doubt |
//!
//! The response is 2xx only after the commit; otherwise the provider retries. Duplicate, late and reordered receipts do
//! not change the result. The listener also serves one-click unsubscribe links (`unsubscribe`).

mod channel_rules;
mod describe;
pub mod listener;
pub mod parse;
pub mod record;
mod rejections;
mod side_effects;
mod unknown_names;
mod unsubscribe;
mod uptime;
pub mod writer;

pub use describe::RESULTS;
pub use listener::REJECTION_REASONS;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::http::limits::ClientRateLimit;
use crate::http::shared::HttpListener;
use listener::{MAX_PER_SECOND, Permits, ReceiptState};
use nuncio_config::Config;
use nuncio_ledger::Ledger;
use nuncio_provider::client::Client;
use nuncio_runtime::periodic::{repeat, schedule};
use nuncio_telemetry::log_throttle::LogThrottle;
use nuncio_telemetry::metrics::Metrics;
use parse::ReceiptParser;
use record::ReceiptRecorder;
use rejections::RejectionReporter;
use unknown_names::UnknownNames;
use uptime::ReceiptUptime;
use writer::ReceiptWriter;

/// How often unmatched receipts are retried, such as one that arrives before its row has the provider's id.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The `receipts` role.
pub struct ReceiptService {
    parser: ReceiptParser,
    recorder: ReceiptRecorder,
    uptime: Arc<ReceiptUptime>,
    base_path: String,
    /// Notified while unmatched receipts are due. Without it, they are searched for every second.
    pub has_unmatched: Option<Arc<Notify>>,
}

impl ReceiptService {
    /// Returns `None` if the configuration has no `[receipts]` section.
    #[must_use]
    pub fn new(
        config: &Config,
        ledger: Ledger,
        client: Client,
        metrics: Arc<Metrics>,
    ) -> Option<Self> {
        let recorder = ReceiptRecorder { ledger, metrics };
        Some(Self {
            parser: ReceiptParser::new(config, client)?,
            uptime: Arc::new(ReceiptUptime::new(config)),
            recorder,
            has_unmatched: None,
            base_path: config.receipts.as_ref()?.base_path().to_owned(),
        })
    }

    /// Serves until `stop`, then completes the requests in flight.
    #[nuncio_runtime::boxed]
    pub async fn serve(
        self,
        listener: HttpListener,
        stop: CancellationToken,
    ) -> std::io::Result<()> {
        let (writer, writing) = ReceiptWriter::new(self.recorder.clone());
        let rate_limit = ClientRateLimit::per_second(MAX_PER_SECOND);
        let unknown_names = Arc::new(UnknownNames::default());
        let reporter = RejectionReporter {
            unknown_names: unknown_names.clone(),
            recorder: self.recorder.clone(),
            reported: self
                .parser
                .providers()
                .map(|name| (name.clone(), 0))
                .collect(),
        };
        let reporting = repeat(stop.clone(), Duration::ZERO, reporter, |reporter| {
            reporter.run_once().boxed()
        });
        let uptime = (self.uptime.clone(), self.recorder.ledger.clone());
        let uptime = repeat(stop.clone(), Duration::ZERO, uptime, |(uptime, ledger)| {
            uptime.run_once(ledger).boxed()
        });
        let state = ReceiptState {
            permits: self
                .parser
                .providers()
                .map(|name| (name.clone(), Permits::default()))
                .collect(),
            parser: self.parser,
            writer,
            uptime: self.uptime,
            unknown_names,
            auth_failures: LogThrottle::default(),
            metrics: self.recorder.metrics.clone(),
        };
        let routes = listener::routes(
            state,
            &self.base_path,
            self.recorder.ledger.clone(),
            rate_limit.clone(),
        );
        let serving = listener.serve(routes, stop.clone());
        let maintenance = maintain(self.recorder, rate_limit, self.has_unmatched, stop);
        // The writer ends with the last request.
        let (served, ..) = tokio::join!(serving, writing, maintenance, reporting, uptime);
        served
    }
}

async fn maintain(
    recorder: ReceiptRecorder,
    rate_limit: Arc<ClientRateLimit>,
    has_unmatched: Option<Arc<Notify>>,
    stop: CancellationToken,
) {
    let wait = || async {
        tokio::time::sleep(RETRY_INTERVAL).await;
        if let Some(has_unmatched) = &has_unmatched {
            let idle = schedule::UNMATCHED_RECEIPTS.period - RETRY_INTERVAL;
            let _ = tokio::time::timeout(idle, has_unmatched.notified()).await;
        }
    };
    while stop.run_until_cancelled(wait()).await.is_some() {
        rate_limit.evict_idle();
        loop {
            match recorder.retry_unmatched().await {
                Ok(true) if !stop.is_cancelled() => {}
                Ok(_) => break,
                Err(error) => {
                    tracing::warn!(%error, "cannot retry unmatched receipts");
                    break;
                }
            }
        }
    }
}
