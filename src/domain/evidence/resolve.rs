//! The resolver's decision: a pure function of policy, capability, evidence and ages.
//!
//! [`resolve`] is first called without evidence and returns what to query. The caller does that, with no transaction
//! open, and calls again with the result.

use std::time::Duration;

use super::capability::{Capability, Lookup};
use super::controls::ControlResult;
use super::matching::Pairing;
use super::receipt::Delivery;
use crate::domain::outcome::{Doubt, LookupResult, Outcome};
use crate::domain::phase::Phase;
use crate::domain::policy::Policy;
use crate::domain::schedule::{Resends, Schedule};
use crate::domain::settle::Source;

/// How many settled, empty lookups by recipient end the search.
pub const EMPTY_READS: u32 = 2;

/// The recheck interval for a row that only a request could settle, while its channel or provider is paused.
pub const PAUSED_RECHECK: Duration = Duration::from_secs(60);

/// The evidence gathered in this pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// None yet.
    None,
    /// The same request was made again under the same key.
    Replay(Outcome),
    /// The provider's log was searched.
    LookUp(LookupResult),
    /// A receipt had already arrived.
    Receipt(Delivery),
}

/// One row in doubt, as the resolver holds it. All ages are by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    pub policy: Policy,
    /// What the provider of the last attempt promises.
    pub capability: Capability,
    /// What this pass has learned so far.
    pub evidence: Evidence,
    /// Why the row is in doubt.
    pub cause: Doubt,
    /// Since the first request under the current send key could have been made.
    pub key_age: Duration,
    /// A lower bound of the time since these ages were read. A window or a log's retention may end during a pass.
    pub since_read: Duration,
    /// Since the last moment at which a request of ours can have been under way.
    pub last_request_age: Duration,
    /// Since the row fell into doubt.
    pub doubt_age: Duration,
    /// How long lookups have been failing without a success: all at this provider, or this row's own.
    pub failing_for: Duration,
    /// `expires_at` has passed.
    pub expired: bool,
    /// A newer notification of its stream was claimed, so it must not be sent.
    pub superseded: bool,
    /// A guard of the [gate](crate::domain::gate) suppresses it.
    pub suppressed: bool,
    /// The channel is paused, or its send window is closed: no request may be made now.
    pub paused: bool,
    /// The request, built again, has the bytes that were claimed.
    pub request_unchanged: bool,
    /// The doubt is about an earlier send key than the current one, so nothing that is learned
    /// about the current key can disprove it.
    pub older_key_in_doubt: bool,
    /// It may have been sent in a [gap](super::gap), through any provider and under any send key. A replay could be a
    /// second message, and no log proves its absence.
    pub in_gap: bool,
    /// A request was made to another account, stream or domain than the lookup searches, or without a reference.
    pub other_scope: bool,
    /// What the controls said about the log, if this pass's lookup [needed them](Case::needs_controls).
    pub controls: ControlResult,
    /// Requests may still be made within the channel's attempt cap.
    pub sends_left: bool,
    /// Times that it was sent again while in doubt.
    pub possible_duplicates: u32,
    /// How often, and when, at-least-once does that.
    pub resends: Resends,
    /// The request was replayed, and another replay would give the same result.
    pub replay_exhausted: bool,
    /// Settled lookups by recipient that found nothing, before this pass.
    pub empty_reads: u32,
    /// Earlier inconclusive checks, which determine the backoff.
    pub checks: u32,
    /// The channel's request timeout: the margin kept at the end of a window.
    pub request_timeout: Duration,
    /// How long a failing lookup is tried before the row counts as undecidable.
    pub resolve_within: Duration,
}

impl Case {
    /// The current age of the send key. Overestimating it is safe.
    fn key_age_now(&self) -> Duration {
        self.key_age.saturating_add(self.since_read)
    }

    /// Updates the case with the outcome of a replay.
    pub fn learn(&mut self, outcome: &Outcome) {
        let Outcome::Unknown { cause, .. } = outcome else {
            return;
        };
        if *cause == Doubt::Unclassified {
            // The repeat may have sent it just now: a log that does not show it yet proves nothing.
            self.last_request_age = Duration::ZERO;
        }
        self.replay_exhausted |= matches!(cause, Doubt::Unclassified | Doubt::ReplayedFailure);
        // An unclassified response remains the cause, whatever a replay returns.
        if self.cause != Doubt::Unclassified || *cause == Doubt::KeyMismatch {
            self.cause = *cause;
        }
    }

    /// Records that the [gate](crate::domain::gate) ends the row in this phase, if it proves not to have been sent.
    pub fn block(&mut self, phase: Phase) {
        self.expired |= phase == Phase::Expired;
        self.superseded |= phase == Phase::Superseded;
        self.suppressed |= !matches!(phase, Phase::Expired | Phase::Superseded);
    }

