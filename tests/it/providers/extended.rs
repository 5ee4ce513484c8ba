//! Extended email in each provider's format. MIME output is checked with Python's parser.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nuncio::domain::message::attachment::Attachment;
use nuncio::domain::message::email::{ExtendedEmail, ShownRecipients};
use nuncio::domain::message::notification::Content;
use nuncio::domain::send::outcome::label;
use nuncio::intake::{manual, prepare};
use serde_json::{Value, json};

use super::account::Account;
use super::attachments::{BREVO, MAILGUN, POSTMARK, RESEND, SENDGRID, SES, gateway, run_parser};
use super::smtp::{Relay, at_port, with_settings};
use crate::harness::fake::{Fake, Reply};

pub(super) const SMTP: &str = "kind = \"smtp\"\nurl = \"smtps://relay.example\"";
const INVITATION: &str = "BEGIN:VCALENDAR\r\nMETHOD:REQUEST\r\nSUMMARY:Café\r\nEND:VCALENDAR\r\n";
const FORWARDED: &str = "From: bob@example.org\r\nSubject: Order 42\r\n\r\nWhere is it?\r\n";

pub(super) async fn open(settings: &str, channel: &str) -> Account {
    let fake = Fake::serve(|_, _| Reply::text(500, "")).await;
    let channel = format!("from = \"shop@example.com\"\nmax_attachments = \"1MB\"\n{channel}");
    Account::with_channel(&fake, "email", &channel, settings)
}

/// Gives the account the content that intake makes of these fields.
pub(super) fn submit(account: &mut Account, fields: Value) {
    let mut message =
        json!({ "key": "k", "to": "ann@example.org", "subject": "Hi", "text": "Hello" });
    for (name, value) in fields.as_object().unwrap() {
        message[name] = value.clone();
    }
    let fields = message.as_object_mut().unwrap();
    fields.retain(|_, value| !value.is_null());
    let body = message.to_string();
    let (_, decoded) =
        manual::read(account.channel(), body.as_bytes(), Default::default()).unwrap();
    account.notification().content = decoded.notification.content;
}

fn extended(account: &mut Account) -> &mut ExtendedEmail {
    let content = &mut account.notification().content;
    content.extended.get_or_insert_default()
}

fn file(name: &str, bytes: impl AsRef<[u8]>) -> Value {
    json!({ "filename": name, "content": STANDARD.encode(bytes) })
}

fn shown(to: &[&str], cc: &[&str]) -> Option<ShownRecipients> {
    let [to, cc] = [to, cc].map(|list| list.iter().map(|one| (*one).to_owned()).collect());
    Some(ShownRecipients { to, cc })
}

fn unnamed(content_type: &str, id: Option<&str>) -> Attachment {
    let (content_type, id) = (Some(content_type.to_owned()), id.map(str::to_owned));
    let mut file = Attachment::new("x".into(), content_type, id, b"x".to_vec().into()).unwrap();
    file.filename.clear();
    file
}

async fn parse(email: &[u8]) -> Value {
    run_parser(email, &["--full"]).await
}

fn json_body(account: &Account) -> Value {
    serde_json::from_slice(&account.request().body).unwrap()
}

/// A blind copy of an invitation with every extended header.
fn blind_copy(account: &mut Account) -> (Vec<String>, String) {
    let cc: Vec<_> = (0..49)
        .map(|n| format!("colleague.number.{n}@example.org"))
        .collect();
    let references: Vec<_> = (0..80).map(|n| format!("<{n}@example.com>")).collect();
    let references = references.join(" ");
    account.notification().content = Content {
        text: Some("Hello".into()),
        html: Some("<p>Hello</p>".into()),
        from: Some("shop@example.com".into()),
        reply_to: Some("help@example.com".into()),
        headers: [
            ("References".to_owned(), references.clone()),
            ("X-Topic".to_owned(), "Grüße aus Köln".to_owned()),
            ("X-Token".to_owned(), "t".repeat(1200)),
        ]
        .into(),
        ..Content::default()
    };
    *extended(account) = ExtendedEmail {
        recipient_name: Some("Hidden".into()),
        shown: Some(ShownRecipients {
            to: vec!["\"Müller, Zoë\" <zoe@example.org>".into()],
            cc: cc.clone(),
        }),
        more_reply_to: vec!["Sales <sales@example.com>".into()],
        sender: Some("Robot <robot@example.com>".into()),
        message_id: Some("<own@example.com>".into()),
        calendar: Some(INVITATION.into()),
        ..ExtendedEmail::default()
    };
    (cc, references)
}

