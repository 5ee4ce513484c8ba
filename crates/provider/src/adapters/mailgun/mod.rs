//! Mailgun email. No idempotency key; the event log is reliable after 30 minutes.
//!
//! Sources: <https://documentation.mailgun.com/docs/mailgun/api-reference/> (messages, events), its
//! page on polling events (a page of the log can be trusted once it is half an hour old), and on
//! securing webhooks.

mod event;
mod listing;

use secrecy::SecretString;
use sha2::{Digest, Sha256};

use self::event::MailgunEvent;
use super::prelude::*;
use crate::log::spellings;
use crate::mime;
use crate::multipart::FilePart;
use crate::webhook::{self, is_recent};

/// Mailgun's documented delay until an empty page is reliable.
const SETTLE: Duration = Duration::from_mins(30);
/// The default `retention`. Free accounts keep events for a day, others for up to 30.
const RETENTION: Duration = Duration::from_hours(24);
/// An event has up to 2.5 kB, and responses are limited to 64 KiB.
const PAGE: &str = "25";
/// Mailgun retries for 8 hours, possibly with the original signature. The signature does not cover the event, so a
/// captured one allows forgery for this long.
const MAX_SIGNATURE_AGE: Duration = Duration::from_hours(9);

/// Otherwise the recipient could see the reference in a header.
const HIDE_REFERENCE: (&str, Option<&str>) = ("o:suppress-headers", Some("X-Mailgun-Variables"));

/// Mailgun responds with 401 to a valid key if the domain is in its other region.
const REGION_HINT: &str =
    "; check `api_key`, and that `region` (us by default, or eu) is the domain's";

const REGIONS: &[(&str, &str)] = &[
    ("us", "https://api.mailgun.net"),
    ("eu", "https://api.eu.mailgun.net"),
];

pub(crate) const SERVICE: Service = Service {
    name: "mailgun",
    carries: &[Kind::Email],
    capability: Some(capability(RETENTION, true)),
    remark: "Its log is kept for a day on free accounts, longer on others (`retention`). A sending key \
             cannot read it, so set a `log_key`.",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    validity: Some(ValidityLimits::between(5 * 60, 86_400)),
    suppression: SuppressionScope::Domain { key: "domain" },
    extra_fields: &[ExtraField::new(
        "o:tag",
        FieldShape::List(3),
        ValueRule::Ascii(128),
    )],
    example: r#"
domain = "mg.example.com"    # EDIT
region = "us"    # or "eu"
api_key = "env:MAILGUN_API_KEY"    # a sending key cannot read the log
"#,
    is_listable: true,
    read_export: listing::read_export,
    has_settle_key: false,
    sends_mime: true,
    details: DetailLimits {
        // It documents no limit, but a header line has one.
        takes_name: |mailbox| mailbox.len() <= mime::MAX_WORD_BYTES,
        control_headers: &["x-mailgun-"],
        ..DetailLimits::NONE
    },
    // A sandbox domain or a free account may write only to its authorized recipients.
    is_account_limit: |_, text| text.contains("for test purposes only"),
    ..VendorFacts::NONE
};

/// `accepted` arrives immediately, the delivery usually within a minute.
const fn capability(retention: Duration, has_receipts: bool) -> Capability {
    Capability {
        dedupe: Dedupe::None,
        look_up: Lookup::ByReference {
            settle: SETTLE,
            retention,
        },
        receipts: receipts_by_reference(has_receipts),
    }
}

struct Mailgun {
    base: BaseUrl,
    domain: String,
    sending: Credentials,
    reading: Credentials,
    signing_key: Option<Vec<SecretString>>,
    capability: Capability,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let region = section.optional("region", values::choice(REGIONS));
    let base = BaseUrl::read(section, common, region.unwrap_or(REGIONS[0].1));
    let domain = section.required("domain", |value| {
        let domain = values::line(value)?;
        let is_name = |c: char| c.is_ascii_alphanumeric() || "-.".contains(c);
        let well = domain.chars().all(is_name);
        well.then_some(domain)
            .ok_or_else(|| "expected the sending domain".into())
    });
    let api = "api".to_owned().into();
    let sending = section.secret_as("api_key", |key| Credentials::basic(&api, key));
    let reading = if section.has("log_key") {
        section.secret_as("log_key", |key| Credentials::basic(&api, key))
    } else {
        section.take("log_key");
        sending.clone()
    };
    let retention = section.optional("retention", values::long_duration);
    let signing_key = webhook::secrets(section, common);
    let capability = capability(retention.unwrap_or(RETENTION), signing_key.is_some());
    AdapterSetup::new(capability, || {
        Some(Arc::new(Mailgun {
            base: base?,
            domain: domain?,
            sending: sending?,
            reading: reading?,
            signing_key,
            capability,
        }))
    })
}

