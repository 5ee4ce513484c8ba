//! Bird SMS. The message list is searchable by tag. Requests have an idempotency key, but are never replayed: Bird keeps
//! a key only once its request has ended with 2xx or 4xx, and after a lost response nobody knows whether it has.
//!
//! Bird releases the key of an unfinished request after about 30 s, so a replay after a timeout could be a second text.
//!
//! Each request still has an `Idempotency-Key`. A resend of a message in doubt keeps that key, so Bird drops the resend
//! if it has stored an acceptance of the first request.
//!
//! If Bird refuses a request, for example for lack of credit, it repeats that response for the same key, even after the
//! account is paid. The retry therefore has a new key. If the refusal itself was lost, the message gets a new key after
//! Bird has repeated the refusal, once the log proves that the message was not sent or the policy resends it.
//!
//! A receipt with `insufficient_balance` makes the provider unavailable.
//!
//! Sources: <https://bird.com/docs/api/idempotency>, `/docs/api/errors`, `/docs/guides/sms/events`,
//! `/docs/guides/sms/opt-outs-and-keywords`, and its SDKs of August and October 2026. The older MessageBird API is not
//! supported.

mod listing;

use chrono::{DateTime, Utc};

use self::listing::BirdListItem;
use super::prelude::*;
use crate::standard_webhooks::{STANDARD_NAMES, SigningSecret};
use nuncio_domain::gate::consent::Keyword;

/// The default `settle`. The list's delay is undocumented.
const SETTLE: Duration = Duration::from_mins(15);
/// The default `retention`, which is also undocumented.
const RETENTION: Duration = Duration::from_hours(7 * 24);

const CATEGORIES: &[(&str, &str)] = &[
    ("transactional", "transactional"),
    ("authentication", "authentication"),
    ("service", "service"),
    ("marketing", "marketing"),
];

pub(crate) const SERVICE: Service = Service {
    name: "bird",
    carries: &[Kind::Sms],
    capability: Some(capability(SETTLE, RETENTION, true)),
    remark: "The delay and the retention of its message list are not documented; nuncio assumes 15 minutes \
             (`settle`) and 7 days (`retention`).",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    suppression: SuppressionScope::Sender,
    inbound_texts: InboundTexts::Webhook,
    test_permission: Some("read access to SMS messages"),
    extra_fields: &[ExtraField::new(
        "tags",
        FieldShape::Pairs {
            max: 19,
            names: ValueRule::Word(32),
            keys: ["name", "value"],
        },
        ValueRule::Word(64),
    )],
    example: r#"
api_key = "env:BIRD_API_KEY"
category = "transactional"    # Bird's category for every SMS: campaigns need a second provider with "marketing"
"#,
    is_listable: true,
    stores_responses: true,
    // The country is not among the workspace's destinations.
    is_account_limit: |error_code, text| {
        error_code == "E12020" || text.contains("SMSDestinationNotEnabled")
    },
    is_account_failure: |code| meaning(code).is_some_and(|it| it.scope == ReceiptScope::Account),
    ..VendorFacts::NONE
};

/// `sms.accepted` arrives immediately.
const fn capability(settle: Duration, retention: Duration, has_receipts: bool) -> Capability {
    Capability {
        dedupe: Dedupe::None,
        look_up: Lookup::ByReference { settle, retention },
        receipts: receipts_by_reference(has_receipts),
    }
}

struct Bird {
    base: BaseUrl,
    key: Credentials,
    category: &'static str,
    signing: Option<SigningSecret>,
    capability: Capability,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    // An API key contains its region.
    let region = section.inspect_secret("api_key", |key| {
        let region = key.split('_').nth(1).filter(|region| {
            !region.is_empty() && region.chars().all(|c| c.is_ascii_alphanumeric())
        });
        let error = || "expected a key such as \"bk_eu1_…\"".to_owned();
        region.map(str::to_owned).ok_or_else(error)
    });
    let region = region.as_deref().unwrap_or("eu1");
    let key = section.secret_as("api_key", Credentials::bearer);
    let own = format!("https://{region}.platform.bird.com");
    let base = BaseUrl::read(section, common, &own);
    let category = section.optional("category", values::choice(CATEGORIES));
    let settle = section.optional("settle", values::duration);
    let retention = section.optional("retention", values::long_duration);
    let signing = SigningSecret::read(section, common);
    let capability = capability(
        settle.unwrap_or(SETTLE),
        retention.unwrap_or(RETENTION),
        signing.is_some(),
    );
    AdapterSetup::new(capability, || {
        Some(Arc::new(Bird {
            base: base?,
            key: key?,
            category: category.unwrap_or(CATEGORIES[0].1),
            signing,
            capability,
        }))
    })
}

