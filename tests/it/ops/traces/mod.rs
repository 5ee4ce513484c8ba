//! Spans reach a collector, have no personal data, and never delay a message.

mod python;

use std::sync::{Arc, Mutex};

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::harness::fake::{Fake, Reply};
use crate::harness::tls::{self, CertificateAuthority, Clients};
use crate::harness::{Channel, Config, Supports, Worker, World, body, recipient, wait_until};

const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// Records the bodies of OTLP requests.
struct Collector {
    fake: Fake,
    /// Concatenated, which in Protocol Buffers is one request with all spans.
    received: Arc<Mutex<Vec<u8>>>,
}

impl Collector {
    async fn serve(reply: impl Fn() -> Reply + Send + Sync + 'static) -> Self {
        let received = Arc::<Mutex<Vec<u8>>>::default();
        let bodies = received.clone();
        let fake = Fake::serve(move |_, request| {
            assert_eq!(request.path, "/v1/traces");
            assert_eq!(request.header("content-type"), "application/x-protobuf");
            assert_eq!(request.header("x-api-key"), "QXZW-collector");
            bodies.lock().unwrap().extend(&request.body);
            reply()
        });
        Self {
            fake: fake.await,
            received,
        }
    }

    /// Starts a worker that exports to it.
    async fn start_worker(&self, world: &World, config: &Config, more: &[(&str, &str)]) -> Worker {
        let common = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", self.fake.url.as_str()),
            ("OTEL_EXPORTER_OTLP_HEADERS", "x-api-key=QXZW-collector"),
            // An export that timed out would be repeated.
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "600000"),
            ("OTEL_BSP_SCHEDULE_DELAY", "50"),
        ];
        let variables = common.iter().chain(more);
        let variables = Vec::from_iter(variables.map(|(name, value)| (*name, value.to_string())));
        let roles = ["--role", "worker,resolver,intake,outbox"];
        let mut worker = world.spawn_with(config, &roles, &variables);
        worker.ready().await;
        worker
    }

    fn bytes(&self) -> Vec<u8> {
        self.received.lock().unwrap().clone()
    }

    /// Strings appear unchanged in the encoding.
    fn count(&self, text: &str) -> usize {
        String::from_utf8_lossy(&self.bytes()).matches(text).count()
    }

    fn span_count(&self) -> usize {
        self.count("nuncio.outcome")
    }

    async fn wait_for(&self, text: &str, times: usize) {
        let what = format!("the collector has {text} {times} times");
        wait_until(&what, async || (self.count(text) >= times).then_some(())).await;
    }
}

fn traced(key: &str) -> Value {
    let mut message = body("sms", key);
    message["traceparent"] = TRACEPARENT.into();
    message
}

/// Has a recipient and a token in its URLs.
const GATEWAY: &str = r#"
kind = "http"
auth = { query = { token = "env:GATEWAY_TOKEN" } }

[providers.sms.send]
url = "http://{address}/QXZW-path/{{ to }}"
json = { text = "{{ text }}", reference = "{{ send_key }}" }
answers = [
  { status = 200, id = "$.id", means = "accepted" },
  { status = 400, text = "invalid", means = "refused" },
]

[providers.sms.lookup]
by = "reference"
url = "http://{address}/QXZW-log/{{ to }}?reference={{ send_key }}"
records = "$"
reference = "$.reference"
settle = "1s"
retention = "1h"
"#;

/// Its errors echo the request.
async fn gateway() -> Fake {
    Fake::serve(|state, request| {
        if request.method == "GET" {
            let record = json!({ "reference": request.query_param("reference") });
            return Reply::json(200, json!([record]));
        }
        let text = request.json()["text"].to_string();
        let headers = Vec::from_iter(request.headers.keys().map(|name| name.as_str()));
        state.accept("", "", json!(headers));
        let echo = format!("invalid: {} {text}", request.path);
        if text.contains("refused") {
            Reply::text(400, &echo)
        } else if text.contains("lost") {
            Reply::text(502, &echo)
        } else {
            Reply::json(200, json!({ "id": "QXZW-id" }))
        }
    })
    .await
}

