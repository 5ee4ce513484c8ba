//! Tests of the whole command: arguments in, text or JSON out.

use clap::Parser;

use super::{super::catalogue::catalogue, PlanArgs, run};

#[derive(Parser)]
struct PlanCli {
    #[command(flatten)]
    plan: PlanArgs,
}

fn output(args: &str) -> Result<String, String> {
    PlanCli::try_parse_from(std::iter::once("plan").chain(args.split_whitespace()))
        .map(|cli| run(&cli.plan))
        .map_err(|error| error.to_string())
}

#[test]
fn no_line_is_wider_than_a_terminal() {
    let providers: Vec<String> = catalogue()
        .map(|entry| format!("--show all --provider {}", entry.name))
        .collect();
    let others = [
        "--show all --request-loss 50% --answer-loss 50% --lost 1e12 --doubled 1e12 --over answer-loss",
        "--show all --request-loss 1 --answer-loss 1 --crash 1 --over crash",
        "--show all --request-loss 0 --answer-loss 0 --lost 0 --doubled 0 --minute 0",
        "--show all --messages 100000 --over request-loss --rate 4000000000 --window 30000d",
    ];
    for args in providers.iter().map(String::as_str).chain(others) {
        let text = output(args);
        assert!(text.is_ok(), "{args}: {text:?}");
        for line in text.iter().flat_map(|text| text.lines()) {
            assert!(line.chars().count() <= 80, "{args}: {line}");
        }
    }
}

#[test]
fn the_command_line_itself_is_consistent() {
    use clap::CommandFactory;
    PlanCli::command().debug_assert();
}

#[test]
fn json_holds_every_part_whatever_is_shown() {
    let text = output("--json --show memory --request-loss 1").unwrap_or_default();
    let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    for part in [
        "/assumptions/0",
        "/decision/at_most_once/counts/parked/sd",
        "/decision/at_least_once/cost/total",
        "/decision/verdict",
        "/comparison/3/decision",
        "/sweeps/3/points/0/at_least_once",
        "/formulas/with_limit/sends",
        "/published_run/at_least_once/duplicates",
        "/memory/windows/3/bytes",
    ] {
        assert!(
            json.pointer(part).is_some_and(|value| !value.is_null()),
            "{part}"
        );
    }
    assert!(
        json["formulas"]["without_limit"]["sends"].is_null(),
        "infinite"
    );
}

#[test]
fn the_report_states_the_worst_case_number_of_copies() {
    let worst = "In the worst case, one recipient gets a message once with at-most-once, and";
    for (args, copies) in [
        ("", "4 times"),
        ("--max-possible-duplicates 1", "2 times"),
        ("--max-possible-duplicates 9 --tries 3", "3 times"),
        ("--max-possible-duplicates 0", "once"),
    ] {
        let text = output(args).unwrap_or_default().replace('\n', " ");
        let expected = format!("{worst} {copies} with at-least-once.");
        assert!(text.contains(&expected), "{args}: {text}");
    }
    let text = output("--json --provider postmark --late-log 1%").unwrap_or_default();
    let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    assert_eq!(json["most_copies"]["at_most_once"], 8, "its log misleads");
}

fn report(args: &str) -> serde_json::Value {
    serde_json::from_str(&output(&format!("--json {args}")).unwrap()).unwrap()
}

#[test]
fn the_assumptions_say_what_a_quiet_account_parks() {
    let report = report("--look-up by-reference:5m,30d");
    assert_eq!(
        report["decision"]["at_most_once"]["counts"]["parked"]["mean"],
        0.0
    );
    let traffic = report["assumptions"][0].as_str().unwrap();
    assert!(traffic.contains("at-most-once parks 1,000 "), "{traffic}");
}

#[test]
fn a_deadline_before_the_settle_time_counts_resends_and_saves_expiring_messages() {
    for (args, resent_in_doubt, lost_at_most_once) in [
        ("", 0.0, 0.0),
        ("--resend-within 1h", 0.0, 0.0),
        ("--resend-within 20s", 1000.0, 0.0),
        ("--expires-after 10m", 1000.0, 1000.0),
    ] {
        let report = report(&format!("--look-up by-reference:15m,30d {args}"));
        for (policy, name, expected) in [
            ("at_least_once", "possible_duplicates", resent_in_doubt),
            ("at_least_once", "lost", 0.0),
            ("at_most_once", "lost", lost_at_most_once),
        ] {
            let mean = report["decision"][policy]["counts"][name]["mean"]
                .as_f64()
                .unwrap();
            assert!(
                (mean - expected).abs() < 5.0,
                "{args}: {policy} {name} {mean}"
            );
        }
    }
}

#[test]
fn a_quick_resend_adds_a_copy_to_the_worst_case_and_its_duplicates_are_stated() {
    let report = report("--look-up by-reference:15m,30d --resend-after-error 4s").to_string();
    assert!(report.contains(r#""at_least_once":5"#), "{report}");
    assert!(report.contains("it doubles 1,001 per million"), "{report}");
}

#[test]
fn at_most_once_is_not_recommended_for_the_code_channels_of_init() {
    const CODES: &str = "--tries 20 --act-after 30s --resend-within 20s --expires-after 10m";
    for provider in catalogue() {
        let report = report(&format!("{CODES} --provider {}", provider.name));
        let verdict = &report["decision"]["verdict"];
        assert_ne!(
            verdict["cheaper"]["policy"], "at-most-once",
            "{}: {verdict}",
            provider.name
        );
    }
}

#[test]
fn a_provider_s_promise_can_be_overridden_one_by_one() {
    let text = output("--provider postmark --look-up none").unwrap_or_default();
    assert!(
        text.contains("postmark: no idempotency keys, no log."),
        "{text}"
    );
}

#[test]
fn invalid_arguments_are_refused_with_a_reason() {
    for (args, reason) in [
        ("--request-loss 110%", "not a probability"),
        ("--lost -1", "unexpected argument"),
        ("--lost=-1", "expected a number from 0"),
        ("--lost NaN", "expected a number from 0"),
        ("--provider nobody", "postmark"),
        ("--dedupe forever", "replay:24h"),
        ("--look-up by-reference:1h,5m", "never mean anything"),
        ("--tries 0", "1..=64"),
        ("--age redrive", "NAME=TIME"),
    ] {
        let error = output(args).err().unwrap_or_default();
        assert!(error.contains(reason), "{args}: {error}");
    }
}
