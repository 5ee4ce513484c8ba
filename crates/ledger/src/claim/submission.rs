//! Queries for the HTTP API: the status of submitted notifications, and cancellation before arrival.

use chrono::{DateTime, Utc};
use sqlx::Connection as _;
use uuid::Uuid;

use crate::claim::content::stored;
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::message::notification::Content;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::failure;

/// The status of a submitted notification.
#[derive(Clone, Debug)]
pub struct SubmissionStatus {
    pub id: Uuid,
    pub phase: Phase,
    /// When the ledger accepted it.
    pub accepted_at: DateTime<Utc>,
    /// It waits for its `send_at`.
    pub is_scheduled: bool,
    /// See [`failure`].
    pub reason: Option<String>,
    pub error_code: Option<String>,
    /// See [`failure::cause`].
    pub cause: Option<FailureCause>,
}

impl SubmissionStatus {
    /// That of a new row whose first claim has just been committed.
    #[must_use]
    pub const fn claimed(id: Uuid, accepted_at: DateTime<Utc>) -> Self {
        Self {
            id,
            phase: Phase::Sending,
            accepted_at,
            is_scheduled: false,
            reason: None,
            error_code: None,
            cause: None,
        }
    }
}

/// The recipient of a notification that was erased on request, or cancelled before its message arrived.
/// `no_recipient()` in SQL.
pub(crate) const NO_RECIPIENT: &str = "";

impl Ledger {
    /// The status of those of `ids` that exist, in any order.
    pub async fn submission_statuses(
        &self,
        ids: &[Uuid],
    ) -> Result<Vec<SubmissionStatus>, LedgerError> {
        let query = sqlx::query!(
            r#"select id as "id!", phase as "phase!: Phase", accepted_at as "accepted_at!",
                (phase = 'queued' and send_at > now()) is true as "is_scheduled!", delivery as "delivery?: Delivery",
                case when phase in ('parked', 'unconfirmed') then coalesce(error.reason, doubt_cause)
                    else error.reason end as "reason?",
                error.code as "code?",
                case when phase in ('failed', 'unconfirmed') then (select d.cause from error_detail d
                        where d.notification_id = n.id and d.status = phase::text and d.at = n.settled_at limit 1)
                    when delivery = 'undelivered' then (select r.cause from provider_request r
                        where r.notification_id = n.id and r.delivery = 'undelivered'
                            and r.error_code is not distinct from error.code limit 1)
                    end as "cause?: FailureCause"
               from notification n
               left join lateral notification_error(id, attempt, phase::text, settled_at, delivery::text, delivery_at)
                    error on true
               -- The subquery keeps the plan cached: see `schema::session`.
               where id = any((select $1::uuid[])::uuid[])"#,
            ids,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let statuses = rows.map(|row| SubmissionStatus {
            id: row.id,
            phase: row.phase,
            accepted_at: row.accepted_at,
            is_scheduled: row.is_scheduled,
            cause: failure::cause(row.phase, row.delivery, row.reason.as_deref(), row.cause),
            reason: row.reason,
            error_code: row.code,
        });
        Ok(statuses.collect())
    }

    /// Inserts a cancelled row for a key that has none, so that its message will be a duplicate. Returns whether it
    /// was inserted. If a gap may have lost the key's row, the phase is `unconfirmed` instead.
    pub async fn cancel_ahead(
        &self,
        channel: &str,
        key: &str,
        provider: &str,
        in_doubt: bool,
    ) -> Result<bool, LedgerError> {
        let id = notification_id(channel, key);
        self.cancel_ahead_by_id(&[id], channel, &[key], provider, in_doubt)
            .await
    }

    /// [`Ledger::cancel_ahead`] for several keys, which may have been redacted. Returns whether it inserted any row.
    ///
    /// If an SMTP relay has already brought copies under the key, the row only stops further ones, and says nothing
    /// about the message. It then takes the time of the last copy, so that it causes no event and is pruned no later.
    pub async fn cancel_ahead_by_id(
        &self,
        ids: &[Uuid],
        channel: &str,
        keys: &[&str],
        provider: &str,
        in_doubt: bool,
    ) -> Result<bool, LedgerError> {
        let lock = sqlx::query!("select lock_messages($1, true)::text", ids);
        let insert = sqlx::query!(
            "insert into entry (
                id, channel, key, recipient, content, provider, phase, attempt, sends, accepted_at, settled_at,
                doubt_since, doubt_cause, doubt_generation)
             select u.id, $2, u.key, $4, $5, $6, case when in_doubt then 'unconfirmed' else 'cancelled' end::phase,
                0, 0, at, at,
                case when in_doubt then now() end, case when in_doubt then 'ledger_restored' end,
                case when in_doubt then gap_generation() end
             from unnest($1::uuid[], $3::text[]) as u(id, key), lateral (
                select coalesce(max(stored_at), now()) as at, $7 and count(*) = 0 as in_doubt
                from message_copy c where message_id = u.id and (select true from entry where id = c.notification_id)) m
             order by u.id
             on conflict (id) do nothing",
            ids,
            channel,
            keys as &[&str],
            NO_RECIPIENT,
            stored(&Content::default()),
            provider,
            in_doubt,
        );
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            lock.fetch_one(&mut *transaction).await?;
            let inserted = insert.execute(&mut *transaction).await?.rows_affected();
            transaction.commit().await?;
            Ok(inserted > 0)
        })
        .await
    }
}
