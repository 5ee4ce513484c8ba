//! `env:` in settings that are not secrets.

use super::*;
use crate::UsedSettings::{All, Ledger, Messages, Requests};

const FILE: &str = r#"
http.listen = "env:PORT"
intake = { listen = "env:PORT", tokens.shop.sha256 = ["env:HASHES"] }
receipts = { listen = "env:PORT", url = "env:PUBLIC_URL" }
console = { listen = "env:CONSOLE", url = "env:CONSOLE_URL" }
events.webhook = { url = "env:SHOP_URL/events", secret = "whsec_b2xk" }
[channels.sms]
kind = "sms"
policy = "at-most-once"
providers = ["twilio", "gateway"]
from = { twilio = "env:SMS_FROM" }
only_to = "env:ONLY_TO"
vars = { shop = "env:SHOP_NAME" }
rules = [{ key = "{{ event.id }}", to = "{{ event.to }}", text = "{{ vars.shop }}" }]
[channels.mail]
kind = "email"
policy = "at-most-once"
providers = ["mailgun", "relay"]
from = "env:MAIL_FROM"
resolve_within = "1d"
[providers.twilio]
kind = "twilio"
account_sid = "env:ACCOUNT"
secret = "s3cret"
[providers.mailgun]
kind = "mailgun"
domain = "env:DOMAIN"
api_key = "s3cret"
[providers.relay]
kind = "smtp"
url = "env:RELAY"
[providers.gateway]
kind = "http"
from = "env:GATEWAY_FROM"
send.url = "env:GATEWAY/send?to={{ to }}"
send.json = { text = "{{ text }}", from = "{{ from }}" }
send.answers = [{ id = "$.id", means = "accepted" }]
"#;

/// Each variable, its value, and the first level that needs it.
const VARIABLES: [(&str, &str, UsedSettings); 15] = [
    ("PORT", "5000", All),
    ("HASHES", "", All),
    ("CONSOLE", "127.0.0.1:9000", All),
    ("CONSOLE_URL", "https://nuncio.example.com", All),
    ("SHOP_URL", "https://shop.example.com/", All),
    ("PUBLIC_URL", "https://hooks.example.com", Requests),
    ("ACCOUNT", "AC123", Requests),
    ("DOMAIN", "mg.example.com", Requests),
    ("RELAY", "smtps://mail.example.com", Requests),
    ("GATEWAY", "https://gateway.example", Requests),
    ("SMS_FROM", "+442079460000", Messages),
    ("MAIL_FROM", "shop@example.com", Messages),
    ("GATEWAY_FROM", "ACME", Messages),
    ("ONLY_TO", "+442079460018, +442079460019,\n", Messages),
    ("SHOP_NAME", "Acme", Messages),
];

fn variable(name: &str) -> Option<String> {
    if name == "HASHES" {
        return Some(format!("{},{}", "ab".repeat(32), "cd".repeat(32)));
    }
    let found = VARIABLES.iter().find(|(known, ..)| *known == name);
    found
        .map(|(_, value, _)| (*value).to_owned())
        .or_else(|| env(name))
}

/// Parses [`FILE`] with one variable changed.
fn parse_changed(name: &str, value: Option<&str>, used: UsedSettings) -> Result<Config, String> {
    let changed = |asked: &str| {
        if asked == name {
            value.map(str::to_owned)
        } else {
            variable(asked)
        }
    };
    Loader::from_text("nuncio.toml", FILE, &changed)
        .load(Needs(RequiredSecrets::All, used))
        .map_err(|it| it.to_string())
}

fn parse_file(text: &str) -> Config {
    parse("nuncio.toml", text, &variable).unwrap_or_else(|errors| panic!("{errors}"))
}

