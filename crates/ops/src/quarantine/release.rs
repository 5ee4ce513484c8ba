//! Releases quarantined messages to their queues, or without a broker to the ledger.
//!
//! A message is published first, and marked as released once that is confirmed. After an interruption in between
//! it is still held and can be released again: the ledger drops the second copy as a duplicate. A message that is still
//! bad returns to its old id. If it returns before it is marked, its arrival count has changed and it stays held.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chrono::{DateTime, Utc};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Connection};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::{QuarantinePlan, messages};
use crate::OpsError;
use crate::decision::{Declined, Remedy};
use nuncio_config::{Broker, Channel};
use nuncio_engine::broker::connection::connect;
use nuncio_engine::broker::envelope::{RELEASED, with_origin};
use nuncio_engine::broker::pool::close_connection;
use nuncio_engine::broker::publisher::{PublishError, Publisher};
use nuncio_engine::intake::batch::TOO_OLD_TO_KNOW;
use nuncio_engine::intake::direct::DirectIntake;
use nuncio_engine::intake::envelope::NEW_SINCE;
use nuncio_engine::intake::raw::RawMessage;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::quarantine::review::QuarantinedRow;
use nuncio_ledger::{Ledger, LedgerError, quarantine::StoredMessage};
use nuncio_output::format;

const MAX_IN_FLIGHT: usize = 32;

pub struct ReleaseRequest<'a> {
    pub broker: &'a Broker,
    /// Takes the messages if the broker is disabled.
    pub direct: Option<&'a DirectIntake>,
    pub channels: &'a [Arc<Channel>],
    /// Count the age of each message from now.
    pub as_new: bool,
    pub by: &'a str,
}

#[derive(Default, Serialize)]
pub struct ReleaseOutcome {
    /// Published, confirmed and marked.
    pub released: u64,
    /// Not attempted, because of a stop signal or a failure.
    pub not_tried: usize,
    /// The error of a queue, the broker or the ledger.
    pub failed: Option<String>,
}

impl ReleaseOutcome {
    pub fn render(&self, plan: &QuarantinePlan, label: fn(Remedy) -> &'static str) -> String {
        let mut text = plan.render_result("Released", self.released, label);
        if self.not_tried > 0 {
            let why = self.failed.as_deref().unwrap_or("interrupted");
            text += &format!(
                "{} not released yet: {why}. Run this again.\n",
                messages(self.not_tried)
            );
        }
        text
    }
}

#[expect(clippy::large_enum_variant, reason = "there is one per command")]
enum Destination<'a> {
    Broker(Connection, Publisher),
    Ledger(&'a DirectIntake),
}

enum ReleaseFailure {
    /// Affects only this message.
    Unchanged(String),
    /// Affects every message of its queue.
    Queue(PublishError),
    /// Ends the run.
    Fatal(String),
}

/// Why a message cannot be released, if that is known before publishing.
pub fn obstacle(row: &QuarantinedRow, as_new: bool) -> Option<Declined> {
    if !row.kept {
        let cause = "its body is not stored, because it exceeded the size limit or the quota, or was an expired code. Its producer must publish it again";
        return Some(Declined::new(cause, &[]));
    }
    let cause = "it is so old that nuncio cannot know whether it was already sent.";
    (row.reason == TOO_OLD_TO_KNOW && !as_new).then(|| Declined::new(cause, &[Remedy::AsNew]))
}

/// Releases the plan's held messages, and adds those that stay to its `unchanged`.
pub async fn apply(
    ledger: &Ledger,
    request: &ReleaseRequest<'_>,
    plan: &mut QuarantinePlan,
    progress: impl Fn(u64, u64),
    stop: &CancellationToken,
) -> Result<ReleaseOutcome, OpsError> {
    let QuarantinePlan {
        held, unchanged, ..
    } = plan;
    held.retain(|row| {
        let why = obstacle(row, request.as_new);
        unchanged.extend(why.clone().map(|why| (row.id, why)));
        why.is_none()
    });
    let mut done = ReleaseOutcome::default();
    if held.is_empty() {
        return Ok(done);
    }
    let new_since = match request.as_new {
        true => Some(ledger.now().await?),
        false => None,
    };
    let destination = Destination::open(request).await?;
    let channels: BTreeMap<&str, &str> = (request.channels.iter())
        .map(|channel| (&*channel.queue, &*channel.name))
        .collect();
    let action = BulkAction::new(BulkKind::QuarantineRelease, request.by, "");
    let mut waiting = held.iter();
    let mut in_flight = FuturesUnordered::new();
    let mut failed_queues = BTreeSet::new();
    let mut is_fatal = false;
    let largest = held.iter().map(super::stored_size).max().unwrap_or(0);
    let max_in_flight = (super::PAGE_BYTES / largest.max(1)).clamp(1, MAX_IN_FLIGHT);
    loop {
        while !is_fatal && !stop.is_cancelled() && in_flight.len() < max_in_flight {
            let Some(row) = waiting.next() else { break };
            let Some(channel) = channels.get(&*row.queue) else {
                let queue = format::name(&row.queue);
                let why = format!("no channel in this configuration reads queue {queue:?}");
                unchanged.push((row.id, Declined::new(why, &[])));
                continue;
            };
            if failed_queues.contains(&*row.queue) {
                done.not_tried += 1;
                continue;
            }
            let one = release_one(ledger, &destination, row, channel, new_since, &action);
            in_flight.push(async move { (row, one.await) });
        }
        let Some((row, released)) = in_flight.next().await else {
            break;
        };
        match released {
            Ok(()) => done.released += 1,
            Err(ReleaseFailure::Unchanged(why)) => {
                unchanged.push((row.id, Declined::new(why, &[])))
            }
            Err(ReleaseFailure::Queue(error)) => {
                failed_queues.insert(&*row.queue);
                done.not_tried += 1;
                done.failed = Some(error.to_string());
            }
            Err(ReleaseFailure::Fatal(error)) => {
                is_fatal = true;
                done.not_tried += 1;
                done.failed = Some(error);
            }
        }
        progress(done.released, held.len() as u64);
    }
    drop(in_flight);
    done.not_tried += waiting.len();
    if let Destination::Broker(connection, _) = &destination {
        close_connection(connection).await;
    }
    // A failure only delays the recount, and must not cost the operator the report.
    let _ = ledger.invalidate_quarantine_usage().await;
    Ok(done)
}

