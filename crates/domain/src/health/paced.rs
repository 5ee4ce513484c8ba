//! The backlog of a channel with a rate of its own.

/// The due notifications of such a channel. Its rate and its budget count *units*: SMS segments, or emails.
#[derive(Clone, Debug, Default)]
pub struct PacedBacklog {
    pub channel: String,
    pub waiting: u64,
    /// Counting stopped at its limit.
    pub is_partial: bool,
    /// The mean units of the next messages.
    pub units_each: f64,
    /// The rate in units.
    pub per_second: f64,
    /// The provider's throttling has set the rate.
    pub is_learned: bool,
    /// A worker has had a turn under the rate within the last minute.
    pub is_rate_in_use: bool,
}
