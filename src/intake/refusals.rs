//! Logs and counts what the HTTP API and SMTP submission refuse. Some clients ignore the response, so the refusal would
//! otherwise leave no trace on either side.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::domain::sanitize::sanitize;
use crate::ledger::Ledger;
use crate::ledger::status::intake_refusals::RefusalCounts;
use crate::lock::Mutex;

/// However many requests are refused, this time has at most one write, and one log line per [`Refusal`].
const INTERVAL: Duration = Duration::from_secs(5);

const MAX_DETAIL_CHARS: usize = 300;

/// A kind of refusal. A client chooses none of its values, so their number is bounded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Refusal {
    pub protocol: &'static str,
    /// The HTTP status or SMTP reply code.
    pub code: u16,
    pub reason: &'static str,
    pub caller: Option<Arc<str>>,
    /// Only a channel that the caller may use.
    pub channel: Option<Arc<str>>,
    /// A message was refused, and its client will not retry. If the channel is known, the ledger counts it.
    pub loses_message: bool,
}

/// The refusals since the last flush, each with its count and its first explanation.
#[derive(Default)]
pub struct RefusalLog(Mutex<BTreeMap<Refusal, (i64, String)>>);

impl RefusalLog {
    /// `detail` must not quote the message.
    pub(crate) fn record(&self, refusal: Refusal, detail: &str) {
        self.record_many(refusal, 1, detail);
    }

    pub(crate) fn record_many(&self, refusal: Refusal, count: i64, detail: &str) {
        let mut pending = self.0.lock();
        let first = || (0, sanitize(detail, MAX_DETAIL_CHARS));
        pending.entry(refusal).or_insert_with(first).0 += count;
    }

    /// Flushes periodically, and once more after `stop`.
    pub async fn keep_flushing(self: Arc<Self>, ledger: Ledger, stop: CancellationToken) {
        let (mut unsaved, mut is_running) = (RefusalCounts::new(), true);
        while is_running {
            let pause = stop.run_until_cancelled(tokio::time::sleep(INTERVAL));
            is_running = pause.await.is_some();
            self.log_into(&mut unsaved);
            if unsaved.is_empty() {
                continue;
            }
            match ledger.record_intake_refusals(&unsaved).await {
                Ok(()) => unsaved.clear(),
                Err(error) => tracing::warn!(%error, "cannot count refused messages"),
            }
        }
    }

    fn log_into(&self, unsaved: &mut RefusalCounts) {
        let pending = std::mem::take(&mut *self.0.lock());
        for (refusal, (count, detail)) in pending {
            tracing::warn!(
                protocol = refusal.protocol,
                code = refusal.code,
                reason = refusal.reason,
                caller = refusal.caller.as_deref(),
                channel = refusal.channel.as_deref(),
                count,
                detail,
                "refused at intake"
            );
            if let Some(channel) = refusal.channel.filter(|_| refusal.loses_message) {
                *unsaved.entry((channel, refusal.reason)).or_default() += count;
            }
        }
    }
}
