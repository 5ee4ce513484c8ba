//! Links quarantined messages to the notifications that they would have been, for the HTTP API and events.
//!
//! A real notification always takes precedence: a message is not linked if its key exists, and its event is discarded
//! if the key is used before the event is sent.
//!
//! A key conflict is linked only if its event is wanted, and under that event's id. So it is never found in the
//! original's place, and its event never delays the original's.

use std::collections::BTreeMap;

use serde_json::json;
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use super::{BodyDigest, Quarantined, digest};
use crate::{Ledger, LedgerError};
use nuncio_domain::event::{Destination, KEY_CONFLICT_EVENT, QUARANTINE_EVENT};
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::phase::Phase;

/// A quarantined message whose key is known. No field contains NUL.
#[derive(Clone, Debug)]
pub struct KeyedMessage<'m> {
    pub quarantined: &'m Quarantined,
    pub key: String,
    /// The producer's metadata, as far as it is valid.
    pub metadata: BTreeMap<String, String>,
    /// The phase that describes it best.
    pub phase: Phase,
}

/// The latest quarantined message with some key.
#[derive(Clone, Debug)]
pub struct QuarantineStatus {
    pub id: i64,
    pub channel: String,
    /// The reason code.
    pub reason: String,
    pub detail: String,
    /// `held` or `dropped`.
    pub state: String,
}

impl Ledger {
    /// Links stored messages to their keys, and records one event for each. Idempotent.
    pub async fn link_quarantined(
        &self,
        channel: &str,
        messages: &[KeyedMessage<'_>],
    ) -> Result<(), LedgerError> {
        if messages.is_empty() {
            return Ok(());
        }
        let (mut ids, mut event_ids, mut data) = (Vec::new(), Vec::new(), Vec::new());
        let (mut queues, mut digests, mut reasons) = (Vec::new(), Vec::new(), Vec::new());
        for message in messages {
            let (one, stored) = (message.quarantined, &message.quarantined.message);
            let body = stored.large.unwrap_or_else(|| BodyDigest::of(&stored.body));
            let digest = digest(body.sha256, stored);
            let mut id = notification_id(channel, &message.key);
            let event_id =
                Sha256::digest([&id.as_bytes()[..], &digest, one.reason.as_bytes()].concat());
            let event_id = Uuid::from_slice(&event_id[..16]).unwrap_or_default();
            let detail = one.detail.replace('\0', "\u{fffd}");
            let mut fields = if one.reason == "key_conflict" {
                let original = std::mem::replace(&mut id, event_id);
                json!({
                    "original_id": original, "channel": channel, "key": message.key,
                    "reason_text": one.detail_without_hashes.as_ref().unwrap_or(&detail),
                })
            } else {
                json!({
                    "id": id, "channel": channel, "key": message.key, "phase": message.phase.as_str(),
                    "reason": one.reason, "reason_text": detail,
                })
            };
            if !message.metadata.is_empty() {
                fields["metadata"] = json!(message.metadata);
            }
            ids.push(id);
            event_ids.push(event_id);
            data.push(fields.to_string());
            queues.push(&*one.queue);
            digests.push(digest.to_vec());
            reasons.push(one.reason);
        }
        let query = sqlx::query!(
            "with new as materialized (
                select distinct on (u.event_id) u.*, u.reason = 'key_conflict' as is_conflict
                from unnest($2::uuid[], $3::uuid[], $4::text[], $5::text[], $6::bytea[], $7::text[])
                    as u(id, event_id, data, queue, digest, reason)
                -- A message over the quota has no row.
                where exists (select from quarantine q
                        where (q.queue, q.digest, q.reason) = (u.queue, u.digest, u.reason))
                    and not exists (select from entry e where e.id = u.id)
                    and (u.reason <> 'key_conflict' or exists (select from subscribed_destinations('key_conflict')))
             ), linked as (
                insert into quarantined_key (notification_id, channel, queue, digest, reason, event_id)
                select id, $1, queue, digest, reason, event_id from new order by event_id
                on conflict (digest, event_id) do nothing
                returning event_id
             )
             -- The notification id takes the recipient's place as the key that orders events.
             insert into recipient_event (destination, event_id, type, recipient, data)
             select destination, event_id, case when is_conflict then $9::text else $8::text end, uuid_send(id), data::jsonb
             from new join linked using (event_id),
                subscribed_destinations(case when is_conflict then 'key_conflict' else 'quarantine' end) destination",
            channel,
            &ids,
            &event_ids,
            &data,
            &queues as &[&str],
            &digests,
            &reasons as &[&str],
            QUARANTINE_EVENT,
            KEY_CONFLICT_EVENT,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The held or dropped message that would have been this notification. A released one is in its queue again.
    pub async fn quarantine_status(
        &self,
        notification: Uuid,
    ) -> Result<Option<QuarantineStatus>, LedgerError> {
        let query = sqlx::query_as!(
            QuarantineStatus,
            "select q.id, k.channel, q.reason, q.detail, q.state
             from quarantined_key k join quarantine q using (queue, digest, reason)
             where k.notification_id = $1 and q.state <> 'released'
             order by q.last_at desc limit 1",
            notification,
        );
        self.fetch_optional(query).await
    }

    /// Deletes those of these rows of quarantine events whose notification exists by now, and returns them.
    pub async fn discard_outdated_quarantine_events(
        &self,
        destination: Destination,
        rows: &[i64],
    ) -> Result<Vec<i64>, LedgerError> {
        let query = sqlx::query_scalar!(
            "delete from recipient_event r
             where destination = $1 and id = any($2) and type = $3
                and exists (select from entry e where e.id = (r.data ->> 'id')::uuid)
             returning id",
            destination.as_str(),
            rows,
            QUARANTINE_EVENT,
        );
        self.fetch_all(query).await
    }
}
