//! `is_unicode` and `receipts_url`, as `examples/kannel.toml` uses them.

use url::Url;

use super::*;
use crate::settings;
use nuncio_domain::send::outcome::label;
use nuncio_toml::{self as section, ParseContext};

const EXAMPLE: &str = include_str!("../../../../../../examples/kannel.toml");
const TOKEN: &str = "{ query = { token = \"env:KANNEL_RECEIPTS_TOKEN\" } }";

fn load(toml: &str) -> Result<Provider, ConfigErrors> {
    let env = |_: &str| Some("hush".to_owned());
    section::parse("kannel.toml", toml, ParseContext::new(&env), |mut file| {
        let url = |_: &str| "https://hooks.example/receipts/kannel".parse().ok();
        settings::all(settings::read_all(&mut file, url)).pop()
    })
}

fn send(provider: &Provider, text: &str) -> Request {
    let content = Content {
        from: Some("ACME".into()),
        ..content(text)
    };
    provider.request(&message(TO, &content)).expect("a request")
}

fn parameter(url: &Url, name: &str) -> String {
    let found = url.query_pairs().find(|(key, _)| key == name);
    found.expect(name).1.into_owned()
}

#[test]
fn a_text_is_unicode_if_one_character_is_outside_gsm_7() {
    let kannel = load(EXAMPLE).expect("valid");
    for (text, coding) in [("Hi", "0"), ("Grüße {5 €}", "0"), ("Ş1", "2"), ("a`", "2")] {
        let url = send(&kannel, text).url;
        assert_eq!(parameter(&url, "coding"), coding, "{text}");
    }
}

#[test]
fn the_first_receipts_token_is_sent_but_neither_hashed_nor_stored_wherever_it_is_placed() {
    let (before, rest) = EXAMPLE.split_once("method = \"GET\"").expect("a method");
    let (_, after) = rest.split_once("answers =").expect("rules");
    let (url, field) = (
        "url = 'https://p.example/?to={{ to }}&key={{ send_key }}",
        "{ report = '{{ receipts_url }}' }",
    );
    for place in [
        format!("{url}&report={{{{ receipts_url }}}}'"),
        format!("{url}'\nheaders = {field}"),
        format!("{url}'\njson = {field}"),
        format!("{url}'\nform = {field}"),
    ] {
        let [old, new] = ["'s3cret-old'", "['s3cret-new', 's3cret-old']"].map(|tokens| {
            let after = after.replace(TOKEN, &format!("{{ query = {{ token = {tokens} }} }}"));
            load(&format!("{before}{place}\nanswers ={after}")).expect("valid")
        });
        let template = serde_json::Value::from(old.template.as_json().clone());
        assert!(!template.to_string().contains("s3cret"));
        let replay = send(&new.template.restore(template).expect("restored"), "Hi");
        let sent = format!("{} {:?} {}", replay.url, replay.headers, body(&replay));
        assert!(
            sent.contains("s3cret-new") && !sent.contains("s3cret-old"),
            "{sent}"
        );
        assert_eq!(replay.hash(), send(&old, "Hi").hash(), "{place}");
    }
}

#[test]
fn the_receipts_url_has_the_token_and_the_rest_of_the_request_is_still_hashed() {
    let kannel = load(EXAMPLE).expect("valid");
    let request = send(&kannel, "Hi");
    assert_eq!(
        parameter(&request.url, "dlr-url"),
        format!("https://hooks.example/receipts/kannel?token=hush&reference={KEY}&status=%d")
    );
    assert_ne!(request.hash(), send(&kannel, "Ho").hash());
}

#[test]
fn the_receipts_url_needs_receipts_with_a_token_in_the_query() {
    let (without_receipts, _) = (EXAMPLE.split_once("[providers.kannel.receipts]")).expect("some");
    for toml in [
        without_receipts,
        &EXAMPLE.replace(TOKEN, "{ bearer = 'x' }"),
    ] {
        let errors = load(toml).err().expect("invalid").to_string();
        assert!(errors.contains("receipts_url }} needs a token"), "{errors}");
    }
}

#[test]
fn only_kannels_own_responses_end_doubt() {
    let kannel = load(EXAMPLE).expect("valid");
    for (status, text, expected) in [
        (202, "0: Accepted for delivery", "accepted"),
        (202, "3: Queued for later delivery", "accepted"),
        (400, "Charset or body misformed, rejected", "refused"),
        (403, "Not routable. Do not try again.", "refused"),
        (400, "Bad Request", "unintelligible"),
        (202, "", "unintelligible"),
    ] {
        let outcome = kannel.outcome(&response(status, &[], text));
        assert_eq!(label(&outcome), expected, "{text}");
    }
}
