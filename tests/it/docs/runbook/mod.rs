//! Runs every command of runbook.md as written, with one test per task.
//!
//! [`tasks`] puts a system into the state that the task describes, and fills placeholders such as KEY. The task's `sh`
//! blocks then run in order. A block without a language is the expected output of the commands above it, and a quotation
//! in a comment is an expected fragment; times and durations may differ. [`says`] has the remaining expectations.

mod delivery;
mod expected_output;
mod incidents;
mod page;
mod system;
mod tasks;

use std::process::Command;

use page::{Step, Task, inline_commands, read, without_times};
use system::System;

/// Commands that cannot run in a test, and why.
const ELSEWHERE: [(&str, &str); 2] = [
    (
        "systemctl ",
        "it needs systemd, and a service of this machine",
    ),
    ("kubectl ", "it needs a cluster"),
];

/// The output of an empty list, which means that the task's setup had no effect.
const NOTHING: [&str; 4] = [
    "No notifications.",
    "No notifications to change.",
    "Nothing is stuck.",
    "Nothing is in quarantine",
];

fn runbook() -> String {
    crate::docs::references::page("runbook.md")
}

/// Defines one test per task, named after its heading.
macro_rules! task_tests {
    ($($name:ident,)*) => {
        const TESTED: &[&str] = &[$(stringify!($name)),*];
        $(
            #[tokio::test]
            async fn $name() {
                run_task(stringify!($name)).await;
            }
        )*
    };
}

task_tests! {
    triage,
    a_worker_is_not_ready,
    a_worker_is_crash_looping,
    an_outbox_is_not_relayed,
    a_provider_is_unavailable,
    most_messages_are_refused,
    no_request_can_be_built_for_messages,
    no_rule_matches_a_response,
    messages_in_quarantine,
    messages_in_a_dead_letter_queue,
    a_channel_or_provider_is_not_configured_any_more,
    a_budget_is_running_out,
    a_backlog_will_expire,
    a_strict_stream_is_blocked,
    messages_are_superseded,
    many_notifications_are_in_doubt,
    settle_a_parked_notification,
    why_is_it_still_in_doubt,
    the_resolver_is_stalled,
    the_ledger_was_restored,
    pause_a_channel,
    remove_messages_from_a_queue,
    stop_a_campaign,
    stop_a_message_that_is_in_doubt,
    a_recipient_got_duplicates,
    messages_are_not_being_delivered,
    bounces_or_complaints_are_high,
    the_log_or_the_bill_differs_from_the_ledger,
    continuous_reconciliation_is_failing,
    statistics_are_stale,
    messages_were_accepted_and_did_not_arrive,
    a_receipt_contradicts_a_decision,
    suppress_a_recipient,
    unsuppress_a_recipient,
    erase_personal_data,
    the_suppression_lists_secret_is_lost,
    receipts_are_missing,
    receipts_were_lost,
    drain_and_deploy,
    upgrade,
    rotate_a_key,
    retention,
}

#[test]
fn every_task_with_commands_has_a_test() {
    let tasks = read(&runbook()).into_iter().filter(Task::has_commands);
    let mut expected: Vec<String> = tasks.map(|task| task.test_name()).collect();
    let mut tested = TESTED.to_vec();
    expected.sort_unstable();
    tested.sort_unstable();
    assert_eq!(tested, expected, "update `task_tests!`");
}

fn is_elsewhere(command: &str) -> bool {
    ELSEWHERE
        .iter()
        .any(|(program, _)| command.starts_with(program))
}

async fn run_task(test_name: &str) {
    let tasks = read(&runbook());
    let task = tasks.iter().find(|task| task.test_name() == test_name);
    let task = task.expect("runbook.md has a task with this test's name");
    let mut system = System::new().await;
    tasks::prepare(&task.heading, &mut system).await;
    // Output since the last block of expected output.
    let mut printed = String::new();
    let mut unsaid = Vec::new();
    for step in &task.steps {
        match step {
            Step::Run { command, .. } if is_elsewhere(command) => {}
            Step::Run { command, quoted } => {
                let ran = system.run(command).await;
                println!("{}\n$ {}\n{}", task.heading, ran.command, ran.printed);
                let place = format!("{}:\n$ {}\n{}", task.heading, ran.command, ran.printed);
                assert_eq!(
                    ran.code,
                    system.expected_code(command),
                    "exit code in {place}"
                );
                for nothing in NOTHING {
                    let is_meant = quoted.iter().any(|part| part == nothing);
                    assert!(
                        is_meant || !ran.printed.contains(nothing),
                        "nothing to do in {place}"
                    );
                }
                let quoted = quoted.iter().map(|part| &**part);
                let parts: Vec<&str> = quoted
                    .chain(expected_output::of(&task.heading, command))
                    .collect();
                for part in &parts {
                    assert!(ran.printed.contains(part), "{part:?} is missing in {place}");
                }
                if parts.is_empty() {
                    unsaid.push(command);
                }
                printed += &ran.printed;
            }
            Step::Shown(lines) => {
                unsaid.clear();
                let so_far = std::mem::take(&mut printed);
                let mut there = so_far.lines().map(without_times);
                for line in lines {
                    let line = without_times(line);
                    let matches = |one: String| match line.strip_suffix("...") {
                        Some(start) => one.starts_with(start),
                        None => one == line,
                    };
                    assert!(
                        there.any(matches),
                        "{} shows {line:?}, and nuncio printed:\n{so_far}",
                        task.heading
                    );
                }
            }
        }
    }
    assert!(
        unsaid.is_empty(),
        "tests/it/docs/runbook/expected_output.rs does not say what is printed by {unsaid:#?}"
    );
    delivery::assert_solved(task, &system).await;
    system.end().await;
}

/// Covers the commands quoted inside sentences, which are not run.
#[test]
fn every_command_that_the_text_names_has_these_options() {
    let page = runbook();
    let commands = inline_commands(&page);
    assert!(commands.len() > 5, "{commands:#?}");
    for command in commands {
        let program = env!("CARGO_BIN_EXE_nuncio");
        let (_, arguments) = command.split_once(' ').expect("arguments");
        let line = format!("'{program}' {} --help", arguments.replace('…', "x"));
        let output = Command::new("sh")
            .args(["-c", &line])
            .output()
            .expect("a shell");
        let stderr = String::from_utf8_lossy(&output.stderr);
        // Some name an option without a value.
        let is_known = output.status.success() || stderr.contains("a value is required");
        assert!(is_known, "{command}: {stderr}");
    }
}
