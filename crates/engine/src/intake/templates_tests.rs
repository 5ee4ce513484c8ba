//! The template language: operators, escaping, languages, filters, and what must stay as in 0.5.0.

use super::*;
use crate::intake::prepare::render;
use nuncio_domain::message::unsubscribe::{MARKER, MAX_MARKERS};
use nuncio_ledger::claim::content::{hash, read_for_sending, stored};
use nuncio_rules::advice;

fn printed(expression: &str, x: Value) -> Result<String, String> {
    text(&format!("{{{{ {expression} }}}}"), x).map_err(|error| error.detail)
}

/// An email rule with these keys added or replaced.
fn rule(changes: &[(&str, &str)]) -> String {
    let mut keys = std::collections::BTreeMap::from([
        ("key", "k{{ event.id }}"),
        ("occurred_at", "{{ event.time }}"),
        ("to", "a@example.org"),
        ("subject", "s"),
    ]);
    keys.extend(changes.iter().copied());
    let lines = keys
        .iter()
        .map(|(key, value)| format!("{key} = {value:?}\n"));
    RULE.to_owned() + &lines.collect::<String>()
}

fn warnings(settings: &str, files: &[(&str, &str)]) -> Vec<String> {
    let channel = parse("email", settings, files).unwrap();
    Vec::from_iter(advice::warnings(channel.rules.as_ref().unwrap()))
}

/// The expected values are what `nuncio preview` of 0.5.0 printed. Never change them: replays would be sent again.
#[test]
fn keys_recipients_and_streams_are_those_of_0_5_0() {
    let files = [
        ("t.txt", "a"),
        ("t.de-DE.txt", "a"),
        ("t.zh.txt", "a"),
        (
            "id.txt",
            "{% macro id(n) %}{{ n * 2 ~ 'x' }}{% endmacro %}{{ id(event.n) }}",
        ),
    ];
    let by_language = "k/{{ language | default('none', true) }}";
    for (field, template, other, expected) in [
        ("key", "{{ event.s + 1 }}", None, "8"),
        (
            "key",
            "{{ event.s }}/{{ '2027-01-01' | date('%x') }}",
            None,
            "007/2027 M01 1",
        ),
        ("key", "{{ '+44' + event.s }}", None, "51"),
        ("key", "{{ ('+44') + event.s }}", None, "51"),
        ("key", "{{ event.price * 2 }}", None, "9.0"),
        (
            "key",
            "{{ event.n / 2 }}-{{ event.n // 2 }}-{{ event.n % 2 }}",
            None,
            "1.5-1-1",
        ),
        ("key", "{{ event.n ** 2 }}-{{ -event.n }}", None, "9--3"),
        ("key", "{{ event.n - event.flag }}", None, "2"),
        ("key", "{{ event.big % 7 }}", None, "2.0"),
        (
            "key",
            "{{ event.n is eq -3 }}{{ 1 if -event.n < 0 else -1 }}",
            None,
            "false1",
        ),
        ("key", "{{ event.url | e }}", None, "a&#x2f;b&#x27;c&quot;"),
        (
            "key",
            "{% autoescape true %}{{ event.url }}{% endautoescape %}",
            None,
            "a&#x2f;b&#x27;c&quot;",
        ),
        (
            "key",
            "{{ event.time | date('%a%d%b', 'UTC') }}{{ 1234.5 | amount(1, ',') }}{{ 1234567 | amount }}",
            None,
            "Sun31Jan1.234,51,234,567.00",
        ),
        ("key", "{% include 'id.txt' %}{{ event.n }}", None, "222x3"),
        (
            "key",
            "{{ data.id }}",
            Some(("data", "{'id': event.n * 10 ~ '-' ~ event.s}")),
            "101010-007",
        ),
        (
            "key",
            "k{{ event.n }}",
            Some(("when", "event.n * 1 ~ '' == '111'")),
            "k3",
        ),
        ("key", by_language, None, "k/none"),
        ("key", by_language, Some(("language", "de_de")), "k/de-de"),
        ("key", by_language, Some(("language", "zh-TW")), "k/zh"),
        ("stream", "{{ event.n * 15 ~ 'x' }}", None, "151515x"),
        (
            "stream",
            "{{ 'a' ~ event.s + event.s ~ 'b' }}",
            None,
            "a77b",
        ),
        ("stream", "{{ 'a' ~ event.n * event.s }}", None, "a21"),
        ("stream", "{{ event.n ~ 1 > 99 }}", None, "true"),
        (
            "stream",
            "s{{ language }}",
            Some(("language", "zh-Hant")),
            "szh",
        ),
        (
            "to",
            "r{{ event.n * 1 ~ '@example.org' }}",
            None,
            "r111@example.org",
        ),
        ("to", "{{ language }}x@example.org", None, "x@example.org"),
    ] {
        let mut keys = vec![
            ("template", "t"),
            ("language", "de-AT"),
            ("stream", "s"),
            ("seq", "1"),
            (field, template),
        ];
        keys.extend(other);
        let event = json!({
            "id": 1, "time": TIME, "n": 3, "s": "007", "price": "4.50", "flag": true, "big": 1e20, "url": "a/b'c\"",
        });
        let message =
            apply(&parse("email", &rule(&keys), &files).unwrap(), &event).expect(template);
        let rendered = match field {
            "key" => message.key,
            "to" => message.to,
            _ => message.stream.unwrap(),
        };
        assert_eq!(rendered, expected, "{template}");
    }
}

