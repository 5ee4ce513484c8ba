//! What an offline check says about senders, spares, receipts and open decisions.

use super::CheckReport;
use nuncio_config as config;

const PROVIDERS: &str = r#"
[providers]
twilio = { kind = "twilio", account_sid = "AC1", secret = "s", reconcile_every = false }
hooked = { kind = "twilio", account_sid = "AC1", secret = "s", receipts = { secret = "s" } }
listed = { kind = "twilio", account_sid = "AC1", secret = "s" }
vonage = { kind = "vonage-sms", api_key = "k", api_secret = "s", receipts = { secret = "s" } }
bird = { kind = "bird", api_key = "bk_eu1_k", receipts = { secret = "whsec_c2VjcmV0" } }
postmark = { kind = "postmark", server_token = "a" }
outbound = { kind = "postmark", server_token = "a", message_stream = "outbound" }
stream = { kind = "postmark", server_token = "a", message_stream = "codes" }
server = { kind = "postmark", server_token = "b" }
mailgun = { kind = "mailgun", api_key = "a", domain = "a.example" }
domain = { kind = "mailgun", api_key = "a", domain = "b.example" }
gateway = { kind = "http", send = { url = "https://sms.example", json = { from = "{{ from }}", to = "{{ to }}", text = "{{ text }}" }, answers = [{ status = 200, id = "$.id", means = "accepted" }] } }
brevo = { kind = "brevo", api_key = "a" }
ses = { kind = "ses", region = "eu-west-1", access_key_id = "a", secret_access_key = "s" }
"#;

/// Checks the channels `codes` and `news`, each with these providers and the lines after them.
async fn check(kind: &str, codes: &str, news: &str) -> CheckReport {
    let text = format!(
        "broker.enabled = false\ndatabase.url = 'postgres://localhost/nuncio'\nreceipts.url = 'https://hooks.example.com'\n\
         [channels.codes]\nkind = '{kind}'\npolicy = 'at-least-once'\nignores_suppression = true\nproviders = {codes}\n\
         [channels.news]\nkind = '{kind}'\npolicy = 'at-most-once'\ncategory = 'news'\nproviders = {news}\n{PROVIDERS}"
    );
    let config =
        config::parse("nuncio.toml", &text, &|_| None).unwrap_or_else(|errors| panic!("{errors}"));
    let mut report = super::run(&config, true).await;
    assert!(report.ok);
    let advice = super::advice::warnings(&config);
    report
        .warnings
        .retain(|it| !config.warnings.contains(it) && !advice.contains(it));
    report
}

#[track_caller]
fn assert_lines(lines: &[String], expected: &[&str]) {
    let matches = lines
        .iter()
        .zip(expected)
        .all(|(line, part)| line.contains(part));
    assert!(
        matches && lines.len() == expected.len(),
        "{lines:#?}, not {expected:?}"
    );
}

#[tokio::test]
async fn codes_that_share_a_separable_list_or_a_queue_are_advised_to_move() {
    let shared: &[&str] = &[
        "move codes to a new sender (`from`). Leave news",
        "the campaign channel's `rate`",
    ];
    #[rustfmt::skip]
    let table: [(_, _, _, &[&str]); 12] = [
        ("sms", "['twilio']\nfrom = '+15005550006'", "['twilio']\nfrom = '+15005550006'", shared),
        ("sms", "['hooked']\nfrom.hooked = '+15005550006'", "['twilio']\nfrom = '+15005550006'", shared),
        ("sms", "['twilio']\nfrom.twilio = '+15005550010'", "['twilio']\nfrom = '+15005550006'", &[]),
        ("sms", "['vonage']\nfrom = 'Shop'", "['twilio']\nfrom = 'Shop'", &[]),
        ("email", "['postmark']", "['postmark']", &["move codes to a second provider with a new `message_stream`"]),
        ("email", "['outbound']", "['postmark']", &["`message_stream`"]),
        ("email", "['stream']", "['postmark']", &[]),
        ("email", "['server']", "['postmark']", &[]),
        ("email", "['mailgun']", "['mailgun']", &["`domain`"]),
        ("email", "['domain']", "['mailgun']", &[]),
        ("email", "['brevo']\nfrom = 'a@example.com'", "['brevo']\nfrom = 'a@example.com'", &shared[..1]),
        ("email", "['ses']", "['ses']", &[]),
    ];
    for (kind, codes, news, expected) in table {
        assert_lines(&check(kind, codes, news).await.warnings, expected);
    }
}

