//! Enumerates every path that one message can take, with its probability.
//!
//! Each attempt gets a response, loses its request or loses its response. The resolver's own [`resolve`] decides what
//! follows; only the evidence is modelled here.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use super::probability::Probability;
use super::situation::Situation;
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::{
    absent_resend::{AbsenceCase, DoubtHistory},
    capability::{Capability, Dedupe, ReceiptSupport},
    controls::ControlResult,
    resolve::{Case, Evidence, Verdict, resolve},
};
use nuncio_domain::policy::Policy;
use nuncio_domain::send::{
    outcome::{Doubt, LookupResult},
    resends::ApiStatus,
    schedule::Schedule,
};

/// One path of a message, to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MessagePath {
    /// Attempts made, each at most one HTTP request.
    pub(super) requests: u32,
    /// Messages the recipient got.
    pub(super) received: u32,
    /// Times it was sent again although the earlier attempt may have had effect.
    pub(super) possible_duplicates: u32,
    /// Its last phase.
    pub(super) rest: FinalPhase,
}

/// The last phase of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FinalPhase {
    /// `sent`
    Sent,
    /// `parked`
    Parked,
    /// `failed` or `expired`: proved absent, and no attempt or time left.
    Failed,
    /// `unconfirmed`: it expired in doubt.
    Unconfirmed,
}

/// The actual state of a message between two attempts, whether or not nuncio knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Truth {
    /// Messages the recipient got under the current send key.
    received: u32,
    /// Messages the recipient got under earlier ones.
    received_before: u32,
    /// Times it was sent again in doubt.
    possible_duplicates: u32,
    /// Replays made under the current key.
    replays: u32,
    /// The provider knows the current key.
    known: bool,
    /// The newest attempt had effect, so a late log may not show it yet.
    newest: bool,
}

/// Calls `visit` for every path with a probability above zero. The probabilities sum to 1.
pub(super) fn for_each_path(
    situation: &Situation,
    policy: Policy,
    mut visit: impl FnMut(f64, MessagePath),
) {
    let foreign = situation.foreign_match;
    for (foreign, share) in [(0, foreign.not()), (1, foreign)] {
        follow(situation, policy, foreign, share, &mut visit);
    }
}

/// `foreign`: messages in the provider's log from other senders to the same recipient.
fn follow(
    situation: &Situation,
    policy: Policy,
    foreign: u32,
    share: Probability,
    visit: &mut impl FnMut(f64, MessagePath),
) {
    let tries = situation.tries.max(1);
    let (lost, response_lost) = (situation.request_lost(), situation.response_lost());
    let responded = lost.not().and(response_lost.not());
    let mut open = BTreeMap::from([(Truth::default(), share.get())]);
    for request in 1..=tries {
        let mut next = BTreeMap::new();
        let mut rest = |chance: f64, truth: Truth, rest| {
            if chance > 0.0 {
                let course = MessagePath {
                    requests: request,
                    received: truth.received + truth.received_before,
                    possible_duplicates: truth.possible_duplicates,
                    rest,
                };
                visit(chance, course);
            }
        };
        for (before, chance) in open {
            let arrived = before.arrived();
            rest(chance * responded.get(), arrived, FinalPhase::Sent);
            for (doubt, truth) in [
                (lost, before.lost()),
                (lost.not().and(response_lost), arrived),
            ] {
                let late = match truth.newest {
                    true => situation.late_log,
                    false => Probability::ZERO,
                };
                for (log, hidden) in [(late.not(), 0), (late, 1)] {
                    let chance = chance * doubt.get() * log.get();
                    if chance > 0.0 {
                        let log = [truth.received - hidden, truth.received_before, foreign];
                        match decide(situation, policy, truth, request == tries, log) {
                            Break(at) => rest(chance, truth, at),
                            Continue(truth) => *next.entry(truth).or_insert(0.0) += chance,
                        }
                    }
                }
            }
        }
        open = next;
    }
}

impl Truth {
    /// The request never arrived.
    fn lost(self) -> Self {
        Self {
            newest: false,
            ..self
        }
    }

    /// The request arrives, and is sent unless the provider knows the key.
    fn arrived(self) -> Self {
        let newest = !self.known;
        Self {
            received: self.received + u32::from(newest),
            known: true,
            newest,
            ..self
        }
    }

    /// It is sent again, `in_doubt` or not, and the provider does not recognise it: it never knew the key, or has
    /// forgotten it.
    fn sent_again(self, new_key: bool, in_doubt: bool) -> Self {
        let again = Self {
            possible_duplicates: self.possible_duplicates + u32::from(in_doubt),
            known: false,
            ..self
        };
        match new_key {
            false => again,
            true => Self {
                received: 0,
                received_before: self.received + self.received_before,
                replays: 0,
                ..again
            },
        }
    }
}

