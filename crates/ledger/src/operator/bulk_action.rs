//! Groups the history lines of an operator's action on many items into one audit entry.
//!
//! A statement that writes such lines passes their ids to the SQL function `record_bulk_lines`, so an interrupted action
//! is recorded exactly as far as it got.

use std::time::Duration;

use serde::Serialize;
use uuid::Uuid;

use super::decisions::BulkDecision;
use crate::{Ledger, LedgerError, seconds};

/// What a bulk action does. Stored in snake case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BulkKind {
    /// Applies a [`BulkDecision`].
    Decision,
    /// Moves messages from a queue to the quarantine.
    QuarantineTake,
    /// Publishes quarantined messages again.
    QuarantineRelease,
    /// Deletes the bodies of quarantined messages.
    QuarantineDrop,
    /// Moves dead letters back to their queue.
    Redrive,
    /// Adds recipients to the suppression list.
    SuppressAdd,
    /// Removes recipients from the suppression list.
    SuppressRemove,
    /// Erases one recipient's data.
    Forget,
    /// Marks notifications as in doubt after a restore.
    GapDeclare,
    /// Releases notifications that a gap did not affect.
    GapRelease,
    /// Makes failed events due.
    EventRetry,
    /// Deletes failed events.
    EventDrop,
    /// Exports notifications with their full recipients. The reason is the filter.
    Export,
    /// Shows the texts of one recipient's replies.
    ViewReplies,
    /// Acknowledges a finding or an incident.
    Ack,
    /// Cancels keys whose messages have not arrived.
    CancelInAdvance,
}

/// One run of an operator's command. It is stored with its first change.
#[derive(Clone, Debug, Serialize)]
pub struct BulkAction {
    pub(super) id: Uuid,
    kind: BulkKind,
    pub actor: String,
    subject: String,
    pub reason: String,
    decision_id: Option<i64>,
}

impl BulkAction {
    /// A new action by the operator `by`. `reason` is empty if the command takes none.
    #[must_use]
    pub fn new(kind: BulkKind, by: &str, reason: &str) -> Self {
        Self {
            id: Uuid::new_v4(),
            kind,
            actor: by.to_owned(),
            subject: String::new(),
            reason: reason.to_owned(),
            decision_id: None,
        }
    }

    /// Names the channel that it applies to.
    #[must_use]
    pub fn on_channel(mut self, channel: &str) -> Self {
        self.subject = channel.to_owned();
        self
    }

    /// Makes it the audit entry of this decision.
    #[must_use]
    pub const fn of_decision(mut self, id: i64) -> Self {
        self.decision_id = Some(id);
        self
    }

    /// Names items that have no history of their own.
    #[must_use]
    pub fn on_items(mut self, ids: &[&str]) -> Self {
        self.subject = ids.join(", ");
        self
    }

    /// The parameter `action` of the SQL functions.
    pub(crate) fn param(&self) -> String {
        // Serializing strings and numbers cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

impl From<&BulkDecision> for BulkAction {
    /// The same action in every process that applies or resumes the decision.
    fn from(decision: &BulkDecision) -> Self {
        let stored_at = decision.at.timestamp_micros().cast_unsigned();
        Self {
            id: Uuid::from_u64_pair(stored_at, decision.id.cast_unsigned()),
            subject: decision.about.clone(),
            decision_id: Some(decision.id),
            ..Self::new(BulkKind::Decision, &decision.by, &decision.reason)
        }
    }
}

impl Ledger {
    /// Adds changes that write no history line of the operator's to an action. A retry after an error may count twice.
    pub async fn record_bulk_action(
        &self,
        action: &BulkAction,
        changed: u64,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query_scalar!(
            "select record_bulk_action($1, $2, null, null)",
            action.param(),
            i64::try_from(changed).unwrap_or(i64::MAX),
        );
        self.fetch_one(query).await?;
        Ok(())
    }

    /// Deletes actions that ended more than `age` ago and whose lines are all deleted. Idempotent.
    pub async fn prune_bulk_actions(&self, age: Duration) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from bulk_action a
             where last_at < now() - make_interval(secs => $1)
                -- Past suppression entries are never deleted.
                and isempty(suppression_past_ids)
                and not exists (select from unnest(a.history_ids) ids, lateral (
                    select from history where id >= lower(ids) and id < upper(ids) limit 1) line)
                and not exists (select from unnest(a.quarantine_history_ids) ids, lateral (
                    select from quarantine_history where id >= lower(ids) and id < upper(ids) limit 1) line)",
            seconds(age),
        );
        self.execute(query).await?;
        Ok(())
    }
}
