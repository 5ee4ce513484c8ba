//! The short form of [`write_deliveries`](super::write_deliveries), for the usual receipt: no failure, and a row with
//! one request.

use std::collections::HashMap;

use uuid::Uuid;

use super::{DeliveryUpdate, ReceiptTarget};
use crate::{Ledger, LedgerError, count};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;

impl Ledger {
    /// Skips the rows that may have several requests, like those of a gap.
    pub(super) async fn record_successes(
        &self,
        updates: &[DeliveryUpdate<'_>],
    ) -> Result<HashMap<Uuid, ReceiptTarget>, LedgerError> {
        // Every batch locks rows in id order.
        let mut sorted = Vec::from_iter(updates);
        sorted.sort_by_key(|update| update.id);
        let query = sqlx::query!(
            r#"
            with updated as (
                update entry n set
                    (delivery, delivery_at, last_text) = (
                        select case when is_new then u.delivery else n.delivery end,
                            case when is_new then coalesce(u.at, now()) else n.delivery_at end,
                            -- The text of an earlier failure or deferral no longer applies.
                            case when is_new and n.recipient <> no_recipient() and (n.delivery = 'undelivered'
                                or n.delivery = 'forwarded' and strpos(n.recipient, '@') > 0
                                    and o.phase not in ('failed', 'suppressed')) then null else n.last_text end
                        -- The type has another order.
                        from (select (array_position($6, u.delivery) <= array_position($6, n.delivery)) is not true
                            as is_new offset 0) rank),
                    provider_id = coalesce(o.provider_id, n.provider_id, case when n.provider = u.provider then u.provider_id end)
                -- Subqueries keep the plan cached: see `schema::session`.
                from unnest((select $1::uuid[]), (select $2::text[]), (select $3::text[]), (select $4::delivery[]),
                        (select $5::timestamptz[])) as u(id, provider, provider_id, delivery, at),
                    lateral (select id, phase, provider, provider_id from notification where id = u.id
                        and (select true from provider_request where notification_id = u.id limit 1) is null offset 0) o
                -- Unlike the condition above, these see a resend that commits meanwhile.
                where n.id = o.id and n.possible_duplicates = 0 and n.resent_generation is null
                    and n.doubt_generation is distinct from gap_generation()
                returning n.id, n.channel, n.recipient, n.attempt, n.provider, n.provider_id, u.provider as reporter,
                    case when o.provider_id is null and o.provider = u.provider then u.provider_id end as new_id,
                    case when is_batch_claim(n.phase, n.due_at) then o.phase else n.phase end as phase,
                    n.doubt_since is not null as in_doubt,
                    coalesce(n.phase = 'sending' and n.last_request_at > now()
                        and is_request_lease(n.due_at, n.last_request_at), false) as held
            ), named as (
                -- Claims the record in the provider's log, in case no response names it.
                insert into provider_message (provider_id, notification_id, at)
                select new_id, id, now() from updated where new_id is not null
                on conflict do nothing
            )
            select id as "id!", channel as "channel!", recipient as "recipient!", attempt as "attempt!",
                provider as "provider!", provider_id, phase as "phase!: Phase", in_doubt as "in_doubt!", held as "held!",
                case when (select true from account_refusal a where a.provider = reporter) is null then array(
                    select country from failing_route r
                    where r.channel = updated.channel and r.provider = reporter and recipients <> '{}') end as failing
            from updated"#,
            &Vec::from_iter(sorted.iter().map(|it| it.id)),
            &Vec::from_iter(sorted.iter().map(|it| it.provider)) as &[&str],
            &Vec::from_iter(sorted.iter().map(|it| it.provider_id)) as &[Option<&str>],
            &Vec::from_iter(sorted.iter().map(|it| it.delivery)) as &[Delivery],
            &Vec::from_iter(sorted.iter().map(|it| it.at)) as _,
            &Delivery::ALL as &[Delivery],
        );
        let targets = self.fetch_all(query).await?.into_iter().map(|row| {
            let target = ReceiptTarget {
                channel: row.channel,
                recipient: row.recipient,
                attempt: count(row.attempt),
                phase: row.phase,
                is_ignored: false,
                in_doubt: row.in_doubt,
                held: row.held,
                provider: row.provider,
                provider_id: row.provider_id,
                failing_destinations: row.failing,
            };
            (row.id, target)
        });
        Ok(targets.collect())
    }
}
