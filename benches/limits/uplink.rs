//! Invoices over a slow uplink, with login codes beside them.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use chrono::Utc;
use futures_util::future::join_all;
use nuncio::domain::phase::Phase;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::harness::{RelayLimits, SlowLink, SmtpRelay};
use crate::scenarios::Measurement;
use crate::setup::{JITTER, MIN_LATENCY, Setup};

const INVOICES: u64 = 40;
const FILE_BYTES: usize = 100_000;
const LINK_BITS_PER_SECOND: f64 = 2_000_000.0;
const MIN_UTILIZATION: f64 = 0.8;

/// The invoices are all due after this, so that storing them does not count as sending.
const INTAKE_TIME: Duration = Duration::from_secs(20);

/// One every two seconds.
const CODES: u64 = 9;
const MAX_CODE_DELAY_MS: i64 = 2000;

pub async fn invoices(nuncio: &Path, is_smtp: bool) -> Measurement {
    let latency = MIN_LATENCY + JITTER / 2;
    let relay = SmtpRelay::serve(RelayLimits {
        latency,
        ..RelayLimits::default()
    })
    .await;
    let (service, requests) = serve_http(latency).await;
    let mut link = SlowLink::new(LINK_BITS_PER_SECOND / 8.0);
    let address = link
        .forward(if is_smtp { relay.address } else { service })
        .await;
    let provider = match is_smtp {
        true => format!("kind = \"smtp\"\nurl = \"smtp://{address}\"\nplain = true"),
        false => format!("kind = \"resend\"\napi_key = \"key\"\ntest_url = \"http://{address}/\""),
    };
    let mut setup = Setup::new().await;
    setup.add_provider("mail", &provider);
    let from = "from = \"shop@example.com\"";
    setup.add_channel(
        "invoices",
        "email",
        "mail",
        &format!("{from}\nmax_attachments = \"1MB\""),
    );
    setup.add_channel("codes", "email", "mail", from);
    let publisher = setup.publisher().await;
    let _workers = setup.start(nuncio, 1).await;

    let email = |number: u64| {
        let (key, to) = (number.to_string(), format!("user-{number}@example.org"));
        json!({"key": key, "to": to, "subject": "Your account", "text": "Hello"})
    };
    let file = STANDARD.encode(vec![b'%'; FILE_BYTES]);
    let began = Utc::now() + INTAKE_TIME;
    let publish_invoice = async |number: u64| {
        let mut invoice = email(number);
        invoice["attachments"] = json!([{"filename": "invoice.pdf", "content": file}]);
        invoice["send_at"] = json!(began.to_rfc3339());
        publisher.json("invoices", &invoice).await;
    };
    let publish_code = async |number: u64| {
        sleep(Duration::from_secs(1 + 2 * number)).await;
        let published = Utc::now();
        publisher.json("codes", &email(number)).await;
        published
    };
    join_all((0..INVOICES).map(publish_invoice)).await;
    sleep((began - Utc::now()).to_std().unwrap_or_default()).await;
    let published = join_all((0..CODES).map(publish_code)).await;
    let rows = setup
        .world
        .wait_until_terminal((INVOICES + CODES) as usize)
        .await;

    let ended = rows.iter().filter_map(|row| row.settled_at).max();
    let seconds = (ended.expect("rows") - began).as_seconds_f64();
    let achieved = (INVOICES * 8) as f64 * file.len() as f64 / seconds;
    let codes = rows.iter().filter(|row| row.channel == "codes");
    let delays =
        codes.filter_map(|row| Some(row.settled_at? - published[row.key.parse::<usize>().ok()?]));
    let slowest = delays
        .max()
        .map_or(i64::MAX, |delay| delay.num_milliseconds());
    let at_first_try = rows
        .iter()
        .filter(|row| row.phase == Phase::Sent && row.attempt == 1)
        .count() as u64;
    let received = relay.counts().mails + requests.load(Relaxed);
    Measurement {
        achieved: achieved / 1000.0,
        allowed: LINK_BITS_PER_SECOND / 1000.0,
        unit: "kbit/s",
        holds: achieved >= MIN_UTILIZATION * LINK_BITS_PER_SECOND
            && [at_first_try, received] == [INVOICES + CODES; 2]
            && slowest < MAX_CODE_DELAY_MS,
        detail: format!(
            "{seconds:.1} s, {at_first_try} sent at the first try, {received} received, slowest code {slowest} ms"
        ),
    }
}

/// A service that responds as Resend does, and its count of complete requests.
async fn serve_http(latency: Duration) -> (SocketAddr, Arc<AtomicU64>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("the socket is bound");
    let requests = Arc::new(AtomicU64::new(0));
    let counter = requests.clone();
    let respond = move |body: Bytes| async move {
        // The credentials test has no body.
        let number = counter.fetch_add(u64::from(!body.is_empty()), Relaxed);
        sleep(latency).await;
        json!({ "id": format!("email-{number}") }).to_string()
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
    (address, requests)
}
