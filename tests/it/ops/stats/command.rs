//! `nuncio stats` and error codes, with running workers.

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use crate::harness::fake::{Fake, Reply};
use crate::harness::{Channel, Config, Supports, World, body, execute, wait_until};

/// A fake Twilio that responds to a numeric text with that error code.
async fn twilio() -> Fake {
    Fake::serve(|state, request| {
        if request.is_credentials_test() {
            return Reply::json(200, json!({ "messages": [] }));
        }
        let form = request.form().into_iter();
        let text = form
            .filter(|(name, _)| name == "Body")
            .map(|(_, text)| text)
            .collect::<String>();
        match text.parse::<u32>() {
            Ok(code) => Reply::json(400, json!({ "code": code, "message": "No" })),
            Err(_) => Reply::json(201, json!({ "sid": state.accept("", "", text.into()) })),
        }
    })
    .await
}

fn config(world: &World, twilio: &Fake) -> Config {
    let mut channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).setting("from = \"+442079460000\"");
    channel.service = Some(format!(
        "kind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"secret\"\ntest_url = \"{}\"\nrequest_timeout = \"{}\"",
        twilio.url, channel.request_timeout
    ));
    world.config().channel(channel)
}

async fn run(world: &World, config: &Config, line: &str) -> (Option<i32>, Value) {
    let arguments: Vec<&str> = line.split(' ').chain(["--json"]).collect();
    let output = world.nuncio(config, &arguments).await;
    let json = serde_json::from_str(&output.stdout);
    (output.code, json.unwrap_or_else(|_| panic!("{output:?}")))
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_without_a_console_count_by_country_and_error() {
    let (world, twilio) = tokio::join!(World::new(), twilio());
    let config = config(&world, &twilio);
    let (code, none) = run(&world, &config, "stats").await;
    assert_eq!(
        (code, &none["total"], &none["as_of"]),
        (Some(2), &Value::Null, &Value::Null)
    );

    let workers = [
        world.start_with_roles(&config, "worker").await,
        world.start_with_roles(&config, "worker").await,
    ];
    let publisher = world.publisher(&config).await;
    let long = "é".repeat(100) + "ç";
    for (key, to, text) in [
        ("short", "+33612345678", "Hello"),
        ("long", "+33612345679", &*long),
        ("invalid", "+447797712345", "21211"),
        ("stopped", "+447400123456", "21610"),
    ] {
        let mut message = body("sms", key);
        (message["to"], message["text"]) = (to.into(), text.into());
        publisher.json("sms", &message).await;
    }
    world.wait_until_terminal(4).await;
    wait_until("all are counted", async || {
        let total = super::report(&crate::harness::ledger::open(&world, 1), 1, &[])
            .await
            .total();
        (total.sent + total.failed + total.suppressed == 4).then_some(())
    })
    .await;
    for worker in workers {
        worker.stop().await;
    }
    let (code, stats) = run(&world, &config, "stats --by country,error").await;
    assert_eq!((code, &stats["complete"]), (Some(0), &json!(true)));
    let groups = stats["groups"].as_array().unwrap().iter().map(|group| {
        let fields = [
            "country",
            "error",
            "accepted",
            "sent",
            "failed",
            "suppressed",
            "segments",
        ];
        json!(fields.map(|field| &group[field]))
    });
    let expected = [
        json!(["FR", null, 2, 2, 0, 0, 3]),
        json!(["GB", "21610", 1, 0, 0, 1, 0]),
        json!(["JE", "21211", 1, 0, 1, 0, 0]),
    ];
    assert_eq!(groups.collect::<Vec<_>>(), expected);
    assert!(stats["total"]["time_to_send"]["p95"].is_number());
    for (key, reason, code) in [
        ("invalid", "refused", "21211"),
        ("stopped", "opted_out", "21610"),
    ] {
        let (_, row) = run(&world, &config, &format!("explain {key}")).await;
        let row = &row["notifications"][0];
        assert_eq!(
            (&row["reason"], &row["error_code"]),
            (&json!(reason), &json!(code))
        );
    }
    let csv = ["stats", "--country", "JE", "--by", "error", "--csv"];
    insta::assert_snapshot!(world.nuncio(&config, &csv).await.stdout, @r#"
    error,accepted,sent,delivered,undelivered,bounced,complained,failed,expired,suppressed,superseded,cancelled,unconfirmed,segments,without_receipt,p50_seconds,p95_seconds,p99_seconds,deferred,resent,sent_twice
    "21211",1,0,0,0,0,0,1,0,0,0,0,0,0,0,,,,0,0,0
    "#);
    assert_eq!(
        world
            .nuncio(&config, &["stats", "--channel", "snns"])
            .await
            .code,
        Some(64)
    );

    let too_long = world
        .nuncio(&config, &["stats", "--prefix", "+336123456"])
        .await;
    assert_eq!(too_long.code, Some(2));
    assert!(
        too_long.stderr.contains("use --prefix +3361234,"),
        "{too_long:?}"
    );
    for prefix in ["+33", "+3361234"] {
        let unnamed = world.nuncio(&config, &["stats", "--prefix", prefix]).await;
        assert!(
            unnamed
                .stdout
                .starts_with("There are no figures under this name"),
            "{unnamed:?}"
        );
    }

    // The workers have been stopped for an hour.
    let stopped = "update stats_state set counted_until = counted_until - interval '1 hour'";
    execute(&world.database.pool, stopped).await;
    let (code, stale) = run(&world, &config, "stats").await;
    assert_eq!((code, &stale["complete"]), (Some(0), &json!(false)));
    assert_eq!(stale["warnings"].as_array().unwrap().len(), 1);
    let (code, since) = run(&world, &config, "stats --since 30m").await;
    assert_eq!(
        (code, &since["total"], &since["groups"]),
        (Some(2), &Value::Null, &json!([]))
    );
}
