//! Inserts a batch: through the [fast path](super::fast_path) if possible, otherwise with a statement that decides
//! each row's phase.

use std::collections::{HashMap, HashSet};
use std::iter::zip;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::content::stored;
use super::latest_only::RecipientColumns;
use crate::{Ledger, LedgerError, seconds, to_deadline, to_usize};
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::phase::Phase;

/// Parameters shared by all claims of a batch. Scalars are cheaper for Postgres than arrays of equal values.
#[derive(Clone, Debug)]
pub struct ClaimTerms {
    pub channel: Arc<str>,
    /// The provider to send through.
    pub provider: Arc<str>,
    pub lease: Duration,
    /// The suppression list that applies, if any.
    pub suppression: Option<Kind>,
    /// The retention of final rows. An older message may have had a row that was pruned.
    pub retention: Duration,
    /// Queue the rows as due now instead of claiming them.
    pub queued: bool,
    /// Record when each row was asked for: see [`super::latest_only`].
    pub records_recipients: bool,
    /// The messages come straight from their producer, so their arrival is as good as a timestamp.
    pub is_from_caller: bool,
    /// A statement that starts later inserts nothing, because its caller has been refused.
    pub deadline: Option<DateTime<Utc>>,
    /// Queue a row whose recipient has had an undelivered message within this time, so that it can be diverted.
    pub diversion_look_back: Option<Duration>,
}

/// A notification to insert.
#[derive(Clone)]
pub struct NewClaim {
    pub notification: Arc<Notification>,
    pub request_hash: [u8; 32],
    /// The broker has delivered it before.
    pub redelivered: bool,
    /// It sets `reschedule`, so its timestamp is that of the change, and the notification may be older.
    pub reschedule: bool,
}

/// A batch as columns: the first message of each key, sorted so that concurrent batches lock in the same order.
pub(crate) struct ClaimColumns<'b> {
    pub ids: Vec<Uuid>,
    pub keys: Vec<&'b str>,
    pub recipients: Vec<&'b str>,
    pub contents: Vec<Vec<u8>>,
    pub streams: Vec<Option<&'b str>>,
    pub seqs: Vec<Option<i64>>,
    pub send_times: Vec<Option<DateTime<Utc>>>,
    pub expiry_times: Vec<Option<DateTime<Utc>>>,
    pub occurrence_times: Vec<Option<DateTime<Utc>>>,
    pub hashes: Vec<&'b [u8]>,
}

/// `named_query!` for an insert of [`ClaimColumns`] under [`ClaimTerms`]. The SQL continues the `with` list.
macro_rules! insert_query {
    ($title:literal, ($new:ident, $terms:ident, $recipients:ident), { $($own:tt)* }, $sql:literal) => {
        $crate::named_query::named_query!(
            $title,
            {
                "ids": "uuid[]" = &$new.ids,
                "keys": "text[]" = &$new.keys as &[&str],
                "recipients": "text[]" = &$new.recipients as &[&str],
                "contents": "bytea[]" = &$new.contents,
                "streams": "text[]" = &$new.streams as &[Option<&str>],
                "seqs": "bigint[]" = &$new.seqs as &[Option<i64>],
                "send_times": "timestamptz[]" = &$new.send_times as _,
                "expiry_times": "timestamptz[]" = &$new.expiry_times as _,
                "request_hashes": "bytea[]" = &$new.hashes as &[&[u8]],
                "channel": "text" = &*$terms.channel,
                "provider": "text" = &*$terms.provider,
                "retention": "float8" = seconds($terms.retention),
                "deadline": "timestamptz" = $terms.deadline,
                // Both are null without `latest_only`.
                "recipient_hashes": "bytea[]" = $recipients.hashes as _,
                "asked_times": "timestamptz[]" = $recipients.timestamps as _,
                $($own)*
            },
            ",",
            $sql
        )
    };
}
pub(super) use insert_query;

