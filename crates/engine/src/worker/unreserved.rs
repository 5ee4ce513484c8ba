//! Bounds the claims that wait for a rate limit on a channel that routes by region.
//!
//! Other channels reserve capacity at their provider before they claim. Here the provider depends on the message, and
//! one provider's limit must not pace the others. So a few claims per provider may wait without a reservation. Further
//! messages are stored unclaimed, and the due-row poller has an allowance of its own for them.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::limiter::Limiter;

/// The size of each allowance. A crash leaves these claims in doubt although they made no request.
const MAX_WAITING: usize = 8;

/// The allowances of one channel. A claim holds a permit until the limiter admits it.
pub struct Unreserved {
    /// By provider index. Empty unless the channel routes by region.
    new: Vec<(Arc<Limiter>, Arc<Semaphore>)>,
    due: Arc<Semaphore>,
}

impl Unreserved {
    pub(super) fn new(limiters: &[Arc<Limiter>], routes_by_region: bool) -> Self {
        let allowance = || Arc::new(Semaphore::new(MAX_WAITING));
        let limiters = limiters.iter().filter(|_| routes_by_region);
        Self {
            new: limiters.map(|it| (it.clone(), allowance())).collect(),
            due: allowance(),
        }
    }

    /// Permits for 0 to `max` new messages to a provider. `None` if they need none.
    #[must_use]
    pub fn for_new(&self, provider: usize, max: usize) -> Option<OwnedSemaphorePermit> {
        let (_, allowance) = self.new.get(provider).filter(|it| it.0.is_limiting())?;
        take_free(allowance, max)
    }

    /// Waits for permits for 1 to `max` due rows. `None` if they need none.
    pub(super) async fn for_due(&self, max: usize) -> Option<OwnedSemaphorePermit> {
        self.new.iter().find(|(limiter, _)| limiter.is_limiting())?;
        let mut permits = self.due.clone().acquire_owned().await.ok()?;
        permits.merge(take_free(&self.due, max.saturating_sub(1))?);
        Some(permits)
    }
}

fn take_free(allowance: &Arc<Semaphore>, max: usize) -> Option<OwnedSemaphorePermit> {
    let wanted = u32::try_from(max.min(MAX_WAITING)).ok()?;
    let mut counts = (0..=wanted).rev();
    counts.find_map(|count| allowance.clone().try_acquire_many_owned(count).ok())
}
