//! Waiting for capacity: first come, first served within a priority. Everything here is cancel safe.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{sleep, sleep_until, timeout, timeout_at};

use super::pace::{PacedTurn, is_missed};
use super::{Limiter, LimiterState, Permit, ProviderApi};
use nuncio_domain::limit::{Feedback, Priority, SYNC_EVERY};
use nuncio_telemetry::metrics::ByProvider;

/// The waiting callers of one priority. Tokio's mutex is fair.
#[derive(Default)]
pub(super) struct WaitQueues {
    reservation: Mutex<()>,
    turn: Mutex<()>,
    window: Mutex<()>,
}

/// Capacity for one request in the near future. It is returned if dropped unused.
pub struct Reservation {
    limiter: Arc<Limiter>,
    priority: Priority,
    turn: Option<PacedTurn>,
}

/// What was reserved for one request before its claim.
#[derive(Default)]
pub struct Reservations {
    pub provider: Option<Reservation>,
    /// Boxed, since few channels have a rate.
    pub channel: Option<Box<Reservation>>,
}

impl Limiter {
    /// Waits for 1 to `max` reservations, earliest first.
    pub async fn reserve(self: &Arc<Self>, max: usize, priority: Priority) -> Vec<Reservation> {
        let _head = self.queues[priority as usize].reservation.lock().await;
        // One window's worth may wait behind the requests in flight, and one more to probe with.
        let capacity = self.wait_for(|state, now| {
            let limit = state
                .window
                .limit(now)
                .map_or(usize::MAX, |limit| limit + 1);
            let free = limit.saturating_sub(state.reserved[priority as usize]);
            match state.window.paused_for(now) {
                Duration::ZERO if free > 0 => Ok(free.min(max)),
                Duration::ZERO => Err(now + SYNC_EVERY),
                pause => Err(now + pause),
            }
        });
        let capacity = capacity.await;
        let turns: Vec<_> = match self.take_turns(capacity, priority).await {
            Some(turns) => turns.into_iter().map(Some).collect(),
            None => (0..capacity).map(|_| None).collect(),
        };
        self.state.lock().reserved[priority as usize] += turns.len();
        let reservation = |turn| Reservation {
            limiter: self.clone(),
            priority,
            turn,
        };
        turns.into_iter().map(reservation).collect()
    }

    /// A permit without waiting, if there is no limit at all.
    #[must_use]
    pub fn unlimited(self: &Arc<Self>) -> Option<Permit> {
        (!self.is_limiting()).then(|| self.permit(&mut self.state.lock()))
    }

    /// Waits until a request of normal priority may start.
    pub async fn acquire(self: &Arc<Self>) -> Permit {
        self.redeem(None, Priority::Normal).await
    }

    /// Waits until a request may start. A reservation of another limiter is returned to it.
    pub async fn redeem(
        self: &Arc<Self>,
        reservation: Option<Reservation>,
        priority: Priority,
    ) -> Permit {
        let mut reservation = reservation.filter(|it| Arc::ptr_eq(&it.limiter, self));
        let mut reserved_turn = reservation.as_mut().and_then(|it| it.turn.take());
        loop {
            let turn = self.wait_for_turn(reserved_turn.take(), priority).await;
            let permit = self.enter_window(turn.is_some(), priority).await;
            let is_paced = turn.map(PacedTurn::consume).is_some();
            if let Some(permit) = permit {
                if let Some(label) = self.send_label().filter(|_| is_paced) {
                    self.metrics.provider_turns.get_or_create(&label).inc();
                }
                return permit;
            }
        }
    }

    /// Waits for the instant of a turn, replacing one that was missed. `None` if the rate is not limited.
    async fn wait_for_turn(
        &self,
        mut reserved: Option<PacedTurn>,
        priority: Priority,
    ) -> Option<PacedTurn> {
        loop {
            let rate = self.current_rate()?;
            let turn = match reserved.take() {
                Some(turn) => turn,
                None => self.take_turns(1, priority).await?.pop()?,
            };
            sleep_until(turn.at).await;
            if !is_missed(turn.at, rate) {
                return Some(turn);
            }
        }
    }

    /// Waits for 1 to `max` turns. `None` if the rate is not limited.
    async fn take_turns(&self, max: usize, priority: Priority) -> Option<Vec<PacedTurn>> {
        let _head = self.queues[priority as usize].turn.lock().await;
        loop {
            let rate = self.current_rate()?;
            let wait = match self.paused_for() {
                Duration::ZERO => match self.pace.try_take(rate, max, priority).await {
                    Ok(turns) => return Some(turns),
                    Err(wait) => wait,
                },
                pause => pause,
            };
            if let Some(label) = self.send_label() {
                let waited = &self.metrics.provider_wait_seconds;
                waited.get_or_create(&label).inc_by(wait.as_secs_f64());
            }
            if self.api == ProviderApi::ChannelSend {
                // The gate stops many messages of a campaign, and each passes its turn on to the next.
                _ = timeout(wait, self.pace.returned.notified()).await;
            } else {
                sleep(wait).await;
            }
        }
    }

