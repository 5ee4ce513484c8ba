//! Rate and concurrency limits: their notation, and the admission of requests.

use std::fmt;
use std::num::NonZeroU32;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::response::{refused, retry_after};
use nuncio_domain::limit::rate::Rate;
use nuncio_runtime::lock::Mutex;

/// A gateway rejects a request this many times faster than the provider serves one.
const REJECTION_SPEEDUP: u32 = 10;

const SECOND: Duration = Duration::from_secs(1);

/// The limits of one API, written as `30/s`, `30/s,burst=5`, `25/s,window,retry-after`, `concurrency=3` or `none`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ApiLimit {
    rate: Option<Rate>,
    /// Capacity of the token bucket. Defaults to one second of `rate`.
    burst: Option<NonZeroU32>,
    /// Count per clock second, minute or hour instead of using a token bucket.
    window: bool,
    concurrency: Option<NonZeroU32>,
    retry_after: bool,
}

impl FromStr for ApiLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |problem: &dyn fmt::Display| format!("limit {text:?}: {problem}");
        let count = |number: &str| {
            let number = number.parse().map(Some);
            number.map_err(|_| invalid(&"burst and concurrency are whole numbers above 0"))
        };
        let mut limit = Self::default();
        if text == "none" {
            return Ok(limit);
        }
        for part in text.split(',').map(str::trim) {
            match part.split_once('=') {
                Some(("burst", number)) => limit.burst = count(number)?,
                Some(("concurrency", number)) => limit.concurrency = count(number)?,
                None if part == "window" => limit.window = true,
                None if part == "retry-after" => limit.retry_after = true,
                None if part.contains('/') && limit.rate.is_none() => {
                    limit.rate = Some(part.parse().map_err(|error| invalid(&error))?);
                }
                _ => {
                    return Err(invalid(&format_args!(
                        "unexpected {part:?}; use one rate such as 30/s, burst=N, window, concurrency=N \
                         and retry-after, separated by commas"
                    )));
                }
            }
        }
        if limit.window && limit.burst.is_some() {
            Err(invalid(
                &"a fixed window has no burst; remove one of the two",
            ))
        } else if limit.rate.is_none()
            && (limit.window || limit.burst.is_some() || limit.concurrency.is_none())
        {
            Err(invalid(&"the rate is missing; add one such as 30/s"))
        } else {
            Ok(limit)
        }
    }
}

impl fmt::Display for ApiLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            self.rate.map(|rate| rate.to_string()),
            self.burst.map(|burst| format!("burst={burst}")),
            self.window.then(|| "window".to_owned()),
            self.concurrency.map(|max| format!("concurrency={max}")),
            self.retry_after.then(|| "retry-after".to_owned()),
            (*self == Self::default()).then(|| "none".to_owned()),
        ];
        f.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join(","))
    }
}

impl TryFrom<String> for ApiLimit {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<ApiLimit> for String {
    fn from(limit: ApiLimit) -> String {
        limit.to_string()
    }
}

/// Enforces a [`ApiLimit`]. Rejected requests use up no quota.
#[derive(Debug)]
pub(super) struct Throttle {
    limit: ApiLimit,
    quota: Mutex<Quota>,
    slots: Option<Arc<Semaphore>>,
}

#[derive(Debug, Default)]
struct Quota {
    /// When the bucket is full again or the window ends, since 1970.
    resets_at: Duration,
    used_in_window: u32,
}

/// Counts against the concurrency limit until dropped.
pub(super) type ConcurrencyPermit = Option<OwnedSemaphorePermit>;

impl Throttle {
    pub(super) fn new(limit: ApiLimit) -> Self {
        let slots = |max: NonZeroU32| Arc::new(Semaphore::new(max.get() as usize));
        Self {
            limit,
            quota: Mutex::default(),
            slots: limit.concurrency.map(slots),
        }
    }

    /// Admits a request that arrives at `now_us`, or returns how long the caller should wait.
    pub(super) fn admit(&self, now_us: u64) -> Result<ConcurrencyPermit, Duration> {
        let slot = self.slots.clone().map(Semaphore::try_acquire_owned);
        let slot = slot.transpose().map_err(|_| SECOND)?;
        if let Some(rate) = self.limit.rate {
            let (mut quota, now) = (self.quota.lock(), Duration::from_micros(now_us));
            if self.limit.window {
                quota.take_from_window(rate, now)?;
            } else {
                let burst = self.limit.burst.map(|burst| burst.get() as usize);
                quota.take_from_bucket(rate, burst.unwrap_or(rate.requests_in(SECOND)), now)?;
            }
        }
        Ok(slot)
    }

