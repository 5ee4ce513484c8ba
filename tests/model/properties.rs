//! The named invariants that must hold in every state.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy;
use nuncio::domain::send::outcome::Doubt;
use stateright::Property;

use crate::Protocol;
use crate::restore::Backup;
use crate::scenario::Scenario;
use crate::state::State;

pub const AT_MOST_ONE: &str = "at-most-once: at most one effect, unless an operator resent it";
pub const COUNTED: &str =
    "at-least-once: every effect after the first was counted before as a possible duplicate";
pub const UNSENT_HAS_REASON: &str = "at-least-once: every unsent message has a documented reason";
pub const BOUNDED: &str =
    "at-least-once: possible duplicates stay within the limit, except for an operator's resends";
pub const UNCLASSIFIED: &str = "after an unclassified response, only an operator or a first resend through a spare may risk a duplicate";
pub const PROOF_KEPT: &str = "a known acceptance is eventually recorded as sent";
pub const EXACTLY_ONE: &str =
    "with evidence available: sent exactly once, without falling back on the policy";
pub const NO_EFFECT: &str = "a row recorded as certainly not sent had no effect";
pub const AN_EFFECT: &str = "a row recorded as sent had an effect";
pub const ONE_OWNER: &str = "an attempt has one owner, and only the owner changes the row";
pub const LEGAL: &str = "every transition is legal, and every row satisfies the constraints";
pub const CLAIMED: &str = "no request goes out without a committed claim that covers it";
pub const IN_TIME: &str = "no request goes out for an expired message";
pub const GATED: &str = "no request starts after an opt-out or during a pause";
pub const LATEST_ONLY: &str =
    "no resend in doubt or replay, and with `latest_only` no request, follows a newer message";
pub const NOT_IN_DOUBT: &str =
    "at-most-once: no worker sends in doubt, unless an operator or `resend_absent` requested it";
pub const ONE_ABSENT_RESEND: &str =
    "`resend_absent` resends a message at most once, and counts that";
pub const NO_GAP_COPY: &str =
    "if the logs are listed after a restore, nothing that any provider has sent is sent again";
pub const REFUSAL_ENDS: &str = "a logged refusal that forbids a resend ends the message";
pub const ONE_BODY: &str = "a send key never carries two bodies";
pub const ONE_PROVIDER: &str =
    "at most one of a channel's providers sends the message, unless the copy is counted";
pub const BY_DEADLINE: &str = "at-least-once: the first resend, a listed one, and any that a recovery hastens, waits for no evidence beyond the deadline";
pub const NOT_EARLY: &str = "at-least-once: a listed resend waits for its time and for the end of a hold, and the last keeps its time after a recovery";
pub const NOTHING_VANISHES: &str = "a message is in the queue, held by a worker, or in the ledger";
pub const TERMINATES: &str = "every behaviour ends with the row final or parked";
/// A reachability check, which shows that the invariants do not hold vacuously.
pub const CAN_BE_SENT: &str = "the message can be sent";

