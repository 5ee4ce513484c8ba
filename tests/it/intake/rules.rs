//! Channels with rules, and the rank of AMQP's `message-id`, on a real broker.

use chrono::Utc;
use nuncio::domain::phase::Phase::{Cancelled, Queued, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::harness::dead_letters::dead_letter;
use crate::harness::rules::{Producer, exchange, wait_for_count, world};
use crate::harness::wording::stdout_json;
use crate::harness::{Channel, Config, Supports, Worker, World, wait_until};

const PHONE: &str = "+442079460018";

fn bound(world: &World, settings: &str) -> Config {
    let bind = format!(
        "bind = [{{ exchange = {:?}, routing_key = '#' }}]\n{settings}",
        exchange(world)
    );
    world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing).setting(&bind))
}

/// No event spells its recipient out.
fn rules(key: &str, text: &str) -> String {
    format!(
        "[[channels.sms.rules]]\nwhen = 'event.ignore | default(false)'\nskip = true\n[[channels.sms.rules]]\nwhen = 'event.id'\n\
         key = {key:?}\ntext = {text:?}\noccurred_at = '{{{{ event.time }}}}'\nto = '+4420794600{{{{ event.line }}}}'"
    )
}

/// Its other fields have names that nuncio uses too.
fn event(id: u32) -> Value {
    json!({"id": id, "time": Utc::now(), "line": 18, "channel": "web", "key": "theirs", "to": "+442079460999"})
}

async fn run(world: &World, config: &Config, line: &str) -> Value {
    let done = world
        .nuncio(config, &Vec::from_iter(line.split(' ').chain(["--json"])))
        .await;
    assert_eq!(done.code, Some(0), "{line}: {}{}", done.stdout, done.stderr);
    stdout_json(&done)
}

async fn sent_keys(world: &World, count: usize) -> Vec<String> {
    let rows = world.wait_until_terminal(count).await;
    assert!(
        rows.iter().all(|row| (row.phase, row.sends) == (Sent, 1)),
        "{rows:#?}"
    );
    let mut keys: Vec<_> = rows.into_iter().map(|row| row.key).collect();
    keys.sort();
    keys
}

async fn post(worker: &mut Worker, body: &Value) -> (u16, Value) {
    let line = worker.wait_for_log("listening for notifications").await;
    let address = line.split_once("address=").unwrap().1.trim();
    let mut request = crate::harness::reqwest_client()
        .post(format!("http://{address}/v1/notifications?channel=sms"));
    if body.is_object() {
        request = request
            .header("idempotency-key", "other")
            .header("X-Topic", "posted")
            .header("ce-subject", "caf%C3%A9");
    }
    let response = request
        .header("content-type", "application/json")
        .body(body.to_string())
        .send()
        .await
        .unwrap();
    (
        response.status().as_u16(),
        serde_json::from_str(&response.text().await.unwrap()).unwrap(),
    )
}

async fn with_http_and_outbox(world: &World, mut config: Config) -> Config {
    config.end = format!(
        "[intake]\nlisten = '127.0.0.1:0'\n[outbox.shop]\nurl = '{}'\nschema = 'shop'\nevery = '20ms'\n",
        world.database.url
    );
    let installed = world
        .nuncio(&config, &["outbox", "install", "--apply", "shop"])
        .await;
    assert_eq!(installed.code, Some(0), "{}", installed.stderr);
    config
}

async fn to_outbox(world: &World, message: &Value) {
    let send = sqlx::query("select shop.send('sms', 'outbox-key', $1)").bind(message.to_string());
    send.execute(&world.database.pool).await.unwrap();
}

