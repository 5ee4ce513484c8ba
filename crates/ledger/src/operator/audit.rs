//! The audit log: what operators changed and viewed.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, Utc};
use serde::{Serialize, Serializer};
use uuid::Uuid;

use super::blocks;
use super::bulk_action::BulkKind;
use crate::{Ledger, LedgerError};

/// How many history lines are searched while the index `history_person` is missing.
const MAX_UNINDEXED_LINES: i64 = 100_000;

/// History lines that are read beyond a page. They are read by id and paged by time, and the two orders differ only
/// among concurrent statements. If this were too small, a page could omit such a line.
const ORDER_MARGIN: i64 = 100;

/// One action by an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AuditEntry {
    /// When it happened, or began.
    pub at: DateTime<Utc>,
    pub actor: String,
    /// `notification`, `quarantine`, `pause`, `resume`, or the code of a [`BulkKind`].
    pub kind: String,
    /// What was done, and why.
    pub detail: String,
    /// The number of items that a bulk action has changed.
    pub count: Option<i64>,
    /// The notification, if it concerns one.
    pub notification: Option<AuditSubject>,
    /// The id, if it concerns one quarantined message.
    pub quarantined: Option<i64>,
    /// The id, if it is a bulk decision that has not been pruned.
    pub decision: Option<i64>,
    /// Its position in the log.
    pub cursor: AuditCursor,
}

/// The notification of an [`AuditEntry`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AuditSubject {
    id: Uuid,
    channel: String,
    key: String,
}

/// A position in the audit log. Its text form needs no escaping in a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditCursor {
    at: DateTime<Utc>,
    /// Orders entries with the same time.
    tiebreak: i64,
}

/// The text is not an [`AuditCursor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a position in the audit log")]
pub struct InvalidCursor;

impl fmt::Display for AuditCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.at.timestamp_micros(), self.tiebreak)
    }
}

impl FromStr for AuditCursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        let (micros, tiebreak) = text.split_once('_').ok_or(InvalidCursor)?;
        // Postgres rejects the earliest times that chrono accepts.
        let micros = micros.parse().ok().filter(|micros| *micros >= 0);
        let at = micros.and_then(DateTime::from_timestamp_micros);
        let (at, tiebreak) = at.zip(tiebreak.parse().ok()).ok_or(InvalidCursor)?;
        Ok(Self { at, tiebreak })
    }
}

