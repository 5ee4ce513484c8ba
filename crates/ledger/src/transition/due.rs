//! Claiming queued rows that are due.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::claim::batch::OwnClaim;
use crate::claim::content::{Undecodable, read_for_sending};
use crate::claim::latest_only::Diversion;
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, age, count, seconds, to_deadline, to_usize};
use nuncio_domain::gate::hours::Hours;
use nuncio_domain::gate::{CANCELLED, OVERTAKEN};
use nuncio_domain::message::identity::of_generation;
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::phase::{Phase, transition};
use nuncio_domain::send::outcome::Doubt;
use nuncio_domain::send::route::Resend;
use nuncio_domain::time_zone::TimeZone;

/// What a notification's content says about the times at which it may be sent.
#[derive(Debug)]
pub struct OwnTimes {
    pub zone: Option<TimeZone>,
    pub hours: Option<Box<Hours>>,
}

/// A due row that this process has just claimed.
#[derive(Debug)]
pub struct DueRow {
    pub notification: Notification,
    /// If set, no request may be built from the row.
    pub undecodable: Option<Undecodable>,
    /// The claim. If it is in doubt, the row was deliberately requeued for a resend.
    pub claim: OwnClaim,
    /// Which send key to use.
    pub generation: u32,
    /// The provider recorded for it.
    pub provider: String,
    /// The hash of the request under this send key, if one was made.
    pub request_hash: Option<Vec<u8>>,
    /// When it expires, if it does, by this process's monotonic clock.
    pub expires: Option<Instant>,
    /// The age of its send key, if an earlier request may have used it.
    pub key_age: Option<Duration>,
    /// A worker has chosen its provider: see [`Change::routed`](nuncio_domain::change::Change::routed).
    pub is_routed: bool,
    /// The providers that have refused this message rather than the account.
    pub refused_by: Vec<String>,
}

impl DueRow {
    #[must_use]
    pub fn is_refused_by(&self, provider: &str) -> bool {
        self.refused_by.iter().any(|name| name == provider)
    }
}

/// The result of one pass over a channel's due rows.
#[derive(Debug, Default)]
pub struct DuePage {
    /// Rows to send now.
    pub claimed: Vec<DueRow>,
    /// Rows that expired, or were cancelled, superseded or suppressed.
    pub finalized: Vec<FinalizedRow>,
}

/// A due row that was given a final phase instead of being sent.
#[derive(Debug)]
pub struct FinalizedRow {
    pub phase: Phase,
    pub stream: Option<String>,
}

/// Which due rows to claim.
#[derive(Clone, Debug)]
pub struct DueQuery<'a> {
    pub channel: &'a Arc<str>,
    /// Unavailable providers without a spare that responds. Rows in doubt with one of them are skipped.
    pub unavailable: &'a [&'a str],
    /// The suppression list that applies, if any.
    pub suppression: Option<Kind>,
    /// The lease of the claims.
    pub lease: Duration,
    /// Send only the newest of each stream. Older rows become `superseded`, or `unconfirmed` if in doubt. Scheduled
    /// rows advance their stream here.
    pub in_order: bool,
    /// Finalize overtaken rows in the same way: see [`crate::claim::latest_only`].
    pub latest_only: bool,
    /// A repeat does not overtake a message in doubt.
    pub doubt_stops_repeats: bool,
    /// Claim only among these rows, in this order: see [`Ledger::pick_probe`] and [`Ledger::due_sizes`].
    pub only: Option<&'a [Uuid]>,
    /// Skip rows that a `reschedule` could still move: see [`Ledger::has_reschedulable_due`].
    pub skips_reschedulable: bool,
    /// The maximum number of rows.
    pub limit: usize,
    /// Identifies this call: see [`Ledger::requeue_unconfirmed_claims`].
    pub token: Uuid,
}

/// Which due rows are preferred as a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeOrder {
    /// The least tried of the oldest, because those already tried may have tripped the breaker.
    LeastTried,
    /// Those with an expiry, and then the least tried.
    Expiring,
    /// The newest that no provider has refused, and then the least tried.
    Newest,
}

/// The request that is about to be made under a claim.
#[derive(Clone, Debug)]
pub struct RequestRecord {
    pub id: Uuid,
    /// The fence.
    pub attempt: u32,
    /// The provider that it goes to.
    pub provider: Arc<str>,
    pub hash: [u8; 32],
    /// Starts a new generation, because a different request was made under the current send key.
    pub new_key: bool,
    /// A line for the history.
    pub note: Option<String>,
    pub diversion: Option<Diversion>,
}

