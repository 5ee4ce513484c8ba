//! Marks rows that may have been sent during a gap as in doubt, for the resolver to settle.

use std::collections::BTreeMap;
use std::time::Instant;

use sqlx::Connection;
use uuid::Uuid;

use super::detection::VerifiedLedger;
use super::report::RecordedGap;
use crate::claim::batch::end_overdue;
use crate::transition::due::{DuePage, DueQuery};
use crate::{Ledger, LedgerError, seconds, to_deadline, with_timeout};
use nuncio_domain::evidence::absent_resend::MAX_DOUBT_AGE;
use nuncio_domain::evidence::gap::{FENCE, Gap, Heartbeat};
use nuncio_domain::phase::{Phase, transition};

/// Rows locked and updated per statement.
const PAGE: usize = 1000;

/// Notification counts by channel.
pub type ByChannel = BTreeMap<String, usize>;

impl Ledger {
    /// Marks the rows of all unfinished gaps as in doubt, and returns how many this process marked. Processes may run
    /// it concurrently, and finish the work of one that dies.
    pub async fn mark_gaps(&self) -> Result<ByChannel, LedgerError> {
        let mut all = ByChannel::new();
        for recorded in self.open_gaps().await? {
            let gap = recorded.gap;
            let doubted = self.mark_gap(gap).await?;
            let rows: usize = doubted.values().sum();
            self.run(async |connection| {
                sqlx::query!(
                    "update gap set done = true, doubted = doubted + $3
                     where noticed_at = $1 and until = $2",
                    recorded.noticed_at,
                    gap.until,
                    i64::try_from(rows).unwrap_or(i64::MAX),
                )
                .execute(connection)
                .await
            })
            .await?;
            let channels = doubted.iter().map(|(name, rows)| format!("{name} {rows}"));
            let channels: Vec<String> = channels.collect();
            tracing::warn!(
                since = %gap.since,
                until = %gap.until,
                in_doubt = rows,
                channels = channels.join(", "),
                "the ledger has a gap: {}. Notifications that may have been sent during it are now in doubt and being resolved. \
                 Opt-outs and cancellations from that period are lost: run `nuncio restored --dry-run` for the next steps",
                recorded.sign.describe(),
            );
            for (channel, rows) in doubted {
                *all.entry(channel).or_default() += rows;
            }
        }
        Ok(all)
    }

    /// The gaps whose rows are not all marked yet.
    pub async fn open_gaps(&self) -> Result<Vec<RecordedGap>, LedgerError> {
        let query = sqlx::query_scalar!("select noticed_at from gap where not done");
        let open = self.fetch_all(query).await?;
        if open.is_empty() {
            return Ok(Vec::new());
        }
        let all = self.gaps().await?.into_iter();
        Ok(all.filter(|gap| open.contains(&gap.noticed_at)).collect())
    }

    async fn mark_gap(&self, gap: Gap) -> Result<ByChannel, LedgerError> {
        while self.end_first_claims().await? {}
        let mut doubted = ByChannel::new();
        let candidates = self.gap_candidates(gap).await?;
        tracing::info!(
            rows = candidates.len(),
            "marking the notifications that may have been sent in a gap; until that is done, only new ones are sent"
        );
        for page in candidates.chunks(PAGE) {
            for channel in self.mark_page(page, gap).await? {
                *doubted.entry(channel).or_default() += 1;
            }
        }
        Ok(doubted)
    }

    /// Gives first claims a `due_at`, so that they can be fenced like any other. Returns whether another process is
    /// still doing the same. A claim that is newer than the gap keeps its lease, and its outcome is written to its row.
    async fn end_first_claims(&self) -> Result<bool, LedgerError> {
        self.run(async |connection| {
            sqlx::query!(
                "update claim_batch set lease_ends = closed_batch_lease()
                 where token in (select token from claim_batch order by token for update)"
            )
            .execute(&mut *connection)
            .await?;
            end_overdue(connection).await?;
            sqlx::query_scalar!(
                r#"select exists (select from claim_batch where lease_ends = closed_batch_lease()) as "left!""#
            )
                .fetch_one(connection)
                .await
        })
        .await
    }

