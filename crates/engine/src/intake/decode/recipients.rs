//! Reads `to`, `cc` and `bcc`, or the recipients of an SMTP envelope.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::wire::Wire;
use super::{Rejection, reject_field};
use nuncio_config::Channel;
use nuncio_domain::message::copies::{Addressee, Recipients};
use nuncio_domain::message::email_headers;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::recipient;
use nuncio_domain::recipient::mailbox;

/// Distinct addresses in `to`, `cc` and `bcc` together, as at Amazon SES and Postmark.
pub const MAX_RECIPIENTS: usize = 50;

/// Entries of one list. The headers of an email from SMTP may show more than it has recipients.
pub(super) const MAX_ENTRIES: usize = 1000;

/// A longer display name is omitted, because it may not fit into a header line.
const MAX_NAME_BYTES: usize = 256;

/// The value of `to`, `cc`, `bcc` or `reply_to`.
#[derive(Default)]
pub(crate) enum Mailboxes {
    #[default]
    Absent,
    One(String),
    /// At most one entry more than [`MAX_ENTRIES`]. `None` is not a string.
    List(Vec<Option<String>>),
}

impl Mailboxes {
    /// Whether [`Mailboxes::into_texts`] would omit an entry.
    pub(super) fn is_malformed(&self) -> bool {
        matches!(self, Self::List(entries) if entries.len() > MAX_ENTRIES || entries.contains(&None))
    }

    pub(crate) fn into_texts(self) -> Vec<String> {
        match self {
            Self::Absent => Vec::new(),
            Self::One(text) => vec![text],
            Self::List(entries) => entries.into_iter().flatten().collect(),
        }
    }
}

impl<'de> Deserialize<'de> for Mailboxes {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(MailboxesVisitor)
    }
}

struct MailboxesVisitor;

