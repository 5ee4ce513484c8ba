//! Brevo: a log searchable by tag, and an idempotency key that may reject a second request.

use nuncio::domain::evidence::capability::Dedupe;
use nuncio::domain::evidence::receipt::{Delivery, ReceiptScope};
use nuncio::domain::send::outcome::{LookupResult, label};
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, found, json_fault, statuses_of};
use crate::harness::fake::{FakeRequest, Fault, Reply, ServiceState};

pub(super) const SETTINGS: &str = r#"
kind = "brevo"
api_key = "env:API_KEY"
receipts = { user = "hook", password = "env:HOOK_PASSWORD" }
"#;

/// "hook:hook_password"
const BASIC_AUTH: (&str, &str) = ("authorization", "Basic aG9vazpob29rX3Bhc3N3b3Jk");

/// Brevo's limits for names, the sender, headers and file names.
fn is_valid(mail: &Value) -> bool {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mailboxes = [&mail["sender"], &mail["replyTo"], &mail["to"][0]];
    let headers = mail["headers"].to_string();
    let mut files = mail["attachment"].as_array().into_iter().flatten();
    mailboxes
        .iter()
        .all(|it| text(&it["name"]).chars().count() <= 70)
        && text(&mail["sender"]["email"]).contains('.')
        && headers.is_ascii()
        && !headers.contains("=?")
        && files.all(|it| {
            [".pdf", ".csv"]
                .iter()
                .any(|end| text(&it["name"]).ends_with(end))
        })
}

