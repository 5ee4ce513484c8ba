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
    /// The channel has `regions`, and this is a premium-rate number.
    PremiumRate,
    /// The `regions` of every provider exclude the number's region.
    NoProvider(Option<&'static str>),
}

impl RegionFault {
    /// The fault of a number, given the channel's `regions` and whether any of its providers sends there.
    #[must_use]
    pub fn of(to: &str, allowed: Option<&Regions>, is_served: bool) -> Option<Self> {
        match allowed {
            Some(regions) if !regions.contains(to) => Some(Self::NotAllowed(country::of(to))),
            Some(_) if recipient::is_premium_rate(to) => Some(Self::PremiumRate),
            Some(_) | None => (!is_served).then(|| Self::NoProvider(country::of(to))),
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
            Self::PremiumRate => f.write_str("`regions` excludes premium-rate numbers"),
            Self::NoProvider(region) => {
                write!(f, "`regions` of every provider excludes {}", name(region))
            }
        }
    }
}
