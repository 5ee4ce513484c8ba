//! Reduces findings to what may be stored, and names the sources that they and the snapshot have.
//!
//! Operators may give different channels to different processes on purpose, so `not_configured` is not recorded or
//! posted if any process has evaluated that channel within the last 3 minutes.

use super::StatusSnapshot;
use crate::findings::HealthFinding;
use crate::findings::definition;
use crate::findings::definition::Input;
use crate::findings::maintenance::STATS_STALE_AFTER;
use crate::lifecycle::{Evaluation, Observation, Source};
use crate::next_step::posted_command;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode as Code;
use nuncio_domain::health::history::FindingKey;
use nuncio_domain::health::incident::cause::Cause;

impl StatusSnapshot {
    /// The sources that this snapshot has read.
    pub fn sources<'a>(&self, names: &'a ConfiguredNames, has_broker: bool) -> Vec<Source<'a>> {
        let mut all = Vec::new();
        for channel in names.channels.keys() {
            all.push(Source::Channel(channel));
            all.extend((!self.is_held(names, channel)).then_some(Source::Sending(channel)));
            let is_measured = self.queues.get(channel).is_some_and(|it| it.dead.is_some());
            all.extend((is_measured || !has_broker).then_some(Source::DeadLetters(channel)));
        }
        all.extend(names.providers.keys().map(|name| Source::Provider(name)));
        all.extend(names.outboxes.iter().map(|name| Source::Outbox(name)));
        all.extend((!self.queues.queues.is_empty() || !has_broker).then_some(Source::Queues));
        all.extend((!names.events.is_empty()).then_some(Source::Events));
        let is_current =
            self.health.counted_until >= self.health.now.map(|now| now - STATS_STALE_AFTER);
        all.extend(is_current.then_some(Source::Statistics));
        all
    }

    /// Omits `not_configured` for a channel that another process has.
    pub fn evaluation(
        &self,
        names: &ConfiguredNames,
        findings: &[HealthFinding],
        sources: &[Source<'_>],
    ) -> Evaluation {
        let mut evaluation = Evaluation {
            sources: sources.iter().map(Source::to_string).collect(),
            commands: findings
                .iter()
                .map(|it| (it.key(), posted_command(it)))
                .collect(),
            providers: self.provider_states(names),
            signs: self.fault_signs(names, findings),
            acknowledgements: self.health.acknowledgements.clone(),
            gaps: self.health.gaps.unacknowledged.clone(),
            latest_gap: self.health.gaps.latest,
            backlogs: names
                .channels
                .keys()
                .map(|name| (name.clone(), None))
                .collect(),
            ..Evaluation::default()
        };
        for finding in findings {
            if finding.code == Code::NotConfigured
                && finding
                    .channel
                    .as_ref()
                    .is_some_and(|it| self.is_foreign(names, it))
            {
                continue;
            }
            let seen = Observation {
                level: finding.level,
                count: finding.count,
                total: finding.total,
                since: finding.since,
                sources: sources_of(finding, names)
                    .iter()
                    .map(Source::to_string)
                    .collect(),
            };
            evaluation.add(finding.key(), seen);
            match (finding.code, &finding.channel) {
                (Code::ChannelFailing, Some(channel)) => {
                    let failure = self.channel_failure(names, channel);
                    evaluation
                        .failure_reasons
                        .extend(failure.map(|it| (finding.key(), it.reason)));
                }
                (Code::Unsent, Some(channel)) => {
                    let outcomes = self.health.outcomes.iter();
                    let refusal = outcomes
                        .filter(|it| it.channel == *channel)
                        .flat_map(|it| &it.groups)
                        .find(|it| it.is_refusal() && Some(&it.cause) == finding.cause.as_ref());
                    evaluation.loss_causes.extend(refusal.map(|it| {
                        (
                            finding.key(),
                            Cause::of_route(Code::Refusals, Some(&it.cause)),
                        )
                    }));
                }
                (Code::Quarantined, None) if self.is_quarantine_tolerated(names) => {
                    evaluation.tolerated.insert(finding.key());
                }
                (_, _) => {}
            }
        }
        evaluation
    }

    /// Whether only other processes have this channel.
    pub(super) fn is_foreign(&self, names: &ConfiguredNames, channel: &str) -> bool {
        !names.channels.contains_key(channel)
            && self
                .health
                .monitored_channels
                .iter()
                .any(|it| it == channel)
    }
}

impl HealthFinding {
    pub(crate) fn key(&self) -> FindingKey {
        FindingKey {
            code: self.code.to_string(),
            channel: self.channel.clone(),
            provider: self.provider.clone(),
            country: self.country.clone(),
            outbox: self.outbox.clone(),
        }
    }
}

