//! Bird: stores the responses of finished requests, and has a message list searchable by tag.

use std::time::{Duration, SystemTime};

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::domain::gate::consent::Keyword;
use nuncio::domain::send::outcome::{Outcome, label};
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{
    Account, accepted, found, json_fault, seconds, statuses_of, webhook_signature,
};
use super::effects::send_at_most_once;
use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};

pub(super) const SETTINGS: &str = r#"
kind = "bird"
api_key = "bk_eu1_key"
category = "authentication"
receipts = { secret = "whsec_c2VjcmV0" }
"#;

fn bird(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.header("authorization") != "Bearer bk_eu1_key" {
        return error_reply(401, "E02001");
    }
    match (&*request.method, &*request.path) {
        ("POST", "/v1/sms/messages") => {
            let (key, text) = (request.header("idempotency-key"), request.json());
            let earlier = state.accepted.iter().find(|taken| taken.reference == key);
            match earlier {
                Some(taken) if taken.request == text => {
                    let first = Reply::json(202, json!({ "id": taken.id, "status": "accepted" }));
                    first.header("Idempotency-Replay", "true")
                }
                Some(_) => error_reply(409, "E01005"),
                None => {
                    let id =
                        state.accept(key, text["to"].as_str().expect("a string"), text.clone());
                    Reply::json(202, json!({ "id": id, "status": "accepted" }))
                }
            }
        }
        ("GET", "/v1/sms/messages") => {
            // One message per page.
            let after: usize = request
                .query_param("starting_after")
                .parse()
                .unwrap_or_default();
            let tag = request.query_param("tag");
            let ours = |taken: &&crate::harness::fake::AcceptedMessage| {
                let value = taken.request["tags"][0]["value"]
                    .as_str()
                    .unwrap_or_default();
                format!("ref:{value}") == tag
            };
            let mut ours = state.log().iter().filter(ours).skip(after);
            let page: Vec<_> = ours
                .by_ref()
                .take(1)
                .map(|taken| json!({ "id": taken.id, "metadata": taken.request["metadata"] }))
                .collect();
            let next = ours.next().map(|_| (after + 1).to_string());
            Reply::json(200, json!({ "data": page, "next_cursor": next }))
        }
        _ => Reply::text(404, ""),
    }
}

fn error_reply(status: u16, code: &str) -> Reply {
    Reply::json(
        status,
        json!({ "error": { "type": "error", "code": code, "name": "Name", "message": "words" } }),
    )
}

fn error(status: u16, code: &str) -> Fault {
    Fault::Refuse(error_reply(status, code))
}

#[tokio::test]
async fn bird_refusing_the_channel_sender_is_a_replayed_account_error() {
    let account = Account::open(bird, SETTINGS).await;
    let refusal = || {
        let error = json!({ "code": "E12001", "name": "SMSNoEligibleSender", "message": "words" });
        Reply::json(422, json!({ "error": error }))
    };
    let again = || Fault::Refuse(refusal().header("Idempotency-Replay", "true"));
    // The message's own sender.
    let own = [(Fault::Refuse(refusal()), "refused"), (again(), "refused")];
    account.assert_outcomes(own).await;
    let channel = "from = \"+442079460000\"";
    let mut account = Account::with_channel(&account.fake, "sms", channel, SETTINGS);
    account.notification().content.from = None;
    let table = [
        (Fault::Refuse(refusal()), "account_refused"),
        (again(), "replayed_failure"),
    ];
    account.assert_outcomes(table).await;
}

#[tokio::test]
async fn bird_replays_the_first_response_for_the_same_key() {
    let mut account = Account::open(bird, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.state().accepted[0].request,
        json!({
            "to": "+442079460018", "from": "+442079460000", "text": "Your code is 1234",
            "category": "authentication", "tags": [{ "name": "ref", "value": account.reference() }],
            "metadata": { "ref": account.reference() }
        })
    );
    let again = Outcome::Accepted {
        provider_id: Some("id-1".into()),
        already: true,
    };
    assert_eq!(account.send().await, again);
    account.notification().content.text = Some("Another text".into());
    assert_eq!(label(&account.send().await), "key_mismatch");
    assert_eq!(account.fake.state().accepted.len(), 1);
}

