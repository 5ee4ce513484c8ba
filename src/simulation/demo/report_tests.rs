//! How each promise is judged and reported.

use std::collections::HashMap;

use clap::Parser as _;

use super::super::channels::CHANNELS;
use super::super::observed::LedgerRow;
use super::super::promise::Promise;
use super::*;
use nuncio_domain::message::identity::send_key;
use nuncio_domain::phase::Phase::{self, Failed, Parked, Sending, Sent};

#[derive(clap::Parser)]
struct DemoCli {
    #[command(flatten)]
    demo: DemoArgs,
}

fn args() -> DemoArgs {
    DemoCli::parse_from(["nuncio"]).demo
}

/// The channel with this promise, and its observations for rows given as phase and physical sends.
fn observed(promise: Promise, rows: &[(Phase, u32)]) -> (DemoChannel, ChannelObservation) {
    let mut channels = CHANNELS.into_iter();
    let channel = channels.find(|channel| channel.promise == promise);
    let channel = channel.expect("every promise has a channel");
    let key = |number: usize| format!("order-{number}");
    let row = |(number, (phase, sends)): (usize, &(Phase, u32))| LedgerRow {
        key: key(number),
        phase: *phase,
        generations: 1,
        possible_duplicates: sends.saturating_sub(1),
        worker_lost: false,
        settled_by: (*phase == Sent).then(|| "answer".to_owned()),
    };
    let sends = |(number, (_, sends)): (usize, &(Phase, u32))| {
        let reference = send_key(channel.name, &key(number), 1).to_string();
        (reference, *sends)
    };
    let observed = ChannelObservation::compare(
        channel.name,
        rows.len() as u64,
        rows.iter().enumerate().map(row).collect(),
        rows.iter().enumerate().map(sends).collect(),
    );
    (channel, observed)
}

fn result(promise: Promise, rows: &[(Phase, u32)]) -> ChannelReport {
    let (channel, observed) = observed(promise, rows);
    ChannelReport::new(&args(), channel, observed)
}

fn broken(promise: Promise, rows: &[(Phase, u32)]) -> Vec<Breach> {
    result(promise, rows).breaches
}

fn report(channels: Vec<ChannelReport>) -> DemoReport {
    DemoReport {
        args: args(),
        killed: 6,
        seconds: 40.0,
        config: "/tmp/demo/nuncio.toml".into(),
        channels,
        ways: Vec::new(),
        kept: false,
    }
}

#[test]
fn at_most_once_may_report_a_loss_but_never_send_twice_or_lose_silently() {
    let promise = Promise::NeverTwice;
    assert_eq!(broken(promise, &[(Sent, 1), (Parked, 0), (Parked, 1)]), []);
    assert_eq!(
        broken(promise, &[(Sent, 1), (Parked, 2)]),
        [Breach::Twice(1)]
    );
    assert_eq!(
        broken(promise, &[(Sent, 1), (Failed, 0)]),
        [Breach::LostSilently(1)]
    );
    assert_eq!(
        broken(promise, &[(Sent, 0)]),
        [Breach::FalseSent(1), Breach::LostSilently(1)]
    );
}

#[test]
fn at_least_once_may_send_twice_but_never_lose_or_park() {
    let promise = Promise::NeverLost;
    assert_eq!(broken(promise, &[(Sent, 1), (Sent, 3)]), []);
    assert_eq!(
        broken(promise, &[(Sent, 1), (Parked, 0), (Parked, 1)]),
        [Breach::Lost(1), Breach::Parked(2)]
    );
    assert_eq!(
        broken(promise, &[(Failed, 0)]),
        [Breach::Lost(1), Breach::Failed(1)]
    );
}

#[test]
fn with_a_key_and_a_lookup_each_message_is_sent_once() {
    let promise = Promise::EachOnce;
    assert_eq!(broken(promise, &[(Sent, 1), (Sent, 1)]), []);
    assert_eq!(broken(promise, &[(Sent, 2)]), [Breach::Twice(1)]);
    assert_eq!(broken(promise, &[(Parked, 1)]), [Breach::Parked(1)]);
}

