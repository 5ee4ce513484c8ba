//! Deduplicates inbound texts by the provider's message id.

use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::domain::gate::consent::{InboundText, Keyword};
use crate::ledger::{Ledger, LedgerError, seconds};

/// How long a redelivery is recognized. Providers retry for days, and Amazon SNS for 23 days at most.
const KEEP_IDS: Duration = Duration::from_secs(30 * 86_400);

impl Ledger {
    /// Records a text from a canonical number, and returns when it first arrived, or its time in the log if it was
    /// first read there. A text that is more than a keyword becomes a reply event on its first arrival. One without an
    /// id is always new. Safe to retry after an error.
    pub async fn record_inbound_text(
        &self,
        provider: &str,
        from: &str,
        inbound: &InboundText,
        at: Option<DateTime<Utc>>,
    ) -> Result<DateTime<Utc>, LedgerError> {
        let key = self.list_key().await?;
        let recipient = key.hash(from);
        // Postgres cannot store NUL.
        let storable = |text: &str| text.replace('\0', "\u{fffd}");
        let id = inbound.id.as_deref().filter(|id| !id.is_empty());
        let id = id.map(storable);
        let hash = (id.as_ref())
            .map(|id| key.hash_bytes(format!("\0inbound\0{provider}\0{id}").as_bytes()));
        let to = inbound.to.as_deref().map(storable);
        // Without an id, every reading of a log would repeat the event.
        let is_reply = matches!(inbound.keyword, None | Some(Keyword::LeadingStop))
            && (id.is_some() || inbound.listed_at.is_none());
        let reply = is_reply.then(|| storable(&inbound.text));
        let query = sqlx::query_scalar!(
            r#"
            with recorded as (
                insert into inbound_text as t (id, received_at)
                select $9::bytea, coalesce($10::timestamptz, now()) where $9 is not null
                on conflict (id) do update set arrivals = t.arrivals + 1
                returning received_at, arrivals
            ), replied as (
                insert into recipient_event (destination, event_id, type, recipient, data)
                select destination,
                    coalesce(encode(substr(sha256(convert_to($1::text || ' ' || $2::text, 'UTF8')), 1, 16), 'hex')::uuid, $3),
                    'reply.received', $4, jsonb_strip_nulls(jsonb_build_object(
                        'provider', $1::text, 'provider_id', $2::text, 'from', $5::text, 'number', $6::text,
                        'text', $7::text, 'received_at', coalesce($8::timestamptz, now())))
                from subscribed_destinations('reply') destination
                where $7 is not null and not exists (select from recorded where arrivals > 1)
            )
            select coalesce((select received_at from recorded), now()) as "received_at!""#,
            provider,
            id,
            Uuid::new_v4(),
            &recipient[..],
            from,
            to,
            reply,
            at,
            hash.as_deref(),
            inbound.listed_at,
        );
        self.fetch_one(query).await
    }

    /// Deletes up to `limit` ids of texts that are too old to be redelivered. Returns whether there may be more.
    pub async fn prune_inbound_texts(&self, limit: u32) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "delete from inbound_text where id in (
                select id from inbound_text where received_at < now() - make_interval(secs => $1) limit $2)",
            seconds(KEEP_IDS),
            i64::from(limit),
        );
        Ok(self.execute(query).await? >= u64::from(limit))
    }
}
