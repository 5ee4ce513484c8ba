//! Which requests in doubt a complete listing lacks. Every listing records that for operators. `resend_absent` acts on it,
//! and so needs the stricter [`Absences::prove`].
//!
//! Pages follow recipients, so the controls (notifications that the provider confirmed) are known only after the last.
//!
//! Both need a readable listing with every control of the period, one of which follows the request. For a resend,
//! controls that are in the provider's queue or younger than the settle time may be missing. If young ones are, the
//! later control must be older than the settle time. An unexplained record prevents the resend if it is from 1 min
//! before the first request to 10 min after the last, and has the message's [`Likeness`].
//!
//! After a crash, nuncio does not know exactly when the request was made, so it needs a control that was sent after the
//! dead worker's lease ended. A record that nuncio does not recognize, such as a test from Twilio's console, must have
//! both another recipient and another wording, or come from one of the `other_senders`.
//!
//! With `shared_senders`, a text from 12:00 is not resent if the other application sent the same wording between 11:59
//! and 12:10, or has texted the same person since 11:50.
//!
//! nuncio marks a request only after the resolver has finished with it, and only if the listing is complete and shows a
//! later message. `trust_absence = "always"` waives the later message. Nothing is marked with `trust_absence =
//! "never"`, in a dry run, from an exported file, or in a period that the ledger lost in a restore. Each later
//! reconciliation updates the mark's time, or removes the mark if it finds a record that may be this message.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::apply::WRITE_BATCH;
use super::assign::{Assignment, Basis};
use super::judge::{Judgement, Presence};
use super::scope::{LISTING_MARGIN, Scope};
use super::sender_queues::{QueueStatus, SenderQueues};
use super::{Purpose, ReconcileError, ReconcileRequest, Reconciler, RecordSource, Run};
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::evidence::matching::{Likeness, MAX_CLOCK_SKEW, Period};
use nuncio_domain::request::{RequestOutcome, Requests};
use nuncio_ledger::LedgerError;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedRecord};
use nuncio_provider::Provider;
use nuncio_provider::listing::LogPage;

/// The most unexplained records that a run holds in memory, at about 300 bytes each.
const MAX_UNEXPLAINED: usize = 200_000;

/// What a run's pages show about requests in doubt. Pure.
#[derive(Default)]
pub(crate) struct Absences {
    /// When the listing began.
    pub(crate) listed_at: DateTime<Utc>,
    /// The run may cover millions of messages and resends nothing, so it keeps neither `queues` nor `unexplained`.
    pub(super) is_for_report: bool,
    /// The listing, or the lookup of a candidate, ended with an error.
    pub(crate) has_failed: bool,
    /// The listing may lack records that the log has, or the log no longer reaches back to the period.
    pub(crate) is_incomplete: bool,
    /// The rows of a gap that the run was made for. It finds no other row of a gap absent, because one log proves nothing
    /// about them.
    pub(super) gap_rows: HashSet<Uuid>,
    /// Those of them that the log has.
    pub(crate) found: HashSet<Uuid>,
    /// How many notifications the run has marked as sent.
    pub(crate) settled: u64,
    /// The notifications that the log lacks, each with the period of its requests and its sender.
    absent: HashMap<Uuid, (Period, String)>,
    /// Those that a record may belong to.
    unclear: Vec<Uuid>,
    /// Those of them that are unclear only for one message whose id the ledger lacks.
    with_new_id: HashSet<Uuid>,
    /// The time of the latest control that is listed.
    last_control: Option<DateTime<Utc>>,
    /// The listing lacks a control, or has a record that is unreadable or may belong to any notification.
    pub(super) flaw: Option<AbsenceHold>,
    progress: LogProgress,
    pub(super) queues: SenderQueues,
    unexplained: Vec<UnexplainedRecord>,
    /// The notifications in doubt whose recipient has a record that prevents a resend.
    blocked: HashMap<Uuid, AbsenceHold>,
}

/// A record that no notification accounts for.
struct UnexplainedRecord {
    at: DateTime<Utc>,
    provider_id: Option<String>,
    likeness: Likeness,
}