#[derive(Deserialize)]
struct MailgunResponse {
    id: Option<String>,
    #[serde(default)]
    message: String,
}

/// `GET /v3/{domain}/events`.
#[derive(Deserialize)]
struct MailgunLog {
    items: Vec<MailgunEvent>,
    paging: Paging,
}

#[derive(Deserialize)]
struct Paging {
    next: String,
}

impl Mailgun {
    /// Only `to` receives the email, whatever its To and Cc say.
    fn mime_request(&self, message: &Message<'_>, reference: &str) -> Result<Request, RenderError> {
        let mut email = mime::build(message)?;
        // It would become Mailgun's id, which must differ between copies and between sends to reveal a duplicate.
        email.headers_mut().remove_raw("Message-ID");
        let bytes = email.formatted();
        let file = FilePart {
            field: "message",
            filename: "message.eml",
            content_type: "message/rfc822",
            sha256: Sha256::digest(&bytes).into(),
            bytes: &bytes,
        };
        let validity = deliver_within(message);
        let fields = [
            ("to", Some(message.to)),
            ("v:ref", Some(reference)),
            HIDE_REFERENCE,
            ("o:deliver-within", validity.as_deref()),
        ];
        let url = self.base.at(&format!("v3/{}/messages.mime", self.domain));
        let fields = fields.into_iter().chain(tracking_fields(message));
        Ok(Request::multipart(url, fields, &[file]).with_credentials(&self.sending))
    }
}

/// The validity in whole minutes, such as `30m` or `1h30m`.
fn deliver_within(message: &Message<'_>) -> Option<String> {
    let minutes = message.validity? / 60;
    Some(match minutes / 60 {
        0 => format!("{minutes}m"),
        hours => format!("{hours}h{}m", minutes % 60),
    })
}

/// Only the two specific options are documented to override the domain's settings.
fn tracking_fields<'f>(message: &Message<'_>) -> [(&'f str, Option<&'f str>); 3] {
    ["o:tracking", "o:tracking-clicks", "o:tracking-opens"]
        .map(|name| (name, message.untracked.then_some("no")))
}

