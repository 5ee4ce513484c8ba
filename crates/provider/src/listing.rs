//! Listing a provider's whole log by time, one page per request.

use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, Utc};

use super::{Request, Response};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::gate::consent::InboundText;

/// The protocol for listing a log. Like [`super::Adapter`], it does no I/O.
pub trait LogListing: Send + Sync {
    /// The properties of this log.
    fn properties(&self) -> ListingProperties;

    /// The request for one page.
    ///
    /// # Errors
    /// If the cursor is invalid. The message contains no secret.
    fn request(&self, query: &PageQuery<'_>) -> Result<Request, String>;

    /// Parses the response to [`LogListing::request`].
    ///
    /// # Errors
    /// If it is not a page of the log. The message contains no recipient or content.
    fn page(&self, query: &PageQuery<'_>, response: &Response) -> Result<LogPage, String>;

    /// Whether several messages can have one id. Each message then has one record, and its time tells them apart.
    fn repeats_ids(&self) -> bool {
        false
    }

    /// The provider's queue, if accepted messages are not listed while they wait in it.
    fn send_queue(&self) -> Option<&dyn SendQueue> {
        None
    }
}

/// The protocol for fetching one message by the provider's id, which finds it even while it is queued.
pub trait SendQueue: Send + Sync {
    /// The longest time that a message can wait.
    fn max_wait(&self) -> Duration;

    /// The request for one message.
    ///
    /// # Errors
    /// If the id cannot be one of the provider's.
    fn message_request(&self, provider_id: &str) -> Result<Request, String>;

    /// Parses the response to [`SendQueue::message_request`]. `None` if the provider has no such message.
    ///
    /// # Errors
    /// If it says neither. The message contains no recipient or content.
    fn message(&self, response: &Response) -> Result<Option<LogRecord>, String>;
}

/// The cells of an export's line that have a meaning of their own at each vendor.
pub struct ExportCells<'a> {
    /// In lower case. Empty if the operator has defined its meaning.
    pub status: &'a str,
    /// `None` if the file has no such column.
    pub error_code: Option<&'a str>,
    /// The cell under a heading, given in lower case without punctuation. Empty if there is none.
    pub named: &'a dyn Fn(&str) -> &'a str,
}

/// What an adapter makes of the status in an export's line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportedStatus {
    /// The record has its status, and says whether the request was rejected.
    Known,
    /// The status is left to the rules for any export.
    Unknown,
    /// An open or a click, which the listing does not have.
    Engagement,
    /// A failure whose error code cannot be one of the vendor's, and may have been that of an opt-out.
    UnreadableCode,
}

/// What a caller must know to plan a listing and to interpret it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListingProperties {
    /// The most records that one request returns.
    pub page_size: u32,
    /// How long a message may take to appear.
    pub settle: Duration,
    /// How long the log keeps a record.
    pub retention: Duration,
    /// The resolution of the time filter: a shorter period costs as many requests as one of this length. `None` if
    /// there is no filter, so that every listing starts at the newest record.
    pub resolution: Option<Duration>,
    /// Whether records of nuncio's messages have the send key.
    pub has_reference: bool,
    /// Whether the provider charges for a listing. The resolver starts such a listing only for `resend_absent`.
    pub is_paid: bool,
}

/// The settings of continuous reconciliation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReconcileSchedule {
    /// The pause between two runs.
    pub every: Duration,
    /// How far back each run compares.
    pub window: Duration,
}

/// One page of a period.
#[derive(Clone, Copy, Debug)]
pub struct PageQuery<'a> {
    /// The period, which is the same for all pages.
    pub period: &'a Range<DateTime<Utc>>,
    /// [`LogPage::next`] of the previous page. `None` for the first.
    pub cursor: Option<&'a str>,
}

/// The records of one response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogPage {
    /// Outbound records, in any order. They may lie outside the period, and may be repeated on another page.
    pub records: Vec<LogRecord>,
    /// Inbound texts, with [`InboundText::listed_at`].
    pub inbound: Vec<InboundText>,
    /// The cursor of the next page, or `None` after the last. It is all the state of a listing and contains no secret,
    /// so it can be stored to resume later.
    pub next: Option<String>,
    /// How many records could not be parsed.
    pub unreadable: u32,
    /// The provider has records in the period that no page will return.
    pub truncated: bool,
}
