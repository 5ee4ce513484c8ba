//! A day without a fault raises no alarm in any vendor's log.

use std::sync::atomic::{AtomicBool, Ordering};

use chrono::{TimeDelta, Utc};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::effects::{config, message};
use super::reconcile::reconcile;
use crate::harness::fake::{Fake, FakeRequest, Reply};
use crate::harness::twilio::{Twilio, TwilioAccount, error};
use crate::harness::{Channel, Supports, World, recipient};

const TWILIO: &str = "kind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"token\"";

/// Moves all requests back by 45 minutes, beyond every log's settle time.
async fn backdate(world: &World) {
    let query = sqlx::query(
        "update entry set accepted_at = accepted_at - interval '45m', first_request_at = first_request_at - interval '45m',
            last_request_at = last_request_at - interval '45m'",
    );
    query.execute(&world.database.pool).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_period_matches_at_every_provider_that_lists() {
    let world = World::new().await;
    let sandbox = world
        .config()
        .channel(Channel::new("c", AtMostOnce, Supports::Nothing));
    let worker = world.start_with_roles(&sandbox, "worker").await;
    world.publisher(&sandbox).await.send("c", "a").await;
    let row = world.wait_until_terminal(1).await.remove(0);
    worker.stop().await;
    backdate(&world).await;
    let (id, key, to) = (row.provider_id.unwrap(), row.id, recipient("a"));
    let at = Utc::now() - TimeDelta::minutes(45);
    // The kind of channel, the settings, the field of a page that has its records, and the page.
    let vendors = [
        (
            "sms",
            "kind = \"bird\"\napi_key = \"bk_eu1_key\"",
            "data",
            json!({ "data": [{
            "id": id, "status": "delivered", "to": to, "created_at": at, "metadata": { "ref": key }
        }] }),
        ),
        (
            "email",
            "kind = \"brevo\"\napi_key = \"key\"",
            "events",
            json!({ "events": [{
            "messageId": id, "event": "requests", "date": at, "email": to, "tag": key
        }] }),
        ),
        (
            "sms",
            "kind = \"infobip\"\nhost = \"abc12.api.infobip.com\"\napi_key = \"key\"",
            "results",
            json!({ "results": [{
            "messageId": key, "destination": to, "messageCount": 1, "sentAt": at,
            "status": { "groupId": 3, "id": 5, "name": "DELIVERED_TO_HANDSET" }
        }] }),
        ),
        (
            "email",
            "kind = \"mailgun\"\ndomain = \"mg.example.com\"\napi_key = \"key\"",
            "items",
            json!({ "items": [{
            "event": "accepted", "timestamp": at.timestamp(), "recipient": to, "user-variables": { "ref": key },
            "message": { "headers": { "message-id": id } }
        }], "paging": { "next": "/next" } }),
        ),
        (
            "email",
            "kind = \"postmark\"\nserver_token = \"key\"",
            "Messages",
            json!({ "Messages": [{
            "MessageID": id, "ReceivedAt": at, "Recipients": [to], "Metadata": { "ref": key }
        }], "TotalCount": 1 }),
        ),
        (
            "email",
            "kind = \"resend\"\napi_key = \"key\"",
            "data",
            json!({ "data": [{
            "id": id, "to": [to], "created_at": at, "last_event": "delivered"
        }], "has_more": false }),
        ),
        (
            "email",
            "kind = \"sendgrid\"\napi_key = \"key\"",
            "messages",
            json!({ "messages": [{
            "sg_message_id": id, "sg_message_id_created_at": at, "to_email": to, "status": "delivered"
        }] }),
        ),
        (
            "sms",
            TWILIO,
            "messages",
            json!({ "messages": [{
            "sid": id, "to": to, "status": "delivered", "error_code": null, "direction": "outbound-api",
            "date_created": at.to_rfc2822(), "num_segments": "1"
        }] }),
        ),
        (
            "sms",
            "kind = \"vonage-sms\"\napi_key = \"abcd1234\"\napi_secret = \"key\"",
            "records",
            json!({ "records": [{
            "message_id": id, "client_ref": key, "to": to, "status": "delivered", "date_received": at
        }] }),
        ),
    ];
    for (kind, settings, records, page) in vendors {
        let is_served = AtomicBool::new(false);
        let fake = Fake::serve(move |_, _| {
            let mut page = page.clone();
            if is_served.swap(true, Ordering::Relaxed) {
                page[records] = json!([]);
                if let Some(count) = page.get_mut("TotalCount") {
                    *count = json!(0);
                }
            }
            Reply::json(200, page)
        });
        let fake = fake.await;
        let service = format!(
            "{settings}\ntest_url = \"{}\"\nlookup_rate = \"100/s\"",
            fake.url
        );
        let mut config = config(&world, kind, AtMostOnce, service);
        config.end.clear();
        let ended = world
            .nuncio(&config, &["reconcile", "--full", "--json"])
            .await;
        let report: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
        let matched = &report["providers"][0]["counts"]["matched"];
        assert_eq!(
            (ended.code, matched),
            (Some(0), &json!(1)),
            "{settings}: {report}"
        );
    }
}

/// A message's text says what fetching it by id returns.
fn fail_fetches(account: &mut TwilioAccount, request: &FakeRequest) -> Reply {
    let fetched = account
        .messages
        .iter()
        .find(|it| request.path.contains(&it.sid));
    match fetched.map(|it| &*it.body) {
        Some("lost") => error(404, 20404),
        Some("unknown") => Reply::text(404, "a proxy's page"),
        Some(_) | None => account.respond(request),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_sms_is_missing_only_if_twilio_does_not_know_its_id() {
    let world = World::new().await;
    let twilio = Twilio::serve_with(TwilioAccount::tidy(), fail_fetches).await;
    twilio.account().queue("+442079460000").hold();
    let mut config = config(&world, "sms", AtMostOnce, twilio.settings());
    config.end.clear();
    let worker = world.start_with_roles(&config, "worker").await;
    let publisher = world.publisher(&config).await;
    for key in ["queued", "lost", "unknown"] {
        publisher.json("c", &message(key, &recipient(key))).await;
    }
    world.wait_until_terminal(3).await;
    worker.stop().await;
    backdate(&world).await;
    let result = |report: &Value| {
        let (counts, limitation) = (&report["counts"], &report["not_compared"][0]);
        json!([counts["matched"], counts["missing"], limitation["messages"]])
    };
    let (_, report) = reconcile(&world, &config).await;
    assert_eq!(result(&report), json!([1, 1, 1]), "{report}");
    assert_eq!(report["findings"][0]["key"], "lost");

    let path = world.file(&config).with_extension("csv");
    let line = format!(
        "SM000001,+33612345678,delivered,{}",
        Utc::now().to_rfc3339()
    );
    std::fs::write(&path, format!("Sid,To,Status,SentDate\n{line}\n")).unwrap();
    let file = path.to_str().unwrap();
    let arguments = [
        "reconcile",
        "--full",
        "--json",
        "--proof-complete",
        "--file",
        file,
    ];
    let ended = world.nuncio(&config, &arguments).await;
    let report: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
    assert_eq!(
        result(&report["providers"][0]),
        json!([0, 0, 3]),
        "{report}"
    );
}
