//! Model checking of the protocol: every bounded interleaving of workers, resolvers, a broker, a provider, an operator
//! and time, using the real decision functions of `nuncio::domain`.
//!
//! [`scenario`] defines the parameters, [`steps`] the transitions, and [`properties`] the invariants. `exhaustive`
//! verifies the invariants. `mutations` breaks one decision or guard at a time and expects a violation. `assumptions`
//! shows what fails without each assumption about the environment.
//! `tests/model/README.md` has the results. `cargo test --test model -- --nocapture` prints them.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests report by printing"
)]

mod absent_resend;
mod check;
mod controls;
mod decisions;
mod operator;
mod process;
mod properties;
mod provider;
mod resolver;
mod restore;
mod row;
mod scenario;
mod state;
mod steps;
mod worker;

mod assumptions;
mod delivery_resend;
mod exhaustive;
mod gap;
mod mutations;
mod repeats;

use std::ops::Deref;

use stateright::{Model, Property};

use scenario::Scenario;
use state::State;
use steps::{Step, Steps};

/// The model of one scenario.
#[derive(Clone, Debug)]
pub struct Protocol(Scenario);

impl Deref for Protocol {
    type Target = Scenario;

    fn deref(&self) -> &Scenario {
        &self.0
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::initial(&self.0)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Step>) {
        actions.extend(Steps::of(&self.0, state));
    }

    fn next_state(&self, _last: &State, step: Step) -> Option<State> {
        Some(step.next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all()
    }
}
