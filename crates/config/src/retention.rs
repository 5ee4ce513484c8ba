//! `[retention]`: how long keys are kept, and how late a duplicate can arrive.
//!
//! `retention.keep` also applies to a provider's earlier request templates, which nuncio stores so that it can repeat
//! an old request byte for byte.

use std::time::Duration;

use super::types::Retention;
use nuncio_domain::duration::format_duration;
use nuncio_toml::Section;
use nuncio_toml::values::long_duration;

const fn days(days: u64) -> Duration {
    Duration::from_secs(days * 86_400)
}

/// Covers the sum of the three defaults below: typical delays of a stopped worker, an unwatched dead-letter queue and a
/// forgotten replay script.
const KEEP: Duration = days(90);
const QUEUE_TTL: Duration = days(14);
const DEAD_LETTER_AGE: Duration = days(30);
const REPLAY_HORIZON: Duration = days(30);

/// How far ahead a producer's clock may be: a message that looks newer than it is must still be recognized. One day
/// covers local time mistaken for UTC.
pub const MAX_PRODUCER_CLOCK_SKEW: Duration = days(1);

pub(super) fn retention(file: &mut Section<'_, '_>) -> Retention {
    let Some(mut section) = file.section("retention") else {
        return Retention {
            keep: KEEP,
            quarantine: None,
            prune_every: None,
        };
    };
    let keep = section.optional("keep", long_duration).unwrap_or(KEEP);
    let mut longest = Duration::ZERO;
    let mut parts = Vec::new();
    for (name, default) in [
        ("replay_horizon", REPLAY_HORIZON),
        ("queue_ttl", QUEUE_TTL),
        ("dead_letter_age", DEAD_LETTER_AGE),
    ] {
        let span = section.optional(name, long_duration).unwrap_or(default);
        longest += span;
        parts.push(format!("{name} {}", format_duration(span)));
    }
    if keep < longest + MAX_PRODUCER_CLOCK_SKEW {
        section.error(
            "keep",
            format!(
                "{} is too short: a message can arrive again after {} ({}), and would be sent twice. Set it to {} or more",
                format_duration(keep),
                format_duration(longest),
                parts.join(" + "),
                format_duration(longest + MAX_PRODUCER_CLOCK_SKEW)
            ),
        );
    }
    let [quarantine, prune_every] = ["quarantine", "prune_every"].map(|key| {
        section.optional(key, |value| match value.as_bool() {
            Some(false) => Ok(None),
            Some(true) | None => long_duration(value).map(Some),
        })
    });
    section.finish();
    Retention {
        keep,
        quarantine: quarantine.flatten(),
        prune_every: prune_every.flatten(),
    }
}
