//! Stores why `resend_absent` has not resent a notification, and finds the newer messages that replace one.
//!
//! Under at-most-once, a newer message to the recipient stops `resend_absent`, even if its resend was already queued. A
//! message is newer if it was neither accepted nor due before the original.

use std::collections::{HashMap, HashSet};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::named_query::named_query;
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};

/// Entries that one statement searches for replacements, well within its timeout. Recipients have no index.
const SEARCH_PAGE: i64 = 100_000;

/// The result of the last check of a notification.
#[derive(Clone, Debug)]
pub struct StoredHold {
    pub hold: AbsenceHold,
    pub checked_at: DateTime<Utc>,
    /// Until then it needs no operator. This lapses unless a resolver renews it.
    pub waits_until: Option<DateTime<Utc>>,
}

impl Ledger {
    /// Omits a hold that a later request has outdated, or that a newer release wrote.
    pub async fn absence_holds(
        &self,
        ids: &[Uuid],
    ) -> Result<HashMap<Uuid, StoredHold>, LedgerError> {
        if ids.is_empty() {
            return Ok(HashMap::new());
        }
        let query = sqlx::query!(
            r#"select notification_id, absence_hold as "reason!", absence_record, absence_checked_at as "checked_at!",
                absence_waits_until
             from request_scope where notification_id = any($1) and absence_hold is not null
                and (absence_hold = 'replaced'
                    or absence_checked_at >= (select e.last_request_at from entry e where e.id = notification_id))"#,
            ids,
        );
        let holds = self.fetch_all(query).await?.into_iter().filter_map(|row| {
            let stored = StoredHold {
                hold: HoldReason::from_name(&row.reason)?.naming(row.absence_record.as_deref()),
                checked_at: row.checked_at,
                waits_until: row.absence_waits_until,
            };
            Some((row.notification_id, stored))
        });
        Ok(holds.collect())
    }

    pub async fn record_absence_hold(
        &self,
        id: Uuid,
        stored: &StoredHold,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update request_scope set absence_hold = $2, absence_record = $3, absence_checked_at = $4, absence_waits_until = $5
             where notification_id = $1",
            id,
            stored.hold.reason.as_str(),
            stored.hold.record.as_deref(),
            stored.checked_at,
            stored.waits_until,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Whether this notification's next request is the resend of `resend_absent`, and a newer message has replaced it.
    pub async fn is_absent_resend_replaced(&self, id: Uuid) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from provider_request r where notification_id = $1 and resent_absent_at is not null
                -- An operator's later resend is deliberate.
                and not exists (select from history h where h.notification_id = $1 and h.at > r.resent_absent_at
                    and code = 'resent_by_operator')) as "is_automatic!""#,
            id,
        );
        Ok(self.fetch_one(query).await? && !self.hold_replaced(&[id]).await?.is_empty())
    }

    /// Returns those of these notifications whose recipient has a newer one on the channel that is sent, due or in doubt,
    /// and records that as their hold. A search resumes where the previous one stopped, so repeating it is cheap.
    pub async fn hold_replaced(&self, ids: &[Uuid]) -> Result<HashSet<Uuid>, LedgerError> {
        let (mut left, mut replaced, mut start) =
            (ids.to_vec(), HashSet::new(), DateTime::<Utc>::UNIX_EPOCH);
        while !left.is_empty() {
            let query = named_query!(
                "find replacements",
                {
                    "ids": "uuid[]" = &left,
                    "start": "timestamptz" = start,
                    "page_size": "bigint" = SEARCH_PAGE,
                },
                r#", own as materialized (
                    select id, channel, lower(recipient) as recipient, accepted_at, greatest(accepted_at, send_at) as due,
                        greatest(accepted_at,
                            (select max(replacement_search_from) from request_scope where notification_id = id)) as search_from
                    from arg, entry where id = any(arg.ids) and recipient <> no_recipient()
                ), page as materialized (
                    select since, (select accepted_at from entry where accepted_at > since
                        order by accepted_at offset (select page_size from arg) limit 1) as until
                    from arg, greatest(arg.start, (select coalesce(min(search_from), now()) from own)) as since
                ), later as materialized (
                    select id, channel, lower(recipient) as recipient, accepted_at, greatest(accepted_at, send_at) as due,
                        phase in ('sending', 'sent') or doubt_since is not null and sends > 0
                            or phase = 'queued' and coalesce(send_at <= now(), true) and (select true from history
                                where notification_id = entry.id and event = 'cancel' limit 1) is null as replaces
                    from entry
                    where accepted_at >= (select since from page) and accepted_at < (select coalesce(until, 'infinity') from page)
                        and (lower(recipient) in (select recipient from own) and phase not in ('expired', 'superseded', 'cancelled')) is true
                ), found as (
                    select own.id, own.search_from, min(later.accepted_at) as first_at,
                        min(later.id::text) filter (where replaces and later.due >= own.due) as replacement
                    from own left join later on (later.channel, later.recipient) = (own.channel, own.recipient)
                        and later.id <> own.id and later.accepted_at >= own.accepted_at
                    group by 1, 2
                ), recorded as (
                    update request_scope set
                        -- It stops at a message that may become due, and before those that may be uncommitted.
                        replacement_search_from = greatest(search_from,
                            case when search_from >= since then least(first_at, until, now() - interval '1 minute') end),
                        absence_hold = case when replacement is null then nullif(absence_hold, 'replaced') else 'replaced' end,
                        absence_record = coalesce(replacement, absence_record),
                        absence_checked_at = case when replacement is null then absence_checked_at else now() end,
                        absence_waits_until = case when replacement is null then absence_waits_until end
                    from found, page where notification_id = found.id
                )
                select until as "until?", array(select id from found where replacement is not null) as "replaced!" from page"#
            );
            let page = self.fetch_one(query).await?;
            replaced.extend(page.replaced);
            left.retain(|id| !replaced.contains(id));
            let Some(until) = page.until else { break };
            start = until;
        }
        Ok(replaced)
    }
}
