//! AWS End User Messaging SMS. No idempotency key and no log; events are the only evidence.
//!
//! Sources: <https://docs.aws.amazon.com/pinpoint/latest/apireference_smsvoicev2/> and its machine-
//! readable description (`SendTextMessage`, `ConflictException`), the user guide's pages on event
//! types and their format.

use chrono::{DateTime, Utc};
use reqwest::header::{CONTENT_TYPE, HeaderName, HeaderValue};

use super::aws::sns::SnsTopic;
use super::aws::{Aws, AwsError, configuration_set, message_id};
use super::prelude::*;

const TARGET: HeaderName = HeaderName::from_static("x-amz-target");

pub(crate) const SERVICE: Service = Service {
    name: "aws-sms",
    carries: &[Kind::Sms],
    // The delay of the first event (queued or pending) is undocumented. A carrier's report can take 3 days and is not awaited.
    capability: Some(receipts_only(true)),
    remark: "It has no log to search: without its events, nuncio cannot settle a lost response.",
    facts: FACTS,
    read,
};

const FACTS: VendorFacts = VendorFacts {
    validity: Some(ValidityLimits::between(5, 72 * 3600)),
    expiry_codes: &["TEXT_TTL_EXPIRED"],
    suppression: SuppressionScope::SenderList,
    inbound_texts: InboundTexts::Webhook,
    test_permission: Some("sms-voice:DescribeAccountAttributes"),
    extra_fields: &[
        ExtraField::single(
            "DestinationCountryParameters/IN_ENTITY_ID",
            ValueRule::Word(64),
        ),
        ExtraField::single(
            "DestinationCountryParameters/IN_TEMPLATE_ID",
            ValueRule::Word(64),
        ),
        ExtraField::new(
            "Context",
            FieldShape::Map {
                max: 4,
                names: ValueRule::Word(100),
            },
            ValueRule::Text(800),
        ),
    ],
    example: super::aws::EXAMPLE,
    // The sandbox, or a country that is not enabled. The reason of a protect configuration is too long for a code.
    is_account_limit: |_, text| {
        [
            "DESTINATION_PHONE_NUMBER_NOT_VERIFIED",
            "DESTINATION_COUNTRY_BLOCKED",
            "COUNTRY_NOT_ENABLED",
        ]
        .iter()
        .any(|reason| text.contains(reason))
    },
    ..VendorFacts::NONE
};

struct AwsSms {
    aws: Aws,
    configuration_set: Option<String>,
    topic: Option<SnsTopic>,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let aws = Aws::read(section, common, "sms-voice", "sms-voice");
    let configuration_set = configuration_set(section);
    let topic = SnsTopic::read(section, common);
    AdapterSetup::new(receipts_only(topic.is_some()), || {
        Some(Arc::new(AwsSms {
            aws: aws?,
            configuration_set,
            topic,
        }))
    })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SendTextMessage<'a> {
    destination_phone_number: &'a str,
    /// If absent, AWS picks one of the account's.
    #[serde(skip_serializing_if = "Option::is_none")]
    origination_identity: Option<&'a str>,
    message_body: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    configuration_set_name: Option<&'a str>,
    /// Seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    time_to_live: Option<u64>,
    context: Reference,
}

impl Adapter for AwsSms {
    fn capability(&self) -> Capability {
        receipts_only(self.topic.is_some())
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let body = SendTextMessage {
            destination_phone_number: message.to,
            origination_identity: message.sender().ok(),
            message_body: message.content.text.as_deref().unwrap_or_default(),
            configuration_set_name: self.configuration_set.as_deref(),
            time_to_live: message.validity,
            context: Reference {
                reference: message.send_key,
            },
        };
        Ok(self.call("PinpointSMSVoiceV2.SendTextMessage", &body))
    }

    fn outcome(&self, response: &Response) -> Outcome {
        if let Some(id) = message_id(response) {
            return response.accepted(Some(&id));
        }
        let error = AwsError::of(response);
        let detail = error.detail();
        if let Some(cause) = error.not_sent() {
            return response.not_sent(cause, &detail);
        }
        let outcome = match (&*error.name, &*error.reason) {
            ("ConflictException", "DESTINATION_PHONE_NUMBER_OPTED_OUT") => {
                response.opted_out(&detail)
            }
            // An unverified number while the account is in the sandbox, or a blocked country or number.
            ("ConflictException" | "ValidationException", reason)
                if reason.starts_with("DESTINATION_") =>
            {
                response.blocked(&detail)
            }
            // This kind of sender is not allowed in that country.
            (
                "ValidationException",
                "INTERNATIONAL_SENDING_NOT_SUPPORTED"
                | "INVALID_IDENTITY_FOR_DESTINATION_COUNTRY"
                | "SENDER_ID_NOT_SUPPORTED",
            ) => response.unroutable(&detail),
            // The account has no sender for that country, or none at all.
            (_, "NO_ORIGINATION_IDENTITIES_FOUND") => response.bad_sender(&detail),
            (
                "ValidationException",
                "SENDER_ID_NOT_REGISTERED" | "SENDER_ID_REQUIRES_REGISTRATION",
            ) => response.bad_sender(&detail),
            ("ValidationException", _) if error.is_about("OriginationIdentity") => {
                response.bad_sender(&detail)
            }
            ("ValidationException", _) if error.is_about("DestinationPhoneNumber") => {
                response.bad_recipient(&detail)
            }
            _ if error.is_invalid_request() => response.refused(&detail),
            ("ResourceNotFoundException", _)
                if ["phone-number", "sender-id", "pool"].contains(&&*error.resource) =>
            {
                response.bad_sender(&detail)
            }
            // An unknown configuration set, or the spending limit.
            (
                "ConflictException" | "ResourceNotFoundException" | "ServiceQuotaExceededException",
                _,
            ) => response.not_sent(NotSent::Account, &detail),
            _ if response.is_bad_request() && !error.name.is_empty() => response.refused(&detail),
            _ => response.throttled_or_undocumented(&detail),
        };
        outcome.with_error_code(match &*error.reason {
            "" => &error.name,
            reason => reason,
        })
    }

