//! Which schema on the search path holds the ledger.
//!
//! Postgres reads a table from the first schema that has it, but creates one in the first schema that exists. These
//! differ once `"$user"` names a schema that is younger than the ledger, such as the outbox's. So statements find the
//! ledger by themselves, and DDL must be confined to its schema.

use sqlx::PgConnection;

/// How long [`confine`] applies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SettingScope {
    /// Also works behind PgBouncer.
    Transaction,
    Session,
}

/// The schemas on the search path that hold a ledger, as SQL identifiers. Every version uses the first.
pub(crate) async fn ledger_schemas(connection: &mut PgConnection) -> sqlx::Result<Vec<String>> {
    sqlx::query_scalar!(
        r#"select quote_ident(name) as "name!" from unnest(current_schemas(false)) with ordinality as path (name, position)
           where to_regclass(format('%I.entry', name)) is not null
                and to_regclass(format('%I.claim_batch', name)) is not null
           order by position"#
    )
    .fetch_all(connection)
    .await
}

/// Reduces the search path to the ledger's schema, or to the one in which it will be created. Otherwise
/// `drop … if exists` could reach a second ledger, and `to_regclass` another application's tables.
pub(super) async fn confine(
    connection: &mut PgConnection,
    scope: SettingScope,
) -> sqlx::Result<()> {
    let schema = ledger_schemas(connection).await?.into_iter().next();
    sqlx::query!(
        // A path that names pg_catalog does so to override built-in functions.
        "select set_config('search_path', concat_ws(', ', coalesce($1, quote_ident(current_schema())),
            case when 'pg_catalog' = any(current_schemas(false)) then 'pg_catalog' end), $2)",
        schema,
        scope == SettingScope::Transaction,
    )
    .fetch_one(connection)
    .await?;
    Ok(())
}
