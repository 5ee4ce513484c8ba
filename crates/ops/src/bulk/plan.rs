//! Plans a bulk decision. Read-only.

use std::collections::{BTreeMap, HashSet};

use chrono::DateTime;
use uuid::Uuid;

use super::apply::PAGE_SIZE;
use super::proof_file::plan_by_file;
use super::selection::{
    add_withheld_failures, all_rows, includes_resendable, is_being_sent, phases, rows,
};
use super::{BulkAction, BulkPlan, BulkRequest, PlannedChange, RestAction, covers_ended};
use crate::cancel::QuarantinedMatches;
use crate::decision::{Decision, Declined, Remedy, decide_checked, is_too_late_to_cancel};
use crate::resend::ResendCheck;
use crate::restored::require_recorded;
use crate::{OpsError, filter};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::health::incident::effect::Effect;
use nuncio_domain::phase::Phase;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::filter::Subset;
use nuncio_ledger::query::row::Row;
use nuncio_output::agree;
use nuncio_output::format::number;
use nuncio_provider::guarantees::describe_evidence;

/// Fails if more than [`super::MAX_NOTIFICATIONS`] notifications match, or the file cannot be parsed.
#[nuncio_runtime::boxed]
pub async fn plan(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &BulkRequest,
) -> Result<BulkPlan, OpsError> {
    require_recorded(ledger).await?;
    let mut plan = BulkPlan {
        changes: Vec::new(),
        in_flight: Vec::new(),
        future_resends: Vec::new(),
        ended: Vec::new(),
        found_ended: 0,
        resend_search: None,
        in_broker: request.in_broker,
        is_cancel: matches!(request.action, BulkAction::All(Decision::Cancel)),
        cancel_filter: None,
        quarantined: QuarantinedMatches::default(),
        unknown_keys: Vec::new(),
        refused: BTreeMap::new(),
        is_list_unread: false,
        has_paused_resends: false,
        warning: None,
        file: None,
        gap: None,
        absent_at: BTreeMap::new(),
        evidence: BTreeMap::new(),
        about: describe(request),
        by: request.by.clone(),
        reason: request.reason.clone(),
        now: DateTime::UNIX_EPOCH,
    };
    // Its parked messages are resent only if the operator asks for them.
    let incident = request
        .filter
        .incident
        .filter(|(_, effect)| *effect != Some(Effect::Parked));
    match (&request.action, incident) {
        (BulkAction::All(Decision::Resend), Some(incident)) => {
            Box::pin(plan.add_incident(ledger, names, request, incident)).await?;
        }
        _ if request.other_providers => {
            let why = "other providers can be included only when you resend an incident's failures";
            return Err(OpsError::Usage(why.into()));
        }
        (BulkAction::All(Decision::LiftBounces), _) => plan.add_bounces(ledger, request).await?,
        (BulkAction::All(decision), _) => {
            let filter = &request.filter;
            let cancels_resends = *decision == Decision::Cancel && includes_resendable(filter);
            let cancels_ended = *decision == Decision::Cancel && filter.ids.is_some();
            let searches_ended = plan.is_cancel && !cancels_ended && covers_ended(filter);
            let cancels_offered = plan.is_cancel && !cancels_ended && !searches_ended;
            let is_only_ended = cancels_resends && filter.phases == [Phase::Sent]
                || (cancels_ended
                    || searches_ended
                    || cancels_offered && filter.subset == Some(Subset::Offered))
                    && filter.phases.iter().any(|phase| phase.can_reopen())
                    && filter.phases.iter().all(|phase| phase.is_final());
            let mut selected = Vec::new();
            if !is_only_ended {
                selected = all_rows(ledger, filter, phases(decision.action(), request)).await?;
            }
            if *decision == Decision::Resend {
                add_withheld_failures(ledger, filter, &mut selected).await?;
            }
            // Growing by doubling would need twice the memory.
            plan.changes.reserve_exact(selected.len());
            for row in selected {
                if *decision == Decision::Cancel && is_too_late_to_cancel(&row) {
                    plan.in_flight.push(PlannedChange {
                        row: row.clone(),
                        action: Action::Cancel,
                        proof: None,
                        provider_id: None,
                    });
                }
                if !is_being_sent(&row) {
                    plan.add(names, request, row, decision.clone());
                }
            }
            if cancels_resends {
                plan.add_resends(ledger, filter).await?;
            }
            if cancels_ended {
                plan.add_ended(ledger, filter).await?;
            }
            if searches_ended {
                Box::pin(plan.add_ended_search(ledger, filter)).await?;
            }
            if cancels_offered {
                plan.add_offered(ledger, filter).await?;
            }
        }
        (BulkAction::AfterGap(gap), _) => plan.add_gap(names, request, gap)?,
        (BulkAction::ByFile(file), _) => {
            let rows = rows(ledger, &request.filter, &[Phase::Sending, Phase::Parked]).await?;
            plan_by_file(ledger, names, request, file, rows, &mut plan).await?;
        }
    }
    plan.check_resends(ledger, names, request).await?;
    if plan.count(Action::Resend) > 0 {
        if incident.is_some() || request.filter.subset == Some(Subset::Offered) {
            plan.warn_of_unchecked_repeats(ledger).await?;
        }
        let pauses = ledger.availability_snapshot().await?.pauses;
        plan.has_paused_resends = plan.changes.iter().any(|change| {
            change.action == Action::Resend
                && pauses
                    .iter()
                    .any(|it| it.part == PauseTarget::Channel && it.name == change.row.channel)
        });
    }
    for change in &plan.changes {
        let provider = &change.row.provider;
        if change.row.in_doubt_since().is_some() && !plan.evidence.contains_key(provider) {
            let text = names
                .capability_of(provider)
                .as_ref()
                .map(describe_evidence);
            let text =
                text.unwrap_or_else(|| "not configured here, so it cannot be queried".to_owned());
            plan.evidence.insert(provider.clone(), text);
        }
    }
    Ok(plan)
}

