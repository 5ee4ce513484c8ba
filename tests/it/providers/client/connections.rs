//! Connections that fail to open or close unexpectedly.

use std::net::SocketAddr;

use nuncio::domain::message::identity::notification_id;
use nuncio::domain::message::notification::{Content, Notification};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::provider::client::{Client, RequestFailure};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use crate::harness::wording::normalize;
use crate::harness::{Channel, Supports, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn loopback_requests_never_use_a_proxy() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = proxy.local_addr().expect("bound").to_string();
    let proxied = [
        ("HTTP_PROXY", format!("http://{address}")),
        ("http_proxy", format!("http://{address}")),
        ("NO_PROXY", String::new()),
        ("no_proxy", String::new()),
    ];
    let mut worker = world.spawn_with(&config, &[], &proxied);
    worker.ready().await;
    world.publisher(&config).await.send("sms", "order-1").await;
    let rows = tokio::select! {
        rows = world.wait_until_terminal(1) => rows,
        _ = proxy.accept() => panic!("the credentials were sent to the proxy"),
    };
    assert_eq!(rows[0].phase, Phase::Sent);
    worker.stop().await;
}

#[tokio::test]
async fn startup_without_ca_certificates_reports_what_is_missing() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let none = [
        ("SSL_CERT_FILE", "/dev/null".to_owned()),
        ("SSL_CERT_DIR", String::new()),
    ];
    let ended = world.spawn_with(&config, &[], &none).ended().await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    let error = ended.stderr.lines().last().unwrap_or_default();
    insta::assert_snapshot!(normalize(error), @"nuncio: TLS cannot be set up (unexpected error: No CA certificates were loaded from the system): install CA certificates (the package ca-certificates), or set SSL_CERT_FILE to a CA bundle");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_connection_is_certainly_not_sent_and_is_retried() {
    let world = World::new().await;
    let free = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = free.local_addr().expect("bound");
    drop(free);
    let channel = |name, policy| Channel::new(name, policy, Supports::Nothing).provider_at(address);
    let config = world
        .config()
        .channel(channel("once", AtMostOnce))
        .channel(channel("again", AtLeastOnce));
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    for name in ["once", "again"] {
        publisher.send(name, "order-1").await;
    }
    for name in ["once", "again"] {
        let tried = |row: &crate::harness::Row| {
            row.phase == Phase::Queued && row.attempt >= 2 && row.last_text.is_some()
        };
        let row = world
            .wait_for_row("was tried twice", name, "order-1", tried)
            .await;
        assert_eq!(row.doubt_since, None, "{row:#?}");
        let error = row.last_text.expect("an error text");
        assert!(error.contains("refused"), "{error}");
    }
    // Start forwarding the port to the sandbox.
    let listener = TcpListener::bind(address).await.expect("still free");
    let sandbox = world.sandbox.address;
    let forwarder = tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(sandbox)
                .await
                .expect("the sandbox is listening");
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    let rows = world.wait_until_terminal(2).await;
    assert!(
        rows.iter()
            .all(|row| row.phase == Phase::Sent && row.generation == 1),
        "{rows:#?}"
    );
    worker.stop().await;
    forwarder.abort();
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dns_and_handshake_failures_are_certainly_not_sent() {
    // Servers that stay silent, disconnect, and respond without TLS.
    let silent = serve(|stream| async move { hold(stream).await }).await;
    let disconnecting = serve(|stream| async move { drop(stream) }).await;
    let plain = serve(|mut stream: TcpStream| async move {
        let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        hold(stream).await;
    })
    .await;
    let mut tried = vec!["https://nuncio-is-not-there.invalid/send".to_owned()];
    tried.extend([silent, disconnecting, plain].map(|address| format!("https://{address}/send")));
    for url in tried {
        match exchange(&url).await {
            Err(RequestFailure::NotSent(error)) => {
                let quotes_url = error.contains("https:") || error.contains("/send");
                assert!(!quotes_url, "{error}");
            }
            other => panic!("{url}: {:?}", other.map(|response| response.status)),
        }
    }
    // After the connection is established, a disconnect leaves the outcome unknown.
    let gone = serve(|mut stream: TcpStream| async move {
        let _ = stream.read(&mut [0; 16]).await;
    })
    .await;
    let result = exchange(&format!("http://{gone}/send")).await;
    assert!(
        matches!(result, Err(RequestFailure::Unknown { .. })),
        "{:?}",
        result.err()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_handshake_is_not_sent_even_with_a_short_request_timeout() {
    let url = format!("https://{}/send", serve(hold).await);
    let request = nuncio::provider::Request::get(url.parse().unwrap());
    let limit = std::time::Duration::from_millis(2400);
    let result = Client::new().unwrap().exchange(request, limit).await;
    assert!(
        matches!(result, Err(RequestFailure::NotSent(_))),
        "{result:?}"
    );
}

async fn exchange(url: &str) -> Result<nuncio::provider::Response, RequestFailure> {
    let file = format!(
        "[channels.sms]\nkind = \"sms\"\npolicy = \"at-most-once\"\nproviders = [\"p\"]\n\
         [providers.p]\nkind = \"http\"\nrequest_timeout = \"9s\"\n\
         send.url = \"{url}\"\nsend.json = {{ to = \"{{{{ to }}}}\" }}\n\
         send.answers = [{{ json = {{ \"$.ok\" = true }}, means = \"accepted\" }}]\n"
    );
    let env = |name: &str| {
        let scheme = if name.contains("AMQP") {
            "amqp"
        } else {
            "postgres"
        };
        Some(format!("{scheme}://nobody"))
    };
    let config = nuncio::config::parse("test", &file, &env).unwrap_or_else(|e| panic!("{e}"));
    let channel = &config.channels[0];
    let notification = Notification {
        id: notification_id("sms", "k"),
        channel: "sms".into(),
        key: "k".into(),
        to: "+442079460018".into(),
        content: Content::default(),
        send_at: None,
        expires_at: None,
        occurred_at: None,
        stream: None,
        seq: None,
    };
    let message = channel.message(&notification, 1);
    let request = channel.providers[0]
        .adapter
        .request(&message)
        .expect("rendered");
    let client = Client::new().expect("a client");
    client
        .exchange(request, channel.providers[0].request_timeout)
        .await
}

async fn hold(mut stream: TcpStream) {
    while matches!(stream.read(&mut [0; 1024]).await, Ok(1..)) {}
}

/// Starts a server that runs `handle` on every connection.
async fn serve<F>(handle: impl Fn(TcpStream) -> F + Send + 'static) -> SocketAddr
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(handle(stream));
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_idle_connections_cause_no_loss_or_duplicates() {
    let world = World::new().await;
    let sandbox = world.sandbox.address;
    // Each response advertises keep-alive, and then the connection is closed.
    let closing = serve(move |mut client: TcpStream| async move {
        let mut server = TcpStream::connect(sandbox)
            .await
            .expect("the sandbox is listening");
        let mut buffer = [0; 8192];
        loop {
            tokio::select! {
                read = client.read(&mut buffer) => match read {
                    Ok(read @ 1..) => server.write_all(&buffer[..read]).await.expect("forwarded"),
                    _ => return,
                },
                read = TcpStream::readable(&server) => {
                    if read.is_err() {
                        return;
                    }
                    let mut response = [0; 8192];
                    if let Ok(read @ 1..) = server.try_read(&mut response) {
                        let _ = client.write_all(&response[..read]).await;
                        return;
                    }
                }
            }
        }
    })
    .await;
    let channel = Channel::new("again", AtLeastOnce, Supports::Replay).provider_at(closing);
    let config = world.config().channel(channel.concurrency(1));
    let publisher = world.publisher(&config).await;
    let keys = (0..300).map(|i| ("again".to_owned(), format!("order-{i}")));
    publisher.send_all(keys).await;
    let worker = world.start(&config).await;
    let rows = wait_until("all 300 are sent", async || {
        let rows = world.rows().await;
        let done = rows.iter().filter(|row| row.phase == Phase::Sent).count();
        (done == 300).then_some(rows)
    })
    .await;
    worker.stop().await;
    let counts = world.sandbox.counts().await;
    let doubts = rows.iter().filter(|row| row.attempt > 1).count();
    assert!(
        counts.len() == 300 && counts.values().all(|sent| *sent == 1),
        "{doubts} in doubt"
    );
    world.audit(&config).await;
}
