//! Process-wide sections: database, listeners, resolver, log and shutdown.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use percent_encoding::percent_encode_byte;
use secrecy::{ExposeSecret, SecretString};
use toml_span::value::ValueInner;
use url::Url;

use super::UrlFile;
use super::types::{Database, HttpConfig, LogConfig, LogFormat, ReceiptsConfig, ResolverConfig};
use nuncio_domain::duration::format_duration;
use nuncio_provider::settings::ProviderEntries;
use nuncio_runtime::periodic::schedule;
use nuncio_settings::url::{PostgresUrl, parse_url, password_terminator, split_hosts};
use nuncio_toml::secret::{is_stand_in, placeholder};
use nuncio_toml::values::{boolean, choice, duration, integer, line, string};
use nuncio_toml::{KeyLocation, Section};

/// One connection is enough to work: nothing is held across a provider call. Four let claims,
/// outcomes, the resolver and the console go on side by side.
const POOL: u32 = 4;

const RESOLVER_INTERVAL: Duration = schedule::RESOLVER.period;
const BATCH: u32 = 200;
const MAX_RESENDS: u32 = 100;

/// Kubernetes kills after 30 s, and a process needs up to 2 s beyond its grace period to exit.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(25);

/// The default if a request timeout does not fit into [`SHUTDOWN_GRACE`].
const LONG_GRACE: Duration = Duration::from_secs(30);

/// Phone numbers and addresses can be enumerated, so the key must not be guessable. 32 hexadecimal digits are 128 bits.
const MIN_KEY_LENGTH: usize = 32;

const LOG_FORMATS: &[(&str, LogFormat)] = &[("text", LogFormat::Text), ("json", LogFormat::Json)];

pub(super) fn database(file: &mut Section<'_, '_>) -> Option<Database> {
    let Some(mut section) = file.section("database") else {
        return Some(Database {
            url: database_url(file, "database")?,
            url_file: None,
            pool: POOL,
            pgbouncer: false,
            synchronous_replication: false,
        });
    };
    let url_file = UrlFile::read(&section, "database");
    let url = database_url(&mut section, "url");
    let pool = section.optional("pool", integer(1..=1000));
    let pgbouncer = section.optional("pgbouncer", boolean);
    let synchronous = section.optional("synchronous_replication", boolean);
    section.finish();
    Some(Database {
        url: url?,
        url_file,
        pool: pool.unwrap_or(POOL),
        pgbouncer: pgbouncer.unwrap_or_default(),
        synchronous_replication: synchronous.unwrap_or_default(),
    })
}

/// Reads the URL of an application's database.
pub(super) fn postgres_url(section: &mut Section<'_, '_>) -> Option<SecretString> {
    let url = section.secret("url")?;
    check_postgres_url(section, "url", "", url)
}

/// A valid AMQP queue or exchange name.
pub(super) fn amqp_name(value: ValueInner<'_>) -> Result<String, String> {
    let name = line(value)?;
    if name.len() > 255 {
        return Err("is longer than 255 bytes".into());
    }
    if name.starts_with("amq.") {
        return Err("names that start with \"amq.\" are reserved by the broker".into());
    }
    Ok(name)
}

/// Reads and checks the URL of the ledger's database.
fn database_url(section: &mut Section<'_, '_>, key: &str) -> Option<SecretString> {
    let (url, source) = unchecked_url(section, key, "NUNCIO_DATABASE_URL", "")?;
    check_postgres_url(section, key, &source, url)
}

fn check_postgres_url(
    section: &Section<'_, '_>,
    key: &str,
    source: &str,
    url: SecretString,
) -> Option<SecretString> {
    if is_stand_in(&url) {
        return Some(url);
    }
    let text = url.expose_secret();
    if password_terminator(text).is_none() && split_hosts(text).is_ok_and(|urls| urls.len() > 1) {
        let remedy = "use one address that follows the primary, such as a proxy or a DNS name";
        section.malformed_secret(key, format!("{source}names several hosts: {remedy}"));
        return None;
    }
    let url = check_url(section, key, source, url, &["postgres", "postgresql"])?;
    let parsed = PostgresUrl::parse(url.expose_secret())
        .map_err(|problem| section.malformed_secret(key, format!("{source}{problem}")))
        .ok()?;
    for name in &parsed.ignored {
        section.warn(
            key,
            format!("the parameter {name:?} is not supported, and is ignored"),
        );
    }
    if let Some(error) = parsed.insecure_transport() {
        let remedy =
            "add ?sslmode=verify-full to the URL, or ?sslmode=disable if the network is trusted";
        section.warn(key, format!("the connection {error}: {remedy}"));
    }
    Some(url)
}

