//! A validated notification and its content.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::attachment::{Attachment, max_body_bytes};
use super::email::ExtendedEmail;
use super::simplify::Simplification;
use super::{email_headers, html, identity, trace, unsubscribe};
use crate::gate::hours::Hours;
use crate::send::outcome::codes;

/// The bytes that a large body keeps in its row, for operators to recognize it.
const BODY_START_BYTES: usize = 4096;

codes! {
    /// What a channel carries. Its name is used in the configuration.
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    Kind {
        /// SMS to E.164 numbers.
        Sms = "sms",
        /// Email to addresses with an ASCII domain (A-labels).
        Email = "email",
    }
}

impl Kind {
    /// The kind of channel that an address is for.
    #[must_use]
    pub fn of(address: &str) -> Self {
        if address.contains('@') {
            Self::Email
        } else {
            Self::Sms
        }
    }
}

/// One of the bodies of an email.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Body {
    Text,
    Html,
}

/// The message content and the producer's metadata.
///
/// Fields are stored in this order, so the bytes are deterministic. Queries rely on `metadata` being the last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Content {
    /// The attachments of an email, followed by the rest of large bodies. The ledger relies on this being the first field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attachments: Vec<Attachment>,
    /// Plain text. Required for an SMS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Subject of an email, one line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// HTML body of an email.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub html: Option<String>,
    /// The sender, if it overrides the channel's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Reply address of an email.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply_to: Option<String>,
    /// The rarer parts of an email. It can be present and empty: see [`Content::extend_if_needed`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extended: Option<Box<ExtendedEmail>>,
    /// The message's own `hours`. Not compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hours: Option<Box<Hours>>,
    /// The producer's metadata. Available to request templates; ignored when comparing notifications.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    /// Extra email headers, validated by [`super::email_headers`]. Also ignored when comparing. The ledger stores them
    /// inside `extended`, or else inside the metadata.
    #[serde(skip)]
    pub headers: BTreeMap<String, String>,
    /// The recipient's time zone, kept only on channels with a `send_window`. Not compared, and stored inside the metadata.
    #[serde(skip)]
    pub time_zone: Option<crate::time_zone::TimeZone>,
    /// The `occurred_at` of the event from which a rule rendered this. Stored inside the metadata.
    #[serde(skip)]
    pub event_time: Option<DateTime<Utc>>,
    /// Only for operators. Not compared, and stored inside the metadata.
    #[serde(skip)]
    pub rendered_by: Option<RenderedBy>,
}

/// The rule that made a message from an event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RenderedBy {
    /// Its location, in the configuration of that time.
    pub rule: String,
    /// The language of the chosen files. Empty for the default.
    pub language: String,
}

impl Content {
    /// The names of the text fields, in the order of [`Content::fields`]. Comparison, hashing, `explain` and request
    /// templates use this list. Append new fields: the order is part of stored hashes.
    pub const FIELDS: [&str; 5] = ["text", "subject", "html", "from", "reply_to"];

    /// How many of [`Content::FIELDS`] the first release had. Stored formats treat later fields differently.
    pub const ORIGINAL_FIELDS: usize = 5;

