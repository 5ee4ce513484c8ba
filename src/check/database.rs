//! Tests the database, and the ledger in it.

use super::{CheckReport, former_names, time_zones, upgrade};
use nuncio_config::Config;
use nuncio_health::findings::database::findings;
use nuncio_ledger::schema::gate::Upgrade;
use nuncio_ledger::schema::sequences::SequenceScope;
use nuncio_ledger::{Ledger, LedgerError, LedgerSettings};

const NO_TIMELINES: &str = "the database reports no usable WAL timeline, as on Amazon Aurora and Neon. A point-in-time \
    recovery, a restored snapshot, clone or branch, and a failover to a lagging replica are not detected unless a worker \
    keeps running through them: run `nuncio restored --since TIME` before you start the workers. A restored dump is \
    detected";

const NO_FSYNC: &str = "the database runs with `fsync = off`, so a power failure can lose or duplicate messages, and \
    corrupt the ledger: turn it on";

pub(super) async fn test(config: &Config, report: &mut CheckReport) -> Result<(), String> {
    let settings = LedgerSettings {
        // A check writes nothing.
        marks_sessions: false,
        ..LedgerSettings::with_pool(config, 1)
    };
    let ledger = Ledger::open(settings).map_err(|e| e.to_string())?;
    ledger.check_reachable().await?;
    ledger.connect().await.map_err(|e| e.to_string())?;
    match ledger.writable().await {
        Ok(true) => {}
        Ok(false) => return Err("it is read-only".into()),
        Err(error) => return Err(error.to_string()),
    }
    if !ledger.has_timelines().await.map_err(|e| e.to_string())? {
        report.warnings.push(NO_TIMELINES.into());
    }
    let is_from_file = config.database.url_file.is_some();
    if is_from_file {
        report.warnings.extend(unfinished_rotation(&ledger).await);
    }
    // First, because a restricted user fails the next test until the upgrade.
    let upgrade = ledger.upgrade().await.map_err(|e| e.to_string())?;
    report.warnings.extend(upgrade::warning(&upgrade));
    let login = ledger.test_login().await.map_err(|e| e.to_string())?;
    report.warnings.extend(login.warnings(is_from_file));
    test_setup(config, &ledger, report)
        .await
        .map_err(|e| e.to_string())?;
    match ledger.open_suppression_list().await {
        Err(error) if error.is_schema_missing() => {
            // Unless a migration is pending, which has its own warning, a table was dropped.
            if upgrade == Upgrade::Done {
                report.warnings.push(
                    "the ledger has every migration, but lacks a table: restore a backup into an empty database".into(),
                );
            }
            return Ok(());
        }
        Err(error) => return Err(error.to_string()),
        Ok(()) => {}
    }
    match ledger.availability_snapshot().await {
        Ok(snapshot) => report.pauses = snapshot.pauses,
        Err(error) if error.is_schema_missing() => {
            report.skip("pauses", "the ledger is not migrated yet");
        }
        Err(error) => return Err(error.to_string()),
    }
    report.warnings.extend(time_zones::warning(&ledger).await);
    report
        .warnings
        .extend(unused_opt_outs(config, &ledger).await);
    match former_names::warnings(&config.names, &ledger).await {
        Ok(warnings) => report.warnings.extend(warnings),
        // The pending migration has its own warning.
        Err(error) if error.is_schema_missing() => {}
        Err(error) => return Err(error.to_string()),
    }
    let providers: Vec<_> = config
        .providers
        .iter()
        .map(|one| one.name.to_string())
        .collect();
    // The table is missing before the migration, which has its own warning.
    for missing in ledger
        .missing_controls(&providers)
        .await
        .unwrap_or_default()
    {
        report.warnings.push(format!(
            "the log of {} does not show messages that it accepted: see `nuncio status`",
            missing.provider
        ));
    }
    let missing = ledger.missing_indexes().await.map_err(|e| e.to_string())?;
    if !missing.is_empty() {
        let missing = missing.join(", ");
        report.warnings.push(format!("the ledger lacks the index {missing}: `nuncio migrate` builds it while workers keep running"));
    }
    Ok(())
}

/// This command reads the URL's file anew, whereas a running process may have refused it.
async fn unfinished_rotation(ledger: &Ledger) -> Option<String> {
    let users = ledger.other_connected_users().await.ok()?.join(", ");
    (!users.is_empty()).then(|| {
        format!(
            "nuncio is still connected to the database as {users}, not as the user in `database.url`. After a rotation, \
             keep the old user until this warning ends. If it lasts for over 10 minutes, the processes' logs say why. \
             Ignore this if that user belongs to an operator, or to another ledger in this database"
        )
    })
}

/// Records a failure for each finding about the database.
async fn test_setup(
    config: &Config,
    ledger: &Ledger,
    report: &mut CheckReport,
) -> Result<(), LedgerError> {
    // `nuncio run` creates the triggers if it may. A user who is about to create the ledger will own it.
    let events = match ledger.may_enable_events().await {
        Ok(false) => &config.names.events[..],
        Err(error) if !error.is_schema_missing() => return Err(error),
        Ok(true) | Err(_) => &[],
    };
    let status = ledger.database_status(events, SequenceScope::All).await?;
    if !status.has_fsync {
        report.warnings.push(NO_FSYNC.into());
    }
    if status.sequences.is_incomplete {
        report.skip("the ledger's sequences", "this user lacks `select` on them");
    }
    for finding in findings(&status) {
        let error = format!(
            "{}. {} See {}",
            finding.headline, finding.details, finding.runbook
        );
        report.record("the database's setup", Err(error));
    }
    Ok(())
}

/// Warns about opt-outs that stop nothing, usually because their category was renamed.
async fn unused_opt_outs(config: &Config, ledger: &Ledger) -> Vec<String> {
    let mut opt_outs = match ledger.opt_outs_by_category().await {
        Ok(opt_outs) => opt_outs,
        // The pending migration has its own warning.
        Err(error) if error.is_schema_missing() => Vec::new(),
        Err(error) => {
            return vec![format!(
                "opt-outs could not be counted by category: {error}"
            )];
        }
    };
    opt_outs.retain(|(kind, category, _)| {
        !config.channels.iter().any(|channel| {
            channel.kind.as_str() == kind
                && channel.consent.category.as_deref() == Some(category.as_str())
        })
    });
    let warnings = opt_outs.iter().map(|(kind, category, count)| {
        format!(
            "no {kind} channel has the category {category:?}, so its opt-outs ({count}) stop nothing: if it was renamed, \
             restore the name"
        )
    });
    warnings.collect()
}