/// The resolver's decision about one doubt: the end, or another attempt. `last`: no attempt is left.
///
/// `log`: how many messages the provider's log has under the current key, under earlier ones, and from other senders.
fn decide(
    situation: &Situation,
    policy: Policy,
    truth: Truth,
    last: bool,
    log: [u32; 3],
) -> ControlFlow<FinalPhase, Truth> {
    let mut case = Case {
        policy,
        capability: Capability {
            // nuncio does not count replays as attempts, and this prediction does, so that it ends.
            dedupe: if last { Dedupe::None } else { situation.dedupe },
            look_up: situation.lookup,
            receipts: ReceiptSupport::None,
        },
        evidence: Evidence::None,
        cause: Doubt::Timeout,
        key_age: situation.key_age(truth.replays),
        since_read: Duration::ZERO,
        last_request_age: situation.pause(truth.replays),
        doubt_age: Duration::ZERO,
        failing_for: Duration::ZERO,
        expired: false,
        superseded: false,
        overtaken: false,
        suppressed: false,
        cancelled: false,
        paused: false,
        request_unchanged: true,
        // The key changes only when it is sent again in doubt, and then where the provider dedupes.
        in_gap: false,
        awaits_listing: false,
        is_listed: false,
        awaits_logs: None,
        older_key_in_doubt: truth.possible_duplicates > 0 && situation.dedupe != Dedupe::None,
        sends_left: !last,
        possible_duplicates: truth.possible_duplicates,
        resends: situation.resends(),
        lifetime: situation.expires_after,
        has_spare: false,
        provider_is_failing: false,
        has_recovered: false,
        api: ApiStatus::Normal,
        lost_lease: Duration::ZERO,
        first_resend_at: None,
        was_resent_absent: false,
        replay_exhausted: false,
        other_scope: false,
        hidden_by: None,
        trust_absence: situation.trust_absence,
        controls: if situation.is_quiet {
            ControlResult::FoundEarlier
        } else {
            ControlResult::Found
        },
        empty_reads: 0,
        checks: 0,
        request_timeout: situation.margin,
        resolve_within: Duration::ZERO,
    };
    // Listed times count from the first doubt.
    let resent_at = match (truth.possible_duplicates as usize).checked_sub(1) {
        Some(last) if policy == Policy::AtLeastOnce && !case.resends.again_at.is_empty() => {
            case.resend_schedule().times()[last]
        }
        Some(_) | None => Duration::ZERO,
    };
    loop {
        case.doubt_age = case.key_age.saturating_add(resent_at);
        case.expired = situation
            .expires_after
            .is_some_and(|age| case.doubt_age >= age);
        if is_resent_as_absent(situation, &case) {
            return Continue(truth.sent_again(false, true));
        }
        case.evidence = match resolve(&case, &Schedule::DEFAULT, 1.0) {
            Verdict::Replay => {
                return Continue(Truth {
                    replays: truth.replays + 1,
                    ..truth
                });
            }
            Verdict::LookUp => Evidence::LookUp(look_up(situation, case.key_age, log)),
            Verdict::Wait { pause, empty_read } => {
                case.key_age = case.key_age.saturating_add(pause);
                case.last_request_age = case.last_request_age.saturating_add(pause);
                case.empty_reads += u32::from(empty_read);
                Evidence::None
            }
            Verdict::Requeue { new_key } => return Continue(truth.sent_again(new_key, false)),
            Verdict::SendAgain { new_key } => return Continue(truth.sent_again(new_key, true)),
            Verdict::Sent { .. } => return Break(FinalPhase::Sent),
            Verdict::Failed | Verdict::Expired => return Break(FinalPhase::Failed),
            Verdict::Unconfirmed => return Break(FinalPhase::Unconfirmed),
            // Nothing is superseded, suppressed or cancelled here.
            Verdict::Park | Verdict::Superseded | Verdict::Suppressed | Verdict::Cancelled => {
                return Break(FinalPhase::Parked);
            }
        };
    }
}

/// Whether `resend_absent` acts now. Under at-least-once only the worst case counts it.
fn is_resent_as_absent(situation: &Situation, case: &Case) -> bool {
    let absence = AbsenceCase {
        history: DoubtHistory {
            cause: Some(case.cause),
            doubt_age: case.doubt_age,
            last_request_age: case.last_request_age,
            was_resent: case.possible_duplicates > 0,
            is_outdated: case.expired,
            ..DoubtHistory::default()
        },
        policy: case.policy,
        max_sends: case.sends_left.into(),
        max_possible_duplicates: 0,
        capability: case.capability,
        trust_absence: case.trust_absence,
        listing_settle: Duration::ZERO,
        is_in_scope: true,
    };
    situation.resends_absent
        && !situation.is_quiet
        && case.evidence == Evidence::LookUp(LookupResult::Absent)
        && absence.is_ready()
}

/// What the provider's log returns once it has settled, within its retention.
fn look_up(
    situation: &Situation,
    key_age: Duration,
    [current, before, foreign]: [u32; 3],
) -> LookupResult {
    let (settle, retention) = situation.lookup.times().unwrap_or_default();
    let records = if key_age.max(settle) >= retention {
        0
    } else if situation.lookup.proves_absence() {
        current
    } else {
        current + before + foreign
    };
    match records {
        0 => LookupResult::Absent,
        _ => LookupResult::Found((0..records).map(|_| LogRecord::default()).collect()),
    }
}
