//! The resolver's decision: a pure function of policy, capability, evidence and ages.
//!
//! [`resolve`] is first called without evidence and returns what to query. The caller does that, with no transaction
//! open, and calls again with the result.
//!
//! For example, a worker dies while calling Postmark. Ten seconds after its lease ends, the resolver searches
//! Postmark's log. A record means `sent` (*accepted*). Without one it waits (*too early*), and resends once the log has
//! settled and shows a later email (*proved absent*).
//!
//! # Decision table
//!
//! Comments refer to these rules by name, and tests by number. Each decision adds a history entry.
//!
//! | # | rule | when | decision |
//! |---|---|---|---|
//! | 1 | accepted | the log, a replay or a receipt shows acceptance | sent, with every id |
//! | 2 | safe replay | the provider still remembers the send key, the bytes can be reproduced, and it is not *stopped* | replay |
//! | 3 | in progress | the replay finds the first request still open | wait as long as the provider asks |
//! | 4 | key mismatch | the send key was used with a different body | park |
//! | 5 | refused | the replay returns the original refusal of the recipient or message | failed, or suppressed for an opt-out |
//! | 6 | inconclusive | the replay gets 401, 429, 5xx, a timeout or a refusal that may be the account's or route's, or a guard delays it | back off, and replay until the window ends |
//! | 7 | proved absent | a settled log by reference has no record within its retention, and passes its controls | resend |
//! | 8 | too early | the record or a control is missing before its settle time | wait |
//! | 9 | inferred | a log by recipient has records, at most one for each request, that only this notification explains | sent, marked as inferred |
//! | 10 | probably absent | that log has none, twice, after its settle time | *policy* |
//! | 11 | ambiguous | that log has more records than the notification has requests | park |
//! | 12 | lookup failed | the log fails, or lacks a control | back off; *policy* after `resolve_within` |
//! | 13 | policy | no evidence is obtainable | at-most-once parks. At-least-once resends on its schedule and counts it, and parks at `max_possible_duplicates` or `max_sends` |
//! | 14 | stopped | expiry or another guard ends it | look up but never send. If absent, the guard's phase; if unsettled, unconfirmed |
//! | 15 | receipt pending | receipts carry the send key | wait for one before *policy*, *stopped* or at-most-once's *proved absent* |
//! | 16 | unclassified | no rule matches the response | replay or look up. Otherwise park, unless at-least-once has not resent it yet and a spare is healthy: then *policy* |
//! | 17 | paused | a pause prevents a replay, a counted resend or a later control | look up, then wait |
//! | 18 | resend limit | `resolver.max_resends` is exhausted | *policy* resends in the next period |
//! | 19 | unproved absence | there is no later control, or `trust_absence` is `"never"` | *policy*; at-most-once first keeps looking until `resolve_within` after its last request |
//! | 20 | deadline | at-least-once reaches its deadline, which caps every wait for evidence | look up once more. Unless that settles it, resend and count |
//! | 21 | held | the provider's API is down, and the first resend has been made | postpone *policy* and *deadline* by up to an hour |
//! | 22 | logged refusal | the log has no accepted record, and a failed one that forbids a resend | unconfirmed, with that reason |
//! | 23 | gap | the logs of the channel's providers have yet to be listed for a gap | postpone *policy* and *stopped* until the logs have settled, and *deadline* while a listing is due |
//!
//! # Special cases
//!
//! - After a restore, affected rows are never replayed, and no lookup proves them absent. `resolver::gap` compares them
//!   with the listings of all providers, which replace their lookups.
//! - `resend_absent` is not in the table, because it also covers parked rows and its listing may take minutes. See
//!   [`super::absent_resend`].
//! - The send key changes if the provider keeps replaying a stored failure, the bytes have changed, or a resend moves
//!   to a spare. That needs proof of absence, or a counted copy. Evidence about the new key does not end doubt about
//!   the old one.
//! - The dedupe window starts at the first claim that may have reached the provider under that send key.
//! - An account refusal of a replay is *inconclusive*, because a provider may check the account before the send key.
//! - A refused replay counts as a stored failure at providers that reject a known send key or id, because they may
//!   validate the recipient first.
//! - A resend that certainly sent nothing is retried by the workers, and is not counted again. It returns to the
//!   resolver only at `max_sends`, if the gate stops it, or after a refusal that cannot fail over.
//! - A relay's late reply needs no rule. The worker records the timeout with a first check in two minutes, or at the
//!   deadline. Until then its fence holds, so `worker::late_response` can settle the claim a second time.
//! - An acceptance that a worker learns after a takeover is treated like a receipt.
//!
//! `resolve_within` counts from the first failed lookup, and a successful lookup resets it. A lookup that lacks a
//! control counts as failed. If nuncio was stopped meanwhile, that downtime counts for at most half of
//! `resolve_within`.

