//! Late responses, commits and proof still count.

use std::time::Duration;

use nuncio::domain::phase::Phase::{Parked, Queued, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use sqlx::{Connection, Postgres, Transaction};

use crate::harness::wording::normalize;
use crate::harness::{Channel, Config, Flow, Proxy, Row, Supports, Worker, World, wait_until};

/// A request timeout that suffices on a busy machine, and nearly the shortest lease that is valid with it.
const SHORT_TIMES: (&str, &str) = ("8s", "13100ms");

#[tokio::test]
async fn a_live_worker_can_record_its_outcome_at_the_end_of_its_lease() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing)
        .timeouts(SHORT_TIMES.0, SHORT_TIMES.1)
        .setting("resend = { first = \"1h\", longest = \"1h\" }");
    let config = world.config().channel(channel);
    let proxied = config.clone().database_via(ledger_proxy.address);
    let reference = World::reference("sms", "order-1");
    world.sandbox.script([(reference, vec![Fault::Hang])]).await;
    let worker = world.start_with_roles(&proxied, "worker").await;
    world.publisher(&config).await.send("sms", "order-1").await;
    world.sandbox.wait_for_sends(reference, 1).await;
    // The worker receives the acceptance, but cannot record it.
    ledger_proxy.set_flow(Flow::Hold);
    world.sandbox.release().await;
    world.sandbox.wait_for_responses(reference, 1).await;

    world.advance_time(Duration::from_secs(14)).await;
    let job = world.spawn_command(&config, &["run", "--role", "resolver"]);
    let in_doubt = |row: &Row| row.doubt_since.is_some();
    let row = world
        .wait_for_row("in doubt", "sms", "order-1", in_doubt)
        .await;
    assert_eq!((row.phase, row.attempt), (Sending, 1));
    ledger_proxy.cut();
    ledger_proxy.set_flow(Flow::Pass);
    world.wait_until_terminal(1).await;
    let row = world.row("sms", "order-1").await;
    assert_eq!(
        (row.phase, row.sends, row.possible_duplicates),
        (Sent, 1, 0)
    );
    for process in [job, worker] {
        assert_eq!(process.stop().await.code, Some(0));
    }
    world.audit(&config).await;
}

#[tokio::test]
async fn a_late_acceptance_settles_a_parked_row_as_sent() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).timeouts(SHORT_TIMES.0, SHORT_TIMES.1);
    let config = world.config().channel(channel);
    let proxied = config.clone().database_via(ledger_proxy.address);
    let reference = World::reference("sms", "order-1");
    world.sandbox.script([(reference, vec![Fault::Hang])]).await;
    let worker = world.start_with_roles(&proxied, "worker").await;
    world.publisher(&config).await.send("sms", "order-1").await;
    world.sandbox.wait_for_sends(reference, 1).await;
    ledger_proxy.set_flow(Flow::Hold);
    world.sandbox.release().await;
    world.sandbox.wait_for_responses(reference, 1).await;

    // The resolver's grace period adds these 10 s again, so the lease also ends by the worker's own clock.
    world.advance_time(Duration::from_secs(10)).await;
    let resolver = world.spawn_command(&config, &["run", "--role", "resolver"]);
    let parked = |row: &Row| row.phase == Parked;
    world.wait_for_row("parked", "sms", "order-1", parked).await;
    ledger_proxy.cut();
    ledger_proxy.set_flow(Flow::Pass);
    let sent = |row: &Row| row.phase == Sent;
    let row = world.wait_for_row("sent", "sms", "order-1", sent).await;
    assert_eq!(row.settled_by.as_deref(), Some("receipt"));
    assert!(row.provider_id.is_some(), "{row:?}");
    for process in [resolver, worker] {
        assert_eq!(process.stop().await.code, Some(0));
    }
    world.audit(&config).await;
}

/// Commits of due claims wait for this lock.
const SLOW_COMMIT: &str = "
    create function waits() returns trigger language plpgsql as
        $$ begin perform pg_advisory_xact_lock_shared(1); return null; end $$;
    create constraint trigger slow after update on entry deferrable initially deferred
        for each row when (old.phase = 'queued' and new.phase = 'sending')
        execute function waits()";

/// Blocks the commit of a claim of due rows until `lock` is released. Returns the worker once it has timed out.
async fn block_due_claims(
    world: &World,
    config: &Config,
    lock: &mut Transaction<'_, Postgres>,
) -> Worker {
    sqlx::raw_sql(SLOW_COMMIT)
        .execute(&world.database.pool)
        .await
        .expect("the statement succeeds");
    sqlx::query("select pg_advisory_xact_lock(1)")
        .execute(&mut **lock)
        .await
        .expect("locked");
    // Refuse the first attempts, so that the rows are queued in the ledger.
    world
        .sandbox
        .script([("*", vec![Fault::Refuse503; 5])])
        .await;
    let mut worker = world.start_with_roles(config, "worker").await;
    let publisher = world.publisher(config).await;
    let five = (1..=5).map(|n| ("sms".to_owned(), format!("order-{n}")));
    publisher.send_all(five).await;
    world
        .database
        .wait_for_blocked_session("a commit is blocked")
        .await;
    wait_until("the worker's claim has timed out", async || {
        let errors = worker.metrics().await.sum("nuncio_ledger_errors_total", "");
        (errors >= 1.0).then_some(())
    })
    .await;
    worker
}

