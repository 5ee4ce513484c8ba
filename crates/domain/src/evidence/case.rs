//! What the resolver knows about one row in doubt: the input of [`resolve`](super::resolve::resolve).

use std::time::Duration;

use super::capability::{Capability, Lookup};
use super::controls::{AbsenceTrust, ControlResult};
use super::receipt::Delivery;
use super::scope_header::ScopeHeader;
use crate::phase::Phase;
use crate::policy::Policy;
use crate::send::outcome::{Doubt, LookupResult, NotSent, Outcome};
use crate::send::resends::{ApiStatus, NextResend, ResendProgress, ResendSchedule, Resends};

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
    /// How long lookups have been failing without a success: all at this provider, or this row's own. For the row,
    /// a lookup that lacks any control is no success.
    pub failing_for: Duration,
    /// `expires_at` has passed.
    pub expired: bool,
    /// A newer notification of its stream was claimed, so it must not be sent.
    pub superseded: bool,
    /// `latest_only` stopped it before it expired.
    pub overtaken: bool,
    /// A guard of the [gate](crate::gate) suppresses it.
    pub suppressed: bool,
    /// Its key was cancelled.
    pub cancelled: bool,
    /// The channel is paused, or its send window is closed: no request may be made now.
    pub paused: bool,
    /// The request, built again, has the bytes that were claimed.
    pub request_unchanged: bool,
    /// The doubt is about an earlier send key than the current one, so nothing that is learned
    /// about the current key can disprove it.
    pub older_key_in_doubt: bool,
    /// It may have been sent in a [gap](super::gap), through any provider and under any send key. A replay could be a
    /// second message, and no lookup proves its absence.
    pub in_gap: bool,
    /// The logs of its channel's providers have yet to be listed in their settled state, which begins after this time. One
    /// of them may show that it was sent.
    pub awaits_logs: Option<Duration>,
    /// A listing of those logs is due, and even a resend that has reached its deadline waits for it.
    pub awaits_listing: bool,
    /// Those listings show whatever a lookup would.
    pub is_listed: bool,
    /// A request was made to another account, stream or domain than the lookup searches, or without a reference.
    pub other_scope: bool,
    /// A header of the message may hide it from the lookup.
    pub hidden_by: Option<ScopeHeader>,
    pub trust_absence: AbsenceTrust,
    /// What the controls said about the log, if this pass's lookup [needed them](Case::needs_controls).
    pub controls: ControlResult,
    /// Requests may still be made within the channel's attempt cap.
    pub sends_left: bool,
    /// Times that it was sent again while in doubt.
    pub possible_duplicates: u32,
    /// The `doubt_age` at which the first of those was decided.
    pub first_resend_at: Option<Duration>,
    /// `resend_absent` made one of them.
    pub was_resent_absent: bool,
    /// How often, and when, at-least-once does that.
    pub resends: Resends,
    /// The `doubt_age` at which it expires.
    pub lifetime: Option<Duration>,
    /// Another provider of the channel is healthy and can send it.
    pub has_spare: bool,
    /// Its provider is unavailable or avoided, or has failed this pass's replay.
    pub provider_is_failing: bool,
    /// A provider that its resend may use has accepted a request that began after this row's last one.
    pub has_recovered: bool,
    pub api: ApiStatus,
    /// How long before the start of doubt a crashed worker claimed it. Zero without a crash.
    pub lost_lease: Duration,
    /// The request was replayed, and another replay would give the same result.
    pub replay_exhausted: bool,
    /// Settled lookups by recipient that found nothing, before this pass. A crashed row of a log by reference may
    /// have a stored 1 without any such lookup.
    pub empty_reads: u32,
    /// Earlier inconclusive checks, which determine the backoff.
    pub checks: u32,
    /// The channel's request timeout: the margin kept at the end of a window.
    pub request_timeout: Duration,
    /// How long a working lookup or a control is awaited before the row counts as undecidable.
    pub resolve_within: Duration,
}

impl Case {
    /// The current age of the send key. Overestimating it is safe.
    pub(super) fn key_age_now(&self) -> Duration {
        self.key_age.saturating_add(self.since_read)
    }

    /// Updates the case with the outcome of a replay.
    pub fn learn(&mut self, outcome: &Outcome) {
        if let Outcome::NotSent { cause, .. } = outcome {
            self.provider_is_failing |=
                cause.is_provider_specific() && *cause != NotSent::Throttled;
        }
        let Outcome::Unknown { cause, .. } = outcome else {
            return;
        };
        self.provider_is_failing = true;
        if !matches!(cause, Doubt::ReplayedFailure | Doubt::KeyMismatch) {
            // The repeat may have sent it just now: a log that does not show it yet proves nothing.
            self.last_request_age = Duration::ZERO;
        }
        self.replay_exhausted |= matches!(cause, Doubt::Unclassified | Doubt::ReplayedFailure);
        // An unclassified response remains the cause, whatever a replay returns.
        if self.cause != Doubt::Unclassified || *cause == Doubt::KeyMismatch {
            self.cause = *cause;
        }
    }

    /// Records that the [gate](crate::gate) ends the row in this phase, if it proves not to have been sent.
    pub fn block(&mut self, phase: Phase) {
        self.expired |= phase == Phase::Expired;
        self.superseded |= phase == Phase::Superseded;
        self.cancelled |= phase == Phase::Cancelled;
        self.suppressed |= !matches!(phase, Phase::Expired | Phase::Superseded | Phase::Cancelled);
    }

