//! The examples with rules, and the bridge.

use std::path::{Path, PathBuf};
use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::Sent;
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::EXAMPLES;
use crate::harness::rules::{Producer, wait_for_count, world};
use crate::harness::{Config, HttpClient, Mailpit, World, execute, tools, wait_until};

/// The example with this test's servers, its event, and the directory of its templates.
fn example(world: &World, producer: &Producer, name: &str) -> (Config, Value, PathBuf) {
    let (source, mut config) = (Path::new(EXAMPLES).join(name), world.config());
    let read = |file| std::fs::read_to_string(source.join(file)).unwrap();
    let exchange = format!("{:?}", producer.exchange);
    let text = read("nuncio.toml")
        .replace("\"shop\"", &exchange)
        .replace("\"fleet\"", &exchange);
    for line in text
        .replace("127.0.0.1:8025", &world.sandbox.address.to_string())
        .lines()
    {
        config.end += &format!("{line}\n");
        if let Some(channel) = line.strip_prefix("[channels.") {
            config.end += &format!(
                "queue = {:?}\n",
                config.queue(channel.trim_end_matches(']'))
            );
        }
    }
    let templates = world.file(&config).with_file_name("templates");
    std::fs::create_dir(&templates).unwrap();
    for file in std::fs::read_dir(source.join("templates"))
        .unwrap()
        .map(Result::unwrap)
    {
        std::fs::copy(file.path(), templates.join(file.file_name())).unwrap();
    }
    (
        config,
        serde_json::from_str(&read("event.json")).unwrap(),
        templates,
    )
}

#[test]
fn the_samples_of_each_example_pass_and_reach_every_rule() {
    for (name, samples) in [("orders", 4), ("vehicles", 3)] {
        let checked = std::process::Command::new(env!("CARGO_BIN_EXE_nuncio"))
            .args(["check", "--offline", "--json"])
            .current_dir(Path::new(EXAMPLES).join(name))
            .env_clear()
            .env("NUNCIO_DATABASE_URL", "postgres://localhost/unused")
            .env("NUNCIO_AMQP_URL", "amqp://localhost")
            .output()
            .unwrap();
        assert!(checked.status.success(), "{checked:?}");
        let report: Value = serde_json::from_slice(&checked.stdout).unwrap();
        assert_eq!(report["tried"].as_array().unwrap().len(), samples);
        assert!(
            !report["warnings"].to_string().contains("sample"),
            "{report}"
        );
    }
}

