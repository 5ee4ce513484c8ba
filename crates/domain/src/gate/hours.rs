//! A message's own `hours`, and the times that both they and the channel's send window allow.

use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use super::send_window::{Period, SendWindow, overlap, parse_hours};
use crate::message::notification::Content;
use crate::time_zone::TimeZone;

/// How many days are searched for a time that both allow. A window's `except` may close it for a whole year.
const MAX_SEARCHED_DAYS: usize = 400;

/// The local times at which a message may be sent, on every day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StoredHours", try_from = "StoredHours")]
pub struct Hours(SendWindow);

/// Has its zone, so that it stays valid if the channel loses its window.
#[derive(Serialize, Deserialize)]
struct StoredHours {
    range: String,
    time_zone: String,
}

impl Hours {
    /// Parses `08:00-21:00`, like the `hours` of a send window.
    #[must_use]
    pub fn parse(text: &str, time_zone: TimeZone) -> Option<Self> {
        let (opens, closes) = parse_hours(text)?;
        Some(Self(SendWindow::daily(opens, closes, time_zone)))
    }

    /// Whether the window allows any of them, if both are in the same zone.
    #[must_use]
    pub fn overlaps(&self, window: &SendWindow) -> bool {
        // A change of the clocks could make them meet once a year.
        let Self(own) = self;
        let hours = Self(SendWindow::daily(own.opens, own.closes, TimeZone::UTC));
        let times = AllowedTimes {
            window: Some(window),
            zone: Some(TimeZone::UTC),
            hours: Some(&hours),
        };
        times.next_opening(DateTime::UNIX_EPOCH) != Opening::Never
    }
}

impl From<Hours> for StoredHours {
    fn from(Hours(own): Hours) -> Self {
        let closes = own.closes.format("%R").to_string();
        let closes = if closes == "00:00" { "24:00" } else { &closes };
        Self {
            range: format!("{}-{closes}", own.opens.format("%R")),
            time_zone: own.time_zone.name().to_owned(),
        }
    }
}

impl TryFrom<StoredHours> for Hours {
    type Error = &'static str;

    fn try_from(stored: StoredHours) -> Result<Self, Self::Error> {
        let zone = TimeZone::named(&stored.time_zone).ok_or("unknown time zone")?;
        Self::parse(&stored.range, zone).ok_or("invalid hours")
    }
}

/// When a message may be sent.
#[derive(Clone, Copy, Debug)]
pub struct AllowedTimes<'a> {
    pub window: Option<&'a SendWindow>,
    /// The message's own zone for `window`.
    pub zone: Option<TimeZone>,
    pub hours: Option<&'a Hours>,
}

/// The next time that [`AllowedTimes`] includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    Now,
    At(DateTime<Utc>),
    /// Intake refuses such hours, but the window may have changed since.
    Never,
}

impl<'a> AllowedTimes<'a> {
    #[must_use]
    pub fn of(window: Option<&'a SendWindow>, content: &'a Content) -> Self {
        Self {
            window,
            zone: content.time_zone,
            hours: content.hours.as_deref(),
        }
    }

    /// Whether it depends on the clock.
    #[must_use]
    pub const fn is_restricted(self) -> bool {
        self.window.is_some() || self.hours.is_some()
    }

    #[must_use]
    pub fn next_opening(self, now: DateTime<Utc>) -> Opening {
        match self.periods_after(now).next() {
            Some((opens, _)) if now < opens => Opening::At(opens),
            Some(_) => Opening::Now,
            None => Opening::Never,
        }
    }

    /// How much of `period` is allowed.
    #[must_use]
    pub fn open_time(self, period: Range<DateTime<Utc>>) -> Duration {
        overlap(self.periods_after(period.start), period)
    }

