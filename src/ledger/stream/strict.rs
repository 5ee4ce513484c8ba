//! `strict` ordering: a stream's notifications wait in line and are sent one at a time. Any worker can advance a
//! line.
//!
//! A waiting row has no due time, so due-row queries skip it. [`turn`](crate::domain::strict_order::dispatch()) decides the next
//! step from a snapshot of the stream, and the step is written only if the stream is unchanged.

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::domain::gap::FENCE;
use crate::domain::phase::{Phase, transition};
use crate::domain::strict_order::{Predecessor, StreamHead};
use crate::ledger::claim::insert::{ClaimColumns, Inserted, InsertedBatch};
use crate::ledger::claim::{Claim, ClaimTerms, NewClaim};
use crate::ledger::{Ledger, LedgerError, age, seconds};

#[derive(Clone, Debug)]
pub struct StreamSnapshot {
    pub stream: String,
    /// The first row in line, if any.
    pub waiting: Option<WaitingRow>,
    taken_by: Option<Uuid>,
    look_at: Option<DateTime<Utc>>,
}

impl StreamSnapshot {
    /// Whether a poll is scheduled. One is needed only while a row waits.
    #[must_use]
    pub fn has_poll_scheduled(&self) -> bool {
        self.look_at.is_some()
    }
}

/// The first in line.
#[derive(Clone, Copy, Debug)]
pub struct WaitingRow {
    pub id: Uuid,
    /// What its turn depends on.
    pub line: StreamHead,
    /// Others wait behind it.
    pub more: bool,
}

/// An update to a stream.
#[derive(Clone, Debug)]
pub struct StreamStep<'s> {
    /// The snapshot that it was decided from.
    pub snapshot: &'s StreamSnapshot,
    /// The first in line leaves it.
    pub leaves: bool,
    /// It also advances the stream's position.
    pub takes: bool,
    /// When to poll the stream again; `None` if the line is empty.
    pub again: Option<Duration>,
    /// A history line for the row that leaves.
    pub detail: Option<String>,
}

impl Ledger {
    /// Like [`Ledger::claim`], but rows with a stream wait in line, and the others are queued. A row that may have
    /// been sent in a gap goes to the resolver when its turn comes.
    pub async fn enqueue_strict(
        &self,
        terms: &ClaimTerms,
        batch: &[NewClaim],
        token: Uuid,
    ) -> Result<Vec<Claim>, LedgerError> {
        let new = ClaimColumns::of(batch);
        let known = self.verified().await?;
        let lost = batch.iter().filter(|claim| self.may_have_lost(claim));
        let lost: Vec<Uuid> = lost.map(|claim| claim.notification.id).collect();
        let when = known.when_sent(batch);
        let ledger = &known.heartbeat.identity;
        let ids = self
            .insert_in_line(terms, &new, ledger, &lost, when)
            .await?;
        let queued = Inserted {
            phase: Phase::Queued,
            expires: None,
        };
        let written = InsertedBatch {
            exceptions: ids.into_iter().map(|id| (id, queued)).collect(),
            ..InsertedBatch::default()
        };
        self.claim_results(batch, &new, &written, token).await
    }

    async fn insert_in_line(
        &self,
        terms: &ClaimTerms,
        new: &ClaimColumns<'_>,
        ledger: &str,
        lost: &[Uuid],
        (since, sends_end): (Option<DateTime<Utc>>, Option<DateTime<Utc>>),
    ) -> Result<Vec<Uuid>, LedgerError> {
        self.run(async |connection| {
            sqlx::query_scalar!(
                r#"
                with inserted as (
                    insert into entry (
                        id, channel, key, recipient, content, stream, seq, send_at,
                        expires_at, provider, request_hash,
                        phase, attempt, sends, due_at, waits_since, first_request_at, last_request_at,
                        doubt_since, doubt_cause, doubt_generation)
                    select u.id, $9, u.key, u.recipient, u.content, u.stream, u.seq, u.send_at,
                        u.expires_at, $10, u.request_hash, 'queued', 0, 0,
                        case when u.stream is null then greatest(u.send_at, now()) end,
                        case when u.stream is not null then now() end,
                        case when u.id = any($15) then $16::timestamptz end,
                        case when u.id = any($15) then $17::timestamptz end,
                        case when u.id = any($15) then now() end,
                        case when u.id = any($15) then 'ledger_restored' end,
                        case when u.id = any($15) then 0 end
                    from unnest($1::uuid[], $2::text[], $3::text[], $4::bytea[], $5::text[],
                                $6::bigint[], $7::timestamptz[], $8::timestamptz[], $11::bytea[],
                                $12::timestamptz[])
                        as u(id, key, recipient, content, stream, seq, send_at, expires_at,
                             request_hash, occurred_at)
                    where (u.occurred_at is null or u.occurred_at > greatest(
                        now() - make_interval(secs => $13), (select before from forgotten where one_row)))
                        and (select ledger_is($14))
                    on conflict (id) do nothing
                    returning id, stream, send_at
                ), releasable as (
                    insert into gap_row (notification_id, since, scheduled, last_request_at)
                    select id, $16, (send_at > (select max(until) from gap)) is true, $17
                    from inserted where id = any($15)
                    on conflict do nothing
                ), told as (
                    insert into stream as s (channel, name, look_at)
                    select distinct $9, stream, now() from inserted where stream is not null order by 2
                    on conflict (channel, name) do update set look_at = now()
                )
                select id from inserted
                "#,
                &new.ids,
                &new.keys as &[&str],
                &new.recipients as &[&str],
                &new.contents,
                &new.streams as &[Option<&str>],
                &new.seqs as &[Option<i64>],
                &new.send_ats as _,
                &new.expires_ats as _,
                &*terms.channel,
                &*terms.provider,
                &new.hashes as &[&[u8]],
                &new.occurred_ats as _,
                seconds(terms.retention),
                ledger,
                lost,
                since,
                sends_end,
            )
            .fetch_all(connection)
            .await
        })
        .await
    }

