//! Which requests in doubt a complete listing lacks. Every listing records that for operators. `resend_absent` acts on it,
//! and so needs the stricter [`Absences::prove`].
//!
//! Pages follow recipients, so the controls (notifications that the provider confirmed) are known only after the last.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;

use chrono::{DateTime, Utc};
use thiserror::Error;
use uuid::Uuid;

use super::apply::WRITE_BATCH;
use super::assign::{Assignment, Basis};
use super::judge::{Judgement, Presence};
use super::scope::{LISTING_MARGIN, Scope};
use super::{Purpose, ReconcileError, ReconcileRequest, Reconciler, RecordSource, Run};
use crate::domain::evidence::controls::AbsenceTrust;
use crate::domain::evidence::matching::{MAX_CLOCK_SKEW, Period};
use crate::domain::request::{RequestOutcome, Requests};
use crate::ledger::LedgerError;
use crate::ledger::reconcile::pages::{ComparedRow, StagedRecord};
use crate::provider::Provider;
use crate::provider::listing::LogPage;

/// What a run's pages show about requests in doubt. Pure.
#[derive(Default)]
pub(crate) struct Absences {
    /// When the listing began.
    pub(crate) listed_at: DateTime<Utc>,
    /// The notifications that the log lacks, each with the period of its requests.
    absent: HashMap<Uuid, Period>,
    /// Those that a record may belong to.
    unclear: Vec<Uuid>,
    /// Those of them that are unclear only for one message whose id the ledger lacks.
    with_new_id: HashSet<Uuid>,
    /// The time of the latest control that is listed.
    last_control: Option<DateTime<Utc>>,
    /// The listing lacks a control, or has a record that is unreadable or may belong to any notification.
    pub(super) is_unreliable: bool,
    progress: LogProgress,
    /// The Unix times of the records that nothing explains.
    unexplained: BTreeSet<i64>,
    /// The notifications in doubt that may have a record which forbids a resend.
    refused: HashSet<Uuid>,
}

/// How far the controls show that a log has caught up, by the start of their requests.
#[derive(Default)]
struct LogProgress {
    latest: Option<DateTime<Utc>>,
    latest_settled: Option<DateTime<Utc>>,
    /// A control is not listed yet. The log may be out of order, so only settled controls count.
    is_pending: bool,
}

/// Why a listing does not prove that a notification is unsent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum ListingFlaw {
    #[error("the listing is incomplete, or has a record that may be this message")]
    NotAbsent,
    #[error("the listing lacks an accepted message, or has an unreadable record")]
    Unreliable,
    #[error("a failed record to the recipient forbids a resend")]
    Refused,
    #[error("a record from that time belongs to no notification")]
    Unexplained,
    #[error("the listing has no later message")]
    NoLaterControl,
}

/// A listing that an operator's command has already read.
pub struct FetchedListing {
    /// All its pages, as one.
    pub(crate) log: LogPage,
    pub(crate) period: Range<DateTime<Utc>>,
    pub(crate) started_at: DateTime<Utc>,
}

impl Absences {
    /// Whether the listing proves that none of a notification's requests, up to `last_request`, has sent it.
    pub(crate) fn prove(&self, id: Uuid, last_request: DateTime<Utc>) -> Result<(), ListingFlaw> {
        let requests = self
            .absent
            .get(&id)
            .filter(|(_, last)| *last >= last_request);
        let &(first, last) = requests.ok_or(ListingFlaw::NotAbsent)?;
        // The provider may have rewritten its recipient and text, and a slow gateway may have delayed it.
        let nearby = (first - MAX_CLOCK_SKEW).timestamp()..=(last + LISTING_MARGIN).timestamp();
        let current_until = if self.progress.is_pending {
            self.progress.latest_settled
        } else {
            self.progress.latest
        };
        if self.is_unreliable {
            Err(ListingFlaw::Unreliable)
        } else if self.refused.contains(&id) {
            Err(ListingFlaw::Refused)
        } else if self.unexplained.range(nearby).next().is_some() {
            Err(ListingFlaw::Unexplained)
        } else if current_until <= Some(last) {
            Err(ListingFlaw::NoLaterControl)
        } else {
            Ok(())
        }
    }