    /// Whether "not found" would prove that nothing was sent, provided that the log finds its controls.
    #[must_use]
    pub fn needs_controls(&self) -> bool {
        let Lookup::ByReference { settle, retention } = self.capability.look_up else {
            return false;
        };
        self.last_request_age >= settle
            && self.key_age_now() < retention
            && !(self.older_key_in_doubt || self.in_gap || self.other_scope)
    }

    /// Whether the lookup failed, or found nothing in a log that also lacks its controls.
    #[must_use]
    pub fn lookup_failed(&self) -> bool {
        matches!(self.evidence, Evidence::LookUp(LookupResult::Failed { .. }))
            || self.controls == ControlResult::Missing
    }

    /// Whether at-least-once may resend it while in doubt.
    fn may_be_doubled(&self) -> bool {
        self.policy == Policy::AtLeastOnce
            && !self.is_over()
            && self.sends_left
            && self.possible_duplicates < self.resends.max
            // A resend would get the same response.
            && !matches!(self.cause, Doubt::KeyMismatch | Doubt::Unclassified)
    }

    /// Whether no further request may be made, whatever the evidence.
    fn is_over(&self) -> bool {
        self.expired || self.superseded || self.suppressed
    }
}

/// What the resolver does with a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Replay the request under the same key, then decide again.
    Replay,
    /// Search the provider's log, then decide again.
    LookUp,
    /// `sent`: the evidence says so.
    Sent {
        /// The provider's ids. More than one: the provider shows a duplicate.
        provider_ids: Vec<String>,
        /// What proves it.
        source: Source,
    },
    /// `failed`: the provider never accepted it, and it will not be retried.
    Failed,
    /// `expired`: proved absent, and too old to be sent now.
    Expired,
    /// `superseded`: proved absent, and a newer one of its stream was taken.
    Superseded,
    /// `suppressed`: proved absent, and the recipient is suppressed.
    Suppressed,
    /// `queued`: proved absent, so sending again cannot make a duplicate.
    Requeue {
        /// Under a new send key, since the provider holds a failure under the old one.
        new_key: bool,
    },
    /// `queued`, still in doubt: at-least-once sends again and counts a possible duplicate.
    SendAgain {
        /// Under a new send key.
        new_key: bool,
    },
    /// Stays in doubt for now.
    Wait {
        pause: Duration,
        /// Counts as a settled, empty lookup by recipient.
        empty_read: bool,
    },
    /// `parked`: an operator decides.
    Park,
    /// `unconfirmed`: it must not be sent any more, and it is unknown whether it was.
    Unconfirmed,
}

/// Decides about one row in doubt. The numbers in the code are the rows of the table in
/// `docs/internals/resolver.md`.
#[must_use]
pub fn resolve(case: &Case, schedule: &Schedule, chance: f64) -> Verdict {
    let wait =
        |requested| wait_for(schedule.pause(case.checks.saturating_add(1), requested, chance));
    match &case.evidence {
        Evidence::None if replay_is_safe(case) && !case.paused => Verdict::Replay, // 2
        Evidence::None if case.empty_reads >= EMPTY_READS => without_evidence(case), // 18
        Evidence::None if case.capability.look_up != Lookup::None => Verdict::LookUp,
        Evidence::None => without_evidence(case),
        Evidence::Replay(outcome) => match outcome {
            Outcome::Accepted { provider_id, .. } => Verdict::Sent {
                provider_ids: provider_id.iter().cloned().collect(),
                source: Source::Replay,
            }, // 1
            Outcome::Refused { .. } if case.older_key_in_doubt => without_evidence(case),
            Outcome::Refused {
                opted_out: true, ..
            } => Verdict::Suppressed, // 5
            Outcome::Refused { .. } => Verdict::Failed, // 5
            Outcome::NotSent { retry_after, .. } => wait(*retry_after), // 6
            Outcome::Unknown {
                cause: Doubt::KeyMismatch,
                ..
            } => Verdict::Park, // 4
            // Another replay would give the same result.
            Outcome::Unknown {
                cause: Doubt::ReplayedFailure | Doubt::Unclassified,
                ..
            } => {
                let mut case = Case {
                    evidence: Evidence::None,
                    ..case.clone()
                };
                case.learn(outcome);
                resolve(&case, schedule, chance)
            }
            Outcome::Unknown { check_after, .. } => wait(*check_after), // 3, 6
        },
        Evidence::LookUp(result) => match result {
            LookupResult::Found(ids) => found(case, ids),
            LookupResult::Absent if !case.lookup_failed() => absent(case),
            _ if case.failing_for.min(case.doubt_age) >= case.resolve_within => {
                without_evidence(case) // 12 → 13
            }
            LookupResult::Absent => wait(None), // 12
            LookupResult::Failed { retry_after, .. } => wait(*retry_after), // 12
        },
        Evidence::Receipt(_) => Verdict::Sent {
            provider_ids: Vec::new(),
            source: Source::Receipt,
        }, // 1
    }
}

