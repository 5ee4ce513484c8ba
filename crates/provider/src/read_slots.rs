//! `lookup_concurrency`: bounds a process's requests to one account's log.
//!
//! A vendor may count reads and sends against one limit on concurrent requests, so that a backlog of lookups would get
//! sends throttled. The limiter cannot prevent that, because it learns only from rejections.

use std::future::pending;
use std::time::Instant;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::sleep_until;

/// One slot in this many is reserved, so that slow lookups cannot use up the time of a row at its deadline.
/// With 16 slots and lookups of a second, a backlog is checked at 12 a second, and a code's last lookup starts at once.
const RESERVED_SHARE: usize = 4;

/// The slots for lookups, fetches and listing pages. By default there is no limit.
pub struct ReadSlots {
    limit: Option<usize>,
    shared: Semaphore,
    /// Only for rows at their deadlines.
    reserved: Semaphore,
    /// Other reads queue here, so that rows at their deadlines also overtake them for the shared slots.
    queue: Mutex<()>,
}

impl Default for ReadSlots {
    fn default() -> Self {
        Self::new(None)
    }
}

impl ReadSlots {
    /// A limit must be at least 2.
    pub(super) fn new(limit: Option<usize>) -> Self {
        let total = limit.unwrap_or_default();
        let reserved = total.div_ceil(RESERVED_SHARE);
        Self {
            limit,
            shared: Semaphore::new(total - reserved),
            reserved: Semaphore::new(reserved),
            queue: Mutex::default(),
        }
    }

    pub fn limit(&self) -> Option<usize> {
        self.limit
    }

    /// Waits for a slot, with priority from `deadline` on. `None` if there is no limit. Cancel safe.
    pub async fn acquire(&self, deadline: Option<Instant>) -> Option<SemaphorePermit<'_>> {
        self.limit?;
        let in_order = async {
            let _head = self.queue.lock().await;
            self.shared.acquire().await
        };
        let is_due = async {
            match deadline {
                Some(at) if at > Instant::now() => sleep_until(at.into()).await,
                Some(_) => {}
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = is_due => {}
            slot = in_order => return slot.ok(),
        }
        tokio::select! {
            biased;
            slot = self.shared.acquire() => slot.ok(),
            slot = self.reserved.acquire() => slot.ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use futures_util::FutureExt as _;

    use super::*;

    fn take_all(slots: &ReadSlots, deadline: Option<Instant>) -> Vec<SemaphorePermit<'_>> {
        std::iter::from_fn(|| slots.acquire(deadline).now_or_never()?).collect()
    }

    #[test]
    fn a_quarter_of_the_slots_is_left_for_deadlines() {
        for (limit, expected) in [(2, (1, 1)), (5, (3, 2)), (16, (12, 4))] {
            let slots = ReadSlots::new(Some(limit));
            assert_eq!(take_all(&slots, Some(Instant::now())).len(), limit);
            let others = take_all(&slots, None);
            let due = take_all(&slots, Some(Instant::now()));
            assert_eq!((others.len(), due.len()), expected);
        }
    }

    #[tokio::test]
    async fn a_waiting_read_gets_a_reserved_slot_when_its_deadline_comes() {
        let slots = ReadSlots::new(Some(2));
        let _others = take_all(&slots, None);
        let after = |millis| slots.acquire(Some(Instant::now() + Duration::from_millis(millis)));
        let mut distant = after(3_600_000).boxed();
        assert!((&mut distant).now_or_never().is_none());
        assert!(after(5).await.is_some());
    }

    #[test]
    fn providers_on_one_twilio_account_share_sixteen_slots() {
        let twilio = |name: &str, account: &str, line: &str| {
            format!(
                "[providers.{name}]\nkind = 'twilio'\naccount_sid = '{account}'\nsecret = 'env:KEY'\n{line}\n"
            )
        };
        let file = [
            twilio("a", "AC1", ""),
            twilio("b", "AC1", ""),
            twilio("c", "AC2", ""),
            twilio("d", "AC1", "lookup_concurrency = 40"),
            "[providers.e]\nkind = 'resend'\napi_key = 'env:KEY'".into(),
        ];
        let providers = crate::settings::parse(&file.concat()).expect("valid");
        let first = &providers[0].read_slots;
        let slots = providers
            .iter()
            .map(|it| (it.read_slots.limit(), Arc::ptr_eq(&it.read_slots, first)));
        let expected = [
            (Some(16), true),
            (Some(16), true),
            (Some(16), false),
            (Some(40), false),
            (None, false),
        ];
        assert_eq!(Vec::from_iter(slots), expected);
    }
}
