//! The ledger's row and its writes, as the statements in `crates/ledger/src` make them.
//!
//! Columns that affect no modelled decision are omitted.

use nuncio::domain::change::{Change, DoubtAfter};
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::domain::send::settle::Source;

use crate::restore::IN_GAP;
use crate::scenario::{LEASE, LEASE_GRACE, Mutation, Scenario, in_ticks};

/// Why a row is in doubt, since when, and under which send key the doubt began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct InDoubt {
    pub age: u8,
    pub generation: u8,
    pub cause: Doubt,
}

/// What a row in `sending` is waiting for, as derived from `due_at` and `last_request_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lease {
    /// The end of a claim or replay, which is also the latest time of a request.
    Claim,
    /// The end of the grace period granted when the lease was first seen expired.
    Grace,
    /// Anything else.
    Other,
}

/// One row of `notification`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Row {
    pub phase: Phase,
    pub attempt: u8,
    pub sends: u8,
    pub generation: u8,
    pub provider: u8,
    /// The version of the request bytes under this send key.
    pub request: Option<u8>,
    /// The token of the claim from the queue; 0 for any later claim.
    pub owner: u8,
    /// Ticks until it is due or its lease ends.
    pub due: u8,
    /// Ticks since the earliest possible request under this send key.
    pub first_request: Option<u8>,
    /// The claim that holds the row has set `first_request`: `OwnClaim::starts_window`.
    pub starts_window: bool,
    /// Ticks since the latest time at which a request can be in flight; negative if that is in the future.
    pub last_request: i8,
    pub doubt: Option<InDoubt>,
    pub empty_reads: u8,
    pub possible_duplicates: u8,
    /// The age of its doubt at the first resend, in scenarios with a quick resend.
    pub first_resend_at: Option<u8>,
    pub source: Option<Source>,
    /// What `due` counts down to.
    pub lease: Lease,
    /// `delivery` is set: a receipt or a late response proves that the message was sent.
    pub proved: bool,
    /// A replay was recorded whose result another replay would not improve.
    pub repeated: bool,
    /// A worker has requeued its resend: `checks` is not 0.
    pub is_routed: bool,
    /// Its requests have `resent_absent_at`.
    pub resent_absent: bool,
    /// A resolver has written a wait that a recovery may end: see `recovery_wait`.
    pub awaits_recovery: bool,
}

/// The snapshot that a takeover reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Takeover {
    pub attempt: u8,
    pub sends: u8,
    pub generation: u8,
    pub provider: u8,
    pub request: Option<u8>,
    pub cause: Doubt,
    pub older_key_in_doubt: bool,
    pub in_gap: bool,
    pub key_age: u8,
    pub last_request_age: u8,
    pub doubt_age: u8,
    pub empty_reads: u8,
    pub possible_duplicates: u8,
    pub first_resend_at: Option<u8>,
    pub resent_absent: bool,
    pub proved: bool,
    pub repeated: bool,
    /// Remaining lease time and time since the takeover, by the resolver's own clock.
    pub left: u8,
    pub since: u8,
}

impl Row {
    /// `claim.rs`: the first claim.
    pub fn claimed(provider: u8, request: u8, owner: u8, expired: bool) -> Self {
        let phase = if expired {
            Phase::Expired
        } else {
            Phase::Sending
        };
        let now = !expired;
        Self {
            phase,
            attempt: u8::from(now),
            sends: u8::from(now),
            generation: 1,
            provider,
            request: Some(request),
            owner: if now { owner } else { 0 },
            due: if now { LEASE } else { 0 },
            first_request: now.then_some(0),
            starts_window: now,
            last_request: if now { -(LEASE as i8) } else { 0 },
            doubt: None,
            empty_reads: 0,
            possible_duplicates: 0,
            first_resend_at: None,
            source: None,
            lease: if now { Lease::Claim } else { Lease::Other },
            proved: false,
            repeated: false,
            is_routed: false,
            resent_absent: false,
            awaits_recovery: false,
        }
    }

    /// `insert.rs`: a row that is left to the due-row poller.
    pub fn queued(provider: u8, request: u8) -> Self {
        Self {
            phase: Phase::Queued,
            ..Self::claimed(provider, request, 0, true)
        }
    }

