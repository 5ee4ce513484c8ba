//! Which emails a provider can carry, and extended content for the APIs that do not take MIME.

use std::borrow::Cow;

use super::attachments::encoded_size;
use super::{Message, NamedAddress, Provider, RenderError, mime};
use nuncio_domain::message::attachment::Attachment;
use nuncio_domain::message::control_headers;
use nuncio_domain::message::copies::PrivateCopies;
use nuncio_domain::message::email::{ExtendedEmail, INVITATION_NAME, ShownRecipients};
use nuncio_domain::message::email_headers::MAX_LINE;
use nuncio_domain::message::notification::Content;
use nuncio_domain::message::simplify::Simplification::{
    self, CalendarAsFile, InlineImagesAsFiles, NoSenderHeader,
};
use nuncio_domain::recipient::mailbox;

/// No provider gets a longer name of a recipient, in characters.
const MAX_NAME_CHARS: usize = 70;

/// SES takes no more outside MIME. As whole lines, they also fit into Mailgun's 16 kB of options.
const MAX_SIMPLE_HEADERS: usize = 15;

const PRIVATE_COPIES: &str = "it can only send private copies, which do not show the other recipients: set \
    `private_copies = true` on the channel, or add a provider of kind smtp, ses or mailgun";

const IGNORES_CONSENT: &str = "it would ignore this header's option for unsubscribing: add the vendor's SMTP relay as a \
    provider of kind smtp, or import its opt-outs into the channel's `category` and remove the option";

/// What an API without MIME may be able to express. [`Provider::check_content`] refuses content that needs a missing one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EmailFeature {
    SeveralReplyTo,
    /// The application's Message-ID, which is otherwise omitted. Not for a service that uses it as its own id, which
    /// must differ between copies and between sends.
    MessageId,
    /// A calendar as a file whose type keeps its method.
    Calendar,
    EmptyFiles,
}

impl Provider {
    /// Checks that this provider can carry all of the content, after its stored simplifications. The files need not be
    /// loaded.
    ///
    /// # Errors
    /// The first field that it cannot carry, and why.
    pub fn check_content(&self, content: &Content) -> Result<(), RenderError> {
        self.check_simplified(content, content.simplifications())
            .map(drop)
    }

    /// The fewest changes with which this provider can carry the content.
    ///
    /// # Errors
    /// The first field that it cannot carry even with all of them, and why.
    pub fn needed_simplifications(
        &self,
        content: &Content,
    ) -> Result<Vec<Simplification>, RenderError> {
        let mut needed = self.check_simplified(content, &[]);
        if self.adapter.attachment_limits().is_some() {
            for given in [
                &[InlineImagesAsFiles][..],
                &[CalendarAsFile],
                &[CalendarAsFile, InlineImagesAsFiles],
            ] {
                needed = needed.or_else(|_| self.check_simplified(content, given));
            }
        }
        let mut needed = needed?;
        let has_sender = content.extended.iter().any(|it| it.sender.is_some());
        needed.extend((has_sender && self.adapter.omits_headers()).then_some(NoSenderHeader));
        Ok(needed)
    }

    /// Returns the given changes, and those to details that it needs besides.
    fn check_simplified(
        &self,
        content: &Content,
        given: &[Simplification],
    ) -> Result<Vec<Simplification>, RenderError> {
        if let Some(name) = control_headers::about_consent(content)
            .find(|name| !self.adapter.honours_consent_in(name))
        {
            let field = format!("headers.{name}");
            return Err(RenderError::unsupported(&field, IGNORES_CONSENT));
        }
        if content.extended.is_none() && content.attachments.is_empty() {
            return Ok(Vec::new());
        }
        // Taken first, because it must not depend on whether the files are loaded.
        let size = encoded_size(content);
        // No mailbox can make the check fail.
        let email = self.fit(Cow::Borrowed(content), given, "", None);
        if let Some(extended) = email.content.extended.as_deref()
            && !self.facts.sends_mime
        {
            self.check_features(&email.content, extended)?;
        }
        self.check_attachments(&email.content)?;
        let limits = self.adapter.attachment_limits();
        let default_limit = limits.and_then(|limits| limits.max_email_bytes);
        match self.max_email_size.or(default_limit) {
            Some(limit) if size > limit => Err(RenderError::Message(format!(
                "the email has about {size} bytes after encoding; `max_email_size` is {limit}"
            ))),
            Some(_) | None => Ok(email.changes),
        }
    }

    /// Whether it may send an email that has further recipients.
    #[must_use]
    pub fn carries_copies(&self) -> bool {
        self.private_copies != PrivateCopies::Off || self.facts.sends_mime
    }

