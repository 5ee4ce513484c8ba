//! Content, recipients and secrets never appear in logs, metrics or stored errors, at any log level.

use std::net::SocketAddr;
use std::process::Stdio;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

use crate::harness::fake::{Fake, Reply};
use crate::harness::{Channel, Config, HttpClient, Proxy, Supports, World, wait_until};

const NUMBER: &str = "15550001234";
const TEXT: &str = "code 918273";
const KEY: &str = "KEYMARK";
const SECRETS: [&str; 6] = [
    "BEARERMARK",
    "TOKENMARK",
    "DBPWMARK",
    "AMQPMARK",
    "CLIENTMARK",
    "GRANTMARK",
];

/// Starts a provider that refuses every message, quoting its recipient and text.
async fn serve_echoing_provider() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(refuse_with_echo(stream));
        }
    });
    address
}

async fn refuse_with_echo(mut stream: TcpStream) {
    let mut received = Vec::new();
    let mut buffer = [0; 8192];
    while let Ok(read @ 1..) = stream.read(&mut buffer).await {
        received.extend_from_slice(&buffer[..read]);
        let text = String::from_utf8_lossy(&received).into_owned();
        let body = text.split_once("\r\n\r\n").map(|(_, body)| body);
        let Some(Ok(body)) = body.map(serde_json::from_str::<Value>) else {
            continue;
        };
        let message = format!("to {} the text {} is no good", body["to"], body["text"]);
        let response = json!({ "code": "bad_number", "message": message }).to_string();
        let size = response.len();
        let response = format!("HTTP/1.1 400 No\r\ncontent-length: {size}\r\n\r\n{response}");
        let _ = stream.write_all(response.as_bytes()).await;
        return;
    }
}

/// Starts `nuncio run` with maximum logging.
fn spawn_verbose(world: &World, config: &Config) -> (Child, std::path::PathBuf) {
    let file = world.file(config);
    let log = file.with_extension("trace");
    let output = std::fs::File::create(&log).expect("a file");
    let child = Command::new(env!("CARGO_BIN_EXE_nuncio"))
        .arg("run")
        .arg("--config")
        .arg(file)
        .env("RUST_LOG", "trace")
        .env("RUST_BACKTRACE", "full")
        .stdin(Stdio::null())
        .stdout(output.try_clone().expect("a file"))
        .stderr(output)
        .kill_on_drop(true)
        .spawn()
        .expect("the program can be started");
    (child, log)
}

