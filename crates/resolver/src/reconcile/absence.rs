//! Which requests in doubt a complete listing lacks. Every listing records that, and an operator may decide by it.
//! `resend_absent` acts unattended, and so needs the stricter [`Absences::prove`].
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
use super::assign::Basis;
use super::judge::{JudgedPage, Judgement, Presence};
use super::scope::{LISTING_MARGIN, Scope};
use super::sender_queues::{QueueStatus, SenderQueues};
use super::verdict::Obstacle;
use super::{Purpose, ReconcileError, ReconcileRequest, Reconciler, RecordSource, Run};
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::evidence::matching::{Likeness, MAX_CLOCK_SKEW, Period};
use nuncio_domain::request::{RequestOutcome, Requests};
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedRecord};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Provider;

/// The most unexplained records that a run holds in memory, at about 300 bytes each.
const MAX_UNEXPLAINED: usize = 200_000;

/// What a run's pages show about requests in doubt.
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
    pub(super) listed_controls: usize,
    /// Those that the log should have by now, and that no queue explains.
    pub(super) missing_controls: usize,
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
        self.check_progress(sender, requests.1)?;
        Ok(*requests)
    }

    /// Whether the controls show that the log has caught up with a request of this sender.
    pub(super) fn check_progress(
        &self,
        sender: &str,
        last_request: DateTime<Utc>,
    ) -> Result<(), HoldReason> {
        let current_until = if self.progress.is_pending {
            self.progress.latest_settled
        } else {
            self.progress.latest
        };
        if self.queues.may_hold(sender, last_request) {
            Err(HoldReason::SenderQueue)
        } else if current_until <= Some(last_request) {
            Err(HoldReason::NoLaterControl)
        } else {
            Ok(())
        }
    }

    pub(super) fn add_page(&mut self, scope: &Scope, page: &JudgedPage<'_>) {
        if !scope.is_whole() {
            self.flaw = Some(HoldReason::IncompleteListing.into());
        }
        let in_doubt: HashSet<String> = page
            .rows
            .iter()
            .filter(|it| it.row.is_in_doubt)
            .map(|it| it.row.recipient.to_ascii_lowercase())
            .collect();
        for record in &page.refusals {
            let to = record.recipient.as_ref();
            if record.owner.is_none() && !to.is_some_and(|to| in_doubt.contains(to)) {
                self.add_unexplained(scope, record);
            }
        }
        for (record, _) in &page.unassigned {
            // Its send key names a notification that the gap has lost.
            if record.reference.is_some() && !self.gap_rows.is_empty() {
                continue;
            }
            self.add_unexplained(scope, record);
            if record.recipient.is_none()
                && !scope.has_references
                && !scope.has_other_sender(record)
            {
                self.flaw = Some(HoldReason::SimilarRecord.naming(record.provider_id.as_deref()));
            }
        }
        for judged in &page.rows {
            self.add_judgement(scope, judged);
            if has_doubt_at(judged.row, &scope.provider) {
                self.add_doubt(scope, judged);
            }
        }
    }

    fn add_doubt(&mut self, scope: &Scope, judged: &Judgement<'_>) {
        let id = judged.row.id;
        self.blocked
            .extend(judged.obstacle.map(|it| (id, it.hold())));
        match judged.obstacle {
            // A refused request has sent nothing either.
            None | Some(Obstacle::Refusal(_)) => self.add_absent(scope, judged.row),
            Some(Obstacle::Ambiguous(_) | Obstacle::Stray(_)) => self.unclear.push(id),
            Some(Obstacle::NewMessage(_)) => {
                self.unclear.push(id);
                self.with_new_id
                    .extend((judged.links.len() == 1).then_some(id));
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

    fn add_judgement(&mut self, scope: &Scope, judged: &Judgement<'_>) {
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
            self.add_control(scope, judged);
        }
    }

    fn add_control(&mut self, scope: &Scope, judged: &Judgement<'_>) {
        let row = judged.row;
        let (sent_at, progress) = (scope.sent_at(row), &mut self.progress);
        let (is_listed, is_settled) = (judged.is_listed(), sent_at < scope.settled_before);
        let is_missing =
            !is_listed && matches!(judged.presence, Presence::Missing | Presence::MayBeQueued);
        if is_listed {
            self.listed_controls += 1;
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
            } else if !is_explained {
                self.missing_controls += 1;
                let hold = HoldReason::MissingControl.naming(control.provider_id.as_deref());
                self.flaw.get_or_insert(hold);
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

    /// Applies the unlisted controls, and drops the absences that the ledger can excuse.
    pub(super) async fn finish(
        &mut self,
        ledger: &Ledger,
        provider: &Provider,
    ) -> Result<(), LedgerError> {
        self.add_unlisted_controls();
        for ids in Vec::from_iter(self.absent.keys().copied()).chunks(WRITE_BATCH) {
            for id in super::hidden_emails(ledger, provider, ids).await? {
                self.absent.remove(&id);
            }
        }
        Ok(())
    }

    /// Marks the requests that the listing lacks, and unmarks those that it may have. Returns the notifications of the former.
    pub(super) async fn record(
        &self,
        ledger: &Ledger,
        provider: &Provider,
        scope: &Scope,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let name = &*scope.provider;
        for ids in self.unclear.chunks(WRITE_BATCH) {
            let mut withdraw = |requests: &mut Requests| requests.withdraw_absence(name);
            ledger.edit_requests(ids, &mut withdraw).await?;
        }
        let ended_by = scope.settled_before.min(scope.covered.1);
        let checked = self.checked(provider.trust_absence);
        for ids in checked.chunks(WRITE_BATCH) {
            let mut record = |requests: &mut Requests| {
                requests.record_absence(name, ended_by, self.listed_at);
            };
            ledger.edit_requests(ids, &mut record).await?;
        }
        Ok(checked)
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
}

impl Run<'_> {
    /// Drops the absences that the ledger can excuse, and stores the others.
    pub(super) async fn record_absences(
        &self,
        absences: &mut Absences,
        scope: &Scope,
    ) -> Result<(), LedgerError> {
        let ledger = &self.reconciler.ledger;
        if let Some(pager) = self.reconciler.pager(self.provider)
            && !absences.absent.is_empty()
        {
            Box::pin(absences.queues.fetch(pager)).await;
        }
        absences.finish(ledger, self.provider).await?;
        if self.gap.is_none() {
            absences.record(ledger, self.provider, scope).await?;
        }
        Ok(())
    }
}
