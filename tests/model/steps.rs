//! Every next step of a process, the broker, the provider, an operator or time.

use std::fmt;

use nuncio::domain::change::Change;
use nuncio::domain::phase::Phase;

use crate::provider::Observed;
use crate::scenario::{Assumption, Mutation, PAUSE, Scenario};
use crate::state::State;
use crate::{absent_resend, operator, resolver, restore, worker};

/// A step's description, formatted only when a trace is printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Description {
    Plain(&'static str),
    Received(&'static str, Observed),
    Wrote(Phase),
    Decided(&'static str, Change),
}

impl From<&'static str> for Description {
    fn from(text: &'static str) -> Self {
        Self::Plain(text)
    }
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(text) => f.write_str(text),
            Self::Received(text, observed) => write!(f, "{text}: {observed:?}"),
            Self::Wrote(phase) => write!(f, "writes {phase}"),
            Self::Decided(text, change) => {
                write!(f, "{text}, and decides: {}", change.to)?;
                for (label, set) in [
                    ("under a new key", change.new_key),
                    ("a possible duplicate", change.possible_duplicate),
                    ("an empty read", change.empty_read),
                ] {
                    if set {
                        write!(f, ", {label}")?;
                    }
                }
                Ok(())
            }
        }
    }
}

/// A transition, which carries its target state so that the state is computed only once.
#[derive(Clone, PartialEq)]
pub struct Step {
    pub who: &'static str,
    pub what: Description,
    pub next: State,
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.who, self.what)?;
        match self.next.provider.effects() {
            0 => Ok(()),
            effects => write!(f, " [{effects} sent]"),
        }
    }
}

/// Collects the steps of one state.
pub struct Steps<'a> {
    pub scenario: &'a Scenario,
    pub state: &'a State,
    rank: [u32; 6],
    found: Vec<Step>,
}

impl<'a> Steps<'a> {
    /// All enabled steps.
    pub fn of(scenario: &'a Scenario, state: &'a State) -> Vec<Step> {
        let mut steps = Self {
            scenario,
            state,
            rank: state.rank(scenario),
            found: Vec::with_capacity(8),
        };
        worker::steps(&mut steps);
        resolver::steps(&mut steps);
        absent_resend::steps(&mut steps);
        operator::steps(&mut steps);
        restore::steps(&mut steps);
        steps.world();
        if steps.found.is_empty() && !state.is_terminal() {
            steps.stuck();
        }
        steps.found
    }

    /// Makes a deadlock on an open row an explicit step, so that a property can detect it.
    fn stuck(&mut self) {
        let mut next = self.now();
        next.history.stuck = true;
        if next != *self.state {
            let what = Description::Plain("can do nothing more");
            let who = "nobody";
            self.found.push(Step { who, what, next });
        }
    }

    /// Adds a step that takes `faults` from the budget.
    pub fn add(
        &mut self,
        who: &'static str,
        what: impl Into<Description>,
        faults: u8,
        next: State,
    ) {
        if absent_resend::is_fenced_out(&next) {
            return;
        }
        let Some(next) = next.spend_faults(faults) else {
            return;
        };
        let step = Step {
            who,
            what: what.into(),
            next: next.canonical(),
        };
        // Every step lowers the rank, so every behaviour terminates.
        assert!(
            step.next.rank(self.scenario) < self.rank || self.scenario.mutation.is_some(),
            "{step:?} does not lower the rank: {:#?}",
            self.state
        );
        self.found.push(step);
    }

    /// A copy of the current state to modify.
    pub fn now(&self) -> State {
        self.state.clone()
    }

    fn world(&mut self) {
        let scenario = self.scenario;
        if let Some(after_tick) = self.state.after_tick(scenario) {
            self.add("time", "advances", 0, after_tick);
        }
        if self.state.redeliveries > 0 {
            let mut next = self.now();
            next.redeliveries -= 1;
            next.queue += 1;
            self.add("broker", "redelivers", 0, next);
        }
        if scenario.may_expire && !self.state.expired {
            let mut next = self.now();
            next.expired = true;
            self.add("time", "passes expires_at", 1, next);
        }
        if scenario.may_opt_out && !self.state.opted_out {
            let mut next = self.now();
            next.opted_out = true;
            self.add("recipient", "opts out", 1, next);
        }
        if scenario.latest_only
            && !self.state.history.was_overtaken
            && !self.state.phase().is_some_and(Phase::is_final)
        {
            let mut next = self.now();
            (next.overtaken, next.history.was_overtaken) = (true, true);
            self.add("recipient", "asks again", 0, next);
        }
        if scenario.latest_only && self.state.overtaken && !self.state.is_terminal() {
            let mut next = self.now();
            next.overtaken = false;
            self.add("world", "the newer message is a repeat or is lost", 1, next);
        }
        if scenario.may_recover && !self.state.recovered {
            self.recover();
        }
        if scenario.may_pause && self.state.paused == 0 && !self.state.is_terminal() {
            let mut next = self.now();
            next.paused = PAUSE;
            self.add("operator", "pauses the channel", 1, next);
        }
        if (scenario.may_change || scenario.may_move) && self.state.bytes == 0 {
            let mut next = self.now();
            next.bytes = 1;
            self.add("world", "the configuration changes", 1, next);
        }
        self.orphans();
        if !scenario.assumes(Assumption::KeyRemembered)
            && let Some(provider) = self.state.provider.forgetful()
        {
            let mut next = self.now();
            next.provider = provider;
            self.add("provider", "loses its keys", 1, next);
        }
    }

    /// Also wakes the row, as `Ledger::wake_resends` does.
    fn recover(&mut self) {
        let mut next = self.now();
        let Some(row) = &mut next.row else { return };
        if row.phase != Phase::Sending || row.possible_duplicates == 0 || row.last_request <= 0 {
            return;
        }
        if row.awaits_recovery || self.scenario.mutated(Mutation::RecoveryEndsALease) {
            row.due = 0;
        }
        next.recovered = true;
        self.add("provider", "accepts other messages", 0, next);
    }

    /// Abandoned requests that still arrive.
    fn orphans(&mut self) {
        let flights = &self.state.provider.orphans;
        for (index, flight) in flights.iter().enumerate() {
            if index > 0 && flights[index - 1] == *flight {
                continue;
            }
            let mut provider = self.state.provider.clone();
            provider.orphans.remove(index);
            for (provider, observed, faults) in provider.reactions(self.scenario, *flight) {
                let mut next = self.now();
                if provider == next.provider {
                    continue;
                }
                next.provider = provider;
                self.add(
                    "provider",
                    Description::Received("processes an abandoned request", observed),
                    faults,
                    next,
                );
            }
        }
    }
}

/// Whether the row is due in this phase.
pub fn due(state: &State, phase: Phase) -> bool {
    state
        .row
        .is_some_and(|row| row.phase == phase && row.due == 0)
}
