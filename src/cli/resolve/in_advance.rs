//! `nuncio cancel --in-advance`: cancels keys that have no notification.

use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::{CancelArgs, ResolveArgs, SharedArgs};
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::identity::notification_id;
use nuncio_ledger::Ledger;
use nuncio_ops::cancel_in_advance::{self, CancelledKeys};
use nuncio_ops::{OpsError, quarantine};
use nuncio_output::format;

/// No other filter can be evaluated for a message that has not arrived.
pub(super) fn check_args(names: &ConfiguredNames, args: &CancelArgs) -> Result<(), OpsError> {
    let filter = &args.shared.filter;
    let has_keys = args.key.is_some() || filter.has_keys_file();
    match &filter.channel {
        Some(channel) if has_keys && filter.selects_whole_messages() => {
            cancel_in_advance::first_provider(names, channel).map(drop)
        }
        Some(_) | None => Err(OpsError::Usage(
            "--in-advance needs --channel and a key or --keys, and takes no other filter"
                .to_owned(),
        )),
    }
}

pub(super) async fn apply(
    ledger: &Ledger,
    names: &ConfiguredNames,
    keys: &[String],
    args: &ResolveArgs,
) -> Result<CancelledKeys, OpsError> {
    let channel = args.shared.filter.channel.as_deref().unwrap_or_default();
    cancel_in_advance::apply(
        ledger,
        names,
        channel,
        keys,
        &args.operator.by,
        &args.reason,
    )
    .await
}

/// Cancels one unknown key, and drops its `quarantined` messages. Exits with [`DONE`] unless its message came first.
pub(super) async fn cancel_key(
    ledger: &Ledger,
    names: &ConfiguredNames,
    key: &str,
    quarantined: &[i64],
    args: &ResolveArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let SharedArgs {
        yes, json, dry_run, ..
    } = args.shared;
    if let Some(problem) = cancel_in_advance::key_problem(key) {
        return Err(OpsError::Usage(format!(
            "nothing was changed: the key {problem}"
        )));
    }
    let channel = args.shared.filter.channel.as_deref().unwrap_or_default();
    let mut plan = format!(
        "{} on {} in advance",
        format::key(key),
        format::name(channel)
    );
    if !quarantined.is_empty() {
        plan += &format!(
            ", and drop {} from quarantine",
            quarantine::messages(quarantined.len())
        );
    }
    let has_gap = ledger.may_lack_rows().await?;
    let warning = if has_gap {
        cancel_in_advance::GAP_WARNING
    } else {
        ""
    };
    let confirmation = Confirmation {
        yes,
        json,
        question: &format!("{warning}No notification has this key. Cancel {plan}?"),
        remedy: "give --yes",
    };
    let (mut cancelled, mut dropped) = (None, 0);
    let (message, code) = if dry_run {
        (
            format!("No notification has this key. Would cancel {plan}.\n{warning}"),
            DONE,
        )
    } else if terminal.confirm(&confirmation)? {
        let cancelled = cancelled.insert(apply(ledger, names, &[key.to_owned()], args).await?);
        if !quarantined.is_empty() {
            let (by, stop) = (
                (&*args.operator.by, &*args.reason),
                CancellationToken::new(),
            );
            dropped = quarantine::drop(ledger, quarantined, by, |_, _| {}, &stop).await?;
        }
        let is_in_time = cancelled.too_late.is_empty();
        (
            cancelled.render(),
            if is_in_time { DONE } else { NOT_CHANGED },
        )
    } else {
        ("Nothing was changed.\n".to_owned(), NOT_CHANGED)
    };
    let mut report = json!({
        "id": notification_id(channel, key), "channel": channel, "key": key, "changed": code == DONE && !dry_run,
        "message": message.trim_end(), "quarantined": quarantined, "dropped_from_quarantine": dropped, "unknown_keys": 1,
        "may_have_been_sent": has_gap,
    });
    // As with `--keys`, only a cancel that was made has a result.
    if let (Some(report), serde_json::Value::Object(fields)) =
        (report.as_object_mut(), json!(cancelled))
    {
        report.extend(fields);
    }
    terminal.report(json, &report, &message)?;
    Ok(code)
}
