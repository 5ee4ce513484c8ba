//! Runs the checker on one scenario and reports the result.

use std::fmt::Write;
use std::time::{Duration, Instant};

use stateright::{Checker, HasDiscoveries, Model};

use crate::Protocol;
use crate::properties::CAN_BE_SENT;
use crate::scenario::Scenario;

pub struct Report {
    pub states: usize,
    pub depth: usize,
    pub took: Duration,
    /// Whether any behaviour sends the message.
    pub can_be_sent: bool,
    /// Each violated property, with its shortest counterexample.
    pub violations: Vec<(&'static str, String)>,
}

/// The shortest counterexample to `property` that uses the fewest faults.
pub fn find_counterexample(scenario: &Scenario, property: &'static str) -> Option<String> {
    (1..=scenario.faults).find_map(|faults| {
        let scenario = Scenario {
            faults,
            ..scenario.clone()
        };
        let report = check(&scenario, Some(property));
        let (_, trace) = report
            .violations
            .into_iter()
            .find(|(name, _)| *name == property)?;
        Some(format!(
            "\"{property}\" is violated with {faults} faults, {} states explored:\n{trace}",
            report.states
        ))
    })
}

/// Explores the state space until `wanted` is violated, or any property if `wanted` is `None`.
pub fn check(scenario: &Scenario, wanted: Option<&'static str>) -> Report {
    let began = Instant::now();
    let finish = wanted.map_or(HasDiscoveries::AnyFailures, |name| {
        HasDiscoveries::AnyOf([name].into())
    });
    let checker = Protocol(scenario.clone())
        .checker()
        .threads(2)
        .finish_when(finish)
        .spawn_bfs()
        .join();
    let mut found = checker.discoveries();
    let can_be_sent = found.remove(CAN_BE_SENT).is_some();
    let format_trace = |path: stateright::Path<_, crate::steps::Step>| {
        let mut text = String::new();
        for step in path.into_actions() {
            let _ = writeln!(text, "    {step:?}");
        }
        text
    };
    Report {
        states: checker.unique_state_count(),
        depth: checker.max_depth(),
        took: began.elapsed(),
        can_be_sent,
        violations: found
            .into_iter()
            .map(|(name, path)| (name, format_trace(path)))
            .collect(),
    }
}
