//! Logging in and out.

use std::sync::Arc;

use axum::extract::{FromRequest as _, Query, Request, State};
use axum::http::header::{ORIGIN, REFERER, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use super::audit_log::LoggedIn;
use super::auth::{AuthMethod, ConsoleUser, cookie};
use super::session::{COOKIE_NAME, SESSION_LIFETIME};
use crate::Console;
use crate::forms::form::SubmittedForm;
use crate::render::notice;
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

/// The login form with an error.
pub fn refusal(console: &Console, then: Option<&str>, error: &str) -> Response {
    page(console, then, Some(error))
        .with_status(StatusCode::UNAUTHORIZED)
        .into_response()
}

/// The URL of the page that the user is on: the requested one, or the one that has the submitted form.
pub fn current_page(request: &Parts) -> String {
    let uri = if request.method.is_safe() {
        Some(request.uri.clone())
    } else {
        request
            .headers
            .get(REFERER)
            .and_then(|it| Uri::try_from(it.as_bytes()).ok())
    };
    let url = uri.as_ref().and_then(Uri::path_and_query);
    notice::split(local_path(url.map(|it| it.as_str())))
        .0
        .to_owned()
}

/// Prevents open redirects: anything but a local path becomes `/`.
pub fn local_path(then: Option<&str>) -> &str {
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
        Err(error) => return Ok(refusal(&console, then, &error)),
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

/// Ends the session in every process, and clears its cookie. Without a session there is nothing to protect or end.
pub async fn log_out(
    State(console): State<Arc<Console>>,
    request: Request,
) -> Result<Response, ConsoleError> {
    let user = request.extensions().get::<ConsoleUser>();
    let has_session = user.is_some_and(|user| user.by == AuthMethod::Cookie);
    if let Some(session) = cookie(request.headers()).filter(|_| has_session) {
        SubmittedForm::from_request(request, &console).await?;
        console
            .ledger
            .end_session(session.id, session.expires_at())
            .await?;
    }
    Ok(with_cookie(redirect("/"), "", 0, false))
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
