//! Vonage SMS API. No idempotency key, and the log is a paid feature. Receipts carry our reference.
//!
//! Sources: its OpenAPI description (version 1.0.10, and 1.5.1 for the statuses), <https://developer.vonage.com/en/messaging/sms>
//! (troubleshooting: the statuses), `/en/getting-started/concepts/signing-messages`.

mod listing;

use std::collections::BTreeMap;

use chrono::{DateTime, NaiveDateTime, Utc};
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;
use url::{Url, form_urlencoded};

use super::prelude::*;
use crate::webhook::{self, is_recent};
use nuncio_domain::message::segments::is_gsm;

const API_HOST: &str = "rest.nexmo.com";

/// The longest `callback` that Vonage takes, in characters.
const MAX_CALLBACK: usize = 100;

/// Vonage retries for 24 hours, possibly with the original signature.
const MAX_SIGNATURE_AGE: Duration = Duration::from_hours(25);

/// That API's webhooks have another format, and are signed with a JWT.
const MESSAGES_API: &str = "this webhook has the format of the Messages API. In Vonage's dashboard, under API \
    Settings, change the messaging API type from Messages API to SMS API";

pub(crate) const SERVICE: Service = Service {
    name: "vonage-sms",
    carries: &[Kind::Sms],
    // The first receipt is the carrier's, usually within a minute.
    capability: Some(receipts_only(true)),
    remark: "Its log costs money for each record, so nuncio reads it only to reconcile: without receipts, it cannot \
             settle a lost response on its own.",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    validity: Some(ValidityLimits {
        allowed: 20..=7 * 86_400,
        advised_min: 30 * 60,
    }),
    suppression: SuppressionScope::Sender,
    inbound_texts: InboundTexts::Webhook,
    extra_fields: &[
        ExtraField::single("entity-id", ValueRule::Word(64)),
        ExtraField::single("content-id", ValueRule::Word(64)),
        ExtraField::single("account-ref", ValueRule::Text(255)),
    ],
    example: r#"
api_key = "env:VONAGE_API_KEY"
api_secret = "env:VONAGE_API_SECRET"
"#,
    is_listable: true,
    is_listing_paid: true,
    read_export: listing::read_export,
    has_settle_key: false,
    // A trial account may text only its test numbers.
    is_account_limit: |error_code, _| error_code == "29",
    // Too many connections. Status 1 may be either limit.
    account_throttling_codes: &["10"],
    ..VendorFacts::NONE
};

struct VonageSms {
    base: BaseUrl,
    /// The API key, which names the account in a report.
    account: String,
    credentials: Credentials,
    /// The signing secrets and the webhook URL.
    receipts: Option<(Vec<SecretString>, Url)>,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let base = BaseUrl::read(section, common, &format!("https://{API_HOST}"));
    let key = section.secret("api_key").unwrap_or_default();
    let credentials = section.secret_as("api_secret", |secret| Credentials::basic(&key, secret));
    let receipts = webhook::secrets(section, common).zip(common.receipts.clone());
    if receipts
        .as_ref()
        .is_some_and(|(_, url)| url.as_str().len() > MAX_CALLBACK)
    {
        section.warn("receipts", format_args!(
            "the webhook's URL exceeds Vonage's limit of {MAX_CALLBACK} characters, so Vonage may refuse every text with \
             status 23: shorten `receipts.url`"
        ));
    }
    AdapterSetup::new(receipts_only(receipts.is_some()), || {
        Some(Arc::new(VonageSms {
            base: base?,
            account: key.expose_secret().to_owned(),
            credentials: credentials?,
            receipts,
        }))
    })
}

