//! One state of the whole system.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use nuncio::domain::phase::Phase;

use crate::absent_resend::AbsentResend;
use crate::process::{Operator, Resolver, Worker};
use crate::provider::Provider;
use crate::restore::{self, Backup};
use crate::row::{Lease, Row};
use crate::scenario::{Mutation, Scenario};

/// History variables: events that the properties check and that leave no other trace in the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// A process changed a row whose attempt it did not own.
    pub stale_write: bool,
    /// An illegal phase transition was made.
    pub illegal_move: bool,
    /// A request started without a committed, unexpired claim.
    pub unclaimed_request: bool,
    /// A request started after the notification expired.
    pub late_request: bool,
    /// A resolver that made no replay decided to wait beyond the deadline.
    pub late_resend: bool,
    /// A listed resend came before its time or during a hold, without a recovery.
    pub early_resend: bool,
    /// A resolver found a refusal in the log, and left the row open.
    pub ignored_refusal: bool,
    /// A request started after an opt-out, or during a pause.
    pub blocked_request: bool,
    /// A request started although a newer message forbade it.
    pub overtaken_request: bool,
    /// The recipient has had a newer message, which may since have failed.
    pub was_overtaken: bool,
    /// Possible duplicates that were counted, and lost in the restore.
    pub lost_count: u8,
    /// A request has started since a restore that is followed by a listing.
    pub requested_after_gap: bool,
    /// No log showed the message at the restore, and the first such request has a deadline.
    pub may_repeat_gap_copy: bool,
    /// Otherwise, that request repeated a message that a provider had sent.
    pub repeated_gap_copy: bool,
    /// Under at-most-once, a worker sent in doubt without an operator's request.
    pub sent_in_doubt: bool,
    /// The row is open and no step is possible.
    pub stuck: bool,
    /// The number of operator resends in doubt.
    pub forced: u8,
    /// The number of resends by `resend_absent`.
    pub absent_resends: u8,
    /// An operator closed or cancelled the row.
    pub closed: bool,
    /// A process has reported an acceptance.
    pub proved: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub row: Option<Row>,
    /// Copies of the message in the broker's queue.
    pub queue: u8,
    pub provider: Provider,
    pub workers: [Worker; 2],
    pub resolvers: [Resolver; 2],
    pub operator: Operator,
    pub absent_resend: Option<AbsentResend>,
    /// How many more listings may find the message absent.
    pub listings: u8,
    /// The version of the configuration, and so of the request's bytes.
    pub bytes: u8,
    pub expired: bool,
    pub opted_out: bool,
    pub overtaken: bool,
    /// The provider accepts other messages from now on.
    pub recovered: bool,
    /// Ticks until the pause ends.
    pub paused: u8,
    pub backup: Backup,
    /// The logs have been compared with the row since the restore.
    pub is_gap_checked: bool,
    /// They have been listed at least once, settled or not.
    pub is_gap_listed: bool,
    /// The number of claims started from the queue.
    pub tokens: u8,
    pub faults: u8,
    pub redeliveries: u8,
    pub operator_actions: u8,
    pub history: History,
}

impl State {
    pub fn initial(scenario: &Scenario) -> Self {
        Self {
            row: None,
            queue: 1,
            provider: Provider::default(),
            workers: [Worker::Idle; 2],
            resolvers: [Resolver::Idle; 2],
            operator: Operator::Idle,
            absent_resend: None,
            listings: if scenario.resends_absent { 2 } else { 0 },
            bytes: 0,
            expired: false,
            opted_out: false,
            overtaken: false,
            recovered: false,
            paused: 0,
            backup: Backup::NotTaken,
            is_gap_checked: false,
            is_gap_listed: false,
            tokens: 0,
            faults: scenario.faults,
            redeliveries: scenario.redeliveries,
            operator_actions: scenario.operator_actions,
            history: History::default(),
        }
    }

    pub fn phase(&self) -> Option<Phase> {
        self.row.map(|row| row.phase)
    }

    /// The channel's configured provider. With `may_move`, it changes with the configuration version.
    pub fn provider_in_use(&self, scenario: &Scenario) -> u8 {
        if scenario.may_move { self.bytes } else { 0 }
    }

    /// Deducts faults from the budget; `None` if the budget is too small.
    pub fn spend_faults(mut self, faults: u8) -> Option<Self> {
        self.faults = self.faults.checked_sub(faults)?;
        Some(self)
    }

    /// The number of processes that believe they own the row's current attempt.
    pub fn owners(&self) -> usize {
        let Some(row) = self.row else { return 0 };
        let workers = self.workers.iter().filter_map(Worker::attempt);
        let resolvers = self.resolvers.iter().filter_map(Resolver::attempt);
        workers
            .chain(resolvers)
            .filter(|attempt| *attempt == row.attempt)
            .count()
    }

    /// Symmetry reduction: states that differ only in the order of processes are equal.
    pub fn canonical(mut self) -> Self {
        sort(&mut self.workers);
        sort(&mut self.resolvers);
        self
    }