/// Reads `url`, or else the variable, and returns it with its `source` for [`check_url`]. `key` is where errors are
/// reported: `url`, or the name of a missing section. `alternative` ends the error for a missing URL.
pub(super) fn unchecked_url(
    section: &mut Section<'_, '_>,
    key: &str,
    variable: &str,
    alternative: &str,
) -> Option<(SecretString, String)> {
    if key == "url" {
        if section.has("url") {
            return Some((section.secret("url")?, String::new()));
        }
        section.take("url");
    }
    match section.context.resolve(format!("env:{variable}")) {
        Ok(url) => Some((url, format!("{variable} "))),
        Err(message) => {
            let location = section.location(key);
            section
                .context
                .missing_secret(&location, format!("is missing, and {message}{alternative}"));
            None
        }
    }
}

/// `source` prefixes errors with the variable's name if the URL is not in the file.
pub(super) fn check_url(
    section: &Section<'_, '_>,
    key: &str,
    source: &str,
    url: SecretString,
    schemes: &[&str],
) -> Option<SecretString> {
    // `{` and `<` are invalid in a URL. The characters of `$(NAME)` are valid, and occur in passwords.
    let left = placeholder(url.expose_secret());
    if let Some(left) =
        left.filter(|left| left.is_whole_value || url.expose_secret().contains(['{', '<']))
    {
        section.malformed_secret(key, format!("{source}{}", left.message()));
        return None;
    }
    if let Some(cut) =
        password_terminator(url.expose_secret()).and_then(|cut| u8::try_from(cut).ok())
    {
        let encoded = percent_encode_byte(cut);
        let message = format!(
            "{source}has a password that contains {:?}: percent-encode it as {encoded}",
            char::from(cut)
        );
        section.malformed_secret(key, message);
        return None;
    }
    match parse_url(url.expose_secret()) {
        Ok(parsed) if schemes.contains(&parsed.scheme()) && !parsed.cannot_be_a_base() => Some(url),
        _ => {
            // Do not echo the URL: it may contain a password.
            section.malformed_secret(
                key,
                format!(
                    "{source}is not a URL that begins with {}://",
                    schemes.join(":// or ")
                ),
            );
            None
        }
    }
}

pub(super) fn http(file: &mut Section<'_, '_>) -> HttpConfig {
    let default = SocketAddr::from((Ipv4Addr::LOCALHOST, 8080));
    let Some(mut section) = file.section("http") else {
        return HttpConfig { listen: default };
    };
    let listen = section.optional("listen", address);
    section.finish();
    HttpConfig {
        listen: listen.unwrap_or(default),
    }
}

/// Returns the address that several of `http`, `receipts` and `intake` have. No other listener may share one.
pub(super) fn find_shared_address(
    file: &Section<'_, '_>,
    listeners: &[(&'static str, Option<SocketAddr>)],
    has_tokens: bool,
) -> Option<SocketAddr> {
    let mut shared = None;
    for (index, (name, listen)) in listeners.iter().enumerate() {
        let Some(listen) = listen.filter(|listen| listen.port() != 0) else {
            continue; // Port 0 picks a free port.
        };
        let Some((other, _)) = listeners[..index]
            .iter()
            .find(|(_, other)| *other == Some(listen))
        else {
            continue;
        };
        let remedy = match *name {
            "intake.listen" if !has_tokens => {
                "so callers need tokens: create one with `nuncio token NAME`"
            }
            "intake.listen" | "receipts.listen" => {
                shared = Some(listen);
                continue;
            }
            _ => "which only `http`, `intake` and `receipts` can share: choose another port",
        };
        let location = KeyLocation {
            path: (*name).to_owned(),
            ..file.location(name.split('.').next().unwrap_or(name))
        };
        file.context
            .errors
            .add(&location, format!("has the address of `{other}`, {remedy}"));
    }
    shared
}

pub(super) fn address(value: ValueInner<'_>) -> Result<SocketAddr, String> {
    let text = string(value)?;
    text.parse().map_err(|_| {
        format!("expected an address and a port, such as \"127.0.0.1:8080\", found {text:?}")
    })
}

/// An HTTP URL to which a path can be appended.
pub(super) fn base_url(value: ValueInner<'_>, expected: &str) -> Result<Url, String> {
    let url = Url::parse(&string(value)?).map_err(|error| format!("not a URL: {error}"))?;
    let is_base = ["http", "https"].contains(&url.scheme())
        && url.query().is_none()
        && url.fragment().is_none();
    is_base
        .then_some(url)
        .ok_or_else(|| format!("expected {expected}"))
}

/// `None` disables receipts.
pub(super) fn receipts(file: &mut Section<'_, '_>) -> Option<ReceiptsConfig> {
    let mut section = file.section("receipts")?;
    let listen = section.optional("listen", address);
    let url = section.required("url", |value| {
        base_url(
            value,
            "the public URL at which providers reach nuncio, such as \"https://hooks.example.com\"",
        )
    });
    section.finish();
    Some(ReceiptsConfig {
        listen: listen.unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, 8081))),
        url: url?,
    })
}

