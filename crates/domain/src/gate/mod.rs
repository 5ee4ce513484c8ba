//! The send gate: which guard applies on which path to a provider, and what becomes of a blocked notification.
//!
//! The sender and the resolver both act on [`GUARDS`], and `nuncio_engine::worker::gate` collects the facts.
//!
//! # Guards that depend on other messages
//!
//! | rule | decided by | state |
//! |---|---|---|
//! | `latest_only` | the SQL function `is_overtaken` | `recipient_message` |
//! | `resend_absent` under at-most-once | `Ledger::hold_replaced` | how far it has searched, in `request_scope` |
//! | `per_stream` | the SQL function `reserve_stream_quota` | `recipient_quota` |
//! | `same_text_within` | `same_text/` | `recent_text`; due times in `recipient_message` |
//!
//! Two messages must never stop each other. So a repeat is suppressed only once its original's result is known, and a
//! suppressed repeat overtakes nothing. Nor may they wait for each other, so nobody waits for an original that was
//! replaced. `tests/model/repeats.rs` checks both.
//!
//! # Adding a guard
//!
//! The sender and the resolver both go through `crates/engine/src/worker/admission.rs`, and need no change. Every guard
//! needs five files:
//!
//! | file | change |
//! |---|---|
//! | `crates/domain/src/gate/mod.rs` | a row in `GUARDS` with its cause, paths and final phase, and a field in `Facts` |
//! | `crates/engine/src/worker/gate.rs` | collect that fact, with a `Step` if it needs a statement |
//! | `crates/domain/src/send/outcome.rs` | the cause, as a variant of `NotSent` with its stored code and history text |
//! | `crates/domain/src/send/breaker.rs`, `crates/domain/src/health/balance.rs` | classify the variant; the compiler asks for it |
//!
//! The compiler does not point to the rest:
//!
//! | if the guard | also change |
//! |---|---|
//! | has a setting | `crates/config/src/limits.rs`, `examples/nuncio.toml` and the configuration reference |
//! | keeps state in the ledger | a migration, `gate.rs` and `gate_batch.rs` in `crates/ledger/src/claim/`, and pruning in `src/app/retention.rs` |
//! | ends a notification | `crates/ops/src/resend.rs`; the reasons in the manual's page on statistics |
//! | ends it in another phase than `suppressed` | `Case::block` and a `Verdict` in `crates/domain/src/evidence/` |
//! | ends it as `suppressed` | `crates/ops/src/status_lines.rs` and `crates/health/src/findings/losses.rs`, which otherwise blame another cause |
//! | holds back the whole channel | `NotSent::blocks_all_claims` and `crates/engine/src/worker/lane.rs`; see `crates/engine/src/worker/budget.rs` |
//! | applies to `preview` or `check --send-to` | `src/preview/mod.rs`, `src/check/account/message.rs` |
//!
//! # Exceptions to `latest_only`
//!
//! If a message's timestamp is later than its arrival, `latest_only` uses the time of arrival. A newer message does not
//! overtake an older message in these cases:
//!
//! - The newer message is suppressed because it repeats the same text. On an at-most-once channel, a repeated text may
//!   also be waiting to learn whether the older message was sent. It does not overtake that message meanwhile.
//! - The newer message is still waiting for its `send_at`, or was cancelled before that time.
//! - The older message had already expired.
//! - The newer message arrived before `latest_only` or `same_text_within` was turned on.
//! - The newer message was erased by `nuncio forget`, or lost in a database restore.
//!
//! # Replays and the budget
//!
//! A replay, which repeats a request under the same idempotency key, is free if the original request was charged. If
//! the original was not charged, the replay waits while the budget is exhausted, and the provider may forget the
//! idempotency key meanwhile.
//!
//! # What a stopped attempt costs
//!
//! A notification never blocks itself: its retry does not count as a second message to that recipient, for example. An
//! attempt that the gate stops does not count towards `max_sends`, and does not start the provider's deduplication
//! window.

pub mod consent;
pub mod hours;
mod keyword;
pub mod only_to;
pub mod quota;
mod reply;
pub mod same_text;
pub mod send_window;
pub mod wall_clock;

use std::time::Duration;

use super::phase::Phase;
use crate::evidence::absence_hold::HoldReason;
use crate::recipient::regions::RegionFault;
use crate::send::outcome::{NotSent, Outcome};

