//! The local times at which a channel may send (quiet hours).

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, Datelike as _, NaiveDate, NaiveTime, Utc, Weekday};

use super::wall_clock;
use crate::time_zone::TimeZone;

/// The start of an open period, and its exclusive end.
pub(super) type Period = (DateTime<Utc>, DateTime<Utc>);

/// A channel's `send_window`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendWindow {
    /// When it opens each day.
    pub opens: NaiveTime,
    /// When it closes, exclusive. If this is not after `opens`, it closes on the next day.
    pub closes: NaiveTime,
    /// The days on which it opens; at least one.
    pub days: Vec<Weekday>,
    /// Dates on which it does not open, such as public holidays.
    pub except: BTreeSet<NaiveDate>,
    /// The zone for messages without their own.
    pub time_zone: TimeZone,
}

impl SendWindow {
    /// A window that opens on every day.
    #[must_use]
    pub fn daily(opens: NaiveTime, closes: NaiveTime, time_zone: TimeZone) -> Self {
        Self {
            opens,
            closes,
            days: Vec::from_iter((0..7_u8).filter_map(|day| Weekday::try_from(day).ok())),
            except: BTreeSet::new(),
            time_zone,
        }
    }

    /// When it opens next for a recipient in `zone`, or `None` if it is open at `now`.
    #[must_use]
    pub fn next_opening(
        &self,
        now: DateTime<Utc>,
        zone: Option<TimeZone>,
    ) -> Option<DateTime<Utc>> {
        let (opens, _) = self.periods_after(now, zone).next()?;
        (now < opens).then_some(opens)
    }

    /// How long it is open during `period`.
    #[must_use]
    pub fn open_time(&self, period: Range<DateTime<Utc>>, zone: Option<TimeZone>) -> Duration {
        overlap(self.periods_after(period.start, zone), period)
    }

    /// The open periods that end after `time`. `except` is finite, so there is always a next one.
    pub(super) fn periods_after(
        &self,
        time: DateTime<Utc>,
        zone: Option<TimeZone>,
    ) -> impl Iterator<Item = Period> {
        let zone = zone.unwrap_or(self.time_zone);
        let today = wall_clock::local(time, zone).date();
        // Yesterday's window may still be open.
        let dates = today.pred_opt().unwrap_or(today).iter_days();
        dates
            .filter(move |date| self.days.contains(&date.weekday()) && !self.except.contains(date))
            .filter_map(move |date| self.on(date, zone))
            // A change to daylight saving time can skip a whole window.
            .filter(move |(opens, closes)| opens < closes && time < *closes)
    }

    fn on(&self, date: NaiveDate, zone: TimeZone) -> Option<Period> {
        let last_date = match self.closes > self.opens {
            true => date,
            false => date.succ_opt()?,
        };
        let opens = wall_clock::moment(date.and_time(self.opens), zone)?;
        let closes = wall_clock::moment(last_date.and_time(self.closes), zone)?;
        Some((opens, closes))
    }

    /// When it closes next in its own time zone, or `None` if it stays open for a week.
    #[must_use]
    pub fn next_closing(&self, now: DateTime<Utc>) -> Option<DateTime<Utc>> {
        // One day's window may end as the next begins.
        self.periods_after(now, None)
            .take(7)
            .map(|(_, closes)| closes)
            .find(|closes| self.next_opening(*closes, None).is_some())
    }
}

/// How much of `range` these ascending periods cover.
pub(super) fn overlap(
    periods: impl Iterator<Item = Period>,
    range: Range<DateTime<Utc>>,
) -> Duration {
    periods
        .take_while(|(opens, _)| *opens < range.end)
        .filter_map(|(opens, closes)| {
            (closes.min(range.end) - opens.max(range.start))
                .to_std()
                .ok()
        })
        .sum()
}

