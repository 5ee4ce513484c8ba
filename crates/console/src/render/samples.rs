//! A channel's per-minute samples, as a chart and as the series in the JSON.

use std::time::Duration;

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};
use serde::Serialize;

use super::chart::{Chart, ChartData, Series};
use super::period::Period;
use nuncio_ledger::traffic::channel_stats::ChannelSample;

#[derive(Serialize)]
pub struct MinuteSeries {
    accepted: Vec<Option<i64>>,
    waiting: Vec<Option<i64>>,
    in_doubt: Vec<Option<i64>>,
}

impl MinuteSeries {
    pub fn new(minutes: &[&ChannelSample], now: DateTime<Utc>, range: Duration) -> Self {
        Self {
            accepted: series(minutes, now, range, |minute| minute.accepted),
            waiting: series(minutes, now, range, |minute| minute.waiting),
            in_doubt: series(minutes, now, range, |minute| {
                minute.in_doubt + minute.parked
            }),
        }
    }
}

/// Each column shows the peaks of its interval.
pub fn backlog_chart(minutes: &[ChannelSample], period: Period, now: DateTime<Utc>) -> Chart {
    let (start, step_seconds) = (period.start(now), period.step.num_seconds());
    let column = |at: DateTime<Utc>| {
        usize::try_from((at - start).num_seconds().div_euclid(step_seconds)).ok()
    };
    let series = |label, color, value: fn(&ChannelSample) -> i64| {
        let mut values = vec![None; column(now).map_or(0, |last| last + 1)];
        for minute in minutes {
            if let Some(peak) = column(minute.at).and_then(|index| values.get_mut(index)) {
                *peak = Some(value(minute)).max(*peak);
            }
        }
        Series {
            label,
            color,
            values,
        }
    };
    Chart(ChartData {
        title: "Backlog",
        is_gauge: true,
        start,
        step_seconds,
        series: vec![
            series("Waiting", "sent", |minute| minute.waiting),
            series("In doubt", "undelivered", |minute| minute.in_doubt),
            series("Parked", "failed", |minute| minute.parked),
        ],
    })
}

/// One value per minute up to `now`; `None` where no sample was recorded.
fn series(
    minutes: &[&ChannelSample],
    now: DateTime<Utc>,
    range: Duration,
    value: fn(&ChannelSample) -> i64,
) -> Vec<Option<i64>> {
    let newest = now.duration_trunc(TimeDelta::minutes(1)).unwrap_or(now);
    let count = usize::try_from(range.as_secs() / 60).unwrap_or_default();
    let mut series = vec![None; count];
    for minute in minutes {
        let ago = usize::try_from((newest - minute.at).num_minutes()).unwrap_or(usize::MAX);
        if let Some(index) = (count.checked_sub(1)).and_then(|last| last.checked_sub(ago)) {
            series[index] = Some(value(minute));
        }
    }
    // The current minute may not be recorded yet, which should not look like a gap.
    if let [.., before, newest @ None] = &mut series[..] {
        *newest = *before;
    }
    series
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_has_one_value_per_minute() {
        let now: DateTime<Utc> = "2026-02-11T04:12:30Z".parse().expect("a time");
        let minute = |at: &str, accepted| ChannelSample {
            at: at.parse().expect("a time"),
            channel: "sms".into(),
            accepted,
            waiting: 0,
            in_doubt: 0,
            parked: 0,
        };
        let samples = [
            minute("2026-02-11T04:01:00Z", 9),
            minute("2026-02-11T04:08:00Z", 1),
            minute("2026-02-11T04:11:00Z", 2),
        ];
        let samples: Vec<&ChannelSample> = samples.iter().collect();
        let five = series(&samples, now, Duration::from_mins(5), |minute| {
            minute.accepted
        });
        assert_eq!(five, [Some(1), None, None, Some(2), Some(2)]);
    }
}
