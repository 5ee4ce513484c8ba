//! Timeouts and eviction, over in-memory connections.

use axum::Router;
use axum::routing::get;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::Notify;

use super::*;
use crate::http::shared::SharedListeners;

const NEVER: Duration = Duration::from_hours(1);
const SHORT: Duration = Duration::from_millis(1);

/// Only a failing test waits this long.
const LONG: Duration = Duration::from_mins(1);

const GET: &str = "GET / HTTP/1.1\r\n\r\n";
const HELD: &str = "GET /held HTTP/1.1\r\n\r\n";
const HALF_HEADERS: &str = "GET / HTTP/1.1\r\nHost:";
const HALF_BODY: &str = "POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\n{";

struct Server {
    connections: Arc<Connections>,
    /// Lets one request to `/held` respond.
    release: Arc<Notify>,
    stop: CancellationToken,
    /// The routes of other listeners on its address.
    shared: Router,
}

impl Server {
    fn new(capacity: usize, header_timeout: Duration, idle_timeout: Duration) -> Self {
        let connections = Connections {
            header_timeout,
            idle_timeout,
            ..Connections::new(capacity, ConnectionMetrics::default())
        };
        Self {
            connections: Arc::new(connections),
            release: Arc::default(),
            stop: CancellationToken::new(),
            shared: Router::new(),
        }
    }

    /// Waits to be admitted, with `sent` already on the wire.
    async fn connect(&self, sent: &str) -> DuplexStream {
        let (mut client, stream) = duplex(1 << 20);
        client.write_all(sent.as_bytes()).await.unwrap();
        let permit = timeout(LONG, self.connections.admit()).await.unwrap();
        let release = self.release.clone();
        let part = self.release.clone();
        let stream_body = move || async move {
            Body::from_stream(futures_util::stream::once(async move {
                part.notified().await;
                Ok::<_, Infallible>("the end")
            }))
        };
        let routes = self
            .shared
            .clone()
            .route("/stream", get(stream_body))
            .route("/", get(async || ()).post(async |_: Bytes| ()))
            .route("/large", get(async || vec![0_u8; 2 << 20]))
            .route(
                "/held",
                get(move || async move { release.notified().await }),
            );
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let serving =
            self.connections
                .clone()
                .serve(stream, peer, permit, routes, self.stop.clone());
        tokio::spawn(serving);
        client
    }

    /// Connections closed after a timeout, and at the limit.
    fn closed(&self) -> (u64, u64) {
        let metrics = &self.connections.metrics;
        (metrics.timed_out.get(), metrics.evicted.get())
    }
}

async fn read_until_closed(mut client: DuplexStream) -> String {
    let mut text = String::new();
    let read = timeout(LONG, client.read_to_string(&mut text)).await;
    read.expect("the server closes the connection").unwrap();
    text
}

async fn status(client: &mut DuplexStream) -> String {
    let mut line = [0; 12];
    let read = timeout(LONG, client.read_exact(&mut line)).await;
    read.expect("a response").unwrap();
    String::from_utf8_lossy(&line[9..]).into_owned()
}

#[tokio::test]
async fn a_connection_without_complete_headers_times_out() {
    let server = Server::new(8, SHORT, NEVER);
    for sent in ["", HALF_HEADERS] {
        assert_eq!(read_until_closed(server.connect(sent).await).await, "");
    }
    assert_eq!(server.closed(), (2, 0));
    assert_eq!(server.connections.metrics.open.get(), 0);
}

#[tokio::test]
async fn a_streamed_response_may_outlast_the_idle_timeout() {
    let server = Server::new(8, NEVER, SHORT);
    let mut download = server.connect("GET /stream HTTP/1.1\r\n\r\n").await;
    assert_eq!(status(&mut download).await, "200");
    // A later connection has timed out, so the timeout has passed.
    read_until_closed(server.connect(GET).await).await;
    server.release.notify_one();
    assert!(read_until_closed(download).await.contains("the end"));
}

