//! Fits the details of an email to a provider: display names, optional headers, and the names and types of files.
//!
//! A detail never stops an email, or moves it to another provider. Each request is fitted anew, as a pure function of
//! the stored content and the vendor's [`DetailLimits`]. So **changing a limit changes the bytes of the requests that it
//! affects**, and those that are in doubt can then no longer be replayed.

use std::borrow::Cow;

use super::ProviderSettings;
use nuncio_domain::message::attachment::Attachment;
use nuncio_domain::message::control_headers;
use nuncio_domain::message::email_headers::is_for_unsubscribing;
use nuncio_domain::message::notification::Content;
use nuncio_domain::message::simplify::{Simplification, match_file_types, simplify};
use nuncio_domain::recipient::mailbox;

/// What a vendor requires of an email's details.
pub struct DetailLimits {
    /// Whether it takes a canonical mailbox with its display name.
    pub takes_name: fn(&str) -> bool,
    pub takes_sender_header: bool,
    /// It garbles or refuses other header values, even as encoded words.
    pub needs_ascii_headers: bool,
    /// It garbles other file names.
    pub needs_ascii_file_names: bool,
    /// Why it cannot carry this file, if it cannot. Some accept it, and then drop the email. Does not apply to MIME.
    pub file_refusal: fn(&Attachment) -> Option<&'static str>,
    /// The prefixes of the [control headers](control_headers) that it reads, in lower case.
    pub control_headers: &'static [&'static str],
}

impl DetailLimits {
    /// It takes everything, but reads no control header.
    pub const NONE: Self = Self {
        takes_name: |_| true,
        takes_sender_header: true,
        needs_ascii_headers: false,
        needs_ascii_file_names: false,
        file_refusal: |_| None,
        control_headers: &[],
    };

    /// The reason to omit a header, if there is one.
    fn omission(&self, name: &str, value: &str) -> Option<Simplification> {
        if control_headers::is_control(name)
            && !control_headers::has_prefix(name, self.control_headers)
        {
            return Some(Simplification::NoControlHeaders);
        }
        (self.needs_ascii_headers && !value.is_ascii() && !is_for_unsubscribing(name))
            .then_some(Simplification::NoNonAsciiHeaders)
    }

    /// The mailbox, or only its address if the vendor does not take its name.
    fn fit_mailbox<'m>(&self, mailbox: &'m str) -> &'m str {
        if (self.takes_name)(mailbox) {
            mailbox
        } else {
            mailbox::split(mailbox).1
        }
    }
}

/// An email as one provider gets it.
pub struct FittedEmail<'c> {
    /// If it was changed, it may lack the rest of large bodies, so join them first.
    pub content: Cow<'c, Content>,
    pub default_from: Option<&'c str>,
    /// Everything that was changed, beginning with the given simplifications.
    pub changes: Vec<Simplification>,
}

impl ProviderSettings {
    /// Applies the given simplifications, and the changes to details that this provider needs. `to` is the recipient's
    /// address. The files need not be loaded.
    #[must_use]
    pub fn fit<'c>(
        &self,
        content: Cow<'c, Content>,
        given: &[Simplification],
        to: &str,
        default_from: Option<&'c str>,
    ) -> FittedEmail<'c> {
        let limits = &self.facts.details;
        let mut email = FittedEmail {
            content,
            default_from,
            changes: given.to_vec(),
        };
        let files = email.content.files();
        if limits.needs_ascii_file_names && files.iter().any(|it| !it.filename.is_ascii()) {
            email.record(Simplification::AsciiFileNames);
        }
        let extended = email.content.extended.as_deref();
        if !limits.takes_sender_header && extended.is_some_and(|it| it.sender.is_some()) {
            email.record(Simplification::NoSenderHeader);
        }
        email.content = simplify(email.content, &email.changes);
        let mut files = self.limited_files(&email.content);
        if match_file_types(&mut files, |file| (limits.file_refusal)(file).is_none()) {
            email.content.to_mut().attachments = files;
            email.record(Simplification::MatchingFileTypes);
        }
        email.omit_headers(limits);
        email.fit_mailboxes(limits, to);
        email
    }

    /// The files to which [`DetailLimits::file_refusal`] applies, as the adapter gets them.
    pub(super) fn limited_files(&self, content: &Content) -> Vec<Attachment> {
        match content.extended {
            None => content.files().to_vec(),
            Some(_) if self.facts.sends_mime => Vec::new(),
            Some(_) => content.named_files(),
        }
    }
}

impl FittedEmail<'_> {
    fn record(&mut self, change: Simplification) {
        if !self.changes.contains(&change) {
            self.changes.push(change);
        }
    }

    fn omit_headers(&mut self, limits: &DetailLimits) {
        let headers = self.content.headers.iter();
        let omitted = Vec::from_iter(
            headers.filter_map(|(name, value)| Some((name.clone(), limits.omission(name, value)?))),
        );
        for (name, change) in omitted {
            let content = self.content.to_mut();
            content.headers.remove(&name);
            if let Some(extended) = &mut content.extended {
                extended.repeated_headers.retain(|it| it.0 != name);
            }
            self.record(change);
        }
    }

    fn fit_mailboxes(&mut self, limits: &DetailLimits, to: &str) {
        let from = self.content.from.as_deref();
        let gives_way = mailbox::gives_way(from, self.default_from);
        let default_from = self.default_from.map(|it| limits.fit_mailbox(it));
        if (from.is_none() || gives_way) && default_from != self.default_from {
            self.record(Simplification::NoLongNames);
        }
        self.default_from = default_from;
        if gives_way {
            self.content.to_mut().from = None;
            self.record(Simplification::ChannelSender);
        }
        let extended = self.content.extended.as_deref();
        let name = extended.and_then(|it| it.recipient_name.as_deref());
        if name.is_some() && !(limits.takes_name)(&mailbox::join(name, to)) {
            let extended = self.content.to_mut().extended.get_or_insert_default();
            extended.recipient_name = None;
            self.record(Simplification::NoLongNames);
        }
        if self
            .content
            .mailboxes()
            .any(|it| limits.fit_mailbox(it) != it)
        {
            for one in self.content.to_mut().mailboxes_mut() {
                *one = limits.fit_mailbox(one).to_owned();
            }
            self.record(Simplification::NoLongNames);
        }
    }
}
