//! What an offline check says about rules, with and without samples.

use crate::check::CheckReport;
use nuncio_config as config;

const RULE: &str = "[[channels.c.rules]]\nkey = 'k/{{ event.id }}'\noccurred_at = '{{ event.time }}'\n\
    to = 'ann@example.org'\nsubject = 's'\ntemplate = 'mail'\n";
const LANGUAGE: &str = "language = '{{ event.locale }}'\n";
const SAMPLE: &str = "[[channels.c.samples]]\nfile = 'event.json'\n";
const EVENT: &str = r#"{"id": 42, "time": "2027-01-31T08:30:00Z", "locale": "de-AT"}"#;
const LAYOUT: &str = "<h1>Shop</h1>{% block content %}{% endblock %}";

/// `settings` continue the table of the email channel `c`.
fn check(settings: &str, files: &[(&str, &str)]) -> Result<CheckReport, String> {
    let channel = "providers.p = { kind = 'postmark', server_token = 't' }\n\
        [channels.c]\nkind = 'email'\npolicy = 'at-most-once'\nproviders = ['p']\nfrom = 'shop@example.com'\n";
    check_channel(&format!("{channel}{settings}"), files)
}

fn check_channel(channel: &str, files: &[(&str, &str)]) -> Result<CheckReport, String> {
    let directory = std::env::temp_dir().join(format!("nuncio-samples-{}", uuid::Uuid::new_v4()));
    std::fs::create_dir(&directory).unwrap();
    for (name, text) in [("event.json", EVENT), ("layout.html", LAYOUT)]
        .iter()
        .chain(files)
    {
        std::fs::write(directory.join(name), text).unwrap();
    }
    let text = format!(
        "broker.url = 'amqp://localhost'\ndatabase.url = 'postgres://localhost/nuncio'\n{channel}"
    );
    let file = directory.join("nuncio.toml");
    let report = config::parse(file.to_str().unwrap(), &text, &|_| None).map(|config| {
        let mut report = CheckReport {
            ok: true,
            ..CheckReport::default()
        };
        super::check(&config, &mut report);
        report
    });
    std::fs::remove_dir_all(directory).unwrap();
    report.map_err(|errors| errors.to_string())
}

#[track_caller]
fn assert_warnings(report: &CheckReport, expected: &[&str]) {
    let warnings = &report.warnings;
    let matches = warnings
        .iter()
        .zip(expected)
        .all(|(line, part)| line.contains(part));
    assert!(
        matches && warnings.len() == expected.len(),
        "{warnings:#?}, not {expected:?}"
    );
}

#[test]
fn a_sample_must_render_in_every_language() {
    let settings = format!("{RULE}{LANGUAGE}{SAMPLE}");
    let run = |default, german, french| {
        let files = [
            ("mail.txt", default),
            ("mail.de.txt", german),
            ("mail.fr.txt", french),
        ];
        check(&settings, &files).unwrap()
    };
    let report = run("Hello", "Hallo", "Salut");
    assert!(report.ok);
    assert_warnings(&report, &[]);
    assert_eq!(
        report.tests[0].what,
        "the sample nuncio.toml:16 (channels.c.samples[1]), sent by nuncio.toml:9 (channels.c.rules[1]) in de; \
         also renders in the default language, fr"
    );
    let typo = "{{ event.di }}";
    for (report, file) in [
        (run(typo, "Hallo", "Salut"), "mail.txt:1: `event.di`"),
        (run("Hello", typo, "Salut"), "mail.de.txt:1: `event.di`"),
        (run("Hello", "Hallo", typo), "mail.fr.txt:1: `event.di`"),
    ] {
        let error = report.tests[0].error.clone().unwrap_or_default();
        assert!(!report.ok && error.contains(file), "{error}, not {file}");
        assert_warnings(&report, &[]);
    }
}

