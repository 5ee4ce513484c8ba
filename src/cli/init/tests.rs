//! The files and next steps that `nuncio init` writes.

use super::*;
use nuncio_config as config;
use nuncio_engine::intake::decode::decode;
use nuncio_engine::intake::envelope::Envelope;
use nuncio_engine::intake::prepare;
use nuncio_provider::SERVICES;

fn parse_args(line: &str) -> Result<InitArgs, clap::Error> {
    use clap::{Args as _, FromArgMatches as _};
    let command = InitArgs::augment_args(clap::Command::new("init")).no_binary_name(true);
    InitArgs::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)
}

#[test]
fn the_starter_file_is_what_the_documented_init_command_writes() {
    let args = parse_args("--provider twilio,vonage-sms,postmark,ses --no-broker").expect("valid");
    assert_eq!(starter_file(), render(&args));
}

#[test]
fn only_the_chosen_channels_are_written_and_named_in_the_next_steps() {
    #[rustfmt::skip]
    let table: [(_, &[&str], _); 4] = [
        ("twilio vonage-sms --channels codes,transactional", &["sms-codes", "sms-transactional"], "sms-transactional"),
        ("sandbox --channels codes codes", &["email-codes", "sms-codes"], "sms-codes"),
        ("ses --channels marketing", &["email-marketing"], "email-marketing"),
        ("ses --channels marketing,codes", &["email-codes", "email-marketing"], "email-codes"),
    ];
    let env = |name: &str| match name {
        "NUNCIO_DATABASE_URL" => Some("postgres://localhost/nuncio".to_owned()),
        name => (!name.starts_with("NUNCIO_")).then(|| "secret".to_owned()),
    };
    for (line, expected, example) in table {
        let args = parse_args(&format!("--no-broker --provider {line}")).expect("valid");
        let text = render(&args)
            .replace("# [intake.smtp]", "[intake.smtp]")
            .replace("# channel =", "channel =");
        let config =
            config::parse("nuncio.toml", &text, &env).unwrap_or_else(|errors| panic!("{errors}"));
        let names: BTreeSet<&str> = config.channels.iter().map(|it| &*it.name).collect();
        assert_eq!(Vec::from_iter(names), expected);
        let steps = next_steps(Path::new("nuncio.toml"), &args, &text);
        assert!(
            steps.contains(&format!("publish --channel {example} ")),
            "{steps}"
        );
        assert_eq!(steps.contains("No spare"), args.provider.len() == 1);
        assert_eq!(
            steps.contains("email-codes"),
            expected.contains(&"email-codes")
        );
    }
    assert!(parse_args("--provider twilio --channels news").is_err());
}

#[test]
fn only_sms_campaigns_at_real_vendors_get_a_rate() {
    for (line, expected) in [
        ("twilio,ses", 1),
        ("sandbox", 0),
        ("twilio --channels codes,transactional", 0),
    ] {
        let text = render(&parse_args(&format!("--provider {line}")).expect("valid"));
        assert_eq!(
            text.matches("\nrate = \"1/s\"    # EDIT").count(),
            expected,
            "{line}"
        );
    }
}

#[test]
fn a_setting_that_appears_several_times_is_explained_once() {
    let text = starter_file();
    for (part, expected) in [
        ("# Login codes or reset links.", 1),
        ("\nresend_absent = true\n", 3),
        ("# Resends a message in doubt once", 1),
        ("\nbudget = \"5000/d\"", 3),
        ("# SMS segments a day", 1),
        ("\n# regions = ", 3),
        ("# the only countries to send to", 1),
        ("\nfrom = \"shop@example.com\"    # EDIT\n", 3),
    ] {
        assert_eq!(text.matches(part).count(), expected, "{part}\n{text}");
    }
}

