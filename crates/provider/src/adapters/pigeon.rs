//! Pigeon, a fictional SMS service. docs/internals/adding-a-provider.md shows this file.

use super::prelude::*;

/// Declare only what the vendor documents, not what its responses suggest.
const CAPABILITY: Capability = Capability {
    dedupe: Dedupe::Replay {
        window: Duration::from_hours(24),
    },
    look_up: Lookup::ByReference {
        settle: Duration::from_mins(1),
        retention: Duration::from_hours(7 * 24),
    },
    receipts: ReceiptSupport::None,
};

pub(crate) const SERVICE: Service = Service {
    name: "pigeon",
    carries: &[Kind::Sms],
    capability: Some(CAPABILITY),
    remark: "Does not fly at night.",
    facts: VendorFacts::NONE,
    read,
};

struct Pigeon {
    base: BaseUrl,
    key: Credentials,
}

/// Reads `[providers.NAME]`. Read every key before using `?`, so that all errors are reported at once.
fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let base = BaseUrl::read(section, common, "https://api.pigeon.example");
    let key = section.secret_as("api_key", Credentials::bearer);
    AdapterSetup::new(CAPABILITY, || {
        Some(Arc::new(Pigeon {
            base: base?,
            key: key?,
        }))
    })
}

#[derive(Serialize)]
struct PigeonSms<'a> {
    to: &'a str,
    text: &'a str,
    reference: Uuid,
}

#[derive(Deserialize)]
struct PigeonAccepted {
    id: String,
}

#[derive(Deserialize)]
struct PigeonError {
    code: String,
}

#[derive(Deserialize)]
struct PigeonLog {
    messages: Vec<PigeonRecord>,
}

#[derive(Deserialize)]
struct PigeonRecord {
    id: String,
    reference: Uuid,
}

impl Adapter for Pigeon {
    fn capability(&self) -> Capability {
        CAPABILITY
    }

    /// Must be deterministic: no clock, random number or unordered map.
    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let text = PigeonSms {
            to: message.to,
            text: message.content.text.as_deref().unwrap_or_default(),
            reference: message.send_key,
        };
        let (name, value) = message.idempotency_key();
        let request = Request::json(self.base.at("v1/messages"), &text);
        Ok(request.header(name, value).with_credentials(&self.key))
    }

    /// `accepted` requires proof, here the id. An undocumented response leaves the message in doubt.
    fn outcome(&self, response: &Response) -> Outcome {
        if response.is_success() {
            let id = response
                .json::<PigeonAccepted>()
                .map(|accepted| accepted.id);
            return response.accepted(id.as_deref());
        }
        let code = response.json::<PigeonError>().map(|refused| refused.code);
        match (response.status, code.as_deref()) {
            (400, Some(code @ "stopped")) => response.opted_out(code),
            (400, Some(code)) => response.refused(code),
            (409, Some(code @ "busy")) => response.unknown(Doubt::InProgress, code),
            (429, _) => response.not_sent(NotSent::Throttled, ""),
            _ => response.undocumented(""),
        }
    }

    /// Called first without responses, then again after each response until it returns a result.
    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let reference = lookup.message.send_key;
        let Some(response) = responses.last() else {
            let query = [("reference", &*reference.to_string())];
            let url = self.base.query("v1/messages", query);
            return LookupStep::get(url, &self.key);
        };
        let Some(log) = response.success_json::<PigeonLog>() else {
            return lookup.failed(response, "the lookup failed");
        };
        // If the log has refused requests too, set `rejected`, `error_code` and `cause`.
        let records = log.messages.iter().map(|message| LogRecord {
            provider_id: clean_id(&message.id),
            reference: Some(message.reference),
            ..LogRecord::default()
        });
        LookupStep::by_reference(reference, records)
    }

    fn credentials_test(&self) -> Option<Request> {
        Some(Request::get(self.base.at("v1/account")).with_credentials(&self.key))
    }
}
