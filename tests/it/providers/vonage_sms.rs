//! Vonage's SMS API: always 200, with a status per segment. Receipts are the only evidence.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, json_fault, seconds, statuses_of};
use crate::harness::fake::{FakeRequest, Fault, Reply, ServiceState};

pub(super) const SETTINGS: &str = r#"
kind = "vonage-sms"
api_key = "abcd1234"
api_secret = "env:API_SECRET"
validity = "30m"
receipts = { secret = "env:SIGNATURE_SECRET" }
"#;

fn vonage(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    // "abcd1234:api_secret"
    let is_authorized = request.header("authorization") == "Basic YWJjZDEyMzQ6YXBpX3NlY3JldA==";
    match (&*request.method, &*request.path) {
        ("POST", "/sms/json") if !is_authorized => parts(&["4"]),
        ("POST", "/sms/json") => {
            let form: BTreeMap<_, _> = request.form().into_iter().collect();
            let (reference, to) = (form["client-ref"].clone(), form["to"].clone());
            let id = state.accept(&reference, &to, json!(form));
            Reply::json(
                200,
                json!({
                    "message-count": "1", "messages": [{ "to": to, "message-id": id, "status": "0" }]
                }),
            )
        }
        ("GET", "/account/get-balance") if is_authorized => {
            Reply::json(200, json!({ "value": 10.5 }))
        }
        _ => Reply::text(401, ""),
    }
}

/// A response with one status per segment.
fn parts(statuses: &[&str]) -> Reply {
    let part = |status: &&str| match *status {
        "0" => json!({ "status": "0", "message-id": "x" }),
        status => json!({ "status": status, "error-text": "words" }),
    };
    let messages: Vec<_> = statuses.iter().map(part).collect();
    Reply::json(
        200,
        json!({ "message-count": messages.len().to_string(), "messages": messages }),
    )
}

#[tokio::test]
async fn vonage_accepts_an_sms_with_our_reference() {
    let mut account = Account::open(vonage, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.state().accepted[0].request,
        json!({
            "from": "442079460000", "to": "442079460018", "text": "Your code is 1234", "type": "text",
            "client-ref": account.reference(), "ttl": "1800000",
            "callback": "https://hooks.example.com/receipts/p"
        })
    );
    // Text outside the GSM alphabet must be declared as Unicode.
    account.notification().content.text = Some("Váš kód je 1234".into());
    account.send().await;
    assert_eq!(account.fake.state().accepted[1].request["type"], "unicode");
}

#[tokio::test]
async fn vonage_segment_statuses_inside_a_200_are_classified() {
    let account = Account::open(vonage, SETTINGS).await;
    let with_statuses = |statuses: &[&str]| Fault::Refuse(parts(statuses));
    let table = [
        (with_statuses(&["0", "0"]), "accepted"),
        (with_statuses(&["0", "9"]), "unintelligible"),
        (with_statuses(&["3"]), "refused"),
        (with_statuses(&["7", "7"]), "refused"),
        (with_statuses(&["15"]), "refused"), // the message overrides the sender
        (with_statuses(&["4"]), "account_refused"),
        (with_statuses(&["9"]), "account_refused"),
        (with_statuses(&["1"]), "throttled"),
        (with_statuses(&["5"]), "server_error"),
        (with_statuses(&["17"]), "refused"),
        (with_statuses(&["99"]), "refused"),
        (with_statuses(&["ok"]), "unintelligible"),
        (
            json_fault(200, json!({ "messages": [{ "status": "0" }] })),
            "unintelligible",
        ),
        (json_fault(200, json!({ "messages": [] })), "unintelligible"),
        (Fault::Refuse(Reply::text(401, "")), "account_refused"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    assert!(account.fake.state().accepted.is_empty());
}

/// A receipt's fields, signed as the account's settings say: HMAC-SHA256.
pub(super) fn signed(at: SystemTime, fields: &[(&str, &str)]) -> BTreeMap<String, String> {
    let at = seconds(at).to_string();
    let own = [("timestamp", &*at), ("nonce", "a=b&c")];
    let fields = fields.iter().chain(&own);
    let mut fields: BTreeMap<_, _> = fields
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    let joined = fields
        .iter()
        .map(|(name, value)| format!("&{name}={}", value.replace(['&', '='], "_")));
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"signature_secret");
    let signature = hmac::sign(&key, joined.collect::<String>().as_bytes());
    fields.insert("sig".into(), hex::encode_upper(signature));
    fields
}

#[tokio::test]
async fn only_a_signed_receipt_resolves_a_lost_vonage_response() {
    let account = Account::open(vonage, SETTINGS).await;
    account.send_with_lost_response().await;
    account.assert_lookup_fails().await;

    let reference = account.reference();
    let json = [("content-type", "application/json")];
    let now = SystemTime::now();
    let fields_for = |status| {
        [
            ("messageId", "id-1"),
            ("client-ref", &*reference),
            ("status", status),
            ("err-code", "0"),
        ]
    };
    let post = |status| {
        account.post(
            "",
            &json,
            &json!(signed(now, &fields_for(status))).to_string(),
        )
    };
    let receipts = post("delivered").expect("a valid webhook");
    let expected = Receipt {
        reference: reference.parse().ok(),
        provider_id: None, // the id names only one of possibly several segments
        delivery: Delivery::Delivered,
        opted_out: false,
        at: receipts[0].at,
        text: "0".into(),
        error_code: None,
        cause: None,
        beyond: ReceiptScope::Nothing,
    };
    assert_eq!(receipts, [expected]);
    assert!(receipts[0].at.is_some());
    assert_eq!(
        statuses_of(post("buffered")),
        [(Delivery::Forwarded, false)]
    );
    assert_eq!(
        statuses_of(post("rejected")),
        [(Delivery::Undelivered, false)]
    );
    assert_eq!(statuses_of(post("new")), []);
    // An account can be configured to post forms.
    let form = |fields: &BTreeMap<String, String>| {
        url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish()
    };
    let mut fields = signed(now, &fields_for("delivered"));
    assert_eq!(
        statuses_of(account.post("", &[], &form(&fields))),
        [(Delivery::Delivered, false)]
    );

    // Or to use the query string.
    let query = format!("?{}", form(&fields));
    assert_eq!(
        statuses_of(account.post(&query, &[], "")),
        [(Delivery::Delivered, false)]
    );

    fields.insert("status".into(), "failed".into());
    let forged = |why| Err(WebhookError::Unauthenticated(why));
    assert_eq!(
        account.post("", &[], &form(&fields)),
        forged("wrong signature")
    );
    fields.remove("sig");
    assert_eq!(
        account.post("", &[], &form(&fields)),
        forged("no signature")
    );
    let old = signed(now - Duration::from_hours(26), &fields_for("delivered"));
    assert_eq!(
        account.post("", &[], &form(&old)),
        forged("the signature's timestamp is too old or in the future")
    );
    let unreadable: Result<Vec<Receipt>, _> = account.post("", &json, &Value::Null.to_string());
    assert!(matches!(unreadable, Err(WebhookError::InvalidPayload(_))));
}

#[tokio::test]
async fn an_inbound_text_from_vonage_has_its_sender_keyword_and_time() {
    let account = Account::open(vonage, SETTINGS).await;
    let fields = [
        ("msisdn", "442079460018"),
        ("text", "Stop"),
        ("message-timestamp", "2026-03-02 09:14:06 +0000"),
    ];
    let body = json!(signed(SystemTime::now(), &fields)).to_string();
    let receipts = account
        .post("", &[("content-type", "application/json")], &body)
        .unwrap();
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
