//! An operator's statement that a finding was handled. Its rule then counts only what happened later.
//!
//! A finding that is acknowledged at 10:15:20 ignores all messages up to the end of that minute, and counts again from
//! 10:16. The acknowledgement is shown beside the findings for at least a week.

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::FindingCode;
use crate::stats::period::{MINUTE, ceil};

/// Applies to the findings with exactly this code, channel and provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Acknowledgement {
    pub code: FindingCode,
    pub channel: Option<String>,
    pub provider: Option<String>,
    /// What the finding said.
    pub headline: String,
    pub at: DateTime<Utc>,
    pub by: String,
    pub reason: String,
}

impl Acknowledgement {
    /// The first minute of the statistics that has only newer messages.
    #[must_use]
    pub fn next_minute(&self) -> DateTime<Utc> {
        ceil(self.at, MINUTE.seconds)
    }
}

/// When a finding was last acknowledged. `None` compares as earlier than any time.
#[must_use]
pub fn acknowledged_at(
    all: &[Acknowledgement],
    code: FindingCode,
    channel: Option<&str>,
    provider: Option<&str>,
) -> Option<DateTime<Utc>> {
    all.iter()
        .filter(|one| {
            (one.code, one.channel.as_deref(), one.provider.as_deref()) == (code, channel, provider)
        })
        .map(|one| one.at)
        .max()
}
