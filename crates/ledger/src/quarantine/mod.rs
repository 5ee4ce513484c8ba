//! The quarantine: messages that could not be accepted as notifications.

pub(crate) mod inspections;
pub mod keys;
pub mod locate;
mod quota;
pub mod review;

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono::{DateTime, Datelike as _, Utc};
use sha2::{Digest, Sha256};

use super::named_query::named_query;
use super::operator::bulk_action::BulkAction;
use super::{Ledger, LedgerError};
use nuncio_rules::EventOrigin;
use quota::QUOTA_BYTES;

/// The [digest] of the row that counts messages over the quota.
const OVERFLOW_DIGEST: [u8; 32] = [0; 32];

/// A message to be quarantined.
#[derive(Clone, Debug)]
pub struct Quarantined {
    /// The queue that it came from.
    pub queue: String,
    /// The reason code.
    pub reason: &'static str,
    /// The explanation. It never quotes the content.
    pub detail: String,
    /// For a key conflict, the explanation that events and a console with hidden content show.
    pub detail_without_hashes: Option<String>,
    /// A short fingerprint of the recipient who misses it, if anybody does.
    pub person: Option<u16>,
    pub message: StoredMessage,
}

/// A message's body and the AMQP properties that can determine its key, so that it decodes the same when republished.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMessage {
    pub body: Vec<u8>,
    /// The broker's message id, where there is one.
    pub message_id: Option<String>,
    pub content_type: Option<String>,
    /// Source and id of a CloudEvent in binary mode.
    pub cloud_event: Option<(String, String)>,
    /// Its timestamp. Ignored for deduplication, because a producer may stamp each retry.
    pub occurred_at: Option<DateTime<Utc>>,
    /// Replaces a body over its channel's limit, which is not stored.
    pub large: Option<BodyDigest>,
    /// Present on a channel with rules.
    pub event: Option<StoredEvent>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEvent {
    pub origin: Arc<EventOrigin>,
    /// As far as the rules rendered them. `forget` reads no templates, and an event may not spell its recipient out.
    pub recipients: Vec<String>,
}

impl StoredEvent {
    fn read(
        routing_key: Option<String>,
        attributes: Option<String>,
        headers: Option<String>,
        recipients: Option<String>,
    ) -> Option<Self> {
        Some(Self {
            origin: Arc::new(EventOrigin {
                routing_key: routing_key?,
                attributes: serde_json::from_str(&attributes?).ok()?,
                headers: serde_json::from_str(headers.as_deref().unwrap_or("{}")).ok()?,
                forced_language: None,
            }),
            recipients: recipients?.lines().map(str::to_owned).collect(),
        })
    }

    fn attributes(&self) -> String {
        serde_json::json!(self.origin.attributes).to_string()
    }

    /// `None` without any, so that such an event has the digest that earlier releases give it.
    fn headers(&self) -> Option<String> {
        let headers = &self.origin.headers;
        (!headers.is_empty()).then(|| serde_json::json!(headers).to_string())
    }
}

/// The size and hash of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyDigest {
    /// Its size in bytes.
    pub size: usize,
    pub sha256: [u8; 32],
}

impl BodyDigest {
    /// Measures and hashes a body.
    #[must_use]
    pub fn of(body: &[u8]) -> Self {
        Self {
            size: body.len(),
            sha256: Sha256::digest(body).into(),
        }
    }
}

/// Messages by queue, digest and reason. Sorted, so that two workers that store the same messages cannot deadlock.
type Distinct<'m> = BTreeMap<ArrivalKey<'m>, Arrivals<'m>>;
type ArrivalKey<'m> = (&'m str, [u8; 32], &'static str);

/// The last of several identical messages, and their number.
struct Arrivals<'m> {
    last: &'m Quarantined,
    large: BodyDigest,
    times: i64,
}

fn deduplicate(messages: &[Quarantined]) -> Distinct<'_> {
    let mut same = Distinct::new();
    for one in messages {
        let message = &one.message;
        let large = message
            .large
            .unwrap_or_else(|| BodyDigest::of(&message.body));
        let digest = digest(large.sha256, message);
        add_arrivals(&mut same, (&one.queue, digest, one.reason), one, large, 1);
    }
    same
}

fn add_arrivals<'m>(
    same: &mut Distinct<'m>,
    key: ArrivalKey<'m>,
    last: &'m Quarantined,
    large: BodyDigest,
    times: i64,
) {
    let times = times + same.get(&key).map_or(0, |seen| seen.times);
    same.insert(key, Arrivals { last, large, times });
}

/// QuarantineColumns of the table, column by column.
#[derive(Default)]
struct QuarantineColumns {
    queues: Vec<String>,
    reasons: Vec<String>,
    details: Vec<String>,
    details_without_hashes: Vec<Option<String>>,
    bodies: Vec<Vec<u8>>,
    sizes: Vec<i64>,
    hashes: Vec<Vec<u8>>,
    message_ids: Vec<Option<String>>,
    content_types: Vec<Option<String>>,
    sources: Vec<Option<String>>,
    event_ids: Vec<Option<String>>,
    digests: Vec<Vec<u8>>,
    occurrence_times: Vec<Option<DateTime<Utc>>>,
    seen: Vec<i64>,
    people: Vec<Option<i32>>,
    routing_keys: Vec<Option<String>>,
    attributes: Vec<Option<String>>,
    headers: Vec<Option<String>>,
    recipients: Vec<Option<String>>,
}

