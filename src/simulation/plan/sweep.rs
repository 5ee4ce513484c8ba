//! The same decision over a range of one input, and its chart: is the other policy cheaper nearby?

use std::fmt::Write as _;

use clap::ValueEnum;
use serde::Serialize;

use super::decision::{Prices, decide};
use super::probability::Probability;
use super::situation::Situation;
use super::text::{MIN_SHOWN, money, percent, plain};

/// The input to vary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sweep {
    /// The price of a lost message against that of a doubled one
    PriceRatio,
    /// How many responses get lost (what at-least-once pays for)
    AnswerLoss,
    /// How many requests get lost (what at-most-once pays for)
    RequestLoss,
    /// How often a worker dies with the message in flight
    Crash,
}

impl Sweep {
    pub const ALL: [Self; 4] = [
        Self::PriceRatio,
        Self::AnswerLoss,
        Self::RequestLoss,
        Self::Crash,
    ];

    /// What moves, as the chart's heading says it.
    #[must_use]
    pub const fn heading(self) -> &'static str {
        match self {
            Self::PriceRatio => "price of a lost : a doubled message",
            Self::AnswerLoss => "share of responses lost",
            Self::RequestLoss => "share of requests lost",
            Self::Crash => "share of attempts in which the worker dies",
        }
    }
}

/// One value of the input that moves.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SweepPoint {
    /// The value, written for the chart.
    pub label: String,
    /// The value: a probability, or the price of a lost message.
    pub value: f64,
    /// Whether it is the value that was asked about.
    pub given: bool,
    /// Cost per million messages under at-most-once.
    pub at_most_once: f64,
    /// Cost per million messages under at-least-once.
    pub at_least_once: f64,
}

/// Decides at an eighth to eight times the given value, doubling. A value of 0 is swept from
/// 0.01 (a probability: 0.01 %) instead, and probabilities above one half are left out.
#[must_use]
pub fn sweep(over: Sweep, situation: &Situation, prices: &Prices) -> Vec<SweepPoint> {
    let centre = match over {
        Sweep::PriceRatio => prices.lost,
        Sweep::AnswerLoss => situation.answer_loss.get(),
        Sweep::RequestLoss => situation.request_loss.get(),
        Sweep::Crash => situation.crash.get(),
    };
    let start = match over {
        _ if centre > 0.0 => centre / 8.0,
        Sweep::PriceRatio => 0.01,
        Sweep::AnswerLoss | Sweep::RequestLoss | Sweep::Crash => 0.0001,
    };
    (0..7)
        .map(|step| start * f64::from(1 << step))
        .filter(|value| over == Sweep::PriceRatio || *value <= 0.5 || *value == centre)
        .map(|value| point(over, value, value == centre, situation, prices))
        .collect()
}

fn point(
    over: Sweep,
    value: f64,
    given: bool,
    situation: &Situation,
    prices: &Prices,
) -> SweepPoint {
    let (mut situation, mut prices) = (*situation, *prices);
    let chance = Probability::clamped(value);
    match over {
        Sweep::PriceRatio => prices.lost = value,
        Sweep::AnswerLoss => situation.answer_loss = chance,
        Sweep::RequestLoss => situation.request_loss = chance,
        Sweep::Crash => situation.crash = chance,
    }
    let label = match over {
        Sweep::PriceRatio if prices.doubled > 0.0 => ratio(value / prices.doubled),
        Sweep::PriceRatio => plain(value),
        Sweep::AnswerLoss | Sweep::RequestLoss | Sweep::Crash => percent(chance),
    };
    let decision = decide(&situation, &prices);
    SweepPoint {
        label,
        value,
        given,
        at_most_once: decision.at_most_once.cost.total,
        at_least_once: decision.at_least_once.cost.total,
    }
}

/// `4:1`, or `1:64` rather than `0.016:1`.
fn ratio(ratio: f64) -> String {
    if ratio > 0.0 && ratio < 1.0 {
        format!("1:{}", plain(1.0 / ratio))
    } else {
        format!("{}:1", plain(ratio))
    }
}

/// Cells per bar. Label 10, two bars with their figures, marks and gaps: 78 columns in all.
const BAR: u32 = 20;
const EIGHTHS: [char; 8] = [' ', '▏', '▎', '▍', '▌', '▋', '▊', '▉'];

