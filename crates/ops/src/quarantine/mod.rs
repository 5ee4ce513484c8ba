//! Operator actions on the quarantine: find and drop messages, [`release`] them, or [`take`] them from a queue.

pub mod release;
pub mod take;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use chrono::{DateTime, Utc};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::decision::{Declined, Remedy};
use super::{OpsError, filter};
use nuncio_config::Channel;
use nuncio_engine::intake::raw::RawMessage;
use nuncio_engine::intake::summary::MessageSummary;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::quarantine::review::{QuarantineLine, QuarantinedRow};
use nuncio_ledger::query::filter::Filter;
use nuncio_output::format;

/// Bodies that are read at once for filtering.
const PAGE_SIZE: usize = 100;

/// The bytes of bodies in one statement, because messages with attachments have megabytes.
const PAGE_BYTES: usize = 32 << 20;

/// Messages that are dropped per statement.
const DROP_BATCH: usize = 1000;

/// Up to `limit` messages, newest first, for a filter that has conditions on their content.
pub async fn find_by_content(
    ledger: &Ledger,
    channels: &[Arc<Channel>],
    filter: &Filter,
    limit: Option<u32>,
    progress: impl Fn(u64, u64),
) -> Result<Vec<(QuarantinedRow, MessageSummary)>, OpsError> {
    let limit = limit.map_or(usize::MAX, |limit| limit as usize);
    let rows = ledger.quarantined(filter, None, None).await?;
    let (mut found, mut inspected) = (Vec::new(), 0);
    for page in pages(&rows, PAGE_SIZE, stored_size) {
        let ids: Vec<i64> = page.iter().map(|row| row.id).collect();
        let mut messages: HashMap<_, _> = ledger.kept_messages(&ids).await?.into_iter().collect();
        found.extend(page.iter().filter_map(|row| {
            let channel = channels.iter().find(|channel| channel.queue == row.queue);
            let message = RawMessage::from(messages.remove(&row.id)?);
            let summary = MessageSummary::of(channel.map(|channel| &**channel), &message);
            filter::matches(filter, &summary).then(|| (row.clone(), summary))
        }));
        inspected += page.len() as u64;
        progress(inspected, rows.len() as u64);
        if found.len() >= limit {
            break;
        }
    }
    found.truncate(limit);
    Ok(found)
}

/// Splits messages into pages of up to `max`, and up to [`PAGE_BYTES`] unless one message is larger.
fn pages<T>(
    mut messages: &[T],
    max: usize,
    size: impl Fn(&T) -> usize,
) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = messages.iter().take(max).take_while(|message| {
            bytes += size(message);
            bytes <= PAGE_BYTES
        });
        let page;
        (page, messages) = messages.split_at_checked(fitting.count().max(1))?;
        Some(page)
    })
}

fn stored_size(row: &QuarantinedRow) -> usize {
    match row.kept {
        true => usize::try_from(row.body_size).unwrap_or(0),
        false => 0,
    }
}

/// The messages that a release or drop applies to.
pub struct QuarantinePlan {
    /// In order of first arrival.
    pub held: Vec<QuarantinedRow>,
    /// Messages that are not changed, and why.
    pub unchanged: Vec<(i64, Declined)>,
    /// Ids that do not exist.
    pub unknown: Vec<i64>,
}

impl QuarantinePlan {
    pub fn new(mut rows: Vec<QuarantinedRow>) -> Self {
        rows.sort_by_key(|row| row.id);
        let (held, others): (Vec<_>, Vec<_>) =
            rows.into_iter().partition(|row| row.state == "held");
        let why = |row: &QuarantinedRow| Declined::new(format!("it is already {}", row.state), &[]);
        Self {
            held,
            unchanged: others.iter().map(|row| (row.id, why(row))).collect(),
            unknown: Vec::new(),
        }
    }

    #[nuncio_runtime::boxed]
    pub async fn by_id(ledger: &Ledger, ids: &[i64]) -> Result<Self, OpsError> {
        let rows = ledger.quarantined_by_id(ids).await?;
        let mut unknown = ids.to_vec();
        unknown.retain(|id| rows.iter().all(|row| row.id != *id));
        Ok(Self {
            unknown,
            ..Self::new(rows)
        })
    }

    /// Takes those out of `unchanged` that have this `state` in their `current` rows, and returns their number.
    pub fn count_as_done(&mut self, current: &[QuarantinedRow], state: &str) -> u64 {
        let is_done = |id: i64| current.iter().any(|row| row.id == id && row.state == state);
        self.unchanged
            .extract_if(.., |(id, _)| is_done(*id))
            .count() as u64
    }

