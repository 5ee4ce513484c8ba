//! Refusals over SMTP and HTTP are logged, and counted for callers that may use the channel.

use nuncio::ledger::traffic::intake_refusals::RefusalTally;
use serde_json::{Value, json};

use super::{ANN, FROM, LOCAL, config, connect, email, expect};
use crate::harness::{SmtpRelay, World, body, wait_until};

async fn counts(world: &World) -> Vec<String> {
    let query = "select concat_ws(' ', channel, reason, sum(count)) from intake_refusal
        group by channel, reason order by channel, reason";
    let counts = sqlx::query_scalar(query).fetch_all(&world.database.pool);
    counts.await.unwrap()
}

/// The sum of `count` in the lines that have this text.
pub(super) fn logged(log: &str, text: &str) -> u64 {
    let lines = log
        .lines()
        .filter(|line| line.contains("refused at intake") && line.contains(text));
    let counts = lines.filter_map(|line| line.split_once(" count=")?.1.split(' ').next());
    counts.map(|count| count.parse::<u64>().unwrap()).sum()
}

#[tokio::test]
async fn refused_emails_have_a_finding_and_failed_logins_only_a_log_line() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let config = config(&world, &relay, LOCAL);
    let mut worker = world.start_with_roles(&config, "intake").await;
    let mut client = connect(&mut worker).await;
    for (channel, token) in [("mail", "guessed"), ("news", "secret")] {
        assert_eq!(client.log_in(channel, token).await.unwrap().code, 535);
    }
    for (text, code) in [("Hi", 250), ("private", 554), ("private", 554)] {
        let reply = client.send(FROM, &[ANN], &email("k", text)).await.unwrap();
        assert_eq!(reply.code, code);
    }
    wait_until("a running process stores its counts", async || {
        (counts(&world).await == ["mail key_conflict 2"]).then_some(())
    })
    .await;
    let dialogue = [
        ("HELLO", "500 "),
        ("MAIL FROM:<> SIZE=1048577", "552 "),
        ("RCPT TO:<ann@example.org>", "503 "),
        ("MAIL FROM:<>", "250 "),
        ("RCPT TO:<private>", "501 "),
        ("DATA", "503 "),
        ("QUIT", "221 "),
    ];
    expect(&mut client, &dialogue).await;

    let log = worker.stop().await.stderr;
    let expected = [
        "mail bad_recipient 1",
        "mail key_conflict 2",
        "mail too_large 1",
    ];
    assert_eq!(counts(&world).await, expected);
    assert_eq!(
        (logged(&log, "code=535"), logged(&log, "")),
        (2, 9),
        "{log}"
    );
    assert!(
        !log.contains("private") && !log.contains("guessed"),
        "{log}"
    );
    crate::harness::ledger::stats::collect(&crate::harness::ledger::harness(&world)).await;
    let list = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
    let list: Value = serde_json::from_str(&list.stdout).unwrap();
    let mut findings = list["health"].as_array().unwrap().iter();
    let finding = findings.find(|it| it["code"] == "intake_refused").unwrap();
    assert_eq!(
        json!(["level", "channel", "cause", "count", "total"].map(|field| &finding[field])),
        json!(["warning", "mail", "key_conflict", 4, 5])
    );
    let mut balances = list["balance"].as_array().unwrap().iter();
    let balance = balances.find(|it| it["channel"] == "mail").unwrap();
    assert_eq!(balance["refused_at_intake"], 4);
}

