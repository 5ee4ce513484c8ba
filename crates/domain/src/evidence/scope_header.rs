//! Email headers with which a vendor may file a message where lookups do not search, or replace its reference.
//!
//! Such a message is sent, but its absence from the log proves nothing, and it is no [control](super::controls).
//! Vendors do not document whether the header or the request's own field wins, so the header is assumed to.

use std::fmt;

use crate::message::notification::Content;
use crate::send::outcome::codes;

codes! {
    /// A header that may hide a message from lookups.
    ScopeHeader {
        PostmarkStream = "X-PM-Message-Stream",
        PostmarkReference = "X-PM-Metadata-ref",
        MailgunVariables = "X-Mailgun-Variables",
        BrevoTag = "X-Mailin-Tag",
        SendGridOptions = "X-SMTPAPI",
        /// The application's own, which replaces the one with the send key.
        MessageId = "Message-ID",
    }
}

/// Stands for an erased Message-ID. Events would show a reserved name as metadata.
const ERASED_MESSAGE_ID: &str = "X-Erased-Message-ID";

impl ScopeHeader {
    /// Those of an email, each with the part of its value that matters. That part is no content, so it outlasts
    /// `keep_content`. [`Self::MessageId`] comes last.
    pub fn find_all(content: &Content) -> impl Iterator<Item = (Self, &str)> {
        let repeated = content.extended.iter().flat_map(|it| &it.repeated_headers);
        let all = (content.headers.iter()).chain(repeated.map(|(name, value)| (name, value)));
        let named = all.filter_map(|(name, value)| {
            let name = name.replace('_', "-");
            let mut all = Self::ALL.iter();
            let header = *all.find(|one| one.as_str().eq_ignore_ascii_case(&name))?;
            let part = match header {
                Self::PostmarkStream => value.as_str(),
                Self::PostmarkReference | Self::MailgunVariables | Self::BrevoTag => "erased",
                Self::SendGridOptions => ["unique_args", "send_at"]
                    .into_iter()
                    .find(|option| value.contains(option))?,
                Self::MessageId => return None,
            };
            Some((header, part))
        });
        let has_id = (content.extended.as_ref()).is_some_and(|it| it.message_id.is_some())
            || content.headers.contains_key(ERASED_MESSAGE_ID);
        named.chain(has_id.then_some((Self::MessageId, "erased")))
    }

    /// The name under which it outlasts `keep_content`.
    #[must_use]
    pub fn erased_name(self) -> &'static str {
        match self == Self::MessageId {
            true => ERASED_MESSAGE_ID,
            false => self.as_str(),
        }
    }

    /// How to make later messages searchable.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::PostmarkStream => "use a provider with that message_stream",
            Self::PostmarkReference | Self::MailgunVariables | Self::BrevoTag => "remove it",
            Self::SendGridOptions => "remove its unique_args and send_at",
            Self::MessageId => "remove it, or reconcile the relay's log file",
        }
    }
}
