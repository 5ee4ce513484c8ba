use super::*;
use crate::Message;
use crate::bytes_tests::EVERY_KIND;
use crate::settings::parse;
use nuncio_domain::message::notification::{Content, Kind};

const NIL: &str = "00000000-0000-0000-0000-000000000000";

/// The body for a message whose metadata `m` has this value, or the error. `$m` in `extra` reads it.
fn body(kind: &str, extra: &str, metadata: Option<&str>) -> Result<String, String> {
    let header = format!("[providers.{kind}]");
    let table = EVERY_KIND
        .split("\n\n")
        .find(|it| it.contains(&header))
        .expect(kind);
    let extra = extra.replace("$m", "{{ metadata.m }}");
    let providers = parse(&format!("{table}\n[providers.{kind}.extra]\n{extra}"))
        .map_err(|it| it.to_string())?;
    let content = Content {
        subject: Some("Hi".into()),
        text: Some("Hi".into()),
        metadata: metadata
            .map(|it| ("m".into(), it.into()))
            .into_iter()
            .collect(),
        ..Content::default()
    };
    let message = Message {
        send_key: Uuid::nil(),
        kind: Kind::Sms,
        to: "ann@example.org",
        content: &content,
        default_from: Some("shop@example.com"),
        expires_at: None,
        auto_submitted: false,
        untracked: false,
        overrides: &[],
        validity: None,
    };
    let request = providers[0]
        .request(&message)
        .map_err(|it| it.to_string())?;
    let template = &providers[0].template;
    let restored = template
        .restore(template.as_json().clone().into())
        .expect("restored");
    assert_eq!(
        restored.request(&message).expect("a replay").hash(),
        request.hash()
    );
    Ok(String::from_utf8_lossy(&request.body).replace(NIL, "KEY"))
}

#[test]
fn each_field_goes_where_its_vendor_expects_it_and_leaves_the_reference() {
    #[rustfmt::skip]
    let table = [
        ("twilio", "RiskCheck = \"{{ 'disable' if metadata.m is defined else '' }}\"", "&RiskCheck=disable"),
        ("vonage-sms", "entity-id = '$m'\ncontent-id = '$m'\naccount-ref = '$m'", "&account-ref=7&content-id=7&entity-id=7"),
        ("mailgun", "'o:tag' = ['$m', '$m']", "&o%3Atag=7"),
        ("infobip", "principalEntityId = '$m'\ncontentTemplateId = '$m'", r#""regional":{"indiaDlt":{"contentTemplateId":"7","principalEntityId":"7"}}"#),
        ("infobip", "campaignReferenceId = '$m'", r#""options":{"campaignReferenceId":"7","validityPeriod""#),
        ("aws-sms", "IN_ENTITY_ID = '$m'\nIN_TEMPLATE_ID = '$m'", r#""DestinationCountryParameters":{"IN_ENTITY_ID":"7","IN_TEMPLATE_ID":"7"}"#),
        ("aws-sms", "Context.z = '$m'", r#""Context":{"ref":"KEY","z":"7"}"#),
        ("bird", "tags.z = '$m'", r#""tags":[{"name":"ref","value":"KEY"},{"name":"z","value":"7"}]"#),
        ("resend", "tags.z = '$m'", r#""tags":[{"name":"ref","value":"KEY"},{"name":"z","value":"7"}]"#),
        ("ses", "EmailTags.z = '$m'", r#""EmailTags":[{"Name":"ref","Value":"KEY"},{"Name":"z","Value":"7"}]"#),
        ("sendgrid", "categories = ['$m', '$m']", r#""categories":["7"]"#),
        ("postmark", "Tag = '$m'", r#""Tag":"7""#),
        ("postmark", "Metadata.z = '$m'", r#""Metadata":{"ref":"KEY","z":"7"}"#),
        ("brevo", "tags = '$m'", r#""tags":["KEY","7"]"#),
    ];
    for (kind, extra, expected) in table {
        let sent = body(kind, extra, Some("7")).expect(extra);
        assert!(sent.contains(expected), "{sent}");
        assert_eq!(body(kind, extra, None), body(kind, "", None));
    }
}

#[test]
fn other_fields_the_reference_and_invalid_values_are_errors() {
    #[rustfmt::skip]
    let table = [
        ("twilio", "To = '+12025550100'", None, "There is only RiskCheck"),
        ("twilio", "RiskCheck = 'off'", None, "twilio.extra.RiskCheck: expected enable or disable"),
        ("postmark", "MessageStream = 'other'", None, "Metadata and Tag"),
        ("postmark", "Metadata.REF = 'x'", None, "nuncio's reference"),
        ("postmark", "Tag = '{{ text }}'", None, "unknown variable"),
        ("postmark", "Tag = 'order-$m'", None, "has no `metadata.m`"),
        ("mailgun", "'o:tag' = ['a', 'b', 'c', 'd']", None, "at most 3"),
        ("smtp", "tag = 'a'", None, "unknown key"),
        ("resend", "tags.z = '$m'", Some("secret word"), "the metadata for extra.tags"),
        ("brevo", "tags = 'a $m'", Some(NIL), "without a UUID"),
    ];
    for (kind, extra, metadata, expected) in table {
        let error = body(kind, extra, metadata).expect_err(extra);
        assert!(
            error.contains(expected) && !error.contains("secret word"),
            "{error}"
        );
    }
}

#[test]
fn any_metadata_is_one_value_of_a_form_or_an_error() {
    let pieces = [
        "&to=", "=", "%26", "\r\n", "\"", "+", " ", "é", "{{ 1 }}", "a",
    ];
    let plain = body("vonage-sms", "", None).expect("valid");
    let mut random = fastrand::Rng::with_seed(7);
    for _ in 0..100 {
        let text: String = (0..4).filter_map(|_| random.choice(pieces)).collect();
        let sent = body("vonage-sms", "account-ref = '$m'", Some(&text));
        assert_eq!(sent.is_err(), text.contains('\n'));
        if let Ok(sent) = sent {
            let added = sent.strip_prefix(&plain).expect("the other fields");
            let added: Vec<_> = form_urlencoded::parse(added.as_bytes()).collect();
            assert_eq!(added, [("account-ref".into(), text.into())]);
        }
    }
}

#[test]
fn a_multipart_form_gets_a_part_for_each_value() {
    let table =
        "[providers.p]\nkind = 'mailgun'\ndomain = 'a.example'\napi_key = 'k'\nextra.'o:tag' = 'a'";
    let provider = parse(table).expect("valid").remove(0);
    let form = |fields: &[(&str, Option<&str>)]| {
        Request::multipart(
            "https://a.example".parse().expect("a URL"),
            fields.iter().copied(),
            &[],
        )
    };
    // The boundary is a hash of the joined values.
    let expected = form(&[("o:tag", Some("a")), ("to", Some("b"))]);
    let sent = provider
        .extra
        .add_to(form(&[("to", Some("ab"))]), &BTreeMap::new())
        .expect("valid");
    assert_eq!(
        String::from_utf8_lossy(&sent.body)
            .replace("\nab\r", "\nb\r")
            .as_bytes(),
        expected.body
    );
}
