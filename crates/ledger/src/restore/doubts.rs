//! The rows that may have been sent in a gap, and whether the providers' logs have been compared with them.
//!
//! The result of that comparison is the row's record in `request_scope` for `gap_generation()`. It is valid until
//! another gap is noticed.

use std::collections::HashSet;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::doubt::absent::AbsenceCandidate;
use crate::named_query::named_query;
use crate::operator::bulk_action::BulkAction;
use crate::{Ledger, LedgerError, age, count, seconds};
use nuncio_domain::evidence::absence_hold::HoldReason;
use nuncio_domain::evidence::absent_resend::{DoubtHistory, MAX_DOUBT_AGE};
use nuncio_domain::evidence::gap::ListingSchedule;
use nuncio_domain::evidence::matching::Period;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::Doubt;
use nuncio_runtime::periodic::schedule;

/// Rows per statement.
const PAGE: usize = 5000;

/// The most rows that one comparison with the logs decides, at about 1 kB of memory each.
pub const MAX_COMPARED: usize = 50_000;

/// A notification that may have been sent in a gap.
#[derive(Clone, Debug)]
pub struct GapDoubt {
    pub row: AbsenceCandidate,
    pub provider: String,
    pub phase: Phase,
    /// When its gaps can have made a request.
    pub period: Period,
    /// When the last of them was noticed. `None` if an operator has confirmed that they lost nothing.
    pub noticed_at: Option<DateTime<Utc>>,
    /// When the last comparison of it with the logs began, since then.
    pub checked_at: Option<DateTime<Utc>>,
    /// A listing of that comparison was incomplete.
    pub was_unlisted: bool,
    pub expires_at: Option<DateTime<Utc>>,
    pub has_stream: bool,
    /// The providers that have accepted a later request, with which their logs can be tested.
    pub accepting: Vec<String>,
}

/// Which of a channel's rows to compare with the logs.
pub struct GapSelection<'a> {
    pub channel: &'a str,
    /// Also select rows that are not due yet, which takes a search of every channel's.
    pub with_queued: bool,
    /// The settle time of its slowest log.
    pub settle: Duration,
    /// See [`ListingSchedule`].
    pub resend_within: Option<Duration>,
    pub is_paid: bool,
}

