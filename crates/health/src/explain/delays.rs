//! Why a notification is still waiting.

use chrono::{DateTime, Utc};

use crate::findings::backlog::overdue::OVERDUE_AFTER;
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError};

/// When the channel's budget is renewed, if it is exhausted and a queued row is due before then.
pub(super) async fn budget_delay(
    ledger: &Ledger,
    names: &ConfiguredNames,
    row: &Row,
) -> Result<Option<DateTime<Utc>>, LedgerError> {
    let budget = names
        .channels
        .get(&row.channel)
        .and_then(|it| it.limits.budget);
    let (Some(budget), Phase::Queued, Some(due)) = (budget, row.phase, row.due_at) else {
        return Ok(None);
    };
    let usage = ledger.budget_usages(&[(&row.channel, budget)]).await?[0];
    Ok((usage.is_exhausted && due < usage.resets_at).then_some(usage.resets_at))
}

/// Checks only a row that could otherwise get another request.
pub(super) async fn is_overtaken(
    ledger: &Ledger,
    names: &ConfiguredNames,
    row: &Row,
) -> Result<bool, LedgerError> {
    let is_open = matches!(
        row.phase,
        Phase::Queued | Phase::Sending | Phase::Parked | Phase::Failed
    ) || row.has_failed_delivery();
    let Some(channel) = names
        .channels
        .get(&row.channel)
        .filter(|it| it.latest_only && is_open)
    else {
        return Ok(false);
    };
    ledger
        .has_newer_message(
            &row.channel,
            &row.recipient,
            row.id,
            channel.doubt_stops_repeats(),
        )
        .await
}

/// Explains why a row that is due to be sent has not been claimed: busy workers, or none.
pub(super) fn worker_delay(row: &Row) -> Option<&'static str> {
    let is_sendable = row.phase == Phase::Queued && !row.expired() && !row.behind;
    let due = row.due_at.filter(|due| is_sendable && *due <= row.now)?;
    Some(match row.since(due) < OVERDUE_AFTER {
        true => "It is waiting for a free send slot.",
        false => "Is a worker running for this channel?",
    })
}

/// Explains why a row that is due for a check has not had it: a backlog, or no resolver.
pub(super) async fn resolver_delay(
    ledger: &Ledger,
    channels: &[String],
    row: &Row,
) -> Result<Option<String>, LedgerError> {
    let is_watched = row.phase == Phase::Sending && channels.contains(&row.channel);
    let Some(due) = row.due_at.filter(|due| is_watched && *due <= row.now) else {
        return Ok(None);
    };
    let backlogs = ledger.backlog(channels).await?;
    let active = (backlogs.iter()).find(|one| one.provider == row.provider && one.rate.is_some());
    Ok(active.map(ToString::to_string).or_else(|| {
        (row.now - due >= OVERDUE_AFTER).then(|| "Is a resolver running for this channel?".into())
    }))
}
