//! Messages by the time of their sending, with what has become of them.

use chrono::{DateTime, Utc};

/// The messages that were sent or refused in one period, and what has become of them since.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cohort {
    /// The start of the period. Recent periods last a minute.
    pub start: DateTime<Utc>,
    pub channel: String,
    pub provider: String,
    /// The recipients' region, for SMS.
    pub country: Option<String>,
    /// The recipients' domain, if statistics name it.
    pub domain: Option<String>,
    /// Refused for good.
    pub refused: u64,
    /// Those of them whose recipient was refused again later. Counted only if there are many refusals.
    pub repeated_refusals: u64,
    /// Accepted by the provider. The counts below are parts of this one.
    pub sent: u64,
    /// Those with any delivery state.
    pub reported: u64,
    /// Those that arrived.
    pub delivered: u64,
    /// Emails that are still deferred.
    pub deferred: u64,
    /// Those that the provider gave up on, without hard bounces.
    pub undelivered: u64,
    /// Hard bounces.
    pub bounced: u64,
    /// Spam complaints.
    pub complained: u64,
    pub rescues: Rescues,
}

/// The parts of a cohort's counts that are delivery resends or diverted messages. They go to those who are hard to
/// reach, so they say nothing about how a route delivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rescues {
    pub sent: u64,
    pub delivered: u64,
    pub deferred: u64,
    pub undelivered: u64,
}