impl Ledger {
    /// The rows whose last comparison is no longer current. Queued rows are compared only once, when the logs have
    /// settled. Rows that are parked or queued are selected only for a day.
    pub async fn due_gap_rows(&self, of: &GapSelection<'_>) -> Result<Vec<Uuid>, LedgerError> {
        let (mut ids, mut after) = (Vec::new(), Some(Uuid::nil()));
        while let Some(start) = after.filter(|_| ids.len() < MAX_COMPARED) {
            let query = named_query!(
                "find rows to compare with a gap's logs",
                {
                    "channel": "text" = of.channel,
                    "max_age": "float8" = seconds(MAX_DOUBT_AGE),
                    "start": "uuid" = start,
                    "is_first_page": "bool" = start.is_nil(),
                    "page_size": "bigint" = if of.with_queued { PAGE as i64 } else { 1 },
                },
                r#", latest as materialized (
                    select noticed_at, (select max(sends_end) from gap) as sends_end
                    from gap where released is distinct from 'all' order by noticed_at desc limit 1
                ), page as materialized (
                    select notification_id as id from gap_row
                    where notification_id > (select start from arg)
                        and (select noticed_at > now() - make_interval(secs => arg.max_age) from arg, latest)
                    order by 1 limit (select page_size from arg)
                ), found as (
                    select id from arg, entry e
                    where arg.is_first_page and e.channel = arg.channel and due_at is not null and attempt > 0
                        and (phase = 'sending' and doubt_generation = gap_generation()) is true
                    union
                    select id from arg, entry e
                    where arg.is_first_page and parked_at > now() - make_interval(secs => arg.max_age)
                        and (e.channel = arg.channel and doubt_generation = gap_generation()) is true
                    union
                    select id from page where (select phase = 'queued' and sends = 0 from entry where id = page.id)
                )
                select (select id from page order by id offset (select page_size - 1 from arg) limit 1) as "next?",
                    now() as "now!", alike.noticed_at as "noticed_at?", ended_at as "ended_at?", checked_at as "checked_at?",
                    is_queued is true as "is_queued!", coalesce(ids, '{}') as "ids!"
                -- One row for the ids that share a schedule, and at least one for `next`.
                from (select) one left join (
                    select latest.noticed_at, least(n.last_request_at, latest.sends_end) as ended_at,
                        s.absence_checked_at as checked_at, n.phase = 'queued' as is_queued, array_agg(n.id) as ids
                    from arg, latest, found
                    cross join lateral (select * from entry where id = found.id offset 0) n
                    left join lateral (select absence_checked_at from request_scope
                        where notification_id = n.id and generation = gap_generation() offset 0) s on true
                    where n.channel = arg.channel and n.doubt_generation = gap_generation() and n.delivery is null
                    group by 1, 2, 3, 4
                ) alike on true"#
            );
            let groups = self.fetch_all(query).await?;
            after = groups.first().and_then(|it| it.next);
            after = after.filter(|_| of.with_queued);
            for group in groups {
                let Some((noticed_at, ended_at)) = group.noticed_at.zip(group.ended_at) else {
                    continue;
                };
                let schedule = ListingSchedule {
                    noticed_at,
                    resend_within: of.resend_within,
                    settles_at: ended_at + of.settle,
                    is_paid: of.is_paid || group.is_queued,
                };
                if group.checked_at < schedule.current_from(group.now) {
                    ids.extend(group.ids);
                }
            }
        }
        ids.truncate(MAX_COMPARED);
        Ok(ids)
    }

    /// Those of these notifications that are open and may have been sent in a gap, whatever their cause of doubt.
    pub async fn gap_doubts(&self, ids: &[Uuid]) -> Result<Vec<GapDoubt>, LedgerError> {
        let mut all = Vec::new();
        for ids in ids.chunks(PAGE) {
            let query = sqlx::query!(
                r#"select n.id as "id!", n.channel as "channel!", n.provider as "provider!", n.attempt as "attempt!",
                    n.generation as "generation!", n.sends as "sends!", n.phase as "phase!: Phase",
                    n.doubt_cause as "cause!", n.expires_at as "expires_at?", now() as "now!",
                    n.stream is not null as "has_stream!",
                    first_at as "first_request_at!", n.last_request_at as "last_request_at!",
                    greatest(g.since, first_at) as "since!", least(g.sends_end, n.last_request_at) as "ended_at!",
                    g.noticed_at as "noticed_at?",
                    s.absence_checked_at as "checked_at?", (s.absence_hold = 'unlisted') is true as "was_unlisted!",
                    extract(epoch from now() - n.last_request_at)::float8 as "last_request_age!",
                    -- The wait for its `send_at` does not age the doubt.
                    extract(epoch from now() - greatest(n.doubt_since, n.send_at))::float8 as "doubt_age!",
                    counted_resends(n.id, n.possible_duplicates) as "possible_duplicates!",
                    (select true from unread_answer where notification_id = n.id limit 1) is true as "was_unclassified!",
                    (n.expires_at <= now() or (select is_behind_stream(n.seq, n.id, s.seq, s.taken_by) from stream s
                        where s.channel = n.channel and s.name = n.stream)) is true as "is_outdated!",
                    array(select provider from last_acceptance where requested_at > n.last_request_at) as "accepting!"
                from unnest($1::uuid[]) wanted(id)
                cross join lateral (select * from entry where id = wanted.id offset 0) n
                -- A new send key has replaced the time of the first request.
                cross join lateral (select least(n.first_request_at, case when n.generation > 1 then n.accepted_at end,
                    (select since from gap_row where notification_id = n.id), n.last_request_at) as first_at) t
                cross join lateral (
                    select min(since) as since, max(sends_end) as sends_end, max(noticed_at) as noticed_at
                    from gap where sends_end >= first_at and released is distinct from 'all') g
                left join lateral (select absence_checked_at, absence_hold from request_scope
                    where notification_id = n.id and generation = gap_generation()
                        and absence_checked_at >= g.noticed_at offset 0) s on true
                where n.doubt_generation = gap_generation() and n.settled_at is null and n.last_request_at is not null"#,
                ids,
            );
            let doubts = query.map(|row| GapDoubt {
                row: AbsenceCandidate {
                    id: row.id,
                    channel: row.channel,
                    attempt: count(row.attempt),
                    generation: count(row.generation),
                    requests: (row.first_request_at, row.last_request_at),
                    history: DoubtHistory {
                        is_parked: row.phase == Phase::Parked,
                        cause: Doubt::from_name(&row.cause),
                        doubt_age: age(row.doubt_age),
                        last_request_age: age(row.last_request_age),
                        sends: count(row.sends),
                        possible_duplicates: count(row.possible_duplicates),
                        was_restored: true,
                        was_unclassified: row.was_unclassified,
                        was_resent: row.possible_duplicates > 0,
                        is_outdated: row.is_outdated,
                    },
                    scope: None,
                    has_later_acceptance: row.accepting.contains(&row.provider),
                    time_zone: None,
                    hours: None,
                    now: row.now,
                },
                provider: row.provider,
                phase: row.phase,
                period: (row.since, row.ended_at),
                noticed_at: row.noticed_at,
                checked_at: row.checked_at,
                was_unlisted: row.was_unlisted,
                expires_at: row.expires_at,
                has_stream: row.has_stream,
                accepting: row.accepting,
            });
            all.extend(self.fetch_all(doubts).await?);
        }
        Ok(all)
    }

    /// Records that the logs have been compared with these rows, as they were `read_at`, and whether a listing was incomplete.
    pub async fn record_gap_checks(
        &self,
        ids: &[Uuid],
        read_at: DateTime<Utc>,
        is_incomplete: bool,
    ) -> Result<(), LedgerError> {
        for ids in ids.chunks(PAGE) {
            let query = sqlx::query!(
                "insert into request_scope (notification_id, generation, scope, absence_hold, absence_checked_at)
                 select id, gap_generation(), 'mixed', $2, $3 from unnest($1::uuid[]) id
                 where not exists (select from gap where noticed_at > $3 or not done)
                 order by id
                 on conflict (notification_id, generation) do update set absence_hold = excluded.absence_hold,
                    absence_record = null, absence_checked_at = excluded.absence_checked_at",
                ids,
                is_incomplete.then_some(HoldReason::Unlisted.as_str()),
                read_at,
            );
            self.execute(query).await?;
        }
        Ok(())
    }

    /// Counts the resend of rows that a gap has left queued, so that workers send them when they are due. They can still
    /// be rescheduled, cancelled and released. Returns the rows that changed: none if a gap was noticed after `decided_at`.
    pub async fn resend_when_due(
        &self,
        ids: &[Uuid],
        detail: &str,
        decided_at: DateTime<Utc>,
        action: Option<&BulkAction>,
    ) -> Result<HashSet<Uuid>, LedgerError> {
        let mut changed = HashSet::new();
        for ids in ids.chunks(PAGE) {
            let query = sqlx::query_scalar!(
                r#"with waiting as (
                    select id from entry
                    where id = any($1) and not exists (select from gap where noticed_at > $3 or not done)
                        and (phase = 'queued' and sends = 0 and doubt_generation = gap_generation() and delivery is null
                            and due_at is not null and counted_resends(id, possible_duplicates) = 0) is true
                    order by id for update
                 ), counted as (
                    update entry e set possible_duplicates = possible_duplicates + 1
                    from waiting where e.id = waiting.id returning e.id, e.attempt
                 ), logged as (
                    insert into history (notification_id, attempt, actor, event, detail)
                    select id, attempt, coalesce($4, 'resolver'), case when $4::text is null then 'decision' else 'person' end, $2
                    from counted returning id
                 )
                 select id as "id!" from counted, record_bulk_lines($5, 'history', array(select id from logged))"#,
                ids,
                detail,
                decided_at,
                action.map(|it| &*it.actor),
                action.map(BulkAction::param),
            );
            changed.extend(self.fetch_all(query).await?);
        }
        Ok(changed)
    }

    /// Each provider and log scope with which a process may have run this channel since a time.
    pub async fn log_scopes_since(
        &self,
        channel: &str,
        since: DateTime<Utc>,
    ) -> Result<Vec<(String, String)>, LedgerError> {
        let query = sqlx::query!(
            "select distinct provider, scope from process_scope where channel = $1 and last_used >= $2",
            channel,
            since - schedule::TEMPLATES.period * 2,
        );
        self.fetch_all(query.map(|row| (row.provider, row.scope)))
            .await
    }
}
