//! The middleware in front of every page: concurrency limit, CSRF origin check, authentication, audit log and
//! security headers.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName,
    REFERRER_POLICY, VARY, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::auth::{ConsoleUser, cookie};
use super::{csrf, login};
use crate::Console;
use crate::render::links::href;
use crate::render::page::{ConsoleError, ConsolePage, PageFrame, accepts, redirect, wants_json};
use nuncio_engine::http::auth::is_forwarded;

/// The only public page.
pub const LOGIN: &str = "/login";

/// The HTML forms that work without a session. They only redirect, to a page that asks for the login.
const PUBLIC_FORMS: [&str; 3] = ["/find", "/suppression", "/logout"];

/// Static assets, which need no authentication.
pub const STYLE: &str = "/console.css";
pub const SCRIPT: &str = "/console.js";
pub const ICON: &str = "/console.svg";
const ASSETS: [&str; 3] = [STYLE, SCRIPT, ICON];

/// The Content Security Policy: only the assets above, no framing, and requests go to this origin only.
pub const CSP: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; \
                   form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

const SECURITY_HEADERS: [(HeaderName, &str); 7] = [
    (CONTENT_SECURITY_POLICY, CSP),
    (X_FRAME_OPTIONS, "DENY"),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    // Hides URLs from other sites. `no-referrer` would also blank the `Origin` header that the CSRF check needs.
    (REFERRER_POLICY, "same-origin"),
    (VARY, "accept, cookie"),
    (
        HeaderName::from_static("cross-origin-opener-policy"),
        "same-origin",
    ),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
];

/// Admits a request, runs its handler and renders the resulting page.
pub async fn guard(
    State(console): State<Arc<Console>>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let path = parts.uri.path().to_owned();
    let as_json = wants_json(&parts.headers);
    let mut user = None;
    let notice = console.take_notice(&mut parts).await;
    let (url, is_post) = (login::current_page(&parts), parts.method == Method::POST);
    let mut audit = console.audit_log.begin(&parts, from.ip());
    let result = match console.permits.try_acquire() {
        Err(_) => {
            let busy = "The console is busy. Try again in a few seconds.";
            Err(ConsoleError::new(StatusCode::SERVICE_UNAVAILABLE, busy))
        }
        Ok(_permit) => match console.admit(&parts, from, as_json).await {
            Ok(Admission::Public) => Ok(next.run(Request::from_parts(parts, body)).await),
            Ok(Admission::User(found)) => {
                parts.extensions.insert(found.clone());
                audit.user = Some(found.name.clone());
                user = Some(found);
                let is_action = !parts.method.is_safe() && path != "/find";
                // What a browser sends when its user reloads the page.
                if parts
                    .headers
                    .get(CACHE_CONTROL)
                    .is_some_and(|it| it == "no-cache" || it == "max-age=0")
                {
                    console.health.invalidate();
                }
                let response = next.run(Request::from_parts(parts, body)).await;
                if is_action {
                    console.health.invalidate();
                }
                Ok(response)
            }
            Ok(Admission::Login(response)) => Ok(response),
            Err(refusal) => Err(refusal),
        },
    };
    let mut response = result.unwrap_or_else(IntoResponse::into_response);
    if let Some(refusal) = explain_bare_status(&response) {
        response = refusal.into_response();
    }
    audit.finish(&response);
    if let Some(page) = response.extensions_mut().remove::<ConsolePage>() {
        let frame = PageFrame {
            user: user.as_ref(),
            url,
            is_post,
            notice,
            has_inbox: console.inbox.is_some(),
        };
        let mut shown = page.render(as_json, frame);
        let own = response.headers().iter();
        let own = own.filter(|(name, _)| **name != CONTENT_TYPE);
        let own: Vec<_> = own
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect();
        shown.headers_mut().extend(own);
        response = shown;
    }
    let is_asset = ASSETS.contains(&&*path);
    let headers = response.headers_mut();
    for (name, value) in SECURITY_HEADERS {
        // An email in the inbox has its own policy.
        headers
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
    let cache_control = if is_asset { "no-cache" } else { "no-store" };
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(cache_control));
    if response.status() == StatusCode::UNAUTHORIZED {
        let scheme = HeaderValue::from_static("Bearer");
        response.headers_mut().insert(WWW_AUTHENTICATE, scheme);
    }
    response
}

/// An error page for responses that inner layers return without one.
fn explain_bare_status(response: &Response) -> Option<ConsoleError> {
    let has_page = response.extensions().get::<ConsolePage>().is_some();
    let message = match response.status() {
        _ if has_page => return None,
        StatusCode::SERVICE_UNAVAILABLE => {
            "The request timed out. If it made a change, check whether that was applied before you retry."
        }
        StatusCode::METHOD_NOT_ALLOWED => "This URL does not support that HTTP method.",
        // A malformed path parameter, such as an id with letters.
        StatusCode::BAD_REQUEST => return Some(ConsoleError::not_found("There is no such page.")),
        _ => return None,
    };
    Some(ConsoleError::new(response.status(), message))
}

enum Admission {
    User(ConsoleUser),
    Public,
    /// The login form, or a redirect to it.
    Login(Response),
}

impl Console {
    async fn admit(
        &self,
        request: &Parts,
        from: SocketAddr,
        as_json: bool,
    ) -> Result<Admission, ConsoleError> {
        let path = request.uri.path();
        if ASSETS.contains(&path) {
            return Ok(Admission::Public);
        }
        let headers = &request.headers;
        if self.auth.is_open() && is_forwarded(request.version, headers) {
            return Err(ConsoleError::new(
                StatusCode::FORBIDDEN,
                "This request came through a proxy or in HTTP/1.0, and a console without tokens serves only local \
                 requests. Add a token with `nuncio token NAME --console act`, or set `console.proxy` if the proxy logs \
                 users in.",
            ));
        }
        let is_read_only = matches!(request.method, Method::GET | Method::HEAD);
        if !is_read_only && !csrf::is_same_origin(headers) {
            return Err(ConsoleError::new(
                StatusCode::FORBIDDEN,
                "Cross-site request rejected (CSRF protection); nothing was changed. If you use a proxy, it must \
                 forward the Host header.",
            ));
        }
        let key = self.signing_key.key().await?;
        let session = match cookie(headers) {
            Some(session) if !self.ledger.is_session_ended(session.id).await? => Some(session),
            Some(_) | None => None,
        };
        if let Some(user) = self.auth.authenticate(&key, headers, session, from.ip())? {
            return Ok(Admission::User(user));
        }
        let is_script = as_json || headers.contains_key(AUTHORIZATION);
        let is_public_form = request.method == Method::POST && PUBLIC_FORMS.contains(&path);
        if path == LOGIN || is_public_form && !is_script {
            return Ok(Admission::Public);
        }
        if is_script || !is_read_only && !accepts(headers, "text/html") {
            return Err(ConsoleError::new(
                StatusCode::UNAUTHORIZED,
                "Log in first, or send a token: Authorization: Bearer TOKEN.",
            ));
        }
        let then = login::current_page(request);
        Ok(Admission::Login(if is_read_only {
            redirect(&href(LOGIN, &[("then", &then)]))
        } else {
            login::refusal(
                self,
                Some(&then),
                "Your session has ended, and nothing was changed. Log in, and submit the form again.",
            )
        }))
    }
}
