//! The rule for findings, in both directions: messages that are not reaching people have one, and a system that has
//! recovered has none.

use std::collections::BTreeSet;
use std::time::Duration;

use nuncio::domain::phase::Phase;
use serde_json::Value;

use crate::action::Action;
use crate::harness::{Config, Deadline, World};
use crate::schedule::Schedule;

/// These outlast a fault by design: for a fixed time, or until the next message or lookup.
const LASTING: [&str; 3] = ["crash_loop", "provider_unavailable", "log_unreliable"];

/// With no worker running, every channel that has unsent messages must have a finding. Returns how many there are.
pub async fn assert_unsent_are_reported(world: &World, config: &Config, channels: &[&str]) -> u64 {
    // `World::age_leases` ages only the rows in `sending`.
    let aged =
        "update entry set due_at = least(due_at, now()) - interval '6 min' where phase = 'queued'";
    let aged = sqlx::query(aged).execute(&world.database.pool).await;
    aged.expect("the ledger can be written");
    let (rows, queues) = (world.rows().await, world.broker.queues().await);
    let mut unsent = channels.to_vec();
    unsent.retain(|channel| {
        let is_queued = queues
            .get(&config.queue(channel))
            .is_some_and(|(ready, _)| *ready > 0);
        is_queued || (rows.iter()).any(|row| row.channel == *channel && !row.phase.is_final())
    });
    let what = format!("each of {unsent:?} has a finding");
    assert_eventually(world, config, &what, |findings| {
        // Each channel's provider has its name.
        unsent.iter().all(|name| {
            (findings.iter()).any(|one| one["channel"] == *name || one["provider"] == *name)
        })
    })
    .await;
    unsent.len() as u64
}

/// Once every row is final or parked, the findings are the parked rows, rows or queues that really were lost, a gap
/// that nobody has acknowledged, and after a fault perhaps [`LASTING`] ones.
pub async fn assert_none_remain(world: &World, config: &Config, schedule: &Schedule) {
    let had_faults = !schedule.steps.is_empty();
    let was_deleted = |channel: &Value| {
        schedule.does(|action| matches!(action, Action::RabbitDelete(name) if *channel == *name))
    };
    let rows = world.rows().await;
    let parked = rows.iter().filter(|row| row.phase == Phase::Parked).count() as u64;
    let lost = |channel: &Value| {
        let own = rows.iter().filter(|row| *channel == row.channel);
        let phases = [Phase::Failed, Phase::Expired, Phase::Unconfirmed];
        own.filter(|row| phases.contains(&row.phase)).count() as u64
    };
    let may_have_gap = schedule.does(Action::loses_writes);
    let held_by_gap = rows
        .iter()
        .filter(|it| it.phase == Phase::Parked && it.possible_duplicates == 0)
        .filter(|it| it.doubt_cause.as_deref() == Some("ledger_restored"))
        .count() as u64;
    let what = format!("the only findings are {parked} parked rows, and lost ones");
    assert_eventually(world, config, &what, |findings| {
        let (mut reported, mut others) = (0, BTreeSet::new());
        for one in findings {
            match one["code"].as_str().expect("a code") {
                "parked" => reported += one["count"].as_u64().expect("a count"),
                "unsent" if one["count"].as_u64() <= Some(lost(&one["channel"])) => {}
                "ledger_gap" if may_have_gap && one["count"] == held_by_gap => {}
                "topology_recreated" if was_deleted(&one["channel"]) => {}
                code => others.extend([code]),
            }
        }
        reported == parked && (others.iter()).all(|code| had_faults && LASTING.contains(code))
    })
    .await;
}

/// Polls, because queue depths lag, and a provider's Retry-After may still be running.
async fn assert_eventually(
    world: &World,
    config: &Config,
    what: &str,
    holds: impl Fn(&[Value]) -> bool,
) {
    let mut deadline = Deadline::new();
    loop {
        let list = world.nuncio(config, &["list", "--stuck", "--json"]).await;
        let json: Value = serde_json::from_str(&list.stdout).unwrap_or_default();
        if json["health"].as_array().is_some_and(|all| holds(all)) {
            return;
        }
        assert!(
            !deadline.has_expired(),
            "expected that {what}: {:#} {}",
            json["health"],
            list.stderr
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
