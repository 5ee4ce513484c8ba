//! Merges the records of a log that has one for each segment of an SMS. Pure.

use std::collections::HashMap;

use nuncio_ledger::reconcile::pages::StagedRecord;

/// Makes one message of the records with one send key, a segment count and no id. It has the highest of their statuses.
/// A second copy then shows as extra segments; without a count, merging would hide it.
///
/// This follows the staging, which removes repeats, because a message's segments can be on different pages of the log.
pub(super) fn merge_segments(records: Vec<StagedRecord>) -> Vec<StagedRecord> {
    let mut messages: Vec<StagedRecord> = Vec::new();
    let mut indexes = HashMap::new();
    for segment in records {
        let is_segment = segment.provider_id.is_none() && segment.segments.is_some();
        let reference = segment.reference.filter(|_| is_segment);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_with_a_segment_count_are_merged() {
        for (segments, expected) in [(Some(1), vec![Some(2)]), (None, vec![None, None])] {
            let record = || StagedRecord {
                reference: Some(uuid::Uuid::nil()),
                segments,
                ..StagedRecord::default()
            };
            let merged = merge_segments(vec![record(), record()]);
            let counts: Vec<_> = merged.iter().map(|message| message.segments).collect();
            assert_eq!(counts, expected);
        }
    }
}
