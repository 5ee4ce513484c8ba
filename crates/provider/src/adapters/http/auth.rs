//! `auth`: credentials, which are never hashed or printed.

use std::sync::Arc;

use reqwest::header::HeaderName;
use secrecy::{ExposeSecret, SecretString};
use toml_span::Value;
use toml_span::value::ValueInner;

use super::oauth;
use super::template::percent_encode;
use crate::Credentials;
use crate::request::InvalidHeaderSecret;
use crate::settings::CommonSettings;
use nuncio_toml::{Section, values};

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
    let mut all = read_all(section, common)?;
    if all.len() > 1 {
        section.error(
            "auth",
            "a request has one secret: lists are only for `receipts`",
        );
    }
    all.pop().map(Some)
}

/// Reads `auth`, whose secrets may be lists, and returns the credentials of every combination.
pub(super) fn read_all(
    section: &mut Section<'_, '_>,
    common: &CommonSettings,
) -> Option<Vec<Credentials>> {
    let mut auth = section.section("auth")?;
    let ways: Vec<_> = ["bearer", "basic", "header", "oauth", "query"]
        .into_iter()
        .filter(|way| auth.has(way))
        .collect();
    let location = auth.own_location();
    let credentials = match ways[..] {
        ["bearer"] => headers(&mut auth, "bearer", Credentials::bearer),
        ["basic"] => basic(&mut auth),
        ["header"] => header(&mut auth),
        ["oauth"] => {
            oauth::read(&mut auth, common).map(|source| vec![Credentials::Token(Arc::new(source))])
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
    credentials
}

fn basic(auth: &mut Section<'_, '_>) -> Option<Vec<Credentials>> {
    let mut basic = auth.section("basic")?;
    let users = basic.secrets("user");
    let passwords = passwords(&mut basic);
    basic.finish();
    let (users, passwords) = (users?, passwords?);
    if users.iter().any(|user| user.expose_secret().contains(':')) {
        auth.error("basic", "the user name must not contain a colon");
        return None;
    }
    Some(Credentials::each_basic(&users, &passwords))
}

/// The only secret that may be empty: some gateways take an API key as the user name, and no password.
fn passwords(basic: &mut Section<'_, '_>) -> Option<Vec<SecretString>> {
    if basic.peek("password").and_then(Value::as_str) != Some("") {
        return basic.secrets("password");
    }
    basic.take("password");
    let right =
        "is empty, which is only correct if the gateway expects an API key as the user name";
    basic.warn("password", right);
    Some(vec![SecretString::default()])
}

fn header(auth: &mut Section<'_, '_>) -> Option<Vec<Credentials>> {
    let name = auth.required("header", header_name);
    let Some(name) = name else {
        auth.secrets("value"); // Report its errors too.
        return None;
    };
    headers(auth, "value", |value| {
        Credentials::header(name.clone(), value)
    })
}

/// Reads the secrets at `key`, each as a header.
fn headers(
    auth: &mut Section<'_, '_>,
    key: &'static str,
    header: impl Fn(&SecretString) -> Result<Credentials, InvalidHeaderSecret>,
) -> Option<Vec<Credentials>> {
    let all: Result<Vec<_>, _> = auth.secrets(key)?.iter().map(header).collect();
    all.map_err(|error| auth.error(key, error.to_string())).ok()
}

pub(super) fn header_name(value: ValueInner<'_>) -> Result<HeaderName, String> {
    HeaderName::from_bytes(values::string(value)?.as_bytes())
        .map_err(|_| "invalid header name".into())
}

/// Reads and percent-encodes the query parameters.
fn query(auth: &mut Section<'_, '_>) -> Option<Vec<Credentials>> {
    let query = auth.section("query")?;
    let reading = query.context;
    let parameters = query.read_entries(|name, value| {
        values::one_or_more(value, |value| {
            let secret = reading.secret(values::raw_string(value)?)?;
            let secret = percent_encode(secret.expose_secret());
            Ok(format!("{}={secret}", percent_encode(&name)))
        })
    });
    let mut queries = vec![String::new()];
    for pairs in parameters? {
        let extended = (queries.iter())
            .flat_map(|query| pairs.iter().map(move |pair| format!("{query}&{pair}")));
        queries = extended.collect();
    }
    let queries = queries.iter().map(|query| query.trim_start_matches('&'));
    Some(
        queries
            .map(|query| Credentials::Query(query.into()))
            .collect(),
    )
}
