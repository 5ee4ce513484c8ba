//! The names under which tables, charts and posts count messages.

use super::Totals;

/// A number of messages, as people read it. JSON and CSV have the finer fields of [`Totals`] instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    Accepted,
    /// Accepted by a provider. The next four are parts of it.
    Sent,
    Delivered,
    Delayed,
    NotDelivered,
    /// A part of [`Self::Delivered`].
    Spam,
    Waiting,
    WaitingTooLong,
    Stopped,
    Lost,
    RefusedAtIntake,
    Resent,
    SentTwice,
}

impl Count {
    /// The columns of a table of statistics.
    pub const STATISTICS: [Self; 11] = [
        Self::Accepted,
        Self::Sent,
        Self::Delivered,
        Self::WaitingTooLong,
        Self::NotDelivered,
        Self::Delayed,
        Self::Spam,
        Self::Stopped,
        Self::Lost,
        Self::Resent,
        Self::SentTwice,
    ];

    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Accepted => "Accepted",
            Self::Sent => "Sent",
            Self::Delivered => "Delivered",
            Self::Delayed => "Delayed",
            Self::NotDelivered => "Not delivered",
            Self::Spam => "Reported as spam",
            Self::Waiting => "Waiting",
            Self::WaitingTooLong => "Waiting too long",
            Self::Stopped => "Stopped on purpose",
            Self::Lost => "Lost",
            Self::RefusedAtIntake => "Refused at intake",
            Self::Resent => "Resent",
            Self::SentTwice => "Sent twice",
        }
    }

    /// Its label value in metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Sent => "sent",
            Self::Delivered => "delivered",
            Self::Delayed => "delayed",
            Self::NotDelivered => "not_delivered",
            Self::Spam => "reported_as_spam",
            Self::Waiting => "waiting",
            Self::WaitingTooLong => "waiting_too_long",
            Self::Stopped => "stopped_on_purpose",
            Self::Lost => "lost",
            Self::RefusedAtIntake => "refused_at_intake",
            Self::Resent => "resent",
            Self::SentTwice => "sent_twice",
        }
    }

    /// Whether a table of statistics leaves it out while it is zero.
    #[must_use]
    pub const fn is_optional(self) -> bool {
        !matches!(
            self,
            Self::Accepted | Self::Sent | Self::Delivered | Self::NotDelivered | Self::Lost
        )
    }

    /// Its value in statistics. A message that ended unsent is lost, unless it is known to have been stopped on purpose.
    #[must_use]
    pub fn of(self, totals: &Totals) -> u64 {
        let mixed = totals.suppressed + totals.unconfirmed;
        let on_purpose = totals.on_purpose.min(mixed);
        match self {
            Self::Accepted => totals.accepted,
            Self::Sent => totals.sent,
            Self::Delivered => totals.delivered + totals.complained,
            Self::Delayed => totals.deferred,
            Self::NotDelivered => totals.undelivered + totals.bounced,
            Self::Spam => totals.complained,
            Self::WaitingTooLong => totals.overdue,
            Self::Stopped => totals.cancelled + totals.superseded + on_purpose,
            Self::Lost => totals.failed + totals.expired + mixed - on_purpose,
            Self::Resent => totals.resent,
            Self::SentTwice => totals.sent_twice,
            // Only a channel's balance has these.
            Self::Waiting | Self::RefusedAtIntake => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsent_message_is_lost_unless_it_was_stopped_on_purpose() {
        // The rows that show a purpose can be newer than the statistics.
        for (on_purpose, expected) in [(0, [12, 51]), (20, [32, 31]), (99, [60, 3])] {
            let totals = Totals {
                failed: 1,
                expired: 2,
                cancelled: 4,
                superseded: 8,
                suppressed: 16,
                unconfirmed: 32,
                on_purpose,
                ..Totals::default()
            };
            assert_eq!(
                [Count::Stopped, Count::Lost].map(|it| it.of(&totals)),
                expected
            );
        }
    }
}
