//! The chart component: stacked columns over time. This module computes the geometry, and `parts/chart.html` draws it.
//!
//! Coordinates are percentages, so that the chart fills any width without distorting its labels.

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Serialize, Serializer};

use nuncio_output::format;

/// The value axis has at most this many intervals.
const MAX_GRID_STEPS: i64 = 4;

/// The time axis has at most this many labels, which fit on a phone.
const MAX_TIME_LABELS: i64 = 7;

/// The possible distances between time labels, in minutes.
const LABEL_MINUTES: [i64; 8] = [10, 30, 60, 240, 720, 1440, 2880, 10_080];

/// The share of its interval that a column fills.
const COLUMN_FILL: f64 = 0.8;

/// A chart. It is serialized as its data, or as its geometry for a template.
pub struct Chart(pub ChartData);

#[derive(Serialize)]
pub struct ChartData {
    pub title: &'static str,
    /// The values are levels, which cannot be added up over time.
    #[serde(skip)]
    pub is_gauge: bool,
    pub start: DateTime<Utc>,
    pub step_seconds: i64,
    /// From bottom to top.
    pub series: Vec<Series>,
}

#[derive(Serialize)]
pub struct Series {
    pub label: &'static str,
    /// The CSS class of its color.
    #[serde(skip)]
    pub color: &'static str,
    /// One for each step; `None` where nothing was recorded.
    pub values: Vec<Option<i64>>,
}

#[derive(Serialize)]
struct Geometry {
    title: &'static str,
    unit: String,
    legend: Vec<LegendEntry>,
    grid: Vec<AxisLabel>,
    times: Vec<AxisLabel>,
    /// The width of an interval, and the offset and width of the column in it.
    slot: f64,
    inset: f64,
    width: f64,
    columns: Vec<Column>,
}

#[derive(Serialize)]
struct LegendEntry {
    label: &'static str,
    color: &'static str,
    figure: String,
}

#[derive(Serialize)]
struct AxisLabel {
    at: f64,
    label: String,
}

#[derive(Serialize)]
struct Column {
    x: f64,
    time: String,
    /// Empty if nothing was recorded.
    parts: Vec<ColumnPart>,
}

#[derive(Serialize)]
struct ColumnPart {
    label: &'static str,
    color: &'static str,
    value: i64,
    y: f64,
    height: f64,
}

impl Serialize for Chart {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match minijinja::value::serializing_for_value() {
            true => self.0.geometry().serialize(serializer),
            false => self.0.serialize(serializer),
        }
    }
}

impl ChartData {
    fn geometry(&self) -> Geometry {
        let count = self.series.first().map_or(0, |one| one.values.len());
        let total = |index| self.values_at(index).map(|(_, value)| value).sum();
        let (step, top) = scale((0..count).map(total).max().unwrap_or(0));
        let slot = percent(1, count as i64);
        let interval = interval(self.step_seconds);
        let grid = (0..=top / step).map(|line| AxisLabel {
            at: percent(top - line * step, top),
            label: abbreviate(line * step),
        });
        Geometry {
            title: self.title,
            unit: match self.is_gauge {
                true => format!("peak per {interval}"),
                false => format!("per {interval}"),
            },
            legend: self.series.iter().map(|one| self.legend(one)).collect(),
            grid: grid.collect(),
            times: self.time_labels(count as i64),
            slot,
            inset: slot * (1.0 - COLUMN_FILL) / 2.0,
            width: slot * COLUMN_FILL,
            columns: (0..count).map(|at| self.column(at, count, top)).collect(),
        }
    }

    fn values_at(&self, index: usize) -> impl Iterator<Item = (&Series, i64)> {
        (self.series.iter()).filter_map(move |one| Some((one, (*one.values.get(index)?)?)))
    }

    fn time(&self, index: i64) -> DateTime<Utc> {
        self.start + TimeDelta::seconds(self.step_seconds * index)
    }

    fn legend(&self, series: &Series) -> LegendEntry {
        let known = || series.values.iter().flatten();
        LegendEntry {
            label: series.label,
            color: series.color,
            figure: match known().max() {
                None => "no data".to_owned(),
                Some(peak) if self.is_gauge => format!("peak {}", format::number(peak)),
                Some(_) => format::number(known().sum::<i64>()),
            },
        }
    }

