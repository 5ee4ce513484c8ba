//! Brevo: a log that is searched by a tag, and a key under which a second request may be refused.

use nuncio::domain::capability::Dedupe;
use nuncio::domain::outcome::{LookupResult, label};
use nuncio::domain::receipt::{Delivery, ReceiptScope};
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, found, in_short, says};
use super::fake::{Book, Fault, Reply, Seen};

pub(super) const SETTINGS: &str = r#"
kind = "brevo"
api_key = "env:API_KEY"
receipts = { user = "hook", password = "env:HOOK_PASSWORD" }
"#;

/// "hook:hook_password"
const RIGHT: (&str, &str) = ("authorization", "Basic aG9vazpob29rX3Bhc3N3b3Jk");

fn brevo(book: &mut Book, seen: &Seen) -> Reply {
    if seen.header("api-key") != "api_key" {
        return Reply::json(
            401,
            json!({ "code": "unauthorized", "message": "Key not found" }),
        );
    }
    match (&*seen.method, &*seen.path) {
        ("POST", "/v3/smtp/email") => {
            let mail = seen.json();
            let keys = ["idempotencyKey", "Idempotency-Key"];
            let key = keys.iter().find_map(|name| mail["headers"][name].as_str());
            let key = key.expect("a key").to_owned();
            if book.taken.iter().any(|taken| taken.reference == key) {
                return Reply::json(
                    400,
                    json!({ "code": "duplicate_parameter", "message": "key" }),
                );
            }
            let id = book.take(
                &key,
                mail["to"][0]["email"].as_str().expect("one"),
                mail.clone(),
            );
            Reply::json(201, json!({ "messageId": id }))
        }
        ("GET", "/v3/smtp/statistics/events") => {
            let tag = seen.asked("tags");
            let events: Vec<_> = book
                .log()
                .iter()
                .filter(|taken| taken.reference == tag)
                .flat_map(|taken| {
                    ["requests", "delivered"].map(|event| {
                        json!({
                            "event": event, "messageId": taken.id, "tag": tag, "email": taken.to
                        })
                    })
                })
                .collect();
            Reply::json(
                200,
                if events.is_empty() {
                    json!({})
                } else {
                    json!({ "events": events })
                },
            )
        }
        ("GET", "/v3/account") => Reply::json(200, json!({})),
        _ => Reply::text(404, ""),
    }
}

