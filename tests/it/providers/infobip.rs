//! Infobip: client-chosen message ids, refusals inside a 200, and a log searchable by id.

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::domain::send::outcome::{LookupResult, label};
use nuncio::provider::WebhookError;
use serde_json::json;

use super::account::{Account, accepted, json_fault, statuses_of};
use super::effects::send_at_most_once;
use crate::harness::fake::infobip::{idempotent_infobip, infobip, status};
use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};

pub(super) const SETTINGS: &str = r#"
kind = "infobip"
host = "abc12.api.infobip.com"
api_key = "env:API_KEY"
validity = "10m"
receipts = { user = "hook", password = "env:HOOK_PASSWORD" }
"#;

/// "hook:hook_password"
const BASIC_AUTH: (&str, &str) = ("authorization", "Basic aG9vazpob29rX3Bhc3N3b3Jk");

/// A 200 that rejects the message with this status id.
fn rejection(id: u32) -> Fault {
    json_fault(
        200,
        json!({ "messages": [{ "messageId": "x", "status": status(5, id) }] }),
    )
}

#[tokio::test]
async fn infobip_accepts_an_sms_under_our_message_id() {
    let account = Account::open(infobip, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted(&account.reference()));
    assert_eq!(
        account.fake.state().accepted[0].request,
        json!({ "messages": [{
            "sender": "442079460000",
            "destinations": [{ "to": "442079460018", "messageId": account.reference() }],
            "content": { "text": "Your code is 1234" },
            "options": { "validityPeriod": { "amount": 600, "timeUnit": "SECONDS" } }
        }] })
    );
}

