//! docs/internals/ledger.md, compared with the schema.

use std::collections::BTreeSet;

use crate::harness::World;

const PAGE: &str = "docs/internals/ledger.md";

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

async fn names(world: &World, query: &'static str) -> BTreeSet<String> {
    let names = sqlx::query_scalar(query).fetch_all(&world.database.pool);
    names.await.expect("the catalog").into_iter().collect()
}

#[tokio::test]
async fn every_table_says_what_it_holds() {
    let world = World::new().await;
    let query = "select relname::text from pg_class
        where relnamespace = 'public'::regnamespace and relkind in ('r', 'v') and obj_description(oid, 'pg_class') is null";
    assert_eq!(names(&world, query).await, BTreeSet::new());
}

#[tokio::test]
async fn the_functions_on_the_ledger_page_exist() {
    let world = World::new().await;
    let query = "select proname::text from pg_proc where pronamespace = 'public'::regnamespace";
    let functions = names(&world, query).await;
    for name in
        code_spans(crate::harness::manual::page(PAGE)).filter_map(|span| span.strip_suffix("()"))
    {
        assert!(functions.contains(name), "{name}");
    }
}