#[tokio::test]
async fn brevo_refuses_a_key_that_was_used_and_its_log_says_what_became_of_the_mail() {
    let account = Account::open(brevo, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    account.loses_an_answer().await;
    // It may have been used by a request that was refused.
    assert_eq!(label(&account.send().await), "replayed_failure");
    assert_eq!(account.fake.book().taken.len(), 1);
    assert_eq!(account.look_up().await, found(&["id-1"]));
    assert_eq!(
        account.fake.book().taken[0].request,
        json!({
            "sender": { "email": "billing@example.com", "name": "Billing" },
            "to": [{ "email": "ann@example.org" }],
            "subject": "Your invoice", "textContent": "It is in your account.",
            "headers": { "idempotencyKey": account.reference(), "Auto-Submitted": "auto-generated" },
            "tags": [account.reference()]
        })
    );
}

#[tokio::test]
async fn brevos_key_is_relied_on_only_by_a_name_that_somebody_has_tried() {
    let account = Account::open(brevo, SETTINGS).await;
    assert_eq!(account.provider().adapter.capability().dedupe, Dedupe::None);
    for name in ["idempotencyKey", "Idempotency-Key"] {
        let settings = format!("idempotency_key = \"{name}\"{SETTINGS}");
        let tried = Account::new(&account.fake, &settings);
        let dedupe = tried.provider().adapter.capability().dedupe;
        assert!(matches!(dedupe, Dedupe::Tombstone { .. }), "{dedupe:?}");
        account.fake.book().taken.clear();
        tried.send().await;
        let mail = account.fake.book().taken[0].request.clone();
        let headers = json!({ name: tried.reference(), "Auto-Submitted": "auto-generated" });
        assert_eq!(mail["headers"], headers);
    }
}

#[tokio::test]
async fn brevos_errors_and_its_log_are_read_for_what_they_prove() {
    let account = Account::open(brevo, SETTINGS).await;
    let error = |status, code: &str| says(status, json!({ "code": code, "message": "words" }));
    let table = [
        (error(400, "invalid_parameter"), "refused"),
        (error(401, "unauthorized"), "account_refused"),
        (error(402, "not_enough_credits"), "account_refused"),
        (error(429, "too_many_requests"), "throttled"),
        (error(500, "internal"), "server_error"),
        (says(201, json!({})), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.learns(table).await;
    // The channel's sender would be refused for every mail.
    let channel = "from = \"billing@example.com\"";
    let mut resting = Account::with_channel(&account.fake, "email", channel, SETTINGS);
    resting.notification().content.from = None;
    let why = "Sending has been rejected because the sender you used x is not valid.";
    let why = says(400, json!({ "code": "invalid_parameter", "message": why }));
    resting.learns([(why, "account_refused")]).await;
    assert_eq!(account.look_up().await, LookupResult::Absent);
    let others =
        json!({ "events": [{ "event": "requests", "messageId": "other", "tag": "other" }] });
    let faults = [
        error(401, "unauthorized"),
        error(429, "x"),
        says(200, others),
        says(200, json!([])),
        error(200, "x"),
    ];
    account.learns_nothing(faults).await;
    assert_eq!(account.send().await, accepted("id-1"));
}

#[tokio::test]
async fn brevos_receipts_carry_our_tag_and_count_with_user_and_password_only() {
    let account = Account::open(brevo, SETTINGS).await;
    let event = |kind: &str| -> String {
        let tags: Value = json!([account.reference()]);
        json!({ "event": kind, "message-id": "id-1", "tags": tags, "ts_event": 1_766_000_000 })
            .to_string()
    };
    assert!(matches!(
        account.post("", &[], &event("delivered")),
        Err(WebhookError::Unauthenticated(_))
    ));
    let receipts = account
        .post("", &[RIGHT], &event("delivered"))
        .expect("it is understood");
    assert_eq!(receipts[0].reference, account.reference().parse().ok());
    let what = |kind: &str| in_short(account.post("", &[RIGHT], &event(kind)));
    assert_eq!(what("request"), [(Delivery::Accepted, false)]);
    assert_eq!(what("hard_bounce"), [(Delivery::Bounced, false)]);
    assert_eq!(what("unsubscribed"), [(Delivery::Accepted, true)]);
    let receipts = account.post(
        "",
        &[RIGHT],
        &event("spam").replace('{', r#"{"email":"ann@example.org","#),
    );
    assert_eq!(
        receipts.expect("it is understood")[0].beyond,
        ReceiptScope::SentTo("ann@example.org".into())
    );
    for complaint in ["spam", "complaint"] {
        assert_eq!(what(complaint), [(Delivery::Complained, false)]);
    }
    assert_eq!(what("opened"), []);
    // A sender that is not verified is refused only now.
    let why = "Sending has been rejected because the sender you used x is not valid";
    let refused = json!({ "event": "error", "reason": why, "tags": [account.reference()] });
    let refused = account.post("", &[RIGHT], &refused.to_string());
    let refused = refused.expect("it is understood");
    assert_eq!(refused[0].delivery, Delivery::Undelivered);
    assert_eq!(refused[0].beyond, ReceiptScope::Sender);
    // Some events have their tags elsewhere.
    let reference = account.reference();
    for tag in [json!(reference), json!(format!("[\"{reference}\"]"))] {
        let event = json!({ "event": "unsubscribed", "tag": tag, "email": "ann@example.org" });
        let receipts = account.post("", &[RIGHT], &event.to_string());
        let receipts = receipts.expect("it is understood");
        assert_eq!(receipts[0].reference, reference.parse().ok());
        assert!(receipts[0].opted_out);
    }
}