/// A name that is not configured is no source: if this process sees the finding without it, every process does.
fn sources_of<'a>(finding: &'a HealthFinding, names: &'a ConfiguredNames) -> Vec<Source<'a>> {
    let inputs = definition(finding.code).inputs;
    let channels =
        names
            .channels
            .keys()
            .filter(|name| match (&finding.channel, &finding.provider) {
                (Some(channel), _) => channel == *name,
                (None, Some(provider)) => names.providers_of(name).contains(provider),
                (None, None) => inputs.contains(&Input::Queues),
            });
    let mut all = Vec::from_iter(channels.map(|name| Source::Channel(name)));
    let provider = finding
        .provider
        .as_ref()
        .filter(|name| names.providers.contains_key(*name));
    all.extend(provider.map(|name| Source::Provider(name)));
    all.extend(finding.outbox.as_deref().map(Source::Outbox));
    let channel = finding.channel.as_deref();
    all.extend(inputs.iter().filter_map(|input| match input {
        Input::Queues => Some(Source::Queues),
        Input::DeadLetterQueue => channel.map(Source::DeadLetters),
        Input::Statistics => Some(Source::Statistics),
        Input::Sending => channel.map(Source::Sending),
        Input::Events => Some(Source::Events),
    }));
    all
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;
    use nuncio_ledger::operator::pauses::{Pause, PauseTarget};

    /// A file with one channel, whose provider is `gateway`.
    fn file(channel: &str) -> ConfiguredNames {
        ConfiguredNames::of_sms(&[(channel, &["gateway"], "")])
    }

    fn finding(code: Code, channel: Option<&str>) -> HealthFinding {
        HealthFinding {
            channel: channel.map(str::to_owned),
            provider: channel.is_none().then(|| "gateway".into()),
            ..HealthFinding::new(code, "", "", crate::step::Step::Status)
        }
    }

    #[test]
    fn a_finding_is_visible_only_with_its_channels_and_sources() {
        for (code, channel, other_file, has_unread_broker, has_statistics, expected) in [
            (Code::Undelivered, Some("sms"), "sms", true, true, true),
            (Code::Undelivered, Some("sms"), "mail", false, true, false),
            (Code::Undelivered, Some("sms"), "sms", false, false, false),
            (Code::Bounces, None, "sms", false, true, true),
            (Code::Bounces, None, "mail", false, true, false),
            (Code::DeadLetters, Some("sms"), "sms", true, true, false),
            (Code::Overdue, Some("sms"), "sms", true, true, false),
            (Code::Overdue, Some("sms"), "sms", false, false, true),
            (Code::Parked, Some("removed"), "mail", true, false, true),
        ] {
            let (mut status, other) = (StatusSnapshot::default(), file(other_file));
            status.health.now = Some(DateTime::UNIX_EPOCH);
            status.health.counted_until = status.health.now.filter(|_| has_statistics);
            let read = status.sources(&other, has_unread_broker);
            let evaluation = status.evaluation(&file("sms"), &[finding(code, channel)], &read);
            let is_visible = evaluation
                .findings
                .values()
                .any(|seen| seen.sources.is_subset(&evaluation.sources));
            assert_eq!(is_visible, expected, "{code} {read:?}");
        }
    }

    #[test]
    fn a_backlog_is_not_visible_while_its_channel_is_held() {
        let (mut status, names, now) =
            (StatusSnapshot::default(), file("sms"), DateTime::UNIX_EPOCH);
        status.outages.pauses.push(Pause {
            category_change: None,
            part: PauseTarget::Channel,
            name: "sms".into(),
            since: now,
            until: None,
            by: String::new(),
            reason: String::new(),
            now,
        });
        let evaluation = status.evaluation(
            &names,
            &[finding(Code::Overdue, Some("sms"))],
            &status.sources(&names, false),
        );
        assert!(
            evaluation
                .findings
                .values()
                .any(|seen| !seen.sources.is_subset(&evaluation.sources))
        );
    }

    #[test]
    fn a_channel_of_another_process_counts_as_configured() {
        let mut status = StatusSnapshot::default();
        status.health.monitored_channels = vec!["sms".into(), "mail".into()];
        for (channel, expected) in [("mail", 0), ("removed", 1), ("sms", 1)] {
            let findings = [finding(Code::NotConfigured, Some(channel))];
            assert_eq!(
                status
                    .evaluation(&file("sms"), &findings, &[])
                    .findings
                    .len(),
                expected,
                "{channel}"
            );
        }
    }
}
