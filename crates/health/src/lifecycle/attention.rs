//! When the incident of a crash, or of a channel's messages in doubt, is posted. nuncio settles most of them by itself.
//!
//! If the previous post asked for no decision, the next post does not wait for the quiet period. The end is posted only
//! if the beginning was.

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};

use super::{Incident, IncidentChange};
use crate::health::history::FindingEvent;

/// The shortest time between a post and a reminder. Doubt that lasts this long is posted even if it needs no operator.
pub const QUIET_PERIOD: TimeDelta = TimeDelta::hours(1);

/// The messages that only an operator can settle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingDecisions {
    pub count: u64,
    /// Their latest request. This reveals new messages even if an operator has settled as many old ones.
    pub requested_at: Option<DateTime<Utc>>,
}

impl std::iter::Sum for PendingDecisions {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            count: sum.count + part.count,
            requested_at: sum.requested_at.max(part.requested_at),
        })
    }
}

impl Incident {
    /// Records a change to post, if operators have yet to learn of the `pending` decisions or of a notable incident.
    /// `pending` is `None` if this process cannot tell.
    pub(super) fn request_attention(
        &mut self,
        pending: Option<PendingDecisions>,
        is_notable: bool,
        now: DateTime<Utc>,
    ) {
        let posted_at = self.changes.last().map(|change| change.at);
        // It was posted for its level, or its last post did not record the decisions.
        if posted_at == Some(now) || posted_at.is_some() && self.reported.is_none() {
            self.reported = pending;
        }
        // A settled message must not hide an older one that comes to need a decision later.
        if let (Some(reported), Some(pending)) = (&mut self.reported, pending) {
            reported.count = reported.count.min(pending.count);
        }
        let reported = self.reported.unwrap_or_default();
        let has_more = pending
            .is_some_and(|it| it.count > reported.count || it.requested_at > reported.requested_at);
        let is_due = match posted_at {
            None => has_more || is_notable && reported.count == 0,
            Some(at) => {
                has_more && (reported == PendingDecisions::default() || now - at >= QUIET_PERIOD)
            }
        };
        if is_due {
            self.reported = pending;
            self.changes.push(IncidentChange {
                event: FindingEvent::Began,
                at: now,
                level: self.level,
                // A warning must not page because the incident was once critical.
                highest_level: self.level,
            });
        }
    }
}