/// `POST /sms/json`. The HTTP status is 200 even for a refusal; each segment has its own status.
#[derive(Deserialize)]
struct VonageResponse {
    messages: Vec<VonageSegment>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct VonageSegment {
    status: String,
    message_id: Option<String>,
    #[serde(default)]
    error_text: String,
}

/// A 400 or 422 with one of Vonage's error bodies: segments of which none was accepted, a code, or problem details.
fn http_refusal(response: &Response) -> Option<Outcome> {
    let body: Value = response.is_bad_request().then(|| response.json())??;
    let problem_type = scalar(&body["type"]);
    let code = match response.json::<VonageResponse>() {
        Some(VonageResponse { messages }) if messages.iter().all(|part| part.status != "0") => {
            messages.into_iter().next()?.status
        }
        Some(_) => return None,
        None if problem_type.contains("nexmo.com") || problem_type.contains("vonage.com") => {
            String::new()
        }
        None => scalar(body.get("error-code")?),
    };
    Some(response.refused("").with_error_code(&code))
}

impl Adapter for VonageSms {
    fn capability(&self) -> Capability {
        receipts_only(self.receipts.is_some())
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let text = message.content.text.as_deref().unwrap_or_default();
        let reference = message.send_key.to_string();
        let callback = self.receipts.as_ref().map(|(_, url)| url.as_str());
        let ttl = message.validity.map(|seconds| (seconds * 1000).to_string());
        let fields = [
            ("from", Some(message.sender()?.trim_start_matches('+'))),
            ("to", Some(message.to.trim_start_matches('+'))),
            ("text", Some(text)),
            ("type", Some(if is_gsm(text) { "text" } else { "unicode" })),
            ("client-ref", Some(&reference)),
            ("callback", callback),
            ("ttl", ttl.as_deref()),
        ];
        Ok(Request::form(self.base.at("sms/json"), fields).with_credentials(&self.credentials))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        if let Some(refusal) = http_refusal(response) {
            return refusal;
        }
        let taken = response.success_json::<VonageResponse>();
        let parts = taken.map(|taken| taken.messages).unwrap_or_default();
        let Some(first) = parts.first() else {
            return response.throttled_or_undocumented("");
        };
        let Some(refused) = parts.iter().find(|part| part.status != "0") else {
            return response.accepted(first.message_id.as_deref());
        };
        let detail = format!("{} {}", refused.status, refused.error_text);
        if parts.iter().any(|part| part.status == "0") {
            let detail = format!("only some segments were accepted: {detail}");
            return response.unknown(Doubt::Unclassified, &detail);
        }
        let outcome = match &*refused.status {
            // The rate or connection limit.
            "1" | "10" => response.not_sent(NotSent::Throttled, &detail),
            "15" => response.bad_sender(&detail),
            // Wrong credentials or signature, a blocked account, no credit, or an invalid webhook.
            "4" | "8" | "9" | "11" | "14" | "23" | "32" => {
                response.not_sent(NotSent::Account, &detail)
            }
            "6" => response.unroutable(&detail),
            // Barred, too long, blocked by the provider, not on the allowlist.
            "7" | "12" | "17" | "29" => response.blocked(&detail),
            // Deactivated.
            "33" => response.bad_recipient(&detail),
            "5" => response.unknown(Doubt::ServerError, &detail),
            other if matches!(other.parse::<u32>(), Ok(1..)) => response.refused(&detail),
            _ => response.undocumented(&detail),
        };
        outcome.with_error_code(&refused.status)
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    fn credentials_test(&self) -> Option<Request> {
        Some(Request::get(self.base.at("account/get-balance")).with_credentials(&self.credentials))
    }

    fn account_restriction(&self, body: &Value) -> Option<&'static str> {
        (body["value"].as_f64()? <= 0.0)
            .then_some("the account has no credit: top it up, unless it is postpaid")
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let (secrets, _) = self.receipts.as_ref().ok_or(WebhookError::NotConfigured)?;
        let fields = fields(webhook)?;
        check(&fields, secrets)?;
        let timestamp = fields.get("timestamp").map_or("", |text| text);
        is_recent(timestamp, webhook.now, MAX_SIGNATURE_AGE)?;
        Ok(WebhookAction::of(receipt(&fields)))
    }
}

/// Depending on the account's settings, a receipt is in the query, a form or JSON.
fn fields(webhook: &WebhookRequest<'_>) -> Result<BTreeMap<String, String>, WebhookError> {
    if webhook.body.is_empty() {
        return Ok(webhook.url.query_pairs().into_owned().collect());
    }
    let is_json = webhook
        .header("content-type")
        .is_some_and(|kind| kind.contains("json"));
    if !is_json {
        return Ok(form_urlencoded::parse(webhook.body).into_owned().collect());
    }
    let fields: BTreeMap<String, Value> = webhook.json()?;
    let text = |value: Value| match value.as_str() {
        Some(text) => text.to_owned(),
        None => value.to_string(),
    };
    Ok(fields
        .into_iter()
        .map(|(name, value)| (name, text(value)))
        .collect())
}

/// The signature covers all other fields, sorted by name, with `&` and `=` replaced in values.
fn check(fields: &BTreeMap<String, String>, secrets: &[SecretString]) -> Result<(), WebhookError> {
    let cause = match fields.contains_key("message_uuid") {
        true => MESSAGES_API,
        false => "no signature",
    };
    let signature = (fields.get("sig")).ok_or(WebhookError::Unauthenticated(cause))?;
    let others = fields.iter().filter(|(name, _)| *name != "sig");
    let signed = others.map(|(name, value)| format!("&{name}={}", value.replace(['&', '='], "_")));
    webhook::verify_hex_hmac(secrets, &signed.collect::<String>(), signature)
}

fn receipt(fields: &BTreeMap<String, String>) -> Option<Receipt> {
    let field = |name| fields.get(name).map(String::as_str);
    if let (None, Some(body)) = (field("status"), field("text")) {
        let mut text = InboundText::new(field("messageId"), field("msisdn")?, field("to"), body);
        // One part of a longer text.
        text.keyword = text.keyword.filter(|_| field("concat-ref").is_none());
        text.is_continuation = field("concat-ref").is_some() && field("concat-part") != Some("1");
        // In UTC, with or without an offset.
        let at = field("message-timestamp")
            .and_then(|at| NaiveDateTime::parse_and_remainder(at, "%Y-%m-%d %H:%M:%S").ok());
        return Some(inbound(text, at.map(|(at, _)| at.and_utc())));
    }
    let at = field("timestamp").and_then(|seconds| seconds.parse().ok());
    let reference = field("client-ref").and_then(|text| text.parse().ok());
    // Each segment has its own id, which must not look like a duplicate message.
    let id = field("messageId").filter(|_| reference.is_none());
    Some(Receipt {
        reference,
        provider_id: id.and_then(clean_id),
        at: at.and_then(|at| DateTime::<Utc>::from_timestamp(at, 0)),
        ..parse_status(field("status")?, field("err-code").unwrap_or_default())?
    })
}

/// Interprets the status and error code of a receipt or a log record.
fn parse_status(status: &str, code: &str) -> Option<Receipt> {
    let delivery = match status {
        "accepted" | "buffered" | "unknown" => Delivery::Forwarded,
        "delivered" => Delivery::Delivered,
        "expired" | "failed" | "rejected" | "deleted" => Delivery::Undelivered,
        _ => return None,
    };
    let receipt = Receipt {
        text: sanitize(code, 100),
        ..status_receipt(delivery, code)
    };
    Some(explained(receipt, meaning(code)))
}

/// The statuses of responses are other numbers.
///
/// Source: <https://developer.vonage.com/messaging/sms/guides/delivery-receipts>.
fn meaning(code: &str) -> Option<Meaning> {
    Some(match code {
        "8" | "99" => Meaning::NETWORK,
        "11" => Meaning::NO_ROUTE,
        // Not registered for the US (39) or India.
        "39" | "50" | "51" => Meaning::SENDER,
        "2" | "3" | "4" | "7" | "12" | "13" | "14" | "15" => Meaning::RECIPIENT,
        "6" => Meaning::BLOCKED,
        "9" => Meaning::opt_out(),
        "1" => Meaning::UNCLEAR,
        _ => return None,
    })
}
