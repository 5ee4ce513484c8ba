//! An operator's resend of notifications that the provider reported as undelivered.

use std::collections::{HashMap, HashSet};

use sqlx::Connection as _;
use uuid::Uuid;

use super::Move;
use crate::claim::content::read_for_sending;
use crate::operator::bulk_action::BulkAction;
use crate::request::lock_rows;
use crate::{Ledger, LedgerError, count};
use nuncio_domain::message::notification::Content;
use nuncio_domain::phase::{Phase, transition};

impl Ledger {
    /// Applies moves from `sent` to `queued` under the next send key, and returns the ids of those that took effect. Skips
    /// the rows that have expired, changed concurrently, or were reported as delivered.
    ///
    /// Their delivery status is cleared, and receipts for earlier send keys no longer count. A delivery resend that
    /// waits after a failure is dropped.
    pub async fn requeue_undelivered(
        &self,
        resends: &[Move],
        action: Option<&BulkAction>,
    ) -> Result<HashSet<Uuid>, LedgerError> {
        let mut resends = Vec::from_iter(resends);
        resends.sort_unstable_by_key(|one| one.id);
        let ids: Vec<Uuid> = resends.iter().map(|one| one.id).collect();
        let attempts = resends
            .iter()
            .map(|one| i32::try_from(one.attempt).unwrap_or(i32::MAX));
        let attempts: Vec<i32> = attempts.collect();
        let providers = Vec::from_iter(resends.iter().map(|one| one.provider.as_deref()));
        let notes = || resends.iter().map(|one| one.note.as_ref());
        let actors = Vec::from_iter(notes().map(|note| note.map(|it| it.actor.as_str())));
        let details = Vec::from_iter(notes().map(|note| note.map(|it| it.detail.as_str())));
        let counted = Vec::from_iter(resends.iter().map(|one| one.change.possible_duplicate));
        let query = sqlx::query_scalar!(
            "with again as (
                update entry e set
                    phase = $6,
                    due_at = now(),
                    settled_at = null,
                    settled_by = null,
                    generation = e.generation + 1,
                    resent_generation = e.generation + 1,
                    possible_duplicates = e.possible_duplicates + u.is_counted::int,
                    sends = e.sends + u.is_counted::int,
                    first_request_at = null,
                    request_hash = null,
                    provider = coalesce(u.provider, e.provider),
                    provider_id = null,
                    delivery = null,
                    delivery_at = null,
                    checks = 0,
                    empty_reads = 0
                from notification n join unnest($1::uuid[], $2::int[], $3::text[], $4::text[], $5::text[], $8::bool[])
                    as u(id, attempt, provider, actor, detail, is_counted) on u.id = n.id
                where e.id = any($1) and n.id = e.id and e.attempt = u.attempt and n.phase = 'sent'
                    and (e.delivery in ('undelivered', 'bounced') or e.delivery in ('accepted', 'forwarded') and (
                        select bool_or(r.outcome = 'pending') and bool_or(r.delivery = 'undelivered')
                        from provider_request r where r.notification_id = e.id))
                    and coalesce(e.expires_at > now(), true)
                    and e.recipient <> no_recipient() and not is_content_erased(e.content)
                returning e.id, e.attempt, n.provider_id as was, u.actor, u.detail
             ), recorded as (
                -- The function sees the request as it was before this statement.
                insert into provider_request (notification_id, sends, provider, send_key, requested_at, ended_at,
                    outcome, provider_id, delivery, delivery_at)
                select id, sends, provider, send_key, requested_at, ended_at, outcome, provider_id, delivery, delivery_at
                from again, lateral (select * from notification_requests(again.id) offset 0) r where recorded_at is null
                on conflict do nothing
             ), replaced as (
                update provider_request set outcome = 'not_sent', due_at = null
                where notification_id = any(array(select id from again)) and outcome = 'pending'
             ), unnamed as (
                delete from provider_message m using again
                where m.provider_id = again.was and m.notification_id = again.id
             ), remembered as (
                insert into resent_message (notification_id, provider_id)
                select id, was from again where was is not null
                on conflict do nothing
             ), logged as (
                insert into history (notification_id, attempt, actor, event, detail, code)
                select id, attempt, actor, 'person', detail, 'resent_by_operator' from again where detail is not null
                returning id
             )
             select id from again, record_bulk_lines($7, 'history', array(select id from logged))",
            &ids,
            &attempts,
            &providers as &[Option<&str>],
            &actors as &[Option<&str>],
            &details as &[Option<&str>],
            transition!(Sent => Queued) as Phase,
            action.map(BulkAction::param),
            &counted,
        );
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            // First, so that the statement sees a delivery resend that was claimed meanwhile.
            lock_rows(&mut transaction, &ids).await?;
            let again = query.fetch_all(&mut *transaction).await?;
            transaction.commit().await?;
            Ok(again.into_iter().collect())
        })
        .await
    }

    /// A notification's content, for a check of the gate. Empty if it cannot be decoded.
    pub async fn content_to_resend(&self, id: Uuid) -> Result<Content, LedgerError> {
        let query = sqlx::query_scalar!("select content from entry where id = $1", id);
        Ok(read_for_sending(&self.fetch_optional(query).await?.unwrap_or_default()).0)
    }

    /// The generation of each of these notifications that was [resent](Ledger::requeue_undelivered).
    pub async fn resent_generations(
        &self,
        ids: &[Uuid],
    ) -> Result<HashMap<Uuid, u32>, LedgerError> {
        let query = sqlx::query!(
            r#"select id, resent_generation as "generation!" from entry
               where id = any((select $1::uuid[])::uuid[]) and resent_generation is not null"#,
            ids,
        );
        let rows = self.fetch_all(query).await?;
        let rows = rows.into_iter();
        Ok(rows.map(|row| (row.id, count(row.generation))).collect())
    }
}
