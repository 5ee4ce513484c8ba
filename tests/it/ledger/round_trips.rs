//! What nuncio asks of the database, and who waits for whom.

use chrono::{DateTime, TimeDelta};
use futures_util::future::try_join_all;
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::{Claim, ClaimTerms};
use nuncio::ledger::receipt::DeliveryUpdate;
use nuncio::periodic::schedule::HEALTH;
use uuid::Uuid;

use super::outages::ledger_via;
use super::{claim, open, terms};
use crate::harness::{Proxy, World, execute, wait_until};

/// Waits until at least this many sessions wait for a lock, and returns their number.
pub(super) async fn wait_for_blocked(world: &World, sessions: i64) -> i64 {
    let sql = "select count(*) from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    wait_until("sessions wait for a lock", async || {
        let blocked = sqlx::query_scalar(sql)
            .fetch_one(&world.database.pool)
            .await;
        blocked.ok().filter(|blocked| *blocked >= sessions)
    })
    .await
}

#[tokio::test]
async fn a_heartbeat_takes_one_round_trip_and_also_reads_the_clock() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let ledger = ledger_via(&world, &proxy, 1);
    ledger.beat().await.unwrap();
    // A reading expires if the machine stalls.
    let clock = wait_until("two heartbeats are all that was sent", async || {
        proxy.take_statements();
        ledger.beat().await.unwrap();
        ledger.beat().await.unwrap();
        let clock = ledger.clock().await.unwrap();
        (proxy.take_statements().len() == 2).then_some(clock)
    });
    assert!(clock.await.at(std::time::Instant::now()) <= ledger.now().await.unwrap());
}

#[tokio::test]
async fn background_tasks_and_api_reads_together_leave_half_of_the_pool_free() {
    let world = World::new().await;
    let (ledger, pool) = (open(&world, 4), &world.database.pool);
    let mut lock = pool.begin().await.unwrap();
    sqlx::query("lock table pause")
        .execute(&mut *lock)
        .await
        .unwrap();
    let limited = |ledger: &Ledger| [ledger.for_task(&HEALTH), ledger.for_api_reads()];
    let handles = limited(&ledger);
    let scans = try_join_all(
        handles
            .iter()
            .cycle()
            .take(8)
            .map(Ledger::availability_snapshot),
    );
    let sending = async {
        wait_for_blocked(&world, 2).await;
        ledger.now().await.expect("a free connection");
        assert_eq!(wait_for_blocked(&world, 2).await, 2);
    };
    tokio::select! {
        done = scans => panic!("the scans ended: {done:?}"),
        () = sending => {}
    }
    for handle in limited(&open(&world, 1)) {
        handle.now().await.expect("a pool of one works");
    }
}

#[tokio::test]
async fn after_an_outage_one_statement_confirms_the_ledger_unless_it_went_back() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let ledger = ledger_via(&world, &proxy, 4);
    ledger.beat().await.unwrap();
    for went_back in [false, true] {
        try_join_all((0..4).map(|_| ledger.now())).await.unwrap();
        proxy.cut();
        if went_back {
            execute(
                &world,
                "update heartbeat set at = at - interval '1 hour', written_by = default",
            )
            .await;
        }
        wait_until("a statement fails", async || ledger.now().await.err()).await;
        proxy.take_statements();
        ledger
            .pin()
            .await
            .expect("the other dead connections are skipped");
        let mut statements = proxy.take_statements();
        statements.retain(|it| !it.contains("synchronous_commit"));
        assert_eq!(statements.len() > 1, went_back, "{statements:?}");
        assert_eq!(ledger.gaps().await.unwrap().len(), usize::from(went_back));
    }
}

