//! Lists Resend's emails, newest first. There is no time filter, and the list has no tags.

use super::{Resend, ResendAccepted, parse_status};
use crate::adapters::paging::*;
use crate::adapters::prelude::*;

/// The maximum.
const PAGE_SIZE: u32 = 100;

#[derive(Deserialize)]
struct ResendListPage<'a> {
    #[serde(borrow)]
    data: Vec<&'a RawValue>,
    has_more: bool,
}

#[derive(Deserialize)]
struct ResendListItem {
    id: String,
    created_at: Timestamp,
    #[serde(default)]
    to: Value,
    from: Option<String>,
    subject: Option<String>,
    last_event: Option<String>,
}

impl LogListing for Resend {
    fn properties(&self) -> ListingProperties {
        ListingProperties {
            page_size: PAGE_SIZE,
            // Undocumented.
            settle: Duration::from_mins(5),
            retention: self.retention,
            resolution: None,
            has_reference: false,
            is_paid: false,
        }
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let size = PAGE_SIZE.to_string();
        let mut filter = vec![("limit", &*size)];
        filter.extend(query.cursor.map(|id| ("after", id)));
        let request = Request::get(self.base.query("emails", filter));
        Ok(request.with_credentials(&self.key).for_listing())
    }

    fn page(&self, query: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let list: ResendListPage<'_> = parse_envelope(response)?;
        let mut page = parse_records(&list.data, |item: ResendListItem| Some(item.record()));
        if list.has_more && !is_past(query, &page) {
            let mut ids = list.data.iter().rev();
            let last = ids.find_map(|item| serde_json::from_str::<ResendAccepted>(item.get()).ok());
            page.next = last.map(|email| email.id);
            page.truncated = page.next.is_none();
        }
        Ok(page)
    }
}

impl ResendListItem {
    fn record(self) -> LogRecord {
        let event = match self.last_event.as_deref().unwrap_or_default() {
            // These have replaced the event of the delivery.
            "opened" | "clicked" => "delivered",
            event => event,
        };
        LogRecord {
            provider_id: clean_id(&self.id),
            to: self.to[0].as_str().map(bare_address),
            from: self.from.as_deref().map(bare_address),
            text: self.subject,
            // The list has no bounce type, so a bounce suppresses nobody.
            ..status_record(self.created_at.0, parse_status(event, &Value::Null))
        }
    }
}