/// The rows that an insert created.
#[derive(Default)]
pub(crate) struct InsertedBatch {
    /// Rows that were not claimed, or have an expiry.
    pub exceptions: HashMap<Uuid, Inserted>,
    /// The number of claimed rows without an expiry; usually all.
    pub plain: usize,
    /// The rows' `accepted_at`, if the fast path inserted them.
    pub at: Option<DateTime<Utc>>,
    /// Some claims are behind the newest of their stream.
    pub some_are_behind: bool,
    /// The previous position of each stream that may have a sequence gap.
    pub before: Vec<(String, Option<i64>)>,
}

impl InsertedBatch {
    /// The result of a fast-path insert that began at `started` and ran at database time `at`.
    pub fn ordinary(new: &ClaimColumns<'_>, started: Instant, at: DateTime<Utc>) -> Self {
        let ends = |end: &DateTime<Utc>| (*end - at).as_seconds_f64();
        let expiring = new.ids.iter().zip(&new.expiry_times);
        let inserted = expiring.filter_map(|(id, end)| {
            let expires_in = end.as_ref().map(ends)?;
            Some((
                *id,
                Inserted::new(Phase::Sending, started, Some(expires_in)),
            ))
        });
        let inserted: HashMap<Uuid, Inserted> = inserted.collect();
        let plain = new.ids.len() - inserted.len();
        Self {
            exceptions: inserted,
            plain,
            at: Some(at),
            ..Self::default()
        }
    }

    /// Whether every row of the batch was new.
    pub fn is_all_of(&self, new: &ClaimColumns<'_>) -> bool {
        self.exceptions.len() + self.plain == new.ids.len()
    }
}

impl<'b> ClaimColumns<'b> {
    pub fn of(batch: &'b [NewClaim]) -> Self {
        let mut firsts: Vec<&NewClaim> = batch.iter().collect();
        firsts.sort_by_key(|claim| claim.notification.id);
        firsts.dedup_by_key(|claim| claim.notification.id);
        let of = || firsts.iter().map(|claim| &*claim.notification);
        Self {
            ids: of().map(|n| n.id).collect(),
            keys: of().map(|n| &*n.key).collect(),
            recipients: of().map(|n| &*n.to).collect(),
            contents: of().map(|n| stored(&n.content)).collect(),
            streams: unless_none(of().map(|n| n.stream.as_deref())),
            seqs: unless_none(of().map(|n| n.seq)),
            send_times: unless_none(of().map(|n| n.send_at)),
            expiry_times: unless_none(of().map(|n| n.expires_at)),
            occurrence_times: unless_none(of().map(|n| n.occurred_at)),
            hashes: firsts.iter().map(|c| &c.request_hash[..]).collect(),
        }
    }

    /// The earliest `expires_at`.
    pub fn earliest_expiry(&self) -> Option<DateTime<Utc>> {
        self.expiry_times.iter().flatten().min().copied()
    }

    /// The latest `send_at`.
    pub fn latest_send_at(&self) -> Option<DateTime<Utc>> {
        self.send_times.iter().flatten().max().copied()
    }

    /// The earliest `occurred_at`.
    pub fn oldest(&self) -> Option<DateTime<Utc>> {
        self.occurrence_times.iter().flatten().min().copied()
    }

    /// Streams with more than one message in the batch.
    pub fn repeated_streams(&self) -> Vec<&'b str> {
        let mut seen = HashSet::new();
        let streams = self.streams.iter().copied().flatten();
        streams.filter(|name| !seen.insert(*name)).collect()
    }
}

/// The column, or an empty one if all values are null: `unnest` pads shorter arrays.
fn unless_none<T>(column: impl Iterator<Item = Option<T>> + Clone) -> Vec<Option<T>> {
    match column.clone().any(|value| value.is_some()) {
        true => column.collect(),
        false => Vec::new(),
    }
}