/// Draws both policies as bars on one scale, a line per point, at most 80 columns wide: `▸` at the given
/// value, `*` at the cheaper policy.
#[must_use]
pub fn chart(points: &[SweepPoint]) -> String {
    let max = points
        .iter()
        .flat_map(|point| [point.at_most_once, point.at_least_once])
        .filter(|cost| *cost >= MIN_SHOWN)
        .fold(0.0, f64::max);
    let mut text = format!(
        "  {:>10}  {:<32}  {}\n",
        "", "at-most-once", "at-least-once"
    );
    for point in points {
        let (once, again) = (point.at_most_once, point.at_least_once);
        let near = (once - again).abs() <= 1e-6 * once.max(again) || once.max(again) < MIN_SHOWN;
        let star = |cheaper: bool| if cheaper && !near { '*' } else { ' ' };
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "{} {:>10}  {}  {}",
            if point.given { '▸' } else { ' ' },
            point.label,
            column(once, max, star(once < again)),
            column(again, max, star(again < once)).trim_end(),
        );
    }
    text
}

/// A bar, its figure and its mark: 32 columns, unless the figure needs more than 10.
fn column(value: f64, max: f64, mark: char) -> String {
    let figure = format!("{}{mark}", money(value));
    let bar = bar(value, max);
    let room = 32_usize.saturating_sub(bar.chars().count() + 1);
    format!("{bar} {figure:<room$}")
}

/// `value` in eighths of a cell, so that `max` fills the bar.
fn bar(value: f64, max: f64) -> String {
    if max <= 0.0 {
        return String::new();
    }
    let filled = (1..=BAR * 8)
        .take_while(|eighth| f64::from(*eighth) * max <= value * f64::from(BAR * 8))
        .count();
    let mut bar = "█".repeat(filled / 8);
    match EIGHTHS.get(filled % 8) {
        Some(part) if *part != ' ' => bar.push(*part),
        // Something is not nothing, however short its bar.
        Some(_) | None if filled == 0 && value > 0.0 => bar.push('▏'),
        Some(_) | None => {}
    }
    bar
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::evidence::capability::{Dedupe, Lookup};

    fn point(at_most_once: f64, at_least_once: f64) -> SweepPoint {
        SweepPoint {
            label: "1:1".into(),
            value: 1.0,
            given: true,
            at_most_once,
            at_least_once,
        }
    }

    #[test]
    fn the_greatest_value_fills_the_bar_and_half_of_it_fills_half() {
        assert_eq!(bar(80.0, 80.0), "█".repeat(20));
        assert_eq!(bar(40.0, 80.0), "█".repeat(10));
        assert_eq!(bar(1.0, 80.0), "▎");
        assert_eq!(
            (bar(0.0, 80.0).as_str(), bar(0.001, 80.0).as_str()),
            ("", "▏")
        );
    }

    #[test]
    fn a_chart_of_costs_that_round_to_zero_has_no_bars() {
        let text = chart(&[point(0.0, 0.0), point(0.001, 0.004)]);
        assert!(!text.contains(['█', '▏', '*']), "{text}");
    }

    #[test]
    fn the_cheaper_policy_has_the_star() {
        let text = chart(&[point(10.0, 20.0)]);
        assert!(text.contains("10*") && !text.contains("20*"), "{text}");
    }

    #[test]
    fn no_line_is_wider_than_eighty_columns() {
        for value in [0.0, 0.5, 1.0, 999_999.0, 123_456_789.0, 1e14, 1e300] {
            for line in chart(&[point(value, value / 3.0), point(value / 7.0, value)]).lines() {
                assert!(line.chars().count() <= 80, "{line}");
            }
        }
    }

    #[test]
    fn every_sweep_rises_and_marks_the_given_value_once() {
        let prices = Prices {
            lost: 3.0,
            doubled: 1.0,
            parked_minutes: 1.0,
            minute: 1.0,
        };
        let [lost, response_lost, crash] = [0.4, 0.3, 0.001].map(Probability::clamped);
        let situation = Situation {
            crash,
            ..Situation::new(Dedupe::None, Lookup::None, lost, response_lost)
        };
        for over in Sweep::ALL {
            let points = sweep(over, &situation, &prices);
            assert!(points.is_sorted_by(|a, b| a.value < b.value), "{over:?}");
            let given = points.iter().filter(|point| point.given).count();
            assert_eq!(given, 1, "{over:?}");
            let rises = points.is_sorted_by(|a, b| a.at_most_once <= b.at_most_once);
            assert!(rises, "{over:?}");
        }
    }
}