impl Serialize for AuditCursor {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl Ledger {
    /// A text that changes when an operator acts. It is cheap, because it misses a single decision behind 1,000 newer history lines.
    pub async fn audit_version(&self) -> Result<String, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select concat_ws(' ',
                (select max(last_at) from bulk_action),
                (select max(greatest(since, ended_at)) from pause),
                (select max(id) from quarantine_history),
                (select max(id) from (select id, event from history order by id desc limit 1000) recent where event = 'person')
             ) as "version!""#
        );
        self.fetch_one(query).await
    }

    /// Up to `limit` entries that are older than `before`, newest first, optionally only those `by` one operator. A
    /// bulk action is one entry.
    pub async fn audit_log(
        &self,
        by: Option<&str>,
        before: Option<AuditCursor>,
        limit: u32,
    ) -> Result<Vec<AuditEntry>, LedgerError> {
        let query = sqlx::query!(
            r#"
            with bulk as materialized (
                select coalesce(range_agg(history_ids), '{}') as history_ids,
                    coalesce(range_agg(quarantine_history_ids), '{}') as quarantine_history_ids,
                    coalesce(range_agg(suppression_past_ids), '{}') as suppression_past_ids,
                    coalesce(range_agg(tstzrange(least(first_at, last_at), last_at, '[]')), '{}') as periods
                from bulk_action
            ), log (at, tiebreak, actor, kind, subject, reason, total, notification_id, quarantine_id,
                decision_id) as (
                (select at, id * 8, actor, 'notification', '', detail, null::bigint, notification_id,
                    null::bigint, null::bigint
                from history
                where event = 'person' and ($1::text is null or actor = $1)
                    and ($4::timestamptz is null or (at, id * 8) < ($4, $5::bigint))
                    and not (id <@ (select history_ids from bulk) and at <@ (select periods from bulk))
                    and id > (select case when exists (select from pg_index
                            where indexrelid = to_regclass('history_person') and indisvalid)
                        then 0 else coalesce(max(id), 0) - $3 end from history)
                order by id desc limit $2::bigint + $6::bigint)
                union all
                select at, id * 8 + 1, actor, 'quarantine', event, detail, null, null, quarantine_id, null
                from quarantine_history
                where not (id <@ (select quarantine_history_ids from bulk) and at <@ (select periods from bulk))
                union all
                select first_at, hashtext(id::text)::bigint * 8 + 2, actor, kind, subject, reason,
                    -- An erasure writes up to two lines for a notification.
                    case when kind <> 'forget' then total end, null,
                    (select quarantine_id from quarantine_history h
                        where a.total = 1 and h.id = lower(a.quarantine_history_ids)),
                    (select max(d.id) from decision d where d.id = a.decision_id and d.at <= a.first_at)
                from bulk_action a
                union all
                select since, hashtext(part || name)::bigint * 8 + 3, paused_by, 'pause', part || ' ' || name,
                    reason, null, null, null, null
                from pause
                union all
                -- One resume may end several pauses.
                select distinct ended_at, hashtext(part || name)::bigint * 8 + 4, ended_by, 'resume', part || ' ' || name,
                    coalesce(ended_for, ''), null::bigint, null::uuid, null::bigint, null::bigint
                from pause
                where ended_at is not null
                    -- Up to 0.10.0, a new pause ended the present one, at the instant at which it started.
                    and not exists (select from pause next
                        where (next.part, next.name, next.since) = (pause.part, pause.name, pause.ended_at))
                -- The rest has no bulk action: it changed nothing, or a provider or a released program did it.
                union all
                select confirmed_at, id * 8 + 5, actor, 'decision', about, reason, total, null, null, id
                from decision d
                where confirmed_at is not null
                    and not exists (select from bulk_action a where a.decision_id = d.id and d.at <= a.first_at)
                union all
                select until, id * 8 + 6, removed_by, 'suppress_remove', '', why, 1, null, null, null
                from suppression_past
                where not (id <@ (select suppression_past_ids from bulk) and until <@ (select periods from bulk))
                union all
                select at, 7, actor, 'forget', '', reason, null, null, null, null from erasure e
                where not exists (select from bulk_action a
                    where a.kind = 'forget' and a.actor = e.actor and e.at between a.first_at and a.last_at)
            )
            select h.at as "at!", h.tiebreak as "tiebreak!", h.actor as "actor!", h.kind as "kind!",
                h.subject as "subject!", h.reason as "reason!",
                coalesce(d.done + d.found_ended, h.total) as "total?", d.total + d.found_ended as "planned?",
                e.id as "id?", e.channel as "channel?", e.key as "key?",
                h.quarantine_id as "quarantine_id?", h.decision_id as "decision_id?"
            from (
                select * from log
                where ($1 is null or actor = $1) and ($4 is null or (at, tiebreak) < ($4, $5))
                order by at desc, tiebreak desc limit $2
            ) h left join entry e on e.id = h.notification_id
            -- A decision that has not changed all of its items.
            left join decision d on d.id = h.decision_id and h.kind = 'decision' and d.done < d.total
            order by h.at desc, h.tiebreak desc
            "#,
            by,
            i64::from(limit),
            MAX_UNINDEXED_LINES,
            before.map(|cursor| cursor.at),
            before.map(|cursor| cursor.tiebreak),
            ORDER_MARGIN,
        );
        let rows = self.fetch_all(query).await?;
        let entries = rows.into_iter().map(|row| AuditEntry {
            at: row.at,
            actor: row.actor,
            detail: describe(&row.kind, &row.subject, row.total, row.planned, &row.reason),
            kind: row.kind,
            count: row.total,
            notification: (row.id.zip(row.channel).zip(row.key))
                .map(|((id, channel), key)| AuditSubject { id, channel, key }),
            quarantined: row.quarantine_id,
            decision: row.decision_id,
            cursor: AuditCursor {
                at: row.at,
                tiebreak: row.tiebreak,
            },
        });
        Ok(entries.collect())
    }
}

