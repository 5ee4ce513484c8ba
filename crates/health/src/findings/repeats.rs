//! The finding for a producer that keeps publishing one message under new keys.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::status::health::HealthData;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode::{self, RepeatedMessages};
use nuncio_ledger::traffic::repeats::{RepeatRule, RepeatedMessage};
use nuncio_output::format::number;
use nuncio_output::rich_text::{RichText, text};

/// Which messages are reported.
pub const RULE: RepeatRule = RepeatRule {
    window: Duration::from_mins(10),
    // Fewer copies may be an impatient person who keeps pressing "send again".
    min_copies: 20,
};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[define(
        FindingCode::RepeatedMessages,
        Urgency::Warning,
        "One person keeps getting the same message",
        "runbook.md#task-a-producer-repeats-a-message",
    )
    .acknowledgeable()
    .alert("NuncioRepeatedMessages", 0)
    .remedy(
        "Stop the producer that repeats the message, and make it derive each key from its event.",
    )],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    status
        .health
        .repeated_messages
        .iter()
        .filter_map(|it| finding(it, &status.health, now))
        .collect()
}

/// `None` if the last copy was sent before an acknowledgement.
fn finding(
    repeated: &RepeatedMessage,
    health: &HealthData,
    now: DateTime<Utc>,
) -> Option<HealthFinding> {
    let (channel, copies) = (repeated.channel.as_str(), repeated.copies.unsigned_abs());
    if health.acknowledged_at(RepeatedMessages, Some(channel), None) >= Some(repeated.last_at) {
        return None;
    }
    let headline = format!(
        "One person was sent the same message {} times on {channel}",
        number(copies)
    );
    let details = text![
        "The copies had different keys, and were sent in the ten minutes before ",
        RichText::since(repeated.last_at, now),
        ". Other people may be affected too. If the producer is in a loop, stop it or pause the channel, and derive \
         each key from its event. To drop such copies, set `same_text_within` or `per_recipient` on the channel.",
    ];
    let command = Step::Explain(repeated.last_id);
    let finding = HealthFinding::new(RepeatedMessages, headline, details, command);
    Some(HealthFinding {
        since: Some(repeated.last_at - RULE.window),
        ..finding.on_channel(channel, copies)
    })
}
