//! When `/health` and `nuncio list --stuck --exit-code` fail.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::history::Evaluation;
use super::{FindingCode, Level};

/// Evaluations are at most a minute apart, so an older one means that they hang or have stopped.
pub const STALE_AFTER: Duration = Duration::from_secs(180);

/// The threshold of the alert `NuncioManyParked`, per channel. Fewer can wait for days, and would mask the next outage.
const MAX_PARKED: u64 = 64;

impl Evaluation {
    /// Makes `parked` a warning on channels that have few, so that it escalates if they become many.
    pub fn demote_few_parked(&mut self) {
        let parked = Vec::from_iter(
            self.findings
                .iter_mut()
                .filter(|(key, _)| key.code == FindingCode::Parked.as_str()),
        );
        let mut counts = BTreeMap::<Option<String>, u64>::new();
        for (key, seen) in &parked {
            *counts.entry(key.channel.clone()).or_default() += seen.count;
        }
        for (key, seen) in parked {
            if counts[&key.channel] <= MAX_PARKED {
                seen.level = Level::Warning;
            }
        }
    }

    /// The codes of the findings that need action now.
    #[must_use]
    pub fn urgent_codes(&self) -> BTreeSet<String> {
        let urgent = self
            .findings
            .iter()
            .filter(|(_, seen)| seen.level == Level::Critical);
        urgent.map(|(key, _)| key.code.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::{FindingKey, Observation};
    use super::Level::{Critical, Warning};
    use super::*;

    #[test]
    fn critical_findings_are_urgent_and_parked_only_above_64_on_a_channel() {
        for (code, level, channel, provider, count, is_urgent) in [
            ("undelivered", Warning, "sms", "a", 900, false),
            ("undelivered", Critical, "sms", "a", 1, true),
            ("parked", Critical, "sms", "a", 4, false),
            ("parked", Critical, "sms", "a", 5, true),
            ("parked", Critical, "sms", "b", 5, true),
            ("parked", Critical, "mail", "a", 5, false),
        ] {
            let mut evaluation = Evaluation::default();
            for (code, level, channel, provider, count) in [
                ("parked", Critical, "sms", "a", 60),
                (code, level, channel, provider, count),
            ] {
                let key = FindingKey {
                    code: code.into(),
                    channel: Some(channel.into()),
                    provider: Some(provider.into()),
                    ..FindingKey::default()
                };
                evaluation.add(
                    key,
                    Observation {
                        level,
                        count,
                        total: count,
                        since: None,
                        sources: [].into(),
                    },
                );
            }
            evaluation.demote_few_parked();
            assert_eq!(
                Vec::from_iter(evaluation.urgent_codes()),
                Vec::from_iter(is_urgent.then_some(code)),
                "{channel} {provider} {count}"
            );
        }
    }
}
