//! A fake HTTP service that records accepted messages and can inject faults.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard};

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
pub struct Seen {
    pub method: String,
    /// Without the query.
    pub path: String,
    /// Decoded, in order.
    pub query: Vec<(String, String)>,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Seen {
    /// A header's value, or an empty string.
    pub fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.map_or("", |value| value.to_str().expect("a header in ASCII"))
    }

    /// The first value of a query parameter, or an empty string.
    pub fn asked(&self, name: &str) -> &str {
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
        }
    }

    pub fn header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }
}

/// A message that the service accepted and will deliver.
#[derive(Clone, Debug, PartialEq)]
pub struct Taken {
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
pub struct Book {
    /// Accepted messages, one entry per delivery.
    pub taken: Vec<Taken>,
    /// How many of the latest messages are not in the log yet.
    pub log_lags: usize,
    /// Keys of requests that were rejected as busy.
    pub busy: HashSet<String>,
    /// Faults for the next requests, in order.
    faults: VecDeque<Fault>,
}

impl Book {
    /// Accepts a message and returns its id.
    pub fn take(&mut self, reference: &str, to: &str, request: Value) -> String {
        let id = format!("id-{}", self.taken.len() + 1);
        self.taken.push(Taken {
            id: id.clone(),
            reference: reference.to_owned(),
            to: to.to_owned(),
            request,
        });
        id
    }

    /// The messages that are visible in the log.
    pub fn log(&self) -> &[Taken] {
        &self.taken[..self.taken.len().saturating_sub(self.log_lags)]
    }
}

/// A fault injected into one request.
pub enum Fault {
    /// The connection closes without the request being processed.
    LoseRequest,
    /// The request is processed, and the connection closes before the response.
    LoseAnswer,
    /// The request is processed, but an intermediary returns this response.
    AnswerInstead(Reply),
    /// The request is not processed, and gets this response.
    Refuse(Reply),
}

/// Implements one vendor's API.
type Handler = dyn Fn(&mut Book, &Seen) -> Reply + Send + Sync;

/// A fake service on its own port.
#[derive(Clone)]
pub struct Fake {
    /// Replaces the vendor's base URL.
    pub url: Url,
    book: Arc<Mutex<Book>>,
}

impl Fake {
    /// Starts the server, which stops with the test's runtime.
    pub async fn serve(
        handler: impl Fn(&mut Book, &Seen) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.expect("there is a free port");
        let address = listener.local_addr().expect("it has an address");
        let book = Arc::<Mutex<Book>>::default();
        let (handler, books): (Arc<Handler>, _) = (Arc::new(handler), book.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (handler, book) = (handler.clone(), books.clone());
                let service =
                    service_fn(move |request| respond(request, handler.clone(), book.clone()));
                // Errors come from injected faults that close the connection.
                let connection =
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                tokio::spawn(async { drop(connection.await) });
            }
        });
        Self {
            url: format!("http://{address}").parse().expect("a URL"),
            book,
        }
    }

    /// Queues a fault for the next request.
    pub fn next(&self, fault: Fault) {
        self.book().faults.push_back(fault);
    }

    /// Locks the service's state.
    pub fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().expect("no handler panicked")
    }
}

async fn respond(
    request: hyper::Request<Incoming>,
    handler: Arc<Handler>,
    book: Arc<Mutex<Book>>,
) -> io::Result<hyper::Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    let query = head.uri.query().unwrap_or_default();
    let seen = Seen {
        method: head.method.to_string(),
        path: head.uri.path().to_owned(),
        query: url::form_urlencoded::parse(query.as_bytes())
            .into_owned()
            .collect(),
        headers: head.headers,
        body,
    };
    let mut book = book.lock().expect("no handler panicked");
    let reply = match book.faults.pop_front() {
        None => handler(&mut book, &seen),
        Some(Fault::Refuse(reply)) => reply,
        Some(Fault::LoseRequest) => return Err(io::Error::other("the request is lost")),
        Some(Fault::LoseAnswer) => {
            handler(&mut book, &seen);
            return Err(io::Error::other("the response is lost"));
        }
        Some(Fault::AnswerInstead(reply)) => {
            handler(&mut book, &seen);
            reply
        }
    };
    let mut response = hyper::Response::builder().status(reply.status);
    for (name, value) in reply.headers {
        response = response.header(name, value);
    }
    let body = Full::new(Bytes::from(reply.body));
    Ok(response.body(body).expect("a valid response"))
}
