//! Amazon SES email. No idempotency key, and no lookup without the id from the lost response; events are the only
//! evidence.
//!
//! Sources: <https://docs.aws.amazon.com/ses/latest/APIReference-V2/API_SendEmail.html> and its machine-
//! readable description of August 2026 (no idempotency token), and the developer guide's page on event
//! data published to SNS.

mod receipts;

use super::aws::sns::SnsTopic;
use super::aws::{Aws, AwsError, configuration_set, message_id};
use super::prelude::*;
use crate::email_headers::HeaderLine;
use crate::mime;
use nuncio_domain::message::attachment::{Attachment, MAX_SIMPLE_TYPE_BYTES};
use nuncio_domain::recipient::mailbox::split;

pub(crate) const SERVICE: Service = Service {
    name: "ses",
    carries: &[Kind::Email],
    // The `Send` event arrives within seconds.
    capability: Some(receipts_only(true)),
    remark: "It has no log to search: without its events, nuncio cannot settle a lost response.",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    suppression: SuppressionScope::Account,
    test_permission: Some("ses:GetAccount"),
    untracked_permission: Some("ses:ApplyTrackingConfigurationOverrides"),
    extra_fields: &[ExtraField::new(
        "EmailTags",
        FieldShape::Pairs {
            max: 49,
            names: ValueRule::Word(256),
            keys: ["Name", "Value"],
        },
        ValueRule::Word(256),
    )],
    example: super::aws::EXAMPLE,
    sends_mime: true,
    details: DetailLimits {
        takes_name: mime::is_short_mailbox,
        file_refusal: |file| {
            has_long_type(file).then_some("SES limits a content type to 78 characters")
        },
        control_headers: &["x-ses-"],
        ..DetailLimits::NONE
    },
    ..VendorFacts::NONE
};

struct Ses {
    aws: Aws,
    configuration_set: Option<String>,
    topic: Option<SnsTopic>,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let aws = Aws::read(section, common, "email", "ses");
    let configuration_set = configuration_set(section);
    let topic = SnsTopic::read(section, common);
    AdapterSetup::new(receipts_only(topic.is_some()), || {
        Some(Arc::new(Ses {
            aws: aws?,
            configuration_set,
            topic,
        }))
    })
}

/// `POST /v2/email/outbound-emails`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SendEmail<'a> {
    from_email_address: String,
    destination: SesDestination,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reply_to_addresses: Vec<String>,
    content: SesContent<'a>,
    email_tags: [SesTag; 1],
    #[serde(skip_serializing_if = "Option::is_none")]
    configuration_set_name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    configuration_overrides: Option<serde_json::Value>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SesDestination {
    to_addresses: [String; 1],
}

#[derive(Serialize)]
enum SesContent<'a> {
    Simple(SesSimpleContent<'a>),
    /// MIME. Only `Destination` receives it, whatever its To and Cc say.
    Raw {
        #[serde(rename = "Data")]
        data: Base64<'a>,
    },
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SesSimpleContent<'a> {
    subject: SesText<'a>,
    body: SesBody<'a>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<HeaderLine<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attachments: Vec<SesAttachment<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SesAttachment<'a> {
    file_name: &'a str,
    raw_content: Base64<'a>,
    content_type: &'a str,
    /// The default is 7-bit, which corrupts binary files.
    content_transfer_encoding: &'static str,
    content_disposition: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_id: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SesBody<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<SesText<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    html: Option<SesText<'a>>,
}

/// Without a charset, SES only accepts ASCII.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SesText<'a> {
    data: &'a str,
    charset: &'static str,
}

