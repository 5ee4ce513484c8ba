//! Resend email. A repeated idempotency key replays the first response.
//!
//! Sources: <https://resend.com/docs/dashboard/emails/idempotency-keys>, `/api-reference/errors`,
//! `/docs/webhooks/event-types`, and its OpenAPI description of August 2026.

mod listing;

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde_json::Value;

use super::prelude::*;
use crate::standard_webhooks::{SVIX, SigningSecret};
use nuncio_domain::limit::rate::Rate;
use nuncio_domain::message::attachment::{Attachment, OCTET_STREAM};

/// Documented.
const WINDOW: Duration = Duration::from_hours(24);
/// The default `retention` of the list of emails.
const RETENTION: Duration = Duration::from_hours(30 * 24);

pub(crate) const SERVICE: Service = Service {
    name: "resend",
    carries: &[Kind::Email],
    capability: Some(capability(true)),
    remark: "Its list of emails cannot be searched by nuncio's reference: after 24 hours, only receipts can \
             settle a lost response.",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    suppression: SuppressionScope::Account,
    extra_fields: &[ExtraField::new(
        "tags",
        FieldShape::Pairs {
            max: 74,
            names: ValueRule::Word(256),
            keys: ["name", "value"],
        },
        ValueRule::Word(256),
    )],
    example: "\napi_key = \"env:RESEND_API_KEY\"\n",
    is_listable: true,
    has_settle_key: false,
    details: DetailLimits {
        takes_sender_header: false,
        file_refusal: attachment_refusal,
        ..DetailLimits::NONE
    },
    ..VendorFacts::NONE
};

/// `email.sent` arrives within seconds.
const fn capability(has_receipts: bool) -> Capability {
    Capability {
        dedupe: Dedupe::Replay { window: WINDOW },
        look_up: Lookup::None,
        receipts: receipts_by_reference(has_receipts),
    }
}

struct Resend {
    base: BaseUrl,
    key: Credentials,
    retention: Duration,
    signing: Option<SigningSecret>,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let base = BaseUrl::read(section, common, "https://api.resend.com");
    let key = section.secret_as("api_key", Credentials::bearer);
    let retention = section.optional("retention", values::long_duration);
    let signing = SigningSecret::read(section, common);
    AdapterSetup::new(capability(signing.is_some()), || {
        Some(Arc::new(Resend {
            base: base?,
            key: key?,
            retention: retention.unwrap_or(RETENTION),
            signing,
        }))
    })
}

/// `POST /emails`.
#[derive(Serialize)]
struct ResendEmail<'a> {
    from: &'a str,
    to: [String; 1],
    subject: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    html: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply_to: Option<Value>,
    tags: [ReferenceTag; 1],
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attachments: Vec<ResendAttachment<'a>>,
}

#[derive(Serialize)]
struct ResendAttachment<'a> {
    filename: &'a str,
    content: Base64<'a>,
    content_type: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_id: Option<&'a str>,
}

/// Resend accepts an email whose file name and type disagree, and then drops it without a bounce.
fn attachment_refusal(file: &Attachment) -> Option<&'static str> {
    let reason = "Resend needs a file extension that matches the content type";
    matching_type(file).is_none().then_some(reason)
}

/// The file's type if it matches the extension, or the extension's for a file that is only labelled as binary.
fn matching_type(file: &Attachment) -> Option<&str> {
    let extension = Some(file.extension()).filter(|it| !it.is_empty())?;
    let types = mime_guess::from_ext(&extension);
    // Only the subtype counts, because `text/xml` is also `application/xml`.
    let subtype = |name: &str| name.rsplit('/').next().map(str::to_ascii_lowercase);
    let is_given = |known: &str| subtype(known) == subtype(file.media_type());
    match types.is_empty() || types.iter_raw().any(is_given) {
        true => Some(file.sent_type()),
        false => types.first_raw().filter(|_| is_given(OCTET_STREAM)),
    }
}

#[derive(Deserialize)]
struct ResendAccepted {
    id: String,
}

