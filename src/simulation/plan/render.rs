//! Renders the report as JSON, or the requested sections as text.

use super::args::{PlanArgs, PlanSection};
use super::decision::{BreakEven, Comparison, CostVerdict, PolicyDecision, Priced};
use super::predict::Prediction;
use super::probability::ExpectedCount;
use super::report::{MaxCopies, PlanReport};
use super::simulation::RunInputs;
use super::sweep::{Sweep, chart};
use super::text::{count, money, percent, plain, spread, table, wrap};
use nuncio_domain::evidence::capability::{Dedupe, Lookup};

/// The output of `nuncio plan`, as text or JSON, without a trailing newline.
#[must_use]
pub fn run(args: &PlanArgs) -> String {
    let report = PlanReport::new(args);
    if args.json {
        // Plain structs of numbers and strings: this cannot fail, but if it did, say so in JSON.
        return serde_json::to_string_pretty(&report)
            .unwrap_or_else(|error| serde_json::json!({ "error": error.to_string() }).to_string());
    }
    text(&report, &args.show, args.over)
}

/// The parts asked for, in a fixed order.
fn text(report: &PlanReport, show: &[PlanSection], over: Sweep) -> String {
    let wants = |section| show.contains(&section) || show.contains(&PlanSection::All);
    let mut parts = Vec::new();
    if wants(PlanSection::Decision) {
        parts.push(decision(report, over));
    }
    if wants(PlanSection::Formulas) {
        parts.push(report.formulas.text(&report.situation));
    }
    if wants(PlanSection::Simulation) {
        parts.push(report.published_run.text("The published run"));
        if report.run.inputs != RunInputs::PUBLISHED {
            parts.push(report.run.text("The same with your rates"));
        }
    }
    if wants(PlanSection::Memory) {
        parts.push(report.memory.text());
    }
    if wants(PlanSection::Decision) || wants(PlanSection::Assumptions) {
        parts.push(assumptions(report));
    }
    if !wants(PlanSection::All) {
        parts.push(
            "More: --show formulas, simulation, memory or all; --over answer-loss; --json."
                .to_owned(),
        );
    }
    parts.join("\n\n")
}

fn decision(report: &PlanReport, over: Sweep) -> String {
    let heading = format!(
        "Cost per million by {} (▸ yours, * cheaper):",
        over.heading()
    );
    let series = report.sweeps.iter().find(|series| series.over == over);
    let chart = series.map_or_else(String::new, |series| chart(&series.points));
    [
        question(report),
        verdict(&report.decision),
        copies(report.most_copies),
        counts(&report.decision),
        format!(
            "The same channel, by what its provider promises (cost per million):\n{}",
            comparison(&report.comparison)
        ),
        format!("{}\n{}", wrap("", &heading), chart.trim_end()),
    ]
    .join("\n\n")
}

fn question(report: &PlanReport) -> String {
    let (at, prices) = (&report.situation, &report.prices);
    let provider = match report.provider {
        Some(known) => format!(
            "{}: {}, {}. {}",
            known.name,
            dedupe(at.dedupe),
            lookup(at.lookup),
            known.note
        ),
        None => format!("{}, {}.", dedupe(at.dedupe), lookup(at.lookup)),
    };
    let named = report.channel.as_ref().map_or_else(String::new, |it| {
        format!("{}, now {} through {}: ", it.name, it.policy, it.provider)
    });
    let losses = format!(
        "{named}{} of requests and {} of responses lost; the worker dies in {} of attempts; up to {} attempts.",
        percent(at.request_loss),
        percent(at.answer_loss),
        percent(at.crash),
        at.tries
    );
    let money = format!(
        "lost {}, doubled {}, parked {} ({} min of operator time at {}).",
        plain(prices.lost),
        plain(prices.doubled),
        plain(prices.parked()),
        plain(prices.parked_minutes),
        plain(prices.minute)
    );
    [
        wrap("Channel   ", &losses),
        wrap("Provider  ", &provider),
        wrap("Prices    ", &money),
    ]
    .join("\n")
}

fn dedupe(dedupe: Dedupe) -> String {
    match dedupe {
        Dedupe::None => "no idempotency keys".to_owned(),
        Dedupe::Replay { .. } | Dedupe::Tombstone { .. } | Dedupe::ClientId { .. } => {
            format!("idempotency keys ({dedupe})")
        }
    }
}