use std::time::Duration;

pub use super::case::{Case, Evidence};
use super::controls::ControlResult;
use super::log_record::LogRecord;
use super::matching::Pairing;
use crate::policy::Policy;
use crate::send::outcome::{Doubt, LookupResult, Outcome};
use crate::send::resends::ResendReason;
use crate::send::schedule::Schedule;
use crate::send::settle::Source;

/// How many settled, empty lookups by recipient end the search.
pub const EMPTY_READS: u32 = 2;

/// The recheck interval for a row that only a request could settle, while its channel or provider is paused.
pub const PAUSED_RECHECK: Duration = Duration::from_mins(1);

/// The longest pause between replays after the deadline, so that a code follows within a minute of an outage's end.
const OVERDUE_RECHECK: Duration = Duration::from_secs(45);

/// The first pause of a resend that waits only for a listing. Each further pause is that much longer.
const LISTING_RECHECK: Duration = Duration::from_secs(2);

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
    /// `superseded`: proved absent, and a newer one of its stream was taken, or has overtaken it.
    Superseded,
    /// `suppressed`: proved absent, and the recipient is suppressed.
    Suppressed,
    /// `cancelled`: proved absent, and its key was cancelled.
    Cancelled,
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
        /// Adds to [`Case::empty_reads`].
        empty_read: bool,
    },
    /// `parked`: an operator decides.
    Park,
    /// `unconfirmed`: it must not be sent any more, and it is unknown whether it was.
    Unconfirmed,
}

/// Decides about one row in doubt. Comments name the rules of the module's decision table.
#[must_use]
pub fn resolve(case: &Case, schedule: &Schedule, chance: f64) -> Verdict {
    let mut verdict = by_evidence(case, schedule, chance);
    if let Some(left) = case.awaits_logs
        && gives_up_on_evidence(case, &verdict)
    {
        let backoff = schedule.pause(case.checks.saturating_add(1), None, chance);
        verdict = wait_for(left.max(backoff)); // gap
    }
    apply_deadline(case, verdict)
}

fn gives_up_on_evidence(case: &Case, verdict: &Verdict) -> bool {
    matches!(
        verdict,
        Verdict::SendAgain { .. } | Verdict::Park | Verdict::Unconfirmed
    ) && !matches!(case.evidence, Evidence::LookUp(LookupResult::Refused(_)))
}

/// The *deadline* caps every wait. After it, one lookup or listing is all that can prevent the resend.
fn apply_deadline(case: &Case, mut verdict: Verdict) -> Verdict {
    let Some(next) = case.next_resend() else {
        return verdict;
    };
    let left = case.until_deadline().unwrap_or(Duration::MAX);
    // A replay makes no duplicate, so only a better provider is a reason to give it up.
    let keeps_replaying = replay_is_safe(case) && !(case.has_spare && case.provider_is_failing);
    if left.is_zero()
        && !case.paused
        && !keeps_replaying
        && matches!(verdict, Verdict::Replay | Verdict::Wait { .. })
    {
        return if case.awaits_listing {
            let pause = LISTING_RECHECK.saturating_mul(case.checks.saturating_add(1));
            wait_for(pause.min(OVERDUE_RECHECK)) // gap
        } else if case.has_lookup() && !matches!(case.evidence, Evidence::LookUp(_)) {
            Verdict::LookUp
        } else {
            send_again(case)
        };
    }
    if let Verdict::Wait { pause, empty_read } = &mut verdict {
        let cap = if left.is_zero() && case.paused {
            PAUSED_RECHECK
        } else if left.is_zero() {
            OVERDUE_RECHECK
        } else if next.reason == ResendReason::Held {
            left.min(PAUSED_RECHECK) // held: a spare may become healthy
        } else {
            left
        };
        // Empty reads count only if they are a settle time apart.
        *empty_read &= *pause <= cap;
        *pause = cap.min(*pause);
    }
    verdict
}