    /// `due.rs`, `claim_due`.
    pub fn claim_due(&mut self, scenario: &Scenario, provider: u8, expired: bool, overtaken: bool) {
        let keeps_doubt = !scenario.mutated(Mutation::OvertakenInDoubtIsSuperseded);
        self.phase = match (overtaken, expired) {
            (false, false) => Phase::Sending,
            _ if self.doubt.is_some() && keeps_doubt => Phase::Unconfirmed,
            (true, _) => Phase::Superseded,
            (false, true) => Phase::Expired,
        };
        self.attempt += 1;
        self.owner = 0;
        if scenario.mutated(Mutation::DueClaimMovesDoubt) {
            self.provider = provider;
        }
        self.starts_window = self.first_request.is_none();
        self.first_request.get_or_insert(0);
        if self.phase == Phase::Sending {
            self.sends = self.sends.wrapping_add(1);
            self.due = LEASE;
            self.last_request = -(LEASE as i8);
            self.lease = Lease::Claim;
            self.repeated = false;
        }
        self.clear_timers_if_final();
    }

    /// `due.rs`, `stamp`. Returns whether the claim is still held.
    pub fn stamp(&mut self, attempt: u8, provider: u8, request: u8, new_key: bool) -> bool {
        if self.attempt != attempt || self.phase != Phase::Sending {
            return false;
        }
        if self.proved && self.provider != provider {
            return false;
        }
        self.provider = provider;
        self.request = Some(request);
        if new_key {
            self.generation += 1;
            self.first_request = Some(0);
            self.starts_window = true;
        }
        true
    }

    /// Grants a grace period when a lease is first seen expired.
    pub fn grant_grace(&mut self) {
        self.lease = Lease::Grace;
        self.due = LEASE_GRACE;
        self.doubt.get_or_insert(InDoubt {
            age: 0,
            generation: self.generation,
            cause: Doubt::WorkerLost,
        });
    }

    /// Records a receipt and applies the resulting transition.
    pub fn record_acceptance(&mut self) {
        self.proved = true;
        let held =
            self.phase == Phase::Sending && self.last_request < 0 && self.lease == Lease::Claim;
        if held || self.phase.certainly_not_sent() || self.phase == Phase::Sent {
            return;
        }
        self.phase = Phase::Sent;
        self.doubt = None;
        self.source = Some(Source::Receipt);
        self.lease = Lease::Other;
        self.clear_timers_if_final();
    }

    /// `stale.rs`, `take_over`.
    pub fn take_over(&mut self, scenario: &Scenario) -> Takeover {
        if !scenario.mutated(Mutation::TakeOverKeepsTheAttempt) {
            self.attempt += 1;
        }
        self.owner = 0;
        self.phase = Phase::Sending;
        self.awaits_recovery = false;
        self.lease = Lease::Other;
        self.starts_window = false;
        let doubt = *self.doubt.get_or_insert(InDoubt {
            age: 0,
            generation: self.generation,
            cause: Doubt::WorkerLost,
        });
        self.due = LEASE;
        Takeover {
            attempt: self.attempt,
            sends: self.sends,
            generation: self.generation,
            provider: self.provider,
            request: self.request,
            cause: doubt.cause,
            older_key_in_doubt: doubt.generation < self.generation,
            in_gap: doubt.generation == IN_GAP,
            key_age: self.first_request.unwrap_or(0),
            last_request_age: u8::try_from(self.last_request).unwrap_or(0),
            doubt_age: doubt.age,
            empty_reads: self.empty_reads,
            possible_duplicates: self.possible_duplicates,
            first_resend_at: self.first_resend_at,
            resent_absent: self.resent_absent,
            proved: self.proved,
            repeated: self.repeated,
            left: LEASE,
            since: 0,
        }
    }

    /// `stale.rs`, `announce`. Returns whether the claim is still held.
    pub fn announce(&mut self, attempt: u8) -> bool {
        if self.attempt != attempt || self.phase != Phase::Sending {
            return false;
        }
        self.last_request = -(self.due as i8);
        self.lease = Lease::Claim;
        true
    }

