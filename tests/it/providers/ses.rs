//! Amazon SES: no deduplication and no log, so events are the only evidence.

use std::process::Stdio;
use std::time::SystemTime;

use nuncio::domain::evidence::receipt::{Delivery, ReceiptScope};
use nuncio::domain::send::outcome::{Outcome, label};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::account::{Account, accepted, json_fault, statuses_of};
use super::sns::{event, sns};
use crate::harness::fake::{FakeRequest, Fault, Reply, ServiceState};

pub(super) const SETTINGS: &str = r#"
kind = "ses"
region = "eu-west-1"
access_key_id = "env:KEY_ID"
secret_access_key = "env:SECRET_KEY"
configuration_set = "nuncio"
receipts = { topic = "arn:aws:sns:eu-west-1:1:texts" }
"#;

pub(super) fn ses(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.path.contains("SimpleNotificationService") {
        return sns(state, request);
    }
    if !request
        .header("authorization")
        .contains("/eu-west-1/ses/aws4_request, ")
    {
        return Reply::json(403, json!({ "message": "words" }))
            .header("x-amzn-errortype", "InvalidClientTokenId");
    }
    match (&*request.method, &*request.path) {
        ("POST", "/v2/email/outbound-emails") => {
            let mail = request.json();
            let text = |value: &Value| value.as_str().expect("a string").to_owned();
            let mailboxes = [
                &mail["FromEmailAddress"],
                &mail["Destination"]["ToAddresses"][0],
                &mail["ReplyToAddresses"][0],
            ];
            if mailboxes
                .iter()
                .any(|it| it.as_str().unwrap_or_default().len() > 320)
            {
                return Reply::json(
                    400,
                    json!({ "message": "Address length is more than 320 bytes long" }),
                )
                .header("x-amzn-errortype", "BadRequestException");
            }
            let reference = text(&mail["EmailTags"][0]["Value"]);
            let to = text(&mail["Destination"]["ToAddresses"][0]);
            let id = state.accept(&reference, &to, mail);
            Reply::json(200, json!({ "MessageId": id }))
        }
        ("GET", "/v2/email/account") => Reply::json(200, json!({ "SendingEnabled": true })),
        _ => Reply::text(404, ""),
    }
}

#[tokio::test]
async fn ses_accepts_an_email_with_our_reference_as_a_tag() {
    let mut account = Account::open(ses, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.state().accepted[0].request,
        json!({
            "FromEmailAddress": "Billing <billing@example.com>",
            "Destination": { "ToAddresses": ["ann@example.org"] },
            "Content": { "Simple": {
                "Subject": { "Data": "Your invoice", "Charset": "UTF-8" },
                "Body": { "Text": { "Data": "It is in your account.", "Charset": "UTF-8" } },
                "Headers": [{ "Name": "Auto-Submitted", "Value": "auto-generated" }]
            } },
            "EmailTags": [{ "Name": "ref", "Value": account.reference() }],
            "ConfigurationSetName": "nuncio"
        })
    );
    // SES accepts only ASCII display names.
    let name = "Grüße ".repeat(12);
    let content = &mut account.notification().content;
    content.from = Some("\"Größe, GmbH\" <billing@example.com>".into());
    content.reply_to = Some(format!("{}<ann@example.com>", name));
    account.send().await;
    let mail = account.fake.state().accepted[1].request.clone();
    assert_eq!(
        mail["FromEmailAddress"],
        "=?utf-8?b?R3LDtsOfZSwgR21iSA==?= <billing@example.com>"
    );
    let reply_to = mail["ReplyToAddresses"][0].as_str().expect("one element");
    assert!(
        reply_to.chars().all(|c| c.is_ascii_graphic() || c == ' '),
        "{reply_to}"
    );
    assert!(
        reply_to.split(' ').all(|word| word.len() <= 75),
        "{reply_to}"
    );
}

/// Starts moto, an independent implementation of the AWS API, to validate our requests.
const MOTO: &str = "
import sys
from moto.server import ThreadedMotoServer
server = ThreadedMotoServer(ip_address='127.0.0.1', port=0, verbose=False)
server.start()
print(server.get_host_and_port()[1], flush=True)
sys.stdin.read()";