    /// The state one tick later, unless another step must come first. Expiring a live process's lease costs a fault.
    pub fn after_tick(&self, scenario: &Scenario) -> Option<Self> {
        let waits = self.provider.is_due()
            || restore::is_listing_due(scenario, self)
            || self.workers.iter().any(Worker::is_response_due)
            || self.resolvers.iter().any(Resolver::is_response_due);
        if waits {
            return None;
        }
        let overstays = self.row.is_some_and(|row| {
            row.phase == Phase::Sending && row.due == 1 && row.lease != Lease::Grace
        }) && self.owners() > 0;
        let mut state = self.clone().spend_faults(u8::from(overstays))?;
        if let Some(row) = &mut state.row {
            row.tick(scenario);
        }
        state.paused = state.paused.saturating_sub(1);
        state.provider.tick(scenario);
        for worker in &mut state.workers {
            worker.tick();
        }
        for resolver in &mut state.resolvers {
            resolver.tick(scenario.oldest_key());
        }
        (state != *self).then_some(state)
    }

    /// A ranking function: it decreases lexicographically with every step, so every behaviour terminates.
    pub fn rank(&self, scenario: &Scenario) -> [u32; 6] {
        let restores = u8::from(matches!(self.backup, Backup::Taken(_)));
        let budgets = 2 * self.faults + restores + self.redeliveries + self.operator_actions;
        let attempt = self.row.map_or(0, |row| row.attempt);
        let workers = self.workers.iter().map(Worker::left);
        let resolvers = self.resolvers.iter().map(|r| r.left(scenario.oldest_key()));
        let (steps, time) = workers
            .chain(resolvers)
            .fold((0, 0), |sum, next| (sum.0 + next.0, sum.1 + next.1));
        let begun = self.provider.orphans.iter().filter(|f| f.begun).count();
        let flights = 2 * self.provider.orphans.len() - begun;
        let operator = u32::from(self.operator != Operator::Idle);
        [
            u32::from(budgets + 2 * self.listings)
                + u32::from(self.absent_resend.is_some())
                + u32::from(!self.recovered)
                + u32::from(!self.is_gap_checked)
                + u32::from(!self.is_gap_listed)
                + u32::from(!self.history.was_overtaken),
            u32::from(u8::MAX - attempt),
            10 * u32::from(self.queue) + steps + operator,
            u32::from(self.row.is_some_and(|row| row.lease == Lease::Claim)),
            u32::try_from(flights).unwrap_or(u32::MAX),
            time + u32::from(self.paused)
                + self.provider.time_left(scenario)
                + self.row.map_or(0, |row| row.time_left(scenario)),
        ]
    }

    /// Whether only an operator can still act.
    pub fn is_terminal(&self) -> bool {
        self.queue == 0
            && self
                .phase()
                .is_some_and(|phase| phase.is_final() || phase == Phase::Parked)
    }

    /// Applies a process's write to the row, if the ledger's guard allows it.
    pub fn write(
        &mut self,
        scenario: &Scenario,
        attempt: u8,
        from: Phase,
        change: &nuncio::domain::change::Change,
    ) -> bool {
        let Some(row) = &mut self.row else {
            return false;
        };
        let before = *row;
        if from.check_transition(change.to).is_err() {
            self.history.illegal_move = true;
            return false;
        }
        let done = row.apply(scenario, attempt, from, change);
        if done {
            self.history.stale_write |= before.attempt != attempt;
            self.history.illegal_move |= before.phase.check_transition(change.to).is_err();
        }
        done
    }

    /// An acceptance that arrives after its claim ended is recorded like a receipt.
    pub fn record_acceptance(&mut self, scenario: &Scenario) {
        self.history.proved = true;
        if !scenario.mutated(Mutation::LateProofIsDropped)
            && let Some(row) = &mut self.row
        {
            row.record_acceptance();
        }
    }

    pub fn record_request(&mut self, scenario: &Scenario, attempt: u8, timeout: u8) {
        let claimed = self.row.is_some_and(|row| {
            row.phase == Phase::Sending && row.attempt == attempt && row.due >= timeout
        });
        self.history.unclaimed_request |= !claimed;
        self.history.overtaken_request |= self.overtaken;
        if scenario.lists_gap && self.backup == Backup::Restored {
            let is_first = !std::mem::replace(&mut self.history.requested_after_gap, true);
            self.history.repeated_gap_copy |=
                is_first && self.provider.effects() > 0 && !self.history.may_repeat_gap_copy;
        }
        self.history.late_request |= self.expired;
        self.history.blocked_request |= self.opted_out || self.paused > 0;
    }
}

/// Sorts into any stable order. Putting the idle process first usually avoids hashing.
fn sort<T: Hash + PartialEq + Default>(pair: &mut [T; 2]) {
    let [a, b] = &*pair;
    if *a == T::default() || a == b {
        return;
    }
    let hash = BuildHasherDefault::<DefaultHasher>::default();
    if *b == T::default() || hash.hash_one(b) < hash.hash_one(a) {
        pair.swap(0, 1);
    }
}
