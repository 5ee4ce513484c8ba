//! What a reconciliation stages of a forgotten recipient's records.

use chrono::{TimeDelta, Utc};
use nuncio::ledger::Ledger;
use nuncio::ledger::reconcile::runs::{NewRun, RunClaim};
use nuncio::ledger::reconcile::staging::NewRecord;

use super::latest_only::insert;
use super::{claim, open, terms};
use crate::harness::{World, wait_until};

const TO: &str = "+14155552000";

fn record(identity: &str) -> NewRecord {
    NewRecord {
        identity: identity.into(),
        has_id: true,
        is_relayed: false,
        is_rejected: false,
        reference: None,
        named: None,
        recipient: Some(TO.into()),
        content: Some("Your code".into()),
        sender: None,
        at: Utc::now(),
        delivery: None,
        error_code: None,
        cause: None,
        opted_out: false,
        segments: None,
        cost_micros: None,
        currency: None,
    }
}

async fn start_run(ledger: &Ledger) -> RunClaim {
    let run = NewRun {
        provider: "sms",
        name: "test",
        preempts: false,
        resumes: false,
        every: None,
        checkpoint: "{}",
    };
    ledger.claim_run(run).await.unwrap().unwrap().0
}

async fn record_erasure(world: &World, ledger: &Ledger) {
    sqlx::query("insert into erasure values (now(), 'sms', $1, 'ann', 'ticket 7', 0, 0)")
        .bind(ledger.list_key().await.unwrap().hash(TO))
        .execute(&world.database.pool)
        .await
        .unwrap();
}

async fn identities(world: &World, condition: &str) -> Vec<String> {
    let query = format!("select identity from reconcile_record where {condition} order by 1");
    let query = sqlx::query_scalar(sqlx::AssertSqlSafe(query));
    query.fetch_all(&world.database.pool).await.unwrap()
}

const IS_PERSONAL: &str = "recipient is not null or content is not null";

#[tokio::test]
async fn a_forgotten_recipients_earlier_records_are_staged_without_address_text_or_plain_hash() {
    let world = World::new().await;
    let (ledger, owner) = (open(&world, 1), claim("a"));
    insert(&ledger, &terms(), &owner).await;
    record_erasure(&world, &ledger).await;
    let mut records = ["id", "plain hash", "relayed", "owned", "later", "other"].map(record);
    records[1].has_id = false;
    (records[2].named, records[2].is_relayed) = (Some(owner.notification.id), true);
    records[3].named = Some(owner.notification.id);
    records[4].at += TimeDelta::days(2);
    records[5].recipient = Some("+14155552001".into());
    let run = start_run(&ledger).await;
    let mut withheld = ledger.stage_records(run, "sms", &records).await.unwrap();
    withheld.sort_by_key(|(_, index)| *index);
    assert_eq!(Vec::from_iter(withheld.iter().map(|it| it.1)), [0, 1, 2]);
    assert_ne!(withheld[1].0, "plain hash");
    assert_eq!(identities(&world, IS_PERSONAL).await, ["later", "other"]);

    // A further event of a withheld record leaves it among its recipient's.
    let mut event = record("id");
    event.recipient = None;
    ledger.stage_records(run, "sms", &[event]).await.unwrap();
    let is_placed = format!("position = reconcile_position('{TO}', identity)");
    assert_eq!(identities(&world, &is_placed).await, ["id", "later"]);
}

#[tokio::test]
async fn records_that_are_staged_while_their_recipient_is_forgotten_are_erased() {
    let world = World::new().await;
    let ledger = open(&world, 2);
    let (run, mut blocker) = (start_run(&ledger).await, world.database.session().await);
    let lock = sqlx::raw_sql("begin; lock reconcile_record in share mode");
    lock.execute(&mut blocker).await.unwrap();
    let forget = async {
        wait_until("the insert waits for the lock", async || {
            let waits = sqlx::query_scalar(
                "select true from pg_stat_activity where datname = current_database() and wait_event = 'relation'",
            );
            let waits = waits.fetch_optional(&world.database.pool).await;
            waits.unwrap().filter(|it: &bool| *it)
        })
        .await;
        record_erasure(&world, &ledger).await;
        sqlx::raw_sql("commit").execute(&mut blocker).await.unwrap();
    };
    let records = [record("id")];
    let (staged, ()) = tokio::join!(ledger.stage_records(run, "sms", &records), forget);
    staged.unwrap();
    assert_eq!(identities(&world, "true").await, ["id"]);
    assert_eq!(identities(&world, IS_PERSONAL).await, [""; 0]);
}