#[tokio::test]
async fn due_rows_whose_claim_commits_after_its_timeout_are_sent_once() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel).pool(4);
    let mut holder = world.database.session().await;
    let mut lock = holder.begin().await.expect("a session");
    let worker = block_due_claims(&world, &config, &mut lock).await;
    lock.rollback().await.expect("the lock is released");
    for row in world.wait_until_terminal(5).await {
        assert_eq!((row.phase, row.doubt_since), (Sent, None), "{row:?}");
    }
    assert_eq!(worker.stop().await.code, Some(0));
    world.audit(&config).await;
}

#[tokio::test]
async fn a_stopping_worker_requeues_its_unconfirmed_claims() {
    // The wait for an unconfirmed claim must outlast the statement timeout.
    let world = World::new().await.with_real_intervals();
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel).pool(4).grace("40s");
    let mut holder = world.database.session().await;
    let mut lock = holder.begin().await.expect("a session");
    let mut worker = block_due_claims(&world, &config, &mut lock).await;
    worker.terminate();
    worker
        .wait_for_log("stopping: waiting for messages in flight")
        .await;
    lock.rollback().await.expect("the lock is released");
    assert_eq!(worker.ended().await.code, Some(0));
    for row in world.rows().await {
        assert_eq!((row.phase, row.doubt_since), (Queued, None), "{row:?}");
    }
}

#[tokio::test]
async fn a_stored_but_unapplied_receipt_settles_its_row() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    world.sandbox.script([("*", vec![Fault::Hang])]).await;
    let mut worker = world.start_with_roles(&config, "worker").await;
    world.publisher(&config).await.send("sms", "order-1").await;
    let reference = World::reference("sms", "order-1");
    world.sandbox.wait_for_requests(reference, 1).await;
    worker.kill().await;
    world.advance_time(Duration::from_secs(61)).await;
    let pass = world.reconcile(&config, &[]).await;
    assert_eq!(pass.code, Some(1), "{}", pass.stderr);
    assert_eq!(world.row("sms", "order-1").await.phase, Parked);

    sqlx::query("update entry set delivery = 'delivered', delivery_at = now()")
        .execute(&world.database.pool)
        .await
        .expect("written");
    let pass = world.reconcile(&config, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    let row = world.row("sms", "order-1").await;
    assert_eq!(
        (row.phase, row.settled_by.as_deref()),
        (Sent, Some("receipt"))
    );
}

#[tokio::test]
async fn the_limits_of_a_code_channel_do_not_stop_its_resend() {
    let world = World::new().await;
    let channel = Channel::new("codes", AtLeastOnce, Supports::Nothing)
        .setting("resend = { first = \"1h\", within = \"1s\" }\nexpires_after = \"1h\"")
        .setting("per_recipient = \"1/h\"\nsame_text_within = \"1h\"\nkeep_content = \"0s\"");
    let config = world.config().channel(channel);
    let reference = World::reference("codes", "login");
    world.sandbox.script([(reference, vec![Fault::Drop])]).await;
    let worker = world.start(&config).await;
    world.publisher(&config).await.send("codes", "login").await;
    world.wait_until_terminal(1).await;
    let row = world.row("codes", "login").await;
    assert_eq!((row.phase, row.possible_duplicates), (Sent, 1));
    worker.stop().await;
}

#[tokio::test]
async fn resends_in_doubt_stop_at_max_possible_duplicates() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).setting(
        "max_possible_duplicates = 2\nresend = { first = \"100ms\", longest = \"200ms\" }",
    );
    let config = world.config().channel(channel);
    let reference = World::reference("sms", "order-1");
    let lost = vec![Fault::CutAfterAccept; 9];
    world.sandbox.script([(reference, lost)]).await;
    let worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "order-1").await;
    let parked = |row: &Row| row.phase == Parked;
    let row = world.wait_for_row("parked", "sms", "order-1", parked).await;
    assert_eq!((row.sends, row.possible_duplicates), (3, 2));
    let history = world.history("sms", "order-1").await;
    let why = &history.last().expect("a history").detail;
    insta::assert_snapshot!(normalize(why), @"in doubt, the connection was lost after the request had begun: cannot be settled, and it was sent again 2 times (max_possible_duplicates = 2): parked for an operator");
    assert_eq!(worker.stop().await.code, Some(0));
    world.audit(&config).await;
}
