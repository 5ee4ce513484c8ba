//! Logging in and out.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::header::{ORIGIN, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use super::audit_log::LoggedIn;
use super::session::{COOKIE_NAME, SESSION_LIFETIME};
use crate::Console;
use crate::forms::form::SubmittedForm;
use crate::render::page::{ConsoleError, ConsolePage, redirect};

#[derive(Deserialize)]
pub struct LoginQuery {
    /// The page to return to.
    then: Option<String>,
}

#[derive(Serialize)]
struct LoginPage<'a> {
    needs_token: bool,
    then: &'a str,
    wrong: Option<&'a str>,
}

pub async fn form(
    State(console): State<Arc<Console>>,
    Query(then): Query<LoginQuery>,
) -> ConsolePage {
    page(&console, then.then.as_deref(), None)
}

fn page(console: &Console, then: Option<&str>, error: Option<&str>) -> ConsolePage {
    let page = LoginPage {
        needs_token: !console.auth.is_open(),
        then: local_path(then),
        wrong: error,
    };
    ConsolePage::new("login", "Log in", page)
}

/// Prevents open redirects: anything but a local path becomes `/`.
fn local_path(then: Option<&str>) -> &str {
    let is_local = |path: &&str| {
        let rest = path.strip_prefix('/');
        rest.is_some_and(|rest| !rest.starts_with(['/', '\\']))
            && path
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && byte != b'\\')
    };
    then.filter(is_local).unwrap_or("/")
}

pub async fn log_in(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, ConsoleError> {
    let fields: Vec<(String, String)> = form_urlencoded::parse(&body).into_owned().collect();
    let field = |name: &str| {
        let found = fields.iter().find(|(field, _)| field == name);
        found.map(|(_, value)| value.trim())
    };
    let key = console.signing_key.key().await?;
    let then = field("then");
    let session = match console
        .auth
        .log_in(&key, field("who").or(field("token")).unwrap_or_default())
    {
        Ok(session) => session,
        Err(error) => {
            let page = page(&console, then, Some(&error)).with_status(StatusCode::UNAUTHORIZED);
            return Ok(page.into_response());
        }
    };
    // Behind a TLS proxy, the cookie must never travel over plain HTTP.
    let origin = headers.get(ORIGIN).map(HeaderValue::as_bytes);
    let is_https = origin.is_some_and(|origin| origin.starts_with(b"https://"));
    let mut response = redirect(local_path(then));
    response
        .extensions_mut()
        .insert(LoggedIn(session.name.clone()));
    Ok(with_cookie(
        response,
        &session.encode(),
        SESSION_LIFETIME.as_secs(),
        is_https,
    ))
}

/// Clears the session cookie. A copy stays valid until it expires or its token is removed.
pub async fn log_out(_: SubmittedForm) -> Response {
    with_cookie(redirect("/"), "", 0, false)
}

/// `SameSite=Lax` lets links from other sites, such as a ticket, open a page. Changes also need the CSRF token.
fn with_cookie(mut response: Response, value: &str, seconds: u64, is_https: bool) -> Response {
    let secure = if is_https { "; Secure" } else { "" };
    let cookie =
        format!("{COOKIE_NAME}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}");
    if let Ok(cookie) = HeaderValue::try_from(cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_never_redirects_to_another_site() {
        for (then, expected) in [
            (None, "/"),
            (Some("/list?channel=sms"), "/list?channel=sms"),
            (Some("//evil.example"), "/"),
            (Some("/\\evil.example"), "/"),
            (Some("https://evil.example"), "/"),
            (Some("/a\r\nSet-Cookie: x"), "/"),
            (Some(""), "/"),
        ] {
            assert_eq!(local_path(then), expected, "{then:?}");
        }
    }
}