    fn credentials_test(&self) -> Option<Request> {
        #[derive(Serialize)]
        struct Nothing {}
        Some(self.call("PinpointSMSVoiceV2.DescribeAccountAttributes", &Nothing {}))
    }

    fn credentials_fault(&self, response: &Response) -> CredentialsFault {
        AwsError::of(response).credentials_fault()
    }

    fn account_restriction(&self, body: &serde_json::Value) -> Option<&'static str> {
        let mut attributes = body["AccountAttributes"].as_array()?.iter();
        let is_sandbox =
            attributes.any(|it| it["Name"] == "ACCOUNT_TIER" && it["Value"] == "SANDBOX");
        is_sandbox.then_some(
            "the account is in the sandbox, and reaches only verified numbers: request production access for this region",
        )
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let topic = self.topic.as_ref().ok_or(WebhookError::NotConfigured)?;
        topic.receipts(webhook, |message| {
            if let Ok(text) = serde_json::from_str::<AwsInbound>(message) {
                let (id, to) = (
                    text.inbound_message_id.as_deref(),
                    text.destination_number.as_deref(),
                );
                let text = InboundText::new(id, &text.origination_number, to, &text.message_body);
                return Ok(vec![inbound(text, None)]);
            }
            let event: AwsSmsEvent = serde_json::from_str(message)
                .map_err(|_| WebhookError::InvalidPayload("not an SMS event".into()))?;
            Ok(event.receipt().into_iter().collect())
        })
    }
}

impl AwsSms {
    fn call(&self, target: &'static str, body: &impl Serialize) -> Request {
        let json = HeaderValue::from_static("application/x-amz-json-1.0");
        let request = Request::json(self.aws.base.at(""), body)
            .header(CONTENT_TYPE, json)
            .header(TARGET, HeaderValue::from_static(target));
        self.aws.signed(request)
    }
}

/// The payload of two-way SMS.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AwsInbound {
    inbound_message_id: Option<String>,
    origination_number: String,
    destination_number: Option<String>,
    message_body: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AwsSmsEvent {
    event_type: String,
    /// Unix time in milliseconds.
    event_timestamp: Option<i64>,
    message_id: Option<String>,
    /// Whether no further event follows.
    is_final: Option<bool>,
    /// Has another shape if other applications share the configuration set.
    context: Option<serde_json::Value>,
}

impl AwsSmsEvent {
    fn receipt(self) -> Option<Receipt> {
        use FailureCause::{Recipient, Refused, Route, Unclear};
        // A failure that is not final may still end in a delivery. A filter's counts at once, and stops the timer.
        let failure = match self.is_final {
            Some(false) => Delivery::Forwarded,
            Some(true) | None => Delivery::Undelivered,
        };
        let (delivery, cause) = match self.event_type.strip_prefix("TEXT_")? {
            "QUEUED" => (Delivery::Accepted, None),
            "UNKNOWN" if self.is_final == Some(true) => (failure, Some(Unclear)),
            "PENDING" | "SENT" | "SUCCESSFUL" | "UNKNOWN" => (Delivery::Forwarded, None),
            "DELIVERED" => (Delivery::Delivered, None),
            "CARRIER_UNREACHABLE" | "TTL_EXPIRED" => (failure, Some(Route)),
            "INVALID" | "UNREACHABLE" => (failure, Some(Recipient)),
            "INVALID_MESSAGE" => (failure, None),
            "BLOCKED" | "CARRIER_BLOCKED" | "SPAM" | "PROTECT_BLOCKED" => {
                (Delivery::Undelivered, Some(Refused))
            }
            _ => return None,
        };
        Some(Receipt {
            reference: Reference::parse(self.context),
            provider_id: self.message_id.as_deref().and_then(clean_id),
            at: self
                .event_timestamp
                .and_then(DateTime::<Utc>::from_timestamp_millis),
            text: sanitize(&self.event_type, 100),
            ..status_receipt(delivery, &self.event_type).caused_by(cause)
        })
    }
}
