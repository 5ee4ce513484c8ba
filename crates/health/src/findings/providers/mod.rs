//! Providers that fail, and what incidents need to know of all providers.
//!
//! `provider_unavailable` appears in three cases:
//!
//! - The provider's circuit breaker has tripped.
//! - Requests for 3 different messages have failed during 30 seconds or more, the last of them within the past hour,
//!   and the provider has confirmed no request since.
//! - The provider accepts some requests and fails others: see `MIN_FAILING_MINUTES`.
//!
//! In the first two cases, the finding is critical while a channel without a healthy provider has messages waiting or
//! in doubt, unless the provider is only throttling. In the third case, it is critical once 3 of the failed messages
//! have waited over a minute. Otherwise it is a warning.

pub mod avoided;
pub(super) mod credentials;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};

use crate::causes::{self, Tense};
use crate::findings::definition::{Input, define};
use crate::findings::pauses::blocked_by;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::lifecycle::ProviderState;
use crate::status::StatusSnapshot;
use crate::step::{Condition, PhaseFilter, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::Level::{self, Critical, Warning};
use nuncio_domain::health::incident::ChannelState;
use nuncio_domain::health::incident::cause::Cause;
use nuncio_ledger::availability::breakers::UnavailableProvider;
use nuncio_ledger::availability::failure_runs::RUN_MESSAGES;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_ops::outages::{INTERMITTENT_FOR, MIN_RUN_SPAN, describe_provider};
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

/// A provider fails intermittently once a fifth of its messages have failed in each of this many minutes, out of 15.
/// A fault of a few seconds touches at most two.
const MIN_FAILING_MINUTES: usize = 4;
const MESSAGES_PER_FAILURE: u64 = 5;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::ProviderUnavailable,
            Urgency::ByRule,
            "A provider is unavailable",
            "runbook.md#task-a-provider-is-unavailable",
        )
        .reads(&[Input::Queues])
        .remedy("Correct your account, credentials or connection at {provider}, or add a spare provider if it has an outage."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let mut all = Vec::from_iter(
        status
            .outages
            .unavailable
            .iter()
            .map(|it| status.unavailable(names, it)),
    );
    all.extend(status.failing_providers(names));
    all
}

/// The failures of a provider that also accepts requests, on the channels that have no other.
struct IntermittentFailures {
    since: DateTime<Utc>,
    messages: u64,
    late: u64,
}

impl StatusSnapshot {
    /// `provider_unavailable` for the providers that fail, until their circuit breakers trip.
    pub(crate) fn failing_providers(&self, names: &ConfiguredNames) -> Vec<HealthFinding> {
        let runs = self.outages.lasting_runs();
        let runs = runs.filter(|run| {
            names.providers.contains_key(&run.provider)
                && self.outages.provider(&run.provider).is_none()
        });
        let findings = runs.map(|run| {
            let (name, cause) = (&run.provider, run.cause.clone().unwrap_or(Cause::UNKNOWN));
            let details = text![
                format!("Provider {name} has {} since ", causes::predicate(&cause, Tense::Perfect)),
                RichText::since(run.since.unwrap_or(run.now), run.now),
                ", and has confirmed no request. Its circuit breaker has not tripped, so requests continue.",
            ];
            let (headline, command) = (format!("Provider {name} is unavailable"), Step::Check);
            let level = if self.holds_messages(names, name) { Level::Critical } else { Level::Warning };
            HealthFinding {
                provider: Some(name.clone()),
                since: run.since,
                ..HealthFinding::new(FindingCode::ProviderUnavailable, headline, details, command).rated(level)
            }
        });
        let intermittent = names
            .providers
            .keys()
            .filter_map(|name| self.intermittent_finding(names, name));
        findings.chain(intermittent).collect()
    }

    fn intermittent_finding(&self, names: &ConfiguredNames, name: &str) -> Option<HealthFinding> {
        let (failures, run) = (
            self.intermittent_failures(names, name)?,
            self.outages.recent_run(name)?,
        );
        let cause = causes::predicate(&run.cause.clone().unwrap_or(Cause::UNKNOWN), Tense::Perfect);
        let details = text![
            format!("Provider {name} has intermittently {cause} since "),
            RichText::since(failures.since, run.now),
            format!(
                ", for {} messages. It accepts other requests, and these channels have no spare.",
                number(failures.messages)
            ),
        ];
        let (headline, command) = (format!("Many requests to {name} fail"), Step::Check);
        let level = if failures.late >= RUN_MESSAGES as u64 {
            Level::Critical
        } else {
            Level::Warning
        };
        Some(HealthFinding {
            provider: Some(name.to_owned()),
            since: Some(failures.since),
            count: failures.messages,
            total: failures.messages,
            ..HealthFinding::new(FindingCode::ProviderUnavailable, headline, details, command)
                .rated(level)
        })
    }

