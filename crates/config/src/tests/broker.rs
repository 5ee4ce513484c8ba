//! Several broker hosts, and none.

use secrecy::ExposeSecret;

use super::{MINIMAL, env, errors_of, parse, parse_valid};
use crate::{Config, Loader};
use nuncio_domain::event::Destination::{Exchange, Webhook};

const DISABLED: &str = "[broker]\nenabled = false\n";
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
fn a_missing_url_is_an_error_unless_the_broker_is_disabled() {
    let outbox = "[outbox.shop]\nurl = 'postgres://localhost/shop'";
    let webhook = format!("[intake]\n{WEBHOOK}");
    let named = webhook.replace("events.webhook", "events.webhooks.shop");
    for sections in ["", "[intake]", outbox, &webhook, &named] {
        for broker in ["", "[broker]\n"] {
            let errors = without_variable(&format!("{broker}{sections}"));
            let errors = errors.err().expect("an error");
            let remedy = "NUNCIO_AMQP_URL is not set. Set it to RabbitMQ's URL. Only if you use no RabbitMQ, set `broker.enabled = false`";
            assert!(errors.contains(remedy), "{errors}");
        }
        let config = without_variable(&format!("{DISABLED}{sections}")).expect("valid");
        assert!(!config.broker.is_enabled(), "{sections}");
    }
}

#[test]
fn ledger_commands_need_no_url_and_take_the_destinations_of_events_from_the_file() {
    let env = |name: &str| env(name).filter(|_| name != "NUNCIO_AMQP_URL");
    for (broker, expected) in [(DISABLED, &[Webhook][..]), ("", &[Exchange, Webhook][..])] {
        let text = format!("{MINIMAL}{broker}[intake]\n{WEBHOOK}");
        let outline = Loader::from_text("nuncio.toml", &text, &env).outline();
        assert_eq!(outline.expect("valid").names.events, expected);
    }
}

#[test]
fn a_disabled_broker_ignores_the_variable_and_rules_out_the_exchange() {
    let disabled = format!("{MINIMAL}{DISABLED}");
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