#[tokio::test]
async fn a_claim_after_its_deadline_inserts_nothing_and_finds_what_it_had_committed() {
    let world = World::new().await;
    let (ledger, token) = (open(&world, 1), Uuid::new_v4());
    let now = ledger.now().await.unwrap();
    let [late, timely] = [now, now + TimeDelta::hours(1)].map(|at| ClaimTerms {
        deadline: Some(at),
        ..terms()
    });
    let batch = [claim("a"), claim("b")];
    for refused in [
        ledger.claim(&late, &batch, token).await,
        ledger.enqueue_strict(&late, &batch, token).await,
        ledger.claim_in_doubt(&late, &batch, token, false).await,
    ] {
        assert_eq!(refused.unwrap(), [Claim::TooLate, Claim::TooLate]);
    }
    ledger.claim(&timely, &batch[..1], token).await.unwrap();
    let retried = ledger.claim(&late, &batch, token).await.unwrap();
    assert!(
        matches!(retried[..], [Claim::Claimed { .. }, Claim::TooLate]),
        "{retried:?}"
    );
}

#[tokio::test]
async fn a_late_retry_of_a_claim_waits_for_the_commit_of_the_first_try() {
    let world = World::new().await;
    let (ledger, token, pool) = (open(&world, 2), Uuid::new_v4(), &world.database.pool);
    execute(
        &world,
        "create function stall() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(1); return null; end';
         create trigger stall after insert on entry for each row execute function stall()",
    )
    .await;
    let mut stall = pool.begin().await.unwrap();
    sqlx::query("select pg_advisory_xact_lock(1)")
        .execute(&mut *stall)
        .await
        .unwrap();
    let now = ledger.now().await.unwrap();
    let try_until = async |deadline, after| {
        wait_for_blocked(&world, after).await;
        let terms = ClaimTerms {
            deadline: Some(deadline),
            ..terms()
        };
        let claimed = ledger.claim(&terms, &[claim("a")], token).await.unwrap();
        assert!(
            matches!(claimed[..], [Claim::Claimed { .. }]),
            "{claimed:?}"
        );
    };
    tokio::join!(
        try_until(now + TimeDelta::hours(1), 0),
        try_until(now, 1),
        async {
            wait_for_blocked(&world, 2).await;
            stall.commit().await.unwrap();
        }
    );
}

#[tokio::test]
async fn the_short_statement_for_receipts_has_the_result_of_the_general_one() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    let update = |id, delivery, seconds| DeliveryUpdate {
        id,
        provider: "sms",
        generation: None,
        provider_id: None,
        delivery,
        at: DateTime::from_timestamp(seconds, 0),
        error_code: None,
        text: "busy",
    };
    // One failure makes the whole batch take the general statement.
    let result = async |to: &str, before: Option<Delivery>, delivery, provider, size: usize| {
        let mut new = claim(&Uuid::new_v4().to_string());
        std::sync::Arc::make_mut(&mut new.notification).to = to.into();
        let id = new.notification.id;
        ledger
            .claim(&terms(), &[new], Uuid::new_v4())
            .await
            .unwrap();
        let before = before.map(|it| DeliveryUpdate {
            error_code: Some("1"),
            ..update(id, it, 1)
        });
        ledger.record_deliveries(before.as_slice()).await.unwrap();
        let batch = [
            DeliveryUpdate {
                provider,
                provider_id: Some("m1"),
                ..update(id, delivery, 2)
            },
            update(Uuid::nil(), Delivery::Bounced, 2),
        ];
        let mut target = ledger.record_deliveries(&batch[..size]).await.unwrap()[&id].clone();
        assert_eq!(target.failing_destinations.take().is_some(), size == 1);
        let row = sqlx::query_scalar(
            "select (delivery, delivery_at, last_text, provider_id,
                array(select provider_id from provider_message where notification_id = $1))::text from entry where id = $1",
        );
        let row: String = row.bind(id).fetch_one(&world.database.pool).await.unwrap();
        format!("{row} {target:?}")
    };
    for (to, provider) in [
        ("+12025550100", "sms"),
        ("+12025550100", "spare"),
        ("ann@example.org", "sms"),
    ] {
        for before in Delivery::ALL.map(Some).into_iter().chain([None]) {
            for delivery in Delivery::ALL.into_iter().filter(|it| !it.is_failure()) {
                let short = result(to, before, delivery, provider, 1).await;
                assert_eq!(short, result(to, before, delivery, provider, 2).await);
            }
        }
    }
}