fn lookup(lookup: Lookup) -> String {
    match lookup {
        Lookup::None => "no log".to_owned(),
        Lookup::ByReference { .. } => format!("an exact log ({lookup})"),
        Lookup::ByRecipient { .. } => format!("a fuzzy log ({lookup})"),
    }
}

fn verdict(decision: &PolicyDecision) -> String {
    let cheaper = match decision.verdict {
        CostVerdict::Cheaper { policy, saves } => format!(
            "{policy} is cheaper: it saves {} per million messages.",
            money(saves)
        ),
        CostVerdict::Same => "Both policies cost the same here.".to_owned(),
    };
    let break_even = match decision.break_even {
        BreakEven::At { lost_price, ratio } => {
            let ratio = ratio.map(|ratio| format!(" ({} times a doubled one)", plain(ratio)));
            format!(
                "Both cost the same if a lost message costs {}{}: above that at-least-once is cheaper, below it \
                 at-most-once.",
                plain(lost_price),
                ratio.unwrap_or_default()
            )
        }
        BreakEven::Always { policy } => {
            format!("Whatever a lost message costs, {policy} never costs more.")
        }
        BreakEven::NoDifference => {
            "The policy makes no difference: every doubt is settled before it applies, or there is no second \
             attempt."
                .to_owned()
        }
    };
    wrap("", &format!("{cheaper} {break_even}"))
}

/// The worst-case number of copies of one message.
fn copies(max: MaxCopies) -> String {
    let times = |copies| match copies {
        1 => "once".to_owned(),
        copies => format!("{copies} times"),
    };
    let text = format!(
        "In the worst case, one recipient gets a message {} with at-most-once, and {} with at-least-once.",
        times(max.at_most_once),
        times(max.at_least_once)
    );
    wrap("", &text)
}

fn counts(decision: &PolicyDecision) -> String {
    let (once, again) = (&decision.at_most_once, &decision.at_least_once);
    let row = |name: &str, of: fn(&Prediction) -> ExpectedCount| {
        [
            name.to_owned(),
            spread(of(&once.counts)),
            spread(of(&again.counts)),
        ]
    };
    let cost =
        |name: &str, of: fn(&Priced) -> f64| [name.to_owned(), money(of(once)), money(of(again))];
    let rows = [
        row("requests made", |counts| counts.requests),
        row("messages received", |counts| counts.physically_sent),
        row("lost", |counts| counts.lost),
        row("  of them marked sent", |counts| counts.lost_unnoticed),
        row("doubled", |counts| counts.duplicates),
        row("sent again while in doubt", |counts| {
            counts.possible_duplicates
        }),
        row("parked for an operator", |counts| counts.parked),
        row("  of them received", |counts| counts.parked_delivered),
        row("  of them lost", |counts| counts.parked_lost),
        row("failed, proved not sent", |counts| counts.failed),
        [
            "hours of manual work".to_owned(),
            count(once.cost.person_hours),
            count(again.cost.person_hours),
        ],
        cost("cost of lost messages", |priced| priced.cost.lost),
        cost("cost of doubled messages", |priced| priced.cost.doubled),
        cost("cost of parked messages", |priced| priced.cost.parked),
        cost("total cost", |priced| priced.cost.total),
    ];
    table(
        ["per million messages", "at-most-once", "at-least-once"],
        rows,
    )
}

fn comparison(kinds: &[Comparison]) -> String {
    let rows = kinds.iter().map(|kind| {
        let cheaper = match kind.decision.verdict {
            CostVerdict::Cheaper { policy, .. } => policy.as_str(),
            CostVerdict::Same => "same",
        };
        [
            kind.provider.to_owned(),
            money(kind.decision.at_most_once.cost.total),
            money(kind.decision.at_least_once.cost.total),
            cheaper.to_owned(),
        ]
    });
    table(
        ["provider", "at-most-once", "at-least-once", "cheaper"],
        rows,
    )
}

fn assumptions(report: &PlanReport) -> String {
    let lines: Vec<_> = report
        .assumptions
        .iter()
        .map(|text| wrap("- ", text))
        .collect();
    format!("Assumptions:\n{}", lines.join("\n"))
}

#[cfg(test)]
#[path = "render_tests.rs"]
mod tests;
