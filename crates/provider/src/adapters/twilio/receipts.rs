//! Twilio's status callbacks and inbound texts, and their signatures.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use secrecy::{ExposeSecret, SecretString};
use url::{Position, Url};

use crate::adapters::prelude::*;
use crate::webhook::verify_with_any;
use nuncio_domain::gate::consent::Keyword;
use nuncio_domain::recipient::without_rcs_prefix;

pub(super) fn parse(url: &Url, fields: &[(String, String)]) -> Option<Receipt> {
    let field = |wanted| {
        fields
            .iter()
            .find_map(|(name, value)| (name == wanted).then_some(&**value))
    };
    if field("SmsStatus").or(field("MessageStatus")) == Some("received") {
        let body = field("Body").unwrap_or_default();
        let mut text = InboundText::new(field("MessageSid"), field("From")?, field("To"), body);
        text.service = field("MessagingServiceSid").map(str::to_owned);
        // Advanced Opt-Out also knows the account's own keywords.
        match field("OptOutType") {
            Some("STOP") => text.keyword = Some(Keyword::Stop),
            Some("START") => text.keyword = Some(Keyword::Start),
            Some(_) | None => {}
        }
        text.response_xml = Some("<Response></Response>");
        return Some(inbound(text, None));
    }
    let mut query = url.query_pairs();
    let reference = query.find_map(|(name, value)| (name == REFERENCE).then_some(value));
    let receipt = Receipt {
        reference: reference.and_then(|text| text.parse().ok()),
        provider_id: field("MessageSid").and_then(clean_id),
        ..parse_status(
            field("MessageStatus")?,
            field("ErrorCode").unwrap_or_default(),
        )?
    };
    Some(receipt.sent_to(field("To").map(without_rcs_prefix)))
}

/// Interprets the status and error code of a callback or a log record.
pub(super) fn parse_status(status: &str, code: &str) -> Option<Receipt> {
    let delivery = match status {
        "accepted" | "scheduled" | "queued" | "sending" => Delivery::Accepted,
        "sent" | "partially_delivered" => Delivery::Forwarded,
        "delivered" | "read" => Delivery::Delivered,
        "undelivered" | "failed" | "canceled" => Delivery::Undelivered,
        _ => return None,
    };
    let receipt = Receipt {
        text: sanitize(code, 100),
        ..status_receipt(delivery, code)
    };
    Some(explained(receipt, super::errors::meaning(code)))
}

/// The signature covers the URL and all fields, sorted by name. With a user-created shared key, a header names the
/// algorithm.
pub(super) fn verify(
    webhook: &WebhookRequest<'_>,
    fields: &[(String, String)],
    secrets: &[SecretString],
) -> Result<(), WebhookError> {
    let signature = webhook.signature_header("x-twilio-signature")?;
    let algorithm = match webhook.header("x-twilio-webhooks-signature-settings") {
        Some(settings) if settings.contains("algorithm=HMAC_SHA256") => hmac::HMAC_SHA256,
        Some(settings) if !settings.contains("algorithm=HMAC_SHA1") => {
            return Err(WebhookError::Unauthenticated("unknown signature algorithm"));
        }
        _ => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
    };
    let mut fields: Vec<_> = fields.iter().collect();
    fields.sort();
    fields.dedup();
    let fields = fields.iter().map(|(name, value)| format!("{name}{value}"));
    let fields: String = fields.collect();
    let signature = STANDARD.decode(signature).unwrap_or_default();
    let signed = with_and_without_port(webhook.url).map(|url| url + &fields);
    verify_with_any(secrets, |secret| {
        let key = hmac::Key::new(algorithm, secret.expose_secret().as_bytes());
        (signed.iter()).any(|text| hmac::verify(&key, text.as_bytes(), &signature).is_ok())
    })
}

/// Twilio may sign the URL with or without its port. Its own SDKs accept both.
fn with_and_without_port(url: &Url) -> [String; 2] {
    let (host, path) = (&url[..Position::AfterHost], &url[Position::BeforePath..]);
    let port = url.port_or_known_default().unwrap_or_default();
    [format!("{host}{path}"), format!("{host}:{port}{path}")]
}