/// Row 18: replaces a [`Verdict::SendAgain`] that exceeds `resolver.max_resends`. An empty read is recorded, so that
/// the row is not looked up again and again while it waits.
#[must_use]
pub fn hold_back(case: &Case) -> Verdict {
    let failed = case.lookup_failed();
    Verdict::Wait {
        pause: if failed {
            case.resends.first
        } else {
            Duration::ZERO
        },
        empty_read: !failed && case.evidence == Evidence::LookUp(LookupResult::Absent),
    }
}

/// Row 2: the provider still knows the key, and will when a request that starts now ends; the
/// bytes are the same; it may still be sent; and the key does not hold a stored failure.
fn replay_is_safe(case: &Case) -> bool {
    !case.in_gap && key_is_reusable(case)
}

fn key_is_reusable(case: &Case) -> bool {
    let is_within_window =
        case.capability.dedupe.window().is_some_and(|window| {
            case.key_age_now().saturating_add(case.request_timeout) <= window
        });
    is_within_window
        && case.request_unchanged
        && !case.is_over()
        && !matches!(case.cause, Doubt::KeyMismatch | Doubt::ReplayedFailure)
        && !case.replay_exhausted
}

fn wait_for(pause: Duration) -> Verdict {
    Verdict::Wait {
        pause,
        empty_read: false,
    }
}

/// Rows 1, 9 and 11.
fn found(case: &Case, ids: &[String]) -> Verdict {
    let sent = |source| Verdict::Sent {
        provider_ids: ids.to_vec(),
        source,
    };
    if case.capability.look_up.proves_absence() {
        sent(Source::LookUp)
    } else if Pairing::of(1, ids.len(), 0) == Pairing::Unique {
        sent(Source::Inferred)
    } else if case.is_over() {
        Verdict::Unconfirmed
    } else {
        Verdict::Park
    }
}

/// Rows 7, 8, 10 and 14: the lookup found nothing.
fn absent(case: &Case) -> Verdict {
    let Some((settle, retention)) = case.capability.look_up.times() else {
        return without_evidence(case);
    };
    if case.last_request_age < settle {
        return wait_for(settle.saturating_sub(case.last_request_age)); // 8
    }
    if case.key_age_now() >= retention {
        return without_evidence(case); // the log has forgotten
    }
    if !case.capability.look_up.proves_absence() {
        return if case.empty_reads.saturating_add(1) < EMPTY_READS {
            Verdict::Wait {
                pause: settle.max(Schedule::DEFAULT.first),
                empty_read: true,
            }
        } else {
            without_evidence(case) // 10
        };
    }
    if !case.needs_controls() {
        without_evidence(case)
    } else if let ControlResult::Young(left) = case.controls {
        wait_for(left) // 8
    } else if case.expired {
        Verdict::Expired // 14, settled
    } else if case.superseded {
        Verdict::Superseded // 14, settled
    } else if case.suppressed {
        Verdict::Suppressed // 14, settled
    } else if !case.sends_left {
        Verdict::Failed
    } else if case.paused && case.controls == ControlResult::FoundEarlier {
        wait_for(PAUSED_RECHECK) // 17: the pause withholds later controls, and a late log may catch up meanwhile
    } else {
        Verdict::Requeue {
            new_key: needs_new_key(case),
        } // 7
    }
}

/// Row 13, and 14 where the notification is not to be sent any more; but first row 15: a receipt that
/// settles it may still be on its way, and each further copy waits longer than the one before.
fn without_evidence(case: &Case) -> Verdict {
    let mut since_request = case.capability.receipts.settle_within().unwrap_or_default();
    // Most sends in a gap used the recorded key, so the provider drops most resends that keep it.
    let keeps_key = case.in_gap && key_is_reusable(case);
    if case.may_be_doubled() && !(keeps_key && case.possible_duplicates == 0) {
        since_request = since_request.max(case.resends.pause(case.possible_duplicates));
    }
    let pause = since_request.saturating_sub(case.last_request_age);
    if pause > Duration::ZERO {
        return wait_for(pause);
    }
    if case.is_over() {
        Verdict::Unconfirmed
    } else if case.paused && (replay_is_safe(case) || case.may_be_doubled()) {
        wait_for(PAUSED_RECHECK) // 17
    } else if case.may_be_doubled() {
        Verdict::SendAgain {
            new_key: !keeps_key
                && (needs_new_key(case) || case.capability.dedupe.window().is_some()),
        }
    } else {
        Verdict::Park
    }
}

/// The old key would replay a stored failure, or belongs to other bytes.
fn needs_new_key(case: &Case) -> bool {
    case.cause == Doubt::ReplayedFailure || case.replay_exhausted || !case.request_unchanged
}

#[cfg(test)]
#[path = "resolve_tests.rs"]
mod tests;
