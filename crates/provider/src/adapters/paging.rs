//! The imports and helpers that the vendors' log listings share.

use chrono::SecondsFormat;
pub(super) use chrono::{DateTime, Utc};
use serde::de::Error as _;
pub(super) use serde_json::Value;
pub(super) use serde_json::value::RawValue;
use url::Url;

use super::prelude::*;
pub(super) use super::status::{set_status, status_record};
pub(super) use crate::listing::{
    ExportCells, ExportedStatus, ListingProperties, LogPage, PageQuery,
};
pub(super) use nuncio_domain::evidence::log_record::Cost;
use nuncio_domain::recipient::mailbox;

/// The resolution of most time filters.
pub(super) const SECOND: Option<Duration> = Some(Duration::from_secs(1));

/// The error for a cursor that the listing did not issue.
pub(super) const INVALID_CURSOR: &str = "the cursor does not belong to this listing";

/// The properties of a free listing of the log that `capability` describes, filtered to the second.
pub(super) fn log_properties(capability: Capability, page_size: u32) -> ListingProperties {
    let (settle, retention) = capability.look_up.times().unwrap_or_default();
    ListingProperties {
        page_size,
        settle,
        retention,
        resolution: SECOND,
        has_reference: !capability.look_up.is_by_recipient(),
        is_paid: false,
    }
}

/// Parses a page's envelope. Only an error response is quoted, because a page contains recipients.
pub(super) fn parse_envelope<'a, T: Deserialize<'a>>(response: &'a Response) -> Result<T, String> {
    match response.is_success() {
        true => response
            .json()
            .ok_or_else(|| response.text("the response is not a page of the log")),
        false => Err(response.text("")),
    }
}

/// Parses a page's items one by one, and counts the malformed or undated ones. `convert` returns `None` to skip an item, such as
/// an inbound message.
pub(super) fn parse_records<'a, T: Deserialize<'a>>(
    items: &[&'a RawValue],
    mut convert: impl FnMut(T) -> Option<LogRecord>,
) -> LogPage {
    let mut page = LogPage::default();
    for item in items {
        match serde_json::from_str(item.get()).map(&mut convert) {
            Ok(Some(record)) if record.at == LogRecord::UNDATED => page.unreadable += 1,
            Ok(record) => page.records.extend(record),
            Err(_) => page.unreadable += 1,
        }
    }
    page
}

/// Whether a log that is listed newest first has gone past the start of the period.
pub(super) fn is_past(query: &PageQuery<'_>, page: &LogPage) -> bool {
    let newest = page.records.iter().map(|record| record.at).max();
    newest.is_some_and(|newest| newest < query.period.start)
}

/// Resolves the provider's link to the next page. The request for it carries credentials.
pub(super) fn next_url(base: &BaseUrl, link: &str) -> Result<Url, String> {
    let url = base.same_origin(link);
    url.ok_or_else(|| "the log's next page is on another origin".to_owned())
}

/// Formats a time as in `2026-12-17T09:00:01Z`.
pub(super) fn rfc3339(at: DateTime<Utc>) -> String {
    at.to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// A phone number from a log that omits the plus sign.
pub(super) fn e164(digits: &str) -> String {
    format!("+{}", digits.trim_start_matches('+'))
}

/// An email address without its display name.
pub(super) fn bare_address(mailbox: &str) -> String {
    mailbox::split(mailbox.trim()).1.to_owned()
}

/// A record's time, or [`LogRecord::UNDATED`].
pub(super) fn record_time(value: &Value) -> DateTime<Utc> {
    let at = value.as_str().and_then(Timestamp::parse);
    at.map_or(LogRecord::UNDATED, |at| at.0)
}

/// A time with an offset, in any vendor's format.
#[derive(Clone, Copy)]
pub(super) struct Timestamp(pub(super) DateTime<Utc>);

impl Timestamp {
    pub(super) fn parse(text: &str) -> Option<Self> {
        // `%#z` also accepts `Z`, Infobip's `+0000` and Resend's `+00`.
        let at = DateTime::parse_from_str(text, "%Y-%m-%dT%H:%M:%S%.f%#z")
            .or_else(|_| DateTime::parse_from_str(text, "%Y-%m-%d %H:%M:%S%.f%#z"))
            .or_else(|_| DateTime::parse_from_rfc2822(text));
        Some(Self(at.ok()?.to_utc()))
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| D::Error::custom("invalid time"))
    }
}
