//! Sequences that are behind their tables. Logical replication copies rows, but not the positions of sequences.

use sqlx::AssertSqlSafe;

use super::tables;
use crate::error::has_sqlstate;
use crate::{Ledger, LedgerError};

/// A repair skips this many values, because running workers may draw some between its `nextval` and its `setval`.
const REPAIR_MARGIN: i64 = 10_000;

/// The tables whose primary key contains a generated number. An error must be classified without a connection, so a test
/// compares this list with the catalog.
const GENERATED_KEYS: [&str; 11] = [
    "decision",
    "event",
    "history",
    "quarantine",
    "quarantine_history",
    "queued_event",
    "receipt",
    "recipient_event",
    "stats_change",
    "suppression_past",
    "unread_answer",
];

/// Which sequences to compare with their tables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SequenceScope {
    /// Those whose column has an index, so that no table is scanned.
    Indexed,
    /// Also those that order pending events and statistics.
    All,
}

/// A column and its sequence. The names are SQL identifiers.
pub struct IdentityColumn {
    pub table: String,
    column: String,
    sequence: String,
    is_readable: bool,
}

#[derive(Default)]
pub struct SequenceStatus {
    pub behind: Vec<IdentityColumn>,
    /// This user may not read some of them, which inserting does not require.
    pub is_incomplete: bool,
}

impl Ledger {
    pub(crate) async fn sequence_status(
        &self,
        scope: SequenceScope,
    ) -> Result<SequenceStatus, LedgerError> {
        let query = sqlx::query_as!(
            IdentityColumn,
            r#"select name as "table!", quote_ident(attname) as "column!", pg_get_serial_sequence(name, attname) as "sequence!",
                has_sequence_privilege(pg_get_serial_sequence(name, attname), 'select')
                    and has_table_privilege(attrelid, 'select') as "is_readable!"
               from unnest($1::text[]) as name
               join pg_attribute on attrelid = to_regclass(name) and attidentity <> '' and not attisdropped
               where to_regclass('claim_batch') is not null and ($2 or exists (
                    select from pg_index where indrelid = attrelid and indkey[0] = attnum and indpred is null))
               order by name"#,
            &tables().collect::<Vec<_>>() as &[&str],
            scope == SequenceScope::All,
        );
        let mut columns = self.fetch_all(query).await?;
        let is_incomplete = columns.iter().any(|it| !it.is_readable);
        columns.retain(|it| it.is_readable);
        let tests = columns.iter().map(|it| {
            format!(
                "(select (select coalesce(max({}), 0) from {}) >= last_value + is_called::int from {})",
                it.column, it.table, it.sequence
            )
        });
        let sql = format!("select array[{}]::bool[]", Vec::from_iter(tests).join(", "));
        let are_behind: Vec<bool> = self
            .fetch_one(sqlx::query_scalar(AssertSqlSafe(sql)))
            .await?;
        let behind = columns
            .into_iter()
            .zip(are_behind)
            .filter_map(|(column, is_behind)| is_behind.then_some(column))
            .collect();
        Ok(SequenceStatus {
            behind,
            is_incomplete,
        })
    }

    /// Advances the sequences that are behind, and returns the names of their tables. Workers may be running.
    pub async fn advance_sequences(&self) -> Result<Vec<String>, LedgerError> {
        let behind = self.sequence_status(SequenceScope::All).await?.behind;
        for IdentityColumn {
            table,
            column,
            sequence,
            ..
        } in &behind
        {
            let query = sqlx::query(AssertSqlSafe(format!(
                "select setval($1::regclass, greatest(max({column}), nextval($1::regclass)) + {REPAIR_MARGIN}) from {table}"
            )));
            self.execute(query.bind(sequence.clone()))
                .await
                .map_err(super::needs_owner)?;
        }
        Ok(behind.into_iter().map(|identity| identity.table).collect())
    }
}

/// Whether an insert failed because the primary key that Postgres generated for it is taken.
pub(crate) fn is_collision(error: &sqlx::Error) -> bool {
    let constraint = error
        .as_database_error()
        .and_then(|error| error.constraint());
    let Some(table) = constraint.and_then(|name| name.strip_suffix("_pkey")) else {
        return false;
    };
    // unique_violation
    has_sqlstate(error, &["23505"]) && GENERATED_KEYS.contains(&table)
}
