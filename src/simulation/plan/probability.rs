//! Probabilities, and expected counts with their standard deviation.

use std::str::FromStr;

use serde::Serialize;

/// A probability, from 0 to 1 inclusive, so that none is 110 % by mistake. Parses from `0.001` or `0.1%`.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd, Serialize)]
#[serde(transparent)]
pub struct Probability(f64);

impl Probability {
    /// Never.
    pub const ZERO: Self = Self(0.0);
    /// Always.
    pub const ONE: Self = Self(1.0);

    /// `value` moved into 0 to 1; NaN becomes 0.
    #[must_use]
    pub const fn clamped(value: f64) -> Self {
        if value.is_nan() {
            Self::ZERO
        } else {
            Self(value.clamp(0.0, 1.0))
        }
    }

    /// The number, 0 to 1.
    #[must_use]
    pub const fn get(self) -> f64 {
        self.0
    }

    /// The probability that it does not happen.
    #[must_use]
    pub const fn not(self) -> Self {
        Self(1.0 - self.0)
    }

    /// The probability that both of two independent things happen.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 * other.0)
    }

    /// The probability that at least one of two independent things happens.
    #[must_use]
    pub const fn or(self, other: Self) -> Self {
        self.not().and(other.not()).not()
    }
}

impl FromStr for Probability {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (number, scale) = match text.trim().strip_suffix('%') {
            Some(percent) => (percent.trim_end(), 100.0),
            None => (text.trim(), 1.0),
        };
        number
            .parse::<f64>()
            .map(|value| value / scale)
            .ok()
            .filter(|value| (0.0..=1.0).contains(value))
            .map(Self)
            .ok_or_else(|| {
                format!("{text:?} is not a probability from 0 to 1 (0.001) or 0% to 100% (0.1%)")
            })
    }
}

/// A count to expect, and its spread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct ExpectedCount {
    /// The mean, in messages (or requests).
    pub mean: f64,
    /// One standard deviation, in the same unit. Two counts in three fall within one of it, 19 in
    /// 20 within two.
    pub sd: f64,
}

impl ExpectedCount {
    /// A count of messages to which something happens independently: sd √(n p (1−p)).
    #[must_use]
    pub fn binomial(messages: u32, chance: Probability) -> Self {
        let messages = f64::from(messages);
        let (p, q) = (chance.get(), chance.not().get());
        Self {
            mean: messages * p,
            sd: (messages * p * q).sqrt(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_and_a_percentage_are_the_same_probability() {
        assert_eq!("0.25".parse(), Ok(Probability(0.25)));
        assert_eq!("25%".parse(), Ok(Probability(0.25)));
        assert_eq!("25 %".parse(), Ok(Probability(0.25)));
    }

    #[test]
    fn an_invalid_probability_is_refused() {
        for text in ["", "%", "ten", "-0.1", "1.1", "101%", "NaN", "inf"] {
            assert!(text.parse::<Probability>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_binomial_count_has_its_textbook_spread() {
        let expected = ExpectedCount::binomial(1_000, Probability::clamped(0.1));
        assert!((expected.mean - 100.0).abs() < 1e-9 && (expected.sd - 90_f64.sqrt()).abs() < 1e-9);
    }
}
