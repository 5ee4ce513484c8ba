//! Vonage's SMS API: always 200, a status for each part of a text, and nothing but receipts.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use nuncio::domain::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::provider::WebhookError;
use ring::hmac;
use serde_json::{Value, json};

use super::account::{Account, accepted, in_short, says, seconds};
use super::fake::{Book, Fault, Reply, Seen};

pub(super) const SETTINGS: &str = r#"
kind = "vonage-sms"
api_key = "abcd1234"
api_secret = "env:API_SECRET"
validity = "30m"
receipts = { secret = "env:SIGNATURE_SECRET" }
"#;

fn vonage(book: &mut Book, seen: &Seen) -> Reply {
    // "abcd1234:api_secret"
    let is_right = seen.header("authorization") == "Basic YWJjZDEyMzQ6YXBpX3NlY3JldA==";
    match (&*seen.method, &*seen.path) {
        ("POST", "/sms/json") if !is_right => parts(&["4"]),
        ("POST", "/sms/json") => {
            let form: BTreeMap<_, _> = seen.form().into_iter().collect();
            let (reference, to) = (form["client-ref"].clone(), form["to"].clone());
            let id = book.take(&reference, &to, json!(form));
            Reply::json(
                200,
                json!({
                    "message-count": "1", "messages": [{ "to": to, "message-id": id, "status": "0" }]
                }),
            )
        }
        ("GET", "/account/get-balance") if is_right => Reply::json(200, json!({ "value": 10.5 })),
        _ => Reply::text(401, ""),
    }
}

/// An answer about several SMS of one text.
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
async fn vonage_takes_a_text_with_our_reference() {
    let mut account = Account::open(vonage, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.book().taken[0].request,
        json!({
            "from": "442079460000", "to": "442079460018", "text": "Your code is 1234", "type": "text",
            "client-ref": account.reference(), "ttl": "1800000",
            "callback": "https://hooks.example.com/receipts/p"
        })
    );
    // It wants to be told what is beyond the GSM alphabet.
    account.notification().content.text = Some("Váš kód je 1234".into());
    account.send().await;
    assert_eq!(account.fake.book().taken[1].request["type"], "unicode");
}

#[tokio::test]
async fn vonage_says_inside_a_200_what_became_of_each_part() {
    let account = Account::open(vonage, SETTINGS).await;
    let says_of = |statuses: &[&str]| Fault::Refuse(parts(statuses));
    let table = [
        (says_of(&["0", "0"]), "accepted"),
        (says_of(&["0", "9"]), "unintelligible"),
        (says_of(&["3"]), "refused"),
        (says_of(&["7", "7"]), "refused"),
        (says_of(&["15"]), "refused"), // a sender of the message's own
        (says_of(&["4"]), "account_refused"),
        (says_of(&["9"]), "account_refused"),
        (says_of(&["1"]), "throttled"),
        (says_of(&["5"]), "server_error"),
        (says_of(&["99"]), "unintelligible"),
        (
            says(200, json!({ "messages": [{ "status": "0" }] })),
            "unintelligible",
        ),
        (says(200, json!({ "messages": [] })), "unintelligible"),
        (Fault::Refuse(Reply::text(401, "")), "account_refused"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.learns(table).await;
    assert!(account.fake.book().taken.is_empty());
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
async fn only_a_signed_receipt_tells_what_became_of_a_text_whose_answer_vonage_lost() {
    let account = Account::open(vonage, SETTINGS).await;
    account.loses_an_answer().await;
    account.cannot_look_up().await;

    let reference = account.reference();
    let json = [("content-type", "application/json")];
    let now = SystemTime::now();
    let of = |status| {
        [
            ("messageId", "id-1"),
            ("client-ref", &*reference),
            ("status", status),
            ("err-code", "0"),
        ]
    };
    let post = |status| account.post("", &json, &json!(signed(now, &of(status))).to_string());
    let receipts = post("delivered").expect("it is understood");
    let expected = Receipt {
        reference: reference.parse().ok(),
        provider_id: None, // of one SMS, and there may be several
        delivery: Delivery::Delivered,
        opted_out: false,
        at: receipts[0].at,
        text: "0".into(),
        error_code: None,
        beyond: ReceiptScope::Nothing,
    };
    assert_eq!(receipts, [expected]);
    assert!(receipts[0].at.is_some());
    assert_eq!(in_short(post("buffered")), [(Delivery::Forwarded, false)]);
    assert_eq!(in_short(post("rejected")), [(Delivery::Undelivered, false)]);
    assert_eq!(in_short(post("new")), []);
    // The account's settings may say: as a form.
    let form = |fields: &BTreeMap<String, String>| {
        url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish()
    };
    let mut fields = signed(now, &of("delivered"));
    assert_eq!(
        in_short(account.post("", &[], &form(&fields))),
        [(Delivery::Delivered, false)]
    );

    // Or in the address.
    let query = format!("?{}", form(&fields));
    assert_eq!(
        in_short(account.post(&query, &[], "")),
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
    let old = signed(now - Duration::from_secs(26 * 3600), &of("delivered"));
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
    let nuncio::domain::receipt::ReceiptScope::Inbound(text) = &receipts[0].beyond else {
        panic!("{receipts:?}");
    };
    assert_eq!(
        (receipts.len(), &*text.from, text.keyword),
        (
            1,
            "442079460018",
            Some(nuncio::domain::consent::Keyword::Stop)
        )
    );
    assert_eq!(receipts[0].at, "2026-03-02T09:14:06Z".parse().ok());
}
