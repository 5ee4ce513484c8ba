//! The report as text. The most serious lines come last, where a terminal or a CI log ends.

use super::{ChannelGuarantees, CheckReport};
use nuncio_config::Config;
use nuncio_config::effective::{EffectiveSetting, SettingSource};
use nuncio_ops::outages::describe_pause_with_command;
use nuncio_provider::Provider;

pub(crate) fn render(config: &Config, report: &CheckReport, verbose: bool) -> String {
    let mut lines = Vec::new();
    if verbose {
        lines.extend(report.channels.iter().flat_map(channel_details));
        let (version, source) = (report.tzdata_version, report.tzdata_source);
        lines.push(format!("tzdata   {version} ({source})"));
    } else {
        lines.extend(report.channels.iter().map(channel_summary));
    }
    lines.extend(
        config
            .providers
            .iter()
            .map(|it| provider_summary(it, report)),
    );
    for test in &report.tests {
        if test.ok && (verbose || test.provider.is_none()) {
            lines.push(format!("ok       {}", test.what));
        }
    }
    for test in &report.not_tested {
        lines.push(format!("not tested: {}, since {}", test.what, test.why));
    }
    for pause in &report.pauses {
        lines.push(format!("paused   {}", describe_pause_with_command(pause)));
    }
    lines.extend(report.warnings.iter().map(|it| format!("warning  {it}")));
    for test in &report.tests {
        if let Some(error) = &test.error {
            lines.push(format!("failed   {}: {error}", test.what));
        }
    }
    lines.join("\n")
}

fn channel_heading(channel: &ChannelGuarantees) -> String {
    let (name, kind, policy) = (&channel.name, channel.kind, channel.policy);
    format!("channel  {name} ({kind}, {policy})")
}

fn channel_summary(channel: &ChannelGuarantees) -> String {
    let providers = Vec::from_iter(channel.providers.iter().map(|it| &*it.name)).join(", ");
    let heading = format!("{} via {providers}", channel_heading(channel));
    with_list(
        heading,
        channel.limitations.iter().map(|it| it.summary.clone()),
    )
}

fn channel_details(channel: &ChannelGuarantees) -> Vec<String> {
    let mut lines = vec![channel_heading(channel)];
    lines.extend(channel.copies.iter().map(|it| format!("         {it}")));
    for provider in &channel.providers {
        lines.push(format!("         {}:", provider.name));
        lines.push(setting_line("request_timeout", &provider.request_timeout));
        lines.extend(
            provider
                .in_doubt
                .iter()
                .map(|it| format!("           {it}")),
        );
    }
    for limitation in &channel.limitations {
        lines.push(format!("         {}", limitation.text));
    }
    lines.push("         settings:".to_owned());
    let mut settings = Vec::from_iter(&channel.settings);
    settings.sort_by_key(|(_, it)| it.source as u8);
    lines.extend(settings.iter().map(|(key, it)| setting_line(key, it)));
    for (key, reason) in &channel.left_out {
        lines.push(format!("           {key:<40} left out: {reason}"));
    }
    lines
}

fn setting_line(key: &str, setting: &EffectiveSetting) -> String {
    let source = match setting.source {
        SettingSource::File => "file",
        SettingSource::Purpose => "purpose",
        SettingSource::Default => "default",
    };
    format!(
        "           {:<40} {source}",
        format!("{key} = {}", setting.value)
    )
}

fn provider_summary(provider: &Provider, report: &CheckReport) -> String {
    let (name, kind) = (&*provider.name, provider.kind);
    let results = report.tests.iter().filter_map(|test| {
        let subject = test.provider.as_ref().filter(|it| it.name == name)?.subject;
        let result = if test.ok { "ok" } else { "failed" };
        Some(format!("{subject} {result}"))
    });
    with_list(format!("provider {name} ({kind})"), results)
}

fn with_list(heading: String, items: impl Iterator<Item = String>) -> String {
    let list = Vec::from_iter(items).join(", ");
    if list.is_empty() {
        heading
    } else {
        format!("{heading}: {list}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::{self, ProviderTest};
    use nuncio_config as config;

    const FILE: &str = r#"
        broker.enabled = false
        database.url = "postgres://localhost/nuncio"
        channels.codes = { kind = "sms", policy = "at-least-once", providers = ["main"], resend.undelivered = true }
        providers.main = { kind = "twilio", account_sid = "AC1", secret = "s" }
        providers.other = { kind = "postmark", server_token = "a" }
    "#;

    async fn failing_check() -> (Config, CheckReport) {
        let config = config::parse("nuncio.toml", FILE, &|_| None).expect("valid");
        let mut report = check::run(&config, true).await;
        for (subject, result) in [("credentials", Ok(())), ("log", Err("HTTP 403".into()))] {
            let name = "main".to_owned();
            report.record_for(
                Some(ProviderTest { name, subject }),
                format!("the {subject} of main"),
                result,
            );
        }
        report.record("the database", Ok(()));
        report.skip("the broker", "none is configured");
        report.warnings = vec!["a trial account".into()];
        (config, report)
    }

    #[tokio::test]
    async fn each_channel_and_provider_has_one_line_and_problems_come_last() {
        let (config, report) = failing_check().await;
        insta::assert_snapshot!(render(&config, &report, false), @r"
        channel  codes (sms, at-least-once) via main: no spare, no receipts from main, so no delivery resends there
        provider main (twilio): credentials ok, log failed
        provider other (postmark)
        ok       the database
        not tested: the broker, since none is configured
        warning  a trial account
        failed   the log of main: HTTP 403
        ");
    }

    #[tokio::test]
    async fn verbose_adds_the_guarantees_and_every_passed_test() {
        let (config, report) = failing_check().await;
        let text = render(&config, &report, true);
        for part in [
            "worst case",
            "in doubt: ",
            "no spare: in an outage",
            "tzdata",
            "ok       the credentials",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(text.ends_with("a trial account\nfailed   the log of main: HTTP 403"));
    }

    #[tokio::test]
    async fn the_json_omits_the_summaries() {
        let report = serde_json::json!(failing_check().await.1);
        let test =
            serde_json::json!({ "what": "the log of main", "ok": false, "error": "HTTP 403" });
        assert_eq!(report["tried"][1], test);
        assert_eq!(
            report["channels"][0]["limitations"][0],
            "no spare: in an outage, messages wait or expire"
        );
    }
}
