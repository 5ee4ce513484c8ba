//! Bulk decisions: stored exactly as they were shown to the operator, then applied page by page.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::bulk_action::BulkAction;
use crate::named_query::named_query;
use crate::query::row::Row;
use crate::{Ledger, LedgerError, count, seconds};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::send::outcome::codes;

codes! {
    /// What an operator does with a notification. Its name is stored in the ledger.
    Action {
        /// Mark it as sent.
        Sent = "sent",
        /// Send it again.
        Resend = "resend",
        /// Never send it again, whether or not it was sent.
        Close = "close",
        /// Stop it from being sent, or sent again.
        Cancel = "cancel",
        /// Lift the suppression that its bounce caused.
        LiftBounces = "lift_bounces",
    }
}

codes! {
    /// The result of applying a bulk decision to one notification. Its name is stored in the ledger.
    ItemResult {
        /// Changed as planned.
        Done = "done",
        /// Skipped, because it changed after it was shown.
        Moved = "moved",
        /// Skipped, because the action is no longer allowed, for example after expiry.
        Refused = "refused",
    }
}

/// One notification of a decision, as it was shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecisionItem {
    pub position: u32,
    pub id: Uuid,
    /// Its phase, by name.
    pub phase: String,
    pub attempt: u32,
    /// The number of requests made for it.
    pub sends: u32,
    /// Unlike `sends`, it changes with a replay.
    pub last_request_at: Option<DateTime<Utc>>,
    /// When the provider's listing lacked it.
    pub absent_at: Option<DateTime<Utc>>,
    pub action: Action,
    /// The proof that it was sent.
    pub proof: Option<String>,
    /// The provider's id, if the proof has one.
    pub provider_id: Option<String>,
    /// The failure in the provider's log, without recipient or content.
    pub failure: Option<LogRecord>,
}

impl DecisionItem {
    /// The item for `row` as it is, without a proof.
    #[must_use]
    pub fn new(row: &Row, action: Action) -> Self {
        Self {
            position: 0,
            id: row.id,
            phase: row.phase.to_string(),
            attempt: row.attempt,
            sends: row.sends,
            last_request_at: row.last_request_at,
            absent_at: None,
            action,
            proof: None,
            provider_id: None,
            failure: None,
        }
    }
}

/// The latest decision in a notification's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastDecision {
    /// An operator or an application. `None` for a rule's cancel.
    pub by: Option<String>,
    pub action: Action,
    pub attempt: u32,
}

/// A bulk decision to store. See [`BulkDecision`] for its fields.
#[derive(Default)]
pub struct NewDecision<'a> {
    pub by: &'a str,
    pub reason: &'a str,
    pub about: &'a str,
    /// The provider whose export it is based on.
    pub provider: Option<&'a str>,
    pub items: &'a [DecisionItem],
    pub quarantine_ids: &'a [i64],
    pub resend_search: Option<String>,
    pub cancel_filter: Option<String>,
    pub not_stopped: Option<&'a str>,
}

/// A bulk decision and its progress.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct BulkDecision {
    pub id: i64,
    pub at: DateTime<Utc>,
    pub by: String,
    pub reason: String,
    /// A description of the filter and the action.
    pub about: String,
    pub total: u32,
    /// How many were changed.
    pub done: u32,
    /// How many were skipped because they had changed.
    pub moved: u32,
    /// How many were skipped because the action was no longer allowed.
    pub refused: u32,
    /// The quarantined messages that a cancel drops. No count includes them.
    #[serde(skip)]
    pub quarantine_ids: Vec<i64>,
    /// How many of those are dropped.
    pub dropped_from_quarantine: u32,
    /// For a cancel that has yet to search for resends: that search, as JSON. Its result adds to `total`.
    #[serde(skip)]
    pub resend_search: Option<String>,
    /// For a cancel from the console that has not finished: its filter, as JSON.
    #[serde(skip)]
    pub cancel_filter: Option<String>,
    /// The messages that a cancel has taken out of RabbitMQ. No other count includes them.
    pub taken_from_queue: u32,
    /// The ended notifications that its search has found. No other count includes them.
    pub found_ended: u32,
    /// What may still be sent after a cancel, and the remedy. Empty if nothing may, and `None` for another decision.
    pub not_stopped: Option<String>,
    /// When the operator confirmed it.
    pub confirmed_at: Option<DateTime<Utc>>,
    /// When the last item was processed.
    pub ended_at: Option<DateTime<Utc>>,
    /// The database's clock at the time of the query.
    #[serde(skip)]
    pub now: DateTime<Utc>,
}