#[test]
fn content_is_corrected_beside_an_unchanged_key_and_check_warns() {
    let settings = rule(&[
        ("data", "{'total': event.x * 15 ~ ' EUR'}"),
        ("key", "{{ data.total }}/{{ language | length }}"),
        ("language", "de-AT"),
        ("template", "t"),
    ]);
    let files = [
        ("t.txt", "a"),
        ("t.de-DE.txt", "{{ data.total }} {{ language }}"),
    ];
    let message = apply(
        &parse("email", &settings, &files).unwrap(),
        &event(3.into()),
    )
    .unwrap();
    assert_eq!(message.key, "151515 EUR/0");
    assert_eq!(message.content.text.unwrap(), "45 EUR de-de");
    let warnings_of = |key, value| warnings(&rule(&[("text", "t"), (key, value)]), &[]).len();
    assert_eq!(warnings_of("data", "event.x * 15 ~ 'a'"), 1);
    assert_eq!(warnings_of("to", "{{ event.x * 15 ~ 'a' }}"), 1);
    assert_eq!(warnings_of("text", "{{ event.x + 15 ~ 'a' }}"), 1);
    assert_eq!(warnings_of("to", "{{ (event.x * 15) ~ 'a' }}"), 0);
    assert_eq!(warnings_of("text", "{{ event.x * 15 ~ 'a' }}"), 0);
}

#[test]
fn an_event_with_a_new_time_still_equals_the_html_that_0_5_0_stored() {
    let channel = channel("email", &email("html = '<p>{{ event.x }}</p>'"));
    let current = apply(&channel, &event("a/'\"".into())).unwrap().content;
    let mut released = current.clone();
    released.event_time = Some(chrono::DateTime::UNIX_EPOCH);
    released.html = Some("<p>a&#x2f;&#x27;&quot;</p>".into());
    assert!(released.has_same_fields(&current));
    released.html = Some("<p>b&#x2f;&#x27;&quot;</p>".into());
    assert!(!released.has_same_fields(&current));
}

