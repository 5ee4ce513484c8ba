//! What an offline check says about senders, spares and receipts.

use super::CheckReport;
use crate::config;

const PROVIDERS: &str = r#"
[providers]
twilio = { kind = "twilio", account_sid = "AC1", secret = "s" }
hooked = { kind = "twilio", account_sid = "AC1", secret = "s", receipts = { secret = "s" } }
listed = { kind = "twilio", account_sid = "AC1", secret = "s", reconcile_every = "10m" }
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
    report.warnings.retain(|it| !config.warnings.contains(it));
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
        "divided by the campaign's segments",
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
        ("['hooked', 'bird']", &["opt-outs at bird"]),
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
