//! Lists Bird's outbound messages.

use super::{Bird, BirdDeliveryError, BirdMessage, parse_status};
use crate::adapters::paging::*;
use crate::adapters::prelude::*;
use crate::adapters::span::Span;

/// The maximum.
const PAGE_SIZE: u32 = 100;

#[derive(Deserialize)]
struct BirdListPage<'a> {
    #[serde(borrow)]
    data: Vec<&'a RawValue>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct BirdListItem {
    #[serde(default)]
    created_at: Value,
    direction: Option<String>,
    status: Option<String>,
    to: Option<String>,
    from: Option<String>,
    last_error: Option<BirdDeliveryError>,
    #[serde(default)]
    segments: Value,
    #[serde(default)]
    cost: Value,
    #[serde(flatten)]
    message: BirdMessage,
}

impl LogListing for Bird {
    fn properties(&self) -> ListingProperties {
        log_properties(self.capability, PAGE_SIZE)
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let (start, end) = Span::whole(query).bounds();
        let (start, end, size) = (rfc3339(start), rfc3339(end), PAGE_SIZE.to_string());
        let mut filter = vec![
            ("direction", "outbound"),
            ("created_after", &start),
            ("created_before", &end),
            ("limit", &size),
        ];
        filter.extend(query.cursor.map(|cursor| ("starting_after", cursor)));
        let request = Request::get(self.base.query("v1/sms/messages", filter));
        Ok(request.with_credentials(&self.key).for_listing())
    }

    fn page(&self, _: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let list: BirdListPage<'_> = parse_envelope(response)?;
        Ok(LogPage {
            next: list.next_cursor.filter(|cursor| !cursor.is_empty()),
            ..parse_records(&list.data, BirdListItem::record)
        })
    }
}

impl BirdListItem {
    pub(super) fn record(self) -> Option<LogRecord> {
        if self.direction.as_deref() == Some("inbound") {
            return None;
        }
        let receipt = parse_status(&self.status.unwrap_or_default(), self.last_error);
        let (amount, currency) = (&self.cost["amount"], &self.cost["currency_code"]);
        Some(LogRecord {
            provider_id: clean_id(&self.message.id),
            reference: Reference::parse(self.message.metadata),
            to: self.to,
            from: self.from,
            segments: scalar(&self.segments["count"]).parse().ok(),
            cost: Cost::parse(&scalar(amount), &scalar(currency)),
            ..status_record(record_time(&self.created_at), receipt)
        })
    }
}
