//! Postmark: no dedupe, a log that is searched by metadata.

use nuncio::domain::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, found, in_short, says};
use super::fake::{Book, Fault, Reply, Seen, Taken};

pub(super) const SETTINGS: &str = r#"
kind = "postmark"
server_token = "env:SERVER_TOKEN"
receipts = { user = "hook", password = "env:HOOK_PASSWORD" }
"#;

/// "hook:hook_password"
const RIGHT: (&str, &str) = ("authorization", "Basic aG9vazpob29rX3Bhc3N3b3Jk");

/// How it answers.
pub fn postmark(book: &mut Book, seen: &Seen) -> Reply {
    if seen.header("x-postmark-server-token") != "server_token" {
        return Reply::json(
            401,
            json!({ "ErrorCode": 10, "Message": "Bad or missing token" }),
        );
    }
    match (&*seen.method, &*seen.path) {
        ("POST", "/email") => {
            let mail = seen.json();
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let id = book.take(
                &text(&mail["Metadata"]["ref"]),
                &text(&mail["To"]),
                mail.clone(),
            );
            Reply::json(
                200,
                json!({
                    "To": mail["To"], "SubmittedAt": "2026-12-17T09:00:00-05:00",
                    "MessageID": id, "ErrorCode": 0, "Message": "OK"
                }),
            )
        }
        ("GET", "/messages/outbound") => {
            let reference = seen.asked("metadata_ref");
            let of_stream = |taken: &&Taken| {
                let stream = taken.request["MessageStream"]
                    .as_str()
                    .unwrap_or("outbound");
                stream == seen.asked("messagestream")
                    || seen.asked("messagestream").is_empty() && stream == "outbound"
            };
            let log = book.log().iter().filter(of_stream);
            let ours = log.filter(|taken| taken.reference == reference);
            let messages: Vec<_> = ours
                .map(|taken| json!({ "MessageID": taken.id, "Status": "Sent", "Metadata": { "ref": reference } }))
                .collect();
            Reply::json(
                200,
                json!({ "TotalCount": messages.len(), "Messages": messages }),
            )
        }
        ("GET", "/server") => Reply::json(200, json!({ "ID": 1, "Name": "Production" })),
        _ => Reply::text(404, ""),
    }
}

fn error(status: u16, code: u32) -> Fault {
    says(status, json!({ "ErrorCode": code, "Message": "words" }))
}

#[tokio::test]
async fn postmark_takes_a_mail_with_our_reference_in_its_metadata() {
    let account = Account::open(postmark, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.book().taken[0].request,
        json!({
            "From": "Billing <billing@example.com>", "To": "ann@example.org",
            "Subject": "Your invoice", "TextBody": "It is in your account.",
            "Metadata": { "ref": account.reference() },
            "Headers": [{ "Name": "Auto-Submitted", "Value": "auto-generated" }]
        })
    );
}

