//! Lists the emails of a Postmark message stream. The list has no delivery status.

use chrono::LocalResult;

use super::Postmark;
use crate::adapters::paging::*;
use crate::adapters::prelude::*;
use crate::adapters::span::Span;
use nuncio_domain::gate::wall_clock;
use nuncio_domain::time_zone::TimeZone;

/// The maximum.
const PAGE_SIZE: u32 = 500;
/// The most records that can be paged through in one span.
const MAX_RESULTS: usize = 10_000;
const HOUR: i64 = 3600;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PostmarkListPage<'a> {
    total_count: usize,
    #[serde(borrow)]
    messages: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct PostmarkListItem {
    #[serde(default)]
    received_at: Value,
    #[serde(default)]
    recipients: Value,
    from: Option<String>,
    subject: Option<String>,
    #[serde(rename = "MessageID")]
    message_id: String,
    #[serde(default)]
    metadata: Value,
}

impl LogListing for Postmark {
    fn properties(&self) -> ListingProperties {
        log_properties(self.capability, PAGE_SIZE)
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let (span, offset) = position(query)?;
        let zone = eastern_time()?;
        let eastern = |at: DateTime<Utc>| {
            let local = wall_clock::local(at, zone);
            local.format("%Y-%m-%dT%H:%M:%S").to_string()
        };
        // The end is inclusive, so a record in that second is listed twice.
        let (start, end) = span.bounds();
        let (start, end) = (eastern(start), eastern(end));
        let count = (MAX_RESULTS - offset).min(PAGE_SIZE as usize);
        let (count, offset) = (count.to_string(), offset.to_string());
        let mut filter = vec![
            ("count", &*count),
            ("offset", &offset),
            ("fromdate", &start),
            ("todate", &end),
        ];
        filter.extend(self.stream.as_deref().map(|id| ("messagestream", id)));
        let request = Request::get(self.base.query("messages/outbound", filter));
        Ok(self.signed(request).for_listing())
    }

    fn page(&self, query: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let (span, offset) = position(query)?;
        let list: PostmarkListPage<'_> = parse_envelope(response)?;
        // The count itself may stop at the limit.
        let is_full = list.total_count >= MAX_RESULTS;
        let (before, after) = unambiguous(span.middle())?;
        let half = span.split_at(after).or_else(|| span.split_at(before));
        if is_full && half.is_some() {
            return Ok(LogPage {
                next: half,
                ..LogPage::default()
            });
        }
        let mut page = parse_records(&list.messages, |item: PostmarkListItem| Some(item.record()));
        let read = offset + list.messages.len();
        if offset < read && read < list.total_count.min(MAX_RESULTS) {
            page.next = Some(span.cursor(&read.to_string()));
        } else {
            page.truncated = is_full || read < list.total_count;
            page.next = span.next(query, list.total_count, MAX_RESULTS);
        }
        Ok(page)
    }
}

/// The span of a query, widened to bounds that Eastern time can express, and the offset within it.
fn position(query: &PageQuery<'_>) -> Result<(Span, usize), String> {
    let (span, offset) = Span::of(query)?;
    let offset = match offset {
        "" => Some(0),
        offset => offset.parse().ok().filter(|offset| *offset < MAX_RESULTS),
    };
    let (start, end) = (unambiguous(span.start)?.0, unambiguous(span.end)?.1);
    Ok((Span { start, end }, offset.ok_or(INVALID_CURSOR)?))
}

/// The nearest seconds at or before, and at or after, this one whose Eastern time is unique. One hour occurs twice when
/// daylight saving time ends.
fn unambiguous(second: i64) -> Result<(i64, i64), String> {
    let zone = eastern_time()?;
    let at = DateTime::from_timestamp(second, 0).unwrap_or_default();
    match wall_clock::occurrences(wall_clock::local(at, zone), zone) {
        LocalResult::Ambiguous(first, _) => {
            let repeated = first.timestamp() / HOUR * HOUR;
            Ok((repeated - 1, repeated + 2 * HOUR))
        }
        LocalResult::Single(_) | LocalResult::None => Ok((second, second)),
    }
}

fn eastern_time() -> Result<TimeZone, &'static str> {
    TimeZone::named("America/New_York").ok_or("the time zone data lacks America/New_York")
}

impl PostmarkListItem {
    pub(super) fn record(self) -> LogRecord {
        let reference = self.metadata.get(REFERENCE);
        LogRecord {
            provider_id: clean_id(&self.message_id),
            reference: reference.and_then(|text| text.as_str()?.parse().ok()),
            to: self.recipients[0].as_str().map(bare_address),
            from: self.from.as_deref().map(bare_address),
            text: self.subject,
            ..status_record(record_time(&self.received_at), None)
        }
    }
}
