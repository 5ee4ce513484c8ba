//! Send slots: nothing is claimed without one.

use std::collections::VecDeque;

use tokio::sync::OwnedSemaphorePermit;

use super::limiter::{Reservation, Reservations, Upload};
use nuncio_domain::limit::MIN_UPLOAD_BYTES;
use nuncio_provider::Request;

/// Capacity for one request, within the channel's concurrency and rate, and the provider's rate limit.
pub struct Slot {
    /// Released when the outcome is written.
    pub permit: OwnedSemaphorePermit,
    /// Released if no request is made.
    pub reservations: Reservations,
    /// Released when the limiter admits the request. See [`super::unreserved`].
    pub unreserved: Option<OwnedSemaphorePermit>,
}

/// Some slots of one channel.
pub struct Slots {
    pub(super) permits: OwnedSemaphorePermit,
    /// One for each permit, or none if the provider has no limit.
    at_provider: VecDeque<Reservation>,
    /// The same for the channel's own rate.
    at_channel: VecDeque<Reservation>,
    /// One for each slot that will be taken next. See [`super::unreserved`].
    pub unreserved: Option<OwnedSemaphorePermit>,
    /// Shares of the uplink, for the large requests among them.
    pub uploads: Vec<Upload>,
}

impl Slots {
    /// Pairs permits with the reservations of each limit that applies, earliest first. Any surplus is released.
    pub(super) fn new(
        mut permits: OwnedSemaphorePermit,
        at_provider: Option<Vec<Reservation>>,
        at_channel: Option<Vec<Reservation>>,
    ) -> Self {
        let reserved = [at_provider, at_channel];
        let count = reserved
            .iter()
            .flatten()
            .map(Vec::len)
            .fold(permits.num_permits(), usize::min);
        drop(permits.split(permits.num_permits() - count));
        let [at_provider, at_channel] =
            reserved.map(|it| it.into_iter().flatten().take(count).collect());
        Self {
            permits,
            at_provider,
            at_channel,
            unreserved: None,
            uploads: Vec::new(),
        }
    }

    /// Whether each has a reservation under a limit.
    pub(super) fn are_reserved(&self) -> bool {
        !(self.at_provider.is_empty() && self.at_channel.is_empty())
    }

    /// How many are left.
    #[must_use]
    pub fn count(&self) -> usize {
        self.permits.num_permits()
    }

    /// Removes the share of the uplink that is closest to this request's size, if it needs one.
    pub fn take_upload(&mut self, request: &Request) -> Option<Upload> {
        let bytes = Some(request.body.len()).filter(|bytes| *bytes >= MIN_UPLOAD_BYTES)?;
        let closest =
            (0..self.uploads.len()).min_by_key(|n| self.uploads[*n].bytes.abs_diff(bytes))?;
        Some(self.uploads.swap_remove(closest))
    }

    /// Removes the slot with the earliest reservation.
    pub fn take(&mut self) -> Option<Slot> {
        Some(Slot {
            permit: self.permits.split(1)?,
            reservations: Reservations {
                provider: self.at_provider.pop_front(),
                channel: self.at_channel.pop_front().map(Box::new),
            },
            unreserved: self.unreserved.as_mut().and_then(|all| all.split(1)),
        })
    }
}
