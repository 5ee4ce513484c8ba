//! Twilio SMS. No idempotency key. The log is searchable by recipient and time only; our reference comes back only in
//! the webhook URL.
//!
//! Sources: its OpenAPI description of April 2026 (Messages), <https://www.twilio.com/docs/api/errors>
//! (20429: "never processed"; 20500: texts may have been sent), `/docs/usage/security` and
//! `/docs/usage/webhooks/webhook-shared-keys` (signatures), `/docs/usage/webhooks/webhooks-connection-overrides`,
//! `/docs/global-infrastructure/api-domain-migration-guide`
//! (addresses of regions).

mod errors;
mod listing;
mod receipts;

use chrono::TimeDelta;
use secrecy::SecretString;
use serde_json::Value;
use url::{Url, form_urlencoded};

use super::prelude::*;
use crate::base_url::label;
use crate::webhook;

/// The prefix of every SMS from a trial account.
const TRIAL: &str = "Sent from your Twilio trial account - ";

/// The default `settle`. The log's delay is undocumented.
const SETTLE: Duration = Duration::from_mins(15);
/// The default `retention`, and Twilio's. Accounts can lower it to 7 days.
const RETENTION: Duration = Duration::from_hours(400 * 24);
/// A record has up to 3 kB, and responses are limited to 64 KiB.
const PAGE: &str = "20";
/// Records are sorted newest first by Twilio's own criterion, so one extra day is read.
const SPARE: TimeDelta = TimeDelta::days(1);

/// Makes Twilio retry a callback up to five times, its maximum, after any failure. By default it retries only a
/// connection that timed out. Twilio neither sends nor signs this fragment.
const CONNECTION_OVERRIDES: &str = "rc=5&rp=all";

/// The regions, each with its default edge location.
const EDGES: [(&str, &str); 4] = [
    ("us1", "ashburn"),
    ("ie1", "dublin"),
    ("au1", "sydney"),
    ("jp1", "tokyo"),
];

pub(crate) const SERVICE: Service = Service {
    name: "twilio",
    carries: &[Kind::Sms],
    capability: Some(capability(SETTLE, RETENTION, true)),
    remark: "Its log cannot distinguish two identical SMS to one recipient. The delay of the log is not \
             documented; nuncio assumes 15 minutes (`settle`).",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    validity: Some(ValidityLimits::between(1, 36_000)),
    expiry_codes: &["30036"],
    suppression: SuppressionScope::Sender,
    inbound_texts: InboundTexts::WebhookOrLog,
    test_permission: Some("/twilio/messaging/messages/list"),
    extra_fields: &[ExtraField::single(
        "RiskCheck",
        ValueRule::OneOf(&["enable", "disable"]),
    )],
    example: r#"
account_sid = "AC0123456789abcdef0123456789abcdef"    # EDIT
secret = "env:TWILIO_AUTH_TOKEN"
"#,
    is_listable: true,
    // An account is reported to allow about 100 concurrent requests.
    lookup_concurrency: Some(16),
    read_export: listing::read_export,
    max_queue_wait: listing::MAX_QUEUE_WAIT,
    is_account_limit: |error_code, _| {
        errors::meaning(error_code).is_some_and(|it| it.is_account_limit)
    },
    is_account_failure: |code| {
        errors::meaning(code).is_some_and(|it| it.scope == ReceiptScope::Account)
    },
    account_throttling_codes: &["20429"],
    ..VendorFacts::NONE
};

/// The first receipt reports that the SMS left Twilio's queue, usually within seconds.
const fn capability(settle: Duration, retention: Duration, has_receipts: bool) -> Capability {
    Capability {
        dedupe: Dedupe::None,
        look_up: Lookup::ByRecipient { settle, retention },
        receipts: receipts_by_reference(has_receipts),
    }
}

