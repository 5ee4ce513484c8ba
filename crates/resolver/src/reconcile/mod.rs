//! Reconciliation of a provider's whole log with the ledger. It never sends.
//!
//! | step | module | |
//! |---|---|---|
//! | stage | `collect`, `pager`, `export`, `withheld` | the period's notifications and the log go into working tables, with a checkpoint after each page |
//! | opt out | `keywords` | inbound STOP and START texts to our numbers apply like pushed ones |
//! | match | `segments`, `assign`, `relay` | records are assigned to notifications by [`nuncio_domain::evidence::matching`] |
//! | decide | `judge`, `verdict`, `requests`, `scope`, `queued`, `sender_queues` | what each notification's records prove, and what their absence means |
//! | apply | `apply`, `absence` | fenced transitions, delivery states through the receipt recorder, and which requests in doubt the log lacks |
//! | report | `tally` | counts, totals and findings |
//!
//! The last four steps work on one page of recipients at a time. They are idempotent, so a resumed run repeats them.
//! `judge::judge` does "match" and "decide" for every source and every caller. `proof` runs it on the file or listing of
//! an operator's decision, with `proof_listing` for what a listing covers.
//! `lookup` applies the same matching to the result of one lookup by recipient. `final_lookup` precedes a resend of what a
//! listing lacks. `gap` lists a log for a gap, with `confirm` for its rows, and `lost` for the rows that it has lost.

mod absence;
mod apply;
mod assign;
mod checkpoint;
mod collect;
mod confirm;
mod continuous;
mod export;
mod final_lookup;
mod gap;
mod judge;
mod keywords;
mod lookup;
mod lost;
mod pager;
mod proof;
mod proof_listing;
mod queued;
mod refusals;
mod relay;
mod requests;
mod scope;
mod segments;
mod sender_queues;
mod tally;
#[cfg(test)]
mod tests;
mod verdict;
mod withheld;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use futures_util::future::try_join_all;
use thiserror::Error;
use tokio::time::timeout;

pub(crate) use self::absence::Absences;
pub use self::apply::hidden_emails;
use self::checkpoint::Checkpoint;
pub use self::checkpoint::listable_from;
pub use self::export::ExportPages;
pub use self::final_lookup::FINAL_LOOKUPS;
pub use self::gap::GapEvidence;
pub(crate) use self::gap::GapListing;
pub use self::judge::as_receipt;
pub use self::pager::LogPager;
pub use self::proof::{ProofVerdicts, judge_proof, judge_samples};
pub use self::proof_listing::ListingCoverage;
pub use self::scope::LISTING_MARGIN;
use self::scope::Scope;
use self::tally::Tally;
pub use self::verdict::LogVerdict;
use nuncio_config::Channel;
use nuncio_domain::evidence::absence_hold::HoldReason;
use nuncio_domain::evidence::reconciliation::{
    Finding, Limitation, LimitationReason, Reconciliation,
};
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_engine::receipts::record::ReceiptRecorder;
use nuncio_engine::worker::limiter::Limiters;
use nuncio_ledger::reconcile::pages::END_POSITION;
use nuncio_ledger::reconcile::runs::{NewRun, RUN_LEASE, RunClaim, RunResult};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Provider;
use nuncio_provider::client::Client;
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::metrics::Metrics;

/// How long a stopping process tries to give up its runs. Without a database, it must not use up the grace period.
const SUSPEND_TIMEOUT: Duration = Duration::from_secs(2);

/// Compares providers' logs with the ledger. Cheap to clone.
#[derive(Clone)]
pub struct Reconciler {
    ledger: Ledger,
    client: Client,
    limiters: Limiters,
    metrics: Arc<Metrics>,
    channels: Vec<Arc<Channel>>,
    /// The runs that are in progress, or whose future was dropped.
    claims: Arc<Mutex<Vec<RunClaim>>>,
}

/// What to compare, and for whom.
#[derive(Clone, Debug)]
pub struct ReconcileRequest {
    /// An interrupted run with this name is resumed, with its own period.
    name: String,
    period: Range<DateTime<Utc>>,
    /// The log is read from this time, which may precede the period.
    list_from: DateTime<Utc>,
    purpose: Purpose,
    /// Notifications accepted earlier are compared only if a record names them.
    scan_from: DateTime<Utc>,
    /// A longer listing is truncated.
    max_pages: u32,
    /// Set exactly for [`Purpose::Gap`].
    gap: Option<GapListing>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Manual,
    DryRun,
    Continuous(Duration),
    /// For the resolver, which needs no report.
    Settle,
    /// For the rows of a gap. It records no absences.
    Gap {
        is_dry_run: bool,
    },
}

