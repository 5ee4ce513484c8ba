//! Stored request templates, and replays after a configuration change.

use chrono::{DateTime, Utc};
use serde_json::Value;

use crate::bytes_tests::{EVERY_KIND, text};
use crate::settings::parse;
use crate::{Credentials, Message, Provider, Request};
use nuncio_domain::message::identity::send_key;
use nuncio_domain::message::notification::{Content, Kind};
use nuncio_test_files::TemporaryFile;

fn providers(file: &str) -> Vec<Provider> {
    parse(file).unwrap_or_else(|errors| panic!("{errors}"))
}

fn request(provider: &Provider) -> Request {
    let expires_at: DateTime<Utc> = "2026-11-29T12:00:00Z".parse().expect("a time");
    let content = Content {
        from: Some("a@example.com".into()),
        ..text()
    };
    let message = Message {
        send_key: send_key("sms", "order/42", 1),
        kind: Kind::Sms,
        to: "a@example.com",
        content: &content,
        default_from: None,
        expires_at: Some(expires_at),
        auto_submitted: false,
        untracked: false,
        overrides: &[],
        validity: None,
    };
    let request = provider.request(&message);
    request.unwrap_or_else(|error| panic!("{}: {error}", provider.name))
}

fn kept(provider: &Provider) -> Value {
    Value::Object(provider.template.as_json().clone())
}

#[test]
fn no_template_contains_a_secret() {
    for provider in providers(EVERY_KIND) {
        let form = kept(&provider).to_string();
        assert!(form.contains("kind"), "{form}");
        assert!(!form.contains("hush"), "{}: {form}", provider.name);
    }
}

#[test]
fn a_restored_template_renders_the_same_bytes() {
    for provider in providers(EVERY_KIND) {
        let text = kept(&provider).to_string();
        let form = serde_json::from_str(&text).expect("JSON");
        let earlier = provider.template.restore(form);
        let earlier = earlier.unwrap_or_else(|| panic!("{}: {text}", provider.name));
        assert_eq!(
            request(&earlier).hash(),
            request(&provider).hash(),
            "{text}"
        );
    }
}

/// This test's gateway.
fn gateway(provider_settings: &str, send: &str) -> Provider {
    let file = format!(
        r#"
        [providers.gateway]
        kind = "http"
        {provider_settings}
        [providers.gateway.send]
        {send}
        [[providers.gateway.send.answers]]
        id = "$.id"
        means = "accepted"
        "#
    );
    providers(&file).remove(0)
}

const BEFORE: &str = r#"
    url = "https://gateway.example/v1/send"
    json = { to = "{{ to }}", key = "{{ send_key }}" }"#;

