//! Valid and invalid configuration files.

mod broker;
mod channels;
mod environment;
mod intake;
mod keys;
mod purposes;
mod secrets;

use std::time::Duration;

use secrecy::ExposeSecret;

use super::*;
use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::resends::Resends;
use nuncio_domain::send::schedule::Schedule;
use nuncio_provider::SERVICES;
use nuncio_provider::guarantees::describe_capability;

fn env(name: &str) -> Option<String> {
    match name {
        "NUNCIO_DATABASE_URL" => {
            Some("postgres://nuncio:secret@db/nuncio?sslmode=verify-full".into())
        }
        "NUNCIO_AMQP_URL" => Some("amqp://nuncio:secret@mq:5672/%2f".into()),
        "NUNCIO_SUPPRESSION_KEY" => Some("k".repeat(32)),
        "EMPTY" => Some(String::new()),
        "TWO_LINES" => Some("one\ntwo".into()),
        _ if name.starts_with("GATEWAY_") => Some("t0ken".into()),
        _ => None,
    }
}

fn parse_valid(text: &str) -> Config {
    parse("nuncio.toml", text, &env).unwrap_or_else(|errors| panic!("{errors}"))
}

fn errors_of(text: &str) -> String {
    parse("nuncio.toml", text, &env)
        .err()
        .map(|errors| errors.to_string())
        .expect("errors")
}

/// The minimal configuration.
const MINIMAL: &str = r#"
[channels.sms]
kind = "sms"
policy = "at-least-once"
providers = ["gateway"]

[providers.gateway]
kind = "http"

[providers.gateway.send]
url = "https://gateway.example/send"
json = { to = "{{ to }}", text = "{{ text }}" }

[[providers.gateway.send.answers]]
id = "$.id"
means = "accepted"
"#;

#[test]
fn a_minimal_configuration_gets_every_default() {
    let config = parse_valid(MINIMAL);
    assert_eq!(
        config.database.url.expose_secret(),
        "postgres://nuncio:secret@db/nuncio?sslmode=verify-full"
    );
    assert_eq!(
        (config.database.pool, config.database.pgbouncer),
        (4, false)
    );
    assert_eq!(
        config.broker.urls[0].expose_secret(),
        "amqp://nuncio:secret@mq:5672/%2f"
    );
    assert_eq!(
        (config.broker.prefetch, config.broker.exchange.as_str()),
        (1000, "nuncio")
    );
    assert_eq!(config.http.listen.to_string(), "127.0.0.1:8080");
    assert_eq!(config.resolver.every, Duration::from_secs(5));
    assert_eq!(
        (config.resolver.batch, config.resolver.max_resends),
        (200, 100)
    );
    assert_eq!(config.shutdown_grace, Duration::from_secs(25));
    assert_eq!(config.log.format, LogFormat::Text);
    assert!(config.warnings.is_empty());

    let channel = &config.channels[0];
    assert_eq!(
        (&*channel.name, channel.kind, channel.policy),
        ("sms", Kind::Sms, Policy::AtLeastOnce)
    );
    assert_eq!(
        (
            channel.queue.as_str(),
            channel.quorum,
            channel.delivery_limit
        ),
        ("nuncio.sms", true, None)
    );
    assert_eq!((channel.concurrency, channel.max_sends), (64, 20));
    assert_eq!(
        channel.providers[0].request_timeout,
        Duration::from_secs(24)
    );
    assert_eq!(channel.lease, Duration::from_secs(44));
    let schedule = Schedule {
        longest_refused: Duration::from_mins(1),
        ..Schedule::DEFAULT
    };
    assert_eq!(channel.schedule, schedule);
    assert_eq!(channel.resends, Resends::DEFAULT);
    assert_eq!(channel.resolve_within, Duration::from_hours(1));
    assert_eq!(
        (channel.expires_after, channel.from.as_deref()),
        (None, None)
    );
    assert_eq!(channel.providers[0].adapter.capability(), Capability::NONE);
}

