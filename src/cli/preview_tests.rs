//! The output of `nuncio preview`, given only a configuration.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Parser;
use serde_json::Value;

use super::*;
use nuncio_config::{Channel, Loader, Needs};
use nuncio_domain::message::notification::Kind;
use nuncio_provider::SERVICES;

#[derive(Parser)]
struct PreviewCli {
    #[command(flatten)]
    args: PreviewArgs,
}

const GATEWAY: &str = r#"
[channels.sms]
kind = "sms"
policy = "at-least-once"
providers = ["gateway", "second"]
from = "ACME"
only_to = ["+442079460018"]

[channels.mail]
kind = "email"
policy = "at-most-once"
providers = ["relay"]
from = "a@example.org"

[providers.gateway]
kind = "http"
auth = { basic = { user = "ann", password = "env:SMS_PASSWORD" } }
[providers.gateway.send]
url = "https://gateway.example/send"
json = { to = "{{ to }}", text = "{{ text }}", from = "{{ from }}", pin = "env:SMS_PIN" }
not_processed = [429]
answers = [
    { json = { "$.status" = "ok" }, id = "$.id", means = "accepted" },
    { status = 422, json = { "$.code" = "stop" }, means = "opted-out" },
]

[providers.second]
kind = "twilio"
account_sid = "AC0123456789abcdef0123456789abcdef"
secret = "env:TWILIO_AUTH_TOKEN"

[providers.relay]
kind = "smtp"
url = "smtp://relay.example:2525"
auth = { user = "ann", password = "env:MAIL_PASSWORD" }
"#;

/// The value of every variable. It must never be printed.
const SECRET: &str = "hush-QZXJK";

fn try_shown(config: &str, line: &str) -> Result<(String, Value), String> {
    let config =
        Loader::from_text("nuncio.toml", config, &|_| Some(SECRET.to_owned())).load(Needs::PREVIEW);
    let config = config.unwrap_or_else(|errors| panic!("{errors}"));
    let line = format!("preview {line}");
    let cli = PreviewCli::try_parse_from(line.split(' ')).map_err(|error| error.to_string())?;
    let preview = build(&config, &cli.args).map_err(|error| format!("{error:#}"))?;
    Ok((render(&preview), serde_json::json!(preview)))
}

fn shown(line: &str) -> String {
    let shown = try_shown(GATEWAY, line);
    shown.unwrap_or_else(|error| panic!("{line}: {error}")).0
}

#[test]
fn a_request_is_shown_with_names_instead_of_secrets() {
    let text = shown("--channel sms --to +442079460018 --text Hello");
    assert_eq!(
        text,
        "channel  sms\n\
         provider gateway\n\
         size     5 characters, 1 SMS\n\n\
         POST https://gateway.example/send\n\
         content-type: application/json\n\
         authorization: Basic base64(***:env:SMS_PASSWORD)\n\n\
         {\"from\":\"ACME\",\"pin\":\"env:SMS_PIN\",\"text\":\"Hello\",\"to\":\"+442079460018\"}"
    );
    let twilio = shown("--channel sms --provider second --to +442079460018 --text Hello");
    assert!(
        twilio.contains("Basic base64(AC0123456789abcdef0123456789abcdef:env:TWILIO_AUTH_TOKEN)")
    );
    let mail = shown("--channel mail --to b@example.org --subject Hi --text Hello");
    for part in [
        "\nsmtp://relay.example:2525\n",
        "\nrcpt-to: b@example.org\n",
        "\nSubject: Hi\n",
        "\n\nHello",
    ] {
        assert!(mail.contains(part), "{part:?}: {mail}");
    }
}

#[test]
fn no_service_shows_a_secret_in_any_form() {
    let manual = nuncio_test_files::read("docs/reference/providers.md");
    let gateways = nuncio_test_files::read("docs/guides/http-provider.md");
    let pages = [manual, gateways].into_iter();
    let blocks = pages.flat_map(|page| page.split("```toml\n").skip(1));
    let blocks = blocks.filter_map(|rest| rest.split("```").next());
    let mut seen = 0;
    for block in blocks.filter(|block| block.contains("kind = \"")) {
        let between = |before: &str| {
            let rest = block.split(before).nth(1).expect("it is there");
            rest.split([']', '"']).next().expect("a name")
        };
        let (name, kind) = (between("[providers."), between("kind = \""));
        let service = SERVICES.iter().find(|(name, _)| *name == kind);
        let carries = service.expect("a service").1.carries[0];
        let config = format!(
            "[receipts]\nurl = \"https://hooks.example.com\"\n[channels.c]\nkind = \"{carries}\"\n\
             policy = \"at-most-once\"\nproviders = [\"{name}\"]\nfrom = \"a@example.org\"\n{block}"
        );
        let to = match carries {
            Kind::Sms => "--to +442079460018 --text Hello",
            Kind::Email => "--to b@example.org --subject Hi --text Hello",
        };
        let (text, json) = try_shown(&config, &format!("--channel c {to}"))
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        let inside = STANDARD.encode(SECRET);
        for hidden in [SECRET, "QZXJK", &inside[4..12], "._"] {
            assert!(!text.contains(hidden), "{hidden}: {text}");
            assert!(!json.to_string().contains(hidden), "{hidden}: {json}");
        }
        seen += 1;
    }
    assert!(seen > SERVICES.len(), "{seen}");
}