#[test]
fn a_sample_must_have_its_expected_result_and_unreached_rules_are_named() {
    let rules = format!(
        "event_headers = ['X-Type']\n\
         [[channels.c.rules]]\nwhen = \"routing_key == 'test'\"\nskip = true\n\
         [[channels.c.rules]]\nwhen = \"event_headers['x-type'] == 'off' or cloudevent.type == 'off'\"\n\
         key = 'k/{{{{ event.id }}}}'\ncancel = true\n{RULE}{SAMPLE}"
    );
    #[rustfmt::skip]
    let table: [(_, Result<[_; 2], _>); 7] = [
        ("", Ok(["rules[1]", "rules[2]"])),
        ("routing_key = 'test'\nexpect = 'skipped'", Ok(["rules[2]", "rules[3]"])),
        ("headers.X-TYPE = 'off'\nexpect = 'cancelled'", Ok(["rules[1]", "rules[3]"])),
        ("headers = { x-type = 'on', 'cloudEvents:type' = 'off' }\nexpect = 'cancelled'", Ok(["rules[1]", "rules[3]"])),
        ("routing_key = 'test'", Err("expected to be sent, but it would be skipped by nuncio.toml:10")),
        ("expect = 'skipped'", Err("expected to be skipped, but it would be sent by nuncio.toml:17")),
        ("[[channels.c.samples]]\nfile = 'absent.json'", Err("absent.json: cannot be read")),
    ];
    for (more, expected) in table {
        let report = check(&format!("{rules}{more}"), &[("mail.txt", "Hello")]).unwrap();
        let error = report.tests.iter().find_map(|test| test.error.clone());
        assert_eq!(report.ok, expected.is_ok(), "{more}: {error:?}");
        match expected {
            Ok(unreached) => assert_warnings(&report, &unreached),
            Err(part) => assert!(error.as_ref().unwrap().contains(part), "{error:?}"),
        }
    }
}

#[test]
fn a_sample_must_arrive_be_within_the_regions_and_have_its_expected_text() {
    let bind = "bind = [{ exchange = 'shop', routing_key = 'order.*' }]";
    let fanout = "bind = [{ exchange = 'shop', routing_key = '' }]";
    #[rustfmt::skip]
    let table = [
        (bind, "routing_key = 'order.paid'", None),
        (bind, "routing_key = 'c'", None),
        (bind, "", None),
        (bind, "routing_key = 'test'\nexpect = 'skipped'", None),
        (fanout, "routing_key = 'invoice.paid'", None),
        (bind, "routing_key = 'invoice.paid'", Some("matches the routing key \"invoice.paid\"")),
        ("regions = ['GB']", "", None),
        ("regions = ['FR']", "", Some("`regions` of this channel excludes GB")),
        ("", "expect_text = \"Order 42\\n\"", None),
        ("", "expect_text = 'Order 43'", Some("would be sent: \"Order 42\"")),
        ("", "expect_text = ['Order 42', 'Auftrag 42']", Some("`expect_text` differs")),
    ];
    for (settings, more, expected) in table {
        let channel = format!(
            "providers.p = {{ kind = 'twilio', account_sid = 'AC0123456789abcdef0123456789abcdef', secret = 't' }}\n\
             [channels.c]\nkind = 'sms'\npolicy = 'at-most-once'\nproviders = ['p']\nfrom = '+15005550006'\n{settings}\n\
             [[channels.c.rules]]\nwhen = \"routing_key == 'test'\"\nskip = true\n\
             [[channels.c.rules]]\nkey = 'k/{{{{ event.id }}}}'\noccurred_at = '{{{{ event.time }}}}'\n\
             to = '+442079460018'\ntext = 'Order {{{{ event.id }}}}'\n{SAMPLE}{more}"
        );
        let report = check_channel(&channel, &[]).unwrap();
        let error = report.tests[0].error.clone().unwrap_or_default();
        assert_eq!(report.ok, expected.is_none(), "{settings} {more}: {error}");
        assert!(error.contains(expected.unwrap_or_default()), "{error}");
    }
}

