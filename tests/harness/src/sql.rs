//! Runs SQL for changes that no command can make, such as backdating a row.

use sqlx::{AssertSqlSafe, PgConnection, PgPool};

use super::World;

/// A fixture that has a database.
pub trait HasPool: Sync {
    fn pool(&self) -> &PgPool;
}

impl HasPool for PgPool {
    fn pool(&self) -> &PgPool {
        self
    }
}

impl HasPool for World {
    fn pool(&self) -> &PgPool {
        &self.database.pool
    }
}

/// Runs one or more statements, which must succeed. Returns the number of affected rows.
pub async fn execute(database: &dyn HasPool, statements: impl AsRef<str>) -> u64 {
    let mut session = database.pool().acquire().await.expect("a connection");
    execute_in(&mut session, statements).await
}

/// Like [`execute`], in a session that keeps its settings and locks afterwards.
pub async fn execute_in(session: &mut PgConnection, statements: impl AsRef<str>) -> u64 {
    let statements = statements.as_ref();
    let done = sqlx::raw_sql(AssertSqlSafe(statements)).execute(session);
    done.await.expect(statements).rows_affected()
}
