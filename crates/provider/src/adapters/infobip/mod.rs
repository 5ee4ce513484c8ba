//! Infobip SMS. nuncio chooses the message id, and the log is searchable by it. A repeated id is another message,
//! unless Infobip has enabled idempotency for the account.
//!
//! If Infobip rejects a request, for example for lack of credit, the retry has a new message id. An account with
//! idempotency might otherwise drop the retry.
//!
//! Sources: <https://www.infobip.com/docs/api/channels/sms> (its description of July 2026),
//! `/docs/essentials/api-essentials/response-status-and-error-codes`,
//! `/docs/developer-resources/api-fundamentals/idempotent-message-sending`,
//! `/docs/api/platform/subscriptions-api` (delivery reports).

mod errors;
mod listing;
mod receipts;

use std::borrow::Cow;

use reqwest::header::AUTHORIZATION;
use secrecy::ExposeSecret;
use serde_json::value::RawValue;
use url::Url;

use self::listing::InfobipListItem;
use super::prelude::*;
use crate::webhook::{BasicAuth, parse_events};
use nuncio_domain::limit::rate::Rate;

/// The default `settle`. The log's delay is undocumented.
const SETTLE: Duration = Duration::from_mins(15);
/// Documented.
const RETENTION: Duration = Duration::from_hours(48);

pub(crate) const SERVICE: Service = Service {
    name: "infobip",
    carries: &[Kind::Sms],
    capability: Some(capability(SETTLE, None, true)),
    remark: "It drops a repeated message id only if you have asked it to, so nuncio replays only with `dedupe_window`. \
             The delay of its log is not documented; nuncio assumes 15 minutes (`settle`).",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    validity: Some(ValidityLimits::between(1, 48 * 3600)),
    expiry_codes: &[
        "EC_VP_EXPIRED",
        "EC_VALIDITY_EXPIRED",
        // An earlier spelling.
        "EC_VALIDITYEXPIRED",
        "EC_MESSAGE_CANCELED",
    ],
    suppression: SuppressionScope::Sender,
    inbound_texts: InboundTexts::Webhook,
    test_permission: Some("sms:logs:read"),
    extra_fields: &[
        ExtraField::single(
            "messages/0/options/regional/indiaDlt/principalEntityId",
            ValueRule::Word(64),
        ),
        ExtraField::single(
            "messages/0/options/regional/indiaDlt/contentTemplateId",
            ValueRule::Word(64),
        ),
        ExtraField::single(
            "messages/0/options/campaignReferenceId",
            ValueRule::Text(255),
        ),
    ],
    example: r#"
host = "abc12.api.infobip.com"    # EDIT
api_key = "env:INFOBIP_API_KEY"
"#,
    is_listable: true,
    dedupe_key: Some("dedupe_window"),
    // Status 18: a trial account may text only its verified numbers.
    is_account_limit: |error_code, _| error_code == "REJECTED_DESTINATION_NOT_REGISTERED",
    // A record keeps only the name of its error, or else of its status.
    is_account_failure: |code| {
        code.ends_with("_NOT_ENOUGH_CREDITS")
            || matches!(
                code,
                "REJECTED_PREPAID_PACKAGE_EXPIRED" | "EC_MONTHLY_LIMIT_REACHED"
            )
    },
    ..VendorFacts::NONE
};

/// A delivery report arrives when the carrier or the phone has the SMS, usually within a minute.
const fn capability(
    settle: Duration,
    dedupe_window: Option<Duration>,
    has_receipts: bool,
) -> Capability {
    Capability {
        dedupe: match dedupe_window {
            Some(window) => Dedupe::ClientId { window },
            None => Dedupe::None,
        },
        look_up: Lookup::ByReference {
            settle,
            retention: RETENTION,
        },
        receipts: receipts_by_reference(has_receipts),
    }
}

struct Infobip {
    base: BaseUrl,
    key: Credentials,
    receipts: Option<BasicAuth>,
    capability: Capability,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let host = section.required("host", |value| {
        let host = values::string(value)?;
        let own = format!("https://{host}");
        let is_host = Url::parse(&own).is_ok_and(|url| url.host_str() == Some(&host));
        let error = "expected your account's own host, as in \"abc12.api.infobip.com\"";
        is_host.then_some(own).ok_or_else(|| error.into())
    });
    let base = BaseUrl::read(section, common, host.as_deref().unwrap_or_default());
    let key = section.secret_as("api_key", |key| {
        let value = format!("App {}", key.expose_secret()).into();
        Credentials::header(AUTHORIZATION, &value)
    });
    let settle = section.optional("settle", values::duration);
    let dedupe_window = section.optional("dedupe_window", values::duration);
    let receipts = BasicAuth::read(section, common);
    let capability = capability(settle.unwrap_or(SETTLE), dedupe_window, receipts.is_some());
    AdapterSetup::new(capability, || {
        Some(Arc::new(Infobip {
            base: base?,
            key: key?,
            receipts,
            capability,
        }))
    })
}

/// `POST /sms/3/messages`.
#[derive(Serialize)]
struct InfobipRequest<'a> {
    messages: [InfobipSms<'a>; 1],
}

#[derive(Serialize)]
struct InfobipSms<'a> {
    sender: &'a str,
    destinations: [InfobipDestination<'a>; 1],
    content: InfobipContent<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    options: Option<InfobipOptions>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InfobipDestination<'a> {
    to: &'a str,
    message_id: Uuid,
}

#[derive(Serialize)]
struct InfobipContent<'a> {
    text: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InfobipOptions {
    validity_period: ValidityPeriod,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ValidityPeriod {
    amount: u64,
    time_unit: &'static str,
}

/// The 200 response, which also reports rejected messages.
#[derive(Deserialize)]
struct InfobipResponse<'a> {
    #[serde(borrow)]
    messages: Vec<InfobipMessage<'a>>,
}

