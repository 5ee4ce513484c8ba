//! `nuncio check`: describes the guarantees of a configuration and tests its connections.

pub(crate) mod account;
mod advice;
mod broker;
mod certificate;
mod database;
mod former_names;
mod providers;
mod samples;
mod shared_senders;
pub(crate) mod spares;
#[cfg(test)]
mod tests;
pub(crate) mod text;
mod time_zones;
mod topology;
mod upgrade;
mod vendors;

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

use nuncio_config::effective::EffectiveSetting;
use nuncio_config::purpose::{Condition, Purpose};
use nuncio_config::{Channel, Config, describe_copies, max_copies, timeout};
use nuncio_domain::time_zone;
use nuncio_engine::outbox;
use nuncio_health::alerts::post_test;
use nuncio_ledger::operator::pauses::Pause;
use nuncio_ops::outages::PauseJson;
use nuncio_provider::guarantees::describe_capability;

/// The output of `nuncio check`.
#[derive(Default, Serialize)]
pub struct CheckReport {
    pub(crate) ok: bool,
    pub(crate) channels: Vec<ChannelGuarantees>,
    #[serde(rename = "tried")]
    pub(crate) tests: Vec<ConnectionTest>,
    pub(crate) not_tested: Vec<NotTested>,
    pub(crate) warnings: Vec<String>,
    pub(crate) tzdata_version: &'static str,
    pub(crate) tzdata_source: &'static str,
    /// Pauses set by operators. They do not fail the check.
    #[serde(rename = "paused", serialize_with = "pauses")]
    pub(crate) pauses: Vec<Pause>,
}

#[derive(Serialize)]
pub(crate) struct ConnectionTest {
    pub(crate) what: String,
    ok: bool,
    pub(crate) error: Option<String>,
    #[serde(skip)]
    pub(crate) provider: Option<ProviderTest>,
}

/// Which provider a test is about, and what of it: "credentials" or "log".
pub(crate) struct ProviderTest {
    pub(crate) name: String,
    pub(crate) subject: &'static str,
}

#[derive(Serialize)]
pub(crate) struct NotTested {
    pub(crate) what: String,
    pub(crate) why: &'static str,
}

#[derive(Serialize)]
pub(crate) struct ChannelGuarantees {
    pub(crate) name: String,
    pub(crate) kind: &'static str,
    pub(crate) policy: &'static str,
    purpose: Option<&'static str>,
    settings: BTreeMap<String, EffectiveSetting>,
    /// The purpose's keys that do not suit the channel, each with the reason.
    left_out: BTreeMap<&'static str, String>,
    most_copies: u32,
    pub(crate) copies: Vec<String>,
    pub(crate) limitations: Vec<spares::Limitation>,
    pub(crate) providers: Vec<ProviderGuarantees>,
}

#[derive(Serialize)]
pub(crate) struct ProviderGuarantees {
    pub(crate) name: String,
    pub(crate) in_doubt: Vec<String>,
    request_timeout: EffectiveSetting,
}

fn pauses<S: Serializer>(pauses: &[Pause], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(pauses.iter().map(PauseJson::from))
}

impl CheckReport {
    fn record(&mut self, what: impl Into<String>, result: Result<(), String>) {
        self.record_for(None, what.into(), result);
    }

    fn record_for(
        &mut self,
        provider: Option<ProviderTest>,
        what: String,
        result: Result<(), String>,
    ) {
        let (ok, error) = (result.is_ok(), result.err());
        self.ok &= ok;
        self.tests.push(ConnectionTest {
            what,
            ok,
            error,
            provider,
        });
    }

    fn skip(&mut self, what: impl Into<String>, why: &'static str) {
        let what = what.into();
        self.not_tested.push(NotTested { what, why });
    }
}

/// Describes the channels and, unless `offline`, tests every connection in the configuration.
pub async fn run(config: &Config, offline: bool) -> CheckReport {
    let mut report = CheckReport {
        ok: true,
        channels: config
            .channels
            .iter()
            .map(|channel| guarantees(channel))
            .collect(),
        warnings: config.warnings.clone(),
        tzdata_version: &time_zone::database().version,
        tzdata_source: &time_zone::database().source,
        ..CheckReport::default()
    };
    report.warnings.extend(vendors::warnings(config));
    report.warnings.extend(vendors::shared_numbers(config));
    samples::check(config, &mut report);
    shared_senders::check(config, &mut report);
    spares::check_opt_outs(config, &mut report);
    vendors::list_remaining_tracking(config, &mut report);
    report.warnings.extend(advice::guessable_codes(config));
    report.warnings.extend(advice::warnings(config));
    for secret in &config.unchecked_secrets {
        report.skip(format!("the secret {secret}"), "it is not available here");
    }
    for name in &config.unchecked_variables {
        report.skip(format!("the variable {name}"), "it is not available here");
    }
    if offline {
        return report;
    }
    let database = database::test(config, &mut report).await;
    report.record("the database", database);
    broker::test(config, &mut report).await;
    for file in config.url_files() {
        report.skip(
            format!("whether running processes use the URL in {}", file.path),
            "they take a new user and password from it, and need a restart for any other change",
        );
    }
    certificate::test(config, &mut report);
    for webhook in config.events.iter().flat_map(|events| &events.webhooks) {
        report.skip(
            format!("the {} for events", webhook.destination),
            "a request to it would be an event",
        );
    }
    for outbox in &config.outboxes {
        let result = outbox::check_installed(outbox).await;
        let result = result.map(|warning| report.warnings.extend(warning));
        report.record(format!("the outbox {}", outbox.name), result);
    }
    providers::test(config, &mut report).await;
    report
}

/// The warnings of [`run`] that concern rules, templates and sample events.
pub(crate) fn rule_warnings(config: &Config) -> Vec<String> {
    let mut report = CheckReport::default();
    samples::check(config, &mut report);
    report.warnings
}

/// Posts a test alert only if asked to, because people would see it.
pub(crate) async fn test_alerts(config: &Config, should_post: bool, report: &mut CheckReport) {
    if should_post && config.alerts.is_empty() {
        let error = "the configuration has no [alerts] section: see docs/guides/alerts.md";
        report.record("the webhook for alerts", Err(error.to_owned()));
    }
    for alerts in &config.alerts {
        let what = format!("the webhook for {}", alerts.path);
        if should_post {
            report.record(what, post_test(alerts).await);
        } else {
            report.skip(what, "it needs --send-alert");
        }
    }
}

fn guarantees(channel: &Channel) -> ChannelGuarantees {
    let providers = channel.providers.iter().map(|provider| ProviderGuarantees {
        name: provider.name.to_string(),
        in_doubt: describe_capability(
            &provider.adapter.capability(),
            channel.policy,
            provider.resends_absent(),
        ),
        request_timeout: timeout::effective(provider),
    });
    // Keys for email or for rules are not missing from a channel without them.
    let left_out = channel
        .effective
        .left_out
        .iter()
        .filter(|(_, unmet)| ![Condition::Email, Condition::Has("rules")].contains(unmet));
    ChannelGuarantees {
        name: channel.name.to_string(),
        kind: channel.kind.as_str(),
        policy: channel.policy.as_str(),
        purpose: channel.purpose.map(Purpose::as_str),
        settings: channel.effective.values.clone(),
        left_out: left_out
            .map(|(key, unmet)| (*key, unmet.describe_unmet()))
            .collect(),
        most_copies: max_copies(channel),
        copies: describe_copies(channel),
        limitations: spares::limitations(channel),
        providers: providers.collect(),
    }
}