#[derive(Deserialize)]
struct ResendError {
    name: String,
    #[serde(default)]
    message: String,
}

impl Adapter for Resend {
    fn capability(&self) -> Capability {
        capability(self.signing.is_some())
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let content = message.content;
        let reply_to = match &message.reply_to()[..] {
            [] => None,
            [one] => Some(Value::from(one.as_str())),
            several => Some(Value::from(several.to_vec())),
        };
        let email = ResendEmail {
            from: message.sender()?,
            to: [message.recipient()],
            subject: content.subject.as_deref().unwrap_or_default(),
            text: content.text.as_deref(),
            html: content.html.as_deref(),
            reply_to,
            tags: [ReferenceTag::new(message.send_key)],
            headers: message.headers(),
            attachments: message.attachments(|file, bytes| ResendAttachment {
                filename: &file.filename,
                content: Base64(bytes),
                content_type: matching_type(file).unwrap_or(file.sent_type()),
                content_id: file.inline_id(),
            })?,
        };
        let (name, value) = message.idempotency_key();
        Ok(Request::json(self.base.at("emails"), &email)
            .header(name, value)
            .with_credentials(&self.key))
    }

    fn supports(&self, feature: EmailFeature) -> bool {
        use EmailFeature::{Calendar, SeveralReplyTo};
        [SeveralReplyTo, Calendar].contains(&feature)
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        Some(AttachmentLimits::megabytes(40))
    }