#[test]
fn operators_give_the_right_value_or_an_error() {
    for (expression, x, expected) in [
        ("event.x * 15 ~ ' EUR'", json!(3), Ok("45 EUR")),
        ("'€' ~ event.x / 2 ~ '!'", json!("3"), Ok("€1.5!")),
        ("(event.x - '2.50') | amount", json!("10.00"), Ok("7.50")),
        ("-event.x | abs", json!("4"), Ok("4")),
        (
            "event.x // 2 ~ event.x % 2 ~ event.x ** 2",
            json!("7"),
            Ok("3149"),
        ),
        (
            "1 if -event.x in [-2] and event.x is ne -2 else -1",
            json!("2"),
            Ok("1"),
        ),
        ("event.x.in - 1", json!({"in": "3"}), Ok("2")),
        ("'+44' ~ event.x", json!("07"), Ok("+4407")),
        ("(event.x | default('+0')) + 1", json!(null), Ok("1")),
        ("(2 if event.x == '+44' else 3) + 1", json!("+44"), Ok("3")),
        ("event.x | trim('+') + 1", json!("+5"), Ok("6")),
        ("event.x + 1", json!("+5"), Ok("6")),
        ("event.x > '+4'", json!("+5"), Ok("true")),
        (
            "event.x + 1 ~ ' EUR'",
            json!(3),
            Err("`event.x + 1 ~ ' EUR'` would join"),
        ),
        ("event.x ~ '.' ~ 50 > 100", json!(3), Err("add parentheses")),
        (
            "-event.x - 1",
            json!("a"),
            Err("`-event.x - 1` uses an operator that needs numbers"),
        ),
        ("event.x - 1", json!(null), Err("missing field or null")),
    ] {
        match (printed(expression, x), expected) {
            (Ok(text), Ok(expected)) => assert_eq!(text, expected, "{expression}"),
            (Err(error), Err(expected)) => assert!(error.contains(expected), "{error}"),
            (result, _) => panic!("{expression}: {result:?}"),
        }
    }
}

#[test]
fn a_skip_rule_that_subtracts_from_null_quarantines_as_in_0_5_0() {
    for operation in ["X - 1", "1 - X", "-X", "X // 2", "X % 2", "X ** 2"] {
        for field in ["event.x", "event.missing"] {
            let when = operation.replace('X', field);
            let rules = format!("{RULE}when = '{when} == 0'\nskip = true\n") + &email("text = 't'");
            let error = apply(&channel("email", &rules), &event(Value::Null)).expect_err(&when);
            assert_eq!(error.reason, "render_failed", "{when}");
        }
    }
}

/// An expression on the variables `a` to `d`.
fn generated(rng: &mut fastrand::Rng, depth: u8) -> String {
    const OPERATORS: [&str; 14] = [
        "+", "-", "*", "*", "/", "//", "%", "**", "~", "~", "<", ">=", "==", "or",
    ];
    let mut expression = String::new();
    for index in 0..rng.u8(1..=4) {
        if index > 0 {
            expression += &format!(" {} ", OPERATORS[rng.usize(..OPERATORS.len())]);
        }
        let sign = if rng.u8(..6) == 0 { "-" } else { "" };
        let operand = match rng.u8(..9) {
            0 if depth > 0 => format!("({})", generated(rng, depth - 1)),
            1 if depth > 0 => format!("[{}][0]", generated(rng, depth - 1)),
            2 => rng.u8(..4).to_string(),
            3 => "1.5".to_owned(),
            4 => "(event.x.a * 1) | abs".to_owned(),
            _ => format!("event.x.{}", rng.char('a'..='d')),
        };
        expression += &format!("{sign}{operand}");
    }
    expression
}

fn has_join_inside_brackets(expression: &str) -> bool {
    let mut depth = 0;
    expression.chars().any(|character| {
        depth += i32::from("([".contains(character)) - i32::from(")]".contains(character));
        character == '~' && depth > 0
    })
}

