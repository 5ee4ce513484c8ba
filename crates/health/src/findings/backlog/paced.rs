//! Whether a channel with a rate of its own keeps to that rate, and when its backlog will be sent.
//!
//! Counting stops at 50,000 due or 10,000 scheduled messages. The time left is estimated from the segments of the next
//! 100, and uses the send window's own time zone.

use chrono::TimeDelta;
use serde::Serialize;

use crate::findings::backlog::overdue::OVERDUE_AFTER;
use crate::findings::backlog::progress::Progress;
use crate::status::StatusSnapshot;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::paced::PacedBacklog;
use nuncio_ledger::traffic::channel_stats::MAX_COUNTED;
use nuncio_output::format::{self, number};

/// A learned rate swings by a third, and a suppressed recipient can use a turn without a send.
const MIN_SHARE_OF_RATE: f64 = 0.5;

/// The messages that wait on a channel with a rate of its own.
#[derive(Serialize)]
pub struct PacedChannel {
    channel: String,
    /// Those that are due, and while the send window is closed, also those that are scheduled.
    waiting: u64,
    waiting_is_partial: bool,
    /// `None` unless the channel keeps pace, and they all fit the send window and the budget.
    seconds_left: Option<i64>,
    pub text: String,
}

/// When a backlog will have been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Completion {
    After(TimeDelta),
    WindowCloses,
    BudgetRunsOut,
}

impl StatusSnapshot {
    /// The backlog of a channel that sends as fast as its own rate allows.
    pub(crate) fn at_own_rate(
        &self,
        names: &ConfiguredNames,
        channel: &str,
    ) -> Option<&PacedBacklog> {
        let now = self.health.now?;
        let backlog = self.health.paced.iter().find(|it| it.channel == channel)?;
        let per_minute = match self.progress(names, channel, now) {
            Some(Progress::Stopped { .. }) => return None,
            Some(Progress::Sending(per_minute)) => Some(per_minute),
            None => None,
        };
        let has_sends = self
            .health
            .cohorts
            .iter()
            .any(|it| it.channel == channel && it.sent > 0 && now - it.start < OVERDUE_AFTER);
        keeps_pace(backlog, per_minute, has_sends).then_some(backlog)
    }

    /// `None` if the channel has no rate of its own, or nothing waits.
    pub fn paced_channel(&self, names: &ConfiguredNames, channel: &str) -> Option<PacedChannel> {
        let backlog = self.health.paced.iter().find(|it| it.channel == channel)?;
        let counts = self.channels.iter().find(|it| it.channel == channel)?;
        let window = names.channels.get(channel)?.limits.send_window.as_ref();
        let opening = window.and_then(|it| it.next_opening(counts.now, None));
        let open_for = window
            .and_then(|it| it.next_closing(counts.now))
            .map(|at| at - counts.now);
        let budget = self.health.budgets.iter().find(|it| it.0 == channel);
        let budget_left = budget.map(|(_, quota, usage)| i64::from(quota.limit) - usage.used);
        let completion = self
            .at_own_rate(names, channel)
            .filter(|_| self.processes.iter().any(|it| it.is_running_worker()))
            .map(|it| completion(it, open_for, budget_left));
        let (mut waiting, mut is_partial, mut seconds_left) =
            (backlog.waiting, backlog.is_partial, None);
        let outlook = match (opening, completion) {
            (Some(at), _) => {
                waiting += counts.later.unsigned_abs();
                is_partial |= counts.later > MAX_COUNTED;
                format!(" Its send window opens in {}.", format::span(at - counts.now))
            }
            (None, Some(Completion::After(time))) => {
                seconds_left = (!is_partial).then_some(time.num_seconds());
                let bound = if is_partial { "at least" } else { "about" };
                format!(" At its rate, that takes {bound} {}.", format::span(time))
            }
            (None, Some(Completion::WindowCloses)) => " Its send window closes before all are sent, and the rest wait until it opens again.".into(),
            (None, Some(Completion::BudgetRunsOut)) => " That is more than its budget has left, so the rest wait until the budget resets.".into(),
            (None, None) => String::new(),
        };
        let more = if is_partial { "+" } else { "" };
        (waiting > 0).then(|| PacedChannel {
            channel: channel.to_owned(),
            waiting,
            waiting_is_partial: is_partial,
            seconds_left,
            text: format!("{}{more} waiting on {channel}.{outlook}", number(waiting)),
        })
    }
}

/// `per_minute` is the number of messages that the channel sends, once that is measured. Until then turns count as
/// sends, unless the provider throttles, when every turn may have failed.
fn keeps_pace(backlog: &PacedBacklog, per_minute: Option<u64>, has_recent_sends: bool) -> bool {
    match per_minute {
        Some(sent) => {
            sent as f64 * backlog.units_each >= backlog.per_second * 60.0 * MIN_SHARE_OF_RATE
        }
        None => backlog.is_rate_in_use && (has_recent_sends || !backlog.is_learned),
    }
}

/// Takes the time until the send window closes and the units left in the budget, where the channel has those.
fn completion(
    backlog: &PacedBacklog,
    open_for: Option<TimeDelta>,
    budget_left: Option<i64>,
) -> Completion {
    let time_for =
        |units: f64| TimeDelta::seconds(((units / backlog.per_second).ceil() as i32).into());
    let needed = time_for(backlog.waiting as f64 * backlog.units_each);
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
                completion(&campaign(), open_for.map(TimeDelta::minutes), budget),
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
                keeps_pace(&backlog, per_minute, has_sends),
                expected,
                "{backlog:?} {per_minute:?}"
            );
        }
    }
}
