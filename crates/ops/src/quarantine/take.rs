//! Moves matching messages from a channel's queue to the quarantine.
//!
//! All messages stay unacked while the operator confirms, so what is taken is what was shown. A message is acked once its
//! quarantine row is committed.

use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::{messages, pages};
use crate::{OpsError, filter};
use nuncio_config::{Broker, Channel};
use nuncio_engine::broker::inspect::{InspectionPurpose, QueueInspection};
use nuncio_engine::intake::TAKEN_OUT;
use nuncio_engine::intake::decode::Rejection;
use nuncio_engine::intake::former_key;
use nuncio_engine::intake::prepare::quarantined;
use nuncio_engine::intake::quarantined_key;
use nuncio_engine::intake::raw::RawMessage;
use nuncio_engine::intake::refusals::AffectedPerson;
use nuncio_engine::intake::summary::MessageSummary;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::quarantine::Quarantined;
use nuncio_ledger::query::filter::Filter;

/// Messages per statement.
const BATCH: usize = 500;

#[derive(Default, Serialize)]
pub struct TakeOutcome {
    pub taken: usize,
    pub stopped: bool,
    pub failed: Option<String>,
}

pub struct TakePlan<'a> {
    pub inspection: QueueInspection<'a>,
    /// With their delivery tags.
    pub matching: Vec<(u64, RawMessage)>,
}

/// Inspects the queue. The caller returns the remaining messages with [`QueueInspection::requeue_rest`].
pub async fn plan<'a>(
    ledger: &'a Ledger,
    broker: &'a Broker,
    channel: &'a Channel,
    filter: &Filter,
    purpose: InspectionPurpose,
    progress: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<TakePlan<'a>, OpsError> {
    let mut matching = Vec::new();
    let mut visit = |tag, message: RawMessage, summary: MessageSummary| {
        // A message that is too large for the quarantine could not be released.
        if message.large.is_none() && filter::matches(filter, &summary) {
            matching.push((tag, message));
        }
        // The operator may still decline.
        false
    };
    let mut inspection = QueueInspection::open(broker, channel, ledger, purpose).await?;
    if let Err(error) = inspection.read(&mut visit, progress).await {
        // The first error is the one to report.
        let _ = inspection.requeue_rest().await;
        return Err(error.into());
    }
    Ok(TakePlan {
        inspection,
        matching,
    })
}

pub async fn apply(
    ledger: &Ledger,
    picked: &mut TakePlan<'_>,
    channel: &Channel,
    (by, reason): (&str, &str),
    progress: impl Fn(u64, u64),
    stop: &CancellationToken,
) -> TakeOutcome {
    let action = BulkAction::new(BulkKind::QuarantineTake, by, reason).on_channel(&channel.name);
    let mut done = TakeOutcome::default();
    let mut matching = std::mem::take(&mut picked.matching);
    // A release keeps the key that the message is quarantined with.
    let former_ids = former_key::ids(&channel.name, matching.iter().map(|(_, message)| message));
    let known = match ledger.find_known_messages(&former_ids).await {
        Ok(known) => known,
        Err(error) => {
            done.failed = Some(error.to_string());
            return done;
        }
    };
    for (_, message) in &mut matching {
        former_key::restore(&channel.name, &known, message);
    }
    for page in pages(&matching, BATCH, |(_, message)| message.body.len()) {
        if stop.is_cancelled() {
            done.stopped = true;
            break;
        }
        let kept: Vec<Quarantined> = page
            .iter()
            .map(|(_, message)| {
                let why = Rejection::new(TAKEN_OUT, format!("{by}: {reason}"));
                let person = AffectedPerson::Nobody;
                quarantined(channel, message, Rejection { person, ..why })
            })
            .collect();
        let store = async {
            ledger.quarantine_taken(&kept, &action).await?;
            quarantined_key::link(ledger, channel, &kept).await
        };
        if let Err(error) = Box::pin(store).await {
            done.failed = Some(error.to_string());
            break;
        }
        let tags: Vec<u64> = page.iter().map(|(tag, _)| *tag).collect();
        if let Err(error) = picked.inspection.ack(&tags).await {
            done.failed = Some(format!(
                "{error}; up to {} are both in quarantine and in the queue: run it again",
                messages(page.len())
            ));
            break;
        }
        done.taken += page.len();
        progress(done.taken as u64, matching.len() as u64);
    }
    done
}