#[test]
fn the_suggested_dev_command_runs_the_file_that_was_written() {
    let args = parse_args("--provider twilio").expect("valid");
    for (file, command) in [
        ("nuncio.toml", "`nuncio dev`"),
        ("my shop.toml", "`nuncio dev --config 'my shop.toml'`"),
    ] {
        let steps = next_steps(Path::new(file), &args, "");
        assert!(steps.contains(command), "{steps}");
    }
}

#[test]
fn the_next_steps_name_missing_spares_receipts_and_permissions() {
    let names = ["twilio", "vonage-sms", "ses"];
    let args = InitArgs {
        provider: names.map(|name| providers::find(name).expect(name)).into(),
        channels: Vec::new(),
        regions: Vec::new(),
        time_zone: time_zone("UTC").expect("a zone"),
        no_broker: true,
        force: false,
        print: false,
    };
    let text = render(&args);
    let steps = next_steps(Path::new("nuncio.toml"), &args, &text);
    assert!(
        steps.contains("No spare on sms-marketing, email-codes, "),
        "{steps}"
    );
    assert!(steps.contains(WITHOUT_RECEIPTS));
    for output in [text, steps] {
        assert!(output.contains("ses:ApplyTrackingConfigurationOverrides"));
    }
}

#[test]
fn the_configuration_for_every_kind_loads_and_renders_a_request_on_each_channel() {
    let names = SERVICES.iter().map(|(name, _)| *name).chain([SANDBOX]);
    let all: Vec<_> = names
        .map(|name| providers::find(name).expect(name))
        .collect();
    let alone = all.iter().map(|provider| (vec![*provider], Vec::new()));
    for (provider, regions) in alone.chain([(all.clone(), vec!["GB".to_owned()])]) {
        let variables: Vec<_> = provider
            .iter()
            .flat_map(|provider| provider.variables())
            .collect();
        let env = |name: &str| match name {
            "NUNCIO_DATABASE_URL" => Some("postgres://localhost/nuncio?sslmode=disable".to_owned()),
            "NUNCIO_SUPPRESSION_KEY" => Some("k".repeat(32)),
            "NUNCIO_AMQP_URL" => Some("amqp://localhost".to_owned()),
            name => variables.contains(&name).then(|| "bk_eu1_key".to_owned()),
        };
        let no_broker = !regions.is_empty();
        let text = render(&InitArgs {
            no_broker,
            provider,
            channels: Vec::new(),
            regions,
            time_zone: time_zone("Europe/Berlin").expect("a zone"),
            force: false,
            print: false,
        });
        let with_smtp = text.replace(SMTP, &SMTP.replace("\n# ", "\n"));
        let with_smtp = with_smtp.replace("# auto_submitted", "auto_submitted");
        let with_smtp = config::parse("nuncio.toml", &with_smtp, &env).expect("valid");
        let mut providers = with_smtp.channels.iter().flat_map(|it| &it.providers);
        assert!(providers.all(|it| !it.auto_submitted), "{text}");
        assert_eq!(
            with_smtp.intake.is_some_and(|intake| intake.smtp.is_some()),
            text.contains("[channels.email-"),
        );
        let config = config::parse("nuncio.toml", &text, &env);
        let config = config.unwrap_or_else(|errors| panic!("{errors}\n{text}"));
        assert_eq!(config.warnings, [""; 0], "{text}");
        let enabled = [
            "[receipts]",
            "url = \"https://hooks",
            "[console]",
            "listen = \"127.0.0.1:8083",
        ]
        .iter()
        .fold(text.clone(), |text, line| {
            text.replace(&format!("# {line}"), line)
        });
        let enabled = config::parse("nuncio.toml", &enabled, &env).expect("valid");
        assert!(enabled.receipts.is_some() && enabled.console.is_some());
        assert_eq!(config.broker.is_enabled(), !no_broker, "{text}");
        assert!(matches!(config.channels.len(), 3 | 6 | 7), "{text}");
        assert!(config.suppression_key.len() == 1, "{text}");
        let without_key = |name: &str| env(name).filter(|_| name != "NUNCIO_SUPPRESSION_KEY");
        let keyless = config::parse("nuncio.toml", &text, &without_key).expect("valid");
        assert!(keyless.suppression_key.is_empty() && keyless.warnings.len() == 1);
        let email = config.channels.iter().filter(|it| it.kind == Kind::Email);
        let senders: BTreeSet<_> = email.map(|channel| &channel.from).collect();
        assert_eq!(senders.len() == 3, text.contains("\"brevo\""), "{text}");
        let mut numbers = BTreeSet::new();
        for channel in &config.channels {
            assert_eq!(channel.tracking, &*channel.name != "email-codes");
            if &*channel.name == "email-transactional" {
                assert!(channel.providers.iter().all(|it| it.carries_copies()));
            }
            let may_drop = channel.limits.per_recipient.is_some();
            let is_limited = ["codes", "marketing"].map(|it| channel.name.ends_with(it));
            assert_eq!(may_drop, is_limited.contains(&true), "{text}");
            let deadline = [("codes", 20), ("transactional", 60)]
                .into_iter()
                .find_map(|(name, seconds)| channel.name.ends_with(name).then_some(seconds));
            assert_eq!(channel.resends.within.map(|it| it.as_secs()), deadline);
            let is_for_codes = channel.name.ends_with("codes");
            assert_eq!(
                [channel.latest_only, channel.hide_content],
                [is_for_codes; 2]
            );
            assert_eq!(channel.resends.undelivered, deadline.is_some());
            let timer = channel.resends.undelivered_after.map(|it| it.as_secs());
            assert_eq!(timer, is_for_codes.then_some(45));
            assert!(deadline.is_some() || channel.providers.len() == 1);
            for provider in &channel.providers {
                let own = provider.find_override(&channel.overrides);
                let takes_it =
                    ["aws-sms", "infobip", "mailgun", "twilio"].contains(&&*provider.name);
                let lifetime = channel.expires_after.filter(|_| takes_it);
                assert_eq!(
                    own.and_then(|it| it.validity),
                    lifetime.map(|it| it.as_secs())
                );
                assert!(
                    channel.kind == Kind::Email || numbers.insert(channel.sender_at(provider)),
                    "{text}"
                );
            }
            let body = match channel.kind {
                Kind::Sms => r#"{"key":"k","to":"+442079460018","text":"a"}"#,
                Kind::Email => r#"{"key":"k","to":"ann@example.org","subject":"a","text":"a"}"#,
            };
            let message = decode(channel, body.as_bytes(), &Envelope::default()).expect("valid");
            let rejection = prepare::render(channel, 0, &message).err();
            assert_eq!(rejection, None, "{text}");
        }
    }
}

#[test]
fn six_channels_take_at_most_60_lines_of_settings_and_campaigns_use_the_broadcast_stream() {
    let text =
        render(&parse_args("--provider twilio postmark --no-broker --regions GB").expect("valid"));
    let settings = text
        .lines()
        .filter(|it| it.starts_with(char::is_alphabetic));
    assert!(settings.count() <= 60, "{text}");
    let env = |name: &str| Some(format!("postgres://localhost/{name}"));
    let config = config::parse("nuncio.toml", &text, &env).expect("valid");
    assert_eq!(config.channels.len(), 6);
    for channel in &config.channels {
        let stream = channel.providers[0]
            .template
            .as_json()
            .get("message_stream");
        let expected = (&*channel.name == "email-marketing").then_some("broadcast");
        assert_eq!(stream.and_then(|it| it.as_str()), expected);
    }
}

#[test]
fn the_log_is_used_wherever_listing_it_is_free() {
    for (name, is_free) in [
        ("twilio", true),
        ("postmark", true),
        ("vonage-sms", false),
        ("ses", false),
    ] {
        let table = providers::find(name)
            .expect(name)
            .table_for_campaigns()
            .text;
        assert_eq!(table.contains("\nresend_absent = true"), is_free, "{table}");
    }
}
