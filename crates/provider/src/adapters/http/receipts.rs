//! Configured receipts: events as JSON, as a form or in the query.

use std::sync::Arc;
use std::time::Duration;

use secrecy::ExposeSecret as _;
use serde_json::{Map, Value};
use serde_json_path::JsonPath;
use url::{Url, form_urlencoded};

use super::fields::{RecordFields, Status, StatusMap};
use super::lookup::{records, records_path};
use super::receipt_auth::ReceiptAuth;
use super::records::{path, time};
use super::template::Secrets;
use crate::settings::CommonSettings;
use crate::{BasicAuth, WebhookError, WebhookRequest};
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::evidence::receipt::{Receipt, ReceiptScope};
use nuncio_domain::send::error_code;
use nuncio_domain::send::failure::DEFERRED;
use nuncio_toml::{Section, values};

/// How long the resolver waits for a first receipt by default, as for the built-in providers.
const WITHIN: Duration = Duration::from_mins(15);

/// How to authenticate and read a gateway's webhooks.
pub(super) struct ConfiguredReceipts {
    auth: ReceiptAuth,
    /// Without a token.
    url: Url,
    /// The array of events, or the one event.
    records: JsonPath,
    fields: RecordFields,
    at: Option<JsonPath>,
    pub(super) support: ReceiptSupport,
}

impl ConfiguredReceipts {
    /// Reads `receipts`.
    pub(super) fn read(
        mut section: Section<'_, '_>,
        common: &CommonSettings,
        statuses: Option<&Arc<StatusMap>>,
    ) -> Option<Self> {
        let auth = ReceiptAuth::read(&mut section, common);
        let fields = RecordFields::read(&mut section, statuses);
        if !section.is_specified("status") {
            section.error("status", "is missing");
        }
        if !section.is_specified("reference") && !section.is_specified("id") {
            section.error(
                "reference",
                "is missing: a receipt needs `reference` or `id` to be matched",
            );
        }
        let records = section.optional("records", records_path);
        let at = section.optional("at", path);
        let within = section.optional("within", values::duration);
        if within.is_some() && !section.is_specified("reference") {
            section.error(
                "within",
                "has no effect without `reference`: the id of a message in doubt is unknown",
            );
        }
        section.finish();
        let support = match fields.has_reference() {
            true => ReceiptSupport::by_reference(true, within.unwrap_or(WITHIN)),
            false => ReceiptSupport::ById,
        };
        Some(Self {
            auth: auth?,
            url: common.receipts.clone()?,
            records: records.unwrap_or_default(),
            fields,
            at,
            support,
        })
    }

    /// The webhook URL with the first token, for a gateway that takes it with each message. `None` unless the query
    /// authenticates.
    pub(super) fn url(&self, secrets: Secrets) -> Option<String> {
        let ReceiptAuth::Query(queries) = &self.auth else {
            return None;
        };
        let query = match secrets {
            Secrets::Revealed => queries.first()?.expose_secret(),
            Secrets::Named => "receipts.auth",
        };
        Some(format!("{}?{query}", self.url))
    }

    /// The credentials that can be checked before the body is read.
    pub(super) const fn header_auth(&self) -> Option<&BasicAuth> {
        match &self.auth {
            ReceiptAuth::Header(expected) => Some(expected),
            ReceiptAuth::Query(_) | ReceiptAuth::Hmac { .. } => None,
        }
    }

    /// Authenticates and parses a webhook. Unreadable events do not block the others of a batch, but a request that has
    /// only those is rejected, so that a wrong description shows in the log and the metrics.
    pub(super) fn parse(&self, webhook: &WebhookRequest<'_>) -> Result<Vec<Receipt>, WebhookError> {
        self.auth.check(webhook)?;
        let payload = self.payload(webhook)?;
        let events = records(&self.records, &payload).ok_or_else(|| {
            WebhookError::InvalidPayload(format!("no events at {}", self.records))
        })?;
        let results: Vec<_> = events.iter().map(|event| self.receipt(event)).collect();
        if let Some(Err(reason)) = results.first()
            && results.iter().all(Result::is_err)
        {
            return Err(WebhookError::InvalidPayload(reason.clone()));
        }
        Ok(results.into_iter().flatten().flatten().collect())
    }

    /// The body as JSON. Form fields become an object of strings, and query parameters are added to an object.
    fn payload(&self, webhook: &WebhookRequest<'_>) -> Result<Value, WebhookError> {
        let (mut payload, form) = match webhook.body.trim_ascii_start().first() {
            Some(b'{' | b'[') => (webhook.json()?, &[][..]),
            _ => (Value::Object(Map::new()), webhook.body),
        };
        let query = webhook
            .url
            .query_pairs()
            .filter(|_| self.auth.covers_query());
        if let Value::Object(fields) = &mut payload {
            for (name, value) in form_urlencoded::parse(form).chain(query) {
                fields.entry(name).or_insert(value.into());
            }
        }
        Ok(payload)
    }

    /// `Ok(None)` for an event that is irrelevant.
    fn receipt(&self, event: &Value) -> Result<Option<Receipt>, String> {
        let is_selected = self.fields.selects(event);
        if !is_selected.ok_or("an event lacks a field that `where` names")? {
            return Ok(None);
        }
        let values = self.fields.values(event);
        let name = values
            .status_name
            .ok_or("an event lacks the field that `status` names")?;
        // A wrong path may select personal data, which must not reach the log or the history.
        let name = error_code::clean(&name.replace(' ', "_")).unwrap_or_default();
        let status = values
            .status
            .ok_or_else(|| format!("the status {name:?} is not in `statuses`"))?;
        let Some(delivery) = status.delivery() else {
            return Ok(None);
        };
        if values.reference.is_none() && values.provider_id.is_none() {
            return Err("an event has neither a send key at `reference` nor an `id`".into());
        }
        Ok(Some(Receipt {
            reference: values.reference,
            provider_id: values.provider_id,
            delivery,
            opted_out: status == Status::OptedOut,
            at: self
                .at
                .as_ref()
                .and_then(|at| time(at.query(event).first()?)),
            text: match &values.error_code {
                Some(code) if code != DEFERRED => format!("{name} {code}"),
                Some(_) | None => name,
            },
            error_code: values.error_code,
            cause: values.cause,
            beyond: ReceiptScope::Nothing,
        }))
    }
}