    /// Both idempotency conflicts are 409, so the error name decides.
    fn outcome(&self, response: &Response) -> Outcome {
        if response.is_success() {
            let id = response
                .json::<ResendAccepted>()
                .map(|accepted| accepted.id);
            return response.accepted(id.as_deref());
        }
        // The API key is limited to another domain. This error may have no name.
        if response.status == 403 && response.text("").contains("authorized to send emails from") {
            return response.bad_sender("");
        }
        let Some(error) = response.json::<ResendError>() else {
            return response.throttled_or_undocumented("");
        };
        let detail = format!("{} {}", error.name, error.message);
        let outcome = match (response.status, &*error.name) {
            (409, "concurrent_idempotent_requests") => response.unknown(Doubt::InProgress, &detail),
            (409, "invalid_idempotent_request") => response.unknown(Doubt::KeyMismatch, &detail),
            (_, "daily_quota_exceeded" | "monthly_quota_exceeded") => {
                response.not_sent(NotSent::Account, &detail)
            }
            (429, _) => response.not_sent(NotSent::Throttled, &detail),
            (403, "validation_error") if detail.contains("not verified") => {
                response.bad_sender(&detail)
            }
            (400, _) if detail.contains("API key is invalid") => {
                response.not_sent(NotSent::Account, &detail)
            }
            // An invalid API key, or one without permission.
            (401 | 403, _) => response.not_sent(NotSent::Account, &detail),
            (400 | 422, _) | (451, "security_error") => response.refused(&detail),
            _ => response.undocumented(&detail),
        };
        outcome.with_error_code(&error.name)
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    /// Listing shares the team's rate limit, a few requests per second, with sending.
    fn lookup_rate(&self) -> Option<Rate> {
        "1/s".parse().ok()
    }

    fn credentials_test(&self) -> Option<Request> {
        Some(Request::get(self.base.query("emails", [("limit", "1")])).with_credentials(&self.key))
    }

    /// A send-only key gets `restricted_api_key`, which proves that it is valid.
    fn check_credentials(&self, response: &Response) -> Result<(), String> {
        match response.json::<ResendError>() {
            Some(error) if error.name == "restricted_api_key" => Ok(()),
            _ if response.is_success() => Ok(()),
            _ => Err(response.text("")),
        }
    }

    /// An invalid or suspended key may get a 400 or 403.
    fn credentials_fault(&self, response: &Response) -> CredentialsFault {
        let is_about_key = |error: ResendError| {
            error.name.ends_with("_api_key") || error.message.contains("API key is invalid")
        };
        if response.json().is_some_and(is_about_key) {
            return CredentialsFault::Rejected;
        }
        CredentialsFault::of_status(response.status)
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let signing = self.signing.as_ref().ok_or(WebhookError::NotConfigured)?;
        signing.check(webhook, &SVIX)?;
        let event: ResendEvent = webhook.json()?;
        Ok(WebhookAction::of(event.receipt()))
    }
}

/// A webhook body: one event.
#[derive(Deserialize)]
struct ResendEvent {
    #[serde(rename = "type")]
    kind: String,
    created_at: Option<DateTime<Utc>>,
    data: ResendEventData,
}

#[derive(Deserialize)]
struct ResendEventData {
    #[serde(default)]
    to: Value,
    email_id: Option<String>,
    #[serde(default)]
    tags: ResendTags,
    #[serde(default)]
    bounce: Value,
    #[serde(default)]
    failed: Value,
}

/// Both a map and the request's list format have been observed.
#[derive(Deserialize)]
#[serde(untagged)]
enum ResendTags {
    Map(BTreeMap<String, String>),
    List(Vec<BTreeMap<String, String>>),
}

impl Default for ResendTags {
    fn default() -> Self {
        Self::List(Vec::new())
    }
}

impl ResendTags {
    fn reference(&self) -> Option<Uuid> {
        let text = match self {
            Self::Map(tags) => tags.get(REFERENCE)?,
            Self::List(tags) => {
                let is_ours = |tag: &&BTreeMap<String, String>| {
                    tag.get("name").is_some_and(|name| name == REFERENCE)
                };
                tags.iter().find(is_ours)?.get("value")?
            }
        };
        text.parse().ok()
    }
}

impl ResendEvent {
    fn receipt(self) -> Option<Receipt> {
        let mut receipt = Receipt {
            reference: self.data.tags.reference(),
            provider_id: self.data.email_id.as_deref().and_then(clean_id),
            at: self.created_at,
            ..parse_status(self.kind.strip_prefix("email.")?, &self.data.bounce)?
        };
        if let Some(reason) = self.data.failed["reason"].as_str() {
            receipt.text = sanitize(reason, 100);
            // Resend documents these causes, but of their names only `reached_daily_quota`.
            let has = |word| reason.contains(word);
            if has("daily_quota") || has("monthly_quota") || has("api_key") {
                receipt.beyond = ReceiptScope::Account;
            } else if has("domain") && has("verif") {
                receipt.beyond = ReceiptScope::Sender;
            }
        }
        if receipt.beyond != ReceiptScope::Nothing {
            receipt = receipt.caused_by(Some(FailureCause::Route));
        }
        Some(receipt.sent_to(self.data.to[0].as_str()))
    }
}

/// Interprets an event, or the last event of a listed email.
fn parse_status(event: &str, bounce: &Value) -> Option<Receipt> {
    let (kind, subtype) = (bounce["type"].as_str(), scalar(&bounce["subType"]));
    let reply = [&bounce["diagnosticCode"][0], &bounce["message"]]
        .map(scalar)
        .join(" ");
    let delivery = match (event, kind) {
        ("sent" | "queued" | "scheduled", _) => Delivery::Accepted,
        ("delivery_delayed", _) => Delivery::Forwarded,
        ("delivered", _) => Delivery::Delivered,
        ("bounced", Some("Permanent")) if subtype != SUPPRESSION_LIST => hard_bounce(&reply),
        // A full mailbox, an earlier bounce, or an unknown reason.
        ("bounced" | "failed" | "suppressed" | "canceled", _) => Delivery::Undelivered,
        ("complained", _) => Delivery::Complained,
        _ => return None,
    };
    let cause = if event == "suppressed" {
        Some(FailureCause::Refused)
    } else {
        smtp_reply::cause_at_ses(&subtype, &reply)
    };
    let code = kind.map(|kind| format!("{kind}/{subtype}"));
    let code = code.as_deref().unwrap_or(event);
    Some(Receipt {
        text: sanitize(&subtype, 100),
        ..email_receipt(delivery, code.trim_end_matches('/')).caused_by(cause)
    })
}
