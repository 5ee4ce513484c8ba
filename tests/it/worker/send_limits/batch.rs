//! Limits that one statement applies to many requests.

use std::time::Duration;

use futures_util::future::join_all;
use nuncio::domain::gate::quota::Quota;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::gate::{BudgetState, Snapshot};
use nuncio::ledger::claim::gate_batch::{GateQuery, GateTerms};
use nuncio::ledger::claim::quota::RecipientQuota::{Exhausted, Reserved};
use nuncio::ledger::claim::quota::RequestId;
use sqlx::{AssertSqlSafe, Row as _};
use uuid::Uuid;

use crate::harness::{World, execute};

const DAY: Duration = Duration::from_hours(24);

fn terms(per_recipient: u32, budget: u32) -> GateTerms {
    let quota = |limit| Some(Quota { limit, period: DAY });
    GateTerms {
        channel: "sms".into(),
        per_recipient: quota(per_recipient),
        budget: quota(budget),
        keep_charge: DAY,
        ..GateTerms::default()
    }
}

/// Passes new requests, each with its recipient and units, at once. Having no rows, they count as sent.
async fn pass(ledger: &Ledger, terms: &GateTerms, requests: &[(&str, u32)]) -> Vec<Snapshot> {
    let pass_one = async |&(to, units): &(&str, u32)| {
        let request = RequestId {
            notification: Uuid::new_v4(),
            sends: 1,
            attempt: 1,
        };
        let query = GateQuery {
            request,
            to: to.into(),
            position: None,
            reserves: true,
            units: Some(units),
        };
        let snapshot = ledger.query_gate(terms.clone(), query).await;
        snapshot.expect("the ledger can be written")
    };
    join_all(requests.iter().map(pass_one)).await
}

fn is_charged(snapshot: &Snapshot) -> bool {
    matches!(snapshot.budget, BudgetState::Charged(_))
}

async fn used(world: &World) -> i64 {
    let used = sqlx::query_scalar("select used from budget_usage");
    used.fetch_one(&world.database.pool).await.expect("a row")
}

#[tokio::test]
async fn one_statement_decides_each_request_and_charges_only_those_that_pass() {
    let world = World::new().await;
    let ledger = crate::harness::ledger::open(&world, 2);
    let block =
        "insert into pause (part, name, paused_by, reason) values ('prefix', '+49', 'ben', 'test')";
    execute(&world, block).await;
    let requests = [
        ("ann@example.org", 2),
        ("+4915112345678", 1),
        ("Ann@example.org", 1),
        ("bob@example.org", 3),
        ("cat@example.org", 1),
    ];
    let snapshots = pass(&ledger, &terms(1, 4), &requests).await;

    let results = snapshots.iter().map(|snapshot| {
        let quota = snapshot.recipient_quota.map(|(quota, _)| quota);
        (snapshot.range_blocked, quota, is_charged(snapshot))
    });
    let expected = [
        (false, Some(Reserved), true),
        (true, None, false),
        (false, Some(Exhausted), false),
        (false, Some(Reserved), false),
        (false, Some(Reserved), true),
    ];
    assert_eq!(results.collect::<Vec<_>>(), expected);
    assert_eq!(snapshots[3].budget, BudgetState::Exhausted);
    assert_eq!(used(&world).await, 3);
    // Only the second request for one recipient needed another statement.
    let shares_first = snapshots.iter().map(|it| it.clock == snapshots[0].clock);
    assert!(shares_first.eq([true, true, false, true, true]));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_batches_in_any_order_stay_exact() {
    let world = World::new().await;
    let recipients: Vec<String> = (0..50).map(|n| format!("{n}@example.org")).collect();
    let (terms, budget) = (terms(3, 120), 120_i64);

    let worker = async |seed: u64| {
        let ledger = crate::harness::ledger::open(&world, 1);
        let mut requests: Vec<_> = recipients.iter().map(|to| (&**to, 1)).collect();
        let mut snapshots = Vec::new();
        for round in 0..3 {
            fastrand::Rng::with_seed(seed + round).shuffle(&mut requests);
            snapshots.extend(pass(&ledger, &terms, &requests).await);
        }
        snapshots
    };
    let snapshots = join_all([10, 20, 30].map(worker)).await.concat();

    let is_reserved = |it: &&Snapshot| matches!(it.recipient_quota, Some((Reserved, _)));
    assert_eq!(
        snapshots.iter().filter(is_reserved).count(),
        3 * recipients.len()
    );
    assert_eq!(snapshots.iter().filter(|it| is_charged(it)).count(), 120);
    assert_eq!(used(&world).await, budget);
}

#[tokio::test]
async fn a_charge_does_not_read_the_versions_that_an_open_snapshot_keeps() {
    let world = World::new().await;
    let ledger = crate::harness::ledger::open(&world, 1);
    pass(&ledger, &terms(1, 1), &[("ann@example.org", 1)]).await;
    let mut backup = world.database.session().await;
    let begin = "begin isolation level repeatable read; select from budget_usage";
    sqlx::raw_sql(begin).execute(&mut backup).await.unwrap();

    let mut session = world.database.session().await;
    let charge =
        "charge_requests('sms', array[gen_random_uuid()], '{1}', '{1}', '{1}', 99999, 86400, 0)";
    for statement in [
        "set enable_seqscan = off; set synchronous_commit = off".to_owned(),
        format!("do $$ begin for i in 1 .. 10000 loop perform {charge}; commit; end loop; end $$"),
    ] {
        let done = sqlx::raw_sql(AssertSqlSafe(statement)).execute(&mut session);
        done.await.unwrap();
    }
    // The least of two, because a version that starts a page is checked against all others for uniqueness.
    let mut pages = u64::MAX;
    for _ in 0..2 {
        let explain = format!("explain (analyze, buffers, format json) select {charge}");
        let row = sqlx::raw_sql(AssertSqlSafe(explain)).fetch_one(&mut session);
        let plan: String = row.await.unwrap().get_unchecked(0);
        let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
        pages = pages.min(plan[0]["Plan"]["Shared Hit Blocks"].as_u64().unwrap());
    }
    assert!(pages < 40, "{pages} pages");
}
