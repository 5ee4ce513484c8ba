//! When a notification can have left a record that names neither its send key nor its id.

use chrono::{DateTime, TimeDelta, Utc};

use super::Period;

/// When a notification became due.
///
/// After a restore, its request times span the whole gap, because a lost `reschedule` may have sent it at any time. But
/// a similar record from before it was due is more likely that of another notification, which the gap has lost.
#[derive(Clone, Copy, Debug, Default)]
pub struct DueTimes {
    /// The earliest time to send it.
    pub send_at: Option<DateTime<Utc>>,
    /// The last possible request of a gap in which it was not due, or may not have existed.
    pub after_gap: Option<DateTime<Utc>>,
}

impl DueTimes {
    /// The part of its request times in which it was claimed, or was due within a gap. `None` if there is none, so that
    /// only a send key or an id can match it.
    #[must_use]
    pub fn claimed(self, (first, last): Period) -> Option<Period> {
        let after_gap = self.after_gap.map(|end| end + TimeDelta::microseconds(1));
        let due = self.send_at.max(after_gap);
        let first = due.map_or(first, |due| due.max(first));
        (first <= last).then_some((first, last))
    }
}