#[tokio::test]
async fn only_permanent_http_refusals_and_rejected_tokens_are_counted_for_a_channel() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let mut config = config(&world, &relay, LOCAL);
    config.end = format!("[intake]\nlisten = \"127.0.0.1:0\"\n{}", config.end);
    let mut worker = world.start_with_roles(&config, "intake").await;
    let line = worker.wait_for_log("listening for notifications").await;
    let api = line.split_once("address=").unwrap().1.trim().to_owned();
    let invalid = |channel| json!({ "channel": channel, "key": "k", "to": "private", "text": "a" });
    let array = json!([invalid("sms"), body("sms", "valid"), invalid("sms")]);
    for (token, query, body, status) in [
        ("guessed", "?channel=sms", invalid("sms").to_string(), 401),
        ("secret", "?channel=sms", invalid("news").to_string(), 422),
        ("secret", "", invalid("sms").to_string(), 422),
        ("secret", "", array.to_string(), 200),
        ("secret", "?channel=mail", "{".to_owned(), 422),
        ("secret", "?channel=mail", "[".to_owned(), 422),
        ("slow", "", body("sms", "first").to_string(), 202),
        (
            "slow",
            "?channel=sms",
            body("sms", "second").to_string(),
            429,
        ),
    ] {
        let request =
            crate::harness::reqwest_client().post(format!("http://{api}/v1/notifications{query}"));
        let request = request
            .bearer_auth(token)
            .header("content-type", "application/json");
        assert_eq!(request.body(body).send().await.unwrap().status(), status);
    }
    let log = worker.stop().await.stderr;
    assert_eq!(
        counts(&world).await,
        [
            "mail not_json 2",
            "sms bad_recipient 3",
            "sms unauthorized 1"
        ]
    );
    assert_eq!(
        (logged(&log, "code=401"), logged(&log, "")),
        (1, 8),
        "{log}"
    );
    assert!(
        !log.contains("private") && !log.contains("guessed"),
        "{log}"
    );
}

#[tokio::test]
async fn counts_share_a_row_per_minute_and_last_a_day() {
    let world = World::new().await;
    let (ledger, pool) = (
        crate::harness::ledger::open(&world, 1),
        &world.database.pool,
    );
    ledger.migrate().await.unwrap();
    let old = "insert into intake_refusal values
        ('sms', 'bad_key', now() - interval '24 hours', 10), ('sms', 'bad_key', now() - interval '25 hours', 100)";
    sqlx::query(old).execute(pool).await.unwrap();
    let refused =
        async || ledger.intake_refusals(&["sms".into()], None).await.unwrap()[0].refused();
    assert_eq!(refused().await, 10);
    for _ in 0..5 {
        let counts = [(
            ("sms".into(), "bad_key"),
            RefusalTally {
                count: 1,
                ..RefusalTally::default()
            },
        )]
        .into();
        ledger.record_intake_refusals(&counts).await.unwrap();
    }
    assert_eq!(refused().await, 15);
    assert_eq!(counts(&world).await, ["sms bad_key 15"]);
    let repeated = sqlx::query_scalar("select count(*) - count(distinct hour) from intake_refusal");
    assert_eq!(repeated.fetch_one(pool).await.ok(), Some(0_i64));
}

#[tokio::test]
async fn recipients_over_the_limit_count_as_refused_unless_another_transaction_follows() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let config = config(&world, &relay, LOCAL);
    let mut worker = world.start_with_roles(&config, "intake").await;
    for (key, recipients) in [("continued", 110), ("abandoned", 105)] {
        let mut client = connect(&mut worker).await;
        expect(&mut client, &[(&format!("MAIL FROM:<{FROM}>"), "250 ")]).await;
        for n in 0..recipients {
            let code = if n < 100 { "250 " } else { "452 " };
            expect(
                &mut client,
                &[(&format!("RCPT TO:<user{n}@example.org>"), code)],
            )
            .await;
        }
        expect(
            &mut client,
            &[("DATA", "354 "), (&(email(key, "Hi") + "."), "250 ")],
        )
        .await;
        if key == "continued" {
            assert_eq!(
                client
                    .send(FROM, &[ANN], &email("rest", "Hi"))
                    .await
                    .unwrap()
                    .code,
                250
            );
        }
        expect(&mut client, &[("RSET", "250 "), ("QUIT", "221 ")]).await;
    }
    worker.stop().await;
    assert_eq!(counts(&world).await, ["mail abandoned_recipients 5"]);
    let list = world.nuncio(&config, &["list", "--stuck"]).await;
    assert!(
        list.stdout.contains("the client may have retried"),
        "{list:?}"
    );
}