    /// Reads the named streams of a channel, plus up to `limit` that are due for a poll.
    pub async fn read_streams(
        &self,
        channel: &str,
        names: &[String],
        limit: u32,
    ) -> Result<Vec<StreamSnapshot>, LedgerError> {
        self.run(async |connection| {
            let rows = sqlx::query!(
                r#"
                with asked as (
                    select unnest($2::text[]) collate "C" as name
                    union
                    (select name from stream where channel = $1 and look_at <= now()
                     order by look_at limit $3)
                )
                select s.name, s.seq, s.taken_by, s.look_at,
                    h.phase as "phase?: Phase",
                    extract(epoch from now() - h.parked_at)::float8 as parked_for,
                    n.id as "id?", n.seq as next,
                    extract(epoch from now() - n.waits_since)::float8 as waited,
                    exists (
                        select from entry m
                        where m.channel = s.channel and m.stream = s.name
                            and m.waits_since is not null and m.id <> n.id
                    ) as "more!"
                from asked join stream s on s.channel = $1 and s.name = asked.name
                left join notification h on h.id = s.taken_by
                left join lateral (
                    select id, seq, waits_since from entry w
                    where w.channel = s.channel and w.stream = s.name and w.waits_since is not null
                    order by w.seq, w.id limit 1
                ) n on true
                order by s.name
                "#,
                channel,
                names,
                i64::from(limit),
            )
            .fetch_all(connection)
            .await?;
            Ok(rows
                .into_iter()
                .map(|row| StreamSnapshot {
                    waiting: row.id.zip(row.next).map(|(id, next)| WaitingRow {
                        id,
                        line: StreamHead {
                            taken: row.seq,
                            before: before(row.phase, row.parked_for.map(age)),
                            next,
                            waited: age(row.waited.unwrap_or_default()),
                        },
                        more: row.more,
                    }),
                    stream: row.name,
                    taken_by: row.taken_by,
                    look_at: row.look_at,
                })
                .collect())
        })
        .await
    }