#[tokio::test]
async fn an_order_event_becomes_an_email_and_a_text_in_two_languages() {
    let (world, mailpit) = (world().await, Mailpit::start().await);
    let producer = Producer::new(&world).await;
    let (mut config, mut event, templates) = example(&world, &producer, "orders");
    config.end = config
        .end
        .replace("127.0.0.1:1025", &mailpit.smtp.to_string());
    let (html, sample) = (templates.join("preview.html"), event.to_string());
    let preview = [
        "preview",
        "--channel",
        "order-emails",
        "--json-body",
        &sample,
        "--write-html",
        html.to_str().unwrap(),
    ];
    let shown = world.nuncio(&config, &preview).await;
    assert!(
        shown
            .stdout
            .contains("am 31.01. um 09:30 Uhr 1.249,50 € erhalten"),
        "{}{}",
        shown.stdout,
        shown.stderr
    );
    assert!(
        std::fs::read_to_string(&html)
            .unwrap()
            .contains("<li>1 × Desk &amp; lamp</li>")
    );

    assert!(!shown.stdout.contains("missing field"));
    let renamed = sample
        .replace("locale", "lang")
        .replace("Ann", "\u{200f}Ann");
    let preview = [
        "preview",
        "--channel",
        "order-emails",
        "--json",
        "--json-body",
        &renamed,
    ];
    let shown = world.nuncio(&config, &preview).await.stdout;
    for part in ["so the default language is used", "Hello \\u200fAnn"] {
        assert!(shown.contains(part), "{shown}");
    }

    let mut worker = world.start(&config).await;
    event["time"] = json!(Utc::now());
    producer.publish("order.paid", &event, &[]).await;
    (event["order"]["id"], event["customer"]["locale"]) = (43.into(), "en-IE".into());
    producer.publish("order.paid", &event, &[]).await;

    let queue = config.queue("bridge");
    let (name, exchange) = (|| queue.as_str().into(), producer.exchange.as_str().into());
    let options = lapin::options::QueueDeclareOptions {
        durable: true,
        auto_delete: true,
        ..Default::default()
    };
    producer
        .amqp
        .queue_declare(name(), options, Default::default())
        .await
        .unwrap();
    producer
        .amqp
        .queue_bind(
            name(),
            exchange,
            "thin".into(),
            Default::default(),
            Default::default(),
        )
        .await
        .unwrap();
    (
        event["order"]["id"],
        event["customer"],
        event["customer_id"],
    ) = (44.into(), Value::Null, 7.into());
    for _ in 0..2 {
        producer.publish("thin", &event, &[]).await;
    }
    let mut bridge = tools::python().await;
    bridge
        .arg(format!("{EXAMPLES}/python/bridge.py"))
        .env("AMQP_URL", world.broker.url.as_str());
    bridge
        .env("ORDER_QUEUE", &queue)
        .env("NUNCIO_EXCHANGE", config.exchange());
    let _bridge = bridge.kill_on_drop(true).spawn().unwrap();

    wait_for_count(&mut worker, "nuncio_duplicates_dropped_total", 1.0).await;
    assert!(
        world
            .wait_until_terminal(5)
            .await
            .iter()
            .all(|row| row.phase == Sent)
    );
    let inbox = HttpClient::new()
        .get(&format!("http://{}/api/v1/messages", mailpit.http))
        .await
        .json();
    let mut subjects: Vec<_> = inbox["messages"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["Subject"].as_str().unwrap())
        .collect();
    subjects.sort_unstable();
    assert_eq!(
        subjects,
        [
            "Bestellung 42 ist bezahlt",
            "Order 43 is paid",
            "Order 44 is paid"
        ]
    );
    let explain = async |key| {
        let arguments = ["explain", "--channel", "order-texts", key];
        world.nuncio(&config, &arguments).await.stdout
    };
    for (key, expected) in [
        (
            "order/42/paid",
            "(channels.order-texts.rules[2]), language de\n",
        ),
        (
            "order/43/paid",
            "(channels.order-texts.rules[2]), default language\n",
        ),
        (
            "order/44/paid",
            "- skipped by a rule, which leaves no record",
        ),
    ] {
        let explained = explain(key).await;
        assert!(explained.contains(expected), "{explained}");
    }
    for (key, text) in [
        ("order/42/paid", "Bestellung 42 ist bezahlt. Danke!"),
        ("order/43/paid", "Order 43 is paid. Thank you!"),
    ] {
        assert_eq!(
            world
                .sandbox
                .bodies(World::reference("order-texts", key))
                .await[0]["text"],
            text
        );
    }
}

