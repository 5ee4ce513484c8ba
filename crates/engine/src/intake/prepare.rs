//! Turns a raw message into a claim and its first request, or into a quarantine record.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use chrono::{DateTime, Utc};

use super::copies::{MAX_COPIED_BYTES, PreparedCopies};
use super::decode::body::{decompress, too_large};
use super::decode::{DecodedMessage, Rejection, decode_message};
use super::raw::RawMessage;
use super::summary::MessageSummary;
use crate::worker::lane::Lane;
use nuncio_config::Channel;
use nuncio_domain::message::copies::DroppedRecipient;
use nuncio_domain::message::email_headers;
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::send::choice::Candidates;
use nuncio_ledger::claim::NewClaim;
use nuncio_ledger::claim::content::stored;
use nuncio_ledger::claim::reschedule::RequestedTimes;
use nuncio_ledger::quarantine::{self, Quarantined, StoredEvent};
use nuncio_ledger::suppression::key::ListKey;
use nuncio_ledger::suppression::unsubscribe::UnsubscribeToken;
use nuncio_provider::{Provider, RenderError, Request};

/// The quarantine reason for a message that made our own code panic.
const FAULT: &str = "fault_of_nuncio";

/// What a copy adds to a slice however short it is, in bytes. It bounds a slice to one or two thousand rows.
const MIN_COPY_BYTES: usize = 2048;

/// A valid message.
#[allow(
    clippy::large_enum_variant,
    reason = "the large variant is the usual one"
)]
pub(super) enum Prepared {
    One(PreparedMessage),
    Copies(Box<PreparedCopies>),
}

impl Prepared {
    pub(super) fn dropped(&self) -> &[DroppedRecipient] {
        match self {
            Self::One(message) => &message.dropped,
            Self::Copies(message) => &message.recipients.dropped,
        }
    }

    /// What storing it writes. Copies share their files, but each has a row with the rest.
    pub(super) fn content_size(&self) -> usize {
        match self {
            Self::One(message) => message.claim.notification.content.size(),
            Self::Copies(message) => {
                let copies = message.recipients.all.len();
                let personal = message
                    .recipients
                    .all
                    .iter()
                    .filter_map(|it| it.personal.as_ref());
                message.template.content.size()
                    + personal.map(|it| it.content.size()).sum::<usize>()
                    + (copies - 1) * MIN_COPY_BYTES.max(message.bytes / copies)
            }
        }
    }
}

/// A message that can be claimed.
pub(super) struct PreparedMessage {
    /// The index of the provider that the request is for.
    pub(super) provider: usize,
    pub(super) claim: NewClaim,
    pub(super) request: Request,
    /// The times to apply if the notification already exists.
    pub(super) times: Option<RequestedTimes>,
    dropped: Vec<DroppedRecipient>,
}

/// Decodes a message and [`render`]s its request. `now` is the database's clock, for channels with `expires_after`.
/// `key` signs the link on channels with `one_click_unsubscribe`.
pub(super) fn prepare(
    lane: &Lane,
    provider: usize,
    message: &RawMessage,
    now: Option<DateTime<Utc>>,
    key: Option<&ListKey>,
) -> Result<Prepared, Rejection> {
    let channel = &lane.channel;
    if let Some(large) = message.large {
        return Err(body_too_large(channel, large.size));
    }
    let decoded = || decode_message(channel, &message.body, &message.envelope);
    // A panic on one message must not end the task that reads the queue.
    let decoded = catch_unwind(AssertUnwindSafe(decoded));
    let decoded =
        decoded.unwrap_or_else(|_| Err(Rejection::new(FAULT, RenderError::Panicked.to_string())));
    let DecodedMessage {
        mut notification,
        mut recipients,
        reschedule,
    } = decoded?;
    let is_envelope = recipients.is_envelope;
    // Returns the times as they were requested.
    let complete_times = |notification: &mut Notification| {
        let times = RequestedTimes::of(notification, reschedule, message.redelivered);
        if let (Some(after), Some(now)) = (channel.expires_after, now) {
            // The Date of an email from SMTP counts for restore detection and `latest_only`, but not for the expiry.
            let date = notification.occurred_at.take_if(|_| is_envelope);
            notification.set_default_expiry(after, now);
            notification.occurred_at = notification.occurred_at.or(date);
        }
        times
    };
    let times = complete_times(&mut notification);
    let template = recipients.needs_copies().then(|| notification.clone());
    recipients.address_for_trial(&mut notification);
    if let Some(key) = key {
        add_unsubscribe_link(channel, key, &mut notification)?;
    }
    let first = &channel.providers[provider];
    let provider = match first.serves(&notification)
        && !lane.breakers.is_route_avoided(first, &notification)
    {
        true => provider,
        false => Candidates(&lane.candidates(Some(&notification)))
            .for_new()
            .unwrap_or_else(|| channel.first_provider_for(&notification)),
    };
    let (provider, request) = render(channel, provider, &notification)?;
    if let Some(template) = template {
        let (size, copies) = (stored(&notification.content).len(), recipients.all.len());
        let (mut bytes, mut copy_times) = (0, Vec::with_capacity(copies));
        for recipient in &mut recipients.all {
            let Some(personal) = recipient.personal.as_deref_mut() else {
                bytes += size;
                copy_times.push(times.clone());
                continue;
            };
            copy_times.push(complete_times(personal));
            let mut trial = personal.clone();
            if let Some(key) = key {
                add_unsubscribe_link(channel, key, &mut trial)?;
            }
            render(channel, channel.first_provider_for(&trial), &trial)?;
            bytes += stored(&trial.content).len();
        }
        if bytes > MAX_COPIED_BYTES {
            let size = bytes / copies;
            let detail = format!(
                "{copies} copies of {size} bytes, not counting files; the limit is {MAX_COPIED_BYTES} in all: use fewer recipients"
            );
            return Err(Rejection::new("too_large", detail));
        }
        return Ok(Prepared::Copies(Box::new(PreparedCopies {
            provider,
            template,
            recipients,
            bytes,
            times: copy_times,
            redelivered: message.redelivered,
            reschedule,
        })));
    }
    let claim = NewClaim {
        notification: Arc::new(notification),
        request_hash: request.hash(),
        redelivered: message.redelivered,
        reschedule,
    };
    Ok(Prepared::One(PreparedMessage {
        provider,
        claim,
        request,
        times,
        dropped: recipients.dropped,
    }))
}

