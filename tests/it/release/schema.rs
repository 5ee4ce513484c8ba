//! The files in `migrations/schema/` and the migrations lead to the same ledger.

use std::collections::BTreeSet;

use super::leftovers::{migrated, texts};
use crate::harness::releases::RELEASES;
use crate::harness::{World, execute};

/// One line for each fact about the ledger's tables, views, types and functions.
pub(super) async fn describe_schema(world: &World) -> Vec<String> {
    texts(world, include_str!("describe_schema.sql")).await
}

async fn describe_schema_and_version(world: &World) -> Vec<String> {
    let records =
        "select concat_ws(' ', 'migration', version, description, success, checksum, oldest_schema)
         from _sqlx_migrations order by version";
    [describe_schema(world).await, texts(world, records).await].concat()
}

/// The lines of `lines` that `other` lacks, each after `prefix`.
fn only_in(lines: &[String], other: &[String], prefix: &str) -> String {
    let other = BTreeSet::from_iter(other);
    let extra = lines.iter().filter(|line| !other.contains(line));
    extra.flat_map(|line| [prefix, line, "\n"]).collect()
}

#[tokio::test]
async fn every_migrated_ledger_has_the_schema_of_a_new_one() {
    let world = World::new().await;
    // The harness has changed a default in its own ledger.
    execute(&world, "drop schema public cascade; create schema public").await;
    let ledger = crate::harness::ledger::open(&world, 1);
    ledger.migrate().await.unwrap();
    let new = describe_schema_and_version(&world).await;
    let has = |part: &str| new.iter().any(|line| line.contains(part));
    assert!(has("constraint row_is_sound") && has("TRIGGER stats_change") && has("migration 125"));
    assert!(!has("constraint due_exactly_while_open"));
    for release in RELEASES {
        let upgraded = describe_schema_and_version(&migrated(&release, "select").await).await;
        assert!(
            upgraded == new,
            "migrations/schema/ (-) differs from the migrated ledger of {} (+):\n{}{}",
            release.commit,
            only_in(&new, &upgraded, "- "),
            only_in(&upgraded, &new, "+ "),
        );
    }
}
