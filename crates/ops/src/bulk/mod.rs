//! One decision about all notifications that match a filter.
//!
//! [`plan()`] computes the changes, [`store`] saves exactly that plan under an id, and [`apply()`] executes it by id once
//! the operator has confirmed it, within a day. So what is applied is what was shown, and any process can resume it.

mod apply;
mod ended;
mod evidence;
mod failures;
mod gap;
mod gap_rest;
mod incident;
mod listing;
mod plan;
mod proof_file;
mod proof_plan;
mod resends;
mod selection;
mod summary;

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use uuid::Uuid;

pub(crate) use self::apply::{PAGE_SIZE, apply_items, apply_search};
pub use self::apply::{apply, store};
pub use self::ended::covers_ended;
pub use self::gap_rest::{GapComparison, GapReport, GapRequest, GapWaivers, HeldRows};
pub use self::listing::ProviderLogs;
pub use self::plan::plan;
pub use self::proof_file::{ProofContent, ProofRequest, ProofSource, tolerance};
pub use self::proof_plan::{ProofReport, RestAction};
pub(crate) use self::resends::is_failure;
pub use self::selection::{MAX_NOTIFICATIONS, includes_resendable};
pub use self::summary::PlanGroup;
use super::OpsError;
use super::cancel::QuarantinedMatches;
use super::decision::{Decision, Declined, Remedy};
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::text;

pub struct BulkRequest {
    /// [`plan()`] narrows this to the phases in which the action is possible.
    pub filter: Filter,
    pub action: BulkAction,
    /// Also resend notifications that were resent before.
    pub again: bool,
    /// For a route's incident: also resend what other providers failed to deliver to its destination.
    pub other_providers: bool,
    /// Resend the suppressed notifications with this cause: see [`super::resend::parse_cause`].
    pub suppressed_by: Option<String>,
    /// For a cancel: see [`BulkPlan::in_broker`].
    pub in_broker: u64,
    pub by: String,
    pub reason: String,
}

pub enum BulkAction {
    /// The same decision for every notification.
    All(Decision),
    /// A provider's export or listing decides which were sent.
    ByFile(Box<ProofRequest>),
    /// Sends what a gap holds and every log lacks, whatever the filter.
    AfterGap(Box<GapRequest>),
}

pub struct BulkPlan {
    pub changes: Vec<PlannedChange>,
    /// For a cancel: notifications in flight, which must get no further request. `--expect` does not count them.
    pub in_flight: Vec<PlannedChange>,
    /// For a cancel: sent notifications that have no delivery resend yet, and must get none. `--expect` does not count them.
    pub future_resends: Vec<PlannedChange>,
    /// For a cancel by keys: failed, suppressed and undelivered notifications, which an operator could otherwise resend.
    /// A filter that does not search for them adds those whose resend is offered.
    /// `--expect` does not count them.
    pub ended: Vec<PlannedChange>,
    /// The ended notifications that `resend_search` is going to find, if they were counted.
    pub found_ended: usize,
    /// Finds `future_resends` or ended notifications after the changes are applied.
    pub resend_search: Option<resends::ResendSearch>,
    /// For a cancel: the messages in RabbitMQ that it reads once it is confirmed, matching or not.
    pub in_broker: u64,
    pub is_cancel: bool,
    /// For a cancel that another process may apply: see [`crate::cancel::CancelScope::stored_filter`].
    pub cancel_filter: Option<String>,
    /// For a cancel, which the caller fills. `--expect` does not count them either.
    pub quarantined: QuarantinedMatches,
    /// The keys to cancel in advance, which the caller fills and applies. `--expect` does not count them.
    pub unknown_keys: Vec<String>,
    /// Matching notifications that are skipped, counted by reason.
    pub refused: BTreeMap<Declined, usize>,
    /// The resends could not be checked against the suppression list.
    pub is_list_unread: bool,
    /// Some resends are on a channel that is paused.
    pub has_paused_resends: bool,
    /// An incident's route still fails, a resend may repeat a text or a lost resend, or a cancel has missed the failed notifications.
    pub warning: Option<String>,
    pub file: Option<ProofReport>,
    pub gap: Option<GapReport>,
    /// When a complete listing lacked each of these notifications.
    pub absent_at: BTreeMap<Uuid, DateTime<Utc>>,
    /// A description of the evidence that each provider offers, by provider.
    pub evidence: BTreeMap<String, String>,
    /// A description of the filter and the action.
    pub about: String,
    pub by: String,
    pub reason: String,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

pub struct PlannedChange {
    pub row: Row,
    pub action: Action,
    pub proof: Option<String>,
    pub provider_id: Option<String>,
}

impl BulkPlan {
    /// What a stored decision consists of.
    pub fn items(&self) -> impl Iterator<Item = &PlannedChange> {
        self.changes
            .iter()
            .chain(&self.in_flight)
            .chain(&self.future_resends)
            .chain(&self.ended)
    }

    /// Whether confirming it changes anything.
    pub fn has_effect(&self) -> bool {
        self.needs_decision() || !self.unknown_keys.is_empty()
    }

    /// Whether a stored decision would change anything.
    pub fn needs_decision(&self) -> bool {
        self.items().next().is_some()
            || self.in_broker > 0
            || self.found_ended > 0
            || !self.quarantined.ids.is_empty()
            || self.opt_outs() > 0
    }

    /// The number of notifications whose recipients a proof file suppresses. `--expect` does not count them.
    pub fn opt_outs(&self) -> usize {
        self.file.as_ref().map_or(0, |file| file.opt_outs.len())
    }

    /// Whether any failed or suppressed notification is resent.
    pub fn resends_failed(&self) -> bool {
        (self.changes.iter())
            .any(|change| change.action == Action::Resend && change.row.phase.certainly_not_sent())
    }

    pub fn count(&self, action: Action) -> usize {
        let changes = self.changes.iter();
        changes.filter(|change| change.action == action).count()
    }

    /// [`Self::refused`] with rendered reasons.
    pub fn refusals(&self, label: fn(Remedy) -> &'static str) -> BTreeMap<String, usize> {
        let refused = self.refused.iter();
        refused
            .map(|(why, count)| (why.render(label), *count))
            .collect()
    }

    /// Fails if the plan relies on absence from a file that may be incomplete.
    pub fn require_complete_file(&self) -> Result<(), OpsError> {
        match self
            .file
            .as_ref()
            .and_then(|file| Some((file.noun(), file.rest_refused.as_ref()?)))
        {
            Some((noun, why)) => Err(OpsError::Options(text![
                format!(
                    "nothing was changed, because the {noun} is not sufficient evidence for the rest: "
                ),
                why.clone()
            ])),
            None => Ok(()),
        }
    }
}