async fn release_one(
    ledger: &Ledger,
    destination: &Destination<'_>,
    row: &QuarantinedRow,
    channel: &str,
    new_since: Option<DateTime<Utc>>,
    action: &BulkAction,
) -> Result<(), ReleaseFailure> {
    let fatal = |error: LedgerError| ReleaseFailure::Fatal(error.to_string());
    let held = ledger.held_message(row.id).await.map_err(fatal)?;
    let Some((message, seen)) = held else {
        let why = "it was released or dropped in the meantime";
        return Err(ReleaseFailure::Unchanged(why.to_owned()));
    };
    destination.publish(channel, message, new_since).await?;
    let as_new = if new_since.is_some() { ", as new" } else { "" };
    let detail = format!("published again to channel {channel}{as_new}");
    let marked = ledger.mark_released(row.id, seen, action, &detail).await;
    if marked.map_err(fatal)? {
        return Ok(());
    }
    let current = ledger.quarantined_by_id(&[row.id]).await.map_err(fatal)?;
    let why = match current.first().filter(|row| row.state == "held") {
        Some(row) if ["no_rule", "render_failed"].contains(&&*row.reason) => format!(
            "it was rejected again (workers read rules only at start): {}",
            format::text(&row.detail, "")
        ),
        Some(row) => format!("it was rejected again: {}", format::text(&row.detail, "")),
        None => {
            "it was published again, but another operator released or dropped it in the meantime"
                .to_owned()
        }
    };
    Err(ReleaseFailure::Unchanged(why))
}

impl<'a> Destination<'a> {
    async fn open(request: &ReleaseRequest<'a>) -> Result<Self, OpsError> {
        if let Some(intake) = request.direct {
            intake.prepare().await?;
            return Ok(Self::Ledger(intake));
        }
        let connection = connect(request.broker, "nuncio quarantine release").await?;
        let publisher = Publisher::on_connection(&connection, &request.broker.exchange).await?;
        Ok(Self::Broker(connection, publisher))
    }

    async fn publish(
        &self,
        channel: &str,
        message: StoredMessage,
        new_since: Option<DateTime<Utc>>,
    ) -> Result<(), ReleaseFailure> {
        match self {
            Self::Broker(_, publisher) => {
                let properties = properties(&message, new_since);
                let published = publisher.publish_with(channel, &message.body, properties);
                published.await.map_err(|error| match error {
                    PublishError::Unroutable(_) | PublishError::Refused(_) => {
                        ReleaseFailure::Queue(error)
                    }
                    PublishError::Broker(_) | PublishError::Timeout | PublishError::Blocked(_) => {
                        ReleaseFailure::Fatal(error.to_string())
                    }
                })
            }
            Self::Ledger(intake) => {
                let mut message = RawMessage::from(message);
                message.redelivered = false;
                message.envelope.new_since = new_since;
                let delivered = intake.deliver(channel, message).await;
                delivered.map_err(|error| ReleaseFailure::Fatal(error.to_string()))
            }
        }
    }
}

/// The original properties, so that the message decodes the same, and the header that resets its age.
fn properties(message: &StoredMessage, new_since: Option<DateTime<Utc>>) -> BasicProperties {
    let mut properties = BasicProperties::default();
    if let Some(id) = &message.message_id {
        properties = properties.with_message_id(id.as_str().into());
    }
    if let Some(content_type) = &message.content_type {
        properties = properties.with_content_type(content_type.as_str().into());
    }
    let seconds = |time: DateTime<Utc>| u64::try_from(time.timestamp()).unwrap_or_default();
    if let Some(time) = message.occurred_at {
        properties = properties.with_timestamp(seconds(time));
    }
    let mut headers = FieldTable::default();
    headers.insert(RELEASED.into(), true.into());
    if let Some(time) = new_since {
        headers.insert(NEW_SINCE.into(), AMQPValue::Timestamp(seconds(time)));
    }
    if let Some((source, id)) = &message.cloud_event {
        for (name, value) in [("cloudEvents:source", source), ("cloudEvents:id", id)] {
            headers.insert(name.into(), AMQPValue::LongString(value.as_str().into()));
        }
    }
    let origin = message.event.as_ref().map(|event| &*event.origin);
    with_origin(properties.with_headers(headers), origin)
}
