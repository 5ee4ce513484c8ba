//! Counters for `per_recipient`, `per_stream` and `budget`, which all workers share. [`super::gate_batch`] adds to them.

use std::time::Duration;

use chrono::{DateTime, Utc};
use sqlx::PgConnection;
use uuid::Uuid;

use super::content::read_segments;
use crate::retention::prune::delete_in_order;
use crate::{Ledger, LedgerError, age, seconds};
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::message::notification::Notification;

/// Rows per table and statement. A send to one of these recipients waits for the statement.
const PRUNE_BATCH: i64 = 1000;

/// Whether `per_recipient` allows a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecipientQuota {
    /// It does, and the notification now counts.
    Reserved,
    /// That depends on requests in flight.
    Pending,
    /// Notifications that were sent, or may have been, have used it up.
    Exhausted,
}

/// A request or its replay, as a budget knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    pub notification: Uuid,
    /// The request's number among those of its notification.
    pub sends: u32,
    /// The fence of the claim or takeover under which it is made.
    pub attempt: u32,
}

/// Units that were taken from a budget for one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetCharge {
    pub(super) units: u32,
    pub(super) period_start: DateTime<Utc>,
}

/// The state of a budget in the current period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetUsage {
    /// Segments or emails that were sent, may have been sent, or are being sent.
    pub used: i64,
    /// Nothing is left, or too little for a message that waits.
    pub is_exhausted: bool,
    /// When the next period begins.
    pub resets_at: DateTime<Utc>,
}

impl Ledger {
    /// Whether other notifications that were sent, or may have been, have used up the recipient's quota. With
    /// `latest_only`, `quota_usage()` tolerates some that failed.
    pub async fn is_recipient_exhausted(
        &self,
        notification: &Notification,
        quota: Quota,
        latest_only: bool,
    ) -> Result<bool, LedgerError> {
        let recipient = self.list_key().await?.hash(&notification.to);
        let query = sqlx::query_scalar!(
            r#"select count(*) >= $5::bigint as "exhausted!"
               from quota_usage($1, $2, $3, $4, $5, $6) where state = 'used'"#,
            &*notification.channel,
            &recipient[..],
            notification.id,
            seconds(quota.period),
            i64::from(quota.limit),
            latest_only,
        );
        self.fetch_one(query).await
    }

    /// Counts a notification against `per_stream`, or returns how long it must wait. Safe to retry.
    ///
    /// Each recipient of a stream has its own counter. So the copies of a message count once, and nobody waits because
    /// of a message that reached only the others.
    pub async fn reserve_stream_quota(
        &self,
        notification: &Notification,
        quota: Quota,
    ) -> Result<Option<Duration>, LedgerError> {
        let stream = notification.stream.as_deref().unwrap_or_default();
        let name = stream_counter_name(stream, &notification.to);
        let counter = self.list_key().await?.hash_bytes(name.as_bytes());
        let query = sqlx::query_scalar!(
            "select reserve_stream_quota($1, $2, $3, $4, $5)",
            &*notification.channel,
            notification.id,
            &counter[..],
            i64::from(quota.limit),
            seconds(quota.period),
        );
        Ok(self.fetch_one(query).await?.map(age))
    }

    /// Which of these rows [`Ledger::reserve_stream_quota`] would delay now. Reserves nothing.
    pub async fn over_stream_quota(
        &self,
        channel: &str,
        ids: &[Uuid],
        quota: Quota,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query!(
            r#"select id as "id!", stream as "stream!", recipient as "recipient!" from entry
               where id = any($1) and (stream is not null and doubt_since is null) is true"#,
            ids,
        );
        let rows = self.fetch_all(query).await?;
        let key = self.list_key().await?;
        let ids = Vec::from_iter(rows.iter().map(|row| row.id));
        let counters = Vec::from_iter(rows.iter().map(|row| {
            let name = stream_counter_name(&row.stream, &row.recipient);
            key.hash_bytes(name.as_bytes())
        }));
        let query = sqlx::query_scalar!(
            r#"select u.id as "id!" from unnest($2::uuid[], $3::bytea[]) as u(id, counter)
               where $4::bigint <= (
                    select count(*) from quota_reservations($1, u.counter, u.id, $5, $4) where state <> 'free')"#,
            channel,
            &ids,
            &counters,
            i64::from(quota.limit),
            seconds(quota.period),
        );
        self.fetch_all(query).await
    }

