//! Twilio: no deduplication, and a log searchable only by recipient and time.

use aws_lc_rs::hmac;
use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::domain::send::outcome::LookupResult;
use nuncio::provider::WebhookError;
use serde_json::{Value, json};

use super::account::{Account, accepted, found, json_fault, statuses_of};
use crate::harness::fake::{Fault, Reply};
use crate::harness::twilio::{self, Twilio, TwilioAccount, TwilioMessage, form, sid};

pub(super) const SETTINGS: &str = r#"
kind = "twilio"
account_sid = "AC0123"
secret = "env:TWILIO_TOKEN"
validity = "10m"
receipts = { secret = "env:TWILIO_TOKEN" }
"#;

/// An account whose log has pages of two records.
async fn open() -> (Account, Twilio) {
    let twilio = Twilio::serve_with(TwilioAccount::tidy(), |account, request| {
        // "AC0123:twilio_token"
        assert_eq!(
            request.header("authorization"),
            "Basic QUMwMTIzOnR3aWxpb190b2tlbg=="
        );
        assert_eq!(request.path, "/2010-04-01/Accounts/AC0123/Messages.json");
        account.respond(request)
    })
    .await;
    twilio.account().max_page_size = Some(2);
    (Account::new(&twilio.fake, SETTINGS), twilio)
}

fn error(status: u16, code: u32) -> Fault {
    Fault::Refuse(twilio::error(status, code))
}

#[tokio::test]
async fn twilio_accepts_an_sms_with_our_reference_in_the_callback_url() {
    let (mut account, twilio) = open().await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted(&sid(1)));
    let callback = format!(
        "https://hooks.example.com/receipts/p?ref={}#rc=5&rp=all",
        account.reference()
    );
    assert_eq!(
        json!(twilio.account().messages[0].form),
        json!({
            "From": "+442079460000", "To": "+442079460018", "Body": "Your code is 1234",
            "StatusCallback": callback, "ValidityPeriod": "600"
        })
    );
    // A Messaging Service picks the sender.
    let service = "MG0123456789abcdef0123456789abcdef";
    account.notification().content.from = Some(service.into());
    account.send().await;
    let form = json!(twilio.account().messages[1].form);
    assert_eq!(form["MessagingServiceSid"], service);
    assert_eq!(form["From"], Value::Null);
}

