//! Failed messages are critical once they outnumber or follow a channel's successful ones.

use std::time::{Duration, Instant};

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::traffic::intake_refusals::RefusalTally;
use serde_json::{Value, json};

use super::alerts::evaluate;
use super::health::stuck;
use crate::harness::dead_letters::dead_letter;
use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::ledger::harness;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, Supports, World, execute, wait_until};

/// The level and count of the finding with this code, once the statistics are current.
async fn finding(h: &Harness, code: &str) -> String {
    collect(h).await;
    let all = stuck(h, &[])
        .await
        .into_iter()
        .filter(|one| one.contains(code));
    Vec::from_iter(all)
        .join(", ")
        .replace(&format!("{code} - "), "")
}

#[tokio::test]
async fn a_broken_template_over_http_fails_health_and_names_its_line_until_it_is_acknowledged() {
    let world = World::new().await;
    let rule = "[[channels.sms.rules]]\nkey = '{{ event.id }}'\noccurred_at = '{{ event.time }}'\nto = '+442079460018'\ntext = '{{ event.typo }}'";
    let mut config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing).setting(rule));
    config.end = "[intake]\nlisten = '127.0.0.1:0'\n[console]\nlisten = '127.0.0.1:0'\n".into();
    let event = |id: u32| json!({ "id": id, "time": "2026-01-01T00:00:00Z", "name": "private" });
    // Each process reports what it has refused when it stops.
    let health_after = async |bodies: Vec<Value>| {
        let mut intake = world.start_with_roles(&config, "intake").await;
        let line = intake.wait_for_log("listening for notifications").await;
        let address = line.split_once("address=").unwrap().1.trim();
        for body in bodies {
            let request = crate::harness::reqwest_client()
                .post(format!("http://{address}/v1/notifications?channel=sms"));
            let response = request
                .header("content-type", "application/json")
                .body(body.to_string())
                .send()
                .await
                .unwrap();
            assert!(response.text().await.unwrap().contains("render_failed"));
        }
        intake.stop().await;
        collect(&harness(&world)).await;
        let (observer, health) = evaluate(&world, &config).await;
        observer.stop().await;
        health
    };
    let retries = [1, 2, 3, 4, 1, 2, 3, 4].map(event).into();
    assert_eq!(health_after(retries).await["status"], "ok");
    assert_eq!(
        health_after(vec![event(1), json!([event(5), event(6), event(6)])]).await,
        json!({ "status": "critical", "findings": ["intake_refused"] })
    );
    let list = world
        .nuncio(&config, &["list", "--stuck", "--json"])
        .await
        .stdout;
    let list: Value = serde_json::from_str(&list).unwrap();
    let found = &list["health"][0];
    assert_eq!(
        json!(["code", "channel", "cause", "count"].map(|field| &found[field])),
        json!(["intake_refused", "sms", "render_failed", 6])
    );
    let location = found["location"].as_str().unwrap();
    assert!(
        location.contains(".toml:") && found["details"].to_string().contains(location),
        "{found}"
    );
    let rows = sqlx::query_scalar("select string_agg(r::text, ' ') from intake_refusal r");
    let rows: String = rows.fetch_one(&world.database.pool).await.unwrap();
    assert!(
        !rows.contains("private") && !rows.contains("typo"),
        "{rows}"
    );

    let ack = [
        "ack",
        "intake_refused",
        "--channel",
        "sms",
        "--by",
        "ann",
        "--reason",
        "fixed",
    ];
    assert_eq!(world.nuncio(&config, &ack).await.code, Some(0));
    assert_eq!(health_after(vec![event(7)]).await["status"], "ok");
}

#[test]
fn refusals_are_critical_while_they_outnumber_or_follow_accepted_messages() {
    on_a_fresh_ledger(async |h| {
        let refuse = async |reason, fingerprints: std::ops::Range<u16>| {
            let at = Instant::now().checked_sub(Duration::from_secs(1)).unwrap();
            let messages = Vec::from_iter(fingerprints.map(|fingerprint| (fingerprint, at)));
            let tally = RefusalTally {
                count: messages.len() as i64,
                messages,
                ..RefusalTally::default()
            };
            h.ledger
                .record_intake_refusals(&[(("sms".into(), reason), tally)].into())
                .await
                .unwrap();
            finding(&h, "intake_refused").await
        };
        Sent::new(20, None).ago(2).insert(&h).await;
        assert_eq!(refuse("bad_recipient", 100..110).await, "warning 10");
        assert_eq!(refuse("key_conflict", 200..210).await, "warning 20");
        assert_eq!(refuse("too_large", 0..4).await, "warning 24");
        assert_eq!(refuse("not_json", 4..5).await, "critical 5");
        Sent::new(1, None).ago(0).insert(&h).await;
        assert_eq!(finding(&h, "intake_refused").await, "warning 25");
        // With these, as many have failed as were accepted.
        let overflow = "insert into intake_refusal values ('sms', 'not_json', now() - interval '1 minute', 16, '{}', 16)";
        execute(&h, overflow).await;
        assert_eq!(finding(&h, "intake_refused").await, "warning 41");
        execute(
            &h,
            "update intake_refusal set overflow = 17 where overflow = 16",
        )
        .await;
        assert_eq!(finding(&h, "intake_refused").await, "critical 22");
    });
}