#[tokio::test]
async fn a_spare_is_a_warning_if_the_channel_obeys_opt_outs_that_cannot_reach_nuncio() {
    let table: [(_, &[&str]); 5] = [
        ("['twilio']", &[]),
        (
            "['twilio', 'vonage']",
            &["channel news has a spare, and opt-outs at twilio"],
        ),
        ("['hooked', 'vonage']", &[]),
        ("['listed', 'vonage']", &[]),
        ("['hooked', 'bird']", &[]),
    ];
    for (news, expected) in table {
        assert_lines(
            &check("sms", "['twilio', 'bird']", news).await.warnings,
            expected,
        );
    }
}

#[tokio::test]
async fn a_channel_lists_what_it_lacks_and_which_resends_then_do_nothing() {
    #[rustfmt::skip]
    let table: [(_, &[&str]); 4] = [
        ("['twilio']", &["no spare", "no receipts from twilio"]),
        ("['hooked']\nresend.undelivered = true", &["no spare", "resends only what fails because of the account"]),
        ("['twilio', 'vonage']\nresend.undelivered_after = '45s'", &["from twilio:", "_after` does nothing without receipts"]),
        ("['hooked', 'vonage']\nresend.undelivered = true", &[]),
    ];
    for (codes, expected) in table {
        let channel = check("sms", codes, "['bird']").await.channels.remove(0);
        let lines = channel.limitations.into_iter().map(|it| it.text);
        assert_lines(&Vec::from_iter(lines), expected);
    }
}

#[tokio::test]
async fn the_permission_that_ses_needs_to_turn_tracking_off_is_named() {
    let report = check("email", "['ses']\ntracking = false", "['ses']").await;
    let untested: Vec<_> = report.not_tested.into_iter().map(|it| it.what).collect();
    assert_lines(&untested, &["ses:ApplyTrackingConfigurationOverrides"]);
}

#[tokio::test]
async fn one_number_at_two_vendors_is_a_warning() {
    #[rustfmt::skip]
    let table: [(_, _, &[&str]); 7] = [
        ("['twilio', 'vonage']\nfrom = '+15005550006'", "['bird']", &["15005550006 is the sender at twilio (codes) and vonage-sms (codes)"]),
        ("['twilio']\nfrom = '+15005550006'", "['vonage']\nfrom = '15005550006'", &["twilio (codes) and vonage-sms (news)"]),
        ("['twilio', 'vonage']\nfrom = { twilio = '+15005550006', vonage = '+15005550106' }", "['bird']", &[]),
        ("['twilio', 'hooked']\nfrom = '+15005550006'", "['bird']", &[]),
        ("['twilio', 'gateway']\nfrom = '+15005550006'", "['bird']", &[]),
        ("['twilio', 'vonage']\nfrom = 'ExampleShop'", "['bird']", &[]),
        ("['twilio', 'vonage']\nfrom = '123456'", "['bird']", &[]),
    ];
    for (codes, news, expected) in table {
        assert_lines(&check("sms", codes, news).await.warnings, expected);
    }
}

/// Answers the advice about global keys.
const PROTECTED: &str =
    "retention.prune_every = false\nretention.quarantine = false\nsuppression.key_optional = true";

/// A file with the channel `c`. `channel` is its kind, its purpose as TOML or `-`, and its providers.
fn file(head: &str, channel: &str, lines: &str) -> config::Config {
    let words = Vec::from_iter(channel.split(' '));
    let (kind, purpose, providers) = (words[0], words[1], &words[2..]);
    let text = format!(
        "{head}\nbroker.enabled = false\nreceipts.url = 'https://localhost'\ndatabase.url = 'postgres://localhost/nuncio'\n\
         [channels.c]\nkind = '{kind}'\npurpose = {purpose}\nproviders = {providers:?}\n{lines}\n{PROVIDERS}"
    );
    config::parse("nuncio.toml", &text.replace("purpose = -", ""), &|_| None)
        .unwrap_or_else(|errors| panic!("{errors}"))
}