    pub(super) fn add_page(&mut self, scope: &Scope, assignment: &Assignment<'_>) {
        self.is_unreliable |= scope.unreadable > 0;
        self.add_refusals(scope, assignment);
        let mut unexplained = HashSet::new();
        for (record, _) in &assignment.unassigned {
            self.add_unexplained(scope, record);
            if !scope.has_other_sender(record) {
                unexplained.extend(record.recipient.as_deref());
                self.is_unreliable |= record.recipient.is_none() && !scope.has_references;
            }
        }
        for assigned in &assignment.rows {
            let row = assigned.row;
            if !has_doubt_at(row, &scope.provider) {
                continue;
            }
            let mut known: HashSet<&String> = row.other_ids().chain(&row.provider_id).collect();
            let mut ids = assigned
                .links
                .iter()
                .map(|it| it.record.provider_id.as_ref());
            if assigned.is_ambiguous || unexplained.contains(&*row.recipient.to_ascii_lowercase()) {
                self.unclear.push(row.id);
            } else if !ids.all(|id| id.is_some_and(|id| known.remove(id))) {
                self.unclear.push(row.id);
                self.with_new_id
                    .extend((assigned.links.len() == 1).then_some(row.id));
            } else {
                self.add_absent(scope, row);
            }
        }
    }

    fn add_refusals(&mut self, scope: &Scope, assignment: &Assignment<'_>) {
        let mut by_recipient = HashMap::<String, Vec<Uuid>>::new();
        for assigned in assignment.rows.iter().filter(|it| it.row.is_in_doubt) {
            let row = assigned.row;
            self.refused.extend(assigned.refusal.map(|_| row.id));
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
            self.refused
                .extend(rows.into_iter().flatten().chain(&record.owner));
            if rows.is_none() && record.owner.is_none() {
                self.add_unexplained(scope, record);
            }
        }
    }

    fn add_unexplained(&mut self, scope: &Scope, record: &StagedRecord) {
        if !scope.has_other_sender(record) && !scope.is_test_message(record) {
            self.unexplained.insert(record.at.timestamp());
        }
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
        if !row.is_held && scope.excuse_for_row(row).is_none() {
            self.absent.insert(row.id, row.request_period());
        }
    }

    pub(super) fn add_judgement(&mut self, scope: &Scope, judged: &Judgement<'_>) {
        let row = judged.row;
        if judged.uncounted_copies > 0 || judged.presence == Presence::Contradicted {
            // These records only resemble this notification: none of its requests accounts for them.
            for link in judged.links.iter().filter(|it| it.basis != Basis::Named) {
                self.add_unexplained(scope, link.record);
            }
        }
        if row.is_answered && row.provider == scope.provider {
            let listed = (judged.presence == Presence::Present).then(|| scope.sent_at(row));
            self.last_control = self.last_control.max(listed);
            self.is_unreliable |=
                matches!(judged.presence, Presence::Missing | Presence::MayBeQueued);
            let (progress, began) = (&mut self.progress, listed.and(row.first_request_at));
            progress.latest = progress.latest.max(began);
            if scope.sent_at(row) < scope.settled_before {
                progress.latest_settled = progress.latest_settled.max(began);
            } else {
                progress.is_pending |= listed.is_none();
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
        let checked = self
            .absent
            .iter()
            .filter(|(_, (_, end))| !self.is_unreliable && is_checked(*end));
        checked.map(|(id, _)| *id).collect()
    }
}

fn has_doubt_at(row: &ComparedRow, provider: &str) -> bool {
    let requests = row.requests_at(provider);
    row.is_in_doubt && row.provider == provider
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
        // Every control counts, even one that was scheduled long ago. Only a continuous run knows a bound for those.
        let previous = self.ledger.previous_reconciliation(&provider.name).await?;
        let previous = previous.filter(|it| it.since <= period.start);
        let request = ReconcileRequest {
            scan_from: super::continuous::scan_start(previous, period.start),
            ..ReconcileRequest::new("absence", period, Purpose::Settle)
        };
        let result =
            Box::pin(self.execute(provider, request, RecordSource::Listing, &|_| {})).await?;
        Ok(result.map(|it| it.absences))
    }

    /// Records what an operator's listing lacks, and returns those notifications. The operator decides everything else.
    pub(crate) async fn record_absent(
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
        for ids in absences.unclear.chunks(WRITE_BATCH) {
            let mut withdraw = |requests: &mut Requests| requests.withdraw_absence(provider);
            ledger.edit_requests(ids, &mut withdraw).await?;
        }
        let (ended_by, at) = (
            scope.settled_before.min(scope.covered.1),
            absences.listed_at,
        );
        for ids in absences
            .checked(self.provider.trust_absence)
            .chunks(WRITE_BATCH)
        {
            let mut excused = super::hidden_emails(ledger, self.provider, ids).await?;
            // A gap may hide requests that have no record.
            excused.extend(ledger.in_gap(ids).await?);
            for id in &excused {
                absences.absent.remove(id);
            }
            let ids = Vec::from_iter(ids.iter().copied().filter(|id| !excused.contains(id)));
            let mut record =
                |requests: &mut Requests| requests.record_absence(provider, ended_by, at);
            ledger.edit_requests(&ids, &mut record).await?;
        }
        Ok(())
    }
}