impl Adapter for Mailgun {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let content = message.content;
        let reference = message.send_key.to_string();
        // Its `inline` field is only for files with an id.
        if message.needs_mime() || content.attachments.iter().any(|file| file.is_inline) {
            return self.mime_request(message, &reference);
        }
        let headers = message.headers().into_iter();
        let headers: Vec<_> = headers
            .map(|(name, value)| (format!("h:{name}"), value))
            .collect();
        let headers = headers.iter().map(|(name, value)| (&**name, Some(*value)));
        let (to, reply_to) = (message.recipient(), message.joined_reply_to());
        let validity = deliver_within(message);
        let fields = [
            ("from", Some(message.sender()?)),
            ("to", Some(&*to)),
            ("subject", content.subject.as_deref()),
            ("text", content.text.as_deref()),
            ("html", content.html.as_deref()),
            ("h:Reply-To", reply_to.as_deref()),
            ("v:ref", Some(&reference)),
            HIDE_REFERENCE,
            ("o:deliver-within", validity.as_deref()),
        ];
        let url = self.base.at(&format!("v3/{}/messages", self.domain));
        let files = message.attachments(|attachment, bytes| {
            // Mailgun uses the name of an inline file as its content id.
            let (field, filename) = match attachment.inline_id() {
                Some(id) => ("inline", id),
                None => ("attachment", &*attachment.filename),
            };
            FilePart {
                field,
                filename,
                content_type: attachment.simple_type(),
                sha256: attachment.sha256,
                bytes,
            }
        })?;
        let fields = fields
            .into_iter()
            .chain(headers)
            .chain(tracking_fields(message));
        let request = match files.is_empty() {
            true => Request::form(url, fields),
            false => Request::multipart(url, fields, &files),
        };
        Ok(request.with_credentials(&self.sending))
    }

    fn remaining_tracking(&self) -> Option<&'static str> {
        None
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        Some(AttachmentLimits::megabytes(25))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        let text = response.json::<MailgunResponse>();
        let detail = text.as_ref().map_or("", |text| &text.message);
        match response.status {
            200 => {
                let id = text.as_ref().and_then(|text| text.id.as_deref());
                response.accepted(id.map(|id| id.trim_matches(['<', '>'])))
            }
            401 => Outcome::NotSent {
                cause: NotSent::Account,
                retry_after: None,
                text: response.text(detail) + REGION_HINT,
            },
            // 420: the domain's limit on recipients per period.
            420 | 429 => response.not_sent(NotSent::Throttled, detail),
            // The domain may not send (yet); the email is not at fault.
            400 if detail.contains("not allowed to send") => {
                response.not_sent(NotSent::Account, detail)
            }
            400 if text.is_some() => response.refused(detail),
            422 if !detail.is_empty() => response.refused(detail),
            413 => response.refused(detail),
            _ => response.undocumented(detail),
        }
    }

    /// Pages through the recipient's events until an empty page, for each spelling of the address.
    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let reference = lookup.message.send_key;
        let spellings = spellings(lookup.message.to);
        let mut ours = Vec::new();
        let mut has_unreadable = false;
        let mut read = 0;
        let mut next = None;
        for response in responses {
            let Some(page) = response.success_json::<MailgunLog>() else {
                return lookup.failed(response, "the lookup failed");
            };
            for event in &page.items {
                match event.is_ours(&reference.to_string()) {
                    Some(true) => ours.push(event.record()),
                    Some(false) => {}
                    None => has_unreadable |= event.is_within(lookup),
                }
            }
            read += usize::from(page.items.is_empty());
            next = (!page.items.is_empty()).then_some(page.paging.next);
        }
        if ours.iter().any(|record| !record.rejected) {
            return LookupStep::found(ours);
        }
        let url = match (next, spellings.get(read)) {
            (Some(next), _) => match self.base.same_origin(&next) {
                Some(url) => url,
                None => return LookupStep::failed("the log's next page is on another origin"),
            },
            (None, Some(to)) => {
                let begin = lookup.time_range().0.timestamp().to_string();
                let query = [
                    ("recipient", &**to),
                    ("begin", &begin),
                    ("ascending", "yes"),
                    ("limit", PAGE),
                ];
                self.base
                    .query(&format!("v3/{}/events", self.domain), query)
            }
            (None, None) => return LookupStep::among(ours, has_unreadable),
        };
        LookupStep::get(url, &self.reading)
    }

    fn is_hidden_by(&self, header: ScopeHeader, _value: &str) -> bool {
        header == ScopeHeader::MailgunVariables
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    /// Posts an empty email, which is rejected: a sending key permits nothing else. The lookup test covers the log key.
    fn credentials_test(&self) -> Option<Request> {
        let url = self.base.at(&format!("v3/{}/messages", self.domain));
        Some(Request::form(url, []).with_credentials(&self.sending))
    }

    fn check_credentials(&self, response: &Response) -> Result<(), String> {
        if response.status == 401 {
            return Err(response.text("") + REGION_HINT);
        }
        let is_refused = response.status == 400 && response.json::<MailgunResponse>().is_some();
        is_refused.then_some(()).ok_or_else(|| response.text(""))
    }

    fn account_restriction(&self, body: &serde_json::Value) -> Option<&'static str> {
        if self.domain.starts_with("sandbox") && self.domain.ends_with(".mailgun.org") {
            return Some(
                "a sandbox domain reaches only authorized recipients: add your own domain",
            );
        }
        let is_disabled = body["message"].as_str()?.contains("not allowed to send");
        is_disabled.then_some("the domain may not send: verify it, and activate the account")
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let key = self
            .signing_key
            .as_ref()
            .ok_or(WebhookError::NotConfigured)?;
        let posted: MailgunWebhook = webhook.json()?;
        posted.signature.check(key, webhook)?;
        let receipt = posted.event_data.and_then(|event| event.receipt());
        Ok(WebhookAction::of(receipt))
    }
}

/// A webhook body: one event.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct MailgunWebhook {
    signature: MailgunSignature,
    event_data: Option<MailgunEvent>,
}

#[derive(Deserialize)]
struct MailgunSignature {
    timestamp: String,
    token: String,
    signature: String,
}

impl MailgunSignature {
    fn check(
        &self,
        keys: &[SecretString],
        webhook: &WebhookRequest<'_>,
    ) -> Result<(), WebhookError> {
        let signed = format!("{}{}", self.timestamp, self.token);
        webhook::verify_hex_hmac(keys, &signed, &self.signature)?;
        is_recent(&self.timestamp, webhook.now, MAX_SIGNATURE_AGE)
    }
}
