//! What the [send gate](nuncio_domain::gate) reads and reserves in the ledger.

use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};

use super::quota::{BudgetCharge, RecipientQuota};
use super::same_text::SameText;

/// The ledger's facts about one notification.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// A moment before `cancelled`, `suppressed` and `superseded` were read.
    pub read_at: Instant,
    /// It has the record of a [cancel](crate::claim::cancel).
    pub cancelled: bool,
    /// The recipient is on the suppression list that the channel obeys. A claim does not read its category's.
    pub suppressed: bool,
    /// A newer notification of its stream was claimed.
    pub superseded: bool,
    /// For channels with `latest_only`: the recipient has a newer message. A claim does not read it.
    pub has_newer: bool,
    /// For resends under at-most-once: [`crate::Ledger::is_absent_resend_replaced`], and a moment before it was read.
    pub replaced: Option<(bool, Instant)>,
    /// A moment before the pauses were read. A claim does not read them.
    pub pauses_read_at: Option<Instant>,
    /// An operator has paused the channel.
    pub channel_paused: bool,
    /// An operator has paused the provider.
    pub provider_paused: bool,
    /// An operator has blocked a range with the recipient. Read with the pauses.
    pub range_blocked: bool,
    /// For channels with `same_text_within`.
    pub same_text: SameText,
    /// For channels with `per_recipient`: whether the notification is within it, and a moment before that was decided.
    pub recipient_quota: Option<(RecipientQuota, Instant)>,
    /// For channels with `per_stream`: how long it must wait, if at all, and a moment before that was decided.
    pub stream_wait: Option<(Option<Duration>, Instant)>,
    /// For channels with `budget`.
    pub budget: BudgetState,
    /// The database's clock, for `send_window` and `hours`, and a moment before it was read. A claim does not read it.
    pub clock: Option<(DateTime<Utc>, Instant)>,
}

/// Whether the budget covers this request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetState {
    /// Not decided yet.
    Uncharged,
    /// It does, by a charge that no request has used yet.
    Charged(BudgetCharge),
    /// It does, by a charge that stands: this request or its original may have sent the message.
    Spent,
    /// It does not.
    Exhausted,
}

impl Snapshot {
    /// The facts implied by a successful claim that began at `read_at`.
    #[must_use]
    pub const fn of_claim(read_at: Instant) -> Self {
        Self {
            read_at,
            cancelled: false,
            suppressed: false,
            superseded: false,
            has_newer: false,
            replaced: None,
            pauses_read_at: None,
            channel_paused: false,
            provider_paused: false,
            range_blocked: false,
            same_text: SameText::Unreserved,
            recipient_quota: None,
            stream_wait: None,
            budget: BudgetState::Uncharged,
            clock: None,
        }
    }

    /// Takes the facts of a newer snapshot, and keeps the reservations that it did not decide.
    pub fn update(&mut self, newer: Self) {
        *self = Self {
            same_text: std::mem::replace(&mut self.same_text, SameText::Unreserved),
            replaced: self.replaced,
            stream_wait: self.stream_wait,
            recipient_quota: newer.recipient_quota.or(self.recipient_quota),
            budget: match newer.budget == BudgetState::Uncharged {
                true => self.budget,
                false => newer.budget,
            },
            ..newer
        };
    }
}