    /// The name and value of each text field.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        // Exhaustive, so that a new field cannot be forgotten.
        let Self {
            text,
            subject,
            html,
            from,
            reply_to,
            attachments: _,
            extended: _,
            hours: _,
            metadata: _,
            headers: _,
            time_zone: _,
            event_time: _,
            rendered_by: _,
        } = self;
        let values: [_; Self::FIELDS.len()] = [text, subject, html, from, reply_to];
        Self::FIELDS.into_iter().zip(values.map(Option::as_deref))
    }

    /// The W3C `traceparent`, if the producer gave one. It is kept in the metadata, so it costs nothing when absent.
    #[must_use]
    pub fn traceparent(&self) -> Option<&str> {
        trace::read(self.metadata.get(trace::TRACEPARENT)?)
    }

    /// What makes two notifications the same. Metadata and headers may differ: a new trace id or unsubscribe token on
    /// each publish does not make a different notification. Stored hashes cover the result, so it must not change.
    #[must_use]
    pub fn compared(&self) -> Self {
        let extended = self.extended.as_deref().and_then(ExtendedEmail::compared);
        Self {
            attachments: self.attachments.iter().map(Attachment::as_given).collect(),
            extended: extended.map(Box::new),
            hours: None,
            metadata: BTreeMap::new(),
            headers: BTreeMap::new(),
            time_zone: None,
            event_time: None,
            rendered_by: None,
            ..self.clone()
        }
    }

    /// Replaces each file's Content-ID by its position, for comparison only: mail libraries generate new ids whenever
    /// they build an email. Borrows if no file has an id.
    #[must_use]
    pub fn with_numbered_files(&self) -> Cow<'_, Self> {
        let files = self.attachments.iter().enumerate();
        let mut ids = Vec::from_iter(
            files.filter_map(|(index, it)| Some((index, it.content_id.as_deref()?))),
        );
        // One id may be the start of another.
        ids.sort_by_key(|(_, id)| Reverse(id.len()));
        let mut numbered = Cow::Borrowed(self);
        for (index, id) in ids {
            // No valid id has angle brackets.
            let (content, number) = (numbered.to_mut(), format!("<{index}>"));
            for body in [&mut content.text, &mut content.html].into_iter().flatten() {
                for link in [id, &id.replace('@', "%40")] {
                    *body = body.replace(&format!("cid:{link}"), &format!("cid:{number}"));
                }
            }
            let file = &mut content.attachments[index];
            // Symfony also uses the id as the name.
            if file.filename == id && id.contains('@') {
                file.filename.clear();
            }
            file.content_id = Some(number);
        }
        numbered
    }

    /// Whether the [compared](Content::compared) parts are equal, treating empty as absent and ignoring Content-IDs.
    #[must_use]
    pub fn has_same_fields(&self, other: &Self) -> bool {
        self.with_numbered_files()
            .has_equal_fields(&other.with_numbered_files())
    }

    fn has_equal_fields(&self, other: &Self) -> bool {
        let extended = |it: &Self| it.extended.as_deref().and_then(ExtendedEmail::compared);
        let mut pairs = self.fields().zip(other.fields());
        let is_event = self.event_time.or(other.event_time).is_some();
        pairs.all(|((name, a), (_, b))| {
            let (a, b) = (a.unwrap_or_default(), b.unwrap_or_default());
            // 0.6.0 stored the markers inside URLs as they were.
            a == b
                || is_event && name == "html" && html::is_same(a, b)
                || unsubscribe::neutralize(a) == unsubscribe::neutralize(b)
        }) && self.attachments == other.attachments
            && extended(self) == extended(other)
    }

    /// Whether there is something to read. Erased content and placeholders have nothing.
    #[must_use]
    pub fn has_body(&self) -> bool {
        let has_calendar = (self.extended.as_ref()).is_some_and(|it| it.calendar.is_some());
        self.text.is_some() || self.html.is_some() || has_calendar || !self.attachments.is_empty()
    }

    /// Makes an unusual email extended, so that providers check and adapt it. Call it after changing the content.
    ///
    /// The conditions must not change: they decide the stored bytes, which queries compare, and the bytes of a replay.
    pub fn extend_if_needed(&mut self) {
        if self.subject.is_none()
            || (self.text.is_none() && self.html.is_none())
            || self.attachments.iter().any(Attachment::needs_extended)
            || email_headers::need_extended(&self.headers)
        {
            self.extended.get_or_insert_default();
        }
    }

    /// Roughly the bytes that it takes in memory, with its files.
    #[must_use]
    pub fn size(&self) -> usize {
        let calendar = self.extended.as_ref().and_then(|it| it.calendar.as_deref());
        let texts = self.fields().filter_map(|(_, text)| text).chain(calendar);
        let pairs = self.metadata.iter().chain(&self.headers);
        let sizes = texts
            .map(str::len)
            .chain(pairs.map(|(name, value)| name.len() + value.len()))
            .chain(self.attachments.iter().map(|one| one.size));
        sizes.sum()
    }

    /// The size of the text and the HTML, if that is more than a row should hold. Otherwise zero.
    #[must_use]
    pub fn large_body_bytes(&self) -> usize {
        let bodies = [&self.text, &self.html].into_iter().flatten();
        let bytes = bodies.map(String::len).sum();
        if bytes > max_body_bytes(0) { bytes } else { 0 }
    }

    /// Moves all but the start of large bodies into attachments. So rows stay small, copies share the bytes, and they are
    /// loaded only for a request, within the memory budget.
    pub fn split_bodies(&mut self) {
        if self.large_body_bytes() == 0 {
            return;
        }
        for (body, field, subtype) in [
            (Body::Text, &mut self.text, "plain"),
            (Body::Html, &mut self.html, "html"),
        ] {
            let Some(text) = field.as_mut().filter(|text| text.len() > BODY_START_BYTES) else {
                continue;
            };
            let rest = text.split_off(text.floor_char_boundary(BODY_START_BYTES));
            text.shrink_to_fit();
            let name = "(rest of the body)".to_owned();
            let mut rest = Attachment::unchecked(name, format!("text/{subtype}"), rest.into());
            rest.rest_of = Some(body);
            self.attachments.push(rest);
        }
    }

    /// Undoes [`Content::split_bodies`], for a request. `None` if the rest of a body is not loaded.
    #[must_use]
    pub fn with_whole_bodies(&self) -> Option<Cow<'_, Self>> {
        let mut whole = Cow::Borrowed(self);
        for rest in &self.attachments {
            let field = match rest.rest_of {
                Some(Body::Text) => &mut whole.to_mut().text,
                Some(Body::Html) => &mut whole.to_mut().html,
                None => continue,
            };
            let rest = str::from_utf8(rest.bytes.as_deref()?).ok()?;
            field.as_mut()?.push_str(rest);
            whole.to_mut().attachments.pop();
        }
        Some(whole)
    }

    /// The attachments that the recipient gets as files.
    #[must_use]
    pub fn files(&self) -> &[Attachment] {
        let count = (self.attachments).partition_point(|one| one.rest_of.is_none());
        &self.attachments[..count]
    }

    /// The files for an API without MIME, each with a name.
    #[must_use]
    pub fn named_files(&self) -> Vec<Attachment> {
        let mut files = self.files().to_vec();
        for file in &mut files {
            // Nodemailer's type for an invitation, which would contradict the extension.
            if file.content_type == "application/ics" {
                file.content_type = "text/calendar".into();
            }
            if file.filename.is_empty() {
                file.filename = file.default_name();
            }
        }
        files
    }

    /// The canonical mailboxes in an email's headers, other than its recipient's.
    pub fn mailboxes(&self) -> impl Iterator<Item = &str> {
        let extended = self.extended.iter().flat_map(|it| {
            let shown = it.shown.iter().flat_map(|it| it.to.iter().chain(&it.cc));
            shown.chain(&it.more_reply_to).chain(&it.sender)
        });
        let all = self.from.iter().chain(&self.reply_to).chain(extended);
        all.map(String::as_str)
    }

    /// See [`Content::mailboxes`].
    pub fn mailboxes_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let extended = self.extended.as_deref_mut().into_iter().flat_map(|it| {
            let shown = it.shown.iter_mut();
            let shown = shown.flat_map(|it| it.to.iter_mut().chain(&mut it.cc));
            shown.chain(&mut it.more_reply_to).chain(&mut it.sender)
        });
        self.from
            .iter_mut()
            .chain(&mut self.reply_to)
            .chain(extended)
    }

    /// See [`ExtendedEmail::simplified`].
    #[must_use]
    pub fn simplifications(&self) -> &[Simplification] {
        self.extended.as_ref().map_or(&[], |it| &it.simplified)
    }
}

