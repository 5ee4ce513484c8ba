//! Request bytes are stable across versions, because a request that was made before an upgrade may be replayed after it.

use super::settings::parse;
use super::{Message, SERVICES};
use nuncio_domain::message::attachment::Attachment;
use nuncio_domain::message::identity::send_key;
use nuncio_domain::message::notification::{Content, Kind};

/// One provider of each kind, with every key that affects its requests. Every secret contains "hush".
pub(crate) const EVERY_KIND: &str = r#"
[providers.aws-sms]
kind = "aws-sms"
region = "eu-west-1"
access_key_id = "hush-id"
secret_access_key = "hush"
configuration_set = "texts"
validity = "1h"

[providers.bird]
kind = "bird"
api_key = "bk_eu1_hush"
category = "authentication"

[providers.brevo]
kind = "brevo"
api_key = "hush"

[providers.http-json]
kind = "http"
auth = { bearer = "hush" }
dedupe = { kind = "replay", window = "24h" }

[providers.http-json.send]
url = "https://gateway.example/v1/messages?region={{ metadata.region }}"
headers = { "Idempotency-Key" = "{{ send_key }}", "X-Priority" = "{{ metadata.priority }}" }
json = { to = "{{ to }}", from = "{{ from | default('ACME') }}", text = "{{ text }}", parts = [1, 2.5, true, "{{ to_digits }}"], until = "{{ expires_at }}", at = "{{ expires_at_unix }}" }

[[providers.http-json.send.answers]]
id = "$.id"
means = "accepted"

[providers.http-form]
kind = "http"
auth = { query = { user = "hush-user", password = "hush" } }

[providers.http-form.send]
method = "PUT"
url = "https://gateway.example/send"
form = { To = "{{ to }}", Text = "{{ text }}", ref = "{{ send_key }}", tags = ["a", "{{ metadata.region }}"], flash = false, ttl = 600 }

[[providers.http-form.send.answers]]
id = "$.id"
means = "accepted"

[providers.http-text]
kind = "http"
auth = { basic = { user = "hush-user", password = "hush" } }

[providers.http-text.send]
url = "https://gateway.example/{{ send_key }}"
content_type = "application/xml"
body = "<sms to='{{ to }}'>{{ text | e }}{{ subject | json }}</sms>"

[[providers.http-text.send.answers]]
id = "$.id"
means = "accepted"

[providers.infobip]
kind = "infobip"
host = "abc12.api.infobip.com"
api_key = "hush"
validity = "1h"

[providers.mailgun]
kind = "mailgun"
domain = "mg.example.com"
api_key = "hush"

[providers.postmark]
kind = "postmark"
server_token = "hush"
message_stream = "codes"

[providers.resend]
kind = "resend"
api_key = "hush"

[providers.sendgrid]
kind = "sendgrid"
api_key = "hush"

[providers.ses]
kind = "ses"
region = "eu-west-1"
access_key_id = "hush-id"
secret_access_key = "hush"
configuration_set = "mails"

[providers.smtp]
kind = "smtp"
url = "smtps://relay.example.com"
auth = { user = "hush-user", password = "hush" }

[providers.twilio]
kind = "twilio"
account_sid = "AC0123"
secret = "hush"
validity = "1h"

[providers.vonage-sms]
kind = "vonage-sms"
api_key = "hush-key"
api_secret = "hush"
validity = "1h"
"#;

