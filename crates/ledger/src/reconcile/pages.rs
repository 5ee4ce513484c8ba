//! Reads a run's records, and the current state of its notifications, in pages of whole recipients.

use std::ops::Range;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::refusals::KnownRefusal;
use super::runs::RunClaim;
use crate::claim::content::{read_content, read_segments};
use crate::{Ledger, LedgerError, count};
use nuncio_domain::evidence::log_record::{LogRecord, RecordMeaning};
use nuncio_domain::evidence::matching::{DueTimes, Period, UnnamedRecord};
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_domain::request::ProviderRequest;
use nuncio_domain::send::error_code;

/// The most notifications, and the most records, in a page. It bounds the memory of a run.
const PAGE: i64 = 5000;

/// The bits of a position that vary for one recipient: see `reconcile_position` in the schema.
const WITHIN_RECIPIENT: i64 = 0xffff_ffff;

/// One more than the highest position.
pub const END_POSITION: i64 = 1 << 52;

/// Notifications, and all records that could belong to them.
#[derive(Clone, Debug, Default)]
pub struct StagedPage {
    pub rows: Vec<ComparedRow>,
    pub records: Vec<StagedRecord>,
    /// Loaded only on demand.
    pub known_refusals: Vec<KnownRefusal>,
    /// The page has only part of a recipient with very many messages, so nothing can be matched by recipient.
    pub is_partial: bool,
    /// Where the next page starts.
    pub next: i64,
}

/// A notification as it is now.
#[derive(Clone, Debug)]
pub struct ComparedRow {
    pub id: Uuid,
    pub channel: String,
    pub key: String,
    /// Empty if it was erased.
    pub recipient: String,
    /// The [`sender_key`] of the `from` of an SMS, or else of its channel's. Empty if that is unknown.
    pub sender: String,
    /// The text of an SMS. The subjects of emails are loaded only on demand.
    pub text: Option<String>,
    /// The segments of an SMS.
    pub segments: u32,
    /// `keep_content` has erased it, so only its id or reference can end its doubt.
    pub content_erased: bool,
    pub phase: Phase,
    /// The fencing token for a transition.
    pub attempt: u32,
    /// Requests that were or may have been made.
    pub sends: u32,
    /// The generation of its send key.
    pub generation: u32,
    /// Earlier generations were undelivered, and an operator has resent it.
    pub first_generation: u32,
    /// Resends while in doubt.
    pub possible_duplicates: u32,
    /// It was resent because a lookup did not find it.
    pub resent_on_absence: bool,
    /// The provider of the last attempt.
    pub provider: String,
    pub provider_id: Option<String>,
    /// The ids of the messages that an operator has resent, where they are known.
    pub earlier_ids: Vec<String>,
    /// Its requests, if it was resent. Some may be missing.
    pub requests: Vec<ProviderRequest>,
    pub delivery: Option<Delivery>,
    /// An attempt's outcome is unknown.
    pub is_in_doubt: bool,
    /// The providers that may have sent it in a gap: its own, and its channel's. Otherwise empty.
    pub gap_providers: Vec<String>,
    /// A worker holds the claim.
    pub is_held: bool,
    /// The response to its last request proved it sent.
    pub is_answered: bool,
    /// When the ledger accepted it.
    pub accepted_at: DateTime<Utc>,
    /// When it became due.
    pub due: DueTimes,
    /// The first request under its send key.
    pub first_request_at: Option<DateTime<Utc>>,
    /// The last moment at which a request can have been made.
    pub last_request_at: Option<DateTime<Utc>>,
}

impl ComparedRow {
    /// How many messages the ledger accounts for: the first, resends in doubt, and an operator's resends.
    #[must_use]
    pub const fn counted_messages(&self) -> usize {
        (self.possible_duplicates + self.first_generation) as usize
    }