#[test]
fn a_stored_template_renders_the_old_bytes_with_the_current_credentials() {
    let then = gateway(r#"auth = { bearer = "old" }"#, BEFORE);
    let now = gateway(
        r#"auth = { header = "X-Api-Key", value = "env:NEW" }"#,
        r#"
        url = "https://gateway.example/v2/{{ metadata.unknown }}"
        form = { to = "{{ to }}", key = "{{ send_key }}" }"#,
    );
    let earlier = now.template.restore(kept(&then)).expect("it can be read");
    let repeated = request(&earlier);
    assert_eq!(repeated.hash(), request(&then).hash());
    let Some(Credentials::Header(name, value)) = repeated.credentials else {
        panic!("no credentials");
    };
    assert_eq!(
        (name.as_str(), value.as_bytes()),
        ("x-api-key", &b"secret NEW"[..])
    );
}

#[test]
fn credentials_never_go_to_an_old_address() {
    let now = gateway("", BEFORE);
    for elsewhere in ["https://other.example/v1", "http://localhost/v1"] {
        let then = BEFORE.replace("https://gateway.example/v1", elsewhere);
        let then = kept(&gateway("", &then));
        assert!(now.template.restore(then).is_none(), "{elsewhere}");
    }
    // A service's address is not in its template, so moving it changes the request hash.
    let bird = |more: &str| {
        let file = EVERY_KIND.replace("kind = \"bird\"", &format!("kind = \"bird\"\n{more}"));
        let mut all = providers(&file).into_iter();
        all.find(|p| &*p.name == "bird").expect("it is there")
    };
    let then = bird("test_url = \"http://localhost:1\"");
    let earlier = bird("")
        .template
        .restore(kept(&then))
        .expect("it can be read");
    assert_eq!(
        request(&earlier).url.host_str(),
        Some("eu1.platform.bird.com")
    );
    assert_ne!(request(&earlier).hash(), request(&then).hash());
}

#[test]
fn settings_that_do_not_affect_the_bytes_are_not_in_the_template() {
    let plain = kept(&gateway("", BEFORE));
    let more = gateway(
        r#"
        request_timeout = "3s"
        auth = { bearer = "env:TOKEN" }
        rate = "5/s""#,
        &format!("not_processed = 503\n{BEFORE}"),
    );
    assert_eq!(kept(&more), plain);
}

#[test]
fn a_template_of_another_kind_is_not_restored() {
    let all = providers(EVERY_KIND);
    let find = |name: &str| all.iter().find(|p| &*p.name == name).expect("it is there");
    assert!(
        find("brevo")
            .template
            .restore(kept(find("resend")))
            .is_none()
    );
    assert!(find("brevo").template.restore(Value::Null).is_none());
}

#[test]
fn a_template_stores_the_path_of_a_secret_file_and_is_restored_without_the_disk() {
    let gateway = |file: &TemporaryFile| {
        let path = file.path();
        providers(&format!(
            "[providers.p]\nkind = \"http\"\nauth = {{ bearer = \"file:{path}\" }}\n\
             [providers.p.send]\nurl = \"https://p.example/\"\nanswers = [{{ id = \"$.id\", means = \"accepted\" }}]\n\
             json = {{ to = \"{{{{ to }}}}\", pin = \"file:{path}\" }}"
        ))
        .remove(0)
    };
    let file = TemporaryFile::new(b"hush\n");
    let provider = gateway(&file);
    let stored = kept(&provider).to_string();
    assert!(
        stored.contains(file.path()) && !stored.contains("hush"),
        "{stored}"
    );

    std::fs::write(file.path(), "rotated").expect("writable");
    assert_eq!(request(&gateway(&file)).hash(), request(&provider).hash());
    drop(file);
    let restored = provider
        .template
        .restore(kept(&provider))
        .expect("restored");
    assert_eq!(
        &request(&restored).body[..],
        br#"{"pin":"hush","to":"a@example.com"}"#
    );

    let other = TemporaryFile::new(b"other");
    assert!(provider.template.restore(kept(&gateway(&other))).is_none());
}

#[test]
fn a_replay_after_a_reload_has_the_same_hash_and_the_new_secret() {
    let file = TemporaryFile::new(b"old");
    let provider = providers(&format!(
        "[providers.p]\nkind = \"http\"\n\
         [providers.p.send]\nurl = \"https://p.example/\"\nanswers = [{{ id = \"$.id\", means = \"accepted\" }}]\n\
         json = {{ to = \"{{{{ to }}}}\", pin = \"file:{}\" }}",
        file.path()
    ))
    .remove(0);
    let (first, stored) = (request(&provider), kept(&provider));
    std::fs::write(file.path(), "new").expect("writable");
    assert_eq!(
        request(&provider).body,
        first.body,
        "a request reads no file"
    );

    provider.reload_secrets();
    drop(file);
    provider.reload_secrets();
    assert_eq!(kept(&provider), stored);
    let restored = provider.template.restore(stored).expect("restored");
    for replay in [&provider, &provider.of_first_release(), &restored].map(request) {
        assert_eq!(&replay.body[..], br#"{"pin":"new","to":"a@example.com"}"#);
        assert_eq!(replay.hash(), first.hash());
    }
}

#[test]
fn a_reload_keeps_the_key_if_the_new_one_is_malformed_or_of_another_region() {
    let file = TemporaryFile::new(b"bk_eu1_old");
    let table = format!(
        "[providers.p]\nkind = \"bird\"\napi_key = \"file:{}\"",
        file.path()
    );
    let provider = providers(&table).remove(0);
    for (key, expected) in [
        ("malformed", "Bearer bk_eu1_old"),
        ("bk_us1_new", "Bearer bk_eu1_old"),
        ("bk_eu1_new", "Bearer bk_eu1_new"),
    ] {
        std::fs::write(file.path(), key).expect("writable");
        provider.reload_secrets();
        let sent = request(&provider).into_reqwest();
        assert_eq!(sent.headers()["authorization"], expected, "{key}");
    }
}

#[test]
fn token_errors_are_redacted_with_the_secret_that_the_request_had() {
    let file = TemporaryFile::new(b"old-secret");
    let provider = providers(&format!(
        "[providers.p]\nkind = \"http\"\n\
         auth.oauth = {{ token_url = \"https://p.example/token\", client_id = \"id\", client_secret = \"file:{}\" }}\n\
         [providers.p.send]\nurl = \"https://p.example/\"\nanswers = [{{ id = \"$.id\", means = \"accepted\" }}]\n\
         json = {{ to = \"{{{{ to }}}}\" }}",
        file.path()
    ))
    .remove(0);
    let in_flight = request(&provider);
    std::fs::write(file.path(), "new-secret").expect("writable");
    provider.reload_secrets();
    for (request, secret) in [
        (in_flight, "old-secret"),
        (request(&provider), "new-secret"),
    ] {
        let Some(Credentials::Token(source)) = request.credentials else {
            panic!("no token source");
        };
        let body = format!(r#"{{"error":"invalid_client","error_description":"wrong {secret}"}}"#);
        let response = crate::Response::new(401, reqwest::header::HeaderMap::new(), body);
        let error = source.is_granted(&response).expect_err("refused");
        assert!(error.contains("wrong ***"), "{error}");
    }
}