#[tokio::test]
async fn twilio_errors_are_classified_as_message_account_or_transient() {
    let (account, twilio) = open().await;
    let table = [
        (error(400, 21211), "refused"),
        (error(400, 21610), "opted_out"),
        (error(400, 21606), "refused"), // the message overrides the sender
        (error(401, 20003), "account_refused"),
        (error(404, 20404), "account_refused"),
        (error(429, 20429), "throttled"),
        (error(429, 63038), "account_refused"),
        (error(400, 21611), "throttled"),
        (Fault::Refuse(Reply::text(429, "")), "throttled"),
        (error(500, 20500), "server_error"),
        (Fault::Refuse(Reply::text(400, "<html>")), "unintelligible"),
        (Fault::Refuse(Reply::text(201, "{}")), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    assert!(twilio.account().messages.is_empty());
    // The channel's sender would be refused for every message.
    let channel = "from = \"+442079460000\"";
    let mut account = Account::with_channel(&account.fake, "sms", channel, SETTINGS);
    account.notification().content.from = None;
    let refused = [21606, 21267].map(|code| (error(400, code), "account_refused"));
    account.assert_outcomes(refused).await;
}

#[tokio::test]
async fn twilio_lookup_matches_on_text_recipient_and_time() {
    let (mut account, twilio) = open().await;
    twilio.inject(Fault::LoseResponse);
    account.send().await;
    twilio.account().log_lag = 1;
    assert_eq!(account.look_up().await, LookupResult::Absent);
    twilio.account().log_lag = 0;

    // Other messages to the same recipient, over several pages.
    let ours = twilio.account().messages[0].clone();
    let with_body = |body| TwilioMessage::new(&ours.to, &ours.from, body);
    for other in [
        with_body("Your code is 5678"),
        ours.clone().with_direction("inbound"),
        ours.clone().aged(TimeDelta::hours(2)),
    ] {
        twilio.account().log(other);
    }
    assert_eq!(account.look_up().await, found(&[&sid(1)]));
    // An account may redact bodies, so another record can be indistinguishable from ours.
    twilio.account().log(with_body(""));
    assert_eq!(account.look_up().await, found(&[&sid(1), &sid(5)]));
    // Twilio may also replace characters to save segments.
    twilio.account().messages.truncate(1);
    account.notification().content.text = Some("Your code is 1234 – don’t share it…".into());
    twilio.account().messages[0].body = "Your code is 1234 - don't share it...".into();
    assert_eq!(account.look_up().await, found(&[&sid(1)]));
    // Its clock may be behind, and it normalizes phone numbers.
    twilio.account().advance(TimeDelta::seconds(100));
    account.notification().content.from = Some("+44 20 7946 0000".into());
    assert_eq!(account.look_up().await, found(&[&sid(1)]));
}

#[tokio::test]
async fn twilio_lookup_stops_at_old_records_and_fails_on_bad_pages() {
    let (account, twilio) = open().await;
    account.send().await;
    let ours = twilio.account().messages[0].clone();
    for days in 8..16 {
        twilio
            .account()
            .log(ours.clone().aged(TimeDelta::days(days)));
    }
    // The second page is a week old, so later pages are assumed to be older still.
    assert_eq!(account.look_up().await, found(&[&sid(1)]));
    assert_eq!(twilio.account().traffic.lookups, 2);

    let elsewhere = json!({ "messages": [], "next_page_uri": "https://example.com/next" });
    let page = |record: Value| json!({ "messages": [record], "next_page_uri": null });
    let now = Utc::now().to_rfc2822();
    let undated = page(json!({ "sid": "SM1" }));
    // A log that ignores the recipient filter, and records with missing fields.
    let others = page(json!({ "sid": "SM1", "to": "+442079460019", "date_created": now }));
    let bare = page(json!({ "sid": "SM1", "to": "+442079460018", "date_created": now }));
    let faults = [
        error(401, 20003),
        error(429, 20429),
        json_fault(200, json!({})),
        json_fault(200, elsewhere),
        json_fault(200, undated),
        json_fault(200, others),
        json_fault(200, bare),
        Fault::LoseResponse,
    ];
    account.assert_lookups_fail(faults).await;
}

pub(super) fn signature(
    algorithm: hmac::Algorithm,
    query: &str,
    fields: &[(&str, &str)],
) -> String {
    signature_at("hooks.example.com", algorithm, query, fields)
}

fn signature_at(
    host: &str,
    algorithm: hmac::Algorithm,
    query: &str,
    fields: &[(&str, &str)],
) -> String {
    let key = hmac::Key::new(algorithm, b"twilio_token");
    twilio::signature(&key, &format!("https://{host}/receipts/p{query}"), fields)
}

#[tokio::test]
async fn twilio_receipts_require_a_signature_and_carry_our_reference() {
    const SHA1: hmac::Algorithm = hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY;
    const SETTINGS_HEADER: &str = "x-twilio-webhooks-signature-settings";
    let (account, _) = open().await;
    let query = format!("?ref={}", account.reference());
    let post = |status: &str, code: &str| {
        let fields = [
            ("MessageSid", "id-1"),
            ("MessageStatus", status),
            ("ErrorCode", code),
        ];
        let signature = signature(SHA1, &query, &fields);
        account.post(
            &query,
            &[("x-twilio-signature", &signature)],
            &form(&fields),
        )
    };
    assert_eq!(
        post("delivered", ""),
        Ok(vec![Receipt {
            reference: account.reference().parse().ok(),
            provider_id: Some("id-1".into()),
            delivery: Delivery::Delivered,
            opted_out: false,
            at: None,
            text: String::new(),
            error_code: None,
            cause: None,
            beyond: ReceiptScope::Nothing,
        }])
    );
    assert_eq!(
        statuses_of(post("sent", "")),
        [(Delivery::Forwarded, false)]
    );
    assert_eq!(
        statuses_of(post("undelivered", "30003")),
        [(Delivery::Undelivered, false)]
    );
    assert_eq!(
        statuses_of(post("failed", "21610")),
        [(Delivery::Undelivered, true)]
    );
    assert_eq!(statuses_of(post("receiving", "")), []);
    for code in [
        "12400", "20500", "20504", "30454", "63038", "90010", "99999",
    ] {
        let cause = post("failed", code).expect("a valid webhook")[0].cause;
        assert_eq!(
            cause.is_some_and(|it| it.allows_resend()),
            code != "99999",
            "{code}"
        );
    }
    // The account was suspended after it had accepted the message.
    let suspended = post("failed", "30002").expect("a valid webhook");
    assert_eq!(suspended[0].beyond, ReceiptScope::Account);

    let fields = [("MessageSid", "id-1"), ("MessageStatus", "delivered")];
    let body = form(&fields);
    let valid = signature(SHA1, &query, &fields);
    let wrong = Err(WebhookError::Unauthenticated("wrong signature"));
    let signed = ("x-twilio-signature", &*valid);
    assert_eq!(
        account.post(&query, &[], &body),
        Err(WebhookError::Unauthenticated("no signature"))
    );
    assert_eq!(account.post("?ref=another", &[signed], &body), wrong);
    assert_eq!(account.post(&query, &[signed], &form(&fields[..1])), wrong);

    // Twilio may add the port.
    for (port, expected) in [(443, true), (8443, false)] {
        let host = format!("hooks.example.com:{port}");
        let signature = signature_at(&host, SHA1, &query, &fields);
        let signed = ("x-twilio-signature", &*signature);
        assert_eq!(account.post(&query, &[signed], &body).is_ok(), expected);
    }

    // A user-created key has a stronger algorithm, named in a header.
    let valid = signature(hmac::HMAC_SHA256, &query, &fields);
    let signed = ("x-twilio-signature", &*valid);
    let sha256 = (SETTINGS_HEADER, "key=SK1,algorithm=HMAC_SHA256");
    let none = (SETTINGS_HEADER, "key=SK1,algorithm=NONE");
    assert_eq!(
        statuses_of(account.post(&query, &[signed, sha256], &body)),
        [(Delivery::Delivered, false)]
    );
    assert_eq!(account.post(&query, &[signed], &body), wrong);
    assert_eq!(
        account.post(&query, &[signed, none], &body),
        Err(WebhookError::Unauthenticated("unknown signature algorithm"))
    );
}