    fn check_features(
        &self,
        content: &Content,
        extended: &ExtendedEmail,
    ) -> Result<(), RenderError> {
        let lacks = |feature| !self.adapter.supports(feature);
        let refuse = |field: &str, reason| Err(RenderError::unsupported(field, reason));
        if let Some(shown) = &extended.shown
            && shown.addresses().next().is_some()
            && !self.carries_copies()
        {
            return refuse(field_of(shown), PRIVATE_COPIES);
        }
        if !extended.more_reply_to.is_empty() && lacks(EmailFeature::SeveralReplyTo) {
            return refuse("reply_to", "it cannot carry several reply addresses");
        }
        if extended.calendar.is_some() && lacks(EmailFeature::Calendar) {
            return refuse("calendar", "it cannot carry an invitation with its method");
        }
        let is_ascii = content.headers.values().all(|value| value.is_ascii());
        // The optional ones have been omitted.
        if !is_ascii && self.facts.details.needs_ascii_headers {
            return refuse(
                "headers",
                "it needs List-Unsubscribe in ASCII: percent-encode the link",
            );
        }
        match content.files().iter().position(|file| file.size == 0) {
            Some(index) if lacks(EmailFeature::EmptyFiles) => refuse(
                &format!("attachments[{index}]"),
                "it cannot carry an empty file",
            ),
            Some(_) | None => Ok(()),
        }
    }

    /// The content as this provider's adapter takes it. Without MIME, extended content moves into the fields that
    /// every API has.
    pub(super) fn adapt<'c>(&self, content: &'c Content) -> Result<Cow<'c, Content>, RenderError> {
        let extended = content.extended.as_deref();
        let Some(extended) = extended.filter(|_| !self.facts.sends_mime) else {
            return Ok(Cow::Borrowed(content));
        };
        let mut flat = Content {
            attachments: content.named_files(),
            ..content.clone()
        };
        if let Some(calendar) = &extended.calendar {
            // Nodemailer also attaches the invitation as a file.
            let same = (flat.attachments.iter()).position(|file| file.is_copy_of(calendar));
            let name = same.map_or(INVITATION_NAME.into(), |at| {
                flat.attachments.remove(at).filename
            });
            let file = Attachment::new(
                name,
                extended.calendar_type(),
                None,
                calendar.clone().into(),
            );
            let invalid = |_| RenderError::unsupported("calendar", "it is not a valid file");
            flat.attachments.push(file.map_err(invalid)?);
        }
        // The APIs require a subject and a body. A space looks like neither.
        flat.subject.get_or_insert_with(|| " ".into());
        if flat.html.is_none() {
            flat.text.get_or_insert_with(|| " ".into());
        }
        for value in flat.headers.values_mut().filter(|value| !value.is_ascii()) {
            *value = mime::encode_value(value);
        }
        if let Some(sender) = &extended.sender {
            let sender = mime::unfold(&mime::encode_mailbox(sender));
            flat.headers.insert("Sender".into(), sender);
        }
        if let Some(id) = &extended.message_id
            && self.adapter.supports(EmailFeature::MessageId)
        {
            flat.headers.insert("Message-ID".into(), id.clone());
        }
        Ok(Cow::Owned(flat))
    }
}

/// The field that gave a message its further recipients.
fn field_of(shown: &ShownRecipients) -> &'static str {
    match (shown.to.len(), shown.cc.len()) {
        (_, 1..) => "cc",
        (2.., 0) => "to",
        (0 | 1, 0) => "bcc",
    }
}

impl<'a> Message<'a> {
    /// Whether the ordinary fields of SES and Mailgun cannot express the email. Never true unless it is
    /// extended, because MIME may need another permission.
    pub(super) fn needs_mime(&self) -> bool {
        let (content, headers) = (self.content, self.headers());
        let is_line = |(name, value): (&&str, &&str)| {
            value.is_ascii() && name.len() + value.len() <= MAX_LINE
        };
        content.extended.as_ref().is_some_and(|extended| {
            extended.shown.is_some()
                || extended.sender.is_some()
                || !extended.repeated_headers.is_empty()
                || extended.calendar.is_some()
                || content.subject.is_none()
                || (content.text.is_none() && content.html.is_none())
                || headers.len() > MAX_SIMPLE_HEADERS
                || !headers.iter().all(is_line)
                || content.attachments.iter().any(Attachment::needs_mime)
        })
    }

    /// The recipient's display name, if it has one.
    #[must_use]
    pub fn recipient_name(&self) -> Option<&'a str> {
        let name = self.content.extended.as_ref()?.recipient_name.as_deref();
        name.filter(|name| name.chars().count() <= MAX_NAME_CHARS)
    }

    /// The recipient as a canonical mailbox.
    #[must_use]
    pub fn recipient(&self) -> String {
        mailbox::join(self.recipient_name(), self.to)
    }

    /// The recipient as `{email, name}`.
    #[must_use]
    pub fn named_recipient(&self) -> NamedAddress<'a> {
        NamedAddress {
            email: self.to,
            name: self.recipient_name().map(str::to_owned),
        }
    }

    /// All reply addresses, as canonical mailboxes.
    #[must_use]
    pub fn reply_to(&self) -> Vec<String> {
        let extended = self.content.extended.iter();
        let more = extended.flat_map(|extended| &extended.more_reply_to);
        self.content.reply_to.iter().chain(more).cloned().collect()
    }

    /// [`Message::reply_to`], separated by commas.
    #[must_use]
    pub fn joined_reply_to(&self) -> Option<String> {
        Some(self.reply_to().join(", ")).filter(|joined| !joined.is_empty())
    }
}