impl Ledger {
    /// Inserts the new rows of a batch. With `latest`, rows that are due also advance their streams, in the same
    /// statement.
    pub(crate) async fn insert(
        &self,
        terms: &ClaimTerms,
        new: &ClaimColumns<'_>,
        token: Uuid,
        latest: bool,
    ) -> Result<InsertedBatch, LedgerError> {
        let known = self.identified().await?;
        let ledger = &*known.heartbeat.identity;
        let list = self.list_hashes(terms, new).await?;
        let advances_streams = latest && !new.streams.is_empty();
        if !terms.queued && !advances_streams {
            let written = self.insert_fast(terms, new, &list, token, ledger).await;
            match written {
                // Another worker inserted one of the keys concurrently; the slow path handles that.
                Err(LedgerError::Database(sqlx::Error::Database(error)))
                    if error.is_unique_violation() => {}
                Ok(None) => {}
                Ok(Some(written)) => return Ok(written),
                Err(error) => return Err(error),
            }
        }
        self.insert_each(terms, new, &list, token, latest, ledger)
            .await
    }

    /// The recipients' suppression hashes; empty if the channel ignores the list.
    async fn list_hashes(
        &self,
        terms: &ClaimTerms,
        new: &ClaimColumns<'_>,
    ) -> Result<Vec<Vec<u8>>, LedgerError> {
        let key = self.list_key().await?;
        let recipients = new.recipients.iter();
        Ok(match terms.suppression {
            Some(_) => recipients.map(|recipient| key.hash(recipient)).collect(),
            None => Vec::new(),
        })
    }