/// Adds the link unless the message has its own. It is stored with the other headers, so a replay has the same bytes
/// whatever the configuration is by then.
pub(super) fn add_unsubscribe_link(
    channel: &Channel,
    key: &ListKey,
    notification: &mut Notification,
) -> Result<(), Rejection> {
    let (Some(url), Some(category)) = (&channel.consent.unsubscribe_url, &channel.consent.category)
    else {
        return Ok(());
    };
    if email_headers::find(&notification.content.headers, email_headers::UNSUBSCRIBE).is_some() {
        return Ok(());
    }
    let token = UnsubscribeToken::new(key, notification, category).encode(key);
    let mut own = std::mem::take(&mut notification.content.headers);
    own.retain(|name, _| !name.eq_ignore_ascii_case(email_headers::ONE_CLICK.0));
    notification.content.headers = email_headers::read(own, Some(&format!("{url}{token}")))
        .map_err(|why| {
            Rejection::new(
                "bad_content",
                format!("cannot add the headers of `one_click_unsubscribe`: {why}"),
            )
        })?;
    notification.content.extend_if_needed();
    Ok(())
}

/// The rejection for a body over the channel's limit, with the setting that raises it.
#[must_use]
pub fn body_too_large(channel: &Channel, bytes: usize) -> Rejection {
    let mut rejection = too_large(bytes, channel.max_body_bytes());
    if channel.kind == Kind::Email {
        rejection.detail += ". For attachments, it follows the channel's `max_attachments`";
    }
    rejection
}

/// Renders the first request for `provider`, or else for the first other provider of the channel that can render it.
pub fn render(
    channel: &Channel,
    provider: usize,
    notification: &Notification,
) -> Result<(usize, Request), Rejection> {
    let message = channel.message(notification, 1);
    let render = |index: usize| {
        let request = channel.providers[index].request(&message);
        request.map(|request| (index, request))
    };
    let rendered = render(provider).or_else(|error| {
        let others = (0..channel.providers.len())
            .filter(|index| *index != provider && channel.providers[*index].serves(notification));
        let mut others = others.filter_map(|index| render(index).ok());
        others.next().ok_or(error)
    });
    rendered.map_err(|error| {
        let provider = &channel.providers[provider];
        // Name the obstacle that no simplification removes, if there is one.
        let remaining = provider.needed_simplifications(&notification.content).err();
        unrenderable(provider, &remaining.unwrap_or(error))
    })
}

/// The rejection for a message that a provider cannot render.
#[must_use]
pub fn unrenderable(provider: &Provider, error: &RenderError) -> Rejection {
    let (reason, field) = match error {
        RenderError::Message(_) => ("no_form", None),
        RenderError::Unsupported { field, .. } => ("no_form", Some(field.clone())),
        RenderError::Panicked => (FAULT, None),
    };
    Rejection {
        field,
        ..Rejection::new(reason, format!("provider {}: {error}", provider.name))
    }
}

/// Builds the quarantine record. The body is decompressed, so that operators can read it and a release needs no
/// content encoding.
#[must_use]
pub fn quarantined(channel: &Channel, message: &RawMessage, rejection: Rejection) -> Quarantined {
    let beside = &message.envelope;
    let body = match decompress(
        channel.max_body_bytes(),
        &message.body,
        beside.content_encoding.as_deref(),
    ) {
        Ok(body) => body.into_owned(),
        Err(_) => message.body.clone(),
    };
    Quarantined {
        queue: channel.queue.clone(),
        reason: rejection.reason,
        detail: rejection.detail,
        detail_without_hashes: rejection.detail_without_hashes.map(String::from),
        person: rejection
            .person
            .fingerprint_or(super::refusals::fingerprint(&body)),
        message: quarantine::StoredMessage {
            body,
            message_id: beside.message_id.clone(),
            content_type: beside.content_type.clone(),
            cloud_event: beside.cloud_event.clone(),
            occurred_at: beside.new_since.or(beside.time),
            large: message.large,
            event: channel.rules.as_ref().map(|_| StoredEvent {
                origin: beside.event.clone().unwrap_or_default(),
                recipients: MessageSummary::of(Some(channel), message).to,
            }),
        },
    }
}