pub(super) fn resolver(file: &mut Section<'_, '_>) -> ResolverConfig {
    let mut resolver = ResolverConfig {
        every: RESOLVER_INTERVAL,
        batch: BATCH,
        max_resends: MAX_RESENDS,
    };
    if let Some(mut section) = file.section("resolver") {
        resolver.every = section
            .optional("every", duration)
            .unwrap_or(RESOLVER_INTERVAL);
        resolver.batch = section
            .optional("batch", integer(1..=10_000))
            .unwrap_or(BATCH);
        resolver.max_resends = section
            .optional("max_resends", integer(1..=10_000))
            .unwrap_or(MAX_RESENDS);
        section.finish();
    }
    resolver
}

/// The section `[suppression]`.
#[derive(Default)]
pub(super) struct SuppressionSection {
    pub key: Vec<SecretString>,
    pub stop_keywords: Vec<String>,
}

pub(super) fn suppression(file: &mut Section<'_, '_>) -> SuppressionSection {
    let Some(mut section) = file.section("suppression") else {
        return SuppressionSection::default();
    };
    section.always_on(
        "strict_import",
        "choose the rows of an ambiguous file with `--where` or `--all-rows`",
    );
    let suppression = SuppressionSection {
        stop_keywords: super::consent::stop_keywords(&mut section),
        key: suppression_key(&mut section),
    };
    section.finish();
    suppression
}

fn suppression_key(section: &mut Section<'_, '_>) -> Vec<SecretString> {
    let is_optional = section.optional("key_optional", boolean) == Some(true);
    let unset = section.unset_variable("key").filter(|_| is_optional);
    if let Some(name) = unset {
        let message = format!(
            "{name} is not set, so a copy of the database reveals erased codes and suppressed recipients: \
             see docs/guides/suppression.md"
        );
        section.warn("key", message);
    }
    if unset.is_some() || !section.has("key") {
        section.take("key");
        return Vec::new();
    }
    let secrets = section.secrets("key").unwrap_or_default();
    if secrets
        .iter()
        .any(|key| !is_stand_in(key) && key.expose_secret().len() < MIN_KEY_LENGTH)
    {
        let message = format!(
            "must have at least {MIN_KEY_LENGTH} characters: generate one with `openssl rand -hex 32`"
        );
        section.error("key", message);
    }
    secrets
}

pub(super) fn log(file: &mut Section<'_, '_>) -> LogConfig {
    let mut format = LogFormat::default();
    if let Some(mut section) = file.section("log") {
        format = section
            .optional("format", choice(LOG_FORMATS))
            .unwrap_or_default();
        section.finish();
    }
    LogConfig { format }
}

/// The grace period must outlast every request: a process killed mid-request leaves the message in doubt.
pub(super) fn shutdown_grace(file: &mut Section<'_, '_>, providers: &ProviderEntries) -> Duration {
    let slowest = providers
        .iter()
        .max_by_key(|(_, listed)| listed.settings.request_timeout);
    let default = match slowest {
        Some((_, listed)) if listed.settings.request_timeout >= SHUTDOWN_GRACE => LONG_GRACE,
        _ => SHUTDOWN_GRACE,
    };
    let grace = file.optional("shutdown_grace", duration).unwrap_or(default);
    if let Some((name, listed)) =
        slowest.filter(|(_, listed)| grace <= listed.settings.request_timeout)
    {
        file.error(
            "shutdown_grace",
            format!(
                "{} must be longer than the request timeout of provider {name}, {}",
                format_duration(grace),
                format_duration(listed.settings.request_timeout)
            ),
        );
    }
    grace
}