    /// The period of its requests under all its send keys.
    #[must_use]
    pub fn request_period(&self) -> Period {
        let first = self.first_request_at.filter(|_| self.generation == 1);
        // A message that was published again after a gap may have been sent before it was accepted.
        let starts = self.requests.iter().filter_map(|it| it.requested_at);
        let first = starts.fold(first.unwrap_or(self.accepted_at), Ord::min);
        // The row does not have the time of a delivery resend.
        let ends = self.requests.iter().filter_map(|it| it.ended_at);
        (
            first,
            ends.chain(self.last_request_at).fold(first, Ord::max),
        )
    }
}

/// All records of one message, merged.
#[derive(Clone, Debug, Default)]
pub struct StagedRecord {
    /// Unique in its run. Empty outside a run.
    pub identity: String,
    pub provider_id: Option<String>,
    /// See [`LogRecord::rejected`].
    pub is_rejected: bool,
    /// The send key.
    pub reference: Option<Uuid>,
    /// The notification that had its send key or id when it was staged.
    pub owner: Option<Uuid>,
    /// In lower case. Only without an owner, or from a relay's log.
    pub recipient: Option<String>,
    /// The text, subject or Message-ID, likewise.
    pub content: Option<String>,
    pub sender: Option<String>,
    /// The time of its first record.
    pub at: DateTime<Utc>,
    /// The highest delivery status.
    pub delivery: Option<Delivery>,
    /// The time of the record with that status.
    pub delivery_at: DateTime<Utc>,
    pub error_code: Option<String>,
    /// Why it is undelivered.
    pub cause: Option<FailureCause>,
    /// The time of the last record with an opt-out.
    pub opted_out_at: Option<DateTime<Utc>>,
    /// SMS segments.
    pub segments: Option<i32>,
    /// The price, in millionths.
    pub cost_micros: Option<i64>,
    pub currency: Option<String>,
}

impl From<LogRecord> for StagedRecord {
    fn from(record: LogRecord) -> Self {
        Self {
            identity: String::new(),
            provider_id: record.provider_id,
            is_rejected: record.rejected,
            reference: record.reference,
            owner: None,
            recipient: record.to.map(|to| to.to_ascii_lowercase()),
            content: record.text,
            sender: record.from,
            at: record.at,
            delivery: record.delivery,
            delivery_at: record.at,
            error_code: record.error_code.as_deref().and_then(error_code::clean),
            cause: record.cause,
            opted_out_at: record.opted_out.then_some(record.at),
            segments: record.segments.and_then(|count| count.try_into().ok()),
            cost_micros: record.cost.as_ref().map(|cost| cost.micros),
            currency: record.cost.map(|cost| cost.currency),
        }
    }
}

impl StagedRecord {
    #[must_use]
    pub fn as_unnamed(&self) -> UnnamedRecord<'_> {
        UnnamedRecord {
            to: self.recipient.as_deref().unwrap_or_default(),
            from: self.sender.as_deref(),
            text: self.content.as_deref(),
            at: Some(self.at),
            has_reference: self.reference.is_some(),
            is_opt_out: self.is_rejected && self.opted_out_at.is_some(),
        }
    }

    /// "a refusal with error 21211", for the history.
    #[must_use]
    pub fn describe_refusal(&self) -> String {
        let kind = self.opted_out_at.map_or("a refusal", |_| "an opt-out");
        self.error_code.as_ref().map_or_else(
            || kind.to_owned(),
            |code| format!("{kind} with error {code}"),
        )
    }

    #[must_use]
    pub fn meaning(&self) -> RecordMeaning {
        let (code, opted_out) = (self.error_code.as_deref(), self.opted_out_at.is_some());
        RecordMeaning::of(self.is_rejected, code, self.cause, opted_out)
    }
}

