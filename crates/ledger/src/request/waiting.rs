//! The delivery resends that [wait](nuncio_domain::request::resend_wait): finding, counting and waking them.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::delivery_resend::PAGE;
use crate::{Ledger, LedgerError, seconds, to_usize};
use nuncio_domain::request::Requests;
use nuncio_domain::request::resend_wait::{MAX_WAIT, ResendWait};

/// The resends of one channel that have one reason to wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingResends {
    pub channel: String,
    /// `None` until a worker has tried them.
    pub wait: Option<ResendWait>,
    /// The provider whose account they wait for.
    pub provider: Option<String>,
    pub count: u64,
    /// When the oldest was queued.
    pub since: DateTime<Utc>,
    /// When the first is dropped.
    pub deadline: DateTime<Utc>,
}

impl Ledger {
    /// Counts the resends of these channels that wait for their claim.
    pub async fn waiting_resends(
        &self,
        channels: &[String],
    ) -> Result<Vec<WaitingResends>, LedgerError> {
        let query = sqlx::query!(
            r#"select channel as "channel!", wait, case when wait = 'credit' then e.provider end as provider,
                count(*) as "count!", min(recorded_at) as "since!",
                min(least(expires_at, recorded_at + make_interval(secs => $2))) as "deadline!"
             from provider_request r,
                lateral (select provider, expires_at from entry where id = notification_id offset 0) e
             where channel = any($1) and due_at is not null and outcome = 'pending'
             group by 1, 2, 3 order by 1, 2, 3"#,
            channels,
            seconds(MAX_WAIT),
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .map(|row| WaitingResends {
                channel: row.channel,
                wait: row.wait.as_deref().and_then(ResendWait::from_name),
                provider: row.provider,
                count: row.count.unsigned_abs(),
                since: row.since,
                deadline: row.deadline,
            })
            .collect())
    }

    /// The notifications whose resend waits for its claim. With an `error`, only those with a request that had this code.
    pub async fn pending_resends(&self, error: Option<&str>) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select notification_id from provider_request r where due_at is not null and outcome = 'pending'
                and ($1::text is null or (select true from provider_request
                    where notification_id = r.notification_id and error_code = $1 limit 1))",
            error,
        );
        self.fetch_all(query).await
    }

    /// Makes the resends with this wait due. Those that still cannot be made wait again.
    pub async fn wake_waiting_resends(&self, wait: ResendWait) -> Result<(), LedgerError> {
        let query = sqlx::query_scalar!(
            "select notification_id from provider_request where due_at is not null and outcome = 'pending' and wait = $1",
            wait.as_str(),
        );
        for page in self.fetch_all(query).await?.chunks(to_usize(PAGE)) {
            self.edit_requests(page, &mut Requests::wake_resend).await?;
        }
        Ok(())
    }

    /// Makes a provider available whose account receipts have blamed, and releases the resends that wait for it, if one of
    /// these delivered notifications was its probe or was sent after its last refusal.
    pub async fn end_account_refusals(&self, delivered: &[Uuid]) -> Result<(), LedgerError> {
        let query = sqlx::query_scalar!(
            // The refusal of one probe may arrive after the next has begun.
            "select provider from account_refusal a left join closed_provider c using (provider) where (
                select true from unnest((select $1::uuid[])) u(id),
                    lateral (select * from notification_requests(u.id) offset 0) r
                where r.provider = a.provider and r.delivery = 'delivered'
                    and r.requested_at > least(a.refused_at, c.closed_since) limit 1)",
            delivered,
        );
        let recovered = self.fetch_all(query).await?;
        if recovered.is_empty() {
            return Ok(());
        }
        for row in self.unavailable_providers().await? {
            if recovered.contains(&row.provider)
                && row.awaits_delivery()
                && self.mark_available(&row.provider, row.times).await?
            {
                tracing::info!(provider = %row.provider, "provider delivered a probe, and is available again");
            }
        }
        let query = sqlx::query!(
            "delete from account_refusal where provider = any($1)",
            &recovered
        );
        self.execute(query).await?;
        self.wake_waiting_resends(ResendWait::Credit).await
    }

    /// Lets the newest resend that waits for this provider's account test it. Returns whether there is one. An overtaken
    /// code of the channels with `latest_only` is skipped, since it would make no request.
    pub async fn release_probe_resend(
        &self,
        provider: &str,
        latest_only: &[&str],
    ) -> Result<bool, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query_scalar!(
            r#"select waiting.id as "id!" from (
                select notification_id as id from provider_request
                where due_at is not null and outcome = 'pending' and wait = 'credit'
                order by recorded_at desc offset 0) waiting
             where (select provider = $1
                    and not (channel = any($4) and is_overtaken(channel, suppression_hash(recipient, $2, $3), id, false))
                from entry where id = waiting.id)
             limit 1"#,
            provider,
            key.inner(),
            key.outer(),
            latest_only as &[&str],
        );
        let Some(id) = self.fetch_optional(query).await? else {
            return Ok(false);
        };
        // Waking ends any lease. If it came second, it could end a lease whose holder has just taken the breaker's only probe.
        self.edit_requests(&[id], &mut Requests::wake_resend)
            .await?;
        let query = sqlx::query!(
            "update account_refusal set probe = $2 where provider = $1",
            provider,
            id
        );
        self.execute(query).await?;
        Ok(true)
    }
}