fn by_evidence(case: &Case, schedule: &Schedule, chance: f64) -> Verdict {
    let backoff = |requested| schedule.pause(case.checks.saturating_add(1), requested, chance);
    let wait = |requested| wait_for(backoff(requested));
    match &case.evidence {
        Evidence::None if replay_is_safe(case) && !case.paused => Verdict::Replay, // safe replay
        Evidence::None if case.empty_reads >= EMPTY_READS => without_evidence(case), // resend limit
        Evidence::None if case.has_lookup() => Verdict::LookUp,
        Evidence::None => without_evidence(case),
        Evidence::Replay(outcome) => match outcome {
            Outcome::Accepted { provider_id, .. } => Verdict::Sent {
                provider_ids: provider_id.iter().cloned().collect(),
                source: Source::Replay,
            }, // accepted
            Outcome::Refused { .. } if case.older_key_in_doubt => without_evidence(case),
            Outcome::Refused {
                opted_out: true, ..
            } => Verdict::Suppressed, // refused
            Outcome::Refused { .. } => Verdict::Failed, // refused
            Outcome::NotSent { retry_after, .. } => wait(*retry_after), // inconclusive
            Outcome::Unknown {
                cause: Doubt::KeyMismatch,
                ..
            } => Verdict::Park, // key mismatch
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
                by_evidence(&case, schedule, chance)
            }
            Outcome::Unknown { check_after, .. } => wait(*check_after), // in progress, or inconclusive
        },
        Evidence::LookUp(result) => {
            match result {
                LookupResult::Found(records) => found(case, records),
                LookupResult::Refused(_) => Verdict::Unconfirmed, // logged refusal
                LookupResult::Absent => absent(case, backoff(None)),
                LookupResult::Failed { .. } if case.wait_left().is_zero() => without_evidence(case), // lookup failed, then policy
                LookupResult::Failed { retry_after, .. } => wait(*retry_after), // lookup failed
            }
        }
        Evidence::Receipt(_) => Verdict::Sent {
            provider_ids: Vec::new(),
            source: Source::Receipt,
        }, // accepted
    }
}

/// *Resend limit*: replaces a [`Verdict::SendAgain`] that exceeds `resolver.max_resends`. An empty read is recorded, so that
/// the row is not looked up again and again while it waits, unless another lookup may still bring proof.
#[must_use]
pub fn hold_back(case: &Case) -> Verdict {
    if case.is_overdue() {
        return wait_for(Duration::ZERO);
    }
    let is_absent = case.evidence == Evidence::LookUp(LookupResult::Absent);
    let looks_again = case.lookup_failed() || (is_absent && case.needs_controls());
    let verdict = Verdict::Wait {
        pause: if looks_again {
            case.resends.first
        } else {
            Duration::ZERO
        },
        empty_read: is_absent && !looks_again,
    };
    apply_deadline(case, verdict)
}

/// *Safe replay*: the provider still knows the key, and will when a request that starts now ends; the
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

/// *Accepted*, *inferred* or *ambiguous*.
fn found(case: &Case, records: &[LogRecord]) -> Verdict {
    let sent = |source| Verdict::Sent {
        provider_ids: records.iter().map(LogRecord::id).collect(),
        source,
    };
    if case.capability.look_up.proves_absence() {
        sent(Source::LookUp)
    } else if Pairing::of(1, records.len(), 0) == Pairing::Unique {
        sent(Source::Inferred)
    } else if case.is_over() {
        Verdict::Unconfirmed
    } else {
        Verdict::Park
    }
}