#[tokio::test]
async fn spans_have_no_content_recipient_key_or_url_even_at_the_finest_log_level() {
    let collector = Collector::serve(|| Reply::text(200, ""));
    let (world, collector, gateway) = tokio::join!(World::new(), collector, gateway());
    let mut channel = Channel::new("sms", AtMostOnce, Supports::Lookup);
    channel.service = Some(GATEWAY.replace("{address}", gateway.url.authority()));
    let mut config = world.config().channel(channel);
    config.end = format!(
        "[intake]\nlisten = \"127.0.0.1:0\"\n[outbox.shop]\nurl = \"{}\"\n",
        world.database.url
    );
    let variables = [("RUST_LOG", "trace"), ("GATEWAY_TOKEN", "QXZW-token")];
    let install = ["outbox", "install", "--apply", "shop"];
    let token = [("GATEWAY_TOKEN", "QXZW-token".to_owned())];
    let installed = world.nuncio_with(&config, &install, &token).await;
    assert_eq!(installed.code, Some(0), "{}", installed.stderr);
    let mut worker = collector.start_worker(&world, &config, &variables).await;

    let keys = ["QXZW-refused", "QXZW-lost", "QXZW-http", "QXZW-outbox"];
    let [refused, lost, by_http, by_outbox] = keys.map(|key| {
        let mut message = traced(key);
        message["metadata"] = json!({ "order": "QXZW-order" });
        message
    });
    let line = worker.wait_for_log("listening for notifications").await;
    let (_, address) = line.split_once("address=").expect("an address");
    let post = async |message: Value| {
        let request = crate::harness::reqwest_client()
            .post(format!("http://{}/v1/notifications", address.trim()))
            .header("content-type", "application/json")
            .header("traceparent", TRACEPARENT)
            .body(message.to_string());
        request.send().await.expect("a response").status()
    };
    assert_eq!(post(by_http).await, 202);
    let invalid = json!({ "channel": "sms", "key": "QXZW", "to": "QXZW", "text": "QXZW" });
    assert_eq!(post(invalid).await, 422);
    let send = sqlx::query("select nuncio.send('sms', $1, $2::jsonb)");
    let send = send.bind(keys[3]).bind(by_outbox.to_string());
    send.execute(&world.database.pool).await.unwrap();
    let (_connection, amqp) = world.broker.channel().await;
    for message in [refused, lost, body("sms", "QXZW-untraced")] {
        let bytes = message.to_string().into_bytes();
        let published = amqp.basic_publish(
            config.exchange().into(),
            "sms".into(),
            Default::default(),
            &bytes,
            lapin::BasicProperties::default().with_message_id("QXZW-amqp-id".into()),
        );
        published.await.expect("published");
    }
    world.wait_until_terminal(5).await;
    // Five intakes, four requests and a lookup.
    collector.wait_for("nuncio.outcome", 10).await;
    let log = worker.stop().await.stderr;

    assert_eq!(collector.span_count(), 10);
    for expected in ["rabbitmq", "nuncio.outbox", "bad_recipient", "server_error"] {
        assert_ne!(collector.count(expected), 0, "{expected}");
    }
    let numbers = keys.map(|key| recipient(key).replace('+', ""));
    let planted = numbers.iter().map(String::as_str);
    for planted in planted.chain(["QXZW", "content of", "http://"]) {
        assert_eq!(collector.count(planted), 0, "{planted}");
    }
    assert!(!log.contains("QXZW-collector"), "{log}");
    // The gateway cannot tell which requests were traced.
    let requests = &gateway.state().accepted;
    assert_eq!(requests.len(), 5);
    assert!(requests.iter().all(|it| it.request == requests[0].request));
}

