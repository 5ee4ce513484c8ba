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
async fn the_ledger_page_lists_exactly_the_tables_of_the_schema() {
    let world = World::new().await;
    let (_, section) = crate::harness::manual::page(PAGE)
        .split_once("## Tables")
        .expect("the section");
    let listed: BTreeSet<String> = code_spans(section).map(str::to_owned).collect();
    let query = "select tablename::text from pg_tables where schemaname = 'public'";
    assert_eq!(listed, names(&world, query).await);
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
