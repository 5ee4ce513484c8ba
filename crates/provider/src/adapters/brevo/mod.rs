//! Brevo email. The event log is searchable by tag. A repeated idempotency key may be rejected, but the documentation
//! disagrees on the key's name.
//!
//! Sources: <https://developers.brevo.com/docs/heterogenous-versions-batch-emails> (idempotencyKey, 30
//! minutes), `/changelog/email-api-now-supports-idempotency` (15 minutes), its libraries of 2026 (Idempotency-Key),
//! `/reference/sendtransacemail`, `/reference/getemaileventreport`.

mod listing;
mod receipts;

use std::collections::BTreeMap;

use reqwest::header::HeaderName;
use serde_json::Value;
use serde_json::value::RawValue;

use super::prelude::*;
use crate::NamedAddress;
use crate::webhook::{BasicAuth, parse_events};
use nuncio_domain::limit::rate::Rate;
use nuncio_domain::message::attachment::Attachment;
use nuncio_domain::recipient::mailbox::split;

/// Two official pages disagree, 15 and 30 minutes: the shorter one is safe.
const WINDOW: Duration = Duration::from_mins(15);
/// The default `settle`. The log's delay is undocumented.
const SETTLE: Duration = Duration::from_mins(15);
/// The log's default date range.
const RETENTION: Duration = Duration::from_hours(30 * 24);

/// Documented for the sender, the recipient and the reply address.
const MAX_NAME_CHARS: usize = 70;

const KEY: HeaderName = HeaderName::from_static("api-key");

/// The name of the idempotency key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyName {
    /// According to the guide.
    Camel,
    /// According to the SDKs.
    Header,
}

const KEY_NAMES: &[(&str, KeyName)] = &[
    ("idempotencyKey", KeyName::Camel),
    ("Idempotency-Key", KeyName::Header),
];

pub(crate) const SERVICE: Service = Service {
    name: "brevo",
    carries: &[Kind::Email],
    capability: Some(capability(SETTLE, None, true)),
    remark: "Its guide and its SDKs disagree on the name of the idempotency key, so nuncio relies on it only if you \
        have verified one (`idempotency_key`). The delay of its log is not documented; nuncio assumes 15 \
        minutes (`settle`).",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    suppression: SuppressionScope::Sender,
    extra_fields: &[ExtraField::new(
        "tags",
        FieldShape::List(9),
        ValueRule::WithoutUuid(255),
    )],
    example: "\napi_key = \"env:BREVO_API_KEY\"\n",
    is_listable: true,
    dedupe_key: Some("idempotency_key"),
    details: DetailLimits {
        takes_name: |mailbox| {
            split(mailbox).0.unwrap_or_default().chars().count() <= MAX_NAME_CHARS
        },
        takes_sender_header: false,
        needs_ascii_headers: true,
        needs_ascii_file_names: true,
        file_refusal: attachment_refusal,
        control_headers: &["x-mailin-", "x-sib-"],
    },
    ..VendorFacts::NONE
};

/// The first event (`request`) arrives immediately, the delivery within minutes.
const fn capability(settle: Duration, key_name: Option<KeyName>, has_receipts: bool) -> Capability {
    Capability {
        dedupe: match key_name {
            Some(_) => Dedupe::Tombstone { window: WINDOW },
            None => Dedupe::None,
        },
        look_up: Lookup::ByReference {
            settle,
            retention: RETENTION,
        },
        receipts: receipts_by_reference(has_receipts),
    }
}

struct Brevo {
    base: BaseUrl,
    key: Credentials,
    /// The name that the user has verified.
    key_name: Option<KeyName>,
    receipts: Option<BasicAuth>,
    capability: Capability,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let base = BaseUrl::read(section, common, "https://api.brevo.com");
    let key = section.secret_as("api_key", |key| Credentials::header(KEY, key));
    let key_name = section.optional("idempotency_key", values::choice(KEY_NAMES));
    let settle = section.optional("settle", values::duration);
    let receipts = BasicAuth::read(section, common);
    let capability = capability(settle.unwrap_or(SETTLE), key_name, receipts.is_some());
    AdapterSetup::new(capability, || {
        Some(Arc::new(Brevo {
            base: base?,
            key: key?,
            key_name,
            receipts,
            capability,
        }))
    })
}

/// `POST /v3/smtp/email`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BrevoEmail<'a> {
    sender: NamedAddress<'a>,
    to: [NamedAddress<'a>; 1],
    subject: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    text_content: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    html_content: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply_to: Option<NamedAddress<'a>>,
    headers: BrevoHeaders<'a>,
    tags: [Uuid; 1],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attachment: Vec<BrevoAttachment<'a>>,
}

/// Brevo takes the content type from the extension.
#[derive(Serialize)]
struct BrevoAttachment<'a> {
    name: &'a str,
    content: Base64<'a>,
}

fn attachment_refusal(file: &Attachment) -> Option<&'static str> {
    const EXTENSIONS: &str = "aif aifc aiff avi bmp cgm css csv doc docm docx eps ez flac gif htm html ics jpeg jpg m4a \
        m4v mkv mobi mov mp3 mp4 mpeg mpg msg ods odt ogg pdf pkpass png ppt pptx pub rtf shtml tar tif tiff txt wav \
        wma wmv xls xlsm xlsx xml zip";
    let extension = file.extension();
    if file.inline_id().is_some() {
        Some("Brevo does not support inline images")
    } else if !EXTENSIONS.split(' ').any(|allowed| allowed == extension) {
        Some(
            "Brevo does not accept this kind of file: convert it, such as to PDF or JPEG, put it into a zip archive, or \
             add a provider of another kind",
        )
    } else {
        None
    }
}

