//! Whether a channel with a rate of its own keeps to that rate, and when its backlog will be sent.

use chrono::TimeDelta;

/// A learned rate swings by a third, and a suppressed recipient can use a turn without a send.
const MIN_SHARE_OF_RATE: f64 = 0.5;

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

/// When a backlog will have been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion {
    After(TimeDelta),
    WindowCloses,
    BudgetRunsOut,
}

impl PacedBacklog {
    /// `per_minute` is the number of messages that the channel sends, once that is measured. Until then turns count as
    /// sends, unless the provider throttles, when every turn may have failed.
    #[must_use]
    pub fn keeps_pace(&self, per_minute: Option<u64>, has_recent_sends: bool) -> bool {
        match per_minute {
            Some(sent) => {
                sent as f64 * self.units_each >= self.per_second * 60.0 * MIN_SHARE_OF_RATE
            }
            None => self.is_rate_in_use && (has_recent_sends || !self.is_learned),
        }
    }

    /// Takes the time until the send window closes and the units left in the budget, where the channel has those.
    #[must_use]
    pub fn completion(&self, open_for: Option<TimeDelta>, budget_left: Option<i64>) -> Completion {
        let time_for =
            |units: f64| TimeDelta::seconds(((units / self.per_second).ceil() as i32).into());
        let needed = time_for(self.waiting as f64 * self.units_each);
        let stops = [
            open_for.map(|time| (time, Completion::WindowCloses)),
            budget_left.map(|units| (time_for(units as f64), Completion::BudgetRunsOut)),
        ];
        let first = stops
            .into_iter()
            .flatten()
            .filter(|(time, _)| *time < needed)
            .min_by_key(|(time, _)| *time);
        first.map_or(Completion::After(needed), |(_, stop)| stop)
    }
}

#[cfg(test)]
mod tests {
    use super::Completion::{After, BudgetRunsOut, WindowCloses};
    use super::*;

    fn campaign() -> PacedBacklog {
        PacedBacklog {
            waiting: 1500,
            units_each: 2.0,
            per_second: 1.0,
            ..PacedBacklog::default()
        }
    }

    #[test]
    fn a_backlog_has_a_duration_only_if_it_fits_the_window_and_the_budget() {
        let whole = After(TimeDelta::minutes(50));
        for (open_for, budget, expected) in [
            (None, None, whole),
            (Some(50), Some(3000), whole),
            (Some(49), Some(3000), WindowCloses),
            (Some(50), Some(2999), BudgetRunsOut),
            (Some(10), Some(2000), WindowCloses),
            (Some(40), Some(2000), BudgetRunsOut),
        ] {
            assert_eq!(
                campaign().completion(open_for.map(TimeDelta::minutes), budget),
                expected,
                "{open_for:?} {budget:?}"
            );
        }
    }

    #[test]
    fn a_channel_keeps_pace_at_half_of_its_rate_or_while_it_starts() {
        for (per_minute, is_rate_in_use, is_learned, has_sends, expected) in [
            (Some(15), true, false, true, true),
            (Some(14), true, false, true, false),
            (None, true, false, false, true),
            (None, false, false, true, false),
            (None, true, true, true, true),
            (None, true, true, false, false),
        ] {
            let backlog = PacedBacklog {
                is_rate_in_use,
                is_learned,
                ..campaign()
            };
            assert_eq!(
                backlog.keeps_pace(per_minute, has_sends),
                expected,
                "{backlog:?} {per_minute:?}"
            );
        }
    }
}
