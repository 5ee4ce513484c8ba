//! Merges the records of a log that has one for each segment of an SMS. Pure.

use std::collections::HashMap;

use crate::ledger::reconcile::pages::StagedRecord;

/// Makes one message of the records with one send key and no id. It has the highest of their statuses.
///
/// This follows the staging, which removes repeats, because a message's segments can be on different pages of the log.
pub(super) fn merge_segments(records: Vec<StagedRecord>) -> Vec<StagedRecord> {
    let mut messages: Vec<StagedRecord> = Vec::new();
    let mut indexes = HashMap::new();
    for segment in records {
        let reference = segment.reference.filter(|_| segment.provider_id.is_none());
        let index = reference.map(|reference| *indexes.entry(reference).or_insert(messages.len()));
        let Some(message) = index.and_then(|index| messages.get_mut(index)) else {
            messages.push(segment);
            continue;
        };
        let counts = message.segments.into_iter().chain(segment.segments);
        message.segments = counts.reduce(i32::saturating_add);
        let costs = message.cost_micros.into_iter().chain(segment.cost_micros);
        message.cost_micros = costs.reduce(i64::saturating_add);
        message.currency = message.currency.take().or(segment.currency);
        if segment.delivery > message.delivery {
            (message.delivery, message.error_code) = (segment.delivery, segment.error_code);
        }
    }
    messages
}