/// By provider of [`EVERY_KIND`]: the hash of the request that version 0.1.0 made for [`text`] or [`mail`].
/// SMTP, which has no replays, has that of 0.10.0 for extended content.
const FIRST_RELEASE: &[(&str, &str)] = &[
    (
        "aws-sms",
        "50d618debd27138d37ecd067327db2ceade5378afe5b206e926e0258053a1a0a",
    ),
    (
        "bird",
        "e06829b79d0e3dce3033252d99c674742ee63df29a33ec18a9140b80b19ee08b",
    ),
    (
        "brevo",
        "d6c033cbbcc8dca150181b9f119bcec6e7b7048a25cd990aae6c7f51991dac26",
    ),
    (
        "http-form",
        "3cc9d643fae5d371d89b139947985df49c119f5cbea3d1e8ae49b68e8614a65c",
    ),
    (
        "http-json",
        "3059d6701ecb08517aeef9d9c84844a2d3f68f7d7700c4ed7b8a5c10ba2eb13f",
    ),
    (
        "http-text",
        "b085a31bd169922ebfc435070d3b5626260d3ed8e9ff4d449b10e90ca1f85095",
    ),
    (
        "infobip",
        "d99977254b0f20293fe909fd4b89f19f31bdd3643206594d96bb5cac5f2a7e68",
    ),
    (
        "mailgun",
        "6cb52f4dc175d0c4403955597f913b90ca57edb62d153e96899a756a43274698",
    ),
    (
        "postmark",
        "e5c99b048ba57b2b88b21fe60719f09ecd998efe5bba4364250cc85283ed4d33",
    ),
    (
        "resend",
        "a91cdd0d52752062cd460c1b1835305f2ca467b87226a5bbae0c0bb3516a3d18",
    ),
    (
        "sendgrid",
        "ba62e8105664f15c3dbbe0c8e782b2c538fd4224c37167fb853a9ce560ac70d9",
    ),
    (
        "ses",
        "07132d749406a45b5e30d818f72c48121c1487652498c5fb7cf88756a22201ef",
    ),
    (
        "smtp",
        "21500d209c002ba2f6eb28bd44c5e26d5cfe8fa36e9d1faf80a8757045af573f",
    ),
    (
        "twilio",
        "556c434c74593a939853f9c63f73c372e30555b4b81a6b09fc41caf77daf4214",
    ),
    (
        "vonage-sms",
        "d09f41181cf80055f3a91bece09a18aaa9ed15ef6c923501fa3ee1df400fdfc8",
    ),
];

pub(crate) fn text() -> Content {
    Content {
        text: Some("Your code is 1234 – für \"Zoë\" & <Bob>".into()),
        from: Some("ACME".into()),
        metadata: [("region".to_owned(), "eu west".to_owned())].into(),
        ..Content::default()
    }
}

fn mail() -> Content {
    Content {
        subject: Some("Grüße, <Bob>".into()),
        text: Some("Hello\n.\nWorld ✓".into()),
        html: Some("<p>Hello & goodbye</p>".into()),
        from: Some("\"Zoë, of ACME\" <zoe@example.com>".into()),
        reply_to: Some("help@example.com".into()),
        ..Content::default()
    }
}

fn message<'a>(kind: Kind, to: &'a str, content: &'a Content) -> Message<'a> {
    Message {
        send_key: send_key("sms", "order/42", 1),
        kind,
        to,
        content,
        default_from: None,
        expires_at: Some("2026-11-29T12:00:00Z".parse().expect("a time")),
        auto_submitted: false,
        untracked: false,
        overrides: &[],
        validity: None,
    }
}

#[test]
fn an_ordinary_email_has_the_same_bytes_whether_or_not_it_is_extended() {
    let file = Attachment::new("a.pdf".into(), None, None, b"%PDF".to_vec().into());
    let plain = Content {
        attachments: vec![file.expect("a valid file")],
        ..mail()
    };
    let extended = Content {
        extended: Some(Box::default()),
        ..plain.clone()
    };
    let mut providers = parse(EVERY_KIND).unwrap_or_else(|errors| panic!("{errors}"));
    providers.retain(|it| !it.carries.contains(&Kind::Sms));
    assert!(providers.iter().any(|it| it.kind == "smtp"));
    for provider in providers {
        let [plain, extended] = [&plain, &extended].map(|content| {
            let request = provider.request(&message(Kind::Email, "bob@example.com", content));
            request.expect("a request").hash()
        });
        assert_eq!(plain, extended, "{}", provider.name);
    }
}

#[test]
fn each_kind_of_provider_gets_the_bytes_that_it_got_from_the_first_release() {
    let providers = parse(EVERY_KIND).unwrap_or_else(|errors| panic!("{errors}"));
    let mut made = Vec::new();
    for provider in &providers {
        let earlier = provider.of_first_release();
        let is_for_texts = SERVICES.iter().any(|(kind, service)| {
            provider.name.starts_with(kind) && service.carries.contains(&Kind::Sms)
        });
        let (kind, to, content) = match is_for_texts {
            true => (Kind::Sms, "+4915112345678", text()),
            false => (Kind::Email, "bob@example.com", mail()),
        };
        let request = earlier.request(&message(kind, to, &content));
        let request = request.unwrap_or_else(|error| panic!("{}: {error}", provider.name));
        made.push((provider.name.to_string(), hex::encode(request.hash())));
    }
    let first: Vec<_> = FIRST_RELEASE
        .iter()
        .map(|(name, hash)| ((*name).to_owned(), (*hash).to_owned()))
        .collect();
    assert_eq!(made, first);
    for (kind, _) in SERVICES {
        assert!(
            made.iter().any(|(name, _)| name.starts_with(kind)),
            "{kind}"
        );
    }
}
