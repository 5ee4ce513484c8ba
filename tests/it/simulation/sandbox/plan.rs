//! Fault plans: scripts, random rates, validation and command-line flags.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use clap::Parser;
use nuncio::simulation::sandbox::{FaultPlan, SandboxArgs, Settings};
use serde_json::json;
use tokio::task::JoinSet;

use super::{Provider, exchange, message};

#[tokio::test]
async fn the_most_specific_script_wins_and_ends_in_ok() {
    let provider = Provider::with_plan(json!({
        "rates": {"drop": 1.0},
        "script": {
            "r": ["unauthorized", "forbidden"],
            "+420777000111": ["refuse_503"],
            "*": ["throttle"],
        },
    }))
    .await;
    let mut statuses = Vec::new();
    for reference in ["r", "r", "r", "s", "s"] {
        statuses.push(provider.send(reference, None).await.unwrap().status);
    }
    let other = json!({"to": "x@example.org", "reference": "t"});
    statuses.push(provider.send_body(&other).await.status);
    statuses.push(provider.send_body(&other).await.status);
    assert_eq!(statuses, [401, 403, 202, 503, 202, 429, 202]);
}

/// Sends three times to each of 200 references, `width` at a time, and returns the faults drawn.
async fn drawn_faults(
    seed: u64,
    width: usize,
    backwards: bool,
) -> BTreeSet<(String, usize, String)> {
    let rates = json!({"drop": 0.1, "cut_after_accept": 0.1, "accept_then_504": 0.2});
    let provider = Provider::with_plan(json!({"seed": seed, "rates": rates})).await;
    let mut references: Vec<String> = (0..200).map(|i| format!("r{i}")).collect();
    if backwards {
        references.reverse();
    }
    for batch in references.chunks(width) {
        let mut running = JoinSet::new();
        for reference in batch.iter().cycle().take(batch.len() * 3) {
            let (address, body) = (provider.address, message(reference));
            running.spawn(async move { exchange(address, "POST", "/send", None, &body).await });
        }
        running.join_all().await;
    }
    let mut drawn = BTreeSet::new();
    for reference in references {
        let requests = provider.requests(&reference).await["requests"].clone();
        for (number, seen) in requests.as_array().unwrap().iter().enumerate() {
            drawn.insert((
                reference.clone(),
                number,
                seen["fault"].as_str().unwrap().to_owned(),
            ));
        }
    }
    drawn
}

#[tokio::test]
async fn random_faults_depend_only_on_seed_reference_and_request_number() {
    let sequential = drawn_faults(34, 1, false).await;
    assert_eq!(sequential, drawn_faults(34, 25, true).await);
    assert_ne!(sequential, drawn_faults(35, 1, false).await);
    let share = |name| {
        sequential
            .iter()
            .filter(|(_, _, fault)| fault == name)
            .count() as f64
            / 600.0
    };
    for (name, rate) in [
        ("drop", 0.1),
        ("cut_after_accept", 0.09),
        ("accept_then_504", 0.18),
    ] {
        assert!((share(name) - rate).abs() < 0.05, "{name}: {}", share(name));
    }
}

#[tokio::test]
async fn an_invalid_plan_is_rejected_with_its_cause_and_changes_nothing() {
    let provider = Provider::with_plan(json!({"seed": 7})).await;
    let invalid_plans = [
        (json!({"sed": 1}), "sed"),
        (json!({"rates": {"explode": 0.1}}), "cut_after_accept"),
        (json!({"rates": {"drop": 1.5}}), "drop"),
        (json!({"rates": {"hang": 0.6, "flood": 0.6}}), "1.2"),
        (json!({"script": {"r": ["slow"]}}), "duration"),
        (json!({"log": {"fail": "418"}}), "418"),
        (json!({"log": {"fail": "500", "rate": -1.0}}), "log"),
        (json!({"log_lag": "soon"}), "soon"),
    ];
    for (plan, part) in invalid_plans {
        let reply = provider.put_plan(plan.clone()).await;
        assert_eq!(reply.status, 400, "{plan}");
        let text = reply.json()["message"].to_string();
        assert!(text.contains(part), "{plan}: {text}");
    }
    assert_eq!(provider.get("/faults").await["seed"], 7);
}

#[tokio::test]
async fn a_plan_reads_back_as_it_was_put() {
    let plan = json!({
        "seed": 34,
        "rates": {"drop": 0.1, "slow:30s": 0.2},
        "script": {"r": ["cut_after_accept", "throttle_date:2s"]},
        "log": {"fail": "429", "rate": 0.5, "times": 3},
        "log_lag": "2s", "log_retention": "7days", "window": "1h", "latency": "5ms",
        "idempotency": false,
    });
    let provider = Provider::with_plan(plan.clone()).await;
    assert_eq!(provider.get("/faults").await, plan);
}

#[tokio::test]
async fn an_invalid_initial_plan_fails_startup() {
    let plan: FaultPlan = serde_json::from_value(json!({"rates": {"drop": 2.0}})).unwrap();
    let provider = Provider::with(Settings {
        plan,
        ..Settings::default()
    })
    .await;
    let error = provider.task.await.unwrap().unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
}

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    args: SandboxArgs,
}

#[test]
fn the_command_line_is_turned_into_settings() {
    let settings = |args: &[&str]| Cli::try_parse_from(args).map(|cli| cli.args.settings());
    let plain = settings(&["sandbox"]).unwrap();
    assert_eq!(
        plain.plan,
        FaultPlan {
            seed: 34,
            ..FaultPlan::default()
        }
    );
    assert_eq!(plain.window, Duration::from_hours(24));
    assert!(plain.idempotency);

    let args = [
        "sandbox",
        "--drop",
        "0.1",
        "--cut",
        "0.2",
        "--log-lag",
        "2s",
        "--no-idempotency",
    ];
    let faulty = settings(&args).unwrap();
    let plan = json!({"seed": 34, "rates": {"drop": 0.1, "cut_after_accept": 0.2}});
    assert_eq!(faulty.plan, serde_json::from_value(plan).unwrap());
    assert_eq!(faulty.log_lag, Duration::from_secs(2));
    assert!(!faulty.idempotency);
    assert!(settings(&["sandbox", "--drop", "10"]).is_err());
}
