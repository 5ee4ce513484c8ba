//! A purpose's values, and how they yield to the file.

use super::*;
use crate::effective::SettingSource;
use crate::purpose::Purpose;

const PROVIDERS: &str = r#"
[providers]
twilio = { kind = "twilio", account_sid = "AC1", secret = "s" }
own = { kind = "twilio", account_sid = "AC1", secret = "s", validity = "1h", request_timeout = "10s" }
absent = { kind = "twilio", account_sid = "AC1", secret = "s", resend_absent = true }
vonage = { kind = "vonage-sms", api_key = "k", api_secret = "s" }
unlisted = { kind = "twilio", account_sid = "AC1", secret = "s", reconcile_every = false }
british = { kind = "twilio", account_sid = "AC1", secret = "s", regions = ["GB"] }
german = { kind = "vonage-sms", api_key = "k", api_secret = "s", regions = ["DE"] }
postmark = { kind = "postmark", server_token = "a" }
ses = { kind = "ses", region = "eu-west-1", access_key_id = "a", secret_access_key = "s" }
[providers.forgetful]
kind = "http"
dedupe = { kind = "replay", window = "47s" }
send = { url = "https://sms.example", json = { key = "{{ send_key }}", to = "{{ to }}", text = "{{ text }}" }, answers = [{ status = 200, id = "$.id", means = "accepted" }] }
"#;
const RULES: &str = "rules = [{ skip = true }]";
const OBEYING: &str = "ignores_suppression = false\n";
const HTTPS: &str = "[receipts]\nurl = 'https://hooks.example.com'";

/// A file with the channel `c`. `channel` is its kind, its purpose and its providers.
fn file(channel: &str, lines: &str) -> String {
    let words = Vec::from_iter(channel.split(' '));
    let (kind, purpose, providers) = (words[0], words[1], &words[2..]);
    let consent = if lines.contains("ignores_suppression") {
        ""
    } else {
        OBEYING
    };
    format!(
        "[channels.c]\nkind = '{kind}'\npurpose = '{purpose}'\nproviders = {providers:?}\n{consent}{lines}\n{PROVIDERS}"
    )
}

fn channel(channel: &str, lines: &str) -> Arc<Channel> {
    parse_valid(&file(channel, lines)).channels.remove(0)
}

#[test]
fn the_promised_policies_consent_erasure_and_limits_never_change() {
    #[rustfmt::skip]
    let table = [
        ("codes", Policy::AtLeastOnce, None, Some(3600), Some((15, 3600))),
        ("transactional", Policy::AtLeastOnce, None, None, None),
        ("marketing", Policy::AtMostOnce, Some("marketing"), None, Some((3, 86_400))),
    ];
    for (purpose, policy, category, erasure, limit) in table {
        let it = channel(
            &format!("email {purpose} postmark"),
            &format!("{RULES}\n{HTTPS}"),
        );
        assert_eq!(it.policy, policy);
        assert_eq!(it.consent.category.as_deref(), category);
        assert_eq!(it.consent.unsubscribe_url.is_some(), category.is_some());
        assert_eq!(it.keep_content.map(|it| it.as_secs()), erasure);
        assert_eq!(
            it.limits
                .per_recipient
                .map(|it| (it.limit, it.period.as_secs())),
            limit
        );
        assert_eq!(it.hide_content, purpose == "codes");
        assert!(!it.ignores_suppression && it.limits.budget.is_none());
    }
}

#[test]
fn only_codes_without_a_spare_get_a_quick_resend() {
    for (of, seconds) in [
        ("sms codes twilio", Some(4)),
        ("sms codes twilio vonage", None),
        ("sms transactional twilio", None),
    ] {
        assert_eq!(
            channel(of, "").resends.after_error.map(|it| it.as_secs()),
            seconds,
            "{of}"
        );
    }
}

#[test]
fn an_explicit_key_wins_and_false_turns_a_value_off() {
    let lines = "resend = { within = '30s', undelivered_after = false }\nper_recipient = false\nkeep_content = '0s'\ntracking = true\nhide_content = false";
    let it = channel("email codes postmark", lines);
    assert_eq!(it.resends.within, Some(Duration::from_secs(30)));
    assert!(it.resends.undelivered && it.latest_only && it.tracking && !it.hide_content);
    assert_eq!(
        (it.resends.undelivered_after, it.limits.per_recipient),
        (None, None)
    );
    assert_eq!(it.keep_content, Some(Duration::ZERO));
    assert!(!channel("email codes ses", "tracking = false").tracking);
    let sources = ["per_recipient", "resend.undelivered", "resend.first"]
        .map(|key| it.effective.values[key].source);
    assert_eq!(
        sources,
        [
            SettingSource::File,
            SettingSource::Purpose,
            SettingSource::Default
        ]
    );
}