#[test]
fn generated_expressions_equal_plain_minijinja_or_fail() {
    use nuncio_rules::templates::Templates;
    use nuncio_rules::{FieldTemplate, Rule, RuleAction, Rules};

    let numbers = [
        ("a", 3.into()),
        ("b", (-2).into()),
        ("c", 15.into()),
        ("d", minijinja::Value::from(2.5)),
    ];
    let context = minijinja::context! { event => minijinja::context! { x => minijinja::Value::from_pairs(numbers) } };
    let events = [
        json!({"a": 3, "b": -2, "c": 15, "d": 2.5}),
        json!({"a": "3", "b": "-2", "c": "15", "d": "2.5"}),
    ];
    let [as_numbers, as_strings] = events.map(|x| event(x).to_string());
    let (plain, mut rng, mut equal) = (
        minijinja::Environment::new(),
        fastrand::Rng::with_seed(83),
        0,
    );
    for _ in 0..2000 {
        let expression = generated(&mut rng, 2);
        let source = format!("{{{{ {expression} }}}}");
        let mut templates = Templates::new(0);
        templates
            .add("t.txt", source.clone(), &|_| Ok(String::new()))
            .unwrap();
        let rules = Rules {
            rules: vec![Rule {
                location: String::new(),
                when: None,
                data: None,
                action: RuleAction::Send,
                objects: None,
                fields: vec![("text".into(), FieldTemplate::Text("t.txt".into()))],
                language: None,
                files: Default::default(),
            }],
            templates,
            event_headers: Vec::new(),
            vars: None,
            kind: nuncio_domain::message::notification::Kind::Email,
            region: None,
        };
        let ours = |event: &str| {
            let message: Value =
                serde_json::from_slice(&rules.render(event.as_bytes(), None, false).ok()?.json)
                    .unwrap();
            Some(message["text"].as_str()?.to_lowercase())
        };
        let expected = plain
            .render_str(&source, context.clone())
            .ok()
            .map(|text| text.to_lowercase());
        let has = |operators: &[&str]| operators.iter().any(|it| expression.contains(it));
        // A string from `(a ~ b)` counts as a number here, where Jinja would repeat it or compare it as text.
        if has_join_inside_brackets(&expression) {
            continue;
        }
        let rendered = ours(&as_numbers);
        assert!(
            rendered.is_none() || rendered == expected,
            "{expression}: {rendered:?}, not {expected:?}"
        );
        // Booleans, mixed operators and inexact floats fail. Plain arithmetic must not.
        let is_arithmetic = !(has(&["<", ">", "==", "**"]) || has(&["~"]) && has(&[" + ", " - "]));
        assert!(
            !is_arithmetic || rendered == expected,
            "{expression}: {rendered:?}, not {expected:?}"
        );
        // `==` and `or` do not convert.
        if !has(&["==", " or "]) {
            assert_eq!(ours(&as_strings), rendered, "{expression}");
        }
        equal += usize::from(rendered.is_some());
    }
    assert!(equal > 1000, "{equal}");
}

/// The expected values are Jinja2's.
#[test]
fn html_is_escaped_as_in_jinja2() {
    const ESCAPED: &str = "/&#39;&#34;&lt;&amp;";
    for (expression, expected) in [
        ("event.x", "X"),
        ("event.x | e", "X"),
        ("event.x | e | e", "X"),
        ("'<i>' | safe ~ event.x", "<i>X"),
        ("'<i>%s' | safe | format(event.x)", "<i>X"),
        ("'<i>_' | safe | replace('_', event.x)", "<i>X"),
        ("event.x | replace('_', '<br>' | safe)", "X"),
        ("['<i>' | safe, event.x] | join(event.x)", "<i>XX"),
        ("'&#x2f;&quot;' | safe", "&#x2f;&quot;"),
    ] {
        let channel = channel(
            "email",
            &email(&format!("html = \"{{{{ {expression} }}}}\"")),
        );
        let html = apply(&channel, &event("/'\"<&".into()))
            .unwrap()
            .content
            .html;
        assert_eq!(
            html.unwrap(),
            expected.replace('X', ESCAPED),
            "{expression}"
        );
    }
}

#[test]
fn a_language_falls_back_to_a_sibling_region_but_never_to_another_script() {
    for (tag, available, expected) in [
        ("de-AT", "de_DE", "de-de"),
        ("de-AT", "de de-DE", "de"),
        ("de-AT", "de-CH de-DE de-LU", "de-de"),
        ("de-AT", "de-CH de-LU", "de-ch"),
        ("de", "de de-DE", "de"),
        ("de_DE.UTF-8", "de de-DE", "de-de"),
        ("de-DE-u-co-phonebk", "de", "de"),
        ("de-formal", "de de-formal", "de-formal"),
        ("pt", "pt-AO pt-BR", "pt-br"),
        ("zh-HK", "zh-CN zh-TW", "zh-tw"),
        ("zh-Hant", "zh zh-TW", "zh-tw"),
        ("zh-SG", "zh-Hans zh-Hant", "zh-hans"),
        ("zh-TW", "zh zh-CN", ""),
        ("zh", "zh-TW", ""),
        ("sr-Latn-RS", "sr", ""),
        ("sr_RS@latin", "sr sr-Latn", "sr-latn"),
        ("nl", "de", ""),
        ("und", "en", ""),
    ] {
        let names = Vec::from_iter(available.split(' ').map(|tag| format!("t.{tag}.txt")));
        let files = names.iter().map(String::as_str).chain(["t.txt"]);
        let files = Vec::from_iter(files.map(|name| (name, "[{{ language }}]")));
        let channel = parse(
            "email",
            &email("template = 't'\nlanguage = '{{ event.x }}'"),
            &files,
        );
        let text = apply(&channel.unwrap(), &event(tag.into()))
            .unwrap()
            .content
            .text;
        assert_eq!(
            text.unwrap(),
            format!("[{expected}]"),
            "{tag} in {available}"
        );
    }
}