#[test]
fn a_row_that_is_missing_open_or_unknown_breaks_every_promise() {
    for channel in CHANNELS {
        let (_, mut observed) = observed(channel.promise, &[(Sent, 1), (Sending, 1)]);
        observed.published = 3;
        observed.unknown = 1;
        observed.quarantined = 1;
        let result = ChannelReport::new(&args(), channel, observed);
        for breach in [
            Breach::Missing(1),
            Breach::Open(1),
            Breach::Unknown(1),
            Breach::Quarantined(1),
        ] {
            assert!(result.breaches.contains(&breach), "{breach}");
        }
    }
}

#[test]
fn a_duplicate_that_the_ledger_did_not_count_is_a_breach() {
    let (channel, mut observed) = observed(Promise::NeverLost, &[(Sent, 2)]);
    observed.rows[0].row.possible_duplicates = 0;
    let result = ChannelReport::new(&args(), channel, observed);
    assert_eq!(result.breaches, [Breach::Unexplained(1)]);
}

#[test]
fn a_duplicate_that_reconciliation_did_not_find_is_a_breach() {
    let (channel, mut observed) = observed(Promise::NeverLost, &[(Sent, 2)]);
    observed.reconciled = Some(ReconciliationCounts::default());
    let result = ChannelReport::new(&args(), channel, observed);
    assert_eq!(result.breaches, [Breach::Miscounted(1)]);
}

#[test]
fn sends_are_summed_over_a_row_s_send_keys_and_the_rest_are_unattributed() {
    let row = LedgerRow {
        key: "k".into(),
        phase: Sent,
        generations: 2,
        possible_duplicates: 1,
        worker_lost: false,
        settled_by: None,
    };
    let sends: HashMap<String, u32> = [1, 2, 3]
        .map(|generation| (send_key("c", "k", generation).to_string(), 1))
        .into();
    let observed = ChannelObservation::compare("c", 1, vec![row], sends);
    assert_eq!((observed.rows[0].sends, observed.unknown), (2, 1));
    assert_eq!(observed.counts().duplicates, 1);
}

#[test]
fn one_broken_promise_breaks_the_demo_and_is_named() {
    let good = || result(Promise::NeverTwice, &[(Sent, 1), (Parked, 0)]);
    let held = report(vec![good()]);
    assert!(held.held());
    assert!(
        held.print(false)
            .contains("at-most-once (no key, no look-up): held")
    );

    let broken = report(vec![good(), result(Promise::EachOnce, &[(Sent, 2)])]);
    assert!(!broken.held());
    let text = broken.print(false);
    assert!(
        text.contains("at-least-once-with-key (key and look-up): BROKEN: 1 sent more than once."),
        "{text}"
    );
    assert!(
        text.lines().any(|line| line.trim_end().ends_with("NO")),
        "{text}"
    );
    let json: serde_json::Value = serde_json::from_str(&broken.print(true)).expect("it is JSON");
    assert_eq!(json["promises_held"], false);
    assert_eq!(json["channels"][0]["promise_held"], true);
    assert_eq!(json["channels"][1]["breaches"][0], "1 sent more than once");
}

#[test]
fn kept_resources_are_listed_with_commands_to_inspect_them() {
    let results = || vec![result(Promise::NeverTwice, &[(Sent, 1), (Parked, 0)])];
    let kept = report(results()).kept(true).print(false);
    assert!(kept.contains("status --config /tmp/demo/nuncio.toml"));
    assert!(kept.contains("explain order-1 --channel at-most-once --config /tmp/demo/nuncio.toml"));
    let gone = report(results()).print(false);
    assert!(gone.contains("scripts/demo --keep") && !gone.contains("explain"));
    assert!(kept.ends_with(" dev") && gone.ends_with(" dev"));
}
