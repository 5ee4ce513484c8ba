//! The failed messages that nuncio offers to resend, because they failed neither for their recipient nor for their content.
//!
//! An incident offers its own (see [`super::incident`]). On an at-least-once channel, the channel offers the rest.

use std::collections::{HashMap, HashSet};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::filter::Subset;
use crate::named_query::named_query;
use crate::operator::bulk_action::{BulkAction, BulkKind};
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::receipt::FailureCause;
use nuncio_domain::send::failure;

/// This many of the day's latest failures are read. So many have an incident, which offers them all.
const MAX_FAILURES: i64 = 10_000;

/// Recipients have no index by default, so this many of the latest messages are searched for a repeat.
const MAX_SEARCHED: i64 = 200_000;

/// The code under which a channel's offer is acknowledged. It is not that of a finding.
pub const OFFER_CODE: &str = Subset::Offered.as_str();

/// What the ledger has recorded about a `failed` message.
pub(super) struct RecordedFailure<'a> {
    pub channel: &'a str,
    pub provider: &'a str,
    pub reason: Option<&'a str>,
    pub code: Option<&'a str>,
    pub cause: Option<&'a str>,
    pub text: Option<&'a str>,
}

impl Ledger {
    /// Applies [`failure::allows_resend`]. An account's limit may guard against fraud, so it counts only under at-least-once.
    pub(super) fn allows_resend(&self, one: &RecordedFailure<'_>) -> bool {
        let (code, text) = (one.code.unwrap_or_default(), one.text.unwrap_or_default());
        let is_limit = self.offers.account_limits.get(one.provider);
        let is_account_limit = is_limit.is_some_and(|is_limit| is_limit(code, text))
            && self.offers.channels.iter().any(|name| name == one.channel);
        let cause = one.cause.and_then(FailureCause::from_name);
        failure::allows_resend(one.reason, cause, is_account_limit)
    }
}

/// A message that its channel offers to resend.
pub struct OfferedMessage {
    pub id: Uuid,
    pub channel: String,
    pub failed_at: DateTime<Utc>,
}

/// Which failed messages have the same recipient and text as a message under another key.
#[derive(Default)]
pub struct RepeatSearch {
    /// The other message has since been sent or may still be, or is a later one among the given ids, which is resent in their place.
    pub repeated: HashSet<Uuid>,
    /// A later message to their recipient has lost its text, or there are too many recent messages to search them all.
    pub unchecked: HashSet<Uuid>,
}

impl Ledger {
    /// The messages that one channel offers, or all channels, the latest to fail first. Each is offered for a day after it
    /// first failed, unless an operator has acknowledged it or an incident has it.
    pub async fn offered_messages(
        &self,
        channel: Option<&str>,
    ) -> Result<Vec<OfferedMessage>, LedgerError> {
        let mut offered = self.resendable_failures(channel).await?;
        if offered.is_empty() {
            return Ok(offered);
        }
        // An acknowledged incident keeps only what had failed by then.
        let mut kept_until = HashMap::new();
        for (incident, acknowledged_at) in self.recent_incidents().await? {
            let channels = &incident.channels;
            if offered.iter().any(|it| channels.contains_key(&it.channel)) {
                let until = acknowledged_at.unwrap_or(DateTime::<Utc>::MAX_UTC);
                for id in Box::pin(self.failed_messages(&incident)).await? {
                    let kept = kept_until.entry(id).or_insert(until);
                    *kept = until.max(*kept);
                }
            }
        }
        offered.retain(|it| kept_until.get(&it.id) < Some(&it.failed_at));
        let ids = Vec::from_iter(offered.iter().map(|it| it.id));
        let repeated = self.find_repeats(&ids).await?.repeated;
        offered.retain(|it| !repeated.contains(&it.id));
        Ok(offered)
    }

