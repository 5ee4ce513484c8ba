//! The state of a run, which is stored after each page.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};

use super::scope::{LISTING_MARGIN, Scope, before};
use super::withheld::WithheldRecords;
use super::{Purpose, ReconcileRequest, RecordSource};
use nuncio_domain::evidence::export_summary::ExportSummary;
use nuncio_domain::evidence::matching::{MAX_CLOCK_SKEW, Period};
use nuncio_provider::Provider;

/// The settle time of a provider that does not declare one, as for proof files.
const DEFAULT_SETTLE: Duration = Duration::from_mins(5);

/// The longest time that a run is expected to take, from its start to the end of its listing.
const MAX_RUN_TIME: TimeDelta = TimeDelta::hours(1);

/// Everything that a resumed run needs to know.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub(super) period: Range<DateTime<Utc>>,
    /// The period with its margins.
    pub(super) listed: Range<DateTime<Utc>>,
    pub(super) started_at: DateTime<Utc>,
    /// Where the scan of the ledger continues. `None` once it is complete.
    pub(super) scan: Option<DateTime<Utc>>,
    /// When the last complete scan began, if the run is kept for a gap.
    #[serde(default)]
    pub(super) scanned_at: Option<DateTime<Utc>>,
    /// See [`nuncio_ledger::reconcile::staging::ScannedPage::earliest`].
    pub(super) earliest: Option<DateTime<Utc>>,
    pub(super) cursor: Option<String>,
    pub(super) pages_left: u32,
    pub(super) is_listed: bool,
    pub(super) records: u64,
    pub(super) unreadable: u64,
    pub(super) truncated: bool,
    pub(super) failure: Option<String>,
    #[serde(default)]
    pub(super) keywords: u64,
    /// Keywords that were not applied, by the number that they were sent to.
    #[serde(default)]
    pub(super) skipped_keywords: BTreeMap<String, u64>,
    /// Parts of its records were kept only in memory, so it cannot be resumed.
    #[serde(default)]
    pub(super) has_withheld: bool,
    #[serde(skip)]
    pub(super) withheld: WithheldRecords,
    /// The counts of an export that has been read.
    #[serde(skip)]
    pub(super) summary: Option<ExportSummary>,
    #[serde(skip)]
    pub(super) export: Option<ExportCoverage>,
}

/// What an export covers. A file is read again instead of resumed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExportCoverage {
    tolerance: (TimeDelta, TimeDelta),
    pub(super) queue_wait: TimeDelta,
    is_complete: bool,
    pub(super) is_relay_log: bool,
    /// The times of its earliest and latest line.
    pub(super) lines: Option<Period>,
}

impl Checkpoint {
    pub(super) fn new(
        provider: &Provider,
        request: &ReconcileRequest,
        source: &RecordSource,
        now: DateTime<Utc>,
    ) -> Self {
        let export = match source {
            RecordSource::Export(file) => Some(ExportCoverage {
                tolerance: file.format.tolerance,
                queue_wait: file.format.queue_wait,
                is_complete: file.is_complete,
                is_relay_log: file.format.is_relay_log,
                lines: None,
            }),
            RecordSource::Listing => None,
        };
        let (early, late) = export.map(|it| it.tolerance).unwrap_or_default();
        let period = request.period.clone();
        // A continuous run applies the newest delivery states too, although it cannot compare those messages yet.
        let end = match request.purpose {
            Purpose::Continuous(_) => now + MAX_CLOCK_SKEW,
            Purpose::Manual | Purpose::DryRun | Purpose::Settle | Purpose::Gap { .. } => {
                (period.end + LISTING_MARGIN).min(now + MAX_CLOCK_SKEW)
            }
        };
        let retained = retained_from(provider, now).filter(|_| export.is_none());
        let start = request.list_from - LISTING_MARGIN - early;
        Self {
            listed: retained.map_or(start, |at| at.max(start))..end + late,
            period,
            started_at: now,
            pages_left: request.max_pages,
            scan: Some(request.scan_from),
            export,
            ..Self::default()
        }
    }

