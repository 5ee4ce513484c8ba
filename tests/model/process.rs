//! The actors: workers, resolvers and an operator. Each may stall at any step and resume late.

use nuncio::domain::change::Change;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::route::Resend;

use crate::provider::{Flight, Observed};
use crate::row::Takeover;

/// A claim that a worker holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Held {
    pub attempt: u8,
    pub sends: u8,
    pub in_doubt: bool,
    pub resend: Resend,
    pub generation: u8,
    pub provider: u8,
    pub bytes: u8,
    /// Remaining lease time, by the worker's own clock.
    pub left: u8,
    /// Set if the request's fingerprint must still be recorded; `true` if under a new send key.
    pub stamp: Option<bool>,
}

/// One send task, fed by intake and by due rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Worker {
    #[default]
    Idle,
    /// Holds an unacked delivery. `token` is set when claiming starts, and `left` counts down from then.
    Delivered { token: u8, left: u8 },
    /// Holds a claim; no request has been made yet.
    Held(Held),
    /// Waiting for the response.
    Requesting(Held, Flight),
    /// The outcome is not yet written.
    Settling {
        attempt: u8,
        sends: u8,
        in_doubt: bool,
        resend: Resend,
        provider: u8,
        observed: Observed,
    },
}

/// One resolver, which handles one row at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Resolver {
    #[default]
    Idle,
    /// Has taken over a row and is gathering evidence. `replayed` is the outcome of a replay.
    Investigating {
        takeover: Takeover,
        announced: bool,
        replayed: Option<Observed>,
    },
    /// Waiting for the response to a replay.
    Replaying(Takeover, Flight),
    /// The decision is not yet written.
    Writing { attempt: u8, change: Change },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Operator {
    #[default]
    Idle,
    /// The snapshot that the next decision is based on.
    Read {
        attempt: u8,
        phase: Phase,
        in_doubt: bool,
    },
}

impl Worker {
    /// The attempt that the worker believes it owns.
    pub fn attempt(&self) -> Option<u8> {
        match self {
            Self::Idle | Self::Delivered { .. } => None,
            Self::Held(held) | Self::Requesting(held, _) => Some(held.attempt),
            Self::Settling { attempt, .. } => Some(*attempt),
        }
    }

    pub fn has_delivery(&self) -> bool {
        matches!(self, Self::Delivered { .. })
    }

    pub fn is_response_due(&self) -> bool {
        matches!(self, Self::Requesting(_, flight) if flight.left == 0)
    }

    pub fn tick(&mut self) {
        match self {
            Self::Idle | Self::Settling { .. } => {}
            Self::Delivered { left, .. } => *left = left.saturating_sub(1),
            Self::Held(held) => held.left = held.left.saturating_sub(1),
            Self::Requesting(held, flight) => {
                held.left = held.left.saturating_sub(1);
                flight.left = flight.left.saturating_sub(1);
            }
        }
    }

    /// The steps remaining until idle, and the ticks remaining on its timers.
    pub fn left(&self) -> (u32, u32) {
        match self {
            Self::Idle => (0, 0),
            Self::Delivered { left, .. } => (6, u32::from(*left)),
            Self::Held(held) => (4 + u32::from(held.stamp.is_some()), u32::from(held.left)),
            Self::Requesting(held, flight) => (3, u32::from(held.left + flight.left)),
            Self::Settling { .. } => (1, 0),
        }
    }
}

impl Resolver {
    /// The attempt that the resolver has taken over.
    pub fn attempt(&self) -> Option<u8> {
        match self {
            Self::Idle => None,
            Self::Investigating { takeover, .. } | Self::Replaying(takeover, _) => {
                Some(takeover.attempt)
            }
            Self::Writing { attempt, .. } => Some(*attempt),
        }
    }

    pub fn is_response_due(&self) -> bool {
        matches!(self, Self::Replaying(_, flight) if flight.left == 0)
    }

    /// `oldest` is the key age beyond which time has no effect.
    pub fn tick(&mut self, oldest: u8) {
        let (takeover, flight) = match self {
            Self::Idle | Self::Writing { .. } => return,
            Self::Investigating { takeover, .. } => (takeover, None),
            Self::Replaying(takeover, flight) => (takeover, Some(flight)),
        };
        takeover.left = takeover.left.saturating_sub(1);
        takeover.since = (takeover.since + 1).min(oldest);
        if let Some(flight) = flight {
            flight.left = flight.left.saturating_sub(1);
        }
    }

    /// The steps remaining until idle, and the ticks remaining on its timers.
    pub fn left(&self, oldest: u8) -> (u32, u32) {
        let time = |takeover: &Takeover| u32::from(takeover.left + oldest - takeover.since);
        match self {
            Self::Idle => (0, 0),
            Self::Investigating {
                takeover,
                announced,
                replayed,
            } => {
                let steps = match (replayed, announced) {
                    (Some(_), _) => 3,
                    (None, true) => 5,
                    (None, false) => 6,
                };
                (steps, time(takeover))
            }
            Self::Replaying(takeover, flight) => (4, time(takeover) + u32::from(flight.left)),
            Self::Writing { .. } => (1, 0),
        }
    }
}
