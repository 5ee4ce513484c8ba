//! A channel on which many people get nothing pages once, whatever stops their messages.

use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use super::shop::Shop;
use crate::harness::ledger::harness;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, Config, Supports, World, body, recipient, wait_until};

/// Moves what [`Shop::pass`] leaves alone a minute into the past.
const A_MINUTE: &str = "
    update history set at = at - interval '1 min';
    update error_detail set at = at - interval '1 min';
    update acknowledgement set at = at - interval '1 min';
    update intake_refusal set hour = hour - interval '1 min',
        people = (select jsonb_object_agg(key, value::timestamptz - interval '1 min') from jsonb_each_text(people))";

/// Eight people's messages that have been due for ten minutes.
const INSERT_WAITING: &str = "insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, accepted_at, due_at)
    select gen_random_uuid(), 'sms', n::text, '+44207946000' || n, '{\"text\":\"hello\"}', 'queued', 0, 0, 'sms', at, at
    from generate_series(1, 8) n, lateral (select now() - interval '9 min' - n * interval '20 s' as at) t";

/// Posts three messages in each of three minutes.
async fn post_for_three_minutes(shop: &mut Shop, message: impl Fn(u32) -> Value) {
    for minute in 0..3 {
        for n in 0..3 {
            shop.post("codes", message(minute * 3 + n)).await;
        }
        shop.wait_for("not exists (select from notification where settled_at is null)")
            .await;
        shop.pass(1, A_MINUTE).await;
    }
}

/// The findings with this code.
async fn findings(world: &World, config: &Config, code: &str) -> Vec<Value> {
    collect(&harness(world)).await;
    let status = world.nuncio(config, &["status", "--json"]).await.stdout;
    let status: Value = serde_json::from_str(&status).unwrap();
    let all = status["health"].as_array().unwrap().iter();
    all.filter(|it| it["code"] == code).cloned().collect()
}

/// The reason and the number of people of `channel_failing`.
async fn failure(world: &World, config: &Config) -> Option<String> {
    let finding = findings(world, config, "channel_failing").await.pop()?;
    Some(format!(
        "{} {}",
        finding["cause"].as_str()?,
        finding["count"]
    ))
}