impl<'a> From<&'a str> for SesText<'a> {
    fn from(data: &'a str) -> Self {
        Self {
            data,
            charset: "UTF-8",
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SesTag {
    name: &'static str,
    value: Uuid,
}

impl Adapter for Ses {
    fn capability(&self) -> Capability {
        receipts_only(self.topic.is_some())
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let is_raw = message.needs_mime() || message.content.attachments.iter().any(has_long_type);
        let raw = is_raw.then(|| mime::build(message));
        let raw = raw.transpose()?.map(|email| email.formatted());
        let (to, reply_to) = match is_raw {
            true => (message.to.to_owned(), Vec::new()),
            false => (in_ascii(&message.recipient()), message.reply_to()),
        };
        let mail = SendEmail {
            from_email_address: in_ascii(message.sender()?),
            destination: SesDestination { to_addresses: [to] },
            reply_to_addresses: reply_to.iter().map(|to| in_ascii(to)).collect(),
            content: match &raw {
                Some(raw) => SesContent::Raw { data: Base64(raw) },
                None => SesContent::Simple(simple_content(message)?),
            },
            email_tags: [SesTag {
                name: REFERENCE,
                value: message.send_key,
            }],
            configuration_set_name: self.configuration_set.as_deref(),
            configuration_overrides: message.untracked.then(|| {
                serde_json::json!({
                    "Tracking": { "ClickTrackingEnabled": "DISABLED", "OpenTrackingEnabled": "DISABLED" },
                })
            }),
        };
        let url = self.aws.base.at("v2/email/outbound-emails");
        Ok(self.aws.signed(Request::json(url, &mail)))
    }

    fn remaining_tracking(&self) -> Option<&'static str> {
        None
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        Some(AttachmentLimits::megabytes(40))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        if let Some(id) = message_id(response) {
            return response.accepted(Some(&id));
        }
        let error = AwsError::of(response);
        let message = error.detail();
        // Reported as throttling, but a short backoff does not restore a daily quota.
        if message.contains("Daily message quota") {
            return response.not_sent(NotSent::Account, &message);
        }
        if let Some(cause) = error.not_sent() {
            return response.not_sent(cause, &message);
        }
        let outcome = match &*error.name {
            "AccountSuspendedException"
            | "SendingPausedException"
            | "LimitExceededException"
            | "NotFoundException" => response.not_sent(NotSent::Account, &message),
            "MailFromDomainNotVerifiedException" => response.bad_sender(&message),
            "MessageRejected" if message.contains("not verified") => response.bad_sender(&message),
            "BadRequestException" => response.invalid(&message),
            "MessageRejected" => response.refused(&message),
            _ if error.is_invalid_request() => response.refused(&message),
            _ if response.is_bad_request() && !error.name.is_empty() => response.refused(&message),
            _ => response.throttled_or_undocumented(&message),
        };
        outcome.with_error_code(&error.name)
    }

    fn credentials_test(&self) -> Option<Request> {
        let url = self.aws.base.at("v2/email/account");
        Some(self.aws.signed(Request::get(url)))
    }

    fn credentials_fault(&self, response: &Response) -> CredentialsFault {
        AwsError::of(response).credentials_fault()
    }

    fn account_restriction(&self, body: &serde_json::Value) -> Option<&'static str> {
        if body["SendingEnabled"] == false || body["EnforcementStatus"] == "SHUTDOWN" {
            return Some(
                "sending is paused or shut down in this region: see the account dashboard of SES, and reply to AWS's support case",
            );
        }
        (body["ProductionAccessEnabled"] == false).then_some(
            "the account is in the sandbox, and reaches only verified addresses: request production access for this region",
        )
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let topic = self.topic.as_ref().ok_or(WebhookError::NotConfigured)?;
        topic.receipts(webhook, |message| {
            // SES first sends a plain-text message to validate the topic.
            if !message.trim_start().starts_with('{') {
                return Ok(Vec::new());
            }
            let event: receipts::SesEvent = serde_json::from_str(message)
                .map_err(|_| WebhookError::InvalidPayload("not an email event".into()))?;
            Ok(event.receipt().into_iter().collect())
        })
    }
}

fn has_long_type(file: &Attachment) -> bool {
    file.content_type.len() > MAX_SIMPLE_TYPE_BYTES
}

fn simple_content<'a>(message: &Message<'a>) -> Result<SesSimpleContent<'a>, RenderError> {
    let content = message.content;
    Ok(SesSimpleContent {
        subject: content.subject.as_deref().unwrap_or_default().into(),
        body: SesBody {
            text: content.text.as_deref().map(Into::into),
            html: content.html.as_deref().map(Into::into),
        },
        headers: message.header_list(),
        attachments: message.attachments(|file, bytes| SesAttachment {
            file_name: &file.filename,
            raw_content: Base64(bytes),
            content_type: file.simple_type(),
            content_transfer_encoding: "BASE64",
            content_disposition: match file.is_inline || file.inline_id().is_some() {
                true => "INLINE",
                false => "ATTACHMENT",
            },
            content_id: file.inline_id(),
        })?,
    })
}

/// SES requires non-ASCII display names as encoded words (RFC 2047).
fn in_ascii(mailbox: &str) -> String {
    match split(mailbox) {
        (Some(name), address) if !mailbox.is_ascii() => {
            format!("{} <{address}>", mime::encoded_words(&name))
        }
        _ => mailbox.to_owned(),
    }
}
