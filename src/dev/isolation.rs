//! Derives the configuration that `nuncio dev` runs from the team's file.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use url::Url;

use super::adapter::unsubscribe_url;
use super::broker::TemporaryQueues;
use super::ports::{Ports, local};
use super::providers::Sandboxes;
use nuncio_config::console::ConsoleConfig;
use nuncio_config::intake::{DevAccess, IntakeConfig};
use nuncio_config::purpose::Condition;
use nuncio_config::smtp::SmtpConfig;
use nuncio_config::{
    Broker, Channel, Config, ConfiguredNames, Database, EventsConfig, HttpConfig, LogConfig,
    LogFormat, ResolverConfig,
};
use nuncio_console::inbox::Inbox;

/// Signs the events for `--webhook`. It is public, so that an application's development settings can have it.
pub(super) const WEBHOOK_SECRET: &str = "whsec_bnVuY2lvLWRldi1ub3QtYS1zZWNyZXQh";

/// The file's pool may be sized for a larger server.
const POOL: u32 = 4;

/// Everything that the worker may contact, and where it listens.
pub(super) struct LocalServices {
    pub database: Url,
    pub ports: Ports,
    pub sandboxes: Sandboxes,
    pub queues: Option<TemporaryQueues>,
    pub webhook: Option<Url>,
    pub inbox: Arc<Inbox>,
    pub ignores_send_windows: bool,
}

impl LocalServices {
    /// Every field is listed, so that a new section cannot reach the worker unless somebody decides that it should.
    pub fn isolate(&mut self, file: &Config) -> anyhow::Result<Config> {
        let providers = self.sandboxes.replace(&file.providers)?;
        let channels = file
            .channels
            .iter()
            .map(|it| self.channel(it, file).map(Arc::new));
        let channels: Vec<_> = channels.collect::<anyhow::Result<_>>()?;
        self.sandboxes.show_controls(&file.names);
        let events = EventsConfig::redirect(
            file.events.as_ref(),
            self.events_exchange(file),
            self.webhook.clone().map(|url| (url, WEBHOOK_SECRET.into())),
        );
        Ok(Config {
            names: ConfiguredNames {
                channels: BTreeMap::from_iter(
                    channels
                        .iter()
                        .map(|it| (it.name.to_string(), it.settings.clone())),
                ),
                providers: BTreeMap::from_iter(
                    providers
                        .iter()
                        .map(|it| (it.name.to_string(), it.settings.clone())),
                ),
                outboxes: Vec::new(),
                events: events
                    .iter()
                    .flat_map(|it| it.destinations.clone())
                    .collect(),
                keep: file.names.keep,
            },
            channels,
            providers,
            events,
            database: Database {
                url: self.database.as_str().into(),
                pool: POOL,
                ..Database::default()
            },
            broker: Broker {
                prefetch: file.broker.prefetch,
                ..self
                    .queues
                    .as_ref()
                    .map(|it| it.broker.clone())
                    .unwrap_or_default()
            },
            http: HttpConfig {
                listen: self.ports.http,
            },
            shared_address: Some(self.ports.http),
            receipts: Some(self.sandboxes.receipts()?),
            intake: Some(self.intake(file)),
            console: Some(ConsoleConfig {
                listen: self.ports.console,
                url: None,
                operators: Vec::new(),
                proxy: None,
                serves_containers: self.ports.is_exposed(),
            }),
            outboxes: Vec::new(),
            alerts: Vec::new(),
            suppression_key: Vec::new(),
            log: LogConfig {
                format: LogFormat::Text,
            },
            shutdown_delay: Duration::ZERO,
            shutdown_grace: file.shutdown_grace,
            resolver: ResolverConfig { ..file.resolver },
            retention: file.retention,
            stop_keywords: file.stop_keywords.clone(),
            decode_ce_headers: file.decode_ce_headers,
            explicit_keys: file.explicit_keys.clone(),
            warnings: Vec::new(),
            unchecked_secrets: Vec::new(),
            unchecked_variables: Vec::new(),
        })
    }

