//! The evidence for [`nuncio_domain::send::attribution`], shared by all workers.

use std::time::{Duration, Instant};

use uuid::Uuid;

use crate::{Ledger, LedgerError, age, count, seconds};
use nuncio_domain::send::attribution::{Hint, RefusalHistory, WINDOW};

/// How a candidate for a probe compares with the run of refusals that made the provider unavailable.
#[derive(Clone, Copy, Debug)]
pub struct ProbeCandidate {
    /// The run has a message of its channel.
    pub same_channel: bool,
    /// The run has a message with similar content.
    pub same_content: bool,
    /// How long the probe has been due.
    pub due_for: Duration,
}

impl Ledger {
    /// Records when the latest accepted request began, and which notifications were accepted on a retry.
    /// Safe to retry after an error.
    pub async fn record_acceptances(
        &self,
        provider: &str,
        requested: Instant,
        retried: &[Uuid],
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with recovered as (
                update refusal set accepted_at = now() where notification_id = any($3) and provider = $1
             )
             insert into last_acceptance as a values ($1, now() - make_interval(secs => $2))
             on conflict (provider) do update set requested_at = greatest(a.requested_at, excluded.requested_at)",
            provider,
            seconds(requested.elapsed()),
            retried,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Records a refusal. Returns its history, and the providers that have refused this message rather than the
    /// account.
    pub async fn record_refusal(
        &self,
        id: Uuid,
        provider: &str,
        signature: &str,
        hint: Hint,
    ) -> Result<(RefusalHistory, Vec<String>), LedgerError> {
        let signature = &self.keyed_signature(signature).await?;
        self.run(async |connection| {
            // Committed before the count, so that of concurrent refusals the nth sees at least n.
            let own = sqlx::query!(
                "insert into refusal as r (notification_id, provider, signature, names_account)
                 values ($1, $2, hashtext($3), $4)
                 on conflict (notification_id, provider) do update set
                    signature = excluded.signature,
                    names_account = excluded.names_account,
                    first_at = case when r.names_account = $4 then r.first_at else now() end,
                    last_at = now(),
                    strikes = case when r.signature <> excluded.signature then 0 else r.strikes + exists (
                        select from last_acceptance where provider = $2 and requested_at > r.last_at)::int end
                 returning strikes, extract(epoch from now() - nullif(first_at, now()))::float8 as refused_for",
                id,
                provider,
                signature,
                hint == Hint::Account,
            )
            .fetch_one(&mut *connection)
            .await?;
            let all = sqlx::query!(
                r#"with latest as (
                    select first_at, last_at, (select recipient from entry where id = notification_id)
                    from refusal where provider = $2 and signature = hashtext($3) order by last_at desc limit 50
                 )
                 select
                    (select count(distinct recipient) from latest where first_at > accepted)::int as "consecutive!",
                    (select count(distinct recipient) from latest where last_at > recent)::int as "recent!",
                    accepted > recent as "recently_accepted!",
                    exists (select from refusal
                        where provider = $2 and signature = hashtext($3) and accepted_at > recent) as "transient!",
                    case when run.last_at > accepted
                        then extract(epoch from now() - run.started_at)::float8 end as run_age,
                    (run.last_at between recent and accepted) is true as "run_ended!",
                    array(select provider from refusal
                        where notification_id = $1 and (not names_account or strikes > 1)) as "refused_by!"
                 from (
                    select coalesce(max(requested_at), '-infinity') as accepted,
                        now() - make_interval(secs => $4) as recent
                    from last_acceptance where provider = $2
                 ) times
                 left join refusal_run run on run.provider = $2 and run.signature = hashtext($3)"#,
                id,
                provider,
                signature,
                seconds(WINDOW),
            )
            .fetch_one(connection)
            .await?;
            let history = RefusalHistory {
                refused_for: own.refused_for.map(age),
                strikes: count(own.strikes),
                consecutive_recipients: count(all.consecutive),
                recent_recipients: count(all.recent),
                recently_accepted: all.recently_accepted,
                transient: all.transient,
                run_age: all.run_age.map(age),
                run_ended: all.run_ended,
            };
            Ok((history, all.refused_by))
        })
        .await
    }

    /// Records that a run of refusals trips the breaker, for the first time if `is_new`.
    /// Safe to retry after an error.
    pub async fn record_run(
        &self,
        provider: &str,
        signature: &str,
        is_new: bool,
    ) -> Result<(), LedgerError> {
        let signature = &self.keyed_signature(signature).await?;
        let query = sqlx::query!(
            "insert into refusal_run as r (provider, signature) values ($1, hashtext($2))
             on conflict (provider, signature) do update set
                started_at = case when $3 then now() else r.started_at end, last_at = now()",
            provider,
            signature,
            is_new,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// A signature may quote the content, and runs need it after the content is erased.
    async fn keyed_signature(&self, signature: &str) -> Result<String, LedgerError> {
        let key = self.list_key().await?;
        Ok(hex::encode(key.hash_bytes(signature.as_bytes())))
    }

    /// Compares a notification with the provider's current runs. `None` if the provider is available.
    pub async fn probe_candidate(
        &self,
        id: Uuid,
        provider: &str,
    ) -> Result<Option<ProbeCandidate>, LedgerError> {
        let query = sqlx::query!(
            r#"with run as (select * from run_members($2))
             select e.channel in (select channel from run) as "same_channel!",
                content_fingerprint(e.content) in (select fingerprint from run) as "same_content!",
                greatest(extract(epoch from now() - c.opens_at), 0)::float8 as "due_for!"
             from entry e, closed_provider c where e.id = $1 and c.provider = $2"#,
            id,
            provider,
        );
        let row = self.fetch_optional(query).await?;
        Ok(row.map(|row| ProbeCandidate {
            same_channel: row.same_channel,
            same_content: row.same_content,
            due_for: age(row.due_for),
        }))
    }

    /// Deletes evidence older than a day, up to 10,000 refusals. Returns whether it deleted any.
    /// Safe to retry after an error.
    pub async fn prune_refusals(&self) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "with runs as (delete from refusal_run where last_at < now() - interval '1 day'),
                routes as (delete from failing_route where last_at < now() - interval '1 day'),
                -- A quiet route needs weeks to learn its profile.
                profiles as (delete from route_profile where updated_at < now() - interval '90 days'),
                providers as (delete from failing_provider where updated_at < now() - interval '1 day')
             delete from refusal where ctid = any(array(
                select ctid from refusal where last_at < now() - interval '1 day' limit 10000))"
        );
        Ok(self.execute(query).await? > 0)
    }
}