/// How a notification comes to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    /// Claimed on arrival.
    FirstClaim,
    /// Claimed from the ledger: scheduled, retried, or next in its stream.
    DueClaim,
    /// Sent again while in doubt, by policy or by an operator.
    Resend,
    /// Repeated under the same send key. If the original request never arrived, this is the first real send.
    Replay,
}

const CLAIMS: &[Path] = &[Path::FirstClaim, Path::DueClaim, Path::Resend];
const ALL: &[Path] = &[Path::FirstClaim, Path::DueClaim, Path::Resend, Path::Replay];

/// One reason not to make a request.
pub struct Guard {
    cause: NotSent,
    paths: &'static [Path],
    /// The final phase of a blocked notification that is not in doubt. `None`: it waits.
    ends_as: Option<Phase>,
    /// Returns the detail for the history if the guard blocks.
    blocks: fn(&Facts<'_>) -> Option<String>,
}

/// Why `only_to` blocks a notification.
pub const NOT_IN_ONLY_TO: &str = "`only_to` of this channel does not name the recipient";

/// Why `latest_only` blocks a request.
pub const OVERTAKEN: &str = "the recipient has a newer message on this channel (`latest_only`)";

/// Why `send_window` delays a notification.
pub const WINDOW_CLOSED: &str = "`send_window` is closed";

/// Why `per_stream` delays a notification.
pub const OVER_STREAM_LIMIT: &str =
    "the recipient has had as many messages of its stream as `per_stream` allows";

/// Why a cancellation blocks a request.
pub const CANCELLED: &str = "its key was cancelled";

/// The first guard that blocks decides, so those that end a notification precede those that delay it.
pub const GUARDS: &[Guard] = &[
    Guard {
        cause: NotSent::Cancelled,
        paths: ALL,
        ends_as: Some(Phase::Cancelled),
        blocks: |facts| when(facts.cancelled, CANCELLED),
    },
    Guard {
        cause: NotSent::TooOld,
        paths: ALL,
        ends_as: Some(Phase::Expired),
        blocks: |facts| when(facts.expired, "it expired while waiting to be sent"),
    },
    Guard {
        cause: NotSent::Superseded,
        paths: ALL,
        ends_as: Some(Phase::Superseded),
        blocks: |facts| when(facts.superseded, "its stream has a newer notification"),
    },
    Guard {
        cause: NotSent::Superseded,
        paths: ALL,
        ends_as: Some(Phase::Superseded),
        blocks: |facts| when(facts.overtaken, OVERTAKEN),
    },
    Guard {
        cause: NotSent::Suppressed,
        paths: ALL,
        ends_as: Some(Phase::Suppressed),
        blocks: |facts| when(facts.suppressed, "the recipient is on the suppression list"),
    },
    Guard {
        cause: NotSent::NotInOnlyTo,
        paths: ALL,
        ends_as: Some(Phase::Suppressed),
        blocks: |facts| when(facts.not_in_only_to, NOT_IN_ONLY_TO),
    },
    Guard {
        cause: NotSent::OutsideRegions,
        paths: ALL,
        ends_as: Some(Phase::Suppressed),
        blocks: |facts| facts.region_fault.map(|fault| fault.to_string()),
    },
    Guard {
        cause: NotSent::RangeBlocked,
        paths: ALL,
        ends_as: Some(Phase::Suppressed),
        blocks: |facts| when(facts.range_blocked, "the number is in a blocked range"),
    },
    Guard {
        cause: NotSent::OverRecipientLimit,
        paths: ALL,
        ends_as: Some(Phase::Suppressed),
        blocks: |facts| {
            when(
                facts.over_recipient_limit,
                "the recipient has had as many messages as `per_recipient` allows",
            )
        },
    },
    Guard {
        cause: NotSent::SameText,
        paths: ALL,
        ends_as: Some(Phase::Suppressed),
        blocks: |facts| {
            let key = facts.same_text_sent?;
            let was = if facts.same_text_in_doubt {
                "may have been"
            } else {
                "was"
            };
            Some(format!(
                "the recipient {was} sent the same text under the key {key:?} (`same_text_within`)"
            ))
        },
    },
    Guard {
        cause: NotSent::Replaced,
        paths: ALL,
        ends_as: Some(Phase::Superseded),
        blocks: |facts| when(facts.replaced, HoldReason::Replaced.describe()),
    },
    Guard {
        cause: NotSent::OutsideWindow,
        paths: ALL,
        ends_as: None,
        blocks: |facts| {
            let is_closed = facts.window_wait.is_some();
            let outside_hours = "it is outside its `hours` or the channel's `send_window`";
            when(is_closed && facts.has_hours, outside_hours)
                .or_else(|| when(is_closed, WINDOW_CLOSED))
        },
    },
    Guard {
        // Like a missing template, this needs another configuration, and `status` reports it.
        cause: NotSent::Unrenderable,
        paths: ALL,
        ends_as: None,
        blocks: |facts| {
            when(
                facts.never_opens,
                "its `hours` never overlap the channel's `send_window`: change the window, or cancel it",
            )
        },
    },
    Guard {
        cause: NotSent::OverStreamLimit,
        paths: &[Path::FirstClaim, Path::DueClaim],
        ends_as: None,
        blocks: |facts| when(facts.stream_wait.is_some(), OVER_STREAM_LIMIT),
    },
    Guard {
        cause: NotSent::ShuttingDown,
        // A stopping resolver finishes the replays that it has announced.
        paths: CLAIMS,
        ends_as: None,
        blocks: |facts| when(facts.stopping, "the worker was stopping"),
    },
    Guard {
        cause: NotSent::LeaseTooShort,
        paths: ALL,
        ends_as: None,
        blocks: |facts| {
            when(
                facts.lease_too_short,
                "the lease would have expired during the request",
            )
        },
    },
    Guard {
        cause: NotSent::Paused,
        paths: ALL,
        ends_as: None,
        blocks: |facts| when(facts.channel_paused, ""),
    },
    Guard {
        cause: NotSent::Unavailable,
        paths: ALL,
        ends_as: None,
        blocks: |facts| when(facts.provider_paused, ""),
    },
    Guard {
        cause: NotSent::SameTextInFlight,
        paths: ALL,
        ends_as: None,
        blocks: |facts| {
            let after_gap = "a gap in the ledger has just ended, and a lost message with the same text may still be published again";
            let pending =
                "the same text is being sent to the recipient under another key, or is in doubt";
            when(facts.gap_wait.is_some(), after_gap)
                .or_else(|| when(facts.same_text_pending, pending))
        },
    },
    Guard {
        cause: NotSent::RecipientLimitPending,
        paths: ALL,
        ends_as: None,
        blocks: |facts| {
            when(
                facts.recipient_limit_pending,
                "requests in flight to the recipient may use up `per_recipient`",
            )
        },
    },
    Guard {
        cause: NotSent::OverBudget,
        paths: ALL,
        ends_as: None,
        blocks: |facts| when(facts.over_budget, ""),
    },
];

/// What is known about a notification at one moment. The default passes every guard.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts<'a> {
    /// Its key was cancelled.
    pub cancelled: bool,
    /// `expires_at` has passed.
    pub expired: bool,
    /// A newer notification of its stream was claimed.
    pub superseded: bool,
    /// The recipient has a newer message, and the channel has `latest_only`.
    pub overtaken: bool,
    /// The recipient has a newer message, and this is the resend of `resend_absent` under at-most-once.
    pub replaced: bool,
    /// The recipient is on the suppression list that the channel obeys.
    pub suppressed: bool,
    /// The channel has an `only_to` that excludes the recipient.
    pub not_in_only_to: bool,
    /// The `regions` of the channel or its providers exclude the recipient.
    pub region_fault: Option<RegionFault>,
    /// An operator has blocked a range with the recipient.
    pub range_blocked: bool,
    /// Other notifications that were sent, or may have been, have used up the recipient's quota.
    pub over_recipient_limit: bool,
    /// Requests in flight hold the rest of that quota.
    pub recipient_limit_pending: bool,
    /// It is not charged yet, and does not fit into the rest of the budget.
    pub over_budget: bool,
    /// The send window or its own hours are closed: the time until both are open or it expires, whichever is first.
    pub window_wait: Option<Duration>,
    /// It has its own hours.
    pub has_hours: bool,
    /// They never overlap the send window.
    pub never_opens: bool,
    /// Other notifications have used up `per_stream`: the time until it may be free or this one expires.
    pub stream_wait: Option<Duration>,
    /// The key of another notification that has, or may have, sent the same text.
    pub same_text_sent: Option<&'a str>,
    /// That notification is in doubt.
    pub same_text_in_doubt: bool,
    /// Another notification may still send the same text.
    pub same_text_pending: bool,
    /// A gap may have lost such a notification: how long to wait for it.
    pub gap_wait: Option<Duration>,
    /// The process is shutting down.
    pub stopping: bool,
    /// The lease would end before the request timeout.
    pub lease_too_short: bool,
    /// An operator has paused the channel.
    pub channel_paused: bool,
    /// An operator has paused the provider.
    pub provider_paused: bool,
}

