//! Bird: the same answer again for 3 hours, a list that is searched by a tag.

use std::time::{Duration, SystemTime};

use nuncio::domain::outcome::{Outcome, label};
use nuncio::domain::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, found, in_short, says, seconds, webhook_signature};
use super::fake::{Book, Fault, Reply, Seen};

pub(super) const SETTINGS: &str = r#"
kind = "bird"
api_key = "bk_eu1_key"
category = "authentication"
receipts = { secret = "whsec_c2VjcmV0" }
"#;

fn bird(book: &mut Book, seen: &Seen) -> Reply {
    if seen.header("authorization") != "Bearer bk_eu1_key" {
        return wrong(401, "E02001");
    }
    match (&*seen.method, &*seen.path) {
        ("POST", "/v1/sms/messages") => {
            let (key, text) = (seen.header("idempotency-key"), seen.json());
            let earlier = book.taken.iter().find(|taken| taken.reference == key);
            match earlier {
                Some(taken) if taken.request == text => {
                    let first = Reply::json(202, json!({ "id": taken.id, "status": "accepted" }));
                    first.header("Idempotency-Replay", "true")
                }
                Some(_) => wrong(409, "E01005"),
                None => {
                    let id = book.take(key, text["to"].as_str().expect("a text"), text.clone());
                    Reply::json(202, json!({ "id": id, "status": "accepted" }))
                }
            }
        }
        ("GET", "/v1/sms/messages") => {
            // One on a page.
            let after: usize = seen.asked("starting_after").parse().unwrap_or_default();
            let tag = seen.asked("tag");
            let ours = |taken: &&super::fake::Taken| {
                let value = taken.request["tags"][0]["value"]
                    .as_str()
                    .unwrap_or_default();
                format!("ref:{value}") == tag
            };
            let mut ours = book.log().iter().filter(ours).skip(after);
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

fn wrong(status: u16, code: &str) -> Reply {
    Reply::json(
        status,
        json!({ "error": { "type": "error", "code": code, "name": "Name", "message": "words" } }),
    )
}

fn error(status: u16, code: &str) -> Fault {
    Fault::Refuse(wrong(status, code))
}

#[tokio::test]
async fn a_sender_that_bird_refuses_is_the_channels_fault_and_the_refusal_stays_under_the_key() {
    let account = Account::open(bird, SETTINGS).await;
    let refusal = || {
        let error = json!({ "code": "E12001", "name": "SMSNoEligibleSender", "message": "words" });
        Reply::json(422, json!({ "error": error }))
    };
    let again = || Fault::Refuse(refusal().header("Idempotency-Replay", "true"));
    // The message's own sender.
    let own = [(Fault::Refuse(refusal()), "refused"), (again(), "refused")];
    account.learns(own).await;
    let channel = "from = \"+442079460000\"";
    let mut account = Account::with_channel(&account.fake, "sms", channel, SETTINGS);
    account.notification().content.from = None;
    let table = [
        (Fault::Refuse(refusal()), "account_refused"),
        (again(), "replayed_failure"),
    ];
    account.learns(table).await;
}

#[tokio::test]
async fn bird_gives_the_first_answer_again_under_the_same_key() {
    let mut account = Account::open(bird, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.book().taken[0].request,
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
    assert_eq!(account.fake.book().taken.len(), 1);
}

#[tokio::test]
async fn birds_errors_are_about_the_message_the_account_the_key_or_the_moment() {
    let account = Account::open(bird, SETTINGS).await;
    // Another try after new money: the old answer is still under the key.
    let again = wrong(402, "E05001").header("Idempotency-Replay", "true");
    let table = [
        (error(422, "E01001"), "refused"),
        (error(403, "E12077"), "opted_out"),
        (error(401, "E02001"), "account_refused"),
        (error(402, "E05001"), "account_refused"),
        (Fault::Refuse(again), "replayed_failure"),
        (error(429, "E04001"), "throttled"),
        (error(409, "E01004"), "in_progress"),
        // Such an answer frees the key: the same request would be another message.
        (error(500, "E09001"), "replayed_failure"),
        (Fault::Refuse(Reply::text(400, "<html>")), "unintelligible"),
        (says(202, json!({})), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.learns(table).await;
    assert!(account.fake.book().taken.is_empty());
}

#[tokio::test]
async fn birds_list_is_searched_by_our_tag_page_after_page() {
    let account = Account::open(bird, SETTINGS).await;
    account.learns_from_the_log("id-1").await;
    // After 3 hours a key is forgotten, and the same request is another message.
    let text = account.fake.book().taken[0].request.clone();
    account.fake.book().take("", "+442079460018", text);
    assert_eq!(account.look_up().await, found(&["id-1", "id-2"]));

    let other = json!({ "id": "id-9", "metadata": { "order": "7" } });
    let faults = [
        error(401, "E02001"),
        error(429, "E04001"),
        says(200, json!({})),
        says(200, json!({ "data": [other], "next_cursor": null })),
        Fault::LoseAnswer,
    ];
    account.learns_nothing(faults).await;
}

#[tokio::test]
async fn birds_events_count_when_signed_a_short_while_ago() {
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
            beyond: ReceiptScope::Nothing,
        }])
    );
    let what = |kind| {
        let event = event(kind, ours.clone());
        in_short(post(&event, &event, now))
    };
    assert_eq!(what("sms.accepted"), [(Delivery::Accepted, false)]);
    assert_eq!(what("sms.expired"), [(Delivery::Undelivered, false)]);
    assert_eq!(what("sms_suppression.created"), []);
    let stopped = event("sms.rejected", ours.clone());
    let why = r#""data":{"error":{"code":"recipient_opted_out"},"#;
    let stopped = stopped.replace(r#""data":{"#, why);
    assert_eq!(
        in_short(post(&stopped, &stopped, now)),
        [(Delivery::Undelivered, true)]
    );
    let other = event("sms.delivered", Value::Null);
    assert_eq!(
        post(&other, &other, now).expect("it is understood")[0].reference,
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
        post(&delivered, &delivered, now - Duration::from_secs(6 * 60)),
        Err(WebhookError::Unauthenticated(
            "the signature's timestamp is too old or in the future"
        ))
    );
}
