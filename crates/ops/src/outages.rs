//! Unavailable providers (open circuit breakers) and pauses, with their descriptions and JSON.

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;

use nuncio_config::ConfiguredNames;
use nuncio_domain::sanitize::sanitize;
use nuncio_domain::send::breaker::TripCause;
use nuncio_domain::send::outcome::NotSent;
use nuncio_domain::stored_text::RUN_DETAIL;
use nuncio_ledger::availability::breakers::UnavailableProvider;
use nuncio_ledger::availability::failure_runs::{FailureRun, RUN_MESSAGES};
use nuncio_ledger::availability::routes::{AvoidedRoute, FailingProvider};
use nuncio_ledger::operator::pauses::{Pause, PauseTarget};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};

/// Failures within a shorter time can be one hiccup. At three messages a minute, the third fails after 40 seconds.
pub const MIN_RUN_SPAN: TimeDelta = TimeDelta::seconds(30);

/// It has recovered after this long without a failure.
pub const INTERMITTENT_FOR: TimeDelta = TimeDelta::minutes(2);

/// How long a failure counts while circuit breakers stop the channel, and so prevent further ones. It is limited because
/// a quiet channel may have no message with which to prove a recovery.
pub const TRIPPED_FAILING_FOR: TimeDelta = TimeDelta::hours(1);

/// Everything that currently stops sending.
#[derive(Default)]
pub struct Outages {
    /// Excludes paused providers, and throttled ones whose Retry-After has passed.
    pub unavailable: Vec<UnavailableProvider>,
    pub pauses: Vec<Pause>,
    /// These two only divert it.
    pub failing: Vec<FailingProvider>,
    pub avoided_routes: Vec<AvoidedRoute>,
    pub runs: Vec<FailureRun>,
}

/// Why a channel does not send, and for how long.
pub struct ChannelStop<'a> {
    pub since: DateTime<Utc>,
    pub until: Option<DateTime<Utc>>,
    /// `None` if its providers are unavailable.
    pub pause: Option<&'a Pause>,
}

impl Outages {
    /// A provider's latest failures, if they may still be going on.
    pub fn recent_run(&self, provider: &str) -> Option<&FailureRun> {
        self.runs
            .iter()
            .find(|run| run.provider == provider && run.last_at > Some(run.now - INTERMITTENT_FOR))
    }

    /// The providers whose requests keep failing. With little traffic, their circuit breakers take minutes to trip.
    pub fn lasting_runs(&self) -> impl Iterator<Item = &FailureRun> {
        self.runs.iter().filter(|run| {
            let is_lasting = |(first, last): (DateTime<Utc>, DateTime<Utc>)| {
                last - first >= MIN_RUN_SPAN && run.now - last < TRIPPED_FAILING_FOR
            };
            run.ids.len() >= RUN_MESSAGES && run.since.zip(run.last_at).is_some_and(is_lasting)
        })
    }

    /// Whether a channel has this provider, and no healthy one.
    pub fn is_stopped_with(
        &self,
        names: &ConfiguredNames,
        channel: &str,
        provider: &String,
    ) -> bool {
        let providers = names.providers_of(channel);
        providers.contains(provider) && !providers.iter().any(|it| self.is_healthy(channel, it))
    }

    #[nuncio_runtime::boxed]
    pub async fn read(ledger: &Ledger) -> Result<Self, LedgerError> {
        let stored = ledger.availability_snapshot().await?;
        let (mut unavailable, pauses) = (stored.unavailable, stored.pauses);
        unavailable.retain(|one| one.cause.needs_probe() || !one.pause_left.is_zero());
        Ok(Self {
            unavailable,
            pauses,
            failing: stored.failing,
            avoided_routes: stored.avoided,
            runs: ledger.failure_runs().await?,
        })
    }

    /// The database's clock; `None` if there is no outage.
    pub fn now(&self) -> Option<DateTime<Utc>> {
        let providers = self.unavailable.iter().map(|one| one.now);
        providers.chain(self.pauses.iter().map(|one| one.now)).max()
    }

    pub fn provider(&self, name: &str) -> Option<&UnavailableProvider> {
        self.unavailable.iter().find(|one| one.provider == name)
    }

    pub fn pause(&self, part: PauseTarget, name: &str) -> Option<&Pause> {
        (self.pauses.iter()).find(|pause| pause.part == part && pause.name == name)
    }

    /// Whether a provider takes all of a channel's messages, at worst slowly.
    pub fn is_healthy(&self, channel: &str, name: &str) -> bool {
        self.pause(PauseTarget::Provider, name).is_none()
            && !self.provider(name).is_some_and(|it| it.cause.needs_probe())
            && !self.lasting_runs().any(|run| run.provider == name)
            && !self
                .failing
                .iter()
                .any(|it| it.provider == name && it.record.avoidance.is_some())
            && !self
                .avoided_routes
                .iter()
                .any(|it| it.route.provider == name && it.route.channel == channel)
    }

