//! Primary keys, and what happens when one is violated.

use nuncio::domain::phase::Phase;
use nuncio::ledger::LedgerError;
use sqlx::AssertSqlSafe;

use super::privileges::sms;
use crate::harness::ledger::open;
use crate::harness::{World, execute};

#[tokio::test]
async fn every_table_has_a_primary_key_that_identifies_its_rows_for_replication() {
    let world = World::new().await;
    let lacking = sqlx::query_scalar::<_, String>(
        "select relname::text from pg_class c
         where relnamespace = 'public'::regnamespace and relkind = 'r'
            and (relreplident <> 'd' or not exists (select from pg_constraint where conrelid = c.oid and contype = 'p'))",
    );
    let lacking = lacking.fetch_all(&world.database.pool).await.unwrap();
    assert_eq!(lacking, [""; 0]);
}

#[tokio::test]
async fn a_key_violation_is_blamed_on_the_data_unless_the_key_has_a_generated_number() {
    let world = World::new().await;
    let pool = &world.database.pool;
    let keys = sqlx::query_as::<_, (String, bool)>(
        "select conname::text, bool_or(attidentity <> '') from pg_constraint
         join pg_attribute on attrelid = conrelid and attnum = any(conkey)
         where contype = 'p' and connamespace = 'public'::regnamespace group by 1",
    );
    for (key, is_generated) in keys.fetch_all(pool).await.unwrap() {
        let raise =
            format!("do $$ begin raise unique_violation using constraint = '{key}'; end $$");
        let error = sqlx::raw_sql(AssertSqlSafe(raise)).execute(pool).await;
        let error = LedgerError::from(error.unwrap_err());
        assert_eq!(error.is_data_error(), !is_generated, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acceptance_that_collides_with_a_key_is_written_to_its_row() {
    let world = World::new().await;
    // A real collision needs two transactions that begin in the same microsecond.
    execute(
        &world,
        "create function collide() returns trigger language plpgsql as $$ begin
            raise unique_violation using constraint = 'provider_message_pkey'; end $$;
         create trigger collide before insert on acceptance execute function collide()",
    )
    .await;
    let config = sms(&world);
    let worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "order-1").await;
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, row.sends), (Phase::Sent, 1), "{row:?}");
    assert_eq!(row.settled_by.as_deref(), Some("answer"), "{row:?}");
    worker.stop().await;
}

#[tokio::test]
async fn a_heartbeat_that_is_restored_into_its_own_ledger_reveals_the_gap() {
    let world = World::new().await;
    open(&world, 1).beat().await.unwrap();
    let backup = world.database.dump().await;
    let heartbeat = ["--data-only", "--table", "heartbeat"];
    let restored = world.database.restore_with(&backup, &heartbeat).await;
    assert!(restored.status.success(), "{restored:?}");
    assert!(open(&world, 1).has_gap(true).await.unwrap());
}

#[tokio::test]
async fn repeated_and_equal_records_of_a_claim_violate_no_key() {
    let world = World::new().await;
    let record = "
        select record_recipient_messages('sms', ids, hashes, '{epoch,epoch}', ids),
            store_attachments(ids, hashes, '{1,1}', hashes, hashes)
        from (select array_fill(md5('')::uuid, '{2}') as ids, '{a,a}'::bytea[] as hashes) claim";
    for _ in 0..2 {
        execute(&world, record).await;
    }
    for table in ["recipient_message", "attachment", "attachment_file"] {
        assert_eq!(execute(&world, format!("delete from {table}")).await, 1);
    }
}
