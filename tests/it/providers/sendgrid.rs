//! SendGrid: an empty response with the id in a header, and a two-step lookup.

use std::time::{Duration, SystemTime};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::Utc;
use nuncio::domain::evidence::receipt::{Delivery, ReceiptScope};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy;
use nuncio::domain::send::outcome::LookupResult;
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, found, json_fault, seconds, statuses_of};
use super::effects;
use crate::harness::World;
use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};

/// The DER prefix of a P-256 public key, which precedes the point.
const KEY_PREFIX: &str = "3059301306072a8648ce3d020106082a8648ce3d030107034200";

pub(super) fn public_key(key: &EcdsaKeyPair) -> String {
    let prefix = hex::decode(KEY_PREFIX).expect("hexadecimal");
    STANDARD.encode([&prefix, key.public_key().as_ref()].concat())
}

pub(super) fn settings(key: &EcdsaKeyPair) -> String {
    let key = public_key(key);
    format!("kind = \"sendgrid\"\napi_key = \"env:API_KEY\"\nreceipts = {{ secret = \"{key}\" }}\n")
}

pub(super) fn key_pair() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).expect("a key")
}

pub(super) fn sendgrid(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.header("authorization") != "Bearer api_key" {
        return Reply::json(
            401,
            json!({ "errors": [{ "message": "authorization required" }] }),
        );
    }
    match (&*request.method, &*request.path) {
        ("POST", "/v3/mail/send") => {
            let mail = request.json();
            let personalization = &mail["personalizations"][0];
            let text = |value: &Value| value.as_str().expect("a string").to_owned();
            let is_reserved = mail["headers"].to_string().to_lowercase().contains("x-sg-");
            if is_reserved || !text(&mail["from"]["email"]).contains('.') {
                return Reply::json(400, json!({ "errors": [{ "message": "invalid" }] }));
            }
            let (reference, to) = (
                text(&personalization["custom_args"]["ref"]),
                text(&personalization["to"][0]["email"]),
            );
            let id = state.accept(&reference, &to, mail);
            Reply::text(202, "").header("X-Message-Id", id)
        }
        ("POST", "/v3/logs") => {
            let query = request.json()["query"]
                .as_str()
                .expect("a query")
                .to_owned();
            let is_queried = |to: &str| query.starts_with(&format!("to_email = '{to}' AND "));
            let messages: Vec<_> = state
                .log()
                .iter()
                .filter(|taken| is_queried(&taken.to))
                .map(|taken| listed(&taken.id, &taken.to))
                .collect();
            Reply::json(200, json!({ "messages": messages }))
        }
        ("GET", "/v3/scopes") => Reply::json(200, json!({ "scopes": ["mail.send"] })),
        ("GET", path) => {
            let id = path
                .strip_prefix("/v3/logs/")
                .expect("a message")
                .trim_end_matches(".recvd-1");
            let taken = state
                .accepted
                .iter()
                .find(|taken| taken.id == id)
                .expect("it was in the list");
            Reply::json(
                200,
                detailed(id, json!({ "ref": taken.reference }), Value::Null),
            )
        }
        _ => Reply::text(404, ""),
    }
}

/// An entry in the log's search results.
fn listed(id: &str, to: &str) -> Value {
    json!({ "sg_message_id": format!("{id}.recvd-1"), "to_email": to })
}

/// The details of one email, with custom arguments on the email and on its only event.
fn detailed(id: &str, own: Value, of_event: Value) -> Value {
    let mut mail =
        json!({ "sg_message_id": format!("{id}.recvd-1"), "events": [{ "event": "processed" }] });
    if !own.is_null() {
        mail["custom_args"] = own;
    }
    if !of_event.is_null() {
        mail["events"][0]["custom_args"] = of_event;
    }
    mail
}

