//! Providers that are closed for every worker, and channels with more than one.

mod closed;
mod failover;
mod refusals;
mod replays;