impl Purpose {
    const fn applies_records(self) -> bool {
        !self.is_dry_run()
    }

    const fn is_dry_run(self) -> bool {
        matches!(self, Self::DryRun | Self::Gap { is_dry_run: true })
    }

    const fn has_report(self) -> bool {
        !matches!(self, Self::Settle | Self::Gap { .. })
    }
}

/// What a run has found.
struct RunOutput {
    report: Reconciliation,
    findings: Vec<Finding>,
    absences: Absences,
}

/// Where the log's records come from.
pub enum RecordSource {
    /// The provider's API.
    Listing,
    /// The provider's export.
    Export(ExportPages),
}

/// How far a run has come.
#[derive(Clone, Copy, Debug)]
pub enum ReconcileProgress {
    /// It is reading the ledger.
    Scanning,
    /// It has read this many records.
    Listed(u64),
    /// It has compared this many percent.
    Compared(i64),
}

/// Why a run has no result. A listing that fails is a result: see [`LimitationReason::ListingFailed`].
#[derive(Debug, Error)]
pub enum ReconcileError {
    /// The database failed. The run can be resumed.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The claim on the run was lost.
    #[error("another process took the run over, or the database restarted")]
    TakenOver,
    /// The export is unreadable or ambiguous. Nothing was changed.
    #[error("{0}")]
    File(String),
}

/// A claimed run.
struct Run<'r> {
    reconciler: &'r Reconciler,
    provider: &'r Provider,
    purpose: Purpose,
    gap: Option<GapListing>,
    claim: RunClaim,
}

impl ReconcileRequest {
    /// An operator's request.
    #[must_use]
    pub fn manual(period: Range<DateTime<Utc>>, dry_run: bool) -> Self {
        let purpose = if dry_run {
            Purpose::DryRun
        } else {
            Purpose::Manual
        };
        Self::new(&format!("{period:?} {dry_run}"), period, purpose)
    }

    fn new(name: &str, period: Range<DateTime<Utc>>, purpose: Purpose) -> Self {
        Self {
            name: name.to_owned(),
            list_from: period.start,
            period,
            purpose,
            scan_from: DateTime::UNIX_EPOCH,
            max_pages: u32::MAX,
            gap: None,
        }
    }

    /// Names the run, so that a relative period such as "the last day" can be resumed.
    #[must_use]
    pub fn named(self, name: String) -> Self {
        Self { name, ..self }
    }
}

impl Reconciler {
    /// `limiters` must be those of the process's resolver, if it has one.
    #[must_use]
    pub fn new(
        ledger: Ledger,
        client: Client,
        limiters: Limiters,
        metrics: Arc<Metrics>,
        channels: &[Arc<Channel>],
    ) -> Self {
        Self {
            ledger,
            client,
            limiters,
            metrics,
            channels: channels.to_vec(),
            claims: Arc::default(),
        }
    }

    /// Gives up the runs that a shutdown has interrupted, so that the next process need not wait for their leases.
    pub(crate) async fn suspend_runs(&self) {
        let claims = std::mem::take(&mut *self.claims.lock());
        let all = try_join_all(claims.into_iter().map(|it| self.ledger.suspend_run(it)));
        if !matches!(timeout(SUSPEND_TIMEOUT, all).await, Ok(Ok(_))) {
            tracing::warn!("cannot give up a reconciliation; it continues when its lease expires");
        }
    }

    /// `None` if the provider is not configured.
    pub(crate) fn pager<'a>(&'a self, provider: &'a Provider) -> Option<LogPager<'a>> {
        Some(LogPager {
            client: &self.client,
            provider,
            limiter: self.limiters.log(&provider.name)?,
        })
    }

    /// Compares one provider's log with the ledger. `None` if a background run is not due, or another process has it.
    /// If the future is dropped, the run can be resumed.
    pub async fn run(
        &self,
        provider: &Provider,
        request: ReconcileRequest,
        source: RecordSource,
        progress: &impl Fn(ReconcileProgress),
    ) -> Result<Option<(Reconciliation, Vec<Finding>)>, ReconcileError> {
        let result = self.execute(provider, request, source, progress).await?;
        Ok(result.map(|it| (it.report, it.findings)))
    }

