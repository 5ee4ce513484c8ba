//! Postmark email. No idempotency key; the log is searchable by metadata.
//!
//! Sources: <https://postmarkapp.com/developer/api/email-api>, `/developer/api/messages-api`,
//! `/developer/api/overview` (error codes), `/support/article/1125-custom-metadata-faq`, and
//! `/support/article/what-is-an-idempotency-key`, which says that there is none.

mod listing;
mod receipts;

use std::collections::BTreeMap;

use reqwest::header::{ACCEPT, HeaderName, HeaderValue};

use self::listing::PostmarkListItem;
use super::prelude::*;
use crate::email_headers::HeaderLine;
use crate::webhook::BasicAuth;
use nuncio_domain::message::email_headers::find;

/// The default `settle`. The log's delay is undocumented.
const SETTLE: Duration = Duration::from_mins(5);
/// The default `retention`, and Postmark's. Accounts can choose 7 to 365 days.
const RETENTION: Duration = Duration::from_hours(45 * 24);

const DEFAULT_STREAM: &str = "outbound";

/// Documented for From, in UTF-16 units. The other mailboxes are assumed to have the same limit.
const MAX_MAILBOX_UNITS: usize = 255;

const TOKEN: HeaderName = HeaderName::from_static("x-postmark-server-token");

/// Without it, Postmark replaces the Message-ID.
const KEEP_ID: HeaderLine<'static> = HeaderLine {
    name: "X-PM-KeepID",
    value: "true",
};

pub(crate) const SERVICE: Service = Service {
    name: "postmark",
    carries: &[Kind::Email],
    capability: Some(capability(SETTLE, RETENTION, true)),
    remark: "The delay of its log is not documented; nuncio assumes 5 minutes (`settle`).",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    suppression: SuppressionScope::Stream {
        key: "message_stream",
        default: DEFAULT_STREAM,
        bulk: "broadcast",
    },
    extra_fields: &[
        ExtraField::single("Tag", ValueRule::Text(1000)),
        ExtraField::new(
            "Metadata",
            FieldShape::Map {
                max: 9,
                names: ValueRule::Word(20),
            },
            ValueRule::Text(80),
        ),
    ],
    example: r#"
server_token = "env:POSTMARK_SERVER_TOKEN"
"#,
    is_listable: true,
    details: DetailLimits {
        takes_name: |mailbox| mailbox.encode_utf16().count() <= MAX_MAILBOX_UNITS,
        takes_sender_header: false,
        control_headers: &["x-pm-"],
        ..DetailLimits::NONE
    },
    ..VendorFacts::NONE
};

/// The first event is the delivery or bounce, usually within a minute.
const fn capability(settle: Duration, retention: Duration, has_receipts: bool) -> Capability {
    Capability {
        dedupe: Dedupe::None,
        look_up: Lookup::ByReference { settle, retention },
        receipts: receipts_by_reference(has_receipts),
    }
}

struct Postmark {
    base: BaseUrl,
    token: Credentials,
    /// The message stream for sends and lookups. Postmark's default is `outbound`.
    stream: Option<String>,
    receipts: Option<BasicAuth>,
    capability: Capability,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let base = BaseUrl::read(section, common, "https://api.postmarkapp.com");
    let token = section.secret_as("server_token", |token| Credentials::header(TOKEN, token));
    let stream = section.optional("message_stream", values::line);
    let settle = section.optional("settle", values::duration);
    let retention = section.optional("retention", values::long_duration);
    let receipts = BasicAuth::read(section, common);
    let has_receipts = receipts.is_some();
    let capability = capability(
        settle.unwrap_or(SETTLE),
        retention.unwrap_or(RETENTION),
        has_receipts,
    );
    AdapterSetup::new(capability, || {
        Some(Arc::new(Postmark {
            base: base?,
            token: token?,
            stream,
            receipts,
            capability,
        }))
    })
}

/// `POST /email`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct PostmarkEmail<'a> {
    from: &'a str,
    to: String,
    subject: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    text_body: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    html_body: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply_to: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_stream: Option<&'a str>,
    metadata: BTreeMap<&'a str, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<HeaderLine<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attachments: Vec<PostmarkAttachment<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    track_opens: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    track_links: Option<&'static str>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct PostmarkAttachment<'a> {
    name: &'a str,
    content: Base64<'a>,
    content_type: &'a str,
    #[serde(rename = "ContentID", skip_serializing_if = "Option::is_none")]
    content_id: Option<String>,
}

/// A success or error response. `ErrorCode` values are unrelated to HTTP statuses.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PostmarkResponse<'a> {
    /// An acceptance may omit it.
    #[serde(default)]
    error_code: u32,
    #[serde(default)]
    message: std::borrow::Cow<'a, str>,
    #[serde(rename = "MessageID")]
    message_id: Option<String>,
}

/// `GET /messages/outbound`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PostmarkLog {
    total_count: u64,
    messages: Vec<PostmarkListItem>,
}