#[tokio::test]
async fn an_event_keeps_its_origin_through_redrive_inspection_and_release() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let key = "{{ routing_key }}/{{ cloudevent.subject }}";
    let (broken, fixed) = (
        bound(&world, &rules(key, "{{ event.typo }}")),
        bound(&world, &rules(key, "Hello")),
    );
    world.start(&broken).await.stop().await;
    let event = event(1);
    for (routing_key, subject) in [("a", "x"), ("a", "x"), ("a", "y"), ("b", "x")] {
        producer
            .publish(routing_key, &event, &[("cloudEvents:subject", subject)])
            .await;
    }
    dead_letter(&world, &broken, 4).await;
    assert_eq!(
        run(&world, &broken, "redrive --channel sms --to +442079460999").await["others"],
        4
    );
    assert_eq!(
        run(
            &world,
            &broken,
            &format!("redrive --channel sms --to {PHONE}")
        )
        .await["moved"],
        4
    );
    assert_eq!(
        run(
            &world,
            &broken,
            "quarantine take --channel sms --key-prefix b/ --yes --by anna"
        )
        .await["taken"],
        1
    );

    let mut worker = world.start(&broken).await;
    wait_for_count(&mut worker, "nuncio_quarantined_total", 3.0).await;
    worker.stop().await;
    assert_eq!(
        world.quarantine().await.len(),
        3,
        "only the same origin makes the same message"
    );
    let explained = world.nuncio(&broken, &["explain", "b/x"]).await.stdout;
    assert!(explained.contains("quarantine show 1"), "{explained}");
    let shown = run(&world, &broken, "quarantine show 1 --body --by anna").await;
    assert_eq!(
        json!([shown["routing_key"], shown["attributes"]]),
        json!(["b", {"subject": "x"}])
    );

    let _worker = world.start(&fixed).await;
    run(
        &world,
        &fixed,
        &format!("quarantine release --all --to {PHONE} --yes --by anna"),
    )
    .await;
    assert_eq!(sent_keys(&world, 3).await, ["a/x", "a/y", "b/x"]);
}

#[tokio::test]
async fn every_event_is_a_row_a_duplicate_quarantined_or_counted_as_skipped() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let config = bound(
        &world,
        &rules(
            "k{{ event.id }}",
            "{{ cloudevent.subject if cloudevent is defined else 'Hi' }}",
        ),
    );
    let config = with_http_and_outbox(&world, config).await;
    let mut worker = world
        .start_with_roles(&config, "worker,intake,outbox")
        .await;
    let (first, ignored) = (event(1), json!({"ignore": true}));
    let (status, accepted) = post(&mut worker, &first).await;
    assert_eq!((status, &accepted["key"]), (202, &json!("k1")));
    assert_eq!(
        post(&mut worker, &ignored).await,
        (
            200,
            json!({"status": 200, "channel": "sms", "skipped": true})
        )
    );
    let (_, batch) = post(&mut worker, &json!([first, ignored, {}, {"id": 9}])).await;
    let results = batch["results"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| json!([it["status"], it["reason"]]));
    assert_eq!(
        Value::from_iter(results),
        json!([
            [202, null],
            [200, null],
            [422, "no_rule"],
            [422, "render_failed"]
        ])
    );
    for event in [event(2), ignored, json!({})] {
        producer.publish("a", &event, &[]).await;
        to_outbox(&world, &event).await;
    }
    for (metric, count) in [
        ("received", 12.0),
        ("duplicates_dropped", 2.0),
        ("quarantined", 2.0),
        ("skipped", 4.0),
    ] {
        wait_for_count(&mut worker, &format!("nuncio_{metric}_total"), count).await;
    }
    assert_eq!(sent_keys(&world, 2).await, ["k1", "k2"]);
    assert_eq!(
        world.sandbox.bodies(World::reference("sms", "k1")).await[0]["text"],
        "café"
    );
}

async fn with_lists(world: &World) -> Config {
    let rules = "private_copies = true\n[[channels.sms.rules]]\nkey = 'k{{ event.id }}'\nto = { each = 'event.to' }\n\
        subject = 's'\ntext = 't'";
    let mut config = bound(world, rules);
    config.channels[0].kind = "email";
    with_http_and_outbox(world, config).await
}

