//! `auth`: credentials, which are never hashed or printed.

use std::sync::Arc;

use reqwest::header::HeaderName;
use secrecy::{ExposeSecret, SecretString};
use toml_span::Value;
use toml_span::value::ValueInner;

use super::oauth;
use super::template::percent_encode;
use crate::provider::Credentials;
use crate::provider::settings::CommonSettings;
use crate::section::{Section, values};

/// Reads `auth`: bearer, basic, a custom header, query parameters or OAuth. `None` if it is invalid; `Some(None)` if it
/// is absent.
pub(super) fn read(
    section: &mut Section<'_, '_>,
    common: &CommonSettings,
) -> Option<Option<Credentials>> {
    if !section.has("auth") {
        section.take("auth");
        return Some(None);
    }
    let mut auth = section.section("auth")?;
    let ways: Vec<_> = ["bearer", "basic", "header", "oauth", "query"]
        .into_iter()
        .filter(|way| auth.has(way))
        .collect();
    let location = auth.own_location();
    let credentials = match ways[..] {
        ["bearer"] => auth.secret_as("bearer", Credentials::bearer),
        ["basic"] => basic(&mut auth),
        ["header"] => header(&mut auth),
        ["oauth"] => {
            oauth::read(&mut auth, common).map(|source| Credentials::Token(Arc::new(source)))
        }
        ["query"] => query(&mut auth),
        _ => {
            auth.context.errors.add(
                &location,
                "expected one of bearer, basic, oauth, query, or header with value",
            );
            return None;
        }
    };
    auth.finish();
    credentials.map(Some)
}

fn basic(auth: &mut Section<'_, '_>) -> Option<Credentials> {
    let mut basic = auth.section("basic")?;
    let user = basic.secret("user");
    let password = password(&mut basic);
    basic.finish();
    let (user, password) = (user?, password?);
    if user.expose_secret().contains(':') {
        auth.error("basic", "the user name must not contain a colon");
        return None;
    }
    Credentials::basic(&user, &password).ok()
}

/// The only secret that may be empty: some gateways take an API key as the user name, and no password.
fn password(basic: &mut Section<'_, '_>) -> Option<SecretString> {
    if basic.peek("password").and_then(Value::as_str) != Some("") {
        return basic.secret("password");
    }
    basic.take("password");
    let right =
        "is empty, which is only correct if the gateway expects an API key as the user name";
    basic.warn("password", right);
    Some(SecretString::default())
}

fn header(auth: &mut Section<'_, '_>) -> Option<Credentials> {
    let name = auth.required("header", header_name);
    let Some(name) = name else {
        auth.secret("value"); // Report its errors too.
        return None;
    };
    auth.secret_as("value", |value| Credentials::header(name, value))
}

pub(super) fn header_name(value: ValueInner<'_>) -> Result<HeaderName, String> {
    HeaderName::from_bytes(values::string(value)?.as_bytes())
        .map_err(|_| "invalid header name".into())
}

/// Reads and percent-encodes the query parameters.
fn query(auth: &mut Section<'_, '_>) -> Option<Credentials> {
    let query = auth.section("query")?;
    let reading = query.context;
    let pairs = query.read_entries(|name, value| {
        let secret = reading.secret(values::raw_string(value)?)?;
        Ok(format!(
            "{}={}",
            percent_encode(&name),
            percent_encode(secret.expose_secret())
        ))
    });
    Some(Credentials::Query(pairs?.join("&").into()))
}
