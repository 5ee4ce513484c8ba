//! Stores a plan, and applies a stored plan.

use std::collections::{HashMap, HashSet};

use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::evidence::earlier_providers;
use super::{BulkPlan, failures, resends};
use crate::cancel::UNFINISHED;
use crate::decision::{
    Decision, Declined, Remedy, cancelled_in_flight, decide_checked, is_too_late_to_cancel,
};
use crate::resend::ResendCheck;
use crate::resolve::advance_stream;
use crate::restored::require_recorded;
use crate::{OpsError, quarantine};
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::Requests;
use nuncio_ledger::Ledger;
use nuncio_ledger::claim::cancel::CancelSource;
use nuncio_ledger::operator::bulk_action::BulkAction;
use nuncio_ledger::operator::decisions::{
    Action, BulkDecision, DecisionItem, ItemResult, NewDecision,
};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::transition::Move;

/// Notifications per statement.
pub(crate) const PAGE_SIZE: u32 = 500;

/// Stores a plan exactly as it was shown, and returns its id. No notification changes.
#[nuncio_runtime::boxed]
pub async fn store(ledger: &Ledger, plan: &BulkPlan) -> Result<i64, OpsError> {
    let items = (1..)
        .zip(plan.items())
        .map(|(position, change)| DecisionItem {
            position,
            id: change.row.id,
            phase: change.row.phase.to_string(),
            attempt: change.row.attempt,
            sends: change.row.sends,
            last_request_at: change.row.last_request_at,
            absent_at: plan.absent_at.get(&change.row.id).copied(),
            action: change.action,
            proof: change.proof.clone(),
            provider_id: change.provider_id.clone(),
            failure: plan
                .file
                .as_ref()
                .and_then(|file| file.failures.get(&change.row.id).cloned()),
        });
    let items: Vec<DecisionItem> = items.collect();
    let decision = NewDecision {
        by: &plan.by,
        reason: &plan.reason,
        about: &plan.about,
        provider: plan.file.as_ref().map(|file| &*file.provider),
        items: &items,
        quarantine_ids: &plan.quarantined.ids,
        resend_search: plan
            .resend_search
            .as_ref()
            .map(|it| serde_json::json!(it).to_string()),
        cancel_filter: plan.cancel_filter.clone(),
        not_stopped: plan.is_cancel.then_some(UNFINISHED),
    };
    let id = ledger.store_decision(&decision).await?;
    if let Some(file) = &plan.file {
        ledger.store_opt_outs(id, &file.opt_outs).await?;
    }
    Ok(id)
}