#[tokio::test]
async fn an_unattributed_sendgrid_email_fails_the_lookup() {
    let account = Account::open(sendgrid, &settings(&key_pair())).await;
    let (ours, other) = (
        json!({ "ref": account.reference() }),
        json!({ "order": "7" }),
    );
    let look_up = async |own: &Value, of_event: &Value| {
        let list = json!({ "messages": [listed("id-9", "ann@example.org")] });
        account.fake.inject(json_fault(200, list));
        let details = detailed("id-9", own.clone(), of_event.clone());
        account.fake.inject(json_fault(200, details));
        account.look_up().await
    };
    let (absent, empty) = (LookupResult::Absent, json!({}));
    assert_eq!(look_up(&ours, &empty).await, found(&["id-9"]));
    assert_eq!(look_up(&Value::Null, &ours).await, found(&["id-9"]));
    assert_eq!(look_up(&empty, &ours).await, found(&["id-9"]));
    assert_eq!(look_up(&Value::Null, &other).await, absent);
    for no_arguments in [Value::Null, empty] {
        let result = look_up(&no_arguments, &no_arguments).await;
        assert!(matches!(result, LookupResult::Failed { .. }), "{result:?}");
    }
    // If the log ignores the recipient filter, our email may be missing from the results.
    let others = json!({ "messages": [listed("id-9", "bob@example.org")] });
    account.assert_lookups_fail([json_fault(200, others)]).await;
}

#[tokio::test]
async fn sendgrid_lookup_tries_the_original_and_lowercase_address() {
    let mut account = Account::open(sendgrid, &settings(&key_pair())).await;
    account.notification().to = "Ann@example.org".into();
    let reference = account.reference();
    for to in ["Ann@example.org", "ann@example.org"] {
        account.fake.state().accepted.clear();
        assert_eq!(account.look_up().await, LookupResult::Absent);
        account.fake.state().accept(&reference, to, Value::Null);
        assert_eq!(account.look_up().await, found(&["id-1"]), "{to}");
    }
}

#[tokio::test]
async fn sendgrid_lookup_searches_by_recipient_then_fetches_each_email() {
    let account = Account::open(sendgrid, &settings(&key_pair())).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.look_up().await, LookupResult::Absent);
    for (other, to) in [("a", "ann@example.org"), ("b", "bob@example.org")] {
        account.fake.state().accept(other, to, Value::Null);
    }
    assert_eq!(account.look_up().await, LookupResult::Absent);
    account.send_with_lost_response().await;
    assert_eq!(account.look_up().await, found(&["id-3"]));
    assert_eq!(account.send().await, accepted("id-4"));
    assert_eq!(
        account.fake.state().accepted[2].request,
        json!({
            "personalizations": [{
                "to": [{ "email": "ann@example.org" }], "custom_args": { "ref": account.reference() }
            }],
            "from": { "email": "billing@example.com", "name": "Billing" },
            "subject": "Your invoice",
            "content": [{ "type": "text/plain", "value": "It is in your account." }],
            "headers": { "Auto-Submitted": "auto-generated" }
        })
    );
}