    pub(super) fn to_json(&self) -> String {
        // Serializing strings and numbers cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// What the staged records cover, given that the listing has ended by `now`.
    pub(super) fn scope(&self, provider: &Provider, now: DateTime<Utc>) -> Scope {
        let skew = (MAX_CLOCK_SKEW, MAX_CLOCK_SKEW);
        let (early, late) = self.export.map_or(skew, |export| export.tolerance);
        let mut covered = (self.listed.start + early, self.listed.end - late);
        let partial_export = self.export.filter(|export| !export.covers(&self.period));
        if let Some(export) = self.export.filter(|it| !it.is_complete).or(partial_export) {
            let (first, last) = export.lines.unwrap_or_default();
            covered = (covered.0.max(first + early), covered.1.min(last - late));
        }
        let listing = provider.adapter.listing().filter(|_| self.export.is_none());
        Scope {
            provider: provider.name.to_string(),
            period: self.period.clone(),
            covered,
            tolerance: (early, late),
            queue_wait: self.export.map(|it| it.queue_wait).unwrap_or_default(),
            settled_before: before(self.started_at, settle_time(provider)),
            retained_from: retained_from(provider, now).filter(|_| self.export.is_none()),
            from_file: self.export.is_some(),
            is_relay_log: self.export.is_some_and(|it| it.is_relay_log),
            recovered: self
                .summary
                .iter()
                .flat_map(|it| it.recovered.clone())
                .collect(),
            knows_refusals: (self.summary.as_ref()).is_some_and(|it| !it.has_unclassified_failures),
            has_references: listing.is_some_and(|it| it.properties().has_reference),
            unreadable: self.unreadable,
            truncated: self.truncated,
            failure: self.failure.clone(),
            uncovered: partial_export.map(|export| export.explain(&self.period)),
            shared_senders: provider.shared_senders.to_vec(),
            ..Scope::default()
        }
    }
}

impl ExportCoverage {
    /// Whether it has all messages of the period. No confirmation makes the export of another day complete.
    fn covers(&self, period: &Range<DateTime<Utc>>) -> bool {
        let spans = |(first, last): Period| first <= period.start && period.end <= last;
        self.lines.is_some_and(spans) || (self.is_complete && !self.is_outside(period))
    }

    fn is_outside(&self, period: &Range<DateTime<Utc>>) -> bool {
        (self.lines).is_some_and(|(first, last)| last < period.start || period.end <= first)
    }

    /// Why it does not cover the period, and the remedy.
    fn explain(&self, period: &Range<DateTime<Utc>>) -> String {
        let Some((first, last)) = self.lines else {
            return "The file has no outbound message. If the period had none, confirm that the file is complete."
                .to_owned();
        };
        let [first, last] = [first, last].map(|at| at.format("%Y-%m-%d %H:%M:%S"));
        let rest = match self.is_outside(period) {
            true => "which is outside the period. Check the period and the file's time zone",
            false => {
                "not the rest of the period. Use a file that covers more or a shorter period, or confirm that it has every message"
            }
        };
        format!("The file covers only {first} to {last} UTC, {rest}.")
    }
}

/// How long a message may take to appear in the provider's log.
pub(super) fn settle_time(provider: &Provider) -> Duration {
    let listed = provider.adapter.listing().map(|it| it.properties().settle);
    let looked_up = provider.adapter.capability().look_up.times();
    let settle = listed.or(looked_up.map(|(settle, _)| settle));
    settle.unwrap_or(DEFAULT_SETTLE)
}

/// The earliest start of a period whose records do not expire during a run that begins `now`.
pub fn listable_from(provider: &Provider, now: DateTime<Utc>) -> DateTime<Utc> {
    let retained = retained_from(provider, now);
    retained.map_or(DateTime::UNIX_EPOCH, |at| {
        at + MAX_RUN_TIME.min((now - at) / 10)
    })
}

/// The time of the oldest record that the log still has.
fn retained_from(provider: &Provider, now: DateTime<Utc>) -> Option<DateTime<Utc>> {
    let retention = provider.adapter.listing()?.properties().retention;
    Some(before(now, retention))
}
