//! `nuncio reconcile --full` against a vendor's log of messages, and against a log of events.

use chrono::Utc;
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{Failed, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::effects::{config, message};
use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};
use crate::harness::twilio::{Twilio, TwilioAccount, TwilioMessage};
use crate::harness::{Config, World};

/// Returns the exit code and the provider's report.
pub(super) async fn reconcile(world: &World, config: &Config) -> (Option<i32>, Value) {
    let arguments = ["reconcile", "--full", "--since", "1h", "--json"];
    let ended = world.nuncio(config, &arguments).await;
    let report: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
    (ended.code, report["providers"][0].clone())
}

fn field(request: &FakeRequest, name: &str) -> String {
    let field = request.form().into_iter().find(|(key, _)| key == name);
    field.map(|(_, value)| value).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn twilio_reconciliation_settles_doubt_updates_statuses_and_reports_foreign_messages() {
    let world = World::new().await;
    let twilio = Twilio::serve(TwilioAccount::tidy()).await;
    twilio
        .account()
        .refusals
        .insert("+442079460013".into(), 21211);
    let service = twilio.settings() + "receipts.secret = 'token'";
    let config = config(&world, "sms", AtMostOnce, service);
    let worker = world.start_with_roles(&config, "worker").await;
    let publisher = world.publisher(&config).await;
    let faults = [
        ("delivered", None),
        ("undelivered", None),
        ("lost", Some(Fault::LoseResponse)),
        ("refused", None),
    ];
    for (index, (key, fault)) in faults.into_iter().enumerate() {
        fault.into_iter().for_each(|fault| twilio.inject(fault));
        publisher
            .json("c", &message(key, &format!("+44207946001{index}")))
            .await;
        world
            .wait_for_row("has an outcome", "c", key, |row| {
                row.phase.is_final() || row.doubt_cause.is_some()
            })
            .await;
    }
    worker.stop().await;
    // As if an earlier release, whose callback URL had no fragment, had made the request.
    let rehash =
        sqlx::query("update entry set request_hash = sha256('earlier') where key = 'lost'");
    rehash.execute(&world.database.pool).await.unwrap();
    twilio.account().messages[1].status = "undelivered";
    twilio.account().messages[1].error_code = Some(30005);
    for index in 0..2100 {
        let to = format!("+3361234{index:04}");
        twilio
            .account()
            .log(TwilioMessage::new(&to, "Other", "Hello"));
    }

    let (code, report) = reconcile(&world, &config).await;
    let counts =
        ["settled", "only_in_log", "contradicted", "missing"].map(|name| &report["counts"][name]);
    assert_eq!(
        (code, json!(counts)),
        (Some(1), json!([1, 2100, 0, 0])),
        "{report}"
    );
    let totals = report["totals"].as_array().unwrap().iter();
    let micros: i64 = totals
        .filter_map(|total| total["cost_micros"]["USD"].as_i64())
        .sum();
    assert_eq!(micros, 2103 * 7900, "{report}");
    for (key, phase, delivery) in [
        ("delivered", Sent, Some(Delivery::Delivered)),
        ("undelivered", Sent, Some(Delivery::Undelivered)),
        ("lost", Sent, Some(Delivery::Delivered)),
        ("refused", Failed, None),
    ] {
        let row = world.row("c", key).await;
        assert_eq!((row.phase, row.delivery), (phase, delivery), "{key}");
    }
}

/// Each email is accepted, and then has the event that its subject names. One event per page.
fn mailgun(state: &mut ServiceState, seen: &FakeRequest) -> Reply {
    // The credentials test.
    if seen.method == "POST" && seen.body.is_empty() {
        return Reply::json(400, json!({ "message": "from parameter is missing" }));
    }
    if seen.method == "POST" {
        let request = json!({ "event": field(seen, "subject"), "at": Utc::now().timestamp() });
        let id = state.accept(&field(seen, "v:ref"), &field(seen, "to"), request);
        return Reply::json(200, json!({ "id": format!("<{id}>") }));
    }
    let events = state.log().iter().flat_map(|email| {
        [json!("accepted"), email.request["event"].clone()].map(|event| {
            json!({
                "event": event, "severity": "permanent", "reason": "bounce", "timestamp": email.request["at"],
                "recipient": email.to, "user-variables": { "ref": email.reference },
                "message": { "headers": { "message-id": email.id } }
            })
        })
    });
    let index: usize = seen.query_param("page").parse().unwrap_or_default();
    let items: Vec<Value> = events.skip(index).take(1).collect();
    let next = format!("{}?page={}", seen.path, index + 1);
    Reply::json(200, json!({ "items": items, "paging": { "next": next } }))
}

#[tokio::test(flavor = "multi_thread")]
async fn mailguns_events_count_once_per_email_and_suppress_like_receipts() {
    let world = World::new().await;
    let fake = Fake::serve(mailgun).await;
    let service = format!(
        "kind = \"mailgun\"\ndomain = \"mg.example.com\"\napi_key = \"key\"\ntest_url = \"{}\"",
        fake.url
    );
    let config = config(&world, "email", AtMostOnce, service);
    let worker = world.start_with_roles(&config, "worker").await;
    let publisher = world.publisher(&config).await;
    let table = [
        ("delivered", Delivery::Delivered, Value::Null),
        ("failed", Delivery::Bounced, json!("bounced")),
        ("complained", Delivery::Complained, json!("complained")),
    ];
    for (event, ..) in &table {
        publisher
            .json("c", &message(event, &format!("{event}@example.org")))
            .await;
    }
    world.wait_until_terminal(table.len()).await;
    worker.stop().await;
    // A complaint can be about an email from before the period. It is applied, but not counted.
    let backdate = sqlx::query(
        "update entry set accepted_at = accepted_at - interval '3 days',
            first_request_at = first_request_at - interval '3 days', last_request_at = last_request_at - interval '3 days'
         where key = 'complained'",
    );
    backdate.execute(&world.database.pool).await.unwrap();

    let (code, report) = reconcile(&world, &config).await;
    let counts = ["deliveries", "log_messages", "matched", "extra_copies"]
        .map(|name| &report["counts"][name]);
    assert_eq!(
        (code, json!(counts)),
        (Some(0), json!([3, 2, 2, 0])),
        "{report}"
    );
    for (event, delivery, reason) in table {
        assert_eq!(world.row("c", event).await.delivery, Some(delivery));
        let address = format!("{event}@example.org");
        let shown = world
            .nuncio(&config, &["suppress", "show", &address, "--json"])
            .await;
        let shown: Value = serde_json::from_str(&shown.stdout).unwrap();
        assert_eq!(shown["entries"][0]["reason"], reason, "{event}");
    }
}
