//! SendGrid email. No idempotency key; the message id is in a response header. A lookup lists the recipient's emails,
//! then fetches the custom arguments of each.
//!
//! Sources: <https://www.twilio.com/docs/sendgrid/api-reference/mail-send>, `…/email-logs`,
//! `…/for-developers/tracking-events/event`, and the API descriptions of January 2026.

mod listing;
mod receipts;

use std::collections::BTreeMap;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, SecondsFormat, Utc};
use secrecy::ExposeSecret;
use serde_json::Value;
use serde_json::value::RawValue;

use super::prelude::*;
use crate::NamedAddress;
use crate::log::spellings;
use crate::webhook::{self, is_recent, parse_events, verify_with_any};
use nuncio_toml::secret::is_stand_in;

/// The default `settle`. The documentation only says "near real time".
const SETTLE: Duration = Duration::from_mins(15);
/// The same on all plans.
const RETENTION: Duration = Duration::from_hours(30 * 24);
/// Events are retried for 24 hours, apparently with fresh signatures. This also allows for the original signature.
const MAX_SIGNATURE_AGE: Duration = Duration::from_hours(25);

/// An EU subuser's log is in the EU region too.
const REGIONS: &[(&str, &str)] = &[
    ("global", "https://api.sendgrid.com"),
    ("eu", "https://api.eu.sendgrid.com"),
];

pub(crate) const SERVICE: Service = Service {
    name: "sendgrid",
    carries: &[Kind::Email],
    capability: Some(capability(SETTLE, true)),
    remark: "The delay of its log is not documented; nuncio assumes 15 minutes (`settle`). The API key needs \
             permission to read Email Logs.",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    suppression: SuppressionScope::Account,
    extra_fields: &[ExtraField::new(
        "categories",
        FieldShape::List(10),
        ValueRule::Ascii(255),
    )],
    example: "\napi_key = \"env:SENDGRID_API_KEY\"\n",
    is_listable: true,
    read_export: listing::read_export,
    one_click_caveat: Some(
        "SendGrid is reported to encode a List-Unsubscribe header of 78 bytes or more, which Gmail and Outlook then \
         ignore: look for \"=?\" in that header of a downloaded test email, and if it is there, give the channel another \
         provider",
    ),
    is_account_failure: |code| code == receipts::OVER_QUOTA,
    // Only its SMTP relay reads X-SMTPAPI.
    details: DetailLimits {
        needs_ascii_file_names: true,
        ..DetailLimits::NONE
    },
    ..VendorFacts::NONE
};

/// `processed` arrives within seconds.
const fn capability(settle: Duration, has_receipts: bool) -> Capability {
    Capability {
        dedupe: Dedupe::None,
        look_up: Lookup::ByReference {
            settle,
            retention: RETENTION,
        },
        receipts: receipts_by_reference(has_receipts),
    }
}

struct SendGrid {
    base: BaseUrl,
    key: Credentials,
    /// Uncompressed points of P-256.
    verification_key: Option<Vec<Vec<u8>>>,
    capability: Capability,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let region = section.optional("region", values::choice(REGIONS));
    let base = BaseUrl::read(section, common, region.unwrap_or(REGIONS[0].1));
    let key = section.secret_as("api_key", Credentials::bearer);
    let settle = section.optional("settle", values::duration);
    let verification_key = webhook::secrets(section, common).and_then(|keys| {
        let keys = keys.iter().filter(|key| !is_stand_in(key));
        let points: Option<Vec<_>> = keys.map(|key| point(key.expose_secret())).collect();
        if points.is_none() {
            section.malformed_secret(
                "receipts",
                "expected the verification key that SendGrid shows: base64 that begins with MFkw",
            );
        }
        points
    });
    let capability = capability(settle.unwrap_or(SETTLE), verification_key.is_some());
    AdapterSetup::new(capability, || {
        Some(Arc::new(SendGrid {
            base: base?,
            key: key?,
            verification_key,
            capability,
        }))
    })
}

/// Extracts the point from a DER-encoded P-256 public key, whose prefix is constant (RFC 5480).
fn point(key: &str) -> Option<Vec<u8>> {
    const HEAD: [u8; 26] = [
        0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08,
        0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
    ];
    let key = STANDARD.decode(key.trim()).ok()?;
    let point = key.strip_prefix(&HEAD)?;
    (point.len() == 65).then(|| point.to_vec())
}

