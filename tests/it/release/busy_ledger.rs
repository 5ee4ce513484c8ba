//! A ledger of 0.10.0 with 62 channels, written while many of their providers failed.

use std::fs::File;

use flate2::read::GzDecoder;

use super::leftovers::texts;
use crate::harness::World;
use crate::harness::releases::{TWELFTH, restore_dump};

/// Some hours after its last write, so that none of its times is in the future.
const STOPPED_AT: &str = "2027-01-09 00:00:00+00";

/// A query for the rows of each table and view, except for what the migrations delete on purpose.
const QUERIES: &str = "
    select format('select row(%s)::text from %I', string_agg(quote_ident(column_name), ', ' order by ordinal_position), table_name)
    from information_schema.columns
    where table_schema = 'public' and column_name <> 'forwarded_at'
        and table_name not in ('_sqlx_migrations', 'nuncio_migration', 'content_cursor')
    group by table_name";

/// The query that reads the same facts after the migration.
fn translate(query: &str) -> String {
    match query.rsplit(' ').next() {
        Some("entry") => query.replace("owner", "token"),
        Some("heartbeat") => query.replace("lease", "longest_lease"),
        Some("history_repeat") => query
            .replace("history_id", "id")
            .replace("history_repeat", "history"),
        _ => query.to_owned(),
    }
}

#[tokio::test]
async fn every_row_of_a_busy_ledger_survives_the_migration() {
    let world = World::new().await;
    let file = File::open(TWELFTH.path("busy_ledger.sql.gz")).unwrap();
    let dump = std::io::read_to_string(GzDecoder::new(file)).unwrap();
    restore_dump(&world, &dump, STOPPED_AT).await;
    let mut before = Vec::new();
    for query in texts(&world, QUERIES).await {
        let rows = texts(&world, &query).await;
        if !rows.is_empty() {
            before.push((query, rows));
        }
    }
    assert_eq!(before.len(), 42);

    let ledger = crate::harness::ledger::open(&world, 1);
    ledger.migrate().await.unwrap();
    for (query, old_rows) in before {
        let mut rows = texts(&world, &translate(&query)).await;
        for row in old_rows {
            let index = rows.iter().position(|it| *it == row);
            rows.swap_remove(index.unwrap_or_else(|| panic!("{query} has lost {row}")));
        }
    }
}