struct Twilio {
    base: BaseUrl,
    /// The path of the account's messages, relative to `base`.
    messages: String,
    credentials: Credentials,
    /// The signing secrets and the webhook URL.
    receipts: Option<(Vec<SecretString>, Url)>,
    capability: Capability,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let own = address(section);
    let base = BaseUrl::read(section, common, &own);
    let account = section.required("account_sid", |value| {
        let sid = values::string(value)?;
        let is_sid = sid.starts_with("AC") && sid.chars().all(|c| c.is_ascii_alphanumeric());
        let error = "expected an account's SID, which begins with AC";
        is_sid.then_some(sid).ok_or_else(|| error.into())
    });
    let key = section.optional("api_key_sid", values::line);
    let user = key.or_else(|| account.clone()).unwrap_or_default().into();
    let credentials = section.secret_as("secret", |secret| Credentials::basic(&user, secret));
    let settle = section.optional("settle", values::duration);
    let retention = section.optional("retention", values::long_duration);
    let receipts = webhook::secrets(section, common).zip(common.receipts.clone());
    let capability = capability(
        settle.unwrap_or(SETTLE),
        retention.unwrap_or(RETENTION),
        receipts.is_some(),
    );
    AdapterSetup::new(capability, || {
        Some(Arc::new(Twilio {
            base: base?,
            messages: format!("2010-04-01/Accounts/{}/Messages.json", account?),
            credentials: credentials?,
            receipts,
            capability,
        }))
    })
}

/// Reads `region` and `edge`, and returns the API's base URL.
fn address(section: &mut Section<'_, '_>) -> String {
    let region = section.optional("region", |value| label(value, "ie1"));
    let edge = section.optional("edge", |value| label(value, "dublin"));
    if region.is_none() && edge.is_none() {
        return "https://api.twilio.com".to_owned();
    }
    let region = region.as_deref().unwrap_or(EDGES[0].0);
    let usual = EDGES.iter().find(|(of, _)| *of == region);
    let Some(edge) = edge.as_deref().or(usual.map(|(_, edge)| *edge)) else {
        section.error("region", "must be us1, ie1, au1 or jp1, or needs an `edge`");
        return String::new();
    };
    format!("https://api.{edge}.{region}.twilio.com")
}

#[derive(Deserialize)]
struct TwilioAccepted {
    sid: String,
}

#[derive(Deserialize)]
struct TwilioError {
    code: u32,
    #[serde(default)]
    message: String,
}

/// `GET …/Messages.json`.
#[derive(Deserialize)]
struct TwilioPage {
    messages: Vec<listing::TwilioListItem>,
    next_page_uri: Option<String>,
}

