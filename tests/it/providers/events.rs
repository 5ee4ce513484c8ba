//! Every webhook event that a vendor documents, and the receipt that it yields.

use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nuncio::domain::evidence::receipt::{Receipt, ReceiptScope};
use nuncio::domain::gate::consent::{Keyword, SuppressionReason};
use nuncio::provider::WebhookError;
use ring::hmac;
use ring::rand::SystemRandom;
use serde_json::{Value, json};

use super::account::{Account, seconds, webhook_signature};
use super::sns::{self, sns};
use super::{
    aws_sms, bird, brevo, infobip, mailgun, postmark, resend, sendgrid, ses, twilio, vonage_sms,
};

/// "hook:hook_password"
const BASIC: (&str, &str) = ("authorization", "Basic aG9vazpob29rX3Bhc3N3b3Jk");

/// Checks a table of events and their expected receipts. An event is up to three words, which `post` turns into a
/// webhook; events with the same result are separated by commas.
async fn check(
    table: &[(&str, &str)],
    post: impl AsyncFn(&str, &str, &str) -> Result<Vec<Receipt>, WebhookError>,
) {
    for (events, expected) in table {
        for event in events.split(',').map(str::trim) {
            let mut words = event.splitn(3, ' ');
            let [first, second, third] = [(); 3].map(|()| words.next().unwrap_or_default());
            let receipts = post(first, second, third).await.expect(event);
            let words = receipts.iter().flat_map(|receipt| {
                [
                    Some(receipt.delivery.as_str()),
                    receipt.error_code.as_deref(),
                    receipt.opted_out.then_some("opted_out"),
                    (receipt.beyond == ReceiptScope::Account).then_some("account"),
                    (receipt.beyond == ReceiptScope::Route).then_some("route"),
                    (receipt.beyond == ReceiptScope::Sender).then_some("sender"),
                    (receipt.suppression_reason().map(SuppressionReason::as_str)).filter(
                        |reason| !receipt.opted_out && *reason != receipt.delivery.as_str(),
                    ),
                ]
            });
            assert_eq!(
                words.flatten().collect::<Vec<_>>().join(" "),
                *expected,
                "{event}"
            );
        }
    }
}