impl BulkPlan {
    /// Adds a notification to the changes, or counts it as refused.
    pub(super) fn add(
        &mut self,
        names: &ConfiguredNames,
        request: &BulkRequest,
        row: Row,
        decision: Decision,
    ) {
        // Skipping earlier resends makes an interrupted command safe to repeat. An undelivered notification gets a new
        // send key when it is resent, and so does one that failed over to another provider.
        let has_new_key = row.phase == Phase::Sent && row.generation > 1;
        let was_resent = has_new_key || row.duplicates_maybe_sent() > 0;
        self.add_unless_resent(names, request, row, decision, was_resent);
    }

    pub(super) fn add_unless_resent(
        &mut self,
        names: &ConfiguredNames,
        request: &BulkRequest,
        row: Row,
        decision: Decision,
        was_resent: bool,
    ) {
        self.now = row.now;
        let action = decision.action();
        let checked = match action == Action::Resend && was_resent && !request.again {
            true => Err(Declined::new(
                "They may have been sent more than once already.",
                &[Remedy::Again],
            )),
            false => decide_checked(names, &row, &decision, &request.by, &request.reason),
        };
        let (proof, provider_id) = match decision {
            Decision::Sent { proof, provider_id } => (Some(proof), provider_id),
            Decision::Resend | Decision::Close | Decision::Cancel | Decision::LiftBounces => {
                (None, None)
            }
        };
        match checked {
            Ok(_) => self.changes.push(PlannedChange {
                row,
                action,
                proof,
                provider_id,
            }),
            Err(why) => *self.refused.entry(why).or_default() += 1,
        }
    }

    fn resends(&self) -> Vec<&Row> {
        let resends = self.changes.iter().filter(|it| it.action == Action::Resend);
        resends.map(|it| &it.row).collect()
    }

    fn warn(&mut self, warning: &str) {
        let earlier = self.warning.take().map(|it| it + " ").unwrap_or_default();
        self.warning = Some(earlier + warning);
    }

