//! Client authentication: bearer tokens, trusted proxies, and listeners without tokens.

use std::borrow::Cow;
use std::net::IpAddr;

use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::{HeaderMap, Version};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};
use url::{Host, Url};
use uuid::Uuid;

use nuncio_config::console::AuthProxyConfig;

/// The SHA-256 of a token. Only hashes are stored and compared, so a comparison's timing reveals nothing of a token.
pub type TokenHash = [u8; 32];

/// Generates a token of 244 random bits.
#[must_use]
pub fn generate_token() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}

/// Hashes a token, ignoring surrounding whitespace.
#[must_use]
pub fn hash_token(token: &str) -> TokenHash {
    Sha256::digest(token.trim()).into()
}

/// The hash of the request's bearer token. Other schemes are ignored: they may be meant for a proxy.
#[must_use]
pub fn bearer_token_hash(headers: &HeaderMap) -> Option<TokenHash> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let is_bearer = scheme.eq_ignore_ascii_case("bearer");
    is_bearer.then(|| hash_token(token))
}

/// The hash of the password of Basic authentication, with any user name. Only the API accepts it: a browser would send
/// it to the console on another site's behalf.
#[must_use]
pub fn basic_token_hash(headers: &HeaderMap) -> Option<TokenHash> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let credentials = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (_, password) = credentials.split_once(':')?;
    scheme
        .eq_ignore_ascii_case("basic")
        .then(|| hash_token(password))
}

/// The user name in the proxy's header, if the request comes from a trusted proxy.
#[must_use]
pub fn proxy_user<'h>(
    proxy: &AuthProxyConfig,
    peer: IpAddr,
    headers: &'h HeaderMap,
) -> Option<Cow<'h, str>> {
    let name = headers.get(&proxy.header).filter(|_| proxy.trusts(peer))?;
    Some(String::from_utf8_lossy(name.as_bytes()))
}

/// Checks that the `Host` header names a loopback address. Listeners without tokens require it, to prevent DNS rebinding:
/// a web page could otherwise point its own domain at this machine and send requests as its visitor.
///
/// With `serves_containers`, it also takes the hosts that no public domain can be.
///
/// # Errors
/// A description of the hosts that it takes.
pub fn check_host(headers: &HeaderMap, serves_containers: bool) -> Result<(), &'static str> {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let url = host.and_then(|host| Url::parse(&format!("http://{host}/")).ok());
    let is_allowed = match url.as_ref().and_then(Url::host) {
        Some(Host::Domain(name)) if serves_containers => {
            !name.contains('.') || name == "host.docker.internal"
        }
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => serves_containers || address.is_loopback(),
        Some(Host::Ipv6(address)) => serves_containers || address.is_loopback(),
        None => false,
    };
    if is_allowed {
        Ok(())
    } else if serves_containers {
        Err("an IP address, a name without dots or host.docker.internal")
    } else {
        Err("localhost or 127.0.0.1")
    }
}

/// Whether a request shows signs of a proxy, which may have replaced its `Host` with a loopback address. By default,
/// nginx adds no header but uses HTTP/1.0. A proxy that does neither cannot be detected.
#[must_use]
pub fn is_forwarded(version: Version, headers: &HeaderMap) -> bool {
    const NAMES: [&str; 6] = [
        "forwarded",
        "via",
        "x-real-ip",
        "x-client-ip",
        "true-client-ip",
        "cf-connecting-ip",
    ];
    let is_of_proxy = |name: &str| NAMES.contains(&name) || name.starts_with("x-forwarded-");
    version == Version::HTTP_10 || headers.keys().any(|name| is_of_proxy(name.as_str()))
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    #[test]
    fn a_forwarding_header_or_http_1_0_reveals_a_proxy() {
        for (version, name, expected) in [
            (Version::HTTP_11, "user-agent", false),
            (Version::HTTP_11, "x-request-id", false),
            (Version::HTTP_10, "user-agent", true),
            (Version::HTTP_11, "forwarded", true),
            (Version::HTTP_11, "via", true),
            (Version::HTTP_11, "x-real-ip", true),
            (Version::HTTP_11, "x-forwarded-for", true),
            (Version::HTTP_11, "x-forwarded-proto", true),
        ] {
            let headers = HeaderMap::from_iter([(
                HeaderName::from_static(name),
                "x".parse().expect("a header"),
            )]);
            assert_eq!(is_forwarded(version, &headers), expected, "{name}");
        }
    }

    #[test]
    fn only_the_password_of_basic_authentication_is_a_token() {
        for (scheme, credentials, expected) in [
            ("Basic", "shop:secret", Some("secret")),
            ("basic", ":se:cret", Some("se:cret")),
            ("Basic", "secret:", Some("")),
            ("Basic", "secret", None),
            ("Digest", "shop:secret", None),
        ] {
            let value = format!("{scheme} {}", STANDARD.encode(credentials));
            let headers = HeaderMap::from_iter([(AUTHORIZATION, value.parse().expect("a header"))]);
            assert_eq!(
                basic_token_hash(&headers),
                expected.map(hash_token),
                "{credentials}"
            );
            assert_eq!(bearer_token_hash(&headers), None);
        }
    }

    #[test]
    fn containers_may_use_any_host_but_a_public_domain() {
        for (host, expected) in [
            ("192.0.2.7:8082", true),
            ("[2001:db8::1]", true),
            ("shop_nuncio-1:8082", true),
            ("host.docker.internal:8082", true),
            ("host.docker.internal.example", false),
            ("shop.example", false),
        ] {
            let headers = HeaderMap::from_iter([(HOST, host.parse().expect("a header"))]);
            assert_eq!(check_host(&headers, true).is_ok(), expected, "{host}");
            assert!(check_host(&headers, false).is_err(), "{host}");
        }
    }

    #[test]
    fn only_localhost_and_loopback_addresses_are_loopback_hosts() {
        for (host, expected) in [
            ("127.0.0.1:8082", true),
            ("localhost:8082", true),
            ("[::1]:8082", true),
            ("shop.example:8082", false),
            ("127.0.0.1.example", false),
            ("192.0.2.7", false),
        ] {
            let headers = HeaderMap::from_iter([(HOST, host.parse().expect("a header"))]);
            assert_eq!(check_host(&headers, false).is_ok(), expected, "{host}");
        }
        assert!(check_host(&HeaderMap::new(), false).is_err());
    }
}
