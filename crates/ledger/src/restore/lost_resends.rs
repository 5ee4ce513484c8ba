//! Recognizes an operator's resend that a gap has lost.
//!
//! A gap leaves `failed` and `suppressed` rows alone, because only an operator can resend them. Such a resend has a new
//! send key, so a provider's report about a later key than the row's shows that it was made.

use sqlx::Connection;
use uuid::Uuid;

use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::gap::FENCE;
use nuncio_domain::message::identity::{generation_of, notification_of};
use nuncio_domain::phase::{Phase, transition};

impl Ledger {
    /// Reopens each notification that ended unsent before a gap, if one of the `accepted` send keys is later than its own.
    /// A key comes with its provider, if that is known. Erased rows keep their phase.
    ///
    /// The row becomes one of the gap, which the caller's evidence then settles like any other. It is stored as accepted,
    /// so if the caller fails, the resolver settles it a minute later and nothing can resend it.
    pub async fn reopen_lost_resends(
        &self,
        accepted: &[(Uuid, Option<&str>)],
    ) -> Result<(), LedgerError> {
        let later = accepted.iter().filter(|(key, _)| generation_of(*key) > 1);
        let (keys, providers): (Vec<Uuid>, Vec<Option<&str>>) = later.copied().unzip();
        if keys.is_empty() {
            return Ok(());
        }
        let ids = Vec::from_iter(keys.iter().map(|key| notification_of(*key)));
        let generations = Vec::from_iter(keys.iter().map(|key| i64::from(generation_of(*key))));
        let requeue = sqlx::query_scalar!(
            "with accepted as (
                select distinct on (id) id, generation, provider
                from unnest($1::uuid[], $2::bigint[], $3::uuid[], $4::text[]) as u(id, generation, key, provider)
                where not exists (select from provider_request where notification_id = u.id and send_key = u.key)
                order by id, generation desc
             ), lost as (
                select e.id, a.generation, a.provider, g.since, g.sends_end
                from entry e join accepted a on a.id = e.id,
                    lateral (select min(since) as since, max(sends_end) as sends_end
                        from gap where until >= e.settled_at) g
                where e.id = any($1) and (e.phase = 'failed' or e.phase = 'suppressed') and e.generation < a.generation
                    and g.since is not null and e.recipient <> no_recipient() and not is_content_erased(e.content)
                order by e.id for update of e
             ), reopened as (
                update entry n set
                    phase = $6,
                    due_at = now() + interval '1 minute',
                    settled_at = null,
                    settled_by = null,
                    last_text = case when n.delivery in ('undelivered', 'bounced', 'complained') then n.last_text end,
                    attempt = n.attempt + $5,
                    sends = n.sends + 1,
                    token = gen_random_uuid(),
                    generation = lost.generation,
                    provider = coalesce(lost.provider, n.provider),
                    provider_id = null,
                    delivery = coalesce(n.delivery, 'accepted'),
                    delivery_at = coalesce(n.delivery_at, now()),
                    request_hash = null,
                    first_request_at = lost.since,
                    last_request_at = lost.sends_end,
                    doubt_since = now(),
                    doubt_cause = 'ledger_restored',
                    doubt_generation = gap_generation()
                from lost where n.id = lost.id
                returning n.id, n.attempt
             )
             insert into history (notification_id, attempt, actor, event, detail)
             select id, attempt, 'ledger', 'decision', 'the ledger has a gap in which an operator resent it'
             from reopened
             returning notification_id",
            &ids,
            &generations,
            &keys,
            &providers as &[Option<&str>],
            FENCE,
            transition!(Failed | Suppressed => Queued) as Phase,
        );
        // Repeats the operator's decision and the claim that followed it, so that no worker sees the row queued.
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            let queued = requeue.fetch_all(&mut *transaction).await?;
            let claim = sqlx::query!(
                "update entry set phase = $2 where id = any($1) and phase = 'queued'",
                &queued,
                transition!(Queued => Sending) as Phase,
            );
            claim.execute(&mut *transaction).await?;
            transaction.commit().await
        })
        .await
    }
}
