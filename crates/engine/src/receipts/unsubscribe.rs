//! One-click unsubscribe (RFC 8058). Only POST changes anything, because mail scanners follow links.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, REFERRER_POLICY};
use axum::http::{Method, StatusCode};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;

use nuncio_ledger::suppression::unsubscribe::UnsubscribeToken;
use nuncio_ledger::{Ledger, LedgerError};

const PAGE: &str = include_str!("unsubscribe.html");

const BUTTON: &str = r#"<form method="post"><button name="List-Unsubscribe" value="One-Click">Unsubscribe</button></form>"#;

pub(super) fn routes(ledger: Ledger) -> Router {
    Router::new()
        .route("/unsubscribe/{token}", get(serve).post(serve))
        // Link editors append a slash to `https://` and the marker.
        .route("/unsubscribe/{token}/", get(serve).post(serve))
        .with_state(ledger)
}

/// The body is not read: the signed token alone authorizes the request.
async fn serve(
    State(ledger): State<Ledger>,
    method: Method,
    Path(token): Path<String>,
) -> Response {
    let (status, content) = respond(&ledger, &method, &token)
        .await
        .unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot serve an unsubscribe link");
            let content = "<p>Your request was not saved. Please try again in a few minutes.</p>";
            (StatusCode::SERVICE_UNAVAILABLE, content.to_owned())
        });
    let headers = [
        (CACHE_CONTROL, "no-store"),
        (REFERRER_POLICY, "no-referrer"),
        (
            CONTENT_SECURITY_POLICY,
            "default-src 'none'; style-src 'unsafe-inline'; form-action 'self'; frame-ancestors 'none'",
        ),
    ];
    (status, headers, Html(PAGE.replace("CONTENT", &content))).into_response()
}

async fn respond(
    ledger: &Ledger,
    method: &Method,
    token: &str,
) -> Result<(StatusCode, String), LedgerError> {
    // In text without spaces, a mail program may take the following words for part of the link.
    let token = token.split(|c: char| !c.is_ascii()).next().unwrap_or(token);
    let key = ledger.key_for_rows().await?;
    let Some(token) = key.and_then(|key| UnsubscribeToken::decode(&key, token)) else {
        let content = "<p>This link is not valid. Check that it was copied completely.</p>";
        return Ok((StatusCode::NOT_FOUND, content.to_owned()));
    };
    // Signed by us, and only a-z, 0-9 and hyphens, so it needs no escaping.
    let category = &token.category;
    if *method == Method::POST {
        ledger.unsubscribe(&token).await?;
    } else if !ledger.is_unsubscribed(&token).await? {
        let content =
            format!("<p>Stop receiving <b>{category}</b> emails from this sender?</p>{BUTTON}");
        return Ok((StatusCode::OK, content));
    }
    Ok((
        StatusCode::OK,
        format!("<p>You are unsubscribed from <b>{category}</b> emails.</p>"),
    ))
}
