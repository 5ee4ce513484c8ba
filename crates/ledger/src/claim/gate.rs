//! What the [send gate](nuncio_domain::gate) reads and reserves in the ledger.

use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::quota::{BudgetCharge, RecipientQuota};
use super::same_text::SameText;
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::stored_text::CONTENT_SHOWN;

/// How many of the next rows, and of the latest, are searched for a newer message. That takes about ten milliseconds.
const MAX_NEARBY_ROWS: i64 = 10_000;

/// The ledger's facts about one notification.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// A moment before `cancelled`, `suppressed` and `superseded` were read.
    pub read_at: Instant,
    /// It has the record of a [cancel](crate::claim::cancel).
    pub cancelled: bool,
    /// The recipient is on the suppression list that the channel obeys. A claim does not read its category's.
    pub suppressed: bool,
    /// A newer notification of its stream was claimed.
    pub superseded: bool,
    /// For channels with `latest_only`: the recipient has a newer message. A claim does not read it.
    pub has_newer: bool,
    /// For channels with `resend.latest_only`: [`Ledger::has_newer_sent`], and a moment before it was read.
    pub overtaken: Option<(bool, Instant)>,
    /// For resends under at-most-once: [`Ledger::is_absent_resend_replaced`], and a moment before it was read.
    pub replaced: Option<(bool, Instant)>,
    /// A moment before the pauses were read. A claim does not read them.
    pub pauses_read_at: Option<Instant>,
    /// An operator has paused the channel.
    pub channel_paused: bool,
    /// An operator has paused the provider.
    pub provider_paused: bool,
    /// An operator has blocked a range with the recipient. Read with the pauses.
    pub range_blocked: bool,
    /// For channels with `same_text_within`.
    pub same_text: SameText,
    /// For channels with `per_recipient`: whether the notification is within it, and a moment before that was decided.
    pub recipient_quota: Option<(RecipientQuota, Instant)>,
    /// For channels with `budget`.
    pub budget: BudgetState,
    /// The database's clock, for `send_window`, and a moment before it was read. A claim does not read it.
    pub clock: Option<(DateTime<Utc>, Instant)>,
}

/// Whether the budget covers this request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetState {
    /// Not decided yet.
    Uncharged,
    /// It does, by a charge that no request has used yet.
    Charged(BudgetCharge),
    /// It does, by a charge that stands: this request or its original may have sent the message.
    Spent,
    /// It does not.
    Exhausted,
}

impl Snapshot {
    /// The facts implied by a successful claim that began at `read_at`.
    #[must_use]
    pub const fn of_claim(read_at: Instant) -> Self {
        Self {
            read_at,
            cancelled: false,
            suppressed: false,
            superseded: false,
            has_newer: false,
            overtaken: None,
            replaced: None,
            pauses_read_at: None,
            channel_paused: false,
            provider_paused: false,
            range_blocked: false,
            same_text: SameText::Unreserved,
            recipient_quota: None,
            budget: BudgetState::Uncharged,
            clock: None,
        }
    }

    /// Takes the facts of a newer snapshot, and keeps the reservations that it did not decide.
    pub fn update(&mut self, newer: Self) {
        *self = Self {
            same_text: std::mem::replace(&mut self.same_text, SameText::Unreserved),
            overtaken: self.overtaken,
            replaced: self.replaced,
            recipient_quota: newer.recipient_quota.or(self.recipient_quota),
            budget: match newer.budget == BudgetState::Uncharged {
                true => self.budget,
                false => newer.budget,
            },
            ..newer
        };
    }
}

impl Ledger {
    /// Whether this notification's next request would be a replay or an automatic resend, although a provider has
    /// accepted a newer one of its channel to its recipient. Only those count that arrived `within` this time after
    /// it. No index has the recipient, so without `per_recipient` it can miss one amid a large campaign.
    pub async fn has_newer_sent(
        &self,
        id: Uuid,
        recipient: &str,
        within: Duration,
        is_replay: bool,
    ) -> Result<bool, LedgerError> {
        let query = named_query!(
            "find a newer sent message",
            {
                "id": "uuid" = id,
                "period": "float8" = seconds(within),
                "is_replay": "bool" = is_replay,
                "content_shown": "text" = CONTENT_SHOWN,
                "recipient_hash": "bytea" = self.list_key().await?.hash(recipient),
                "max_nearby_rows": "bigint" = MAX_NEARBY_ROWS,
            },
            r#"select exists (
                with later as not materialized (
                    select id, recipient, accepted_at from entry
                    where accepted_at > due and accepted_at <= due + make_interval(secs => arg.period)
                )
                -- The candidates are the rows in the recipient's quota, and the first and last rows of the period.
                select from (
                    select unnest(ids) as id from recipient_quota where channel = own.channel and recipient = arg.recipient_hash
                    union all
                    select id from (
                        (table later order by accepted_at limit arg.max_nearby_rows)
                        union all (table later order by accepted_at desc limit arg.max_nearby_rows)) nearby
                    where recipient = own.recipient
                ) candidate, lateral (select * from notification where id = candidate.id offset 0) newer
                -- Keep those that were sent to this recipient, and have not been reported as undelivered.
                where newer.accepted_at > due and newer.accepted_at <= due + make_interval(secs => arg.period)
                    and newer.channel = own.channel and newer.recipient = own.recipient and newer.phase = 'sent'
                    -- The row does not show a failure while its delivery resend is pending.
                    and exists (select from notification_requests(newer.id) r
                        where r.outcome = 'accepted' and (r.delivery in ('undelivered', 'bounced')) is not true)
                    -- One that had expired by then was lost, not overtaken.
                    and (newer.settled_at > own.expires_at) is not true) as "overtaken!"
             from arg, notification own, greatest(own.accepted_at, own.send_at) as due
             where own.id = arg.id and own.recipient <> no_recipient() and (arg.is_replay or own.phase = 'sent' or (
                -- A claim is an automatic resend if the resolver, and no operator since, has queued it.
                select actor = 'resolver' from history
                where notification_id = arg.id
                    and (actor = 'resolver' or event = 'person' and not starts_with(detail, arg.content_shown))
                order by id desc limit 1))"#
        );
        let row = self.fetch_optional(query).await?;
        Ok(row.is_some_and(|row| row.overtaken))
    }
}
