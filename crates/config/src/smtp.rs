//! `[intake.smtp]`: the listeners for SMTP submission.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use super::ConfiguredNames;
use super::intake::NEEDS_TOKENS;
use super::process::address;
use super::types::Channel;
use nuncio_domain::message::notification::Kind;
use nuncio_toml::Section;
use nuncio_toml::values::{boolean, string, unknown_name};

/// SMTP submission. It has at least one address.
pub struct SmtpConfig {
    /// The address for sessions that begin in plain text. It offers STARTTLS if `tls` is set.
    pub listen: Option<SocketAddr>,
    /// The address for implicit TLS.
    pub listen_tls: Option<SocketAddr>,
    /// The channel of clients that do not log in. It applies only to a loopback address.
    pub channel: Option<Arc<str>>,
    pub tls: Option<TlsFiles>,
    /// If not, clients may log in without TLS on any address, as inside a service mesh.
    pub require_tls: bool,
}

/// The paths of a certificate chain and its key, in PEM. Only `run` and `check` read them.
#[derive(Clone)]
pub struct TlsFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// Only the `running` channels have their rules.
pub(super) fn read(
    mut section: Section<'_, '_>,
    names: &ConfiguredNames,
    running: &[Arc<Channel>],
    has_tokens: bool,
) -> SmtpConfig {
    let default = SocketAddr::from((Ipv4Addr::LOCALHOST, 2525));
    let listen = section.optional("listen", address);
    let listen = listen.or((!section.has("listen_tls")).then_some(default));
    let listen_tls = section.optional("listen_tls", address);
    let channel = section.optional("channel", |value| {
        let named = string(value)?;
        let has_rules = |name: &str| {
            running
                .iter()
                .any(|it| *it.name == *name && it.rules.is_some())
        };
        if has_rules(&named) {
            return Err(format!(
                "{named} has rules, so it takes only events: use a channel without rules"
            ));
        }
        let email = names
            .channels
            .values()
            .filter(|it| it.kind == Kind::Email && !has_rules(&it.name));
        let names = email.map(|channel| &channel.name);
        let found = names.clone().find(|name| ***name == *named).cloned();
        found.ok_or_else(|| unknown_name("email channel", &named, names.map(|name| &**name)))
    });
    let require_tls = section.optional("require_tls", boolean).unwrap_or(true);
    let has_tls = section.has("tls");
    let tls = section.section("tls").and_then(|mut tls| {
        let [certificate, key] = ["certificate", "key"].map(|name| tls.required(name, path));
        tls.finish();
        Some(TlsFiles {
            certificate: certificate?,
            key: key?,
        })
    });

    let mut has_loopback = false;
    for (name, address) in [("listen", listen), ("listen_tls", listen_tls)] {
        let Some(address) = address else { continue };
        let is_loopback = address.ip().is_loopback();
        has_loopback |= is_loopback;
        if !is_loopback && !has_tokens {
            section.error(name, NEEDS_TOKENS);
        }
        let error = "needs TLS: add `tls = { certificate = \"PATH\", key = \"PATH\" }`";
        if !has_tls && name == "listen_tls" {
            section.error(name, error);
        } else if !has_tls && !is_loopback && require_tls {
            let opt_out = "`require_tls = false` if the network encrypts the traffic";
            section.error(name, format!("{error}, or {opt_out}"));
        }
    }
    if channel.is_some() && !has_loopback {
        let error = "applies only to a loopback address: remove it, and let clients log in";
        section.error("channel", error);
    }
    section.finish();
    SmtpConfig {
        listen,
        listen_tls,
        channel,
        tls,
        require_tls,
    }
}

/// Errors quote the path, so a key that was pasted in its place is refused here.
fn path(value: toml_span::value::ValueInner<'_>) -> Result<PathBuf, String> {
    let text = string(value)?;
    match text.contains("-----") || text.starts_with("file:") {
        true => Err("expected the path of a PEM file, such as \"/etc/nuncio/smtp.pem\"".into()),
        false => Ok(text.into()),
    }
}