    /// Waits for a slot in the window. `None` if the caller needs a new turn: a rate was learned meanwhile, or a pause
    /// began, after which the waiting requests must not all start at once.
    async fn enter_window(self: &Arc<Self>, has_turn: bool, priority: Priority) -> Option<Permit> {
        let head = self.queues[priority as usize].window.lock().await;
        let high = &self.queues[Priority::High as usize].window;
        let permit = self.wait_for(|state, now| {
            let needs_turn = state.learned.or(self.ceiling).is_some();
            if needs_turn && !(has_turn && state.window.paused_for(now).is_zero()) {
                return Ok(None);
            }
            if priority == Priority::Normal && high.try_lock().is_err() {
                return Err(now + SYNC_EVERY);
            }
            match state.window.blocked_until(now) {
                Some(until) => Err(until),
                None => Ok(Some(self.permit(state))),
            }
        });
        let permit = permit.await;
        drop(head);
        if priority == Priority::High {
            self.changed.notify_waiters();
        }
        permit
    }

    /// Calls `check` after each change, and at the time that it returns as its error, until it succeeds.
    async fn wait_for<T>(
        &self,
        check: impl Fn(&mut LimiterState, Duration) -> Result<T, Duration>,
    ) -> T {
        loop {
            let changed = self.changed.notified();
            let checked = check(&mut self.state.lock(), self.now());
            match checked {
                Ok(value) => return value,
                Err(until) => _ = timeout_at(self.origin + until, changed).await,
            }
        }
    }

    pub(super) fn permit(self: &Arc<Self>, state: &mut LimiterState) -> Permit {
        Permit {
            limiter: self.clone(),
            ticket: state.window.start(self.now()),
            feedback: Feedback::Inconclusive,
        }
    }

    /// The label of the metrics that count sends only.
    fn send_label(&self) -> Option<ByProvider> {
        (self.api == ProviderApi::Send).then(|| ByProvider {
            provider: (&self.name).into(),
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.limiter.state.lock().reserved[self.priority as usize] -= 1;
        self.limiter.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use nuncio_ledger::Ledger;

    /// A limiter that has learned a concurrency limit of one and does not probe, and the permit that fills it.
    fn full() -> (Arc<Limiter>, Permit) {
        // Connects when first used, which is never.
        let unreachable = "postgres://127.0.0.1:1/none";
        let ledger = Ledger::open(unreachable).expect("a URL");
        let config = "[providers.p]\nkind = \"resend\"\napi_key = \"env:KEY\"";
        let providers = nuncio_provider::settings::parse(config).expect("a provider");
        let limiter = Limiter::new(
            &providers[0],
            ProviderApi::Send,
            false,
            &Arc::default(),
            &ledger,
            &Arc::default(),
        );
        let permit = limiter.unlimited().expect("no limit yet");
        let mut state = limiter.state.lock();
        let ticket = state.window.start(Duration::ZERO);
        let throttled = Feedback::Throttled { retry_after: None };
        state
            .window
            .finish(ticket, throttled, Duration::from_hours(1));
        state.is_syncing = true;
        drop(state);
        (limiter, permit)
    }

    #[tokio::test]
    async fn a_free_permit_goes_to_high_priority_first_and_then_in_order_of_arrival() {
        let (limiter, mut permit) = full();
        let priorities = [Priority::Normal, Priority::Normal, Priority::High];
        let mut waiting = priorities.map(|priority| limiter.redeem(None, priority).boxed().fuse());
        let mut poll = || -> Vec<_> {
            let each = waiting.iter_mut().enumerate();
            each.filter_map(|(n, it)| Some((n, it.now_or_never()?)))
                .collect()
        };
        for expected in [2, 0, 1] {
            assert!(poll().is_empty());
            drop(permit);
            let (admitted, next) = poll().pop().expect("one is admitted");
            assert_eq!(admitted, expected);
            permit = next;
        }
    }

    #[tokio::test]
    async fn reservations_are_bounded_by_the_window_and_returned_when_dropped() {
        let (limiter, _permit) = full();
        let reserve = |priority| limiter.reserve(64, priority).now_or_never();
        let reserved = reserve(Priority::Normal).expect("there is capacity");
        assert_eq!(reserved.len(), 2);
        assert!(reserve(Priority::Normal).is_none());
        assert!(reserve(Priority::High).is_some());
        drop(reserved);
        assert!(reserve(Priority::Normal).is_some());
    }
}
