//! The whole result as one value, which `--json` prints and the text shows in sections.

use serde::Serialize;

use super::{
    args::{ConfiguredChannel, PlanArgs},
    assumptions::describe_assumptions,
    catalogue::CatalogueEntry,
    decision::{Comparison, PolicyDecision, Prices, compare_capabilities, decide},
    formulas::Formulas,
    memory::{MemoryPlan, size_memory},
    simulation::{RunInputs, SimulationRun, simulate},
    situation::Situation,
    sweep::{Sweep, SweepPoint, sweep},
};
use nuncio_domain::policy::Policy;

/// Everything `nuncio plan` can say about one channel. In JSON an infinite number is null.
#[derive(Clone, Debug, Serialize)]
pub struct PlanReport {
    /// The assumptions behind the numbers.
    pub assumptions: Vec<String>,
    /// The channel that was named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<ConfiguredChannel>,
    /// The known provider that was named, before any override.
    pub provider: Option<CatalogueEntry>,
    /// The channel, overrides included.
    pub situation: Situation,
    /// The prices that were given.
    pub prices: Prices,
    /// Counts and costs per million, the cheaper policy, and where that turns.
    pub decision: PolicyDecision,
    /// The worst-case number of copies of one message, under each policy.
    pub most_copies: MaxCopies,
    /// The same channel with each kind of provider.
    pub comparison: [Comparison; 4],
    /// The same over a range of each input.
    pub sweeps: Vec<SweepSeries>,
    /// The formulas for these rates, including crashes.
    pub formulas: Formulas,
    pub published_run: SimulationRun,
    /// The same with these rates.
    pub run: SimulationRun,
    /// Sizes of a dedup memory.
    pub memory: MemoryPlan,
}

/// The worst-case number of copies of one message.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct MaxCopies {
    /// Under at-most-once.
    pub at_most_once: u32,
    /// Under at-least-once.
    pub at_least_once: u32,
}

/// The costs over a range of one input.
#[derive(Clone, Debug, Serialize)]
pub struct SweepSeries {
    /// Which input.
    pub over: Sweep,
    /// Its values, rising.
    pub points: Vec<SweepPoint>,
}

impl PlanReport {
    /// Computes everything; milliseconds of work, more only for a long `--messages` run.
    #[must_use]
    pub fn new(args: &PlanArgs) -> Self {
        let (situation, prices) = (args.situation(), args.prices());
        let series = |over| SweepSeries {
            over,
            points: sweep(over, &situation, &prices),
        };
        Self {
            assumptions: describe_assumptions(&situation),
            channel: args.configured.clone(),
            provider: args.provider,
            situation,
            prices,
            decision: decide(&situation, &prices),
            most_copies: MaxCopies {
                at_most_once: situation.max_copies(Policy::AtMostOnce),
                at_least_once: situation.max_copies(Policy::AtLeastOnce),
            },
            comparison: compare_capabilities(&situation, &prices),
            sweeps: Sweep::ALL.map(series).to_vec(),
            formulas: Formulas::new(&situation),
            published_run: simulate(RunInputs::PUBLISHED),
            run: simulate(args.run_inputs()),
            memory: size_memory(args.memory_inputs()),
        }
    }
}
