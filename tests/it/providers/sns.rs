//! A fake SNS topic that signs its posts and serves its certificate. AWS services deliver their events through SNS.

use std::time::SystemTime;

use chrono::{DateTime, SecondsFormat, Utc};
use nuncio::provider::WebhookError;
use rcgen::{CertificateParams, KeyPair, PKCS_RSA_SHA256, SigningKey, date_time_ymd};
use serde_json::{Value, json};
use url::Url;

use super::account::Account;
use crate::harness::fake::{FakeRequest, Fault, Reply, ServiceState};

/// The configured topic.
pub const TOPIC: &str = "arn:aws:sns:eu-west-1:1:texts";
const CERTIFICATE: &str = "https://sns.eu-west-1.amazonaws.com/SimpleNotificationService-0a1b.pem";
const CONFIRM: &str = "https://sns.eu-west-1.amazonaws.com/?Action=ConfirmSubscription&Token=t";
/// A time at which the certificate is valid.
const WHEN: &str = "2026-12-17T09:00:00.000Z";

/// A key used only by these tests.
fn key() -> KeyPair {
    let pem = include_str!("sns_key.pem");
    KeyPair::from_pkcs8_pem_and_sign_algo(pem, &PKCS_RSA_SHA256).expect("an RSA key")
}

/// The fake SNS API: serves the certificate and confirms subscriptions.
pub fn sns(_: &mut ServiceState, request: &FakeRequest) -> Reply {
    if !request.path.ends_with(".pem") {
        return Reply::text(200, "<ConfirmSubscriptionResponse/>");
    }
    let mut certificate = CertificateParams::default();
    certificate.not_before = date_time_ymd(2020, 1, 1);
    certificate.not_after = date_time_ymd(2100, 1, 1);
    let certificate = certificate.self_signed(&key()).expect("a certificate");
    Reply::text(200, &certificate.pem())
}

/// A signed event with the current timestamp.
pub fn event(message: &Value) -> String {
    let now = Utc::now().to_rfc3339_opts(SecondsFormat::Millis, true);
    // A string is sent as is, without JSON quoting.
    let text = message
        .as_str()
        .map_or_else(|| message.to_string(), str::to_owned);
    let fields = json!({ "Type": "Notification", "Message": text, "Timestamp": now });
    signed(fields).to_string()
}

/// Merges `fields` over the defaults, and signs the result.
fn signed(fields: Value) -> Value {
    let mut post = json!({ "MessageId": "m-1", "TopicArn": TOPIC, "Timestamp": WHEN });
    merge(&mut post, fields);
    let signed = [
        "Message",
        "MessageId",
        "Subject",
        "SubscribeURL",
        "Timestamp",
        "Token",
    ];
    let signed = signed.iter().chain(&["TopicArn", "Type"]);
    let signed = signed.filter_map(|name| Some(format!("{name}\n{}\n", post.get(name)?.as_str()?)));
    let signature = key()
        .sign(signed.collect::<String>().as_bytes())
        .expect("a signature");
    let signature = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, signature);
    merge(
        &mut post,
        json!({ "SignatureVersion": "2", "Signature": signature, "SigningCertURL": CERTIFICATE }),
    );
    post
}

fn merge(post: &mut Value, fields: Value) {
    let Value::Object(fields) = fields else {
        panic!("no fields")
    };
    post.as_object_mut().expect("an object").extend(fields);
}

