//! Checks and applies operators' decisions. A single decision is one item, and a bulk decision is pages of them.
//!
//! An item applies only while its notification is as it was shown. A cancel is the exception: it is recorded whatever has
//! become of the notification.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use crate::bulk::is_failure;
use crate::decision::{
    Decision, Declined, FAILED_RESEND_WARNING, cancelled_in_flight, decide_checked,
    has_only_assumed_request, is_too_late_to_cancel,
};
use crate::resend::{LIST_UNREAD, ResendCheck};
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_ledger::claim::cancel::CancelSource;
use nuncio_ledger::operator::bulk_action::BulkAction;
use nuncio_ledger::operator::decisions::{Action, BulkDecision, DecisionItem, LastDecision};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::transition::Move;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

/// How often an item is written if its compare-and-set is lost although the decision still applies.
const MAX_TRIES: u32 = 5;

const COUNTED_AFTER_GAP: &str = "This counts as a possible duplicate, because the message ended before a gap in the ledger, which may have lost an earlier resend.";

pub(crate) struct Applier<'a> {
    pub ledger: &'a Ledger,
    pub names: &'a ConfiguredNames,
    pub by: &'a str,
    pub reason: &'a str,
    /// `None` for a single decision.
    pub stored: Option<&'a BulkDecision>,
    /// The provider of the proof file. Empty without one.
    pub provider: &'a str,
    /// The providers that got an earlier request for a notification, before its current one.
    pub earlier_providers: HashSet<(Uuid, String)>,
}

/// A change that has passed every check.
pub struct CheckedChange {
    pub to: Phase,
    pub warnings: Vec<&'static str>,
    /// `None` for the resend of a row that a gap has left queued, which keeps its phase.
    change: Option<Move>,
}

#[derive(Clone)]
pub(crate) enum ItemOutcome {
    /// Changed to this phase.
    Done(Phase),
    /// It was no longer as it was shown: see [`describe_change`].
    Moved(String),
    Refused(Declined),
}

