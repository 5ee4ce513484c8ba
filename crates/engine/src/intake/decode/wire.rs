//! The fields of a message, as producers write them.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::json::parse;
use super::recipients::Mailboxes;
use super::string_map::{Scalar, StringMap};
use super::{Rejection, VERSION, reject};
use nuncio_domain::message::email::ExtendedEmail;
use nuncio_domain::message::notification::Content;
use nuncio_domain::message::surrogates::lone_surrogates_as_nul;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wire {
    pub(super) version: Option<u64>,
    pub(super) key: Option<String>,
    pub(super) channel: Option<String>,
    #[serde(default)]
    pub(super) to: Mailboxes,
    pub(super) cc: Option<Mailboxes>,
    pub(super) bcc: Option<Mailboxes>,
    text: Option<String>,
    subject: Option<String>,
    html: Option<String>,
    from: Option<String>,
    pub(super) reply_to: Option<Mailboxes>,
    calendar: Option<String>,
    pub(super) unsubscribe: Option<String>,
    headers: Option<StringMap<String>>,
    pub(super) attachments: Option<Vec<Box<RawValue>>>,
    pub(super) send_at: Option<String>,
    pub(super) expires_at: Option<String>,
    pub(super) time_zone: Option<String>,
    pub(super) hours: Option<String>,
    pub(super) occurred_at: Option<String>,
    pub(super) stream: Option<String>,
    pub(super) seq: Option<i64>,
    pub(super) reschedule: Option<bool>,
    pub(super) traceparent: Option<String>,
    metadata: Option<StringMap<Scalar>>,
}

impl Wire {
    /// Many serializers write unset fields as an empty string or zero. An empty key is kept, and later rejected:
    /// falling back to the message id could give each publish a different key.
    fn without_unset(mut self) -> Self {
        if self.stream.as_deref() == Some("") && self.seq == Some(0) {
            self.seq = None;
        }
        for text in [
            &mut self.channel,
            &mut self.unsubscribe,
            &mut self.send_at,
            &mut self.expires_at,
            &mut self.time_zone,
            &mut self.occurred_at,
            &mut self.stream,
        ] {
            if text.as_deref() == Some("") {
                *text = None;
            }
        }
        self
    }

    /// Moves the content out, not yet validated. Empty fields count as absent, and U+0000 is omitted from the subject
    /// and the bodies.
    pub(super) fn take_content(&mut self) -> Content {
        let texts = [&mut self.subject, &mut self.text, &mut self.html];
        for text in texts.into_iter().flatten().filter(|it| it.contains('\0')) {
            text.retain(|c| c != '\0');
        }
        let take = |field: &mut Option<String>| field.take().filter(|text| !text.is_empty());
        let reply_to = self.reply_to.take().unwrap_or_default().into_texts();
        let mut reply_to = reply_to.into_iter().filter(|mailbox| !mailbox.is_empty());
        let first_reply_to = reply_to.next();
        let extended = ExtendedEmail {
            more_reply_to: reply_to.collect(),
            calendar: take(&mut self.calendar),
            ..ExtendedEmail::default()
        };
        Content {
            attachments: Vec::new(),
            text: take(&mut self.text),
            subject: take(&mut self.subject),
            html: take(&mut self.html),
            from: take(&mut self.from),
            reply_to: first_reply_to,
            extended: (extended != ExtendedEmail::default()).then(|| Box::new(extended)),
            hours: None,
            metadata: self
                .metadata
                .take()
                .map(StringMap::into_strings)
                .unwrap_or_default(),
            headers: self
                .headers
                .take()
                .map(StringMap::into_strings)
                .unwrap_or_default(),
            time_zone: None,
            event_time: None,
            rendered_by: None,
        }
    }
}

/// Parses a message without validating its values.
pub(super) fn read(body: &[u8]) -> Result<Wire, Rejection> {
    #[derive(Deserialize)]
    struct Version {
        version: Option<u64>,
    }
    let body = &*lone_surrogates_as_nul(body);
    let wire = parse(body).map(Wire::without_unset);
    wire.or_else(|rejection| match parse(body) {
        // A newer version may have fields that are unknown here, which is not the producer's mistake.
        Ok(Version { version: Some(v) }) if v > VERSION => newer(v),
        _ => Err(rejection),
    })
}

pub(super) fn newer<T>(version: u64) -> Result<T, Rejection> {
    reject(
        "unknown_version",
        format!("version {version}; this program supports up to {VERSION}"),
    )
}