impl QuarantineColumns {
    fn of(same: &Distinct<'_>) -> Self {
        let mut rows = Self::default();
        for ((queue, digest, reason), seen) in same {
            rows.add(queue, digest, reason, seen.last, seen.large);
            rows.seen.push(seen.times);
        }
        rows
    }

    fn add(
        &mut self,
        queue: &str,
        digest: &[u8; 32],
        reason: &str,
        one: &Quarantined,
        large: BodyDigest,
    ) {
        // Postgres rejects NUL, and a bad message must not be able to fail its own insert.
        let storable = |text: &str| text.replace('\0', "\u{fffd}");
        let given = |text: &Option<String>| text.as_deref().map(storable);
        let message = &one.message;
        let is_within_quota = *digest != OVERFLOW_DIGEST;
        let body = if is_within_quota { &*message.body } else { &[] };
        // Never 0 over the quota, or the empty body would count as complete.
        let size = large.size.max(usize::from(!is_within_quota));
        let describe = |detail: &str| {
            if is_within_quota {
                storable(detail)
            } else {
                only_counted(&storable(detail))
            }
        };
        let event = message.cloud_event.as_ref();
        let event = event.map(|(source, id)| (storable(source), storable(id)));
        let (source, event_id) = event.unzip();
        self.queues.push(queue.to_owned());
        self.reasons.push(reason.to_owned());
        self.details.push(describe(&one.detail));
        self.details_without_hashes
            .push(one.detail_without_hashes.as_deref().map(describe));
        self.people.push(one.person.map(i32::from));
        self.bodies.push(body.to_vec());
        self.sizes.push(i64::try_from(size).unwrap_or(i64::MAX));
        self.hashes.push(large.sha256.to_vec());
        self.message_ids.push(given(&message.message_id));
        self.content_types.push(given(&message.content_type));
        self.sources.push(source);
        self.event_ids.push(event_id);
        self.digests.push(digest.to_vec());
        let occurred_at = message.occurred_at.filter(|time| time.year() > 0);
        self.occurrence_times.push(occurred_at);
        let event = message.event.as_ref().filter(|_| is_within_quota);
        self.routing_keys
            .push(event.map(|it| storable(&it.origin.routing_key)));
        self.attributes.push(event.map(StoredEvent::attributes));
        self.headers.push(event.and_then(StoredEvent::headers));
        self.recipients
            .push(event.map(|it| storable(&it.recipients.join("\n"))));
    }
}

impl Ledger {
    /// Stores messages. A repeat with the same reason is only counted, and is held again if it was released or dropped.
    /// New messages over the quota are only counted. A retry after an error may count twice.
    pub async fn quarantine(&self, messages: &[Quarantined]) -> Result<(), LedgerError> {
        if messages.is_empty() {
            return Ok(());
        }
        let rows = QuarantineColumns::of(&self.apply_quota(deduplicate(messages)).await?);
        for (queue, reason) in self.keep(&rows).await? {
            tracing::error!(
                queue,
                reason,
                "the quarantine quota for this queue and reason is full: further messages are only counted, and cannot be released"
            );
        }
        Ok(())
    }

