//! Configured listings of a gateway's whole log.

use std::sync::Arc;
use std::time::Duration;

use chrono::DateTime;
use reqwest::Method;
use serde_json::Value;
use serde_json_path::JsonPath;
use toml_span::value::ValueInner;

use super::call::ConfiguredRequest;
use super::conditions::{Conditions, JsonConditions, ParsedResponse, json_path};
use super::extract::first;
use super::fields::{RecordFields, StatusMap};
use super::lookup::{read_absent, records, records_path};
use super::paging::{NextPage, PageSummary, Paging};
use super::records::{path, time};
use super::template::{PAGES, TIMES};
use super::{auth, variables};
use crate::listing::{ListingProperties, LogListing, LogPage, PageQuery};
use crate::settings::CommonSettings;
use crate::{Credentials, Request, Response};
use nuncio_domain::evidence::log_record::{Cost, LogRecord};
use nuncio_domain::recipient::mailbox;
use nuncio_toml::{Section, values};

/// Keeps a page of ordinary records within the client's limit on a response.
const MAX_PAGE_SIZE: u32 = 10_000;

/// The request for a page, and how to read its records.
pub(super) struct ConfiguredListing {
    call: ConfiguredRequest,
    paging: Paging,
    properties: ListingProperties,
    records: JsonPath,
    /// Matches the last page.
    complete: Option<JsonConditions>,
    /// Matches a response without a list that means "no records".
    absent: Option<Conditions>,
    fields: RecordFields,
    at: JsonPath,
    to: Option<JsonPath>,
    from: Option<JsonPath>,
    text: Option<JsonPath>,
    segments: Option<JsonPath>,
    cost: Option<(JsonPath, Currency)>,
}

enum Currency {
    Fixed(String),
    Field(JsonPath),
}

impl ConfiguredListing {
    /// Reads `listing`. `auth` and `lookup_times` (settle and retention) are the defaults for its own.
    pub(super) fn read(
        mut section: Section<'_, '_>,
        common: &CommonSettings,
        auth: Option<Credentials>,
        lookup_times: Option<(Duration, Duration)>,
        statuses: Option<&Arc<StatusMap>>,
    ) -> Option<Self> {
        let auth = auth::read(&mut section, common).flatten().or(auth);
        let call =
            ConfiguredRequest::read(&mut section, Method::GET, &[TIMES, PAGES], common, auth);
        let paging = Paging::read(&mut section, call.as_ref());
        let fields = RecordFields::read(&mut section, statuses);
        if !section.is_specified("id") {
            section.error("id", "is missing");
        }
        if !section.is_specified("reference") && !section.is_specified("to") {
            section.error(
                "reference",
                "is missing: a record needs `reference` or `to` to be matched",
            );
        }
        let properties = read_properties(&mut section, call.as_ref(), lookup_times, &fields);
        let records = section.required("records", records_path);
        let at = section.required("at", path);
        let [to, from, text, segments, cost] =
            ["to", "from", "text", "segments", "cost"].map(|key| section.optional(key, path));
        let currency = match section.is_specified("cost") {
            true => section.required("currency", currency),
            false => None,
        };
        let complete = section.section("complete").map(JsonConditions::read);
        let absent = section.section("absent").map(read_absent);
        let (url, errors) = (section.location("url"), &section.context.errors);
        section.finish();
        let listing = Self {
            call: call?,
            paging: paging?,
            properties: properties?,
            records: records?,
            complete,
            absent,
            fields,
            at: at?,
            to,
            from,
            text,
            segments,
            cost: cost.zip(currency),
        };
        let period = &(DateTime::UNIX_EPOCH..DateTime::UNIX_EPOCH);
        match listing.request(&PageQuery { period, cursor: None }) {
            Ok(_) => {}
            Err(_) if listing.call.reads(&["cursor"]) => errors.add(
                &url,
                "the first page has no cursor: write {% if cursor %}&cursor={{ cursor }}{% endif %}",
            ),
            Err(error) => errors.add(&url, error),
        }
        Some(listing)
    }

