//! Counters for `per_recipient` and `budget`, which all workers share.

use chrono::{DateTime, Utc};

use crate::domain::notification::Notification;
use crate::domain::quota::Quota;
use crate::ledger::{Ledger, LedgerError, seconds};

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
    /// Counts a notification against its recipient's quota, unless others have used it up. A notification counts once,
    /// from its latest call, and not at all once it has ended unsent.
    pub async fn reserve_recipient(
        &self,
        notification: &Notification,
        quota: Quota,
    ) -> Result<bool, LedgerError> {
        let recipient = self.list_key().await?.hash(&notification.to);
        self.run(async |connection| {
            sqlx::query_scalar!(
                r#"
                with reserved as (
                    insert into recipient_quota as q (channel, recipient, ids, times, until)
                    values ($1, $2, array[$3::uuid], array[now()], now() + make_interval(secs => $4))
                    on conflict (channel, recipient) do update set
                        until = excluded.until,
                        (ids, times) = (
                            select array_agg(id order by n), array_agg(at order by n) from (
                                select * from unnest(q.ids, q.times) with ordinality as other(id, at, n)
                                where id <> $3 and at > now() - make_interval(secs => $4)
                                union all select $3, now(), 0) kept)
                    where $5 > (
                        select count(*) from unnest(q.ids, q.times) as other(id, at)
                        where id <> $3 and at > now() - make_interval(secs => $4)
                            and coalesce((select phase from entry where id = other.id), 'sending')
                                not in ('failed', 'expired', 'superseded', 'suppressed', 'cancelled'))
                    returning 1
                ), expired as (
                    -- Delete more than are inserted, so that the table stays bounded.
                    delete from recipient_quota where (channel, recipient) in (
                        select channel, recipient from recipient_quota
                        where until <= now() and (channel, recipient) <> ($1, $2)
                        order by until limit 3 for update skip locked)
                )
                select exists (select from reserved) as "reserved!""#,
                &*notification.channel,
                &recipient[..],
                notification.id,
                seconds(quota.period),
                i64::from(quota.limit),
            )
            .fetch_one(connection)
            .await
        })
        .await
    }

    /// Deletes expired counters. Sends do that too, but a channel may have stopped using them.
    pub async fn prune_recipient_quotas(&self) -> Result<(), LedgerError> {
        self.run(async |connection| {
            sqlx::query!(
                "delete from recipient_quota where (channel, recipient) in (
                    select channel, recipient from recipient_quota where until <= now()
                    limit 100000 for update skip locked)"
            )
            .execute(connection)
            .await
        })
        .await?;
        Ok(())
    }

    /// Takes `units` from a channel's budget. `None` if they do not fit into the current period.
    ///
    /// # Errors
    /// When the database fails. The units may then be lost, which errs on the side of sending less.
    pub async fn charge_budget(
        &self,
        channel: &str,
        budget: Quota,
        units: u32,
    ) -> Result<Option<BudgetCharge>, LedgerError> {
        let charged = self.run(async |connection| {
            sqlx::query!(
                "insert into budget_usage as b (channel, period_seconds, period_start, used)
                 values ($1, $2, to_timestamp(floor(extract(epoch from now()))::bigint / $2::bigint * $2), $3)
                 on conflict (channel, period_seconds) do update set
                    -- A statement that began in the previous period may arrive after the first of the next.
                    period_start = greatest(b.period_start, excluded.period_start),
                    used = case when excluded.period_start > b.period_start then $3
                        when b.used + $3 <= $4 then b.used + $3 else b.used end,
                    rejected_units = case when excluded.period_start > b.period_start or b.used + $3 <= $4
                        then 0 else $3 end
                 returning period_start, rejected_units",
                channel,
                period_seconds(budget),
                i64::from(units),
                i64::from(budget.limit),
            )
            .fetch_one(connection)
            .await
        });
        let row = charged.await?;
        Ok((row.rejected_units == 0).then_some(BudgetCharge {
            units,
            period_start: row.period_start,
        }))
    }

    /// Returns a charge for which the provider certainly sent nothing. Do not retry it.
    pub async fn refund_budget(
        &self,
        channel: &str,
        budget: Quota,
        charge: BudgetCharge,
    ) -> Result<(), LedgerError> {
        self.run(async |connection| {
            sqlx::query!(
                "update budget_usage set used = greatest(used - $4, 0)
                 where channel = $1 and period_seconds = $2 and period_start = $3",
                channel,
                period_seconds(budget),
                charge.period_start,
                i64::from(charge.units),
            )
            .execute(connection)
            .await
        })
        .await?;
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
        self.run(async |connection| {
            sqlx::query_as!(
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
            )
            .fetch_all(connection)
            .await
        })
        .await
    }
}

fn period_seconds(budget: Quota) -> i64 {
    i64::try_from(budget.period.as_secs()).unwrap_or(i64::MAX)
}