#[tokio::test]
async fn an_idle_connection_times_out_but_a_slow_handler_does_not() {
    let server = Server::new(8, NEVER, SHORT);
    let mut held = server.connect(HELD).await;
    let idle = read_until_closed(server.connect(GET).await).await;
    assert!(idle.starts_with("HTTP/1.1 200"), "{idle}");
    server.release.notify_one();
    assert_eq!(status(&mut held).await, "200");
}

#[tokio::test]
async fn a_full_listener_evicts_a_stalled_client_and_keeps_a_request_in_progress() {
    let unread_response = "GET /large HTTP/1.1\r\n\r\n";
    for sent in ["", HALF_HEADERS, HALF_BODY, GET, unread_response] {
        let server = Server::new(2, NEVER, NEVER);
        let mut held = server.connect(HELD).await;
        let stalled = server.connect(sent).await;
        // Both have now read what was sent.
        tokio::task::yield_now().await;
        assert_eq!(status(&mut server.connect(GET).await).await, "200");
        read_until_closed(stalled).await;
        server.release.notify_one();
        assert_eq!(status(&mut held).await, "200", "{sent}");
        assert_eq!(server.closed(), (0, 1), "{sent}");
    }
}

#[tokio::test]
async fn a_busy_full_listener_asks_the_next_client_that_it_responds_to_to_close() {
    let server = Server::new(1, NEVER, NEVER);
    let held = server.connect(HELD).await;
    let release = async { server.release.notify_one() };
    let (mut next, ()) = tokio::join!(server.connect(GET), release);
    let response = read_until_closed(held).await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert!(response.contains("connection: close"), "{response}");
    assert_eq!(status(&mut next).await, "200");
}

#[tokio::test]
async fn shutdown_closes_idle_connections_and_completes_requests() {
    let server = Server::new(8, NEVER, NEVER);
    let mut held = server.connect(HELD).await;
    let mut idle = server.connect(GET).await;
    assert_eq!(status(&mut idle).await, "200");
    server.stop.cancel();
    read_until_closed(idle).await;
    server.release.notify_one();
    assert_eq!(status(&mut held).await, "200");
}

#[tokio::test]
async fn oversized_headers_are_refused() {
    let server = Server::new(1, NEVER, NEVER);
    let request = format!(
        "GET / HTTP/1.1\r\nCookie: {}\r\n\r\n",
        "a".repeat(3 * MAX_BUFFER_BYTES)
    );
    assert_eq!(status(&mut server.connect(&request).await).await, "431");
}

#[tokio::test]
async fn on_a_shared_address_a_full_listener_leaves_room_for_the_others() {
    let mut server = Server::new(1, NEVER, NEVER);
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    let mut shared = SharedListeners::new(Some(address));
    let (stop, entered) = (CancellationToken::new(), Arc::new(Notify::new()));
    let mut serving = Vec::new();
    for prefix in ["/a/", "/b/"] {
        let connections = Arc::new(Connections::new(1, ConnectionMetrics::default()));
        let listener = shared
            .mount(address, vec![prefix.into()], connections)
            .unwrap();
        let (release, entered) = (server.release.clone(), entered.clone());
        let hold = move || async move {
            entered.notify_one();
            release.notified().await;
        };
        let routes = Router::new()
            .route("/a/held", get(hold))
            .route("/b/", get(async || ()));
        serving.push(tokio::spawn(listener.serve(routes, stop.clone())));
    }
    server.shared = shared.into_routes();
    let request = async |path: &str| {
        server
            .connect(&format!("GET {path} HTTP/1.1\r\n\r\n"))
            .await
    };

    let mut held = request("/a/held").await;
    timeout(LONG, entered.notified()).await.unwrap();
    for (path, expected) in [("/a/", "503"), ("/b/", "200"), ("/", "200"), ("/c/", "404")] {
        assert_eq!(status(&mut request(path).await).await, expected, "{path}");
    }

    stop.cancel();
    for task in serving {
        task.await.unwrap().unwrap();
    }
    assert_eq!(status(&mut request("/b/").await).await, "503");
    server.release.notify_one();
    assert_eq!(status(&mut held).await, "200");
}
