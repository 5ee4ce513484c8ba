//! Lists of secrets, and validation without secrets.

use super::*;

const FILE: &str = r#"
suppression.key = "env:KEY"
outbox.shop.url = "file:/absent/shop"
receipts.url = "https://hooks.example.com"
events.webhook = { url = "https://shop.example.com", secret = ["env:WEBHOOK", "whsec_b2xk"] }
broker.prefetch = 10
[channels.mail]
kind = "email"
policy = "at-most-once"
providers = ["grid"]
from = "shop@example.com"
resolve_within = "1d"
[providers.grid]
kind = "sendgrid"
api_key = "env:GRID"
receipts = { secret = "env:GRID_PUBLIC" }
[providers.bird]
kind = "bird"
api_key = "env:BIRD"
receipts = { secret = "env:BIRD_WEBHOOK" }
"#;

fn without_secrets(text: &str, env: Env<'_>) -> Result<Config, String> {
    Loader::from_text("nuncio.toml", text, env)
        .load(Needs(RequiredSecrets::Available, UsedSettings::All))
        .map_err(|it| it.to_string())
}

#[test]
fn missing_secrets_are_listed_and_no_section_is_omitted() {
    let config = without_secrets(FILE, &|_| None).unwrap_or_else(|errors| panic!("{errors}"));
    assert_eq!(
        config.unchecked_secrets.join(" "),
        "env:BIRD env:BIRD_WEBHOOK env:GRID env:GRID_PUBLIC env:KEY env:NUNCIO_AMQP_URL env:NUNCIO_DATABASE_URL \
         env:WEBHOOK file:/absent/shop"
    );
    assert!(config.suppression_key.len() == 1 && config.broker.is_enabled());
    assert!(config.outboxes.len() == 1 && config.events.is_some_and(|it| it.webhooks.len() == 1));
    for provider in config.providers {
        assert!(
            provider
                .adapter
                .capability()
                .receipts
                .settle_within()
                .is_some()
        );
    }
}

#[test]
fn available_secrets_and_other_keys_are_validated_without_the_missing_secrets() {
    let env = |name: &str| (name == "BAD").then(|| "bad!".to_owned());
    for (right, wrong, expected) in [
        ("env:KEY", "env:BAD", "at least 32 characters"),
        ("env:GRID_PUBLIC", "env:BAD", "verification key"),
        ("whsec_b2xk", "whsec_!", "base64"),
        ("file:/absent/shop", "file:shop", "absolute path"),
        ("env:WEBHOOK", "${WEBHOOK}", "placeholder"),
        ("prefetch = 10", "prefetch = 0", "broker.prefetch"),
        ("\"env:BIRD_WEBHOOK\"", "[]", "must not be empty"),
        ("\"env:BIRD\"", "[\"a\", \"b\"]", "expected a string"),
    ] {
        let error = without_secrets(&FILE.replace(right, wrong), &env).err();
        let error = error.unwrap_or_else(|| panic!("{wrong} was accepted"));
        assert!(error.contains(expected), "{wrong}: {error}");
    }
}

#[test]
fn a_gateway_cannot_send_with_a_list_of_secrets() {
    let error = errors_of("[providers.p]\nkind = \"http\"\nauth.bearer = [\"a\", \"b\"]");
    assert!(error.contains("lists are only for `receipts`"), "{error}");
}

#[test]
fn key_optional_excuses_only_an_unset_variable_of_the_suppression_key() {
    let optional = format!("suppression.key_optional = true{FILE}");
    for (text, value, is_error) in [
        (optional.clone(), None, false),
        (optional.clone(), Some(""), true),
        (optional.clone(), Some("short"), true),
        (optional.replace("env:KEY", "env:${KEY}"), None, true),
        (optional.replace("env:KEY", "file:/absent/key"), None, true),
        (FILE.to_owned(), None, true),
    ] {
        let env = |name: &str| value.filter(|_| name == "KEY").map(str::to_owned);
        let errors = parse("nuncio.toml", &text, &env)
            .err()
            .map(|errors| errors.to_string());
        let errors = errors.unwrap_or_default();
        assert_eq!(errors.contains("suppression.key"), is_error, "{errors}");
        assert!(errors.contains("GRID is not set"), "{errors}");
    }
}

#[test]
fn ledger_commands_tolerate_mistakes_in_what_they_do_not_load() {
    let env = |name: &str| (name == "NUNCIO_DATABASE_URL").then(|| "postgres://db/nuncio".into());
    let token = format!("sha256 = \"{}\"", "0".repeat(64));
    let (channel, provider) = ("resolve_within = \"1d\"", "api_key = \"env:GRID\"");
    let after = |line: &str, more: &str| FILE.replace(line, &format!("{line}\n{more}"));
    for text in [
        FILE.to_owned(),
        FILE.replace("env:GRID\"", "file:relative\""),
        FILE.replace("env:GRID\"", "${GRID}\""),
        after(
            channel,
            "rules = [{ template = 'absent', to = '{{', typo = 1 }]",
        ),
        after(provider, "other_senders = ['shop@example.com']"),
        after(provider, "from = 'ACME'"),
        format!("{FILE}[intake.tokens.shop]\n{token}\nchannels = ['mail']"),
        format!("{FILE}[intake.smtp]\nchannel = 'mail'"),
    ] {
        let outline = Loader::from_text("nuncio.toml", &text, &env).outline();
        let names = outline.unwrap_or_else(|errors| panic!("{errors}")).names;
        assert_eq!(names.channels["mail"].policy, Policy::AtMostOnce);
        assert_eq!(names.providers_of("mail"), ["grid"]);
        assert!(names.providers["grid"].has_receipts);
        assert_eq!(names.outboxes, ["shop"]);
        assert_eq!(names.events.len(), 2);
    }
}