#[test]
fn each_piece_of_advice_about_a_channel_ends_with_its_remedy_or_an_explicit_value() {
    let old = "policy = 'at-most-once'\nper_recipient = '5/h'\nignores_suppression = true";
    #[rustfmt::skip]
    let table: [(_, _, &[&str]); _] = [
        ("sms - twilio", old, &[]),
        ("sms false twilio vonage", old, &[]),
        ("sms 'transactional' listed", "lease = '20s'", &[]),
        ("sms 'codes' twilio", old, &[]),
        ("sms 'transactional' twilio", old, &[]),
        ("sms 'codes' twilio", "ignores_suppression = false\nper_recipient = '6/h'\nhide_content = false", &[]),
        ("sms 'codes' twilio", "ignores_suppression = true\nresend.undelivered_after = '1h'", &["stale codes"]),
        ("email 'codes' postmark ses", "ignores_suppression = true", &["allow ses:ApplyTracking"]),
        ("email 'codes' ses", "ignores_suppression = true\ntracking = true", &[]),
        ("sms 'transactional' twilio", "resend.within = '2m'", &[]),
        ("sms 'transactional' twilio", "resend.within = '3m'", &["list the times in `resend.again_at`"]),
        ("sms 'transactional' twilio", "resend.within = '2m'\nresend.again_at = ['5m']", &[]),
        ("sms 'transactional' twilio", "resend.within = '2m'\nresend.again_at = false", &[]),
        ("sms 'transactional' twilio", "resend.within = false", &[]),
        ("email 'marketing' gateway", "", &["lacks `{{ headers }}`"]),
        ("email 'marketing' ses", "", &[]),
        ("sms 'marketing' twilio", "", &[]),
        ("email 'marketing' postmark", "category = false", &["added if the channel has `category`", "import the old stream's"]),
        ("email 'marketing' outbound", "one_click_unsubscribe = false", &["`message_stream = \"broadcast\"`"]),
        ("email 'marketing' stream", "one_click_unsubscribe = false", &[]),
        ("email 'marketing' stream", "category = false", &[]),
        ("email 'transactional' postmark", "", &[]),
    ];
    for (channel, lines, expected) in table {
        assert_lines(
            &super::advice::warnings(&file(PROTECTED, channel, lines)),
            expected,
        );
    }
}

#[test]
fn one_warning_names_the_decisions_that_the_file_leaves_open() {
    let keys = ["prune_every", "retention.quarantine", "suppression.key"];
    #[rustfmt::skip]
    let table: [(_, &[&str]); 3] = [
        ("intake = {}", &keys),
        ("retention.prune_every = '24h'\nretention.quarantine = '90d'", &["suppression.key"]),
        ("suppression.key = '0123456789abcdef0123456789abcdef'\nretention.quarantine = false", &["prune_every"]),
    ];
    for (head, expected) in table {
        let warnings = super::advice::warnings(&file(head, "sms 'transactional' twilio", ""));
        let named = keys.into_iter().filter(|key| warnings[0].contains(key));
        assert_eq!((warnings.len(), &Vec::from_iter(named)[..]), (1, expected));
    }
}

#[tokio::test]
async fn a_code_channel_without_a_key_gets_one_warning_that_offers_no_way_to_decline() {
    for head in ["", PROTECTED] {
        let mut warnings = super::run(
            &file(head, "sms 'codes' twilio", "ignores_suppression = true"),
            true,
        )
        .await
        .warnings;
        warnings.retain(|it| it.contains("suppression.key"));
        assert_lines(&warnings, &["erased code"]);
    }
}

#[tokio::test]
async fn effective_settings_are_shown_with_their_sources_and_without_recipients() {
    let config = file(
        "",
        "sms 'codes' vonage",
        "ignores_suppression = true\nresend.within = '30s'\nonly_to = ['+442079460018']",
    );
    let report = super::run(&config, true).await;
    assert!(report.ok && report.warnings.concat().contains("prune_every"));
    let text = super::text::render(&config, &report, true);
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    let channel = &serde_json::json!(report)["channels"][0];
    for (key, value, source) in [
        ("resend.within", "30s", "file"),
        ("per_recipient", "15/h", "purpose"),
        ("lease", "44s", "default"),
    ] {
        assert_eq!(
            channel["settings"][key],
            serde_json::json!({ "value": value, "source": source })
        );
        assert!(
            text.contains(&format!("{key} = {value:?} {source}")),
            "{text}"
        );
    }
    assert_eq!(
        channel["providers"][0]["request_timeout"],
        serde_json::json!({ "value": "24s", "source": "default" })
    );
    assert!(
        channel["left_out"]["validity"]
            .to_string()
            .contains("does not support")
            && text.contains("validity left out")
    );
    assert!(!format!("{channel}{text}").contains("2079460018"));
}
