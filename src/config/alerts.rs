//! `[alerts]`: where changes of findings are posted.

use std::sync::Arc;

use secrecy::{ExposeSecret as _, SecretString};
use url::Url;

use crate::domain::health::Level;
use crate::section::secret::is_stand_in;
use crate::section::secret_reload::Reloadable;
use crate::section::values::choice;
use crate::section::{Section, secret_file};

const LEVELS: &[(&str, Level)] = &[("warning", Level::Warning), ("critical", Level::Critical)];

const INVALID_URL: &str = "expected a URL that begins with https:// or http://";

/// The webhook for alerts.
#[derive(Clone)]
pub struct AlertsConfig {
    /// A secret: whoever has it can post.
    pub(crate) url: Arc<Reloadable<Url>>,
    /// The least level that is posted.
    pub level: Level,
}

impl AlertsConfig {
    /// Replaces the URL if its file has changed.
    pub fn reload_secrets(&self) {
        self.url.reload("alerts", |files| {
            files
                .values()
                .find_map(web_url)
                .ok_or_else(|| INVALID_URL.to_owned())
        });
    }
}

/// Also `None` for a command that does without the secret.
pub(super) fn alerts(file: &mut Section<'_, '_>) -> Option<AlertsConfig> {
    let mut section = file.section("alerts")?;
    let paths = secret_file::paths(section.peek("url"));
    let secret = section.secret("url").filter(|secret| !is_stand_in(secret));
    let url = secret.as_ref().and_then(web_url);
    if secret.is_some() && url.is_none() {
        section.error("url", INVALID_URL);
    }
    let level = section.optional("level", choice(LEVELS));
    section.finish();
    let files = paths.into_iter().flatten().zip(secret).collect();
    Some(AlertsConfig {
        url: Arc::new(Reloadable::new(files, url?)),
        level: level.unwrap_or(Level::Warning),
    })
}

fn web_url(secret: &SecretString) -> Option<Url> {
    Url::parse(secret.expose_secret())
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
}