    /// Stores messages that an operator takes from their queue, regardless of the quota, and records who did it and
    /// why. They can be acked afterwards. A retry after an error may count and record twice.
    pub async fn quarantine_taken(
        &self,
        messages: &[Quarantined],
        action: &BulkAction,
    ) -> Result<(), LedgerError> {
        if messages.is_empty() {
            return Ok(());
        }
        let rows = QuarantineColumns::of(&deduplicate(messages));
        self.keep(&rows).await?;
        let query = sqlx::query!(
            "with logged as (
                insert into quarantine_history (quarantine_id, actor, event, detail)
                select q.id, $4, 'taken', $5
                from unnest($1::text[], $2::bytea[], $3::text[]) as came (queue, digest, reason)
                join quarantine q using (queue, digest, reason)
                returning id
             )
             select record_bulk_lines($6, 'quarantine_history', array(select id from logged))",
            &rows.queues,
            &rows.digests,
            &rows.reasons,
            action.actor,
            action.reason,
            action.param(),
        );
        self.fetch_one(query).await?;
        Ok(())
    }

    /// Writes the rows. Returns each queue and reason that exceeded its quota for the first time.
    async fn keep(&self, rows: &QuarantineColumns) -> Result<Vec<(String, String)>, LedgerError> {
        let query = named_query!(
            "quarantine messages",
            {
                "queues": "text[]" = &rows.queues,
                "reasons": "text[]" = &rows.reasons,
                "details": "text[]" = &rows.details,
                "details_without_hashes": "text[]" = &rows.details_without_hashes as &[Option<String>],
                "bodies": "bytea[]" = &rows.bodies,
                "sizes": "bigint[]" = &rows.sizes,
                "hashes": "bytea[]" = &rows.hashes,
                "message_ids": "text[]" = &rows.message_ids as &[Option<String>],
                "content_types": "text[]" = &rows.content_types as &[Option<String>],
                "sources": "text[]" = &rows.sources as &[Option<String>],
                "event_ids": "text[]" = &rows.event_ids as &[Option<String>],
                "digests": "bytea[]" = &rows.digests,
                "occurrence_times": "timestamptz[]" = &rows.occurrence_times as &[Option<DateTime<Utc>>],
                "seen": "bigint[]" = &rows.seen,
                "people": "int[]" = &rows.people as &[Option<i32>],
                "routing_keys": "text[]" = &rows.routing_keys as &[Option<String>],
                "attributes": "text[]" = &rows.attributes as &[Option<String>],
                "recipients": "text[]" = &rows.recipients as &[Option<String>],
                "headers": "text[]" = &rows.headers as &[Option<String>],
                "overflow_digest": "bytea" = &OVERFLOW_DIGEST[..],
            },
            ",
             -- Store each message, or count a repeat and hold it again.
             kept as (
                insert into quarantine (queue, reason, detail, detail_without_hashes,
                    body, body_size, body_sha256, message_id,
                    content_type, event_source, event_id, digest, occurred_at, seen, person, routing_key, attributes,
                    headers, recipients)
                select u.* from arg, unnest(arg.queues, arg.reasons, arg.details, arg.details_without_hashes,
                    arg.bodies, arg.sizes, arg.hashes,
                    arg.message_ids, arg.content_types, arg.sources, arg.event_ids, arg.digests, arg.occurrence_times,
                    arg.seen, arg.people, arg.routing_keys, arg.attributes, arg.headers, arg.recipients) u
                on conflict (queue, digest, reason) do update set
                    seen = quarantine.seen + excluded.seen, last_at = now(), detail = excluded.detail,
                    detail_without_hashes = excluded.detail_without_hashes,
                    body = excluded.body, state = 'held', occurred_at = excluded.occurred_at, person = excluded.person,
                    is_erasable = true, routing_key = excluded.routing_key, attributes = excluded.attributes,
                    headers = excluded.headers, recipients = excluded.recipients,
                    -- These differ only in the row that counts messages over the quota.
                    body_size = excluded.body_size, body_sha256 = excluded.body_sha256,
                    message_id = excluded.message_id, content_type = excluded.content_type,
                    event_source = excluded.event_source, event_id = excluded.event_id
                returning queue, reason, digest, octet_length(body) + 500 as bytes, xmax = 0 as is_new
             ),

             -- Charge the new messages to the quota.
             charged as (
                insert into quarantine_kept as k (queue, reason, bytes)
                select queue, reason, sum(bytes) from kept where is_new
                group by queue, reason order by queue, reason
                on conflict (queue, reason) do update set bytes = k.bytes + excluded.bytes
             )

             select queue, reason from arg, kept where digest = arg.overflow_digest and is_new"
        );
        let others = self.fetch_all(query).await?.into_iter();
        Ok(others.map(|kind| (kind.queue, kind.reason)).collect())
    }

    /// Collapses the messages over the quota into one row per queue and reason.
    async fn apply_quota<'m>(&self, same: Distinct<'m>) -> Result<Distinct<'m>, LedgerError> {
        let is_within_quota = self.within_quota(&same).await?;
        let mut placed = Distinct::new();
        for (((queue, digest, reason), seen), is_within_quota) in
            same.into_iter().zip(is_within_quota)
        {
            let digest = if is_within_quota {
                digest
            } else {
                OVERFLOW_DIGEST
            };
            let Arrivals { last, large, times } = seen;
            add_arrivals(&mut placed, (queue, digest, reason), last, large, times);
        }
        Ok(placed)
    }
}

fn only_counted(detail: &str) -> String {
    let kept = QUOTA_BYTES / 1024 / 1024 / 1024;
    format!(
        "only counted, because the quota of {kept} GiB for this queue and reason is full: release or drop some. Last message: {detail}"
    )
}

/// The identity of a message, for deduplication.
fn digest(body_sha256: [u8; 32], message: &StoredMessage) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(body_sha256);
    let (source, id) = match &message.cloud_event {
        Some((source, id)) => (Some(source), Some(id)),
        None => (None, None),
    };
    let properties = [
        message.message_id.as_ref(),
        message.content_type.as_ref(),
        source,
        id,
    ];
    for text in properties {
        // Length prefixes keep different lists from hashing the same.
        hash.update(
            text.map_or(u64::MAX, |text| text.len() as u64)
                .to_be_bytes(),
        );
        hash.update(text.map_or("", String::as_str));
    }
    if let Some(event) = &message.event {
        hash.update(event.headers().unwrap_or_default());
        hash.update(event.attributes());
        hash.update(&event.origin.routing_key);
    }
    hash.finalize().into()
}
