//! `[console]`: the listener, operator tokens and the authenticating proxy.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use toml_span::value::ValueInner;
use url::Url;

use super::intake::hash;
use super::process::{address, base_url};
use nuncio_toml::Section;
use nuncio_toml::values::{choice, line, name, one_or_more, string};

/// The operator console.
#[derive(Clone, Debug)]
pub struct ConsoleConfig {
    /// The address of its listener.
    pub listen: SocketAddr,
    /// Where operators reach it, for the links in alerts.
    pub url: Option<Url>,
    /// Operators with tokens. With no tokens and no proxy, any local user has access.
    pub operators: Vec<OperatorConfig>,
    /// A reverse proxy that authenticates operators.
    pub proxy: Option<AuthProxyConfig>,
    /// Without tokens, requests may name this machine as another container would. Only `nuncio dev` sets it.
    pub serves_containers: bool,
}

/// An operator with a token.
#[derive(Clone, Debug)]
pub struct OperatorConfig {
    /// The name recorded with their decisions.
    pub name: Arc<str>,
    /// The SHA-256 of each token. Several allow rotation.
    pub tokens: Vec<[u8; 32]>,
    pub role: ConsoleRole,
}

/// An operator's permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleRole {
    /// View everything except content and full recipients.
    Read,
    /// Also make decisions and view content.
    Act,
}

const ROLES: &[(&str, ConsoleRole)] = &[("read", ConsoleRole::Read), ("act", ConsoleRole::Act)];

/// An authenticating reverse proxy.
#[derive(Clone, Debug)]
pub struct AuthProxyConfig {
    /// Its addresses. The header is ignored on other connections.
    pub from: Vec<IpNet>,
    /// The header with the operator's name, in lower case.
    pub header: String,
    /// The operators with the role `act`. All others have `read`.
    pub act: Vec<String>,
}

impl AuthProxyConfig {
    /// Whether `peer` is in one of the trusted CIDR ranges. IPv4-mapped addresses count as IPv4.
    #[must_use]
    pub fn trusts(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        self.from.iter().any(|network| network.contains(&peer))
    }

    /// Identity providers vary the case of an email address. In other names, such as opaque ids, case is significant.
    #[must_use]
    pub fn role_of(&self, user: &str) -> ConsoleRole {
        let matches = |entry: &String| {
            entry == user || entry.contains('@') && entry.eq_ignore_ascii_case(user)
        };
        if self.act.iter().any(matches) {
            ConsoleRole::Act
        } else {
            ConsoleRole::Read
        }
    }
}

/// `None` disables the console.
pub(super) fn console(file: &mut Section<'_, '_>) -> Option<ConsoleConfig> {
    let mut section = file.section("console")?;
    let listen = section.optional("listen", address);
    let listen = listen.unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, 8083)));
    let url = section.optional("url", |value| {
        base_url(
            value,
            "the URL at which operators reach the console, such as \"https://nuncio.example.com\"",
        )
    });
    let tokens = section.section("tokens");
    let has_tokens = tokens.is_some();
    let people = tokens.map_or(Some(Vec::new()), read_operators);
    if has_tokens && people.as_ref().is_some_and(Vec::is_empty) {
        section.error(
            "tokens",
            "is empty: add a token, or remove the table to disable authentication",
        );
    }
    let proxy = section.section("proxy");
    let has_proxy = proxy.is_some();
    let proxy = proxy.map(read_proxy);
    if !has_tokens && !has_proxy && !listen.ip().is_loopback() {
        section.error(
            "listen",
            "is reachable from other machines, so operators need tokens: create one with `nuncio token NAME --console act`",
        );
    }
    section.finish();
    Some(ConsoleConfig {
        serves_containers: false,
        listen,
        url,
        operators: people?,
        proxy: match proxy {
            Some(proxy) => Some(proxy?),
            None => None,
        },
    })
}