/// How far the controls show that a log has caught up, by the start of their requests.
#[derive(Default)]
struct LogProgress {
    latest: Option<DateTime<Utc>>,
    latest_settled: Option<DateTime<Utc>>,
    /// A control is not listed yet. The log may be out of order, so only settled controls count.
    is_pending: bool,
}

/// A listing that an operator's command has already read.
pub struct FetchedListing {
    /// All its pages, as one.
    pub log: LogPage,
    pub period: Range<DateTime<Utc>>,
    pub started_at: DateTime<Utc>,
}

impl Absences {
    /// Whether the listing proves that none of a notification's requests, up to `last_request`, has sent its `message`.
    pub(crate) fn prove(
        &self,
        id: Uuid,
        last_request: DateTime<Utc>,
        message: &Likeness,
    ) -> Result<(), AbsenceHold> {
        let (first, last) = self.covered_requests(id, last_request)?;
        // A slow gateway may have delayed it. Logs round their times to seconds.
        let nearby = (first - MAX_CLOCK_SKEW).timestamp()..=(last + LISTING_MARGIN).timestamp();
        self.unexplained
            .iter()
            .find(|it| nearby.contains(&it.at.timestamp()) && it.likeness.could_be(message))
            .map_or(Ok(()), |it| {
                Err(HoldReason::SimilarRecord.naming(it.provider_id.as_deref()))
            })
    }

    /// The period of its requests, if the listing would show them and does not. This part of the proof needs no content.
    pub(crate) fn covered_requests(
        &self,
        id: Uuid,
        last_request: DateTime<Utc>,
    ) -> Result<Period, AbsenceHold> {
        if let Some(hold) = self.blocked.get(&id).or(self.flaw.as_ref()) {
            return Err(hold.clone());
        }
        let absent = self
            .absent
            .get(&id)
            .filter(|(requests, _)| requests.1 >= last_request);
        let (requests, sender) = absent.ok_or(HoldReason::IncompleteListing)?;
        let current_until = if self.progress.is_pending {
            self.progress.latest_settled
        } else {
            self.progress.latest
        };
        if self.queues.may_hold(sender, requests.1) {
            Err(HoldReason::SenderQueue.into())
        } else if current_until <= Some(requests.1) {
            Err(HoldReason::NoLaterControl.into())
        } else {
            Ok(*requests)
        }
    }

    pub(super) fn add_page(&mut self, scope: &Scope, assignment: &Assignment<'_>) {
        if !scope.is_whole() {
            self.flaw = Some(HoldReason::IncompleteListing.into());
        }
        self.add_refusals(scope, assignment);
        let mut unexplained = HashMap::new();
        for (record, _) in &assignment.unassigned {
            // Its send key names a notification that the gap has lost.
            if record.reference.is_some() && !self.gap_rows.is_empty() {
                continue;
            }
            self.add_unexplained(scope, record);
            if !scope.has_other_sender(record) {
                unexplained.extend(record.recipient.as_deref().map(|to| (to, *record)));
                if record.recipient.is_none() && !scope.has_references {
                    self.flaw =
                        Some(HoldReason::SimilarRecord.naming(record.provider_id.as_deref()));
                }
            }
        }
        for assigned in &assignment.rows {
            let row = assigned.row;
            if !has_doubt_at(row, &scope.provider) {
                continue;
            }
            let mut known: HashSet<&String> = row.other_ids().chain(&row.provider_id).collect();
            let new = assigned
                .links
                .iter()
                .map(|it| it.record)
                .find(|it| !it.provider_id.as_ref().is_some_and(|id| known.remove(id)));
            let similar = unexplained
                .get(&*row.recipient.to_ascii_lowercase())
                .copied();
            let is_ambiguous = assigned.is_ambiguous || similar.is_some();
            if !is_ambiguous && new.is_none() {
                self.add_absent(scope, row);
                continue;
            }
            self.unclear.push(row.id);
            let record = similar.or(new).and_then(|it| it.provider_id.as_deref());
            self.blocked
                .insert(row.id, HoldReason::SimilarRecord.naming(record));
            if !is_ambiguous && assigned.links.len() == 1 {
                self.with_new_id.insert(row.id);
            }
        }
    }