async fn history_of_sent_text(fake: &Fake) -> String {
    let url = &fake.url;
    let service = format!(
        "kind = 'bird'\napi_key = 'bk_eu1_key'\nrequest_timeout = '1s'\ntest_url = '{url}'"
    );
    send_at_most_once(service).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_times_out_at_bird_is_found_in_the_log_and_not_replayed() {
    // No request ever finishes, so Bird stores no key.
    let fake = Fake::serve(|state, request| {
        if request.method != "POST" {
            return bird(state, request);
        }
        state.accept("", "+442079460018", request.json());
        Reply::text(202, "").after(std::future::pending())
    })
    .await;
    let history = history_of_sent_text(&fake).await;
    assert_eq!(fake.state().accepted.len(), 1, "{history}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_that_bird_stores_is_retried_under_a_new_key() {
    for (status, code) in [(402, "E05001"), (429, "E04001")] {
        let fake = Fake::serve(move |state, request| {
            let key = request.header("idempotency-key");
            if state.busy.contains(key) {
                error_reply(status, code).header("Idempotency-Replay", "true")
            } else if request.method == "POST" && state.busy.is_empty() {
                state.busy.insert(key.to_owned());
                error_reply(status, code)
            } else {
                bird(state, request)
            }
        })
        .await;
        let history = history_of_sent_text(&fake).await;
        assert!(!history.contains("in doubt"), "{history}");
    }
}

#[tokio::test]
async fn bird_errors_are_classified_as_message_account_key_or_transient() {
    let account = Account::open(bird, SETTINGS).await;
    // A retry after a top-up replays the response stored under the key.
    let again = error_reply(402, "E05001").header("Idempotency-Replay", "true");
    let table = [
        (error(422, "E01001"), "refused"),
        (error(403, "E12077"), "opted_out"),
        (error(401, "E02001"), "account_refused"),
        (error(402, "E05001"), "account_refused"),
        (Fault::Refuse(again), "replayed_failure"),
        (error(429, "E04001"), "throttled"),
        (error(409, "E01004"), "in_progress"),
        (error(500, "E09001"), "server_error"),
        (Fault::Refuse(Reply::text(400, "<html>")), "unintelligible"),
        (json_fault(202, json!({})), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    assert!(account.fake.state().accepted.is_empty());
}

#[tokio::test]
async fn bird_lookup_searches_every_page_by_tag() {
    let account = Account::open(bird, SETTINGS).await;
    account.assert_found_after_log_lag("id-1").await;
    // After 3 hours the key expires, and the same request sends another message.
    let text = account.fake.state().accepted[0].request.clone();
    account.fake.state().accept("", "+442079460018", text);
    assert_eq!(account.look_up().await, found(&["id-1", "id-2"]));

    let other = json!({ "id": "id-9", "metadata": { "order": "7" } });
    let faults = [
        error(401, "E02001"),
        error(429, "E04001"),
        json_fault(200, json!({})),
        json_fault(200, json!({ "data": [other], "next_cursor": null })),
        Fault::LoseResponse,
    ];
    account.assert_lookups_fail(faults).await;
}

#[tokio::test]
async fn bird_events_require_a_recent_signature() {
    let account = Account::open(bird, SETTINGS).await;
    let event = |kind: &str, metadata: Value| {
        json!({ "type": kind, "timestamp": "2026-12-17T09:00:01Z",
                "data": { "sms_id": "id-1", "to": "+442079460018", "tags": null, "metadata": metadata } })
        .to_string()
    };
    let now = SystemTime::now();
    let post = |signed: &str, body: &str, now: SystemTime| {
        let at = seconds(now).to_string();
        let signature = webhook_signature(b"secret", &at, signed);
        let headers = [
            ("webhook-id", "msg_1"),
            ("webhook-timestamp", &*at),
            ("webhook-signature", &*signature),
        ];
        account.post("", &headers, body)
    };
    let ours = json!({ "ref": account.reference() });
    let delivered = event("sms.delivered", ours.clone());
    assert_eq!(
        post(&delivered, &delivered, now),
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
    let statuses = |kind| {
        let event = event(kind, ours.clone());
        statuses_of(post(&event, &event, now))
    };
    assert_eq!(statuses("sms.accepted"), [(Delivery::Accepted, false)]);
    assert_eq!(statuses("sms.expired"), [(Delivery::Undelivered, false)]);
    assert_eq!(statuses("email.delivered"), []);
    let stopped = event("sms.rejected", ours.clone());
    let why = r#""data":{"error":{"code":"recipient_opted_out"},"#;
    let stopped = stopped.replace(r#""data":{"#, why);
    assert_eq!(
        statuses_of(post(&stopped, &stopped, now)),
        [(Delivery::Undelivered, true)]
    );
    let other = event("sms.delivered", Value::Null);
    assert_eq!(
        post(&other, &other, now).expect("a valid webhook")[0].reference,
        None
    );

    assert_eq!(
        account.post("", &[], &delivered),
        Err(WebhookError::Unauthenticated("no signature"))
    );
    assert_eq!(
        post("{}", &delivered, now),
        Err(WebhookError::Unauthenticated("wrong signature"))
    );
    assert_eq!(
        post(&delivered, &delivered, now - Duration::from_mins(6)),
        Err(WebhookError::Unauthenticated(
            "the signature's timestamp is too old or in the future"
        ))
    );
}

#[tokio::test]
async fn a_stop_and_a_suppression_at_bird_are_opt_outs_from_that_sender() {
    let account = Account::open(bird, SETTINGS).await;
    let (person, sender) = ("+442079460018", "+442079460000");
    let received = |text| {
        (
            "sms.received",
            json!({ "from": person, "to": sender, "text": text }),
        )
    };
    let suppression =
        json!({ "destination": person, "originator": sender, "reason": "carrier_opted_out" });
    for ((kind, data), keyword) in [
        (received("Stop"), Some(Keyword::Stop)),
        (received("START"), Some(Keyword::Start)),
        (received("Thanks"), None),
        (
            ("sms_suppression.created", suppression),
            Some(Keyword::Stop),
        ),
    ] {
        let body = json!({ "type": kind, "data": data }).to_string();
        let at = seconds(SystemTime::now()).to_string();
        let signature = webhook_signature(b"secret", &at, &body);
        let headers = [
            ("webhook-id", "msg_1"),
            ("webhook-timestamp", &*at),
            ("webhook-signature", &*signature),
        ];
        let receipts = account.post("", &headers, &body).expect("a valid webhook");
        let ReceiptScope::Inbound(text) = &receipts[0].beyond else {
            panic!("{receipts:?}");
        };
        assert_eq!(
            (&*text.from, text.to.as_deref(), text.keyword),
            (person, Some(sender), keyword)
        );
    }
}
