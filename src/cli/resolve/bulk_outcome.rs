//! What a bulk decision has changed, as text and as JSON.

use std::collections::{BTreeMap, HashSet};

use serde::Serialize;
use uuid::Uuid;

use super::ResolveArgs;
use crate::cli::decisions;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::{Action, BulkDecision, ItemResult};
use nuncio_ops::OpsError;
use nuncio_ops::bulk::{BulkPlan, MAX_NOTIFICATIONS, ProofReport};
use nuncio_ops::cancel::Remaining;
use nuncio_ops::cancel_in_advance::CancelledKeys;
use nuncio_ops::decision::{FAILED_RESEND_WARNING, Remedy};
use nuncio_ops::resend::LIST_UNREAD;
use nuncio_output::{agree, plural};

/// A plan, compared with the decision that applied it.
pub(super) struct BulkOutcome<'a> {
    args: &'a ResolveArgs,
    plan: &'a BulkPlan,
    /// `None` if the plan was not applied.
    decision: Option<&'a BulkDecision>,
    /// The planned changes that were not made.
    skipped: Vec<SkippedKey>,
    changed: u32,
    stopped_resends: u32,
    already_ended: u32,
    dropped: u32,
    /// Emails in the file of keys can still get recipients, because the cancel was not confirmed.
    pub has_open_keys: bool,
    /// About the file of keys.
    pub key_warning: Option<String>,
    /// Only a cancel has these three.
    pub cancelled_keys: Option<CancelledKeys>,
    pub closed_keys: Option<usize>,
    pub remaining: Option<Remaining>,
    /// A gap in the ledger may have lost a send under the plan's unknown keys.
    pub has_gap: bool,
}

#[derive(Serialize)]
pub(super) struct BulkReport<'a> {
    fit: usize,
    changed: u32,
    moved_meanwhile: &'a [SkippedKey],
    refused: BTreeMap<String, usize>,
    decision: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remaining: Option<&'a Remaining>,
    /// For a cancel: the sent notifications that can no longer get a delivery resend. No other field counts them.
    #[serde(skip_serializing_if = "Option::is_none")]
    stopped_resends: Option<u32>,
    /// For a cancel: the failed, suppressed and undelivered notifications that can no longer be resent.
    /// No other field counts them.
    #[serde(skip_serializing_if = "Option::is_none")]
    already_ended: Option<u32>,
    /// For a cancel: the messages in RabbitMQ that it reads, matching or not, and those that it has taken out.
    #[serde(skip_serializing_if = "Option::is_none")]
    in_broker: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    taken_from_queue: Option<u32>,
    /// For a cancel: the matching messages in quarantine, those of them that were dropped, and further ones that are kept
    /// because they have other recipients too.
    #[serde(skip_serializing_if = "Option::is_none")]
    quarantined: Option<&'a [i64]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dropped_from_quarantine: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quarantined_for_others: Option<usize>,
    /// With a proof: the notifications whose recipients it puts on the suppression list. No other field counts them.
    #[serde(skip_serializing_if = "Option::is_none")]
    opt_outs: Option<usize>,
    /// With `--in-advance`: the keys that the ledger did not know, and the result once they are cancelled.
    #[serde(skip_serializing_if = "Option::is_none")]
    unknown_keys: Option<usize>,
    #[serde(flatten)]
    cancelled_keys: Option<&'a CancelledKeys>,
    /// Until then, what `cancelled_keys` is going to report.
    #[serde(skip_serializing_if = "Option::is_none")]
    may_have_been_sent: Option<bool>,
    /// The emails from SMTP whose later recipients are now cancelled too.
    #[serde(skip_serializing_if = "Option::is_none")]
    closed_keys: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    /// About the file of keys.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    warnings: &'a [String],
    #[serde(flatten)]
    by_file: Option<FileCounts<'a>>,
}

#[derive(Serialize)]
struct SkippedKey {
    id: Uuid,
    key: Option<String>,
    why: String,
}

#[derive(Serialize)]
struct FileCounts<'a> {
    sent: usize,
    again: usize,
    closed: usize,
    file: &'a ProofReport,
}

impl<'a> BulkOutcome<'a> {
    pub(super) async fn read(
        ledger: &Ledger,
        args: &'a ResolveArgs,
        plan: &'a BulkPlan,
        decision: Option<&'a BulkDecision>,
    ) -> Result<Self, OpsError> {
        let mut skipped = Vec::new();
        if let Some(decision) = decision {
            for result in [ItemResult::Moved, ItemResult::Refused] {
                let items = ledger.skipped_items(decision.id, result, 2 * MAX_NOTIFICATIONS);
                skipped.extend(items.await?.into_iter().map(|item| SkippedKey {
                    id: item.id,
                    key: item.key,
                    why: item.why,
                }));
            }
        }
        // A row whose request has ended since the plan is done, but is no stopped resend.
        let mut ended: HashSet<Uuid> = plan.in_flight.iter().map(|it| it.row.id).collect();
        let mut failures: HashSet<Uuid> = plan.ended.iter().map(|it| it.row.id).collect();
        for item in &skipped {
            ended.remove(&item.id);
            failures.remove(&item.id);
        }
        // The decision's other items were in flight, had ended, or are future resends.
        let planned: HashSet<Uuid> = plan.changes.iter().map(|it| it.row.id).collect();
        skipped.retain(|item| planned.contains(&item.id));
        let changed = decision.map_or(0, |_| {
            count(plan.changes.len().saturating_sub(skipped.len()))
        });
        let (stopped_resends, already_ended) = match decision {
            Some(decision) => {
                let others = changed + count(ended.len() + failures.len());
                (
                    decision.done.saturating_sub(others),
                    count(failures.len()) + decision.found_ended,
                )
            }
            None if args.shared.dry_run => (
                count(plan.future_resends.len()),
                count(failures.len() + plan.found_ended),
            ),
            None => (0, 0),
        };
        Ok(Self {
            args,
            plan,
            decision,
            skipped,
            changed,
            stopped_resends,
            already_ended,
            dropped: decision.map_or(0, |decision| decision.dropped_from_quarantine),
            has_open_keys: false,
            key_warning: None,
            cancelled_keys: None,
            closed_keys: None,
            remaining: None,
            has_gap: false,
        })
    }