#[test]
fn dates_and_amounts_follow_the_locale() {
    let (time, amount) = ("'2026-12-31T14:30:00Z'", "12345678.5");
    for (value, filter, locale, expected) in [
        (
            time,
            "date('%A, %-d. %B', 'Europe/Berlin'",
            "de",
            "Donnerstag, 31. Dezember",
        ),
        (time, "date('%^a %b %%B %p', 'UTC'", "de-XX", "DO Dez %B PM"),
        (
            time,
            "date('%A %B', 'Pacific/Kiritimati'",
            "de_AT",
            "Freitag Jänner",
        ),
        (time, "date('%p%-I', 'UTC'", "ja", "午後2"),
        ("'2027-01-01'", "date('%x %%x'", "de", "01.01.2027 %x"),
        (
            time,
            "date('%c', 'UTC'",
            "de",
            "Do 31 Dez 2026 14:30:00 UTC",
        ),
        (time, "date('%X %r', 'UTC'", "de", "14:30:00 14:30:00"),
        (
            time,
            "date('%x %X', 'UTC'",
            "en-US",
            "12/31/2026 02:30:00 PM",
        ),
        (time, "date('%x', 'UTC'", "ja", "2026年12月31日"),
        (time, "date('%x', 'UTC'", "th", "31/12/2026"),
        (
            time,
            "date('%x, %c', 'UTC'",
            "xx",
            "2026-12-31, 2026-12-31 14:30:00",
        ),
        (
            "'2027-03-01'",
            "date('%-d %B, %OB'",
            "pl",
            "1 marca, marzec",
        ),
        ("'2027-03-01'", "date('%B'", "sr", "март"),
        ("'2027-03-01'", "date('%B'", "sr-Latn", "mart"),
        ("'2027-03-01'", "date('%a'", "zh-Hant-CN", "一"),
        ("'2027-03-01'", "date('%B'", "no", "mars"),
        ("'2027-03-01'", "date('%B'", "az-Cyrl", "March"),
        ("'2027-03-01'", "date('%B'", "", "March"),
        (amount, "amount(2", "de", "12.345.678,50"),
        (amount, "amount(2", "de-CH", "12’345’678.50"),
        (amount, "amount(0", "fr", "12\u{202f}345\u{202f}679"),
        (amount, "amount(2, ',', ' '", "fr", "12 345 678,50"),
        (amount, "amount(2, '.'", "de", "12,345,678.50"),
        (amount, "amount(2", "en-IN", "1,23,45,678.50"),
        (amount, "amount(2", "xx", "12,345,678.50"),
    ] {
        let printed = printed(
            &format!("{value} | {filter}, locale=event.x)"),
            locale.into(),
        );
        assert_eq!(printed.as_deref(), Ok(expected), "{filter} {locale}");
    }
}

