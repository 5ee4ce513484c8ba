//! The workers' configuration file, and the folder that holds it and their logs.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;

use super::channels::{
    CHANNELS, CONCURRENCY, DemoChannel, LEASE, MAX_SENDS, REQUEST_TIMEOUT, RETENTION, SETTLE,
    WINDOW,
};
use super::setup::Servers;
use nuncio_domain::policy::Policy;

/// The file's text: `addresses` are those of the channels' providers.
pub(super) fn text(name: &str, servers: &Servers, addresses: &[SocketAddr]) -> String {
    let database = quoted(&servers.database_of(name));
    let broker = quoted(&servers.broker);
    let mut text = format!(
        r#"# Written by `nuncio demo`.
shutdown_grace = "10s"

[database]
url = {database}

[broker]
url = {broker}
exchange = "{name}"
prefetch = 16                # so that all workers get their share

[http]
listen = "127.0.0.1:0"

[resolver]
every = "1s"
max_resends = 10000
"#
    );
    for (channel, address) in CHANNELS.iter().zip(addresses) {
        text += &channel_section(name, channel);
        text += &provider_section(channel, *address);
    }
    text
}

fn channel_section(name: &str, channel: &DemoChannel) -> String {
    let (channel, policy) = (channel.name, channel.policy);
    let lease = LEASE.as_millis();
    let kind = match policy {
        Policy::AtMostOnce => "sms",
        Policy::AtLeastOnce => "email",
    };
    format!(
        r#"
[channels.{channel}]
kind = "{kind}"
policy = "{policy}"
providers = ["{channel}"]
queue = "{name}.{channel}"
concurrency = {CONCURRENCY}
lease = "{lease}ms"
max_sends = {MAX_SENDS}
max_possible_duplicates = {MAX_SENDS}
retry = {{ first = "500ms", longest = "2s" }}
resend = {{ first = "500ms", longest = "2s" }}
"#
    )
}

fn provider_section(channel: &DemoChannel, address: SocketAddr) -> String {
    let name = channel.name;
    let timeout = REQUEST_TIMEOUT.as_secs();
    let (settle, retention) = (SETTLE.as_secs(), RETENTION.as_secs() / 86_400);
    let mut text = format!(
        r#"
[providers.{name}]
kind = "http"
request_timeout = "{timeout}s"
reconcile_every = false    # the demo reconciles once, at its end
"#
    );
    if channel.remembers {
        let window = WINDOW.as_secs();
        text += &format!("dedupe = {{ kind = \"replay\", window = \"{window}s\" }}\n");
        // The sandbox's lag is fixed, and the last messages have no later one to test it with.
        text += "trust_absence = \"always\"\n";
    }
    text += &format!(
        r#"
[providers.{name}.send]
method = "POST"
url = "http://{address}/send"
headers = {{ "Idempotency-Key" = "{{{{ send_key }}}}" }}
json = {{ to = "{{{{ to }}}}", text = "{{{{ text }}}}", reference = "{{{{ send_key }}}}" }}
not_processed = [429, 503]

[[providers.{name}.send.answers]]
status = "2xx"
json = {{ "$.status" = "accepted" }}
id = "$.id"
means = "accepted"

[[providers.{name}.send.answers]]
status = 409
json = {{ "$.code" = "in_progress" }}
means = "in-progress"

[[providers.{name}.send.answers]]
status = 409
json = {{ "$.code" = "key_mismatch" }}
means = "mismatch"

[providers.{name}.listing]
url = "http://{address}/messages?after={{{{ after }}}}&before={{{{ before }}}}{{% if cursor %}}&cursor={{{{ cursor }}}}{{% endif %}}"
page_size = 1000
next = "$.next"
records = "$.records"
id = "$.id"
reference = "$.reference"
at = "$.at"
to = "$.to"
segments = "$.segments"
cost = "$.price"
currency = "$.currency"
settle = "{settle}s"
retention = "{retention}d"
"#
    );
    if channel.remembers {
        text += &format!(
            r#"
[providers.{name}.lookup]
by = "reference"
url = "http://{address}/log?reference={{{{ send_key }}}}"
records = "$.records"
reference = "$.reference"
id = "$.id"
settle = "{settle}s"
retention = "{retention}d"
"#
        );
    }
    text
}

/// A TOML basic string. JSON's escapes are a subset of TOML's.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The demo's temporary folder, removed on drop unless kept. Only its owner can read it, since the server URLs may
/// contain passwords.
pub(super) struct Folder {
    path: PathBuf,
    kept: AtomicBool,
}

impl Folder {
    pub(super) fn create(name: &str) -> anyhow::Result<Self> {
        let path = std::env::temp_dir().join(format!("{name}-{}", std::process::id()));
        DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .with_context(|| format!("cannot create the folder {}", path.display()))?;
        Ok(Self {
            path,
            kept: AtomicBool::new(false),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn config(&self) -> PathBuf {
        self.path.join("nuncio.toml")
    }

    pub(super) fn write_config(&self, text: &str) -> anyhow::Result<()> {
        let path = self.config();
        let write = || -> std::io::Result<()> {
            let mut options = OpenOptions::new();
            let mut file = options
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path)?;
            file.write_all(text.as_bytes())
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }

    /// Leaves it where it is.
    pub(super) fn keep(&self) -> &Path {
        self.kept.store(true, Ordering::Relaxed);
        &self.path
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if !self.kept.load(Ordering::Relaxed) {
            // In the system's folder for such things; what is left there is harmless.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulation::demo::setup::servers;
    use nuncio_config as config;

    #[test]
    fn the_configuration_is_valid_and_uses_the_demos_own_database() {
        let environment = |name: &str| match name {
            "NUNCIO_DATABASE_URL" => {
                Some("postgres://u:p%22w@db/nuncio?sslmode=disable".to_owned())
            }
            "NUNCIO_AMQP_URL" => Some("amqp://u:w@mq/%2f".to_owned()),
            _ => None,
        };
        let servers = servers(&environment).expect("both are given");
        assert_eq!(
            servers.database_of("nuncio-demo"),
            "postgres://u:p%22w@db/nuncio_demo?sslmode=disable"
        );
        let addresses = [8001, 8002, 8003].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let text = text("nuncio-demo", &servers, &addresses);
        let config = config::parse("demo", &text, &|_| None).unwrap_or_else(|e| panic!("{e}"));
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        let own = |queue: &str| queue.starts_with("nuncio-demo.");
        assert!(config.channels.iter().all(|channel| own(&channel.queue)));
    }
}