/// Why no request is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The code for decisions and metrics.
    pub cause: NotSent,
    /// The text for the history.
    pub detail: String,
    /// How long to wait, if the guard knows.
    pub retry_after: Option<Duration>,
}

impl From<Blocked> for Outcome {
    fn from(blocked: Blocked) -> Self {
        Self::NotSent {
            cause: blocked.cause,
            retry_after: blocked.retry_after,
            text: blocked.detail,
        }
    }
}

/// Evaluates the guards of a path.
///
/// # Errors
/// The first guard that blocks.
pub fn evaluate(path: Path, facts: &Facts<'_>) -> Result<(), Blocked> {
    for guard in GUARDS.iter().filter(|guard| guard.paths.contains(&path)) {
        if let Some(detail) = (guard.blocks)(facts) {
            let waits = [
                (NotSent::OutsideWindow, facts.window_wait),
                (NotSent::OverStreamLimit, facts.stream_wait),
                (NotSent::SameTextInFlight, facts.gap_wait),
            ];
            let wait = waits.into_iter().find(|(cause, _)| *cause == guard.cause);
            return Err(Blocked {
                cause: guard.cause,
                detail,
                retry_after: wait.and_then(|(_, wait)| wait),
            });
        }
    }
    Ok(())
}

/// The phase in which this cause ends a notification, once it is certain that no earlier request sent it.
#[must_use]
pub fn final_phase(cause: NotSent) -> Option<Phase> {
    GUARDS.iter().find(|guard| guard.cause == cause)?.ends_as
}