/// A non-200 response.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct InfobipError {
    error_code: String,
    #[serde(default)]
    description: String,
}

/// `GET /sms/3/logs`.
#[derive(Deserialize)]
struct InfobipLog<'a> {
    #[serde(borrow)]
    results: Vec<InfobipListItem<'a>>,
}

/// A delivery report for several messages.
#[derive(Deserialize)]
struct InfobipReport<'a> {
    #[serde(borrow)]
    results: Vec<&'a RawValue>,
}

/// The status of one message, in responses, the log and reports.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct InfobipMessage<'a> {
    #[serde(default, borrow)]
    message_id: Cow<'a, str>,
    status: InfobipStatus<'a>,
    done_at: Option<String>,
    /// Why delivery failed, in more detail than the status.
    #[serde(default)]
    error: serde_json::Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct InfobipStatus<'a> {
    group_id: u32,
    id: u32,
    #[serde(default, borrow)]
    name: Cow<'a, str>,
    #[serde(default, borrow)]
    description: Cow<'a, str>,
}

/// Status groups.
const PENDING: u32 = 1;
const UNDELIVERABLE: u32 = 2;
const DELIVERED: u32 = 3;
const EXPIRED: u32 = 4;
const REJECTED: u32 = 5;

/// The status of a request that reused a message id.
const DUPLICATE_ID: u32 = 23;

impl InfobipMessage<'_> {
    /// Whether Infobip dropped this request as a repeat. That is no failure of the message that has the id.
    fn is_duplicate(&self) -> bool {
        (self.status.group_id, self.status.id) == (REJECTED, DUPLICATE_ID)
    }
}

impl Adapter for Infobip {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let text = InfobipSms {
            sender: message.sender()?.trim_start_matches('+'),
            destinations: [InfobipDestination {
                to: message.to.trim_start_matches('+'),
                message_id: message.send_key,
            }],
            content: InfobipContent {
                text: message.content.text.as_deref().unwrap_or_default(),
            },
            options: message.validity.map(|amount| InfobipOptions {
                validity_period: ValidityPeriod {
                    amount,
                    time_unit: "SECONDS",
                },
            }),
        };
        let body = InfobipRequest { messages: [text] };
        Ok(Request::json(self.base.at("sms/3/messages"), &body).with_credentials(&self.key))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        let taken = response.success_json::<InfobipResponse<'_>>();
        let Some([message]) = taken.as_ref().map(|taken| &*taken.messages) else {
            let problem = response.json::<InfobipError>();
            let code = problem.as_ref().map_or("", |problem| &problem.error_code);
            let detail = problem
                .as_ref()
                .map(|problem| format!("{} {}", problem.error_code, problem.description));
            return match (response.status, detail) {
                (429, detail) => response.not_sent(NotSent::Throttled, &detail.unwrap_or_default()),
                (400 | 422, Some(detail)) => response.refused(&detail).with_error_code(code),
                (_, detail) => response.undocumented(&detail.unwrap_or_default()),
            };
        };
        let status = &message.status;
        let detail = format!("{} {} {}", status.id, status.name, status.description);
        let outcome = match status.group_id {
            PENDING | DELIVERED => response.accepted(Some(&message.message_id)),
            // The id was used before, perhaps by a refused request. The log can tell; if it shows no acceptance, the
            // message needs a new id.
            _ if message.is_duplicate() => response.unknown(Doubt::ReplayedFailure, &detail),
            REJECTED => match errors::meaning(message) {
                Some(meaning) => (meaning.outcome)(response, &detail),
                None => response.refused(&detail),
            },
            _ => response.undocumented(&detail),
        };
        outcome.with_error_code(&status.name)
    }

    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let id = lookup.message.send_key.to_string();
        let Some(response) = responses.last() else {
            let url = self.base.query("sms/3/logs", [("messageId", &*id)]);
            return LookupStep::get(url, &self.key);
        };
        let Some(found) = response.success_json::<InfobipLog<'_>>() else {
            return lookup.failed(response, "the lookup failed");
        };
        let send_key = lookup.message.send_key;
        let has_duplicate = found.results.iter().any(|it| it.message.is_duplicate());
        let mut records = Vec::from_iter(
            found
                .results
                .into_iter()
                .filter_map(InfobipListItem::record),
        );
        let is_copy = |it: &LogRecord| it.reference == Some(send_key) && !it.rejected;
        if records.iter().any(is_copy) {
            // Copies share their id, so they must not be merged like the events of one message.
            records.retain(is_copy);
            LookupStep::Done(Ok(records))
        } else if has_duplicate && records.is_empty() {
            LookupStep::failed("the log has a rejected duplicate, but not the original")
        } else {
            LookupStep::by_reference(send_key, records)
        }
    }

    /// The published limit of `GET /sms/3/logs`.
    fn lookup_rate(&self) -> Option<Rate> {
        "120/m".parse().ok()
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self)
    }

    fn credentials_test(&self) -> Option<Request> {
        let url = self.base.query("sms/3/logs", [("limit", "1")]);
        Some(Request::get(url).with_credentials(&self.key))
    }

    fn basic_auth(&self) -> Option<&BasicAuth> {
        self.receipts.as_ref()
    }

    /// Infobip authenticates with the user and password of its notification profile.
    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let expected = self.receipts.as_ref().ok_or(WebhookError::NotConfigured)?;
        expected.check(webhook.headers)?;
        let report: InfobipReport<'_> = webhook.json()?;
        let receipts = parse_events(&report.results).filter_map(receipts::parse);
        let texts = parse_events(&report.results).map(receipts::InfobipInbound::receipt);
        Ok(WebhookAction::of(receipts.chain(texts)))
    }
}
