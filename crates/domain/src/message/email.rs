//! The rarer parts of an email.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::simplify::Simplification;
use crate::recipient::mailbox;

pub const CALENDAR_START: &str = "BEGIN:VCALENDAR";

/// The name of an invitation that is sent as a file.
pub const INVITATION_NAME: &str = "invite.ics";

/// Only content that has this is adapted for an API without MIME, or may need MIME at SES and Mailgun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ExtendedEmail {
    /// The recipient's display name. Best effort, and never compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipient_name: Option<String>,
    /// The To and Cc headers, unless they name only the recipient. Not compared here, because `forget` edits them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shown: Option<ShownRecipients>,
    /// The reply addresses after the first, as canonical mailboxes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub more_reply_to: Vec<String>,
    /// The Sender header, as a canonical mailbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sender: Option<String>,
    /// The application's Message-ID, with its angle brackets. Best effort, and never compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message_id: Option<String>,
    /// The application's `MAIL FROM`, if a provider uses it. Never compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub return_path: Option<String>,
    /// An iCalendar object, sent as an alternative to the text and the HTML.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calendar: Option<String>,
    /// Further values of headers, as pairs of name and value. Only MIME can carry them. Never compared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub repeated_headers: Vec<(String, String)>,
    /// Requests replace the [marker](super::unsubscribe) in the bodies. Never compared.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_unsubscribe_marker: bool,
    /// Requests first [repair](super::unsubscribe::repair_markers) the markers. The stored bodies stay as 0.7.0 wrote them,
    /// so that their hashes match. Never compared.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub repairs_markers: bool,
    /// The changes that every request makes, because no provider of the channel could carry the email when it arrived.
    /// The other fields stay as they were given. Never compared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub simplified: Vec<Simplification>,
    /// Holds the content's `headers` in the ledger. Empty in memory.
    #[serde(rename = "headers", skip_serializing_if = "BTreeMap::is_empty")]
    pub stored_headers: BTreeMap<String, String>,
}

impl ExtendedEmail {
    /// The parts that distinguish two notifications, if it has any.
    pub(crate) fn compared(&self) -> Option<Self> {
        let compared = Self {
            more_reply_to: self.more_reply_to.clone(),
            sender: self.sender.clone(),
            calendar: self.calendar.clone(),
            ..Self::default()
        };
        (compared != Self::default()).then_some(compared)
    }

    /// The names, addresses and texts that a provider may echo in an error.
    pub(crate) fn texts(&self) -> Vec<String> {
        let shown = self.shown.iter().flat_map(|it| it.to.iter().chain(&it.cc));
        let mailboxes = shown
            .chain(&self.more_reply_to)
            .chain(&self.sender)
            .chain(&self.return_path);
        let parts = mailboxes.flat_map(|one| {
            let (name, address) = mailbox::split(one);
            [name, Some(address.to_owned())]
        });
        let others = [self.calendar.clone(), self.recipient_name.clone()];
        let repeated = self.repeated_headers.iter().map(|(_, value)| value.clone());
        others
            .into_iter()
            .chain(parts)
            .flatten()
            .chain(repeated)
            .collect()
    }

    /// A label and a value for each name, mailbox and text, to show them to an operator.
    #[must_use]
    pub fn labelled(&self) -> Vec<(&'static str, &str)> {
        let shown = self.shown.as_ref();
        let lists = [
            ("to_name", self.recipient_name.as_slice()),
            ("shown to", shown.map_or(&[][..], |shown| &shown.to[..])),
            ("shown cc", shown.map_or(&[][..], |shown| &shown.cc[..])),
            ("reply_to", &self.more_reply_to[..]),
            ("sender", self.sender.as_slice()),
            ("return_path", self.return_path.as_slice()),
            ("message_id", self.message_id.as_slice()),
            ("calendar", self.calendar.as_slice()),
        ];
        let each = lists.into_iter();
        each.flat_map(|(label, list)| list.iter().map(move |value| (label, value.as_str())))
            .chain(
                self.repeated_headers
                    .iter()
                    .map(|(_, value)| ("repeated header", value.as_str())),
            )
            .collect()
    }

    /// The content type of the calendar part, if there is one.
    #[must_use]
    pub fn calendar_type(&self) -> Option<String> {
        Some(match calendar_method(self.calendar.as_ref()?.as_bytes()) {
            Some(method) => format!("text/calendar; charset=utf-8; method={method}"),
            None => "text/calendar; charset=utf-8".to_owned(),
        })
    }
}

/// Whether a text begins like an iCalendar object.
#[must_use]
pub fn is_calendar(text: &str) -> bool {
    let start = text.trim_start_matches('\u{feff}').trim_start();
    (start.get(..CALENDAR_START.len()))
        .is_some_and(|start| start.eq_ignore_ascii_case(CALENDAR_START))
}

/// The METHOD of an iCalendar object. Mail programs offer to accept an invitation only if its content type repeats it
/// (RFC 6047, 2.4).
pub(crate) fn calendar_method(calendar: &[u8]) -> Option<String> {
    let method = calendar.split(|byte| *byte == b'\n').find_map(|line| {
        let (name, value) = line.split_at_checked("METHOD:".len())?;
        name.eq_ignore_ascii_case(b"METHOD:")
            .then_some(value.trim_ascii())
    })?;
    let is_token_byte = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'-';
    let is_token = (1..=32).contains(&method.len()) && method.iter().all(is_token_byte);
    is_token.then(|| String::from_utf8_lossy(method).to_ascii_uppercase())
}

/// The recipients that every copy of a message shows, as canonical mailboxes. Blind copies are not among them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShownRecipients {
    pub to: Vec<String>,
    pub cc: Vec<String>,
}
