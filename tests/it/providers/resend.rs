//! Resend: replays responses for 24 hours.

use std::time::{Duration, SystemTime};

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::send::outcome::label;
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, json_fault, seconds, statuses_of, webhook_signature};
use crate::harness::fake::{FakeRequest, Fault, Reply, ServiceState};

pub(super) const SETTINGS: &str = r#"
kind = "resend"
api_key = "env:API_KEY"
receipts = { secret = "whsec_c2VjcmV0" }
"#;

fn has_matching_extension(file: &Value) -> bool {
    let [name, kind] =
        ["filename", "content_type"].map(|key| file[key].as_str().unwrap_or_default());
    name.rsplit_once('.')
        .is_some_and(|(_, extension)| kind.ends_with(&format!("/{extension}")))
}

pub(super) fn resend(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.header("authorization") != "Bearer api_key" {
        return Reply::json(
            401,
            json!({ "statusCode": 401, "name": "missing_api_key", "message": "" }),
        );
    }
    match (&*request.method, &*request.path) {
        ("POST", "/emails") => {
            let (key, mail) = (request.header("idempotency-key"), request.json());
            // The real service accepts such an email, and then drops it.
            let mut files = mail["attachments"].as_array().into_iter().flatten();
            if !files.all(has_matching_extension) {
                return Reply::json(422, json!({ "name": "invalid_attachment" }));
            }
            let earlier = state.accepted.iter().find(|taken| taken.reference == key);
            let id = match earlier {
                Some(taken) if taken.request == mail => taken.id.clone(),
                Some(_) => {
                    return Reply::json(
                        409,
                        json!({
                            "statusCode": 409, "name": "invalid_idempotent_request", "message": ""
                        }),
                    );
                }
                None => state.accept(
                    key,
                    mail["to"][0].as_str().expect("one element"),
                    mail.clone(),
                ),
            };
            Reply::json(200, json!({ "id": id }))
        }
        ("GET", "/emails") => Reply::json(200, json!({ "data": [] })),
        _ => Reply::text(404, ""),
    }
}

#[tokio::test]
async fn resend_replays_the_first_response_for_the_same_key() {
    let mut account = Account::open(resend, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    account.send_with_lost_response().await;
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.state().accepted[0].request,
        json!({
            "from": "Billing <billing@example.com>", "to": ["ann@example.org"],
            "subject": "Your invoice", "text": "It is in your account.",
            "tags": [{ "name": "ref", "value": account.reference() }],
            "headers": { "Auto-Submitted": "auto-generated" }
        })
    );
    account.notification().content.text = Some("Another text".into());
    let outcome = account.send().await;
    assert_eq!(label(&outcome), "key_mismatch");
    assert_eq!(account.fake.state().accepted.len(), 1);
}

#[tokio::test]
async fn resend_errors_are_classified_by_name() {
    let account = Account::open(resend, SETTINGS).await;
    let error = |status: u16, name: &str| {
        json_fault(
            status,
            json!({ "statusCode": status, "name": name, "message": "words" }),
        )
    };
    let not_verified = "The example.com domain is not verified.";
    let not_verified = json!({ "name": "validation_error", "message": not_verified });
    let not_verified = json_fault(403, not_verified);
    let table = [
        (error(409, "concurrent_idempotent_requests"), "in_progress"),
        (error(422, "validation_error"), "refused"),
        (error(403, "validation_error"), "account_refused"),
        (not_verified, "refused"), // the message overrides the sender
        (error(429, "rate_limit_exceeded"), "throttled"),
        (error(429, "daily_quota_exceeded"), "account_refused"),
        (error(500, "application_error"), "server_error"),
        (json_fault(200, json!({})), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    account.assert_lookup_fails().await;
    account.fake.inject(error(401, "restricted_api_key"));
    assert_eq!(account.credentials().await, Ok(()));
    account.fake.inject(error(403, "invalid_api_key"));
    assert!(account.credentials().await.is_err());
}

#[tokio::test]
async fn resend_receipts_require_a_recent_signature() {
    let account = Account::open(resend, SETTINGS).await;
    let event = |kind: &str| {
        json!({
            "type": kind, "created_at": "2026-12-17T09:00:01Z",
            "data": { "email_id": "id-1", "tags": { "ref": account.reference() } }
        })
        .to_string()
    };
    let now = SystemTime::now();
    let at = seconds(now).to_string();
    let post = |now, key: &[u8], body: &str| {
        let signature = format!("v1,bm9uZQ== {}", webhook_signature(key, &at, body));
        let headers = [
            ("svix-id", "msg_1"),
            ("svix-timestamp", &*at),
            ("svix-signature", &*signature),
        ];
        account.post_at(now, "", &headers, body)
    };
    let delivered = event("email.delivered");
    assert_eq!(
        account.post("", &[], &delivered),
        Err(WebhookError::Unauthenticated("no signature"))
    );
    assert_eq!(
        post(now, b"guess", &delivered),
        Err(WebhookError::Unauthenticated("wrong signature"))
    );
    let later = now + Duration::from_hours(1);
    assert!(matches!(
        post(later, b"secret", &delivered),
        Err(WebhookError::Unauthenticated(_))
    ));
    let receipts = post(now, b"secret", &delivered).expect("a valid webhook");
    assert_eq!(receipts[0].reference, account.reference().parse().ok());
    let statuses = |kind: &str| statuses_of(post(now, b"secret", &event(kind)));
    for (bounce, expected) in [
        ("Permanent", Delivery::Bounced),
        ("Transient", Delivery::Undelivered),
        ("Undetermined", Delivery::Undelivered),
    ] {
        let details = format!(r#""data":{{"bounce":{{"type":"{bounce}"}},"#);
        let bounced = event("email.bounced").replace(r#""data":{"#, &details);
        assert_eq!(
            statuses_of(post(now, b"secret", &bounced)),
            [(expected, false)]
        );
    }
    assert_eq!(
        statuses("email.complained"),
        [(Delivery::Complained, false)]
    );
    assert_eq!(statuses("email.opened"), []);
}
