//! Every webhook event that a vendor documents, and the receipt that it yields.

use std::time::SystemTime;

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nuncio::domain::evidence::receipt::{FailureCause, Receipt, ReceiptScope};
use nuncio::domain::gate::consent::{Keyword, SuppressionReason};
use nuncio::provider::WebhookError;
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
            let [first, second, third] = words_of(event);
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

/// Checks the events whose cause is the route, the recipient, a refusal or unclear, and lastly those without a cause.
async fn check_causes(
    events: [&str; 5],
    post: impl AsyncFn(&str, &str, &str) -> Result<Vec<Receipt>, WebhookError>,
) {
    for (index, events) in events.into_iter().enumerate() {
        for event in events.split_terminator(", ") {
            let [first, second, third] = words_of(event);
            let receipts = post(first, second, third).await.expect(event);
            assert_eq!(
                receipts[0].cause,
                FailureCause::ALL.get(index).copied(),
                "{event}"
            );
        }
    }
}

fn words_of(event: &str) -> [&str; 3] {
    let mut words = event.splitn(3, ' ');
    [(); 3].map(|()| words.next().unwrap_or_default())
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
        ("failed 21704", "undelivered 21704 sender"),
        ("failed 21606", "undelivered 21606 route"),
        ("failed 30037", "undelivered 30037 account"),
        ("undelivered 30034", "undelivered 30034 route"),
        ("undelivered 30032", "undelivered 30032 route"),
        ("failed 21612", "undelivered 21612 route"),
        ("undelivered 30007", "undelivered 30007"),
        ("failed 30450", "undelivered 30450"),
        ("receiving, received", ""),
    ];
    let post = async |status: &str, code: &str, _: &str| {
        let fields = [("MessageStatus", status), ("ErrorCode", code)];
        let signature = twilio::signature(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, "", &fields);
        account.post(
            "",
            &[("x-twilio-signature", &signature)],
            &crate::harness::twilio::form(&fields),
        )
    };
    check(&table, &post).await;
    let causes = [
        "failed 30001, failed 30002, failed 30047, failed 21704, failed 21611, failed 30036, undelivered 30034, \
         undelivered 30018, undelivered 30022, undelivered 30042, undelivered 30043, failed 30012, failed 30045",
        "undelivered 30003, undelivered 30005, failed 21211, failed 30011",
        "failed 30610, undelivered 63014, \
         failed 21610, undelivered 30004, undelivered 30007, failed 30450, failed 30023, failed 21408, failed 21608, \
         failed 30010, undelivered 30019, undelivered 30027, failed 30044",
        "undelivered 30008, failed 30410, failed 30020, failed 30021, undelivered 30046",
        "undelivered 39999, undelivered 30099, failed 30038, canceled, sent 30008",
    ];
    check_causes(causes, &post).await;
}