/// A notification that a bulk decision did not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedItem {
    pub id: Uuid,
    /// Its key, unless it was pruned.
    pub key: Option<String>,
    /// What had become of it, or why the action was refused.
    pub why: String,
}

impl BulkDecision {
    /// The number of items that have not been processed yet.
    #[must_use]
    pub const fn left(&self) -> u32 {
        self.total
            .saturating_sub(self.done + self.moved + self.refused)
    }

    /// The reason followed by the decision's id. Every history line that the decision writes ends with this.
    #[must_use]
    pub fn tag(&self) -> String {
        format!("{} (decision {})", self.reason, self.id)
    }
}

impl Ledger {
    /// Stores a decision and returns its id. Nothing changes until it is [confirmed](Ledger::confirm_decision) and
    /// applied, so a decision that was stored despite an error is harmless.
    pub async fn store_decision(&self, decision: &NewDecision<'_>) -> Result<i64, LedgerError> {
        let each = decision.items;
        let number = |count: u32| i32::try_from(count).unwrap_or(i32::MAX);
        let ids: Vec<Uuid> = each.iter().map(|one| one.id).collect();
        let phases: Vec<&str> = each.iter().map(|one| &*one.phase).collect();
        let attempts: Vec<i32> = each.iter().map(|one| number(one.attempt)).collect();
        let sends: Vec<i32> = each.iter().map(|one| number(one.sends)).collect();
        let actions: Vec<&str> = each.iter().map(|one| one.action.as_str()).collect();
        let proofs: Vec<Option<&str>> = each.iter().map(|one| one.proof.as_deref()).collect();
        let provider_ids = each.iter().map(|one| one.provider_id.as_deref());
        let provider_ids: Vec<Option<&str>> = provider_ids.collect();
        let failures = each
            .iter()
            .map(|one| serde_json::to_string(one.failure.as_ref()?).ok());
        let query = named_query!(
            "store a decision",
            {
                "actor": "text" = decision.by,
                "reason": "text" = decision.reason,
                "about": "text" = decision.about,
                "provider": "text" = decision.provider,
                "quarantine_ids": "bigint[]" = decision.quarantine_ids,
                "resend_search": "text" = decision.resend_search,
                "cancel_filter": "text" = decision.cancel_filter,
                "not_stopped": "text" = decision.not_stopped,
                "ids": "uuid[]" = &ids,
                "phases": "text[]" = &phases as &[&str],
                "attempts": "int[]" = &attempts,
                "send_counts": "int[]" = &sends,
                "actions": "text[]" = &actions as &[&str],
                "proofs": "text[]" = &proofs as &[Option<&str>],
                "provider_ids": "text[]" = &provider_ids as &[Option<&str>],
                "request_times": "timestamptz[]" = &Vec::from_iter(each.iter().map(|one| one.last_request_at)) as _,
                "failures": "text[]" = &Vec::from_iter(failures) as _,
                "absence_times": "timestamptz[]" = &Vec::from_iter(each.iter().map(|one| one.absent_at)) as _,
            },
            r#",
            -- Store the decision.
            written as (
                insert into decision (
                    actor, reason, about, total, provider, quarantine_ids, resend_search, cancel_filter, not_stopped)
                select arg.actor, arg.reason, arg.about, cardinality(arg.ids), arg.provider, arg.quarantine_ids,
                    arg.resend_search, arg.cancel_filter, arg.not_stopped
                from arg
                returning id
            ),
            -- Store its items in their order, each with the state in which the operator saw it.
            items as (
                insert into decided (
                    decision_id, place, notification_id, phase, attempt, sends, action, proof, provider_id, last_request_at,
                    logged_failure, absent_at)
                select written.id, u.place, u.id, u.phase, u.attempt, u.sends, u.action, u.proof, u.provider_id,
                    u.last_request_at, u.failure, u.absent_at
                from arg, written, unnest(arg.ids, arg.phases, arg.attempts, arg.send_counts, arg.actions, arg.proofs,
                        arg.provider_ids, arg.request_times, arg.failures, arg.absence_times)
                    with ordinality as u(id, phase, attempt, sends, action, proof, provider_id, last_request_at, failure,
                        absent_at, place)
            )
            select id from written"#
        );
        Ok(self.fetch_one(query).await?.id)
    }

