//! Learned rate limits, shared by all processes. No lock outlives a statement, so a frozen process blocks nobody.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError, age, count, seconds};
use nuncio_domain::limit::{FORGET_AFTER, RateControl, Sample};

/// What all processes together know about one API of a provider.
#[derive(Clone, Copy, Debug)]
pub struct SharedLimit {
    /// The state of the controller.
    pub control: RateControl,
    pub sample: Sample,
    /// The time that the sample covers. `None` while the last adjustment is still taking effect.
    pub elapsed: Option<Duration>,
    /// What is left of a `Retry-After`.
    pub paused_for: Duration,
    /// The time since any process reported a served request.
    pub unserved_for: Duration,
    adjusted_at: DateTime<Utc>,
}

/// The name under which a channel's own rate is stored, beside those of the providers.
#[must_use]
pub fn channel_limit_name(channel: &str) -> String {
    format!("{channel}/channel")
}

impl Ledger {
    /// Adds one process's sample and `Retry-After` to the shared state, and returns the result.
    pub async fn add_limit_sample(
        &self,
        name: &str,
        sample: Sample,
        pause: Duration,
    ) -> Result<SharedLimit, LedgerError> {
        let int = |count| i32::try_from(count).unwrap_or_default();
        let query = sqlx::query!(
            r#"insert into provider_limit as l (name, requests, throttled, served, paused_until)
            values ($1, $2, $3, $4, now() + make_interval(secs => $5))
            on conflict (name) do update set
                requests = l.requests + $2 * (l.sampled_from <= now())::int,
                throttled = l.throttled + $3 * (l.sampled_from <= now())::int,
                served = l.served + $4 * (l.sampled_from <= now())::int,
                throttled_at = case when $3 > 0 then now() else l.throttled_at end,
                served_at = case when $4 > 0 then now() else l.served_at end,
                -- An adjustment in the future means that the clock was set back.
                sampled_from = case when l.adjusted_at > clock_timestamp() then now() else l.sampled_from end,
                paused_until = greatest(excluded.paused_until,
                    case when l.adjusted_at <= clock_timestamp() then l.paused_until end),
                adjusted_at = least(l.adjusted_at, clock_timestamp())
            returning rate, step, peak, tested_rate, congested, adjusted_at, requests, throttled, served,
                extract(epoch from now() - sampled_from)::float8 as "elapsed!",
                extract(epoch from now() - throttled_at)::float8 as "unthrottled_for!",
                extract(epoch from now() - served_at)::float8 as "unserved_for!",
                extract(epoch from paused_until - clock_timestamp())::float8 as "paused_for!""#,
            name,
            int(sample.requests),
            int(sample.throttled),
            int(sample.served),
            seconds(pause),
        );
        let row = self.fetch_one(query).await?;
        Ok(SharedLimit {
            control: match age(row.unthrottled_for) < FORGET_AFTER {
                true => RateControl {
                    rate: row.rate,
                    step: row.step,
                    congested: row.congested,
                    peak: row.peak,
                    tested_rate: row.tested_rate,
                },
                false => RateControl::default(),
            },
            sample: Sample {
                requests: count(row.requests),
                throttled: count(row.throttled),
                served: count(row.served),
            },
            elapsed: Duration::try_from_secs_f64(row.elapsed).ok(),
            paused_for: age(row.paused_for),
            unserved_for: age(row.unserved_for),
            adjusted_at: row.adjusted_at,
        })
    }

    /// The send rates per second that were learned from these providers' throttling, and still apply. A
    /// [`channel_limit_name`] gives that channel's rate, in segments.
    pub async fn learned_rates(
        &self,
        providers: &[String],
    ) -> Result<Vec<(String, f64)>, LedgerError> {
        let query = sqlx::query!(
            r#"select name, rate as "rate!" from provider_limit
             where name = any($1) and rate is not null and throttled_at > now() - make_interval(secs => $2)"#,
            providers,
            seconds(FORGET_AFTER),
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows.map(|row| (row.name, row.rate)).collect())
    }

    /// Replaces the controller's state and starts a new sample. Returns `false` if another process did so first.
    pub async fn adjust_limit(
        &self,
        name: &str,
        from: &SharedLimit,
        to: RateControl,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "update provider_limit set rate = $3, step = $4, peak = $5, congested = $6, adjusted_at = now(),
                sampled_from = greatest(paused_until, now() + make_interval(secs => $7)),
                tested_rate = $8, requests = 0, throttled = 0, served = 0
            where name = $1 and adjusted_at = $2",
            name,
            from.adjusted_at,
            to.rate,
            to.step,
            to.peak,
            to.congested,
            seconds(to.settling_time()),
            to.tested_rate,
        );
        Ok(self.execute(query).await? == 1)
    }
}