/// Confirms a stored decision and changes each of its notifications that is still as it was shown. Completed items are
/// not repeated, so this also resumes after an error. `progress` receives the processed and total counts. Returns the
/// final state, or `None` for an unknown id.
#[nuncio_runtime::boxed]
pub async fn apply(
    ledger: &Ledger,
    names: &ConfiguredNames,
    id: i64,
    progress: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<Option<BulkDecision>, OpsError> {
    apply_items(ledger, names, id, progress).await?;
    apply_search(ledger, names, id, progress).await
}

/// The first part of [`apply`]: the changes that were shown. Returns the state before them.
#[nuncio_runtime::boxed]
pub(crate) async fn apply_items(
    ledger: &Ledger,
    names: &ConfiguredNames,
    id: i64,
    progress: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<Option<BulkDecision>, OpsError> {
    require_recorded(ledger).await?;
    // Opt-outs come first, so that they also stop the resends of other messages to the same people. Confirming ends a
    // decision that has no items, so they cannot wait until after that.
    let provider = ledger.decision_provider(id).await?.unwrap_or_default();
    failures::record_opt_outs(ledger, &provider, id).await?;
    ledger.confirm_decision(id).await?;
    let Some(stored) = ledger.decisions(Some(id), 1).await?.pop() else {
        return Ok(None);
    };
    let applier = Applier {
        ledger,
        names,
        decision: &stored,
        reason: stored.tag(),
        provider,
    };
    let (by, stop) = (&*stored.by, CancellationToken::new());
    if !stored.quarantine_ids.is_empty() {
        quarantine::drop(
            ledger,
            &stored.quarantine_ids,
            (by, &applier.reason),
            |_, _| {},
            &stop,
        )
        .await?;
    }
    applier.apply_pending(&stored, progress).await?;
    Ok(Some(stored))
}

/// The second part of [`apply`]: the stored search of a cancel, if there is one.
#[nuncio_runtime::boxed]
pub(crate) async fn apply_search(
    ledger: &Ledger,
    names: &ConfiguredNames,
    id: i64,
    progress: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<Option<BulkDecision>, OpsError> {
    let Some(stored) = ledger.decisions(Some(id), 1).await?.pop() else {
        return Ok(None);
    };
    let Some(search) = &stored.resend_search else {
        return Ok(Some(stored));
    };
    Box::pin(resends::extend_decision(ledger, &stored, search)).await?;
    if let Some(extended) = ledger.decisions(Some(id), 1).await?.pop() {
        let applier = Applier {
            ledger,
            names,
            decision: &extended,
            reason: extended.tag(),
            provider: String::new(),
        };
        applier.apply_pending(&extended, progress).await?;
    }
    Ok(ledger.decisions(Some(id), 1).await?.pop())
}

struct Applier<'a> {
    ledger: &'a Ledger,
    names: &'a ConfiguredNames,
    decision: &'a BulkDecision,
    reason: String,
    /// The provider of its proof file. Empty without one.
    provider: String,
}

/// An item's position, its result, and the reason for a refusal.
type ItemOutcome = (u32, ItemResult, Option<String>);

impl Applier<'_> {
    async fn apply_pending(
        &self,
        decision: &BulkDecision,
        progress: &mut (dyn FnMut(u64, u64) + Send),
    ) -> Result<(), OpsError> {
        let mut done = u64::from(decision.total - decision.left());
        loop {
            let page = self.ledger.pending_items(decision.id, PAGE_SIZE).await?;
            if page.is_empty() {
                return Ok(());
            }
            let results = self.apply_page(&page).await?;
            let applied = results.iter().filter(|it| it.1 == ItemResult::Done);
            let applied: HashSet<u32> = applied.map(|it| it.0).collect();
            failures::record_deliveries(self.ledger, &self.provider, &page, &applied).await?;
            self.ledger
                .record_item_results(decision.id, &results)
                .await?;
            done += page.len() as u64;
            progress(done, u64::from(decision.total));
        }
    }

    async fn apply_page(&self, page: &[DecisionItem]) -> Result<Vec<ItemOutcome>, OpsError> {
        if page.iter().all(|item| item.action == Action::LiftBounces) {
            return self.lift_bounces(page).await;
        }
        let rows = self
            .ledger
            .rows_by_id(page.iter().map(|item| item.id).collect());
        let mut rows: HashMap<Uuid, Row> =
            rows.await?.into_iter().map(|row| (row.id, row)).collect();
        let earlier = earlier_providers(self.ledger, rows.values()).await?;
        let (mut results, mut changed_since, mut present) = (Vec::new(), Vec::new(), Vec::new());
        self.cancel_failures(page, &rows).await?;
        // This includes the rows that have ended since the plan.
        let ended = self.ids_to_cancel(
            page.iter()
                .filter_map(|item| Some((item, rows.get(&item.id)?)))
                .filter(|(_, row)| row.phase.is_final()),
        );
        let stopped = self.record_cancel(&ended).await?;
        for item in page {
            match rows.remove(&item.id) {
                // One that was sent since the plan was not stopped, although its resend is.
                Some(row) if stopped.contains(&item.id) => {
                    let is_as_shown = row.phase.as_str() == item.phase;
                    let result = if is_as_shown {
                        ItemResult::Done
                    } else {
                        ItemResult::Moved
                    };
                    results.push((item.position, result, None));
                }
                Some(row) if is_unchanged(item, &row) => present.push((item, row)),
                Some(_) | None => changed_since.push(item),
            }
        }
        if !changed_since.is_empty() {
            // Changed by someone else, or by this decision in a process that died before recording it.
            let ids: Vec<Uuid> = changed_since.iter().map(|item| item.id).collect();
            let own = self.ledger.changed_by(self.decision, &ids).await?;
            let result = |id| {
                if own.contains(id) {
                    ItemResult::Done
                } else {
                    ItemResult::Moved
                }
            };
            results.extend(
                changed_since
                    .iter()
                    .map(|item| (item.position, result(&item.id), None)),
            );
        }
        let lost = self.step_in(&mut present).await?;
        let resends = present.iter().filter(|it| it.0.action == Action::Resend);
        let resends: Vec<&Row> = resends.map(|it| &it.1).collect();
        // The plan may be a day old.
        let mut check = ResendCheck::run(self.ledger, self.names, &resends, None).await?;
        let (mut moves, mut again, mut tried) = (Vec::new(), Vec::new(), Vec::new());
        let mut scheduled = Vec::new();
        for (item, row) in &present {
            if lost.contains(&row.id) {
                results.push((item.position, ItemResult::Moved, None));
                continue;
            }
            let blocked = check.declined.remove(&row.id);
            if item.action == Action::Resend && row.phase == Phase::Queued && blocked.is_none() {
                scheduled.push(row.id);
                tried.push((item, row));
                continue;
            }
            let change = self
                .change(item, row)
                .and_then(|change| blocked.map_or(Ok(change), Err))
                .map(|change| check.count_duplicate(row, change, &self.decision.by, &self.reason));
            match change {
                Err(why) => {
                    results.push((
                        item.position,
                        ItemResult::Refused,
                        Some(why.render(Remedy::flag)),
                    ));
                    continue;
                }
                Ok(change) if row.phase == Phase::Sent => again.push(change),
                Ok(change)
                    if item.action == Action::Sent
                        && earlier.contains(&(row.id, self.provider.clone())) =>
                {
                    moves.push(change.with(self.provider.as_str().into()))
                }
                Ok(change) => moves.push(change),
            }
            tried.push((item, row));
        }
        let mut changed = self.write(&moves, &again).await?;
        changed.extend(self.resend_when_due(&scheduled).await?);
        let mut others: Vec<Uuid> = tried.iter().map(|(item, _)| item.id).collect();
        others.retain(|id| !changed.contains(id));
        if !others.is_empty() {
            // Two processes may apply the same decision, if an operator resumed it while it was still running.
            changed.extend(self.ledger.changed_by(self.decision, &others).await?);
        }
        self.record_absences(page, &changed).await?;
        let open = self.ids_to_cancel(present.iter().map(|(item, row)| (*item, row)));
        self.record_cancel(&open).await?;
        for (item, row) in tried {
            let is_applied = changed.contains(&item.id);
            let result = if is_applied {
                ItemResult::Done
            } else {
                ItemResult::Moved
            };
            results.push((item.position, result, None));
            if is_applied {
                advance_stream(self.ledger, row).await;
            }
        }
        Ok(results)
    }

    /// Decides the resend of rows that a gap has left queued.
    async fn resend_when_due(&self, ids: &[Uuid]) -> Result<HashSet<Uuid>, OpsError> {
        let action = BulkAction::from(self.decision);
        let detail = format!(
            "no provider's log has it from the gap, so it is sent when it is due: a possible duplicate. Reason: {}",
            self.reason
        );
        Ok(self
            .ledger
            .resend_when_due(ids, &detail, self.decision.at, Some(&action))
            .await?)
    }

    /// The listing could not mark a request that the resolver was still working on. The decision has ended that work.
    async fn record_absences(
        &self,
        page: &[DecisionItem],
        changed: &HashSet<Uuid>,
    ) -> Result<(), OpsError> {
        let absent: HashMap<_, _> = page
            .iter()
            .filter(|item| item.action != Action::Sent && changed.contains(&item.id))
            .filter_map(|item| Some((item.id, item.last_request_at.zip(item.absent_at)?)))
            .collect();
        if absent.is_empty() {
            return Ok(());
        }
        let ids = Vec::from_iter(absent.keys().copied());
        let mut record = |requests: &mut Requests| {
            let (ended_by, at) = absent[&requests.row.id];
            requests.record_absence(&self.provider, ended_by, at);
        };
        Ok(self.ledger.edit_requests(&ids, &mut record).await?)
    }

    /// Whether the operator asked to cancel the item. A proof file's cancel applies only to a row that still waits.
    fn cancels(&self, item: &DecisionItem) -> bool {
        item.action == Action::Cancel && self.provider.is_empty()
    }

    /// The items that get the record of a cancel. A proof file's cancel also forbids the resend of a row that was sent since.
    fn ids_to_cancel<'i>(
        &self,
        items: impl Iterator<Item = (&'i DecisionItem, &'i Row)>,
    ) -> Vec<Uuid> {
        items
            .filter(|(item, row)| {
                self.cancels(item) || item.action == Action::Cancel && row.phase == Phase::Sent
            })
            .map(|(item, _)| item.id)
            .collect()
    }

    /// Cancels the items that had already failed when they were shown. Their audit lines make them count as done.
    async fn cancel_failures(
        &self,
        page: &[DecisionItem],
        rows: &HashMap<Uuid, Row>,
    ) -> Result<(), OpsError> {
        let failures = page.iter().filter(|item| {
            let row = rows.get(&item.id).filter(|_| self.cancels(item));
            row.is_some_and(|row| row.phase.as_str() == item.phase && resends::is_failure(row))
        });
        let ids: Vec<Uuid> = failures.map(|item| item.id).collect();
        let action = BulkAction::from(self.decision);
        self.ledger
            .record_cancel(&ids, CancelSource::BulkEnded(&action), &self.reason)
            .await?;
        Ok(())
    }

    /// Returns the sent notifications that could have had a delivery resend.
    async fn record_cancel(&self, ids: &[Uuid]) -> Result<Vec<Uuid>, OpsError> {
        let action = BulkAction::from(self.decision);
        Ok(self
            .ledger
            .record_cancel(ids, CancelSource::Bulk(&action), &self.reason)
            .await?)
    }

    async fn lift_bounces(&self, page: &[DecisionItem]) -> Result<Vec<ItemOutcome>, OpsError> {
        let ids: Vec<Uuid> = page.iter().map(|item| item.id).collect();
        let action = BulkAction::from(self.decision);
        (self.ledger.lift_bounces(&ids, &self.reason, &action)).await?;
        // Includes those that an interrupted run has lifted.
        let lifted = self.ledger.changed_by(self.decision, &ids).await?;
        let results = page.iter().map(|item| match lifted.contains(&item.id) {
            true => (item.position, ItemResult::Done, None),
            false => (item.position, ItemResult::Moved, None),
        });
        Ok(results.collect())
    }

    /// Takes rows over from the resolver. Returns those for which it has made a request in the meantime.
    async fn step_in(
        &self,
        present: &mut [(&DecisionItem, Row)],
    ) -> Result<HashSet<Uuid>, OpsError> {
        let sending = present
            .iter()
            .filter(|(item, row)| row.phase == Phase::Sending && self.change(item, row).is_ok());
        let sending: Vec<(Uuid, u32)> = sending.map(|(_, row)| (row.id, row.sends)).collect();
        if sending.is_empty() {
            return Ok(HashSet::new());
        }
        let mut attempts = self.ledger.take_over_for_operator(&sending).await?;
        for (item, row) in present {
            // The resolver had it in between, and may have replayed it. It gets the row back when this lease ends.
            if item.action == Action::Resend
                && attempts
                    .get(&row.id)
                    .is_some_and(|it| *it > row.attempt + 1)
            {
                attempts.remove(&row.id);
            }
            if let Some(attempt) = attempts.get(&row.id) {
                row.attempt = *attempt;
            }
        }
        let lost = sending
            .into_iter()
            .filter(|(id, _)| !attempts.contains_key(id));
        Ok(lost.map(|(id, _)| id).collect())
    }

    fn change(&self, item: &DecisionItem, row: &Row) -> Result<Move, Declined> {
        if self.cancels(item) && is_too_late_to_cancel(row) {
            return Err(cancelled_in_flight());
        }
        let decision = Decision::new(item.action, item.proof.clone(), item.provider_id.clone());
        let change = decide_checked(self.names, row, &decision, &self.decision.by, &self.reason)?;
        Ok(match &item.failure {
            Some(failure)
                if matches!(item.action, Action::Close | Action::Cancel)
                    && failure.meaning().forbids_resend() =>
            {
                change.refused_in_log(&failure.clone().into())
            }
            Some(_) | None => change,
        })
    }

    async fn write(&self, moves: &[Move], again: &[Move]) -> Result<HashSet<Uuid>, OpsError> {
        let action = BulkAction::from(self.decision);
        let mut changed = match moves.is_empty() {
            true => HashSet::new(),
            false => self.ledger.apply_as(moves, Some(&action)).await?,
        };
        if !again.is_empty() {
            changed.extend(
                self.ledger
                    .requeue_undelivered(again, Some(&action))
                    .await?,
            );
        }
        Ok(changed)
    }
}

/// Whether a row is still as the operator saw it. A check by the resolver changes only the attempt, and does not count.
fn is_unchanged(shown: &DecisionItem, row: &Row) -> bool {
    if shown.action == Action::Cancel {
        // A retry since then is no reason to let it be sent.
        return !row.phase.is_final();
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
