//! A resolver's takeover of rows with expired leases. It increments the attempt, which fences out the previous
//! holder.

use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use sqlx::{Connection, PgConnection};
use uuid::Uuid;

use crate::claim::batch::end_overdue;
use crate::claim::content::{Undecodable, read_for_sending};
use crate::named_query::named_query;
use crate::suppression::key::ListKey;
use crate::{Ledger, LedgerError, age, count, seconds};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::phase::{Phase, transition};
use nuncio_domain::send::outcome::Doubt;

/// A row in doubt that this process has taken over.
#[derive(Clone, Debug)]
pub struct StaleRow {
    /// What may have been sent.
    pub notification: Notification,
    /// If set, no request may be built from the row.
    pub undecodable: Option<Undecodable>,
    /// The fence, one above that of the attempt in doubt.
    pub attempt: u32,
    /// Requests made, or perhaps made.
    pub sends: u32,
    /// Which send key the last request carried.
    pub generation: u32,
    /// The provider of the last attempt.
    pub provider: String,
    /// The hash of the request under this send key, if one was rendered.
    pub request_hash: Option<Vec<u8>>,
    /// Why it is in doubt.
    pub cause: Doubt,
    /// The doubt began under an earlier send key.
    pub older_key_in_doubt: bool,
    /// It may have been sent in a gap of the ledger.
    pub in_gap: bool,
    /// The log scope of its requests. Earlier releases recorded none.
    pub scope: Option<String>,
    /// A newer notification of its stream has been claimed since.
    pub behind: bool,
    /// How often it was resent while in doubt.
    pub possible_duplicates: u32,
    /// The age of its doubt when the first of those resends was queued. `None` after a crash, whose early resend is
    /// not the quick one.
    pub first_resend_at: Option<Duration>,
    /// `resend_absent` made one of those resends.
    pub was_resent_absent: bool,
    /// Its request was replayed, and another replay would get the same unclassified response.
    pub replay_exhausted: bool,
    /// Inconclusive resolver passes so far.
    pub checks: u32,
    /// Lookups by recipient that found nothing after the settle time.
    pub empty_reads: u32,
    /// The earliest moment at which a request under this send key can have been made.
    pub first_request_at: DateTime<Utc>,
    /// The latest.
    pub last_request_at: DateTime<Utc>,
    /// The age of `first_request_at`. All ages are by the database's clock.
    pub key_age: Duration,
    /// The age of `last_request_at`; zero if that is in the future.
    pub last_request_age: Duration,
    /// Since the doubt began.
    pub doubt_age: Duration,
    /// The delivery status, if a receipt has arrived.
    pub delivery: Option<Delivery>,
    /// Until `expires_at`: zero when it has passed, `None` when there is none.
    pub expires_in: Option<Duration>,
    /// It has the record of a [cancel](crate::claim::cancel).
    pub cancelled: bool,
    /// The recipient is on the suppression list that the row's channel obeys.
    pub suppressed: bool,
    /// Its resends may not leave its provider.
    pub is_pinned: bool,
    /// The providers that have refused this message rather than the account.
    pub refused_by: Vec<String>,
    /// The providers that have accepted a request which began after `last_request_at`.
    pub accepting: Vec<String>,
}

/// A channel that a resolver handles, and the suppression list that applies to it.
pub type WatchedChannel = (String, Option<Kind>);

