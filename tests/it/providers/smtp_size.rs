//! Emails that are too large for an SMTP relay.

use std::io;
use std::sync::{Arc, Mutex};

use nuncio::domain::phase::Phase::{Failed, Sent};
use nuncio::domain::send::outcome::{Outcome, label};
use nuncio::provider::client::Client;
use nuncio::telemetry::metrics::Metrics;
use nuncio::worker::request::attempt;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::smtp::at_port;
use crate::harness::World;

/// When the relay rejects an email to `big@`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rejection {
    Never,
    /// Every email, and without an enhanced code.
    AtMail,
    /// After its first line, and then it closes the connection.
    AndCloses,
    /// After its first line, and then it stops reading.
    AndStalls,
}

/// The declared and the actual size of each accepted email.
type Sizes = Arc<Mutex<Vec<(usize, usize)>>>;

async fn serve(size: &'static str, rejection: Rejection) -> (u16, Sizes) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, sizes) = (listener.local_addr().unwrap().port(), Sizes::default());
    let shared = sizes.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(session(stream, size, rejection, shared.clone()));
        }
    });
    (port, sizes)
}

async fn session(
    mut stream: TcpStream,
    size: &str,
    rejection: Rejection,
    sizes: Sizes,
) -> io::Result<()> {
    let (reader, mut writer) = stream.split();
    let mut lines = BufReader::new(reader).lines();
    let (mut declared, mut is_big) = (0, false);
    let extensions = format!("250-relay\r\n250 {size}\r\n");
    writer.write_all(b"220\r\n").await?;
    while let Some(line) = lines.next_line().await? {
        is_big |= line.contains("<big@");
        if let Some((_, size)) = line.split_once(" SIZE=") {
            declared = size.parse().unwrap();
        }
        let reply = match line.get(..4) {
            Some("EHLO") => extensions.as_str(),
            Some("MAIL") if rejection == Rejection::AtMail => "552 Too much\r\n",
            Some("DATA") => {
                writer.write_all(b"354\r\n").await?;
                let mut received = 0;
                while let Some(line) = lines.next_line().await?.filter(|line| line != ".") {
                    received += line.len() + 2;
                    if is_big {
                        writer.write_all(b"552 5.3.4 Message too big\r\n").await?;
                        if rejection == Rejection::AndStalls {
                            std::future::pending::<()>().await;
                        }
                        return Ok(());
                    }
                }
                sizes.lock().unwrap().push((declared, received));
                "250\r\n"
            }
            _ => "250\r\n",
        };
        writer.write_all(reply.as_bytes()).await?;
    }
    Ok(())
}

fn is_too_large(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Refused { error_code: Some(code), .. } if code == "5.3.4")
}

#[tokio::test]
async fn the_exact_size_is_declared_to_a_relay_that_offers_size() {
    for (extension, is_declared) in [
        ("SIZE", true),
        ("SIZE 0", true),
        ("size 9000", true),
        ("DSN", false),
    ] {
        let (port, sizes) = serve(extension, Rejection::Never).await;
        assert_eq!(label(&at_port(port).await.send().await), "accepted");
        let (declared, actual) = sizes.lock().unwrap()[0];
        assert_eq!(
            declared,
            if is_declared { actual } else { 0 },
            "{extension}"
        );
    }
}

#[tokio::test]
async fn a_rejection_of_the_declared_size_does_not_count_against_the_sender() {
    let (port, _) = serve("SIZE", Rejection::AtMail).await;
    let outcome = at_port(port).await.send().await;
    assert!(is_too_large(&outcome), "{outcome:?}");
}

#[tokio::test]
async fn a_reply_during_the_upload_is_a_rejection_and_the_session_is_not_reused() {
    for rejection in [Rejection::AndCloses, Rejection::AndStalls] {
        let (port, _) = serve("DSN", rejection).await;
        let mut account = at_port(port).await;
        account.notification().to = "big@example.org".into();
        let mut request = account.request();
        // More than the kernel buffers.
        request.body = format!("{:900}\r\n", "Text").repeat(10_000).into();
        let (client, metrics) = (Client::new().unwrap(), Metrics::new());
        let outcome = attempt(&client, account.provider(), request, &metrics)
            .await
            .outcome;
        assert!(is_too_large(&outcome), "{outcome:?}");
        account.notification().to = "ann@example.org".into();
        assert_eq!(label(&account.send().await), "accepted");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_email_over_the_size_limit_goes_to_the_next_provider_or_else_fails() {
    let world = World::new().await;
    let (small, at_small) = serve("SIZE 2000", Rejection::Never).await;
    let (large, at_large) = serve("SIZE 9000", Rejection::Never).await;
    let mut config = world.config();
    config.end = format!(
        "[channels.mail]\nkind = \"email\"\npolicy = \"at-most-once\"\nproviders = [\"small\", \"large\"]\n\
         queue = \"{}\"\nfrom = \"shop@example.com\"\n",
        config.queue("mail")
    );
    for (name, port) in [("small", small), ("large", large)] {
        config.end += &format!(
            "[providers.{name}]\nkind = \"smtp\"\nurl = \"smtp://127.0.0.1:{port}\"\nplain = true\n"
        );
    }
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for (key, lines, phase, provider) in [
        ("huge", 1000, Failed, "large"),
        ("long", 300, Sent, "large"),
        ("short", 1, Sent, "small"),
    ] {
        let text = "Good morning\n".repeat(lines);
        let email = json!({ "key": key, "to": "ann@example.org", "subject": "News", "text": text });
        publisher.json("mail", &email).await;
        let row = world
            .wait_for_row("final", "mail", key, |row| row.settled_at.is_some())
            .await;
        assert_eq!((row.phase, &*row.provider), (phase, provider), "{key}");
    }
    let cause = world.row("mail", "huge").await.last_text.unwrap();
    assert!(cause.ends_with("the relay's SIZE limit is 9000"), "{cause}");
    assert_eq!(
        [at_small, at_large].map(|sizes| sizes.lock().unwrap().len()),
        [1, 1]
    );
    worker.stop().await;
}
