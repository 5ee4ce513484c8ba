//! Moves dead letters back to their channel's queue.

use std::collections::BTreeMap;

use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::{OpsError, filter};
use nuncio_config::{Broker, Channel};
use nuncio_engine::broker::dead_letters::{
    RedriveOptions, RedriveResult, dead_letter_depth, redrive,
};
use nuncio_engine::broker::topology::dead_queue;
use nuncio_engine::intake::raw::RawMessage;
use nuncio_engine::intake::summary::MessageSummary;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::{Ledger, LedgerError};

pub struct RedriveRequest<'a> {
    pub channel: &'a Channel,
    pub filter: Filter,
    pub limit: Option<u64>,
    pub dry_run: bool,
}

#[derive(Serialize)]
pub struct RedriveReport<'a> {
    pub channel: &'a str,
    pub from: String,
    pub to: &'a str,
    pub dry_run: bool,
    /// Dead letters at the start.
    pub there: u64,
    /// Those that do not match.
    pub others: u64,
    pub moved: u64,
    /// Those that were moved, or would be without `dry_run`.
    #[serde(skip)]
    pub selected: u64,
    /// Why those that were read had been dead-lettered. A dry run without a filter reads none.
    pub reasons: BTreeMap<&'static str, u64>,
    pub stopped: bool,
    pub failed: Option<String>,
}

/// After a failure or a stop, the remaining messages are still in the dead-letter queue.
pub async fn apply<'a>(
    broker: &Broker,
    request: &RedriveRequest<'a>,
    progress: impl Fn(u64, u64),
    stop: &CancellationToken,
) -> Result<RedriveReport<'a>, OpsError> {
    let (channel, dry_run) = (request.channel, request.dry_run);
    let limit = request.limit.unwrap_or(u64::MAX);
    let is_filtered = filter::inspects_messages(&request.filter);
    let matches = |message: &RawMessage| {
        filter::matches(&request.filter, &MessageSummary::of(Some(channel), message))
    };
    // Without a filter, a dry run needs only the queue's depth.
    let done = if dry_run && !is_filtered {
        let there = dead_letter_depth(broker, channel).await?;
        RedriveResult {
            initial_depth: there,
            moved: limit.min(there),
            ..RedriveResult::default()
        }
    } else {
        let options = RedriveOptions {
            limit: request.limit,
            filter: if is_filtered { Some(&matches) } else { None },
            dry_run,
        };
        redrive(broker, channel, &options, progress, stop).await?
    };
    Ok(RedriveReport {
        channel: &channel.name,
        from: dead_queue(channel),
        to: &channel.queue,
        dry_run,
        there: done.initial_depth,
        others: done.skipped,
        moved: if dry_run { 0 } else { done.moved },
        selected: done.moved,
        stopped: stop.is_cancelled() && done.moved < limit.min(done.initial_depth - done.skipped),
        failed: done.failed.as_ref().map(ToString::to_string),
        reasons: done.reasons,
    })
}

/// Records a redrive that moved something. Separate from [`apply`], which also works while the ledger is unreachable.
#[nuncio_runtime::boxed]
pub async fn audit(
    ledger: &Ledger,
    report: &RedriveReport<'_>,
    by: &str,
) -> Result<(), LedgerError> {
    if report.moved == 0 {
        return Ok(());
    }
    let action = BulkAction::new(BulkKind::Redrive, by, "").on_channel(report.channel);
    ledger.record_bulk_action(&action, report.moved).await
}