#[tokio::test]
async fn every_infobip_status_is_mapped() {
    let account = Account::open(sns, infobip::SETTINGS).await;
    let table = [
        ("1 3, 1 7, 1 26, 3 2", "forwarded"),
        ("3 5 0", "delivered"),
        ("2 4 27, 2 9 27", "undelivered EC_27"),
        ("2 4 603, 5 14 603", "undelivered EC_603 opted_out"),
        ("2 9 573", "undelivered EC_573 opted_out"),
        ("5 18 592", "undelivered STATUS"),
        ("4 15 0, 4 29 0", "undelivered STATUS"),
        (
            "5 8, 5 10, 5 13, 5 14, 5 18, 5 20, 5 21, 5 24, 5 25, 5 51, 5 52",
            "undelivered STATUS",
        ),
        ("5 12, 5 17", "undelivered STATUS account"),
        ("5 6, 5 11, 5 19", "undelivered STATUS route"),
        ("5 23", ""),
    ];
    let post = async |group: &str, id: &str, error: &str| {
        let number = |text: &str| text.parse::<u32>().unwrap();
        let status = json!({ "groupId": number(group), "id": number(id), "name": "STATUS" });
        let error = error.parse::<u32>().ok().map(|id| match id {
            0 => json!({ "id": 0, "name": "NO_ERROR" }),
            _ => json!({ "id": id, "name": format!("EC_{id}") }),
        });
        let report = json!({ "results": [{ "messageId": "1", "status": status, "error": error }] });
        account.post("", &[BASIC], &report.to_string())
    };
    check(&table, &post).await;
    let causes = [
        "5 6, 5 12, 5 21, 2 9 34, 2 9 1158, 2 4 51, 4 15 1536, 2 4 631",
        "5 52, 2 9, 4 15 27, 2 4 256",
        "5 10, 5 14, 5 18, 5 20, 5 20 34, 4 87 34, 2 4 2049, 2 9 607, 2 4 603",
        "4 29 0, 2 4, 2 9 502",
        "2 4 9999, 5 25, 1 3 27",
    ];
    check_causes(causes, &post).await;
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
    let post = async |kind: &str, code: &str, _: &str| {
        let event = json!({ "type": format!("sms.{kind}"), "data": { "error": { "code": code } } });
        post_signed(
            &account,
            ["webhook-id", "webhook-timestamp", "webhook-signature"],
            &event,
        )
    };
    check(&table, &post).await;
    let causes = [
        "failed provider_unavailable",
        "undelivered unreachable",
        "failed content_rejected, rejected blocked_by_fraud_protection, rejected recipient_opted_out",
        "failed unknown",
        "expired, failed new",
    ];
    check_causes(causes, &post).await;
}

#[tokio::test]
async fn every_vonage_status_is_mapped() {
    let account = Account::open(sns, vonage_sms::SETTINGS).await;
    let table = [
        ("accepted 0, buffered 0, unknown 1", "forwarded"),
        ("delivered 0", "delivered"),
        ("expired 6, failed 6, rejected 6", "undelivered 6"),
        ("failed 9, rejected 9", "undelivered 9 opted_out"),
        ("rejected 11", "undelivered 11 route"),
        ("deleted 0", "undelivered"),
    ];
    let post = async |status: &str, code: &str, _: &str| {
        let fields =
            vonage_sms::signed(SystemTime::now(), &[("status", status), ("err-code", code)]);
        account.post(
            "",
            &[("content-type", "application/json")],
            &json!(fields).to_string(),
        )
    };
    check(&table, &post).await;
    let causes = [
        "failed 8, rejected 11, failed 99",
        "failed 3, expired 2",
        "rejected 6, failed 9",
        "failed 1",
        "unknown 1, buffered 2, failed 77",
    ];
    check_causes(causes, &post).await;
}