    /// The slow path: decides each row's phase, and skips existing rows.
    async fn insert_each(
        &self,
        terms: &ClaimTerms,
        new: &ClaimColumns<'_>,
        list: &[Vec<u8>],
        token: Uuid,
        latest: bool,
        ledger: &str,
    ) -> Result<InsertedBatch, LedgerError> {
        let repeated = new.repeated_streams();
        let recipients = RecipientColumns::of(terms, new, &*self.list_key().await?);
        let query = insert_query!(
            "claim each",
            (new, terms, recipients),
            {
                "token": "uuid" = token,
                "lease": "float8" = seconds(terms.lease),
                "ledger": "text" = ledger,
                "occurrence_times": "timestamptz[]" = &new.occurrence_times as _,
                "queues_all": "bool" = terms.queued,
                "list_kind": "text" = terms.suppression.map(Kind::as_str),
                "list_hashes": "bytea[]" = list as _,
                "diversion_look_back": "float8" = recipients.look_back,
                "advances_streams": "bool" = latest,
                "repeated_streams": "text[]" = &repeated as &[&str],
            },
            r#"
            -- Insert the rows whose keys are new. Those in `sending` are thereby claimed.
            inserted as (
                insert into entry (
                    id, channel, key, recipient, content, stream, seq, send_at, expires_at, provider, request_hash,
                    phase, attempt, sends, token, intake_token, due_at, first_request_at, last_request_at, settled_at)
                select id, arg.channel, key, recipient, content, stream, seq, send_at, expires_at, arg.provider, request_hash,
                    phase, (phase = 'sending')::int as attempt, (phase = 'sending')::int as sends,
                    case when phase = 'sending' then arg.token end as token,
                    case when phase <> 'sending' then arg.token end as intake_token,
                    case when phase = 'queued' then greatest(send_at, now()) end as due_at,
                    case when phase = 'sending' then now() end as first_request_at,
                    case when phase = 'sending' then now() + make_interval(secs => arg.lease) end as last_request_at,
                    case when phase not in ('sending', 'queued') then now() end as settled_at
                from arg, (
                    -- Decide each message's phase.
                    select u.*, case
                        when u.expires_at <= now() then 'expired'
                        when arg.queues_all or u.send_at > now() then 'queued'
                        when u.list_hash = any(array(select recipient from suppression
                            where kind = arg.list_kind and recipient = any(arg.list_hashes))) then 'suppressed'
                        -- The recipient's last message has not arrived, so this one may need another provider.
                        when arg.diversion_look_back is not null and u.recipient_hash = any((select waiting_recipients(
                            arg.channel, arg.recipient_hashes, arg.diversion_look_back))::bytea[]) then 'queued'
                        else 'sending' end::phase as phase
                    from arg, unnest(arg.ids, arg.keys, arg.recipients, arg.contents, arg.streams, arg.seqs, arg.send_times,
                            arg.expiry_times, arg.request_hashes, arg.occurrence_times, arg.list_hashes, arg.recipient_hashes)
                        as u(id, key, recipient, content, stream, seq, send_at,
                            expires_at, request_hash, occurred_at, list_hash, recipient_hash)
                    -- An older message may have had a row that was pruned.
                    where (u.occurred_at is null or u.occurred_at > greatest(
                            now() - make_interval(secs => arg.retention), (select before from forgotten where one_row)))
                        and (select is_claim_in_time(arg.token, arg.deadline) from arg) is not false
                        -- Raises an error after a restore.
                        and (select require_ledger(arg.ledger))
                    -- Without this, Postgres evaluates the phase again at every use.
                    offset 0
                ) decided
                on conflict (id) do nothing
                returning id, phase, expires_at, stream, seq, send_at,
                    phase <> 'sending' or expires_at is not null as is_exception
            ),
            -- Record the lease. First claims are in no index and are found here: see migration 0001.
            batch as (
                insert into claim_batch (token, lease_ends, ids)
                select arg.token, now() + make_interval(secs => arg.lease), claimed.ids
                from arg, (select array_agg(id) as ids from inserted where phase = 'sending') claimed
                where claimed.ids is not null
            ),
            -- Advance each stream to its newest row. Scheduled rows do so when they come due.
            advanced as (
                insert into stream as s (channel, name, seq, taken_by)
                select distinct on (stream) arg.channel, stream, seq, id
                from arg, inserted
                where arg.advances_streams and stream is not null and coalesce(send_at <= now(), true)
                order by stream, seq desc, id
                on conflict (name, channel) do update set
                    seq = greatest(s.seq, excluded.seq),
                    taken_by = case when s.seq >= excluded.seq then s.taken_by else excluded.taken_by end,
                    taken_at = now(),
                    before = s.seq
                returning name, seq, taken_by, before
            )
            -- Report the result as one row: see `InsertedBatch`.
            select array_agg(id) filter (where is_exception) as ids,
                array_agg(phase) filter (where is_exception) as "phases: Vec<Phase>",
                array_agg(extract(epoch from expires_at - now())::float8) filter (where is_exception)
                    as "expire_in: Vec<Option<f64>>",
                count(*) filter (where not is_exception) as "plain!",
                bool_or(arg.advances_streams and phase = 'sending' and stream is not null
                    and id not in (select taken_by from advanced)) is true as "some_are_behind!",
                array(select (name, before) from arg, advanced where name = any(arg.repeated_streams)
                    or case when before < seq then before <> seq - 1 else before is not null end)
                    as "before!: Vec<(String, Option<i64>)>",
                -- A write: with `latest_only`, record when each new row was asked for.
                (select arg.recipient_hashes is null or record_recipient_messages(
                    arg.channel, arg.ids, arg.recipient_hashes, arg.asked_times, array(select id from inserted))
                    from arg) as recorded
            from arg, inserted"#
        );
        let (started, row) = self
            .run(async |connection| Ok((Instant::now(), query.fetch_one(connection).await?)))
            .await?;
        let exceptions = zip(
            row.phases.unwrap_or_default(),
            row.expire_in.unwrap_or_default(),
        )
        .map(|(phase, expires_in)| Inserted::new(phase, started, expires_in));
        Ok(InsertedBatch {
            exceptions: zip(row.ids.unwrap_or_default(), exceptions).collect(),
            plain: to_usize(row.plain),
            at: None,
            some_are_behind: row.some_are_behind,
            before: row.before,
        })
    }
}

/// A newly inserted row.
#[derive(Clone, Copy)]
pub(crate) struct Inserted {
    pub phase: Phase,
    pub expires: Option<Instant>,
}

impl Inserted {
    /// `started` is when the statement began.
    pub fn new(phase: Phase, started: Instant, expires_in: Option<f64>) -> Self {
        let expires = to_deadline(started, expires_in);
        Self { phase, expires }
    }
}
