//! `[alerts]` or `[[alerts]]`: where incidents or findings are posted.

use std::sync::Arc;

use secrecy::{ExposeSecret as _, SecretString};
use url::Url;

use nuncio_domain::health::Level;
use nuncio_domain::health::alert::AlertQueue;
use nuncio_toml::secret::is_stand_in;
use nuncio_toml::secret_reload::Reloadable;
use nuncio_toml::values::choice;
use nuncio_toml::{Section, secret_file};

const LEVELS: &[(&str, Level)] = &[("warning", Level::Warning), ("critical", Level::Critical)];

const FORMATS: &[(&str, AlertFormat)] = &[
    ("slack", AlertFormat::Slack),
    ("teams", AlertFormat::Teams),
    ("discord", AlertFormat::Discord),
    ("google-chat", AlertFormat::GoogleChat),
    ("pagerduty", AlertFormat::PagerDuty),
];

const INVALID_URL: &str = "expected a URL that begins with https:// or http://";

/// The service that receives the posts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertFormat {
    Slack,
    Teams,
    Discord,
    GoogleChat,
    PagerDuty,
}

/// One destination of alerts.
#[derive(Clone)]
pub struct AlertsConfig {
    /// A secret: whoever has it can post.
    pub url: Arc<Reloadable<Url>>,
    /// `alerts` or `alerts[2]`, for messages.
    pub path: String,
    pub queue: AlertQueue,
    /// With one, posts are about incidents. Without, they are about findings.
    pub format: Option<AlertFormat>,
    /// PagerDuty's integration key.
    pub routing_key: Option<Arc<Reloadable<SecretString>>>,
}

impl AlertsConfig {
    /// Whether its alerts stay open until they are resolved.
    #[must_use]
    pub fn is_pager(&self) -> bool {
        self.format == Some(AlertFormat::PagerDuty)
    }

    /// Replaces the secrets whose files have changed.
    pub fn reload_secrets(&self) {
        self.url.reload(&self.path, |files| {
            files
                .values()
                .find_map(web_url)
                .ok_or_else(|| INVALID_URL.to_owned())
        });
        if let Some(key) = &self.routing_key {
            key.reload(&self.path, |files| {
                files.values().next().cloned().ok_or_else(String::new)
            });
        }
    }
}

pub(super) fn alerts(file: &mut Section<'_, '_>) -> Vec<AlertsConfig> {
    let sections = if file
        .peek("alerts")
        .is_some_and(|value| value.as_array().is_some())
    {
        file.sections("alerts")
    } else {
        Vec::from_iter(file.section("alerts"))
    };
    let mut all = Vec::new();
    for section in sections {
        all.extend(destination(section, &all));
    }
    all
}

/// Also `None` for a command that does without the secret.
fn destination(mut section: Section<'_, '_>, earlier: &[AlertsConfig]) -> Option<AlertsConfig> {
    let path = section.own_location().path;
    let paths = secret_file::paths(section.peek("url"));
    let secret = section.secret("url").filter(|secret| !is_stand_in(secret));
    let url = secret.as_ref().and_then(web_url);
    if secret.is_some() && url.is_none() {
        section.error("url", INVALID_URL);
    }
    let level = section.optional("level", choice(LEVELS));
    let format = section.optional("format", choice(FORMATS));
    let is_pagerduty = format == Some(AlertFormat::PagerDuty);
    let mut routing_key = None;
    if is_pagerduty {
        let paths = secret_file::paths(section.peek("routing_key"));
        routing_key = section.secret("routing_key").map(|key| {
            let files = paths.into_iter().flatten().zip([key.clone()]).collect();
            Arc::new(Reloadable::new(files, key))
        });
    } else if section.has("routing_key") {
        section.error("routing_key", "needs format = \"pagerduty\"");
        section.take("routing_key");
    }
    section.finish();
    let files = paths.into_iter().flatten().zip(secret).collect();
    let kind = FORMATS
        .iter()
        .find(|(_, it)| Some(*it) == format)
        .map_or("webhook", |(name, _)| name);
    let number = earlier.iter().filter(|it| it.format == format).count() + 1;
    Some(AlertsConfig {
        url: Arc::new(Reloadable::new(files, url?)),
        path,
        queue: AlertQueue {
            name: format!("{kind} {number}"),
            by_incident: format.is_some(),
            level: level.unwrap_or(if is_pagerduty {
                Level::Critical
            } else {
                Level::Warning
            }),
        },
        format,
        routing_key,
    })
}

fn web_url(secret: &SecretString) -> Option<Url> {
    Url::parse(secret.expose_secret())
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
}