#[tokio::test]
async fn tracking_is_turned_off_where_a_request_can_and_replayed_requests_stay_the_same() {
    let sendgrid = r#""tracking_settings":{"click_tracking":{"enable":false,"enable_text":false},"ganalytics":{"enable":false},"open_tracking":{"enable":false}}"#;
    let ses = r#""ConfigurationOverrides":{"Tracking":{"ClickTrackingEnabled":"DISABLED","OpenTrackingEnabled":"DISABLED"}}"#;
    for (settings, calendar, option) in [
        (POSTMARK, None, r#""TrackOpens":false,"TrackLinks":"None""#),
        (SENDGRID, None, sendgrid),
        (SES, None, ses),
        (
            MAILGUN,
            None,
            "o%3Atracking-clicks=no&o%3Atracking-opens=no",
        ),
        (MAILGUN, Some(INVITATION), "\"o:tracking-clicks\"\r\n\r\nno"),
        (RESEND, None, ""),
        (BREVO, None, ""),
        (SMTP, None, ""),
    ] {
        let body = async |channel| {
            let mut account = open(settings, channel).await;
            submit(&mut account, json!({ "calendar": calendar }));
            String::from_utf8_lossy(&account.request().body).into_owned()
        };
        let (default, untracked) = (body("").await, body("tracking = false").await);
        assert!(!default.to_lowercase().contains("track"), "{default}");
        assert!(untracked.contains(option), "{untracked}");
        assert_eq!(default == untracked, option.is_empty(), "{untracked}");
    }
}

#[tokio::test]
async fn smtp_ses_and_mailgun_show_to_and_cc_and_deliver_only_to_the_recipient() {
    let mut relay = Relay::start(&["plain"]).await;
    let mut smtp = at_port(relay.port).await;
    let (cc, references) = blind_copy(&mut smtp);
    let (outcome, received) = tokio::join!(smtp.send(), relay.mail());
    assert_eq!(label(&outcome), "accepted");
    assert_eq!(received["to"], "ann@example.org");
    let parsed = parse(received["mail"].as_str().unwrap().as_bytes()).await;
    for (name, expected) in [
        ("To", json!("\"Müller, Zoë\" <zoe@example.org>")),
        ("Cc", json!(cc.join(", "))),
        (
            "Reply-To",
            json!("help@example.com, Sales <sales@example.com>"),
        ),
        ("Sender", json!("Robot <robot@example.com>")),
        ("Message-ID", json!("<own@example.com>")),
        ("References", json!(references)),
        ("X-Topic", json!("Grüße aus Köln")),
        ("X-Token", json!("t".repeat(1200))),
        ("Subject", Value::Null),
    ] {
        assert_eq!(parsed["headers"][name], expected, "{name}");
    }
    let calendar = &parsed["body"]["alternative"][2];
    let expected = json!({ "type": "text/calendar", "method": "REQUEST", "charset": "utf-8", "text": INVITATION });
    assert_eq!(*calendar, expected);
    let email = String::from_utf8(smtp.request().body.to_vec()).unwrap();
    assert!(email.is_ascii() && !email.contains("ann@") && !email.contains("Hidden"));

    let mut ses = open(SES, "").await;
    blind_copy(&mut ses);
    let expected = json!({
        "FromEmailAddress": "shop@example.com",
        "Destination": { "ToAddresses": ["ann@example.org"] },
        "Content": { "Raw": { "Data": STANDARD.encode(&email) } },
        "EmailTags": [{ "Name": "ref", "Value": ses.reference() }],
    });
    assert_eq!(json_body(&ses), expected);

    let mut mailgun = open(MAILGUN, "").await;
    blind_copy(&mut mailgun);
    let request = mailgun.request();
    assert_eq!(request.url.path(), "/v3/mg.example.com/messages.mime");
    assert_eq!(request.hash(), mailgun.request().hash());
    let form = String::from_utf8_lossy(&request.body);
    // Mailgun's id is the Message-ID, so it makes its own.
    let email = email.replace("Message-ID: <own@example.com>\r\n", "");
    for part in [
        "name=\"to\"\r\n\r\nann@example.org\r\n".to_owned(),
        format!("name=\"v:ref\"\r\n\r\n{}\r\n", mailgun.reference()),
        format!(
            "name=\"message\"; filename=\"message.eml\"\r\nContent-Type: message/rfc822\r\n\r\n{email}\r\n--"
        ),
    ] {
        assert!(form.contains(&part), "no {part} in {form}");
    }
}

#[tokio::test]
async fn ses_and_mailgun_get_mime_only_if_their_ordinary_fields_cannot_express_the_email() {
    let headers = |count: usize| {
        let headers = (0..count).map(|number| (format!("X-{number}"), json!("v")));
        json!({ "headers": Value::Object(headers.collect()) })
    };
    let with = |name: &str, field: &str, value: &str| {
        let mut file = file(name, "Zoë");
        file[field] = value.into();
        file
    };
    let long_type = format!("text/plain; a={}", "b".repeat(60));
    let released = json!({ "to": "Zoë <ann@example.org>", "attachments": [
        file("Rechnung für das vierte Quartal 2026.pdf", "%PDF"),
        file("people.csv", "Zoë"),
        file("forwarded.eml", FORWARDED),
        with("long.txt", "content_type", &long_type),
        with("logo.png", "content_id", "unreferenced"),
    ] });
    let (mut ses, mut mailgun) = (open(SES, "").await, open(MAILGUN, "").await);
    for (fields, is_mime) in [
        (headers(15), true),
        (json!({ "headers": { "X-Topic": "Köln" } }), true),
        (json!({ "headers": { "X-Long": "a ".repeat(500) } }), true),
        (json!({ "headers": { "Sender": "a@example.com" } }), true),
        (json!({ "calendar": INVITATION }), true),
        (json!({ "subject": null }), true),
        (json!({ "attachments": [file("", "x")] }), true),
        (json!({ "attachments": [file("a.txt", "")] }), true),
        (
            json!({ "attachments": [with("a.eml", "content_type", "message/rfc822")] }),
            true,
        ),
        (headers(14), false),
        (
            json!({ "reply_to": ["a@example.com", "b@example.com"] }),
            false,
        ),
        (released, false),
    ] {
        submit(&mut ses, fields.clone());
        submit(&mut mailgun, fields.clone());
        let is_raw = json_body(&ses)["Content"]["Raw"].is_object();
        let is_mime_route = mailgun.request().url.path().ends_with(".mime");
        assert_eq!((is_raw, is_mime_route), (is_mime, is_mime), "{fields}");
    }
    let body = json_body(&ses);
    let to = &body["Destination"]["ToAddresses"][0];
    assert_eq!(to, "=?utf-8?b?Wm/Dqw==?= <ann@example.org>");
    let files = &body["Content"]["Simple"]["Attachments"];
    assert_eq!(files[1]["ContentType"], "text/csv; charset=utf-8");
    assert_eq!(files[2]["ContentType"], "application/octet-stream");
    assert_eq!(files[3]["ContentType"], long_type);
    assert_eq!(files[4]["ContentDisposition"], "ATTACHMENT");
    let form = String::from_utf8(mailgun.request().body.to_vec()).unwrap();
    assert!(form.contains("name=\"to\"\r\n\r\nZoë <ann@example.org>\r\n"));
}

#[tokio::test]
async fn a_non_ascii_address_in_cc_requires_a_relay_with_smtputf8() {
    let relay = Relay::start(&["plain"]).await;
    let mut account = with_settings(relay.port, "smtputf8 = true").await;
    extended(&mut account).shown = shown(&["ann@example.org"], &["jörg@example.org"]);
    assert_eq!(label(&account.send().await), "refused");
}

#[tokio::test]
async fn files_get_their_charset_method_and_name_and_only_a_referenced_one_is_inline() {
    let long = "Statement of account for the fourth quarter of 2026 with all annexes.pdf";
    let with_id = |name, id: &str| {
        let mut file = file(name, "x");
        file["content_id"] = id.into();
        file
    };
    let files = [
        with_id("logo.png", "logo+1@shop"),
        file("people.csv", "name\nZoë\n"),
        file("invite.ics", INVITATION),
        file("Rechnung März.pdf", "%PDF"),
        file(long, "%PDF"),
        with_id("invoice.pdf", "invoice"),
        file("empty.bin", ""),
    ];
    let mut account = open(SMTP, "").await;
    let html = "<img src=\"cid:logo+1@shop\">";
    submit(
        &mut account,
        json!({ "text": null, "html": html, "attachments": files }),
    );
    let attachments = &mut account.notification().content.attachments;
    attachments.push(unnamed("application/pdf", None));
    let parsed = parse(&account.request().body).await;
    let parts = parsed["body"]["mixed"].as_array().unwrap();
    assert_eq!(parts[0]["related"][1]["id"], "<logo+1@shop>");
    let attached = |kind: &str, name: &str, bytes: &str| json!({ "type": kind, "disposition": "attachment", "filename": name, "name": name, "bytes": hex::encode(bytes) });
    let mut expected = [
        attached("text/csv", "people.csv", "name\nZoë\n"),
        attached("text/calendar", "invite.ics", INVITATION),
        attached("application/pdf", "Rechnung März.pdf", "%PDF"),
        attached("application/pdf", long, "%PDF"),
        attached("application/pdf", "invoice.pdf", "x"),
        json!({ "type": "application/octet-stream", "disposition": "attachment", "filename": "empty.bin", "name": "empty.bin" }),
        json!({ "type": "application/pdf", "disposition": "attachment" }),
    ];
    expected[0]["charset"] = "utf-8".into();
    expected[1]["charset"] = "utf-8".into();
    expected[1]["method"] = "REQUEST".into();
    assert_eq!(parts[1..], expected);
}

#[tokio::test]
async fn an_attached_email_keeps_its_bytes_and_is_binary_unless_it_is_7bit() {
    let mut account = open(SMTP, "").await;
    let unsafe_ones = [
        FORWARDED.replace("Where", "Wo, Zoë,"),
        FORWARDED.replace('\r', ""),
        format!("{FORWARDED}{}\r\n", "x".repeat(999)),
        format!("{FORWARDED}--=mixed.{}=\r\n", account.reference()),
    ];
    let mut files = vec![file("forwarded.eml", FORWARDED)];
    files.extend(unsafe_ones.iter().map(|email| file("a.eml", email)));
    submit(&mut account, json!({ "text": null, "attachments": files }));
    let email = String::from_utf8(account.request().body.to_vec()).unwrap();
    assert!(email.is_ascii() && email.contains(&format!("\r\n\r\n{FORWARDED}\r\n--=mixed")));
    let parsed = parse(email.as_bytes()).await;
    let parts = parsed["body"]["mixed"].as_array().unwrap();
    assert_eq!(
        parts[0],
        json!({ "type": "text/plain", "charset": "utf-8" })
    );
    assert_eq!(parts[1]["rfc822"][0]["text"], "Where is it?\r\n");
    for (index, email) in unsafe_ones.iter().enumerate() {
        assert_eq!(parts[2 + index]["type"], "application/octet-stream");
        assert_eq!(parts[2 + index]["bytes"], hex::encode(email));
    }

    let mut resend = open(RESEND, "").await;
    submit(&mut resend, json!({ "attachments": [files[0]] }));
    let sent = &json_body(&resend)["attachments"][0];
    assert_eq!(sent["content_type"], "message/rfc822");
    assert_eq!(sent["content"], STANDARD.encode(FORWARDED));
}

#[tokio::test]
async fn json_providers_get_private_copies_in_the_fields_that_they_document() {
    let gateway = gateway(
        "json = { name = \"{{ to_name }}\", id = \"{{ message_id }}\", reply_to = \"{{ reply_to }}\", \
         headers = \"{{ headers }}\", files = \"{{ attachments }}\" }",
    );
    let mut requests = String::new();
    for settings in [POSTMARK, RESEND, SENDGRID, BREVO, &gateway] {
        let mut account = open(settings, "private_copies = true").await;
        let topic = ("X-Topic".to_owned(), "aus Köln".to_owned());
        account.notification().content = Content {
            reply_to: Some("help@example.com".into()),
            attachments: vec![unnamed("image/jpeg", None)],
            headers: (settings != BREVO).then_some(topic).into_iter().collect(),
            ..Content::default()
        };
        *extended(&mut account) = ExtendedEmail {
            recipient_name: Some("Lee, \"Ann\"".into()),
            shown: shown(&["ann@example.org"], &["bob@example.org"]),
            more_reply_to: Vec::from_iter((settings != BREVO).then(|| "b@example.com".to_owned())),
            sender: [SENDGRID, &gateway]
                .contains(&settings)
                .then(|| "Zoë <z@example.com>".into()),
            message_id: Some("<own@example.com>".into()),
            calendar: (![SENDGRID, BREVO].contains(&settings)).then(|| "METHOD:REQUEST".into()),
            ..ExtendedEmail::default()
        };
        let body = json_body(&account).to_string();
        requests += &format!("{}\n", body.replace(&account.reference(), "KEY"));
    }
    insta::assert_snapshot!(requests, @r#"
    {"Attachments":[{"Content":"eA==","ContentType":"image/jpeg","Name":"attachment.jpeg"},{"Content":"TUVUSE9EOlJFUVVFU1Q=","ContentType":"text/calendar; charset=utf-8; method=REQUEST","Name":"invite.ics"}],"From":"shop@example.com","Headers":[{"Name":"Auto-Submitted","Value":"auto-generated"},{"Name":"Message-ID","Value":"<own@example.com>"},{"Name":"X-Topic","Value":"aus =?utf-8?b?S8O2bG4=?="},{"Name":"X-PM-KeepID","Value":"true"}],"Metadata":{"ref":"KEY"},"ReplyTo":"help@example.com, b@example.com","Subject":" ","TextBody":" ","To":"\"Lee, \\\"Ann\\\"\" <ann@example.org>"}
    {"attachments":[{"content":"eA==","content_type":"image/jpeg","filename":"attachment.jpeg"},{"content":"TUVUSE9EOlJFUVVFU1Q=","content_type":"text/calendar; charset=utf-8; method=REQUEST","filename":"invite.ics"}],"from":"shop@example.com","headers":{"Auto-Submitted":"auto-generated","X-Topic":"aus =?utf-8?b?S8O2bG4=?="},"reply_to":["help@example.com","b@example.com"],"subject":" ","tags":[{"name":"ref","value":"KEY"}],"text":" ","to":["\"Lee, \\\"Ann\\\"\" <ann@example.org>"]}
    {"attachments":[{"content":"eA==","disposition":"attachment","filename":"attachment.jpeg","type":"image/jpeg"}],"content":[{"type":"text/plain","value":" "}],"from":{"email":"shop@example.com"},"headers":{"Auto-Submitted":"auto-generated","Message-ID":"<own@example.com>","Sender":"=?utf-8?b?Wm/Dqw==?= <z@example.com>","X-Topic":"aus =?utf-8?b?S8O2bG4=?="},"personalizations":[{"custom_args":{"ref":"KEY"},"to":[{"email":"ann@example.org","name":"Lee, \"Ann\""}]}],"reply_to_list":[{"email":"help@example.com"},{"email":"b@example.com"}],"subject":" "}
    {"attachment":[{"content":"eA==","name":"attachment.jpeg"}],"headers":{"Auto-Submitted":"auto-generated","idempotencyKey":"KEY"},"replyTo":{"email":"help@example.com"},"sender":{"email":"shop@example.com"},"subject":" ","tags":["KEY"],"textContent":" ","to":[{"email":"ann@example.org","name":"Lee, \"Ann\""}]}
    {"files":[{"content":"eA==","content_type":"image/jpeg","filename":"attachment.jpeg"},{"content":"TUVUSE9EOlJFUVVFU1Q=","content_type":"text/calendar; charset=utf-8; method=REQUEST","filename":"invite.ics"}],"headers":{"Sender":"=?utf-8?b?Wm/Dqw==?= <z@example.com>","X-Topic":"aus =?utf-8?b?S8O2bG4=?="},"id":"<own@example.com>","name":"Lee, \"Ann\"","reply_to":"help@example.com, b@example.com"}
    "#);
}

#[tokio::test]
async fn an_email_that_shows_no_recipient_needs_no_private_copies() {
    let mut account = open(POSTMARK, "private_copies = false").await;
    submit(&mut account, json!({}));
    extended(&mut account).shown = shown(&[], &[]);
    assert_eq!(json_body(&account)["To"], "ann@example.org");
}

#[tokio::test]
async fn an_invitation_replaces_a_file_with_the_same_text() {
    let mut account = open(POSTMARK, "").await;
    let files = [
        file("meeting.ics", INVITATION.replace('\r', "")),
        file("other.ics", INVITATION.replace("Café", "Lunch")),
    ];
    submit(
        &mut account,
        json!({ "calendar": INVITATION, "attachments": files }),
    );
    let body = json_body(&account);
    let sent = body["Attachments"].as_array().unwrap();
    let names: Vec<_> = sent
        .iter()
        .map(|one| one["Name"].as_str().unwrap())
        .collect();
    assert_eq!(names, ["other.ics", "meeting.ics"]);
    assert_eq!(sent[1]["Content"], STANDARD.encode(INVITATION));
}

#[tokio::test]
async fn quotes_and_backslashes_in_a_file_name_are_replaced() {
    let mut account = open(MAILGUN, "").await;
    let files = [file(r#"Offer "A" 1\2.pdf"#, "%PDF")];
    submit(&mut account, json!({ "attachments": files }));
    let form = String::from_utf8(account.request().body.to_vec()).unwrap();
    assert!(form.contains("filename=\"Offer 'A' 1_2.pdf\""), "{form}");
}

#[tokio::test]
async fn what_a_provider_cannot_carry_is_refused_with_the_field_and_the_cause() {
    let plain_gateway = gateway("json = { text = \"{{ text }}\" }");
    let changes: [fn(&mut Account); 8] = [
        |it| extended(it).shown = shown(&["ann@example.org"], &["b@example.org"]),
        |it| extended(it).shown = shown(&["ann@example.org", "b@example.org"], &[]),
        |it| extended(it).shown = shown(&["b@example.org"], &[]),
        |it| {
            submit(
                it,
                json!({ "reply_to": ["a@example.com", "b@example.com"] }),
            )
        },
        |it| submit(it, json!({ "headers": { "Sender": "a@example.com" } })),
        |it| submit(it, json!({ "calendar": INVITATION })),
        |it| submit(it, json!({ "headers": { "X-Topic": "Köln" } })),
        |it| submit(it, json!({ "attachments": [file("a.txt", "")] })),
    ];
    let (mut fields, mut causes) = (String::new(), std::collections::BTreeSet::new());
    for settings in [
        SMTP,
        SES,
        MAILGUN,
        POSTMARK,
        RESEND,
        SENDGRID,
        BREVO,
        &plain_gateway,
    ] {
        fields += settings.split('"').nth(1).unwrap();
        let mut account = open(settings, "private_copies = false").await;
        for change in changes {
            submit(&mut account, json!({}));
            change(&mut account);
            let notification = account.notification().clone();
            let rejection = prepare::render(account.channel(), 0, &notification).err();
            assert_eq!(
                account.provider().serves(&notification),
                rejection.is_none()
            );
            let field = rejection.clone().map(|it| it.field.unwrap());
            fields += &format!(" {}", field.as_deref().unwrap_or("-"));
            causes.extend(rejection.map(|it| it.detail));
        }
        fields += "\n";
    }
    insta::assert_snapshot!(fields, @r"
    smtp - - - - - - - -
    ses - - - - - - - -
    mailgun - - - - - - - -
    postmark cc to bcc - - - - attachments[0]
    resend cc to bcc - - - - attachments[0]
    sendgrid cc to bcc - - - - attachments[0]
    brevo cc to bcc reply_to - - - attachments[0]
    http cc to bcc reply_to - calendar - attachments[0]
    ");
    let cause = causes.iter().find(|cause| cause.contains(" cc: ")).unwrap();
    insta::assert_snapshot!(cause, @"provider p: cc: it can only send private copies, which do not show the other recipients: set `private_copies = true` on the channel, or add a provider of kind smtp, ses or mailgun");
}

#[tokio::test]
async fn a_refusal_names_the_field_that_no_simplification_helps() {
    let mut account = open(POSTMARK, "").await;
    let fields =
        json!({ "headers": { "Sender": "a@example.com" }, "attachments": [file("a.txt", "")] });
    submit(&mut account, fields);
    let notification = account.notification().clone();
    let rejection = prepare::render(account.channel(), 0, &notification).err();
    assert_eq!(rejection.unwrap().field.unwrap(), "attachments[0]");
}

#[tokio::test]
async fn a_simplified_request_lacks_only_what_its_provider_cannot_carry() {
    let mut logo = file("logo.png", "PNG");
    logo["content_id"] = "logo".into();
    let fields = json!({
        "html": "<img src=\"cid:logo\">",
        "headers": { "Sender": "robot@example.com" },
        "calendar": "BEGIN:VCALENDAR\nMETHOD:REQUEST",
        "attachments": [logo, file("Angebot für Jörg.pdf", "%PDF")],
    });
    let mut requests = String::new();
    for settings in [POSTMARK, SENDGRID, BREVO] {
        let mut account = open(settings, "").await;
        submit(&mut account, fields.clone());
        let body = json_body(&account).to_string();
        requests += &format!("{}\n", body.replace(&account.reference(), "KEY"));
    }
    insta::assert_snapshot!(requests, @r#"
    {"Attachments":[{"Content":"UE5H","ContentID":"cid:logo","ContentType":"image/png","Name":"logo.png"},{"Content":"JVBERg==","ContentType":"application/pdf","Name":"Angebot für Jörg.pdf"},{"Content":"QkVHSU46VkNBTEVOREFSCk1FVEhPRDpSRVFVRVNU","ContentType":"text/calendar; charset=utf-8; method=REQUEST","Name":"invite.ics"}],"From":"shop@example.com","Headers":[{"Name":"Auto-Submitted","Value":"auto-generated"}],"HtmlBody":"<img src=\"cid:logo\">","Metadata":{"ref":"KEY"},"Subject":"Hi","TextBody":"Hello","To":"ann@example.org"}
    {"attachments":[{"content":"UE5H","content_id":"logo","disposition":"inline","filename":"logo.png","type":"image/png"},{"content":"JVBERg==","disposition":"attachment","filename":"Angebot fur Jorg.pdf","type":"application/pdf"},{"content":"QkVHSU46VkNBTEVOREFSCk1FVEhPRDpSRVFVRVNU","disposition":"attachment","filename":"invite.ics","type":"text/calendar"}],"content":[{"type":"text/plain","value":"Hello"},{"type":"text/html","value":"<img src=\"cid:logo\">"}],"from":{"email":"shop@example.com"},"headers":{"Auto-Submitted":"auto-generated","Sender":"robot@example.com"},"personalizations":[{"custom_args":{"ref":"KEY"},"to":[{"email":"ann@example.org"}]}],"subject":"Hi"}
    {"attachment":[{"content":"UE5H","name":"logo.png"},{"content":"JVBERg==","name":"Angebot fur Jorg.pdf"},{"content":"QkVHSU46VkNBTEVOREFSCk1FVEhPRDpSRVFVRVNU","name":"invite.ics"}],"headers":{"Auto-Submitted":"auto-generated","idempotencyKey":"KEY"},"htmlContent":"<img src=\"cid:logo\">","sender":{"email":"shop@example.com"},"subject":"Hi","tags":["KEY"],"textContent":"Hello","to":[{"email":"ann@example.org"}]}
    "#);
}

#[tokio::test]
async fn a_template_gets_the_address_and_the_name_of_the_sender() {
    let body =
        r#"json = { to = "{{ to }}", address = "{{ from_address }}", name = "{{ from_name }}" }"#;
    let mut account = open(&gateway(body), "").await;
    for (from, address, name) in [
        (None, "shop@example.com", None),
        (
            Some("\"Shop, Inc.\" <help@example.com>"),
            "help@example.com",
            Some("Shop, Inc."),
        ),
    ] {
        submit(&mut account, json!({ "from": from }));
        let body = json_body(&account);
        assert_eq!(
            (body["address"].as_str(), body["name"].as_str()),
            (Some(address), name)
        );
    }
}