#[test]
fn a_binding_matches_as_in_a_topic_exchange() {
    for (pattern, key, expected) in [
        ("order.paid", "order.paid", true),
        ("order.paid", "order.Paid", false),
        ("order", "order.paid", false),
        ("order.*", "order", false),
        ("vehicle.*", "vehicle.17.zone", false),
        ("vehicle.*.zone", "vehicle.17.zone", true),
        ("vehicle.1*", "vehicle.17", false),
        ("order.#", "order", true),
        ("#.zone", "vehicle.17.zone", true),
        ("#.zone", "vehicle.zone.17", false),
    ] {
        let [words, key_words] = [pattern, key].map(|it| Vec::from_iter(it.split('.')));
        assert_eq!(
            super::matches_topic(&words, &key_words),
            expected,
            "{pattern} {key}"
        );
    }
}

#[test]
fn samples_need_rules_and_only_headers_that_rules_see() {
    for (settings, problem) in [
        (SAMPLE.to_owned(), "needs `rules`"),
        (
            format!("{RULE}{SAMPLE}headers.x-type = 'a'"),
            "add it to the channel's `event_headers`",
        ),
        (
            format!("{RULE}{SAMPLE}expect = 'send'"),
            "expected \"sent\"",
        ),
        (
            format!("{RULE}{SAMPLE}expect = 'skipped'\nexpect_text = 'Hello'"),
            "needs expect = \"sent\"",
        ),
    ] {
        let errors = check(&settings, &[("mail.txt", "Hello")]).err().unwrap();
        assert!(errors.contains(problem), "{errors}");
    }
}

#[test]
fn a_block_that_no_layout_shows_is_a_warning() {
    let middle = "{% extends 'layout.html' %}{% block content %}{% block inner %}{% endblock %}{% endblock %}";
    let (either, other) = (
        "{% if event.id %}{% extends 'layout.html' %}{% else %}{% extends 'other.html' %}{% endif %}",
        "{{ self.title() }}",
    );
    let extends = "{% extends 'layout.html' %}";
    #[rustfmt::skip]
    let table: [(_, _, &[&str]); 6] = [
        (extends, "content", &[]),
        (extends, "contnet", &["mail.html: its layout never shows the block `contnet`, did you mean `content`?"]),
        ("{% extends 'middle.html' %}", "inner", &[]),
        (extends, "inner", &["`inner`"]),
        (either, "title", &[]),
        ("", "alone", &[]),
    ];
    for (start, block, expected) in table {
        let mail = format!("{start}{{% block {block} %}}Hello{{% endblock %}}");
        let files = [
            ("mail.html", &*mail),
            ("middle.html", middle),
            ("other.html", other),
        ];
        let report = check(RULE, &files).unwrap();
        assert!(report.ok);
        assert_warnings(
            &report,
            &[&["add [[channels.c.samples]]"][..], expected].concat(),
        );
    }
}

#[test]
fn a_file_that_no_rule_can_choose_is_a_warning() {
    let first = format!("{RULE}when = 'event.french'\nlanguage = 'fr'\n");
    #[rustfmt::skip]
    let table: [(_, &[&str]); 4] = [
        (format!("{RULE}{LANGUAGE}"), &[]),
        (RULE.to_owned(), &["mail.de.txt is never chosen", "mail.fr.txt is never chosen"]),
        (format!("{RULE}language = 'de-AT'\n"), &["mail.fr.txt is never chosen"]),
        (format!("{first}{RULE}language = 'de'\n"), &[]),
    ];
    for (rules, expected) in table {
        let files = [
            ("mail.txt", "Hello"),
            ("mail.de.txt", "Hallo"),
            ("mail.fr.txt", "Salut"),
        ];
        let report = check(&rules, &files).unwrap();
        assert_warnings(
            &report,
            &[&["its rules are untested"][..], expected].concat(),
        );
    }
}
