//! Read models: a notification and its history entries.

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use crate::claim::submission::NO_RECIPIENT;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::history::HistoryCode;
use nuncio_domain::message::identity;
use nuncio_domain::message::notification::RenderedBy;
use nuncio_domain::message::simplify::Simplification;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::failure::DEFERRED;
use nuncio_domain::send::outcome::{Doubt, NotSent};
use nuncio_domain::send::settle::Source;

/// The parts of a notification's content that any operator may see.
pub struct ContentOrigin {
    /// The Message-ID that the application gave an email.
    pub message_id: Option<String>,
    pub from: Option<String>,
    pub rendered_by: Option<RenderedBy>,
    pub simplified: Vec<Simplification>,
}

/// A notification's current state, without content. The recipient must be masked before it is printed.
#[derive(Clone, Debug)]
pub struct Row {
    /// The ledger's id, which is the send key of generation 1.
    pub id: Uuid,
    pub channel: String,
    /// The producer's key. Any Unicode but NUL: escape it before it is printed.
    pub key: String,
    /// The key of its message, if it is a copy. Escape it too.
    pub message_key: Option<String>,
    /// Recipient in canonical form.
    pub recipient: String,
    /// The stream it belongs to.
    pub stream: Option<String>,
    /// Position in the stream.
    pub seq: Option<i64>,
    /// On an ordered channel, the highest position claimed in its stream.
    pub newest: Option<i64>,
    /// Another notification has claimed this position or a later one, so this one must not be sent.
    pub behind: bool,
    /// Since when it waits for its turn in its stream.
    pub waits_since: Option<DateTime<Utc>>,
    /// While it waits: the key of the one whose turn it is or was, and its phase.
    pub turn_of: Option<(String, Phase)>,
    /// The earliest time to send it.
    pub send_at: Option<DateTime<Utc>>,
    /// The latest time to send it.
    pub expires_at: Option<DateTime<Utc>>,
    /// When the row was committed.
    pub accepted_at: DateTime<Utc>,
    pub phase: Phase,
    /// The fence: a decision names the attempt that it is about.
    pub attempt: u32,
    /// Requests made, or perhaps made.
    pub sends: u32,
    /// Which send key is in use.
    pub generation: u32,
    /// An operator has resent it after the provider accepted it and reported that it did not arrive.
    pub was_resent: bool,
    pub resend: ResendSummary,
    /// The provider of the last attempt, or of the first to come.
    pub provider: String,
    /// When it is next processed: its due time, or the end of its lease.
    pub due_at: Option<DateTime<Utc>>,
    /// The earliest moment at which a request under this send key can have been made.
    pub first_request_at: Option<DateTime<Utc>>,
    /// The latest.
    pub last_request_at: Option<DateTime<Utc>>,
    /// When doubt was recorded. [`Row::in_doubt_since`] also covers an expired lease.
    pub doubt_since: Option<DateTime<Utc>>,
    /// The stored cause; see [`Row::cause`].
    pub doubt_cause: Option<String>,
    /// Inconclusive resolver checks.
    pub checks: u32,
    /// Times that it was sent again although it may have arrived.
    pub possible_duplicates: u32,
    /// The provider's own id for it.
    pub provider_id: Option<String>,
    /// What proves that it was sent.
    pub settled_by: Option<String>,
    /// When it reached a final phase.
    pub settled_at: Option<DateTime<Utc>>,
    /// The provider's last response text.
    pub last_text: Option<String>,
    /// That text is no response, but describes this [planned wait](NotSent::is_planned_wait).
    pub wait_reason: Option<NotSent>,
    /// The delivery status according to receipts.
    pub delivery: Option<Delivery>,
    /// When, by the provider's clock.
    pub delivery_at: Option<DateTime<Utc>>,
    /// Why it failed, did not arrive, or is left in doubt: see [`nuncio_domain::send::failure`].
    pub reason: Option<String>,
    /// The provider's code for that.
    pub error_code: Option<String>,
    /// The provider's message about that, without the recipient.
    pub reason_text: Option<String>,
    /// The channel's `keep_content` has erased its content.
    pub content_erased: bool,
    /// The database's clock at the time of the query. Every age is counted from here.
    pub now: DateTime<Utc>,
}

/// The state of a sent notification's delivery resend. All false if it has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResendSummary {
    /// It waits for its claim.
    pub is_waiting: bool,
    /// A receipt has reported a request as undelivered.
    pub follows_failure: bool,
    /// It counts as a possible duplicate, although it has certainly sent nothing.
    pub is_counted_unsent: bool,
}

impl Row {
    /// Whether it ended in doubt because the provider's log shows a refusal.
    #[must_use]
    pub fn is_refused_in_log(&self) -> bool {
        self.phase == Phase::Unconfirmed
            && matches!(self.reason.as_deref(), Some("refused" | "opted_out"))
    }

    /// Whether it is an email that the recipient's server has not accepted yet.
    #[must_use]
    pub fn is_deferred(&self) -> bool {
        self.reason.as_deref() == Some(DEFERRED)
    }