#[test]
fn a_value_that_does_not_suit_the_channel_is_left_out() {
    let uncategorized = format!("category = false\n{HTTPS}");
    #[rustfmt::skip]
    let table = [
        ("sms codes vonage", "", "validity"),
        ("sms codes twilio", "policy = 'at-most-once'", "resend.within"),
        ("sms codes twilio", "max_sends = 1", "resend.undelivered"),
        ("sms codes twilio", "max_possible_duplicates = 0", "resend.undelivered_after"),
        ("sms codes twilio", "max_possible_duplicates = 1", "resend.after_error"),
        ("sms codes twilio", "max_sends = 2", "resend.after_error"),
        ("sms codes twilio", "resend.within = '4s'", "resend.after_error"),
        ("sms codes twilio", "resend.after_error = '20s'", "resend.within"),
        ("sms codes twilio", "expires_after = '45s'", "resend.undelivered_after"),
        ("sms codes twilio", "expires_after = false", "latest_only"),
        ("sms codes twilio", "resend.undelivered_after = '10m'", "expires_after"),
        ("sms transactional twilio", "resend.first = '2m'", "resend.within"),
        ("email codes postmark ses", "", "tracking"),
        ("email transactional ses", "", "private_copies"),
        ("email marketing ses", "", "one_click_unsubscribe"),
        ("email marketing ses", "[receipts]\nurl = 'http://localhost'", "one_click_unsubscribe"),
        ("email marketing ses", &uncategorized, "one_click_unsubscribe"),
    ];
    for (name, lines, key) in table {
        assert!(
            channel(name, lines).effective.left_out.contains_key(key),
            "{name}: {lines}"
        );
    }
}

#[test]
fn the_validity_of_codes_follows_their_expiry_at_providers_without_their_own() {
    let table: [(_, &[_]); 4] = [
        ("", &[("twilio", 600)]),
        (
            "expires_after = '1h'",
            &[("twilio", 3600), ("vonage", 3600)],
        ),
        ("expires_after = '30d'", &[]),
        ("validity = false", &[]),
    ];
    for (lines, expected) in table {
        let it = channel("sms codes twilio vonage own", lines);
        let found = it
            .overrides
            .iter()
            .filter_map(|it| Some((&*it.provider, it.validity?)));
        assert_eq!(Vec::from_iter(found), expected, "{lines}");
    }
}

#[test]
fn the_values_of_a_purpose_never_cause_an_error_or_a_warning() {
    let keys = [
        "max_sends = 1",
        "max_possible_duplicates = 0",
        "expires_after = '1s'",
        "expires_after = '30d'",
        "latest_only = true",
        "latest_only = false",
        "resend.first = '1h'",
        "resend.within = '1s'",
        "resend.undelivered_after = '1h'",
        "ordering = 'strict'",
        "lease = '16s'",
        "category = 'news'",
        "tracking = false",
        "validity = '1h'",
        RULES,
        HTTPS,
    ];
    let channels = [
        "sms ? twilio",
        "sms ? own forgetful",
        "sms ? vonage",
        "sms ? forgetful",
        "email ? postmark",
        "email ? ses",
    ];
    let (mut rng, mut valid) = (fastrand::Rng::with_seed(1), 0);
    for _ in 0..300 {
        let lines = Vec::from_iter(keys.into_iter().filter(|_| rng.u8(..6) == 0)).join("\n");
        let policy = if rng.bool() {
            "at-most-once"
        } else {
            "at-least-once"
        };
        let text = file(
            channels[rng.usize(..channels.len())],
            &format!("policy = '{policy}'\n{lines}"),
        );
        let Ok(plain) = parse("nuncio.toml", &text.replace("'?'", "false"), &env) else {
            continue;
        };
        valid += 1;
        for (name, _) in Purpose::NAMES {
            assert_eq!(
                parse_valid(&text.replace('?', name)).warnings,
                plain.warnings,
                "{text}"
            );
        }
    }
    assert!(valid > 100, "{valid}");
}

