//! A limit per period, such as `5/h`: a channel's `per_recipient`, `per_stream` and `budget`.

use std::time::Duration;

use crate::message::notification::{Kind, Notification};
use crate::message::segments::segments;

/// At most `limit` in `period`. Unlike a [rate](crate::limit::rate::Rate), it may be used up at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Quota {
    /// 1 or more.
    pub limit: u32,
    /// Whole seconds.
    pub period: Duration,
}

/// What a notification takes from a budget: its segments for an SMS, and 1 for an email.
#[must_use]
pub fn budget_units(kind: Kind, notification: &Notification) -> u32 {
    match kind {
        Kind::Sms => segments(notification.content.text.as_deref().unwrap_or_default()).max(1),
        Kind::Email => 1,
    }
}
