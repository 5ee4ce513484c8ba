//! `[outbox.NAME]`: outbox tables in application databases.

use std::sync::Arc;
use std::time::Duration;

use secrecy::SecretString;

use super::UrlFile;
use super::process::postgres_url;
use nuncio_runtime::periodic::schedule;
use nuncio_toml::Section;
use nuncio_toml::values::{duration, line, name};

/// The schema that `nuncio outbox install` creates.
pub const SCHEMA: &str = "nuncio";

/// The default poll interval: short enough for one-time codes.
const EVERY: Duration = schedule::OUTBOX.period;

/// An application's outbox table.
#[derive(Clone, Debug)]
pub struct Outbox {
    /// Its name in the configuration.
    pub name: Arc<str>,
    /// Postgres URL of the application's database.
    pub url: SecretString,
    pub url_file: Option<Arc<UrlFile>>,
    /// The schema of the table.
    pub schema: String,
    /// The poll interval.
    pub every: Duration,
}

/// Returns the name of every outbox, and the outboxes whose URL is available.
pub(super) fn outboxes(file: &mut Section<'_, '_>) -> (Vec<String>, Vec<Outbox>) {
    let Some(all) = file.section("outbox") else {
        return Default::default();
    };
    let outboxes = all.read_tables(name, |entry_name, mut section| {
        let url_file = UrlFile::read(&section, &format!("outbox.{entry_name}"));
        let url = postgres_url(&mut section);
        let schema = section.optional("schema", line);
        let every = section.optional("every", duration);
        section.finish();
        let outbox = url.map(|url| Outbox {
            name: entry_name.as_str().into(),
            url,
            url_file,
            schema: schema.unwrap_or_else(|| SCHEMA.to_owned()),
            every: every.unwrap_or(EVERY),
        });
        Some((entry_name, outbox))
    });
    let (names, outboxes): (_, Vec<_>) = outboxes.into_iter().flatten().unzip();
    (names, outboxes.into_iter().flatten().collect())
}
