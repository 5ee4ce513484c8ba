//! Lists Brevo's events, newest first. Its date filter is not used, because the time zone of its days is undocumented.

use super::{Brevo, receipts};
use crate::adapters::paging::*;
use crate::adapters::prelude::*;

/// Brevo's default.
const PAGE_SIZE: u32 = 2500;

/// An empty object if there are no events; an error has other fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BrevoListPage<'a> {
    #[serde(default, borrow)]
    events: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
pub(super) struct BrevoListItem {
    #[serde(default)]
    date: Value,
    #[serde(default)]
    event: String,
    email: Option<String>,
    from: Option<String>,
    subject: Option<String>,
    reason: Option<String>,
    #[serde(rename = "messageId")]
    message_id: String,
    /// One or several tags, as a string or a list.
    #[serde(default)]
    pub(super) tag: Value,
}

impl LogListing for Brevo {
    fn properties(&self) -> ListingProperties {
        ListingProperties {
            resolution: None,
            ..log_properties(self.capability, PAGE_SIZE)
        }
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let (size, offset) = (PAGE_SIZE.to_string(), offset(query)?.to_string());
        let filter = [("limit", &*size), ("offset", &offset), ("sort", "desc")];
        let request = Request::get(self.base.query("v3/smtp/statistics/events", filter));
        Ok(request.with_credentials(&self.key).for_listing())
    }

    /// New events move the others to higher offsets, so that some are repeated and none is skipped.
    fn page(&self, query: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let BrevoListPage { events } = parse_envelope(response)?;
        let mut page = parse_records(&events, |item: BrevoListItem| {
            // Opens and clicks have no status.
            let is_named = !item.event.is_empty();
            Some(item.record()).filter(|it| it.delivery.is_some() || !is_named)
        });
        if !events.is_empty() && !is_past(query, &page) {
            page.next = Some((offset(query)? + events.len()).to_string());
        }
        Ok(page)
    }
}

fn offset(query: &PageQuery<'_>) -> Result<usize, String> {
    let offset: Result<u32, _> = query.cursor.unwrap_or("0").parse();
    Ok(offset.map_err(|_| INVALID_CURSOR)? as usize)
}

impl BrevoListItem {
    pub(super) fn record(self) -> LogRecord {
        // The log has other names than webhooks. `bounces` does not say which kind, so it must not suppress.
        let event = match &*self.event {
            "requests" => "request",
            "hardBounces" => "hard_bounce",
            "softBounces" | "bounces" => "soft_bounce",
            "invalid" => "invalid_email",
            event => event,
        };
        let receipt = receipts::parse_status(event, &self.reason.unwrap_or_default());
        LogRecord {
            provider_id: clean_id(&self.message_id),
            reference: receipts::find_reference(&self.tag),
            to: self.email,
            from: self.from,
            text: self.subject,
            ..status_record(record_time(&self.date), receipt)
        }
    }
}
