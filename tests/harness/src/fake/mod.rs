//! A fake HTTP service that records accepted messages and can inject faults.

pub mod infobip;
pub mod postmark;

use std::collections::{HashSet, VecDeque};
use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use reqwest::header::HeaderMap;
use serde_json::Value;
use tokio::net::TcpListener;
use url::Url;

/// A request that the fake received.
pub struct FakeRequest {
    pub method: String,
    /// Without the query.
    pub path: String,
    /// Decoded, in order.
    pub query: Vec<(String, String)>,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl FakeRequest {
    /// Whether it is the test that a starting worker makes at Postmark, SES, SendGrid, Twilio or Infobip.
    pub fn is_credentials_test(&self) -> bool {
        ["/server", "/v2/email/account", "/v3/scopes"].contains(&&*self.path)
            || self.query_param("PageSize") == "1"
            || self.path == "/sms/3/logs" && self.query_param("limit") == "1"
    }

    /// A header's value, or an empty string.
    pub fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.map_or("", |value| value.to_str().expect("a header in ASCII"))
    }

    /// The first value of a query parameter, or an empty string.
    pub fn query_param(&self, name: &str) -> &str {
        let pair = self.query.iter().find(|(key, _)| key == name);
        pair.map_or("", |(_, value)| value)
    }

    /// The body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("the body is JSON")
    }

    /// The body as a form.
    pub fn form(&self) -> Vec<(String, String)> {
        url::form_urlencoded::parse(&self.body)
            .into_owned()
            .collect()
    }
}

/// The fake's response.
pub struct Reply {
    pub status: u16,
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
    /// Awaited in order before the response is sent.
    waits: Vec<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
}

impl Reply {
    pub fn json(status: u16, body: Value) -> Self {
        Self::text(status, &body.to_string())
    }

    pub fn text(status: u16, body: &str) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: body.to_owned(),
            waits: Vec::new(),
        }
    }

    /// Withholds the response until `event`, which is dropped if the client disconnects.
    pub fn after(mut self, event: impl Future<Output = ()> + Send + Sync + 'static) -> Self {
        self.waits.push(Box::pin(event));
        self
    }

    pub fn delayed(self, latency: Duration) -> Self {
        if latency.is_zero() {
            return self;
        }
        self.after(async move { tokio::time::sleep(latency).await })
    }

    pub fn header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }
}

/// A message that the service accepted and will deliver.
#[derive(Clone, Debug, PartialEq)]
pub struct AcceptedMessage {
    /// The service's id for it.
    pub id: String,
    /// Our reference, where the request carried one.
    pub reference: String,
    pub to: String,
    /// The parsed request.
    pub request: Value,
}

/// The service's state.
#[derive(Default)]
pub struct ServiceState {
    /// Accepted messages, one entry per delivery.
    pub accepted: Vec<AcceptedMessage>,
    /// How many of the latest messages are not in the log yet.
    pub log_lag: usize,
    /// Keys of requests that were rejected as busy.
    pub busy: HashSet<String>,
    /// Keys of requests that were dropped as repeats.
    pub duplicates: Vec<String>,
    /// Faults for the next requests, in order.
    faults: VecDeque<Fault>,
}

impl ServiceState {
    /// Accepts a message and returns its id.
    pub fn accept(&mut self, reference: &str, to: &str, request: Value) -> String {
        let id = format!("id-{}", self.accepted.len() + 1);
        self.accepted.push(AcceptedMessage {
            id: id.clone(),
            reference: reference.to_owned(),
            to: to.to_owned(),
            request,
        });
        id
    }

    /// The messages that are visible in the log.
    pub fn log(&self) -> &[AcceptedMessage] {
        &self.accepted[..self.accepted.len().saturating_sub(self.log_lag)]
    }
}

/// A fault injected into one request.
pub enum Fault {
    /// The connection closes without the request being processed.
    LoseRequest,
    /// The request is processed, and the connection closes before the response.
    LoseResponse,
    /// The request is processed, but an intermediary returns this response.
    ReplaceResponse(Reply),
    /// The request is not processed, and gets this response.
    Refuse(Reply),
}

/// Implements one vendor's API.
type Handler = dyn Fn(&mut ServiceState, &FakeRequest) -> Reply + Send + Sync;

/// A fake service on its own port.
#[derive(Clone)]
pub struct Fake {
    /// Replaces the vendor's base URL.
    pub url: Url,
    state: Arc<Mutex<ServiceState>>,
}

impl Fake {
    /// Starts the server, which stops with the test's runtime.
    pub async fn serve(
        handler: impl Fn(&mut ServiceState, &FakeRequest) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.expect("there is a free port");
        let address = listener.local_addr().expect("it has an address");
        let state = Arc::<Mutex<ServiceState>>::default();
        let (handler, shared): (Arc<Handler>, _) = (Arc::new(handler), state.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (handler, state) = (handler.clone(), shared.clone());
                let service =
                    service_fn(move |request| respond(request, handler.clone(), state.clone()));
                // Errors come from injected faults that close the connection.
                let connection =
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                tokio::spawn(async { drop(connection.await) });
            }
        });
        Self {
            url: format!("http://{address}").parse().expect("a URL"),
            state,
        }
    }

    /// Queues a fault for the next request that is no credentials test.
    pub fn inject(&self, fault: Fault) {
        self.state().faults.push_back(fault);
    }

    /// Locks the service's state.
    pub fn state(&self) -> MutexGuard<'_, ServiceState> {
        self.state.lock().expect("no handler panicked")
    }
}

async fn respond(
    request: hyper::Request<Incoming>,
    handler: Arc<Handler>,
    state: Arc<Mutex<ServiceState>>,
) -> io::Result<hyper::Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    let query = head.uri.query().unwrap_or_default();
    let seen = FakeRequest {
        method: head.method.to_string(),
        path: head.uri.path().to_owned(),
        query: url::form_urlencoded::parse(query.as_bytes())
            .into_owned()
            .collect(),
        headers: head.headers,
        body,
    };
    let reply = process(&seen, &*handler, &state)?;
    for event in reply.waits {
        event.await;
    }
    let mut response = hyper::Response::builder().status(reply.status);
    for (name, value) in reply.headers {
        response = response.header(name, value);
    }
    let body = Full::new(Bytes::from(reply.body));
    Ok(response.body(body).expect("a valid response"))
}

fn process(
    request: &FakeRequest,
    handler: &Handler,
    state: &Mutex<ServiceState>,
) -> io::Result<Reply> {
    let mut state = state.lock().expect("no handler panicked");
    let fault = (!request.is_credentials_test()).then(|| state.faults.pop_front());
    match fault.flatten() {
        None => Ok(handler(&mut state, request)),
        Some(Fault::Refuse(reply)) => Ok(reply),
        Some(Fault::LoseRequest) => Err(io::Error::other("the request is lost")),
        Some(Fault::LoseResponse) => {
            handler(&mut state, request);
            Err(io::Error::other("the response is lost"))
        }
        Some(Fault::ReplaceResponse(reply)) => {
            handler(&mut state, request);
            Ok(reply)
        }
    }
}