    /// The failures that a channel may offer, including those that an incident has or that have a repeat.
    pub async fn resendable_failures(
        &self,
        only: Option<&str>,
    ) -> Result<Vec<OfferedMessage>, LedgerError> {
        let mut channels = self.offers.channels.clone();
        channels.retain(|name| only.is_none_or(|only| only == name));
        if channels.is_empty() {
            return Ok(Vec::new());
        }
        let query = named_query!(
            "find the failures to offer",
            {
                "channels": "text[]" = &channels,
                "max_failures": "bigint" = MAX_FAILURES,
                "offer_code": "text" = OFFER_CODE,
            },
            r#", acknowledged as materialized (
                select channel, max(at) as at from arg, acknowledgement where code = arg.offer_code group by channel
            )
            select n.id as "id!", n.channel as "channel!", provider as "provider!", settled_at as "failed_at!",
                d.reason as "reason?", d.code, d.cause, last_text
            from arg, lateral (
                select id, channel, provider, recipient, stream, seq, expires_at, settled_at, last_text, delivery,
                    is_erased(content) as is_erased
                from entry
                where phase = 'failed' and phase <> 'sent' and settled_at > now() - interval '1 day'
                    and channel = any(arg.channels)
                order by settled_at desc limit arg.max_failures) n
            -- The latest failure, and the time of the first.
            cross join lateral (
                select reason, code, cause, min(at) over () as first_at from error_detail
                where notification_id = n.id and status = 'failed' order by at desc limit 1) d
            where d.first_at > now() - interval '1 day' and coalesce(expires_at > now(), true)
                and not n.is_erased and recipient <> no_recipient() and delivery is null
                and (settled_at <= (select at from acknowledged a where a.channel = n.channel)) is not true
                and (select true from history where notification_id = n.id and event = 'cancel' limit 1) is null
                and (select is_behind_stream(n.seq, n.id, s.seq, s.taken_by) from stream s
                    where s.channel = n.channel and s.name = n.stream) is not true
            order by settled_at desc"#
        );
        let mut rows = self.fetch_all(query).await?;
        rows.retain(|row| {
            self.allows_resend(&RecordedFailure {
                channel: &row.channel,
                provider: &row.provider,
                reason: row.reason.as_deref(),
                code: row.code.as_deref(),
                cause: row.cause.as_deref(),
                text: row.last_text.as_deref(),
            })
        });
        let offered = rows.into_iter().map(|row| OfferedMessage {
            id: row.id,
            channel: row.channel,
            failed_at: row.failed_at,
        });
        Ok(offered.collect())
    }

    /// Searches for repeats of the failed notifications among `ids`.
    pub async fn find_repeats(&self, ids: &[Uuid]) -> Result<RepeatSearch, LedgerError> {
        if ids.is_empty() {
            return Ok(RepeatSearch::default());
        }
        let query = named_query!(
            "find repeats of failed messages",
            {
                "ids": "uuid[]" = ids,
                "max_searched": "bigint" = MAX_SEARCHED,
            },
            r#", failed as materialized (
                select e.* from arg, unnest(arg.ids) u(id) cross join lateral (
                    select id, lower(recipient) as recipient, accepted_at as at from entry
                    where id = u.id and (phase = 'failed') is true offset 0) e
            ),
            -- The other messages to their recipients, unless those have certainly not arrived or are scheduled.
            -- A retry may follow a message that was accepted later.
            others as (
                select id, lower(recipient) as recipient,
                    case when due_at is not null then 'infinity' else greatest(accepted_at, settled_at) end as at
                from arg, lateral (
                    select id, recipient, accepted_at, send_at, due_at, settled_at, phase, delivery from entry
                    where accepted_at >= (select min(at) - interval '1 hour' from failed)
                    order by accepted_at desc limit arg.max_searched) latest
                where lower(recipient) in (select recipient from failed)
                    and phase in ('queued', 'sending', 'parked', 'sent', 'unconfirmed')
                    and (delivery in ('undelivered', 'bounced') or send_at > now()) is not true
            ),
            -- Content is read only for recipients with several messages.
            compared as (
                select id, is_failed, recipient, at, own.*
                from (select *, count(*) over (partition by recipient) as messages
                    from (select *, true as is_failed from failed union all select *, false from others) both_kinds) m,
                    lateral (select sha256(content_without_metadata(content)) as text, is_erased(content)
                        from entry where id = m.id offset 0) own
                where messages > 1
            )
            select id as "id!", rank > 1 as "is_repeated!" from (
                select id, is_failed, at, max(at) filter (where is_erased) over (partition by recipient) as last_erased,
                    row_number() over (partition by recipient, text order by at desc, is_failed, id) as rank
                from compared) ranked
            where is_failed and (rank > 1 or last_erased > at)
            -- The search has not reached back to these.
            union all select id, false from failed where at - interval '1 hour' < (
                select accepted_at from entry where accepted_at >= (select min(at) - interval '1 hour' from failed)
                order by accepted_at desc offset (select max_searched from arg) limit 1)"#
        );
        let mut search = RepeatSearch::default();
        for row in self.fetch_all(query).await? {
            if row.is_repeated {
                search.repeated.insert(row.id);
            } else {
                search.unchecked.insert(row.id);
            }
        }
        Ok(search)
    }

    /// Ends a channel's offer of what had failed by `shown_at`, or else by now, together with the audit entry.
    pub async fn acknowledge_offer(
        &self,
        channel: &str,
        shown_at: Option<DateTime<Utc>>,
        headline: &str,
        by: &str,
        reason: &str,
    ) -> Result<(), LedgerError> {
        let subject = format!("{OFFER_CODE} ({headline})");
        let action = BulkAction::new(BulkKind::Ack, by, reason).on_items(&[&subject]);
        let query = sqlx::query_scalar!(
            "-- An incident that reaches back before its beginning needs the earlier ones.
             with pruned as (delete from acknowledgement where code = $1 and channel = $2 and at < now() - interval '7 days'),
             inserted as (insert into acknowledgement (code, channel, headline, actor, reason, at)
                values ($1, $2, $3, $4, $5, least($7, now())))
             select record_bulk_action($6, 1, null, null)",
            OFFER_CODE,
            channel,
            headline,
            by,
            reason,
            action.param(),
            shown_at,
        );
        self.fetch_one(query).await?;
        Ok(())
    }
}