    /// Whether all of the plan was applied. A cancel must leave nothing to send, and another decision must change something.
    pub(super) fn is_complete(&self) -> bool {
        let keys = self.cancelled_keys.as_ref();
        let is_applied = self.decision.is_some() || keys.is_some() || !self.plan.has_effect();
        self.remaining.as_ref().map_or(self.changed > 0, |it| {
            it.is_empty() && is_applied && !self.has_open_keys
        }) && keys.is_none_or(|keys| keys.too_late.is_empty())
            && self.changed as usize == self.plan.changes.len()
            && self.dropped as usize == self.plan.quarantined.ids.len()
    }

    pub(super) fn report(&self) -> BulkReport<'_> {
        let (plan, is_cancel) = (self.plan, self.args.action.cancel);
        let mut warnings = Vec::from_iter(plan.warning.as_deref());
        warnings.extend(plan.resends_failed().then_some(FAILED_RESEND_WARNING));
        warnings.extend(plan.is_list_unread.then_some(LIST_UNREAD));
        BulkReport {
            fit: plan.changes.len(),
            changed: self.changed,
            moved_meanwhile: &self.skipped,
            refused: plan.refusals(Remedy::flag),
            decision: self.decision.map(|decision| decision.id),
            remaining: self.remaining.as_ref(),
            stopped_resends: is_cancel.then_some(self.stopped_resends),
            already_ended: is_cancel.then_some(self.already_ended),
            in_broker: is_cancel.then_some(plan.in_broker),
            taken_from_queue: is_cancel.then(|| self.decision.map_or(0, |it| it.taken_from_queue)),
            quarantined: is_cancel.then_some(&plan.quarantined.ids[..]),
            dropped_from_quarantine: is_cancel.then_some(self.dropped),
            quarantined_for_others: is_cancel.then_some(plan.quarantined.shared.len()),
            opt_outs: plan.file.as_ref().map(|_| plan.opt_outs()),
            unknown_keys: self.args.in_advance.then_some(plan.unknown_keys.len()),
            cancelled_keys: self.cancelled_keys.as_ref(),
            may_have_been_sent: (self.args.in_advance && self.cancelled_keys.is_none())
                .then_some(self.has_gap),
            closed_keys: self.closed_keys,
            warning: (!warnings.is_empty()).then(|| warnings.join(" ")),
            warnings: self.key_warning.as_slice(),
            by_file: plan.file.as_ref().map(|file| FileCounts {
                sent: plan.count(Action::Sent),
                again: plan.count(Action::Resend),
                closed: plan.count(Action::Close),
                file,
            }),
        }
    }

    pub(super) async fn render(&self, ledger: &Ledger) -> Result<String, OpsError> {
        let (plan, stopped) = (self.plan, self.stopped_resends);
        let mut text = String::new();
        if let Some(decision) = self.decision {
            text += &decisions::render_outcome(ledger, decision).await?;
            if stopped > 0 {
                let are = agree(stopped, "is", "are");
                text += &format!("{stopped} of them {are} already sent, and will not be resent.\n");
            }
            if let ended @ 1.. = self.already_ended - decision.found_ended {
                text += &format!("{ended} of them had already ended, and cannot be resent.\n");
            }
            if let count @ 1.. = plan.opt_outs() {
                text += &format!("Recorded {}.\n", plural(count, "opt-out"));
            }
        } else if plan.has_effect() && !self.args.shared.dry_run && self.cancelled_keys.is_none() {
            let what = if plan.opt_outs() > 0 {
                "record the opt-outs"
            } else if plan.quarantined.ids.is_empty()
                && plan.unknown_keys.is_empty()
                && plan.in_broker == 0
            {
                "stop those resends"
            } else {
                "stop them"
            };
            text += &format!("Nothing was changed. To {what}, give --yes --expect 0.\n");
        }
        if let Some(keys) = &self.cancelled_keys {
            text += &keys.render();
        }
        let total = self
            .decision
            .map_or(count(plan.items().count()), |it| it.total);
        if total >= MAX_NOTIFICATIONS && stopped > 0 {
            text += "Older sent notifications may still be resent: repeat this command.\n";
        }
        if count(plan.ended.len()) >= MAX_NOTIFICATIONS {
            text += "Further ended notifications may still be resent: repeat this command.\n";
        }
        if let Some(remaining) = &self.remaining {
            if self.is_complete() && !self.args.shared.dry_run {
                text += "Nothing that matches is left to send.\n";
            }
            text += &remaining.render().to_string();
            if self.key_warning.is_some() && !self.args.in_advance {
                text += "Keys that matched nothing in the ledger or in RabbitMQ are not stopped. If their messages have yet to arrive, run `nuncio cancel` with --in-advance.\n";
            }
        }
        Ok(text)
    }
}

fn count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
