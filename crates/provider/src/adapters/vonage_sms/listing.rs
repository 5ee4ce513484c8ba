//! Lists Vonage's SMS through its Reports API, which charges for each record.
//!
//! Source: <https://developer.vonage.com/en/api/reports> (synchronous records).

use url::{Url, form_urlencoded};

use super::{API_HOST, VonageSms, parse_status};
use crate::adapters::paging::*;
use crate::adapters::prelude::*;
use crate::adapters::span::Span;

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
            settle: Duration::from_mins(15),
            // 13 months.
            retention: Duration::from_hours(390 * 24),
            resolution: SECOND,
            has_reference: true,
            is_paid: super::FACTS.is_listing_paid,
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
            // The span is not halved, because its records would be billed again.
            truncated: position.is_none() && !is_complete,
            next: match position {
                Some(position) => Some(span.cursor(&position)),
                None => span.next(query, 0, 0),
            },
            ..page
        })
    }
}

/// A report in CSV has the fields of the API.
pub(super) fn read_export(record: &mut LogRecord, cells: &ExportCells<'_>) -> ExportedStatus {
    record.reference = (record.reference).or((cells.named)("clientref").parse().ok());
    let code = cells.error_code.unwrap_or_default();
    let status = interpret(record, cells.status, code);
    if record.reports_problem() && !code.bytes().all(|byte| byte.is_ascii_digit()) {
        return ExportedStatus::UnreadableCode;
    }
    status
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
        let currency = self.currency.unwrap_or_default();
        let mut record = LogRecord {
            provider_id: clean_id(&self.message_id),
            reference: self.client_ref.and_then(|text| text.parse().ok()),
            to: self.to.as_deref().map(e164),
            from: self.from,
            cost: Cost::parse(&scalar(&self.total_price), &currency),
            ..status_record(self.date_received.0, None)
        };
        let status = self.status.unwrap_or_default();
        interpret(&mut record, &status, &scalar(&self.error_code));
        record
    }
}

/// Makes a record that of one segment, with this status.
fn interpret(record: &mut LogRecord, status: &str, code: &str) -> ExportedStatus {
    record.segments = record.segments.or(Some(1));
    record.rejected = status == "rejected";
    record.reference = record.reference.filter(|_| !record.rejected);
    if record.reference.is_some() {
        // As in receipts: the id of a segment must not look like a duplicate message.
        record.segment_id = record.provider_id.take();
        record.text = None;
    }
    let known = set_status(record, parse_status(status, code));
    if record.rejected {
        // The code may be that of the send response, where 9 means no credit instead of an opt-out.
        (record.opted_out, record.cause) = (false, None);
    }
    known
}