impl Adapter for Postmark {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let content = message.content;
        let mut headers = message.header_list();
        let has = |name| find(&content.headers, name).is_some();
        if has("Message-ID") && !has(KEEP_ID.name) {
            headers.push(KEEP_ID);
        }
        let email = PostmarkEmail {
            from: message.sender()?,
            to: message.recipient(),
            subject: content.subject.as_deref().unwrap_or_default(),
            text_body: content.text.as_deref(),
            html_body: content.html.as_deref(),
            reply_to: message.joined_reply_to(),
            message_stream: self.stream.as_deref(),
            metadata: BTreeMap::from([(REFERENCE, message.send_key.to_string())]),
            headers,
            track_opens: message.untracked.then_some(false),
            track_links: message.untracked.then_some("None"),
            attachments: message.attachments(|file, bytes| PostmarkAttachment {
                name: &file.filename,
                content: Base64(bytes),
                content_type: file.sent_type(),
                content_id: file.inline_id().map(|id| format!("cid:{id}")),
            })?,
        };
        Ok(self.signed(Request::json(self.base.at("email"), &email)))
    }

    fn supports(&self, feature: EmailFeature) -> bool {
        use EmailFeature::{Calendar, MessageId, SeveralReplyTo};
        [SeveralReplyTo, MessageId, Calendar].contains(&feature)
    }

    /// A server's setting for opens overrides the request.
    fn remaining_tracking(&self) -> Option<&'static str> {
        Some("open tracking")
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        Some(AttachmentLimits::megabytes(10))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        let Some(text) = response.json::<PostmarkResponse<'_>>() else {
            return match response.status {
                413 => response.invalid(""),
                _ => response.throttled_or_undocumented(""),
            };
        };
        let detail = format!("{} {}", text.error_code, text.message);
        let outcome = match (response.status, text.error_code) {
            (200, 0) => response.accepted(text.message_id.as_deref()),
            (429, _) | (422, 429) => response.not_sent(NotSent::Throttled, &detail),
            // The sender is unknown or unconfirmed.
            (422, 400 | 401) => response.bad_sender(&detail),
            // Bad token; no credits; account not approved; no such message stream, or one that is archived.
            (401 | 403 | 422, 10 | 405 | 412 | 413 | 1235 | 1236) => {
                response.not_sent(NotSent::Account, &detail)
            }
            // The address is inactive after an earlier bounce, complaint or unsubscription.
            (422, 406) => response.opted_out(&detail),
            // An invalid address or body, or a forbidden type of attachment.
            (422, 300..=399 | 402 | 403 | 409 | 411) | (413, _) => response.invalid(&detail),
            // Maintenance.
            (422, 100) => response.not_sent(NotSent::NotProcessed, &detail),
            (415, _) | (400 | 422, 1..) => response.refused(&detail),
            _ => response.undocumented(&detail),
        };
        outcome.with_error_code(&text.error_code.to_string())
    }

    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let reference = lookup.message.send_key.to_string();
        let Some(response) = responses.last() else {
            let field = format!("metadata_{REFERENCE}");
            let mut query = vec![("count", "50"), ("offset", "0"), (&field, &reference)];
            query.extend(self.stream.as_deref().map(|id| ("messagestream", id)));
            return LookupStep::request(
                self.signed(Request::get(self.base.query("messages/outbound", query))),
            );
        };
        let Some(found) = response.success_json::<PostmarkLog>() else {
            return lookup.failed(response, "the lookup failed");
        };
        if found.messages.is_empty() && found.total_count > 0 {
            return LookupStep::failed("the log counts messages that it does not return");
        }
        let records = found.messages.into_iter().map(PostmarkListItem::record);
        LookupStep::by_reference(lookup.message.send_key, records)
    }

    fn is_hidden_by(&self, header: ScopeHeader, value: &str) -> bool {
        let searched = self.stream.as_deref().unwrap_or(DEFAULT_STREAM);
        header == ScopeHeader::PostmarkReference
            || (header == ScopeHeader::PostmarkStream && value != searched)
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    fn credentials_test(&self) -> Option<Request> {
        Some(self.signed(Request::get(self.base.at("server"))))
    }

    fn credentials_fault(&self, response: &Response) -> CredentialsFault {
        match response.json::<PostmarkResponse<'_>>() {
            Some(PostmarkResponse { error_code: 10, .. }) => CredentialsFault::Rejected,
            _ => CredentialsFault::of_status(response.status),
        }
    }

    fn account_restriction(&self, body: &serde_json::Value) -> Option<&'static str> {
        (body["DeliveryType"] == "Sandbox").then_some(
            "a sandbox server delivers no email: create a live server, and use its token",
        )
    }

    fn basic_auth(&self) -> Option<&BasicAuth> {
        self.receipts.as_ref()
    }

    /// Postmark does not sign webhooks; it sends the user and password of the webhook's settings.
    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let expected = self.receipts.as_ref().ok_or(WebhookError::NotConfigured)?;
        expected.check(webhook.headers)?;
        let event: receipts::PostmarkEvent = webhook.json()?;
        Ok(WebhookAction::of(event.receipt()))
    }
}

impl Postmark {
    fn signed(&self, request: Request) -> Request {
        request
            .header(ACCEPT, HeaderValue::from_static("application/json"))
            .with_credentials(&self.token)
    }
}