    fn column(&self, index: usize, count: usize, top: i64) -> Column {
        let mut stacked = 0;
        let parts = self.values_at(index).map(|(series, value)| {
            stacked += value;
            ColumnPart {
                label: series.label,
                color: series.color,
                value,
                y: percent(top - stacked, top),
                height: percent(value, top),
            }
        });
        Column {
            x: percent(index as i64, count as i64),
            time: self.time(index as i64).format("%b %-d %H:%M").to_string(),
            parts: parts.collect(),
        }
    }

    /// Labels at round times. Midnight shows the date.
    fn time_labels(&self, count: i64) -> Vec<AxisLabel> {
        let mut distances = LABEL_MINUTES.iter().map(|minutes| minutes * 60);
        let distance = distances.find(|one| one * MAX_TIME_LABELS >= count * self.step_seconds);
        let is_round = |index: &i64| {
            distance.is_some_and(|distance| self.time(*index).timestamp() % distance == 0)
        };
        let labels = (0..count).filter(is_round).map(|index| {
            let time = self.time(index);
            let is_midnight = time.timestamp() % 86_400 == 0;
            let pattern = if is_midnight { "%b %-d" } else { "%H:%M" };
            AxisLabel {
                at: percent(index, count),
                label: time.format(pattern).to_string(),
            }
        });
        labels.collect()
    }
}

/// A round distance between grid lines, and the first multiple of it that covers `max`.
fn scale(max: i64) -> (i64, i64) {
    let mut steps = (0..18).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_i64.pow(power)));
    let step = steps.find(|step| step * MAX_GRID_STEPS >= max);
    let step = step.unwrap_or(max);
    (step, ((max + step - 1) / step).max(1) * step)
}

/// To three decimal places.
fn percent(part: i64, whole: i64) -> f64 {
    (part as f64 * 100_000.0 / whole.max(1) as f64).round() / 1000.0
}

/// "500", "1.5k", "20M".
fn abbreviate(value: i64) -> String {
    match value {
        1_000_000.. => format!("{}M", value as f64 / 1e6),
        1000.. => format!("{}k", value as f64 / 1e3),
        _ => value.to_string(),
    }
}

/// "minute", "30 minutes", "3 hours".
fn interval(seconds: i64) -> String {
    let (count, unit) = match seconds {
        86_400.. => (seconds / 86_400, "day"),
        3600.. => (seconds / 3600, "hour"),
        _ => (seconds / 60, "minute"),
    };
    match count {
        1 => unit.to_owned(),
        _ => format!("{count} {unit}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chart(series: [[Option<i64>; 4]; 2]) -> Geometry {
        let series = series.map(|values| Series {
            label: "Sent",
            color: "sent",
            values: values.into(),
        });
        let data = ChartData {
            title: "Outcomes",
            is_gauge: false,
            start: "2026-02-10T23:00:00Z".parse().expect("a time"),
            step_seconds: 1800,
            series: series.into(),
        };
        data.geometry()
    }

    fn labels(axis: &[AxisLabel]) -> Vec<(f64, &str)> {
        axis.iter().map(|one| (one.at, &*one.label)).collect()
    }

    #[test]
    fn series_are_stacked_on_round_axes() {
        let chart = chart([[Some(1000); 4], [Some(750); 4]]);
        let parts = chart.columns[0].parts.iter();
        let parts: Vec<_> = parts.map(|part| (part.y, part.height)).collect();
        assert_eq!(parts, [(50.0, 50.0), (12.5, 37.5)]);
        assert_eq!(labels(&chart.grid)[3..], [(25.0, "1.5k"), (0.0, "2k")]);
        assert_eq!(
            labels(&chart.times)[1..3],
            [(25.0, "23:30"), (50.0, "Feb 11")]
        );
        assert_eq!(chart.legend[1].figure, "3,000");
    }

    #[test]
    fn missing_data_differs_from_zero() {
        let chart = chart([[None, Some(0), Some(3), None], [None; 4]]);
        let known = chart.columns.iter().map(|one| !one.parts.is_empty());
        assert_eq!(known.collect::<Vec<_>>(), [false, true, true, false]);
        assert_eq!(chart.legend[1].figure, "no data");
    }

    #[test]
    fn the_value_axis_covers_every_maximum_in_few_steps() {
        for max in (0..3000).chain([999_999, 40_000_001]) {
            let (step, top) = scale(max);
            assert!(top >= max.max(1) && top / step <= MAX_GRID_STEPS, "{max}");
        }
    }
}
