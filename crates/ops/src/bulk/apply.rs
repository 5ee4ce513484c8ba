//! Stores a plan, and applies a stored plan.

use std::collections::{HashMap, HashSet};

use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::evidence::earlier_providers;
use super::{BulkPlan, failures, resends};
use crate::applier::{Applier, ItemOutcome};
use crate::cancel::UNFINISHED;
use crate::restored::require_recorded;
use crate::{OpsError, quarantine};
use nuncio_config::ConfiguredNames;
use nuncio_domain::request::Requests;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::bulk_action::BulkAction;
use nuncio_ledger::operator::decisions::{
    Action, BulkDecision, DecisionItem, ItemResult, NewDecision,
};

/// Notifications per statement.
pub(crate) const PAGE_SIZE: u32 = 500;

/// Stores a plan exactly as it was shown, and returns its id. No notification changes.
#[nuncio_runtime::boxed]
pub async fn store(ledger: &Ledger, plan: &BulkPlan) -> Result<i64, OpsError> {
    let items = (1..)
        .zip(plan.items())
        .map(|(position, change)| DecisionItem {
            position,
            absent_at: plan.absent_at.get(&change.row.id).copied(),
            proof: change.proof.clone(),
            provider_id: change.provider_id.clone(),
            failure: plan
                .file
                .as_ref()
                .and_then(|file| file.failures.get(&change.row.id).cloned()),
            ..DecisionItem::new(&change.row, change.action)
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
    let (by, stop) = (&*stored.by, CancellationToken::new());
    if !stored.quarantine_ids.is_empty() {
        quarantine::drop(
            ledger,
            &stored.quarantine_ids,
            (by, &stored.tag()),
            |_, _| {},
            &stop,
        )
        .await?;
    }
    apply_pending(ledger, names, &stored, &provider, progress).await?;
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
        apply_pending(ledger, names, &extended, "", progress).await?;
    }
    Ok(ledger.decisions(Some(id), 1).await?.pop())
}

/// An item's position, its result, and why it was skipped.
type RecordedResult = (u32, ItemResult, Option<String>);

/// Applies the unprocessed items page by page, and records their results. `provider` is that of the proof file, or empty.
async fn apply_pending(
    ledger: &Ledger,
    names: &ConfiguredNames,
    decision: &BulkDecision,
    provider: &str,
    progress: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<(), OpsError> {
    let mut done = u64::from(decision.total - decision.left());
    loop {
        let page = ledger.pending_items(decision.id, PAGE_SIZE).await?;
        if page.is_empty() {
            return Ok(());
        }
        let results = if page.iter().all(|item| item.action == Action::LiftBounces) {
            lift_bounces(ledger, decision, &page).await?
        } else {
            Box::pin(apply_page(ledger, names, decision, provider, &page)).await?
        };
        let applied = results.iter().filter(|it| it.1 == ItemResult::Done);
        let applied: HashSet<u32> = applied.map(|it| it.0).collect();
        record_absences(ledger, provider, &page, &applied).await?;
        failures::record_deliveries(ledger, provider, &page, &applied).await?;
        ledger.record_item_results(decision.id, &results).await?;
        done += page.len() as u64;
        progress(done, u64::from(decision.total));
    }
}

async fn apply_page(
    ledger: &Ledger,
    names: &ConfiguredNames,
    decision: &BulkDecision,
    provider: &str,
    page: &[DecisionItem],
) -> Result<Vec<RecordedResult>, OpsError> {
    let ids = Vec::from_iter(page.iter().map(|item| item.id));
    let (rows, reason) = (ledger.rows_by_id(ids).await?, decision.tag());
    let applier = Applier {
        ledger,
        names,
        by: &decision.by,
        reason: &reason,
        stored: Some(decision),
        provider,
        earlier_providers: earlier_providers(ledger, &rows).await?,
    };
    let outcomes = applier.apply(page, rows).await?;
    let results = page.iter().zip(outcomes).map(|(item, outcome)| {
        let (result, why) = match outcome {
            ItemOutcome::Done(_) => (ItemResult::Done, None),
            ItemOutcome::Moved(change) => (ItemResult::Moved, Some(change)),
            // Both interfaces show the stored text, so it names no remedy. The next preview does.
            ItemOutcome::Refused(why) => (ItemResult::Refused, Some(why.cause.clone())),
        };
        (item.position, result, why)
    });
    Ok(results.collect())
}

/// The listing could not mark a request that the resolver was still working on. The decision has ended that work.
async fn record_absences(
    ledger: &Ledger,
    provider: &str,
    page: &[DecisionItem],
    applied: &HashSet<u32>,
) -> Result<(), OpsError> {
    let absent: HashMap<_, _> = page
        .iter()
        .filter(|item| item.action != Action::Sent && applied.contains(&item.position))
        .filter_map(|item| Some((item.id, item.last_request_at.zip(item.absent_at)?)))
        .collect();
    if absent.is_empty() {
        return Ok(());
    }
    let ids = Vec::from_iter(absent.keys().copied());
    let mut record = |requests: &mut Requests| {
        let (ended_by, at) = absent[&requests.row.id];
        requests.record_absence(provider, ended_by, at);
    };
    Ok(ledger.edit_requests(&ids, &mut record).await?)
}

async fn lift_bounces(
    ledger: &Ledger,
    decision: &BulkDecision,
    page: &[DecisionItem],
) -> Result<Vec<RecordedResult>, OpsError> {
    let ids: Vec<Uuid> = page.iter().map(|item| item.id).collect();
    let action = BulkAction::from(decision);
    ledger.lift_bounces(&ids, &decision.tag(), &action).await?;
    // Includes those that an interrupted run has lifted.
    let lifted = ledger.changed_by(decision, &ids).await?;
    let results = page.iter().map(|item| {
        if lifted.contains(&item.id) {
            return (item.position, ItemResult::Done, None);
        }
        let why = "its bounce was no longer on the suppression list";
        (item.position, ItemResult::Moved, Some(why.to_owned()))
    });
    Ok(results.collect())
}