/// A result row of [`Ledger::claim_due`].
struct DueRecord {
    id: Uuid,
    phase: Phase,
    key: String,
    recipient: String,
    content: Vec<u8>,
    stream: Option<String>,
    seq: Option<i64>,
    send_at: Option<DateTime<Utc>>,
    expires_at: Option<DateTime<Utc>>,
    expires_in: Option<f64>,
    attempt: i32,
    sends: i32,
    generation: i32,
    provider: String,
    request_hash: Option<Vec<u8>>,
    doubt_cause: Option<String>,
    starts_window: bool,
    key_age: Option<f64>,
    possible_duplicates: i32,
    is_pinned: bool,
    is_routed: bool,
    refused_by: Vec<String>,
}

impl DuePage {
    /// `started` is when the statement began.
    fn of(channel: &Arc<str>, records: Vec<DueRecord>, started: Instant) -> Self {
        let mut page = Self::default();
        for record in records {
            if record.phase == Phase::Sending {
                page.claimed.push(record.claimed(channel, started));
            } else {
                page.finalized.push(FinalizedRow {
                    phase: record.phase,
                    stream: record.stream,
                });
            }
        }
        page
    }
}

impl DueRecord {
    fn claimed(self, channel: &Arc<str>, started: Instant) -> DueRow {
        let (content, undecodable) = read_for_sending(&self.content);
        let cause = self.doubt_cause.as_deref().and_then(Doubt::from_name);
        DueRow {
            key_age: self.key_age.filter(|_| !self.starts_window).map(age),
            is_routed: self.is_routed,
            refused_by: self.refused_by,
            undecodable,
            notification: Notification {
                id: self.id,
                channel: channel.clone(),
                key: self.key,
                to: self.recipient,
                content,
                send_at: self.send_at,
                expires_at: self.expires_at,
                occurred_at: None,
                stream: self.stream,
                seq: self.seq,
            },
            claim: OwnClaim {
                id: self.id,
                attempt: count(self.attempt),
                send_key: of_generation(self.id, count(self.generation)),
                sends: count(self.sends),
                in_doubt: self.doubt_cause.is_some(),
                fallback: None,
                resend: Resend {
                    is_counted: self.possible_duplicates > 0,
                    is_pinned: self.is_pinned,
                    follows_failure: !self.is_routed && cause.is_some_and(Doubt::blames_provider),
                    // Known once it is rendered.
                    is_deduplicated: false,
                },
                starts_window: self.starts_window,
                record: None,
            },
            generation: count(self.generation),
            provider: self.provider,
            request_hash: self.request_hash,
            expires: to_deadline(started, self.expires_in),
        }
    }
}

