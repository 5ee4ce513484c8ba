//! What each channel promises, and whether that held.

use std::fmt;

use super::observed::{ChannelObservation, Counts};

/// What a channel's policy and its provider's capabilities promise together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Promise {
    /// Nothing is sent twice, and everything unsent is parked for an operator.
    NeverTwice,
    /// Everything goes out, some of it perhaps more than once.
    NeverLost,
    /// Everything is sent exactly one time, and nothing is parked.
    EachOnce,
}

/// A violation of a promise, with its count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Breach {
    /// Published, but the ledger has no row.
    Missing(u64),
    /// Quarantined, although nothing was wrong with it.
    Quarantined(u64),
    /// Neither final nor parked when the demo gave up waiting.
    Open(u64),
    /// The provider got a request that the ledger knows nothing of.
    Unknown(u64),
    /// The ledger says sent, the provider never did.
    FalseSent(u64),
    /// Went out more often than the ledger counted as possible.
    Unexplained(u64),
    /// The difference between the duplicates that reconciliation found and those that the provider counted.
    Miscounted(u64),
    /// Went out more than once.
    Twice(u64),
    /// Never went out, and is not on the parked list.
    LostSilently(u64),
    /// Never went out.
    Lost(u64),
    /// Left for an operator.
    Parked(u64),
    /// Given up.
    Failed(u64),
}

/// Everything that was broken; nothing when the promise held.
pub(super) fn breaches(
    promise: Promise,
    observed: &ChannelObservation,
    counts: &Counts,
) -> Vec<Breach> {
    let of_all = [
        Breach::Missing(observed.published.saturating_sub(counts.rows)),
        Breach::Quarantined(observed.quarantined),
        Breach::Open(counts.open),
        Breach::Unknown(observed.unknown),
        Breach::FalseSent(counts.false_sent),
        Breach::Unexplained(counts.unexplained),
        Breach::Miscounted(
            observed
                .reconciled
                .as_ref()
                .map_or(0, |found| found.extra_copies.abs_diff(counts.duplicates)),
        ),
    ];
    let own = match promise {
        Promise::NeverTwice => vec![
            Breach::Twice(counts.twice),
            Breach::LostSilently(counts.lost_silently),
        ],
        Promise::NeverLost => vec![
            Breach::Lost(counts.lost),
            Breach::Parked(counts.parked),
            Breach::Failed(counts.failed),
        ],
        Promise::EachOnce => vec![
            Breach::Lost(counts.lost),
            Breach::Twice(counts.twice),
            Breach::Parked(counts.parked),
            Breach::Failed(counts.failed),
        ],
    };
    let happened = |breach: &Breach| breach.count() > 0;
    of_all.into_iter().chain(own).filter(happened).collect()
}

/// Describes a promise that held.
pub(super) fn kept(promise: Promise, counts: &Counts) -> String {
    match promise {
        Promise::NeverTwice => format!(
            "none was sent twice, and the {} that were never sent are all among the {} parked ({} of them left by killed workers)",
            counts.lost, counts.parked, counts.parked_by_kills
        ),
        Promise::NeverLost => format!(
            "all were sent, {} of them more than once ({} extra), none is parked",
            counts.twice, counts.duplicates
        ),
        Promise::EachOnce => "all were sent, none twice, none is parked".into(),
    }
}

impl Breach {
    fn count(self) -> u64 {
        match self {
            Self::Missing(n)
            | Self::Quarantined(n)
            | Self::Open(n)
            | Self::Unknown(n)
            | Self::FalseSent(n)
            | Self::Unexplained(n)
            | Self::Miscounted(n)
            | Self::Twice(n)
            | Self::LostSilently(n)
            | Self::Lost(n)
            | Self::Parked(n)
            | Self::Failed(n) => n,
        }
    }
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let description = match self {
            Self::Missing(_) => "published without a row in the ledger",
            Self::Quarantined(_) => "quarantined",
            Self::Open(_) => "still open when progress stopped",
            Self::Unknown(_) => "requested without a row in the ledger",
            Self::FalseSent(_) => "marked sent in the ledger, but never sent by the provider",
            Self::Unexplained(_) => "sent more often than the ledger counted as possible",
            Self::Miscounted(_) => {
                "more or fewer duplicates found by reconciliation than the provider counted"
            }
            Self::Twice(_) => "sent more than once",
            Self::LostSilently(_) => "never sent, and not on the parked list",
            Self::Lost(_) => "never sent",
            Self::Parked(_) => "parked",
            Self::Failed(_) => "failed",
        };
        write!(f, "{} {description}", self.count())
    }
}