#[tokio::test]
async fn sendgrid_errors_are_classified_and_failed_lookups_prove_nothing() {
    let account = Account::open(sendgrid, &settings(&key_pair())).await;
    let error = |status| json_fault(status, json!({ "errors": [{ "message": "words" }] }));
    let sender = "The from address does not match a verified Sender Identity.";
    let table = [
        (error(400), "refused"),
        (error(401), "account_refused"),
        (error(403), "account_refused"),
        (
            json_fault(403, json!({ "errors": [{ "message": sender }] })),
            "refused",
        ),
        (error(429), "throttled"),
        (error(500), "server_error"),
        (Fault::Refuse(Reply::text(400, "<html>")), "unintelligible"),
        (Fault::Refuse(Reply::text(202, "")), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    account
        .assert_lookups_fail([error(403), error(429), json_fault(200, json!({}))])
        .await;
    // Too many emails to inspect must not be reported as absent.
    for _ in 0..30 {
        account
            .fake
            .state()
            .accept("other", "ann@example.org", Value::Null);
    }
    account.assert_lookups_fail([Fault::LoseRequest]).await;
    let result = account.look_up().await;
    assert!(matches!(result, LookupResult::Failed { .. }), "{result:?}");
}

#[tokio::test]
async fn sendgrid_receipts_are_batched_under_one_signature() {
    let key = key_pair();
    let account = Account::open(sendgrid, &settings(&key)).await;
    let event = |kind: &str, more: &str| {
        json!({
            "event": kind, "type": more, "sg_message_id": "id-1.recvd-1.2", "timestamp": 1_766_000_000,
            "ref": account.reference(), "email": "ann@example.org"
        })
    };
    let body = json!([
        { "event": "delivered", "ref": { "of": "another system" } },
        event("processed", ""),
        event("bounce", "blocked"),
        event("bounce", "bounce"),
        event("delivered", ""),
        event("open", ""),
        event("group_unsubscribe", ""),
        // For an asynchronous bounce, SendGrid knows only the address.
        { "event": "bounce", "type": "bounce", "sg_message_id": "", "email": "ann@example.org" }
    ])
    .to_string();
    let now = SystemTime::now();
    let at = seconds(now).to_string();
    let signed = key.sign(&SystemRandom::new(), format!("{at}{body}").as_bytes());
    let signature = STANDARD.encode(signed.expect("it can sign"));
    let headers = [
        ("x-twilio-email-event-webhook-timestamp", &*at),
        ("x-twilio-email-event-webhook-signature", &*signature),
    ];
    assert_eq!(
        account.post("", &[], &body),
        Err(WebhookError::Unauthenticated("no signature"))
    );
    let changed = account.post("", &headers, &body.replace("processed", "delivered"));
    assert_eq!(
        changed,
        Err(WebhookError::Unauthenticated("wrong signature"))
    );
    let later = now + Duration::from_hours(2 * 24);
    assert!(matches!(
        account.post_at(later, "", &headers, &body),
        Err(WebhookError::Unauthenticated(_))
    ));
    let mut receipts = account.post("", &headers, &body);
    let late_bounce = receipts.as_mut().ok().and_then(Vec::pop);
    assert_eq!(
        late_bounce.map(|receipt| receipt.beyond),
        Some(ReceiptScope::Of("ann@example.org".into()))
    );
    assert!(receipts.iter().flatten().all(|receipt| {
        receipt.provider_id.as_deref() == Some("id-1") && receipt.reference.is_some()
    }));
    assert_eq!(
        statuses_of(receipts),
        [
            (Delivery::Accepted, false),
            (Delivery::Undelivered, false),
            (Delivery::Bounced, false),
            (Delivery::Delivered, false),
            (Delivery::Accepted, true)
        ]
    );
}

/// [`sendgrid`] with a listing, which shows subjects but no send keys.
fn with_listing(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    let is_search = request.path == "/v3/logs";
    if !is_search || request.json()["query"].to_string().contains("to_email") {
        return sendgrid(state, request);
    }
    let messages = state.log().iter().map(|taken| {
        let mut entry = listed(&taken.id, &taken.to);
        entry["subject"] = taken.request["subject"].clone();
        entry["status"] = json!("delivered");
        entry["sg_message_id_created_at"] = json!(Utc::now());
        entry
    });
    Reply::json(200, json!({ "messages": Vec::from_iter(messages) }))
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_gap_only_a_send_key_proves_that_an_email_was_sent() {
    let (world, fake) = (World::new().await, Fake::serve(with_listing).await);
    let service = format!(
        "kind = \"sendgrid\"\napi_key = \"api_key\"\ntest_url = \"{}\"\n",
        fake.url
    );
    let mut config = effects::config(&world, "email", Policy::AtLeastOnce, service);
    config.channels[0].more += "resend.within = \"1s\"\n";
    config.end.clear();
    let worker = world.start(&config).await;
    let backup = world.database.dump().await;
    let [lost, sent, unsent] =
        [("lost", "ann"), ("sent", "bob"), ("unsent", "ann")].map(|(key, name)| {
            let mut email = effects::message(key, &format!("{name}@example.org"));
            (email["subject"], email["occurred_at"]) = (json!("Your order"), json!(Utc::now()));
            email
        });
    let publisher = world.publisher(&config).await;
    for email in [&lost, &sent] {
        publisher.json("c", email).await;
    }
    world.wait_until_terminal(2).await;
    worker.stop().await;

    world.database.restore(&backup).await;
    let _worker = world.start(&config).await;
    for (key, email, counted) in [("sent", &sent, 0), ("unsent", &unsent, 1)] {
        publisher.json("c", email).await;
        let row = world
            .wait_for_row("sent", "c", key, |it| it.phase == Phase::Sent)
            .await;
        let accepted = &fake.state().accepted;
        let own = accepted
            .iter()
            .filter(|it| it.reference == row.id.to_string());
        let own = Vec::from_iter(own.map(|it| Some(it.id.clone())));
        assert_eq!(
            (own, row.possible_duplicates),
            (vec![row.provider_id], counted),
            "{key}"
        );
    }
}
