//! Attachments in each provider's format. MIME output is checked with Python's parser.

use std::process::Stdio;

use nuncio::domain::message::attachment::Attachment;
use nuncio::domain::message::notification::Content;
use nuncio::domain::send::outcome::label;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use super::account::Account;
use super::smtp::{Relay, at_port};
use crate::harness::fake::{Fake, Reply};

pub(super) const POSTMARK: &str = "kind = \"postmark\"\nserver_token = \"t\"";
pub(super) const RESEND: &str = "kind = \"resend\"\napi_key = \"k\"";
pub(super) const SENDGRID: &str = "kind = \"sendgrid\"\napi_key = \"k\"";
pub(super) const BREVO: &str = "kind = \"brevo\"\napi_key = \"k\"";
pub(super) const MAILGUN: &str = "kind = \"mailgun\"\napi_key = \"k\"\ndomain = \"mg.example.com\"";
pub(super) const SES: &str =
    "kind = \"ses\"\nregion = \"eu-west-1\"\naccess_key_id = \"a\"\nsecret_access_key = \"s\"";

/// Line ends and a leading dot, which a careless encoding would change, and bytes that are not UTF-8.
const AWKWARD: &[u8] = b"a\n.\r\n.\r\n--\rb\0\xff";

fn attachment(
    name: &str,
    content_type: Option<&str>,
    id: Option<&str>,
    bytes: &[u8],
) -> Attachment {
    let [content_type, id] = [content_type, id].map(|text| text.map(str::to_owned));
    Attachment::new(name.into(), content_type, id, bytes.to_vec().into()).unwrap()
}

fn pdf() -> Attachment {
    attachment("a.pdf", None, None, b"%PDF")
}

fn logo() -> Attachment {
    attachment("logo.png", None, Some("logo@shop"), b"PNG")
}

fn attach(mut account: Account, attachments: Vec<Attachment>) -> Account {
    let content = &mut account.notification().content;
    content.html = Some("<img src=\"cid:logo@shop\">".into());
    content.attachments = attachments;
    account
}

async fn account(settings: &str, attachments: Vec<Attachment>) -> Account {
    let fake = Fake::serve(|_, _| Reply::text(500, "")).await;
    let account = Account::with_channel(&fake, "email", "from = \"shop@example.com\"", settings);
    attach(account, attachments)
}

pub(super) fn gateway(body: &str) -> String {
    format!(
        "kind = \"http\"\n[providers.p.send]\nurl = \"https://p.example/{{{{ to }}}}\"\n{body}\n\
         answers = [{{ id = \"$.id\", means = \"accepted\" }}]"
    )
}

async fn parse_mime(message: &[u8]) -> Value {
    run_parser(message, &[]).await
}

pub(super) async fn run_parser(message: &[u8], arguments: &[&str]) -> Value {
    let mut python = crate::harness::tools::python().await;
    python.arg(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/it/providers/mime.py"
    ));
    let mut parser = python
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    parser
        .stdin
        .take()
        .unwrap()
        .write_all(message)
        .await
        .unwrap();
    serde_json::from_slice(&parser.wait_with_output().await.unwrap().stdout).unwrap()
}

#[tokio::test]
async fn smtp_attachments_survive_an_independent_mime_parser() {
    let mut relay = Relay::start(&["plain"]).await;
    let long_name = format!("Größe 100%; {}.txt", "請求書 x".repeat(20));
    let ascii_name = format!("{} (it's final); v=2.ics", "meeting ".repeat(20));
    let large: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let files = vec![
        attachment(&long_name, None, None, AWKWARD),
        logo(),
        attachment(
            &ascii_name,
            Some("text/calendar; method=REQUEST"),
            None,
            b"BEGIN\nEND\n",
        ),
        attachment("large", None, None, &large),
    ];
    let account = attach(at_port(relay.port).await, files);
    // The relay replies only after it has printed the email.
    let (outcome, received) = tokio::join!(account.send(), relay.mail());
    assert_eq!(label(&outcome), "accepted");
    let file = |name: &str, kind: &str, bytes: &[u8]| json!({ "type": kind, "disposition": "attachment", "filename": name, "bytes": hex::encode(bytes) });
    let mut image = file("logo.png", "image/png", b"PNG");
    (image["disposition"], image["id"]) = (json!("inline"), json!("<logo@shop>"));
    let mut invitation = file(&ascii_name, "text/calendar", b"BEGIN\nEND\n");
    invitation["method"] = "REQUEST".into();
    let expected = json!({ "mixed": [
        { "alternative": [{ "type": "text/plain" }, { "related": [{ "type": "text/html" }, image] }] },
        file(&long_name, "text/plain", AWKWARD),
        invitation,
        file("large", "application/octet-stream", &large),
    ] });
    assert_eq!(
        parse_mime(received["mail"].as_str().unwrap().as_bytes()).await,
        expected
    );
}

#[tokio::test]
async fn mailgun_gets_a_deterministic_multipart_form() {
    let files = vec![attachment("Größe.bin", None, None, AWKWARD), logo()];
    let account = account(MAILGUN, files).await;
    let request = account.request();
    assert_eq!(request.hash(), account.request().hash());
    let head = format!(
        "Content-Type: {}\r\n\r\n",
        request.headers["content-type"].to_str().unwrap()
    );
    let form = parse_mime(&[head.as_bytes(), &request.body].concat()).await;
    let parts = form["form-data"].as_array().unwrap();
    let part = |field: &str| parts.iter().find(|part| part["field"] == field).unwrap();
    for field in ["from", "to", "subject", "text", "html", "v:ref"] {
        part(field);
    }
    assert_eq!(part("attachment")["filename"], "Größe.bin");
    assert_eq!(part("attachment")["bytes"], hex::encode(AWKWARD));
    assert_eq!(part("inline")["filename"], "logo@shop");
    assert_eq!(part("inline")["type"], "image/png");
}

