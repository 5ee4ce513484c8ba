//! Records which requests in doubt a complete listing lacks. That informs operators, and decides nothing.
//!
//! Pages follow recipients, so the controls (notifications that the provider confirmed) are known only after the last.

use std::collections::HashSet;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::Run;
use super::apply::WRITE_BATCH;
use super::assign::{Assignment, Basis};
use super::judge::{Judgement, Presence};
use super::scope::Scope;
use crate::domain::evidence::controls::AbsenceTrust;
use crate::domain::request::{RequestOutcome, Requests};
use crate::ledger::LedgerError;
use crate::ledger::reconcile::pages::ComparedRow;

/// What a run's pages show about requests in doubt. Pure.
#[derive(Default)]
pub(super) struct Absences {
    /// The notifications that the log lacks, each with the end of its requests.
    absent: Vec<(Uuid, DateTime<Utc>)>,
    /// Those that a record may belong to.
    unclear: Vec<Uuid>,
    /// Those of them that are unclear only for one message whose id the ledger lacks.
    with_new_id: HashSet<Uuid>,
    /// The time of the latest control that is listed.
    last_control: Option<DateTime<Utc>>,
    /// The listing lacks a control, or has a record that may belong to any notification.
    pub(super) is_unreliable: bool,
}

impl Absences {
    pub(super) fn add_page(&mut self, scope: &Scope, assignment: &Assignment<'_>) {
        let mut unexplained = HashSet::new();
        for (record, _) in &assignment.unassigned {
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
            self.absent.push((row.id, row.request_period().1));
        }
    }

    pub(super) fn add_control(&mut self, scope: &Scope, judged: &Judgement<'_>) {
        let row = judged.row;
        if row.is_answered && row.provider == scope.provider {
            let listed = (judged.presence == Presence::Present).then(|| scope.sent_at(row));
            self.last_control = self.last_control.max(listed);
            self.is_unreliable |=
                matches!(judged.presence, Presence::Missing | Presence::MayBeQueued);
        }
    }

    /// The absent notifications for which the controls vouch.
    pub(super) fn checked(&self, scope: &Scope, trust: AbsenceTrust) -> Vec<Uuid> {
        let is_checked = |end: DateTime<Utc>| match trust {
            AbsenceTrust::Checked => self.last_control >= Some(end),
            AbsenceTrust::Always => true,
            AbsenceTrust::Never => false,
        };
        let is_complete = !self.is_unreliable && scope.unreadable == 0;
        let checked = self
            .absent
            .iter()
            .filter(|(_, end)| is_complete && is_checked(*end));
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

impl Run<'_> {
    /// Stores the absences of a listing that began at `at`.
    pub(super) async fn record_absences(
        &self,
        absences: &Absences,
        scope: &Scope,
        at: DateTime<Utc>,
    ) -> Result<(), LedgerError> {
        let (ledger, provider) = (&self.reconciler.ledger, &*scope.provider);
        for ids in absences.unclear.chunks(WRITE_BATCH) {
            let mut withdraw = |requests: &mut Requests| requests.withdraw_absence(provider);
            ledger.edit_requests(ids, &mut withdraw).await?;
        }
        let ended_by = scope.settled_before.min(scope.covered.1);
        for ids in absences
            .checked(scope, self.provider.trust_absence)
            .chunks(WRITE_BATCH)
        {
            let mut excused = super::hidden_emails(ledger, self.provider, ids).await?;
            // A gap may hide requests that have no record.
            excused.extend(ledger.in_gap(ids).await?);
            let ids = Vec::from_iter(ids.iter().copied().filter(|id| !excused.contains(id)));
            let mut record =
                |requests: &mut Requests| requests.record_absence(provider, ended_by, at);
            ledger.edit_requests(&ids, &mut record).await?;
        }
        Ok(())
    }
}