    /// Deletes expired counters, charges and texts. Sends do not: while a snapshot is open, each would pass over all
    /// the rows that were deleted since.
    ///
    /// A text stays while its channel has an open notification that was due before the text expired, and so may repeat it.
    pub async fn prune_quotas(&self) -> Result<(), LedgerError> {
        let cutoff = self.prune_cutoff(Duration::ZERO).await?;
        let backlogs = sqlx::query!(
            r#"select channel, (select min(greatest(accepted_at, send_at)) from entry
                    where channel = expired.channel and due_at is not null) as since
             from (select distinct channel from recent_text where until <= $1) expired"#,
            cutoff,
        );
        let backlogs = self.fetch_all(backlogs).await?.into_iter();
        let (channels, backlog_starts): (Vec<_>, Vec<_>) = backlogs
            .filter_map(|row| Some((row.channel, row.since?)))
            .unzip();
        delete_in_order(|from| {
            let query = sqlx::query_scalar!(
                "with charges as (
                    delete from budget_charge where ctid = any(array(
                        select ctid from budget_charge where until >= $1 and until <= $2
                        order by until limit $3 for update skip locked))
                    returning until
                 ), counters as (
                    delete from recipient_quota where ctid = any(array(
                        select ctid from recipient_quota where until >= $1 and until <= $2
                        order by until limit $3 for update skip locked))
                    returning until
                 ), texts as (
                    delete from recent_text where ctid = any(array(
                        select ctid from recent_text where until >= $1 and until <= $2
                            and (until >= ($5::timestamptz[])[array_position($4::text[], channel)]) is not true
                        order by until limit $3 for update skip locked))
                    returning until
                 )
                 select least(
                    (select max(until) from charges having count(*) = $3),
                    (select max(until) from counters having count(*) = $3),
                    (select max(until) from texts having count(*) = $3))",
                from,
                cutoff,
                PRUNE_BATCH,
                &channels,
                &backlog_starts,
            );
            self.fetch_one(query)
        })
        .await
    }

    /// Returns a charge for which the provider certainly sent nothing, unless a later attempt relies on it.
    pub async fn refund_budget(
        &self,
        channel: &str,
        budget: Quota,
        request: RequestId,
        charge: BudgetCharge,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with refunded as (
                delete from budget_charge where notification_id = $5 and sends = $6::bigint and attempt = $7::bigint
                returning 1
             )
             update budget_usage set used = greatest(used - $4, 0)
             where channel = $1 and period_seconds = $2 and period_start = $3 and exists (select from refunded)",
            channel,
            period_seconds(budget),
            charge.period_start,
            i64::from(charge.units),
            request.notification,
            i64::from(request.sends),
            i64::from(request.attempt),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// How much of each channel's budget is used, in the given order.
    pub async fn budget_usages(
        &self,
        budgets: &[(impl AsRef<str>, Quota)],
    ) -> Result<Vec<BudgetUsage>, LedgerError> {
        if budgets.is_empty() {
            return Ok(Vec::new());
        }
        let channels: Vec<&str> = budgets.iter().map(|(name, _)| name.as_ref()).collect();
        let periods: Vec<i64> = budgets.iter().map(|(_, of)| period_seconds(*of)).collect();
        let limits: Vec<i64> = budgets.iter().map(|(_, of)| of.limit.into()).collect();
        let query = sqlx::query_as!(
            BudgetUsage,
            r#"select to_timestamp(start + b.seconds) as "resets_at!", coalesce(used, 0) as "used!",
                coalesce(used + greatest(rejected_units, 1) > b.units, false) as "is_exhausted!"
             from unnest($1::text[], $2::bigint[], $3::bigint[]) with ordinality b(name, seconds, units, position)
             cross join lateral (select floor(extract(epoch from now()))::bigint / b.seconds * b.seconds as start) period
             left join budget_usage
                on channel = b.name and period_seconds = b.seconds and period_start >= to_timestamp(start)
             order by b.position"#,
            &channels as &[&str],
            &periods,
            &limits,
        );
        self.fetch_all(query).await
    }
}

/// Returns the charges of requests that were accepted and cost nothing, unless their period is over. Each is given by its
/// notification and its start. Not idempotent: call it in the transaction that records why.
pub(crate) async fn refund_requests(
    connection: &mut PgConnection,
    requests: &[(Uuid, DateTime<Utc>)],
) -> sqlx::Result<()> {
    if requests.is_empty() {
        return Ok(());
    }
    let (ids, times): (Vec<Uuid>, Vec<DateTime<Utc>>) = requests.iter().copied().unzip();
    let charges = sqlx::query!(
        r#"select channel, period_seconds, period_start, case when is_sms_recipient(recipient) then content end as sms
         from unnest($1::uuid[], $2::timestamptz[]) r(id, at) join entry using (id) join budget_usage using (channel)
         where at >= period_start order by channel, period_seconds"#,
        &ids,
        &times,
    );
    let charges = charges.fetch_all(&mut *connection).await?;
    for budget in
        charges.chunk_by(|a, b| a.channel == b.channel && a.period_seconds == b.period_seconds)
    {
        let units: u32 = budget
            .iter()
            .map(|it| it.sms.as_deref().and_then(read_segments).unwrap_or(1))
            .sum();
        sqlx::query!(
            "update budget_usage set used = greatest(used - $4, 0)
             where channel = $1 and period_seconds = $2 and period_start = $3",
            budget[0].channel,
            budget[0].period_seconds,
            budget[0].period_start,
            i64::from(units),
        )
        .execute(&mut *connection)
        .await?;
    }
    Ok(())
}

pub(super) fn period_seconds(budget: Quota) -> i64 {
    i64::try_from(budget.period.as_secs()).unwrap_or(i64::MAX)
}

/// The text whose hash identifies a counter of `per_stream`.
fn stream_counter_name(stream: &str, to: &str) -> String {
    format!("\0stream\0{stream}\0{}", to.to_ascii_lowercase())
}