#[tokio::test]
async fn a_dropped_recipient_is_in_the_response_and_once_in_the_history_and_a_warning() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let config = with_lists(&world).await;
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let several = json!({"id": 1, "to": ["a@example.org", null, "b@example.org"]});
    let detail = "to[1] is null or missing";
    for _ in 0..2 {
        let (status, body) = post(&mut worker, &several).await;
        assert_eq!(
            (status, &body["dropped_recipients"]),
            (202, &json!([{"field": "to[1]", "detail": detail}]))
        );
    }
    producer
        .publish("a", &json!({"id": 2, "to": ["c@example.org", null]}), &[])
        .await;
    assert_eq!(sent_keys(&world, 3).await.len(), 3);
    let finding = wait_until("both are counted", async || {
        let status = run(&world, &config, "list --stuck").await;
        let mut all = status["health"].as_array()?.iter();
        all.find(|it| it["cause"] == "dropped_recipients" && it["count"] == 2)
            .cloned()
    })
    .await;
    assert_eq!(finding["level"], "warning");
    for key in ["k1", "k2"] {
        let text = world.nuncio(&config, &["explain", key]).await.stdout;
        assert_eq!(text.matches(detail).count(), 1, "{text}");
    }
}

#[tokio::test]
async fn a_batch_of_lists_is_committed_in_slices_that_count_each_copy() {
    let world = world().await;
    let config = with_lists(&world).await;
    let mut intake = world.start_with_roles(&config, "intake").await;
    let to = Vec::from_iter((0..50).map(|n| format!("p{n}@example.org")));
    let events = Value::from_iter((0..25).map(|id| json!({"id": id, "to": to})));
    assert_eq!(post(&mut intake, &events).await.0, 200);
    let commits = sqlx::query_scalar("select count(*) from entry group by xmin::text order by 1");
    let commits: Vec<i64> = commits.fetch_all(&world.database.pool).await.unwrap();
    assert_eq!(commits, [200, 1050]);
}

#[tokio::test]
async fn a_cancel_event_stops_every_copy_whether_it_comes_after_with_or_before_its_message() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let rules = "private_copies = true\n\
        [[channels.sms.rules]]\nwhen = 'event.cancel is defined'\ncancel = true\nkey = 'k{{ event.cancel }}'\n\
        [[channels.sms.rules]]\nkey = 'k{{ event.id }}'\nto = { each = 'event.to' }\nsubject = 's'\ntext = 't'\n\
        send_at = '{{ event.at }}'";
    let mut config = bound(&world, rules);
    config.channels[0].kind = "email";
    let config = with_http_and_outbox(&world, config).await;
    let mut worker = world
        .start_with_roles(&config, "worker,intake,outbox")
        .await;
    let reminder =
        |id: u8, at: &str| json!({"id": id, "at": at, "to": ["a@example.org", "b@example.org"]});
    let cancel = |id: u8| json!({ "cancel": id });

    let later = [1, 2, 3, 4, 5].map(|id| reminder(id, "2126-01-01T09:00:00Z"));
    post(&mut worker, &json!(later)).await;
    assert_eq!(
        post(&mut worker, &cancel(1)).await,
        (
            200,
            json!({"status": 200, "channel": "sms", "key": "k1", "cancel": true})
        )
    );
    assert_eq!(world.row("sms", "k1").await.phase, Cancelled);
    producer.publish("a", &cancel(2), &[]).await;
    to_outbox(&world, &cancel(3)).await;
    run(
        &world,
        &config,
        &format!("publish --channel sms --json-body {}", cancel(4)),
    )
    .await;

    post(&mut worker, &json!([cancel(6), cancel(6)])).await;
    let at_once = json!({"id": 7, "at": "", "to": ["a@example.org"]});
    post(&mut worker, &json!([reminder(6, ""), at_once, cancel(7)])).await;

    // Received = rows with a recipient + duplicates + cancellations.
    for (metric, count) in [
        ("cancel_events", 7.0),
        ("duplicates_dropped", 2.0),
        ("received", 19.0),
    ] {
        wait_for_count(&mut worker, &format!("nuncio_{metric}_total"), count).await;
    }
    let rows = world.rows().await;
    assert_eq!(
        rows.iter().filter(|row| !row.recipient.is_empty()).count(),
        10
    );
    let count = |phase| rows.iter().filter(|row| row.phase == phase).count();
    assert_eq!((count(Cancelled), count(Queued)), (10, 2));
    assert_eq!(world.row("sms", "k5").await.phase, Queued);
    assert!(world.quarantine().await.is_empty() && world.sandbox.counts().await.is_empty());
}