#[tokio::test]
async fn infobip_refuses_inside_a_200() {
    let account = Account::open(infobip, SETTINGS).await;
    let problem = |status| json_fault(status, json!({ "errorCode": "E", "description": "words" }));
    let table = [
        (rejection(52), "refused"),
        (rejection(10), "refused"),
        (rejection(11), "refused"), // the message overrides the sender
        (rejection(12), "account_refused"),
        (rejection(20), "not_processed"),
        (rejection(21), "not_processed"),
        (rejection(23), "replayed_failure"),
        (problem(400), "refused"),
        (Fault::Refuse(Reply::text(400, "<html>")), "unintelligible"),
        (problem(403), "account_refused"),
        (problem(429), "throttled"),
        (problem(500), "server_error"),
        (json_fault(200, json!({ "messages": [] })), "unintelligible"),
        (
            json_fault(
                200,
                json!({ "messages": [{ "messageId": "", "status": status(1, 26) }] }),
            ),
            "unintelligible",
        ),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    assert!(account.fake.state().accepted.is_empty());
}

#[tokio::test]
async fn a_rejected_duplicate_in_infobips_log_is_neither_a_failure_nor_absence() {
    let account = Account::open(idempotent_infobip, SETTINGS).await;
    account
        .assert_found_after_log_lag(&account.reference())
        .await;
    assert_eq!(label(&account.send().await), "accepted");
    assert!(matches!(account.look_up().await, LookupResult::Found(records) if records.len() == 1));
    account.fake.state().log_lag = 1;
    assert!(matches!(
        account.look_up().await,
        LookupResult::Failed { .. }
    ));

    // The id may have been used up by a request that was refused.
    let logged =
        |id: &str, group| json!({ "results": [{ "messageId": id, "status": status(group, 12) }] });
    account
        .fake
        .inject(json_fault(200, logged(&account.reference(), 5)));
    assert_eq!(account.look_up().await, LookupResult::Absent);

    let faults = [
        json_fault(401, json!({ "errorCode": "E401" })),
        json_fault(429, json!({})),
        json_fault(200, json!({})),
        json_fault(200, logged("another", 3)),
        Fault::LoseResponse,
    ];
    account.assert_lookups_fail(faults).await;
}

#[tokio::test]
async fn infobip_receipts_are_batched_and_require_basic_auth() {
    let account = Account::open(infobip, SETTINGS).await;
    let reference = account.reference();
    let report = |group, id| {
        json!({ "messageId": reference, "to": "442079460018", "status": status(group, id),
                "doneAt": "2026-12-17T10:00:01.000+0100" })
    };
    let foreign = json!({ "messageId": 7, "status": "sent by another system" });
    let results = [
        foreign,
        report(3, 5),
        report(3, 2),
        report(2, 9),
        report(5, 6),
    ];
    let body = json!({ "results": results });
    assert_eq!(
        account.post("", &[], &body.to_string()),
        Err(WebhookError::Unauthenticated("no user and password"))
    );
    let receipts = account.post("", &[BASIC_AUTH], &body.to_string());
    assert_eq!(
        statuses_of(receipts.clone()),
        [
            (Delivery::Delivered, false),
            (Delivery::Forwarded, false),
            (Delivery::Undelivered, false),
            (Delivery::Undelivered, false)
        ]
    );
    assert_eq!(
        receipts.expect("a valid webhook")[0],
        Receipt {
            reference: reference.parse().ok(),
            provider_id: Some(reference.clone()),
            delivery: Delivery::Delivered,
            opted_out: false,
            at: "2026-12-17T09:00:01Z".parse().ok(),
            text: "NAME".into(),
            error_code: None,
            cause: None,
            beyond: ReceiptScope::Nothing,
        }
    );
    let unreadable = account.post("", &[BASIC_AUTH], "{}");
    assert!(matches!(unreadable, Err(WebhookError::InvalidPayload(_))));
}

#[tokio::test]
async fn an_inbound_text_from_infobip_has_its_sender_keyword_and_time() {
    let account = Account::open(infobip, SETTINGS).await;
    let body = json!({ "results": [{
        "messageId": "8", "from": "442079460018", "to": "15550001111", "text": "Stop",
        "receivedAt": "2026-03-02T09:14:06.000+0000"
    }] });
    let receipts = account.post("", &[BASIC_AUTH], &body.to_string()).unwrap();
    let nuncio::domain::evidence::receipt::ReceiptScope::Inbound(text) = &receipts[0].beyond else {
        panic!("{receipts:?}");
    };
    assert_eq!(
        (receipts.len(), &*text.from, text.keyword),
        (
            1,
            "442079460018",
            Some(nuncio::domain::gate::consent::Keyword::Stop)
        )
    );
    assert_eq!(receipts[0].at, "2026-03-02T09:14:06Z".parse().ok());
}

async fn history_of_sent_text(fake: &Fake, setting: &str) -> String {
    let service = format!(
        "kind = 'infobip'\nhost = 'abc12.api.infobip.com'\napi_key = 'api_key'\ntest_url = '{}'\n{setting}",
        fake.url
    );
    send_at_most_once(service).await
}

/// An ordinary account whose gateway times out after each send.
fn behind_failing_gateway(state: &mut ServiceState, seen: &FakeRequest) -> Reply {
    let reply = infobip(state, seen);
    if seen.method == "POST" {
        Reply::text(504, "")
    } else {
        reply
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordinary_infobip_account_gets_no_replay() {
    let fake = Fake::serve(infobip).await;
    fake.inject(Fault::ReplaceResponse(Reply::text(504, "")));
    let history = history_of_sent_text(&fake, "").await;
    assert_eq!(fake.state().accepted.len(), 1, "{history}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_that_infobip_has_rejected_is_retried_under_a_new_message_id() {
    let fake = Fake::serve(|state, seen| {
        if seen.method != "POST" || !state.duplicates.is_empty() {
            return idempotent_infobip(state, seen);
        }
        let id = seen.json()["messages"][0]["destinations"][0]["messageId"].clone();
        state.duplicates.push(id.as_str().unwrap().to_owned());
        let rejected = json!({ "messageId": id, "status": status(5, 20) });
        Reply::json(200, json!({ "messages": [rejected] }))
    })
    .await;
    let history = history_of_sent_text(&fake, "").await;
    let state = fake.state();
    assert_ne!(
        state.accepted[0].reference, state.duplicates[0],
        "{history}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_stops_the_replays_of_a_mistaken_dedupe_window() {
    let fake = Fake::serve(behind_failing_gateway).await;
    let history = history_of_sent_text(&fake, "dedupe_window = '1h'").await;
    assert!(history.contains("more than nuncio sent"), "{history}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_log_does_not_hold_a_replay() {
    let fake = Fake::serve(|state, seen| {
        let reply = idempotent_infobip(state, seen);
        if seen.method == "POST" && state.duplicates.len() > 1 {
            reply
        } else {
            Reply::text(504, "")
        }
    })
    .await;
    let history = history_of_sent_text(&fake, "dedupe_window = '1h'").await;
    assert_eq!(fake.state().accepted.len(), 1, "{history}");
}