/// Posts an event that is signed as in Standard Webhooks, with the given header names.
fn post_signed(
    account: &Account,
    names: [&'static str; 3],
    event: &Value,
) -> Result<Vec<Receipt>, WebhookError> {
    let (at, body) = (seconds(SystemTime::now()).to_string(), event.to_string());
    let signature = webhook_signature(b"secret", &at, &body);
    let [id, timestamp, signed] = names;
    account.post(
        "",
        &[(id, "msg_1"), (timestamp, &at), (signed, &signature)],
        &body,
    )
}

async fn post_to_topic(account: &Account, event: &Value) -> Result<Vec<Receipt>, WebhookError> {
    let body = sns::event(event);
    account
        .post_and_fetch(SystemTime::now(), &body, &mut Vec::new())
        .await
}

#[tokio::test]
async fn every_twilio_status_is_mapped() {
    let account = Account::open(sns, twilio::SETTINGS).await;
    let table = [
        ("accepted, scheduled, queued, sending", "accepted"),
        ("sent, partially_delivered", "forwarded"),
        ("delivered, delivered 0, read", "delivered"),
        ("canceled, undelivered 0", "undelivered"),
        ("undelivered 30005", "undelivered 30005"),
        ("failed 21610", "undelivered 21610 opted_out"),
        ("failed 30002", "undelivered 30002 account"),
        ("failed 30037", "undelivered 30037 account"),
        ("undelivered 30034", "undelivered 30034 route"),
        ("undelivered 30032", "undelivered 30032 route"),
        ("failed 21612", "undelivered 21612 route"),
        ("undelivered 30007", "undelivered 30007"),
        ("failed 30450", "undelivered 30450"),
        ("receiving, received", ""),
    ];
    check(&table, async |status, code, _| {
        let fields = [("MessageStatus", status), ("ErrorCode", code)];
        let signature = twilio::signature(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, "", &fields);
        account.post(
            "",
            &[("x-twilio-signature", &signature)],
            &twilio::form(&fields),
        )
    })
    .await;
}

#[tokio::test]
async fn every_infobip_status_is_mapped() {
    let account = Account::open(sns, infobip::SETTINGS).await;
    let table = [
        ("1 3, 1 7, 1 26, 3 2", "forwarded"),
        ("3 5 NO_ERROR", "delivered"),
        (
            "2 4 EC_ABSENT_SUBSCRIBER, 2 9 EC_ABSENT_SUBSCRIBER",
            "undelivered EC_ABSENT_SUBSCRIBER",
        ),
        ("4 15 NO_ERROR, 4 29 NO_ERROR", "undelivered STATUS"),
        (
            "5 8, 5 10, 5 13, 5 14, 5 18, 5 20, 5 21, 5 24, 5 25, 5 51, 5 52",
            "undelivered STATUS",
        ),
        ("5 12, 5 17", "undelivered STATUS account"),
        ("5 6, 5 11, 5 19", "undelivered STATUS route"),
        ("5 23", ""),
    ];
    check(&table, async |group, id, error| {
        let number = |text: &str| text.parse::<u32>().unwrap();
        let status = json!({ "groupId": number(group), "id": number(id), "name": "STATUS" });
        let error = (!error.is_empty()).then(|| json!({ "name": error }));
        let report = json!({ "results": [{ "messageId": "1", "status": status, "error": error }] });
        account.post("", &[BASIC], &report.to_string())
    })
    .await;
}

#[tokio::test]
async fn every_bird_event_is_mapped() {
    let account = Account::open(sns, bird::SETTINGS).await;
    let table = [
        ("accepted", "accepted"),
        ("sent", "forwarded"),
        ("delivered", "delivered"),
        ("undelivered, expired", "undelivered"),
        (
            "failed blocked_by_carrier",
            "undelivered blocked_by_carrier",
        ),
        (
            "rejected recipient_opted_out",
            "undelivered recipient_opted_out opted_out",
        ),
        (
            "rejected insufficient_balance, failed insufficient_balance",
            "undelivered insufficient_balance account",
        ),
        (
            "failed sender_unregistered",
            "undelivered sender_unregistered route",
        ),
        ("received", ""),
    ];
    check(&table, async |kind, code, _| {
        let event = json!({ "type": format!("sms.{kind}"), "data": { "error": { "code": code } } });
        post_signed(
            &account,
            ["webhook-id", "webhook-timestamp", "webhook-signature"],
            &event,
        )
    })
    .await;
}

#[tokio::test]
async fn every_vonage_status_is_mapped() {
    let account = Account::open(sns, vonage_sms::SETTINGS).await;
    let table = [
        ("accepted 0, buffered 0, unknown 1", "forwarded"),
        ("delivered 0", "delivered"),
        ("expired 6, failed 6, rejected 6", "undelivered 6"),
        ("rejected 11", "undelivered 11 route"),
        ("deleted 0", "undelivered"),
    ];
    check(&table, async |status, code, _| {
        let fields =
            vonage_sms::signed(SystemTime::now(), &[("status", status), ("err-code", code)]);
        account.post(
            "",
            &[("content-type", "application/json")],
            &json!(fields).to_string(),
        )
    })
    .await;
}

#[tokio::test]
async fn every_aws_sms_event_is_mapped() {
    let account = Account::open(sns, aws_sms::SETTINGS).await;
    let post = async |kind: &str, _: &str, _: &str| {
        post_to_topic(&account, &json!({ "eventType": format!("TEXT_{kind}") })).await
    };
    let table = [
        ("QUEUED", "accepted"),
        ("PENDING, SENT, SUCCESSFUL, UNKNOWN", "forwarded"),
        ("DELIVERED", "delivered"),
    ];
    check(&table, &post).await;
    let failures = "BLOCKED CARRIER_BLOCKED CARRIER_UNREACHABLE INVALID INVALID_MESSAGE PROTECT_BLOCKED SPAM \
                    TTL_EXPIRED UNREACHABLE";
    for kind in failures.split(' ') {
        check(&[(kind, &format!("undelivered TEXT_{kind}"))], &post).await;
    }
}

#[tokio::test]
async fn every_postmark_bounce_type_is_mapped() {
    let account = Account::open(sns, postmark::SETTINGS).await;
    let post = async |kind: &str, reply: &str, _: &str| {
        let event =
            json!({ "RecordType": "Bounce", "Type": kind, "Details": reply, "Metadata": null });
        account.post("", &[BASIC], &event.to_string())
    };
    let table = [
        ("HardBounce", "bounced HardBounce"),
        ("BadEmailAddress", "bounced BadEmailAddress"),
        ("SpamComplaint", "complained"),
        ("Transient, DnsError, OpenRelayTest", "forwarded deferred"),
        ("Transient smtp;421-4.7.28", "forwarded 4.7.28"),
        (
            "AutoResponder, AddressChange, ChallengeVerification, Subscribe",
            "accepted",
        ),
        ("Unsubscribe", "accepted opted_out"),
        ("InboundError", ""),
    ];
    check(&table, &post).await;
    let failures = "SoftBounce SpamNotification VirusNotification Unknown ManuallyDeactivated Unconfirmed Blocked \
                    SMTPApiError DMARCPolicy TemplateRenderingFailed";
    for kind in failures.split(' ') {
        check(&[(kind, &format!("undelivered {kind}"))], &post).await;
    }
}

#[tokio::test]
async fn every_resend_event_is_mapped() {
    let account = Account::open(sns, resend::SETTINGS).await;
    let table = [
        ("sent, scheduled", "accepted"),
        ("delivery_delayed", "forwarded deferred"),
        ("delivered", "delivered"),
        ("bounced Permanent General", "bounced Permanent/General"),
        (
            "bounced Transient MailboxFull",
            "undelivered Transient/MailboxFull",
        ),
        (
            "bounced Permanent OnAccountSuppressionList",
            "undelivered Permanent/OnAccountSuppressionList bounced",
        ),
        ("bounced Undetermined", "undelivered Undetermined"),
        ("failed, failed  invalid_recipient", "undelivered failed"),
        (
            "failed  reached_daily_quota, failed  reached_monthly_quota",
            "undelivered failed account",
        ),
        ("failed  domain_not_verified", "undelivered failed sender"),
        ("suppressed", "undelivered suppressed"),
        ("complained", "complained"),
        ("opened, clicked, received", ""),
    ];
    check(&table, async |event, kind, subtype| {
        let bounce = (!kind.is_empty()).then(|| json!({ "type": kind, "subType": subtype }));
        let failed = (event == "failed").then(|| json!({ "reason": subtype }));
        let data = json!({ "bounce": bounce, "failed": failed });
        let event = json!({ "type": format!("email.{event}"), "data": data });
        post_signed(
            &account,
            ["svix-id", "svix-timestamp", "svix-signature"],
            &event,
        )
    })
    .await;
}

#[tokio::test]
async fn every_sendgrid_event_is_mapped() {
    let key = sendgrid::key_pair();
    let account = Account::open(sns, &sendgrid::settings(&key)).await;
    let table = [
        ("processed", "accepted"),
        ("deferred - 421 4.7.28 Slow down", "forwarded 4.7.28"),
        ("deferred", "forwarded deferred"),
        ("delivered", "delivered"),
        ("bounce bounce 550 5.1.1 No such user", "bounced 5.1.1"),
        (
            "bounce blocked 550 [192.0.2.7] is listed",
            "undelivered blocked",
        ),
        (
            "bounce bounce 550 5.1.1 Too many recipients this hour. IB607",
            "undelivered 5.1.1",
        ),
        ("bounce expired", "undelivered expired"),
        (
            "dropped - Spam Reporting Address",
            "undelivered spam_reporting_address complained",
        ),
        (
            "dropped - Bounced Address",
            "undelivered bounced_address bounced",
        ),
        (
            "dropped - Unsubscribed Address",
            "undelivered unsubscribed_address opted_out",
        ),
        ("dropped - Spam Content", "undelivered spam_content"),
        (
            "dropped - Recipient List over Package Quota",
            "undelivered recipient_list_over_package_quota account",
        ),
        ("spamreport", "complained"),
        ("unsubscribe, group_unsubscribe", "accepted opted_out"),
        ("open, click, group_resubscribe, account_status_change", ""),
    ];
    check(&table, async |event, kind, reason| {
        let field = if event == "deferred" {
            "response"
        } else {
            "reason"
        };
        let body = json!([{ "event": event, "type": kind, field: reason }]).to_string();
        let at = seconds(SystemTime::now()).to_string();
        let signature = key.sign(&SystemRandom::new(), format!("{at}{body}").as_bytes());
        let headers = [
            ("x-twilio-email-event-webhook-timestamp", &*at),
            (
                "x-twilio-email-event-webhook-signature",
                &STANDARD.encode(signature.unwrap()),
            ),
        ];
        account.post("", &headers, &body)
    })
    .await;
}

#[tokio::test]
async fn every_mailgun_event_is_mapped_with_its_variables_as_a_string() {
    let account = Account::open(sns, mailgun::SETTINGS).await;
    let table = [
        ("accepted", "accepted"),
        ("failed temporary generic", "forwarded deferred"),
        ("failed temporary espblock", "forwarded 4.7.28"),
        ("delivered", "delivered"),
        ("failed permanent bounce", "bounced 5.1.1"),
        (
            "failed permanent suppress-bounce",
            "undelivered suppress-bounce bounced",
        ),
        (
            "failed permanent suppress-unsubscribe",
            "undelivered suppress-unsubscribe opted_out",
        ),
        (
            "failed permanent suppress-complaint",
            "undelivered suppress-complaint complained",
        ),
        ("failed permanent old", "undelivered old"),
        (
            "rejected, rejected - Sandbox subdomains are for test purposes only",
            "undelivered",
        ),
        (
            "rejected - Domain example.com is not allowed to send",
            "undelivered account",
        ),
        ("complained", "complained"),
        ("unsubscribed", "accepted opted_out"),
        (
            "opened, clicked, stored, email_validation, list_uploaded, list_member_uploaded",
            "",
        ),
        ("list_member_upload_error", ""),
    ];
    check(&table, async |event, severity, reason| {
        let at = seconds(SystemTime::now()).to_string();
        let key = hmac::Key::new(hmac::HMAC_SHA256, b"signing_key");
        let signature = hex::encode(hmac::sign(&key, format!("{at}token").as_bytes()));
        let body = json!({
            "signature": { "timestamp": at, "token": "token", "signature": signature },
            "event-data": {
                "event": event, "severity": severity, "reason": reason,
                "reject": (event == "rejected").then(|| json!({ "reason": reason })),
                "delivery-status": {
                    "enhanced-code": if reason.ends_with("bounce") { "5.1.1" } else { "" },
                    "message": if reason == "espblock" { "421 4.7.28 Slow down" } else { "" }
                },
                "user-variables": json!({ "ref": account.reference() }).to_string()
            }
        });
        let receipts = account.post("", &[], &body.to_string())?;
        assert!(receipts.iter().all(|receipt| receipt.reference.is_some()));
        Ok(receipts)
    })
    .await;
}

#[tokio::test]
async fn every_brevo_event_is_mapped() {
    let account = Account::open(sns, brevo::SETTINGS).await;
    let table = [
        ("request", "accepted"),
        ("deferred", "forwarded deferred"),
        ("delivered", "delivered"),
        ("soft_bounce 552-5.2.2", "undelivered 5.2.2"),
        ("hard_bounce", "bounced hard_bounce"),
        ("hard_bounce 5.1.1 Rate limit exceeded", "undelivered 5.1.1"),
        ("invalid_email", "bounced invalid_email"),
        (
            "blocked, blocked blocked : due to blacklist user",
            "undelivered blocked",
        ),
        (
            "blocked blocked : due to unsubscribed user",
            "undelivered blocked opted_out",
        ),
        (
            "error Your account has insufficient credits",
            "undelivered error account",
        ),
        ("error", "undelivered error"),
        ("spam, complaint", "complained"),
        ("unsubscribed", "accepted opted_out"),
        (
            "opened, unique_opened, proxy_open, unique_proxy_open, click",
            "",
        ),
    ];
    check(&table, async |event, reason, rest| {
        let reason = format!("{reason} {rest}");
        account.post(
            "",
            &[BASIC],
            &json!({ "event": event, "reason": reason }).to_string(),
        )
    })
    .await;
}

#[tokio::test]
async fn every_ses_event_is_mapped() {
    let account = Account::open(sns, ses::SETTINGS).await;
    let table = [
        ("Send, Subscription, Complaint auth-failure", "accepted"),
        ("DeliveryDelay", "forwarded deferred"),
        ("DeliveryDelay - 4.4.1", "forwarded 4.4.1"),
        ("Delivery, Complaint not-spam", "delivered"),
        ("Bounce Permanent 5.1.1", "bounced 5.1.1"),
        ("Bounce Transient", "undelivered Transient/General"),
        ("Bounce Undetermined", "undelivered Undetermined/General"),
        ("Reject", "undelivered Reject"),
        ("Rendering_Failure", "undelivered RenderingFailure"),
        (
            "Complaint, Complaint abuse, Complaint fraud, Complaint other, Complaint virus",
            "complained",
        ),
        ("Open, Click", ""),
    ];
    check(&table, async |event, kind, status| {
        let recipients = if event == "DeliveryDelay" {
            "delayedRecipients"
        } else {
            "bouncedRecipients"
        };
        let details = json!({
            "bounceType": kind, "bounceSubType": (!kind.is_empty()).then_some("General"), "complaintFeedbackType": kind,
            recipients: [{ "emailAddress": "ann@example.org", "status": status }]
        });
        let event = json!({ "eventType": event.replace('_', " "), "bounce": details });
        post_to_topic(&account, &event).await
    })
    .await;
}

#[tokio::test]
async fn an_email_that_ses_drops_after_a_bounce_or_complaint_is_neither() {
    let account = Account::open(sns, ses::SETTINGS).await;
    let table = [
        (
            "Bounce Permanent",
            "undelivered Permanent/OnAccountSuppressionList bounced",
        ),
        (
            "Complaint",
            "undelivered Complaint/OnAccountSuppressionList complained",
        ),
    ];
    check(&table, async |event, kind, _| {
        let name = event.to_lowercase();
        let details = json!({
            "bounceType": kind, format!("{name}SubType"): "OnAccountSuppressionList",
            "bouncedRecipients": [{ "emailAddress": "ann@example.org", "status": "5.1.1" }]
        });
        post_to_topic(&account, &json!({ "eventType": event, name: details })).await
    })
    .await;
}

#[tokio::test]
async fn a_stop_over_rcs_is_that_numbers_stop() {
    let account = Account::open(sns, twilio::SETTINGS).await;
    let fields = [
        ("SmsStatus", "received"),
        ("From", "rcs:+447400123456"),
        ("To", "rcs:shop_agent"),
        ("Body", "STOP"),
    ];
    let signature = twilio::signature(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, "", &fields);
    let receipts = account.post(
        "",
        &[("x-twilio-signature", &signature)],
        &twilio::form(&fields),
    );
    let ReceiptScope::Inbound(text) = &receipts.unwrap()[0].beyond else {
        panic!("not an inbound text");
    };
    assert_eq!(
        (&*text.from, text.keyword),
        ("+447400123456", Some(Keyword::Stop))
    );
}
