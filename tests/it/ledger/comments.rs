//! The schema comments that psql shows.

use crate::harness::World;

/// Tables and views without a comment.
const UNCOMMENTED: &str = "
    select coalesce(string_agg(relname, ' ' order by relname), '') from pg_class
    where relnamespace = 'public'::regnamespace and relkind in ('r', 'v')
        and obj_description(oid, 'pg_class') is null";

async fn uncommented(world: &World) -> String {
    let uncommented = sqlx::query_scalar(UNCOMMENTED).fetch_one(&world.database.pool);
    uncommented.await.expect("the catalog can be read")
}

#[tokio::test]
async fn every_table_and_view_has_a_comment() {
    let world = World::new().await;
    assert_eq!(uncommented(&world).await, "");
}
