//! Compares the migrations that a ledger has with those of this program.

use sqlx::migrate::Migration;
use sqlx::{AssertSqlSafe, PgConnection};

use super::migrations::{MIGRATIONS, schema_version};
use crate::{Ledger, LedgerError};

/// The migration that excluded all releases up to 0.10.0, and deleted the records of their migrations.
pub(super) const FENCE: i64 = 125;

/// The record of a migration.
#[derive(Debug, sqlx::FromRow)]
pub(super) struct AppliedMigration {
    version: i64,
    checksum: Vec<u8>,
    /// The last migration that a program must know, if it need not know this one.
    oldest_schema: Option<i64>,
}

/// The records of a ledger. A restore can repeat them.
#[derive(Debug, Default)]
pub(super) struct AppliedMigrations(Vec<AppliedMigration>);

impl AppliedMigrations {
    /// Reads a ledger of any release, without locks or DDL privileges. The search path must be confined to its schema.
    pub async fn read(connection: &mut PgConnection) -> Result<Self, LedgerError> {
        let found = sqlx::query!(
            // A restore creates the ledger's types before any table. Reading a table refreshes the session's catalog
            // cache, which waiting for the migration lock does not.
            r#"select to_regclass('_sqlx_migrations') is not null as "has_table!",
                to_regtype('phase') is not null and to_regtype('delivery') is not null as "has_types!",
                -- `pg_restore` adds foreign keys last, and with `--clean` drops them first.
                exists (select from pg_constraint where confrelid = to_regclass('entry')) as "is_complete!",
                to_regclass('nuncio_migration') is not null as "has_second_table!""#
        )
        .fetch_one(&mut *connection)
        .await?;
        if !found.has_table {
            return Ok(Self::default());
        }
        if !found.has_types {
            return Err(LedgerError::ForeignMigrations);
        }
        if !found.is_complete {
            return Err(LedgerError::RestoreUnfinished);
        }
        // Not checked at compile time, because the tables differ before the fence, which may be committed meanwhile.
        let select = |table| {
            format!(
                "select version, checksum, (to_jsonb(m) ->> 'oldest_schema')::bigint as oldest_schema
                 from {table} m where success"
            )
        };
        let mut query = select("_sqlx_migrations");
        if found.has_second_table {
            query = format!("{query} union {}", select("nuncio_migration"));
        }
        let rows = sqlx::query_as(AssertSqlSafe(query)).fetch_all(connection);
        Ok(Self(rows.await?))
    }

    /// The last migration, or `None` if there is no ledger.
    pub fn version(&self) -> Option<i64> {
        self.0.iter().map(|applied| applied.version).max()
    }

    /// The migrations of this program that the ledger lacks, or has with another checksum.
    ///
    /// # Errors
    /// When this program must not use the ledger.
    pub fn pending(&self) -> Result<Vec<&'static Migration>, LedgerError> {
        self.admit(schema_version())?;
        let is_fenced = self.version() >= Some(FENCE);
        let is_applied = |migration: &Migration| {
            (is_fenced && migration.version < FENCE)
                || self.0.iter().any(|applied| {
                    applied.version == migration.version && *applied.checksum == *migration.checksum
                })
        };
        Ok(MIGRATIONS.iter().filter(|it| !is_applied(it)).collect())
    }

    /// Fails unless a program whose last migration is `schema_version` may use the ledger.
    fn admit(&self, schema_version: i64) -> Result<(), LedgerError> {
        let excluding = self
            .0
            .iter()
            .filter(|applied| applied.oldest_schema.unwrap_or(applied.version) > schema_version);
        if let Some(version) = excluding.map(|applied| applied.version).max() {
            return Err(LedgerError::SchemaTooNew(version));
        }
        if self.version() >= Some(FENCE) && self.0.iter().any(|applied| applied.version < FENCE) {
            return Err(LedgerError::RestoredOver);
        }
        Ok(())
    }
}

impl Ledger {
    /// Fails if a later migration or a restored dump has excluded this program since it started.
    pub(crate) async fn check_admitted(&self) -> Result<(), LedgerError> {
        let query = sqlx::query_as!(
            AppliedMigration,
            r#"select version as "version!", checksum as "checksum!", oldest_schema from nuncio_migration"#
        );
        AppliedMigrations(self.fetch_all(query).await?).admit(schema_version())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_excluded_by_a_later_migration_unless_that_allows_it_and_by_an_older_dump() {
        for (records, expected) in [
            (&[][..], "Ok(())"),
            (&[(7, None), (124, None)], "Ok(())"),
            (&[(125, None), (130, None), (130, None)], "Ok(())"),
            (&[(130, None), (131, None)], "Err(SchemaTooNew(131))"),
            (&[(130, None), (131, Some(130))], "Ok(())"),
            (&[(131, None), (132, Some(130))], "Err(SchemaTooNew(131))"),
            (&[(132, Some(131))], "Err(SchemaTooNew(132))"),
            (&[(125, None), (7, None)], "Err(RestoredOver)"),
        ] {
            let applied = records
                .iter()
                .map(|&(version, oldest_schema)| AppliedMigration {
                    version,
                    checksum: Vec::new(),
                    oldest_schema,
                });
            let result = AppliedMigrations(applied.collect()).admit(130);
            assert_eq!(format!("{result:?}"), expected, "{records:?}");
        }
    }
}
