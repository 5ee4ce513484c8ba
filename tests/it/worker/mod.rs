//! The send path: claims, the gate, limits, ordering, failover and shutdown.

mod claim;
mod crashes;
mod end_to_end;
mod expired_leases;
mod expiry;
mod failover;
mod failure_isolation;
mod gate;
mod idle;
mod in_flight;
mod leases;
mod log_levels;
mod ordering;
mod orphans;
mod panics;
mod rate_limiter;
mod rejected_writes;
mod secret_files;
mod send_limits;
mod shutdown;
mod unclassified;
mod unrenderable;