impl Adapter for Twilio {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let sender = message.sender()?;
        let callback = self.receipts.as_ref().map(|(_, url)| {
            let mut url = url.clone();
            let reference = message.send_key.to_string();
            url.query_pairs_mut().append_pair(REFERENCE, &reference);
            url.set_fragment(Some(CONNECTION_OVERRIDES));
            url.to_string()
        });
        let validity = message.validity.map(|seconds| seconds.to_string());
        let fields = [
            ("To", Some(message.to)),
            (
                if is_service(sender) {
                    "MessagingServiceSid"
                } else {
                    "From"
                },
                Some(sender),
            ),
            ("Body", message.content.text.as_deref()),
            ("StatusCallback", callback.as_deref()),
            ("ValidityPeriod", validity.as_deref()),
        ];
        Ok(Request::form(self.base.at(&self.messages), fields).with_credentials(&self.credentials))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        if response.is_success() {
            let sid = response.json::<TwilioAccepted>().map(|record| record.sid);
            return response.accepted(sid.as_deref());
        }
        let Some(error) = response.json::<TwilioError>() else {
            return response.throttled_or_undocumented("");
        };
        let detail = format!("{} {}", error.code, error.message);
        let code = error.code.to_string();
        let outcome = match (response.status, errors::meaning(&code)) {
            // The daily cap lasts for hours, and slowing down does not help.
            (429, Some(meaning)) if meaning.scope == ReceiptScope::Account => {
                (meaning.outcome)(response, &detail)
            }
            (429, _) => response.not_sent(NotSent::Throttled, &detail),
            (400 | 422, Some(meaning)) => (meaning.outcome)(response, &detail),
            (400 | 422, None) => response.refused(&detail),
            _ => response.undocumented(&detail),
        };
        outcome.with_error_code(&code)
    }

    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let ask = |url| LookupStep::get(url, &self.credentials);
        if responses.is_empty() {
            let query = [("To", lookup.message.to), ("PageSize", PAGE)];
            return ask(self.base.query(&self.messages, query));
        }
        let (from, until) = lookup.time_range();
        let mut records = Vec::new();
        let mut next = None;
        for response in responses {
            let Some(page) = response.success_json::<TwilioPage>() else {
                return lookup.failed(response, "the lookup failed");
            };
            let mut is_past = !page.messages.is_empty();
            for item in page.messages {
                let is_request = item.direction == "outbound-api";
                let service = item.messaging_service_sid.clone();
                let mut record = item.record();
                if record.to.as_deref() != Some(lookup.message.to) {
                    return LookupStep::failed(
                        "the log returned SMS to other recipients: it ignored the recipient filter",
                    );
                }
                is_past &= record.at < lookup.from - SPARE;
                if !is_request || !(from..=until).contains(&record.at) {
                    continue;
                }
                // A Messaging Service picks the number, so only its SID identifies our sender.
                record.from = service
                    .filter(|sid| lookup.message.sender() == Ok(sid.as_str()))
                    .or(record.from);
                if record.from.is_none() && !record.rejected {
                    return LookupStep::failed("the log has a message without its sender");
                }
                records.push(record);
            }
            next = page.next_page_uri.filter(|_| !is_past);
        }
        match next {
            Some(next) => match self.base.same_origin(&next) {
                Some(next) => ask(next),
                None => LookupStep::failed("the log's next page is on another origin"),
            },
            None => LookupStep::found(records),
        }
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    fn credentials_test(&self) -> Option<Request> {
        let url = self.base.query(&self.messages, [("PageSize", "1")]);
        Some(Request::get(url).with_credentials(&self.credentials))
    }

    /// A restricted key without the permission gets a 401 too, and so does an account without funds.
    fn credentials_fault(&self, response: &Response) -> CredentialsFault {
        match response.json::<TwilioError>() {
            Some(TwilioError { code: 70051, .. }) => CredentialsFault::MissingPermission,
            Some(error) if error.message.contains("not active") => {
                CredentialsFault::InactiveAccount(
                    "the account is not active, usually for lack of funds: see its billing in Twilio's console",
                )
            }
            _ => CredentialsFault::of_status(response.status),
        }
    }

    fn account_request(&self) -> Option<Request> {
        let account = self.messages.replace("/Messages.json", ".json");
        Some(Request::get(self.base.at(&account)).with_credentials(&self.credentials))
    }

    fn account_restriction(&self, body: &Value) -> Option<&'static str> {
        if body["status"] == "suspended" || body["status"] == "closed" {
            return Some("the account is suspended or closed: see its billing in Twilio's console");
        }
        (body["type"] == "Trial").then_some(
            "a trial account texts only verified numbers: upgrade it in Twilio's console",
        )
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let (secrets, _) = self.receipts.as_ref().ok_or(WebhookError::NotConfigured)?;
        let fields: Vec<_> = form_urlencoded::parse(webhook.body).into_owned().collect();
        receipts::verify(webhook, &fields, secrets)?;
        Ok(WebhookAction::of(receipts::parse(webhook.url, &fields)))
    }
}

/// Whether the sender is the SID of a Messaging Service, which picks the number.
fn is_service(sender: &str) -> bool {
    sender.len() == 34 && sender.starts_with("MG")
}
