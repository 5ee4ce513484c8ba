//! The adapter that sends a provider's messages to its sandbox.

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use url::Url;

use nuncio_console::inbox::{InboxAttachment, InboxContent};
use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::message::segments::segments;
use nuncio_domain::send::outcome::Outcome;
use nuncio_provider::attachments::AttachmentLimits;
use nuncio_provider::email::EmailFeature;
use nuncio_provider::{
    Adapter, BasicAuth, LookupQuery, LookupStep, Message, RenderError, Request, Response,
    WebhookAction, WebhookError, WebhookRequest,
};

/// Refuses what the real adapter cannot send. It never returns one of that adapter's requests, or its transport.
pub(super) struct SandboxAdapter {
    pub real: Arc<dyn Adapter>,
    /// Whether the real provider takes MIME.
    pub sends_mime: bool,
    pub sandbox: Arc<dyn Adapter>,
    pub send_url: Url,
    /// Where the worker serves unsubscribe links.
    pub listener: SocketAddr,
}

/// The prefix of unsubscribe links. Intake only stores `https`, and the listener only serves `http`.
pub(super) fn unsubscribe_url(scheme: &str, listener: SocketAddr) -> String {
    format!("{scheme}://{listener}/unsubscribe/")
}

impl SandboxAdapter {
    fn content(&self, message: &Message<'_>) -> Result<InboxContent, RenderError> {
        let [stored, served] =
            ["https", "http"].map(|scheme| unsubscribe_url(scheme, self.listener));
        let with_links = |text: &str| text.replace(&stored, &served);
        let content = message.content;
        let extended = content.extended.as_deref();
        let mut headers = Vec::from_iter(
            message
                .headers()
                .into_iter()
                .map(|(name, value)| (name.to_owned(), with_links(value))),
        );
        headers.extend(
            message
                .joined_reply_to()
                .map(|value| ("Reply-To".into(), value)),
        );
        let mut attachments = message.attachments(|file, bytes| InboxAttachment {
            filename: file.filename.clone(),
            content_type: file.sent_type().to_owned(),
            content_id: file.inline_id().map(str::to_owned),
            size: bytes.len(),
            content: STANDARD.encode(bytes),
        })?;
        // For an API without MIME, these parts are already among the headers and attachments, or are not sent.
        if let Some(extended) = extended.filter(|_| self.sends_mime) {
            let shown = extended
                .shown
                .iter()
                .flat_map(|it| [("To", &it.to), ("Cc", &it.cc)]);
            headers.extend(
                shown
                    .filter(|(_, list)| !list.is_empty())
                    .map(|(name, list)| (name.into(), list.join(", "))),
            );
            headers.extend(
                extended
                    .sender
                    .clone()
                    .map(|value| ("Sender".into(), value)),
            );
            headers.extend(extended.repeated_headers.iter().cloned());
            attachments.extend(extended.calendar.iter().map(|calendar| InboxAttachment {
                filename: "invite.ics".into(),
                content_type: "text/calendar".into(),
                content_id: None,
                size: calendar.len(),
                content: STANDARD.encode(calendar),
            }));
        }
        Ok(InboxContent {
            reference: message.send_key,
            from: message.sender().ok().map(str::to_owned),
            to: message.to.to_owned(),
            subject: content.subject.clone(),
            text: content.text.as_deref().map(with_links),
            html: content.html.as_deref().map(with_links),
            segments: content
                .text
                .as_deref()
                .filter(|_| message.kind == Kind::Sms)
                .map(segments),
            headers,
            attachments,
        })
    }
}

impl Adapter for SandboxAdapter {
    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        self.real.request(message)?;
        Ok(Request::json(
            self.send_url.clone(),
            &self.content(message)?,
        ))
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        self.real.attachment_limits()
    }

    fn supports(&self, feature: EmailFeature) -> bool {
        self.real.supports(feature)
    }

    fn omits_headers(&self) -> bool {
        self.real.omits_headers()
    }

    fn honours_consent_in(&self, header: &str) -> bool {
        self.real.honours_consent_in(header)
    }

    fn capability(&self) -> Capability {
        self.sandbox.capability()
    }

    fn outcome(&self, response: &Response) -> Outcome {
        self.sandbox.outcome(response)
    }

    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        self.sandbox.look_up(lookup, responses)
    }

    fn basic_auth(&self) -> Option<&BasicAuth> {
        self.sandbox.basic_auth()
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        self.sandbox.receipts(webhook)
    }
}