    /// Applies steps to a channel's streams. Returns the rows that left their line, with their phases: a cancelled
    /// row keeps its position until then. A stream that has advanced concurrently is left unchanged, and a poll
    /// requested by a concurrent message is kept. Safe to retry.
    pub async fn advance_streams(
        &self,
        channel: &str,
        steps: &[StreamStep<'_>],
    ) -> Result<HashMap<Uuid, Phase>, LedgerError> {
        let of = || steps.iter().map(|step| step.snapshot);
        let names: Vec<&str> = of().map(|s| &*s.stream).collect();
        let taken_bys: Vec<Option<Uuid>> = of().map(|s| s.taken_by).collect();
        let look_ats: Vec<Option<DateTime<Utc>>> = of().map(|s| s.look_at).collect();
        let waiting = || of().map(|s| s.waiting);
        let ids: Vec<Option<Uuid>> = waiting().map(|w| Some(w?.id)).collect();
        let seqs: Vec<Option<i64>> = waiting().map(|w| Some(w?.line.next)).collect();
        let leaves: Vec<bool> = steps.iter().map(|step| step.leaves).collect();
        let takes: Vec<bool> = steps.iter().map(|step| step.takes).collect();
        let agains: Vec<Option<f64>> = steps.iter().map(|s| s.again.map(seconds)).collect();
        let tolds: Vec<Option<&str>> = steps.iter().map(|step| step.detail.as_deref()).collect();
        let known = self.verified().await?;
        self.run(async |connection| {
            let left = sqlx::query!(
                r#"
                with t as (
                    select * from unnest($2::text[], $3::uuid[], $4::timestamptz[], $5::uuid[],
                        $6::bigint[], $7::bool[], $8::bool[], $9::float8[], $10::text[])
                    as t(name, taken_by, look_at, id, seq, leaves, takes, again, told)
                ), stands as (
                    select s.name, s.look_at is not distinct from t.look_at as unchanged
                    from t join stream s on s.channel = $1 and s.name = t.name collate "C"
                    where s.taken_by is not distinct from t.taken_by and (select ledger_is($11))
                    order by s.name for update of s
                ), stepped as (
                    update stream s set
                        before = case when t.takes then s.seq else s.before end,
                        seq = case when t.takes then t.seq else s.seq end,
                        taken_by = case when t.takes then t.id else s.taken_by end,
                        taken_at = now(),
                        look_at = case when stands.unchanged
                            then now() + make_interval(secs => t.again) else s.look_at end
                    from t join stands on stands.name = t.name collate "C"
                    where s.channel = $1 and s.name = stands.name
                    returning t.id, t.leaves, t.told
                ), gone as (
                    update entry n set
                        waits_since = null,
                        -- Its turn may have come during a gap: see mark_page.
                        (phase, attempt, sends, owner, request_hash, due_at,
                            doubt_since, doubt_cause, doubt_generation) = (
                            select case when lost then $13 else n.phase end,
                                n.attempt + case when lost then $12 else 0 end,
                                n.sends + lost::int,
                                case when lost then gen_random_uuid() else n.owner end,
                                case when lost then coalesce(n.request_hash, '') else n.request_hash end,
                                case when lost then now()
                                    when n.phase = 'queued' then greatest(n.send_at, now()) end,
                                case when lost then now() else n.doubt_since end,
                                case when lost then 'ledger_restored' else n.doubt_cause end,
                                case when lost then 0 else n.doubt_generation end
                            from (select n.phase = 'queued' and n.first_request_at is not null
                                and coalesce(n.send_at <= now(), true)) as of (lost))
                    from stepped
                    where n.id = stepped.id and stepped.leaves and n.waits_since is not null
                    returning n.id, n.attempt, n.phase, stepped.told
                ), noted as (
                    insert into history (notification_id, attempt, actor, event, detail)
                    select id, attempt, 'worker', 'decision', told from gone where told is not null
                )
                select id, phase as "phase: Phase" from gone
                "#,
                channel,
                &names as &[&str],
                &taken_bys as &[Option<Uuid>],
                &look_ats as _,
                &ids as &[Option<Uuid>],
                &seqs as &[Option<i64>],
                &leaves,
                &takes,
                &agains as &[Option<f64>],
                &tolds as &[Option<&str>],
                known.heartbeat.identity,
                FENCE,
                transition!(Queued => Sending) as Phase,
            )
            .fetch_all(connection)
            .await?;
            Ok(left.into_iter().map(|row| (row.id, row.phase)).collect())
        })
        .await
    }

    /// Releases up to `limit` waiting rows of a channel that no longer has strict ordering. Returns how many.
    pub async fn release_waiting_rows(
        &self,
        channel: &str,
        limit: u32,
    ) -> Result<u64, LedgerError> {
        self.run(async |connection| {
            let done = sqlx::query!(
                "with unwatched as (
                    update stream set look_at = null where channel = $1 and look_at is not null
                 ), waiting as (
                    select id from entry
                    where channel = $1 and waits_since is not null
                    order by stream, seq limit $2
                    for update skip locked
                 )
                 update entry n set
                    waits_since = null,
                    -- Its turn may have come during a gap: see mark_page.
                    (phase, attempt, sends, owner, request_hash, due_at,
                        doubt_since, doubt_cause, doubt_generation) = (
                        select case when lost then $4 else n.phase end,
                            n.attempt + case when lost then $3 else 0 end,
                            n.sends + lost::int,
                            case when lost then gen_random_uuid() else n.owner end,
                            case when lost then coalesce(n.request_hash, '') else n.request_hash end,
                            case when lost then now()
                                when n.phase = 'queued' then greatest(n.send_at, now()) end,
                            case when lost then now() else n.doubt_since end,
                            case when lost then 'ledger_restored' else n.doubt_cause end,
                            case when lost then 0 else n.doubt_generation end
                        from (select n.phase = 'queued' and n.first_request_at is not null
                                and coalesce(n.send_at <= now(), true)) as of (lost))
                 from waiting where n.id = waiting.id",
                channel,
                i64::from(limit),
                FENCE,
                transition!(Queued => Sending) as Phase,
            )
            .execute(connection)
            .await?;
            Ok(done.rows_affected())
        })
        .await
    }

    /// Requests an immediate poll of a notification's stream, if any row waits in it. After an error, the stream is
    /// still polled at its scheduled time.
    pub async fn wake_stream(&self, id: Uuid) -> Result<(), LedgerError> {
        self.run(async |connection| {
            sqlx::query!(
                // A fixed lock order prevents deadlocks.
                "with passed as (
                    select s.channel, s.name from stream s
                    where s.look_at is not null and (s.channel, s.name) in (
                        select n.channel, n.stream from entry n where n.id = any($1))
                    order by s.channel, s.name for update
                 )
                 update stream s set look_at = now() from passed
                 where s.channel = passed.channel and s.name = passed.name",
                &[id],
            )
            .execute(connection)
            .await
        })
        .await?;
        Ok(())
    }
}

fn before(phase: Option<Phase>, parked_for: Option<Duration>) -> Predecessor {
    match (phase, parked_for) {
        // No predecessor, or it was pruned.
        (None, _) => Predecessor::Final,
        (Some(phase), _) if phase.is_final() => Predecessor::Final,
        (Some(_), Some(age)) => Predecessor::Parked(age),
        (Some(_), None) => Predecessor::Open,
    }
}
