//! An email's details are fitted to each vendor. The fakes refuse what their vendors refuse or drop.

use nuncio::domain::message::simplify::Simplification::{self, *};
use nuncio::domain::send::outcome::label;
use nuncio::intake::prepare;
use serde_json::{Value, json};

use super::account::Account;
use super::attachments::{BREVO, MAILGUN, POSTMARK, RESEND, SENDGRID, SES, gateway};
use super::extended::{SMTP, open, submit};
use super::{brevo, resend, sendgrid, ses};
use crate::harness::fake::Fake;
use crate::harness::fake::postmark::postmark;

async fn open_with_fake(kind: &str) -> Account {
    let (fake, settings) = match kind {
        "brevo" => (Fake::serve(brevo::brevo).await, brevo::SETTINGS),
        "resend" => (Fake::serve(resend::resend).await, resend::SETTINGS),
        "ses" => (Fake::serve(ses::ses).await, ses::SETTINGS),
        "postmark" => (Fake::serve(postmark).await, super::postmark::SETTINGS),
        _ => (
            Fake::serve(sendgrid::sendgrid).await,
            "kind = \"sendgrid\"\napi_key = \"api_key\"",
        ),
    };
    let channel = "from = \"Shop <shop@example.com>\"\nmax_attachments = \"1MB\"";
    Account::with_channel(&fake, "email", channel, settings)
}

fn named(field: &str, name: &str) -> Value {
    json!({ field: format!("{name} <ann@example.org>") })
}

fn attached(name: &str, content_type: &str) -> Value {
    json!({ "attachments": [{ "filename": name, "content_type": content_type, "content": "eA==" }] })
}

fn body(account: &Account) -> String {
    String::from_utf8_lossy(&account.request().body).into_owned()
}

/// The field and the explanation with which intake refuses the account's email.
fn refusal(account: &mut Account) -> Option<(String, String)> {
    let notification = account.notification().clone();
    let rejection = prepare::render(account.channel(), 0, &notification).err();
    assert_eq!(
        account.provider().serves(&notification),
        rejection.is_none()
    );
    rejection.map(|it| (it.field.unwrap(), it.detail))
}

#[tokio::test]
async fn a_vendor_accepts_an_email_whose_details_it_would_refuse_as_they_are() {
    let (longest, long, chinese) = ("é".repeat(70), "é".repeat(71), "港".repeat(62));
    let cron = json!({ "from": "Cron <root@web1>" });
    let topic = json!({ "headers": { "Thread-Topic": "Frühstück", "X-Kept": "yes" } });
    let long_type = format!("application/pdf; name={}", "a".repeat(60));
    let (shop, ann) = (
        json!({ "email": "shop@example.com", "name": "Shop" }),
        "ann@example.org",
    );
    #[rustfmt::skip]
    let cases: [(&str, Value, &[Simplification], &str, Value); 19] = [
        ("brevo", named("from", &longest), &[], "/sender/name", json!(longest)),
        ("brevo", named("from", &long), &[NoLongNames], "/sender", json!({ "email": ann })),
        ("brevo", named("reply_to", &long), &[NoLongNames], "/replyTo", json!({ "email": ann })),
        ("resend", named("from", &long), &[], "/from", named("from", &long)["from"].take()),
        ("ses", named("from", &chinese), &[NoLongNames], "/FromEmailAddress", json!(ann)),
        ("ses", named("to", &chinese), &[NoLongNames], "/Destination/ToAddresses", json!([ann])),
        ("ses", named("reply_to", &chinese), &[NoLongNames], "/ReplyToAddresses", json!([ann])),
        ("postmark", named("from", &"😀".repeat(120)), &[NoLongNames], "/From", json!(ann)),
        ("brevo", topic, &[NoNonAsciiHeaders], "/headers/X-Kept", json!("yes")),
        ("brevo", attached("Bill 7", "application/pdf"), &[MatchingFileTypes], "/attachment/0/name", json!("Bill 7.pdf")),
        ("brevo", attached("Maße", "text/csv"), &[AsciiFileNames, MatchingFileTypes], "/attachment/0/name", json!("Masse.csv")),
        ("resend", attached("Maße", "application/pdf"), &[MatchingFileTypes], "/attachments/0/filename", json!("Maße.pdf")),
        ("resend", attached("a.csv", "application/vnd.ms-excel"), &[MatchingFileTypes], "/attachments/0/content_type", json!("text/csv")),
        ("resend", attached("a.zip", "application/x-zip-compressed"), &[MatchingFileTypes], "/attachments/0/content_type", json!("application/zip")),
        ("postmark", attached("a.csv", "application/vnd.ms-excel"), &[], "/Attachments/0/ContentType", json!("application/vnd.ms-excel")),
        ("ses", attached("a.pdf", &long_type), &[MatchingFileTypes], "/Content/Simple/Attachments/0/ContentType", json!("application/pdf")),
        ("brevo", cron.clone(), &[ChannelSender], "/sender", shop.clone()),
        ("sendgrid", cron, &[ChannelSender], "/from", shop),
        ("sendgrid", json!({ "headers": { "X-SG-EID": "a" } }), &[NoControlHeaders], "/headers", json!({ "Auto-Submitted": "auto-generated" })),
    ];
    for (kind, fields, changes, pointer, expected) in cases {
        let mut account = open_with_fake(kind).await;
        submit(&mut account, fields.clone());
        let outcome = account.send().await;
        assert_eq!(label(&outcome), "accepted", "{kind}: {fields}: {outcome:?}");
        let request = account.fake.state().accepted[0].request.clone();
        assert_eq!(
            request.pointer(pointer),
            Some(&expected),
            "{kind}: {fields}"
        );
        let content = std::borrow::Cow::Owned(account.notification().content.clone());
        let email = account
            .provider()
            .fit(content, &[], ann, account.channel().from.as_deref());
        assert_eq!(email.changes, changes, "{kind}: {fields}");
    }
}

