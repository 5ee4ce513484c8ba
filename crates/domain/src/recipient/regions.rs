//! The regions that a channel or a provider sends SMS to.

use std::collections::BTreeSet;

use super::country;
use crate::recipient;

/// An allowlist of ISO 3166 regions. Calling codes would not do: Jersey shares +44, and much of the Caribbean +1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Regions(pub BTreeSet<String>);

impl Regions {
    /// Whether a canonical number is in one of them. Satellite and other international numbers are in none.
    #[must_use]
    pub fn contains(&self, number: &str) -> bool {
        country::of(number).is_some_and(|region| self.0.contains(region))
    }
}

/// Why a channel does not send to a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegionFault {
    /// The channel's `regions` exclude the number's region.
    NotAllowed(Option<&'static str>),
    PremiumRate,
    /// The number is in no country, as a satellite phone's is.
    NoCountry,
    /// The `regions` of every provider exclude the number's region.
    NoProvider(Option<&'static str>),
}

impl RegionFault {
    /// The fault of a number, given the channel's `regions` and whether any of its providers sends there.
    /// `regions` always exclude premium-rate numbers and those without a country. `excludes_costly` does so without them.
    #[must_use]
    pub fn of(
        to: &str,
        allowed: Option<&Regions>,
        excludes_costly: bool,
        is_served: bool,
    ) -> Option<Self> {
        if allowed.is_some_and(|regions| !regions.contains(to)) {
            Some(Self::NotAllowed(country::of(to)))
        } else if excludes_costly && country::of(to).is_none() {
            Some(Self::NoCountry)
        } else if (excludes_costly || allowed.is_some()) && recipient::is_premium_rate(to) {
            Some(Self::PremiumRate)
        } else {
            (!is_served).then(|| Self::NoProvider(country::of(to)))
        }
    }
}

impl std::fmt::Display for RegionFault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = |region: &Option<&'static str>| region.unwrap_or("non-geographic numbers");
        match self {
            Self::NotAllowed(region) => {
                write!(f, "`regions` of this channel excludes {}", name(region))
            }
            Self::PremiumRate => f.write_str("this channel excludes premium-rate numbers"),
            Self::NoCountry => {
                f.write_str("this channel's `purpose` excludes non-geographic numbers")
            }
            Self::NoProvider(region) => {
                write!(f, "`regions` of every provider excludes {}", name(region))
            }
        }
    }
}