#[test]
fn lagging_statistics_do_not_make_an_intake_look_repaired() {
    on_a_fresh_ledger(async |h| {
        Sent::new(1, None).ago(10).insert(&h).await;
        collect(&h).await;
        let refuse = "insert into intake_refusal
            select 'sms', 'not_json', min(accepted_at) - interval '1 second', 9, '{}', 9 from entry";
        execute(&h, refuse).await;
        let sms = ["sms".to_owned()];
        for (seconds, is_repaired) in [(59, false), (61, true)] {
            let lag = "update stats_state set counted_until = hour + $1 * interval '1 second' from intake_refusal";
            sqlx::query(lag)
                .bind(seconds)
                .execute(&h.pool)
                .await
                .unwrap();
            let failures = h.ledger.intake_failures(&sms, &sms).await.unwrap();
            assert_eq!(failures[0].is_repaired, is_repaired, "{seconds}");
        }
    });
}

#[test]
fn a_quiet_channel_is_critical_after_five_quarantined_messages_in_a_row() {
    on_a_fresh_ledger(async |h| {
        let quarantine = async |reason: &str, count: i32| {
            let insert = "insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest, first_at, last_at)
                select 'nuncio.sms', $1, 'order.txt:3: it fails', '', 0, hash, hash, at, at
                from generate_series(1, $2) n, sha256(uuid_send(gen_random_uuid()) || int4send(n)) hash,
                    lateral (select now() - n * interval '2 hours' as at) t";
            sqlx::query(insert)
                .bind(reason)
                .bind(count)
                .execute(&h.pool)
                .await
                .unwrap();
            finding(&h, "quarantined").await
        };
        Sent::new(20, None).ago(20 * 60).insert(&h).await;
        assert_eq!(quarantine("taken_out", 5).await, "warning 5");
        assert_eq!(quarantine("render_failed", 4).await, "warning 9");
        assert!(
            !h.list(&["--stuck"])
                .await
                .contains("nuncio ack quarantined")
        );
        assert_eq!(quarantine("render_failed", 1).await, "critical 5");
        let text = h.list(&["--stuck"]).await;
        assert!(
            text.contains("at order.txt:3.")
                && text.contains("nuncio ack quarantined --channel sms"),
            "{text}"
        );
        execute(&h, "insert into acknowledgement values ('quarantined', 'sms', null, '', now(), 'ann', 'fixed')").await;
        assert_eq!(finding(&h, "quarantined").await, "warning 10");
    });
}

#[test]
fn five_unrenderable_messages_are_critical_until_another_is_sent() {
    on_a_fresh_ledger(async |h| {
        Sent::new(1, None).ago(0).insert(&h).await;
        for (n, expected) in [
            "warning 1",
            "warning 2",
            "warning 3",
            "warning 4",
            "critical 5",
        ]
        .into_iter()
        .enumerate()
        {
            let id = h.sending(&format!("order/{n}")).await;
            h.set(id, "phase = 'queued', due_at = now() + interval '1 day'")
                .await;
            let insert =
                sqlx::query("insert into without_form select id, attempt from entry where id = $1");
            insert.bind(id).execute(&h.pool).await.unwrap();
            assert_eq!(finding(&h, "unrenderable").await, expected);
        }
        Sent::new(1, None).ago(0).insert(&h).await;
        assert_eq!(finding(&h, "unrenderable").await, "warning 5");
    });
}

#[tokio::test]
async fn five_dead_letters_are_critical_until_another_message_is_sent() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let h = harness(&world);
    let wait_for = async |condition: &'static str| {
        wait_until(condition, async || {
            let holds = sqlx::query_scalar::<_, bool>(condition)
                .fetch_one(&h.pool)
                .await;
            holds.unwrap().then_some(())
        })
        .await;
    };
    let worker = world.start(&config).await;
    wait_for("select exists (select from monitored_channel)").await;
    worker.stop().await;
    let messages = (0..5).map(|n| ("sms".to_owned(), format!("order/{n}")));
    world.publisher(&config).await.send_all(messages).await;
    dead_letter(&world, &config, 5).await;
    let worker = world.start(&config).await;
    wait_for(
        "select exists (select from monitored_channel where cardinality(dead_lettered_at) = 5)",
    )
    .await;
    worker.stop().await;
    for expected in ["CRITICAL", "WARNING"] {
        collect(&h).await;
        let list = world.nuncio(&config, &["list", "--stuck"]).await.stdout;
        assert!(
            list.contains(&format!("{expected}: 5 dead-lettered on sms")),
            "{list}"
        );
        Sent::new(1, None).ago(0).insert(&h).await;
    }
}