#[tokio::test]
async fn a_collector_that_hangs_delays_no_message_and_its_queue_is_bounded() {
    const MESSAGES: usize = 50;
    const QUEUE: usize = 4;
    let released = CancellationToken::new();
    let release = released.clone();
    let reply = move || Reply::text(200, "").after(released.clone().cancelled_owned());
    let (world, collector) = tokio::join!(World::new(), Collector::serve(reply));
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let queue = [("OTEL_BSP_MAX_QUEUE_SIZE", &*QUEUE.to_string())];
    let worker = collector.start_worker(&world, &config, &queue).await;
    let publisher = world.publisher(&config).await;
    for number in 0..MESSAGES {
        publisher.json("sms", &traced(&number.to_string())).await;
    }
    let rows = world.wait_until_terminal(MESSAGES).await;
    assert!(rows.iter().all(|row| row.phase == Sent), "{rows:#?}");

    collector.wait_for("nuncio.outcome", 1).await;
    let held = collector.span_count();
    release.cancel();
    collector.wait_for("nuncio.outcome", held + 1).await;
    // The export resumes.
    publisher.json("sms", &traced("last")).await;
    let id = World::reference("sms", "last").to_string();
    collector.wait_for(&id, 2).await;
    worker.stop().await;
    assert!(collector.span_count() <= held + QUEUE + 2);
    world.audit(&config).await;
}

#[tokio::test]
async fn a_failing_collector_is_logged_and_one_that_hangs_does_not_prevent_shutdown() {
    let failing = Collector::serve(|| Reply::text(401, "bad key QXZW-collector"));
    let hanging = Collector::serve(|| Reply::text(200, "").after(std::future::pending()));
    let (world, failing, hanging) = tokio::join!(World::new(), failing, hanging);
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let cases = [
        (failing, "status code: 401"),
        (hanging, "dropped the last spans"),
    ];
    for (index, (collector, warning)) in cases.into_iter().enumerate() {
        let mut worker = collector.start_worker(&world, &config, &[]).await;
        publisher.json("sms", &traced(&index.to_string())).await;
        world.wait_until_terminal(index + 1).await;
        collector.wait_for("nuncio.outcome", 1).await;
        if index == 0 {
            worker.wait_for_log("cannot export traces").await;
        }
        let exit = worker.stop().await;
        assert_eq!(exit.code, Some(0), "{exit:?}");
        assert!(exit.stderr.contains(warning), "{exit:?}");
        assert!(!exit.stderr.contains("QXZW"), "{exit:?}");
    }
    world.audit(&config).await;
}

#[tokio::test]
async fn a_collector_with_a_private_ca_can_require_a_client_certificate() {
    let (world, collector) = tokio::join!(World::new(), Collector::serve(|| Reply::text(200, "")));
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let authority = CertificateAuthority::new();
    let acceptor = Arc::new(Mutex::new(authority.server(2200, Clients::Certified)));
    let address = tls::before(collector.fake.url.authority().parse().unwrap(), acceptor).await;
    let endpoint = format!("https://{address}/v1/traces");
    let write = |extension: &str, pem: &str| {
        let path = world.file(&config).with_extension(extension);
        std::fs::write(&path, pem).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let client = authority.certificate(2200);
    let (certificate, key) = client.split_at(client.find("-----BEGIN PRIVATE").unwrap());
    let (certificate, key) = (write("crt", certificate), write("key", key));
    let (own_ca, other_ca) = (
        write("ca", &authority.pem),
        write("other", &CertificateAuthority::new().pem),
    );
    let publisher = world.publisher(&config).await;
    let cases = [
        ([&*other_ca, &certificate, &key], false),
        ([&*own_ca, "", ""], false),
        ([&*own_ca, &certificate, &key], true),
    ];
    for (index, ([ca, certificate, key], is_accepted)) in cases.into_iter().enumerate() {
        let variables = [
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &*endpoint),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", ca),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", certificate),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", key),
        ];
        let mut worker = collector.start_worker(&world, &config, &variables).await;
        publisher.json("sms", &traced(&index.to_string())).await;
        world.wait_until_terminal(index + 1).await;
        if is_accepted {
            collector.wait_for("nuncio.outcome", 1).await;
        } else {
            worker.wait_for_log("cannot export traces").await;
            assert_eq!(collector.span_count(), 0);
        }
        assert_eq!(worker.stop().await.code, Some(0));
    }
}
