//! Messages that would be discarded, copied to someone else, or sent on another medium.

use super::*;
use nuncio_domain::recipient;
use nuncio_ledger::claim::content::{read_content, stored};

fn with_header(name: &str, value: &str) -> Result<Notification, Rejection> {
    read("email", &mail(json!({ "headers": { name: value } })))
}

#[test]
fn a_header_that_discards_an_email_or_changes_its_recipients_is_rejected_but_a_stored_one_is_read()
{
    for (name, value) in [
        ("X-Sib-Sandbox", "drop"),
        ("x_sib_sandbox", "DROP"),
        ("X-Mailgun-Drop-Message", "Yes"),
        ("X-Mailgun-Archive-To", "https://example.org/"),
        ("X-Mailjet-DeduplicateCampaign", "1"),
        ("X-MC-BccAddress", MAIL),
        ("Resend-Idempotency-Key", "1"),
        ("X-SMTPAPI", r#"{"to":["mark@example.org"]}"#),
        ("x-smtpapi", r#"{"\u0074o":"mark@example.org"}"#),
        (
            "X-SMTPAPI",
            r#"{"filters":{"bcc":{"settings":{"enable":1}}}}"#,
        ),
        ("X-SMTPAPI", "{to: ['mark@example.org']}"),
        (
            "X-MSYS-API",
            r#"{"archive":[{"email":"mark@example.org"}]}"#,
        ),
    ] {
        let rejection = with_header(name, value).map(drop).expect_err(value);
        assert_eq!(
            (rejection.reason, rejection.field.as_deref()),
            ("bad_content", Some("headers"))
        );
        assert!(!rejection.detail.contains(MAIL), "{rejection:?}");

        let mut content = with_header("X-Other", "1").expect("valid").content;
        content.headers.insert(name.into(), value.into());
        assert_eq!(read_content(&stored(&content)), Ok(content));
    }
}

#[test]
fn other_vendor_options_are_accepted() {
    for (name, value) in [
        (
            "X-SMTPAPI",
            r#"{"to":[],"category":["to"],"unique_args":{"to":"1"}}"#,
        ),
        (
            "X-SMTPAPI",
            r#"{"filters":{"clicktrack":{"settings":{"enable":0}}}}"#,
        ),
        ("X-MSYS-API", r#"{"campaign_id":"Spring"}"#),
        ("X-Mailgun-Drop-Message", "No"),
        ("X-Mailgun-Tag", "spring"),
        ("X-PM-Message-Stream", "outbound"),
        ("X-SES-CONFIGURATION-SET", "events"),
    ] {
        assert_eq!(
            with_header(name, value).expect(value).content.headers[name],
            value
        );
    }
}

#[test]
fn a_scheme_for_another_medium_is_rejected_in_a_message_but_not_in_a_list() {
    for (name, to, is_accepted) in [
        ("sms", "tel:+15550001234", true),
        ("sms", "SMS:+15550001234", true),
        ("sms", "whatsapp:+15550001234", false),
        ("sms", "Ann <Whats\u{200b}App: tel:+15550001234>", false),
        ("sms", "mailto:+15550001234", false),
        ("email", "mailto:mark@example.org", true),
        ("email", "sms:mark@example.org", false),
    ] {
        let (message, canonical) = match name {
            "sms" => (sms(json!({ "to": to })), TO),
            _ => (mail(json!({ "to": to })), MAIL),
        };
        let found = read(name, &message).map(|it| it.to).map_err(|it| it.reason);
        let expected = is_accepted
            .then(|| canonical.to_owned())
            .ok_or("bad_recipient");
        assert_eq!(found, expected, "{to}");
        let listed = recipient::read(channel(name).kind, to, None, true);
        assert_eq!(listed.as_deref(), Ok(canonical), "{to}");
    }
}
