//! Takes the matches of a bulk cancel out of a queue, or out of its dead letters.
//!
//! Their keys are cancelled in advance before they are acked. So a match that an interrupted cancel leaves in the queue,
//! or that the application publishes again, is dropped as a duplicate. The body of a match is not kept.

use std::time::Duration;

use super::scope::{CancelScope, StepProgress};
use crate::bulk::PAGE_SIZE;
use crate::cancel_in_advance::first_provider;
use crate::quarantine::messages;
use crate::{OpsError, filter};
use nuncio_config::Channel;
use nuncio_domain::message::identity::notification_id;
use nuncio_engine::broker::dead_letters::RedriveError;
use nuncio_engine::broker::inspect::{InspectionPurpose, QueueInspection};
use nuncio_engine::intake::cancel::is_cancellation;
use nuncio_engine::intake::decode::MAX_NAME_BYTES;
use nuncio_engine::intake::raw::RawMessage;
use nuncio_engine::intake::summary::MessageSummary;
use nuncio_ledger::claim::cancel::{CancelSource, Cancellation};
use nuncio_ledger::operator::bulk_action::BulkAction;
use nuncio_ledger::operator::decisions::BulkDecision;
use nuncio_output::rich_text::{RichText, text};

/// How long a producer gets to show that it is still publishing matches. A slower one goes unnoticed.
const ARRIVAL_WAIT: Duration = Duration::from_secs(1);

/// The result of reading what waits in a queue.
#[derive(Default)]
struct Pass {
    taken: usize,
    /// Matches that stay, because some of their recipients do not match.
    shared: usize,
    unread: u64,
}

impl CancelScope<'_> {
    /// Returns the reasons why matches may remain in that queue. Fails only if the ledger does.
    pub(super) async fn take_from(
        &self,
        channel: &str,
        is_dead: bool,
        decision: &BulkDecision,
        progress: StepProgress<'_>,
    ) -> Result<Vec<RichText>, OpsError> {
        let sources = self
            .sources
            .map_err(|error| OpsError::Usage(error.to_owned()))?;
        let Some(channel) = sources.channels.iter().find(|it| *it.name == *channel) else {
            return Ok(Vec::new());
        };
        let (purpose, flag) = if is_dead {
            (InspectionPurpose::DeadLetters, " --dead-letters")
        } else {
            (InspectionPurpose::Confirmed, "")
        };
        let take = async {
            let mut queue =
                QueueInspection::open(&sources.broker, channel, self.ledger, purpose).await?;
            let passes = async {
                let first = self
                    .take_waiting(&mut queue, channel, decision, progress)
                    .await?;
                if is_dead || first.unread > 0 {
                    return Ok((first, Pass::default()));
                }
                tokio::time::sleep(ARRIVAL_WAIT).await;
                let second = self
                    .take_waiting(&mut queue, channel, decision, progress)
                    .await?;
                Ok::<_, OpsError>((first, second))
            };
            let passes = passes.await;
            let requeued = queue.requeue_rest().await;
            let passes = passes?;
            requeued?;
            Ok(passes)
        };
        match take.await {
            Ok((first, second)) => Ok(describe_rest(&first, &second, flag)),
            Err(OpsError::Redrive(RedriveError::NearDeliveryLimit(_))) => Ok(vec![text![
                "Its queue was not read, because the messages in it are close to their delivery limit. ",
                "Set the matches aside with ",
                RichText::by_interface(
                    "`nuncio quarantine take --force`",
                    "a forced `nuncio quarantine take`"
                ),
                " and the same filter. A repeat cannot read it either, so resume once nothing else is reported."
            ]]),
            Err(OpsError::Redrive(error)) => {
                Ok(vec![format!("They could not be read: {error}").into()])
            }
            Err(OpsError::Unreachable(error)) => {
                Ok(vec![format!("They could not be read: {error}").into()])
            }
            Err(error) => Err(error),
        }
    }

    async fn take_waiting(
        &self,
        queue: &mut QueueInspection<'_>,
        channel: &Channel,
        decision: &BulkDecision,
        progress: StepProgress<'_>,
    ) -> Result<Pass, OpsError> {
        let (mut matches, mut shared) = (Vec::new(), 0);
        let mut visit = |tag, message: RawMessage, summary: MessageSummary| {
            // An event that cancels a key sends nothing, and must not be lost.
            if !filter::matches(&self.filter, &summary) || is_cancellation(channel, &message) {
                return false;
            }
            if !filter::matches_all_recipients(&self.filter, &summary) {
                shared += 1;
                return false;
            }
            matches.push((tag, summary.key.filter(|key| is_storable(key))));
            true
        };
        let unread = queue
            .read(&mut visit, &mut |done, all| {
                progress("inspected", done, all)
            })
            .await?;
        if let Some(error) = &queue.failed {
            return Err(OpsError::Unreachable(error.to_string()));
        }
        let (ledger, name) = (self.ledger, &*channel.name);
        let provider = first_provider(self.names, name)?;
        let (action, reason) = (BulkAction::from(decision), &*decision.tag());
        let mut taken = 0;
        for page in matches.chunks(PAGE_SIZE as usize) {
            let keys = page.iter().filter_map(|(_, key)| key.as_deref());
            let mut keys = Vec::from_iter(keys.map(|key| Cancellation { key, reason }));
            // A notification that the ledger has is cancelled only if it matches itself: this may be a key conflict.
            let ids = Vec::from_iter(keys.iter().map(|it| notification_id(name, it.key)));
            let known = ledger.find_known_messages(&ids).await?;
            keys.retain(|it| !known.contains(&notification_id(name, it.key)));
            let source = CancelSource::Bulk(&action);
            ledger.cancel_keys(name, provider, &keys, source).await?;
            ledger
                .record_bulk_action(&action, page.len() as u64)
                .await?;
            ledger.count_taken(decision.id, page.len()).await?;
            let tags = Vec::from_iter(page.iter().map(|(tag, _)| *tag));
            queue.ack(&tags).await?;
            taken += page.len();
            progress("taken", taken as u64, matches.len() as u64);
        }
        Ok(Pass {
            taken,
            shared,
            unread,
        })
    }
}

