//! Request rates, such as `100/s`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use thiserror::Error;

/// Units as in the configuration's durations.
const UNITS: [(&str, u64); 3] = [("s", 1), ("m", 60), ("h", 3600)];

/// Above any provider's limit, and still whole microseconds between requests, which is Postgres's resolution.
const MAX_REQUESTS: u32 = 1_000_000;

/// A slower rate would not drain a queue: the broker requeues messages held for half an hour, and several workers may
/// be waiting at once.
const MAX_INTERVAL: Duration = Duration::from_mins(1);

/// A rate, written as `100/s`, `600/m` or `5000/h`. Requests are spread evenly over the time: `60/m`
/// and `1/s` are the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    requests: u32,
    unit: &'static str,
    seconds: u64,
}

/// Why a rate is invalid.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum InvalidRate {
    /// Wrong syntax.
    #[error(
        "expected a rate per second, minute or hour, such as \"100/s\", \"600/m\" or \"5000/h\""
    )]
    Syntax,
    /// Zero or too high.
    #[error("expected 1 to {MAX_REQUESTS} requests in the unit")]
    Requests,
    /// Less than one in a minute.
    #[error("must be at least one request a minute, \"60/h\"")]
    Slow,
}

impl FromStr for Rate {
    type Err = InvalidRate;

    fn from_str(text: &str) -> Result<Self, InvalidRate> {
        let (requests, unit) = text.split_once('/').ok_or(InvalidRate::Syntax)?;
        let known = UNITS.iter().find(|(name, _)| *name == unit);
        let (unit, seconds) = *known.ok_or(InvalidRate::Syntax)?;
        if requests.is_empty() || !requests.bytes().all(|b| b.is_ascii_digit()) {
            return Err(InvalidRate::Syntax);
        }
        let requests = requests.parse().map_err(|_| InvalidRate::Requests)?;
        if !(1..=MAX_REQUESTS).contains(&requests) {
            return Err(InvalidRate::Requests);
        }
        let rate = Self {
            requests,
            unit,
            seconds,
        };
        if rate.time_for(1) > MAX_INTERVAL {
            return Err(InvalidRate::Slow);
        }
        Ok(rate)
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.requests, self.unit)
    }
}

impl Rate {
    /// The nearest rate in whole requests per hour.
    #[must_use]
    pub fn from_per_second(rate: f64) -> Self {
        Self {
            requests: ((rate * 3600.0).round() as u32).max(1),
            unit: "h",
            seconds: 3600,
        }
    }

    /// Requests and seconds as written: `600/m` is `(600, 60)`.
    #[must_use]
    pub fn as_fraction(&self) -> (u32, u64) {
        (self.requests, self.seconds)
    }

    /// The time that this many requests take.
    #[must_use]
    pub fn time_for(&self, requests: usize) -> Duration {
        Duration::from_secs_f64(requests as f64 / self.per_second())
    }

    /// How many requests fit into this time, at least one.
    #[must_use]
    pub fn requests_in(&self, time: Duration) -> usize {
        // Cannot overflow: at most a million per second, over short times.
        ((time.as_secs_f64() * self.per_second()) as usize).max(1)
    }

    /// Requests a second.
    #[must_use]
    pub fn per_second(&self) -> f64 {
        f64::from(self.requests) / self.seconds as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(text: &str) -> Rate {
        text.parse().unwrap_or_else(|why| panic!("{text}: {why}"))
    }

    #[test]
    fn a_rate_is_a_number_and_a_unit() {
        for (text, interval) in [
            ("100/s", Duration::from_millis(10)),
            ("600/m", Duration::from_millis(100)),
            ("7200/h", Duration::from_millis(500)),
            ("60/h", Duration::from_mins(1)),
            ("1000000/s", Duration::from_micros(1)),
        ] {
            assert_eq!(rate(text).time_for(1), interval);
            assert_eq!(rate(text).to_string(), text);
        }
    }

    #[test]
    fn invalid_rates_are_rejected_with_their_cause() {
        for text in [
            "", "100", "/s", "100/", "100/sec", "100/d", "+1/s", "-1/s", "1.5/s", "1 /s",
        ] {
            assert_eq!(text.parse::<Rate>(), Err(InvalidRate::Syntax), "{text:?}");
        }
        for text in ["0/s", "1000001/s", "99999999999/s"] {
            assert_eq!(text.parse::<Rate>(), Err(InvalidRate::Requests), "{text:?}");
        }
        assert_eq!("59/h".parse::<Rate>(), Err(InvalidRate::Slow));
    }

    #[test]
    fn a_span_holds_a_whole_number_of_requests_and_at_least_one() {
        let in_100_ms = |text| rate(text).requests_in(Duration::from_millis(100));
        assert_eq!(in_100_ms("40/s"), 4);
        assert_eq!(in_100_ms("45/s"), 4);
        assert_eq!(in_100_ms("60/h"), 1);
    }
}
