//! Fans a message out into one queued notification per recipient, all in one commit.

use std::collections::HashSet;
use std::sync::Arc;

use uuid::Uuid;

use super::batch::{
    IngestResult, Ingested, MAX_BATCH_BYTES, WITHDRAWN, count_claim, unstorable, withdrawn,
};
use super::decode::Rejection;
use super::persist::Writer;
use super::prepare::add_unsubscribe_link;
use nuncio_config::Channel;
use nuncio_domain::message::copies::{Recipients, envelope_key, envelope_message_key, listed_key};
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::message::notification::Notification;
use nuncio_ledger::claim::copies::{CopyClaim, NewMessage};
use nuncio_ledger::claim::reschedule::RequestedTimes;
use nuncio_ledger::claim::{Claim, ClaimTerms, NewClaim};
use nuncio_ledger::suppression::key::ListKey;
use nuncio_telemetry::metrics;

/// The stored content of all copies of a message together, without files. Each copy has its own, and one transaction
/// writes them all. It allows 100 recipients for 256 KiB.
pub(super) const MAX_COPIED_BYTES: usize = 32 << 20;

/// Recipients per SMTP transaction: the minimum of RFC 5321, 4.5.3.1.8, and Postfix's default.
const MIN_SMTP_RECIPIENTS: usize = 100;
const MAX_SMTP_RECIPIENTS: usize = 1000;

/// How many recipients an SMTP transaction may have, for an email of `size` bytes. Zero means unknown.
pub fn max_smtp_recipients(size: usize) -> usize {
    if size == 0 {
        return MIN_SMTP_RECIPIENTS;
    }
    // A JSON escape has six bytes, and a text may be stored again as HTML. The rest is for the return path and the
    // unsubscribe link.
    let stored = size.saturating_mul(2 * 6).saturating_add(2048);
    (MAX_COPIED_BYTES / stored).clamp(MIN_SMTP_RECIPIENTS, MAX_SMTP_RECIPIENTS)
}

/// A valid message whose copies are not built yet: those of a whole batch might not fit into memory.
pub(super) struct PreparedCopies {
    /// The index of a provider that can carry every copy.
    pub(super) provider: usize,
    /// With the message's id and key, and without nuncio's unsubscribe link.
    pub(super) template: Notification,
    pub(super) recipients: Recipients,
    /// The stored content of all copies.
    pub(super) bytes: usize,
    /// One for each recipient, because a local time depends on the zone of a personal copy.
    pub(super) times: Vec<Option<RequestedTimes>>,
    pub(super) redelivered: bool,
    pub(super) reschedule: bool,
}

impl PreparedCopies {
    fn expand(&self, channel: &Channel, key: &ListKey) -> Result<NewMessage, Rejection> {
        let (template, recipients) = (&self.template, &self.recipients);
        let hmac = |bytes: &[u8]| key.hash_bytes(bytes);
        let message_key = match recipients.is_envelope {
            true => envelope_message_key(hmac, &template.key),
            false => template.key.clone(),
        };
        let id = notification_id(&template.channel, &message_key);
        let (mut copies, mut listed) = (Vec::new(), format!("\0recipients\0{id}"));
        for (index, recipient) in recipients.all.iter().enumerate() {
            let mut copy = template.clone();
            recipients.address(recipient, &mut copy);
            if recipients.is_envelope {
                copy.key = envelope_key(hmac, id, &recipient.address);
            } else if index > 0 {
                copy.key = listed_key(id, index + 1);
            }
            copy.id = notification_id(&copy.channel, &copy.key);
            add_unsubscribe_link(channel, key, &mut copy)?;
            let address = recipient.address.to_ascii_lowercase();
            listed += &format!("\0{}\0{address}", recipient.field);
            copies.push(NewClaim {
                notification: Arc::new(copy),
                // Unused: a copy is rendered when it is due.
                request_hash: [0; 32],
                redelivered: self.redelivered,
                reschedule: self.reschedule,
            });
        }
        Ok(NewMessage {
            id,
            key: message_key,
            recipients_hash: (!recipients.is_envelope).then(|| hmac(listed.as_bytes())),
            copies,
        })
    }
}

/// Messages that share a transaction.
#[derive(Default)]
struct CopyGroup {
    provider: usize,
    bytes: usize,
    ids: HashSet<Uuid>,
    messages: Vec<NewMessage>,
    /// Each message's index in the batch, and the times of its copies.
    details: Vec<(usize, Vec<Option<RequestedTimes>>)>,
}

