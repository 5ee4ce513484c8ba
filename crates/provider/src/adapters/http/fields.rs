//! The record fields that listings and receipts share, and `statuses`, which maps the gateway's statuses to ours.

use std::collections::HashMap;
use std::sync::Arc;

use serde_json::Value;
use serde_json_path::JsonPath;
use toml_span::value::ValueInner;
use uuid::Uuid;

use super::conditions::JsonConditions;
use super::extract::first;
use super::records::path;
use crate::adapters::smtp_reply;
use crate::adapters::smtp_reply::enhanced_code;
use crate::adapters::status::hard_bounce;
use crate::response::clean_id;
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::send::error_code;
use nuncio_domain::send::failure::DEFERRED;
use nuncio_toml::{Section, values};

/// Parts of the statuses with which gateways report a deferral.
const DEFERRAL_WORDS: [&str; 3] = ["defer", "delay", "soft"];

/// The meaning of one of the gateway's statuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Delivery(Delivery),
    /// Undelivered, because the recipient has opted out.
    OptedOut,
    /// Undelivered, and possibly refused in the response already, so that a record of it proves no acceptance.
    Rejected,
    /// Says nothing about delivery, like an open or a click.
    Ignored,
}

impl Status {
    pub(super) const fn delivery(self) -> Option<Delivery> {
        match self {
            Self::Delivery(delivery) => Some(delivery),
            Self::OptedOut | Self::Rejected => Some(Delivery::Undelivered),
            Self::Ignored => None,
        }
    }
}

/// The gateway's statuses, in lower case.
pub(super) struct StatusMap {
    statuses: HashMap<String, Status>,
    /// By error code or status.
    causes: HashMap<String, FailureCause>,
}

impl StatusMap {
    /// Reads `statuses`.
    pub(super) fn read(mut section: Section<'_, '_>) -> Arc<Self> {
        let deliveries =
            Delivery::ALL.map(|delivery| (delivery.as_str(), Status::Delivery(delivery)));
        let others = [
            ("opted_out", Status::OptedOut),
            ("rejected", Status::Rejected),
            ("ignored", Status::Ignored),
        ];
        let statuses = read_names(&mut section, deliveries.into_iter().chain(others));
        let mut causes = HashMap::new();
        if let Some(mut section) = section.section("causes") {
            causes = read_names(
                &mut section,
                FailureCause::ALL.map(|cause| (cause.as_str(), cause)),
            );
            section.finish();
        }
        section.finish();
        Arc::new(Self { statuses, causes })
    }

    fn get(&self, name: &str) -> Option<Status> {
        self.statuses.get(&name.to_lowercase()).copied()
    }

    /// The error code is more specific than the status. A code that has no cause may be a refusal, but `undelivered` without
    /// any code is unclear.
    fn cause(&self, name: Option<&str>, code: Option<&str>) -> Option<FailureCause> {
        let listed = |name: &str| self.causes.get(&name.to_lowercase()).copied();
        // The phrases of mail servers mean something else at an SMS gateway.
        let reply = code.filter(|code| smtp_reply::has_code(code));
        code.and_then(listed)
            .or_else(|| reply.and_then(smtp_reply::cause))
            .or_else(|| name.and_then(listed))
            .or_else(|| {
                let is_undelivered =
                    self.get(name?) == Some(Status::Delivery(Delivery::Undelivered));
                (is_undelivered && code.is_none()).then_some(FailureCause::Unclear)
            })
    }
}

