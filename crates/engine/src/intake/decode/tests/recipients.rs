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
    let message = decoded(changes).expect("valid");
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