    /// What stops a channel. Throttling does not: it only slows the channel down.
    pub fn stop_of(&self, names: &ConfiguredNames, channel: &str) -> Option<ChannelStop<'_>> {
        let paused = |part, name: &str| {
            self.pause(part, name).map(|pause| ChannelStop {
                since: pause.since,
                until: pause.until,
                pause: Some(pause),
            })
        };
        let unavailable = |name: &str| {
            let provider = self.provider(name).filter(|one| one.cause.needs_probe());
            provider.map(|one| ChannelStop {
                since: one.since,
                until: None,
                pause: None,
            })
        };
        paused(PauseTarget::Channel, channel).or_else(|| {
            let providers = names.providers_of(channel).iter();
            let stops = providers
                .map(|name| paused(PauseTarget::Provider, name).or_else(|| unavailable(name)));
            let stops: Vec<ChannelStop<'_>> = stops.collect::<Option<_>>()?;
            let until = stops.iter().filter_map(|stop| stop.until).min();
            let latest = stops.into_iter().max_by_key(|stop| stop.since)?;
            Some(ChannelStop { until, ..latest })
        })
    }

    /// Whether a channel is paused or has no usable provider.
    pub fn is_stopped(&self, names: &ConfiguredNames, channel: &str) -> bool {
        let is_unusable = |name: &String| {
            self.pause(PauseTarget::Provider, name).is_some() || self.provider(name).is_some()
        };
        let providers = names.providers_of(channel);
        self.pause(PauseTarget::Channel, channel).is_some()
            || (!providers.is_empty() && providers.iter().all(is_unusable))
    }

    pub fn stopped_channels<'n>(&self, names: &'n ConfiguredNames) -> Vec<&'n str> {
        let channels = names.channels.keys().map(String::as_str);
        (channels.filter(|name| self.is_stopped(names, name))).collect()
    }
}

/// An unavailable provider, with the cause and the next step spelled out.
#[derive(Serialize)]
pub struct ProviderOutage<'a> {
    provider: &'a str,
    cause: &'static str,
    detail: &'a str,
    since: DateTime<Utc>,
    times: u32,
    why: String,
    next: String,
}

impl<'a> From<&'a UnavailableProvider> for ProviderOutage<'a> {
    fn from(provider: &'a UnavailableProvider) -> Self {
        let detail = format::name(&provider.detail);
        let why = match provider.cause {
            TripCause::Account if provider.detail == RUN_DETAIL => {
                "it refuses every message; `nuncio list --phase queued,failed` shows its response"
                    .to_owned()
            }
            TripCause::Account => {
                format!("it refuses the account ({detail}); check credentials, account and URL")
            }
            TripCause::Failing => format!("requests keep failing (last: {detail})"),
            // It accepted its probe: see `domain::send::breaker::REPORTED_WITHIN`.
            TripCause::Throttled if provider.detail != NotSent::Throttled.as_str() => {
                "it accepted a message, and may still refuse the account".to_owned()
            }
            TripCause::Throttled => "it is rate limiting requests".to_owned(),
        };
        let wait = format::duration(provider.pause_left);
        let next = if !provider.cause.needs_probe() {
            format!("available in {wait}")
        } else if !provider.pause_left.is_zero() {
            format!("test with one message in {wait}")
        } else if !provider.probe_left.is_zero() {
            "test with one message in progress".to_owned()
        } else {
            "test with the next message".to_owned()
        };
        Self {
            provider: &provider.provider,
            cause: provider.cause.as_str(),
            detail: &provider.detail,
            since: provider.since,
            times: provider.times,
            why,
            next,
        }
    }
}

/// Since when a provider is unavailable, why, and what happens next.
pub fn describe_provider(provider: &UnavailableProvider) -> RichText {
    let ProviderOutage { why, next, .. } = provider.into();
    let name = format::name(&provider.provider);
    text![
        format!("Provider {name} has been unavailable since "),
        RichText::since(provider.since, provider.now),
        ": ",
        if provider.cause == TripCause::Account && provider.detail == RUN_DETAIL {
            RichText::by_interface(
                why,
                "it refuses every message; each message's page shows its response",
            )
        } else {
            why.into()
        },
        format!(". Recovery: {next}."),
    ]
}

/// A pause in JSON output.
#[derive(Serialize)]
pub struct PauseJson<'a> {
    part: &'static str,
    name: &'a str,
    since: DateTime<Utc>,
    until: Option<DateTime<Utc>>,
    by: &'a str,
    reason: &'a str,
}

impl<'a> From<&'a Pause> for PauseJson<'a> {
    fn from(pause: &'a Pause) -> Self {
        Self {
            part: pause.part.as_str(),
            name: &pause.name,
            since: pause.since,
            until: pause.until,
            by: &pause.by,
            reason: &pause.reason,
        }
    }
}

/// Who paused what, why, and until when.
pub fn describe_pause(pause: &Pause) -> RichText {
    let (part, name) = (pause.part.as_str(), format::name(&pause.name));
    let (by, reason) = (format::name(&pause.by), sanitize(&pause.reason, usize::MAX));
    let end = (pause.until).map(|at| text![" It resumes at ", RichText::ago(at, pause.now), "."]);
    text![
        format!("The {part} {name} has been paused since "),
        RichText::since(pause.since, pause.now),
        RichText::verbatim(format!(" by {by}: {}.", reason.trim_end_matches('.'))),
        end.unwrap_or_default(),
    ]
}

/// `describe_pause`, followed by the command that ends the pause.
pub fn describe_pause_with_command(pause: &Pause) -> RichText {
    let (part, name) = (pause.part.as_str(), format::name(&pause.name));
    describe_pause(pause).then(if pause.category_change.is_some() {
        let command = format!(": nuncio ack category_renamed --channel {name} --reason TEXT");
        text![
            " Restore the old category, or send to those who opted out of it",
            RichText::by_interface(command, " by acknowledging the finding on the overview."),
        ]
    } else {
        RichText::by_interface(format!(" To resume now: nuncio resume --{part} {name}"), "")
    })
}
