//! Determines the zone and the date order of an export's times. Pure.

use chrono::{DateTime, Utc};

use super::reader::ExportReader;
use super::times::{DateOrder, TimeParts, Zone, order_of};
use crate::field::Field;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};

/// How the times of a file are read.
#[derive(Default)]
pub(super) struct TimeReader {
    pub(super) order: Option<DateOrder>,
    zone: Option<Zone>,
    /// Why they cannot be read, and the remedy.
    pub(super) problem: Option<RichText>,
}

impl TimeReader {
    pub(super) fn read(&self, stamp: TimeParts) -> Option<DateTime<Utc>> {
        stamp.at(self.order, self.zone)
    }
}

impl ExportReader<'_> {
    /// The reader for these times of the file.
    pub(super) fn time_reader(&self, stamps: &[Option<TimeParts>]) -> TimeReader {
        self.detect_times(stamps)
            .unwrap_or_else(|problem| TimeReader {
                problem: Some(problem),
                ..TimeReader::default()
            })
    }

    fn detect_times(&self, stamps: &[Option<TimeParts>]) -> Result<TimeReader, RichText> {
        let column = *self
            .columns
            .time
            .first()
            .ok_or("no column has both a date and a time of day")?;
        let name = &self.table.columns[column];
        let stamps = || stamps.iter().flatten().copied();
        let stated = self
            .table
            .zone(column)
            .filter(|_| !stamps().any(|stamp| stamp.has_unknown_zone));
        let has_zones = stamps().all(|stamp| stamp.offset.is_some());
        let zone = self
            .hints
            .zone
            .or(stated)
            .or(has_zones.then_some(Zone::UTC));
        let order = match (self.hints.order, order_of(stamps())) {
            (order @ Some(_), _) | (None, Ok(order)) => order,
            (None, Err(())) => {
                // UTC is used only to compare days, never to read a time.
                let near = order_near_requests(stamps, zone.unwrap_or(Zone::UTC), self.requested);
                Some(near.ok_or_else(|| {
                    text![
                        format!("{name} has dates that may begin with the day or the month: give "),
                        Field::Dates,
                        " day-first or month-first"
                    ]
                })?)
            }
        };
        let problem = zone.is_none().then(|| {
            text![
                format!("{name} has times with a missing or ambiguous zone: give "),
                Field::Zone,
                ", such as UTC, +01:00 or Europe/Berlin"
            ]
        });
        Ok(TimeReader {
            order,
            zone,
            problem,
        })
    }
}

/// The date order that puts the file near the requests, if only one does.
fn order_near_requests<I: Iterator<Item = TimeParts>>(
    stamps: impl Fn() -> I,
    zone: Zone,
    rows: &[Row],
) -> Option<DateOrder> {
    let day = chrono::TimeDelta::days(1);
    let requests = rows
        .iter()
        .map(|row| row.last_request_at.unwrap_or(row.accepted_at));
    let (first, last) = (requests.clone().min()? - day, requests.max()? + day);
    let is_near = |order: &DateOrder| {
        let near = |at: DateTime<Utc>| (first..=last).contains(&at);
        stamps().all(|stamp| stamp.at(Some(*order), Some(zone)).is_some_and(near))
    };
    let mut orders = [DateOrder::DayFirst, DateOrder::MonthFirst]
        .into_iter()
        .filter(is_near);
    match (orders.next(), orders.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}