    fn periods_after(self, time: DateTime<Utc>) -> Box<dyn Iterator<Item = Period> + 'a> {
        let zone = self.zone;
        match (self.window, self.hours) {
            (None, None) => Box::new(std::iter::once((time, DateTime::<Utc>::MAX_UTC))),
            (Some(window), None) => Box::new(window.periods_after(time, zone)),
            (None, Some(Hours(own))) => Box::new(own.periods_after(time, None)),
            (Some(window), Some(Hours(own))) => {
                let days = own.periods_after(time, None).take(MAX_SEARCHED_DAYS);
                Box::new(days.flat_map(move |(start, end)| {
                    window
                        .periods_after(start.max(time), zone)
                        .take_while(move |(opens, _)| *opens < end)
                        .map(move |(opens, closes)| (opens.max(start), closes.min(end)))
                }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use chrono::{TimeDelta, Weekday};

    use super::*;

    fn hours(text: &str, zone: &str) -> Hours {
        Hours::parse(text, TimeZone::named(zone).expect("a zone")).expect("hours")
    }

    /// From Monday to Friday in Berlin.
    fn window(text: &str) -> SendWindow {
        let Hours(mut window) = hours(text, "Europe/Berlin");
        window
            .days
            .retain(|day| ![Weekday::Sat, Weekday::Sun].contains(day));
        window
    }

    #[test]
    fn a_message_waits_until_both_its_hours_and_the_window_allow_it() {
        #[rustfmt::skip]
        let table = [
            (None, "09:00-17:00", "2026-12-22T07:59", "2026-12-22T08:00"),
            (None, "09:00-17:00", "2026-12-22T15:59", "now"),
            (None, "09:00-17:00", "2026-12-22T16:00", "2026-12-23T08:00"),
            (None, "22:00-06:00", "2026-12-22T04:59", "now"),
            // The clocks skip 02:30, and then these hours as a whole.
            (None, "02:30-04:00", "2026-03-29T00:00", "2026-03-29T01:00"),
            (None, "02:10-02:50", "2026-03-29T00:00", "2026-03-30T00:10"),
            (Some("10:00-20:00"), "09:00-17:00", "2026-12-22T08:30", "2026-12-22T09:00"),
            (Some("10:00-20:00"), "09:00-17:00", "2026-12-22T15:59", "now"),
            (Some("10:00-20:00"), "09:00-17:00", "2026-12-22T16:00", "2026-12-23T09:00"),
            // They meet twice a day.
            (Some("05:00-23:00"), "22:00-06:00", "2026-12-22T05:00", "2026-12-22T21:00"),
            (Some("05:00-23:00"), "22:00-06:00", "2026-12-22T22:00", "2026-12-23T04:00"),
            // Daylight saving time begins on the weekend.
            (Some("08:00-21:00"), "09:00-17:00", "2026-03-27T16:00", "2026-03-30T07:00"),
            (Some("08:00-21:00"), "21:00-08:00", "2026-12-22T12:00", "never"),
        ];
        for (channel, own, now, expected) in table {
            let (window, own) = (channel.map(window), hours(own, "Europe/Berlin"));
            let times = AllowedTimes {
                window: window.as_ref(),
                zone: None,
                hours: Some(&own),
            };
            let found = match times.next_opening(format!("{now}:00Z").parse().expect("a time")) {
                Opening::Now => "now".to_owned(),
                Opening::At(at) => at.format("%FT%R").to_string(),
                Opening::Never => "never".to_owned(),
            };
            assert_eq!(found, expected, "{channel:?} {own:?} {now}");
            let overlaps = window.is_none_or(|window| own.overlaps(&window));
            assert_eq!(overlaps, expected != "never");
        }
    }

    /// Otherwise a message would wake up, and wait again.
    #[test]
    fn both_allow_every_opening_in_every_zone_and_hours_survive_storage() {
        let mut random = fastrand::Rng::with_seed(2);
        let zones: Vec<&str> = crate::time_zone::database().names().collect();
        for _ in 0..500 {
            let [channel, own] = [(); 2].map(|()| {
                let from = random.u32(..24);
                let to = (from + random.u32(..24)) % 24 + 1;
                format!("{from:02}:00-{to:02}:00").replace(&format!("-{from:02}"), "-24")
            });
            let zone = zones[random.usize(..zones.len())];
            let (window, own) = (window(&channel), hours(&own, zone));
            let stored = Hours::try_from(StoredHours::from(own.clone()));
            assert_eq!(stored.as_ref(), Ok(&own));
            if !own.overlaps(&window) {
                continue;
            }
            let times = AllowedTimes {
                window: Some(&window),
                zone: TimeZone::named(zone),
                hours: Some(&own),
            };
            let now = DateTime::UNIX_EPOCH + TimeDelta::minutes(random.i64(29_000_000..31_000_000));
            let opens = match times.next_opening(now) {
                Opening::Now => now,
                Opening::At(opens) => opens,
                Opening::Never => panic!("{channel} {own:?} {now}"),
            };
            assert_eq!(window.next_opening(opens, times.zone), None);
            assert_eq!(own.0.next_opening(opens, None), None);
            assert_eq!(times.next_opening(opens), Opening::Now);
        }
    }
}