impl Applier<'_> {
    /// What each item would do to its row. Changes nothing.
    pub(crate) async fn check(
        &self,
        items: &[(&DecisionItem, &Row)],
    ) -> Result<Vec<Result<CheckedChange, Declined>>, LedgerError> {
        let (mut changes, mut resends) = (Vec::new(), Vec::new());
        for (item, row) in items {
            let change = self.transition(item, row);
            if change.is_ok() && item.action == Action::Resend {
                resends.push(*row);
            }
            changes.push(change);
        }
        let mut gate = ResendCheck::run(self.ledger, self.names, &resends, None).await?;
        let checked = items.iter().zip(changes).map(|((item, row), change)| {
            let change = change?;
            if let Some(why) = gate.declined.remove(&row.id) {
                return Err(why);
            }
            let mut warnings = Vec::new();
            if item.action == Action::Resend {
                let has_failed = row.phase.certainly_not_sent();
                warnings.extend(has_failed.then_some(FAILED_RESEND_WARNING));
                let is_counted = gate.may_repeat_lost_resend(row);
                warnings.extend(is_counted.then_some(COUNTED_AFTER_GAP));
                warnings.extend(gate.is_list_unread.then_some(LIST_UNREAD));
            }
            Ok(CheckedChange {
                to: change.as_ref().map_or(row.phase, Move::to),
                warnings,
                change: change.map(|it| gate.count_duplicate(row, it, self.by, self.reason)),
            })
        });
        Ok(checked.collect())
    }

    /// Applies the items to the `rows` that were read for them, and returns their outcomes in order. Safe to repeat.
    pub(crate) async fn apply(
        &self,
        items: &[DecisionItem],
        rows: Vec<Row>,
    ) -> Result<Vec<ItemOutcome>, LedgerError> {
        let mut rows = HashMap::<_, _>::from_iter(rows.into_iter().map(|row| (row.id, row)));
        let mut outcomes = HashMap::new();
        for _ in 0..MAX_TRIES {
            let mut pending = with_rows(items, &rows);
            pending
                .retain(|(item, row)| !outcomes.contains_key(&item.id) && is_unchanged(item, row));
            let lost = Box::pin(self.change_phases(&pending, &mut outcomes)).await?;
            if lost.is_empty() {
                break;
            }
            for id in &lost {
                rows.remove(id);
            }
            let current = self.ledger.rows_by_id(lost).await?;
            rows.extend(current.into_iter().map(|row| (row.id, row)));
        }
        let present = with_rows(items, &rows);
        self.find_done(&present, &mut outcomes).await?;
        let mut skipped = Vec::from_iter(items.iter().map(|item| item.id));
        skipped.retain(|id| !outcomes.contains_key(id));
        // Before the record of a cancel, which would be their last decision.
        let decisions = self.ledger.last_decisions(&skipped).await?;
        self.record_cancels(&present, &mut outcomes).await?;
        let outcomes = items.iter().map(|item| {
            outcomes.get(&item.id).cloned().unwrap_or_else(|| {
                let (row, last) = (rows.get(&item.id), decisions.get(&item.id));
                ItemOutcome::Moved(describe_change(item, row, last))
            })
        });
        Ok(outcomes.collect())
    }

    /// Checks and writes each item. Returns those that have no outcome, because their row changed before the write.
    async fn change_phases(
        &self,
        items: &[(&DecisionItem, &Row)],
        outcomes: &mut HashMap<Uuid, ItemOutcome>,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let mut allowed = Vec::new();
        for ((_, row), checked) in items.iter().zip(self.check(items).await?) {
            match checked {
                Ok(checked) => allowed.push((*row, checked)),
                Err(why) => {
                    outcomes.insert(row.id, ItemOutcome::Refused(why));
                }
            }
        }
        let (written, mut lost) = (self.write(&allowed).await?, Vec::new());
        for (row, checked) in allowed {
            if !written.contains(&row.id) {
                lost.push(row.id);
                continue;
            }
            outcomes.insert(row.id, ItemOutcome::Done(checked.to));
            if row.stream.is_some() {
                // If this fails, the next notification of the stream proceeds a little later.
                let _ = self.ledger.wake_stream(row.id).await;
            }
        }
        Ok(lost)
    }

    fn transition(&self, item: &DecisionItem, row: &Row) -> Result<Option<Move>, Declined> {
        if self.cancels(item) && is_too_late_to_cancel(row) {
            return Err(cancelled_in_flight());
        }
        // Only the plan for a gap selects queued rows for a resend.
        if item.action == Action::Resend && row.phase == Phase::Queued && self.stored.is_some() {
            return Ok(None);
        }
        let decision = Decision::new(item.action, item.proof.clone(), item.provider_id.clone());
        let mut change = decide_checked(self.names, row, &decision, self.by, self.reason)?;
        if let Some(failure) = &item.failure
            && matches!(item.action, Action::Close | Action::Cancel)
            && failure.meaning().forbids_resend()
        {
            change = change.refused_in_log(&failure.clone().into());
        }
        let proved_by = (row.id, self.provider.to_owned());
        if item.action == Action::Sent && self.earlier_providers.contains(&proved_by) {
            change = change.with(self.provider.into());
        }
        Ok(Some(change))
    }

    /// Returns the rows that were changed. Those in doubt are first taken over from the resolver.
    async fn write(&self, changes: &[(&Row, CheckedChange)]) -> Result<HashSet<Uuid>, LedgerError> {
        let (ledger, action) = (self.ledger, self.stored.map(BulkAction::from));
        let in_doubt = changes.iter().filter(|it| it.0.phase == Phase::Sending);
        let in_doubt = Vec::from_iter(in_doubt.map(|(row, _)| (row.id, row.sends)));
        let mut attempts = HashMap::new();
        if !in_doubt.is_empty() {
            attempts = ledger.take_over_for_operator(&in_doubt).await?;
        }
        let (mut moves, mut undelivered, mut scheduled) = (Vec::new(), Vec::new(), Vec::new());
        for (row, checked) in changes {
            match checked.change.clone() {
                None => scheduled.push(row.id),
                Some(change) if row.phase == Phase::Sent => undelivered.push(change),
                Some(change) if row.phase == Phase::Sending => {
                    // If the resolver had the row in between, it may have replayed what is to be resent.
                    let is_safe =
                        |it: &&u32| checked.to != Phase::Queued || **it == row.attempt + 1;
                    let attempt = attempts.get(&row.id).filter(is_safe);
                    moves.extend(attempt.map(|it| change.at_attempt(*it)));
                }
                Some(change) => moves.push(change),
            }
        }
        let (action, mut written) = (action.as_ref(), HashSet::new());
        if !moves.is_empty() {
            written.extend(ledger.apply_as(&moves, action).await?);
        }
        if !undelivered.is_empty() {
            written.extend(ledger.requeue_undelivered(&undelivered, action).await?);
        }
        if let Some(decision) = self.stored {
            let detail = format!(
                "no provider's log has it from the gap, so it is sent when it is due: a possible duplicate. Reason: {}",
                self.reason
            );
            let resent = ledger.resend_when_due(&scheduled, &detail, decision.at, action);
            written.extend(resent.await?);
        }
        Ok(written)
    }

    /// Finds the items of a bulk decision that are done without a write of their phase: the failures that it cancels, and
    /// what it has changed in another process, which died or is still running.
    async fn find_done(
        &self,
        items: &[(&DecisionItem, &Row)],
        outcomes: &mut HashMap<Uuid, ItemOutcome>,
    ) -> Result<(), LedgerError> {
        let Some(decision) = self.stored else {
            return Ok(());
        };
        let (mut failures, mut phases) = (Vec::new(), HashMap::new());
        for (item, row) in items {
            let is_as_shown = row.phase.as_str() == item.phase;
            if self.cancels(item) && is_as_shown && is_failure(row) {
                failures.push(row.id);
            }
            // One that was sent since the plan was not stopped, although its resend is.
            let has_left =
                item.action == Action::Cancel && row.phase == Phase::Sent && !is_as_shown;
            if !has_left && !outcomes.contains_key(&row.id) {
                phases.insert(row.id, row.phase);
            }
        }
        let (action, ids) = (
            BulkAction::from(decision),
            Vec::from_iter(phases.keys().copied()),
        );
        let source = CancelSource::BulkEnded(&action);
        self.ledger
            .record_cancel(&failures, source, self.reason)
            .await?;
        if !ids.is_empty() {
            for id in self.ledger.changed_by(decision, &ids).await? {
                outcomes.insert(id, ItemOutcome::Done(phases[&id]));
            }
        }
        Ok(())
    }

    /// This comes last, so that no worker ends a row in the operator's place.
    async fn record_cancels(
        &self,
        items: &[(&DecisionItem, &Row)],
        outcomes: &mut HashMap<Uuid, ItemOutcome>,
    ) -> Result<(), LedgerError> {
        let mut ids = Vec::new();
        for (item, row) in items {
            // A proof file's cancel also forbids the resend of a row that was sent since.
            if self.cancels(item) || item.action == Action::Cancel && row.phase == Phase::Sent {
                ids.push(row.id);
            }
        }
        let action = self.stored.map(BulkAction::from);
        let source = action
            .as_ref()
            .map_or(CancelSource::Single(self.by), CancelSource::Bulk);
        let resendable = self.ledger.record_cancel(&ids, source, self.reason).await?;
        for (item, _) in items {
            if item.phase == Phase::Sent.as_str() && resendable.contains(&item.id) {
                outcomes.insert(item.id, ItemOutcome::Done(Phase::Sent));
            }
        }
        Ok(())
    }

    /// Whether the operator asked to cancel the item. A proof file's cancel applies only to a row that still waits.
    fn cancels(&self, item: &DecisionItem) -> bool {
        item.action == Action::Cancel && self.provider.is_empty()
    }
}

