//! Deletes data that is older than the retention period. `jobs/prune.rs` is the command.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Serialize, Serializer};

use nuncio_config::{MAX_PRODUCER_CLOCK_SKEW, Retention};
use nuncio_domain::duration::format_duration;
use nuncio_domain::phase::Phase;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::plural;

/// Receipts without a notification are kept for a week, so that an operator can investigate them.
const UNKNOWN_RECEIPTS: Duration = Duration::from_hours(7 * 24);

/// Rows per statement in the smaller tables. Each may cost a read from disk, and each scan passes over the dead rows
/// of the earlier ones.
const SCAN: u32 = 10_000;

/// Notifications per statement of `nuncio run`, whose claims share the pool.
const SCHEDULED_BATCH: u32 = 500;

/// The options of one pass.
#[derive(Clone, Debug)]
pub struct PruneRequest {
    /// Also delete quarantined messages that last arrived longer ago than this.
    pub quarantine_older_than: Option<Duration>,
    /// Only count.
    pub dry_run: bool,
    /// Rows deleted per statement.
    pub batch: u32,
}

/// What a pass deleted, or would delete. Displays as one line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PruneReport {
    /// Nothing was deleted.
    pub dry_run: bool,
    /// Notifications by final phase.
    #[serde(serialize_with = "by_phase_name")]
    pub notifications: BTreeMap<Phase, u64>,
    /// Files of attachments. Not counted in a dry run.
    pub attachments: u64,
    /// Stream positions.
    pub streams: u64,
    /// Quarantined messages.
    pub quarantined: u64,
    /// Receipts without a notification.
    pub receipts: u64,
}

fn by_phase_name<S: Serializer>(counts: &BTreeMap<Phase, u64>, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(counts.iter().map(|(phase, rows)| (phase.as_str(), rows)))
}

/// Runs one pass, in small statements.
///
/// # Errors
/// When the database fails. Earlier deletions stay committed.
#[nuncio_runtime::boxed]
pub async fn run(
    ledger: &Ledger,
    retention: Retention,
    request: &PruneRequest,
) -> Result<PruneReport, LedgerError> {
    let mut report = PruneReport {
        dry_run: request.dry_run,
        ..PruneReport::default()
    };
    let quarantine_age = request.quarantine_older_than.or(retention.quarantine);
    if request.dry_run {
        report.notifications = ledger.count_prunable(retention.keep, request.batch).await?;
        if let Some(age) = quarantine_age {
            report.quarantined = ledger.count_quarantined(age).await?;
        }
        report.receipts = ledger.count_unmatched_receipts(UNKNOWN_RECEIPTS).await?;
        return Ok(report);
    }
    // A pending event is rendered from its notification when it is sent.
    let needed = ledger.event_retention_horizon().await?.unwrap_or_default();
    let keep = retention.keep.max(needed);
    ledger.prune_stats_destinations().await?;
    report.notifications = prune_notifications(ledger, keep, request.batch).await?;
    ledger.prune_acceptances(keep, request.batch).await?;
    ledger.prune_recipient_messages(keep, request.batch).await?;
    report.attachments = ledger.prune_attachments().await?;
    while ledger.prune_gap_rows(SCAN).await? {}
    ledger.prune_gap_listings().await?;
    ledger.prune_copies(retention.keep, request.batch).await?;
    while ledger.prune_reschedules(retention.keep, SCAN).await? {}
    report.streams = drain(SCAN, || ledger.prune_streams(retention.keep, SCAN)).await?;
    if let Some(age) = quarantine_age {
        report.quarantined = drain(request.batch, || {
            ledger.prune_quarantined(age, request.batch)
        })
        .await?;
    }
    while ledger.prune_error_details(retention.keep, SCAN).await? {}
    ledger.prune_stats().await?;
    ledger.prune_reconciliations(retention.keep).await?;
    while ledger.prune_findings(retention.keep, SCAN).await? {}
    ledger.prune_quotas().await?;
    while ledger.prune_inbound_texts(SCAN).await? {}
    ledger.prune_unused_providers().await?;
    while ledger.prune_refusals().await? {}
    ledger.prune_pauses(retention.keep).await?;
    ledger.prune_templates(retention.keep).await?;
    while ledger.prune_decisions(retention.keep, SCAN).await? {}
    ledger.prune_bulk_actions(retention.keep).await?;
    report.receipts = drain(request.batch, || {
        ledger.prune_unmatched_receipts(UNKNOWN_RECEIPTS, request.batch)
    })
    .await?;
    Ok(report)
}