impl Ledger {
    /// The page that starts at a position. The first starts at 0, and the last ends at [`END_POSITION`].
    pub async fn staged_page(
        &self,
        claim: RunClaim,
        start: i64,
    ) -> Result<StagedPage, LedgerError> {
        let query = sqlx::query_scalar!(
            "select least(
                (select position from reconcile_row where run = $1 and position >= $2
                    order by position offset $3 limit 1),
                (select position from reconcile_record where run = $1 and position >= $2
                    order by position offset $3 limit 1))",
            claim.id,
            start,
            PAGE,
        );
        let end = page_end(start, self.fetch_one(query).await?.unwrap_or(END_POSITION));
        let is_split = (start | end) & WITHIN_RECIPIENT != 0;
        Ok(StagedPage {
            records: self.staged_records(claim, start..end).await?,
            rows: self.read_rows(Some(claim), start..end, &[]).await?,
            is_partial: is_split && self.has_staged_rows(claim, start).await?,
            known_refusals: Vec::new(),
            next: end,
        })
    }

    /// These notifications, outside any run.
    pub async fn compared_rows(&self, ids: &[Uuid]) -> Result<Vec<ComparedRow>, LedgerError> {
        self.read_rows(None, 0..0, ids).await
    }

    /// The senders of the records that have a notification's id or send key.
    pub async fn matched_senders(&self, claim: RunClaim) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select distinct sender as "sender!" from reconcile_record
               where run = $1 and owner is not null and sender is not null"#,
            claim.id,
        );
        self.fetch_all(query).await
    }

    /// Whether the recipient at this position has any notification.
    async fn has_staged_rows(&self, claim: RunClaim, position: i64) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from reconcile_row where run = $1 and position between $2 and $3) as "has!""#,
            claim.id,
            position & !WITHIN_RECIPIENT,
            position | WITHIN_RECIPIENT,
        );
        self.fetch_one(query).await
    }

    async fn staged_records(
        &self,
        claim: RunClaim,
        positions: Range<i64>,
    ) -> Result<Vec<StagedRecord>, LedgerError> {
        let query = sqlx::query_as!(
            StagedRecord,
            r#"select identity, case when has_id then split_part(identity, chr(10), 1) end as "provider_id?",
                is_rejected, reference, owner, recipient,
                content, sender, at, delivery::delivery as "delivery?: Delivery", delivery_at, error_code,
                opted_out_at, segments, cost_micros, currency,
                case when delivery = 'undelivered' then cause end as "cause?: FailureCause"
               from reconcile_record where run = $1 and position >= $2 and position < $3 order by at"#,
            claim.id,
            positions.start,
            positions.end,
        );
        self.fetch_all(query).await
    }

    /// The notifications at these positions of a run, and those with these ids.
    async fn read_rows(
        &self,
        claim: Option<RunClaim>,
        positions: Range<i64>,
        ids: &[Uuid],
    ) -> Result<Vec<ComparedRow>, LedgerError> {
        let mut rows = self.read_entries(claim, positions, ids).await?;
        let resent = rows.iter().filter(|row| row.counted_messages() > 1);
        let resent: Vec<Uuid> = resent.map(|row| row.id).collect();
        if !resent.is_empty() {
            let mut requests = self.requests(&resent).await?;
            for row in &mut rows {
                row.requests = requests.remove(&row.id).unwrap_or_default();
            }
        }
        Ok(rows)
    }

    /// [`Ledger::read_rows`] without their requests.
    async fn read_entries(
        &self,
        claim: Option<RunClaim>,
        positions: Range<i64>,
        ids: &[Uuid],
    ) -> Result<Vec<ComparedRow>, LedgerError> {
        self.run(async |connection| {
            sqlx::query!(
                r#"
                select n.id as "id!", n.channel as "channel!", n.key as "key!", n.recipient as "recipient!",
                    case when is_sms_recipient(n.recipient) then n.content end as "content?",
                    is_content_erased(n.content) as "content_erased!",
                    n.phase as "phase!: Phase", n.attempt as "attempt!", n.sends as "sends!",
                    n.generation as "generation!", counted_resends(n.id, n.possible_duplicates) as "possible_duplicates!",
                    coalesce((select resent_generation from entry where id = n.id and n.generation > 1), 1) as "first_generation!",
                    n.provider as "provider!", n.provider_id as "provider_id?", n.delivery as "delivery?: Delivery",
                    array(select provider_id from resent_message where notification_id = n.id) as "earlier_ids!",
                    case when n.sends > 1 then (select count(*) > 0 from history
                        where notification_id = n.id and code = 'resent_on_absence')
                        else false end as "resent_on_absence!",
                    n.send_at as "send_at?",
                    (select last_request_at from gap_row where notification_id = n.id
                        and (scheduled or (select fingerprint is not null from gap_arrival where notification_id = n.id)))
                        as "after_gap?",
                    n.doubt_since is not null as "is_in_doubt!",
                    (n.doubt_generation = gap_generation()) is true as "is_in_gap!",
                    coalesce(n.phase = 'sending' and n.last_request_at > now()
                        and is_request_lease(n.due_at, n.last_request_at), false) as "is_held!",
                    coalesce(n.settled_by = 'answer', false) as "is_answered!",
                    n.accepted_at as "accepted_at!", n.first_request_at as "first_request_at?",
                    case when n.last_request_at is not null
                        then least(n.last_request_at, n.settled_at, now()) end as "last_request_at?"
                from (
                    select notification_id from reconcile_row where run = $1 and position >= $2 and position < $3
                    union all
                    select distinct unnest($4::uuid[])
                ) r
                -- The offset keeps the planner from starting with all of `entry`.
                cross join lateral (select * from notification where id = r.notification_id offset 0) n
                "#,
                claim.map(|claim| claim.id),
                positions.start,
                positions.end,
                ids,
            )
            .map(|row| (row.content.as_deref().and_then(|it| read_content(it).ok()).unwrap_or_default(), row))
            .map(|(content, row)| ComparedRow {
                sender: content
                    .from
                    .as_deref()
                    .or_else(|| self.consent().default_sender(&row.channel, &row.provider))
                    .map(sender_key)
                    .unwrap_or_default(),
                gap_providers: self
                    .consent()
                    .providers_of(&row.channel)
                    .chain([&*row.provider])
                    .filter(|_| row.is_in_gap)
                    .map(str::to_owned)
                    .collect(),
                id: row.id,
                channel: row.channel,
                key: row.key,
                recipient: row.recipient,
                segments: row.content.as_deref().and_then(read_segments).unwrap_or_default(),
                content_erased: row.content_erased,
                text: content.text,
                phase: row.phase,
                attempt: count(row.attempt),
                sends: count(row.sends),
                generation: count(row.generation),
                first_generation: count(row.first_generation),
                possible_duplicates: count(row.possible_duplicates),
                resent_on_absence: row.resent_on_absence,
                provider: row.provider,
                provider_id: row.provider_id,
                earlier_ids: row.earlier_ids,
                requests: Vec::new(),
                due: DueTimes {
                    send_at: row.send_at,
                    after_gap: row.after_gap,
                },
                delivery: row.delivery,
                is_in_doubt: row.is_in_doubt,
                is_held: row.is_held,
                is_answered: row.is_answered,
                accepted_at: row.accepted_at,
                first_request_at: row.first_request_at,
                last_request_at: row.last_request_at,
            })
            .fetch_all(connection)
            .await
        })
        .await
    }
}

/// Ends a page before `limit`, and between two recipients unless one of them fills it alone.
fn page_end(start: i64, limit: i64) -> i64 {
    let next_recipient = (start | WITHIN_RECIPIENT) + 1;
    if limit < next_recipient {
        limit.max(start + 1)
    } else if start & WITHIN_RECIPIENT != 0 {
        next_recipient
    } else {
        limit & !WITHIN_RECIPIENT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recipient_that_fills_a_page_is_split() {
        let at = |recipient: i64, id: i64| (recipient << 32) | id;
        assert_eq!(page_end(0, at(7, 5)), at(7, 0));
        assert_eq!(page_end(at(7, 0), at(7, 5)), at(7, 5));
        assert_eq!(page_end(at(7, 5), at(7, 5)), at(7, 6));
        assert_eq!(page_end(at(7, 6), at(9, 1)), at(8, 0));
        assert_eq!(page_end(at(8, 0), END_POSITION), END_POSITION);
    }
}