#[test]
fn the_manual_shows_what_is_printed() {
    let manual = nuncio_test_files::read("docs/guides/http-provider.md");
    let gateway = manual
        .split("```toml\n")
        .nth(1)
        .and_then(|rest| rest.split("```").next());
    let config = format!(
        "[channels.sms]\nkind = \"sms\"\npolicy = \"at-most-once\"\nproviders = [\"gateway\"]\n{}",
        gateway.expect("an example")
    );
    let line = "--channel sms --to +442079460018 --text Hello";
    let (request, _) = try_shown(&config, line).expect("it has a form");
    let explanation = meaning(
        &config,
        "sms",
        "{\"error\":{\"code\":\"bad_number\"}}",
        Some(422),
    );
    for printed in [
        format!("{line}\n{request}\n```"),
        format!("\n\n{explanation}\n```"),
    ] {
        assert!(
            manual.contains(&printed),
            "the manual should have:\n{printed}"
        );
    }
}

#[test]
fn an_invalid_message_is_rejected_with_its_quarantine_reason() {
    for (line, expected) in [
        ("--to 12 --text x", "would be quarantined (bad_recipient)"),
        (
            "--to +442079460018",
            "would be quarantined (bad_content): an SMS needs a text",
        ),
        (
            "--provider relay --to +442079460018 --text x",
            "cannot send sms",
        ),
        (
            "--provider gatewy --to +442079460018 --text x",
            "did you mean gateway?",
        ),
        ("--text x", "--to"),
    ] {
        let error = try_shown(GATEWAY, &format!("--channel sms {line}")).expect_err(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn an_email_has_the_headers_from_the_options() {
    let text = shown(
        "--channel mail --to ann@example.org --subject s --text x --unsubscribe https://example.com/u \
         --header X-Campaign=a=b --header List-Id=<news.example.com>",
    );
    for header in [
        "List-Unsubscribe: <https://example.com/u>",
        "X-Campaign: a=b",
        "List-Id: <news.example.com>",
    ] {
        assert!(text.contains(header), "{header}: {text}");
    }
    let invalid = "--channel mail --to ann@example.org --subject s --text x --header X";
    let error = try_shown(GATEWAY, invalid).expect_err("no value");
    assert!(error.contains("expected NAME=VALUE"), "{error}");
}

#[test]
fn a_message_that_would_be_skipped_has_a_note() {
    let text = shown("--channel sms --to +442079460019 --text x --expires-at 2020-01-01T00:00:00Z");
    assert!(
        text.contains("note     it would not be sent: `only_to`"),
        "{text}"
    );
    assert!(
        text.contains("note     it would not be sent: it expired"),
        "{text}"
    );
}

/// The rendered classification of a response.
fn meaning(config: &str, channel: &str, text: &str, status: Option<u16>) -> String {
    let config = Loader::from_text("nuncio.toml", config, &|_| None)
        .load(Needs::PREVIEW)
        .expect("it is right");
    let named = |one: &&std::sync::Arc<Channel>| *one.name == *channel;
    let channel = config.channels.iter().find(named).expect("it is there");
    let input = PreviewInput {
        response: Some(text.as_bytes()),
        status,
        ..PreviewInput::default()
    };
    let preview = preview::run(&config, channel, &input).expect("a valid response");
    render_response(&preview.response.expect("a response"))
}

#[test]
fn a_response_is_shown_with_the_matching_rule_and_the_next_step() {
    let accepted = meaning(
        GATEWAY,
        "sms",
        "HTTP/1.1 200 OK\r\n\r\n{\"status\":\"ok\",\"id\":123}",
        None,
    );
    assert_eq!(
        accepted,
        "response accepted, id 123\n\
         because  rule 1 matches: accepted\n\
         next     it is recorded as sent"
    );
    let unclassified = meaning(GATEWAY, "sms", "{\"status\":\"ok\"}", Some(200));
    assert_eq!(
        unclassified,
        "response unclassified\n         \
         in doubt, no configured rule matches the provider's response: HTTP 200: {\"status\":\"ok\"}\n\
         because  rule 1 (accepted) does not match: the id is missing\n         \
         rule 2 (opted-out) does not match: the status differs\n         \
         no rule matches, so the status decides: 200\n\
         next     it is in doubt, and nothing can settle that: a healthy spare sends it once more, perhaps as a duplicate; without one it is parked"
    );
    for (channel, text, status, parts) in [
        (
            "sms",
            "{\"code\":\"stop\"}",
            Some(422),
            ["opted-out", "suppression list"],
        ),
        (
            "sms",
            "",
            Some(429),
            ["throttled", "fails over to second immediately"],
        ),
        (
            "sms",
            "",
            Some(401),
            ["account", "gateway is unavailable until"],
        ),
        (
            "sms",
            "",
            Some(500),
            ["unknown", "sent again, perhaps as a duplicate"],
        ),
        (
            "mail",
            "250 2.0.0 Ok: queued as 4F3A2",
            None,
            ["accepted, id 4F3A2", "sent"],
        ),
        (
            "mail",
            "550 5.1.1 User unknown",
            None,
            ["refused", "fails permanently"],
        ),
    ] {
        let explanation = meaning(GATEWAY, channel, text, status);
        for part in parts {
            assert!(
                explanation.contains(part),
                "{text} {status:?}: {explanation}"
            );
        }
    }
}