/// `POST /v1/sms/messages`. The list can be searched by tags only, and events carry the metadata.
#[derive(Serialize)]
struct BirdSms<'a> {
    to: &'a str,
    from: &'a str,
    text: &'a str,
    category: &'static str,
    tags: [ReferenceTag; 1],
    metadata: Reference,
}

/// A message, in the send response and in the list.
#[derive(Deserialize)]
struct BirdMessage {
    id: String,
    /// Has another shape in the messages of other applications.
    metadata: Option<serde_json::Value>,
}

/// `GET /v1/sms/messages`.
#[derive(Deserialize)]
struct BirdPage {
    data: Vec<BirdListItem>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
struct BirdError {
    error: BirdErrorDetails,
}

#[derive(Deserialize)]
struct BirdErrorDetails {
    code: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    message: String,
}

impl Adapter for Bird {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let reference = message.send_key;
        let text = BirdSms {
            to: message.to,
            from: message.sender()?,
            text: message.content.text.as_deref().unwrap_or_default(),
            category: self.category,
            tags: [ReferenceTag::new(reference)],
            metadata: Reference { reference },
        };
        let (name, value) = message.idempotency_key();
        Ok(Request::json(self.base.at("v1/sms/messages"), &text)
            .header(name, value)
            .with_credentials(&self.key))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        let again = response.headers.contains_key("idempotency-replay");
        if response.is_success() {
            let id = response.json::<BirdMessage>().map(|record| record.id);
            let id = id.as_deref().filter(|id| !id.is_empty());
            return match again && id.is_some() {
                true => response.already_accepted(id),
                false => response.accepted(id),
            };
        }
        let (code, detail, concerns_sender) = match response.json::<BirdError>() {
            Some(BirdError { error }) => {
                let detail = format!("{} {} {}", error.code, error.name, error.message);
                // SMSNoEligibleSender, SMSSenderNotConfigured, SMSSenderReserved, SenderCategoryNotPermitted.
                (error.code, detail, error.name.contains("Sender"))
            }
            None => Default::default(),
        };
        let outcome = match (response.status, &*code) {
            // Opted out of this sender, or of the whole workspace.
            (400..=499, "E12077" | "E25000") => response.opted_out(&detail),
            (409, "E01004") => response.unknown(Doubt::InProgress, &detail),
            (409, "E01005") => response.unknown(Doubt::KeyMismatch, &detail),
            // This error is replayed for hours even after its cause is fixed, so the message needs a new key.
            (401..=403 | 429, _) if again => response.unknown(Doubt::ReplayedFailure, &detail),
            (422, _) if again && concerns_sender && !response.own_sender => {
                response.unknown(Doubt::ReplayedFailure, &detail)
            }
            (429, _) => response.not_sent(NotSent::Throttled, &detail),
            // 402: out of credit.
            (401..=403, _) => response.not_sent(NotSent::Account, &detail),
            (422, _) if concerns_sender => response.bad_sender(&detail),
            (400 | 422, _) if !code.is_empty() => response.refused(&detail),
            _ => response.undocumented(&detail),
        };
        outcome.with_error_code(&code)
    }

    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let wanted = lookup.message.send_key;
        let tag = format!("{REFERENCE}:{wanted}");
        let mut ours = Vec::new();
        let mut cursor = None;
        for response in responses {
            let Some(page) = response.success_json::<BirdPage>() else {
                return lookup.failed(response, "the lookup failed");
            };
            for item in page.data {
                let record = item.record().unwrap_or_default();
                if record.reference != Some(wanted) {
                    return LookupStep::by_reference(wanted, [record]);
                }
                ours.push(record);
            }
            cursor = page.next_cursor;
        }
        if !responses.is_empty() && cursor.is_none() {
            return LookupStep::found(ours);
        }
        let mut query = vec![("tag", &*tag)];
        query.extend(cursor.as_deref().map(|cursor| ("starting_after", cursor)));
        let url = self.base.query("v1/sms/messages", query);
        LookupStep::get(url, &self.key)
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    fn credentials_test(&self) -> Option<Request> {
        let url = self.base.query("v1/sms/messages", [("limit", "1")]);
        Some(Request::get(url).with_credentials(&self.key))
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let signing = self.signing.as_ref().ok_or(WebhookError::NotConfigured)?;
        signing.check(webhook, &STANDARD_NAMES)?;
        let event: BirdEvent = webhook.json()?;
        Ok(WebhookAction::of(event.receipt()))
    }
}

