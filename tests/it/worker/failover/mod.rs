//! Providers that are closed for every worker, and channels with more than one.

mod breaker;
mod refusals;
mod replays;
mod routing;
