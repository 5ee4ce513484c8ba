//! The periods that charts and statistics offer.

use std::time::Duration;

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};

use super::links::Tab;
use super::page::ConsoleError;
use nuncio_toml::values::unknown_name;

/// A period that ends now.
#[derive(Clone, Copy)]
pub struct Period {
    pub name: &'static str,
    length: TimeDelta,
    /// The interval of one column. It gives about 60 columns, from statistics that are kept long enough.
    pub step: TimeDelta,
}

const DAY: Period = Period::new("24h", 24, 30);

const PERIODS: [Period; 5] = [
    Period::new("1h", 1, 1),
    Period::new("6h", 6, 5),
    DAY,
    Period::new("7d", 7 * 24, 180),
    Period::new("30d", 30 * 24, 720),
];

impl Default for Period {
    fn default() -> Self {
        DAY
    }
}

impl Period {
    const fn new(name: &'static str, hours: i64, step_minutes: i64) -> Self {
        Self {
            name,
            length: TimeDelta::hours(hours),
            step: TimeDelta::minutes(step_minutes),
        }
    }

    pub fn parse(name: Option<&str>) -> Result<Self, ConsoleError> {
        let name = name.unwrap_or(DAY.name);
        let period = PERIODS.into_iter().find(|period| period.name == name);
        let names = PERIODS.map(|period| period.name);
        period.ok_or_else(|| ConsoleError::bad_request(unknown_name("period", name, names)))
    }

    /// The shortest that reaches back to `start`, or else the longest.
    pub fn since(start: DateTime<Utc>, now: DateTime<Utc>) -> Self {
        let [.., longest] = PERIODS;
        PERIODS
            .into_iter()
            .find(|period| period.start(now) < start)
            .unwrap_or(longest)
    }

    /// Rounded down to a whole step, so that a chart and the figures beside it count the same notifications.
    pub fn start(self, now: DateTime<Utc>) -> DateTime<Utc> {
        let start = now - self.length;
        start.duration_trunc(self.step).unwrap_or(start)
    }

    pub fn step_duration(self) -> Duration {
        self.step.to_std().unwrap_or_default()
    }

    /// Links to this page for each period.
    pub fn tabs(self, path: &str, params: &[(&str, &str)]) -> Vec<Tab> {
        let tab = |one: Self| {
            let params = [params, &[("period", one.name)]].concat();
            Tab::new(one.name, path, &params, one.name == self.name)
        };
        PERIODS.map(tab).into()
    }
}
