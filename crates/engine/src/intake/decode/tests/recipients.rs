//! Lists in `to`, `cc` and `bcc`.

use super::*;
use nuncio_domain::message::email::ShownRecipients;

fn decoded(changes: Value) -> Result<DecodedMessage, Rejection> {
    decode_message(&channel("email"), &mail(changes), &Envelope::default())
}

#[test]
fn one_bare_recipient_is_not_extended() {
    for changes in [
        json!({}),
        json!({"to": [MAIL], "cc": [], "bcc": ""}),
        json!({"to": format!("{MAIL} <{MAIL}>"), "cc": "MARK@example.org"}),
        json!({"to": format!("=?utf-8?q?a?= <{MAIL}>")}),
    ] {
        let message = decoded(changes.clone()).expect("valid");
        assert!(!message.recipients.needs_copies(), "{changes}");
        assert_eq!(message.notification.to, MAIL);
        assert_eq!(message.notification.content.extended, None, "{changes}");
    }
}

#[test]
fn a_copy_shows_to_and_cc_but_no_blind_recipient() {
    let changes =
        json!({"to": "Smith, Ann <ann@example.org>", "cc": ["b@example.org"], "bcc": MAIL});
    let channels = parse_channels(
        "providers.relay = { kind = 'smtp', url = 'smtps://relay.example' }\n\
         [channels.c]\nkind = 'email'\npolicy = 'at-most-once'\nfrom = 'a@example.org'\nproviders = ['relay']",
    );
    let message = decode_message(&channels[0], &mail(changes), &Envelope::default()).unwrap();
    let (mut copy, recipients) = (message.notification, message.recipients);
    let first = copy.content.extended.clone().expect("extended");
    assert_eq!(first.recipient_name.as_deref(), Some("Smith, Ann"));
    recipients.address(&recipients.all[2], &mut copy);
    let blind = copy.content.extended.expect("extended");
    let shown = ShownRecipients {
        to: vec!["\"Smith, Ann\" <ann@example.org>".into()],
        cc: vec!["b@example.org".into()],
    };
    assert_eq!((&*copy.to, blind.recipient_name), (MAIL, None));
    assert_eq!(
        (first.shown, blind.shown),
        (Some(shown.clone()), Some(shown))
    );
}

#[test]
fn an_error_names_the_field_and_the_index() {
    let many = |count| Vec::from_iter((0..count).map(|n: u32| format!("r{n}@example.org")));
    assert!(decoded(json!({"cc": many(49), "bcc": many(49)})).is_ok());
    for (changes, reason, field) in [
        (json!({"cc": [MAIL, "nobody"]}), "bad_recipient", "cc[1]"),
        (json!({"bcc": [7]}), "wrong_shape", "bcc[0]"),
        (json!({"to": []}), "bad_recipient", "to"),
        (json!({"cc": many(50)}), "bad_recipient", "to"),
        (json!({"cc": many(2000)}), "bad_recipient", "cc"),
        (
            json!({"cc": many(1), "stream": "s", "seq": 1}),
            "bad_stream",
            "stream",
        ),
        (
            json!({"cc": many(1), "unsubscribe": "https://example.org/u"}),
            "bad_content",
            "unsubscribe",
        ),
    ] {
        let error = decoded(changes).expect_err(field);
        assert_eq!(
            (error.reason, error.field.as_deref()),
            (reason, Some(field))
        );
    }
    assert_eq!(reason("sms", &sms(json!({"cc": TO}))), "wrong_shape");
}