/// `POST /v3/mail/send`.
#[derive(Serialize)]
struct SendGridEmail<'a> {
    personalizations: [Personalization<'a>; 1],
    from: NamedAddress<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply_to: Option<NamedAddress<'a>>,
    /// Replaces `reply_to` if there are several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reply_to_list: Vec<NamedAddress<'a>>,
    subject: &'a str,
    /// SendGrid requires plain text first.
    content: Vec<SendGridContent<'a>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attachments: Vec<SendGridAttachment<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tracking_settings: Option<Value>,
}

#[derive(Serialize)]
struct SendGridAttachment<'a> {
    filename: &'a str,
    content: Base64<'a>,
    /// Without parameters, which SendGrid does not accept.
    #[serde(rename = "type")]
    kind: &'a str,
    disposition: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_id: Option<&'a str>,
}

#[derive(Serialize)]
struct Personalization<'a> {
    to: [NamedAddress<'a>; 1],
    custom_args: BTreeMap<&'a str, Uuid>,
}

#[derive(Serialize)]
struct SendGridContent<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    value: &'a str,
}

/// `POST /v3/logs`.
#[derive(Deserialize)]
struct SendGridLog {
    messages: Vec<listing::SendGridListItem>,
}

/// `GET /v3/logs/{sg_message_id}`. The custom arguments are on the email, or only on its events.
#[derive(Deserialize)]
struct SendGridDetails {
    #[serde(default)]
    custom_args: Option<BTreeMap<String, Value>>,
    events: Vec<SendGridLogEvent>,
}

#[derive(Deserialize)]
struct SendGridLogEvent {
    #[serde(default)]
    custom_args: Option<BTreeMap<String, Value>>,
}

impl SendGridDetails {
    /// Whether the email has our reference. `None` if it has no arguments, although all our emails do.
    fn is_ours(&self, reference: &str) -> Option<bool> {
        let events = self.events.iter().map(|event| &event.custom_args);
        let all = events.chain([&self.custom_args]).flatten();
        let mut all = all.filter(|arguments| !arguments.is_empty()).peekable();
        all.peek()?;
        Some(
            all.any(|arguments| {
                arguments.get(REFERENCE).and_then(Value::as_str) == Some(reference)
            }),
        )
    }
}