    fn add_refusals(&mut self, scope: &Scope, assignment: &Assignment<'_>) {
        let refused =
            |record: &StagedRecord| HoldReason::Refused.naming(record.provider_id.as_deref());
        let mut by_recipient = HashMap::<String, Vec<Uuid>>::new();
        for assigned in assignment.rows.iter().filter(|it| it.row.is_in_doubt) {
            let row = assigned.row;
            self.blocked
                .extend(assigned.refusal.map(|it| (row.id, refused(it))));
            by_recipient
                .entry(row.recipient.to_ascii_lowercase())
                .or_default()
                .push(row.id);
        }
        for record in &assignment.refusals {
            let rows = record
                .recipient
                .as_ref()
                .and_then(|to| by_recipient.get(to));
            for id in rows.into_iter().flatten().chain(&record.owner) {
                self.blocked.insert(*id, refused(record));
            }
            if rows.is_none() && record.owner.is_none() {
                self.add_unexplained(scope, record);
            }
        }
    }

    fn add_unexplained(&mut self, scope: &Scope, record: &StagedRecord) {
        if self.is_for_report || scope.has_other_sender(record) || scope.is_test_message(record) {
            return;
        }
        if self.unexplained.len() == MAX_UNEXPLAINED {
            self.flaw = Some(HoldReason::IncompleteListing.into());
            return;
        }
        self.unexplained.push(UnexplainedRecord {
            at: record.at,
            provider_id: record.provider_id.clone(),
            likeness: Likeness::new(record.recipient.as_deref(), record.content.as_deref()),
        });
    }

    /// Once a notification's only message has settled it and is on its request, the log lacks the other requests.
    pub(super) fn add_written(&mut self, scope: &Scope, judged: &Judgement<'_>) {
        let has_id = judged.proof.is_some_and(|it| {
            it.basis != Basis::Interchangeable && it.record.provider_id.is_some()
        });
        if self.with_new_id.remove(&judged.row.id) && has_id && judged.requests.len() == 1 {
            self.add_absent(scope, judged.row);
        }
    }

    fn add_absent(&mut self, scope: &Scope, row: &ComparedRow) {
        let is_wanted = if self.gap_rows.is_empty() {
            !row.is_in_gap() && !scope.has_assumed_request(row)
        } else {
            self.gap_rows.contains(&row.id)
        };
        if is_wanted && !row.is_held && scope.excuse_for_row(row).is_none() {
            self.absent
                .insert(row.id, (row.request_period(), row.sender.clone()));
        }
    }

    pub(super) fn add_judgement(&mut self, scope: &Scope, judged: &Judgement<'_>) {
        let row = judged.row;
        if judged.proof.is_some() && self.gap_rows.contains(&row.id) {
            self.found.insert(row.id);
        }
        if judged.uncounted_copies > 0 || judged.presence == Presence::Contradicted {
            // These records only resemble this notification: none of its requests accounts for them.
            for link in judged.links.iter().filter(|it| it.basis != Basis::Named) {
                self.add_unexplained(scope, link.record);
            }
        }
        if row.is_answered && row.provider == scope.provider {
            self.add_control(scope, row, judged.presence);
        }
    }

    fn add_control(&mut self, scope: &Scope, row: &ComparedRow, presence: Presence) {
        let (sent_at, progress) = (scope.sent_at(row), &mut self.progress);
        let (is_listed, is_settled) = (
            presence == Presence::Present,
            sent_at < scope.settled_before,
        );
        let is_missing = matches!(presence, Presence::Missing | Presence::MayBeQueued);
        if is_listed {
            self.last_control = self.last_control.max(Some(sent_at));
            progress.latest = progress.latest.max(row.first_request_at);
            if is_settled {
                progress.latest_settled = progress.latest_settled.max(row.first_request_at);
            }
        }
        if self.is_for_report {
            if is_missing {
                self.flaw = Some(HoldReason::MissingControl.into());
            }
        } else if is_listed || is_missing || !is_settled {
            self.queues.add_control(row, is_listed, is_settled);
        }
    }

