//! Inserts a batch: through the [fast path](super::fast_path) if possible, otherwise with a statement that decides
//! each row's phase.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::content::stored;
use super::latest_only::RecipientColumns;
use crate::domain::message::notification::{Kind, Notification};
use crate::domain::phase::Phase;
use crate::ledger::{Ledger, LedgerError, seconds, to_deadline, to_usize};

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
    pub latest_only: bool,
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

/// `sqlx::query!` for an insert of [`ClaimColumns`] under [`ClaimTerms`]. Its own arguments begin at `$12`.
macro_rules! insert_query {
    (($new:ident, $terms:ident), $sql:literal, $($own:tt)*) => {
        sqlx::query!(
            $sql,
            &$new.ids,                        // $1
            &$new.keys as &[&str],            // $2
            &$new.recipients as &[&str],      // $3
            &$new.contents,                   // $4
            &$new.streams as &[Option<&str>], // $5
            &$new.seqs as &[Option<i64>],     // $6
            &$new.send_times as _,            // $7
            &$new.expiry_times as _,          // $8
            &$new.hashes as &[&[u8]],         // $9
            &*$terms.channel,                 // $10
            &*$terms.provider,                // $11
            $($own)*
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
        let known = self.verified().await?;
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
        self.run(async |connection| {
            let started = Instant::now();
            let rows = insert_query!(
                (new, terms),
                r#"
                with inserted as (
                    insert into entry (
                        id, channel, key, recipient, content, stream, seq, send_at,
                        expires_at, provider, request_hash,
                        phase, attempt, sends, owner, due_at, first_request_at, last_request_at, settled_at)
                    select
                        p.id, $10, p.key, p.recipient, p.content, p.stream, p.seq, p.send_at,
                        p.expires_at, $11, p.request_hash,
                        p.phase, (p.phase = 'sending')::int, (p.phase = 'sending')::int,
                        case when p.phase = 'sending' then $13::uuid end,
                        case when p.phase = 'queued' then greatest(p.send_at, now()) end,
                        case when p.phase = 'sending' then now() end,
                        case when p.phase = 'sending' then now() + make_interval(secs => $12) end,
                        case when p.phase not in ('sending', 'queued') then now() end
                    from (
                        select u.*, case
                            when u.expires_at <= now() then 'expired'
                            when $16 or u.send_at > now() then 'queued'
                            when u.list_hash = any(array(
                                select recipient from suppression
                                where kind = $17 and recipient = any($18))) then 'suppressed'
                            when $24::float8 is not null
                                and u.hash = any((select waiting_recipients($10, $22, $24))::bytea[]) then 'queued'
                            else 'sending' end::phase as phase
                        from unnest($1::uuid[], $2::text[], $3::text[], $4::bytea[], $5::text[],
                                    $6::bigint[], $7::timestamptz[], $8::timestamptz[], $9::bytea[],
                                    $14::timestamptz[], $18::bytea[], $22::bytea[])
                            as u(id, key, recipient, content, stream, seq, send_at, expires_at,
                                 request_hash, occurred_at, list_hash, hash)
                        where (u.occurred_at is null or u.occurred_at > greatest(
                                now() - make_interval(secs => $15),
                                (select before from forgotten where one_row)))
                            and (select ledger_is($21))
                        -- Without this, Postgres evaluates the phase again at every use.
                        offset 0
                    ) p
                    on conflict (id) do nothing
                    returning id, phase, expires_at, stream, seq, send_at
                ), batch as (
                    -- First claims are in no index and are found here: see migration 0001.
                    insert into claim_batch (token, lease_ends, ids)
                    select $13, now() + make_interval(secs => $12), array_agg(id)
                    from inserted where phase = 'sending' having count(*) > 0
                ), advanced as (
                    -- Scheduled rows advance their stream when they come due.
                    insert into stream as s (channel, name, seq, taken_by)
                    select distinct on (stream) $10, stream, seq, id
                    from inserted
                    where $19 and stream is not null and coalesce(send_at <= now(), true)
                    order by stream, seq desc, id
                    on conflict (name, channel) do update set
                        seq = greatest(s.seq, excluded.seq),
                        taken_by = case when s.seq >= excluded.seq
                            then s.taken_by else excluded.taken_by end,
                        taken_at = now(),
                        before = s.seq
                    returning name, seq, taken_by, before
                )
                select id, phase as "phase: Phase",
                    extract(epoch from expires_at - now())::float8 as expires_in,
                    null::bigint as plain, null::bool as behind, null as stream, null::bigint as before
                from inserted where phase <> 'sending' or expires_at is not null
                union all
                select null, null, null, count(*) filter (where expires_at is null),
                    bool_or($19 and stream is not null and id not in (select taken_by from advanced)),
                    null, null
                from inserted where phase = 'sending'
                having $22 is null or record_recipient_messages($10, $1, $22, $23, array(select id from inserted))
                union all
                -- Report only streams that may have a sequence gap.
                select null, null, null, null, null, name, before from advanced
                where name = any($20)
                    or case when before < seq then before <> seq - 1 else before is not null end"#,
                seconds(terms.lease),                // $12
                token,                               // $13
                &new.occurrence_times as _,          // $14
                seconds(terms.retention),            // $15
                terms.queued,                        // $16
                terms.suppression.map(Kind::as_str), // $17
                list as _,                           // $18
                latest,                              // $19
                &repeated as &[&str],                // $20
                ledger,                              // $21
                recipients.hashes as _,              // $22
                recipients.timestamps as _,          // $23
                recipients.look_back,                // $24
            )
            .fetch_all(connection)
            .await?;
            let mut written = InsertedBatch::default();
            for row in rows {
                if let (Some(id), Some(phase)) = (row.id, row.phase) {
                    let inserted = Inserted::new(phase, started, row.expires_in);
                    written.exceptions.insert(id, inserted);
                }
                written.plain += row.plain.map_or(0, to_usize);
                written.some_are_behind |= row.behind == Some(true);
                written.before.extend(row.stream.map(|stream| (stream, row.before)));
            }
            Ok(written)
        })
        .await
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
