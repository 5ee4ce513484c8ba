//! Idle channels run no statements of their own.

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::{Channel, Supports, World, body, execute, wait_until};

const CHANNELS: i64 = 10;

/// Statement triggers fire even if no row is affected.
const RECORD_STATEMENTS: &str = "
    create table statement_log (name text);
    create function log_statement() returns trigger language plpgsql
        as 'begin insert into statement_log values (tg_table_name); return null; end';
    create trigger log after update on entry execute function log_statement();
    create trigger log after insert on content_expiry execute function log_statement();";

#[tokio::test(flavor = "multi_thread")]
async fn idle_channels_share_one_poll_that_finds_a_due_row() {
    let world = World::new().await;
    let pool = &world.database.pool;
    let channels = (0..CHANNELS).map(|n| {
        Channel::new(&format!("sms-{n}"), AtMostOnce, Supports::Nothing)
            .setting("keep_content = \"1h\"")
    });
    let config = channels.fold(world.config(), |config, channel| config.channel(channel));
    sqlx::raw_sql(RECORD_STATEMENTS)
        .execute(pool)
        .await
        .unwrap();
    let worker = world.start_with_roles(&config, "worker").await;
    let count = async |table: &str| -> i64 {
        let count = sqlx::query_scalar("select count(*) from statement_log where name = $1");
        count.bind(table).fetch_one(pool).await.unwrap()
    };
    let heartbeat = async || -> DateTime<Utc> {
        let at = sqlx::query_scalar("select at from heartbeat");
        at.fetch_one(pool).await.unwrap()
    };
    let idle = async || {
        let started = heartbeat().await;
        wait_until("the worker has idled for several polls", async || {
            (heartbeat().await - started > TimeDelta::seconds(3)).then_some(())
        })
        .await;
    };
    idle().await;
    assert_eq!(count("content_expiry").await, 0);

    // No channel claims anything before the ledger has its first row.
    let mut message = body("sms-7", "later");
    message["send_at"] = "2126-02-01T09:00:00Z".into();
    world.publisher(&config).await.json("sms-7", &message).await;
    world
        .wait_for_row("stored", "sms-7", "later", |_| true)
        .await;
    idle().await;
    // Polling would make six claims per channel.
    let claims = count("entry").await;
    assert!(claims <= 3 * CHANNELS, "{claims}");

    let due = sqlx::query("update entry set due_at = now()");
    due.execute(pool).await.unwrap();
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    worker.stop().await;
}

#[tokio::test]
async fn an_idle_worker_marks_its_templates_as_in_use() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let worker = world.start(&world.config().channel(channel)).await;
    let age = "update request_form set last_used = now() - interval '1 day'";
    assert_eq!(execute(&world, age).await, 1);
    // Even the shortened period exceeds the timeout of a test.
    worker.trigger_tasks();
    wait_until("the template is marked", async || {
        let fresh = "select from request_form where last_used > now() - interval '1 hour'";
        (execute(&world, fresh).await == 1).then_some(())
    })
    .await;
    worker.stop().await;
}
