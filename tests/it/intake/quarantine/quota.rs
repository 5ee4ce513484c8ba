//! The quarantine quota: a faulty producer cannot fill the disk.

use super::{StoredMessage, World, insert_held, quarantine, release, sms, states, valid};
use crate::harness::wording::{stdout_json, transcript};

/// Uses up the quota.
async fn fill_quota(world: &World) {
    sqlx::query("update quarantine_kept set bytes = 1024 * 1024 * 1024")
        .execute(&world.database.pool)
        .await
        .expect("the SQL succeeds");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_over_the_quota_are_only_counted_in_one_row() {
    let world = World::new().await;
    let config = sms(&world);
    insert_held(&world, &config, vec![valid("a")]).await;
    fill_quota(&world).await;
    let empty = StoredMessage::default();
    let arrivals = vec![valid("b"), valid("c"), valid("a"), valid("b"), empty];
    insert_held(&world, &config, arrivals).await;
    let held = |id, seen, has_body| (id, "held".to_owned(), seen, has_body);
    assert_eq!(states(&world).await, [held(1, 2, true), held(2, 4, false)]);
    let list = quarantine(&world, &config, &["list", "--json"]).await;
    insta::assert_snapshot!(stdout_json(&list)["rows"].as_array().expect("rows").iter().find(|row| row["id"] == 2).and_then(|row| row["detail"].as_str()).expect("a detail"), @"only counted, because the quota of 1 GiB for this queue and reason is full: release or drop some. Last message: version 1; this program knows up to 0");
    let named = release(&world, &config, &["2"]).await;
    insta::assert_snapshot!(transcript(&named), @r"
    exit 3
    2 was not released: its body is not stored, because it exceeded the size limit or the quota, or was an expired code. Its producer must publish it again.
    Released 0 messages.
    ");
    let all = release(&world, &config, &["--all", "--yes"]).await;
    insta::assert_snapshot!(transcript(&all), @r"
    exit 0
    Released 1 message.
    1 message cannot be released: body not stored. See `nuncio quarantine list`.
    ");

    // The released message is still invalid, and returns.
    fill_quota(&world).await;
    insert_held(&world, &config, vec![valid("a")]).await;
    assert_eq!(states(&world).await, [held(1, 3, true), held(2, 4, false)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_messages_frees_quota() {
    let world = World::new().await;
    let config = sms(&world);
    insert_held(&world, &config, vec![valid("a"), valid("b")]).await;
    fill_quota(&world).await;
    let drop = ["drop", "1", "--by", "anna", "--reason", "ticket 7"];
    quarantine(&world, &config, &drop).await;
    insert_held(&world, &config, vec![valid("c")]).await;
    let held = |id| (id, "held".to_owned(), 1, true);
    assert_eq!(states(&world).await[1..], [held(2), held(3)]);
    let (recorded, actual): (i64, i64) = sqlx::query_as(
        "select bytes, (select sum(octet_length(body) + 500) from quarantine where state = 'held')::bigint
         from quarantine_kept",
    )
    .fetch_one(&world.database.pool)
    .await
    .expect("the ledger can be read");
    assert_eq!(recorded, actual);
}
