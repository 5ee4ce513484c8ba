//! Lists the events of a Mailgun domain, oldest first.

use super::event::MailgunEvent;
use super::{Mailgun, Paging};
use crate::adapters::paging::*;
use crate::adapters::prelude::*;
use crate::adapters::span::Span;

/// The maximum.
const PAGE_SIZE: u32 = 300;

#[derive(Deserialize)]
struct MailgunListPage<'a> {
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
    paging: Option<Paging>,
}

#[derive(Deserialize)]
struct MailgunListItem {
    #[serde(default)]
    flags: Value,
    #[serde(flatten)]
    event: MailgunEvent,
}

impl LogListing for Mailgun {
    fn properties(&self) -> ListingProperties {
        log_properties(self.capability, PAGE_SIZE)
    }

    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String> {
        let url = match query.cursor {
            Some(link) => next_url(&self.base, link)?,
            None => {
                let Span { start, end } = Span::whole(query);
                let (start, end, size) =
                    (start.to_string(), end.to_string(), PAGE_SIZE.to_string());
                let filter = [
                    ("begin", &*start),
                    ("end", &end),
                    ("ascending", "yes"),
                    ("limit", &size),
                ];
                self.base
                    .query(&format!("v3/{}/events", self.domain), filter)
            }
        };
        Ok(Request::get(url)
            .with_credentials(&self.reading)
            .for_listing())
    }

    /// The listing ends with an empty page, which has a link too.
    fn page(&self, _: &PageQuery<'_>, response: &Response) -> Result<LogPage, String> {
        let list: MailgunListPage<'_> = parse_envelope(response)?;
        let mut page = parse_records(&list.items, MailgunListItem::outbound_record);
        match list.paging {
            _ if list.items.is_empty() => {}
            Some(paging) => page.next = Some(next_url(&self.base, &paging.next)?.into()),
            None => page.truncated = true,
        }
        Ok(page)
    }
}

pub(super) fn read_export(record: &mut LogRecord, _: &ExportCells<'_>) -> ExportedStatus {
    let id = record.provider_id.as_deref();
    record.provider_id = id.and_then(|id| clean_id(id.trim_matches(['<', '>'])));
    ExportedStatus::Unknown
}

impl MailgunListItem {
    fn outbound_record(self) -> Option<LogRecord> {
        let event = self.event;
        let record = Some(event.record()).filter(|it| it.delivery.is_some())?;
        let flag = |name: &str| self.flags[name].as_bool();
        let is_inbound = flag("is-routed") == Some(true)
            || event.event == "accepted" && flag("is-authenticated") == Some(false);
        // A callback is Mailgun's own attempt to post a webhook.
        if flag("is-callback") == Some(true) || is_inbound && record.reference.is_none() {
            return None;
        }
        Some(record)
    }
}