    /// `None` also while the provider fails completely.
    fn intermittent_failures(
        &self,
        names: &ConfiguredNames,
        name: &str,
    ) -> Option<IntermittentFailures> {
        let run = self.outages.recent_run(name)?;
        if self.outages.provider(name).is_some()
            || self.outages.lasting_runs().any(|it| it.provider == name)
        {
            return None;
        }
        let is_own = |channel: &str| names.providers_of(channel) == [name];
        // An outage that has just ended is one run, and so counts as one minute: that of its first failure, which can
        // be later than the minute in which the request began.
        let began_at = run.began_at?;
        let first_failure = self
            .faults
            .failed_minutes
            .iter()
            .filter(|it| is_own(&it.channel) && it.start + TimeDelta::minutes(1) > began_at)
            .map(|it| it.start)
            .min();
        let until = first_failure
            .unwrap_or(began_at)
            .min(self.health.counted_until?);
        let mut minutes = BTreeMap::<_, (u64, u64)>::new();
        for failed in &self.faults.failed_minutes {
            if is_own(&failed.channel) && failed.start <= until {
                let (count, late) = minutes.entry(failed.start).or_default();
                *count += failed.count.unsigned_abs();
                *late += failed.late.unsigned_abs();
            }
        }
        minutes.retain(|start, (count, _)| {
            let cohorts = self
                .health
                .cohorts
                .iter()
                .filter(|it| it.start == *start && is_own(&it.channel));
            *count * MESSAGES_PER_FAILURE >= cohorts.map(|it| it.sent).sum()
        });
        // A busy provider always has a recent failure.
        let (since, last) = (*minutes.keys().next()?, *minutes.keys().next_back()?);
        let is_current = run.now - last <= INTERMITTENT_FOR * 2;
        (is_current && minutes.len() >= MIN_FAILING_MINUTES).then(|| IntermittentFailures {
            since,
            messages: minutes.values().map(|(count, _)| count).sum(),
            late: minutes.values().map(|(_, late)| late).sum(),
        })
    }

    pub(crate) fn provider_states(
        &self,
        names: &ConfiguredNames,
    ) -> BTreeMap<String, ProviderState> {
        let unavailable = self.outages.unavailable.iter().map(|it| &it.provider);
        let providers = names.providers.keys().chain(unavailable);
        providers
            .map(|name| (name.clone(), self.provider_state(names, name)))
            .collect()
    }

    fn provider_state(&self, names: &ConfiguredNames, name: &String) -> ProviderState {
        let outages = &self.outages;
        let run = outages
            .runs
            .iter()
            .find(|run| run.provider == *name)
            .cloned()
            .unwrap_or_default();
        let trip = outages.provider(name);
        let avoidance = outages
            .failing
            .iter()
            .find(|it| it.provider == *name)
            .and_then(|it| it.record.avoidance);
        let avoided_since = avoidance
            .map(|it| it.since)
            .filter(|_| names.has_spare(name));
        let channels = names.channels.keys().filter_map(|channel| {
            let is_stopped = outages.is_stopped_with(names, channel, name);
            let in_queue = self
                .queues
                .waiting(channel)
                .filter(|_| is_stopped)
                .map(u64::from)
                .zip(self.health.now);
            (is_stopped || names.providers_of(channel).first() == Some(name)).then(|| {
                (
                    channel.clone(),
                    ChannelState {
                        is_stopped,
                        in_queue,
                    },
                )
            })
        });
        // The run has the vendor's code, unless its failures preceded the trip.
        let unexplained = trip
            .filter(|trip| run.since.is_none() && run.last_at < Some(trip.since - MIN_RUN_SPAN));
        let intermittent_since = self.intermittent_failures(names, name).map(|it| it.since);
        ProviderState {
            channels: channels.collect(),
            failing_since: [
                run.since,
                trip.map(|it| it.since),
                avoided_since,
                intermittent_since,
            ]
            .into_iter()
            .flatten()
            .min(),
            cause: unexplained
                .map(|trip| Cause::of_trip(trip.cause, &trip.detail))
                .or(run.cause),
            is_intermittent: intermittent_since.is_some(),
            accepted_at: run.accepted_at,
            refused_at: run.refused_at,
        }
    }
}

impl StatusSnapshot {
    fn unavailable(
        &self,
        names: &ConfiguredNames,
        provider: &UnavailableProvider,
    ) -> HealthFinding {
        let name = format::name(&provider.provider);
        let command = if provider.cause.needs_probe() {
            Step::TryProvider(provider.provider.clone())
        } else {
            Step::List(vec![
                Condition::Phase(PhaseFilter::Queued),
                Condition::Provider(provider.provider.clone()),
            ])
        };
        let is_critical =
            provider.cause.needs_probe() && self.holds_messages(names, &provider.provider);
        let level = if is_critical { Critical } else { Warning };
        let (count, blocked) = blocked_by(self, names, PauseTarget::Provider, &provider.provider);
        let (code, headline) = (
            FindingCode::ProviderUnavailable,
            format!("Provider {name} is unavailable"),
        );
        let details = describe_provider(provider).then(blocked);
        HealthFinding {
            provider: Some(provider.provider.clone()),
            cause: Some(provider.cause.as_str().to_owned()),
            count,
            total: count,
            ..HealthFinding::new(code, headline, details, command).rated(level)
        }
    }

    /// Whether a channel with this provider has messages, and no healthy provider for them.
    pub(crate) fn holds_messages(&self, names: &ConfiguredNames, provider: &String) -> bool {
        let mut channels = names.channels.keys();
        channels.any(|channel| {
            self.outages.is_stopped_with(names, channel, provider) && !self.is_idle(channel)
        })
    }

    /// Whether a channel is known to have no message waiting or in doubt.
    fn is_idle(&self, channel: &str) -> bool {
        let is_empty = |it: &ChannelCounts| {
            it.waiting + it.in_line + it.in_flight + it.in_doubt + it.retrying + it.parked == 0
        };
        self.channels
            .iter()
            .any(|it| it.channel == channel && is_empty(it))
            && !self
                .health
                .failed_requests
                .iter()
                .any(|it| it.channel == channel && it.retrying > 0)
            && self.queues.error.is_none()
            && self.queues.waiting(channel).unwrap_or_default() == 0
    }
}
