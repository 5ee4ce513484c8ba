//! Several broker hosts, and none.

use secrecy::ExposeSecret;

use super::{MINIMAL, env, errors_of, parse, parse_valid};
use crate::{Config, Loader};
use nuncio_domain::event::Destination::{Exchange, Webhook};

const WEBHOOK: &str = "[events.webhook]\nurl = 'https://a.example'\nsecret = 'whsec_MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0'";

fn without_variable(sections: &str) -> Result<Config, String> {
    let env = |name: &str| env(name).filter(|_| name != "NUNCIO_AMQP_URL");
    parse("nuncio.toml", &format!("{MINIMAL}\n{sections}"), &env)
        .map_err(|errors| errors.to_string())
}

#[test]
fn a_url_may_list_several_hosts() {
    let config = parse_valid(&format!(
        "{MINIMAL}[broker]\nurl = 'amqps://ann:a,b@one,two:5673/shop'"
    ));
    let urls = config.broker.urls.iter().map(ExposeSecret::expose_secret);
    assert_eq!(
        urls.collect::<Vec<_>>(),
        ["amqps://ann:a,b@one/shop", "amqps://ann:a,b@two:5673/shop"]
    );
}

#[test]
fn a_malformed_host_list_is_rejected_without_showing_the_password() {
    for (section, url, expected) in [
        ("broker", "amqp://a:hunter2@one,", "empty host"),
        ("broker", "amqp://a:hunter2@one,two:x", "is not a URL"),
        ("broker", "amqp://a:hunter2@one,amqp://two", "several URLs"),
        ("broker", "amqp://a:1,hunter2/@one", "percent-encode"),
        (
            "database",
            "postgres://a:hunter2@one,two/x",
            "several hosts",
        ),
    ] {
        let errors = errors_of(&format!("{MINIMAL}[{section}]\nurl = '{url}'"));
        assert!(errors.contains(expected), "{url}: {errors}");
        assert!(!errors.contains("hunter2"), "{errors}");
    }
}

#[test]
fn the_broker_is_optional_if_another_intake_is_configured() {
    let outbox = "[outbox.shop]\nurl = 'postgres://localhost/shop'";
    let webhook = format!("[intake]\n{WEBHOOK}");
    let named = webhook.replace("events.webhook", "events.webhooks.shop");
    for sections in ["[intake]", outbox, &webhook, &named] {
        let config = without_variable(sections).expect("valid");
        assert!(!config.broker.is_enabled(), "{sections}");
        assert_eq!(config.warnings.len(), 1, "{:?}", config.warnings);
        assert!(
            parse_valid(&format!("{MINIMAL}{sections}"))
                .broker
                .is_enabled()
        );
    }
}

#[test]
fn without_a_broker_a_webhook_is_the_only_destination_of_events() {
    let sections = format!("[intake]\n{WEBHOOK}");
    let events = without_variable(&sections).expect("valid").events;
    assert_eq!(events.expect("enabled").destinations, [Webhook]);
    let text = format!("{MINIMAL}{sections}");
    for (has_url, expected) in [(false, &[Webhook][..]), (true, &[Exchange, Webhook][..])] {
        let env = |name: &str| env(name).filter(|_| has_url || name != "NUNCIO_AMQP_URL");
        let outline = Loader::from_text("nuncio.toml", &text, &env)
            .outline()
            .expect("valid");
        assert_eq!(outline.names.events, expected);
        assert_eq!(outline.lacks_broker_url, !has_url);
    }
}

#[test]
fn a_missing_url_is_an_error_if_anything_needs_the_broker() {
    let exchange = format!("[intake]\n[events]\nexchange = 'e'\n{WEBHOOK}");
    for sections in ["", "[intake]\n[broker]", "[intake]\n[events]", &exchange] {
        let errors = without_variable(sections).err().expect("an error");
        assert!(errors.contains("NUNCIO_AMQP_URL is not set"), "{errors}");
    }
}

#[test]
fn a_disabled_broker_ignores_the_variable_and_rules_out_the_exchange() {
    let disabled = format!("{MINIMAL}[broker]\nenabled = false\n");
    let config = parse_valid(&format!("{disabled}[intake]"));
    assert!(!config.broker.is_enabled());
    assert_eq!(config.warnings, [""; 0]);
    assert_eq!(
        parse_valid(&disabled).warnings.len(),
        1,
        "there is no way in"
    );
    let errors = errors_of(&format!("{disabled}[intake]\n[events]"));
    assert!(
        errors.contains("events: the broker is disabled"),
        "{errors}"
    );
}