#[tokio::test]
async fn json_providers_get_the_fields_that_they_document() {
    let gateway = gateway("json = { files = \"{{ attachments }}\" }");
    let mut lists = String::new();
    for (settings, pointer) in [
        (POSTMARK, "/Attachments"),
        (RESEND, "/attachments"),
        (SENDGRID, "/attachments"),
        (BREVO, "/attachment"),
        (SES, "/Content/Simple/Attachments"),
        (&gateway, "/files"),
    ] {
        let list = async |files| {
            let body = account(settings, files).await.request().body;
            serde_json::from_slice::<Value>(&body)
                .unwrap()
                .pointer(pointer)
                .cloned()
        };
        assert_eq!(list(Vec::new()).await, None);
        let files = [pdf()].into_iter().chain((settings != BREVO).then(logo));
        for file in list(files.collect()).await.unwrap().as_array().unwrap() {
            lists += &format!("{} {file}\n", settings.split('"').nth(1).unwrap());
        }
    }
    insta::assert_snapshot!(lists, @r#"
    postmark {"Content":"JVBERg==","ContentType":"application/pdf","Name":"a.pdf"}
    postmark {"Content":"UE5H","ContentID":"cid:logo@shop","ContentType":"image/png","Name":"logo.png"}
    resend {"content":"JVBERg==","content_type":"application/pdf","filename":"a.pdf"}
    resend {"content":"UE5H","content_id":"logo@shop","content_type":"image/png","filename":"logo.png"}
    sendgrid {"content":"JVBERg==","disposition":"attachment","filename":"a.pdf","type":"application/pdf"}
    sendgrid {"content":"UE5H","content_id":"logo@shop","disposition":"inline","filename":"logo.png","type":"image/png"}
    brevo {"content":"JVBERg==","name":"a.pdf"}
    ses {"ContentDisposition":"ATTACHMENT","ContentTransferEncoding":"BASE64","ContentType":"application/pdf","FileName":"a.pdf","RawContent":"JVBERg=="}
    ses {"ContentDisposition":"INLINE","ContentId":"logo@shop","ContentTransferEncoding":"BASE64","ContentType":"image/png","FileName":"logo.png","RawContent":"UE5H"}
    http {"content":"JVBERg==","content_type":"application/pdf","filename":"a.pdf"}
    http {"content":"UE5H","content_id":"logo@shop","content_type":"image/png","filename":"logo.png"}
    "#);
}

#[tokio::test]
async fn a_provider_refuses_what_it_would_drop_or_garble() {
    let sized = |size| {
        let mut file = pdf();
        file.size = size;
        file
    };
    let umlaut = || attachment("Größe.pdf", None, None, b"%PDF");
    let long_type = format!("application/{}", "x".repeat(70));
    let (small_relay, plain_gateway) = (
        "kind = \"smtp\"\nurl = \"smtps://relay.example\"\nmax_email_size = \"1MB\"",
        gateway("json = { text = \"{{ text }}\" }"),
    );
    for (settings, file, is_carried) in [
        (POSTMARK, sized(7_000_000), true),
        (POSTMARK, sized(7_400_000), false),
        (POSTMARK, umlaut(), true),
        (SENDGRID, umlaut(), true),
        (BREVO, umlaut(), true),
        (BREVO, logo(), false),
        (BREVO, attachment("a.json", None, None, b"{}"), false),
        (BREVO, attachment("A.CSV", None, None, b"a"), true),
        (
            RESEND,
            attachment("a.png", Some("application/pdf"), None, b"a"),
            true,
        ),
        (
            RESEND,
            attachment("invoice", Some("application/pdf"), None, b"a"),
            true,
        ),
        (
            RESEND,
            attachment("a.ics", Some("text/calendar; method=REQUEST"), None, b"a"),
            true,
        ),
        (
            RESEND,
            attachment("a.xml", Some("application/xml"), None, b"a"),
            true,
        ),
        (
            RESEND,
            attachment("logo", Some("image/png"), Some("logo"), b"a"),
            false,
        ),
        (SES, attachment("a", Some(&long_type), None, b"a"), true),
        (small_relay, sized(700_000), true),
        (small_relay, sized(800_000), false),
        (&plain_gateway, pdf(), false),
    ] {
        let account = account(settings, Vec::new()).await;
        let content = Content {
            attachments: vec![file],
            ..Content::default()
        };
        let checked = account.provider().check_content(&content);
        assert_eq!(
            checked.is_ok(),
            is_carried,
            "{settings}: {content:?}: {checked:?}"
        );
    }
}

#[tokio::test]
async fn no_request_is_built_with_an_attachment_missing() {
    let only_first = gateway("json = { file = \"{{ attachments[0].content }}\" }");
    let each = gateway(
        "content_type = \"text/plain\"\nbody = \"{% for file in attachments|default([]) %}{{ file.content }} {% endfor %}\"",
    );
    assert!(
        account(&only_first, vec![pdf(), logo()])
            .await
            .try_request()
            .is_err()
    );
    assert_eq!(
        account(&each, vec![pdf(), logo()]).await.request().body,
        "JVBERg== UE5H "
    );
    let relay = "kind = \"smtp\"\nurl = \"smtps://relay.example\"";
    for settings in [
        POSTMARK, RESEND, SENDGRID, BREVO, MAILGUN, SES, relay, &each,
    ] {
        let mut unloaded = pdf();
        unloaded.bytes = None;
        assert!(
            account(settings, vec![unloaded])
                .await
                .try_request()
                .is_err(),
            "{settings}"
        );
    }
}
