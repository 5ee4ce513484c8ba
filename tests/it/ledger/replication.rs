//! Moving a ledger by logical replication, as the runbook describes.

use std::collections::BTreeMap;

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;
use sqlx::{AssertSqlSafe, PgConnection, PgPool};

use super::privileges::sms;
use super::run_command;
use crate::harness::ledger::open;
use crate::harness::{Config, Server, World, body, execute, execute_in, wait_until};

const ROLES: &str = "worker,resolver,events";

/// The rows of every table. Postgres does not replicate unlogged ones.
async fn contents(session: &mut PgConnection) -> BTreeMap<String, Vec<String>> {
    let tables = sqlx::query_scalar::<_, String>(
        "select relname::text from pg_class
         where relnamespace = 'public'::regnamespace and relkind = 'r' and relpersistence = 'p'",
    );
    let mut contents = BTreeMap::new();
    for table in tables.fetch_all(&mut *session).await.unwrap() {
        let rows = format!("select (t.*)::text from {table} t order by 1");
        let rows = sqlx::query_scalar(AssertSqlSafe(rows)).fetch_all(&mut *session);
        contents.insert(table, rows.await.unwrap());
    }
    contents
}

async fn wait_until_true(session: &mut PgConnection, condition: &str) {
    wait_until(condition, async || {
        let query = sqlx::query(AssertSqlSafe(format!("select where {condition}")));
        query.fetch_optional(&mut *session).await.unwrap()
    })
    .await;
}

/// Publishes ten messages, of which one needs a retry and so gets a history.
async fn publish(world: &World, config: &Config, prefix: &str) {
    let retried = World::reference("sms", &format!("{prefix}-0"));
    let faults = [(retried, vec![Fault::Refuse503])];
    world.sandbox.script(faults).await;
    let keys = (0..10).map(|n| ("sms".to_owned(), format!("{prefix}-{n}")));
    world.publisher(config).await.send_all(keys).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logical_replication_copies_a_busy_ledger_and_its_deletes() {
    let (mut world, old, new) =
        tokio::join!(World::new(), Server::logical_primary(), Server::primary());
    let route_to = old.host(&mut world).await;
    open(&world, 1).migrate().await.unwrap();
    let mut config = sms(&world);
    config.end = format!("[events]\nexchange = \"{}.events\"\n", config.exchange());
    let worker = world.start_with_roles(&config, ROLES).await;
    publish(&world, &config, "old").await;
    world.wait_until_terminal(10).await;

    tokio::join!(new.subscribe(&old), publish(&world, &config, "during"));
    let (mut source, mut target) = tokio::join!(old.session(), new.session());
    // Each wait gets its own timeout, because a hundred tables take long on a busy machine.
    for left in (0..=100).rev().step_by(10) {
        let copying = "select count(*) from pg_subscription_rel where srsubstate <> 'r'";
        wait_until_true(&mut target, &format!("({copying}) <= {left}")).await;
    }
    publish(&world, &config, "after").await;
    world.wait_until_terminal(30).await;
    let mut scheduled = body("sms", "scheduled");
    scheduled["send_at"] = json!(Utc::now() + TimeDelta::hours(1));
    world.publisher(&config).await.json("sms", &scheduled).await;
    world
        .wait_for_row("queued", "sms", "scheduled", |row| {
            row.phase == Phase::Queued
        })
        .await;
    wait_until_true(&mut source, "not exists (select from event)").await;
    worker.stop().await;
    execute(
        &world,
        "update entry set accepted_at = accepted_at - interval '100 days', settled_at = settled_at - interval '100 days'
            where key like 'old-%';
         update acceptance set at = at - interval '100 days';
         update provider_message set at = at - interval '100 days'",
    )
    .await;
    let pruned = run_command(&world, &config, "prune", 0).await;
    assert!(pruned.contains("deleted 10 notifications"), "{pruned}");

    // Transactions are applied in the order of their commits.
    execute(
        &world,
        "insert into channel_category values ('last', 'write')",
    )
    .await;
    let last_write = "exists (select from channel_category where channel = 'last')";
    wait_until_true(&mut target, last_write).await;
    let (expected, copied) = (contents(&mut source).await, contents(&mut target).await);
    assert_eq!(expected["entry"].len(), 21);
    for (table, rows) in &expected {
        assert_eq!(&copied[table], rows, "{table}");
    }

    execute_in(&mut target, "drop subscription nuncio").await;
    old.stop("fast").await;
    route_to(&new);
    world.database.pool = PgPool::connect_lazy(world.database.url.as_str()).unwrap();
    for (command, expected) in [
        ("migrate", "Advanced the sequence of history."),
        ("restored --yes", "Marked 1 notification as in doubt."),
        ("restored --nothing-lost --yes", "Released 1 notification."),
    ] {
        let output = run_command(&world, &config, command, 0).await;
        assert!(output.contains(expected), "{command}: {output}");
    }
    let worker = world.start_with_roles(&config, ROLES).await;
    publish(&world, &config, "moved").await;
    execute(
        &world,
        "update entry set due_at = now(), send_at = now() where key = 'scheduled'",
    )
    .await;
    for row in world.wait_until_terminal(31).await {
        assert_eq!(row.phase, Phase::Sent, "{row:?}");
    }
    worker.stop().await;
}