fn code(key: &str, to: &str) -> Value {
    json!({ "key": key, "to": to, "text": "Hello" })
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_for_many_people_page_once_until_an_acknowledgement_or_a_send() {
    let mut shop = Shop::open("format = 'pagerduty'\nrouting_key = 'KEY'", "").await;
    shop.fail(Some((400, 21211)));
    let codes =
        |round: u32| move |n| code(&format!("{round}/{n}"), &recipient(&format!("{round}/{n}")));
    post_for_three_minutes(&mut shop, codes(0)).await;
    assert_eq!(
        failure(&shop.world, &shop.config).await.unwrap(),
        "refused 9"
    );
    shop.pass(1, A_MINUTE).await;
    let page = wait_until("it pages", async || {
        shop.posted()
            .into_iter()
            .find(|it| it["payload"]["severity"] == "critical")
    })
    .await;
    assert!(
        page.to_string()
            .contains("twilio refused the messages (21211)"),
        "{page}"
    );

    let status = shop.nuncio("status").await;
    assert!(
        status.contains("Example: HTTP 400: 21211 Ask @channel\n  Next: Correct what twilio names in its refusals")
            && !status.contains("KEY\n  See"),
        "{status}"
    );

    shop.nuncio("ack channel_failing --channel codes --by ann --reason seen")
        .await;
    assert_eq!(failure(&shop.world, &shop.config).await, None);
    post_for_three_minutes(&mut shop, codes(1)).await;
    assert_eq!(
        failure(&shop.world, &shop.config).await.unwrap(),
        "refused 9"
    );

    // `refusals` becomes critical with the twentieth person.
    post_for_three_minutes(&mut shop, codes(2)).await;
    shop.pass(1, A_MINUTE).await;
    shop.wait_for("exists (select from incident where record->'fault'->>'kind' = 'route')")
        .await;
    let pages = shop
        .posted()
        .into_iter()
        .filter(|it| it["payload"]["severity"] == "critical");
    assert!(
        pages
            .into_iter()
            .all(|it| it["dedup_key"] == page["dedup_key"])
    );
    shop.wait_for("select count(*) = 1 from incident where ended_at is null")
        .await;

    shop.fail(None);
    shop.send("codes", "repaired").await;
    shop.wait_for("exists (select from notification where phase = 'sent')")
        .await;
    assert_eq!(failure(&shop.world, &shop.config).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_incident_of_a_failing_channel_offers_its_refusals_in_place_of_the_channel() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    shop.fail(Some((400, 21408)));
    post_for_three_minutes(&mut shop, |n| {
        code(&n.to_string(), &recipient(&n.to_string()))
    })
    .await;
    shop.pass(1, A_MINUTE).await;
    shop.wait_for("exists (select from incident where record->'key'->>'code' = 'channel_failing')")
        .await;
    assert!(shop.incidents("resend_offers").await.is_empty());
    let incidents = shop.incidents("incidents").await;
    let resend = incidents[0]["next_step"]["resend"].as_str().unwrap();
    let list = shop.nuncio("list --phase failed").await;
    assert!(list.contains(resend), "{list}");

    shop.fail(None);
    let resend = resend.trim_start_matches("nuncio ");
    shop.nuncio(&format!("{resend} --by ann --yes --expect 9"))
        .await;
    shop.wait_for("select count(*) = 9 from notification where phase = 'sent'")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_stops_calling_a_channel_failing_with_its_next_send() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    post_for_three_minutes(&mut shop, |n| {
        code(&n.to_string(), &format!("0207946000{n}"))
    })
    .await;
    shop.pass(1, A_MINUTE).await;
    shop.wait_for("exists (select from incident where record->'key'->>'code' = 'channel_failing')")
        .await;
    let status = shop.nuncio("status").await;
    assert!(
        status.starts_with("CRITICAL: Messages keep failing"),
        "{status}"
    );

    shop.send("codes", "repaired").await;
    shop.wait_for("exists (select from notification where phase = 'sent')")
        .await;
    collect(&harness(&shop.world)).await;
    let status = shop.nuncio("status").await;
    assert!(
        status.starts_with("WARNING: Messages were refused at intake"),
        "{status}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_at_intake_count_different_people_and_no_replay() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    shop.send("codes", "login").await;
    let original = recipient("login");
    post_for_three_minutes(
        &mut shop,
        |n| json!({ "key": "login", "to": original, "text": format!("Code {n}") }),
    )
    .await;
    post_for_three_minutes(&mut shop, |n| {
        code(
            &format!("typo/{n}"),
            &format!("0207{}946", " ".repeat(n as usize)),
        )
    })
    .await;
    assert_eq!(failure(&shop.world, &shop.config).await, None);

    post_for_three_minutes(&mut shop, |n| code("login", &format!("+44207946000{n}"))).await;
    assert_eq!(
        failure(&shop.world, &shop.config).await.unwrap(),
        "key_conflict 10"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn quarantined_messages_count_by_their_recipients_on_an_at_least_once_channel() {
    let world = World::new().await;
    let config = |policy| {
        world
            .config()
            .channel(Channel::new("sms", policy, Supports::Nothing))
    };
    let (codes, campaign) = (config(AtLeastOnce), config(AtMostOnce));
    let worker = world.start(&codes).await;
    let publisher = world.publisher(&codes).await;
    for n in 0..16 {
        let mut message = body("sms", &format!("code/{n}"));
        message["to"] = json!(format!("0207946000{}", n / 2));
        publisher.json("sms", &message).await;
    }
    super::shop::wait_for(&world, "select count(*) = 16 from quarantine").await;
    worker.stop().await;
    assert_eq!(failure(&world, &codes).await, None);

    let spread = sqlx::query("update quarantine set last_at = now() - id * interval '10 s'");
    spread.execute(&world.database.pool).await.unwrap();
    assert_eq!(failure(&world, &codes).await.unwrap(), "bad_recipient 8");
    assert_eq!(failure(&world, &campaign).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_counts_unless_a_schedule_a_window_or_a_pause_explains_it() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing));
    let h = harness(&world);
    h.ledger.migrate().await.unwrap();
    let window = "update entry set due_at = now() + interval '8 h', attempt = 1, token = id, last_text = 'closed', wait_reason = 'outside_send_window'";
    let throttled = "update entry set last_text = 'HTTP 429: 20429 Too many requests', wait_reason = null;
        insert into history (notification_id, at, attempt, actor, event, detail) select id, accepted_at, 1, 'worker', 'outcome', '' from entry";
    let requested_late = "update history set at = now() where id = (select max(id) from history)";
    let pause = "insert into pause (part, name, since, paused_by, reason) values ('channel', 'sms', now() - interval '20 min', 'ann', 'test')";
    for (statement, expected) in [
        (INSERT_WAITING, Some("waiting 8")),
        ("update entry set due_at = now() + interval '1 day'", None),
        (window, None),
        (throttled, Some("throttled 8")),
        (requested_late, Some("throttled 8")),
        (pause, None),
        (
            "update pause set ended_at = now() - interval '3 min', ended_by = 'ann'",
            None,
        ),
        ("update pause set part = 'provider'", None),
        ("update pause set name = 'unrelated'", Some("throttled 8")),
    ] {
        sqlx::raw_sql(AssertSqlSafe(statement))
            .execute(&h.pool)
            .await
            .expect(statement);
        assert_eq!(
            failure(&world, &config).await.as_deref(),
            expected,
            "{statement}"
        );
    }

    // Only what follows the last send counts, even within its minute.
    Sent::new(1, None).ago(30).insert(&h).await;
    for (seconds, expected) in [(-1, Some("throttled 8")), (1, None)] {
        let send = "update entry set accepted_at = at, first_request_at = at, last_request_at = at, settled_at = at
            from (select min(at) + $1 * interval '1 s' as at from history) first where phase = 'sent'";
        sqlx::query(send)
            .bind(seconds)
            .execute(&h.pool)
            .await
            .unwrap();
        assert_eq!(
            failure(&world, &config).await.as_deref(),
            expected,
            "{seconds}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_does_not_count_while_one_of_two_providers_is_paused() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    let config = world
        .config()
        .channel(channel.fallback("spare", world.sandbox.address));
    let h = harness(&world);
    h.ledger.migrate().await.unwrap();
    let pause = "insert into pause (part, name, paused_by, reason) values ('provider', 'spare', 'ann', 'test')";
    for (statement, expected) in [(INSERT_WAITING, Some("waiting 8")), (pause, None)] {
        sqlx::query(statement).execute(&h.pool).await.unwrap();
        assert_eq!(failure(&world, &config).await.as_deref(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_a_stopped_channel_leaves_in_rabbitmq_count_as_people() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing));
    world.start(&config).await.stop().await;
    let publisher = world.publisher(&config).await;
    publisher
        .send_all((0..8).map(|n| ("sms".to_owned(), format!("code/{n}"))))
        .await;
    assert_eq!(failure(&world, &config).await, None);
    let trip = "insert into closed_provider (provider, cause, detail, closed_since, opens_at, times)
        values ('sms', 'failing', 'timeout', now() - interval '5 min', now() + interval '1 hour', 1)";
    sqlx::query(trip)
        .execute(&world.database.pool)
        .await
        .unwrap();
    let found = wait_until("RabbitMQ is measured", async || {
        failure(&world, &config).await
    })
    .await;
    assert_eq!(found, "waiting 8");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_person_who_retries_a_bad_number_raises_no_refusals() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing));
    let h = harness(&world);
    h.ledger.migrate().await.unwrap();
    let refused = |count| Sent {
        phase: "failed",
        provider: "sms",
        ..Sent::new(count, None)
    };
    for minutes in 2..32 {
        refused(1).ago(minutes).insert(&h).await;
    }
    refused(19).insert(&h).await;
    assert_eq!(findings(&world, &config, "refusals").await.len(), 0);
    refused(20).insert(&h).await;
    assert_eq!(findings(&world, &config, "refusals").await[0]["count"], 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_few_invalid_recipients_in_quarantine_are_recorded_but_not_posted() {
    let mut shop = Shop::open("format = 'slack'\nlevel = 'warning'", "").await;
    let quarantine = |count| {
        format!(
            "insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
             select 'nuncio.codes', 'bad_recipient', '', '', 0, hash, hash
             from (select sha256(gen_random_uuid()::text::bytea) as hash from generate_series(1, {count})) hashes"
        )
    };
    shop.pass(0, &quarantine(4)).await;
    shop.pass(1, "").await;
    shop.wait_for("select id not in (select subject_id from incident_change) from incident")
        .await;
    shop.pass(0, &quarantine(1)).await;
    let posts = shop.posts(1).await;
    assert!(posts[0].to_string().contains("quarantined"), "{posts:?}");
}
