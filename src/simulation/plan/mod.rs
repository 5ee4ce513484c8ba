//! What each policy costs: `nuncio plan`.
//!
//! Pure arithmetic: no I/O, no clock, and the only randomness is a generator whose seed is an argument.
//!
//! | file | what |
//! |---|---|
//! | `args`, `situation` | the command line; a channel's loss rates and its provider's capabilities |
//! | `paths` | every path of one message, by the resolver's own decisions, with its probability |
//! | `predict` | expected counts for N messages under a policy |
//! | `decision`, `sweep` | the cheaper policy and the break-even price; the same over a range of one input |
//! | `formulas`, `simulation`, `memory` | closed forms, a seeded run, the size of a dedup memory |
//! | `report`, `render`, `assumptions` | the whole result as one value, and as text; what it assumes |
//! | `catalogue` | the capabilities of known providers |
//! | `probability`, `text` | probabilities; figures and tables |
//!
//! The assumption to remember: losses are independent. An outage that loses everything for longer than the
//! provider remembers a key, or longer than its log lags, is worse than these numbers.

mod args;
mod assumptions;
mod catalogue;
mod decision;
mod formulas;
mod memory;
mod paths;
mod predict;
mod probability;
mod render;
mod report;
mod simulation;
mod situation;
mod sweep;
mod text;

pub use args::PlanArgs;
pub use predict::{Prediction, predict};
pub use probability::{ExpectedCount, Probability};
pub use render::run;
pub use situation::Situation;
