//! Which attachments a provider can carry, and their encoding in requests.

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use serde::{Serialize, Serializer};

use super::{Message, Provider, RenderError};
use nuncio_domain::message::attachment::Attachment;
use nuncio_domain::message::notification::Content;

/// An estimate for the headers of an email or of one MIME part, in bytes.
const HEADER_BYTES: usize = 1000;

/// What a service accepts. [`super::details`] has its limits for single files.
#[derive(Clone, Copy)]
pub struct AttachmentLimits {
    /// The size of the whole email after encoding, in bytes. The default for `max_email_size`.
    pub max_email_bytes: Option<usize>,
}

impl AttachmentLimits {
    /// An email of any size.
    pub const NONE: Self = Self {
        max_email_bytes: None,
    };

    /// An email of up to this many megabytes.
    #[must_use]
    pub const fn megabytes(limit: usize) -> Self {
        Self {
            max_email_bytes: Some(limit * 1_000_000),
        }
    }
}

impl Provider {
    /// Checks each file of an email that has been fitted to this provider.
    pub(super) fn check_attachments(&self, content: &Content) -> Result<(), RenderError> {
        for (index, file) in self.limited_files(content).iter().enumerate() {
            let refusal = match self.adapter.attachment_limits() {
                Some(_) => (self.facts.details.file_refusal)(file),
                None => Some("its requests have no place for attachments"),
            };
            if let Some(reason) = refusal {
                let field = format!("attachments[{index}]");
                return Err(RenderError::Unsupported { field, reason });
            }
        }
        Ok(())
    }
}

/// The approximate size as MIME, where base64 takes a line of 78 bytes for 57.
pub(super) fn encoded_size(content: &Content) -> usize {
    let calendar = content.extended.iter().flat_map(|more| &more.calendar);
    let texts = [&content.text, &content.html].into_iter().flatten();
    let files = content.attachments.iter().map(|one| one.size);
    let parts = texts.chain(calendar).map(String::len).chain(files);
    let parts = parts.map(|bytes| HEADER_BYTES + bytes.div_ceil(57) * 78);
    HEADER_BYTES + parts.sum::<usize>()
}

/// Serializes bytes as base64, without a copy.
pub struct Base64<'a>(pub &'a [u8]);

impl Serialize for Base64<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&Base64Display::new(self.0, &STANDARD))
    }
}

impl<'a> Message<'a> {
    /// Converts each attachment and its bytes to the provider's format.
    ///
    /// # Errors
    /// If a file is not loaded, so that no request lacks one.
    pub fn attachments<T>(
        &self,
        convert: impl Fn(&'a Attachment, &'a [u8]) -> T,
    ) -> Result<Vec<T>, RenderError> {
        let attachments = self.content.attachments.iter();
        let converted = attachments.map(|one| Some(convert(one, one.bytes.as_deref()?)));
        let converted: Option<Vec<T>> = converted.collect();
        converted.ok_or_else(|| RenderError::Message("an attachment is not loaded".into()))
    }
}
