//! A channel's `from` and `validity` by provider, from the configuration to the request and its stored template.

use crate::intake::decode::decode;
use crate::intake::envelope::Envelope;
use crate::worker::templates::in_use;
use nuncio_config::{self as config, Config};

fn parse(channel: &str, infobip: &str) -> Result<Config, String> {
    let text = format!(
        "broker.enabled = false\ndatabase.url = 'postgres://localhost/nuncio'\n\
         [channels.c]\nkind = 'sms'\npolicy = 'at-most-once'\nproviders = ['infobip', 'bird']\n{channel}\n\
         [providers.infobip]\nkind = 'infobip'\nhost = 'a.example'\napi_key = 'k'\ndedupe_window = '1h'\n{infobip}\n\
         [providers.bird]\nkind = 'bird'\napi_key = 'bk_eu1_k'\nother_senders = 'Other'"
    );
    config::parse("nuncio.toml", &text, &|_| None).map_err(|errors| errors.to_string())
}

#[test]
fn overrides_are_stored_as_the_providers_keys_and_replay_the_same_bytes() {
    let then = parse(
        "from.infobip = 'Codes'\nvalidity.infobip = '10m'",
        "from = 'Shop'\nvalidity = '1h'",
    )
    .expect("valid");
    let as_released = parse("", "from = 'Codes'\nvalidity = '600s'").expect("valid");
    let stored = in_use(&then.channels).remove(0).form;
    assert_eq!(stored, in_use(&as_released.channels)[0].form);
    assert_eq!(
        then.consent_rules().default_sender("c", "infobip"),
        Some("Codes")
    );

    let now = parse("from.infobip = 'New'\nvalidity.infobip = '5m'", "").expect("valid");
    let (then, now) = (&then.channels[0], &now.channels[0]);
    let body = br#"{"key":"k","to":"+442079460018","text":"a"}"#;
    let code = decode(then, body, &Envelope::default()).expect("valid");
    let mut stored: serde_json::Value = serde_json::from_str(&stored).expect("JSON");
    let restored = now.providers[0]
        .template
        .restore(stored["provider"].take())
        .expect("restored");
    let [first, replay, new] = [
        (then, &then.providers[0]),
        (now, &restored),
        (now, &now.providers[0]),
    ]
    .map(|(channel, provider)| {
        provider
            .request(&channel.message(&code, 1))
            .expect("a request")
            .hash()
    });
    assert_eq!(first, replay);
    assert_ne!(first, new);
}

#[test]
fn an_override_that_cannot_apply_is_an_error_or_a_warning() {
    for (line, expected) in [
        ("from.infobib = 'A'", "did you mean infobip?"),
        ("from.bird = 'Other'", "`other_senders`"),
        ("validity.bird = '10m'", "takes no validity"),
        ("validity.infobip = '3d'", "expected 1 to 172800 seconds"),
        ("validity = '3d'", "for infobip, expected 1 to"),
    ] {
        let error = parse(line, "").err().expect(line);
        assert!(error.contains(expected), "{error}");
    }
    for (line, expected) in [
        ("from.bird = 'A'", "no sender for infobip"),
        ("validity = '10m'", "no effect at bird"),
    ] {
        assert!(
            parse(line, "")
                .expect(line)
                .warnings
                .concat()
                .contains(expected)
        );
    }
}
