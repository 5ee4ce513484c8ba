//! Routes and connection handling. Uses hyper directly, since axum's server cannot close a connection without a
//! response.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, State};
use axum::response::Response;
use axum::routing::{any, get, post, put};
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use super::args::Settings;
use super::embedded::SendObserver;
use super::plan::FaultPlan;
use super::receipts::ReceiptQueue;
use super::response::{bad_request, ok};
use super::state::Sandbox;
use super::{foreign, inspect, listing, log, receipts, send};

/// Out of file descriptors, most likely: wait for some to be closed.
const ACCEPT_AGAIN: Duration = Duration::from_millis(50);

/// More than the largest email that a channel takes, as JSON.
const MAX_BODY_BYTES: usize = 128 << 20;

/// Serves a sandbox until `shutdown`. The caller owns the socket and the stop signal. On shutdown
/// open requests are cut, as by a provider that dies.
///
/// # Errors
///
/// [`io::ErrorKind::InvalidInput`] if the fault plan in the settings is invalid.
#[nuncio_runtime::boxed]
pub async fn serve(
    listener: TcpListener,
    settings: Settings,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let routes = provider_routes().merge(other_routes());
    let (_, serving) = start(listener, settings, routes, None, shutdown)?;
    serving.await;
    Ok(())
}

/// Returns a new sandbox, and the future that serves it.
pub(super) fn start(
    listener: TcpListener,
    settings: Settings,
    routes: Router<Arc<Sandbox>>,
    observer: Option<SendObserver>,
    shutdown: CancellationToken,
) -> io::Result<(Arc<Sandbox>, impl Future<Output = ()>)> {
    let (queue, queued) = ReceiptQueue::new(settings.webhook.clone());
    let sandbox = Sandbox::new(settings, queue, observer)
        .map(Arc::new)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    let router = routes.with_state(sandbox.clone());
    let mut tasks = JoinSet::new();
    tasks.spawn(receipts::post_all(sandbox.clone(), queued));
    Ok((sandbox, accept(listener, router, tasks, shutdown)))
}

async fn accept(
    listener: TcpListener,
    router: Router,
    mut tasks: JoinSet<()>,
    shutdown: CancellationToken,
) {
    loop {
        tokio::select! {
            () = shutdown.cancelled() => break,
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    tasks.spawn(connection(stream, router.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "sandbox cannot accept a connection");
                    tokio::time::sleep(ACCEPT_AGAIN).await;
                }
            },
            Some(_) = tasks.join_next() => {}
        }
    }
    tasks.shutdown().await;
}

async fn connection(stream: TcpStream, router: Router) {
    // Without it responses wait for the client's delayed ACK; a failure only costs that time.
    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        let router = router.clone();
        async move {
            let Ok(response) = router.oneshot(request.map(Body::new)).await;
            if is_cut(&response) {
                Err(Broken)
            } else {
                Ok(response)
            }
        }
    });
    // An error is a fault that was asked for, or a client that went away.
    let _ = http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

pub(super) fn provider_routes() -> Router<Arc<Sandbox>> {
    Router::new()
        .route("/send", post(send::send))
        .route("/log", get(log::log))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
}

fn other_routes() -> Router<Arc<Sandbox>> {
    Router::new()
        .route("/messages", get(listing::messages))
        .route("/foreign", post(foreign::add))
        .route("/receipts", put(receipts::put_webhook))
        .route("/counts", get(inspect::counts))
        .route("/arrivals", get(inspect::arrivals))
        .route("/requests", get(inspect::requests))
        .route("/faults", get(faults).put(put_faults))
        .route("/release", post(release))
        .route("/reset", post(reset))
        .route("/redirected", any(redirected))
}

async fn faults(State(sandbox): State<Arc<Sandbox>>) -> Response {
    ok(&sandbox.plan().settings.plan)
}

async fn put_faults(State(sandbox): State<Arc<Sandbox>>, body: Bytes) -> Response {
    let plan = match serde_json::from_slice::<FaultPlan>(&body) {
        Ok(plan) => plan,
        Err(error) => return bad_request(&error.to_string()),
    };
    match sandbox.put_plan(plan) {
        Ok(()) => faults(State(sandbox)).await,
        Err(error) => bad_request(&error.to_string()),
    }
}

async fn release(State(sandbox): State<Arc<Sandbox>>) -> Response {
    ok(&json!({"released": sandbox.gate.open()}))
}

async fn reset(State(sandbox): State<Arc<Sandbox>>) -> Response {
    sandbox.reset();
    ok(&json!({"status": "reset"}))
}

/// Where `redirect` points. Following it turns a POST into a GET that "succeeds".
async fn redirected(State(sandbox): State<Arc<Sandbox>>) -> Response {
    sandbox.tally.redirects_followed.add();
    ok(&json!({"status": "accepted", "id": "redirected"}))
}

/// Marks a response that must not be sent: its connection is closed instead.
#[derive(Debug, Clone, Copy)]
struct Cut;

/// No response at all.
pub(super) fn cut() -> Response {
    let mut response = Response::new(Body::empty());
    response.extensions_mut().insert(Cut);
    response
}

pub(super) fn is_cut(response: &Response) -> bool {
    response.extensions().get::<Cut>().is_some()
}

/// Breaks the connection on purpose.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("connection broken on purpose")]
pub(super) struct Broken;