/// A webhook body: one event, not necessarily about an SMS.
#[derive(Deserialize)]
struct BirdEvent {
    #[serde(rename = "type")]
    kind: String,
    timestamp: Option<DateTime<Utc>>,
    data: BirdEventData,
}

/// Events of other products use some of these names for lists or objects.
#[derive(Default, Deserialize)]
#[serde(default)]
struct BirdEventData {
    to: serde_json::Value,
    from: serde_json::Value,
    text: serde_json::Value,
    /// The person whom a suppression protects.
    destination: serde_json::Value,
    /// The sender that it blocks.
    originator: serde_json::Value,
    sms_id: Option<String>,
    metadata: Option<serde_json::Value>,
    error: Option<BirdDeliveryError>,
}

/// Why delivery failed.
#[derive(Deserialize)]
struct BirdDeliveryError {
    code: String,
}

impl BirdEvent {
    fn receipt(self) -> Option<Receipt> {
        let data = &self.data;
        let text = match &*self.kind {
            "sms.received" => InboundText::new(
                data.sms_id.as_deref(),
                data.from.as_str()?,
                data.to.as_str(),
                &scalar(&data.text),
            ),
            // Whatever its reason, it has the scope of a STOP to that sender, and a spare must not bypass it.
            "sms_suppression.created" => InboundText {
                keyword: Some(Keyword::Stop),
                ..InboundText::new(
                    None,
                    data.destination.as_str()?,
                    data.originator.as_str(),
                    "",
                )
            },
            _ => return self.delivery_report(),
        };
        Some(inbound(text, self.timestamp))
    }

    fn delivery_report(self) -> Option<Receipt> {
        let receipt = Receipt {
            reference: Reference::parse(self.data.metadata),
            provider_id: self.data.sms_id.as_deref().and_then(clean_id),
            at: self.timestamp,
            ..parse_status(self.kind.strip_prefix("sms.")?, self.data.error)?
        };
        Some(receipt.sent_to(self.data.to.as_str()))
    }
}

/// Interprets the status of an event or a listed message.
fn parse_status(status: &str, error: Option<BirdDeliveryError>) -> Option<Receipt> {
    let delivery = match status {
        "accepted" => Delivery::Accepted,
        "sent" => Delivery::Forwarded,
        "delivered" => Delivery::Delivered,
        "undelivered" | "failed" | "rejected" | "expired" | "canceled" => Delivery::Undelivered,
        _ => return None,
    };
    let code = error.map(|error| error.code).unwrap_or_default();
    let receipt = Receipt {
        text: sanitize(&code, 100),
        ..status_receipt(delivery, &code)
    };
    Some(explained(receipt, meaning(&code)))
}

/// Responses have other codes.
fn meaning(code: &str) -> Option<Meaning> {
    Some(match code {
        "provider_unavailable" => Meaning::NETWORK,
        "insufficient_balance" => Meaning::ACCOUNT,
        "sender_unregistered" => Meaning::SENDER,
        "invalid_destination" | "unreachable" | "landline_unreachable" => Meaning::RECIPIENT,
        "blocked_by_carrier"
        | "blocked_by_fraud_protection"
        | "blocked_by_recipient"
        | "content_rejected" => Meaning::BLOCKED,
        "recipient_opted_out" => Meaning::opt_out(),
        "unknown" => Meaning::UNCLEAR,
        _ => return None,
    })
}