    async fn execute(
        &self,
        provider: &Provider,
        request: ReconcileRequest,
        source: RecordSource,
        progress: &impl Fn(ReconcileProgress),
    ) -> Result<Option<RunOutput>, ReconcileError> {
        let now = self.ledger.now().await?;
        let (is_listing, purpose) = (matches!(source, RecordSource::Listing), request.purpose);
        let mut report = Reconciliation {
            provider: provider.name.to_string(),
            from_file: matches!(source, RecordSource::Export(_)),
            since: request.period.start,
            until: request.period.end,
            finished_at: now,
            every_seconds: provider.reconcile.map(|schedule| schedule.every.as_secs()),
            dry_run: purpose == Purpose::DryRun,
            ..Reconciliation::default()
        };
        if is_listing && provider.adapter.listing().is_none() {
            report.not_compared.push(Limitation {
                reason: LimitationReason::NoListing,
                messages: 0,
                detail: tally::explain(LimitationReason::NoListing).to_owned(),
            });
            return Ok(Some(RunOutput {
                report,
                findings: Vec::new(),
                absences: Absences::default(),
            }));
        }
        let fresh = Checkpoint::new(provider, &request, &source, now);
        let new_run = NewRun {
            provider: &provider.name,
            name: &request.name,
            preempts: matches!(purpose, Purpose::Manual | Purpose::DryRun),
            resumes: is_listing && purpose.has_report() || request.gap.is_some(),
            every: match purpose {
                Purpose::Continuous(every) => Some(every),
                Purpose::Manual | Purpose::DryRun | Purpose::Settle | Purpose::Gap { .. } => None,
            },
            checkpoint: &fresh.to_json(),
        };
        let (claim, stored) = loop {
            let Some((claim, stored)) = self.ledger.claim_run(new_run).await? else {
                return Ok(None);
            };
            let stored = stored.and_then(|json| serde_json::from_str::<Checkpoint>(&json).ok());
            let can_resume = |kept: &Checkpoint| {
                !kept.has_withheld && request.gap.as_ref().is_none_or(|gap| gap.can_reuse(kept))
            };
            if stored.as_ref().is_none_or(can_resume) {
                break (claim, stored);
            }
            self.ledger.finish_run(claim, None).await?;
        };
        report.resumed = stored.is_some();
        let run = Run {
            reconciler: self,
            provider,
            purpose,
            gap: request.gap,
            claim,
        };
        self.claims.lock().push(claim);
        let result = tokio::select! {
            result = run.complete(report, stored.unwrap_or(fresh), source, progress) => result,
            () = run.keep_lease() => Err(ReconcileError::TakenOver),
        };
        self.claims.lock().retain(|it| *it != claim);
        if let Err(ReconcileError::File(_)) = result {
            self.ledger.finish_run(claim, None).await?;
        }
        // After a failure, the next run or `nuncio prune` cleans up.
        while let Ok(true) = self.ledger.prune_runs().await {}
        result.map(Some)
    }

    /// Lists at most `max_pages` of a period and settles what is present, without storing a result. `None` if another
    /// process is doing that.
    pub async fn settle_present(
        &self,
        provider: &Provider,
        period: Range<DateTime<Utc>>,
        max_pages: u32,
    ) -> Result<Option<Reconciliation>, ReconcileError> {
        let request = ReconcileRequest {
            max_pages,
            scan_from: self.scan_start_for_doubt(period.start).await?,
            ..ReconcileRequest::new("resolver", period, Purpose::Settle)
        };
        let source = RecordSource::Listing;
        let result = self.run(provider, request, source, &|_| {}).await?;
        Ok(result.map(|(report, _)| report))
    }

    /// Where a scan of the ledger must begin to find every control since `start`, even one that was scheduled long ago.
    /// Only a continuous run knows a bound for those.
    async fn scan_start_for_controls(
        &self,
        provider: &Provider,
        start: DateTime<Utc>,
    ) -> Result<DateTime<Utc>, LedgerError> {
        let previous = self.ledger.previous_reconciliation(&provider.name).await?;
        let previous = previous.filter(|it| it.since <= start);
        Ok(continuous::scan_start(previous, start))
    }

    /// Where a scan of the ledger must begin to find the open notifications that were requested since `start`.
    async fn scan_start_for_doubt(
        &self,
        start: DateTime<Utc>,
    ) -> Result<DateTime<Utc>, LedgerError> {
        let start = start - LISTING_MARGIN;
        let earliest = self.ledger.earliest_open_request(start).await?;
        Ok(earliest.map_or(start, |at| at.min(start)) - LISTING_MARGIN)
    }
}