#[test]
fn any_name_survives_in_the_shown_mailbox() {
    let mut random = fastrand::Rng::with_seed(37);
    let letters: Vec<char> = "ab ü\"\\,;<>@()'.".chars().collect();
    let envelope = Envelope {
        smtp_recipients: vec!["other@example.org".into()],
        ..Envelope::default()
    };
    let channel = channel("email");
    for _ in 0..500 {
        let middle = (0..random.usize(..8)).map(|_| letters[random.usize(..letters.len())]);
        let name = format!("a{}z", middle.collect::<String>());
        let quoted = name.replace('\\', "\\\\").replace('"', "\\\"");
        let body = mail(json!({"to": format!("\"{quoted}\" <{MAIL}>")}));
        let message = decode_message(&channel, &body, &envelope).expect(&name);
        let shown = &message.recipients.shown.to[0];
        assert_eq!(
            nuncio_domain::recipient::mailbox::split(shown),
            (Some(name), MAIL)
        );
    }
}

/// The stored `extended` of each copy, as JSON, or `None` if no provider can carry the email. A message and an SMTP
/// envelope must agree.
fn extended_of_copies(providers: &str, keys: &str, fields: &Value) -> Option<Vec<Value>> {
    let channels = parse_channels(&format!(
        "[channels.c]\nkind = 'email'\npolicy = 'at-most-once'\nfrom = 'a@example.org'\nproviders = [{providers}]\n{keys}\n\
         [providers]\napi = {{ kind = 'postmark', server_token = 't' }}\nrelay = {{ kind = 'smtp', url = 'smtps://relay.example' }}"
    ));
    let [listed, submitted] = [&[][..], &["ann@example.org", "bo@example.org"]].map(|smtp| {
        let envelope = Envelope {
            smtp_recipients: smtp.iter().map(ToString::to_string).collect(),
            ..Envelope::default()
        };
        let decoded = decode_message(&channels[0], &mail(fields.clone()), &envelope).unwrap();
        let copies = decoded.copies().into_iter().map(|copy| {
            let is_carried = channels[0].providers.iter().any(|it| it.serves(&copy));
            is_carried.then(|| json!(copy.content.extended))
        });
        copies.collect::<Option<Vec<_>>>()
    });
    assert_eq!(listed, submitted, "{providers} {keys}");
    listed
}

#[test]
fn copies_are_private_if_configured_and_simplified_only_if_no_provider_can_show_them() {
    let fields = json!({ "to": "ann@example.org", "cc": "bo@example.org" });
    let shown = json!({ "shown": { "to": ["ann@example.org"], "cc": ["bo@example.org"] } });
    let (private, simplified) = (json!({}), json!({ "simplified": ["private_copy"] }));
    let transactional = "purpose = 'transactional'";
    let forbidding = "purpose = 'transactional'\nprivate_copies = false";
    for (providers, keys, expected) in [
        ("'api'", "", Some(&simplified)),
        ("'api'", "private_copies = false", None),
        ("'api'", forbidding, None),
        ("'api'", "private_copies = true", Some(&private)),
        ("'api'", transactional, Some(&private)),
        ("'api', 'relay'", "", Some(&shown)),
        ("'api', 'relay'", "private_copies = false", Some(&shown)),
        ("'api', 'relay'", "private_copies = true", Some(&private)),
        ("'relay', 'api'", "private_copies = true", Some(&private)),
        ("'relay', 'api'", transactional, Some(&private)),
        ("'relay'", "private_copies = true", Some(&shown)),
    ] {
        assert_eq!(
            extended_of_copies(providers, keys, &fields),
            expected.map(|it| vec![it.clone(); 2]),
            "{providers} {keys}"
        );
    }
}

#[test]
fn only_a_copy_that_would_name_another_recipient_is_simplified() {
    let blind = json!({ "to": "ann@example.org", "bcc": "bo@example.org" });
    assert_eq!(
        extended_of_copies("'api'", "", &blind).unwrap(),
        [Value::Null, json!({ "simplified": ["private_copy"] })]
    );
    let all_blind = json!({ "to": [], "bcc": ["ann@example.org", "bo@example.org"] });
    let as_released = extended_of_copies("'api'", "private_copies = false", &all_blind);
    assert!(as_released.is_some());
    assert_eq!(extended_of_copies("'api'", "", &all_blind), as_released);
}
