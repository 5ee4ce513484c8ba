//! Decides how urgent a finding is, for `/health`, the chat, the console, `nuncio status` and Prometheus alike.
//!
//! A dead letter counts from when a worker first sees it, normally within 15 seconds.

use super::{FindingCode, Level};

/// A crash leaves at most a channel's concurrency in doubt, which is this by default. So few parked, dead or
/// unrenderable messages can wait for days, and would mask the next outage if they were critical.
pub const MAX_SET_ASIDE: u64 = 64;

/// Fewer failed messages may be somebody's experiment on an idle channel.
const MIN_FAILURES: u64 = 5;

/// What decides a finding's level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Critical,
    Warning,
    /// Its rule has a threshold for each level.
    ByRule,
    /// Messages are set aside for an operator. That is critical if they are many, or have replaced the channel's sends.
    ByCount,
}

/// What is known about the extent of a finding.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extent {
    /// Its rule's critical threshold is reached.
    pub is_severe: bool,
    /// The messages of all findings with its code and channel, except parked ones for which `resend_absent` only waits.
    pub on_channel: u64,
    /// Those of them that failed after the channel's last send. Parked messages may have been sent, and do not count.
    pub since_last_send: u64,
}

impl FindingCode {
    /// The level of a finding with this code.
    #[must_use]
    pub fn level(self, extent: Extent) -> Level {
        let is_critical = match self.definition().urgency {
            Urgency::Critical => true,
            Urgency::Warning => false,
            Urgency::ByRule => extent.is_severe,
            Urgency::ByCount => {
                extent.on_channel > MAX_SET_ASIDE
                    || extent.since_last_send.min(extent.on_channel) >= MIN_FAILURES
            }
        };
        if is_critical {
            Level::Critical
        } else {
            Level::Warning
        }
    }
}

/// Whether a channel's intake is broken. It takes the different messages that failed within the last hour, the
/// notifications accepted in that time, and the messages that have failed since the last was accepted.
#[must_use]
pub const fn is_intake_failing(failed: u64, accepted: u64, in_a_row: u64) -> bool {
    failed >= MIN_FAILURES && failed > accepted || in_a_row >= MIN_FAILURES
}

#[cfg(test)]
mod tests {
    use super::FindingCode::{NoWorker, Overdue, Parked, Paused};
    use super::Level::{Critical, Warning};
    use super::*;

    #[test]
    fn an_intake_fails_from_five_messages_that_outnumber_or_follow_the_accepted_ones() {
        for (failed, accepted, in_a_row, expected) in [
            (4, 0, 4, false),
            (5, 4, 0, true),
            (5, 5, 4, false),
            (5, 9000, 5, true),
            (0, 0, 5, true),
            (200, 200, 0, false),
        ] {
            assert_eq!(
                is_intake_failing(failed, accepted, in_a_row),
                expected,
                "{failed} {accepted} {in_a_row}"
            );
        }
    }

    #[test]
    fn only_the_measure_that_its_entry_names_decides_the_level_of_a_finding() {
        for (code, is_severe, on_channel, expected) in [
            (Parked, true, 64, Warning),
            (Parked, false, 65, Critical),
            (Overdue, false, 65, Warning),
            (Overdue, true, 1, Critical),
            (Paused, true, 65, Warning),
            (NoWorker, false, 1, Critical),
        ] {
            let extent = Extent {
                is_severe,
                on_channel,
                since_last_send: 0,
            };
            assert_eq!(code.level(extent), expected, "{code} {extent:?}");
        }
    }
}
