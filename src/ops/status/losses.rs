//! Findings about notifications that ended without being sent.

use super::findings::HealthFinding;
use crate::config::ConfiguredNames;
use crate::domain::failure::ATTEMPTS_EXHAUSTED;
use crate::domain::health::FindingCode::{Dropped, Unsent};
use crate::domain::health::Level;
use crate::ledger::status::losses::Loss;
use crate::output::format::number;

/// A few foreign numbers are part of a healthy day.
const MIN_FOREIGN: i64 = 10;

/// So are a few expired codes: fewer than this, or than [`MIN_UNSENT_PERCENT`] of the channel's messages.
const MIN_UNSENT: i64 = 3;
const MIN_UNSENT_PERCENT: i64 = 1;

/// On an at-least-once channel this many are reported however small their share is.
const MANY_UNSENT: i64 = 10;

pub(super) fn finding(loss: &Loss, names: &ConfiguredNames) -> Option<HealthFinding> {
    let Loss {
        channel,
        reason,
        count,
        ..
    } = loss;
    // An at-most-once channel prefers a loss, so there a limit works as intended.
    let is_at_least_once = names.at_least_once.contains(channel);
    let is_many = (*count >= MIN_UNSENT && count * 100 >= loss.ended * MIN_UNSENT_PERCENT)
        || (is_at_least_once && *count >= MANY_UNSENT);
    let list = |phase| {
        format!("nuncio list --channel {channel} --phase {phase} --error {reason} --since 2d")
    };
    let (code, state, details, command) = match reason.as_str() {
        "over_recipient_limit" if is_at_least_once => (
            Dropped,
            "dropped by a limit",
            "`per_recipient` suppressed them within the last day, although the channel is at-least-once.",
            list("suppressed"),
        ),
        "outside_regions" if is_at_least_once && *count >= MIN_FOREIGN => (
            Dropped,
            "dropped by a limit",
            "`regions` suppressed them within the last day, although the channel is at-least-once.",
            list("suppressed"),
        ),
        "blocked_range" => (
            Dropped,
            "dropped by a block",
            "Their numbers were in a blocked range within the last day. Remove a block that is too wide or no longer needed.",
            "nuncio block list".to_owned(),
        ),
        "expired" if is_many => (
            Unsent,
            "ended unsent",
            "They expired within the last hour.",
            list("expired"),
        ),
        ATTEMPTS_EXHAUSTED if is_many => (
            Unsent,
            "ended unsent",
            "They ran out of attempts within the last hour.",
            list("failed"),
        ),
        _ => return None,
    };
    let headline = format!("{} {state} on {channel}", number(*count));
    let text = [headline, details.to_owned(), command];
    let total = if code == Unsent { loss.ended } else { *count };
    Some(HealthFinding {
        cause: Some(reason.clone()),
        since: Some(loss.since),
        total: total.unsigned_abs(),
        ..HealthFinding::new(code, Level::Warning, text).on_channel(channel, count.unsigned_abs())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_share_of_expiries_is_reported_only_on_an_at_least_once_channel() {
        let names = ConfiguredNames {
            at_least_once: vec!["warnings".to_owned()],
            ..ConfiguredNames::default()
        };
        for (channel, count, is_reported) in [
            ("warnings", 10, true),
            ("warnings", 9, false),
            ("offers", 900, false),
        ] {
            let loss = Loss {
                channel: channel.to_owned(),
                reason: "expired".to_owned(),
                count,
                ended: 100_000,
                since: chrono::DateTime::UNIX_EPOCH,
            };
            assert_eq!(finding(&loss, &names).is_some(), is_reported, "{loss:?}");
        }
    }
}