#[tokio::test]
async fn moto_accepts_an_email_from_a_verified_sender() {
    let mut process = crate::harness::tools::python()
        .await
        .args(["-c", MOTO])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("python3 can be run");
    let mut lines = BufReader::new(process.stdout.take().expect("piped")).lines();
    let port = lines.next_line().await.expect("readable");
    let url = format!("http://127.0.0.1:{}", port.expect("moto prints its port"));
    let settings = format!("test_url = \"{url}\"\n{SETTINGS}");
    let mut account = Account::open(|_, _| Reply::text(500, ""), &settings).await;
    // The message overrides the sender, which is not verified yet.
    assert_eq!(label(&account.send().await), "refused");

    let signed = "AWS4-HMAC-SHA256 Credential=k/20261217/eu-west-1/ses/aws4_request, \
                  SignedHeaders=host, Signature=s";
    let verify_sender = crate::harness::reqwest_client()
        .post(format!("{url}/v2/email/identities"))
        .header("authorization", signed)
        .header("content-type", "application/json")
        .body(r#"{"EmailIdentity":"billing@example.com","Tags":[]}"#);
    assert!(
        verify_sender
            .send()
            .await
            .expect("a response")
            .status()
            .is_success()
    );
    let sent = account.send().await;
    assert!(
        matches!(&sent, Outcome::Accepted { provider_id: Some(id), .. } if !id.is_empty()),
        "{sent:?}"
    );
    // As MIME.
    account.notification().content.extended = Some(Box::default());
    assert_eq!(label(&account.send().await), "accepted");
}

#[tokio::test]
async fn ses_errors_are_classified_as_message_account_or_transient() {
    let account = Account::open(ses, SETTINGS).await;
    let error = |status, name: &'static str, message: &str| {
        let reply = Reply::json(status, json!({ "message": message }));
        Fault::Refuse(reply.header("x-amzn-errortype", name))
    };
    let table = [
        (
            error(400, "BadRequestException", "Illegal address"),
            "refused",
        ),
        (
            error(400, "MessageRejected", "Email contains a virus"),
            "refused",
        ),
        (
            error(400, "MessageRejected", "Email address is not verified."),
            "refused", // the message overrides the sender
        ),
        (
            error(400, "ThrottlingException", "Daily message quota exceeded."),
            "account_refused",
        ),
        (
            error(400, "AccountSuspendedException", ""),
            "account_refused",
        ),
        (error(400, "SendingPausedException", ""), "account_refused"),
        (error(403, "AccessDeniedException", ""), "account_refused"),
        (error(429, "TooManyRequestsException", ""), "throttled"),
        (
            error(500, "InternalServiceErrorException", ""),
            "server_error",
        ),
        (json_fault(200, json!({})), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
}

#[tokio::test]
async fn ses_identity_notifications_are_parsed_and_topic_notices_ignored() {
    let account = Account::open(ses, SETTINGS).await;
    let receive = async |message: &Value| {
        let post = event(message);
        let mut fetched = Vec::new();
        let read = account.post_and_fetch(SystemTime::now(), &post, &mut fetched);
        read.await.expect("a valid webhook")
    };
    let found = "Successfully validated SNS topic for Amazon SES event publishing.";
    assert_eq!(receive(&json!(found)).await, []);
    let subscribed = json!({ "notificationType": "AmazonSnsSubscriptionSucceeded" });
    assert_eq!(receive(&subscribed).await, []);
    let bounce = json!({
        "notificationType": "Bounce", "mail": { "messageId": "id-1" },
        "bounce": {
            "bounceType": "Permanent",
            "bouncedRecipients": [{ "emailAddress": "Ann <ann@example.org>", "status": "5.1.1" }]
        }
    });
    let receipts = receive(&bounce).await;
    assert_eq!(receipts[0].delivery, Delivery::Bounced);
    assert_eq!(receipts[0].provider_id.as_deref(), Some("id-1"));
    assert_eq!(
        receipts[0].beyond,
        ReceiptScope::Of("ann@example.org".into())
    );
    for (destination, expected) in [
        (
            json!(["Ann <ann@example.org>"]),
            ReceiptScope::SentTo("ann@example.org".into()),
        ),
        (
            json!(["cc@example.org", "ann@example.org"]),
            ReceiptScope::Nothing,
        ),
    ] {
        let opt_out = json!({
            "eventType": "Subscription",
            "mail": { "destination": destination, "tags": { "ref": [account.reference()] } },
            "subscription": { "newTopicPreferences": { "unsubscribeAll": true } }
        });
        assert_eq!(receive(&opt_out).await[0].beyond, expected);
    }
}

#[tokio::test]
async fn an_event_resolves_a_lost_ses_response() {
    let account = Account::open(ses, SETTINGS).await;
    account.send_with_lost_response().await;
    let receive = async |kind: &str, name: &str, details: Value| {
        let payload = json!({
            "eventType": kind, name: details,
            "mail": {
                "messageId": "id-1", "timestamp": "2026-12-17T09:00:01.000Z",
                "tags": { "ref": [account.reference()], "ses:source-ip": ["127.0.0.1"] }
            }
        });
        account
            .post_and_fetch(SystemTime::now(), &event(&payload), &mut Vec::new())
            .await
    };
    let sent = receive("Send", "send", json!({}))
        .await
        .expect("a valid webhook");
    assert_eq!(sent[0].reference, account.reference().parse().ok());
    let at = json!({ "timestamp": "2026-12-17T09:00:09Z", "recipients": ["ann@example.org"] });
    let delivered = receive("Delivery", "delivery", at)
        .await
        .expect("a valid webhook");
    assert_eq!(delivered[0].at, "2026-12-17T09:00:09Z".parse().ok());
    let unsubscribe = |all: bool| json!({ "newTopicPreferences": { "unsubscribeAll": all } });
    let table = [
        (
            "Delivery",
            "delivery",
            json!({}),
            Some((Delivery::Delivered, false)),
        ),
        (
            "Bounce",
            "bounce",
            json!({ "bounceType": "Permanent" }),
            Some((Delivery::Bounced, false)),
        ),
        (
            "Bounce",
            "bounce",
            json!({ "bounceType": "Transient" }),
            Some((Delivery::Undelivered, false)),
        ),
        (
            "Complaint",
            "complaint",
            json!({ "complaintFeedbackType": "abuse" }),
            Some((Delivery::Complained, false)),
        ),
        (
            "Complaint",
            "complaint",
            json!({ "complaintFeedbackType": "not-spam" }),
            Some((Delivery::Delivered, false)),
        ),
        // Unsubscribing from one topic, then from all.
        (
            "Subscription",
            "subscription",
            unsubscribe(false),
            Some((Delivery::Accepted, false)),
        ),
        (
            "Subscription",
            "subscription",
            unsubscribe(true),
            Some((Delivery::Accepted, true)),
        ),
        ("Open", "open", json!({}), None),
    ];
    for (kind, name, details, expected) in table {
        let actual = statuses_of(receive(kind, name, details).await);
        assert_eq!(actual, Vec::from_iter(expected), "{kind}");
    }
}