#[tokio::test]
async fn listed_headers_survive_the_quarantine_of_a_skip_rule_until_they_are_forgotten() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let rules = rules(
        "{{ event_headers['X-Topic'] }}/{{ cloudevent is defined }}",
        "Hi",
    );
    let settings = format!("event_headers = ['X-Topic', 'x-user']\n{rules}");
    let without_default = settings.replace(" | default(false)", "");
    let faulty = with_http_and_outbox(&world, bound(&world, &without_default)).await;
    let mut worker = world.start_with_roles(&faulty, "worker,intake").await;
    let event = event(1);
    let (status, problem) = post(&mut worker, &event).await;
    assert_eq!((status, &problem["reason"]), (422, &json!("render_failed")));
    for headers in [
        [("x-topic", "a"), ("x-other", "unlisted")],
        [("X-TOPIC", "b"), ("x-other", "unlisted")],
    ] {
        producer.publish("a", &event, &headers).await;
    }
    let only_in_header = [("x-user", "eve@example.org")];
    producer.publish("a", &json!({}), &only_in_header).await;
    wait_for_count(&mut worker, "nuncio_quarantined_total", 3.0).await;
    worker.stop().await;
    let explained = world.nuncio(&faulty, &["explain", "b/false"]).await.stdout;
    assert!(explained.contains("quarantine show"), "{explained}");
    run(
        &world,
        &faulty,
        "forget eve@example.org --yes --by anna --reason asked",
    )
    .await;
    let stored = sqlx::query_scalar(
        "select headers from quarantine where routing_key is not null order by 1",
    );
    let stored: Vec<String> = stored.fetch_all(&world.database.pool).await.unwrap();
    assert_eq!(stored, [r#"{"x-topic":"a"}"#, r#"{"x-topic":"b"}"#]);

    let mut corrected = bound(&world, &settings);
    corrected.end.clone_from(&faulty.end);
    let mut worker = world.start_with_roles(&corrected, "worker,intake").await;
    let release = format!("quarantine release --all --to {PHONE} --yes --by anna");
    run(&world, &corrected, &release).await;
    post(&mut worker, &event).await;
    assert_eq!(
        sent_keys(&world, 3).await,
        ["a/false", "b/false", "posted/true"]
    );
    worker.stop().await;
}

#[tokio::test]
async fn a_reworded_event_is_a_duplicate_and_a_reused_key_a_conflict_also_after_erasure() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let rules = rules("k{{ event.id }}", "{{ event.text }}");
    let config = with_http_and_outbox(&world, bound(&world, &rules)).await;
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let (time, later) = (Utc::now(), Utc::now() + chrono::Duration::seconds(1));
    let version = |text, time, line| json!({"id": 1, "text": text, "time": time, "line": line});
    post(&mut worker, &version("old", time, 18)).await;
    sent_keys(&world, 1).await;
    // It has no text, so it waits in quarantine.
    producer.publish("a", &event(2), &[]).await;
    wait_for_count(&mut worker, "nuncio_quarantined_total", 1.0).await;
    for erasure in ["none", "keep_content", "forget"] {
        if erasure == "keep_content" {
            let _eraser = world
                .start(&bound(&world, &format!("keep_content = '0s'\n{rules}")))
                .await;
            wait_until("the content is erased", async || {
                let erased = sqlx::query("select from entry where is_content_erased(content)");
                erased.fetch_optional(&world.database.pool).await.unwrap()
            })
            .await;
        } else if erasure == "forget" {
            run(
                &world,
                &config,
                &format!("forget {PHONE} --yes --by anna --reason asked"),
            )
            .await;
        }
        for (event, expected) in [
            (version("new", time, 18), "\"duplicate\":true"),
            (version("old", later, 18), "\"duplicate\":true"),
            (
                version("new", later, 18),
                "with other content, and the original was sent",
            ),
            (
                version("old", time, 19),
                "for other recipients, and the original was sent",
            ),
        ] {
            let (_, response) = post(&mut worker, &event).await;
            assert!(
                response.to_string().contains(expected),
                "{erasure}, {event}: {response}"
            );
        }
    }
    assert_eq!(world.quarantine().await[0].state, "dropped");
    assert!(
        sqlx::query("select from quarantine where routing_key is not null")
            .fetch_all(&world.database.pool)
            .await
            .unwrap()
            .is_empty()
    );
}