#[test]
fn check_suggests_a_locale_where_another_language_would_print_english() {
    for (file, expression, is_suggested) in [
        ("t.de.txt", "event.x | date('%-d. %B', 'UTC')", true),
        ("t.de.txt", "event.x | date('%A', event.zone)", true),
        ("t.de.txt", "event.x | amount", true),
        (
            "t.de.txt",
            "event.x | date('%B', 'UTC', locale='de')",
            false,
        ),
        ("t.de.txt", "event.x | amount(locale=language)", false),
        ("t.de.txt", "event.x | date('%d.%m. %%B', 'UTC')", false),
        ("t.de.txt", "event.x | amount(2, ',')", false),
        ("t.ja.txt", "event.x | amount", false),
        ("t.en-GB.txt", "event.x | date('%B', 'UTC')", false),
    ] {
        let source = format!("\n{{{{ {expression} }}}}");
        let found = warnings(
            &email("template = 't'"),
            &[("t.txt", &source), (file, &source)],
        );
        assert_eq!(
            found.len(),
            usize::from(is_suggested),
            "{expression}: {found:?}"
        );
        let is_helpful =
            |text: &String| text.starts_with("t.de.txt:2: `") && text.ends_with("locale='de'");
        assert!(found.iter().all(is_helpful), "{found:?}");
    }
}

