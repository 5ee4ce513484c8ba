//! Whether a provider can take a request: circuit breakers, rate limits and routes, which all processes share.

pub mod api_outage;
pub mod breakers;
mod credentials;
pub mod failed_requests;
pub mod failure_runs;
pub mod pace;
pub mod rate_limits;
pub mod recovery;
pub mod refusals;
mod route_profiles;
pub mod routes;
pub mod snapshot;