    /// Applies a guarded transition. Returns whether the guard matched.
    pub fn apply(
        &mut self,
        scenario: &Scenario,
        attempt: u8,
        from: Phase,
        change: &Change,
    ) -> bool {
        let guard_matches = (self.attempt == attempt
            || scenario.mutated(Mutation::GuardWithoutAttempt))
            && (self.phase == from || scenario.mutated(Mutation::GuardWithoutPhase))
            && (!self.proved || matches!(change.to, Phase::Sent | Phase::Sending));
        if !guard_matches {
            return false;
        }
        self.phase = change.to;
        self.lease = Lease::Other;
        self.due = change.wait.map_or(0, in_ticks);
        self.doubt = match change.doubt {
            DoubtAfter::Ended => None,
            DoubtAfter::Kept => self.doubt,
            DoubtAfter::Because(cause) => Some(InDoubt {
                age: self.doubt.map_or(0, |doubt| doubt.age),
                generation: self.doubt.map_or(self.generation, |doubt| doubt.generation),
                cause,
            }),
        };
        self.source = change.source;
        self.awaits_recovery = scenario.may_recover
            && self.possible_duplicates > 0
            && change.checked
            && change.to == Phase::Sending;
        self.is_routed = scenario.fails_over && change.routed;
        self.sends = self.sends.wrapping_sub(u8::from(change.uncounted));
        if change.requested {
            self.last_request = 0;
        }
        if std::mem::take(&mut self.starts_window) && change.key_unused {
            self.first_request = None;
        }
        if change.new_key {
            self.generation += 1;
            self.first_request = None;
            self.request = None;
        }
        if let Some(index) = change.next_provider {
            self.provider = u8::try_from(index).unwrap_or(u8::MAX);
        }
        self.empty_reads += u8::from(change.empty_read);
        self.first_resend_at = self.doubt.and_then(|doubt| {
            let is_recorded = change.possible_duplicate && scenario.after_error.is_some();
            self.first_resend_at.or(is_recorded.then_some(doubt.age))
        });
        if !scenario.mutated(Mutation::ResendIsNotCounted) {
            self.possible_duplicates += u8::from(change.possible_duplicate);
        }
        self.clear_timers_if_final();
        true
    }

    /// Advances the database clock by one tick.
    pub fn tick(&mut self, scenario: &Scenario) {
        if self.phase.is_final() {
            return;
        }
        self.due = self.due.saturating_sub(1);
        if let Some(age) = &mut self.first_request {
            *age = (*age + 1).min(scenario.oldest_key());
        }
        self.last_request = (self.last_request + 1).min(scenario.oldest_request());
        if let Some(doubt) = &mut self.doubt {
            doubt.age = (doubt.age + 1).min(scenario.oldest_doubt());
        }
    }

    /// The total ticks remaining on the row's timers.
    pub fn time_left(&self, scenario: &Scenario) -> u32 {
        if self.phase.is_final() {
            return 0;
        }
        let first = self
            .first_request
            .map_or(0, |age| scenario.oldest_key() - age);
        let doubt = self
            .doubt
            .map_or(0, |doubt| scenario.oldest_doubt() - doubt.age);
        let last = (scenario.oldest_request() - self.last_request).unsigned_abs();
        u32::from(self.due) + u32::from(first) + u32::from(doubt) + u32::from(last)
    }

    /// The name of the first violated schema constraint.
    pub fn broken_constraint(&self) -> Option<&'static str> {
        use Phase::{
            Cancelled, Expired, Failed, Parked, Sent, Superseded, Suppressed, Unconfirmed,
        };
        let doubt = self.doubt.is_some();
        let certain = matches!(
            self.phase,
            Sent | Failed | Expired | Superseded | Suppressed | Cancelled
        );
        [
            (
                "sent_exactly_by_proof",
                self.source.is_some() == (self.phase == Sent),
            ),
            (
                "parked_and_unconfirmed_are_in_doubt",
                !matches!(self.phase, Parked | Unconfirmed) || doubt,
            ),
            ("certain_phases_are_not_in_doubt", !certain || !doubt),
            ("counts_do_not_go_below_zero", self.sends < 100),
            (
                "due_exactly_while_open",
                self.due == 0 || !self.phase.is_final(),
            ),
        ]
        .into_iter()
        .find_map(|(name, holds)| (!holds).then_some(name))
    }

    /// Clears a final row's timers, which no longer matter, so that equivalent states compare equal.
    fn clear_timers_if_final(&mut self) {
        if !self.phase.is_final() {
            return;
        }
        self.due = 0;
        self.lease = Lease::Other;
        self.repeated = false;
        self.first_request = None;
        self.starts_window = false;
        self.last_request = 0;
        if let Some(doubt) = &mut self.doubt {
            doubt.age = 0;
        }
    }
}