/// The expected values are those of Jinja2 and of `sha256sum`.
#[test]
fn truncate_and_sha256_give_the_usual_results() {
    let words = "föö bar baz qux";
    for (filter, x, expected) in [
        ("truncate", json!(words), Some(words)),
        ("truncate(11)", json!(words), Some(words)),
        ("truncate(9)", json!(words), Some("föö...")),
        ("truncate(9, true)", json!(words), Some("föö ba...")),
        (
            "truncate(11, false, '…', 0)",
            json!(words),
            Some("föö bar…"),
        ),
        (
            "truncate(length=9, killwords=true, end='', leeway=0)",
            json!(words),
            Some("föö bar b"),
        ),
        ("truncate(2)", json!(words), None),
        ("truncate(size=9)", json!(words), None),
        ("truncate(9)", json!(null), None),
        (
            "sha256",
            json!("abc"),
            Some("ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
        ),
        (
            "sha256",
            json!(42),
            Some("73475cb40a568e8da8a045ced110137e159f890ac4da883b6b17dc651b3a8049"),
        ),
        ("sha256", json!(" "), None),
        ("sha256", json!(null), None),
    ] {
        let printed = printed(&format!("event.x | {filter}"), x);
        assert_eq!(printed.as_deref().ok(), expected, "{filter}: {printed:?}");
    }
}

#[test]
fn a_key_may_be_a_slice_or_a_hash() {
    for (key, expected) in [
        ("k/{{ event.x[6:] }}", "k/42"),
        ("{{ (event.x[6:] | sha256)[:8] }}", "73475cb4"),
    ] {
        let channel = channel("email", &rule(&[("key", key), ("text", "t")]));
        assert_eq!(
            apply(&channel, &event("order:42".into())).unwrap().key,
            expected
        );
    }
}

#[test]
fn vars_reach_every_field_but_those_that_make_the_key() {
    let with_vars = |keys: &[(&str, &str)]| format!("vars.brand = 'acme'\n{}", rule(keys));
    let settings = with_vars(&[
        ("when", "vars.brand"),
        ("to", "{{ vars.brand }}@example.org"),
        ("text", "{{ vars.brand }}"),
    ]);
    let message = apply(&channel("email", &settings), &event(1.into())).unwrap();
    assert_eq!(
        (&*message.to, message.content.text.as_deref()),
        ("acme@example.org", Some("acme"))
    );
    let files = [("t.txt", "a"), ("brand.txt", "{{ vars.brand }}")];
    for (key, value) in [
        ("key", "{{ event.id }}{{ vars.brand }}"),
        ("occurred_at", "{{ vars.brand }}"),
        ("data", "vars.brand"),
        ("language", "{{ vars.brand }}"),
    ] {
        let errors = parse(
            "email",
            &with_vars(&[("template", "t"), (key, value)]),
            &files,
        )
        .err();
        assert!(
            errors
                .expect(key)
                .contains(&format!("{key}: cannot read `vars`"))
        );
    }
    // Neither of these shows in the configuration.
    for key in [
        "{{ event.id }}{% include 'brand.txt' %}",
        "{{ event.id }}{{ vars.brand[1:] }}",
    ] {
        let channel = parse(
            "email",
            &with_vars(&[("template", "t"), ("key", key)]),
            &files,
        );
        let error = apply(&channel.unwrap(), &event(1.into())).unwrap_err();
        assert_eq!(error.field.as_deref(), Some("key"));
    }
}

#[test]
fn mistakes_in_templates_are_configuration_errors() {
    for (key, template, expected) in [
        ("to", "{{ '+44' + event.x }}", "join strings with `~`"),
        ("text", "{{ event.x + '+1' }}", "join strings with `~`"),
        ("text", "{{ ('+44') + event.x }}", "join strings"),
        ("text", "{{ event.x + (('+1')) }}", "join strings"),
        ("to", "{{ ('+44' if event.x else 0) + 1 }}", "join strings"),
        ("to", "{{ (0 if event.x else '+44') + 1 }}", "join strings"),
        ("html", MARKER, "write `{{ unsubscribe_url }}`"),
        ("when", "'+44' + event.x == 1", "join strings with `~`"),
        (
            "text",
            "{{ event.x | amount(locale='german') }}",
            "no data for the locale",
        ),
        (
            "text",
            "{{ event.x | date('%B', 'Berlin', locale='de') }}",
            "not an IANA time zone",
        ),
        ("text", "{{ vars.brand }}", "there is no variable"),
        ("subject", "{{ unsubscribe_url }}", "there is no variable"),
    ] {
        let errors = parse("email", &rule(&[("text", "t"), (key, template)]), &[]).err();
        let errors = errors.expect(template);
        assert!(errors.contains(expected), "{errors}");
    }
}

fn finished(changes: Value) -> Result<Notification, Rejection> {
    let mut message = json!({"key": "k", "to": "ann@example.org", "subject": MARKER, "text": format!("Stop: {MARKER}")});
    for (name, value) in changes.as_object().unwrap() {
        message[name] = value.clone();
    }
    apply(&channel("email", "from = 'shop@example.com'"), &message)
}

/// The request for a notification as the ledger returns it.
fn request(mut notification: Notification) -> Value {
    let files = notification.content.attachments.clone();
    notification.content = read_for_sending(&stored(&notification.content)).0;
    notification.content.attachments = files;
    let (_, request) = render(
        &channel("email", "from = 'shop@example.com'"),
        0,
        &notification,
    )
    .unwrap();
    serde_json::from_slice(&request.body).unwrap()
}

#[test]
fn the_unsubscribe_marker_becomes_the_headers_link_in_text_and_html_only() {
    let link = "https://example.org/u?a=1&b=2";
    let footer = "Stop: {{ unsubscribe_url }}";
    let settings = rule(&[
        ("text", footer),
        ("html", footer),
        ("subject", MARKER),
        ("unsubscribe", link),
    ]);
    let from_rule = apply(&channel("email", &settings), &event(1.into())).unwrap();
    let header = json!({"list-unsubscribe": format!("<mailto:stop@example.org>, <{link}>")});
    let from_producer =
        finished(json!({"html": format!("Stop: {MARKER}"), "headers": header})).unwrap();
    for request in [from_rule, from_producer].map(request) {
        assert_eq!(request["TextBody"], format!("Stop: {link}"));
        assert_eq!(
            request["HtmlBody"],
            "Stop: https://example.org/u?a=1&amp;b=2"
        );
        assert_eq!(request["Subject"], MARKER);
    }
}

#[test]
fn an_events_own_text_never_becomes_the_unsubscribe_link() {
    let (link, inert) = ("https://example.org/u", MARKER.to_lowercase());
    for (template, x) in [
        ("{{ event.x }}", json!(MARKER)),
        ("{{ event.x }}", json!(MARKER.replace('_', "_\0"))),
        ("{{ event.x | upper }}", json!(inert)),
        (
            "{{ event.x[0] }}{{ event.x[1] }}",
            json!(MARKER.split_at(6)),
        ),
    ] {
        assert_eq!(text(template, x.clone()).unwrap(), inert, "without a link");
        let body = template.to_owned() + " {{ unsubscribe_url }}";
        let settings = rule(&[("text", &body), ("html", &body), ("unsubscribe", link)]);
        let request = request(apply(&channel("email", &settings), &event(x)).unwrap());
        for field in ["TextBody", "HtmlBody"] {
            assert_eq!(request[field], format!("{inert} {link}"), "{template}");
        }
    }
}

#[test]
fn a_marker_inside_another_url_makes_no_link() {
    let (link, comment) = (
        "https://example.org/u",
        format!("https://example.net/?u={MARKER}"),
    );
    assert_eq!(
        request(finished(json!({"text": comment})).unwrap())["TextBody"],
        comment
    );

    let text = format!("{comment} {MARKER}");
    let with_footer = finished(json!({"text": text, "unsubscribe": link})).unwrap();
    let mut released = with_footer.content.clone();
    released.text = Some(text);
    assert!(released.has_same_fields(&with_footer.content));
    assert_eq!(
        request(with_footer)["TextBody"],
        format!("{} {link}", comment.to_lowercase())
    );
}

#[test]
fn a_marker_after_a_scheme_becomes_the_link_and_is_stored_as_in_0_7_0() {
    let (link, body) = ("https://example.org/u", format!("https://{MARKER}"));
    let email = finished(json!({"text": body, "unsubscribe": link})).unwrap();
    assert_eq!(email.content.text.as_ref(), Some(&body));
    let mut stored_earlier = email.clone();
    stored_earlier.content.extended = None;
    assert_eq!(stored_earlier.content.compared(), email.content.compared());
    assert_eq!(request(stored_earlier)["TextBody"], body);
    assert_eq!(request(email)["TextBody"], link);
    assert_eq!(
        request(finished(json!({"text": body})).unwrap())["TextBody"],
        body
    );

    let settings = rule(&[
        ("text", "{{ event.x }} https://{{ unsubscribe_url }}"),
        ("unsubscribe", link),
    ]);
    let rendered = apply(&channel("email", &settings), &event(json!(MARKER))).unwrap();
    assert_eq!(
        request(rendered)["TextBody"],
        format!("{} {link}", MARKER.to_lowercase())
    );
}

#[test]
fn a_marker_without_a_link_stays_text_over_smtp_unless_the_channel_has_a_category() {
    let message =
        json!({"key": "k", "to": "ann@example.org", "subject": "s", "text": MARKER}).to_string();
    let envelope = Envelope {
        smtp_recipients: vec!["ann@example.org".into()],
        ..Envelope::default()
    };
    let read = |settings| decode(&channel("email", settings), message.as_bytes(), &envelope);
    assert_eq!(request(read("").unwrap())["TextBody"], MARKER);
    assert_eq!(read("category = 'news'").unwrap_err().reason, "bad_content");
}

#[test]
fn no_comparison_sees_the_unsubscribe_link() {
    let [first, second] = ["https://example.org/1", "https://example.org/2"]
        .map(|link| finished(json!({"unsubscribe": link})).unwrap().content);
    assert!(first.has_same_fields(&second));
    assert_eq!(
        hash("ann@example.org", &first),
        hash("ann@example.org", &second)
    );
}

#[test]
fn a_marker_without_a_link_is_refused() {
    let too_many =
        json!({"unsubscribe": "https://example.org/u", "text": MARKER.repeat(MAX_MARKERS + 1)});
    let sms = json!({"key": "k", "to": "+442079460018", "text": MARKER});
    for result in [
        finished(json!({})),
        finished(json!({"headers": {"List-Unsubscribe": "<javascript:x>"}})),
        finished(too_many),
        apply(&channel("sms", ""), &sms),
        apply(
            &channel("email", &email("html = '{{ unsubscribe_url }}'")),
            &event(1.into()),
        ),
    ] {
        let error = result.unwrap_err();
        assert_eq!(
            (error.reason, error.field.as_deref()),
            ("bad_content", Some("unsubscribe"))
        );
    }
}

#[test]
fn a_marker_is_replaced_only_in_a_row_that_is_stored_with_its_flag() {
    let mut notification = finished(json!({"unsubscribe": "https://example.org/u"})).unwrap();
    let row: Value = serde_json::from_slice(&stored(&notification.content)).unwrap();
    assert_eq!(row["extended"]["has_unsubscribe_marker"], true);
    notification.content.extended = None;
    assert_eq!(request(notification)["TextBody"], format!("Stop: {MARKER}"));
}