fn with_rows<'a>(
    items: &'a [DecisionItem],
    rows: &'a HashMap<Uuid, Row>,
) -> Vec<(&'a DecisionItem, &'a Row)> {
    let pairs = items
        .iter()
        .filter_map(|item| Some((item, rows.get(&item.id)?)));
    pairs.collect()
}

/// Whether a row is still as the operator saw it. A check by the resolver changes only the attempt, and does not count.
fn is_unchanged(shown: &DecisionItem, row: &Row) -> bool {
    if shown.action == Action::Cancel {
        // A retry since then is no reason to let it be sent.
        return !row.phase.is_final();
    }
    if shown.action == Action::Resend && has_only_assumed_request(row) && !row.phase.is_final() {
        // It may have come due or been parked since. Only a request or another gap outdates what the logs have shown.
        return row.last_request_at == shown.last_request_at;
    }
    let is_same = if row.phase == Phase::Sending {
        // A replay is no new send, but may have sent what the log lacked.
        let is_outdated =
            shown.action == Action::Resend && row.last_request_at > shown.last_request_at;
        row.in_doubt_since().is_some() && row.sends == shown.sends && !is_outdated
    } else {
        row.attempt == shown.attempt
    };
    is_same && row.phase.as_str() == shown.phase
}

/// What has become of a notification since it was shown, and who decided that: "ann closed it, and it is now unconfirmed".
pub(crate) fn describe_change(
    shown: &DecisionItem,
    row: Option<&Row>,
    last: Option<&LastDecision>,
) -> String {
    let Some(row) = row else {
        return "it was pruned".to_owned();
    };
    let phase = row.phase;
    if let Some(last) = last.filter(|it| it.attempt >= shown.attempt) {
        let decided = match last.action {
            Action::Sent => "marked it as sent",
            Action::Resend => "resent it",
            Action::Close => "closed it",
            Action::Cancel => "cancelled it",
            Action::LiftBounces => "lifted its bounce",
        };
        let by = last.by.as_deref().map_or("a rule".to_owned(), format::name);
        return format!("{by} {decided}, and it is now {phase}");
    }
    if phase == Phase::Sent {
        "it was sent".to_owned()
    } else if row.sends > shown.sends || row.last_request_at > shown.last_request_at {
        format!("another request was made for it, and it is now {phase}")
    } else {
        format!("it is now {phase}")
    }
}
