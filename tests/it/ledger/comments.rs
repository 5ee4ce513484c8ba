//! What the schema says about itself.

use sqlx::Connection as _;

use super::open;
use crate::harness::World;

/// Tables and views without a comment.
const SILENT: &str = "
    select coalesce(string_agg(relname, ' ' order by relname), '') from pg_class
    where relnamespace = 'public'::regnamespace and relkind in ('r', 'v')
        and relname not in ('_sqlx_migrations', 'nuncio_migration')
        and obj_description(oid, 'pg_class') is null";

async fn silent(world: &World) -> String {
    let silent = sqlx::query_scalar(SILENT).fetch_one(&world.database.pool);
    silent.await.expect("the catalog can be read")
}

#[tokio::test]
async fn every_table_and_view_says_what_it_is() {
    let world = World::new().await;
    assert_eq!(silent(&world).await, "");
}

#[tokio::test]
async fn a_start_does_not_wait_until_tables_are_vacuumed_to_describe_them() {
    let world = World::new().await;
    let mut session = world.database.session().await;
    sqlx::raw_sql(
        "delete from nuncio_migration where version = 10;
         comment on table stream is null; comment on view notification is null;
         comment on table acceptance is null; comment on table entry is null;
         comment on table history is null; comment on table quarantine is null;
         comment on table receipt is null",
    )
    .execute(&mut session)
    .await
    .expect("as if they had never been described");
    let mut vacuum = session.begin().await.expect("a session");
    sqlx::query(
        "lock table entry, acceptance, history, quarantine, receipt in share update exclusive mode",
    )
    .execute(&mut *vacuum)
    .await
    .expect("locked as VACUUM does");
    open(&world, 1).migrate().await.expect("migrated beside it");
    vacuum.rollback().await.expect("it ends");
    let busy = "acceptance entry history quarantine receipt";
    assert_eq!(silent(&world).await, busy);
}
