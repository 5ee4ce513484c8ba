//! `auth.oauth`: the OAuth 2.0 token request, also for SMTP.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{ACCEPT, HeaderValue};
use secrecy::{ExposeSecret, SecretString};
use url::Url;
use url::form_urlencoded::byte_serialize;

use super::template::percent_encode;
use crate::base_url::{PLAIN_HTTP_ERROR, is_transport_allowed};
use crate::settings::CommonSettings;
use crate::token::TokenSource;
use crate::{Credentials, Request};
use nuncio_toml::{Section, values};

/// Where the client credentials go. The specification prefers Basic, but some services only support the body.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientAuth {
    Basic,
    Body,
}

const CLIENT_AUTH: &[(&str, ClientAuth)] =
    &[("basic", ClientAuth::Basic), ("body", ClientAuth::Body)];

/// Reads `oauth`.
pub(crate) fn read(auth: &mut Section<'_, '_>, common: &CommonSettings) -> Option<TokenSource> {
    let mut oauth = auth.section("oauth")?;
    let url = oauth.required("token_url", |value| {
        token_url(&values::string(value)?, common)
    });
    let id = oauth.secret("client_id");
    let client_auth = oauth.optional("client_auth", values::choice(CLIENT_AUTH));
    // A public client proves itself with a refresh token, or with an assertion in `form`.
    let has_proof = oauth.has("refresh_token") || oauth.has("form");
    let needs_secret = !has_proof || client_auth == Some(ClientAuth::Basic);
    let secret = secret_if_set(&mut oauth, "client_secret", needs_secret);
    let scope = oauth.optional("scope", values::line);
    let audience = oauth.optional("audience", values::line);
    let refresh_token = secret_if_set(&mut oauth, "refresh_token", false);
    let reading = oauth.context;
    // Extra fields, such as `resource`. Each may be a secret.
    let more = match oauth.section("form") {
        Some(form) => {
            form.read_entries(|name, value| Ok((name, reading.secret(values::raw_string(value)?)?)))
        }
        None => Some(Vec::new()),
    };
    oauth.finish();
    let (url, id, secret, mut more) = (url?, id?, secret?, more?);
    more.extend(refresh_token?.map(|token| ("refresh_token".to_owned(), token)));

    let has = |field: &str| more.iter().any(|(name, _)| name == field);
    let grant = match has("refresh_token") {
        true => "refresh_token",
        false => "client_credentials",
    };
    let in_body = client_auth == Some(ClientAuth::Body) || secret.is_none();
    let own = [
        ("grant_type", (!has("grant_type")).then_some(grant)),
        ("client_id", in_body.then(|| id.expose_secret())),
        (
            "client_secret",
            secret
                .as_ref()
                .filter(|_| in_body)
                .map(|it| it.expose_secret()),
        ),
        ("scope", scope.as_deref()),
        ("audience", audience.as_deref()),
    ];
    let more_fields = more.iter();
    let more_fields = more_fields.map(|(name, value)| (&**name, Some(value.expose_secret())));
    let request = Request::form(url, own.into_iter().chain(more_fields));
    let mut request = request.header(ACCEPT, HeaderValue::from_static("application/json"));
    // RFC 6749, section 2.3.1: both are form-encoded first.
    let encoded =
        |secret: &SecretString| SecretString::from(percent_encode(secret.expose_secret()));
    if let Some(secret) = secret.as_ref().filter(|_| !in_body) {
        request.credentials = Credentials::basic(&encoded(&id), &encoded(secret)).ok();
    }
    let pair = secret.as_ref().map(|secret| {
        let pair = [encoded(&id), encoded(secret)].map(|part| part.expose_secret().to_owned());
        SecretString::from(STANDARD.encode(pair.join(":")))
    });
    // Shorter values would be redacted from unrelated words.
    let is_distinctive = |value: &&SecretString| value.expose_secret().len() >= 6;
    let fields = more.iter().map(|(_, value)| value).filter(is_distinctive);
    let fields = fields.chain(&secret);
    let in_form = |secret: &SecretString| {
        let bytes = secret.expose_secret().as_bytes();
        byte_serialize(bytes).collect::<String>().into()
    };
    let secrets = fields.flat_map(|secret| [secret.clone(), encoded(secret), in_form(secret)]);
    let secrets = secrets.chain(pair).collect();
    Some(TokenSource::new(request, secrets))
}

/// Reads a secret that may be absent. `None` after an error.
fn secret_if_set(
    oauth: &mut Section<'_, '_>,
    name: &'static str,
    is_required: bool,
) -> Option<Option<SecretString>> {
    if is_required || oauth.has(name) {
        return oauth.secret(name).map(Some);
    }
    oauth.take(name);
    Some(None)
}

fn token_url(text: &str, common: &CommonSettings) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("not a URL: {error}"))?;
    if !["http", "https"].contains(&url.scheme()) {
        return Err(format!("expected https://, found {}:", url.scheme()));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("credentials belong in `client_id` and `client_secret`".into());
    }
    if !is_transport_allowed(&url, common) {
        return Err(PLAIN_HTTP_ERROR.into());
    }
    Ok(url)
}
