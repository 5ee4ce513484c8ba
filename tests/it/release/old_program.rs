//! A released program keeps working on the current schema, even after a restart.

use std::collections::BTreeSet;

use sqlx::{AssertSqlSafe, Column as _, Either, Executor as _, PgConnection, SqlSafeStr as _};
use sqlx::{Statement as _, TypeInfo as _};

use crate::harness::World;
use crate::harness::releases::{RELEASES, Release, SEVENTH};

/// The schema's columns and write constraints, one per line: kind, table or type, and details.
const SHAPE: &str = "
    select concat_ws(' ', 'column', table_name, column_name, udt_name)
        from information_schema.columns where table_schema = 'public'
    union all
    select concat_ws(' ', 'required', table_name, column_name)
        from information_schema.columns join information_schema.tables using (table_schema, table_name)
        where table_schema = 'public' and table_type = 'BASE TABLE'
            and is_nullable = 'NO' and column_default is null and is_identity = 'NO'
    union all
    select concat_ws(' ', 'rule', conrelid::regclass, conname, pg_get_constraintdef(oid))
        from pg_constraint where connamespace = 'public'::regnamespace
    union all
    select concat_ws(' ', 'unique', indrelid::regclass, indexrelid::regclass) from pg_index
        where indisunique and indrelid::regclass::text !~ '^pg_'
    union all
    select concat_ws(' ', 'trigger', tgrelid::regclass, tgname) from pg_trigger where not tgisinternal
    union all
    select concat_ws(' ', 'label', enumtypid::regtype, enumlabel) from pg_enum
    union all
    select concat_ws(' ', 'migration', '_sqlx_migrations', version, checksum) from _sqlx_migrations";

async fn shape(session: &mut PgConnection) -> BTreeSet<String> {
    let lines: Vec<String> = sqlx::query_scalar(SHAPE)
        .fetch_all(session)
        .await
        .expect("the catalog can be read");
    lines.into_iter().collect()
}

/// A statement's parameter types, and the names and types of its result columns.
async fn types(session: &mut PgConnection, statement: &str) -> String {
    let text = AssertSqlSafe(statement.to_owned()).into_sql_str();
    let prepared = session.prepare(text).await;
    let prepared = prepared.unwrap_or_else(|error| panic!("{error}: {statement}"));
    let parameters = match prepared.parameters() {
        Some(Either::Left(types)) => types.iter().map(|kind| kind.name().to_owned()).collect(),
        Some(Either::Right(_)) | None => Vec::new(),
    };
    let columns = prepared.columns().iter();
    let columns: Vec<String> = columns
        .map(|column| format!("{} {}", column.name(), column.type_info().name()))
        .collect();
    format!("{parameters:?} to {columns:?}")
}

/// The release's statements whose types differ after the migrations and `ddl`. It reads results by position.
async fn changed_statements(release: &Release, ddl: &'static str) -> Vec<String> {
    let world = World::new().await;
    release.restore(&world).await;
    let statements: Vec<String> =
        serde_json::from_str(&release.read("queries.json")).expect("JSON");
    assert!(statements.len() > 50);
    let mut session = world.database.session().await;
    let mut before = Vec::new();
    for statement in &statements {
        before.push(types(&mut session, statement).await);
    }
    let ledger = crate::harness::ledger::open(&world, 1);
    ledger.migrate().await.expect("the migrations succeed");
    let mut session = world.database.session().await;
    sqlx::raw_sql(ddl).execute(&mut session).await.unwrap();
    let mut changed = Vec::new();
    for (statement, before) in statements.into_iter().zip(before) {
        if types(&mut session, &statement).await != before {
            changed.push(statement);
        }
    }
    changed
}

#[tokio::test]
async fn released_statements_keep_their_types_on_the_current_schema() {
    for release in RELEASES {
        let changed = changed_statements(&release, "").await;
        assert!(changed.is_empty(), "{}: {changed:#?}", release.commit);
    }
}

#[tokio::test]
async fn a_new_column_is_noticed_only_where_a_release_reads_by_position() {
    let ddl = "alter table decision add probe text; alter table pause add probe text";
    let changed = changed_statements(&SEVENTH, ddl).await;
    assert!(
        matches!(&changed[..], [one] if one.contains("from decision")),
        "{changed:#?}"
    );
}

#[tokio::test]
async fn migrations_only_add_and_put_no_new_constraints_on_released_writes() {
    for release in RELEASES {
        let world = World::new().await;
        release.restore(&world).await;
        let mut session = world.database.session().await;
        let before = shape(&mut session).await;
        let ledger = crate::harness::ledger::open(&world, 1);
        ledger.migrate().await.expect("the migrations succeed");
        let mut after = shape(&mut session).await;
        // These constraints moved into one function. Other tests show that it rejects the same rows.
        let moved: Vec<String> = sqlx::query_scalar(
            "select (regexp_matches(prosrc, 'then ''(\\w+)''', 'g'))[1] from pg_proc
         where oid = 'entry_is_sound'::regproc",
        )
        .fetch_all(&mut session)
        .await
        .expect("the catalog can be read");
        let is_moved = |line: &&String| {
            let name = line.strip_prefix("rule entry ");
            let name = name.and_then(|rest| rest.split(' ').next());
            name.is_some_and(|name| moved.iter().any(|rule| rule == name))
        };
        after.extend(before.iter().filter(is_moved).cloned());
        after.retain(|line| before.contains(line) || !line.starts_with("rule entry row_is_sound "));
        let removed: Vec<_> = before.difference(&after).collect();
        assert!(removed.is_empty(), "removed or changed: {removed:#?}");
        let subject = |line: &str| line.split(' ').nth(1).map(str::to_owned);
        let known: BTreeSet<_> = before.iter().map(|line| subject(line)).collect();
        let new = after.difference(&before);
        let new_constraints: Vec<_> = new
            .filter(|line| !line.starts_with("column") && known.contains(&subject(line)))
            .collect();
        assert!(
            new_constraints.is_empty(),
            "new constraints on released tables: {new_constraints:#?}"
        );
        // A released `prune` deletes notifications, so every foreign key must cascade.
        let non_cascading: Vec<String> = sqlx::query_scalar(
            "select conname::text from pg_constraint where contype = 'f' and confdeltype <> 'c'",
        )
        .fetch_all(&mut session)
        .await
        .expect("the catalog can be read");
        assert!(
            non_cascading.is_empty(),
            "these foreign keys block `prune`: {non_cascading:?}"
        );
    }
}