    /// When a retry was accepted. The time of the first request may be that of a refusal, long before.
    pub fn retry_accepted_at(&self) -> Option<DateTime<Utc>> {
        let is_by_response = self.settled_by.as_deref() == Some(Source::Response.as_str());
        // A new response rule can settle it days after the request.
        self.settled_at
            .min(self.last_request_at)
            .filter(|_| is_by_response && self.attempt > 1)
    }

    /// [`Row::last_text`], unless it is about an attempt before the one that was accepted.
    #[must_use]
    pub fn current_text(&self) -> Option<&str> {
        (self.last_text.as_deref()).filter(|_| self.phase != Phase::Sent || self.reason.is_some())
    }

    /// In `sending`, and the lease has ended.
    #[must_use]
    pub fn past_lease(&self) -> bool {
        self.phase == Phase::Sending && self.due_at.is_some_and(|due| due <= self.now)
    }

    /// A worker has claimed it and may be making its request; the resolver's turn comes after that.
    ///
    /// In SQL, see `is_request_lease`.
    #[must_use]
    pub fn is_claimed_by_worker(&self) -> bool {
        self.phase == Phase::Sending && !self.past_lease() && self.due_at == self.last_request_at
    }

    /// A request of a worker, or a resolver's repeat of one, may be in flight.
    #[must_use]
    pub fn request_in_flight(&self) -> bool {
        self.phase == Phase::Sending && self.last_request_at.is_some_and(|end| end > self.now)
    }

    /// When the doubt began: recorded, or at the end of a lease that has not been taken over yet.
    #[must_use]
    pub fn in_doubt_since(&self) -> Option<DateTime<Utc>> {
        self.doubt_since
            .or_else(|| self.due_at.filter(|_| self.past_lease()))
    }

    #[must_use]
    pub fn cause(&self) -> Option<Doubt> {
        match &self.doubt_cause {
            Some(name) => Doubt::from_name(name),
            None => self.past_lease().then_some(Doubt::WorkerLost),
        }
    }

    /// The recipient was erased on request, or it was cancelled before its message came.
    #[must_use]
    pub fn has_no_recipient(&self) -> bool {
        self.recipient == NO_RECIPIENT
    }

    /// Whether it may only stop what arrives under its key. An erased, cancelled notification looks the same.
    #[must_use]
    pub fn may_be_marker(&self) -> bool {
        let is_stopped =
            self.phase == Phase::Cancelled || self.phase == Phase::Unconfirmed && self.attempt == 0;
        self.has_no_recipient() && is_stopped && self.message_key.is_none()
    }

    /// Sent, and the provider reports that it did not arrive, so that it can be sent again.
    #[must_use]
    pub fn not_delivered(&self) -> bool {
        let failed = matches!(
            self.delivery,
            Some(Delivery::Undelivered | Delivery::Bounced)
        );
        self.phase == Phase::Sent && failed && !self.has_no_recipient()
    }

    /// [`Row::not_delivered`], or that status is withheld for a resend that waits. An operator's resend replaces that one.
    #[must_use]
    pub fn has_failed_delivery(&self) -> bool {
        let is_withheld = self.resend.is_waiting && self.resend.follows_failure;
        self.not_delivered() || is_withheld && !self.has_no_recipient()
    }

    /// [`Row::possible_duplicates`] without a delivery resend that has certainly sent nothing.
    #[must_use]
    pub fn duplicates_maybe_sent(&self) -> u32 {
        self.possible_duplicates
            .saturating_sub(u32::from(self.resend.is_counted_unsent))
    }

    /// `same_text_within` has suppressed it.
    #[must_use]
    pub fn is_same_text_copy(&self) -> bool {
        self.phase == Phase::Suppressed
            && self.reason.as_deref() == Some(NotSent::SameText.as_str())
    }

    /// `expires_at` has passed.
    #[must_use]
    pub fn expired(&self) -> bool {
        self.expires_at.is_some_and(|end| end <= self.now)
    }

    /// How long ago something was; negative for the future.
    #[must_use]
    pub fn since(&self, then: DateTime<Utc>) -> TimeDelta {
        self.now - then
    }

    /// The send key of a generation (1 or more).
    #[must_use]
    pub fn send_key(&self, generation: u32) -> Uuid {
        // Derived from the id, because erasing a recipient may have changed the key.
        identity::of_generation(self.id, generation)
    }
}

/// An entry in a notification's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryEntry {
    /// When it was written, by the database's clock.
    pub at: DateTime<Utc>,
    /// The attempt that it is about.
    pub attempt: u32,
    /// `worker`, `resolver`, or an operator's name.
    pub actor: String,
    /// What kind of thing happened.
    pub event: String,
    /// Set if nuncio acts on the line.
    pub code: Option<HistoryCode>,
    /// What was tried or decided, and why.
    pub detail: String,
    /// How often it occurred in a row.
    pub times: u32,
    /// When it was last repeated.
    pub last_at: Option<DateTime<Utc>>,
}
