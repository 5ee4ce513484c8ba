//! What the send path costs Postgres, counted in plans, commits and index entries.

use std::sync::Arc;

use nuncio::domain::event::Destination;
use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::claim::gate_batch::{GateQuery, GateTerms};
use nuncio::ledger::claim::{ClaimTerms, NewClaim};
use nuncio::ledger::process::pending::{PolledChannel, StreamCheck};
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::ledger::transition::due::DueQuery;
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::telemetry::metrics::Metrics;
use uuid::Uuid;

use super::plans::wait_for_sessions;
use super::{claim, open, terms};
use crate::harness::ledger::fresh::due;
use crate::harness::{Channel, Supports, World, execute, wait_until};

async fn query_count(world: &World, query: &'static str) -> i64 {
    let found = sqlx::query_scalar(query).fetch_one(&world.database.pool);
    found.await.expect("the database responds")
}

/// Queues rows that are due now, and returns their ids.
async fn queue(world: &World, terms: ClaimTerms, keys: impl Iterator<Item = u32>) -> Vec<Uuid> {
    let claims: Vec<NewClaim> = keys.map(|key| claim(&key.to_string())).collect();
    let terms = ClaimTerms {
        queued: true,
        ..terms
    };
    let ledger = open(world, 1);
    let queued = ledger.claim(&terms, &claims, Uuid::new_v4()).await;
    queued.expect("queued");
    ledger.close().await;
    claims.iter().map(|claim| claim.notification.id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn polls_gates_and_single_receipts_reuse_their_plans() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let sent = claim("sent");
    let (reference, query) = (
        sent.notification.id,
        GateQuery::facts_of(&sent.notification),
    );
    let claimed = ledger.claim(&terms(), &[sent], Uuid::new_v4()).await;
    claimed.expect("claimed");
    // Only a session can see its own prepared statements.
    execute(
        &world,
        "create table planned as select statement, custom_plans from pg_prepared_statements limit 0;
         create function record_plans() returns trigger language plpgsql as $$ begin
            insert into planned select statement, custom_plans from pg_prepared_statements;
            return null;
         end $$;
         create trigger record_plans after update on entry execute function record_plans()",
    )
    .await;
    let metrics = Arc::new(Metrics::new());
    let recorder = ReceiptRecorder { ledger, metrics };
    // By our reference, and by the provider's id.
    for reference in [Some(reference), None].repeat(10) {
        let receipt = Receipt {
            reference,
            provider_id: Some("m1".into()),
            delivery: Delivery::Delivered,
            opted_out: false,
            at: None,
            text: String::new(),
            error_code: None,
            cause: None,
            beyond: ReceiptScope::Nothing,
        };
        let provider = "sms".into();
        let batch = [IncomingReceipt { provider, receipt }];
        recorder.receive(&batch).await.expect("recorded");
        let poll = recorder.ledger.poll(
            &[PolledChannel {
                name: "sms",
                streams: StreamCheck::Skip,
                resend_timer: None,
            }],
            &[Destination::Webhook],
        );
        poll.await.expect("polled");
        let gate = recorder
            .ledger
            .query_gate(GateTerms::default(), query.clone());
        gate.await.expect("read");
        let due = [query.request.notification];
        recorder.ledger.own_times(&due).await.expect("read");
    }
    // Postgres plans the first five executions in any case.
    let most = query_count(&world, "select max(custom_plans) from planned").await;
    assert_eq!(most, 5);
    recorder.ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_worker_deletes_a_finished_batch_without_waiting_for_more() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    // A resolver would delete it when its lease expires.
    let worker = world.start_with_roles(&config, "worker").await;
    publisher.send("sms", "a").await;
    world.wait_until_terminal(1).await;
    wait_until("the batch is deleted", async || {
        (query_count(&world, "select count(*) from claim_batch").await == 0).then_some(())
    })
    .await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_that_read_ahead_in_one_backlog_send_each_row_once() {
    // More than twice what a worker claims before it reads ahead.
    const ROWS: u32 = 3000;
    let world = World::new().await;
    queue(&world, terms(), 0..ROWS).await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).concurrency(64);
    let config = world.config().channel(channel);
    let workers = tokio::join!(world.start(&config), world.start(&config));
    wait_until("all are sent", async || {
        let sent = query_count(&world, "select count(*) from entry where phase = 'sent'").await;
        (sent == i64::from(ROWS)).then_some(())
    })
    .await;
    tokio::join!(workers.0.stop(), workers.1.stop());
    assert_eq!(
        query_count(&world, "select max(attempt)::bigint from entry").await,
        1
    );
    assert_eq!(world.sandbox.summary().await["requests"], ROWS);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_claimed_together_switch_provider_in_one_commit() {
    let world = World::new().await;
    let former = ClaimTerms {
        provider: "former".into(),
        ..terms()
    };
    queue(&world, former, 0..50).await;
    execute(
        &world,
        "create table moved (transaction bigint default txid_current());
         create function record_move() returns trigger language plpgsql as $$ begin
            insert into moved default values;
            return null;
         end $$;
         create trigger record_move after update on entry for each row
            when (old.provider <> new.provider) execute function record_move()",
    )
    .await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).concurrency(64);
    let worker = world.start(&world.config().channel(channel)).await;
    let rows = world.wait_until_terminal(50).await;
    worker.stop().await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent));
    let new_keys = "select count(*) from entry where generation = 2 and provider = 'sms'";
    assert_eq!(query_count(&world, new_keys).await, 50);
    let commits = "select count(distinct transaction) from moved";
    assert_eq!(query_count(&world, commits).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_do_not_rescan_a_backlog_during_a_long_transaction() {
    // Each pass of the gauges adds to the count.
    let world = World::new().await.with_real_intervals();
    // They have expired, so that no requests are needed.
    execute(
        &world,
        "insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, due_at, expires_at)
         select gen_random_uuid(), 'sms', n, '+447700900123', '{}', 'queued', 0, 0, 'sms', now(), now()
         from generate_series(1, 6000) n",
    )
    .await;
    let mut backup = world.database.session().await;
    let snapshot = sqlx::raw_sql("begin isolation level repeatable read; select 1");
    snapshot.execute(&mut backup).await.expect("begun");
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).concurrency(20);
    let config = world.config().channel(channel);
    let worker = world.start_with_roles(&config, "worker").await;
    wait_until("all have expired", async || {
        let left = query_count(
            &world,
            "select count(*) from entry where settled_at is null",
        )
        .await;
        (left == 0).then_some(())
    })
    .await;
    worker.stop().await;
    wait_for_sessions(&world, 0).await;
    // 300 claims that each pass the rows before them read 900,000. An idle poll or a gauge reads 6,000.
    let read = "select idx_tup_read from pg_stat_user_indexes where indexrelname = 'entry_open'";
    let read = query_count(&world, read).await;
    assert!(read < 700_000, "{read} index entries");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_among_listed_rows_takes_the_first_that_are_still_due() {
    let world = World::new().await;
    let (ledger, terms) = (open(&world, 1), terms());
    let elsewhere = ClaimTerms {
        channel: "email".into(),
        ..terms.clone()
    };
    let mut listed = queue(&world, elsewhere, 0..1).await;
    listed.extend(queue(&world, terms.clone(), 1..7).await);
    queue(&world, terms.clone(), 7..8).await;
    execute(
        &world,
        "update entry set due_at = now() + interval '1 hour' where key = '2'",
    )
    .await;
    for expected in [&["1", "3"][..], &["4", "5"], &["6"], &[]] {
        let query = DueQuery {
            only: Some(&listed),
            limit: 2,
            ..due(&terms)
        };
        let page = ledger.claim_due(&query).await.expect("claimed");
        let keys = page.claimed.iter().map(|row| &*row.notification.key);
        assert_eq!(keys.collect::<Vec<_>>(), expected);
    }
    ledger.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn content_switches_to_lz4_without_a_rewrite_or_waiting_for_backups() {
    const USES_LZ4: &str = "select count(*) from pg_attribute
        where attrelid = 'entry'::regclass and attname = 'content' and attcompression = 'l'";
    const FILE: &str = "select pg_relation_filenode('entry')::bigint";
    let world = World::new().await;
    let ledger = open(&world, 1);
    execute(
        &world,
        "alter table entry alter content set compression default",
    )
    .await;
    let file = query_count(&world, FILE).await;
    let mut backup = world.database.session().await;
    let lock = sqlx::raw_sql("begin; lock table entry in access share mode");
    lock.execute(&mut backup).await.expect("locked");
    ledger.migrate().await.expect("starts");
    assert_eq!(query_count(&world, USES_LZ4).await, 0);

    let end = sqlx::raw_sql("commit");
    end.execute(&mut backup).await.expect("ended");
    wait_until("startup gets the lock", async || {
        ledger.migrate().await.expect("starts");
        (query_count(&world, USES_LZ4).await == 1).then_some(())
    })
    .await;
    assert_eq!(query_count(&world, FILE).await, file);

    execute(
        &world,
        "alter table entry alter content set compression pglz",
    )
    .await;
    ledger.migrate().await.expect("starts");
    assert_eq!(
        query_count(&world, USES_LZ4).await,
        0,
        "the operator's choice"
    );
    ledger.close().await;
}