impl Ledger {
    /// Extends newly expired leases once by `more`, without changing the attempt, so that their holders can still
    /// record an outcome. Returns how many there were.
    ///
    /// Leases keep expiring during a database outage. Without this grace period, a resolver would then take over rows
    /// whose outcome a live worker is about to write.
    pub async fn grant_lease_grace(
        &self,
        channels: &[WatchedChannel],
        more: Duration,
    ) -> Result<u64, LedgerError> {
        let names: Vec<&str> = channels.iter().map(|(name, _)| &**name).collect();
        self.run(async |connection| {
            end_overdue(connection).await?;
            sqlx::query_scalar!(
                r#"with ended as (
                    select id from entry
                    where channel = any($1) and due_at <= now() and attempt > 0
                        and phase = 'sending' and is_request_lease(due_at, last_request_at)
                    order by id for update skip locked
                 ), late as (
                    update entry n set
                        due_at = now() + make_interval(secs => $2),
                        doubt_since = coalesce(n.doubt_since, n.due_at),
                        doubt_cause = coalesce(n.doubt_cause, 'worker_lost'),
                        doubt_generation = coalesce(n.doubt_generation, n.generation)
                    from ended where n.id = ended.id
                    returning n.id, n.token
                 ), lost as (
                    insert into lost_claim (notification_id, process)
                    select id, token_process(token) from late where token is not null
                 ), by_process as (
                    select token_process(token) as process, count(*) as claims from late group by 1
                 ), held as (
                    -- A fixed lock order, for concurrent resolvers.
                    select id from process where id in (select process from by_process) order by id for update
                 ), counted as (
                    update process p set lost_claims = lost_claims + by_process.claims
                    from by_process join held on held.id = by_process.process where p.id = held.id
                 )
                 select count(*) as "late!" from late"#,
                &names as &[&str],
                seconds(more),
            )
            .fetch_one(connection)
            .await
        })
        .await
        .map(|late| u64::try_from(late).unwrap_or_default())
    }

    /// Takes over those of `ids` in `channels` whose lease has expired. Skips rows that another resolver has locked,
    /// and rows that have not had their [grace period](Ledger::grant_lease_grace).
    ///
    /// Rows taken over despite an error become available again when the new lease expires.
    pub async fn take_over(
        &self,
        channels: &[WatchedChannel],
        ids: &[Uuid],
        lease: Duration,
        token: Uuid,
    ) -> Result<Vec<StaleRow>, LedgerError> {
        let known = self.verified().await?;
        let Some(key) = self.key_for_rows().await? else {
            return Ok(Vec::new());
        };
        let keys = (&*known.heartbeat.identity, &*key);
        self.run(async |connection| {
            take(connection, channels, ids, lease, token, keys, false).await
        })
        .await
    }

    /// Extends the lease of a row that was taken over to `lease` from now. Returns whether the row is still held.
    pub async fn renew_lease(
        &self,
        id: Uuid,
        attempt: u32,
        lease: Duration,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "update entry set due_at = now() + make_interval(secs => $3)
             where id = $1 and attempt = $2 and phase = 'sending'",
            id,
            i32::try_from(attempt).unwrap_or(i32::MAX),
            seconds(lease),
        );
        Ok(self.execute(query).await? > 0)
    }

    /// Records, before a replay, that a request may be in flight until the lease ends. The provider's log is then
    /// inconclusive until the settle time after that, and an earlier refusal does not cover the replay. A row
    /// without a hash gets `request_hash`, because a missing one means that no request was made.
    ///
    /// The request may be made only if this returns `Ok(true)`: the row is still held.
    pub async fn record_replay_start(
        &self,
        id: Uuid,
        attempt: u32,
        request_hash: &[u8],
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "with announced as (
                update entry set last_request_at = due_at,
                    request_hash = coalesce(request_hash, $3)
                where id = $1 and attempt = $2 and phase = 'sending'
                returning id
             ), replayed as (
                update unread_answer a set repeated_since = true
                from announced where a.notification_id = announced.id
             )
             select id from announced",
            id,
            i32::try_from(attempt).unwrap_or(i32::MAX),
            request_hash,
        );
        let done = self.fetch_optional(query).await?;
        Ok(done.is_some())
    }

    /// A dry run of [`Ledger::take_over`] that ignores the grace period, in a transaction that is rolled back.
    pub async fn peek_stale(
        &self,
        channels: &[WatchedChannel],
        limit: u32,
        lease: Duration,
    ) -> Result<Vec<StaleRow>, LedgerError> {
        let known = self.verified().await?;
        let Some(key) = self.key_for_rows().await? else {
            return Ok(Vec::new());
        };
        let keys = (&*known.heartbeat.identity, &*key);
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            end_overdue(&mut transaction).await?;
            let names: Vec<&str> = channels.iter().map(|(name, _)| &**name).collect();
            let ids = sqlx::query_scalar!(
                "select id from entry
                 where channel = any($1) and due_at <= now() and attempt > 0
                    and (phase = 'sending' or delivery is not null)
                 order by due_at limit $2",
                &names as &[&str],
                i64::from(limit),
            )
            .fetch_all(&mut *transaction)
            .await?;
            let no_token = Uuid::nil();
            let rows = take(
                &mut transaction,
                channels,
                &ids,
                lease,
                no_token,
                keys,
                true,
            )
            .await?;
            transaction.rollback().await?;
            Ok(rows)
        })
        .await
    }
}

