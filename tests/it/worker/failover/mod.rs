//! The shared circuit breaker, and channels with several providers.

mod avoidance;
mod breaker;
mod refusals;
mod replays;
mod resends;
mod routes;
mod routing;