/// The key of an invalid message can be anything.
fn is_storable(key: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&key.len()) && !key.contains('\0')
}

/// `second` has read what arrived during `first`. `flag` makes `quarantine take` read the same queue.
fn describe_rest(first: &Pass, second: &Pass, flag: &str) -> Vec<RichText> {
    let mut reasons = Vec::new();
    if let unread @ 1.. = first.unread + second.unread {
        reasons.push(format!("RabbitMQ did not deliver {unread} of the waiting messages.").into());
    }
    if let shared @ 1.. = first.shared + second.shared {
        reasons.push(text![
            format!(
                "Some recipients of {} match, and others do not. ",
                messages(shared)
            ),
            "To stop all of them, run ",
            RichText::by_interface(
                format!("`nuncio quarantine take{flag}`"),
                "`nuncio quarantine take`"
            ),
            " with the same filter, and drop them from the quarantine."
        ]);
    }
    if second.taken > 0 {
        reasons
            .push("Matches were still arriving. Stop the application that publishes them.".into());
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_clean_only_if_all_was_read_and_no_match_stayed_or_arrived() {
        let pass = |(taken, shared, unread)| Pass {
            taken,
            shared,
            unread,
        };
        for (first, second, expected) in [
            ((9, 0, 0), (0, 0, 0), None),
            ((9, 0, 2), (0, 0, 0), Some("did not deliver 2")),
            ((9, 0, 0), (0, 0, 1), Some("did not deliver 1")),
            ((9, 1, 0), (0, 1, 0), Some("recipients of 2 messages")),
            ((9, 0, 0), (1, 0, 0), Some("still arriving")),
        ] {
            let reasons = describe_rest(&pass(first), &pass(second), "");
            let reasons = String::from_iter(reasons.iter().map(RichText::to_string));
            let is_right = expected.map_or(reasons.is_empty(), |part| reasons.contains(part));
            assert!(is_right, "{first:?} {second:?}: {reasons}");
        }
    }
}
