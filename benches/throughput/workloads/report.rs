//! The results as Markdown tables and as JSON.

use std::collections::BTreeMap;

use serde::Serialize;

use super::Subject;
use super::catalog::{Target, Workload};
use super::figure::{Figure, Sample, rounded};
use crate::figures::Spread;
use crate::machine::Machine;

/// Two runs of one build differ by about this factor, so a smaller miss proves nothing.
const NOISE: f64 = 1.1;

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) machine: Machine,
    pub(super) scale: f64,
    pub(super) concurrency: u16,
    pub(super) rounds: u64,
    #[serde(rename = "workloads")]
    pub(super) comparisons: Vec<Comparison>,
}

/// The results of one workload.
#[derive(Serialize)]
pub(super) struct Comparison {
    workload: String,
    /// This build comes first.
    subjects: Vec<Summary>,
    ratios: Vec<Ratio>,
}

#[derive(Serialize)]
struct Summary {
    name: String,
    figures: BTreeMap<Figure, Spread>,
}

/// A figure of this build, compared with another subject's if there is one.
#[derive(Serialize)]
struct Ratio {
    figure: Figure,
    against: Option<String>,
    value: f64,
    other_value: Option<f64>,
    /// The median of the ratios within each round. Absent if the other value is zero.
    ratio: Option<f64>,
    target: Option<Target>,
    verdict: Option<&'static str>,
}

impl Comparison {
    /// `samples` has one list of rounds for each subject.
    pub(super) fn new(
        workload: Workload,
        subjects: &[(String, Subject)],
        samples: &[Vec<Sample>],
    ) -> Self {
        let summarize = |((name, _), rounds): (&(String, Subject), &Vec<Sample>)| Summary {
            name: name.clone(),
            figures: spreads(rounds),
        };
        let summaries: Vec<Summary> = subjects.iter().zip(samples).map(summarize).collect();
        let mut ratios = Vec::new();
        for (index, (name, subject)) in subjects.iter().enumerate().skip(1) {
            let targets = BTreeMap::from_iter(workload.targets(subject));
            for (&figure, own) in &summaries[0].figures {
                let Some(other) = summaries[index].figures.get(&figure) else {
                    continue;
                };
                let rounds = samples[0].iter().zip(&samples[index]);
                let quotients = rounds.map(|(own, other)| own.get(figure) / other.get(figure));
                let ratio =
                    Spread::of(quotients.map(|quotient| quotient.is_finite().then_some(quotient)));
                let (ratio, target) = (
                    ratio.map(|spread| spread.median),
                    targets.get(&figure).copied(),
                );
                ratios.push(Ratio {
                    figure,
                    against: Some(name.clone()),
                    value: own.median,
                    other_value: Some(other.median),
                    ratio,
                    target,
                    verdict: target.and_then(|target| verdict(target, own.median, ratio)),
                });
            }
        }
        if let [(_, subject)] = subjects {
            ratios = without_baseline(&summaries[0], workload.targets(subject));
        }
        Self {
            workload: workload.to_string(),
            subjects: summaries,
            ratios,
        }
    }
}

/// The figures of the only subject, with the targets that need no other.
fn without_baseline(summary: &Summary, targets: Vec<(Figure, Target)>) -> Vec<Ratio> {
    let mut targets = BTreeMap::from_iter(targets);
    targets.retain(|_, target| matches!(target, Target::Max(_) | Target::Min(_)));
    let row = |(figure, own): (&Figure, &Spread)| {
        let target = targets.get(figure).copied();
        Ratio {
            figure: *figure,
            against: None,
            value: own.median,
            other_value: None,
            ratio: None,
            target,
            verdict: target.and_then(|target| verdict(target, own.median, None)),
        }
    };
    summary.figures.iter().map(row).collect()
}