#[test]
fn the_examples_load() {
    let config = parse_valid(include_str!("../../../../examples/nuncio.toml"));
    assert_eq!(
        config.channels.iter().map(|c| &*c.name).collect::<Vec<_>>(),
        ["sms", "sms-otp"]
    );
    assert_eq!(
        config.channels[1].expires_after,
        Some(Duration::from_mins(10))
    );
    assert!(config.warnings.is_empty());
    parse_valid(include_str!("../../../../examples/compose.toml"));
    parse_valid(include_str!("../../../../examples/mailpit.toml"));
    let kannel =
        include_str!("../../../../examples/kannel.toml").replace("env:KANNEL", "env:GATEWAY");
    assert!(parse_valid(&kannel).warnings.is_empty());
}

#[test]
fn every_service_has_an_example_that_loads() {
    let manual = nuncio_test_files::read("docs/reference/providers.md");
    let blocks = manual.split("```toml\n").skip(1);
    let mut kinds = vec!["http"];
    for block in blocks.filter_map(|rest| rest.split("```").next()) {
        let named = |before: &str| {
            let rest = block.split(before).nth(1);
            let name = rest.and_then(|rest| rest.split([']', '"']).next());
            name.unwrap_or_else(|| panic!("{before} in {block}"))
        };
        let (name, kind) = (named("[providers."), named("kind = \""));
        let service = SERVICES.iter().find(|(name, _)| *name == kind);
        let (kind, service) = service.unwrap_or_else(|| panic!("{kind} is no service"));
        let text = format!(
            "[receipts]\nurl = \"https://hooks.example.com\"\n\
             [channels.c]\nkind = \"{}\"\npolicy = \"at-most-once\"\nproviders = [\"{name}\"]\n{block}",
            service.carries[0]
        );
        let env = |name: &str| env(name).or_else(|| secret(name));
        let config = parse("nuncio.toml", &text, &env).unwrap_or_else(|errors| panic!("{errors}"));
        let capability = config.channels[0].providers[0].adapter.capability();
        assert_eq!(Some(capability), service.capability, "{kind}");
        kinds.push(kind);
    }
    let known: Vec<_> = SERVICES.iter().map(|(name, _)| *name).collect();
    kinds.sort_unstable();
    assert_eq!(kinds, known, "each service once, and the list in its order");
}

/// Secrets whose format is validated.
fn secret(name: &str) -> Option<String> {
    Some(match name {
        "SENDGRID_VERIFICATION_KEY" => "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEzlL8mrhA7HI+uFRvR7vKWK5d/MKHuL0tMLEOW1N0kVxVNkHeMwT4jEmLXuWEjUDjQ2fvWFVjlCCyyg3c9S4yuQ==".into(),
        "BIRD_API_KEY" => "bk_eu1_key".into(),
        "BIRD_SIGNING_SECRET" | "RESEND_SIGNING_SECRET" => "whsec_c2VjcmV0".into(),
        name => name.to_lowercase(),
    })
}

