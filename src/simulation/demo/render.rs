//! The demo's result as text, with suggested next commands.

use std::path::PathBuf;

use super::channels::CONCURRENCY;
use super::promise::kept;
use super::report::{ChannelReport, DemoReport};
use crate::simulation::plan::ExpectedCount;
use nuncio_output::table::{align_right, table};

const HEADER: [&str; 9] = [
    "channel",
    "published",
    "rows",
    "physically sent",
    "lost",
    "duplicates",
    "parked",
    "requests",
    "promise held",
];

/// Everything that is printed at the end.
pub(super) fn text(report: &DemoReport) -> String {
    let parts = [
        setting(report),
        measured(report),
        promises(report),
        note(report),
        ways(report),
        reconciled(report),
        next(report),
        format!(
            "To send a message of your own, and read it in an inbox:\n  {} dev",
            program().display()
        ),
    ];
    parts.join("\n\n")
}

fn setting(report: &DemoReport) -> String {
    let args = &report.args;
    let channels = report.channels.iter();
    let throttled: u64 = channels.map(|channel| channel.observed.throttled).sum();
    let percent = |share: f64| format!("{:.0} %", share * 100.0);
    format!(
        "3 × {} notifications through RabbitMQ; {} of requests and {} of responses lost (seed {}); {} in mid-flight; {:.0} s.\n\
         Provider limits, unknown to the workers: sends {}, lookups {}. Throttled sends, not counted below: {throttled}.",
        args.messages,
        percent(args.drop.get()),
        percent(args.cut.get()),
        args.seed,
        match report.killed {
            0 => "no worker killed".to_owned(),
            1 => "a worker killed once".to_owned(),
            n => format!("workers killed {n} times"),
        },
        report.seconds,
        args.send_limit,
        args.log_limit,
    )
}

/// Two lines a channel: what was measured, and what was predicted.
fn measured(report: &DemoReport) -> String {
    let mut table = table(HEADER);
    for result in &report.channels {
        let ChannelReport {
            observed, counts, ..
        } = result;
        table.add_row([
            result.channel.name.to_owned(),
            observed.published.to_string(),
            counts.rows.to_string(),
            counts.physically_sent.to_string(),
            counts.lost.to_string(),
            counts.duplicates.to_string(),
            counts.parked.to_string(),
            observed.requests.to_string(),
            if result.held() { "yes" } else { "NO" }.to_owned(),
        ]);
        let predicted = &result.predicted;
        let out = ExpectedCount {
            mean: f64::from(predicted.messages) - predicted.lost.mean,
            sd: predicted.lost.sd,
        };
        table.add_row([
            "  predicted".to_owned(),
            String::new(),
            String::new(),
            spread(out),
            spread(predicted.lost),
            spread(predicted.duplicates),
            spread(predicted.parked),
            spread(predicted.requests),
            String::new(),
        ]);
    }
    align_right(&mut table, 1);
    table.trim_fmt()
}

fn spread(expected: ExpectedCount) -> String {
    if expected.sd < 0.05 {
        format!("{:.0}", expected.mean)
    } else {
        format!("{:.0} ± {:.0}", expected.mean, expected.sd.max(1.0))
    }
}

fn promises(report: &DemoReport) -> String {
    let lines: Vec<String> = report.channels.iter().map(promise).collect();
    lines.join("\n")
}

fn promise(result: &ChannelReport) -> String {
    let name = result.channel.name;
    let provider = result.channel.capability();
    if !result.held() {
        let breaches: Vec<String> = result.breaches.iter().map(ToString::to_string).collect();
        return format!("{name} ({provider}): BROKEN: {}.", breaches.join("; "));
    }
    let kept = kept(result.channel.promise, &result.counts);
    format!("{name} ({provider}): held: {kept}. {}", proofs(result))
}

fn proofs(result: &ChannelReport) -> String {
    let label = |(proof, count): (&String, &u64)| {
        let label = match proof.as_str() {
            "answer" => "the response",
            "replay" => "a replay under the same key",
            "look_up" => "the provider's log",
            other => other,
        };
        format!("{count} by {label}")
    };
    let proofs: Vec<String> = result.counts.proofs.iter().map(label).collect();
    format!("Proved sent: {}.", proofs.join(", "))
}

fn note(report: &DemoReport) -> String {
    let mut text = "Predicted: the mean of `nuncio plan` ± one standard deviation (19 of 20 counts lie within two).".to_owned();
    if report.killed > 0 {
        text += &format!(
            "\nThe prediction ignores killed workers. Each kill leaves up to {CONCURRENCY} more messages in doubt per channel, here up to {}\nin all. at-most-once parks them, at-least-once sends them again.",
            report.doubt_by_kills(),
        );
    }
    text
}

fn ways(report: &DemoReport) -> String {
    let ways = report.ways.iter().map(|way| {
        format!(
            "\n  {:18} {} after {} ms",
            way.name, way.event, way.milliseconds
        )
    });
    let ways: String = ways.collect();
    format!(
        "One notification through each intake, without faults, and the status event that the application received:{ways}"
    )
}

/// What nuncio found in each log, beside what the provider counted.
fn reconciled(report: &DemoReport) -> String {
    let mut table = table([
        "channel",
        "in the log",
        "duplicates found",
        "provider's count",
        "parked, found sent",
        "provider's count",
    ]);
    for result in &report.channels {
        let (Some(found), counts) = (&result.observed.reconciled, &result.counts) else {
            continue;
        };
        let numbers = [
            found.log_messages,
            found.extra_copies,
            counts.duplicates,
            found.settled,
            counts.parked_but_sent,
        ];
        table.add_row(
            [result.channel.name.to_owned()]
                .into_iter()
                .chain(numbers.map(|number| number.to_string())),
        );
    }
    align_right(&mut table, 1);
    format!(
        "`nuncio reconcile --full --dry-run` then compared each provider's whole log with the ledger:\n{}",
        table.trim_fmt()
    )
}

/// Commands to copy.
fn next(report: &DemoReport) -> String {
    if !report.kept {
        return "The demo has removed its database and queues. To keep and inspect them, run it again with --keep\n(scripts/demo --keep).".into();
    }
    let program = program();
    let program = program.display();
    let config = report.config.display();
    let parked = report.channels.iter().find_map(|result| {
        let key = result.observed.first_parked_key()?;
        Some((result.channel.name, key))
    });
    let explain = parked.map_or_else(String::new, |(channel, key)| {
        format!("\n  {program} explain {key} --channel {channel} --config {config}")
    });
    let logs = report.config.with_file_name("worker-1.log");
    format!(
        "To inspect the result:\n  {program} status --config {config}{explain}\n  {program} reconcile --full --dry-run --config {config}\n  less {}\nrunbook.md says what to do about parked messages.",
        logs.display()
    )
}

/// This program, as it was called.
fn program() -> PathBuf {
    std::env::args_os()
        .next()
        .map_or_else(|| PathBuf::from("nuncio"), PathBuf::from)
}