impl Ledger {
    /// Claims a channel's due rows, oldest first, skipping those that another worker has locked.
    ///
    /// After an error the claim may still commit, now or later: call [`Ledger::requeue_unconfirmed_claims`] with the same token.
    pub async fn claim_due(&self, of: &DueQuery<'_>) -> Result<DuePage, LedgerError> {
        // The caller holds send slots, which new messages need, so this must not wait for a gap's marks.
        let known = self.identified().await?;
        let new_rows = if known.is_marked {
            None
        } else {
            Some(self.due_after_gap(of).await?)
        };
        let Some(list) = self.key_for_rows().await? else {
            return Ok(DuePage::default());
        };
        let query = named_query!(
            "take due rows" as DueRecord,
            {
                "channel": "text" = &**of.channel,
                "max_rows": "bigint" = i64::try_from(of.limit).unwrap_or(i64::MAX),
                "only_ids": "uuid[]" = new_rows.as_deref().or(of.only),
                "unavailable": "text[]" = of.unavailable as &[&str],
                "skips_reschedulable": "bool" = of.skips_reschedulable,
                "token": "uuid" = of.token,
                "lease": "float8" = seconds(of.lease),
                "ledger": "text" = known.heartbeat.identity,
                "list_kind": "text" = of.suppression.map(Kind::as_str),
                "inner_key": "bytea" = list.inner(),
                "outer_key": "bytea" = list.outer(),
                "in_order": "bool" = of.in_order,
                "latest_only": "bool" = of.latest_only,
                "doubt_stops_repeats": "bool" = of.doubt_stops_repeats,
                "to_sending": "phase" = transition!(Queued => Sending) as Phase,
                "to_unconfirmed": "phase" = transition!(Queued => Unconfirmed) as Phase,
                "to_cancelled": "phase" = transition!(Queued => Cancelled) as Phase,
                "to_superseded": "phase" = transition!(Queued => Superseded) as Phase,
                "to_expired": "phase" = transition!(Queued => Expired) as Phase,
                "to_suppressed": "phase" = transition!(Queued => Suppressed) as Phase,
                "cancelled_reason": "text" = CANCELLED,
                "overtaken_reason": "text" = OVERTAKEN,
            },
            r#",
            -- Lock the due rows, and read what may stop each from being sent.
            due as (
                select id, stream, seq, recipient, doubt_since is not null as in_doubt, has_waited,
                    coalesce(expires_at <= now(), false) as expired,
                    (select true from history where notification_id = locked.id and event = 'cancel' limit 1) is true
                        as cancelled,
                    arg.latest_only and is_overtaken(arg.channel, suppression_hash(recipient, arg.inner_key, arg.outer_key),
                        id, arg.doubt_stops_repeats) as overtaken
                from arg, lateral (
                    -- Without a list of ids, take the oldest rows.
                    select * from (
                        select id, stream, seq, recipient, doubt_since, expires_at,
                            wait_reason is not null and last_text is not null as has_waited
                        from entry
                        where (select arg.only_ids is null)
                            -- `is true` hides a condition from the planner, which leaves it one index.
                            and due_at <= now() and (phase = 'queued') is true and channel = arg.channel
                            and (doubt_since is null or provider <> all(arg.unavailable))
                            -- A receipt proves it was sent; the receipt's writer settles it.
                            and delivery is null
                            and (arg.skips_reschedulable and sends = 0 and (send_at is not null or expires_at <= now())) is not true
                        order by due_at limit arg.max_rows
                        for update skip locked) oldest
                    union all
                    -- With a list, take its rows under the same conditions.
                    (select listed.* from unnest((select arg.only_ids)) as candidate(id) cross join lateral (
                        select id, stream, seq, recipient, doubt_since, expires_at,
                            wait_reason is not null and last_text is not null as has_waited
                        from entry
                        where id = candidate.id
                            and (due_at <= now() and phase = 'queued' and channel = arg.channel) is true
                            and (doubt_since is null or provider <> all(arg.unavailable))
                            and delivery is null
                            and (arg.skips_reschedulable and sends = 0 and (send_at is not null or expires_at <= now())) is not true
                        for update skip locked) listed
                     limit arg.max_rows)
                ) locked
                -- Raises an error after a restore.
                where (select require_ledger(arg.ledger))
            ),
            -- On an ordered channel, advance each stream to its newest row.
            advanced as (
                insert into stream as s (channel, name, seq, taken_by)
                select distinct on (stream) arg.channel, stream, seq, id
                from arg, due where arg.in_order and stream is not null and not cancelled order by stream, seq desc, id
                on conflict (channel, name) do update set
                    seq = greatest(s.seq, excluded.seq),
                    taken_by = case when s.seq >= excluded.seq
                        then s.taken_by else excluded.taken_by end,
                    taken_at = now()
                returning name, seq, taken_by
            ),
            -- Find the rows that are suppressed, or behind their stream.
            checked as (
                select id, in_doubt, cancelled, overtaken, s.kind is not null as suppressed, behind,
                    -- A row that was superseded during a planned wait is not lost, although it has expired by now.
                    expired and not (behind and has_waited) as expired
                from arg, due left join lateral suppression_of(arg.list_kind, recipient, arg.inner_key, arg.outer_key) s on true,
                    -- The first test is hashed, and spares most rows the second, which scans `advanced`.
                    lateral (select stream is not null and id not in (select taken_by from advanced)
                        and (select is_behind_stream(due.seq, due.id, a.seq, a.taken_by)
                            from advanced a where a.name = due.stream) is true as behind offset 0) position
            ),
            -- Decide each row's phase. A stopped row that may have been sent is `unconfirmed`, whatever stopped it.
            decided as (
                select id, behind and not expired as superseded, overtaken, cancelled, case
                    when not (cancelled or behind or overtaken or expired or suppressed) then arg.to_sending
                    when in_doubt then arg.to_unconfirmed
                    when cancelled then arg.to_cancelled
                    when overtaken then arg.to_superseded
                    when expired then arg.to_expired
                    when behind then arg.to_superseded
                    else arg.to_suppressed end as becomes
                from arg, checked
            ),
            -- Give the rows in `sending` a lease, and settle the others.
            claimed as (
                update entry n set
                    phase = decided.becomes,
                    attempt = n.attempt + 1,
                    sends = n.sends + (decided.becomes = 'sending')::int,
                    possible_duplicates = case when decided.becomes = 'unconfirmed'
                        then requested_duplicates(n.possible_duplicates, n.sends + replaced_texts(n.id), n.doubt_generation)
                        else n.possible_duplicates end,
                    token = arg.token,
                    -- The provider's last response is not the reason for a suppression.
                    last_text = case when decided.becomes <> 'suppressed' then n.last_text end,
                    due_at = case when decided.becomes = 'sending'
                        then now() + make_interval(secs => arg.lease) end,
                    settled_at = case when decided.becomes <> 'sending' then now() end,
                    first_request_at = case when decided.becomes = 'sending'
                        then coalesce(n.first_request_at, now()) else n.first_request_at end,
                    last_request_at = case when decided.becomes = 'sending'
                        then now() + make_interval(secs => arg.lease) else n.last_request_at end
                from arg, decided where n.id = decided.id
                returning n.*
            ),
            -- Record in the history why a row was cancelled or superseded.
            logged as (
                insert into history (notification_id, attempt, actor, event, detail)
                -- Findings count what the ledger closes as closed on purpose.
                select id, (select attempt from claimed c where c.id = decided.id),
                    case when cancelled or overtaken then 'ledger' else 'worker' end, 'decision',
                    case when cancelled then 'no further request, since ' || arg.cancelled_reason
                        when overtaken then 'no further request, since ' || arg.overtaken_reason
                        else 'superseded by a newer notification of its stream: not sent again' end
                from arg, decided where cancelled or superseded or overtaken
            )
            -- Return every changed row, with what its request needs.
            select id as "id!", phase as "phase!: Phase", key as "key!", recipient as "recipient!",
                content as "content!", stream, seq, send_at, expires_at, attempt as "attempt!",
                sends as "sends!", generation as "generation!", provider as "provider!",
                request_hash, doubt_cause,
                counted_resends(id, possible_duplicates) as "possible_duplicates!", is_routed is true as "is_routed!",
                doubt_since is not null and is_pinned is true as "is_pinned!",
                array(select r.provider from refusal r where attempt > 1 and notification_id = id
                    and (not names_account or strikes > 0)) as "refused_by!",
                extract(epoch from now() - first_request_at)::float8 as key_age,
                (first_request_at = now()) is true as "starts_window!",
                extract(epoch from expires_at - now())::float8 as expires_in
            from claimed"#
        );
        let page = self.run(async |connection| {
            let started = Instant::now();
            let records = query.fetch_all(connection).await?;
            Ok(DuePage::of(of.channel, records, started))
        });
        self.divert_gap_rows(page.await?).await
    }

