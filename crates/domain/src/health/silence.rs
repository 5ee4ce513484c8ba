//! Detects a regular channel that has stopped sending, by comparing each day with the same day of earlier weeks.
//!
//! On each of the earlier days, the channel must have sent at least 10 messages, spread over four or more hours. A
//! channel is not silent, or no longer silent, if it sends at least half of what it used to send outside its three
//! busiest hours. If each Tuesday had a newsletter of 10,000 emails and 200 other emails, then 100 emails are enough.

use chrono::{DateTime, TimeDelta, Utc};

/// In hours.
const DAY: usize = 24;
const WEEK: usize = 7 * DAY;

/// One week is no habit, and hourly statistics are kept for five.
const MIN_WEEKS: usize = 2;
const MAX_WEEKS: usize = 4;

/// A channel that sends fewer in a day may send none by chance.
const MIN_USUAL: u64 = 10;

/// A silent channel sends this many times fewer messages than usual.
pub const DROP_FACTOR: u64 = 10;

/// A day's busiest hours may be a campaign, which need not recur.
const CAMPAIGN_HOURS: usize = 3;

/// A channel that is silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Silence {
    /// The end of its first silent day.
    pub detected_at: DateTime<Utc>,
    /// The fewest that it sent on that day of an earlier week.
    pub usual: u64,
    /// The silence ends once it sends this many within a day.
    pub threshold: u64,
}

/// What a channel has sent.
#[derive(Clone, Debug, Default)]
pub struct SendHistory {
    /// The start of the first hour.
    pub start: DateTime<Utc>,
    /// Messages per hour, up to and including the current one.
    pub hours: Vec<u64>,
    /// The result of an earlier evaluation, which may predate `start`.
    pub recorded: Option<Silence>,
}

impl SendHistory {
    /// Replays the history, so that a silence outlasts weekends, and does not become the usual level after a week.
    #[must_use]
    pub fn evaluate(&self) -> Option<Silence> {
        let mut silence = self.recorded;
        let first_send = self.hours.iter().take_while(|sent| **sent == 0).count();
        for hour in DAY..self.hours.len() {
            let at = self.start + TimeDelta::hours(hour as i64);
            let sent = self.hours[hour - DAY..=hour].iter().sum();
            if silence.is_some_and(|one| at < one.detected_at || sent < one.threshold) {
                continue;
            }
            // Without all of its earlier weeks, an old hour could be judged differently than it was at the time.
            if hour < MAX_WEEKS * WEEK + DAY {
                silence = None;
                continue;
            }
            let ends = (1..=MAX_WEEKS).map(|weeks| hour - weeks * WEEK);
            let days = ends
                .filter(|end| *end > first_send)
                .map(|end| &self.hours[end - DAY..end]);
            silence = compare(sent, days, silence.map_or(at, |one| one.detected_at));
        }
        silence
    }
}

/// Compares a day's messages with the hours of the same day in each earlier week.
fn compare<'a>(
    sent: u64,
    days: impl Iterator<Item = &'a [u64]>,
    detected_at: DateTime<Utc>,
) -> Option<Silence> {
    let (mut usual, mut threshold, mut weeks) = (u64::MAX, u64::MAX, 0);
    for day in days {
        usual = usual.min(day.iter().sum());
        if usual < MIN_USUAL || sent * DROP_FACTOR >= usual {
            return None;
        }
        let mut hours = day.to_vec();
        hours.sort_unstable();
        // While half of this remains, only a campaign is missing.
        let regular: u64 = hours.iter().rev().skip(CAMPAIGN_HOURS).sum();
        threshold = threshold
            .min(usual.div_ceil(DROP_FACTOR))
            .min(regular.div_ceil(2));
        weeks += 1;
    }
    (weeks >= MIN_WEEKS && sent < threshold).then_some(Silence {
        detected_at,
        usual,
        threshold,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const REGULAR: &[u64] = &[10; 10];

    /// Each part is a number of days, and the messages in the first hours of each. Five empty weeks precede them.
    fn history(parts: &[(usize, &[u64])]) -> SendHistory {
        let days = parts.iter().flat_map(|(days, hours)| vec![*hours; *days]);
        let hours = days.flat_map(|day| (0..DAY).map(|hour| *day.get(hour).unwrap_or(&0)));
        SendHistory {
            hours: std::iter::repeat_n(0, 5 * WEEK)
                .chain(hours)
                .chain([0])
                .collect(),
            ..SendHistory::default()
        }
    }

    #[test]
    fn only_a_regular_channel_under_a_tenth_of_its_usual_day_is_silent() {
        let mixed: &[u64] = &[5, 5, 5, 5, 5, 9000];
        for (days, usual, today, is_silent) in [
            (14, REGULAR, &[9][..], true),
            (14, REGULAR, &[10], false),
            (13, REGULAR, &[], false),
            (28, &[3, 3, 3, 1], &[], true),
            (28, &[3, 3, 2, 1], &[], false),
            (28, &[9000; 3], &[], false),
            (28, mixed, &[5; 5], false),
            (28, mixed, &[], true),
        ] {
            let found = history(&[(days, usual), (1, today)]).evaluate();
            assert_eq!(found.is_some(), is_silent, "{days} {usual:?} {today:?}");
        }
        let was_idle_before = history(&[(3, REGULAR), (1, &[]), (27, REGULAR), (1, &[])]);
        assert_eq!(was_idle_before.evaluate(), None);
    }

    #[test]
    fn two_busy_days_do_not_become_usual_when_the_weeks_before_them_are_pruned() {
        let busy: &[u64] = &[300; 10];
        let all = history(&[
            (30, REGULAR),
            (1, busy),
            (6, REGULAR),
            (1, busy),
            (40, REGULAR),
        ]);
        for kept in all.hours.windows(5 * WEEK + 1).step_by(DAY) {
            let history = SendHistory {
                hours: kept.to_vec(),
                ..SendHistory::default()
            };
            assert_eq!(history.evaluate(), None);
        }
    }

    #[test]
    fn a_silence_lasts_until_the_channel_sends_even_without_its_history() {
        let recorded = history(&[(15, REGULAR), (1, &[1])]).evaluate();
        assert_eq!(recorded.map(|one| one.usual), Some(100));
        assert_eq!(history(&[(15, REGULAR), (19, &[1])]).evaluate(), recorded);
        for (today, expected) in [(0, recorded), (9, recorded), (10, None)] {
            let mut later = history(&[(34, &[]), (1, &[today])]);
            (later.start, later.recorded) = (later.start + TimeDelta::days(90), recorded);
            assert_eq!(later.evaluate(), expected);
        }
        let again = history(&[(15, REGULAR), (1, &[]), (2, REGULAR), (1, &[])]).evaluate();
        assert!(again.map(|one| one.detected_at) > recorded.map(|one| one.detected_at));
    }
}