    /// After the last page and the fetches: applies the unlisted controls that are not in a queue.
    pub(super) fn add_unlisted_controls(&mut self) {
        for (control, is_explained) in self.queues.unlisted() {
            if !control.is_settled {
                self.progress.is_pending |= control.status != QueueStatus::Queued;
            } else if !is_explained && self.flaw.is_none() {
                self.flaw = Some(HoldReason::MissingControl.naming(control.provider_id.as_deref()));
            }
        }
    }

    /// The absent notifications for which the controls vouch.
    pub(super) fn checked(&self, trust: AbsenceTrust) -> Vec<Uuid> {
        let is_checked = |end: DateTime<Utc>| match trust {
            AbsenceTrust::Checked => self.last_control >= Some(end),
            AbsenceTrust::Always => true,
            AbsenceTrust::Never => false,
        };
        let checked = self.absent.iter().filter(|(_, ((_, end), sender))| {
            self.flaw.is_none() && is_checked(*end) && !self.queues.may_hold(sender, *end)
        });
        checked.map(|(id, _)| *id).collect()
    }
}

fn has_doubt_at(row: &ComparedRow, provider: &str) -> bool {
    let requests = row.requests_at(provider);
    row.is_in_doubt && row.may_be_at(provider)
        || requests
            .iter()
            .any(|it| it.outcome == RequestOutcome::Unknown)
}

impl Reconciler {
    /// Lists a period for `resend_absent`, and settles what is present. `None` if another process is doing that.
    pub(crate) async fn find_absent(
        &self,
        provider: &Provider,
        period: Range<DateTime<Utc>>,
    ) -> Result<Option<Absences>, ReconcileError> {
        let request = ReconcileRequest {
            scan_from: self.scan_start_for_controls(provider, period.start).await?,
            ..ReconcileRequest::new("absence", period, Purpose::Settle)
        };
        let result =
            Box::pin(self.execute(provider, request, RecordSource::Listing, &|_| {})).await?;
        Ok(result.map(|it| it.absences))
    }

    /// Records what an operator's listing lacks, and returns those notifications. The operator decides everything else.
    #[nuncio_runtime::boxed]
    pub async fn record_absent(
        &self,
        provider: &Provider,
        listing: FetchedListing,
    ) -> Result<Vec<Uuid>, ReconcileError> {
        let name = format!("operator {}", listing.started_at);
        let request = ReconcileRequest {
            scan_from: self.scan_start_for_doubt(listing.period.start).await?,
            ..ReconcileRequest::new(&name, listing.period.clone(), Purpose::Inspect)
        };
        let source = RecordSource::Fetched(listing);
        let result = Box::pin(self.execute(provider, request, source, &|_| {})).await?;
        Ok(result
            .map(|it| it.absences.checked(provider.trust_absence))
            .unwrap_or_default())
    }
}

impl Run<'_> {
    /// Drops the absences that the ledger can excuse, and stores the others.
    pub(super) async fn record_absences(
        &self,
        absences: &mut Absences,
        scope: &Scope,
    ) -> Result<(), LedgerError> {
        let (ledger, provider) = (&self.reconciler.ledger, &*scope.provider);
        if let Some(pager) = self.reconciler.pager(self.provider)
            && !absences.absent.is_empty()
        {
            Box::pin(absences.queues.fetch(pager)).await;
        }
        absences.add_unlisted_controls();
        for ids in Vec::from_iter(absences.absent.keys().copied()).chunks(WRITE_BATCH) {
            for id in super::hidden_emails(ledger, self.provider, ids).await? {
                absences.absent.remove(&id);
            }
        }
        if self.gap.is_some() {
            return Ok(());
        }
        for ids in absences.unclear.chunks(WRITE_BATCH) {
            let mut withdraw = |requests: &mut Requests| requests.withdraw_absence(provider);
            ledger.edit_requests(ids, &mut withdraw).await?;
        }
        let ended_by = scope.settled_before.min(scope.covered.1);
        let checked = absences.checked(self.provider.trust_absence);
        for ids in checked.chunks(WRITE_BATCH) {
            let mut record = |requests: &mut Requests| {
                requests.record_absence(provider, ended_by, absences.listed_at);
            };
            ledger.edit_requests(ids, &mut record).await?;
        }
        Ok(())
    }
}
