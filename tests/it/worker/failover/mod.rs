//! The shared circuit breaker, and channels with several providers.

mod breaker;
mod refusals;
mod replays;
mod routes;
mod routing;