async fn address(log: &std::path::Path) -> String {
    wait_until("it listens", async || {
        let text = std::fs::read_to_string(log).ok()?;
        let rest = text.split("started address=").nth(1)?;
        Some(rest.split(' ').next()?.to_owned())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn content_recipients_and_secrets_are_in_no_log_metric_or_reason() {
    let world = World::new().await;
    let database = Proxy::for_url(&world.database.url).await;
    let nowhere = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let closed = nowhere.local_addr().expect("bound");
    drop(nowhere);
    let user = world.broker.prefix.replace('.', "");
    crate::harness::rabbitmqctl::add_user(&world, &user, "AMQPMARK").await;
    let channel = |name, address: SocketAddr| {
        let mut channel = Channel::new(name, AtMostOnce, Supports::Lookup).provider_at(address);
        channel.provider_extra = "auth = { bearer = \"BEARERMARK\" }\n".into();
        channel
    };
    let mut query = channel("query", closed);
    query.provider_extra = "auth = { query = { token = \"TOKENMARK\" } }\n".into();
    // One token endpoint issues a token. The other echoes the request in an error.
    let granting = json!({ "access_token": "GRANTMARK", "expires_in": 3600 });
    let granting = Fake::serve(move |_, _| Reply::json(200, granting.clone())).await;
    let withholding = Fake::serve(|_, seen| {
        let request = String::from_utf8_lossy(&seen.body);
        let message = json!({ "error": "invalid_client", "error_description": request });
        Reply::json(400, message)
    })
    .await;
    let with_token = |name, source: &Fake| {
        let mut channel = channel(name, world.sandbox.address);
        channel.provider_extra = format!(
            "auth = {{ oauth = {{ token_url = \"{}\", client_id = \"a\", client_secret = \"CLIENTMARK +&/\", client_auth = \"body\" }} }}\n",
            source.url
        );
        channel
    };
    let mut config = world
        .config()
        .channel(with_token("granted", &granting))
        .channel(with_token("withheld", &withholding))
        .channel(channel("parrot", serve_echoing_provider().await))
        .channel(channel("sandbox", world.sandbox.address))
        .channel(query)
        .database_via(database.address);
    config
        .database_url()
        .set_password(Some("DBPWMARK"))
        .expect("a host");
    config.broker_url().set_username(&user).expect("a host");
    config
        .broker_url()
        .set_password(Some("AMQPMARK"))
        .expect("a host");
    let publisher = world.publisher(&config).await;
    let (mut child, log) = spawn_verbose(&world, &config);
    let message = |key: &str| json!({"key": format!("{KEY} {key}\r\nX-Evil: 1"), "to": format!("+{NUMBER}"), "text": TEXT});
    for name in ["parrot", "sandbox", "query"] {
        publisher.json(name, &message("a")).await;
        let mut bad = message("b");
        for (field, value) in [
            ("to", json!([NUMBER])),
            ("subject", json!(TEXT)),
            ("send_at", json!(TEXT)),
        ] {
            bad[field] = value;
            publisher.json(name, &bad).await;
            bad[field] = json!(NUMBER);
        }
        let cut = message("c").to_string();
        publisher
            .raw(name, &cut.as_bytes()[..cut.len() - 3], None)
            .await;
        publisher
            .raw(name, format!("{{\"+{NUMBER}\":1}}").as_bytes(), None)
            .await;
    }
    let tried = |row: &crate::harness::Row| row.last_text.is_some();
    let sent = |row: &crate::harness::Row| row.phase == Phase::Sent;
    for (name, becomes) in [
        ("granted", &sent as &dyn Fn(&_) -> bool),
        ("withheld", &tried),
    ] {
        publisher.json(name, &message("t")).await;
        let key = format!("{KEY} t\r\nX-Evil: 1");
        world
            .wait_for_row("has an outcome", name, &key, becomes)
            .await;
    }
    world
        .wait_for_row(
            "was refused",
            "parrot",
            &format!("{KEY} a\r\nX-Evil: 1"),
            |row| row.phase == Phase::Failed,
        )
        .await;
    world
        .wait_for_row(
            "was tried",
            "query",
            &format!("{KEY} a\r\nX-Evil: 1"),
            tried,
        )
        .await;
    // A key conflict, which handles both the stored and the new content. Then a database outage.
    let mut conflict = message("a");
    conflict["text"] = json!(format!("{TEXT}, another"));
    publisher.json("parrot", &conflict).await;
    wait_until("the quarantine has all", async || {
        (world.quarantine().await.len() == 16).then_some(())
    })
    .await;
    database.set_flow(crate::harness::Flow::Refuse);
    database.cut();
    publisher.json("sandbox", &message("d")).await;
    wait_until("the failed claim is logged", async || {
        let text = std::fs::read_to_string(&log).expect("a log");
        text.contains("claim failed, retrying").then_some(())
    })
    .await;
    database.set_flow(crate::harness::Flow::Pass);
    world
        .wait_for_row("is sent", "sandbox", &format!("{KEY} d\r\nX-Evil: 1"), sent)
        .await;

    let metrics = format!("http://{}/metrics", address(&log).await);
    let mut outputs = vec![HttpClient::new().get(&metrics).await.text];
    child.kill().await.expect("killed");
    let log = std::fs::read_to_string(&log).expect("a log");
    let own_target = regex::Regex::new(" nuncio(_[a-z]+)?:").expect("a valid pattern");
    // At these levels, libraries log payloads as text or as bytes.
    let is_verbose_library_line = |line: &&str| {
        [" INFO ", "DEBUG ", "TRACE "]
            .iter()
            .any(|level| line.contains(level))
            && !own_target.is_match(line)
    };
    assert_eq!(
        log.lines().find(is_verbose_library_line),
        None,
        "a library logged below WARN"
    );
    outputs.push(log);
    let kept: Vec<String> = sqlx::query_scalar(
        "select coalesce(last_text, '') from notification union all
         select actor || event || detail from history union all
         select reason || detail from quarantine union all
         select application_name from pg_stat_activity",
    )
    .fetch_all(&world.database.pool)
    .await
    .expect("the ledger can be read");
    assert!(
        kept.iter().any(|text| text.contains("is no good")),
        "{kept:#?}"
    );
    outputs.extend(kept);
    for text in &outputs {
        for marker in [&[NUMBER, TEXT, KEY][..], &SECRETS[..]].concat() {
            let line = text.lines().find(|line| line.contains(marker));
            assert_eq!(line, None, "{marker}");
        }
        assert!(!text.contains("panicked"), "{text}");
    }
    crate::harness::rabbitmqctl::delete_user(&user).await;
}
