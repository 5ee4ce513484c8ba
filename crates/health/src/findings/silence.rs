//! The finding about a regular channel that has stopped sending. Each day is compared with the same day of earlier weeks.
//!
//! On each of the earlier days, the channel must have sent at least 10 messages, spread over four or more hours. A
//! channel is not silent, or no longer silent, if it sends at least half of what it used to send outside its three
//! busiest hours. If each Tuesday had a newsletter of 10,000 emails and 200 other emails, then 100 emails are enough.

use chrono::{DateTime, TimeDelta, Utc};

use super::losses::describe;
use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::balance::{ChannelOutcomes, FinalClass};
use nuncio_domain::phase::Phase;
use nuncio_domain::stats::Dimension;
use nuncio_ledger::traffic::silence::{SendHistory, Silence};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format::number;
use nuncio_output::rich_text::{RichText, text};

/// In hours.
const DAY: usize = 24;
const WEEK: usize = 7 * DAY;

/// One week is no habit, and hourly statistics are kept for five.
const MIN_WEEKS: usize = 2;
const MAX_WEEKS: usize = 4;

/// A channel that sends fewer in a day may send none by chance.
const MIN_USUAL: u64 = 10;

/// A silent channel sends this many times fewer messages than usual.
pub(crate) const DROP_FACTOR: u64 = 10;

/// A day's busiest hours may be a campaign, which need not recur.
const CAMPAIGN_HOURS: usize = 3;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::Silent,
            Urgency::Warning,
            "A channel is silent",
            "runbook.md#task-a-channel-is-silent",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioSilent", 5)
        .remedy("Repair the application or the setting that keeps {channel} from sending, or acknowledge the silence if you expect it."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    status
        .health
        .outcomes
        .iter()
        .filter_map(|it| status.silent(names, it, now))
        .collect()
}

impl StatusSnapshot {
    fn silent(
        &self,
        names: &ConfiguredNames,
        outcomes: &ChannelOutcomes,
        now: DateTime<Utc>,
    ) -> Option<HealthFinding> {
        let (code, channel) = (FindingCode::Silent, &outcomes.channel);
        let silence = self.health.silence(channel)?;
        let is_paused = self
            .outages
            .stop_of(names, channel)
            .is_some_and(|stop| stop.pause.is_some());
        if is_paused
            || self.health.acknowledged_at(code, Some(channel), None) >= Some(silence.detected_at)
        {
            return None;
        }
        let (sent, since) = (
            outcomes.count(FinalClass::Sent),
            silence.detected_at - TimeDelta::days(1),
        );
        let (stopped, cause, obstacle) = self.main_obstacle(names, outcomes);
        let (cause, explanation) = if stopped >= silence.threshold {
            (
                cause,
                format!("Messages arrive, but are not sent: {obstacle}."),
            )
        } else {
            let amount = if sent + stopped == 0 {
                "Nothing"
            } else {
                "Almost nothing"
            };
            let advice = "check the application, and its routing key or connection. A holiday can also cause this";
            ("nothing_arrived", format!("{amount} arrived: {advice}."))
        };
        let details = text![
            "It has been quiet since ",
            RichText::since(since, now),
            format!(
                ", and sent {} within the last day, against at least {} in earlier weeks. {explanation}",
                number(sent),
                number(silence.usual)
            ),
        ];
        let headline = format!("The channel {channel} is silent");
        let command = Step::Stats(vec![
            Condition::Since(Since::Hours(24)),
            Condition::Channel(channel.clone()),
            Condition::By(Dimension::Error),
        ]);
        let finding = HealthFinding::new(code, headline, details, command);
        Some(HealthFinding {
            cause: Some(cause.to_owned()),
            since: Some(since),
            total: silence.usual,
            ..finding.on_channel(channel, sent)
        })
    }

    /// The largest group of messages that arrived and were not sent: its size, cause and description.
    fn main_obstacle<'a>(
        &self,
        names: &ConfiguredNames,
        outcomes: &'a ChannelOutcomes,
    ) -> (u64, &'a str, String) {
        let channel = &outcomes.channel;
        let counts = self.channels.iter().find(|one| one.channel == *channel);
        let in_ledger = counts.map_or(0, |one| {
            one.waiting + one.retrying + one.in_line + one.in_doubt + one.parked
        });
        let in_queue = u64::from(self.queues.waiting(channel).unwrap_or_default());
        let held = self
            .quarantined
            .iter()
            .find(|one| names.queue_of(channel) == Some(&one.queue));
        let refusals = self
            .health
            .intake_refusals
            .iter()
            .find(|one| one.channel == *channel);
        let others = [
            (in_ledger.unsigned_abs() + in_queue, "waiting", "waiting"),
            (
                held.map_or(0, |one| one.count.unsigned_abs()),
                "quarantined",
                "in quarantine",
            ),
            (
                refusals.map_or(0, |one| one.refused()),
                "intake_refused",
                "refused at intake",
            ),
        ];
        let others =
            others.map(|(count, cause, text)| (count, cause, format!("{} {text}", number(count))));
        let ended = outcomes
            .groups
            .iter()
            .filter(|one| one.phase != Phase::Sent);
        let ended = ended.map(|one| (one.count, one.cause.as_str(), describe(one)));
        ended.chain(others).max().unwrap_or_default()
    }
}

/// Replays the history, so that a silence outlasts weekends, and does not become the usual level after a week.
pub(crate) fn judge(history: &SendHistory) -> Option<Silence> {
    let mut silence = history.recorded;
    let first_send = history.hours.iter().take_while(|sent| **sent == 0).count();
    for hour in DAY..history.hours.len() {
        let at = history.start + TimeDelta::hours(hour as i64);
        let sent = history.hours[hour - DAY..=hour].iter().sum();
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
            .map(|end| &history.hours[end - DAY..end]);
        silence = compare(sent, days, silence.map_or(at, |one| one.detected_at));
    }
    silence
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

/// Records the silences that have begun or ended. If a slower process restores one, the next evaluation ends it.
pub async fn record(
    ledger: &Ledger,
    histories: &[(String, SendHistory)],
) -> Result<(), LedgerError> {
    for (channel, history) in histories {
        let silence = judge(history);
        if silence != history.recorded {
            ledger.record_silence(channel, silence).await?;
        }
    }
    Ok(())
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
            let found = judge(&history(&[(days, usual), (1, today)]));
            assert_eq!(found.is_some(), is_silent, "{days} {usual:?} {today:?}");
        }
        let was_idle_before = history(&[(3, REGULAR), (1, &[]), (27, REGULAR), (1, &[])]);
        assert_eq!(judge(&was_idle_before), None);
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
            assert_eq!(judge(&history), None);
        }
    }

    #[test]
    fn a_silence_lasts_until_the_channel_sends_even_without_its_history() {
        let recorded = judge(&history(&[(15, REGULAR), (1, &[1])]));
        assert_eq!(recorded.map(|one| one.usual), Some(100));
        assert_eq!(judge(&history(&[(15, REGULAR), (19, &[1])])), recorded);
        for (today, expected) in [(0, recorded), (9, recorded), (10, None)] {
            let mut later = history(&[(34, &[]), (1, &[today])]);
            (later.start, later.recorded) = (later.start + TimeDelta::days(90), recorded);
            assert_eq!(judge(&later), expected);
        }
        let again = judge(&history(&[(15, REGULAR), (1, &[]), (2, REGULAR), (1, &[])]));
        assert!(again.map(|one| one.detected_at) > recorded.map(|one| one.detected_at));
    }
}