pub(super) fn brevo(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.header("api-key") != "api_key" {
        return Reply::json(
            401,
            json!({ "code": "unauthorized", "message": "Key not found" }),
        );
    }
    match (&*request.method, &*request.path) {
        ("POST", "/v3/smtp/email") => {
            let mail = request.json();
            if !is_valid(&mail) {
                return Reply::json(400, json!({ "code": "invalid_parameter", "message": "" }));
            }
            let keys = ["idempotencyKey", "Idempotency-Key"];
            let key = keys.iter().find_map(|name| mail["headers"][name].as_str());
            let key = key.expect("a key").to_owned();
            if state.accepted.iter().any(|taken| taken.reference == key) {
                return Reply::json(
                    400,
                    json!({ "code": "duplicate_parameter", "message": "key" }),
                );
            }
            let id = state.accept(
                &key,
                mail["to"][0]["email"].as_str().expect("one element"),
                mail.clone(),
            );
            Reply::json(201, json!({ "messageId": id }))
        }
        ("GET", "/v3/smtp/statistics/events") => {
            let tag = request.query_param("tags");
            let events: Vec<_> = state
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
async fn brevo_rejects_a_used_key_and_its_log_finds_the_email() {
    let account = Account::open(brevo, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    account.send_with_lost_response().await;
    // A refused request may also have used the key.
    assert_eq!(label(&account.send().await), "replayed_failure");
    assert_eq!(account.fake.state().accepted.len(), 1);
    assert_eq!(account.look_up().await, found(&["id-1"]));
    assert_eq!(
        account.fake.state().accepted[0].request,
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
async fn brevo_deduplication_requires_a_configured_header_name() {
    let account = Account::open(brevo, SETTINGS).await;
    assert_eq!(account.provider().adapter.capability().dedupe, Dedupe::None);
    for name in ["idempotencyKey", "Idempotency-Key"] {
        let settings = format!("idempotency_key = \"{name}\"{SETTINGS}");
        let configured = Account::new(&account.fake, &settings);
        let dedupe = configured.provider().adapter.capability().dedupe;
        assert!(matches!(dedupe, Dedupe::Tombstone { .. }), "{dedupe:?}");
        account.fake.state().accepted.clear();
        configured.send().await;
        let mail = account.fake.state().accepted[0].request.clone();
        let headers = json!({ name: configured.reference(), "Auto-Submitted": "auto-generated" });
        assert_eq!(mail["headers"], headers);
    }
}

#[tokio::test]
async fn brevo_errors_are_classified_and_failed_lookups_prove_nothing() {
    let account = Account::open(brevo, SETTINGS).await;
    let error =
        |status, code: &str| json_fault(status, json!({ "code": code, "message": "words" }));
    let table = [
        (error(400, "invalid_parameter"), "refused"),
        (error(401, "unauthorized"), "account_refused"),
        (error(402, "not_enough_credits"), "account_refused"),
        (error(429, "too_many_requests"), "throttled"),
        (error(500, "internal"), "server_error"),
        (json_fault(201, json!({})), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    // The channel's sender would be refused for every mail.
    let channel = "from = \"billing@example.com\"";
    let mut with_channel_sender = Account::with_channel(&account.fake, "email", channel, SETTINGS);
    with_channel_sender.notification().content.from = None;
    let why = "Sending has been rejected because the sender you used x is not valid.";
    let why = json_fault(400, json!({ "code": "invalid_parameter", "message": why }));
    with_channel_sender
        .assert_outcomes([(why, "account_refused")])
        .await;
    assert_eq!(account.look_up().await, LookupResult::Absent);
    let others =
        json!({ "events": [{ "event": "requests", "messageId": "other", "tag": "other" }] });
    let faults = [
        error(401, "unauthorized"),
        error(429, "x"),
        json_fault(200, others),
        json_fault(200, json!([])),
        error(200, "x"),
    ];
    account.assert_lookups_fail(faults).await;
    assert_eq!(account.send().await, accepted("id-1"));
}

#[tokio::test]
async fn brevo_receipts_carry_our_tag_and_require_basic_auth() {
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
        .post("", &[BASIC_AUTH], &event("delivered"))
        .expect("a valid webhook");
    assert_eq!(receipts[0].reference, account.reference().parse().ok());
    let statuses = |kind: &str| statuses_of(account.post("", &[BASIC_AUTH], &event(kind)));
    assert_eq!(statuses("request"), [(Delivery::Accepted, false)]);
    assert_eq!(statuses("hard_bounce"), [(Delivery::Bounced, false)]);
    assert_eq!(statuses("unsubscribed"), [(Delivery::Accepted, true)]);
    let receipts = account.post(
        "",
        &[BASIC_AUTH],
        &event("spam").replace('{', r#"{"email":"ann@example.org","#),
    );
    assert_eq!(
        receipts.expect("a valid webhook")[0].beyond,
        ReceiptScope::SentTo("ann@example.org".into())
    );
    for complaint in ["spam", "complaint"] {
        assert_eq!(statuses(complaint), [(Delivery::Complained, false)]);
    }
    assert_eq!(statuses("opened"), []);
    let batch = format!("[{},7,{}]", event("delivered"), event("unsubscribed"));
    assert_eq!(
        statuses_of(account.post("", &[BASIC_AUTH], &batch)),
        [(Delivery::Delivered, false), (Delivery::Accepted, true)]
    );
    // An unverified sender is rejected only after acceptance.
    let why = "Sending has been rejected because the sender you used x is not valid";
    let refused = json!({ "event": "error", "reason": why, "tags": [account.reference()] });
    let refused = account.post("", &[BASIC_AUTH], &refused.to_string());
    let refused = refused.expect("a valid webhook");
    assert_eq!(refused[0].delivery, Delivery::Undelivered);
    assert_eq!(refused[0].beyond, ReceiptScope::Sender);
    // Some events use `tag` instead of `tags`.
    let reference = account.reference();
    for tag in [json!(reference), json!(format!("[\"{reference}\"]"))] {
        let event = json!({ "event": "unsubscribed", "tag": tag, "email": "ann@example.org" });
        let receipts = account.post("", &[BASIC_AUTH], &event.to_string());
        let receipts = receipts.expect("a valid webhook");
        assert_eq!(receipts[0].reference, reference.parse().ok());
        assert!(receipts[0].opted_out);
    }
}