fn notification() -> Value {
    signed(json!({ "Type": "Notification", "Message": r#"{"eventType":"TEXT_ALL"}"# }))
}

async fn account() -> Account {
    Account::open(sns, super::aws_sms::SETTINGS).await
}

fn at(time: &str) -> SystemTime {
    time.parse::<DateTime<Utc>>().expect("a time").into()
}

#[tokio::test]
async fn a_signed_post_is_accepted_and_its_certificate_is_cached() {
    let account = account().await;
    let post = notification().to_string();
    let mut fetched = Vec::new();
    for _ in 0..2 {
        let read = account.post_and_fetch(at(WHEN), &post, &mut fetched).await;
        assert_eq!(read, Ok(vec![]));
    }
    assert_eq!(fetched, [CERTIFICATE.parse::<Url>().expect("a URL")]);
}

#[tokio::test]
async fn signature_version_1_is_accepted() {
    // Generated with `openssl dgst -sha1 -sign`, because none of our libraries signs with SHA-1.
    const SIGNATURE: &str = "C+g0Fg4pD98v5faOW68Z6uB4EB0/qCKA2Wk0C+r4Y66C1u6tzAhSrd83eD5yJPrjqIYsgzL5T\
        pR1GLGR9uNRUkwu1Z8NZsw/GT44US5zsxe5EZ+lgMmN/W6vClJ/+31qK8XPeCf8FJhxfiMLVE6lr7ijkVWt1t3PAx+Bcc\
        5r+b0n8dw742EGp/ktnBiwZf4/VZrTSweVPUuUaLTOAQMkwUhlPgYPa68B176UhNTDENGwCll/H7C8HH8xY9H5ZPtoxnH\
        f5mdCl9XUcM4uuv7jhMt6KvWi4pQtU3hZ7N84RezF8Nq9q/Vg6zkdil0DclqXlgYYr1q0gEZm8bOBq/ElGw==";
    let account = account().await;
    let mut post =
        signed(json!({ "Type": "Notification", "Message": "hello", "Subject": "subject" }));
    merge(
        &mut post,
        json!({ "SignatureVersion": "1", "Signature": SIGNATURE }),
    );
    let read = account
        .post_and_fetch(at(WHEN), &post.to_string(), &mut Vec::new())
        .await;
    // The signature is accepted, and then parsing fails: "hello" is not an event.
    assert!(
        matches!(read, Err(WebhookError::InvalidPayload(_))),
        "{read:?}"
    );
}

#[tokio::test]
async fn forged_and_foreign_posts_are_rejected_and_only_sns_is_contacted() {
    let account = account().await;
    let with = |fields: Value| {
        let mut post = notification();
        merge(&mut post, fields);
        post
    };
    let host = |host: &str| {
        with(json!({ "SigningCertURL": format!("https://{host}/SimpleNotificationService-0.pem") }))
    };
    let api = "https://sns.eu-west-1.amazonaws.com/?Action=GetEndpointAttributes&x=.pem";
    let elsewhere = "its certificate is not from SNS";
    let table = [
        (json!({ "eventType": "TEXT_DELIVERED" }), "not from SNS"),
        (with(json!({ "Message": "{}" })), "wrong signature"),
        (with(json!({ "Subject": "more" })), "wrong signature"),
        (with(json!({ "SignatureVersion": "1" })), "wrong signature"),
        (
            with(json!({ "SignatureVersion": "3" })),
            "unknown signature version",
        ),
        (
            signed(json!({ "TopicArn": "arn:aws:sns:eu-west-1:2:texts" })),
            "not from SNS",
        ),
        (
            signed(
                json!({ "TopicArn": "arn:aws:sns:eu-west-1:2:texts", "Type": "Notification", "Message": "" }),
            ),
            "from another topic",
        ),
        (host("example.com"), elsewhere),
        (host("s3.eu-west-1.amazonaws.com"), elsewhere),
        (host("sns.eu-west-1.amazonaws.com.example.com"), elsewhere),
        (host("sns.eu-west-1.amazonaws.com:8443"), elsewhere),
        (host("sns.bucket.s3.amazonaws.com"), elsewhere),
        (with(json!({ "SigningCertURL": api })), elsewhere),
        (
            with(json!({ "SigningCertURL": CERTIFICATE.replace("https", "http") })),
            elsewhere,
        ),
    ];
    let mut fetched = Vec::new();
    for (post, expected) in table {
        let read = account
            .post_and_fetch(at(WHEN), &post.to_string(), &mut fetched)
            .await;
        assert_eq!(read, Err(WebhookError::Unauthenticated(expected)), "{post}");
    }
    assert!(
        fetched.iter().all(|url| url.as_str() == CERTIFICATE),
        "{fetched:?}"
    );
}

#[tokio::test]
async fn stale_posts_and_expired_certificates_are_rejected() {
    let account = account().await;
    let mut fetched = Vec::new();
    let post = notification().to_string();
    for now in ["2026-12-17T10:06:00Z", "2026-12-17T07:54:00Z"] {
        let read = account.post_and_fetch(at(now), &post, &mut fetched).await;
        assert_eq!(
            read,
            Err(WebhookError::Unauthenticated(
                "the signature's timestamp is too old or in the future"
            ))
        );
    }
    let read = account.post_and_fetch(at("2026-12-17T10:00:00Z"), &post, &mut fetched);
    assert_eq!(read.await, Ok(vec![]));

    let account = self::account().await;
    let late = "2100-01-02T00:00:00Z";
    let post = signed(json!({ "Type": "Notification", "Message": "{}", "Timestamp": late }));
    let read = account
        .post_and_fetch(at(late), &post.to_string(), &mut fetched)
        .await;
    assert_eq!(
        read,
        Err(WebhookError::Unauthenticated(
            "its certificate is not valid"
        ))
    );
}

#[tokio::test]
async fn a_subscription_is_confirmed_when_the_topic_is_ours() {
    let account = account().await;
    let post = |url: &str| {
        let fields = json!({ "Type": "SubscriptionConfirmation", "Message": "You have chosen to …",
            "Token": "t", "SubscribeURL": url });
        signed(fields).to_string()
    };
    let mut fetched = Vec::new();
    // A cached certificate does not change the order of the fetches.
    for _ in 0..2 {
        fetched.clear();
        let read = account
            .post_and_fetch(at(WHEN), &post(CONFIRM), &mut fetched)
            .await;
        assert_eq!(read, Ok(vec![]));
        let urls = [CERTIFICATE, CONFIRM].map(|url| url.parse::<Url>().expect("a URL"));
        assert_eq!(fetched, urls);
    }
    let read = account
        .post_and_fetch(at(WHEN), &post("https://example.com/"), &mut fetched)
        .await;
    assert!(
        matches!(read, Err(WebhookError::InvalidPayload(_))),
        "{read:?}"
    );
}

#[tokio::test]
async fn a_failed_certificate_fetch_asks_for_redelivery() {
    let account = account().await;
    account.fake.inject(Fault::Refuse(Reply::text(503, "")));
    let post = notification().to_string();
    let read = account
        .post_and_fetch(at(WHEN), &post, &mut Vec::new())
        .await;
    assert_eq!(read, Err(WebhookError::FetchFailed(503)));
}