#[test]
fn every_gateway_in_the_manual_loads() {
    let manual = nuncio_test_files::read("docs/guides/http-provider.md");
    let blocks = manual
        .split("```toml\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next());
    let gateways: Vec<_> = blocks
        .filter(|block| block.contains("kind = \"http\""))
        .collect();
    assert!(gateways.len() >= 3);
    for gateway in gateways {
        let name = gateway
            .split("[providers.")
            .nth(1)
            .and_then(|rest| rest.split(']').next())
            .expect("name");
        parse_valid(&format!(
            "[channels.sms]\nkind = \"sms\"\npolicy = \"at-most-once\"\nproviders = [\"{name}\"]\n{gateway}"
        ));
    }
}

#[test]
fn every_error_is_reported_with_its_location() {
    let text = include_str!("../wrong.toml");
    // The list of kinds grows with every service.
    let known: Vec<_> = SERVICES
        .iter()
        .map(|(name, _)| format!("{name:?}"))
        .collect();
    let (last, others) = known.split_last().expect("there are services");
    let known = format!("{} or {last}", others.join(", "));
    let expected = include_str!("../wrong.txt").replace("EVERY KIND", &known);
    assert_eq!(errors_of(text), expected.trim_end());
}

#[test]
fn a_syntax_error_has_its_location() {
    assert_eq!(
        errors_of("[channels.sms]\nkind = sms\n"),
        "nuncio.toml:2:8: invalid TOML: invalid TOML value, did you mean to use a quoted string?\n1 error in the configuration"
    );
    for text in [
        "[",
        "a = 1\na = 2",
        "=",
        "a.b = 1\n[a]\nb = 2",
        "\u{0}",
        "x = \"\\q\"",
        "a.b = 1\n[[a]]",
        "[[a]]\n[a.b]\n[[a.b]]",
        "[a]\n[[a]]",
    ] {
        assert!(errors_of(text).contains("error"), "{text:?}");
    }
}

#[test]
fn a_missing_file_is_an_error_without_a_line() {
    let shown = load(Path::new("/nowhere/nuncio.toml"), &env)
        .err()
        .map(|errors| errors.to_string());
    assert_eq!(
        shown.as_deref(),
        Some(
            "/nowhere/nuncio.toml: cannot be read: No such file or directory (os error 2)\n1 error in the configuration"
        )
    );
}

#[test]
fn an_empty_file_reports_what_is_required() {
    let nothing = parse("nuncio.toml", "", &|_| None)
        .err()
        .map(|errors| errors.to_string());
    assert_eq!(
        nothing.as_deref(),
        Some(
            "nuncio.toml:1:1: broker: is missing, and the environment variable NUNCIO_AMQP_URL is not set. Set it to RabbitMQ's URL. Only if you use no RabbitMQ, set `broker.enabled = false`\n\
             nuncio.toml:1:1: channels: at least one channel is required, such as [channels.sms]\n\
             nuncio.toml:1:1: database: is missing, and the environment variable NUNCIO_DATABASE_URL is not set\n\
             3 errors in the configuration"
        )
    );
}

#[test]
fn no_secret_is_ever_shown() {
    let text = MINIMAL.replace(
        "kind = \"http\"",
        "kind = \"http\"\nauth = { bearer = \"env:TWO_LINES\" }",
    ) + "\n[database]\nurl = \"mysql://user:hunter2@db\"\n[broker]\nurl = \"hunter2\"\n";
    let shown = errors_of(&text);
    assert!(
        !shown.contains("hunter2") && !shown.contains("two"),
        "{shown}"
    );
    assert!(
        shown.contains("database.url: is not a URL that begins with postgres:// or postgresql://"),
        "{shown}"
    );
    assert!(
        shown.contains("auth.bearer: the secret has a character that is invalid in a header"),
        "{shown}"
    );
}

#[test]
fn an_unused_provider_is_a_warning() {
    let spare = MINIMAL
        .split("[providers.gateway]")
        .nth(1)
        .map(|rest| rest.replace("gateway", "spare"));
    let config = parse_valid(&format!(
        "{MINIMAL}[providers.spare]{}",
        spare.unwrap_or_default()
    ));
    assert_eq!(
        config.warnings,
        ["providers.spare is not used by any channel"]
    );
}

#[test]
fn plain_http_to_a_remote_host_must_be_allowed() {
    let at = |url: &str, more: &str| {
        MINIMAL
            .replace("https://gateway.example/send", url)
            .replace("kind = \"http\"", &format!("kind = \"http\"\n{more}"))
    };
    for url in [
        "http://127.0.0.1:8025/send",
        "http://[::1]/send",
        "http://localhost/x",
        "http://a.localhost/",
    ] {
        parse_valid(&at(url, ""));
    }
    for url in [
        "http://gateway.example/send",
        "http://10.0.0.7/send",
        "http://localhost.example/",
    ] {
        assert!(
            errors_of(&at(url, "")).contains("plain http:// exposes credentials"),
            "{url}"
        );
        parse_valid(&at(url, "allow_plain_http = true"));
    }
}

#[test]
fn a_capability_is_described() {
    let config = parse_valid(include_str!("../../../../examples/nuncio.toml"));
    let capability = config.channels[1].providers[0].adapter.capability();
    assert_eq!(
        describe_capability(&capability, Policy::AtMostOnce, false),
        [
            "replay for 1d, exact lookup (settle 5m, kept 30d), no receipts",
            "in doubt: replays, then looks up, then at-most-once parks it for an operator"
        ]
    );
    assert_eq!(
        describe_capability(&Capability::NONE, Policy::AtLeastOnce, false),
        [
            "no dedupe, no lookup, no receipts",
            "in doubt: at-least-once resends it and counts a possible duplicate"
        ]
    );
}

#[test]
fn retention_must_outlast_the_latest_duplicate() {
    let keep = |text: &str| {
        parse_valid(&format!("{MINIMAL}{text}"))
            .retention
            .keep
            .as_secs()
            / 86_400
    };
    assert_eq!(keep(""), 90);
    assert_eq!(keep("[retention]\nkeep = \"75d\""), 75);
    let short = "[retention]\nkeep = \"7d\"\nreplay_horizon = \"2d\"\nqueue_ttl = \"1d\"\ndead_letter_age = \"3d\"";
    assert_eq!(keep(short), 7);
    let detail = errors_of(&format!("{MINIMAL}{}", short.replace("\"3d\"", "\"73h\"")));
    assert!(
        detail.contains(
            "retention.keep: 7d is too short: a message can arrive again after 145h (replay_horizon 2d + \
             queue_ttl 1d + dead_letter_age 73h), and would be sent twice. Set it to 169h or more"
        ),
        "{detail}"
    );
    // The defaults count as well.
    assert!(errors_of(&format!("{MINIMAL}[retention]\nkeep = \"74d\"")).contains("queue_ttl 14d"));
}

#[test]
fn ledger_commands_need_no_other_secret_but_report_every_other_error() {
    let text = r#"
        [suppression]
        key = "env:NOT_SET"
        [receipts]
        url = "https://hooks.example.com"
        [channels.otp]
        kind = "sms"
        policy = "at-most-once"
        providers = ["bird", "gateway"]
        queue = "codes"
        [channels.sms]
        kind = "sms"
        policy = "at-most-once"
        providers = ["gateway"]
        [providers.bird]
        kind = "bird"
        api_key = "env:NOT_SET"
        receipts = { secret = "" }
        [providers.gateway]
        kind = "http"
        auth = { query = { key = "env:NOT_SET" } }
        [providers.gateway.send]
        url = "https://gateway.example/send"
        form = { to = "{{ to }}", password = "env:NOT_SET" }
        [[providers.gateway.send.answers]]
        id = "$.id"
        means = "accepted"
    "#;
    let env = |name: &str| (name == "NUNCIO_DATABASE_URL").then(|| "postgres://db/nuncio".into());
    let read = |text: &str| Loader::from_text("nuncio.toml", text, &env).outline();
    let outline = read(text).unwrap_or_else(|errors| panic!("{errors}"));
    let names = &outline.names;
    let channels = names.channels.iter().map(|(name, channel)| {
        let providers = names.providers_of(name).join("+");
        format!("{name} {} {providers}", channel.queue)
    });
    assert_eq!(
        channels.collect::<Vec<_>>(),
        ["otp codes bird+gateway", "sms nuncio.sms gateway"]
    );
    assert_eq!(names.provider_names(), ["bird", "gateway"]);
    assert!(outline.suppression_key.is_empty());

    let error = read(&text.replace("queue =", "quene =")).err();
    let error = error.expect("a mistake").to_string();
    assert!(
        error.contains("unknown key, did you mean `queue`?\n1 error"),
        "{error}"
    );
    let nowhere = Loader::from_text("nuncio.toml", text, &|_| None)
        .outline()
        .err();
    let nowhere = nowhere.expect("no database").to_string();
    assert!(
        nowhere.contains("NUNCIO_DATABASE_URL is not set\n1 error"),
        "{nowhere}"
    );
}

#[test]
fn invisible_characters_are_removed_from_a_sender() {
    let channel = |kind: &str, from: &str| {
        let line = format!("kind = \"{kind}\"\nfrom = \"{from}\"");
        MINIMAL.replacen("kind = \"sms\"", &line, 1)
    };
    let from = |kind: &str, from: &str| parse_valid(&channel(kind, from)).channels[0].from.clone();
    let copied = from("sms", "\\u202A+15005550006\\u202C ");
    assert_eq!(copied.as_deref(), Some("+15005550006"));
    let copied = from("email", "\\uFEFFDesk <desk\\u200B@b.example>");
    assert_eq!(copied.as_deref(), Some("Desk <desk@b.example>"));
    for (sender, expected) in [
        ("\\u200B", "from: has no visible character"),
        (
            "${SMS_SENDER}",
            "from: has a placeholder that was not filled in",
        ),
        (
            "env:SMS_SENDER",
            "from: the environment variable SMS_SENDER is not set",
        ),
    ] {
        let text = errors_of(&channel("sms", sender));
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_url_with_a_placeholder_that_was_not_filled_in_is_refused() {
    let text =
        format!("{MINIMAL}[database]\nurl = \"postgres://nuncio:${{PGPASSWORD}}@db/nuncio\"\n");
    assert!(errors_of(&text).contains("database.url: has a placeholder that was not filled in"));
    let env = |name: &str| match name {
        "NUNCIO_AMQP_URL" => Some("amqp://nuncio:${MQ_PASSWORD}@mq".into()),
        name => env(name),
    };
    let detail = parse("nuncio.toml", MINIMAL, &env).err().expect("errors");
    assert!(
        detail
            .to_string()
            .contains("broker: NUNCIO_AMQP_URL has a placeholder"),
        "{detail}"
    );
}

#[test]
fn other_senders_cannot_have_a_sender_of_that_provider() {
    let with = |channel: &str, provider: &str| {
        let others = "other_senders = [\"44 20 7946 0000\"]";
        let text = MINIMAL.replace("kind = \"sms\"", &format!("kind = \"sms\"\n{channel}"));
        text.replace(
            "kind = \"http\"",
            &format!("kind = \"http\"\n{others}\n{provider}"),
        )
    };
    let (declared, another) = ("from = \"+442079460000\"", "from = \"+442079460001\"");
    for text in [with(declared, ""), with(another, declared)] {
        assert!(errors_of(&text).contains("only senders of other applications"));
    }
    parse_valid(&with(another, ""));
    parse_valid(&with(declared, another));
}

#[test]
fn stop_keywords_are_normalized_and_cannot_be_empty_or_opt_in() {
    let with = |list: &str| format!("[suppression]\nstop_keywords = {list}\n{MINIMAL}");
    let config = parse_valid(&with(r#"["Stopp", "no más"]"#));
    assert_eq!(config.consent_rules().stop_keywords, ["STOPP", "NO MÁS"]);
    assert!(errors_of(&with(r#"["start"]"#)).contains("START opts in"));
    assert!(errors_of(&with(r#"["!"]"#)).contains("needs a letter"));
}

#[test]
fn a_tolerant_loader_keeps_the_names_and_fails_only_if_the_database_is_in_question() {
    let after = |lines: &str| format!("{MINIMAL}{lines}");
    let in_channel = |line: &str| MINIMAL.replace("policy", &format!("{line}\npolicy"));
    #[rustfmt::skip]
    let table = [
        (in_channel("form = 'env:SMS_FROM'"), true),
        (MINIMAL.replace("policy", "polcy"), true),
        (MINIMAL.replace("kind", "knd"), true),
        (after("[channels.database]\nkind = 'fax'"), true),
        (after("[chanels.other]\nkind = 'sms'"), true),
        (after("[database]\nurl = 'postgres://localhost/own'\n[log]\nformat = 1"), true),
        (after("[database]\nulr = 'env:OWN'"), false),
        (after("[database]\nurl = 'env:UNSET'"), false),
        (after("[Databse]\nhost = 'own'"), false),
        (after("[ledger]\nurl = 'file:/run/own'"), false),
        (after("database.url = 'env:OWN'"), false),
        (in_channel("url = 'env:OWN'"), false),
        (in_channel("ledger = 'postgresql://localhost/own'"), false),
        (format!("database_url = 'env:OWN'{MINIMAL}"), false),
        (in_channel("from = 'unclosed"), false),
    ];
    for (text, is_tolerated) in table {
        let has_warned = std::cell::Cell::new(false);
        let loader = Loader::from_text("nuncio.toml", &text, &env);
        assert!(loader.outline().is_err(), "{text}");
        let outline = loader.tolerant(&|_| has_warned.set(true)).outline();
        assert_eq!(
            [outline.is_ok(), has_warned.get()],
            [is_tolerated; 2],
            "{text}"
        );
        if let Ok(Outline { names, .. }) = outline {
            assert_eq!(names.providers_of("sms"), ["gateway"], "{text}");
        }
    }
}