#[tokio::test]
async fn a_missing_exchange_fails_check_is_a_finding_and_is_never_declared() {
    let world = world().await;
    let mut config = bound(&world, &rules("k{{ event.id }}", "Hi"));
    let _worker = world.start(&config).await;
    wait_until("the finding names the exchange", async || {
        let status = world
            .nuncio(&config, &["list", "--stuck", "--json"])
            .await
            .stdout;
        (status.contains("topology_broken") && status.contains(&exchange(&world))).then_some(())
    })
    .await;
    for declare in [true, false] {
        config.declare = declare;
        let checked = world.nuncio(&config, &["check"]).await;
        assert!(
            checked.code != Some(0) && checked.stdout.contains("never declares"),
            "{}",
            checked.stdout
        );
    }
    let _producer = Producer::new(&world).await;
    run(&world, &config, "check").await;
}

#[tokio::test]
async fn seven_publishes_with_random_message_ids_are_one_message_unless_the_setting_is_off() {
    let world = world().await;
    let producer = Producer::new(&world).await;
    let mut config = with_http_and_outbox(&world, bound(&world, "")).await;
    let (plain, in_stream) = (
        json!({"to": PHONE, "text": "a"}),
        json!({"to": PHONE, "text": "a", "stream": "s", "seq": 1}),
    );
    config.top = "amqp_message_id_last = false".into();
    let worker = world.start(&config).await;
    producer.publish("a", &in_stream, &[]).await;
    assert!(sent_keys(&world, 1).await[0].parse::<Uuid>().is_ok());
    worker.stop().await;

    config.top.clear();
    let mut worker = world
        .start_with_roles(&config, "worker,intake,outbox")
        .await;
    for _ in 0..7 {
        producer.publish("a", &in_stream, &[]).await;
        producer
            .publish("a", &plain, &[("ce-source", "/shop"), ("ce-id", "1")])
            .await;
    }
    producer.publish("a", &plain, &[]).await;
    assert_eq!(post(&mut worker, &in_stream).await.1["key"], "other");
    let mut old = in_stream.clone();
    old["occurred_at"] = "2020-01-01T00:00:00Z".into();
    to_outbox(&world, &old).await;
    wait_for_count(&mut worker, "nuncio_quarantined_total", 1.0).await;
    run(&world, &config, "quarantine release 1 --as-new --by anna").await;
    wait_for_count(&mut worker, "nuncio_duplicates_dropped_total", 12.0).await;
    let mut keys = sent_keys(&world, 6).await;
    keys.retain(|key| key.parse::<Uuid>().is_err());
    assert_eq!(keys, ["/shop 1", "other", "outbox-key", "s#1"]);
}