    /// Whether the log is searched before a replay: it has our reference, and a request has followed the one that began
    /// the doubt. If the provider does not deduplicate after all, that stops the copies once the log shows one.
    #[must_use]
    pub fn needs_lookup_before_replay(&self) -> bool {
        self.capability.look_up.proves_absence() && self.last_request_age < self.doubt_age
    }

    /// Whether "not found" can lead to a resend, so that the log must first find its controls.
    #[must_use]
    pub fn needs_controls(&self) -> bool {
        self.log_covers_requests()
            && (self.trust_absence != AbsenceTrust::Never || self.policy == Policy::AtLeastOnce)
    }

    /// Whether "not found" proves that nothing was sent. What loses a response may also delay the log and prevent later
    /// acceptances, so the lack of a later control is no reason to trust it.
    #[must_use]
    pub fn is_absence_proof(&self) -> bool {
        self.log_covers_requests()
            && match self.trust_absence {
                AbsenceTrust::Checked => self.controls == ControlResult::Found,
                AbsenceTrust::Always => !self.controls.is_lacking(),
                AbsenceTrust::Never => false,
            }
    }

    /// Whether its provider's log can be searched, and no listing does that already.
    pub(super) fn has_lookup(&self) -> bool {
        self.capability.look_up != Lookup::None && !self.is_listed
    }

    /// When the policy resends it. `None` if it will not.
    #[must_use]
    pub fn next_resend(&self) -> Option<NextResend> {
        if !self.may_be_doubled() {
            return None;
        }
        self.resend_schedule().next(&self.resend_progress())
    }

    fn resend_progress(&self) -> ResendProgress {
        // Replays must not postpone a resend. Where they are possible, each resend starts a send key.
        let since_resend = match self.capability.dedupe.window() {
            Some(_) => self.key_age,
            None => self.last_request_age,
        };
        ResendProgress {
            now: self.doubt_age,
            cause: self.cause,
            resends: self.possible_duplicates,
            first_resend_at: self.first_resend_at,
            was_resent_absent: self.was_resent_absent,
            last_resend_at: self.doubt_age.saturating_sub(since_resend),
            lost_lease: self.lost_lease,
            has_spare: self.has_spare,
            has_recovered: self.has_recovered,
            api: self.api,
        }
    }

    #[must_use]
    pub fn resend_schedule(&self) -> ResendSchedule<'_> {
        ResendSchedule {
            resends: &self.resends,
            capability: self.capability,
            lifetime: self.lifetime,
        }
    }

    /// How long its last request took to fail, as far as the cause shows.
    #[must_use]
    pub fn request_time(&self) -> Duration {
        if self.cause == Doubt::Timeout {
            self.request_timeout
        } else {
            Duration::ZERO
        }
    }

    /// The `doubt_age` at which it is resent without evidence.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        self.next_resend()?.deadline
    }

    /// The possible duplicates that count towards [`Resends::max`].
    #[must_use]
    pub fn scheduled_resends(&self) -> u32 {
        self.resend_schedule().index(&self.resend_progress())
    }

    /// The time left for evidence, if the row has a deadline.
    #[must_use]
    pub fn until_deadline(&self) -> Option<Duration> {
        Some(
            self.deadline()?
                .saturating_sub(self.doubt_age.saturating_add(self.since_read)),
        )
    }

    /// Whether the deadline has passed.
    #[must_use]
    pub fn is_overdue(&self) -> bool {
        self.until_deadline() == Some(Duration::ZERO)
    }

    /// The time until failed lookups or lacking controls leave the decision to the policy.
    pub(super) fn wait_left(&self) -> Duration {
        let waited = self.failing_for.min(self.doubt_age);
        self.resolve_within.saturating_sub(waited)
    }

    /// Whether a log by reference that works as documented would show every request in doubt now.
    pub(super) fn log_covers_requests(&self) -> bool {
        let Lookup::ByReference { settle, retention } = self.capability.look_up else {
            return false;
        };
        self.last_request_age >= settle
            && self.key_age_now() < retention
            && !(self.older_key_in_doubt || self.in_gap || self.other_scope)
            && self.hidden_by.is_none()
    }

    /// Whether the lookup failed, or found nothing in a log that also lacks a whole group of controls.
    #[must_use]
    pub fn lookup_failed(&self) -> bool {
        matches!(self.evidence, Evidence::LookUp(LookupResult::Failed { .. }))
            || self.controls == ControlResult::Missing
    }

    /// Whether at-least-once may resend it while in doubt.
    pub(super) fn may_be_doubled(&self) -> bool {
        self.policy == Policy::AtLeastOnce
            && !self.is_over()
            && self.sends_left
            && self.scheduled_resends() < self.resends.max
            && self.cause != Doubt::KeyMismatch
            // Its own provider would give the same response, which may mean success. Allowing only a first resend keeps two
            // such providers from taking turns.
            && (self.cause != Doubt::Unclassified || self.has_spare && self.possible_duplicates == 0)
    }

    /// Whether no further request may be made, whatever the evidence.
    pub(super) fn is_over(&self) -> bool {
        self.expired || self.superseded || self.overtaken || self.suppressed || self.cancelled
    }
}
