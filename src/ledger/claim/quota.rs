//! Counters for `per_recipient` and `budget`, which all workers share.

use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::gate::BudgetState;
use crate::domain::notification::Notification;
use crate::domain::quota::Quota;
use crate::ledger::{Ledger, LedgerError, seconds};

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
    units: u32,
    period_start: DateTime<Utc>,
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
    /// Counts a notification against its recipient's quota, unless others hold all of it. A notification counts once,
    /// from its latest call, and only while it is in flight, in doubt or sent.
    pub async fn reserve_recipient(
        &self,
        notification: &Notification,
        quota: Quota,
    ) -> Result<RecipientQuota, LedgerError> {
        let recipient = self.list_key().await?.hash(&notification.to);
        let query = sqlx::query!(
            r#"
            with known as materialized (
                select * from quota_reservations($1, $2, $3, $4, $5)
            ), reserved as (
                insert into recipient_quota as q (channel, recipient, ids, times, until)
                values ($1, $2, array[$3::uuid], array[now()], now() + make_interval(secs => $4))
                -- `q` may be newer than `known`. A reservation that was renewed in between has another time.
                on conflict (channel, recipient) do update set
                    until = excluded.until,
                    (ids, times) = (
                        select array_agg(id order by n), array_agg(at order by n) from (
                            select * from unnest(q.ids, q.times) with ordinality as other(id, at, n)
                            where id <> $3 and at > now() - make_interval(secs => $4)
                                and (id, at) not in (select id, at from known where state = 'free')
                            union all select $3, now(), 0) kept)
                where $5 > (
                    select count(*) from unnest(q.ids, q.times) as other(id, at)
                    where id <> $3 and at > now() - make_interval(secs => $4)
                        and (id, at) not in (select id, at from known where state = 'free'))
                returning 1
            ), expired as (
                -- Delete more than are inserted, so that the table stays bounded.
                delete from recipient_quota where (channel, recipient) in (
                    select channel, recipient from recipient_quota
                    where until <= now() and (channel, recipient) <> ($1, $2)
                    order by until limit 3 for update skip locked)
            )
            select exists (select from reserved) as "reserved!",
                (select count(*) from known where state = 'used') >= $5 as "exhausted!""#,
            &*notification.channel,
            &recipient[..],
            notification.id,
            seconds(quota.period),
            i64::from(quota.limit),
        );
        let row = self.fetch_one(query).await?;
        Ok(match (row.reserved, row.exhausted) {
            (true, _) => RecipientQuota::Reserved,
            (false, true) => RecipientQuota::Exhausted,
            (false, false) => RecipientQuota::Pending,
        })
    }

    /// Whether other notifications that were sent, or may have been, have used up the recipient's quota.
    pub async fn is_recipient_exhausted(
        &self,
        notification: &Notification,
        quota: Quota,
    ) -> Result<bool, LedgerError> {
        let recipient = self.list_key().await?.hash(&notification.to);
        let query = sqlx::query_scalar!(
            r#"select count(*) >= $5::bigint as "exhausted!"
               from quota_reservations($1, $2, $3, $4, $5) where state = 'used'"#,
            &*notification.channel,
            &recipient[..],
            notification.id,
            seconds(quota.period),
            i64::from(quota.limit),
        );
        self.fetch_one(query).await
    }

    /// Deletes expired counters and charges. Sends do that too, but a channel may have stopped using them.
    pub async fn prune_quotas(&self) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with charges as (
                delete from budget_charge where (notification_id, sends) in (
                    select notification_id, sends from budget_charge where until <= now()
                    order by until limit 100000 for update skip locked)
             )
             delete from recipient_quota where (channel, recipient) in (
                select channel, recipient from recipient_quota where until <= now()
                limit 100000 for update skip locked)"
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Takes `units` from a channel's budget, unless the request is already charged or they do not fit into the current
    /// period. The charge is remembered for `keep`.
    ///
    /// # Errors
    /// When the database fails. The units may then have been taken, and cover the request's next try.
    pub async fn charge_budget(
        &self,
        channel: &str,
        budget: Quota,
        request: RequestId,
        units: u32,
        keep: Duration,
    ) -> Result<BudgetState, LedgerError> {
        let query = sqlx::query!(
            r#"
            with covered as (
                update budget_charge set attempt = greatest(attempt, $7::bigint)
                where notification_id = $5 and sends = $6::bigint
                returning 1
            ), charged as (
                insert into budget_usage as b (channel, period_seconds, period_start, used)
                select $1::text, $2::bigint, to_timestamp(floor(extract(epoch from now()))::bigint / $2 * $2), $3::bigint
                where not exists (select from covered)
                on conflict (channel, period_seconds) do update set
                    -- A statement that began in the previous period may arrive after the first of the next.
                    period_start = greatest(b.period_start, excluded.period_start),
                    used = case when excluded.period_start > b.period_start then $3
                        when b.used + $3 <= $4 then b.used + $3 else b.used end,
                    rejected_units = case when excluded.period_start > b.period_start or b.used + $3 <= $4
                        then 0 else $3 end
                returning period_start, rejected_units
            ), recorded as (
                insert into budget_charge as c (notification_id, sends, attempt, until)
                select $5, $6, $7, now() + make_interval(secs => $8) from charged where rejected_units = 0
                on conflict (notification_id, sends) do update set attempt = greatest(c.attempt, excluded.attempt)
            ), expired as (
                -- Delete more than are inserted, so that the table stays bounded.
                delete from budget_charge where (notification_id, sends) in (
                    select notification_id, sends from budget_charge
                    where until <= now() and notification_id <> $5
                    order by until limit 3 for update skip locked)
            )
            select period_start as "period_start!", rejected_units = 0 as "is_charged!" from charged"#,
            channel,
            period_seconds(budget),
            i64::from(units),
            i64::from(budget.limit),
            request.notification,
            i64::from(request.sends),
            i64::from(request.attempt),
            seconds(keep),
        );
        Ok(match self.fetch_optional(query).await? {
            None => BudgetState::Spent,
            Some(row) if row.is_charged => BudgetState::Charged(BudgetCharge {
                units,
                period_start: row.period_start,
            }),
            Some(_) => BudgetState::Exhausted,
        })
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

fn period_seconds(budget: Quota) -> i64 {
    i64::try_from(budget.period.as_secs()).unwrap_or(i64::MAX)
}