async fn take(
    connection: &mut PgConnection,
    channels: &[WatchedChannel],
    ids: &[Uuid],
    lease: Duration,
    token: Uuid,
    (ledger, list_key): (&str, &ListKey),
    ignores_grace: bool,
) -> Result<Vec<StaleRow>, sqlx::Error> {
    let (names, kinds): (Vec<&str>, Vec<Option<&str>>) = channels
        .iter()
        .map(|(name, kind)| (&**name, kind.map(Kind::as_str)))
        .unzip();
    let rows = named_query!(
        "take over",
        {
            "channels": "text[]" = &names as &[&str],
            "ids": "uuid[]" = ids,
            "token": "uuid" = token,
            "lease": "float8" = seconds(lease),
            // The suppression list of each channel, and the key of its hashes.
            "list_kinds": "text[]" = &kinds as &[Option<&str>],
            "inner_key": "bytea" = list_key.inner(),
            "outer_key": "bytea" = list_key.outer(),
            "ignores_grace": "bool" = ignores_grace,
            "ledger": "text" = ledger,
            "to_sending": "phase" = transition!(Queued | Sending => Sending) as Phase,
        },
        r#",
        -- Lock the rows whose lease is still expired.
        stale as (
            select n.* from arg, unnest(arg.ids) as c(id) cross join lateral (
                select id, channel, recipient, provider, token, generation, last_request_at from entry
                -- The coalesce keeps the planner on the primary key, whatever the statistics say.
                where id = c.id and coalesce(channel = any(arg.channels) and due_at <= now() and attempt > 0, false)
                    -- Nobody claims a queued row that a receipt proves to be sent.
                    and (phase = 'sending' or (phase = 'queued' and delivery is not null))
                    -- A row that still has its request's lease has not had its grace period.
                    and (arg.ignores_grace or phase = 'queued' or is_request_lease(due_at, last_request_at) is not true)
                    -- Raises an error after a restore.
                    and (select require_ledger(arg.ledger) from arg)
                for update skip locked) n
        ),
        -- Record the log scope in which the previous owner sent, before the row loses that owner.
        scoped as (
            insert into request_scope as r (notification_id, generation, last_request_at, scope)
            select id, generation, last_request_at, scope from stale join process_scope p
                on (p.process, p.channel, p.provider) = (token_process(token), stale.channel, stale.provider)
            on conflict (notification_id, generation) do update set
                last_request_at = excluded.last_request_at,
                scope = case when r.scope = excluded.scope then r.scope else 'mixed' end
            -- Otherwise the previous owner made no request.
            where r.last_request_at is distinct from excluded.last_request_at
            returning notification_id, scope
        )
        -- Fence out the previous owner, mark the row as in doubt, and start the resolver's lease.
        update entry n set
            phase = arg.to_sending,
            attempt = n.attempt + 1,
            token = arg.token,
            intake_token = coalesce(n.intake_token, n.token),
            doubt_since = coalesce(n.doubt_since, n.due_at),
            -- An unclassified response is stored before the cause is written, and its worker may have died
            -- in between.
            doubt_cause = case when n.doubt_cause in ('key_mismatch', 'replayed_failure')
                or not exists (select from unread_answer a
                    where a.notification_id = n.id and a.sends = n.sends)
                then coalesce(n.doubt_cause, 'worker_lost') else 'unintelligible' end,
            -- Older workers record a gap only as the cause.
            doubt_generation = case when n.doubt_cause = 'ledger_restored' then gap_generation()
                else coalesce(n.doubt_generation, n.generation) end,
            due_at = now() + make_interval(secs => arg.lease)
        from arg, stale left join lateral suppression_of(
            arg.list_kinds[array_position(arg.channels, stale.channel)], stale.recipient, arg.inner_key, arg.outer_key) s on true
        where n.id = stale.id
        -- Return the facts that the resolver decides on. `StaleRow` explains each.
        returning
            n.id, n.channel, n.key, n.recipient, n.content, n.stream, n.seq, n.send_at,
            n.expires_at, n.attempt, n.sends, n.generation, n.provider, n.checks,
            -- Queueing a resend records the request before it.
            (select extract(epoch from queued_at - n.doubt_since)::float8 from (
                select min(recorded_at) as queued_at from provider_request
                where n.possible_duplicates > 0 and notification_id = n.id and (recorded_at >= n.doubt_since) is true) resend
             where (select true from lost_claim l
                where l.at between n.doubt_since and queued_at and l.notification_id = n.id limit 1) is null
            ) as first_resend_at,
            (select true from provider_request where n.possible_duplicates > 0 and notification_id = n.id
                and resent_absent_at is not null limit 1) is true as "was_resent_absent!",
            counted_resends(n.id, n.possible_duplicates) as "possible_duplicates!",
            exists (select from unread_answer a where a.notification_id = n.id and a.repeated
                    and a.sends = n.sends)
                as "replay_exhausted!",
            n.empty_reads, n.delivery as "delivery: Delivery",
            n.request_hash, n.doubt_cause as "cause!",
            n.doubt_generation < n.generation as "older_key_in_doubt!",
            n.doubt_generation = gap_generation() as "in_gap!",
            coalesce((
                select is_behind_stream(n.seq, n.id, s.seq, s.taken_by) from stream s
                where s.channel = n.channel and s.name = n.stream), false) as "behind!",
            coalesce(n.first_request_at, n.accepted_at) as "first_request_at!",
            coalesce(n.last_request_at, now()) as "last_request_at!",
            extract(epoch from now() - coalesce(n.first_request_at, n.accepted_at))::float8
                as "key_age!",
            extract(epoch from now() - n.last_request_at)::float8 as last_request_age,
            extract(epoch from now() - n.doubt_since)::float8 as "doubt_age!",
            extract(epoch from n.expires_at - now())::float8 as expires_in,
            coalesce(
                (select scope from scoped where notification_id = n.id),
                (select scope from request_scope r where r.notification_id = n.id and r.generation = n.generation)
            ) as scope,
            n.is_pinned is true as "is_pinned!",
            array(select r.provider from refusal r
                where notification_id = n.id and (not names_account or strikes > 0)) as "refused_by!",
            array(select a.provider from last_acceptance a where requested_at > n.last_request_at
                order by a.provider) as "accepting!",
            (select true from history where notification_id = n.id and event = 'cancel' limit 1) is true as "cancelled!",
            s.kind is not null as "suppressed!"
        "#
    )
    .fetch_all(connection)
    .await?;
    Ok(rows
        .into_iter()
        .map(|row| (read_for_sending(&row.content), row))
        .map(|((content, undecodable), row)| StaleRow {
            // A cause from a newer version may forbid a replay.
            undecodable: match Doubt::from_name(&row.cause) {
                Some(_) => undecodable,
                None => Some(Undecodable("cause of doubt")),
            },
            notification: Notification {
                id: row.id,
                channel: Arc::from(row.channel),
                key: row.key,
                to: row.recipient,
                content,
                send_at: row.send_at,
                expires_at: row.expires_at,
                occurred_at: None,
                stream: row.stream,
                seq: row.seq,
            },
            attempt: count(row.attempt),
            sends: count(row.sends),
            generation: count(row.generation),
            provider: row.provider,
            request_hash: row.request_hash,
            cause: Doubt::from_name(&row.cause).unwrap_or(Doubt::WorkerLost),
            older_key_in_doubt: row.older_key_in_doubt,
            in_gap: row.in_gap,
            scope: row.scope,
            behind: row.behind,
            possible_duplicates: count(row.possible_duplicates),
            first_resend_at: row.first_resend_at.map(age),
            was_resent_absent: row.was_resent_absent,
            replay_exhausted: row.replay_exhausted,
            checks: count(row.checks),
            empty_reads: count(row.empty_reads),
            first_request_at: row.first_request_at,
            last_request_at: row.last_request_at,
            key_age: age(row.key_age),
            last_request_age: age(row.last_request_age.unwrap_or(0.0)),
            doubt_age: age(row.doubt_age),
            delivery: row.delivery,
            expires_in: row.expires_in.map(age),
            cancelled: row.cancelled,
            suppressed: row.suppressed,
            is_pinned: row.is_pinned,
            refused_by: row.refused_by,
            accepting: row.accepting,
        })
        .collect())
}