/// Maps the names that each key lists to that key's meaning.
fn read_names<T: Copy>(
    section: &mut Section<'_, '_>,
    keys: impl IntoIterator<Item = (&'static str, T)>,
) -> HashMap<String, T> {
    let mut map = HashMap::new();
    for (key, meaning) in keys {
        let names = section.optional(key, |value| values::one_or_more(value, status_name));
        for name in names.unwrap_or_default() {
            if map.insert(name.to_lowercase(), meaning).is_some() {
                section.error(key, format!("{name:?} is listed more than once"));
            }
        }
    }
    map
}

fn status_name(value: ValueInner<'_>) -> Result<String, String> {
    if let ValueInner::Integer(number) = value {
        return Ok(number.to_string());
    }
    values::string(value)
}

/// Where a record has the message's identity and its status.
pub(super) struct RecordFields {
    id: Option<JsonPath>,
    reference: Option<JsonPath>,
    status: Option<(JsonPath, Arc<StatusMap>)>,
    error_code: Option<JsonPath>,
    /// `where`: conditions on a record, such as its direction.
    only: JsonConditions,
}

/// The values of [`RecordFields`] in one record.
pub(super) struct RecordValues {
    pub(super) provider_id: Option<String>,
    /// `None` for the references of other applications.
    pub(super) reference: Option<Uuid>,
    /// The status as the gateway spells it.
    pub(super) status_name: Option<String>,
    /// `None` if it is absent or not in `statuses`.
    pub(super) status: Option<Status>,
    /// Only of a failure or a deferral, since many gateways report a code such as 0 for success.
    pub(super) error_code: Option<String>,
    pub(super) cause: Option<FailureCause>,
}

impl RecordFields {
    /// Reads `id`, `reference`, `status`, `error_code` and `where`.
    pub(super) fn read(section: &mut Section<'_, '_>, statuses: Option<&Arc<StatusMap>>) -> Self {
        let status = Self::read_status(section, statuses);
        let only = section.section("where").map(JsonConditions::read);
        Self {
            id: section.optional("id", path),
            reference: section.optional("reference", path),
            only: only.unwrap_or_default(),
            ..status
        }
    }

    /// Reads only `status` and `error_code`.
    pub(super) fn read_status(
        section: &mut Section<'_, '_>,
        statuses: Option<&Arc<StatusMap>>,
    ) -> Self {
        let status = section.optional("status", path);
        if status.is_some() && statuses.is_none() {
            section.error(
                "status",
                "needs the provider's `statuses`, such as { delivered = \"DELIVRD\", undelivered = [\"UNDELIV\", \"EXPIRED\"] }",
            );
        }
        Self {
            id: None,
            reference: None,
            status: status.zip(statuses.cloned()),
            error_code: section.optional("error_code", path),
            only: JsonConditions::default(),
        }
    }

    /// These fields of a record in a lookup or a listing.
    pub(super) fn log_record(&self, record: &Value) -> LogRecord {
        let values = self.values(record);
        let rejected = values.status == Some(Status::Rejected);
        let by_code = || self.status.as_ref()?.1.get(values.error_code.as_ref()?);
        LogRecord {
            opted_out: values.status == Some(Status::OptedOut)
                || rejected && by_code() == Some(Status::OptedOut),
            rejected,
            provider_id: values.provider_id,
            reference: values.reference,
            delivery: values.status.and_then(Status::delivery),
            error_code: values.error_code,
            cause: values.cause,
            ..LogRecord::default()
        }
    }

    pub(super) const fn has_reference(&self) -> bool {
        self.reference.is_some()
    }

    /// Whether `where` selects the record. `None` if it lacks a field that `where` names.
    pub(super) fn selects(&self, record: &Value) -> Option<bool> {
        self.only
            .are_present(record)
            .then(|| self.only.hold(record))
    }

    pub(super) fn values(&self, record: &Value) -> RecordValues {
        let field = |path: &Option<JsonPath>| first(path.as_ref()?, record);
        let code = field(&self.error_code);
        let (status_name, status) = match &self.status {
            Some((path, statuses)) => {
                let name = first(path, record);
                let status = name.as_deref().and_then(|name| statuses.get(name));
                // Many gateways report an opt-out as a general failure with a specific code.
                let opted_out = status == Some(Status::Delivery(Delivery::Undelivered))
                    && code.as_deref().and_then(|code| statuses.get(code))
                        == Some(Status::OptedOut);
                let status = match (status, &code) {
                    (Some(Status::Delivery(Delivery::Bounced)), Some(reply)) => {
                        Some(Status::Delivery(hard_bounce(reply)))
                    }
                    _ => status,
                };
                (
                    name,
                    if opted_out {
                        Some(Status::OptedOut)
                    } else {
                        status
                    },
                )
            }
            None => (None, None),
        };
        let code = match status.and_then(Status::delivery) {
            Some(Delivery::Undelivered | Delivery::Bounced) => code.as_deref(),
            Some(Delivery::Forwarded) => deferral_code(status_name.as_deref(), code.as_deref()),
            Some(Delivery::Accepted | Delivery::Delivered | Delivery::Complained) | None => None,
        };
        let cause = match &self.status {
            _ if status == Some(Status::OptedOut) => Some(FailureCause::Refused),
            Some((_, statuses)) => statuses.cause(status_name.as_deref(), code),
            None => None,
        };
        RecordValues {
            provider_id: field(&self.id).and_then(|id| clean_id(&id)),
            reference: field(&self.reference).and_then(|text| text.parse().ok()),
            status_name,
            status,
            error_code: code.and_then(error_code::clean),
            cause: status.and_then(|status| FailureCause::of(status.delivery()?, cause)),
        }
    }
}

/// The code of a `forwarded` message, if its code or status shows that it is deferred and not just on its way.
fn deferral_code<'c>(status: Option<&str>, code: Option<&'c str>) -> Option<&'c str> {
    let status = status.unwrap_or_default().to_lowercase();
    let is_named = DEFERRAL_WORDS.iter().any(|word| status.contains(word));
    let code = code
        .and_then(enhanced_code)
        .filter(|code| code.starts_with('4'));
    code.or(is_named.then_some(DEFERRED))
}