fn when(blocks: bool, detail: &str) -> Option<String> {
    blocks.then(|| detail.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::DoubtAfter;
    use crate::send::schedule::Schedule;
    use crate::send::settle::{Attempt, settle};

    #[test]
    fn a_guard_that_delays_never_hides_one_that_ends_the_notification() {
        assert!(GUARDS.is_sorted_by_key(|guard| guard.ends_as.is_none()));
    }

    /// Otherwise the resolver would requeue the row, and the sender hand it back, again and again.
    #[test]
    fn a_guard_that_ends_a_resend_also_applies_in_the_resolver() {
        for guard in GUARDS.iter().filter(|guard| guard.ends_as.is_some()) {
            let applies = |path| guard.paths.contains(&path);
            assert!(
                !applies(Path::Resend) || applies(Path::Replay),
                "{}",
                guard.cause
            );
        }
    }

    #[test]
    fn per_stream_postpones_for_the_exact_time_and_never_delays_a_resend() {
        let wait = Some(Duration::from_hours(20));
        let facts = Facts {
            stream_wait: wait,
            ..Facts::default()
        };
        assert_eq!(evaluate(Path::Resend, &facts), Ok(()));
        assert_eq!(evaluate(Path::Replay, &facts), Ok(()));
        let outcome: Outcome = evaluate(Path::DueClaim, &facts)
            .expect_err("it waits")
            .into();
        let attempt = Attempt {
            number: 1,
            sends: 1,
            max_sends: 1,
            in_doubt: false,
            provider: 0,
            another: None,
        };
        assert_eq!(
            settle(attempt, &outcome, &Schedule::DEFAULT, 0.5).wait,
            wait
        );
    }

    #[test]
    fn no_guard_uses_an_attempt_or_ends_doubt() {
        for guard in GUARDS {
            let outcome = Blocked {
                cause: guard.cause,
                detail: String::new(),
                retry_after: None,
            }
            .into();
            let [certain, doubtful] = [false, true].map(|in_doubt| {
                let attempt = Attempt {
                    number: 1,
                    sends: 1,
                    max_sends: 1,
                    in_doubt,
                    provider: 0,
                    another: None,
                };
                settle(attempt, &outcome, &Schedule::DEFAULT, 0.0)
            });
            assert!(certain.uncounted && doubtful.uncounted, "{}", guard.cause);
            assert_eq!(certain.to, guard.ends_as.unwrap_or(Phase::Queued));
            assert_eq!(doubtful.doubt, DoubtAfter::Kept);
            assert!(!doubtful.to.is_final(), "{}", guard.cause);
        }
    }
}
