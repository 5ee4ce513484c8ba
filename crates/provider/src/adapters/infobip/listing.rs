//! Lists Infobip's log. Its reports are not used, because each can be read only once.

use super::{Infobip, InfobipMessage, REJECTED, receipts};
use crate::adapters::paging::*;
use crate::adapters::prelude::*;
use crate::adapters::span::Span;

/// The maximum.
const PAGE_SIZE: u32 = 1000;

/// The status for too many messages to one number. A request that gets it is retried, so its record must allow that.
const HOURLY_LIMIT: u32 = 20;

#[derive(Deserialize)]
struct InfobipListPage<'a> {
    #[serde(borrow)]
    results: Vec<&'a RawValue>,
    cursor: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InfobipListItem<'a> {
    #[serde(default)]
    sent_at: Value,
    sender: Option<String>,
    destination: Option<String>,
    message_count: Option<u32>,
    #[serde(default)]
    price: Value,
    #[serde(flatten, borrow)]
    pub(super) message: InfobipMessage<'a>,
}

impl LogListing for Infobip {
    fn properties(&self) -> ListingProperties {
        log_properties(self.capability, PAGE_SIZE)
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let (start, end) = Span::whole(query).bounds();
        let time = |at: DateTime<Utc>| at.format("%Y-%m-%dT%H:%M:%S%.3f%z").to_string();
        let (start, end, size) = (time(start), time(end), PAGE_SIZE.to_string());
        let mut filter = vec![
            ("sentSince", &*start),
            ("sentUntil", &end),
            ("limit", &size),
            ("useCursor", "true"),
        ];
        filter.extend(query.cursor.map(|cursor| ("cursor", cursor)));
        let request = Request::get(self.base.query("sms/3/logs", filter));
        Ok(request.with_credentials(&self.key).for_listing())
    }

    fn page(&self, _: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let list: InfobipListPage<'_> = parse_envelope(response)?;
        let next = list
            .cursor
            .as_ref()
            .map(|cursor| scalar(&cursor["nextCursor"]));
        Ok(LogPage {
            next: next.filter(|next| !next.is_empty() && !list.results.is_empty()),
            // A full page without any cursor: the API ignored `useCursor`.
            truncated: list.cursor.is_none() && list.results.len() >= PAGE_SIZE as usize,
            ..parse_records(&list.results, InfobipListItem::record)
        })
    }

    /// The id is our send key, so every copy has the same one.
    fn repeats_ids(&self) -> bool {
        true
    }
}

impl InfobipListItem<'_> {
    pub(super) fn record(self) -> Option<LogRecord> {
        let rejected = self.message.status.group_id == REJECTED;
        let mut receipt = receipts::parse_status(&self.message);
        if rejected && receipt.is_none() {
            return None;
        }
        if self.message.status.id == HOURLY_LIMIT {
            receipt = receipt.map(|it| it.caused_by(Some(FailureCause::Route)));
        }
        let (amount, currency) = (&self.price["pricePerMessage"], &self.price["currency"]);
        Some(LogRecord {
            provider_id: clean_id(&self.message.message_id),
            reference: self.message.message_id.parse().ok(),
            to: self.destination.as_deref().map(e164),
            from: self.sender,
            rejected,
            segments: self.message_count,
            cost: Cost::parse(&scalar(amount), &scalar(currency)),
            ..status_record(record_time(&self.sent_at), receipt)
        })
    }
}