    /// Read through a cursor, because millions would exceed the statement timeout.
    async fn gap_candidates(&self, gap: Gap) -> Result<Vec<Uuid>, LedgerError> {
        let mut connection = self.acquire().await?;
        let mut transaction = with_timeout(connection.begin()).await?;
        let declare = sqlx::query(
            "declare candidates no scroll cursor for select id from gap_candidates($1)",
        );
        with_timeout(declare.bind(gap.until).execute(&mut *transaction)).await?;
        let mut ids: Vec<Uuid> = Vec::new();
        loop {
            let fetch = sqlx::query_scalar("fetch 50000 from candidates");
            let page: Vec<Uuid> = with_timeout(fetch.fetch_all(&mut *transaction)).await?;
            if page.is_empty() {
                with_timeout(transaction.commit()).await?;
                return Ok(ids);
            }
            ids.extend(page);
        }
    }

    /// Records that these rows may have been sent in the gap, and returns the channel of each that was not marked yet.
    ///
    /// Claimed rows and due retries go to the resolver. The others stay queued, so that they can be rescheduled and keep
    /// their order, until their [time](Ledger::divert_gap_rows) or their [turn](Ledger::advance_streams) comes.
    async fn mark_page(&self, ids: &[Uuid], gap: Gap) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"
            with page as (
                select id, last_request_at,
                    phase = 'queued' and doubt_since is null as was_idle,
                    (phase = 'queued' and due_at <= $2
                        -- An unread `reschedule` may still move it.
                        and not (attempt = 0 and send_at is not null and coalesce(expires_at > now(), true))
                    ) is true as was_due,
                    (phase = 'queued' and coalesce(due_at, send_at) > $2) is true as scheduled
                from entry
                where id = any($1) and settled_at is null and not is_batch_claim(phase, due_at)
                    and (doubt_generation = gap_generation() and last_request_at >= $4) is not true
                    -- Null once another process has finished: claims are then new ones.
                    and accepted_at <= (select max(last_accepted_at) from gap where not done)
                order by id for update
            ), doubted as (
                update entry n set
                    phase = case when was_due then $6 else n.phase end,
                    attempt = n.attempt + case when was_due or n.attempt > 0 then $5 else 0 end,
                    sends = n.sends + was_due::int,
                    token = case when was_due or n.attempt > 0 then gen_random_uuid() end,
                    empty_reads = 0,
                    -- A resend that was decided before its time may have been made in this gap.
                    possible_duplicates = n.possible_duplicates
                        - case when n.sends = 0 then counted_resends(n.id, n.possible_duplicates) else 0 end,
                    first_request_at = least(n.first_request_at, $3),
                    last_request_at = greatest(n.last_request_at, $4),
                    doubt_since = coalesce(n.doubt_since, now()),
                    doubt_cause = coalesce(n.doubt_cause, 'ledger_restored'),
                    doubt_generation = gap_generation()
                from page where n.id = page.id
                returning n.id, n.attempt, n.channel, n.last_request_at,
                    page.last_request_at as before, was_idle, scheduled
            ), releasable as (
                insert into gap_row (notification_id, since, scheduled, last_request_at)
                select id, $3, scheduled, last_request_at from doubted where was_idle
                on conflict (notification_id) do update set
                    since = $3, scheduled = excluded.scheduled, last_request_at = excluded.last_request_at
            ), still_releasable as (
                update gap_row r set
                    since = least(r.since, $3),
                    scheduled = r.scheduled and d.scheduled,
                    last_request_at = d.last_request_at
                from doubted d where r.notification_id = d.id and not d.was_idle and r.last_request_at = d.before
            ), logged as (
                insert into history (notification_id, attempt, actor, event, detail)
                select id, attempt, 'ledger', 'decision', 'the ledger has a gap in which it may have been '
                    || case when scheduled then 'rescheduled and ' else '' end || 'sent: in doubt'
                from doubted
            )
            select channel from doubted
            "#,
            ids,
            gap.until,
            gap.since,
            gap.sends_end,
            FENCE,
            transition!(Queued => Sending) as Phase,
        );
        self.fetch_all(query).await
    }

    /// The rows that [`Ledger::claim_due`] may take during the marks: those that were inserted since the gap was recorded.
    pub(crate) async fn due_after_gap(&self, of: &DueQuery<'_>) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select id from entry
             where accepted_at > (select max(last_accepted_at) from gap where not done)
                -- `is true` leaves the planner only the index of `accepted_at`.
                and (channel = $1 and phase = 'queued' and due_at <= now() and coalesce(id = any($2), true)) is true
             order by due_at limit $3",
            &**of.channel,
            of.only,
            PAGE as i64,
        );
        self.fetch_all(query).await
    }

    /// Hands claimed rows that a gap left queued to the resolver, unless [their resend](Ledger::resend_when_due) has been
    /// decided. For those, the doubt and the send key begin to age now.
    pub(crate) async fn divert_gap_rows(&self, mut page: DuePage) -> Result<DuePage, LedgerError> {
        // A resend follows an earlier send, which these rows do not have.
        let claims = page.claimed.iter().map(|row| &row.claim);
        let (ids, attempts): (Vec<Uuid>, Vec<i64>) = claims
            .filter(|claim| claim.in_doubt && claim.sends == 1)
            .map(|claim| (claim.id, i64::from(claim.attempt)))
            .unzip();
        if ids.is_empty() {
            return Ok(page);
        }
        let query = sqlx::query_scalar!(
            r#"with claimed as (
                select id, attempt, (select counted_resends(id, possible_duplicates) > 0 from entry where id = u.id) as is_decided
                from unnest($1::uuid[], $2::bigint[]) as u(id, attempt)
             ), changed as (
                update entry e set
                    due_at = case when is_decided then due_at else now() end,
                    last_request_at = case when is_decided then last_request_at else coalesce(
                        (select last_request_at from gap_row where notification_id = e.id), now()) end,
                    first_request_at = case when is_decided and (select true from gap_row where notification_id = e.id)
                        then now() else first_request_at end,
                    doubt_since = case when is_decided then now() else doubt_since end
                from claimed u
                where e.id = u.id and e.attempt = u.attempt and e.phase = 'sending'
                    and e.doubt_generation = gap_generation()
                returning e.id, is_decided
             ), no_longer_releasable as (
                delete from gap_row where notification_id = any(array(select id from changed where is_decided))
             )
             -- Also those that were settled in between.
             select id as "id!" from entry where id = any($1) and (doubt_generation <> gap_generation()) is not true
                and id not in (select id from changed where is_decided)"#,
            &ids,
            &attempts,
        );
        let diverted = self.fetch_all(query).await?;
        page.claimed.retain(|row| !diverted.contains(&row.claim.id));
        Ok(page)
    }

    /// Reads the ledger's identity and gaps.
    pub(crate) async fn read_gaps(&self) -> Result<VerifiedLedger, LedgerError> {
        self.run(async |connection| {
            let started = Instant::now();
            let state = sqlx::query!(
                // A consumer may hold a message for half an hour before the broker delivers it again.
                r#"select identity, at,
                    concat((select string_agg(concat_ws(' ', since, until, sends_end, done, released), ','
                            order by noticed_at, until) from gap),
                        (select array_agg(version order by version) from nuncio_migration),
                        (select array_agg(hash order by hash) from suppression_fit)) as digest,
                    not exists (select from gap where not done) as "is_done!",
                    (select extract(epoch from max(until) + interval '1 hour' - now()) from gap)::float8 as again_for,
                    noticed_at, extract(epoch from noticed_at + make_interval(secs => $1) - now())::float8 as recent_for
                   from heartbeat, (select max(noticed_at) as noticed_at from gap where released is distinct from 'all') g"#,
                seconds(MAX_DOUBT_AGE),
            )
            .fetch_one(&mut *connection)
            .await?;
            let gaps = sqlx::query_as!(Gap, r#"select since, until, sends_end, released is null as "covers_scheduled!"
                   from gap where released is distinct from 'all'"#)
                .fetch_all(connection)
                .await?;
            Ok(VerifiedLedger {
                heartbeat: Heartbeat {
                    identity: state.identity,
                    at: state.at,
                },
                gaps,
                is_marked: state.is_done,
                redelivery_until: to_deadline(started, state.again_for),
                noticed_at: state.noticed_at,
                recent_until: to_deadline(started, state.recent_for),
                digest: state.digest,
            })
        })
        .await
    }
}