/// One message to one recipient on one channel.
#[derive(Clone, PartialEq, Eq)]
pub struct Notification {
    /// The ledger's id, derived from channel and key.
    pub id: Uuid,
    pub channel: Arc<str>,
    /// The producer's stable name for it: 1 to 1,024 bytes of any Unicode but NUL.
    pub key: String,
    /// Recipient in canonical form: E.164 for SMS; for email the domain in lower case and A-labels.
    pub to: String,
    /// What the recipient will read.
    pub content: Content,
    /// Not before this.
    pub send_at: Option<DateTime<Utc>>,
    /// Not after this. [`Notification::set_default_expiry`] sets the channel's default.
    pub expires_at: Option<DateTime<Utc>>,
    /// When the underlying event occurred, if known. No request for it can be earlier. Not stored.
    pub occurred_at: Option<DateTime<Utc>>,
    /// Producer's name for a sequence of notifications; what it means is the channel's `ordering`.
    pub stream: Option<String>,
    /// Position in the stream.
    pub seq: Option<i64>,
}

impl Notification {
    /// Sets a missing `expires_at` to `after` past `occurred_at`, or past `now` if that is unknown or in the future.
    /// Counts from `send_at` if that is later.
    ///
    /// Call it once, before the first request is rendered. The result is stored, so later requests are identical.
    pub fn set_default_expiry(&mut self, after: Duration, now: DateTime<Utc>) {
        let happened = self.occurred_at.map_or(now, |time| time.min(now));
        let from = self.send_at.map_or(happened, |time| time.max(happened));
        let age = TimeDelta::from_std(after).unwrap_or(TimeDelta::MAX);
        self.expires_at = self.expires_at.or(from.checked_add_signed(age));
    }

    /// What identifies it, for results that must not keep its content in memory.
    #[must_use]
    pub fn without_content(&self) -> Self {
        Self {
            channel: self.channel.clone(),
            key: self.key.clone(),
            to: self.to.clone(),
            content: Content::default(),
            stream: None,
            ..*self
        }
    }

    /// The send key of a generation (1 or more) of this notification.
    #[must_use]
    pub fn send_key(&self, generation: u32) -> Uuid {
        // Derived from the id, because erasing another recipient may have changed the key.
        identity::of_generation(self.id, generation)
    }
}

/// Omits the content and the recipient.
impl fmt::Debug for Notification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Notification")
            .field("id", &self.id)
            .field("channel", &self.channel)
            .finish_non_exhaustive()
    }
}
