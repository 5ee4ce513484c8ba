//! Cancels messages that are in quarantine instead of the ledger.

use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::{ResolveArgs, SharedArgs};
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::cancel::QuarantinedMatches;
use nuncio_ops::queues::BrokerConfigLoader;
use nuncio_ops::{OpsError, quarantine};

/// A configuration that cannot be loaded must not prevent a cancel, whose report names that error.
pub(super) async fn find(
    ledger: &Ledger,
    names: &ConfiguredNames,
    config: BrokerConfigLoader<'_>,
    filter: &Filter,
) -> Result<QuarantinedMatches, OpsError> {
    let channels = config().map(|config| config.channels).unwrap_or_default();
    QuarantinedMatches::find(ledger, names, &channels, filter).await
}

/// Drops the messages with a key that has no notification. Exits with [`DONE`] if none is left to release.
pub(super) async fn cancel(
    ledger: &Ledger,
    ids: &[i64],
    args: &ResolveArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let SharedArgs {
        yes, json, dry_run, ..
    } = args.shared;
    let count = quarantine::messages(ids.len());
    let confirmation = Confirmation {
        yes,
        json,
        question: &format!("Drop {count} with this key from quarantine?"),
        remedy: "give --yes to drop it from quarantine",
    };
    let mut dropped = 0;
    if !dry_run && terminal.confirm(&confirmation)? {
        let by = (&*args.operator.by, &*args.reason);
        dropped = quarantine::drop(ledger, ids, by, |_, _| {}, &CancellationToken::new()).await?;
    }
    let message = format!("The quarantine had {count} with this key: {dropped} dropped.");
    let report = json!({
        "key": args.key, "changed": dropped > 0, "message": message, "quarantined": ids, "dropped_from_quarantine": dropped,
    });
    terminal.report(json, &report, &format!("{message}\n"))?;
    Ok(if dry_run || dropped == ids.len() as u64 {
        DONE
    } else {
        NOT_CHANGED
    })
}
