//! Network faults between caller and provider: lost requests, and lost or corrupted responses.

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use tokio::time::sleep;

use super::fault::Fault;
use super::response::{content_type, failed, html, refused, retry_after};
use super::server::{Broken, cut};
use super::state::{Clock, http_date, micros};

/// What a fault does between caller and provider.
pub(super) enum NetworkFault {
    /// Nothing: there is no fault, or it is in the provider.
    Open,
    /// The request gets no further. The provider never sees it, and no key remembers it.
    Stopped(Response),
    /// The provider decides and remembers, and the caller gets this instead of its response.
    Replaced(fn() -> Response),
}

impl NetworkFault {
    pub(super) fn of(fault: Fault, clock: &Clock) -> Self {
        match fault {
            Fault::Drop => Self::Stopped(cut()),
            Fault::Refuse503 => Self::Stopped(retry_after(
                refused(StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
                "1",
            )),
            Fault::Fail500 => Self::Stopped(failed()),
            Fault::Throttle(time) => {
                // Whole seconds, rounded up.
                let seconds = time.as_secs() + u64::from(time.subsec_nanos() > 0);
                Self::Stopped(throttled(&seconds.to_string()))
            }
            Fault::ThrottleDate(time) => {
                let date = http_date(clock.now_us().saturating_add(micros(time)));
                Self::Stopped(throttled(&date))
            }
            Fault::Unauthorized => Self::Stopped(refused(StatusCode::UNAUTHORIZED, "unauthorized")),
            Fault::Forbidden => Self::Stopped(refused(StatusCode::FORBIDDEN, "forbidden")),
            Fault::Redirect => Self::Stopped(redirect()),
            Fault::CutAfterAccept => Self::Replaced(cut),
            Fault::AcceptThen500 | Fault::AcceptThen500Forget => Self::Replaced(failed),
            Fault::AcceptThen502 => Self::Replaced(|| html(StatusCode::BAD_GATEWAY)),
            Fault::AcceptThen504 => Self::Replaced(|| html(StatusCode::GATEWAY_TIMEOUT)),
            Fault::Endless => Self::Replaced(endless),
            Fault::Flood => Self::Replaced(flood),
            Fault::Empty200 => {
                Self::Replaced(|| content_type(Response::new(Body::empty()), "application/json"))
            }
            Fault::Html200 => Self::Replaced(|| html(StatusCode::OK)),
            Fault::Garbage => Self::Replaced(garbage),
            Fault::WrongLength => Self::Replaced(wrong_length),
            Fault::Ok
            | Fault::Fail500Cached
            | Fault::Slow(_)
            | Fault::SlowAccept(_)
            | Fault::Hang
            | Fault::HangBefore
            | Fault::ErrorIn200
            | Fault::NulInBody
            | Fault::Lying2xx
            | Fault::RetryAfterIn202
            | Fault::Bounce
            | Fault::BadNumber
            | Fault::Twice => Self::Open,
        }
    }
}

fn throttled(after: &str) -> Response {
    retry_after(refused(StatusCode::TOO_MANY_REQUESTS, "throttled"), after)
}

fn redirect() -> Response {
    let mut response = refused(StatusCode::FOUND, "moved");
    let to = HeaderValue::from_static("/redirected");
    response.headers_mut().insert(header::LOCATION, to);
    response
}

/// Sends a byte often enough that a read timeout never fires.
const DRIP: Duration = Duration::from_millis(400);
/// Time for the first bytes to leave before the connection breaks.
const BREAK: Duration = Duration::from_millis(20);
/// One chunk of a flood.
const FLOOD: Bytes = Bytes::from_static(&[b'x'; 16 * 1024]);

/// 200 and the right headers, then one byte every 400 ms for ever.
fn endless() -> Response {
    streamed(stream::unfold((), async |()| {
        sleep(DRIP).await;
        Some((Ok(Bytes::from_static(b" ")), ()))
    }))
}

/// 200, then as many bytes as the client takes.
fn flood() -> Response {
    streamed(stream::repeat_with(|| Ok(FLOOD)))
}

/// The start of a response, announced as longer than it is; then the connection closes.
fn wrong_length() -> Response {
    let start = Bytes::from_static(br#"{"status":"accepted","#);
    let announced = HeaderValue::from(start.len() + 512);
    let end = async {
        sleep(BREAK).await;
        Err(Broken)
    };
    let mut response = streamed(stream::iter([Ok(start)]).chain(stream::once(end)));
    *response.status_mut() = StatusCode::ACCEPTED;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_LENGTH, announced);
    response
}

fn streamed(body: impl Stream<Item = Result<Bytes, Broken>> + Send + 'static) -> Response {
    content_type(Response::new(Body::from_stream(body)), "application/json")
}

/// 202 with invalid UTF-8, labelled as JSON.
fn garbage() -> Response {
    let bytes = Bytes::from_static(&[0xff, 0xfe, 0x00, b'{', 0x80, 0xc3, 0x28]);
    let mut response = Response::new(Body::from(bytes));
    *response.status_mut() = StatusCode::ACCEPTED;
    content_type(response, "application/json")
}
