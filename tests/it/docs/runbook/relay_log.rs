//! Postfix has accepted and bounced an email whose reply was lost.

use chrono::{TimeDelta, Utc};
use nuncio::domain::send::outcome::Doubt;

use super::system::System;
use crate::harness::ledger::fresh::notification;

pub const TASK: &str = "settle email from the Postfix log";

const RELAY: &str = r#"
[providers.relay]
kind = "smtp"
url = "smtp://127.0.0.1:1"

[channels.email]
kind = "email"
policy = "at-most-once"
providers = ["relay"]
from = "shop@example.com"
"#;

pub async fn prepare(system: &mut System) {
    *system.config.whole.as_mut().expect("the example") += RELAY;
    let mut email = notification("email", "order/42");
    email.to = "gone@example.org".into();
    let (ledger, now) = (&system.ledger, Utc::now().to_rfc3339());
    let id = ledger.accept(email).await;
    ledger.park(id, 1, Doubt::Timeout).await;
    ledger.set(id, "provider = 'relay'").await;
    let log = include_str!("../../../../fuzz/corpus/postfix/bounced")
        .replace("00000000-0000-8000-8000-000000020001", &id.to_string());
    let lines = log.lines().map(|line| format!("{now}{}\n", &line[15..]));
    system.write("mail.log", &lines.collect::<String>());
    system.substitutions.push(("/var/log/", String::new()));
}

/// The service's command, for the shell.
fn timer_command() -> String {
    let unit = include_str!("../../../../jobs/nuncio-mail-log.service").replace("\\\n", " ");
    let values = |key| unit.lines().filter_map(move |line| line.strip_prefix(key));
    let command: Vec<&str> = values("Environment=").chain(values("ExecStart=")).collect();
    format!("TMPDIR=. {}", command.join(" "))
        .replace("$$", "$")
        .replace("%%", "%")
        .replace("/usr/bin/", "")
        .replace("--config /etc/nuncio/nuncio.toml", "")
        .replace("--until 10m", "")
}

#[tokio::test]
async fn the_timer_reconciles_a_log_that_was_never_rotated() {
    let mut system = System::new().await;
    prepare(&mut system).await;
    let result = system.run(&timer_command()).await;
    assert_eq!(result.code, 0, "{}", result.output);
    assert_eq!(system.world.rows().await[0].phase.as_str(), "sent");
}

#[tokio::test]
async fn without_a_mail_log_the_timer_compares_the_period_of_the_journal() {
    let mut system = System::new().await;
    prepare(&mut system).await;
    system.run("mv mail.log journal").await;
    let boot = Utc::now() - TimeDelta::hours(2);
    let stamp = boot.format("%FT%T%z");
    let journal = format!("echo '{stamp} relay systemd-journald[1]: Journal started'; cat journal");
    let quiet = format!("echo '{stamp} relay postfix/master[7]: daemon started'");
    for (script, code, phase) in [
        ("true", 2, "parked"),
        (&format!("{journal}; exit 9"), 9, "parked"),
        ("cat journal", 0, "parked"),
        (&quiet, 0, "parked"),
        (&journal, 0, "sent"),
    ] {
        system.install_script("journalctl", script);
        let result = system.run(&timer_command()).await;
        assert_eq!(result.code, code, "{}", result.output);
        assert_eq!(system.world.rows().await[0].phase.as_str(), phase);
        let since = (boot + TimeDelta::minutes(10))
            .format("%F %T to")
            .to_string();
        assert_eq!(result.output.contains(&since), phase == "sent");
    }
}

#[tokio::test]
async fn the_command_for_resending_is_complete() {
    let mut system = System::new().await;
    prepare(&mut system).await;
    let mut spans = include_str!("../../../../runbook.md").split('`');
    let command = spans.find(|it| it.starts_with("nuncio resolve") && it.contains("mail.log"));
    let result = system.run(&format!("{} --dry-run", command.unwrap())).await;
    assert_eq!(result.code, 0, "{}", result.output);
}