/// Stores messages, each given with its index in the batch. `None`: stopped before the database responded.
pub(super) async fn store(
    writer: &Writer<'_>,
    messages: Vec<(usize, PreparedCopies)>,
    key: &ListKey,
) -> Option<Vec<(usize, IngestResult)>> {
    let (mut results, mut group) = (Vec::new(), CopyGroup::default());
    for (index, prepared) in messages {
        let message = match prepared.expand(&writer.lane.channel, key) {
            Ok(message) => message,
            Err(rejection) => {
                results.push((index, Err(rejection)));
                continue;
            }
        };
        let ids: HashSet<Uuid> = message.copies.iter().map(|it| it.notification.id).collect();
        // A repeat must see the rows of its original.
        if !group.ids.is_disjoint(&ids)
            || group.provider != prepared.provider
            || group.bytes + prepared.bytes > MAX_BATCH_BYTES
        {
            results.extend(store_group(writer, std::mem::take(&mut group), key).await?);
        }
        group.provider = prepared.provider;
        group.bytes += prepared.bytes;
        group.ids.extend(ids);
        group.messages.push(message);
        group.details.push((index, prepared.times));
    }
    results.extend(store_group(writer, group, key).await?);
    Some(results)
}

/// A group that the database rejects is bisected, but never a message.
async fn store_group(
    writer: &Writer<'_>,
    group: CopyGroup,
    key: &ListKey,
) -> Option<Vec<(usize, IngestResult)>> {
    let lane = writer.lane;
    let terms = ClaimTerms {
        provider: lane.channel.providers[group.provider].name.clone(),
        is_from_caller: writer.fails_fast,
        deadline: writer.deadline(),
        ..lane.terms.clone()
    };
    let mut pending = Vec::from_iter((!group.messages.is_empty()).then_some(&group.messages[..]));
    let mut claimed: Vec<Result<Vec<CopyClaim>, Rejection>> = Vec::new();
    while let Some(part) = pending.pop() {
        match writer.claim_copies(&terms, part, key).await? {
            Ok(of_part) => claimed.extend(of_part.into_iter().map(|copies| {
                let is_in_time = copies.iter().all(|it| it.claim != Claim::TooLate);
                is_in_time.then_some(copies).ok_or_else(withdrawn)
            })),
            Err(error) if !error.is_data_error() => {
                claimed.extend(part.iter().map(|_| Err(withdrawn())))
            }
            Err(error) if part.len() == 1 => claimed.push(Err(unstorable(&error))),
            Err(_) => {
                let (left, right) = part.split_at(part.len() / 2);
                pending.extend([right, left]);
            }
        }
    }
    let (mut results, mut new_times) = (Vec::new(), Vec::new());
    for ((message, claimed), (index, times)) in
        group.messages.iter().zip(claimed).zip(group.details)
    {
        if let Err(rejection) = &claimed
            && rejection.reason != WITHDRAWN
        {
            count_claim(lane, &Err(rejection.clone()));
        }
        for (copy, times) in claimed.iter().flatten().zip(times) {
            count_claim(lane, &Ok(copy.claim.clone()));
            let is_repeat = matches!(copy.claim, Claim::Duplicate(_));
            let may_wait = matches!(copy.claim, Claim::Queued | Claim::InDoubt);
            let applies = |it: &RequestedTimes| is_repeat || it.reschedule && may_wait;
            let times = times.filter(applies);
            new_times.extend(times.map(|times| RequestedTimes {
                id: copy.id,
                ..times
            }));
        }
        // The message itself has been counted, so that received = rows + duplicates + quarantined.
        let further = claimed.iter().flatten().skip(1).count() as u64;
        let label = metrics::channel(&lane.channel.name);
        lane.metrics.received.get_or_create(&label).inc_by(further);
        results.push((index, claimed.map(|claimed| ingested(message, claimed))));
    }
    writer.reschedule(new_times).await?;
    lane.due.notify_one();
    Some(results)
}

/// The result for a message, which has at least one claim.
fn ingested(message: &NewMessage, claimed: Vec<CopyClaim>) -> Ingested {
    let copies = message.copies.iter().zip(claimed);
    let copies = copies.map(|(new, CopyClaim { id, key, claim })| Ingested {
        notification: Arc::new(Notification {
            id,
            key,
            ..new.notification.without_content()
        }),
        claim,
        message_id: message.id,
        other_copies: Vec::new(),
        dropped: Vec::new(),
    });
    let mut copies: Vec<Ingested> = copies.collect();
    let first = copies.remove(0);
    Ingested {
        other_copies: copies,
        ..first
    }
}