/// The text of an entry. `planned` is the size of a decision that has changed only `total` of its items.
fn describe(
    kind: &str,
    subject: &str,
    total: Option<i64>,
    planned: Option<i32>,
    reason: &str,
) -> String {
    let total = total.unwrap_or_default();
    let items = |noun: &str| format!("{total} {noun}{}", if total == 1 { "" } else { "s" });
    let events = || match subject {
        "" => items("event"),
        ids => format!("{} ({ids})", items("event")),
    };
    let action = match serde_json::from_value(kind.into()) {
        Ok(BulkKind::Decision) => match planned {
            Some(planned) => format!("{subject} ({total} of {planned} changed)"),
            None => format!("{subject} ({total})"),
        },
        Ok(BulkKind::QuarantineTake) => {
            format!("took {} from the queue of {subject}", items("message"))
        }
        Ok(BulkKind::QuarantineRelease) => format!("released {}", items("quarantined message")),
        Ok(BulkKind::QuarantineDrop) => format!("dropped {}", items("quarantined message")),
        Ok(BulkKind::Redrive) => format!("redrove {} of {subject}", items("dead letter")),
        Ok(BulkKind::SuppressAdd) => {
            format!("added {} to the suppression list", items("recipient"))
        }
        Ok(BulkKind::SuppressRemove) => {
            format!("removed {} from the suppression list", items("recipient"))
        }
        Ok(BulkKind::Forget) => "erased a recipient's data".to_owned(),
        Ok(BulkKind::GapDeclare) => {
            format!(
                "marked {} as in doubt after a restore",
                items("notification")
            )
        }
        Ok(BulkKind::GapRelease) => format!("released {} after a restore", items("notification")),
        Ok(BulkKind::EventRetry) => format!("retried {}", events()),
        Ok(BulkKind::EventDrop) => format!("dropped {}", events()),
        Ok(BulkKind::Export) => format!("exported {} with full recipients", items("notification")),
        Ok(BulkKind::ViewReplies) => format!("viewed {} from a recipient", items("text")),
        Ok(BulkKind::Ack) => format!("acknowledged {subject}"),
        Ok(BulkKind::CancelInAdvance) => {
            format!("cancelled {} on {subject} in advance", items("key"))
        }
        Err(_) => match kind {
            "notification" => return reason.to_owned(),
            "quarantine" => subject.to_owned(),
            "pause" if subject.starts_with(blocks::PART) => format!("blocked the {subject}"),
            "resume" if subject.starts_with(blocks::PART) => format!("unblocked the {subject}"),
            "pause" => format!("paused the {subject}"),
            "resume" => format!("resumed the {subject}"),
            // Written by a later release.
            _ => format!("{kind} ({total})"),
        },
    };
    match reason {
        "" => action,
        _ => format!("{action}: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips_and_other_text_is_rejected() {
        for text in [
            "0_0",
            "1798234470123456_-17179869181",
            "1_9223372036854775807",
        ] {
            let cursor = text.parse::<AuditCursor>();
            assert_eq!(cursor.map(|cursor| cursor.to_string()).as_deref(), Ok(text));
        }
        for text in [
            "",
            "_",
            "1",
            "1_",
            "x_1",
            "-1_1",
            "1_1_1",
            "9223372036854775807_1",
        ] {
            assert_eq!(text.parse::<AuditCursor>(), Err(InvalidCursor), "{text}");
        }
    }
}