    /// The result of an action such as "Dropped" that changed `count` messages.
    pub fn render_result(
        &self,
        action: &str,
        count: u64,
        label: fn(Remedy) -> &'static str,
    ) -> String {
        let mut by_reason = BTreeMap::<_, Vec<i64>>::new();
        for (id, why) in &self.unchanged {
            by_reason.entry(why).or_default().push(*id);
        }
        let mut text = String::new();
        for (why, ids) in by_reason {
            let subject = match ids[..] {
                [id] => format!("{id} was"),
                _ => format!("{} ({}) were", messages(ids.len()), id_ranges(ids)),
            };
            let (action, why) = (action.to_lowercase(), why.render(label));
            text += &format!("{subject} not {action}: {}.\n", why.trim_end_matches('.'));
        }
        for id in &self.unknown {
            text += &format!("There is no quarantined message {id}.\n");
        }
        text + &format!("{action} {}.\n", messages(count as usize))
    }
}

/// "1 to 64, 70".
fn id_ranges(mut ids: Vec<i64>) -> String {
    ids.sort_unstable();
    let ranges = ids
        .chunk_by(|id, next| id + 1 == *next)
        .map(|run| match run {
            [first, _, .., last] => format!("{first} to {last}"),
            _ => Vec::from_iter(run.iter().map(i64::to_string)).join(", "),
        });
    Vec::from_iter(ranges).join(", ")
}

/// Deletes the bodies of these messages, and returns how many were still held.
pub async fn drop(
    ledger: &Ledger,
    ids: &[i64],
    (by, reason): (&str, &str),
    progress: impl Fn(u64, u64),
    stop: &CancellationToken,
) -> Result<u64, OpsError> {
    let action = BulkAction::new(BulkKind::QuarantineDrop, by, reason);
    let mut dropped = 0;
    for batch in ids.chunks(DROP_BATCH) {
        if stop.is_cancelled() {
            break;
        }
        dropped += ledger.drop_quarantined(batch, &action).await?;
        progress(dropped, ids.len() as u64);
    }
    // A failure only delays the recount, and must not cost the operator the report.
    let _ = ledger.invalidate_quarantine_usage().await;
    Ok(dropped)
}

/// A quarantined message without its body, safe to print.
#[derive(Serialize)]
pub struct QuarantineSummary<'a> {
    id: i64,
    queue: &'a str,
    reason: &'a str,
    pub detail: String,
    state: &'a str,
    body_size: i64,
    pub body_sha256: String,
    body_kept: bool,
    message_id: Option<&'a str>,
    seen: i64,
    first_at: DateTime<Utc>,
    last_at: DateTime<Utc>,
}

impl<'a> From<&'a QuarantinedRow> for QuarantineSummary<'a> {
    fn from(row: &'a QuarantinedRow) -> Self {
        Self {
            id: row.id,
            queue: &row.queue,
            reason: &row.reason,
            detail: format::text(&row.detail, ""),
            state: &row.state,
            body_size: row.body_size,
            body_sha256: (row.body_sha256.iter())
                .map(|byte| format!("{byte:02x}"))
                .collect(),
            body_kept: row.kept,
            message_id: row.message_id.as_deref(),
            seen: row.seen,
            first_at: row.first_at,
            last_at: row.last_at,
        }
    }
}

/// The history of a quarantined message, safe to print.
#[nuncio_runtime::boxed]
pub async fn history(ledger: &Ledger, id: i64) -> Result<Vec<QuarantineLine>, OpsError> {
    let mut lines = ledger.quarantine_history(id).await?;
    for line in &mut lines {
        line.actor = format::name(&line.actor);
        line.event = format::name(&line.event);
        line.detail = format::text(&line.detail, "");
    }
    Ok(lines)
}

/// "1 message", "2 messages".
pub fn messages(count: usize) -> String {
    format!("{count} message{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_gives_each_reason_once() {
        let unchanged =
            |why, ids: &'static [i64]| ids.iter().map(move |id| (*id, Declined::new(why, &[])));
        let plan = QuarantinePlan {
            unchanged: unchanged("it lacks a plus", &[9, 1, 3, 2, 4, 7, 10])
                .chain(unchanged("it is too old", &[5]))
                .collect(),
            ..QuarantinePlan::new(Vec::new())
        };
        assert_eq!(
            plan.render_result("Released", 1, Remedy::flag),
            "5 was not released: it is too old.\n\
             7 messages (1 to 4, 7, 9, 10) were not released: it lacks a plus.\n\
             Released 1 message.\n"
        );
    }
}