    fn channel(&mut self, original: &Channel, file: &Config) -> anyhow::Result<Channel> {
        let mut channel = Channel {
            providers: self.sandboxes.replace(&original.providers)?,
            ..original.clone()
        };
        if has_unsubscribe_links(original) {
            let url = unsubscribe_url("https", local(self.ports.http));
            channel.settings.consent.unsubscribe_url = Some(url.parse()?);
        }
        // Developers need to read their codes.
        channel.settings.hide_content = false;
        if self.ignores_send_windows {
            channel.settings.limits.send_window = None;
        }
        if let Some(queues) = &self.queues {
            queues.assign(&mut channel, &file.broker.exchange);
        }
        Ok(channel)
    }

    fn intake(&self, file: &Config) -> IntakeConfig {
        let inbox = self.inbox.clone();
        IntakeConfig {
            listen: Some(self.ports.http),
            smtp: Some(SmtpConfig {
                listen: Some(self.ports.smtp),
                listen_tls: None,
                channel: smtp_channel(file),
                tls: None,
                require_tls: false,
            }),
            callers: file
                .intake
                .iter()
                .flat_map(|it| it.callers.clone())
                .collect(),
            dev: Some(DevAccess {
                serves_containers: self.ports.is_exposed(),
                warn: Arc::new(move |text| inbox.warn(text)),
            }),
        }
    }

    fn events_exchange(&self, file: &Config) -> Option<String> {
        file.events
            .as_ref()
            .and(self.queues.as_ref())
            .map(TemporaryQueues::events_exchange)
    }

    /// What [`Self::isolate`] changes, one line each.
    pub fn describe_overrides(&self, file: &Config) -> Vec<String> {
        let broker = match &self.queues {
            Some(queues) => format!(
                "broker: that of --amqp-url, with temporary queues {}.CHANNEL on the exchange {}",
                queues.broker.exchange, file.broker.exchange
            ),
            None => "broker: none; name one with --amqp-url".to_owned(),
        };
        let events = match &self.webhook {
            Some(_) => format!("events: all go to --webhook, signed with {WEBHOOK_SECRET}"),
            None => "events: no webhook; name one with --webhook".to_owned(),
        };
        let mut lines = vec![
            format!(
                "providers: sandboxes with receipts replace {}",
                file.names.provider_names().join(", ")
            ),
            "database: temporary, without suppression.key".to_owned(),
            format!(
                "listeners: on {}, without TLS or shutdown_delay; no token is needed",
                self.ports.http.ip()
            ),
            broker,
            events,
        ];
        lines.extend(
            self.events_exchange(file)
                .map(|name| format!("events.exchange: {name}")),
        );
        lines.extend(
            file.names
                .outboxes
                .iter()
                .map(|name| format!("outbox.{name}: not read")),
        );
        lines.push("alerts: not posted".to_owned());
        if self.ignores_send_windows {
            lines.push("send_window: ignored".to_owned());
        }
        if file.channels.iter().any(|it| has_unsubscribe_links(it)) {
            lines.push("one_click_unsubscribe: the links lead to this process".to_owned());
        }
        if !file.unchecked_variables.is_empty() {
            lines.push(format!(
                "unset variables: placeholders for {}",
                file.unchecked_variables.join(", ")
            ));
        }
        lines
    }
}

/// Also if its purpose would add them but for the lack of `[receipts]`, which `nuncio dev` provides.
fn has_unsubscribe_links(channel: &Channel) -> bool {
    let unmet = channel.effective.left_out.get("one_click_unsubscribe");
    channel.consent.unsubscribe_url.is_some() || matches!(unmet, Some(Condition::HttpsReceipts))
}

/// The channel of SMTP clients that do not log in: the file's, or else one for ordinary emails.
pub(super) fn smtp_channel(file: &Config) -> Option<Arc<str>> {
    let configured = file
        .intake
        .as_ref()
        .and_then(|it| it.smtp.as_ref()?.channel.clone());
    let ordinary = file
        .channels
        .iter()
        .filter(|it| it.takes_smtp())
        .min_by_key(|it| (it.consent.category.is_some(), it.expires_after.is_some()));
    configured.or(ordinary.map(|it| it.name.clone()))
}