/// The figures that every round has.
fn spreads(rounds: &[Sample]) -> BTreeMap<Figure, Spread> {
    let spread = |figure: &Figure| {
        let values = rounds.iter().map(|round| round.0.get(figure).copied());
        Some((*figure, Spread::of(values)?))
    };
    rounds[0].0.keys().filter_map(spread).collect()
}

fn verdict(target: Target, value: f64, ratio: Option<f64>) -> Option<&'static str> {
    let excess = match target {
        Target::Max(max) => value / max,
        Target::Min(min) => min / value,
        Target::MaxRatio(max) => ratio? / max,
        Target::MinRatio(min) => min / ratio?,
    };
    Some(match excess {
        ..=1.0 => "met",
        ..=NOISE => "missed by under 10 %",
        _ => "missed",
    })
}

impl Report {
    pub(super) fn print(&self, as_json: bool) -> anyhow::Result<()> {
        let text = format!(
            "\n{}\nScale {}, concurrency {}, rounds {}\n\n{}\n{}",
            self.machine,
            self.scale,
            self.concurrency,
            self.rounds,
            self.cost_table(),
            self.target_table()
        );
        print_report(&text, self, as_json)
    }

    /// The figures that all workloads share.
    fn cost_table(&self) -> String {
        let labels = Figure::COMMON.map(Figure::label).join(" | ");
        let mut table = header(&format!("workload | worker | {labels}"));
        for comparison in &self.comparisons {
            for (index, subject) in comparison.subjects.iter().enumerate() {
                let medians =
                    Figure::COMMON.map(|figure| Some(subject.figures.get(&figure)?.median));
                if medians.iter().any(Option::is_some) {
                    let cells = medians.map(cell).join(" | ");
                    table += &format!(
                        "| {} | {} | {cells} |\n",
                        comparison.title(index),
                        subject.name
                    );
                }
            }
        }
        table
    }

    /// The figures that have a target, or are specific to a workload.
    fn target_table(&self) -> String {
        let mut table = header("workload | figure | nuncio | compared with | ratio | target");
        for comparison in &self.comparisons {
            let is_shown =
                |ratio: &&Ratio| ratio.target.is_some() || !Figure::COMMON.contains(&ratio.figure);
            for (index, ratio) in comparison.ratios.iter().filter(is_shown).enumerate() {
                let target = ratio.target.map(|target| match target {
                    Target::Max(max) => format!("≤ {max}"),
                    Target::Min(min) => format!("≥ {min}"),
                    Target::MaxRatio(max) => format!("ratio ≤ {max:.2}"),
                    Target::MinRatio(min) => format!("ratio ≥ {min}"),
                });
                let target = target
                    .map(|target| format!("{target}: {}", ratio.verdict.unwrap_or("unknown")));
                let other = ratio
                    .against
                    .as_ref()
                    .map(|name| format!("{name}: {}", cell(ratio.other_value)));
                table += &format!(
                    "| {} | {} | {} | {} | {} | {} |\n",
                    comparison.title(index),
                    ratio.figure.label(),
                    rounded(ratio.value),
                    other.unwrap_or_default(),
                    cell(ratio.ratio),
                    target.unwrap_or_default(),
                );
            }
        }
        table
    }
}

impl Comparison {
    /// The workload's name, in its first row only.
    fn title(&self, row: usize) -> String {
        match row {
            0 => format!("`{}`", self.workload),
            _ => String::new(),
        }
    }
}

/// With `as_json`, the text goes to standard error.
pub(super) fn print_report(
    text: &str,
    report: &impl Serialize,
    as_json: bool,
) -> anyhow::Result<()> {
    if as_json {
        eprint!("{text}");
        println!("{}", serde_json::to_string_pretty(report)?);
    } else {
        print!("{text}");
    }
    Ok(())
}

pub(super) fn header(labels: &str) -> String {
    format!(
        "| {labels} |\n|{}\n",
        "---|".repeat(labels.split('|').count())
    )
}

pub(super) fn cell(value: Option<f64>) -> String {
    value.map_or_else(|| "–".to_owned(), rounded)
}
