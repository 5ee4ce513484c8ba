//! Lists Vonage's SMS through its Reports API, which charges for each record.
//!
//! Source: <https://developer.vonage.com/en/api/reports> (synchronous records).

use std::collections::HashMap;

use url::{Url, form_urlencoded};

use super::{API_HOST, VonageSms, parse_status};
use crate::provider::adapters::paging::*;
use crate::provider::adapters::prelude::*;
use crate::provider::adapters::span::Span;

const REPORTS_HOST: &str = "api.nexmo.com";
/// An estimate for planning. Vonage chooses the size of a page.
const PAGE_SIZE: u32 = 1000;
/// The longest span of a query, in seconds.
const MAX_SPAN: i64 = 86_400;
/// The parameters of the link to the next page that identify it. The link itself also contains the API key.
const POSITION: [&str; 2] = ["cursor", "iv"];

#[derive(Deserialize)]
struct VonageReport<'a> {
    #[serde(borrow)]
    records: Vec<&'a RawValue>,
    request_status: Option<String>,
    #[serde(default, rename = "_links")]
    links: Value,
}

/// One segment.
#[derive(Deserialize)]
struct VonageRecord {
    message_id: String,
    date_received: Timestamp,
    client_ref: Option<String>,
    to: Option<String>,
    from: Option<String>,
    status: Option<String>,
    #[serde(default)]
    error_code: Value,
    #[serde(default)]
    total_price: Value,
    currency: Option<String>,
}

impl LogListing for VonageSms {
    fn properties(&self) -> ListingProperties {
        ListingProperties {
            page_size: PAGE_SIZE,
            // Undocumented.
            settle: Duration::from_secs(15 * 60),
            // 13 months.
            retention: Duration::from_secs(390 * 86_400),
            resolution: SECOND,
            has_reference: true,
            is_paid: true,
        }
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let (span, position) = span(query)?;
        let (start, end) = span.bounds();
        let (start, end) = (rfc3339(start), rfc3339(end));
        let filter = [
            ("account_id", &*self.account),
            ("product", "SMS"),
            ("direction", "outbound"),
            ("date_start", &start),
            ("date_end", &end),
        ];
        let mut url = self.base.query("v2/reports/records", filter);
        url.query_pairs_mut()
            .extend_pairs(form_urlencoded::parse(position.as_bytes()));
        // A `test_url` replaces both hosts.
        if url.host_str() == Some(API_HOST) {
            url.set_host(Some(REPORTS_HOST))
                .map_err(|error| error.to_string())?;
        }
        Ok(Request::get(url)
            .with_credentials(&self.credentials)
            .for_listing())
    }

    fn page(&self, query: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let (span, _) = span(query)?;
        let report: VonageReport<'_> = parse_envelope(response)?;
        let link = report.links["next"]["href"]
            .as_str()
            .filter(|link| !link.is_empty());
        let position = link.and_then(position);
        let is_complete = link.is_none()
            && report
                .request_status
                .is_none_or(|status| status == "SUCCESS");
        let page = parse_records(&report.records, |record: VonageRecord| {
            Some(record.record())
        });
        Ok(LogPage {
            records: merge_segments(page.records),
            unreadable: page.unreadable,
            // The span is not halved, because its records would be billed again.
            truncated: position.is_none() && !is_complete,
            next: match position {
                Some(position) => Some(span.cursor(&position)),
                None => span.next(query, 0, 0),
            },
        })
    }
}

fn span<'q>(query: &PageQuery<'q>) -> Result<(Span, &'q str), String> {
    let (span, position) = Span::of(query)?;
    let end = span.end.min(span.start + MAX_SPAN);
    Ok((Span { end, ..span }, position))
}

fn position(link: &str) -> Option<String> {
    let link = Url::parse(link).ok()?;
    let pairs = link.query_pairs();
    let pairs = pairs.filter(|(name, _)| POSITION.contains(&&**name));
    let position = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(pairs)
        .finish();
    (!position.is_empty()).then_some(position)
}

impl VonageRecord {
    fn record(self) -> LogRecord {
        let status = self.status.unwrap_or_default();
        let rejected = status == "rejected";
        let reference = self.client_ref.and_then(|text| text.parse().ok());
        let reference = reference.filter(|_| !rejected);
        LogRecord {
            // As in receipts: the id of a segment must not look like a duplicate message.
            provider_id: clean_id(&self.message_id).filter(|_| reference.is_none()),
            reference,
            to: self.to.as_deref().map(e164),
            from: self.from,
            rejected,
            segments: Some(1),
            cost: Cost::parse(
                &scalar(&self.total_price),
                &self.currency.unwrap_or_default(),
            ),
            ..status_record(
                self.date_received.0,
                parse_status(&status, &scalar(&self.error_code)),
            )
        }
    }
}

/// Merges the segments with one reference into a message, which has the highest of their statuses.
fn merge_segments(segments: Vec<LogRecord>) -> Vec<LogRecord> {
    let mut messages: Vec<LogRecord> = Vec::new();
    let mut indexes = HashMap::new();
    for segment in segments {
        let index = segment
            .reference
            .map(|reference| *indexes.entry(reference).or_insert(messages.len()));
        let Some(message) = index.and_then(|index| messages.get_mut(index)) else {
            messages.push(segment);
            continue;
        };
        message.segments = message.segments.map(|count| count + 1);
        match (&mut message.cost, segment.cost) {
            (Some(total), Some(cost)) => total.micros += cost.micros,
            (total @ None, cost) => *total = cost,
            (Some(_), None) => {}
        }
        if segment.delivery > message.delivery {
            (message.delivery, message.error_code) = (segment.delivery, segment.error_code);
        }
    }
    messages
}