#[tokio::test]
async fn every_aws_sms_event_is_mapped() {
    let account = Account::open(sns, aws_sms::SETTINGS).await;
    let post = async |kind: &str, is_final: &str, _: &str| {
        let is_final = is_final.parse::<bool>().ok();
        let event = json!({ "eventType": format!("TEXT_{kind}"), "isFinal": is_final });
        post_to_topic(&account, &event).await
    };
    let table = [
        ("QUEUED", "accepted"),
        ("PENDING, SENT, SUCCESSFUL, UNKNOWN", "forwarded"),
        (
            "SUCCESSFUL true, UNKNOWN false, CARRIER_UNREACHABLE false",
            "forwarded",
        ),
        ("UNKNOWN true", "undelivered TEXT_UNKNOWN"),
        ("DELIVERED", "delivered"),
    ];
    check(&table, &post).await;
    let failures = "BLOCKED CARRIER_BLOCKED CARRIER_UNREACHABLE INVALID INVALID_MESSAGE PROTECT_BLOCKED SPAM \
                    TTL_EXPIRED UNREACHABLE";
    for kind in failures.split(' ') {
        check(&[(kind, &format!("undelivered TEXT_{kind}"))], &post).await;
    }
    let causes = [
        "CARRIER_UNREACHABLE, TTL_EXPIRED",
        "INVALID, UNREACHABLE",
        "SPAM, PROTECT_BLOCKED, CARRIER_BLOCKED, SPAM false",
        "UNKNOWN true",
        "UNKNOWN, INVALID_MESSAGE",
    ];
    check_causes(causes, &post).await;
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
        ("HardBounce DMARC", "undelivered HardBounce"),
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
    let causes = [
        "Blocked, Blocked spam, DMARCPolicy, HardBounce SPF, Unknown SPF",
        "HardBounce, SoftBounce",
        "SpamComplaint, SpamNotification, ManuallyDeactivated",
        "Unknown 4.4.2",
        "Unknown, Transient 4.4.1, DnsError, AutoResponder, TemplateRenderingFailed",
    ];
    check_causes(causes, &post).await;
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
    let post = async |event: &str, kind: &str, subtype: &str| {
        let bounce = (!kind.is_empty()).then(|| json!({ "type": kind, "subType": subtype }));
        let failed = (event == "failed").then(|| json!({ "reason": subtype }));
        let data = json!({ "bounce": bounce, "failed": failed });
        let event = json!({ "type": format!("email.{event}"), "data": data });
        post_signed(
            &account,
            ["svix-id", "svix-timestamp", "svix-signature"],
            &event,
        )
    };
    check(&table, &post).await;
    let causes = [
        "failed  reached_daily_quota",
        "bounced Permanent General, bounced Transient MailboxFull",
        "suppressed, complained, bounced Transient ContentRejected",
        "",
        "bounced Undetermined, bounced Transient General, delivery_delayed, failed",
    ];
    check_causes(causes, &post).await;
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
        (
            "bounce bounce 550 5.1.1 unauthorized sender",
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
    let post = async |event: &str, kind: &str, reason: &str| {
        let field = if event == "deferred" {
            "response"
        } else {
            "reason"
        };
        let body = json!([{ "event": event, "type": kind, field: reason, "bounce_classification": reason }]).to_string();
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
    };
    check(&table, &post).await;
    let causes = [
        "dropped - Recipient List over Package Quota, bounce blocked Reputation, bounce expired 4.4.1",
        "bounce bounce, bounce blocked Mailbox Unavailable, dropped - Bounced Address",
        "bounce blocked Content, dropped - Unsubscribed Address, spamreport",
        "bounce blocked 4.4.2",
        "bounce blocked, bounce blocked Unclassified, deferred - 4.4.1",
    ];
    check_causes(causes, &post).await;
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
    let post = async |event: &str, severity: &str, reason: &str| {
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
    };
    check(&table, &post).await;
    let causes = [
        "failed permanent espblock, failed permanent old, rejected - not allowed to send",
        "failed permanent bounce, failed permanent suppress-bounce",
        "failed permanent suppress-unsubscribe, complained",
        "",
        "failed permanent generic, failed temporary espblock, rejected",
    ];
    check_causes(causes, &post).await;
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
    let post = async |event: &str, reason: &str, rest: &str| {
        let reason = format!("{reason} {rest}");
        account.post(
            "",
            &[BASIC],
            &json!({ "event": event, "reason": reason }).to_string(),
        )
    };
    check(&table, &post).await;
    let causes = [
        "error Your account has insufficient credits, soft_bounce 4.4.1",
        "hard_bounce, soft_bounce 552-5.2.2",
        "blocked, spam",
        "soft_bounce 4.4.2",
        "soft_bounce, deferred 4.4.1, error",
    ];
    check_causes(causes, &post).await;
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
        ("Bounce Permanent 5.3.0", "bounced 5.3.0"),
        ("Bounce Permanent 5.7.515", "undelivered 5.7.515"),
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
    let post = async |event: &str, kind: &str, status: &str| {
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
    };
    check(&table, &post).await;
    let causes = [
        "Bounce Transient 4.4.7",
        "Bounce Permanent 5.1.1, Bounce Transient 5.2.2",
        "Reject, Complaint, Bounce Transient 5.7.1",
        "Bounce Undetermined 4.4.2",
        "Bounce Undetermined, Bounce Transient, Bounce Transient 5.3.0, DeliveryDelay - 4.4.1",
    ];
    check_causes(causes, &post).await;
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
        &crate::harness::twilio::form(&fields),
    );
    let ReceiptScope::Inbound(text) = &receipts.unwrap()[0].beyond else {
        panic!("not an inbound text");
    };
    assert_eq!(
        (&*text.from, text.keyword),
        ("+447400123456", Some(Keyword::Stop))
    );
}
