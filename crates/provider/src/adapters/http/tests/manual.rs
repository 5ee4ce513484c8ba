//! The manual's examples behave as documented.

use super::*;
use nuncio_domain::send::outcome::{Outcome, label};

const MANUAL: &str = "docs/guides/http-provider.md";

/// A gateway of the manual.
fn example(name: &str) -> Arc<dyn Adapter> {
    let head = format!("[providers.{name}]\n");
    let mut blocks = nuncio_test_files::read(MANUAL).split("```toml\n").skip(1);
    let block = blocks.find(|block| block.starts_with(&head));
    let block = block.and_then(|block| block.split("```").next());
    let providers = parse(block.unwrap_or_else(|| panic!("there is no {name}")));
    providers
        .unwrap_or_else(|errors| panic!("{errors}"))
        .remove(0)
        .adapter
}

#[test]
fn a_gateway_can_take_an_array_of_messages_and_return_an_array_of_results() {
    let bulk = example("bulk");
    let content = Content {
        from: Some("ACME".into()),
        ..content("hi")
    };
    let request = request(&*bulk, &content).expect("it has a form");
    assert_eq!(
        body(&request),
        format!(r#"{{"messages":[{{"from":"ACME","text":"hi","to":[{{"number":"{TO}"}}]}}]}}"#)
    );
    let outcome = |results: &str| {
        let body = format!(r#"{{"results":[{results}]}}"#);
        bulk.outcome(&response(200, &[], &body))
    };
    let accepted = outcome(r#"{"status":"queued","id":"m1"}"#);
    let id = Some("m1".to_owned());
    assert_eq!(
        accepted,
        Outcome::Accepted {
            provider_id: id,
            already: false
        }
    );
    let refused = outcome(r#"{"status":"failed","error":{"code":"bad_number"}}"#);
    assert!(matches!(refused, Outcome::Refused { text, .. } if text == "HTTP 200: bad_number"));
    // A missing or undocumented result proves nothing.
    for results in ["", r#"{"status":"queued","id":"m1"},{"status":"held"}"#] {
        assert_eq!(label(&outcome(results)), "unintelligible", "{results}");
    }
}

#[test]
fn request_and_response_can_be_top_level_arrays() {
    let adapter = adapter(
        r#"[providers.p.send]
        url = "https://p.example/"
        json = [{ to = "{{ to }}", parts = ["{{ text }}", "{{ subject }}"] }]
        answers = [{ json = { "$[*].ok" = true }, id = "$[0].id", means = "accepted" }]"#,
    );
    let request = request(&*adapter, &content("hi")).expect("it has a form");
    assert_eq!(
        body(&request),
        format!(r#"[{{"parts":["hi"],"to":"{TO}"}}]"#)
    );
    let outcome = adapter.outcome(&response(200, &[], r#"[{"ok":true,"id":7}]"#));
    assert_eq!(label(&outcome), "accepted");
}