fn read_operators(tokens: Section<'_, '_>) -> Option<Vec<OperatorConfig>> {
    let check_name = |text: &str| match text {
        "worker" | "resolver" | "ledger" => {
            Err("is reserved for nuncio's own history entries: choose another name".into())
        }
        _ => name(text),
    };
    let operators = tokens.read_tables(check_name, |entry_name, mut section| {
        let tokens = section.required("sha256", |value| one_or_more(value, hash));
        let role = section.optional("role", choice(ROLES));
        section.finish();
        Some(OperatorConfig {
            name: entry_name.into(),
            tokens: tokens?,
            role: role.unwrap_or(ConsoleRole::Read),
        })
    });
    operators.into_iter().collect()
}

fn read_proxy(mut section: Section<'_, '_>) -> Option<AuthProxyConfig> {
    let from = section.required("from", |value| one_or_more(value, network));
    let header = section.required("header", header);
    let act = section.optional("act", |value| one_or_more(value, line));
    section.finish();
    Some(AuthProxyConfig {
        from: from?,
        header: header?,
        act: act.unwrap_or_default(),
    })
}

fn header(value: ValueInner<'_>) -> Result<String, String> {
    let name = string(value)?.to_ascii_lowercase();
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || c == '-';
    match !name.is_empty() && name.chars().all(is_name_char) {
        true if ["host", "cookie", "authorization", "origin"].contains(&&*name) => {
            Err("browsers send this header themselves: name the header that the proxy sets".into())
        }
        true => Ok(name),
        false => Err(format!(
            "expected a header name, such as \"X-Forwarded-Email\", found {name:?}"
        )),
    }
}

fn network(value: ValueInner<'_>) -> Result<IpNet, String> {
    let text = string(value)?;
    let host = text.parse::<IpAddr>().map(IpNet::from);
    let network = host.or_else(|_| text.parse()).map_err(|_| {
        format!("expected an address, or a network such as \"10.0.0.0/8\", found {text:?}")
    })?;
    let address = network.addr().to_canonical();
    Ok(IpNet::new(address, network.prefix_len()).unwrap_or(address.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_email_addresses_match_regardless_of_ascii_case() {
        let proxy = AuthProxyConfig {
            from: Vec::new(),
            header: String::new(),
            act: vec!["Kim@example.org".into(), "aB3x".into()],
        };
        for (user, expected) in [
            ("kim@EXAMPLE.org", ConsoleRole::Act),
            // The Kelvin sign, whose lower case is k.
            ("\u{212A}im@example.org", ConsoleRole::Read),
            ("aB3x", ConsoleRole::Act),
            ("ab3x", ConsoleRole::Read),
        ] {
            assert_eq!(proxy.role_of(user), expected, "{user}");
        }
    }

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (text, address, expected) in [
            ("10.0.0.7", "10.0.0.7", true),
            ("10.0.0.7", "10.0.0.6", false),
            ("10.0.0.7", "::ffff:10.0.0.7", true),
            ("::ffff:10.0.0.7", "10.0.0.7", true),
            ("10.1.2.3/16", "10.1.0.1", true),
            ("10.1.0.0/16", "10.1.255.1", true),
            ("10.1.0.0/16", "10.2.0.1", false),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "2001:db8::1", false),
            ("2001:db8::/32", "2001:db8:1::1", true),
            ("2001:db8::/32", "2001:db9::1", false),
            ("::1", "::1", true),
            ("::/0", "::1", true),
        ] {
            let network = network(ValueInner::String(text.into())).expect("a network");
            let address = address.parse().expect("an address");
            let proxy = AuthProxyConfig {
                from: vec![network],
                header: String::new(),
                act: Vec::new(),
            };
            assert_eq!(proxy.trusts(address), expected, "{text} {address}");
        }
        for error in ["", "10.0.0", "10.0.0.0/33", "::1/129", "localhost"] {
            assert!(
                network(ValueInner::String(error.into())).is_err(),
                "{error}"
            );
        }
    }
}