impl Adapter for SendGrid {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let content = message.content;
        let parts = [("text/plain", &content.text), ("text/html", &content.html)].into_iter();
        let parts = parts.filter_map(|(kind, value)| {
            Some(SendGridContent {
                kind,
                value: value.as_deref()?,
            })
        });
        let reply_to = message.reply_to();
        let (reply_to, reply_to_list) = match &reply_to[..] {
            [one] => (Some(one.as_str().into()), Vec::new()),
            all => (None, all.iter().map(|one| one.as_str().into()).collect()),
        };
        let email = SendGridEmail {
            personalizations: [Personalization {
                to: [message.named_recipient()],
                custom_args: BTreeMap::from([(REFERENCE, message.send_key)]),
            }],
            from: message.sender()?.into(),
            reply_to,
            reply_to_list,
            subject: content.subject.as_deref().unwrap_or_default(),
            content: parts.collect(),
            headers: message.headers(),
            tracking_settings: message.untracked.then(|| {
                serde_json::json!({
                    "click_tracking": { "enable": false, "enable_text": false },
                    "ganalytics": { "enable": false },
                    "open_tracking": { "enable": false },
                })
            }),
            attachments: message.attachments(|file, bytes| SendGridAttachment {
                filename: &file.filename,
                content: Base64(bytes),
                kind: file.media_type(),
                disposition: file.inline_id().map_or("attachment", |_| "inline"),
                content_id: file.inline_id(),
            })?,
        };
        Ok(Request::json(self.base.at("v3/mail/send"), &email).with_credentials(&self.key))
    }

    /// A calendar would lose its method, because a type cannot have parameters.
    fn supports(&self, feature: EmailFeature) -> bool {
        use EmailFeature::{MessageId, SeveralReplyTo};
        [SeveralReplyTo, MessageId].contains(&feature)
    }

    fn remaining_tracking(&self) -> Option<&'static str> {
        None
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        Some(AttachmentLimits::megabytes(30))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        match response.status {
            202 => {
                let id = response.headers.get("x-message-id");
                response.accepted(id.and_then(|id| id.to_str().ok()))
            }
            429 => response.not_sent(NotSent::Throttled, ""),
            403 if response.text("").contains("verified Sender Identity") => {
                response.bad_sender("")
            }
            400 | 422 if response.json::<SendGridError>().is_some() => response.refused(""),
            413 => response.refused(""),
            _ => response.undocumented(""),
        }
    }

    /// The first responses list the recipient's emails, one per spelling of the address. Each later one has the details
    /// of one email.
    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let spellings = spellings(lookup.message.to);
        if let Some(to) = spellings.get(responses.len()) {
            let request = Request::json(self.base.at("v3/logs"), &filter(lookup, to));
            return LookupStep::request(request.with_credentials(&self.key));
        }
        let (lists, details) = responses.split_at(spellings.len());
        let mut emails = BTreeMap::new();
        for list in lists {
            let Some(SendGridLog { messages }) = list.success_json() else {
                return lookup.failed(list, "the lookup failed");
            };
            for email in messages {
                if email.to_email.to_lowercase() != lookup.message.to.to_lowercase() {
                    return LookupStep::failed(
                        "the log returned emails to other recipients: it ignored the recipient filter",
                    );
                }
                emails.insert(email.sg_message_id.clone(), email.record());
            }
        }
        if let Some(next) = emails.keys().nth(details.len()) {
            let Some(url) = self.base.segment("v3/logs", next) else {
                return LookupStep::failed("the log returned an invalid message id");
            };
            return LookupStep::get(url, &self.key);
        }
        let reference = lookup.message.send_key;
        let mut ours = Vec::new();
        let mut has_unreadable = false;
        for (response, record) in details.iter().zip(emails.into_values()) {
            let Some(email) = response.success_json::<SendGridDetails>() else {
                return lookup.failed(response, "the lookup failed");
            };
            match email.is_ours(&reference.to_string()) {
                Some(true) => ours.push(LogRecord {
                    reference: Some(reference),
                    ..record
                }),
                Some(false) => {}
                None => has_unreadable = true,
            }
        }
        LookupStep::among(ours, has_unreadable)
    }

    fn is_hidden_by(&self, header: ScopeHeader, _value: &str) -> bool {
        header == ScopeHeader::SendGridOptions
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    fn credentials_test(&self) -> Option<Request> {
        Some(Request::get(self.base.at("v3/scopes")).with_credentials(&self.key))
    }

    fn account_restriction(&self, body: &Value) -> Option<&'static str> {
        let may_send = body["scopes"]
            .as_array()?
            .iter()
            .any(|scope| scope == "mail.send");
        (!may_send).then_some("the API key lacks the scope mail.send: give it access to Mail Send")
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let keys = self
            .verification_key
            .as_ref()
            .ok_or(WebhookError::NotConfigured)?;
        let header = |name| webhook.signature_header(name);
        let timestamp = header("x-twilio-email-event-webhook-timestamp")?;
        let signature = header("x-twilio-email-event-webhook-signature")?;
        let signature = STANDARD.decode(signature).unwrap_or_default();
        let signed = [timestamp.as_bytes(), webhook.body].concat();
        verify_with_any(keys, |key| {
            let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key);
            key.verify(&signed, &signature).is_ok()
        })?;
        is_recent(timestamp, webhook.now, MAX_SIGNATURE_AGE)?;
        let events: Vec<&RawValue> = webhook.json()?;
        let receipts = parse_events(&events).filter_map(receipts::SendGridEvent::receipt);
        Ok(WebhookAction::of(receipts))
    }
}

/// The id of the send response. The log and events append a suffix after the first dot.
fn base_id(id: &str) -> &str {
    id.split('.').next().unwrap_or(id)
}

/// An error response.
#[derive(Deserialize)]
struct SendGridError {
    #[serde(rename = "errors")]
    _errors: Vec<Value>,
}

/// The body of `POST /v3/logs`.
#[derive(Serialize)]
struct SendGridLogQuery {
    limit: u32,
    query: String,
}

/// Builds a query in the log's query language. Single quotes in the address are doubled, so that they cannot end the
/// literal.
fn filter(lookup: &LookupQuery<'_>, to: &str) -> SendGridLogQuery {
    let time = |at: DateTime<Utc>| at.to_rfc3339_opts(SecondsFormat::Secs, true);
    let to = to.replace('\'', "''");
    let (from, until) = lookup.time_range();
    let (from, until) = (time(from), time(until));
    let query = format!(
        "to_email = '{to}' AND sg_message_id_created_at >= TIMESTAMP \"{from}\" \
         AND sg_message_id_created_at <= TIMESTAMP \"{until}\""
    );
    SendGridLogQuery { limit: 1000, query }
}