#[tokio::test]
async fn every_provider_sends_as_the_channel_in_place_of_a_host_without_a_domain() {
    let gateway = gateway("json = { from = \"{{ from }}\", address = \"{{ from_address }}\" }");
    for settings in [
        SMTP, SES, MAILGUN, POSTMARK, RESEND, SENDGRID, BREVO, &gateway,
    ] {
        let mut account = open(settings, "").await;
        submit(&mut account, json!({}));
        let plain = account.request().hash();
        submit(&mut account, json!({ "from": "root@web1" }));
        let request = account.request();
        assert_eq!(
            (request.hash(), request.own_sender),
            (plain, false),
            "{settings}"
        );
    }
}

#[tokio::test]
async fn the_channels_own_long_name_is_omitted_too() {
    let channel = format!("from = \"{} <shop@example.com>\"", "n".repeat(71));
    let fake = Fake::serve(brevo::brevo).await;
    let mut account = Account::with_channel(&fake, "email", &channel, brevo::SETTINGS);
    submit(&mut account, json!({}));
    assert_eq!(label(&account.send().await), "accepted");
}

#[tokio::test]
async fn a_forbidden_file_and_an_unsubscribe_header_are_refused_with_the_remedy_and_never_omitted()
{
    let mut account = open(BREVO, "").await;
    let link = json!({ "headers": { "list-unsubscribe": "<https://example.com/ü>" } });
    for (fields, field, remedy) in [
        (
            attached("a.heic", "image/jpeg"),
            "attachments[0]",
            "convert it",
        ),
        (
            attached("Photo", "image/heic"),
            "attachments[0]",
            "convert it",
        ),
        (link, "headers", "percent-encode"),
    ] {
        submit(&mut account, fields);
        let (found, detail) = refusal(&mut account).expect(remedy);
        assert!(found == field && detail.contains(remedy), "{detail}");
    }
}

#[tokio::test]
async fn a_control_header_reaches_only_a_relay_and_an_api_that_reads_it() {
    let names = [
        "X-SMTPAPI",
        "X-PM-Tag",
        "X-Mailin-custom",
        "X-Mailgun-Tag",
        "X-SES-MESSAGE-TAGS",
    ];
    let forwards_all = gateway("json = { headers = \"{{ headers }}\" }");
    let picks_one = gateway(
        "json = { headers = \"{{ headers }}\", tag = \"{{ headers['X-PM-Tag'] | default('') }}\" }",
    );
    for (settings, expected) in [
        (SMTP, &names[..]),
        (POSTMARK, &["X-PM-Tag"]),
        (BREVO, &["X-Mailin-custom"]),
        (MAILGUN, &["X-Mailgun-Tag"]),
        (SES, &["X-SES-MESSAGE-TAGS"]),
        (SENDGRID, &[]),
        (RESEND, &[]),
        (forwards_all.as_str(), &[]),
        (picks_one.as_str(), &["X-PM-Tag"]),
    ] {
        let mut headers = json!({ "X-Order": "42" });
        for name in names {
            headers[name] = r#"{"category":["digest"]}"#.into();
        }
        let mut account = open(settings, "").await;
        submit(&mut account, json!({ "headers": headers }));
        let body = body(&account);
        let sent = Vec::from_iter(names.into_iter().filter(|name| body.contains(*name)));
        assert_eq!(sent, expected, "{settings}");
        assert!(body.contains("X-Order"), "{body}");
    }
}

#[tokio::test]
async fn only_a_provider_that_passes_on_an_option_about_consent_may_send_its_email() {
    let footer = |enable: u8| json!({ "filters": { "subscriptiontrack": { "settings": { "enable": enable } } } });
    let options = [
        ("X-SMTPAPI", json!({ "asm_group_id": 12 }).to_string(), true),
        ("x-smtpapi", footer(1).to_string(), true),
        (
            "X-SES-LIST-MANAGEMENT-OPTIONS",
            "readers; topic=news".into(),
            true,
        ),
        ("X-SMTPAPI", footer(0).to_string(), false),
        (
            "X-SMTPAPI",
            json!({ "asm_group_id": null, "category": "asm_group_id" }).to_string(),
            false,
        ),
    ];
    let gateway = gateway("json = { headers = \"{{ headers }}\" }");
    for settings in [
        SMTP, SES, MAILGUN, POSTMARK, RESEND, SENDGRID, BREVO, &gateway,
    ] {
        let mut account = open(settings, "").await;
        for (name, value, is_about_consent) in &options {
            submit(&mut account, json!({ "headers": { *name: value } }));
            let expected =
                (*is_about_consent && settings != SMTP).then(|| format!("headers.{name}"));
            let field = refusal(&mut account).map(|(field, _)| field);
            assert_eq!(field, expected, "{settings}: {value}");
        }
    }
}