impl<'de> Visitor<'de> for MailboxesVisitor {
    type Value = Mailboxes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Mailboxes, E> {
        Ok(Mailboxes::One(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Mailboxes, A::Error> {
        let mut entries = Vec::new();
        while let Some(item) = items.next_element::<&RawValue>()? {
            if entries.len() <= MAX_ENTRIES {
                entries.push(serde_json::from_str(item.get()).ok());
            }
        }
        Ok(Mailboxes::List(entries))
    }
}

/// The recipients of a message. Those of an SMTP `envelope` replace the fields, which are then only shown.
pub(super) fn read(
    channel: &Channel,
    wire: &Wire,
    envelope: &[String],
) -> Result<Recipients, Rejection> {
    let without_mime = channel.providers.iter().find(|it| !it.facts.sends_mime);
    let mut recipients = Recipients {
        is_envelope: !envelope.is_empty(),
        private_copies: without_mime.map(|it| it.private_copies).unwrap_or_default(),
        ..Recipients::default()
    };
    let fields = [
        ("to", Some(&wire.to)),
        ("cc", wire.cc.as_ref()),
        ("bcc", wire.bcc.as_ref()),
    ];
    let mut seen = HashSet::new();
    for (field, value) in fields {
        let start = recipients.all.len();
        for one in read_field(channel, field, value, recipients.is_envelope)? {
            let is_new = seen.insert(one.address.to_ascii_lowercase());
            let canonical = mailbox::join(one.name.as_deref(), &one.address);
            match field {
                _ if !is_new && !recipients.is_envelope => {}
                "to" => recipients.shown.to.push(canonical),
                "cc" => recipients.shown.cc.push(canonical),
                _ => {}
            }
            recipients.all.extend(is_new.then_some(one));
        }
        // Keys go by position, and a repeat after a restore may list the same recipients in another order.
        recipients.all[start..].sort_by_key(|one| one.address.to_ascii_lowercase());
    }
    match recipients.is_envelope {
        true => recipients.all = read_envelope(channel, envelope, &recipients.all)?,
        false => check_count(recipients.all.len())?,
    }
    check_stream(channel, &recipients, wire.stream.is_some())?;
    Ok(recipients)
}

/// Copies share one position in their stream, whereas `strict` gives each notification its own turn.
pub(super) fn check_stream(
    channel: &Channel,
    recipients: &Recipients,
    has_stream: bool,
) -> Result<(), Rejection> {
    if has_stream && recipients.needs_copies() && channel.ordering != Some(Ordering::Latest) {
        let detail = "several recipients can share a stream only with ordering = \"latest\": set that, or publish one \
                      message for each";
        return reject_field("bad_stream", "stream", detail);
    }
    Ok(())
}

fn read_field(
    channel: &Channel,
    field: &'static str,
    value: Option<&Mailboxes>,
    is_header: bool,
) -> Result<Vec<Addressee>, Rejection> {
    let entries: Vec<(String, Option<&str>)> = match value {
        None | Some(Mailboxes::Absent) => Vec::new(),
        Some(Mailboxes::One(text)) if text.is_empty() && field != "to" => Vec::new(),
        Some(Mailboxes::One(text)) => vec![(field.to_owned(), Some(text.as_str()))],
        Some(Mailboxes::List(entries)) => (entries.iter().enumerate())
            .map(|(index, text)| (format!("{field}[{index}]"), text.as_deref()))
            .collect(),
    };
    if channel.kind == Kind::Sms && !entries.is_empty() && field != "to" {
        let detail = "an SMS has no cc or bcc: list all its recipients in to";
        return reject_field("wrong_shape", field, detail);
    }
    if entries.len() > MAX_ENTRIES {
        let detail = format!("\"{field}\" has more than {MAX_ENTRIES} entries");
        return reject_field("bad_recipient", field, detail);
    }
    let read = entries.into_iter().map(|(path, text)| {
        let Some(text) = text else {
            return reject_field("wrong_shape", &path, format!("{path} must be a string"));
        };
        if text.contains('\0') {
            let detail = format!("\"{path}\" contains U+0000 or a lone surrogate: remove it");
            return reject_field("nul_character", &path, detail);
        }
        let (name, bare) = mailbox::split(text.trim().trim_end_matches([',', ';']));
        let (region, smtputf8) = (channel.default_region, channel.smtputf8());
        // A header was parsed by the rules of email, so its name cannot be a second recipient.
        let address = match is_header {
            true => mailbox::address(bare, smtputf8),
            false => recipient::read_new(channel.kind, text, region, smtputf8),
        };
        match address {
            Ok(address) => Ok(Addressee {
                name: name.filter(|name| channel.kind == Kind::Email && is_usable(name, &address)),
                address,
                field,
                personal: None,
            }),
            Err(error) => reject_field("bad_recipient", &path, format!("\"{path}\" {error}")),
        }
    });
    // A header is only shown, so an address that cannot be sent is omitted.
    read.filter(|one| one.is_ok() || !is_header).collect()
}

/// Names are best effort: earlier releases accepted and stripped any.
fn is_usable(name: &str, address: &str) -> bool {
    !name.trim().is_empty()
        && name.len() <= MAX_NAME_BYTES
        && !mailbox::breaks_header(name)
        && !name.trim_matches('\'').eq_ignore_ascii_case(address)
}

/// The distinct recipients of an envelope, with the names that the headers give them.
fn read_envelope(
    channel: &Channel,
    envelope: &[String],
    in_headers: &[Addressee],
) -> Result<Vec<Addressee>, Rejection> {
    let (mut all, mut seen) = (Vec::new(), HashSet::new());
    for (number, text) in (1..).zip(envelope) {
        let address = mailbox::address(text, channel.smtputf8()).map_err(|error| {
            Rejection::new("bad_recipient", format!("recipient {number} {error}"))
        })?;
        let mut named = in_headers.iter();
        let named = named.find(|one| one.address.eq_ignore_ascii_case(&address));
        if seen.insert(address.to_ascii_lowercase()) {
            all.push(Addressee {
                address,
                name: named.and_then(|one| one.name.clone()),
                field: named.map_or("bcc", |one| one.field),
                personal: None,
            });
        }
    }
    Ok(all)
}

pub(super) fn check_count(count: usize) -> Result<(), Rejection> {
    match count {
        0 => reject_field("bad_recipient", "to", "to, cc and bcc are all empty"),
        1..=MAX_RECIPIENTS => Ok(()),
        _ => {
            let detail = format!("to, cc and bcc have {count} addresses; at most {MAX_RECIPIENTS}");
            reject_field("bad_recipient", "to", detail)
        }
    }
}

/// All copies would have the producer's link, so one recipient could unsubscribe another. An email from SMTP was
/// composed for all its recipients, and keeps its header.
pub(super) fn check_unsubscribe(
    recipients: &Recipients,
    headers: &BTreeMap<String, String>,
) -> Result<(), Rejection> {
    let has_link = email_headers::find(headers, email_headers::UNSUBSCRIBE).is_some();
    if has_link && recipients.all.len() > 1 && !recipients.is_envelope {
        return reject_shared_link();
    }
    Ok(())
}

pub(super) fn reject_shared_link<T>() -> Result<T, Rejection> {
    let detail = "several recipients cannot share an unsubscribe link: publish one message for each, or set the \
                  channel's `one_click_unsubscribe`";
    reject_field("bad_content", "unsubscribe", detail)
}
