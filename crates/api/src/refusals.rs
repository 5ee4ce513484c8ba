//! Passes error responses to the [`RefusalLog`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{Request, State};
use axum::http::header::ORIGIN;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;

use super::problem::Problem;
use super::{BATCH, EVENT, NOTIFICATIONS, SEARCH};
use nuncio_engine::intake::refusals::{Refusal, RefusalLog, fingerprint};

/// An extension of a response: its problem, or those of the messages in its array.
#[derive(Clone)]
pub(super) struct Problems(pub(super) Vec<Problem>);

pub(super) async fn record(
    State(log): State<Arc<RefusalLog>>,
    request: Request,
    next: Next,
) -> Response {
    let is_post = request.method() == Method::POST;
    let is_delete = request.method() == Method::DELETE;
    // Without tokens, any web page can make a browser post here.
    let is_browser = request.headers().contains_key(ORIGIN);
    let is_search = request.uri().path() == SEARCH;
    let is_send = is_post && [NOTIFICATIONS, BATCH, EVENT].contains(&request.uri().path());
    let identifying = ["content-length", "idempotency-key", "ce-id"];
    let of_request = fingerprint(identifying.map(|name| request.headers().get(name)));
    let mut at = Instant::now();
    let mut response = next.run(request).await;
    let status = response.status();
    // An array's refusals must not seem to follow its accepted messages, which the database's clock has dated.
    if status.is_success() {
        at = at.checked_sub(Duration::from_secs(1)).unwrap_or(at);
    }
    let problems = match response.extensions_mut().remove::<Problems>() {
        // The normal response to a query for an unknown key.
        _ if status == StatusCode::NOT_FOUND && !is_post => Vec::new(),
        // And to the cancellation of a login code that was typed.
        _ if status == StatusCode::CONFLICT && is_delete => Vec::new(),
        Some(Problems(problems)) => problems,
        None if status.is_client_error() => {
            let detail = "the path, the method or the query is invalid";
            vec![Problem::new(status, "bad_request", detail)]
        }
        None => Vec::new(),
    };
    for problem in problems {
        if is_send {
            log.count_if_unstored(problem.reason);
        }
        let refusal = Refusal {
            protocol: "http",
            code: problem.status.as_u16(),
            reason: problem.reason,
            loses_message: problem.is_permanent() && !is_browser && !is_search,
            caller: problem.caller,
            channel: problem.channel,
        };
        // The rules that page count messages and people, and a stranger must not reach them.
        if problem.status == StatusCode::UNAUTHORIZED {
            log.record(refusal, 1, None, None, &problem.detail);
            continue;
        }
        let message = problem.fingerprint.unwrap_or(of_request);
        let person = problem.person.fingerprint_or(message);
        log.record(refusal, 1, Some((message, at)), person, &problem.detail);
    }
    response
}
