//! Runs single statements. [`Ledger::run`] is for transactions, and for several statements on one connection.

use futures_util::future::BoxFuture;
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::query::{Map, Query, QueryScalar};
use sqlx::{FromRow, PgConnection, Postgres};

use super::{Ledger, LedgerError};

impl Ledger {
    /// Returns the number of affected rows.
    pub(super) fn execute(
        &self,
        query: Query<'static, Postgres, PgArguments>,
    ) -> BoxFuture<'_, Result<u64, LedgerError>> {
        Box::pin(async move {
            let done = self.run(async |connection| query.execute(connection).await);
            Ok(done.await?.rows_affected())
        })
    }

    pub(super) fn fetch_all<T: Send + 'static>(
        &self,
        query: impl Rows<T>,
    ) -> BoxFuture<'_, Result<Vec<T>, LedgerError>> {
        self.run(async |connection| query.fetch_rows(connection).await)
    }

    pub(super) fn fetch_optional<T: Send + 'static>(
        &self,
        query: impl Rows<T>,
    ) -> BoxFuture<'_, Result<Option<T>, LedgerError>> {
        let rows = self.fetch_all(query);
        Box::pin(async move { Ok(rows.await?.into_iter().next()) })
    }

    pub(super) fn fetch_one<T: Send + 'static>(
        &self,
        query: impl Rows<T>,
    ) -> BoxFuture<'_, Result<T, LedgerError>> {
        let row = self.fetch_optional(query);
        Box::pin(async move { Ok(row.await?.ok_or(sqlx::Error::RowNotFound)?) })
    }
}

/// A query that returns rows of `T`. sqlx's query types have no such trait in common.
pub(super) trait Rows<T>: Send + 'static {
    fn fetch_rows(self, connection: &mut PgConnection) -> BoxFuture<'_, sqlx::Result<Vec<T>>>;
}

impl<T, F> Rows<T> for Map<'static, Postgres, F, PgArguments>
where
    T: Send + Unpin + 'static,
    F: FnMut(PgRow) -> sqlx::Result<T> + Send + 'static,
{
    fn fetch_rows(self, connection: &mut PgConnection) -> BoxFuture<'_, sqlx::Result<Vec<T>>> {
        Box::pin(self.fetch_all(connection))
    }
}

impl<T> Rows<T> for QueryScalar<'static, Postgres, T, PgArguments>
where
    T: Send + Unpin + 'static,
    (T,): for<'r> FromRow<'r, PgRow>,
{
    fn fetch_rows(self, connection: &mut PgConnection) -> BoxFuture<'_, sqlx::Result<Vec<T>>> {
        Box::pin(self.fetch_all(connection))
    }
}
