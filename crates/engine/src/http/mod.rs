//! What the four HTTP listeners (probes and metrics, API, receipts, console) share. SMTP submission uses the same
//! sockets and connection limits.
//!
//! | module | purpose |
//! |---|---|
//! | [`server`] | binding, and serving with graceful shutdown |
//! | [`connections`] | timeouts for headers and idle connections, and eviction at the connection limit |
//! | [`shared`] | one address for several listeners |
//! | [`capacity`] | each listener's share of the file descriptors |
//! | [`auth`] | bearer tokens, trusted proxies, DNS rebinding protection |
//! | [`limits`] | body size, time and rate limits; each listener sets its own values |
//! | [`probes`] | the liveness, readiness and metrics listener |

pub mod auth;
pub mod capacity;
pub mod connections;
pub mod limits;
pub mod probes;
pub mod server;
pub mod shared;
