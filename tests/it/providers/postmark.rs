//! Postmark: no deduplication, and a log searchable by metadata.

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, found, json_fault, statuses_of};
use crate::harness::fake::postmark::postmark;
use crate::harness::fake::{Fault, Reply};

pub(super) const SETTINGS: &str = r#"
kind = "postmark"
server_token = "env:SERVER_TOKEN"
receipts = { user = "hook", password = "env:HOOK_PASSWORD" }
"#;

/// "hook:hook_password"
const BASIC_AUTH: (&str, &str) = ("authorization", "Basic aG9vazpob29rX3Bhc3N3b3Jk");

fn error(status: u16, code: u32) -> Fault {
    json_fault(status, json!({ "ErrorCode": code, "Message": "words" }))
}

#[tokio::test]
async fn postmark_accepts_an_email_with_our_reference_in_its_metadata() {
    let account = Account::open(postmark, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.state().accepted[0].request,
        json!({
            "From": "Billing <billing@example.com>", "To": "ann@example.org",
            "Subject": "Your invoice", "TextBody": "It is in your account.",
            "Metadata": { "ref": account.reference() },
            "Headers": [{ "Name": "Auto-Submitted", "Value": "auto-generated" }]
        })
    );
}

#[tokio::test]
async fn postmark_errors_are_classified_as_message_account_or_transient() {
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
        (error(422, 400), "refused"), // the message overrides the sender
        (error(429, 429), "throttled"),
        (error(500, 0), "server_error"),
        (error(422, 411), "refused"),
        (error(422, 4711), "refused"),
        (error(422, 100), "not_processed"),
        (error(422, 0), "unintelligible"),
        (Fault::Refuse(Reply::text(200, "<html>")), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    assert!(account.fake.state().accepted.is_empty());
}

#[tokio::test]
async fn postmark_lookup_distinguishes_a_lost_response_from_a_lost_request() {
    let account = Account::open(postmark, SETTINGS).await;
    account.assert_found_after_log_lag("id-1").await;
    account.send().await;
    assert_eq!(account.look_up().await, found(&["id-1", "id-2"]));

    // Each message stream has its own log.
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
        json_fault(200, json!({})),
        json_fault(200, others),
    ];
    account.assert_lookups_fail(faults).await;
}

#[tokio::test]
async fn postmark_receipts_require_basic_auth() {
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
        account.post("", &[BASIC_AUTH], &delivered),
        Ok(vec![Receipt {
            reference: account.reference().parse().ok(),
            provider_id: Some("id-1".into()),
            delivery: Delivery::Delivered,
            opted_out: false,
            at: "2026-12-17T09:00:01Z".parse().ok(),
            text: String::new(),
            error_code: None,
            cause: None,
            beyond: ReceiptScope::Nothing,
        }])
    );
    let statuses = |body: &str| statuses_of(account.post("", &[BASIC_AUTH], body));
    let bounce = |kind: &str| event("Bounce", json!({ "Type": kind }));
    assert_eq!(
        statuses(&bounce("HardBounce")),
        [(Delivery::Bounced, false)]
    );
    assert_eq!(
        statuses(&bounce("Transient")),
        [(Delivery::Forwarded, false)]
    );
    assert_eq!(
        statuses(&event("SpamComplaint", json!({}))),
        [(Delivery::Complained, false)]
    );
    let receipts = account.post(
        "",
        &[BASIC_AUTH],
        &event("SpamComplaint", json!({ "Email": "ann@example.org" })),
    );
    assert_eq!(
        receipts.expect("a valid webhook")[0].beyond,
        ReceiptScope::SentTo("ann@example.org".into())
    );
    let stops = |reason: &str, origin: &str| {
        let more =
            json!({ "SuppressSending": true, "SuppressionReason": reason, "Origin": origin });
        statuses(&event("SubscriptionChange", more))
    };
    let unsubscribed = stops("ManualSuppression", "Recipient");
    assert_eq!(unsubscribed, [(Delivery::Accepted, true)]);
    let unnamed = json!({
        "RecordType": "SubscriptionChange", "SuppressSending": true, "MessageID": null, "Metadata": {},
        "Recipient": "ann@example.org", "SuppressionReason": "ManualSuppression", "Origin": "Recipient"
    });
    let receipt = account
        .post("", &[BASIC_AUTH], &unnamed.to_string())
        .expect("a valid webhook")
        .remove(0);
    assert_eq!(
        (receipt.opted_out, receipt.beyond),
        (true, ReceiptScope::Of("ann@example.org".into()))
    );
    // Neither is an opt-out: a block by the account's owner, and a bounce, which has its own event.
    for (reason, origin) in [
        ("ManualSuppression", "Customer"),
        ("HardBounce", "Recipient"),
    ] {
        assert_eq!(stops(reason, origin), [(Delivery::Accepted, false)]);
    }
    let resumes = event("SubscriptionChange", json!({ "SuppressSending": false }));
    assert_eq!(statuses(&resumes), []);
    let resumes = json!({
        "RecordType": "SubscriptionChange", "SuppressSending": false, "MessageID": null,
        "Recipient": "ann@example.org", "ChangedAt": "2026-12-17T09:00:01Z"
    });
    let receipts = account.post("", &[BASIC_AUTH], &resumes.to_string());
    let receipts = receipts.expect("a valid webhook");
    assert_eq!(
        receipts[0].beyond,
        ReceiptScope::Unsuppressed("ann@example.org".into())
    );
    assert_eq!(statuses(&event("Open", json!({}))), []);
    assert!(matches!(
        account.post("", &[BASIC_AUTH], "[]"),
        Err(WebhookError::InvalidPayload(_))
    ));
}
