//! Updates the schema, advances sequences, builds missing indexes, and installs the triggers for statistics and events.

use serde::Serialize;

use super::OpsError;
use nuncio_domain::event::Destination;
use nuncio_ledger::Ledger;
use nuncio_ledger::event::triggers::MAX_LOCK_ATTEMPTS;
use nuncio_ledger::schema::indexes::IndexProgress;
use nuncio_ledger::schema::{Migrated, MigrationProgress};

pub struct MigrateRequest<'a> {
    /// The connection goes through PgBouncer, where indexes cannot be built.
    pub pooled: bool,
    pub events: &'a [Destination],
    pub drop_unused_events: bool,
}

#[derive(Default, Serialize)]
pub struct MigrateReport {
    /// The database was empty.
    pub created: bool,
    pub migrations_applied: usize,
    pub built: Vec<String>,
    /// The tables whose sequences were behind.
    pub sequences_advanced: Vec<String>,
    pub events_dropped: Vec<String>,
    /// Some triggers could not be changed.
    #[serde(skip)]
    pub incomplete: bool,
}

pub async fn migrate(
    ledger: &Ledger,
    request: MigrateRequest<'_>,
    on_blocked: impl Fn(&str),
    on_migration: impl Fn(&MigrationProgress),
    on_build: impl Fn(&IndexProgress),
) -> Result<MigrateReport, OpsError> {
    let mut report = MigrateReport::default();
    match ledger
        .migrate_after_backup(on_blocked, on_migration)
        .await?
    {
        Migrated::Created => report.created = true,
        Migrated::Applied(count) => report.migrations_applied = count,
    }
    report.sequences_advanced = ledger.advance_sequences().await?;
    let missing = ledger.missing_indexes().await?;
    if !missing.is_empty() {
        if request.pooled {
            return Err(OpsError::Usage(format!(
                "{} cannot be built through PgBouncer: point NUNCIO_DATABASE_URL directly at Postgres, and add --direct",
                missing.join(", ")
            )));
        }
        report.built = ledger.build_indexes(on_build).await?;
    }
    report.incomplete = !ledger.enable_stats(MAX_LOCK_ATTEMPTS).await?;
    for destination in request.events {
        report.incomplete |= !ledger
            .enable_events(*destination, MAX_LOCK_ATTEMPTS)
            .await?;
    }
    if request.drop_unused_events {
        let mut unused = ledger.enabled_destinations().await?;
        unused.retain(|one| !request.events.contains(one));
        for &destination in &unused {
            // This file may be older than the one with which another team added its webhook.
            if destination.is_named() && ledger.has_event_sender(destination).await? {
                return Err(OpsError::Usage(format!(
                    "the {destination} is not in this configuration, but a process still sends to it, so no events were dropped: add it here, or remove it there and restart"
                )));
            }
        }
        for destination in unused {
            match ledger.disable_events(destination).await? {
                true => report.events_dropped.push(destination.to_string()),
                false => report.incomplete = true,
            }
        }
    }
    Ok(report)
}