#[tokio::test]
async fn a_vehicle_event_makes_one_text_despite_seven_publishes_crashes_and_new_templates() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let (config, mut event, templates) = example(&world, &producer, "vehicles");
    event["recorded_at"] = Utc::now().timestamp().into();
    event["contacts"] = json!([event["contacts"][0]]);
    let reference = World::reference("vehicle-alerts", "tracker-17/5081/zone_left");
    world.sandbox.script([(reference, vec![Fault::Hang])]).await;
    for round in 1..=3 {
        let mut worker = world.start(&config).await;
        for _ in 0..2 {
            producer.publish("vehicle.17.zone", &event, &[]).await;
        }
        // The first worker dies after the provider has sent the text, and before its response.
        world.sandbox.wait_for_sends(reference, 1).await;
        worker.kill().await;
        std::fs::write(templates.join("zone-left.txt"), format!("Wording {round}")).unwrap();
    }
    world.sandbox.release().await;
    world.age_leases(Duration::from_mins(1)).await;
    let mut worker = world.start(&config).await;
    producer.publish("vehicle.17.zone", &event, &[]).await;
    // The queue is in order, so all seven have been read once this one has.
    producer
        .publish("vehicle.17.zone", &json!({"type": "zone_entered"}), &[])
        .await;
    wait_for_count(&mut worker, "nuncio_skipped_total", 1.0).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    worker.stop().await;

    assert_eq!(
        Vec::from_iter(world.sandbox.counts().await),
        [(reference.to_string(), 1)]
    );
    let bodies = world.sandbox.bodies(reference).await;
    assert!(
        bodies[0]["text"]
            .as_str()
            .unwrap()
            .starts_with("Van 3 left Depot at ")
    );
    assert!(world.quarantine().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flapping_van_sends_its_first_and_last_state_and_never_delays_a_theft() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let (config, mut event, _) = example(&world, &producer, "vehicles");
    let hours = |from: i64| {
        let [from, to] =
            [from, from + 4].map(|it| (Utc::now() + TimeDelta::hours(it)).format("%R"));
        format!("{from}-{to}")
    };
    event["recorded_at"] = Utc::now().timestamp().into();
    event["contacts"][1]["time_zone"] = "UTC".into();
    event["contacts"][1]["hours"] = hours(-2).into();
    let asleep =
        json!({"phone": "+33612345678", "language": "fr", "time_zone": "UTC", "hours": hours(5)});
    event["contacts"].as_array_mut().unwrap().push(asleep);
    let publish = async |kind: &str, vehicle: &str, sequence: u32| {
        let mut event = event.clone();
        (event["type"], event["device"], event["vehicle"]) =
            (kind.into(), vehicle.into(), vehicle.into());
        (event["sequence"], event["zone"]) = (sequence.into(), format!("Z{sequence}").into());
        producer.publish("vehicle.1.alert", &event, &[]).await;
    };
    let lines = async |query: &'static str| -> Vec<String> {
        let lines = sqlx::query_scalar(query).fetch_all(&world.database.pool);
        lines.await.unwrap()
    };
    let wait_for_rest = async |rows: usize| {
        let resting = "select key from notification where settled_at is not null or phase = 'queued' and due_at > now()";
        wait_until("every row has ended or waits", async || {
            (lines(resting).await.len() == rows).then_some(())
        })
        .await;
    };
    let sent = "select left(recipient, 3) || ' ' || regexp_replace(convert_from(content, 'UTF8')::json ->> 'text', ' (at|um) .*', '')
        from notification where phase = 'sent' order by stream desc, seq, recipient";
    let workers = [world.start(&config).await, world.start(&config).await];

    publish("zone_left", "Van", 1).await;
    wait_for_rest(3).await;
    for sequence in (1..=40).chain([40]) {
        publish("zone_left", "Van", sequence).await;
    }
    publish("theft", "Truck", 1).await;
    wait_for_rest(41 * 3).await;
    let mut expected = vec![
        "+44 Van left Z1",
        "+49 Van hat Z1",
        "+33 Truck is moving without its key.",
        "+44 Truck is moving without its key.",
        "+49 Truck bewegt sich ohne Schlüssel.",
    ];
    assert_eq!(lines(sent).await, expected);
    let waits = "select wait_reason from entry where seq = 40 order by recipient";
    assert_eq!(
        lines(waits).await,
        [
            "outside_send_window",
            "over_stream_limit",
            "over_stream_limit"
        ]
    );
    let explained = world
        .nuncio(&config, &["explain", "Van/40/zone_left"])
        .await;
    assert!(
        explained.stdout.contains("waiting for `per_stream`"),
        "{explained:?}"
    );

    let five_minutes = "update recipient_quota set times[1] = times[1] - interval '5 minutes';
        update entry set due_at = now() where phase = 'queued'";
    execute(&world, five_minutes).await;
    wait_for_rest(41 * 3).await;
    expected.insert(2, "+44 Van left Z40");
    expected.insert(3, "+49 Van hat Z40");
    assert_eq!(lines(sent).await, expected);
    assert_eq!(world.sandbox.counts().await.values().sum::<u64>(), 7);
    let others = "select phase || ' ' || count(*) from notification where phase <> 'sent' group by phase order by 1";
    assert_eq!(lines(others).await, ["queued 1", "superseded 115"]);
    // Findings take any other outcome for a failed request.
    let failures = "select detail from history where event = 'outcome' and code is null and detail not like '%newer%'";
    assert!(lines(failures).await.is_empty());
    for worker in workers {
        worker.stop().await;
    }
    assert!(world.quarantine().await.is_empty());
}