/// Parses `08:00-21:00`. The end may be `24:00`.
#[must_use]
pub fn parse_hours(text: &str) -> Option<(NaiveTime, NaiveTime)> {
    let time = |text: &str| NaiveTime::parse_from_str(text.trim(), "%H:%M").ok();
    let (opens, closes) = text.split_once(['-', '–'])?;
    let opens = time(opens)?;
    match closes.trim() {
        "24:00" => Some((opens, NaiveTime::MIN)),
        // Equal times could mean always or never.
        closes => Some((opens, time(closes).filter(|closes| *closes != opens)?)),
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;

    const WEEK: [Weekday; 7] = {
        use Weekday::{Fri, Mon, Sat, Sun, Thu, Tue, Wed};
        [Mon, Tue, Wed, Thu, Fri, Sat, Sun]
    };

    fn window(hours: &str, days: &[Weekday]) -> SendWindow {
        let (opens, closes) = parse_hours(hours).expect("hours");
        SendWindow {
            opens,
            closes,
            days: days.to_vec(),
            except: ["2026-12-25".parse().expect("a date")].into(),
            time_zone: TimeZone::named("Europe/Berlin").expect("a zone"),
        }
    }

    fn opening(window: &SendWindow, now: &str, zone: Option<TimeZone>) -> String {
        let now = format!("{now}:00Z").parse().expect("a time");
        let opening = window.next_opening(now, zone);
        opening.map_or("open".into(), |at| at.format("%FT%R").to_string())
    }

    #[test]
    fn open_time_skips_nights_weekends_and_holidays() {
        let thursday: DateTime<Utc> = "2026-12-24T19:00:00+01:00".parse().expect("a time");
        for (hours, expected) in [(0, 0), (1, 1), (12, 2), (85, 2), (86, 3), (110, 16)] {
            let period = thursday..thursday + TimeDelta::hours(hours);
            let open = window("08:00-21:00", &WEEK[..5]).open_time(period, None);
            assert_eq!(open.as_secs(), expected * 3600, "{hours}");
        }
    }

    #[test]
    fn a_window_opens_at_the_next_allowed_local_time() {
        let new_york = TimeZone::named("America/New_York");
        let weekdays = window("08:00-21:00", &WEEK[..5]);
        for (now, zone, expected) in [
            ("2026-12-22T06:59", None, "2026-12-22T07:00"),
            ("2026-12-22T07:00", None, "open"),
            ("2026-12-22T19:59", None, "open"),
            ("2026-12-22T20:00", None, "2026-12-23T07:00"),
            ("2026-12-22T20:00", new_york, "open"),
            ("2026-12-22T07:00", new_york, "2026-12-22T13:00"),
            // A holiday, then a weekend.
            ("2026-12-24T20:00", None, "2026-12-28T07:00"),
            // Daylight saving time begins in between.
            ("2026-03-27T20:00", None, "2026-03-30T06:00"),
        ] {
            assert_eq!(opening(&weekdays, now, zone), expected, "{now} {zone:?}");
        }
    }

    #[test]
    fn a_window_past_midnight_belongs_to_the_day_on_which_it_opens() {
        let night = window("22:00-06:00", &[Weekday::Mon]);
        assert_eq!(opening(&night, "2026-12-22T04:59", None), "open");
        assert_eq!(
            opening(&night, "2026-12-22T05:00", None),
            "2026-12-28T21:00"
        );
        let all_day = window("00:00-24:00", &[Weekday::Mon]);
        assert_eq!(opening(&all_day, "2026-12-21T22:59", None), "open");
    }

    #[test]
    fn ambiguous_hours_are_rejected() {
        for text in ["", "8-21", "08:00", "08:00-08:00", "24:00-06:00", "8am-9pm"] {
            assert_eq!(parse_hours(text), None, "{text}");
        }
    }

    /// Otherwise a message would wake up, find the window closed, and wait again.
    #[test]
    fn a_window_is_open_at_every_opening_in_every_zone() {
        let mut random = fastrand::Rng::with_seed(1);
        let zones: Vec<&str> = crate::time_zone::database().names().collect();
        for _ in 0..5000 {
            let (from, length) = (random.u32(..24), random.u32(1..24));
            let hours = format!("{from:02}:30-{:02}:30", (from + length) % 24);
            let window = window(&hours, &WEEK[random.usize(..7)..]);
            let zone = TimeZone::named(zones[random.usize(..zones.len())]);
            let now = DateTime::UNIX_EPOCH + TimeDelta::minutes(random.i64(29_000_000..31_000_000));
            if let Some(opens) = window.next_opening(now, zone) {
                assert!(now < opens && opens < now + TimeDelta::days(16));
                assert_eq!(window.next_opening(opens, zone), None, "{hours} {zone:?}");
            }
        }
    }

    #[test]
    fn a_window_closes_only_where_no_other_follows_at_once() {
        // A Thursday.
        let now = DateTime::UNIX_EPOCH + TimeDelta::hours(12);
        for (hours, days, expected) in [
            ("09:00-20:00", 7, Some(8)),
            ("00:00-24:00", 5, Some(36)),
            ("00:00-24:00", 7, None),
        ] {
            let time_zone = TimeZone::named("UTC").expect("a zone");
            let window = SendWindow {
                time_zone,
                ..window(hours, &WEEK[..days])
            };
            assert_eq!(
                window.next_closing(now).map(|at| (at - now).num_hours()),
                expected
            );
        }
    }
}