impl Run<'_> {
    async fn complete(
        &self,
        mut report: Reconciliation,
        mut state: Checkpoint,
        source: RecordSource,
        progress: &impl Fn(ReconcileProgress),
    ) -> Result<RunOutput, ReconcileError> {
        let ledger = &self.reconciler.ledger;
        self.collect(&mut state, source, progress).await?;
        let mut gaps = ledger.gaps().await?;
        gaps.retain(|gap| !gap.nothing_lost);
        let mut other_senders = self.provider.other_senders.to_vec();
        // Declaring one of our own senders would hide the traffic of a leaked key.
        let matched_senders = self.matched_senders().await?;
        other_senders.retain(|sender| !matched_senders.contains(&sender_key(sender)));
        let own_senders = self.reconciler.channels.iter().filter_map(|channel| {
            ledger
                .consent()
                .default_sender(&channel.name, &self.provider.name)
                .map(sender_key)
        });
        let skipped = state.keyword_limitation(&other_senders);
        report.not_compared.extend(skipped);
        let scope = Scope {
            own_senders: own_senders.collect(),
            matched_senders,
            other_senders,
            test_messages: ledger.test_messages(&state.listed).await?,
            pruned_before: ledger.pruned_before().await?,
            gaps: gaps
                .iter()
                .map(|it| (it.gap.since, it.gap.sends_end))
                .collect(),
            ..state.scope(self.provider, ledger.now().await?)
        };
        // With its own registry, so that listed states do not hide that receipts have stopped.
        let recorder = ReceiptRecorder {
            ledger: ledger.clone(),
            metrics: Arc::new(Metrics::new()),
        };
        let (mut tally, mut position) = (Tally::new(&scope), 0);
        let (mut fetches_left, mut absences) = (queued::MAX_FETCHES, Absences::default());
        absences.is_for_report = self.purpose.has_report();
        absences.gap_rows = self.gap.iter().flat_map(|it| it.rows.clone()).collect();
        absences.has_failed = scope.failure.is_some();
        absences.is_incomplete =
            !scope.is_whole() || scope.retained_from > Some(scope.period.start);
        if let Some(error) = scope.failure.as_ref().filter(|_| self.gap.is_some()) {
            tracing::warn!(provider = %self.provider.name, error, "cannot list the log for a gap in the ledger");
        }
        while position < END_POSITION {
            progress(ReconcileProgress::Compared(position * 100 / END_POSITION));
            let mut page = ledger.staged_page(self.claim, position).await?;
            position = page.next;
            state
                .withheld
                .restore(&mut page.records, scope.is_relay_log);
            absences.has_failed |= !Box::pin(self.confirm_candidates(&mut page, &scope)).await?;
            let unconfirmed = self
                .fetch_queued(&mut page, &scope, &mut fetches_left)
                .await;
            self.compare(
                page,
                &unconfirmed,
                &scope,
                &recorder,
                &mut tally,
                &mut absences,
            )
            .await?;
        }
        let is_stored = matches!(self.purpose, Purpose::Manual | Purpose::Continuous(_));
        if self.purpose != Purpose::DryRun && !scope.from_file {
            absences.listed_at = state.started_at;
            // A message that had to be fetched shows a queue, in which those in doubt may wait too.
            if fetches_left < queued::MAX_FETCHES {
                absences.flaw = Some(HoldReason::SenderQueue.into());
            }
            self.record_absences(&mut absences, &scope).await?;
        }
        report.finished_at = ledger.now().await?;
        absences.settled = tally.counts.settled;
        let findings = tally.finish(&mut report);
        (report.counts.keywords, report.export) = (state.keywords, state.summary.take());
        report.counts.skipped_keywords = state.skipped_keywords.values().sum();
        let result = RunResult {
            report: &report,
            findings: &findings,
            is_continuous: self.purpose != Purpose::Manual,
            scan_from: state.earliest,
        };
        let result = is_stored.then_some(result);
        let is_valid = if self.gap.as_ref().is_some_and(|it| it.is_kept) {
            ledger.suspend_run(self.claim).await?
        } else {
            ledger.finish_run(self.claim, result).await?
        };
        match is_valid {
            true => Ok(RunOutput {
                report,
                findings,
                absences,
            }),
            false => Err(ReconcileError::TakenOver),
        }
    }

    /// Returns when the claim is lost. The run itself reports an unreachable database.
    async fn keep_lease(&self) {
        loop {
            tokio::time::sleep(RUN_LEASE / 3).await;
            if let Ok(false) = self.reconciler.ledger.renew_run(self.claim, None).await {
                return;
            }
        }
    }
}
