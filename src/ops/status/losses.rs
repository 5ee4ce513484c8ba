//! Findings about notifications that ended without being sent.

use super::findings::HealthFinding;
use crate::config::ConfiguredNames;
use crate::domain::failure::ATTEMPTS_EXHAUSTED;
use crate::domain::health::FindingCode::{Dropped, Unsent};
use crate::domain::health::Level;
use crate::ledger::status::losses::Loss;
use crate::output::format::number;

/// A few expired codes or foreign numbers are part of a healthy day.
const MIN_LOST: i64 = 10;

pub(super) fn finding(loss: &Loss, names: &ConfiguredNames) -> Option<HealthFinding> {
    let Loss {
        channel, reason, ..
    } = loss;
    let (code, min_count, phase, details) = match reason.as_str() {
        "over_recipient_limit" => (
            Dropped,
            1,
            "suppressed",
            "`per_recipient` suppressed them within the last day, although the channel is at-least-once.",
        ),
        "outside_regions" => (
            Dropped,
            MIN_LOST,
            "suppressed",
            "`regions` suppressed them within the last day, although the channel is at-least-once.",
        ),
        "expired" => (
            Unsent,
            MIN_LOST,
            "expired",
            "They expired within the last hour.",
        ),
        ATTEMPTS_EXHAUSTED => (
            Unsent,
            MIN_LOST,
            "failed",
            "They ran out of attempts within the last hour.",
        ),
        _ => return None,
    };
    // An at-most-once channel prefers a loss, so there a limit works as intended.
    if loss.count < min_count || (code == Dropped && !names.at_least_once.contains(channel)) {
        return None;
    }
    let state = if code == Dropped {
        "dropped by a limit"
    } else {
        "ended unsent"
    };
    let text = [
        format!("{} {state} on {channel}", number(loss.count)),
        details.to_owned(),
        format!("nuncio list --channel {channel} --phase {phase} --error {reason} --since 2d"),
    ];
    Some(HealthFinding {
        cause: Some(reason.clone()),
        since: Some(loss.since),
        ..HealthFinding::new(code, Level::Warning, text)
            .on_channel(channel, loss.count.unsigned_abs())
    })
}
