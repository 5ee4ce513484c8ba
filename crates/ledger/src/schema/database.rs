//! The properties of the database on which the guarantees depend.

use crate::schema::search_path::ledger_schemas;
use crate::schema::sequences::{SequenceScope, SequenceStatus};
use crate::{Ledger, LedgerError};
use nuncio_domain::event::Destination;

/// The database as this process's sessions see it.
pub struct DatabaseStatus {
    pub is_writable: bool,
    pub has_fsync: bool,
    /// The value to which `synchronous_commit` must be raised, if a pooler kept the session from doing so.
    pub required_commit_level: Option<&'static str>,
    /// The user's name, as an SQL identifier.
    pub role: String,
    /// See `ledger_schemas`.
    pub ledger_schemas: Vec<String>,
    pub sequences: SequenceStatus,
    /// The configured destinations that lack their triggers.
    pub unrecorded_events: Vec<Destination>,
}

impl Ledger {
    /// The other users as which nuncio is connected to this ledger's database.
    pub async fn other_connected_users(&self) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select distinct usename::text as "user!" from pg_stat_activity
               where datname = current_database() and application_name = 'nuncio' and usename <> session_user
               order by 1"#
        );
        self.fetch_all(query).await
    }

    /// Works on a ledger of any version, and without one.
    pub async fn database_status(
        &self,
        events: &[Destination],
        sequences: SequenceScope,
    ) -> Result<DatabaseStatus, LedgerError> {
        let query = sqlx::query!(
            r#"select current_setting('fsync')::bool as "has_fsync!", quote_ident(session_user) as "role!",
                current_setting('synchronous_commit') = any($1) as "is_weak!""#,
            self.commit_level.weaker as &[&str],
        );
        let session = self.fetch_one(query).await?;
        let mut unrecorded_events = events.to_vec();
        match self.enabled_destinations().await {
            Ok(enabled) => unrecorded_events.retain(|one| !enabled.contains(one)),
            Err(error) if error.is_schema_missing() => {}
            Err(error) => return Err(error),
        }
        Ok(DatabaseStatus {
            has_fsync: session.has_fsync,
            required_commit_level: session.is_weak.then_some(self.commit_level.name),
            role: session.role,
            ledger_schemas: self
                .run(async |connection| ledger_schemas(connection).await)
                .await?,
            sequences: self.sequence_status(sequences).await?,
            unrecorded_events,
            is_writable: self.writable().await?,
        })
    }
}
