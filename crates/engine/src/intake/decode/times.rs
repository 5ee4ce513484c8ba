//! Parses a message's times, with an offset or as local times in a time zone.

use chrono::{DateTime, Utc};

use super::{Rejection, reject_field};
use nuncio_domain::gate::hours::Hours;
use nuncio_domain::gate::send_window::SendWindow;
use nuncio_domain::gate::wall_clock;
use nuncio_domain::message::time::{ParsedTime, parse_time, was_never_set};
use nuncio_domain::time_zone::TimeZone;

/// The time fields as written.
#[derive(Clone, Copy, Default)]
pub(crate) struct TimeFields<'a> {
    pub(crate) send_at: Option<&'a str>,
    pub(crate) expires_at: Option<&'a str>,
    pub(crate) occurred_at: Option<&'a str>,
    /// The zone of times without an offset.
    pub(crate) time_zone: Option<&'a str>,
    /// Empty means none, but still justifies a zone: a rule may give every recipient a zone, and only some their hours.
    pub(crate) hours: Option<&'a str>,
}

/// The time fields in UTC.
pub(crate) struct MessageTimes {
    pub(crate) send_at: Option<DateTime<Utc>>,
    pub(crate) expires_at: Option<DateTime<Utc>>,
    pub(crate) occurred_at: Option<DateTime<Utc>>,
    /// The zone in which the channel's `send_window` applies.
    pub(crate) window_zone: Option<TimeZone>,
    pub(crate) hours: Option<Hours>,
}

impl TimeFields<'_> {
    /// Never guesses: a time without an offset needs a zone, and a zone needs such a time, hours or a send window.
    pub(crate) fn read(self, window: Option<&SendWindow>) -> Result<MessageTimes, Rejection> {
        let zone = self.time_zone.map(zone).transpose()?;
        let send_at = written("send_at", self.send_at)?;
        let expires_at = written("expires_at", self.expires_at)?;
        let provided = || [&send_at, &expires_at].into_iter().flatten();
        let all_have_offsets = provided().all(|time| matches!(time, ParsedTime::Moment(_)));
        let uses_zone = window.is_some() || self.hours.is_some();
        if zone.is_some() && !uses_zone && provided().next().is_some() && all_have_offsets {
            return reject_field(
                "bad_time",
                "time_zone",
                "\"time_zone\" applies only to a send_at or expires_at without an offset",
            );
        }
        Ok(MessageTimes {
            window_zone: zone.filter(|_| window.is_some()),
            hours: self
                .hours
                .filter(|text| !text.is_empty())
                .map(|text| hours(text, zone, window))
                .transpose()?,
            send_at: moment("send_at", send_at, zone)?,
            expires_at: moment("expires_at", expires_at, zone)?,
            // Needs an offset, so that it is unambiguous even when clocks go back.
            occurred_at: moment(
                "occurred_at",
                written("occurred_at", self.occurred_at)?,
                None,
            )?,
        })
    }
}

fn zone(name: &str) -> Result<TimeZone, Rejection> {
    match TimeZone::named(name) {
        Some(zone) => Ok(zone),
        None => reject_field(
            "bad_time",
            "time_zone",
            "\"time_zone\" is not an IANA time zone name, such as Europe/Berlin",
        ),
    }
}

fn hours(
    text: &str,
    zone: Option<TimeZone>,
    window: Option<&SendWindow>,
) -> Result<Hours, Rejection> {
    let reject =
        |problem: &str| reject_field::<Hours>("bad_time", "hours", format!("\"hours\" {problem}"));
    let Some(zone) = zone.or(window.map(|it| it.time_zone)) else {
        return reject("needs a time_zone, because the channel has no send_window");
    };
    match Hours::parse(text, zone) {
        None => reject("is not a range of local times, such as 08:00-21:00"),
        Some(hours) if window.is_some_and(|it| !hours.overlaps(it)) => {
            reject("never overlaps the channel's send_window: it would never be sent")
        }
        Some(hours) => Ok(hours),
    }
}

fn written(name: &str, text: Option<&str>) -> Result<Option<ParsedTime>, Rejection> {
    match text {
        None => Ok(None),
        Some(text) if was_never_set(text) => Ok(None),
        Some(text) => parse_time(text).map(Some).map_or_else(
            || {
                reject_field(
                    "bad_time",
                    name,
                    format!("\"{name}\" is not a time, such as 2027-01-31T09:00:00+01:00"),
                )
            },
            Ok,
        ),
    }
}

/// Parses a time from an envelope. An invalid one counts as absent.
pub fn instant(text: &str) -> Option<DateTime<Utc>> {
    match parse_time(text).filter(|_| !was_never_set(text))? {
        ParsedTime::Moment(moment) => Some(moment),
        ParsedTime::Local(_) => None,
    }
}

fn moment(
    name: &str,
    written: Option<ParsedTime>,
    zone: Option<TimeZone>,
) -> Result<Option<DateTime<Utc>>, Rejection> {
    let moment = match (written, zone) {
        (None, _) => return Ok(None),
        (Some(ParsedTime::Moment(moment)), _) => Some(moment),
        (Some(ParsedTime::Local(local)), Some(zone)) => wall_clock::moment(local, zone),
        (Some(ParsedTime::Local(_)), None) if name == "occurred_at" => {
            return reject_field(
                "bad_time",
                name,
                "\"occurred_at\" needs an offset, such as +01:00 or Z",
            );
        }
        (Some(ParsedTime::Local(_)), None) => {
            return reject_field(
                "bad_time",
                name,
                format!(
                    "\"{name}\" is a local time: give its offset, such as +01:00 or Z, or a time_zone"
                ),
            );
        }
    };
    match moment {
        Some(_) => Ok(moment),
        None => reject_field("bad_time", name, format!("\"{name}\" is out of range")),
    }
}