#[test]
fn ports_lists_and_urls_are_read_from_variables() {
    let config = parse_file(FILE);
    assert_eq!(config.http.listen.to_string(), "0.0.0.0:5000");
    assert_eq!(
        config.console.expect("a console").listen.to_string(),
        "127.0.0.1:9000"
    );
    assert_eq!(
        config.intake.expect("an intake").callers[0].tokens,
        [[0xab; 32], [0xcd; 32]]
    );
    let only_to = config.names.channels["sms"]
        .only_to
        .as_ref()
        .expect("a list");
    let allowed = ["+442079460018", "+442079460019", "+442079460020"].map(|to| only_to.allows(to));
    assert_eq!(allowed, [true, true, false]);
    let production = parse_changed("ONLY_TO", Some("*"), All).expect("valid");
    assert!(production.names.channels["sms"].only_to.is_none());
    let joined = parse_changed("GATEWAY", Some("https://other.example/v2/"), All).expect("valid");
    let template = joined.providers[0].template.as_json();
    assert_eq!(
        template["send"]["url"],
        "https://other.example/v2/send?to={{ to }}"
    );
}

#[test]
fn a_variable_gives_the_same_templates_and_scopes_as_a_literal() {
    let mut literal = FILE.replace("env:GATEWAY/", "https://gateway.example/");
    for (name, value, _) in VARIABLES {
        if name.ends_with("FROM") || ["ACCOUNT", "DOMAIN", "RELAY", "PUBLIC_URL"].contains(&name) {
            literal = literal.replace(&format!("\"env:{name}\""), &format!("\"{value}\""));
        }
    }
    let stored = |config: &Config| {
        let mut all = Vec::new();
        for channel in &config.channels {
            for provider in &channel.providers {
                let template = channel.template_at(provider);
                assert!(provider.template.restore(template.clone().into()).is_some());
                all.push((template, channel.log_scope(provider)));
            }
        }
        all
    };
    let from_variables = stored(&parse_file(FILE));
    assert_eq!(from_variables.len(), 4);
    assert_eq!(from_variables, stored(&parse_file(&literal)));
    assert!(!format!("{from_variables:?}").contains("env:"));
}

#[test]
fn a_missing_or_empty_variable_is_an_error_only_for_commands_that_use_it() {
    for (name, _, level) in VARIABLES {
        for (value, cause) in [(None, "is not set"), (Some(" "), "is empty")] {
            for used in [Ledger, Messages, Requests, All] {
                let errors = parse_changed(name, value, used).err().unwrap_or_default();
                assert_eq!(errors.is_empty(), used < level, "{name} {used:?}: {errors}");
                let expected = format!("the environment variable {name} {cause}");
                let mut lines = errors.lines().rev().skip(1);
                assert!(lines.all(|line| line.ends_with(&expected)), "{errors}");
            }
        }
    }
}

#[test]
fn errors_name_the_variable_and_never_its_value() {
    let names = VARIABLES.map(|(name, ..)| name).into_iter();
    let cases = names.filter(|name| !["SMS_FROM", "GATEWAY_FROM", "SHOP_NAME"].contains(name));
    for (name, value) in cases.map(|name| (name, "hunter2:x y")).chain([
        ("ONLY_TO", ", ,"),
        ("SMS_FROM", "env:hunter2"),
        ("GATEWAY", "https://hunter2.example/{{ to }}"),
        ("CONSOLE", "0.0.0.0:5000"),
    ]) {
        let errors = parse_changed(name, Some(value), All).err().expect(name);
        assert!(errors.contains(&format!("variable {name}")), "{errors}");
        assert!(
            !errors.contains("hunter2") && !errors.contains(value),
            "{errors}"
        );
    }
}

#[test]
fn validation_lists_missing_variables_and_omits_no_channel() {
    let config = Loader::from_text("nuncio.toml", FILE, &|_| None)
        .load(Needs(RequiredSecrets::Available, All));
    let config = config.unwrap_or_else(|errors| panic!("{errors}"));
    let mut expected = VARIABLES.map(|(name, ..)| name);
    expected.sort_unstable();
    assert_eq!(config.unchecked_variables, expected);
    assert_eq!(config.channels.len(), 2);
}

#[test]
fn other_settings_refuse_a_variable() {
    let errors = errors_of(&MINIMAL.replace("\"at-least-once\"", "\"env:GATEWAY_POLICY\""));
    assert!(
        errors.contains("policy: \"env:NAME\" is not supported"),
        "{errors}"
    );
}
