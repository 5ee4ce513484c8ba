//! Records inbound texts, and deduplicates them by the provider's message id.

use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::gate::consent::{InboundText, Interpretation};
use nuncio_domain::sanitize::sanitize;

/// How long a redelivery is recognized. Providers retry for days, and Amazon SNS for 23 days at most.
const KEEP_IDS: Duration = Duration::from_hours(30 * 24);

/// The longest text that providers join from its segments. A longer reply is cut.
const MAX_REPLY_CHARS: usize = 1600;

/// More than any phone number or sender id has.
const MAX_NUMBER_CHARS: usize = 64;

impl Ledger {
    /// What a text from a canonical number means, given the channels that have texted that number.
    pub async fn interpret_text(
        &self,
        provider: &str,
        from: &str,
        inbound: &InboundText,
    ) -> Result<Interpretation<'_>, LedgerError> {
        let mut texted_by = Vec::new();
        for sender in [&inbound.to, &inbound.service].into_iter().flatten() {
            texted_by.extend(self.channels_that_texted(from, sender).await?);
        }
        Ok(self.consent.interpret(provider, inbound, &texted_by))
    }

    /// Records a text from a canonical number, and returns when it first arrived, or its time in the log if it was
    /// first read there. A reply becomes an event, and is kept, only on its first arrival. A text without an
    /// id is always new. Safe to retry after an error.
    pub async fn record_inbound_text(
        &self,
        provider: &str,
        from: &str,
        inbound: &InboundText,
        meaning: &Interpretation<'_>,
        at: Option<DateTime<Utc>>,
    ) -> Result<DateTime<Utc>, LedgerError> {
        let key = self.list_key().await?;
        let recipient = key.hash(from);
        // Postgres cannot store NUL.
        let storable = |text: &str| text.replace('\0', "\u{fffd}");
        let id = inbound.id.as_deref().filter(|id| !id.is_empty());
        let id = id.map(storable);
        let kept = meaning
            .is_kept
            .then(|| sanitize(&inbound.text, MAX_REPLY_CHARS))
            .filter(|text| !text.is_empty());
        let hash = match &id {
            Some(id) => Some(key.hash_bytes(format!("\0inbound\0{provider}\0{id}").as_bytes())),
            None => kept.as_ref().map(|_| Uuid::new_v4().as_bytes().to_vec()),
        };
        let channels = Vec::from_iter(meaning.channels.iter().map(|&name| name.to_owned()));
        let to = inbound.to.as_deref().map(storable);
        // Without an id, every reading of a log would repeat the event.
        let is_reply = meaning.is_reply && (id.is_some() || inbound.listed_at.is_none());
        let reply = is_reply.then(|| storable(&inbound.text));
        let query = named_query!(
            "record an inbound text",
            {
                "provider": "text" = provider,
                "provider_id": "text" = id,
                "id_hash": "bytea" = hash.as_deref(),
                "random_event_id": "uuid" = Uuid::new_v4(),
                "sender": "text" = from,
                "sender_hash": "bytea" = &recipient[..],
                "own_number": "text" = to,
                "reply": "text" = reply,
                "kept_reply": "text" = kept,
                "kept_number": "text" = inbound.to.as_ref().map(|to| sanitize(to, MAX_NUMBER_CHARS)),
                "channels": "text[]" = &channels,
                "sent_at": "timestamptz" = at,
                "listed_at": "timestamptz" = inbound.listed_at,
            },
            r#",
            -- Count the arrivals of a text that has an id. A repeat must not restore a reply that was erased.
            recorded as (
                insert into inbound_text as t (id, received_at, sender, own_number, channels, reply)
                select arg.id_hash, coalesce(arg.listed_at, now()), kept.*
                from arg left join (
                    select sender_hash, kept_number, channels, kept_reply from arg where kept_reply is not null
                ) kept on true
                where arg.id_hash is not null
                on conflict (id) do update set arrivals = t.arrivals + 1
                returning received_at, arrivals
            ),
            -- On a reply's first arrival, store an event for each subscriber. The provider's id determines the event's id.
            replied as (
                insert into recipient_event (destination, event_id, type, recipient, data)
                select destination,
                    coalesce(
                        encode(substr(sha256(convert_to(arg.provider || ' ' || arg.provider_id, 'UTF8')), 1, 16), 'hex')::uuid,
                        arg.random_event_id),
                    'reply.received', arg.sender_hash, jsonb_strip_nulls(jsonb_build_object(
                        'provider', arg.provider, 'provider_id', arg.provider_id, 'from', arg.sender, 'number', arg.own_number,
                        'text', arg.reply, 'received_at', coalesce(arg.sent_at, now())))
                from arg, subscribed_destinations('reply') destination
                where arg.reply is not null and not exists (select from recorded where arrivals > 1)
            )
            select coalesce((select received_at from recorded), now()) as "received_at!""#
        );
        Ok(self.fetch_one(query).await?.received_at)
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
