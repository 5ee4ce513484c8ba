//! Configured lookups. A message counts as absent only if the response proves it.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use serde_json::Value;
use serde_json_path::JsonPath;

use super::auth;
use super::call::ConfiguredRequest;
use super::conditions::{Conditions, JsonConditions, ParsedResponse, json_path};
use super::fields::{RecordFields, StatusMap};
use super::records::{RecordMatch, RecordMatcher};
use super::template::{MESSAGE, TIMES};
use super::variables;
use crate::settings::CommonSettings;
use crate::{Credentials, LookupQuery, LookupStep, Response};
use nuncio_domain::evidence::capability::Lookup;
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::recipient::mailbox::gives_way;
use nuncio_toml::{Section, values};

/// Reads the capability of a `lookup`: `by`, `settle` and `retention`.
pub(super) fn read_capability(section: &mut Section<'_, '_>) -> Option<Lookup> {
    type Build = fn(Duration, Duration) -> Lookup;
    const BY: &[(&str, Build)] = &[
        ("reference", |settle, retention| Lookup::ByReference {
            settle,
            retention,
        }),
        ("recipient", |settle, retention| Lookup::ByRecipient {
            settle,
            retention,
        }),
    ];
    let by = section.required("by", values::choice(BY));
    let settle = section.required("settle", values::duration);
    let retention = section.required("retention", values::long_duration);
    // A missing duration has been recorded as an error. Continue, to validate the rest.
    Some(by?(
        settle.unwrap_or_default(),
        retention.unwrap_or(Duration::MAX),
    ))
}

/// The lookup request, and how to interpret its response.
pub(in crate::adapters) struct ConfiguredLookup {
    call: ConfiguredRequest,
    /// The array of records, or the one record.
    records: JsonPath,
    matching: RecordMatcher,
    /// Without `status`, every record is an accepted message.
    fields: RecordFields,
    /// `where`: further conditions on a record, such as its direction.
    only: JsonConditions,
    /// The conditions under which a response is known to be complete.
    complete: Option<JsonConditions>,
    /// Matches a response without a list that means "no records".
    absent: Option<Conditions>,
}

impl ConfiguredLookup {
    /// Reads the rest of `lookup`. Its own `auth` overrides the provider's.
    pub(super) fn read(
        mut section: Section<'_, '_>,
        common: &CommonSettings,
        auth: Option<Option<Credentials>>,
        capability: Option<Lookup>,
        statuses: Option<&Arc<StatusMap>>,
    ) -> Option<Self> {
        let own = if section.has("auth") {
            auth::read(&mut section, common)
        } else {
            auth
        };
        let call = ConfiguredRequest::read(
            &mut section,
            Method::GET,
            &[&MESSAGE, TIMES],
            common,
            own.clone().flatten(),
        );
        let records = section.required("records", records_path);
        let by_reference = match capability {
            Some(Lookup::ByReference { .. }) => Some(true),
            Some(Lookup::ByRecipient { .. }) => Some(false),
            Some(Lookup::None) | None => None,
        };
        let matching = match by_reference {
            Some(true) => RecordMatcher::read_reference(&mut section),
            Some(false) => RecordMatcher::read_recipient(&mut section),
            None => None,
        };
        let fields = RecordFields::read_status(&mut section, statuses);
        let only = section.section("where").map(JsonConditions::read);
        let complete = section.section("complete").map(JsonConditions::read);
        let absent = section.section("absent").map(read_absent);
        if let (Some(true), Some(call)) = (by_reference, &call)
            && !call.reads(&["send_key"])
        {
            section.error("url", "a lookup by reference must use {{ send_key }}");
        }
        if capability.is_some() {
            section.finish(); // The valid keys depend on `by`.
        }
        own?;
        Some(Self {
            call: call?,
            records: records?,
            matching: matching?,
            fields,
            only: only.unwrap_or_default(),
            complete,
            absent,
        })
    }

    /// Reads the `lookup` of an SMTP relay, and the `statuses` of its records. The relay's credentials are not sent to
    /// it.
    pub(in crate::adapters) fn read_for_relay(
        mut section: Section<'_, '_>,
        statuses: Option<Section<'_, '_>>,
        common: &CommonSettings,
    ) -> Option<(Lookup, Self)> {
        let statuses = statuses.map(StatusMap::read);
        let capability = read_capability(&mut section);
        if capability.is_some_and(Lookup::is_by_recipient) {
            section.error("by", "a relay is searched by Message-ID: use \"reference\"");
            return None;
        }
        let log = Self::read(section, common, Some(None), capability, statuses.as_ref())?;
        Some((capability?, log))
    }

    /// See [`crate::Adapter::look_up`].
    pub(in crate::adapters) fn next_step(
        &self,
        lookup: &LookupQuery<'_>,
        responses: &[Response],
    ) -> LookupStep {
        let [first, later @ ..] = responses else {
            return self.request(lookup);
        };
        let (mut records, own) = match (self.found(lookup, first), self.with_own_sender(lookup)) {
            (LookupStep::Done(Ok(records)), Some(own)) => (records, own),
            (step, _) => return step,
        };
        let is_by_reference = matches!(self.matching, RecordMatcher::Reference { .. });
        if is_by_reference && records.iter().any(|it| !it.rejected) {
            return LookupStep::Done(Ok(records));
        }
        let Some(second) = later.first() else {
            return self.request(&own);
        };
        let step = self.found(&own, second);
        let LookupStep::Done(Ok(mut more)) = step else {
            return step;
        };
        more.retain(|it| !records.contains(it));
        records.append(&mut more);
        LookupStep::found(records)
    }

