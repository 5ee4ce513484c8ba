//! Runs every command of runbook.md as written, with one test per task.
//!
//! [`tasks`] puts a system into the state that the task describes, and fills placeholders such as KEY. The task's `sh`
//! blocks then run in order. A block without a language is the expected output of the commands above it, and a quotation
//! in a comment is an expected fragment; times and durations may differ. [`expected_output`] has the rest.

mod delivery;
mod destinations;
mod expected_output;
mod incidents;
mod maintenance;
mod page;
mod relay_log;
mod rotation;
mod stuck_guide;
mod system;
mod tasks;
mod wrong_text;

use std::process::Command;

use page::{Step, Task, inline_commands, normalize, parse};
use system::System;

/// Commands that cannot run in a test, and why.
const NOT_RUNNABLE: [(&str, &str); 2] = [
    ("systemctl ", "it needs systemd and an installed service"),
    ("kubectl ", "it needs a cluster"),
];

/// The output of an empty list, which means that the task's setup had no effect.
const EMPTY_OUTPUTS: [&str; 4] = [
    "No notifications.",
    "No notifications to change.",
    "All is well.",
    "Nothing is in quarantine",
];

fn runbook() -> String {
    crate::harness::manual::page("runbook.md").to_owned()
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
    messages_are_in_quarantine,
    messages_in_a_dead_letter_queue,
    a_channel_or_provider_is_not_configured_any_more,
    a_budget_is_running_out,
    a_backlog_will_expire,
    a_strict_stream_is_blocked,
    messages_are_superseded,
    messages_are_stuck_in_sending,
    a_message_is_parked,
    why_is_it_still_in_doubt,
    the_resolver_is_stalled,
    restore_a_backup,
    the_ledger_was_restored,
    move_the_ledger,
    copy_the_database_to_staging,
    rename_a_channel_or_provider,
    messages_failed_during_an_outage,
    pause_a_channel,
    remove_messages_from_a_queue,
    a_wrong_campaign_is_going_out,
    list_who_got_a_wrong_text,
    stop_a_message_that_is_in_doubt,
    one_message_is_missing,
    a_recipient_got_duplicates,
    messages_are_not_being_delivered,
    bounces_or_complaints_are_high,
    a_mailbox_provider_defers_or_bounces_email,
    a_producer_repeats_a_message,
    sms_pumping,
    the_log_or_the_bill_differs_from_the_ledger,
    settle_email_from_the_postfix_log,
    continuous_reconciliation_is_failing,
    statistics_are_stale,
    messages_were_accepted_and_did_not_arrive,
    bounces_were_false,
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
    let tasks = parse(&runbook()).into_iter().filter(Task::has_commands);
    let mut expected: Vec<String> = tasks.map(|task| task.test_name()).collect();
    let mut tested = TESTED.to_vec();
    expected.sort_unstable();
    tested.sort_unstable();
    assert_eq!(tested, expected, "update `task_tests!`");
}

fn is_not_runnable(command: &str) -> bool {
    NOT_RUNNABLE
        .iter()
        .any(|(program, _)| command.starts_with(program))
}

async fn run_task(test_name: &str) {
    let tasks = parse(&runbook());
    let task = tasks.iter().find(|task| task.test_name() == test_name);
    let task = task.expect("runbook.md has a task with this test's name");
    let mut system = System::new().await;
    tasks::prepare(&task.heading, &mut system).await;
    // Output since the last block of expected output.
    let mut output = String::new();
    let mut unchecked = Vec::new();
    for step in &task.steps {
        match step {
            Step::Run { command, .. } if is_not_runnable(command) => {}
            Step::Run { command, quoted } => {
                let result = system.run(command).await;
                println!("{}\n$ {}\n{}", task.heading, result.command, result.output);
                let context = format!("{}:\n$ {}\n{}", task.heading, result.command, result.output);
                assert_eq!(
                    result.code,
                    system.expected_code(command),
                    "exit code in {context}"
                );
                for empty in EMPTY_OUTPUTS {
                    let is_expected = quoted.iter().any(|part| part == empty);
                    assert!(
                        is_expected || !result.output.contains(empty),
                        "empty result in {context}"
                    );
                }
                let quoted = quoted.iter().map(|part| &**part);
                let parts: Vec<&str> = quoted
                    .chain(expected_output::fragments(&task.heading, command))
                    .collect();
                for part in &parts {
                    assert!(
                        result.output.contains(part),
                        "{part:?} is missing in {context}"
                    );
                }
                if parts.is_empty() {
                    unchecked.push(command);
                }
                output += &result.output;
            }
            Step::Output(lines) => {
                unchecked.clear();
                let actual = std::mem::take(&mut output);
                let mut actual_lines = actual.lines().map(normalize);
                for line in lines {
                    let line = normalize(line);
                    let matches = |candidate: String| match line.strip_suffix("...") {
                        Some(start) => candidate.starts_with(start),
                        None => candidate == line,
                    };
                    assert!(
                        actual_lines.any(matches),
                        "{} shows {line:?}, and nuncio printed:\n{actual}",
                        task.heading
                    );
                }
            }
        }
    }
    assert!(
        unchecked.is_empty(),
        "tests/it/docs/runbook/expected_output.rs has no expected output for {unchecked:#?}"
    );
    delivery::assert_solved(task, &system).await;
    destinations::assert_solved(task, &system).await;
    maintenance::assert_solved(task, &mut system).await;
    system.stop_workers().await;
    wrong_text::assert_solved(task, &system).await;
}

/// Covers the commands quoted inside sentences, which are not run.
#[test]
fn inline_commands_use_only_existing_options() {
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
