//! Runs single statements. [`Ledger::run`] is for transactions, and for several statements on one connection.
//!
//! Every `query!` has types of its own, so each generic function here is compiled hundreds of times. Rows therefore go
//! into a buffer, and the timeout and sqlx's streams only see `()`.

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, TryStreamExt as _};
use sqlx::postgres::{PgArguments, PgQueryResult, PgRow};
use sqlx::query::{Map, Query, QueryScalar};
use sqlx::{Either, FromRow, PgConnection, Postgres};

use super::{Ledger, LedgerError, with_timeout};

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
        Box::pin(async move {
            let mut rows = Vec::new();
            let mut connection = self.acquire().await?;
            let done = with_timeout(query.fetch_into(&mut connection, &mut rows)).await;
            self.release(connection, done.as_ref().err());
            done?;
            Ok(rows)
        })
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
    fn fetch_into<'c>(
        self,
        connection: &'c mut PgConnection,
        rows: &'c mut Vec<T>,
    ) -> BoxFuture<'c, sqlx::Result<()>>;
}

impl<T, F> Rows<T> for Map<'static, Postgres, F, PgArguments>
where
    T: Send + Unpin + 'static,
    F: FnMut(PgRow) -> sqlx::Result<T> + Send + 'static,
{
    fn fetch_into<'c>(
        self,
        connection: &'c mut PgConnection,
        rows: &'c mut Vec<T>,
    ) -> BoxFuture<'c, sqlx::Result<()>> {
        #[expect(
            deprecated,
            reason = "`fetch` wraps this in a stream type for each query"
        )]
        drain(self.map(|row| rows.push(row)).fetch_many(connection))
    }
}

impl<T> Rows<T> for QueryScalar<'static, Postgres, T, PgArguments>
where
    T: Send + Unpin + 'static,
    (T,): for<'r> FromRow<'r, PgRow>,
{
    fn fetch_into<'c>(
        self,
        connection: &'c mut PgConnection,
        rows: &'c mut Vec<T>,
    ) -> BoxFuture<'c, sqlx::Result<()>> {
        Box::pin(async move {
            *rows = self.fetch_all(connection).await?;
            Ok(())
        })
    }
}

fn drain(
    mut steps: BoxStream<'_, sqlx::Result<Either<PgQueryResult, ()>>>,
) -> BoxFuture<'_, sqlx::Result<()>> {
    Box::pin(async move {
        while steps.try_next().await?.is_some() {}
        Ok(())
    })
}
