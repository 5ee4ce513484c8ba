//! `[intake]`: the HTTP API, SMTP submission and their callers.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use toml_span::value::ValueInner;

use super::ConfiguredNames;
use super::process::address;
use super::smtp::{self, SmtpConfig};
use super::types::Channel;
use nuncio_domain::limit::rate::Rate;
use nuncio_toml::Section;
use nuncio_toml::values::{boolean, name, one_or_more, rate, string, unknown_name};

pub(super) const NEEDS_TOKENS: &str =
    "is reachable from other machines, so callers need tokens: create one with `nuncio token NAME`";

/// The listeners for applications.
pub struct IntakeConfig {
    /// The address of the HTTP API. `None` if only SMTP is configured.
    pub listen: Option<SocketAddr>,
    pub smtp: Option<SmtpConfig>,
    /// If empty, there is no authentication, and the listeners are on loopback addresses.
    pub callers: Vec<Caller>,
    pub dev: Option<DevAccess>,
}

/// In `nuncio dev`, a client without a configured token may do everything.
#[derive(Clone)]
pub struct DevAccess {
    /// Requests may name this machine as another container would.
    pub serves_containers: bool,
    /// Reports credentials that production would refuse.
    pub warn: Arc<dyn Fn(&'static str) + Send + Sync>,
}

impl IntakeConfig {
    #[must_use]
    pub fn requires_token(&self) -> bool {
        !self.callers.is_empty() && self.dev.is_none()
    }
}

/// An application that may submit notifications.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Its name in logs and metrics.
    pub name: Arc<str>,
    /// The SHA-256 of each token. Several allow rotation.
    pub tokens: Vec<[u8; 32]>,
    /// The channels that it may use.
    pub channels: BTreeSet<Arc<str>>,
    /// Its rate limit, in notifications.
    pub rate: Option<Rate>,
    /// Whether it may read and change the suppression lists, which all channels share.
    pub suppressions: bool,
    /// Whether it may search the notifications of its channels.
    pub list: bool,
}

/// `None` disables both listeners.
pub(super) fn intake(
    file: &mut Section<'_, '_>,
    names: &ConfiguredNames,
    running: &[Arc<Channel>],
) -> Option<IntakeConfig> {
    let mut section = file.section("intake")?;
    let listen = section.optional("listen", address);
    // `[intake.smtp]` implies the table `[intake]`, but must not open a second port.
    let default = SocketAddr::from((Ipv4Addr::LOCALHOST, 8082));
    let listen = listen.or((!section.has("smtp")).then_some(default));
    section.always_on(
        "local_only",
        "give each application behind a proxy a token, with `nuncio token NAME`",
    );
    let tokens = section.section("tokens");
    let has_tokens = tokens.is_some();
    let callers = tokens.map_or(Some(Vec::new()), |tokens| read_callers(tokens, names));
    if has_tokens && callers.as_ref().is_some_and(Vec::is_empty) {
        section.error(
            "tokens",
            "is empty: add a token, or remove the table to disable authentication",
        );
    }
    if !has_tokens && listen.is_some_and(|listen| !listen.ip().is_loopback()) {
        section.error("listen", NEEDS_TOKENS);
    }
    let smtp = section.section("smtp");
    let smtp = smtp.map(|smtp| smtp::read(smtp, names, running, has_tokens));
    section.finish();
    Some(IntakeConfig {
        listen,
        smtp,
        callers: callers?,
        dev: None,
    })
}

fn read_callers(tokens: Section<'_, '_>, names: &ConfiguredNames) -> Option<Vec<Caller>> {
    let known = || names.channels.values().map(|channel| &channel.name);
    let callers = tokens.read_tables(name, |entry_name, mut section| {
        let tokens = section.required("sha256", |value| one_or_more(value, hash));
        let named = section.optional("channels", |value| {
            one_or_more(value, |value| {
                let named = string(value)?;
                let found = known().find(|name| ***name == *named).cloned();
                found.ok_or_else(|| unknown_name("channel", &named, known().map(|name| &**name)))
            })
        });
        let rate = section.optional("rate", rate);
        let suppressions = section.optional("suppressions", boolean);
        let list = section.optional("list", boolean);
        section.finish();
        Some(Caller {
            name: entry_name.into(),
            tokens: tokens?,
            channels: named.map_or_else(|| known().cloned().collect(), BTreeSet::from_iter),
            rate,
            suppressions: suppressions.unwrap_or_default(),
            list: list.unwrap_or_default(),
        })
    });
    callers.into_iter().collect()
}

pub(super) fn hash(value: ValueInner<'_>) -> Result<[u8; 32], String> {
    let text = string(value)?;
    let mut hash = [0; 32];
    match hex::decode_to_slice(&text, &mut hash) {
        Ok(()) => Ok(hash),
        // Do not echo the value: it may be the token itself.
        Err(_) => Err(
            "expected the SHA-256 of a token, 64 hexadecimal digits, as printed by `nuncio token`"
                .into(),
        ),
    }
}