    /// Counts as refused the resends that the gate would stop, and those whose suppression has another cause. Says how
    /// many of the others count as possible duplicates because of a gap.
    async fn check_resends(
        &mut self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        request: &BulkRequest,
    ) -> Result<(), OpsError> {
        // Without a cause nothing suppressed is selected, and the plan lists the causes.
        let cause = request.suppressed_by.as_deref().unwrap_or_default();
        let mut check = ResendCheck::run(ledger, names, &self.resends(), Some(cause)).await?;
        // Otherwise the gap would hold them until someone closed them.
        for change in &mut self.changes {
            if self.gap.is_some() && check.unwanted.contains(&change.row.id) {
                check.declined.remove(&change.row.id);
                change.action = Action::Cancel;
            }
        }
        (self.changes).retain(|it| !check.declined.contains_key(&it.row.id));
        let mut counted = self.resends();
        counted.retain(|row| check.may_repeat_lost_resend(row));
        let count = counted.len();
        if count > 0 {
            self.warn(&format!(
                "{} of these ended before a gap in the ledger, which may have lost an earlier resend, so {} as a possible duplicate.",
                number(count),
                agree(count, "it counts", "each counts")
            ));
        }
        for why in check.declined.into_values() {
            *self.refused.entry(why).or_default() += 1;
        }
        self.is_list_unread = check.is_list_unread;
        Ok(())
    }

    /// An offer omits the failures whose text has since been sent, so it must say for which of them that is unknown.
    async fn warn_of_unchecked_repeats(&mut self, ledger: &Ledger) -> Result<(), OpsError> {
        let ids = Vec::from_iter(self.changes.iter().map(|it| it.row.id));
        let count = ledger.find_repeats(&ids).await?.unchecked.len();
        if count > 0 {
            self.warn(&format!(
                "Warning: for {} of these, nuncio cannot tell whether the recipient has since been sent the same text, \
                 because `keep_content` has erased a later message, or there are too many to search. If your application has already sent the text again, the resend is a duplicate.",
                number(count)
            ));
        }
        Ok(())
    }

    /// Adds one notification for each bounce that the matching notifications have put on the suppression list.
    async fn add_bounces(
        &mut self,
        ledger: &Ledger,
        request: &BulkRequest,
    ) -> Result<(), OpsError> {
        let mut filter = request.filter.clone();
        if filter.phases.is_empty() && filter.deliveries.is_empty() {
            filter.deliveries.push(Delivery::Bounced);
        }
        let rows = rows(ledger, &filter, phases(Action::LiftBounces, request)).await?;
        let ids: Vec<Uuid> = rows.iter().map(|row| row.id).collect();
        let (mut causes, mut planned) = (HashSet::new(), HashSet::new());
        for page in ids.chunks(PAGE_SIZE as usize) {
            causes.extend(ledger.caused_bounces(page).await?);
        }
        for row in rows {
            self.now = row.now;
            if !causes.contains(&row.id) {
                let why = Declined::new("No bounce of theirs is on the suppression list.", &[]);
                *self.refused.entry(why).or_default() += 1;
            } else if planned.insert((row.recipient.to_ascii_lowercase(), row.provider.clone())) {
                self.changes.push(PlannedChange {
                    row,
                    action: Action::LiftBounces,
                    proof: None,
                    provider_id: None,
                });
            }
        }
        Ok(())
    }
}

/// "channel sms, cause timeout: send again".
fn describe(request: &BulkRequest) -> String {
    let action = match &request.action {
        BulkAction::All(Decision::Sent { .. }) => "mark as sent",
        BulkAction::All(Decision::Resend) => match &request.suppressed_by {
            None => "send again",
            Some(cause) => &format!("resend those suppressed by {cause}"),
        },
        BulkAction::All(Decision::LiftBounces) => "lift their bounces from the suppression list",
        BulkAction::All(Decision::Close) => "close",
        BulkAction::All(Decision::Cancel) => "cancel",
        BulkAction::AfterGap(gap) => return gap.describe(),
        BulkAction::ByFile(file) => {
            let rest = match file.rest {
                RestAction::Resend => "send the rest again",
                RestAction::Close => "close the rest",
                RestAction::Leave => "leave the rest",
            };
            &format!("mark those in {} as sent, {rest}", file.name)
        }
    };
    format!("{}: {action}", filter::describe(&request.filter))
}
