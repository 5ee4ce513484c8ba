//! Prometheus metrics. Label values come only from the configuration and from fixed sets: never a recipient, a key
//! or text from a provider.

pub mod events;
pub mod health;
pub mod http;
mod labels;
mod observed;
pub mod smtp;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

pub use labels::{
    ByApi, ByChannel, ByDestination, ByDoubt, ByFinding, ByOpen, ByOutbox, ByPercentile, ByPhase,
    ByProvider, ByProviderCause, ByProviderReason, ByProviderResult, ByReason, ByResult,
    ByRouteResult, LabelValue, channel, result,
};

pub use observed::{NoLabels, SnapshotGauge};

use nuncio_domain::phase::Phase;
use nuncio_ledger::SegmentCounter;
use nuncio_ledger::process::health::OpenRows;
use nuncio_ledger::unsent::orphans::Orphans;

type Gauge64 = Gauge<f64, AtomicU64>;
type Counter64 = Counter<f64, AtomicU64>;

/// Declares [`Metrics`] from entries of the form `field: Type [= initial value] => "name", "help";`.
macro_rules! metrics {
    (@init) => { Default::default() };
    (@init $init:expr) => { $init };
    ($($vis:vis $field:ident: $type:ty $(= $init:expr)? => $name:literal, $help:literal;)*) => {
        /// Every metric of a process.
        #[derive(Debug)]
        pub struct Metrics {
            registry: Registry,
            /// The metrics of outgoing events.
            pub events: events::EventMetrics,
            /// The delivery health metrics.
            pub health: health::HealthMetrics,
            /// The metrics of the HTTP listeners.
            pub http: http::HttpMetrics,
            pub smtp: smtp::SmtpMetrics,
            $(#[doc = $help] $vis $field: $type,)*
        }

        impl Default for Metrics {
            fn default() -> Self {
                let mut registry = Registry::with_prefix("nuncio");
                let events = events::EventMetrics::default();
                events.register(&mut registry);
                let health = health::HealthMetrics::default();
                health.register(&mut registry);
                let http = http::HttpMetrics::register(&mut registry);
                $(
                    let $field: $type = metrics!(@init $($init)?);
                    registry.register($name, $help, $field.clone());
                )*
                let smtp = smtp::SmtpMetrics::register(&mut registry);
                Self { registry, events, health, http, smtp, $($field,)* }
            }
        }
    };
}

metrics! {
    pub received: Family<ByChannel, Counter> => "received",
        "Messages received, and the further copies of those with several recipients";
    pub sms_segments: Family<ByChannel, Counter> => "sms_segments",
        "SMS segments of accepted messages, as providers bill them";
    pub claims: Family<ByResult, Counter> => "claims",
        "Notifications read from the queue, by claim result";
    pub duplicates_dropped: Family<ByChannel, Counter> => "duplicates_dropped",
        "Duplicate notifications that were dropped; always zero means that deduplication is untested";
    pub skipped: Family<ByChannel, Counter> => "skipped",
        "Events that a rule with `skip = true` dropped";
    pub cancel_events: Family<ByChannel, Counter> => "cancel_events",
        "Events that a rule with `cancel = true` stored as a cancellation, whether or not it came in time";
    pub changed_times: Family<ByResult, Counter> => "changed_times",
        "Duplicates with a different send_at or expires_at, by result";
    pub stream_gaps: Family<ByResult, Counter> => "stream_gaps",
        "Notifications missing from a stream when a newer one was claimed (opened), and those that arrived later (filled)";
    pub turns_not_awaited: Family<ByResult, Counter> => "turns_not_awaited",
        "Notifications sent after gap_timeout although their predecessor was missing or in doubt";
    pub quarantined: Family<ByReason, Counter> => "quarantined",
        "Quarantined messages, by reason";
    pub outcomes: Family<ByResult, Counter> => "outcomes",
        "Requests to providers, by outcome";
    pub settled: Family<ByResult, Counter> => "settled",
        "Phase transitions after a request";
    pub moves_lost: Counter => "moves_lost",
        "Phase transitions that lost to a concurrent change";
    pub request_seconds: Family<ByProvider, Histogram, fn() -> Histogram> = Family::new_with_constructor(request_histogram) => "request_seconds",
        "Time from request to complete response";
    pub provider_rate: Family<ByProvider, Gauge64> => "provider_rate",
        "Requests per second that all workers together may make to a provider";
    pub provider_rate_limit: Family<ByApi, Gauge64> => "provider_rate_limit",
        "Current limit in requests per second for all processes together, learned or configured; 0 if there is none";
    pub provider_concurrency_limit: Family<ByApi, Gauge64> => "provider_concurrency_limit",
        "Learned limit on this process's concurrent requests; 0 if there is none";
    pub provider_turns: Family<ByProvider, Counter> => "provider_turns",
        "Requests from this process to a rate-limited provider";
    pub provider_wait_seconds: Family<ByProvider, Counter64> => "provider_wait_seconds",
        "Seconds spent waiting for a provider's rate limit";
    pub verdicts: Family<ByResult, Counter> => "resolver_verdicts",
        "Decisions of the resolver";
    pub receipts: Family<ByProviderResult, Counter> => "receipts",
        "Delivery receipts from providers, by effect";
    pub receipts_refused: Family<ByProviderReason, Counter> => "receipts_refused",
        "Rejected requests to the receipt listener, by reason";
    pub possible_duplicates: Family<ByChannel, Counter> => "possible_duplicates",
        "Notifications sent again while in doubt";
    pub spare_resends: Family<ByResult, Counter> => "spare_resends",
        "Possible duplicates that went to a spare: accepted by it while in doubt (in_doubt), or resent after a failed or late delivery (undelivered)";
    pub unread_answers: Family<ByProvider, Counter> => "unread_answers",
        "Responses that match no rule in the configuration; their messages are in doubt";
    pub consumer_attached: Family<ByChannel, Gauge> => "consumer_attached",
        "1 while the channel's queue is consumed, or intentionally left alone (see channel_paused and ledger_ready)";
    pub outbox_rows_read: Family<ByOutbox, Counter> => "outbox_rows_read",
        "Rows that this process has read from an outbox";
    pub outbox_errors: Family<ByOutbox, Counter> => "outbox_errors",
        "Failed attempts to read or inspect an outbox";
    pub dead_letters: SnapshotGauge<ByChannel> => "dead_letters",
        "Messages in the channel's dead-letter queue; every worker reports the same queue";
    pub channel_paused: Family<ByChannel, Gauge> => "channel_paused",
        "1 while a channel's queue is not consumed because all its providers are unavailable";
    pub channel_stopped: Family<ByChannel, Gauge> => "channel_stopped",
        "1 while all of a channel's providers are unavailable and one needs attention; 0 if they are only rate limiting";
    pub channel_paused_by_hand: SnapshotGauge<ByChannel> => "channel_paused_by_hand",
        "1 while an operator has paused a channel; the same in every process";
    pub provider_closed: SnapshotGauge<ByProviderCause> => "provider_closed",
        "1 while a provider is unavailable (its circuit breaker is open), by cause; the same in every process";
    pub provider_paused_by_hand: SnapshotGauge<ByProvider> => "provider_paused_by_hand",
        "1 while an operator has paused a provider; the same in every process";
    pub ledger_ready: Gauge => "ledger_ready",
        "1 while the ledger can be read and written; while it is 0, gauges read from the ledger are absent";
    pub ledger_errors: Counter => "ledger_errors",
        "Failed database statements";
    pub resolver_last_success: Gauge64 => "resolver_last_success_timestamp_seconds",
        "Unix time of the last successful resolver pass";
    pub start: Gauge64 => "start_timestamp_seconds",
        "Unix time at which this process started; frequent changes indicate a crash loop";
    open_rows: SnapshotGauge<ByPhase> => "open_rows",
        "Notifications in the phases queued and sending";
    streams_waiting: SnapshotGauge<NoLabels> => "streams_waiting",
        "Streams in which a notification waits for its turn; counted up to 10,000";
    stale_rows: SnapshotGauge<NoLabels> => "stale_rows",
        "Notifications in the phase sending past their lease; nuncio status shows them";
    in_doubt: SnapshotGauge<ByDoubt> => "in_doubt_rows",
        "Notifications in doubt, by phase and cause";
    orphaned: SnapshotGauge<ByOpen> => "orphaned_rows",
        "Open notifications whose channel or provider is not configured in this process; counted up to 10,000";
    oldest_sending: SnapshotGauge<NoLabels, f64> => "oldest_sending_seconds",
        "Age of the oldest notification in the phase sending";
    oldest_doubt: SnapshotGauge<NoLabels, f64> => "oldest_doubt_seconds",
        "How long the oldest notification in doubt has been in doubt";
    recent_gaps: SnapshotGauge<NoLabels> => "ledger_recent_gaps",
        "Restores and failovers within the last hour that may have lost writes";
}

fn request_histogram() -> Histogram {
    // 2 ms to 65 s: from a provider on the same network to beyond any sensible request timeout.
    Histogram::new(exponential_buckets(0.002, 2.0, 16))
}

impl SegmentCounter for Metrics {
    fn count_segments(&self, name: &Arc<str>, segments: u32) {
        self.sms_segments
            .get_or_create(&channel(name))
            .inc_by(segments.into());
    }
}

impl Metrics {
    /// Registers all metrics at zero.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Replaces the gauges that are read from the ledger. `rows` is `None` if they could not be counted.
    pub fn update_ledger_gauges(&self, rows: Option<&OpenRows>, orphans: &[Orphans]) {
        let open = rows.map(|rows| [(Phase::Queued, rows.queued), (Phase::Sending, rows.sending)]);
        self.open_rows
            .replace(open.into_iter().flatten().map(|(phase, rows)| {
                let phase = phase.as_str().into();
                (ByPhase { phase }, rows)
            }));
        self.stale_rows.set(rows.map(|rows| rows.stale));
        self.streams_waiting
            .set(rows.map(|rows| rows.streams_waiting));
        self.oldest_sending
            .set(rows.map(|rows| rows.oldest_sending_seconds));
        self.oldest_doubt
            .set(rows.map(|rows| rows.oldest_doubt_seconds));
        self.recent_gaps.set(rows.map(|rows| rows.recent_gaps));
        let in_doubt = rows.into_iter().flat_map(|rows| &rows.in_doubt);
        self.in_doubt.replace(in_doubt.map(|row| {
            let label = ByDoubt {
                channel: LabelValue::Configured(row.channel.as_str().into()),
                phase: LabelValue::Configured(row.phase.as_str().into()),
                cause: LabelValue::Configured(row.cause.as_str().into()),
            };
            (label, row.rows)
        }));

        // Orphans are grouped by provider too, which is not a label.
        let mut totals: BTreeMap<(&str, &'static str), i64> = BTreeMap::new();
        for one in orphans {
            for phase in [Phase::Queued, Phase::Sending, Phase::Parked] {
                *totals.entry((&one.channel, phase.as_str())).or_default() += one.of_phase(phase);
            }
        }
        totals.retain(|_, rows| *rows > 0);
        self.orphaned
            .replace(totals.into_iter().map(|((channel, phase), rows)| {
                let (channel, phase) = (LabelValue::Configured(channel.into()), phase.into());
                (ByOpen { channel, phase }, rows)
            }));
    }

    /// The response to a scrape.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = encode(&mut text, &self.registry);
        text
    }
}