    /// `None` if the record lacks its id or its time.
    fn record(&self, record: &Value) -> Option<LogRecord> {
        let field = |path: &Option<JsonPath>| first(path.as_ref()?, record);
        let identified =
            Some(self.fields.log_record(record)).filter(|it| it.provider_id.is_some())?;
        let cost = self.cost.as_ref().and_then(|(amount, currency)| {
            let amount = first(amount, record)?;
            match currency {
                Currency::Fixed(code) => Cost::parse(&amount, code),
                Currency::Field(path) => Cost::parse(&amount, &first(path, record)?),
            }
        });
        Some(LogRecord {
            to: field(&self.to).and_then(|to| recipient(&to)),
            from: field(&self.from),
            text: field(&self.text),
            at: time(self.at.query(record).first()?)?,
            segments: field(&self.segments).and_then(|count| count.parse().ok()),
            cost,
            ..identified
        })
    }
}

impl LogListing for ConfiguredListing {
    fn properties(&self) -> ListingProperties {
        self.properties
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let position = self.paging.variable(query.cursor)?;
        let variables = variables::of_page(query.period, self.properties.page_size, position);
        let request = self.call.render(&variables);
        request
            .map(Request::for_listing)
            .map_err(|error| error.to_string())
    }

    fn page(&self, query: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let parsed = ParsedResponse::new(response);
        if self
            .absent
            .as_ref()
            .is_some_and(|absent| absent.hold(&parsed))
        {
            return Ok(LogPage::default());
        }
        if !response.is_success() {
            return Err(format!("HTTP {}", response.status));
        }
        let json = parsed.json().ok_or("the response is not JSON")?;
        let records = records(&self.records, json)
            .ok_or_else(|| format!("the response has no list of records at {}", self.records))?;
        let mut page = LogPage::default();
        for record in &records {
            match (self.fields.selects(record), self.record(record)) {
                (Some(false), _) => {}
                (Some(true), Some(record)) => page.records.push(record),
                (Some(true), None) | (None, _) => page.unreadable += 1,
            }
        }
        let summary = PageSummary {
            response: &parsed,
            records: &records,
            is_full: records.len() >= self.properties.page_size as usize,
            is_last: self.complete.as_ref().map(|complete| complete.hold(json)),
        };
        match self.paging.next(query.cursor, &summary)? {
            NextPage::At(cursor) => page.next = Some(cursor),
            NextPage::End => {}
            NextPage::Unreachable => page.truncated = true,
        }
        Ok(page)
    }
}

/// Reads `page_size`, `settle`, `retention`, `resolution` and `paid`.
fn read_properties(
    section: &mut Section<'_, '_>,
    call: Option<&ConfiguredRequest>,
    lookup_times: Option<(Duration, Duration)>,
    fields: &RecordFields,
) -> Option<ListingProperties> {
    let page_size = section.required("page_size", values::integer(1..=MAX_PAGE_SIZE));
    let (settle, retention) = match lookup_times {
        Some((settle, retention)) => (
            section
                .optional("settle", values::duration)
                .or(Some(settle)),
            section
                .optional("retention", values::long_duration)
                .or(Some(retention)),
        ),
        None => (
            section.required("settle", values::duration),
            section.required("retention", values::long_duration),
        ),
    };
    let resolution = section.optional("resolution", values::duration);
    let is_paid = section
        .optional("paid", values::boolean)
        .unwrap_or_default();
    let filters_by_time = call?.reads(&["after", "after_unix"]);
    Some(ListingProperties {
        page_size: page_size?,
        settle: settle?,
        retention: retention?,
        resolution: filters_by_time.then(|| resolution.unwrap_or(Duration::from_secs(1))),
        has_reference: fields.has_reference(),
        is_paid,
    })
}

fn currency(value: ValueInner<'_>) -> Result<Currency, String> {
    let text = values::string(value)?;
    if text.starts_with('$') {
        json_path(&text).map(Currency::Field)
    } else if text.len() == 3 && text.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        Ok(Currency::Fixed(text))
    } else {
        Err(format!(
            "expected a code such as \"EUR\", or a JSONPath, found {text:?}"
        ))
    }
}

/// The canonical form of a recipient. `None` for a national number, whose country is unknown.
fn recipient(shown: &str) -> Option<String> {
    if shown.contains('@') {
        return Some(mailbox::split(shown).1.to_owned());
    }
    let digits: String = shown.chars().filter(char::is_ascii_digit).collect();
    let digits = digits.strip_prefix("00").unwrap_or(&digits);
    (!digits.is_empty() && !digits.starts_with('0')).then(|| format!("+{digits}"))
}
