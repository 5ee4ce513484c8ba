//! Valid and invalid channels.

use super::*;

#[test]
fn a_channel_lists_its_providers_in_order_without_duplicates() {
    let second = MINIMAL
        .split_once("[providers.gateway]")
        .map(|(_, gateway)| {
            format!("[providers.spare]{gateway}").replace("gateway.send", "spare.send")
        })
        .expect("a provider");
    let with = |providers: &str| {
        let text = MINIMAL.replacen("[\"gateway\"]", providers, 1);
        format!("{text}\n{second}")
    };
    let config = parse_valid(&with("[\"spare\", \"gateway\"]"));
    let names = config.channels[0].providers.iter().map(|p| &*p.name);
    assert_eq!(names.collect::<Vec<_>>(), ["spare", "gateway"]);
    for (providers, expected) in [
        (
            "\"gateway\"",
            "expected an array of names, such as [\"gateway\"], found a string",
        ),
        ("[]", "needs at least one name"),
        ("[\"spare\", \"spare\"]", "spare is listed twice"),
        (
            "[\"spare\", \"spear\"]",
            "there is no [providers.spear], did you mean `spare`?",
        ),
    ] {
        let detail = errors_of(&with(providers));
        assert!(detail.contains(expected), "{detail}");
    }
}

#[test]
fn an_sms_channel_has_a_region_and_a_limit_of_segments() {
    let channel = |line: &str| {
        let line = format!("kind = \"sms\"\n{line}");
        MINIMAL.replacen("kind = \"sms\"", &line, 1)
    };
    let config = parse_valid(&channel("default_region = \"GB\"\nmax_segments = 3"));
    let sms = &config.channels[0];
    assert_eq!(
        sms.default_region
            .and_then(|it| it.national())
            .map(|r| r.to_string())
            .as_deref(),
        Some("GB")
    );
    assert_eq!(sms.max_segments, 3);
    for same in ["uk", "UK", "gb"] {
        let config = parse_valid(&channel(&format!("default_region = \"{same}\"")));
        assert_eq!(config.channels[0].default_region, sms.default_region);
    }
    let least = &parse_valid(MINIMAL).channels[0];
    assert_eq!((least.default_region, least.max_segments), (None, 10));
    for (line, expected) in [
        (
            "default_region = \"England\"",
            "expected a two-letter region code, such as \"GB\"",
        ),
        ("default_region = 44", "expected a string"),
        ("max_segments = 0", "expected 1 to 255"),
        ("max_segments = 256", "expected 1 to 255"),
    ] {
        let text = errors_of(&channel(line));
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn an_email_channel_has_one_sender_and_no_sms_settings() {
    let channel = |line: &str| {
        let line = format!("kind = \"email\"\n{line}");
        MINIMAL.replacen("kind = \"sms\"", &line, 1)
    };
    let config = parse_valid(&channel("from = \"Desk <desk@BÜCHER.example>\""));
    assert_eq!(
        config.channels[0].from.as_deref(),
        Some("Desk <desk@xn--bcher-kva.example>")
    );
    for (line, expected) in [
        (
            "from = \"Desk\"",
            "channels.sms.from: is not a single email address",
        ),
        (
            "from = \"a@b.example, c@d.example\"",
            "channels.sms.from: is not a single email address",
        ),
        ("from = \"=?utf-8?q?a?= <a@b.example>\"", "an encoded word"),
        (
            "from = \"jörg@b.example\"",
            "non-ASCII letters before the @",
        ),
        (
            "default_region = \"GB\"",
            "only applies to channels of kind \"sms\"",
        ),
        (
            "max_segments = 3",
            "only applies to channels of kind \"sms\"",
        ),
    ] {
        let text = errors_of(&channel(line));
        assert!(text.contains(expected), "{text}");
    }
    let takes = channel("from = \"jörg@b.example\"").replacen(
        "kind = \"http\"",
        "kind = \"http\"\nsmtputf8 = true",
        1,
    );
    assert!(parse_valid(&takes).channels[0].smtputf8());
}

#[test]
fn only_the_strict_order_has_a_gap_timeout() {
    let with =
        |lines: &str| MINIMAL.replace("[channels.sms]\n", &format!("[channels.sms]\n{lines}\n"));
    let ordering = |lines: &str| parse_valid(&with(lines)).channels[0].ordering;
    let strict = |seconds| {
        let gap_timeout = Duration::from_secs(seconds);
        Some(Ordering::Strict { gap_timeout })
    };
    assert_eq!(ordering(""), None);
    assert_eq!(ordering("ordering = \"latest\""), Some(Ordering::Latest));
    assert_eq!(ordering("ordering = \"strict\""), strict(600));
    assert_eq!(
        ordering("ordering = \"strict\"\ngap_timeout = \"5s\""),
        strict(5)
    );
    for lines in [
        "gap_timeout = \"5s\"",
        "ordering = \"latest\"\ngap_timeout = \"5s\"",
    ] {
        let output = errors_of(&with(lines));
        assert!(
            output.contains("gap_timeout: only applies to ordering = \"strict\""),
            "{output}"
        );
    }
}

#[test]
fn the_worst_case_number_of_copies_is_described() {
    let of = |more: &str| {
        let text = MINIMAL.replace(
            "\n[providers.gateway]",
            &format!("{more}\n[providers.gateway]"),
        );
        let config = parse_valid(&text);
        let channel = &config.channels[0];
        (max_copies(channel), describe_copies(channel).join("; "))
    };
    let worst = |copies: &str| format!("worst case: {copies} of a notification per recipient");
    let (copies, description) = of("");
    assert_eq!(copies, 4);
    assert_eq!(
        description,
        worst("4 copies")
            + " (the first, and 3 sent while in doubt); resends with gateway: after 10s, 70s, 430s in doubt"
    );
    let (copies, description) = of("max_sends = 2\n");
    assert_eq!(copies, 2);
    assert_eq!(
        description,
        worst("2 copies") + " (limited by max_sends); resends with gateway: after 10s in doubt"
    );
    let one = (1, worst("one copy"));
    assert_eq!(of("max_possible_duplicates = 0\n"), one);
    let once = MINIMAL.replace("at-least-once", "at-most-once");
    assert_eq!(max_copies(&parse_valid(&once).channels[0]), 1);

    let known = MINIMAL.replace(
        "kind = \"http\"\n",
        "kind = \"http\"\ndedupe = { kind = \"replay\", window = \"1d\" }\n",
    );
    let known = known.replace(
        "text = \"{{ text }}\"",
        "text = \"{{ text }}\", key = \"{{ send_key }}\"",
    );
    let description = describe_copies(&parse_valid(&known).channels[0]);
    assert_eq!(
        description[1],
        "usually one with gateway: it deduplicates requests for 1d"
    );
}

#[test]
fn a_log_that_settles_after_the_deadline_is_not_said_to_prevent_copies() {
    for (settings, deadline, log_helps) in [
        (
            "resend.within = \"20s\"\nexpires_after = \"1h\"",
            "20s",
            false,
        ),
        (
            "resend.within = \"1h\"\nexpires_after = \"4m\"",
            "2m",
            false,
        ),
        ("expires_after = \"1h\"", "30m", true),
    ] {
        let config = parse_valid(&format!(
            "[channels.mail]\nkind = \"email\"\npolicy = \"at-least-once\"\nproviders = [\"p\"]\n\
             from = \"shop@example.org\"\n{settings}\n\
             [providers.p]\nkind = \"postmark\"\nserver_token = \"token\"\nsettle = \"5m\""
        ));
        let text = describe_copies(&config.channels[0]).join("; ");
        assert!(
            text.contains(&format!("about {deadline} in doubt")),
            "{text}"
        );
        assert_eq!(text.contains("usually one"), log_helps, "{text}");
    }
}

#[test]
fn a_resend_deadline_needs_a_channel_that_can_resend() {
    const POLICY: &str = "policy = \"at-least-once\"";
    let file = MINIMAL.replace(POLICY, &format!("{POLICY}\nresend.within = \"20s\""));
    let resends = parse_valid(&file).channels[0].resends;
    assert_eq!(resends.within, Some(Duration::from_secs(20)));
    assert!(errors_of(&file.replace("20s", "0s")).contains("longer than zero"));
    for (policy, obstacle) in [
        ("", "policy = \"at-most-once\""),
        (POLICY, "max_possible_duplicates = 0"),
        (POLICY, "max_sends = 1"),
    ] {
        let errors = errors_of(&file.replace(POLICY, &format!("{policy}\n{obstacle}")));
        let cause = format!("resend.within: a channel with {obstacle} never resends");
        assert!(errors.contains(&cause), "{errors}");
    }
}

#[test]
fn resend_keys_that_could_have_no_effect_or_lose_messages_are_errors() {
    const POLICY: &str = "policy = \"at-least-once\"";
    let keys = "resend = { undelivered = true, undelivered_after = \"45s\" }";
    let file = MINIMAL.replace(
        POLICY,
        &format!("{POLICY}\nexpires_after = \"10m\"\n{keys}"),
    );
    let resends = parse_valid(&file).channels[0].resends;
    assert!(resends.undelivered);
    assert_eq!(resends.undelivered_after, Some(Duration::from_secs(45)));
    for (from, to, expected) in [
        ("at-least", "at-most", "undelivered: a channel with"),
        ("at-least", "at-most", "undelivered_after: a channel with"),
        ("10m", "45s", "undelivered_after: must be shorter"),
    ] {
        let errors = errors_of(&file.replace(from, to));
        assert!(errors.contains(expected), "{errors}");
    }
}

#[test]
fn a_protection_that_is_always_on_accepts_true_and_refuses_false_with_its_remedy() {
    let in_channel = |keys: &str| MINIMAL.replacen("policy =", &format!("{keys}\npolicy ="), 1);
    let in_table = |table: &str| format!("{MINIMAL}\n{table}");
    for (text, remedy) in [
        (in_channel("strict_rules = FLAG"), "a `default`"),
        (
            in_channel("purpose = 'transactional'\nstrict_rules = FLAG"),
            "a `default`",
        ),
        (
            in_table("[suppression]\nstrict_import = FLAG"),
            "`--where` or `--all-rows`",
        ),
        (
            in_table("[intake]\nlocal_only = FLAG"),
            "`nuncio token NAME`",
        ),
    ] {
        parse_valid(&text.replace("FLAG", "true"));
        let errors = errors_of(&text.replace("FLAG", "false"));
        assert!(
            errors.contains("can no longer be turned off") && errors.contains(remedy),
            "{errors}"
        );
        assert!(errors_of(&text.replace("FLAG", "'no'")).contains("expected"));
    }
}

#[test]
fn resend_latest_only_is_refused_with_advice_for_its_value() {
    for (value, advice) in [
        (false, "set `latest_only = false` on the channel"),
        (true, "also drops first attempts"),
    ] {
        let keys = format!("purpose = \"codes\"\nresend.latest_only = {value}\npolicy =");
        let errors = errors_of(&MINIMAL.replacen("policy =", &keys, 1));
        assert!(
            errors.contains("resend.latest_only: this key was removed") && errors.contains(advice),
            "{errors}"
        );
        assert!(!errors.contains("unknown"), "{errors}");
    }
}

#[test]
fn latest_only_needs_an_expiry() {
    let with = |keys: &str| MINIMAL.replacen("policy =", &format!("{keys}\npolicy ="), 1);
    let config = parse_valid(&with("latest_only = true\nexpires_after = \"10m\""));
    assert!(config.channels[0].latest_only);
    let errors = errors_of(&with("latest_only = true"));
    assert!(
        errors.contains("latest_only: needs `expires_after`"),
        "{errors}"
    );
}

#[test]
fn a_classic_queue_has_no_delivery_limit() {
    let channel = |line: &str| {
        let line = format!("kind = \"sms\"\ndelivery_limit = 5\n{line}");
        MINIMAL.replacen("kind = \"sms\"", &line, 1)
    };
    for quorum in ["", "queue_type = \"quorum\""] {
        assert_eq!(
            parse_valid(&channel(quorum)).channels[0].delivery_limit,
            Some(5)
        );
    }
    let text = errors_of(&channel("queue_type = \"classic\""));
    assert!(
        text.contains("delivery_limit: only applies to queues"),
        "{text}"
    );
}

#[test]
fn regions_that_no_provider_serves_are_reported() {
    let with = |regions: &str| {
        let channel = format!("kind = \"sms\"\nregions = {regions}");
        let provider = "kind = \"http\"\nregions = [\"GB\", \"IE\"]";
        let text = MINIMAL.replacen("kind = \"sms\"", &channel, 1);
        text.replacen("kind = \"http\"", provider, 1)
    };
    assert!(parse_valid(&with(r#"["GB"]"#)).warnings.is_empty());
    let warnings = parse_valid(&with(r#"["GB", "FR", "DE"]"#))
        .warnings
        .concat();
    assert!(warnings.contains("sends to DE, FR, so"), "{warnings}");
    let errors = errors_of(&with(r#"["DE"]"#));
    assert!(errors.contains("channels.sms.regions"), "{errors}");
}

#[test]
fn a_limit_of_the_wrong_type_is_rejected_with_an_example() {
    for (line, example) in [
        ("max_attachments = 7", r#"such as "7MB""#),
        (
            "send_window = \"8-21\"",
            r#"such as { hours = "08:00-21:00""#,
        ),
    ] {
        let channel = format!("kind = \"email\"\n{line}");
        let errors = errors_of(&MINIMAL.replacen("kind = \"sms\"", &channel, 1));
        assert!(errors.contains(example), "{errors}");
    }
}

#[test]
fn per_stream_needs_latest_ordering_and_messages_that_outlive_its_period() {
    let with = |lines: &str| {
        let channel = format!("kind = \"sms\"\nper_stream = '1/5m'\n{lines}");
        MINIMAL.replacen("kind = \"sms\"", &channel, 1)
    };
    parse_valid(&with("ordering = 'latest'\nexpires_after = '6m'"));
    for (lines, expected) in [
        ("", "needs ordering"),
        ("ordering = 'strict'", "needs ordering"),
        (
            "ordering = 'latest'\nexpires_after = '4m'",
            "`expires_after`, 4m",
        ),
        (
            "ordering = 'latest'\nexpires_after = '5m'",
            "`expires_after`, 5m",
        ),
    ] {
        let errors = errors_of(&with(lines));
        assert!(errors.contains(expected), "{errors}");
    }
}
