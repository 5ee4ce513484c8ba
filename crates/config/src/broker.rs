//! `[broker]`: whether RabbitMQ is used, and its hosts.

use secrecy::{ExposeSecret, SecretString};
use toml_span::Value;

use super::UrlFile;
use super::process::{amqp_name, check_url, unchecked_url};
use super::types::Broker;
use nuncio_settings::url::split_hosts;
use nuncio_toml::Section;
use nuncio_toml::secret::is_stand_in;
use nuncio_toml::values::{boolean, integer};

const VARIABLE: &str = "NUNCIO_AMQP_URL";
const SCHEMES: &[&str] = &["amqp", "amqps"];

/// Enough to fill claim batches while acks are in flight. A crash requeues at most this many messages.
const PREFETCH: u16 = 1000;

/// Whether the configuration uses a broker. It never depends on the environment: a worker that has lost the variable
/// must not ignore its queues. Call this before `[broker]` is consumed.
pub(super) fn is_enabled(file: &Section<'_, '_>) -> bool {
    let enabled = file.peek("broker").and_then(|it| it.pointer("/enabled"));
    enabled.and_then(Value::as_bool) != Some(false)
}

fn has_other_intake(file: &Section<'_, '_>) -> bool {
    let outboxes = file.peek("outbox").and_then(Value::as_table);
    file.has("intake") || outboxes.is_some_and(|outboxes| !outboxes.is_empty())
}

/// Whether `[events]` names an exchange, or has no other destination.
fn needs_exchange(file: &Section<'_, '_>) -> bool {
    file.peek("events").is_some_and(|events| {
        let exchange = events.pointer("/exchange");
        let named = events.pointer("/webhooks").and_then(Value::as_table);
        let has_webhook =
            events.pointer("/webhook").is_some() || named.is_some_and(|tables| !tables.is_empty());
        !has_webhook || exchange.and_then(Value::as_str).is_some()
    })
}

/// Call this before `[events]`, `[intake]` and `[outbox]` are consumed.
pub(super) fn broker(file: &mut Section<'_, '_>) -> Option<Broker> {
    let is_enabled = is_enabled(file);
    if !is_enabled {
        check_without_broker(file);
    }
    let mut broker = Broker {
        urls: Vec::new(),
        url_file: None,
        prefetch: PREFETCH,
        exchange: "nuncio".to_owned(),
        declare: true,
        has_temporary_queues: false,
    };
    let Some(mut section) = file.section("broker") else {
        broker.urls = host_urls(file, "broker")?;
        return Some(broker);
    };
    section.optional("enabled", boolean);
    let url_file = is_enabled.then(|| UrlFile::read(&section, "broker"));
    let urls = match is_enabled {
        true => host_urls(&mut section, "url"),
        false => {
            section.take("url");
            Some(Vec::new())
        }
    };
    let prefetch = section.optional("prefetch", integer(1..=u16::MAX));
    let exchange = section.optional("exchange", amqp_name);
    let declare = section.optional("declare", boolean);
    section.finish();
    Some(Broker {
        urls: urls?,
        url_file: url_file.flatten(),
        prefetch: prefetch.unwrap_or(broker.prefetch),
        exchange: exchange.unwrap_or(broker.exchange),
        declare: declare.unwrap_or(broker.declare),
        has_temporary_queues: false,
    })
}

fn check_without_broker(file: &Section<'_, '_>) {
    if !has_other_intake(file) {
        file.warn(
            "broker",
            "is disabled, so only `nuncio publish` can submit notifications: add [intake] or [outbox.NAME]",
        );
    }
    if needs_exchange(file) {
        file.error(
            "events",
            "the broker is disabled, so there is no exchange: use [events.webhook], without `exchange`",
        );
    }
}

/// Reads the URL, and returns one for each of its hosts.
fn host_urls(section: &mut Section<'_, '_>, key: &str) -> Option<Vec<SecretString>> {
    let alternative =
        ". Set it to RabbitMQ's URL. Only if you use no RabbitMQ, set `broker.enabled = false`";
    let (url, source) = unchecked_url(section, key, VARIABLE, alternative)?;
    if is_stand_in(&url) {
        return Some(vec![url]);
    }
    let urls = split_hosts(url.expose_secret())
        .map_err(|error| section.malformed_secret(key, format!("{source}{error}")));
    let check = |url: String| check_url(section, key, &source, url.into(), SCHEMES);
    urls.ok()?.into_iter().map(check).collect()
}