/// The lookup found nothing.
fn absent(case: &Case, backoff: Duration) -> Verdict {
    let Some((settle, retention)) = case.capability.look_up.times() else {
        return without_evidence(case);
    };
    if case.last_request_age < settle {
        return wait_for(settle.saturating_sub(case.last_request_age)); // too early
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
            without_evidence(case) // probably absent
        };
    }
    if !case.log_covers_requests() || (case.controls.is_lacking() && case.wait_left().is_zero()) {
        without_evidence(case)
    } else if let ControlResult::Young(left) = case.controls {
        wait_for(left.min(case.wait_left())) // too early
    } else if case.controls.is_lacking() {
        wait_for(backoff) // lookup failed
    } else if case.is_absence_proof() {
        proved_absent(case)
    } else {
        unproved_absent(case, backoff)
    }
}

/// *Unproved absence*: nothing shows that the log has caught up. Its record or a later control may still appear.
fn unproved_absent(case: &Case, backoff: Duration) -> Verdict {
    let left = case.resolve_within.saturating_sub(case.last_request_age);
    if case.paused && case.needs_controls() && !case.is_over() {
        wait_for(PAUSED_RECHECK) // paused: the pause withholds later controls
    } else if case.policy == Policy::AtMostOnce && !left.is_zero() {
        wait_for(backoff.min(left))
    } else {
        without_evidence(case)
    }
}

/// *Proved absent*, or *stopped*.
fn proved_absent(case: &Case) -> Verdict {
    let receipt_within = case.capability.receipts.settle_within().unwrap_or_default();
    if case.cancelled {
        Verdict::Cancelled // stopped
    } else if case.expired && !case.overtaken {
        Verdict::Expired // stopped
    } else if case.superseded || case.overtaken {
        Verdict::Superseded // stopped
    } else if case.suppressed {
        Verdict::Suppressed // stopped
    } else if !case.sends_left {
        Verdict::Failed
    } else if case.paused && case.controls == ControlResult::FoundEarlier {
        wait_for(PAUSED_RECHECK) // paused: the pause withholds later controls, and a late log may catch up meanwhile
    } else if case.policy == Policy::AtMostOnce && case.last_request_age < receipt_within {
        wait_for(receipt_within.saturating_sub(case.last_request_age)) // receipt pending
    } else {
        Verdict::Requeue {
            new_key: needs_new_key(case),
        } // proved absent
    }
}

/// *Policy*, or *stopped* if the notification is not to be sent any more; but first *receipt pending*: a receipt that
/// settles it may still be on its way, and each further copy waits longer than the one before.
fn without_evidence(case: &Case) -> Verdict {
    let mut since_request = case.capability.receipts.settle_within().unwrap_or_default();
    if case.may_be_doubled() && !(keeps_key(case) && case.possible_duplicates == 0) {
        since_request = since_request.max(case.resends.pause(case.scheduled_resends()));
    }
    let pause = since_request.saturating_sub(case.last_request_age);
    let earliest = case
        .next_resend()
        .map_or(Duration::ZERO, |next| next.earliest);
    let pause = pause.max(earliest.saturating_sub(case.doubt_age));
    if pause > Duration::ZERO {
        return wait_for(pause);
    }
    if case.is_over() {
        Verdict::Unconfirmed
    } else if case.paused && (replay_is_safe(case) || case.may_be_doubled()) {
        wait_for(PAUSED_RECHECK) // paused
    } else if case.may_be_doubled() {
        send_again(case)
    } else {
        Verdict::Park
    }
}

fn send_again(case: &Case) -> Verdict {
    Verdict::SendAgain {
        new_key: !keeps_key(case)
            && (needs_new_key(case) || case.capability.dedupe.window().is_some()),
    }
}

/// Most sends in a gap used the recorded key, so the provider drops most resends that keep it.
fn keeps_key(case: &Case) -> bool {
    case.in_gap && key_is_reusable(case)
}

/// The old key would replay a stored failure, or belongs to other bytes.
fn needs_new_key(case: &Case) -> bool {
    case.cause == Doubt::ReplayedFailure || case.replay_exhausted || !case.request_unchanged
}

#[cfg(test)]
#[path = "resolve_tests.rs"]
mod tests;
