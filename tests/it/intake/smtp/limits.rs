//! Limits on recipients, size, lines, errors, rate, memory and connections.

use super::*;
use crate::harness::wait_until;

#[tokio::test]
async fn a_session_is_limited_in_recipients_size_errors_and_line_length() {
    let (world, mut worker) = start_intake().await;
    let mut client = connect(&mut worker).await;
    let recipients: Vec<String> = (0..101).map(|n| format!("user{n}@example.org")).collect();
    let recipients: Vec<&str> = recipients.iter().map(String::as_str).collect();
    let refusal = client.begin(FROM, &recipients).await.unwrap();
    assert!(refusal.text.starts_with("452 4.5.3"), "{refusal:?}");
    let dialogue = [
        ("RCPT TO:<user101@example.org>", "452 "),
        ("rcpt to:<user102>", "501 "),
        ("DATA", "354 "),
    ];
    expect(&mut client, &dialogue).await;
    expect(&mut client, &[(&(email("k", "Hi") + "."), "250 ")]).await;
    assert_eq!(world.rows().await.len(), 100);

    let large = email("large", &"QUIT\r\n".repeat(180_000));
    let refusal = client.send(FROM, &[ANN], &large).await.unwrap();
    assert!(
        refusal
            .text
            .contains("552 5.3.4 too_large: the email exceeds 1048576"),
        "{refusal:?}"
    );
    expect(&mut client, &[("HELLO", "500 "); 20]).await;
    expect(&mut client, &[("NOOP", "421 ")]).await;

    let mut client = connect(&mut worker).await;
    expect(
        &mut client,
        &[(&format!("NOOP {}", "a".repeat(4089)), "250 ")],
    )
    .await;
    client.write(&"a".repeat(4096)).await.unwrap();
    assert_eq!(client.reply().await.unwrap().code, 500);
    assert!(client.reply().await.is_err());
    assert_eq!(world.rows().await.len(), 100);

    let log = worker.stop().await.stderr;
    let warnings: Vec<&str> = (log
        .lines()
        .filter(|line| line.contains("refused recipients")))
    .collect();
    assert_eq!(warnings.len(), 1, "{log}");
    assert!(
        warnings[0].contains("channel=mail over_limit=2 malformed=1"),
        "{log}"
    );
    assert!(!log.contains("user10"), "{log}");
}

#[tokio::test]
async fn smtp_and_http_share_a_rate_the_memory_budget_and_the_connection_limit() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let mut config = config(&world, &relay, LOCAL);
    config.end = format!("[intake]\nlisten = \"127.0.0.1:0\"\n{}", config.end);
    let limited = ["sh", "-c", "ulimit -n 128 && exec \"$0\" \"$@\""];
    let mut worker = world.start_via(&limited, &config).await;
    let line = worker.wait_for_log("listening for notifications").await;
    let api = line.split_once("address=").unwrap().1.trim().to_owned();

    let mut client = connect(&mut worker).await;
    client.log_in("news", "slow").await.unwrap();
    for (key, expected) in [("first", "250 "), ("second", "451 4.7.1")] {
        let to = [ANN, "bob@example.org"];
        let reply = client.send(FROM, &to, &email(key, "Hi")).await.unwrap();
        assert!(reply.text.starts_with(expected), "{reply:?}");
    }
    let cancel = crate::harness::reqwest_client()
        .delete(format!("http://{api}/v1/notifications?channel=news&key=k"));
    assert_eq!(
        cancel.bearer_auth("slow").send().await.unwrap().status(),
        429
    );

    // Two unfinished requests hold all but 100 kB of the budget for large messages. They time out, so they are repeated.
    let bytes = (32 << 20) - 50_000;
    let upload = format!(
        "POST /v1/notifications HTTP/1.1\r\nAuthorization: Bearer secret\r\nContent-Length: {}\r\n\r\n{}",
        bytes + 1,
        " ".repeat(bytes)
    );
    let mut client = connect(&mut worker).await;
    let large = email("large", &"a".repeat(1_000_000));
    wait_until("the memory budget is exhausted", async || {
        let mut uploads = Vec::new();
        for _ in 0..2 {
            let mut http = SmtpClient::open(api.parse().unwrap()).await.unwrap();
            http.write(&upload).await.ok()?;
            uploads.push(http);
        }
        for _ in 0..10 {
            let reply = client.send(FROM, &[ANN], &large).await.unwrap();
            if reply.text.starts_with("451 4.3.1") {
                return Some(());
            }
        }
        None
    })
    .await;

    // The limit is 28.
    let mut stalled = Vec::new();
    for _ in 0..60 {
        stalled.push(SmtpClient::open(api.parse().unwrap()).await.unwrap());
    }
    let eviction = client.reply().await.unwrap();
    assert!(eviction.text.starts_with("421 4.4.2"), "{eviction:?}");
    let evicted = "nuncio_http_connections_closed_total{listener=\"intake\",reason=\"limit\"}";
    assert!(worker.metrics().await.value(evicted) >= Some(1.0));
}

#[tokio::test]
async fn a_declared_size_admits_as_many_recipients_as_can_be_stored() {
    let (world, mut worker) = start_intake().await;
    let mut client = connect(&mut worker).await;
    // This text grows most: it is escaped, and stored again as HTML.
    let worst = format!(
        "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\n{}\r\n--b\r\n\
         Content-Type: multipart/alternative; boundary=c\r\n\r\n--c\r\n\r\na\r\n--c\r\n\
         Content-Type: text/html\r\n\r\na\r\n--c--\r\n--b--\r\n",
        "\u{1}".repeat(19_700)
    );
    for (size, data, admitted, reply) in [
        (2500, email("small", "Hi"), 1000, "250 "),
        (20_000, worst, 138, "250 "),
        (100_000, email("large", "Hi"), 100, "250 "),
        (1, email("understated", &"a".repeat(100_000)), 1000, "452 "),
    ] {
        expect(
            &mut client,
            &[(&format!("MAIL FROM:<{FROM}> size={size}"), "250 ")],
        )
        .await;
        for n in 0..=admitted {
            let code = if n < admitted { "250 " } else { "452 " };
            expect(
                &mut client,
                &[(&format!("RCPT TO:<{n}@example.org>"), code)],
            )
            .await;
        }
        expect(&mut client, &[("DATA", "354 ")]).await;
        expect(&mut client, &[(&(data + "."), reply)]).await;
    }
    assert_eq!(world.rows().await.len(), 1238);
    worker.stop().await;
}