#[test]
fn a_mistake_around_a_purpose_is_one_error() {
    let codes = |lines| file("sms codes twilio", lines);
    #[rustfmt::skip]
    let table = [
        (file("sms otp twilio", ""), r#"purpose: expected "codes", "transactional" or "marketing""#),
        (codes("").replace("'codes'", "true"), "purpose: expected a name"),
        (codes("").replace("'codes'", "false"), "policy: is missing"),
        (codes("").replace(OBEYING, ""), "ignores_suppression: is required"),
        (file("sms marketing twilio", "ignores_suppression = true"), "people who have opted out"),
        (file("email marketing ses", &format!("ignores_suppression = true\n{HTTPS}")), "people who have opted out"),
        (codes("policy = false"), "policy: expected a string"),
        (codes("resend = false"), "resend: expected a table"),
        (codes("resend.withn = false"), "did you mean `within`?"),
        (codes("expires_after = 'soon'"), "expires_after: expected a duration"),
    ];
    for (text, expected) in table {
        let errors = errors_of(&text);
        assert!(
            errors.contains(expected) && errors.contains("\n1 error"),
            "{errors}"
        );
    }
}

/// The errors of a file, or nothing.
fn refusal(channel: &str, lines: &str) -> String {
    let errors = parse("nuncio.toml", &file(channel, lines), &env).err();
    errors.map(|it| it.to_string()).unwrap_or_default()
}

#[test]
fn a_campaign_has_a_spare_only_if_the_opt_outs_of_its_vendors_reach_nuncio() {
    let hooked = format!(
        "{HTTPS}\n[providers.hooked]\nkind = 'vonage-sms'\napi_key = 'k'\napi_secret = 's'\nreceipts.secret = 's'"
    );
    for (of, refused) in [
        ("sms marketing unlisted", None),
        ("sms marketing unlisted twilio", Some("unlisted")),
        ("sms marketing twilio vonage", Some("vonage")),
        ("sms marketing twilio hooked", None),
        ("sms marketing forgetful twilio", None),
        ("sms marketing german twilio", Some("german")),
        ("sms marketing german british", None),
        ("email marketing postmark ses", Some("postmark")),
        ("sms transactional unlisted vonage", None),
    ] {
        let errors = refusal(of, &hooked);
        match refused {
            Some(name) => assert!(
                errors.contains(&format!("opt-outs at {name} ")),
                "{of}: {errors}"
            ),
            None => assert_eq!(errors, "", "{of}"),
        }
    }
}

#[test]
fn a_send_window_at_twilio_needs_a_rate() {
    let window = "send_window = { hours = '09:00-20:00', time_zone = 'UTC' }";
    let errors = refusal("sms transactional vonage twilio", window);
    assert!(errors.contains("rate: is required"), "{errors}");
    assert_eq!(refusal("sms marketing vonage", window), "");
    assert_eq!(
        refusal("sms marketing twilio", &format!("{window}\nrate = '1/s'")),
        ""
    );
}

#[test]
fn codes_and_campaigns_exclude_premium_rate_and_satellite_numbers_without_regions() {
    use nuncio_domain::recipient::regions::RegionFault::{NoCountry, PremiumRate};
    let excluded = [None, Some(PremiumRate), Some(NoCountry)];
    for (purpose, expected) in [
        ("codes", excluded),
        ("marketing", excluded),
        ("transactional", [None; 3]),
    ] {
        let it = channel(&format!("sms {purpose} twilio"), "");
        let numbers = ["+4915123456789", "+449098790000", "+881612345678"];
        assert_eq!(
            numbers.map(|to| it.region_fault(to, true)),
            expected,
            "{purpose}"
        );
    }
    let email = channel("email codes ses", "");
    assert_eq!(email.region_fault("ann@example.org", true), None);
}

#[test]
fn a_quarantined_body_is_erased_only_if_it_is_a_code_that_has_expired() {
    let timed = |key| {
        format!(
            "rules = [{{ key = '{{{{ event.id }}}}', to = '{{{{ event.to }}}}', text = 'a', {key} = '{{{{ event.at }}}}' }}]"
        )
    };
    for (purpose, lines, minutes) in [
        ("codes", "", Some(60)),
        ("codes", "keep_content = '0s'", Some(10)),
        ("codes", "keep_content = false", None),
        ("codes", RULES, Some(60)),
        ("codes", &timed("send_at"), None),
        ("codes", &timed("expires_at"), None),
        ("codes", "expires_after = false", None),
        (
            "transactional",
            "keep_content = '0s'\nexpires_after = '10m'",
            None,
        ),
    ] {
        let kept = channel(&format!("sms {purpose} twilio"), lines).keep_quarantined_body();
        assert_eq!(kept, minutes.map(Duration::from_mins), "{purpose} {lines}");
    }
}

#[test]
fn the_timeout_is_24_seconds_if_no_channel_has_a_spare_and_the_times_allow_it() {
    let other = |lines| format!("[channels.d]\nkind = 'sms'\npolicy = 'at-most-once'\n{lines}");
    #[rustfmt::skip]
    let table = [
        ("", "twilio", "", 24),
        ("", "twilio vonage", "", 10),
        ("", "own", "", 10),
        ("", "forgetful", "", 10),
        ("", "twilio", "lease = '29s'", 10),
        ("shutdown_grace = '25s'\n", "twilio", "lease = '30s'", 24),
        ("shutdown_grace = '24s'\n", "twilio", "", 10),
        ("", "twilio", &other("providers = ['vonage']"), 24),
        ("", "twilio", &other("providers = ['twilio']"), 24),
        ("", "twilio", &other("providers = ['twilio']\npurpose = false"), 24),
        ("", "twilio", &other("providers = ['vonage', 'twilio']"), 10),
    ];
    for (head, providers, lines, seconds) in table {
        let text = format!("{head}{}", file(&format!("sms codes {providers}"), lines));
        let config = parse_valid(&text);
        let provider = &config.channels[0].providers[0];
        assert_eq!(provider.query_timeout().as_secs(), 10);
        let of = |name: &str| config.names.providers[name].request_timeout.as_secs();
        assert_eq!(
            [
                provider.request_timeout.as_secs(),
                of(&provider.name),
                of("ses")
            ],
            [seconds, seconds, 10],
            "{text}"
        );
    }
}

#[test]
fn check_shows_the_copies_and_times_that_the_purpose_and_the_file_give() {
    for (of, lines, copies, times) in [
        ("sms transactional twilio", "", 5, "1m, 3m, 15m, 90m"),
        ("email transactional ses", "", 5, "10s, 3m, 15m, 90m"),
        ("sms codes twilio", "", 6, "20s, 80s, 5m, 450s"),
        (
            "sms codes twilio",
            "expires_after = '1h'",
            6,
            "20s, 80s, 5m, 45m",
        ),
        ("sms codes twilio", "resend.again_at = ['1m']", 4, "20s, 1m"),
        (
            "sms transactional twilio",
            "resend.within = '3m'",
            4,
            "3m, 1h, 90m",
        ),
        (
            "sms transactional twilio",
            "resend.within = false",
            4,
            "30m, 1h, 90m",
        ),
        ("sms transactional absent", "", 6, "1m, 3m, 15m, 90m"),
        (
            "sms transactional absent",
            "resend.again_at = false",
            4,
            "1m, 1h, 90m",
        ),
        (
            "sms transactional absent",
            "resend.again_at = ['2m']\nmax_possible_duplicates = 2",
            3,
            "1m, 2m",
        ),
        (
            "sms transactional twilio",
            "resend.again_at = false",
            4,
            "1m, 1h, 90m",
        ),
        (
            "sms transactional twilio",
            "resend.within = '30s'",
            5,
            "30s, 3m, 15m, 90m",
        ),
        (
            "sms transactional twilio",
            "max_possible_duplicates = 2",
            3,
            "1m, 1h",
        ),
        (
            "sms transactional twilio",
            "resend.again_at = ['2m']",
            3,
            "1m, 2m",
        ),
    ] {
        let channel = channel(of, lines);
        assert_eq!(crate::max_copies(&channel), copies, "{of} {lines}");
        let text = crate::describe_copies(&channel).join("\n");
        assert!(text.contains(&format!("after {times} in doubt")), "{text}");
    }
}

#[test]
fn a_list_of_resends_that_contradicts_itself_or_the_channel_is_refused() {
    for (lines, cause) in [
        ("['5m', '3m']", "ascending"),
        ("[]", "must not be empty"),
        ("['1m']", "needs a shorter resend.within"),
        (
            "['5m']\nmax_possible_duplicates = 3",
            "remove max_possible_duplicates",
        ),
    ] {
        let file = file(
            "sms transactional twilio",
            &format!("resend.again_at = {lines}"),
        );
        let errors = crate::parse("nuncio.toml", &file, &|_| None)
            .err()
            .unwrap()
            .to_string();
        assert!(errors.contains(cause), "{errors}");
    }
}
