//! When the incident of a crash, or of a channel's messages in doubt, is posted. nuncio settles most of them by itself.
//!
//! If the previous post asked for no decision, the next post does not wait for the quiet period. The end is posted only
//! if the beginning was.

use chrono::{DateTime, TimeDelta, Utc};

use super::incidents::advance;
use super::machine::Evidence;
use nuncio_domain::health::incident::{Incident, PendingDecisions};

/// The shortest time between a post and a reminder. Doubt that lasts this long is posted even if it needs no operator.
pub const QUIET_PERIOD: TimeDelta = TimeDelta::hours(1);

/// Records a change to post, if operators have yet to learn of the `pending` decisions or of a notable incident.
/// `pending` is `None` if this process cannot tell.
pub(super) fn request_attention(
    incident: &mut Incident,
    pending: Option<PendingDecisions>,
    is_notable: bool,
    now: DateTime<Utc>,
) {
    let posted_at = incident.changes.last().map(|change| change.at);
    // It was posted for its level, or its last post did not record the decisions.
    if posted_at == Some(now) || posted_at.is_some() && incident.reported.is_none() {
        incident.reported = pending;
    }
    // A settled message must not hide an older one that comes to need a decision later.
    if let (Some(reported), Some(pending)) = (&mut incident.reported, pending) {
        reported.count = reported.count.min(pending.count);
    }
    let reported = incident.reported.unwrap_or_default();
    let has_more = pending
        .is_some_and(|it| it.count > reported.count || it.requested_at > reported.requested_at);
    let is_due = match posted_at {
        None => has_more || is_notable && reported.count == 0,
        Some(at) => {
            has_more && (reported == PendingDecisions::default() || now - at >= QUIET_PERIOD)
        }
    };
    if is_due {
        incident.reported = pending;
        advance(incident, Evidence::Renewed, now);
        // A warning must not page because the incident was once critical.
        if let Some(change) = incident.changes.last_mut() {
            change.highest_level = change.level;
        }
    }
}