    /// Adds the opt-outs of a proof file to its decision. They are stored as processed, so no count includes them.
    pub async fn store_opt_outs(
        &self,
        id: i64,
        opt_outs: &BTreeMap<Uuid, LogRecord>,
    ) -> Result<(), LedgerError> {
        let failures = opt_outs.values().map(|it| serde_json::to_string(it).ok());
        let query = sqlx::query!(
            "insert into decided (decision_id, place, notification_id, phase, attempt, sends, action, outcome, logged_failure)
             select $1, 0, id, '', 0, 0, 'opt_out', 'done', failure from unnest($2::uuid[], $3::text[]) as u(id, failure)
             on conflict (decision_id, place, notification_id) do nothing",
            id,
            &Vec::from_iter(opt_outs.keys().copied()),
            &Vec::from_iter(failures) as _,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The notifications of a decision whose recipients have opted out, and when they did.
    pub async fn decision_opt_outs(
        &self,
        id: i64,
    ) -> Result<Vec<(Uuid, DateTime<Utc>)>, LedgerError> {
        let query = sqlx::query!(
            r#"select distinct notification_id, logged_failure as "failure!" from decided
               where decision_id = $1 and logged_failure is not null"#,
            id,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let opt_outs = rows.filter_map(|row| {
            let failure: LogRecord = serde_json::from_str(&row.failure).ok()?;
            failure
                .opted_out
                .then_some((row.notification_id, failure.at))
        });
        Ok(opt_outs.collect())
    }

    /// Adds the sent notifications that a cancel's search has found to its items. Only the first call has an effect.
    pub async fn finish_resend_search(&self, id: i64, found: &[Uuid]) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with searching as (
                select total from decision where id = $1 and resend_search is not null for update
             ), added as (
                -- A cancel compares neither the attempt nor the sends.
                insert into decided (decision_id, place, notification_id, phase, attempt, sends, action)
                select $1, total + row_number() over (), id, 'sent', 0, 0, 'cancel'
                from searching,
                    (select unnest($2::uuid[]) except select notification_id from decided where decision_id = $1) new(id)
                returning 1
             )
             update decision set resend_search = null, total = total + (select count(*) from added),
                ended_at = case when not exists (table added) then ended_at end
             where id = $1 and exists (table searching)",
            id,
            found,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The provider whose export a decision is based on.
    pub async fn decision_provider(&self, id: i64) -> Result<Option<String>, LedgerError> {
        let query = sqlx::query_scalar!("select provider from decision where id = $1", id);
        Ok(self.fetch_optional(query).await?.flatten())
    }

    /// Records the operator's confirmation. Idempotent.
    pub async fn confirm_decision(&self, id: i64) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update decision set confirmed_at = now(), ended_at = case when total = 0 then now() end
             where id = $1 and confirmed_at is null",
            id,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Counts finished changes in a decision that has no items, and confirms it. A retry after an error may count twice.
    pub async fn record_decision_changes(
        &self,
        id: i64,
        changed: usize,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update decision set total = total + $2, done = done + $2, confirmed_at = coalesce(confirmed_at, now()),
                ended_at = now()
             where id = $1",
            id,
            i32::try_from(changed).unwrap_or(i32::MAX),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The latest confirmed decisions, newest first, or the one with this `id`, confirmed or not.
    pub async fn decisions(
        &self,
        id: Option<i64>,
        limit: u32,
    ) -> Result<Vec<BulkDecision>, LedgerError> {
        let query = sqlx::query!(
            r#"select id, at, actor, reason, about, total, done, moved, refused, confirmed_at, ended_at, now() as "now!",
                    quarantine_ids, resend_search, cancel_filter, not_stopped, taken_from_queue, found_ended,
                    (select count(*)::int from quarantine q where q.id = any(quarantine_ids) and q.state = 'dropped') as "dropped!"
               from decision
               where id = $1 or ($1 is null and confirmed_at is not null)
               order by id desc limit $2"#,
            id,
            i64::from(limit),
        );
        let rows = self.fetch_all(query).await?;
        let decisions = rows.into_iter().map(|row| BulkDecision {
            id: row.id,
            at: row.at,
            by: row.actor,
            reason: row.reason,
            about: row.about,
            total: count(row.total),
            done: count(row.done),
            moved: count(row.moved),
            refused: count(row.refused),
            quarantine_ids: row.quarantine_ids,
            dropped_from_quarantine: count(row.dropped),
            confirmed_at: row.confirmed_at,
            ended_at: row
                .ended_at
                .filter(|_| row.resend_search.is_none() && row.cancel_filter.is_none()),
            resend_search: row.resend_search,
            cancel_filter: row.cancel_filter,
            taken_from_queue: count(row.taken_from_queue),
            found_ended: count(row.found_ended),
            not_stopped: row.not_stopped,
            now: row.now,
        });
        Ok(decisions.collect())
    }

    /// The next unprocessed items of a decision.
    pub async fn pending_items(
        &self,
        id: i64,
        limit: u32,
    ) -> Result<Vec<DecisionItem>, LedgerError> {
        let query = sqlx::query!(
            "select place, notification_id, phase, attempt, sends, action, proof, provider_id, last_request_at, logged_failure,
                absent_at
             from decided where decision_id = $1 and outcome is null order by place limit $2",
            id,
            i64::from(limit),
        );
        let rows = self.fetch_all(query).await?;
        let decided = rows.into_iter().filter_map(|row| {
            Some(DecisionItem {
                position: count(row.place),
                id: row.notification_id,
                phase: row.phase,
                attempt: count(row.attempt),
                sends: count(row.sends),
                last_request_at: row.last_request_at,
                absent_at: row.absent_at,
                action: Action::from_name(&row.action)?,
                proof: row.proof,
                provider_id: row.provider_id,
                failure: row
                    .logged_failure
                    .and_then(|json| serde_json::from_str(&json).ok()),
            })
        });
        Ok(decided.collect())
    }

    /// Records the results of items by position, and the decision's progress. Idempotent: earlier results are kept.
    pub async fn record_item_results(
        &self,
        id: i64,
        results: &[(u32, ItemResult, Option<String>)],
    ) -> Result<(), LedgerError> {
        let positions: Vec<i32> = results
            .iter()
            .map(|(position, ..)| i32::try_from(*position).unwrap_or(i32::MAX))
            .collect();
        let outcomes: Vec<&str> = results
            .iter()
            .map(|(_, result, _)| result.as_str())
            .collect();
        let reasons: Vec<Option<&str>> = results.iter().map(|(.., why)| why.as_deref()).collect();
        let query = sqlx::query!(
            "with recorded as (
                -- No join: Postgres estimates one row for a new decision, and would use a nested loop over 50,000.
                update decided set outcome = ($3::text[])[array_position($2::int[], place)],
                    why = ($4::text[])[array_position($2, place)]
                where decision_id = $1 and place = any($2) and outcome is null
                returning outcome
             ), counted as (
                select count(*) filter (where outcome = 'done') as done,
                    count(*) filter (where outcome = 'moved') as moved,
                    count(*) filter (where outcome = 'refused') as refused from recorded
             )
             update decision d set done = d.done + c.done, moved = d.moved + c.moved, refused = d.refused + c.refused,
                ended_at = case when d.done + d.moved + d.refused + c.done + c.moved + c.refused >= d.total
                    then coalesce(d.ended_at, now()) end
             from counted c where d.id = $1",
            id,
            &positions,
            &outcomes as &[&str],
            &reasons as &[Option<&str>],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Which of these notifications the decision has changed, according to their histories. A process may have died
    /// before it recorded the results.
    pub async fn changed_by(
        &self,
        decision: &BulkDecision,
        ids: &[Uuid],
    ) -> Result<HashSet<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select distinct notification_id from history
             where notification_id = any($1) and event = 'person' and actor = $2
                and exists (select from bulk_action a
                    where a.id = $3 and history.id <@ a.history_ids and at between a.first_at and a.last_at)",
            ids,
            decision.by,
            BulkAction::from(decision).id,
        );
        let changed = self.fetch_all(query).await?;
        Ok(changed.into_iter().collect())
    }

    /// The latest decision about each of these notifications that has one, whether single or bulk.
    pub async fn last_decisions(
        &self,
        ids: &[Uuid],
    ) -> Result<HashMap<Uuid, LastDecision>, LedgerError> {
        if ids.is_empty() {
            return Ok(HashMap::new());
        }
        let query = sqlx::query!(
            r#"select u.id as "id!", nullif(actor, 'ledger') as actor, attempt as "attempt!", action as "action!"
               from unnest($1::uuid[]) as u(id), lateral (
                select actor, attempt, action from history h, lateral (select case
                    when event = 'cancel' or code = 'cancelled_by_operator' then 'cancel'
                    when code = 'resent_by_operator' then 'resend'
                    when code = 'closed_by_operator' then 'close'
                    when code = 'marked_sent' then 'sent' end as action) decided
                where notification_id = u.id and action is not null order by h.id desc limit 1) last"#,
            ids,
        );
        let decisions = self.fetch_all(query).await?.into_iter().filter_map(|row| {
            let decision = LastDecision {
                by: row.actor,
                action: Action::from_name(&row.action)?,
                attempt: count(row.attempt),
            };
            Some((row.id, decision))
        });
        Ok(decisions.collect())
    }

    /// Up to `limit` items of a decision with this result.
    pub async fn skipped_items(
        &self,
        id: i64,
        result: ItemResult,
        limit: u32,
    ) -> Result<Vec<SkippedItem>, LedgerError> {
        let query = sqlx::query!(
            r#"select d.notification_id, e.key as "key?", d.why
               from decided d left join entry e on e.id = d.notification_id
               where d.decision_id = $1 and d.outcome = $2 order by d.place limit $3"#,
            id,
            result.as_str(),
            i64::from(limit),
        );
        let rows = self.fetch_all(query).await?;
        let left = rows.into_iter().map(|row| SkippedItem {
            id: row.notification_id,
            key: row.key,
            // Releases up to 0.10.0 did not record what had become of it.
            why: row
                .why
                .unwrap_or_else(|| "it had changed in the meantime".to_owned()),
        });
        Ok(left.collect())
    }

    /// Deletes up to `limit` items of decisions that are older than `age`, or unconfirmed after a day, and decisions
    /// without items. Also deletes previews after a day. Returns whether there may be more. Idempotent.
    pub async fn prune_decisions(&self, age: Duration, limit: u32) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with old as (
                select id from decision where at < now() - make_interval(secs => $1)
                    or (confirmed_at is null and at < now() - interval '1 day')
             ), deleted as (
                delete from decided where ctid = any(array(
                    select ctid from decided where decision_id = any(array(select id from old)) limit $2))
                returning 1
             ), previews as (
                delete from decision_preview where at < now() - interval '1 day'
             ), empty as (
                delete from decision d using old
                where d.id = old.id and not exists (select from decided where decision_id = d.id)
             )
             select count(*) as "rows!" from deleted"#,
            seconds(age),
            i64::from(limit),
        );
        let deleted = self.fetch_one(query).await?;
        // A decision whose last items were just deleted is removed by the next call.
        Ok(deleted > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_action_codes_round_trip() {
        for action in Action::ALL {
            assert_eq!(Action::from_name(action.as_str()), Some(action));
        }
    }
}
