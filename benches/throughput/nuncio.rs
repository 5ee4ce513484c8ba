//! nuncio's configuration for the benchmark.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::anyhow;
use nuncio::config::{self, Config};

use crate::broker::{EXCHANGE, queue};
use crate::message::CHANNEL;

/// Writes the configuration file, leaving other settings at their defaults.
pub(crate) fn write(
    folder: &Path,
    provider: &str,
    in_flight: usize,
    everything: bool,
    sections: &str,
) -> anyhow::Result<PathBuf> {
    // A rate limit that is never reached still has its full overhead.
    let (ordering, rate) = match everything {
        true => ("ordering = \"latest\"", "rate = \"1000000/s\""),
        false => ("", ""),
    };
    let measured = channel(CHANNEL, provider, in_flight, ordering, rate);
    let text = format!("{}{sections}\n{measured}", connections("127.0.0.1:0"));
    let file = folder.join(format!("nuncio-{in_flight}-{everything}.toml"));
    std::fs::write(&file, text)?;
    Ok(file)
}

/// The sections that every configuration starts with.
pub(crate) fn connections(listen: &str) -> String {
    format!(
        r#"
[database]
url = "env:BENCH_DATABASE_URL"
[broker]
url = "env:BENCH_AMQP_URL"
exchange = "{EXCHANGE}"
[http]
listen = "{listen}"
"#
    )
}

/// A channel, and its provider of the same name.
pub(crate) fn channel(
    name: &str,
    provider: &str,
    in_flight: usize,
    ordering: &str,
    rate: &str,
) -> String {
    let settings = format!("concurrency = {in_flight}\n{ordering}");
    channel_section(name, "sms", &[name], &settings)
        + &provider_section(name, provider, "text", rate)
}

pub(crate) fn channel_section(
    name: &str,
    kind: &str,
    providers: &[&str],
    settings: &str,
) -> String {
    let queue = queue(name);
    format!(
        r#"
[channels.{name}]
kind = "{kind}"
policy = "at-most-once"
providers = {providers:?}
queue = "{queue}"
{settings}
"#
    )
}

/// A provider that posts the message field `content` to the sandbox at `url`.
pub(crate) fn provider_section(name: &str, url: &str, content: &str, settings: &str) -> String {
    format!(
        r#"
[providers.{name}]
kind = "http"
request_timeout = "10s"
{settings}
[providers.{name}.send]
method = "POST"
url = "{url}"
json = {{ to = "{{{{ to }}}}", {content} = "{{{{ {content} }}}}", reference = "{{{{ send_key }}}}", published_us = "{{{{ metadata.published_us }}}}" }}
[[providers.{name}.send.answers]]
status = "2xx"
json = {{ "$.status" = "accepted" }}
id = "$.id"
means = "accepted"
"#
    )
}

/// Loads the configuration as nuncio does.
pub(crate) fn read(file: &Path, amqp: &str, database: &str) -> anyhow::Result<Arc<Config>> {
    let variable = |name: &str| match name {
        "BENCH_AMQP_URL" => Some(amqp.to_owned()),
        "BENCH_DATABASE_URL" => Some(database.to_owned()),
        _ => None,
    };
    let config = config::load(file, &variable).map_err(|errors| anyhow!("{errors}"))?;
    Ok(Arc::new(config))
}
