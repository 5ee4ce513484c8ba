//! Provider capabilities: deduplication, lookup and receipts. Declared per provider, never inferred from a response.

use std::time::Duration;

/// What happens when the same idempotency key reaches the provider twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Dedupe {
    /// Each request is a new message, whatever it carries.
    None,
    /// The first response is given again; nothing is sent twice.
    Replay {
        /// How long the provider remembers a key, counted from the first request under it.
        window: Duration,
    },
    /// The second request is an error that means "I already have it".
    Tombstone {
        /// As for [`Dedupe::Replay`].
        window: Duration,
    },
    /// We choose the message's id at the provider; a second use of it is refused.
    ClientId {
        /// As for [`Dedupe::Replay`].
        window: Duration,
    },
}

impl Dedupe {
    /// How long a key is remembered; `None` when the provider does not dedupe.
    #[must_use]
    pub const fn window(self) -> Option<Duration> {
        match self {
            Self::None => None,
            Self::Replay { window } | Self::Tombstone { window } | Self::ClientId { window } => {
                Some(window)
            }
        }
    }
}

/// How the provider's log can be searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lookup {
    /// There is no log that we can read.
    None,
    /// The log can be searched by our own reference (the send key): exact.
    ByReference {
        /// How long the log may lag before "not found" means anything.
        settle: Duration,
        /// How long the log keeps a record.
        retention: Duration,
    },
    /// The log can be searched by recipient and time only. Two identical messages to one recipient are
    /// indistinguishable, so a result never proves absence.
    ByRecipient {
        /// As for [`Lookup::ByReference`].
        settle: Duration,
        /// As for [`Lookup::ByReference`].
        retention: Duration,
    },
}

impl Lookup {
    /// Settle time and retention, where there is a log.
    #[must_use]
    pub const fn times(self) -> Option<(Duration, Duration)> {
        match self {
            Self::None => None,
            Self::ByReference { settle, retention } | Self::ByRecipient { settle, retention } => {
                Some((settle, retention))
            }
        }
    }

    /// Whether its records do not name our key, so that one could be taken for two notifications.
    #[must_use]
    pub const fn is_by_recipient(self) -> bool {
        matches!(self, Self::ByRecipient { .. })
    }

    /// Whether a settled "not found" proves that nothing was sent.
    #[must_use]
    pub const fn proves_absence(self) -> bool {
        matches!(self, Self::ByReference { .. })
    }
}

/// Which delivery receipts the provider posts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReceiptSupport {
    /// None, or none that are configured.
    None,
    /// Receipts with only the provider's own id, which is unknown if the response was lost.
    ById,
    /// Receipts with our reference. One settles doubt; their absence proves nothing.
    ByReference {
        /// How long after a request its first receipt may come.
        within: Duration,
    },
}

/// The capabilities that decide what can be known about a message in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Capability {
    /// Whether a repeat under the same key is harmless, and for how long.
    pub dedupe: Dedupe,
    /// Whether and how the provider's log can be searched.
    pub look_up: Lookup,
    /// Whether the provider posts receipts.
    pub receipts: ReceiptSupport,
}

impl ReceiptSupport {
    /// For a provider that echoes our reference, if receipts are `enabled`.
    #[must_use]
    pub const fn by_reference(enabled: bool, within: Duration) -> Self {
        if enabled {
            Self::ByReference { within }
        } else {
            Self::None
        }
    }

    /// How long after a request a receipt that settles doubt may arrive.
    #[must_use]
    pub const fn settle_within(self) -> Option<Duration> {
        match self {
            Self::None | Self::ById => None,
            Self::ByReference { within } => Some(within),
        }
    }
}

impl Capability {
    /// A provider that promises nothing.
    pub const NONE: Self = Self {
        dedupe: Dedupe::None,
        look_up: Lookup::None,
        receipts: ReceiptSupport::None,
    };
}