    fn request(&self, lookup: &LookupQuery<'_>) -> LookupStep {
        self.call.render(&variables::of_lookup(lookup)).map_or_else(
            |_| LookupStep::failed("the lookup request cannot be built for this message"),
            LookupStep::request,
        )
    }

    /// A second lookup, if the request names the sender and the default now replaces the message's own. It may not have
    /// done so when the message was sent.
    fn with_own_sender<'a>(&self, lookup: &LookupQuery<'a>) -> Option<LookupQuery<'a>> {
        let mut own = *lookup;
        let default = own.message.default_from.take();
        let is_needed = gives_way(own.message.content.from.as_deref(), default)
            && self.call.reads(&["from", "from_address", "from_name"]);
        is_needed.then_some(own)
    }

    /// Interprets the lookup's response.
    fn found(&self, lookup: &LookupQuery<'_>, response: &Response) -> LookupStep {
        let seen = ParsedResponse::new(response);
        if self
            .absent
            .as_ref()
            .is_some_and(|absent| absent.hold(&seen))
        {
            return LookupStep::found(Vec::new());
        }
        if !response.is_success() {
            return lookup.failed(response, "the lookup failed");
        }
        let Some(records) = seen.json().and_then(|json| records(&self.records, json)) else {
            return lookup.failed(response, "the response has no list of records");
        };
        match self.search(lookup, &records) {
            Err(why) => LookupStep::failed(why),
            Ok(found) if found.has_accepted() || self.is_complete(&seen, found.unasked) => {
                LookupStep::found(found.records)
            }
            Ok(RecordMatches { unasked: true, .. }) => LookupStep::failed(
                "no matching record, but unrelated ones: the log ignored the filter",
            ),
            Ok(_) => LookupStep::failed("no matching record, but the result may be incomplete"),
        }
    }

    fn search(
        &self,
        lookup: &LookupQuery<'_>,
        records: &[&Value],
    ) -> Result<RecordMatches, &'static str> {
        let by_time = self.call.reads(TIMES);
        let mut search = RecordMatches::default();
        let mut unreadable = None;
        for record in records {
            let counts = self.only.hold(record);
            match self.matching.record(lookup, record, &self.fields, by_time) {
                Ok(RecordMatch::Unrelated) => search.unasked = true,
                Ok(RecordMatch::Other) => {}
                // `where` identifies it as another kind of record.
                Ok(RecordMatch::Ours(_)) | Err(_) if !counts && self.only.are_present(record) => {}
                Ok(RecordMatch::Ours(record)) if counts => search.records.push(*record),
                Ok(RecordMatch::Ours(_)) => {
                    unreadable = Some("a matching record without a field that `where` names");
                }
                Err(why) => unreadable = Some(why),
            }
        }
        // A match by reference is certain even if other records are unreadable.
        let is_certain =
            matches!(self.matching, RecordMatcher::Reference { .. }) && search.has_accepted();
        match unreadable.filter(|_| !is_certain) {
            Some(why) => Err(why),
            None => Ok(search),
        }
    }

    /// Whether a response without a match is complete. `complete` decides, if configured. Otherwise unrelated records
    /// show that the filter was ignored, and ours may be on another page.
    fn is_complete(&self, seen: &ParsedResponse<'_>, unasked: bool) -> bool {
        match &self.complete {
            Some(complete) => seen.json().is_some_and(|json| complete.hold(json)),
            None => !unasked,
        }
    }
}

#[derive(Default)]
struct RecordMatches {
    records: Vec<LogRecord>,
    /// Whether any record contradicts the filter.
    unasked: bool,
}

impl RecordMatches {
    fn has_accepted(&self) -> bool {
        self.records.iter().any(|record| !record.rejected)
    }
}

/// `None` if the path is absent: an error in a 200 response must not look like an empty log.
pub(super) fn records<'j>(path: &JsonPath, json: &'j Value) -> Option<Vec<&'j Value>> {
    match path.query(json).exactly_one().ok()? {
        Value::Array(records) => Some(records.iter().collect()),
        record @ Value::Object(_) => Some(vec![record]),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}

pub(super) fn records_path(value: toml_span::value::ValueInner<'_>) -> Result<JsonPath, String> {
    let text = values::string(value)?;
    if let Some(array) = text.strip_suffix("[*]") {
        return Err(format!(
            "name the array itself, {array:?}, so that an empty log can be distinguished from an error"
        ));
    }
    json_path(&text)
}

/// Requires a condition on the body, because a wrong URL also yields 404.
pub(super) fn read_absent(mut section: Section<'_, '_>) -> Conditions {
    let location = section.own_location();
    let conditions = Conditions::read(&mut section);
    if !conditions.checks_body() {
        section.context.errors.add(
            &location,
            "needs a `json` or `text` condition: a status alone may come from a wrong URL",
        );
    }
    section.finish();
    conditions
}
