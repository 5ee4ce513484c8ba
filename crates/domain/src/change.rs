//! The effect of a decision on a row.
//!
//! The sender and the resolver both produce a [`Change`], so the ledger and the model checker apply the same updates.

use std::time::Duration;

use super::phase::Phase;
use crate::evidence::resolve::Verdict;
use crate::send::outcome::Doubt;
use crate::send::settle::Source;

/// The retry delay for a row whose replay or lookup could not be made.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What a change does to the doubt about a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DoubtAfter {
    /// Evidence ended it, or there was none.
    Ended,
    /// As before.
    Kept,
    /// It begins or continues, with this cause.
    Because(Doubt),
}

/// An update to one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    pub to: Phase,
    /// From now until the row is due, or its lease ends. For open phases only.
    pub wait: Option<Duration>,
    pub doubt: DoubtAfter,
    /// The evidence that it was sent.
    pub source: Option<Source>,
    /// The attempt does not count: no request was made, or its failure was not this message's fault.
    pub uncounted: bool,
    /// A request was made and may have had an effect until now.
    pub requested: bool,
    /// The provider certainly did not see the send key in this attempt, which therefore starts no dedupe window.
    pub key_unused: bool,
    /// The next request goes out under the next generation's send key.
    pub new_key: bool,
    /// The index of the next provider in the channel's list, if it changes.
    pub next_provider: Option<usize>,
    /// Counts an inconclusive resolver pass.
    pub checked: bool,
    /// A worker has chosen the provider of the row that it requeues.
    pub routed: bool,
    /// Counts a lookup by recipient that found nothing after the settle time.
    pub empty_read: bool,
    /// It is sent again while in doubt.
    pub possible_duplicate: bool,
}

impl Change {
    /// A change that only sets the phase and ends any doubt.
    #[must_use]
    pub const fn to(to: Phase) -> Self {
        Self {
            to,
            wait: None,
            doubt: DoubtAfter::Ended,
            source: None,
            uncounted: false,
            requested: false,
            key_unused: false,
            new_key: false,
            next_provider: None,
            checked: false,
            routed: false,
            empty_read: false,
            possible_duplicate: false,
        }
    }

    /// Converts the resolver's verdict on a row in `sending`. `cause` is the doubt as of this pass, and `requested`
    /// means that a replay was made.
    ///
    /// The cause is kept for the next pass: once a replay has returned a stored failure, further replays would
    /// only keep restarting the settle time of the provider's log.
    #[must_use]
    pub fn resolved(verdict: &Verdict, cause: Doubt, requested: bool) -> Self {
        let kept = |to| Self {
            doubt: DoubtAfter::Because(cause),
            ..Self::to(to)
        };
        let change = match verdict {
            Verdict::Sent { source, .. } => Self {
                source: Some(*source),
                ..Self::to(Phase::Sent)
            },
            Verdict::Failed => Self::to(Phase::Failed),
            Verdict::Expired => Self::to(Phase::Expired),
            Verdict::Superseded => Self::to(Phase::Superseded),
            Verdict::Suppressed => Self::to(Phase::Suppressed),
            Verdict::Cancelled => Self::to(Phase::Cancelled),
            Verdict::Requeue { new_key } => Self {
                wait: Some(Duration::ZERO),
                new_key: *new_key,
                ..Self::to(Phase::Queued)
            },
            Verdict::SendAgain { new_key } => Self {
                wait: Some(Duration::ZERO),
                new_key: *new_key,
                possible_duplicate: true,
                // The stored failure belongs to the old key; the new one can be replayed.
                doubt: DoubtAfter::Because(if *new_key && cause == Doubt::ReplayedFailure {
                    Doubt::ServerError
                } else {
                    cause
                }),
                ..Self::to(Phase::Queued)
            },
            Verdict::Wait { pause, empty_read } => Self {
                wait: Some(*pause),
                checked: true,
                empty_read: *empty_read,
                ..kept(Phase::Sending)
            },
            Verdict::Park => kept(Phase::Parked),
            Verdict::Unconfirmed => kept(Phase::Unconfirmed),
            // The provider could not be queried; retry on the next pass.
            Verdict::Replay | Verdict::LookUp => Self {
                wait: Some(RETRY_DELAY),
                ..kept(Phase::Sending)
            },
        };
        Self {
            requested,
            ..change
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_found_by_a_replay_is_kept_for_the_next_pass() {
        let wait = Verdict::Wait {
            pause: RETRY_DELAY,
            empty_read: false,
        };
        for verdict in [wait, Verdict::Park, Verdict::Unconfirmed] {
            let change = Change::resolved(&verdict, Doubt::ReplayedFailure, true);
            assert_eq!(change.doubt, DoubtAfter::Because(Doubt::ReplayedFailure));
            assert!(change.requested);
        }
    }

    #[test]
    fn a_stored_failure_is_not_held_against_a_new_key() {
        let again = Verdict::SendAgain { new_key: true };
        let change = Change::resolved(&again, Doubt::ReplayedFailure, true);
        assert_eq!(change.doubt, DoubtAfter::Because(Doubt::ServerError));
        let change = Change::resolved(&again, Doubt::WorkerLost, true);
        assert_eq!(change.doubt, DoubtAfter::Because(Doubt::WorkerLost));
    }
}