#[tokio::test]
async fn postmarks_errors_are_about_the_message_the_account_or_the_moment() {
    let account = Account::open(postmark, SETTINGS).await;
    let table = [
        (
            Fault::Refuse(Reply::text(200, r#"{"MessageID":"b7"}"#)),
            "accepted",
        ),
        (Fault::Refuse(Reply::text(200, "{}")), "unintelligible"),
        (error(422, 300), "refused"),
        (error(422, 406), "opted_out"),
        (error(401, 10), "account_refused"),
        (error(422, 405), "account_refused"),
        (error(422, 1235), "account_refused"), // no such message stream
        (error(422, 1236), "account_refused"),
        (error(422, 402), "refused"),
        (error(422, 409), "refused"),
        (error(422, 400), "refused"), // a sender of the message's own
        (error(429, 429), "throttled"),
        (error(500, 0), "server_error"),
        (error(422, 411), "refused"),
        (error(422, 4711), "refused"),
        (error(422, 100), "not_processed"),
        (error(422, 0), "unintelligible"),
        (Fault::Refuse(Reply::text(200, "<html>")), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.learns(table).await;
    assert!(account.fake.book().taken.is_empty());
}

#[tokio::test]
async fn postmarks_log_tells_a_lost_answer_from_a_lost_request() {
    let account = Account::open(postmark, SETTINGS).await;
    account.learns_from_the_log("id-1").await;
    account.send().await;
    assert_eq!(account.look_up().await, found(&["id-1", "id-2"]));

    // Each stream has a log of its own.
    let settings = format!("message_stream = \"billing\"{SETTINGS}");
    let billing = Account::new(&account.fake, &settings);
    billing.send().await;
    assert_eq!(billing.look_up().await, found(&["id-3"]));

    // A log that ignores the filter must not look empty.
    let others = json!({
        "TotalCount": 1, "Messages": [{ "MessageID": "other", "Metadata": { "ref": "other" } }]
    });
    let faults = [
        error(401, 10),
        error(429, 429),
        says(200, json!({})),
        says(200, others),
    ];
    account.learns_nothing(faults).await;
}

#[tokio::test]
async fn postmarks_receipts_count_with_user_and_password_only() {
    let account = Account::open(postmark, SETTINGS).await;
    let event = |kind: &str, more: Value| {
        let mut event = json!({
            "RecordType": kind, "MessageID": "id-1", "Metadata": { "ref": account.reference() }
        });
        event
            .as_object_mut()
            .expect("an object")
            .extend(more.as_object().expect("an object").clone());
        event.to_string()
    };
    let delivered = event("Delivery", json!({ "DeliveredAt": "2026-12-17T09:00:01Z" }));
    assert_eq!(
        account.post("", &[], &delivered),
        Err(WebhookError::Unauthenticated("no user and password"))
    );
    let wrong = ("authorization", "Basic aG9vazp4");
    assert_eq!(
        account.post("", &[wrong], &delivered),
        Err(WebhookError::Unauthenticated("wrong user or password"))
    );
    assert_eq!(
        account.post("", &[RIGHT], &delivered),
        Ok(vec![Receipt {
            reference: account.reference().parse().ok(),
            provider_id: Some("id-1".into()),
            delivery: Delivery::Delivered,
            opted_out: false,
            at: "2026-12-17T09:00:01Z".parse().ok(),
            text: String::new(),
            error_code: None,
            beyond: ReceiptScope::Nothing,
        }])
    );
    let what = |body: &str| in_short(account.post("", &[RIGHT], body));
    let bounce = |kind: &str| event("Bounce", json!({ "Type": kind }));
    assert_eq!(what(&bounce("HardBounce")), [(Delivery::Bounced, false)]);
    assert_eq!(what(&bounce("Transient")), [(Delivery::Forwarded, false)]);
    assert_eq!(
        what(&event("SpamComplaint", json!({}))),
        [(Delivery::Complained, false)]
    );
    let receipts = account.post(
        "",
        &[RIGHT],
        &event("SpamComplaint", json!({ "Email": "ann@example.org" })),
    );
    assert_eq!(
        receipts.expect("it is understood")[0].beyond,
        ReceiptScope::SentTo("ann@example.org".into())
    );
    let stops = |reason: &str, origin: &str| {
        let more =
            json!({ "SuppressSending": true, "SuppressionReason": reason, "Origin": origin });
        what(&event("SubscriptionChange", more))
    };
    let unsubscribed = stops("ManualSuppression", "Recipient");
    assert_eq!(unsubscribed, [(Delivery::Accepted, true)]);
    // Blocked by the account's owner; after a bounce, which has an event of its own.
    for (reason, origin) in [
        ("ManualSuppression", "Customer"),
        ("HardBounce", "Recipient"),
    ] {
        assert_eq!(stops(reason, origin), [(Delivery::Accepted, false)]);
    }
    let resumes = event("SubscriptionChange", json!({ "SuppressSending": false }));
    assert_eq!(what(&resumes), []);
    let resumes = json!({
        "RecordType": "SubscriptionChange", "SuppressSending": false, "MessageID": null,
        "Recipient": "ann@example.org", "ChangedAt": "2026-12-17T09:00:01Z"
    });
    let receipts = account.post("", &[RIGHT], &resumes.to_string());
    let receipts = receipts.expect("it is understood");
    assert_eq!(
        receipts[0].beyond,
        ReceiptScope::Unsuppressed("ann@example.org".into())
    );
    assert_eq!(what(&event("Open", json!({}))), []);
    assert!(matches!(
        account.post("", &[RIGHT], "[]"),
        Err(WebhookError::InvalidPayload(_))
    ));
}
