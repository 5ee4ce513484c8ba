//! Every adapter accepts receipts with each secret of a list, and with no other.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nuncio::provider::WebhookError;
use serde_json::json;

use super::account::Account;
use super::sendgrid;
use crate::harness::fake::{Fake, Reply};

/// The query, headers and body of a webhook.
type Webhook = (String, Vec<(&'static str, String)>, String);

const LIST: &str = r#"["old", "new"]"#;

async fn fake() -> Fake {
    Fake::serve(|_, _| Reply::text(404, "")).await
}

fn assert_accepts_old_and_new(account: &Account, case: &str, webhook: impl Fn(&str) -> Webhook) {
    let accepted = ["old", "new", "other"].map(|secret| {
        let (query, headers, body) = webhook(secret);
        let headers: Vec<_> = headers.iter().map(|(name, it)| (*name, &**it)).collect();
        // The payload is parsed only after authentication.
        let result = account.post(&query, &headers, &body);
        matches!(result, Ok(_) | Err(WebhookError::InvalidPayload(_)))
    });
    assert_eq!(accepted, [true, true, false], "{case}");
}

fn sha256(secret: &str, text: &str) -> hmac::Tag {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    hmac::sign(&key, text.as_bytes())
}

fn with_header(name: &'static str, value: String) -> Webhook {
    (String::new(), vec![(name, value)], "{}".into())
}

fn basic(password: &str) -> Webhook {
    let pair = STANDARD.encode(format!("hook:{password}"));
    with_header("authorization", format!("Basic {pair}"))
}

#[tokio::test]
async fn vendors_accept_each_listed_secret() {
    let (fake, now) = (fake().await, chrono::Utc::now().timestamp().to_string());
    let check = |settings: &str, receipts: &str, webhook: &dyn Fn(&str) -> Webhook| {
        let account = Account::new(&fake, &format!("{settings}\nreceipts = {{ {receipts} }}"));
        assert_accepts_old_and_new(&account, settings, webhook);
    };
    let (secrets, passwords) = (
        format!("secret = {LIST}"),
        format!("user = 'hook', password = {LIST}"),
    );
    for settings in [
        "kind = \"postmark\"\nserver_token = 'k'",
        "kind = \"brevo\"\napi_key = 'k'",
        "kind = \"infobip\"\napi_key = 'k'\nhost = 'a.api.infobip.com'",
    ] {
        check(settings, &passwords, &basic);
    }
    let mailgun = "kind = \"mailgun\"\napi_key = 'k'\ndomain = 'example.com'";
    check(mailgun, &secrets, &|secret| {
        let signature = hex::encode(sha256(secret, &format!("{now}t")));
        let body = json!({"signature": {"timestamp": now, "token": "t", "signature": signature}});
        (String::new(), Vec::new(), body.to_string())
    });
    let vonage = "kind = \"vonage-sms\"\napi_key = 'k'\napi_secret = 's'";
    check(vonage, &secrets, &|secret| {
        let signature = hex::encode(sha256(secret, &format!("&timestamp={now}")));
        (
            format!("?timestamp={now}&sig={signature}"),
            Vec::new(),
            String::new(),
        )
    });
    for (kind, [id, timestamp, signature]) in [
        ("resend", ["svix-id", "svix-timestamp", "svix-signature"]),
        (
            "bird",
            ["webhook-id", "webhook-timestamp", "webhook-signature"],
        ),
    ] {
        let settings = format!("kind = \"{kind}\"\napi_key = 'bk_eu1_k'");
        check(
            &settings,
            "secret = ['whsec_b2xk', 'whsec_bmV3']",
            &|secret| {
                let signed = STANDARD.encode(sha256(secret, &format!("1.{now}.{{}}")));
                let headers = vec![
                    (id, "1".into()),
                    (timestamp, now.clone()),
                    (signature, format!("v1,{signed}")),
                ];
                (String::new(), headers, "{}".into())
            },
        );
    }
    let [old, new, other] = [(); 3].map(|()| sendgrid::key_pair());
    let keys = format!("secret = {:?}", [&old, &new].map(sendgrid::public_key));
    check("kind = \"sendgrid\"\napi_key = 'k'", &keys, &|secret| {
        let key = match secret {
            "old" => &old,
            "new" => &new,
            _ => &other,
        };
        let signature = key.sign(&SystemRandom::new(), format!("{now}[]").as_bytes());
        let headers = vec![
            ("x-twilio-email-event-webhook-timestamp", now.clone()),
            (
                "x-twilio-email-event-webhook-signature",
                STANDARD.encode(signature.unwrap()),
            ),
        ];
        (String::new(), headers, "[]".into())
    });
}

#[tokio::test]
async fn a_gateway_accepts_each_listed_secret_with_every_kind_of_authentication() {
    let fake = fake().await;
    let check = |auth: &str, webhook: &dyn Fn(&str) -> Webhook| {
        let settings = format!(
            "kind = \"http\"\nstatuses = {{ delivered = 'ok' }}\n\
             send = {{ url = 'FAKE/', json = {{ to = '{{{{ to }}}}' }}, answers = [{{ id = '$.id', means = 'accepted' }}] }}\n\
             [providers.p.receipts]\nid = '$.id'\nstatus = '$.status'\n{}",
            auth.replace("LIST", LIST)
        );
        let account = Account::with_channel(&fake, "sms", "", &settings);
        assert_accepts_old_and_new(&account, auth, webhook);
    };
    check("auth.basic = { user = 'hook', password = LIST }", &basic);
    check("auth.bearer = LIST", &|secret| {
        with_header("authorization", format!("Bearer {secret}"))
    });
    check("auth = { header = 'X-Key', value = LIST }", &|secret| {
        with_header("x-key", secret.into())
    });
    check("auth.query = { app = 'a', token = LIST }", &|secret| {
        (format!("?token={secret}&app=a"), Vec::new(), "{}".into())
    });
    check(
        "hmac = { header = 'X-Signature', secret = LIST }",
        &|secret| with_header("x-signature", hex::encode(sha256(secret, "{}"))),
    );
}
