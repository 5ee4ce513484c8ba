//! Lookups by Message-ID, at an SMTP relay or an HTTP API.

use serde_json::json;

use super::*;
use crate::log::hiding_header;
use nuncio_domain::evidence::scope_header::ScopeHeader;
use nuncio_domain::message::email::ExtendedEmail;

const RELAY: &str = "[providers.p]\nkind = 'smtp'\nurl = 'smtps://relay.example'\n\
    auth = { user = 'nuncio', password = 'hush' }\n";

const GATEWAY: &str = "[providers.p]\nkind = 'http'\n[providers.p.send]\n\
    url = 'https://p.example/{{ to }}/{{ send_key }}'\nanswers = [{ id = '$.id', means = 'accepted' }]\n";

const LOOKUP: &str = "[providers.p.lookup]\nby = 'reference'\nurl = 'https://p.example/?q={{ send_key }}'\n\
    records = '$'\nreference = '$.ref'\nsettle = '1m'\nretention = '1d'\n";

fn provider(parts: &[&str]) -> Provider {
    let providers = parse(&parts.concat());
    providers
        .unwrap_or_else(|errors| panic!("{errors}"))
        .remove(0)
}

#[test]
fn a_reference_may_be_a_message_id_that_begins_with_the_send_key() {
    let [relay, gateway] = [RELAY, GATEWAY].map(|kind| provider(&[kind, LOOKUP]));
    for (reference, expected) in [
        ("KEY", true),
        ("KEY@example.com", true),
        ("<KEY@example.com>", true),
        ("reply-KEY@example.com", false),
        ("KEY0@example.com", false),
        ("other@KEY", false),
        ("", false),
    ] {
        let records = json!([{"ref": reference.replace("KEY", KEY)}]).to_string();
        for provider in [&relay, &gateway] {
            let result = look_up(&*provider.adapter, &response(200, &[], &records));
            assert_ne!(result, LookupResult::Absent, "{reference}");
            let is_found = matches!(result, LookupResult::Found(_));
            assert_eq!(is_found, expected, "{reference}");
        }
    }
}

#[test]
fn a_relays_lookup_has_only_its_own_credentials_and_changes_no_template() {
    for (auth, expected) in [("", false), ("auth = { bearer = 'env:TOKEN' }", true)] {
        let relay = provider(&[RELAY, LOOKUP, auth]);
        let step = relay.adapter.look_up(&question(&content("hi")), &[]);
        let request = step.into_request().expect("a request");
        assert_eq!(request.credentials.is_some(), expected);
        assert_eq!(
            relay.template.as_json(),
            provider(&[RELAY]).template.as_json()
        );
    }
}

#[test]
fn a_relay_is_not_searched_by_recipient() {
    let toml = RELAY.to_owned() + &LOOKUP.replace("'reference'", "'recipient'");
    let errors = parse(&toml).err().expect("invalid").to_string();
    assert!(
        errors.contains("1 error") && errors.contains("Message-ID"),
        "{errors}"
    );
}

#[test]
fn a_relays_statuses_need_a_lookup() {
    let statuses = "[providers.p.statuses]\ndelivered = 'ok'\n";
    provider(&[RELAY, LOOKUP, "status = '$.status'\n", statuses]);
    let errors = parse(&[RELAY, statuses].concat()).err().expect("invalid");
    assert!(errors.to_string().contains("of a `lookup`"), "{errors}");
}

#[test]
fn a_repeated_header_can_hide_an_email_from_the_lookup() {
    let repeated = Content {
        extended: Some(Box::new(ExtendedEmail {
            repeated_headers: vec![("X-SMTPAPI".into(), r#"{"send_at":1}"#.into())],
            ..ExtendedEmail::default()
        })),
        ..content("hi")
    };
    let header = hiding_header(&provider(&[RELAY, LOOKUP]), &repeated);
    assert_eq!(header, Some(ScopeHeader::SendGridOptions));
}

#[test]
fn the_applications_message_id_hides_an_email_only_where_it_replaces_the_send_key() {
    let beside = "json = { id = '{{ message_id }}' }\n";
    let instead = "json = { id = '{{ message_id | default(send_key) }}' }\n";
    let own = Content {
        extended: Some(Box::new(ExtendedEmail {
            message_id: Some("<1@shop.example>".into()),
            ..ExtendedEmail::default()
        })),
        ..content("hi")
    };
    for (parts, expected) in [
        (&[RELAY, LOOKUP][..], Some(ScopeHeader::MessageId)),
        (&[RELAY], None),
        (&[GATEWAY, LOOKUP], None),
        (&[GATEWAY, beside, LOOKUP], None),
        (&[GATEWAY, instead, LOOKUP], Some(ScopeHeader::MessageId)),
    ] {
        assert_eq!(hiding_header(&provider(parts), &own), expected);
        assert_eq!(hiding_header(&provider(parts), &content("hi")), None);
    }
}
