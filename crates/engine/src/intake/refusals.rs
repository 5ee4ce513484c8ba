//! Logs and counts what the HTTP API and SMTP submission refuse. Some clients ignore the response, so the refusal would
//! otherwise leave no trace on either side.
//!
//! Every five seconds, the log gets one line `refused at intake` for each reason, caller and channel.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

use nuncio_domain::sanitize::sanitize;
use nuncio_ledger::Ledger;
use nuncio_ledger::traffic::intake_refusals::{RefusalCounts, RefusalTally};
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::schedule;

/// However many requests are refused, this time has at most one write, and one log line per [`Refusal`].
const INTERVAL: Duration = schedule::REFUSED_REQUESTS.period;

const MAX_DETAIL_CHARS: usize = 300;

/// A kind of refusal. A client chooses none of its values, so their number is bounded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    pub protocol: &'static str,
    /// The HTTP status or SMTP reply code.
    pub code: u16,
    pub reason: &'static str,
    pub caller: Option<Arc<str>>,
    /// Only a channel that the caller may use, or a configured one that a request without a valid token names.
    pub channel: Option<Arc<str>>,
    /// A message was refused, and its client will not retry. If the channel is known, the ledger counts it.
    pub loses_message: bool,
}

/// Tells a retry from another message. It is too short to identify a message's content or recipient.
pub fn fingerprint(message: impl Hash) -> u16 {
    let mut hasher = DefaultHasher::new();
    message.hash(&mut hasher);
    hasher.finish() as u16
}

/// Who misses a message that intake has refused or quarantined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AffectedPerson {
    /// Its recipient cannot be read.
    #[default]
    Unknown,
    /// The fingerprint of its first recipient.
    Known(u16),
    /// Its recipient already has a message under that key.
    Nobody,
}

impl AffectedPerson {
    /// The recipient may be invalid. Case, spaces and punctuation do not make another person.
    pub(crate) fn of(recipient: &str) -> Self {
        let significant = recipient.chars().filter(|c| c.is_alphanumeric());
        Self::Known(fingerprint(significant.collect::<String>().to_lowercase()))
    }

    /// The person's fingerprint. `unknown` stands in for a recipient that cannot be read.
    pub const fn fingerprint_or(self, unknown: u16) -> Option<u16> {
        match self {
            Self::Unknown => Some(unknown),
            Self::Known(fingerprint) => Some(fingerprint),
            Self::Nobody => None,
        }
    }
}

/// The `FILE:LINE` with which the explanation of a failed template or rule begins. Others quote what a client chose.
pub fn template_location(detail: &str) -> Option<&str> {
    let (file, rest) = detail.split_once(':')?;
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    (digits > 0 && !file.contains([' ', '"', '`'])).then(|| &detail[..=file.len() + digits])
}

#[derive(Default)]
pub struct RefusalLog {
    /// The refusals since the last flush, each with its tally and its first explanation.
    pending: Mutex<BTreeMap<Refusal, (RefusalTally, String)>>,
    /// The requests whose messages could not be stored. Each evaluation of health takes them, for a database outage.
    pub unstored: AtomicU64,
}

impl RefusalLog {
    /// Counts a refused request to send, if the reason can be a database outage. Requests that wait for the database
    /// make the intake busy.
    pub fn count_if_unstored(&self, reason: &str) {
        if matches!(reason, "ledger" | "busy") {
            self.unstored.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// `detail` must not quote the message. If a whole message was refused, `message` has its [`fingerprint`] and the time.
    /// `person` is that of the [`AffectedPerson`].
    pub fn record(
        &self,
        refusal: Refusal,
        count: i64,
        message: Option<(u16, Instant)>,
        person: Option<u16>,
        detail: &str,
    ) {
        let at = message.map_or_else(Instant::now, |(_, at)| at);
        let tally = RefusalTally {
            count,
            people: BTreeMap::from_iter(person.map(|it| (it, at))),
            messages: Vec::from_iter(message),
            overflow: 0,
            location: template_location(detail).map(|at| sanitize(at, MAX_DETAIL_CHARS)),
        };
        let mut pending = self.pending.lock();
        let first = || (RefusalTally::default(), sanitize(detail, MAX_DETAIL_CHARS));
        pending.entry(refusal).or_insert_with(first).0.merge(tally);
    }

    /// Flushes periodically, and once more after `stop`.
    #[nuncio_runtime::boxed]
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
        let pending = std::mem::take(&mut *self.pending.lock());
        for (refusal, (tally, detail)) in pending {
            tracing::warn!(
                protocol = refusal.protocol,
                code = refusal.code,
                reason = refusal.reason,
                caller = refusal.caller.as_deref(),
                channel = refusal.channel.as_deref(),
                count = tally.count,
                detail,
                "refused at intake"
            );
            if let Some(channel) = refusal.channel.filter(|_| refusal.loses_message) {
                unsaved
                    .entry((channel, refusal.reason))
                    .or_default()
                    .merge(tally);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_file_and_line_of_an_explanation_are_kept() {
        for (detail, expected) in [
            (
                "mail/order.html:12: {{ event.name }} uses a missing field",
                Some("mail/order.html:12"),
            ),
            (
                "nuncio.toml:9 (channels.sms.rules[1].to): the template fails",
                Some("nuncio.toml:9"),
            ),
            ("bestätigung.txt:3", Some("bestätigung.txt:3")),
            ("\"metadata.ann:4915\" is too long", None),
            ("unknown field `ann:4915`", None),
            ("too_large: 12 bytes too many", None),
            ("", None),
        ] {
            assert_eq!(template_location(detail), expected);
        }
    }

    #[test]
    fn a_tally_names_each_of_the_latest_messages_once_and_counts_the_rest() {
        let mut tally = RefusalTally::default();
        for fingerprint in [0, 0, 0].into_iter().chain(0..200) {
            let messages = vec![(fingerprint, Instant::now())];
            tally.merge(RefusalTally {
                count: 1,
                messages,
                ..RefusalTally::default()
            });
        }
        assert_eq!((tally.count, tally.overflow), (203, 168));
        assert!(
            tally
                .messages
                .iter()
                .map(|(fingerprint, _)| *fingerprint)
                .eq(168..200)
        );
    }
}
