//! `strict` ordering: a stream's notifications wait in line and are sent one at a time. Any worker can advance a
//! line.
//!
//! A waiting row has no due time, so due-row queries skip it. [`turn`](nuncio_domain::ordering::strict_order::dispatch()) decides the next
//! step from a snapshot of the stream, and the step is written only if the stream is unchanged.

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::named_query::named_query;
use crate::{Ledger, LedgerError, age, seconds};
use nuncio_domain::evidence::gap::FENCE;
use nuncio_domain::ordering::strict_order::{Predecessor, StreamHead};
use nuncio_domain::phase::{Phase, transition};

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
    /// Reads the named streams of a channel, plus up to `limit` that are due for a poll.
    pub async fn read_streams(
        &self,
        channel: &str,
        names: &[String],
        limit: u32,
    ) -> Result<Vec<StreamSnapshot>, LedgerError> {
        let query = sqlx::query!(
            r#"
            with requested as (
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
            from requested join stream s on s.channel = $1 and s.name = requested.name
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
        );
        let rows = self.fetch_all(query).await?;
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
        let holders: Vec<Option<Uuid>> = of().map(|s| s.taken_by).collect();
        let check_times: Vec<Option<DateTime<Utc>>> = of().map(|s| s.look_at).collect();
        let waiting = || of().map(|s| s.waiting);
        let ids: Vec<Option<Uuid>> = waiting().map(|w| Some(w?.id)).collect();
        let seqs: Vec<Option<i64>> = waiting().map(|w| Some(w?.line.next)).collect();
        let leaves: Vec<bool> = steps.iter().map(|step| step.leaves).collect();
        let takes: Vec<bool> = steps.iter().map(|step| step.takes).collect();
        let delays: Vec<Option<f64>> = steps.iter().map(|s| s.again.map(seconds)).collect();
        let details: Vec<Option<&str>> = steps.iter().map(|step| step.detail.as_deref()).collect();
        let known = self.verified().await?;
        let query = named_query!(
            "advance streams",
            {
                "own_channel": "text" = channel,
                "names": "text[]" = &names as &[&str],
                "holders": "uuid[]" = &holders as &[Option<Uuid>],
                "check_times": "timestamptz[]" = &check_times as _,
                "ids": "uuid[]" = &ids as &[Option<Uuid>],
                "seqs": "bigint[]" = &seqs as &[Option<i64>],
                "leaves": "bool[]" = &leaves,
                "takes": "bool[]" = &takes,
                "delays": "float8[]" = &delays as &[Option<f64>],
                "details": "text[]" = &details as &[Option<&str>],
                "ledger": "text" = known.heartbeat.identity,
                "fence": "int" = FENCE,
                "to_sending": "phase" = transition!(Queued => Sending) as Phase,
            },
            r#",
            -- One step for each stream.
            t as (
                select t.* from arg, unnest(arg.names, arg.holders, arg.check_times, arg.ids, arg.seqs, arg.leaves, arg.takes,
                    arg.delays, arg.details) as t(name, taken_by, look_at, id, seq, leaves, takes, again, detail)
            ),
            -- Lock the streams whose holder has not changed. `require_ledger` raises an error after a restore.
            locked as (
                select s.name, s.look_at is not distinct from t.look_at as unchanged
                from arg, t, stream s
                where s.channel = arg.own_channel and s.name = t.name collate "C"
                    and s.taken_by is not distinct from t.taken_by and (select require_ledger(arg.ledger) from arg)
                order by s.name for update of s
            ),
            -- Give each stream its new holder, and its next poll unless a concurrent message has requested one.
            stepped as (
                update stream s set
                    before = case when t.takes then s.seq else s.before end,
                    seq = case when t.takes then t.seq else s.seq end,
                    taken_by = case when t.takes then t.id else s.taken_by end,
                    taken_at = now(),
                    look_at = case when locked.unchanged
                        then now() + make_interval(secs => t.again) else s.look_at end
                from arg, t join locked on locked.name = t.name collate "C"
                where s.channel = arg.own_channel and s.name = locked.name
                returning t.id, t.leaves, t.detail
            ),
            -- Make the rows that leave their line due. A row whose turn may have come during a restore's gap goes into
            -- doubt instead: see mark_page. A new row may still have to wait for the gap's first listing.
            dequeued as (
                update entry n set
                    waits_since = null,
                    (phase, attempt, sends, token, due_at,
                        doubt_since, doubt_cause, doubt_generation) = (
                        select case when in_gap then arg.to_sending else n.phase end,
                            n.attempt + case when in_gap then arg.fence else 0 end,
                            n.sends + in_gap::int,
                            case when in_gap then gen_random_uuid() else n.token end,
                            case when in_gap then now()
                                when n.phase = 'queued' then greatest(n.send_at, now(),
                                    (select waits_until from gap_arrival where notification_id = n.id)) end,
                            case when in_gap then now() else n.doubt_since end,
                            case when in_gap then 'ledger_restored' else n.doubt_cause end,
                            case when in_gap then gap_generation() else n.doubt_generation end
                        from (select n.phase = 'queued' and n.first_request_at is not null
                            and coalesce(n.send_at <= now(), true)) as of (in_gap))
                from arg, stepped
                where n.id = stepped.id and stepped.leaves and n.waits_since is not null
                returning n.id, n.attempt, n.phase, stepped.detail
            ),
            -- Record the steps that have an explanation.
            logged as (
                insert into history (notification_id, attempt, actor, event, detail)
                select id, attempt, 'worker', 'decision', detail from dequeued where detail is not null
            )
            select id, phase as "phase: Phase" from dequeued"#
        );
        let left = self.fetch_all(query).await?;
        Ok(left.into_iter().map(|row| (row.id, row.phase)).collect())
    }

    /// Releases up to `limit` waiting rows of a channel that no longer has strict ordering. Returns how many.
    pub async fn release_waiting_rows(
        &self,
        channel: &str,
        limit: u32,
    ) -> Result<u64, LedgerError> {
        self.finish_marks().await?;
        let query = sqlx::query!(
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
                (phase, attempt, sends, token, due_at,
                    doubt_since, doubt_cause, doubt_generation) = (
                    select case when in_gap then $4 else n.phase end,
                        n.attempt + case when in_gap then $3 else 0 end,
                        n.sends + in_gap::int,
                        case when in_gap then gen_random_uuid() else n.token end,
                        case when in_gap then now()
                            when n.phase = 'queued' then greatest(n.send_at, now(),
                                (select waits_until from gap_arrival where notification_id = n.id)) end,
                        case when in_gap then now() else n.doubt_since end,
                        case when in_gap then 'ledger_restored' else n.doubt_cause end,
                        case when in_gap then gap_generation() else n.doubt_generation end
                    from (select n.phase = 'queued' and n.first_request_at is not null
                            and coalesce(n.send_at <= now(), true)) as of (in_gap))
             from waiting where n.id = waiting.id",
            channel,
            i64::from(limit),
            FENCE,
            transition!(Queued => Sending) as Phase,
        );
        self.execute(query).await
    }

    /// Requests an immediate poll of a notification's stream, if any row waits in it. After an error, the stream is
    /// still polled at its scheduled time.
    pub async fn wake_stream(&self, id: Uuid) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            // A fixed lock order prevents deadlocks.
            "with locked as (
                select s.channel, s.name from stream s
                where s.look_at is not null and (s.channel, s.name) in (
                    select n.channel, n.stream from entry n where n.id = any($1))
                order by s.channel, s.name for update
             )
             update stream s set look_at = now() from locked
             where s.channel = locked.channel and s.name = locked.name",
            &[id],
        );
        self.execute(query).await?;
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