pub fn all() -> Vec<Property<Protocol>> {
    fn always(name: &'static str, holds: fn(&Protocol, &State) -> bool) -> Property<Protocol> {
        Property::<Protocol>::always(name, holds)
    }
    vec![
        always(AT_MOST_ONE, |m, s| {
            m.policy == Policy::AtLeastOnce
                || s.provider.effects() <= 1 + usize::from(s.history.forced)
        }),
        always(COUNTED, |m, s| {
            let counted = s.row.map_or(0, |row| row.possible_duplicates);
            m.policy == Policy::AtMostOnce
                || s.provider.effects() <= 1 + usize::from(counted + s.history.lost_count)
        }),
        always(UNSENT_HAS_REASON, |m, s| {
            m.policy == Policy::AtMostOnce || has_valid_reason(m, s)
        }),
        always(BOUNDED, |m, s| {
            let counted = s.row.map_or(0, |row| row.possible_duplicates);
            counted
                <= m.max_possible_duplicates
                    + u8::from(m.after_error.is_some())
                    + s.history.forced
                    + extra_resends(m, s)
        }),
        always(UNCLASSIFIED, |m, s| {
            let uses_spare = m.policy == Policy::AtLeastOnce && m.fails_over;
            let again = s.row.filter(|row| {
                row.phase == Phase::Queued && !(uses_spare && row.possible_duplicates == 1)
            });
            let cause = again.and_then(|row| Some(row.doubt?.cause));
            cause != Some(Doubt::Unclassified) || s.history.forced > 0
        }),
        always(PROOF_KEPT, |_, s| {
            let is_terminal = s
                .phase()
                .is_some_and(|p| p.is_final() || p == Phase::Parked);
            !s.history.proved || !is_terminal || s.phase() == Some(Phase::Sent)
        }),
        always(EXACTLY_ONE, |m, s| {
            !m.reliable_evidence || exactly_one(m, s)
        }),
        always(NO_EFFECT, |_, s| {
            !s.phase().is_some_and(Phase::certainly_not_sent) || s.provider.effects() == 0
        }),
        always(AN_EFFECT, |_, s| {
            s.phase() != Some(Phase::Sent) || s.provider.effects() > 0
        }),
        always(ONE_OWNER, |_, s| s.owners() <= 1 && !s.history.stale_write),
        always(LEGAL, |_, s| {
            let broken = s.row.and_then(|row| row.broken_constraint());
            !s.history.illegal_move && broken.is_none()
        }),
        always(CLAIMED, |_, s| !s.history.unclaimed_request),
        always(IN_TIME, |_, s| !s.history.late_request),
        always(NOT_EARLY, |_, s| !s.history.early_resend),
        always(BY_DEADLINE, |_, s| !s.history.late_resend),
        always(REFUSAL_ENDS, |_, s| !s.history.ignored_refusal),
        always(GATED, |_, s| !s.history.blocked_request),
        always(LATEST_ONLY, |_, s| !s.history.overtaken_request),
        always(NOT_IN_DOUBT, |_, s| !s.history.sent_in_doubt),
        always(NO_GAP_COPY, |_, s| !s.history.repeated_gap_copy),
        always(ONE_ABSENT_RESEND, |_, s| {
            let counted = s.row.map_or(0, |row| row.possible_duplicates) + s.history.lost_count;
            s.history.absent_resends <= counted.min(1)
        }),
        always(ONE_BODY, |m, s| {
            !s.provider.mismatch || resends_after_restore(m, s)
        }),
        always(ONE_PROVIDER, |m, s| {
            !(m.fails_over || m.may_move)
                || !s.provider.effects_at_both()
                || (m.fails_over && s.row.is_some_and(|row| row.possible_duplicates > 0))
                || resends_after_restore(m, s)
        }),
        always(NOTHING_VANISHES, |_, s| {
            s.row.is_some() || s.queue > 0 || s.workers.iter().any(|w| w.has_delivery())
        }),
        always(TERMINATES, |_, s| !s.history.stuck),
        Property::<Protocol>::sometimes(CAN_BE_SENT, |_, s| s.phase() == Some(Phase::Sent)),
    ]
}

/// The resends of `resend_absent` that are beyond the limit.
fn extra_resends(scenario: &Scenario, state: &State) -> u8 {
    state
        .history
        .absent_resends
        .min(scenario.is_absent_extra.into())
}

/// A counted resend cannot know which provider and which bytes were used in the gap.
fn resends_after_restore(scenario: &Scenario, state: &State) -> bool {
    scenario.policy == Policy::AtLeastOnce && state.backup == Backup::Restored
}

/// Under at-least-once, a row that is neither open nor sent must have a valid reason.
fn has_valid_reason(scenario: &Scenario, state: &State) -> bool {
    let Some(row) = state.row else { return true };
    let exhausted = row.sends >= scenario.max_sends;
    match row.phase {
        Phase::Queued | Phase::Sending | Phase::Sent => true,
        Phase::Failed => exhausted || state.provider.refuses(),
        Phase::Expired => state.expired,
        Phase::Cancelled => state.history.closed,
        Phase::Unconfirmed => {
            state.expired
                || state.opted_out
                || state.history.was_overtaken
                || state.history.closed
                || scenario.logs_refusals && state.provider.refuses()
        }
        Phase::Parked => {
            let had_quick_resend = row
                .first_resend_at
                .is_some_and(|at| Some(at) < scenario.deadline);
            let limit = scenario.max_possible_duplicates
                + u8::from(had_quick_resend)
                + extra_resends(scenario, state);
            exhausted
                || row.possible_duplicates >= limit
                || state.provider.several
                || state.provider.reported_mismatch
                || (state.provider.unclassified && (!scenario.fails_over || row.possible_duplicates > 0))
                // Its provider was removed from the channel, and the row may not move to another.
                || (scenario.may_move && row.provider != state.provider_in_use(scenario))
        }
        Phase::Suppressed => state.opted_out,
        Phase::Superseded => state.history.was_overtaken,
    }
}

/// Evidence resolves all doubt: there are no speculative resends, and nothing is left to an operator.
fn exactly_one(scenario: &Scenario, state: &State) -> bool {
    let Some(row) = state.row else { return true };
    let effects = state.provider.effects();
    let exhausted = row.sends >= scenario.max_sends;
    row.possible_duplicates == 0
        && effects <= 1
        && match row.phase {
            Phase::Sent => effects == 1,
            Phase::Failed => exhausted || state.provider.refuses(),
            Phase::Expired => state.expired,
            Phase::Queued | Phase::Sending => true,
            Phase::Parked
            | Phase::Unconfirmed
            | Phase::Superseded
            | Phase::Suppressed
            | Phase::Cancelled => false,
        }
}