#[derive(Serialize)]
struct BrevoHeaders<'a> {
    #[serde(rename = "idempotencyKey", skip_serializing_if = "Option::is_none")]
    camel_key: Option<Uuid>,
    #[serde(rename = "Idempotency-Key", skip_serializing_if = "Option::is_none")]
    header_key: Option<Uuid>,
    #[serde(flatten)]
    lines: BTreeMap<&'a str, &'a str>,
}

#[derive(Deserialize)]
struct BrevoAccepted {
    #[serde(rename = "messageId")]
    message_id: String,
}

#[derive(Deserialize)]
struct BrevoError {
    code: String,
    #[serde(default)]
    message: String,
}

/// `GET /v3/smtp/statistics/events`. An empty object if there are no events; an error has other fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BrevoLog {
    #[serde(default)]
    events: Vec<listing::BrevoListItem>,
}

impl Adapter for Brevo {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let content = message.content;
        let email = BrevoEmail {
            sender: message.sender()?.into(),
            to: [message.named_recipient()],
            subject: content.subject.as_deref().unwrap_or_default(),
            text_content: content.text.as_deref(),
            html_content: content.html.as_deref(),
            reply_to: content.reply_to.as_deref().map(Into::into),
            headers: BrevoHeaders {
                camel_key: (self.key_name != Some(KeyName::Header)).then_some(message.send_key),
                header_key: (self.key_name == Some(KeyName::Header)).then_some(message.send_key),
                lines: message.headers(),
            },
            tags: [message.send_key],
            attachment: message.attachments(|file, bytes| BrevoAttachment {
                name: &file.filename,
                content: Base64(bytes),
            })?,
        };
        let request = Request::json(self.base.at("v3/smtp/email"), &email);
        Ok(request.with_credentials(&self.key))
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        Some(AttachmentLimits::megabytes(20))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        if response.is_success() {
            let id = response
                .json::<BrevoAccepted>()
                .map(|accepted| accepted.message_id);
            return response.accepted(id.as_deref());
        }
        let error = response.json::<BrevoError>();
        let (code, message) = match &error {
            Some(error) => (&*error.code, format!("{} {}", error.code, error.message)),
            None => ("", String::new()),
        };
        let outcome = match (response.status, code) {
            // No parameter is sent twice, so this refers to the key. The earlier request may have been refused; only
            // the log can tell.
            (400..=499, "duplicate_parameter" | "duplicate_request") => {
                response.unknown(Doubt::ReplayedFailure, &message)
            }
            (429, _) => response.not_sent(NotSent::Throttled, &message),
            (402, _)
            | (_, "unauthorized" | "not_enough_credits" | "account_under_validation")
            | (400, "permission_denied") => response.not_sent(NotSent::Account, &message),
            (400, "invalid_parameter") if concerns_sender(&message) => {
                response.bad_sender(&message)
            }
            (400 | 406 | 422, _) if !code.is_empty() => response.refused(&message),
            _ => response.undocumented(&message),
        };
        outcome.with_error_code(code)
    }

    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let reference = lookup.message.send_key.to_string();
        let Some(response) = responses.last() else {
            // Its "serialized array" is a list separated by commas, so a single tag is sent as it is.
            let query = [("tags", &*reference), ("limit", "100")];
            let url = self.base.query("v3/smtp/statistics/events", query);
            return LookupStep::get(url, &self.key);
        };
        let Some(found) = response.success_json::<BrevoLog>() else {
            return lookup.failed(response, "the lookup failed");
        };
        let key = lookup.message.send_key;
        let records = found.events.into_iter().map(|event| LogRecord {
            // Another tag may be a UUID too.
            reference: event.tag.to_string().contains(&reference).then_some(key),
            ..event.record()
        });
        LookupStep::by_reference(key, records)
    }

    /// The general limit for endpoints under `/v3/smtp`: <https://developers.brevo.com/docs/api-limits>.
    fn lookup_rate(&self) -> Option<Rate> {
        "300/h".parse().ok()
    }

    fn is_hidden_by(&self, header: ScopeHeader, _value: &str) -> bool {
        header == ScopeHeader::BrevoTag
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    fn credentials_test(&self) -> Option<Request> {
        Some(Request::get(self.base.at("v3/account")).with_credentials(&self.key))
    }

    fn account_restriction(&self, body: &Value) -> Option<&'static str> {
        (body["relay"]["enabled"] == false)
            .then_some("transactional email is not activated: ask Brevo's support to activate it")
    }

    fn basic_auth(&self) -> Option<&BasicAuth> {
        self.receipts.as_ref()
    }

    /// Brevo does not sign webhooks; their URL carries a user and a password.
    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let expected = self.receipts.as_ref().ok_or(WebhookError::NotConfigured)?;
        expected.check(webhook.headers)?;
        if let Ok(batch) = webhook.json::<Vec<&RawValue>>() {
            let receipts = parse_events(&batch).filter_map(receipts::BrevoEvent::receipt);
            return Ok(WebhookAction::of(receipts));
        }
        let event: receipts::BrevoEvent = webhook.json()?;
        Ok(WebhookAction::of(event.receipt()))
    }
}

fn concerns_sender(message: &str) -> bool {
    message.contains("the sender you used")
}