    /// Counts the rows that [`Ledger::claim_due`] would find, up to `limit`.
    pub async fn count_due(
        &self,
        channel: &str,
        unavailable: &[&str],
        limit: usize,
    ) -> Result<usize, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "due!" from (
                select from entry
                where due_at <= now() and (phase = 'queued') is true and channel = $1
                    and (doubt_since is null or provider <> all($3)) and delivery is null
                limit $2
            ) due"#,
            channel,
            i64::try_from(limit).unwrap_or(i64::MAX),
            unavailable as &[&str],
        );
        let due = self.fetch_one(query).await?;
        Ok(to_usize(due))
    }

    /// The time zone and the hours that each of these notifications has of its own.
    pub async fn own_times(&self, ids: &[Uuid]) -> Result<Vec<(Uuid, OwnTimes)>, LedgerError> {
        // The subquery keeps the plan cached: see `schema::session`.
        let query = sqlx::query!(
            "select id, content from entry where id = any((select $1::uuid[])::uuid[])",
            ids
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let times = rows.map(|row| {
            let content = read_for_sending(&row.content).0;
            let (zone, hours) = (content.time_zone, content.hours);
            (row.id, OwnTimes { zone, hours })
        });
        Ok(times.collect())
    }

    /// Picks the due row with which to probe an unavailable provider, and returns its attempt count. After a run of
    /// refusals it is a random one of the oldest and newest, with different content if possible.
    pub async fn pick_probe(
        &self,
        channel: &str,
        unavailable: &[&str],
        order: ProbeOrder,
    ) -> Result<Option<(Uuid, u32)>, LedgerError> {
        let query = sqlx::query!(
            r#"with run as (
                select fingerprint from closed_provider c, run_members(c.provider) m where m.channel = $1
             ), due as not materialized (
                select id, attempt, due_at, accepted_at, expires_at, content from entry
                where due_at <= now() and (phase = 'queued') is true and channel = $1
                    and (doubt_since is null or provider <> all($2)) and delivery is null
             )
             select id as "id!", attempt as "attempt!" from (
                (select * from due order by due_at limit 1000)
                union all
                (select * from due where $4 or exists (select from run) order by due_at desc limit 1000)
             ) candidates
             order by coalesce(expires_at <= now(), false), $3 and expires_at is null,
                case when exists (select from run)
                    then (content_fingerprint(content) in (select fingerprint from run))::int + random() end,
                case when $4 and (select true from refusal where notification_id = id limit 1) is null
                    then accepted_at end desc nulls last,
                attempt, due_at
             limit 1"#,
            channel,
            unavailable as &[&str],
            order == ProbeOrder::Expiring,
            order == ProbeOrder::Newest,
        );
        let row = self.fetch_optional(query).await?;
        Ok(row.map(|row| (row.id, count(row.attempt))))
    }

    /// Requeues rows claimed by calls of [`Ledger::claim_due`] that returned an error. No request was made for them,
    /// so they need not fall into doubt. Returns the tokens that were found; each claim commits as a whole.
    ///
    /// A server that waits for its disk or standby may commit long after the timeout, so retry tokens that were not
    /// found.
    pub async fn requeue_unconfirmed_claims(
        &self,
        channel: &str,
        lease: Duration,
        tokens: &[Uuid],
    ) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with requeued as (
                update entry set
                    phase = $4,
                    due_at = now(),
                    sends = sends - 1,
                    -- Cleared if this claim had set it.
                    first_request_at = nullif(first_request_at, last_request_at - make_interval(secs => $3)),
                    last_request_at = now(),
                    -- Clear doubt that was caused only by this lease expiring.
                    doubt_since = nullif(doubt_since, last_request_at),
                    doubt_cause = case when doubt_since <> last_request_at then doubt_cause end,
                    doubt_generation = case when doubt_since <> last_request_at
                        then doubt_generation end
                -- Skip rows scheduled for later, of which there may be millions.
                where due_at <= now() + make_interval(secs => $3)
                    and attempt > 0 and phase = 'sending' and channel = $1 and token = any($2)
                returning id, attempt, token
             ), logged as (
             insert into history (notification_id, attempt, actor, event, detail)
             select id, attempt, 'worker', 'outcome',
                'certainly not sent, no request was made: the database did not confirm the claim'
             from requeued)
             select distinct token as "token!" from requeued"#,
            channel,
            tokens,
            seconds(lease),
            transition!(Sending => Queued) as Phase,
        );
        self.fetch_all(query).await
    }

    /// Stores the hash and provider of each request before it is made, in one statement.
    ///
    /// Returns the rows whose claims are still held. Only their requests may be made.
    pub async fn record_requests(
        &self,
        requests: &[RequestRecord],
    ) -> Result<HashSet<Uuid>, LedgerError> {
        self.record_diversions(requests).await?;
        // Every batch locks rows in id order.
        let mut sorted: Vec<&RequestRecord> = requests.iter().collect();
        sorted.sort_by_key(|request| request.id);
        let each = || sorted.iter();
        let ids: Vec<Uuid> = each().map(|request| request.id).collect();
        let attempts: Vec<i64> = each().map(|request| request.attempt.into()).collect();
        let providers: Vec<&str> = each().map(|request| &*request.provider).collect();
        let hashes: Vec<&[u8]> = each().map(|request| &request.hash[..]).collect();
        let notes: Vec<_> = each().map(|request| request.note.as_deref()).collect();
        let new_keys: Vec<bool> = each().map(|request| request.new_key).collect();
        let query = sqlx::query_scalar!(
            r#"with recorded as (update entry n set
                request_hash = u.hash,
                provider = u.provider,
                generation = n.generation + u.new_key::int,
                first_request_at = case when u.new_key then now() else n.first_request_at end
             from unnest(
                (select $1::uuid[]), (select $2::bigint[]), (select $3::text[]), (select $4::bytea[]),
                (select $5::bool[]), (select $6::text[])) as u(id, attempt, provider, hash, new_key, note)
             where n.id = u.id and n.attempt = u.attempt and n.phase = 'sending'
                -- A receipt since the claim has proved it sent by its current provider.
                and (n.delivery is null or n.provider = u.provider)
             returning n.id, n.attempt, u.note
             ), logged as (
                insert into history (notification_id, attempt, actor, event, detail)
                select id, attempt, 'worker', 'decision', note from recorded where note is not null
             )
             select id as "id!" from recorded"#,
            &ids,
            &attempts,
            &providers as &[&str],
            &hashes as &[&[u8]],
            &new_keys,
            &notes as &[Option<&str>],
        );
        Ok(self.fetch_all(query).await?.into_iter().collect())
    }
}
