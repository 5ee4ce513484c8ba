//! Lists SendGrid's Email Logs, which have no paging. The list has no custom arguments.

use super::{SendGrid, SendGridLogQuery, base_id, receipts};
use crate::adapters::paging::*;
use crate::adapters::prelude::*;
use crate::adapters::span::Span;

/// The maximum.
const PAGE_SIZE: u32 = 1000;

#[derive(Deserialize)]
struct SendGridListPage<'a> {
    #[serde(borrow)]
    messages: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
pub(super) struct SendGridListItem {
    #[serde(default)]
    sg_message_id_created_at: Value,
    from_email: Option<String>,
    subject: Option<String>,
    status: Option<String>,
    reason: Option<String>,
    pub(super) sg_message_id: String,
    pub(super) to_email: String,
}

impl LogListing for SendGrid {
    fn properties(&self) -> ListingProperties {
        ListingProperties {
            has_reference: false,
            ..log_properties(self.capability, PAGE_SIZE)
        }
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let (start, end) = Span::of(query)?.0.bounds();
        let (start, end) = (rfc3339(start), rfc3339(end));
        let body = SendGridLogQuery {
            limit: PAGE_SIZE,
            query: format!(
                "sg_message_id_created_at >= TIMESTAMP \"{start}\" \
                 AND sg_message_id_created_at < TIMESTAMP \"{end}\""
            ),
        };
        let request = Request::json(self.base.at("v3/logs"), &body);
        Ok(request.with_credentials(&self.key).for_listing())
    }

    fn page(&self, query: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let (span, _) = Span::of(query)?;
        let SendGridListPage { messages } = parse_envelope(response)?;
        let is_full = messages.len() >= PAGE_SIZE as usize;
        if is_full && let Some(half) = span.split_at(span.middle()) {
            return Ok(LogPage {
                next: Some(half),
                ..LogPage::default()
            });
        }
        Ok(LogPage {
            next: span.next(query, messages.len(), PAGE_SIZE as usize),
            truncated: is_full,
            ..parse_records(&messages, |item: SendGridListItem| Some(item.record()))
        })
    }
}

/// The export of the activity feed has a line for each event.
pub(super) fn read_export(record: &mut LogRecord, cells: &ExportCells<'_>) -> ExportedStatus {
    record.provider_id = (record.provider_id.as_deref()).and_then(|id| clean_id(base_id(id)));
    let (event, kind) = match (cells.status, (cells.named)("type")) {
        ("open" | "click" | "group_resubscribe", _) => return ExportedStatus::Engagement,
        // Without its type it may be temporary, and must not suppress the recipient.
        ("bounce" | "bounced", "") => return ExportedStatus::Unknown,
        ("bounce" | "bounced", kind) => event_of(kind),
        ("drop", _) => ("dropped", ""),
        (status, _) => event_of(status),
    };
    let receipt = receipts::parse_status(event, kind, "", (cells.named)("reason"));
    set_status(record, receipt)
}

/// The event and type of bounce that a status summarizes.
fn event_of(status: &str) -> (&str, &str) {
    match status {
        "bounced" | "bounce" => ("bounce", "bounce"),
        "blocked" | "expired" => ("bounce", status),
        event => (event, ""),
    }
}

impl SendGridListItem {
    pub(super) fn record(self) -> LogRecord {
        let (event, kind) = event_of(self.status.as_deref().unwrap_or_default());
        let receipt = receipts::parse_status(event, kind, "", &self.reason.unwrap_or_default());
        LogRecord {
            provider_id: clean_id(base_id(&self.sg_message_id)),
            to: Some(self.to_email),
            from: self.from_email,
            text: self.subject,
            ..status_record(record_time(&self.sg_message_id_created_at), receipt)
        }
    }
}