    /// The 429 for a request that was not admitted. `latency` is that of an admitted request.
    pub(super) async fn reject(&self, wait: Duration, latency: Duration) -> Response {
        tokio::time::sleep(latency / REJECTION_SPEEDUP).await;
        let response = refused(StatusCode::TOO_MANY_REQUESTS, "throttled");
        if self.limit.retry_after {
            retry_after(response, &wait.as_secs_f64().ceil().to_string())
        } else {
            response
        }
    }
}

impl Quota {
    fn take_from_bucket(
        &mut self,
        rate: Rate,
        burst: usize,
        now: Duration,
    ) -> Result<(), Duration> {
        let interval = rate.time_for(1);
        let tolerance = interval.saturating_mul(u32::try_from(burst - 1).unwrap_or(u32::MAX));
        let wait = self.resets_at.saturating_sub(now + tolerance);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.resets_at = self.resets_at.max(now) + interval;
        Ok(())
    }

    fn take_from_window(&mut self, rate: Rate, now: Duration) -> Result<(), Duration> {
        let (requests, seconds) = rate.as_fraction();
        if now >= self.resets_at {
            self.resets_at = Duration::from_secs((now.as_secs() / seconds + 1) * seconds);
            self.used_in_window = 0;
        }
        if self.used_in_window == requests {
            return Err(self.resets_at - now);
        }
        self.used_in_window += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn throttle(limit: &str) -> Throttle {
        Throttle::new(limit.parse().unwrap_or_else(|error| panic!("{error}")))
    }

    /// How many of 100 simultaneous requests are admitted.
    fn admitted(throttle: &Throttle, at_ms: u64) -> usize {
        let requests = (0..100).map(|_| throttle.admit(at_ms * 1000));
        requests.flatten().collect::<Vec<ConcurrencyPermit>>().len()
    }

    #[test]
    fn a_bucket_admits_its_burst_and_then_its_rate() {
        let bucket = throttle("10/s,burst=3");
        let counts = [0, 99, 100, 350, 60_000].map(|at| admitted(&bucket, at));
        assert_eq!(counts, [3, 0, 1, 2, 3]);
        assert_eq!(admitted(&throttle("30/s"), 0), 30);
    }

    #[test]
    fn a_window_resets_on_the_clock() {
        let window = throttle("25/m,window");
        let counts = [59_000, 59_999, 60_000].map(|at| admitted(&window, at));
        assert_eq!(counts, [25, 0, 25]);
        assert_eq!(window.admit(100_000_000).err(), Some(20 * SECOND));
    }

    #[test]
    fn a_request_over_the_concurrency_limit_uses_no_quota() {
        let both = throttle("7/s,concurrency=3");
        assert_eq!([0; 4].map(|at| admitted(&both, at)), [3, 3, 1, 0]);
    }

    #[test]
    fn incomplete_and_contradictory_limits_are_rejected() {
        for text in [
            "",
            "30",
            "window",
            "retry-after",
            "1/s,2/s",
            "1/s,window,burst=2",
        ] {
            assert!(text.parse::<ApiLimit>().is_err(), "{text}");
        }
    }

    #[test]
    fn any_limit_that_parses_round_trips_and_admits_a_first_request() {
        let parts = "30/s 60/h 1000000/s 0/s burst=1 burst=0 burst=4294967295 window concurrency=2 retry-after none = é/";
        let parts: Vec<_> = parts.split(' ').collect();
        let mut random = fastrand::Rng::with_seed(25);
        for _ in 0..5000 {
            let chosen = (0..random.usize(..5)).map(|_| parts[random.usize(..parts.len())]);
            if let Ok(limit) = chosen.collect::<Vec<_>>().join(",").parse::<ApiLimit>() {
                assert_eq!(limit.to_string().parse(), Ok(limit));
                assert!(Throttle::new(limit).admit(random.u64(..)).is_ok());
            }
        }
    }
}