/// Runs the pass of `retention.prune_every`, if it is due and no other process has claimed it.
///
/// It covers the whole ledger, so it keeps what any process's file keeps. For the same reason it leaves the quarantine,
/// and the events of destinations that this file lacks.
///
/// # Errors
/// See [`run`].
#[nuncio_runtime::boxed]
pub async fn run_if_due(
    ledger: &Ledger,
    keep: Duration,
    every: Duration,
) -> Result<Option<PruneReport>, LedgerError> {
    if !ledger.claim_prune(every).await? {
        return Ok(None);
    }
    let longest = ledger.longest_keep(None).await?;
    if longest > keep {
        tracing::warn!(
            keep = %format_duration(longest),
            "pruning with the longer retention.keep of another or an earlier file; `nuncio prune` applies this file's"
        );
    }
    let retention = Retention {
        keep: keep.max(longest),
        quarantine: None,
        prune_every: None,
    };
    let request = PruneRequest {
        quarantine_older_than: None,
        dry_run: false,
        batch: SCHEDULED_BATCH,
    };
    let report = run(ledger, retention, &request).await?;
    ledger.finish_prune().await?;
    Ok(Some(report))
}

/// Repeats a deletion until it deletes less than `limit`. Returns the total.
async fn drain<F: Future<Output = Result<u64, LedgerError>>>(
    limit: u32,
    delete: impl Fn() -> F,
) -> Result<u64, LedgerError> {
    let mut total = 0;
    loop {
        let deleted = delete().await?;
        total += deleted;
        if deleted < u64::from(limit) {
            return Ok(total);
        }
    }
}

/// Deletes the notifications that have been final for `keep`, and counts them by phase.
async fn prune_notifications(
    ledger: &Ledger,
    keep: Duration,
    limit: u32,
) -> Result<BTreeMap<Phase, u64>, LedgerError> {
    let cutoff = ledger.prune_cutoff(keep).await?;
    let mut resume_at = ledger.first_prunable(cutoff).await?;
    if resume_at.is_some() {
        ledger
            .advance_prune_horizon(keep, MAX_PRODUCER_CLOCK_SKEW)
            .await?;
    }
    let mut counts = BTreeMap::new();
    while let Some(from) = resume_at {
        let batch = ledger.prune_notifications(from, cutoff, limit).await?;
        for (phase, rows) in batch.counts {
            *counts.entry(phase).or_default() += rows;
        }
        resume_at = batch.resume_at;
    }
    Ok(counts)
}

impl fmt::Display for PruneReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.dry_run {
            "would delete"
        } else {
            "deleted"
        };
        let total: u64 = self.notifications.values().sum();
        write!(f, "{verb} {}", plural(total, "notification"))?;
        let phases = self.notifications.iter();
        let phases: Vec<String> = phases
            .map(|(phase, rows)| format!("{rows} {phase}"))
            .collect();
        if !phases.is_empty() {
            write!(f, " ({})", phases.join(", "))?;
        }
        if self.attachments > 0 {
            write!(f, ", {}", plural(self.attachments, "attachment"))?;
        }
        if self.streams > 0 {
            write!(f, ", {}", plural(self.streams, "stream"))?;
        }
        let quarantined = plural(self.quarantined, "quarantined message");
        write!(
            f,
            ", {quarantined} and {}",
            plural(self.receipts, "unknown receipt")
        )
    }
}
