//! Lists Twilio's messages by the time at which they were sent.

use chrono::{NaiveTime, TimeDelta};

use super::{TRIAL, Twilio, receipts};
use crate::adapters::paging::*;
use crate::adapters::prelude::*;
use crate::listing::SendQueue;
use nuncio_domain::recipient::without_rcs_prefix;

/// The maximum.
const PAGE_SIZE: u32 = 1000;

/// The longest time that a message waits in Twilio's queue.
const QUEUE_HOURS: u16 = 10;
pub(super) const MAX_QUEUE_WAIT: Duration = Duration::from_secs(QUEUE_HOURS as u64 * 3600);

/// The filter applies to the time of sending. One more day, because the end is rounded down to midnight.
const END_MARGIN: TimeDelta = TimeDelta::hours(QUEUE_HOURS as i64 + 24);

/// The error code for a resource that does not exist.
const NOT_FOUND: &str = "20404";

/// The status of a message that never left Twilio, which includes the requests that it refused.
const FAILED: &str = "failed";

#[derive(Deserialize)]
struct TwilioListPage<'a> {
    #[serde(borrow)]
    messages: Vec<&'a RawValue>,
    next_page_uri: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct TwilioListItem {
    sid: String,
    date_created: Timestamp,
    pub(super) direction: String,
    to: Option<String>,
    from: Option<String>,
    pub(super) messaging_service_sid: Option<String>,
    body: Option<String>,
    #[serde(default)]
    status: Value,
    #[serde(default)]
    error_code: Value,
    #[serde(default)]
    num_segments: Value,
    #[serde(default)]
    price: Value,
    price_unit: Option<String>,
}

impl LogListing for Twilio {
    fn properties(&self) -> ListingProperties {
        ListingProperties {
            resolution: Some(Duration::from_hours(24)),
            ..log_properties(self.capability, PAGE_SIZE)
        }
    }

    /// Twilio documents whole days, and its SDKs send times. These bounds cover the period in both interpretations.
    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let url = match query.cursor {
            Some(link) => next_url(&self.base, link)?,
            None => {
                let last_day = (query.period.end + END_MARGIN).date_naive();
                let end = last_day.and_time(NaiveTime::MIN).and_utc();
                let (start, end) = (rfc3339(query.period.start), rfc3339(end));
                let size = PAGE_SIZE.to_string();
                let filter = [
                    ("DateSent>", &*start),
                    ("DateSent<", &end),
                    ("PageSize", &size),
                ];
                self.base.query(&self.messages, filter)
            }
        };
        Ok(Request::get(url)
            .with_credentials(&self.credentials)
            .for_listing())
    }

    fn page(&self, _: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let list: TwilioListPage<'_> = parse_envelope(response)?;
        let next = list.next_page_uri.filter(|link| !link.is_empty());
        if let Some(link) = &next {
            next_url(&self.base, link)?;
        }
        let mut inbound = Vec::new();
        let page = parse_records(&list.messages, |item: TwilioListItem| {
            if item.direction == "inbound" {
                inbound.extend(item.inbound_text());
                return None;
            }
            // A number's automatic reply to an inbound text is not a request to the API.
            (item.direction != "outbound-reply").then(|| item.record())
        });
        Ok(LogPage {
            next,
            inbound,
            ..page
        })
    }

    fn send_queue(&self) -> Option<&dyn SendQueue> {
        Some(self)
    }
}

pub(super) fn read_export(record: &mut LogRecord, cells: &ExportCells<'_>) -> ExportedStatus {
    record.text = record.text.as_deref().and_then(own_text);
    // Only its code shows whether a failure is a refusal.
    if cells.status == "failed" && cells.error_code.is_none() {
        return ExportedStatus::Unknown;
    }
    let code = cells.error_code.filter(|code| *code != "0");
    let code = code.unwrap_or_default();
    let is_readable = code.is_empty() || matches!(code.parse::<u32>(), Ok(10_000..=99_999));
    if !is_readable && matches!(cells.status, FAILED | "undelivered") {
        return ExportedStatus::UnreadableCode;
    }
    record.rejected = cells.status == FAILED;
    set_status(record, receipts::parse_status(cells.status, code))
}

impl SendQueue for Twilio {
    fn max_wait(&self) -> Duration {
        MAX_QUEUE_WAIT
    }

    fn message_request(&self, provider_id: &str) -> Result<Request, String> {
        let messages = self.messages.trim_end_matches(".json");
        let url = self.base.segment(messages, &format!("{provider_id}.json"));
        let url = url.ok_or("the id is not a message's SID")?;
        Ok(Request::get(url).with_credentials(&self.credentials))
    }

    fn message(&self, response: &Response) -> Result<Option<LogRecord>, String> {
        let body: Option<Value> = response.json();
        if response.status == 404 && body.is_some_and(|it| scalar(&it["code"]) == NOT_FOUND) {
            return Ok(None);
        }
        let message: &RawValue = parse_envelope(response)?;
        let mut page = parse_records(&[message], |item: TwilioListItem| {
            (item.direction != "inbound").then(|| item.record())
        });
        let record = page
            .records
            .pop()
            .ok_or("the response is not an outbound message")?;
        Ok(Some(record))
    }
}

/// The text that was requested. `None` if the account redacts bodies.
fn own_text(body: &str) -> Option<String> {
    let body = body.trim().strip_prefix(TRIAL).unwrap_or(body);
    (!body.is_empty()).then(|| body.to_owned())
}

impl TwilioListItem {
    fn inbound_text(&self) -> Option<InboundText> {
        let (from, to) = (self.from.as_deref()?, self.to.as_deref());
        Some(InboundText {
            listed_at: Some(self.date_created.0),
            service: self.messaging_service_sid.clone(),
            ..InboundText::new(Some(&self.sid), from, to, self.body.as_deref()?)
        })
    }

    pub(super) fn record(self) -> LogRecord {
        let (status, code) = (scalar(&self.status), scalar(&self.error_code));
        let segments = scalar(&self.num_segments).parse().ok();
        LogRecord {
            provider_id: clean_id(&self.sid),
            to: self
                .to
                .as_deref()
                .map(|to| without_rcs_prefix(to).to_owned()),
            from: self.from.or(self.messaging_service_sid),
            text: self.body.as_deref().and_then(own_text),
            rejected: status == FAILED,
            segments: segments.filter(|count| *count > 0),
            cost: Cost::parse(&scalar(&self.price), &self.price_unit.unwrap_or_default()),
            ..status_record(self.date_created.0, receipts::parse_status(&status, &code))
        }
    }
}
