//! Postfix has accepted and bounced an email whose reply was lost.

use chrono::Utc;
use nuncio::domain::outcome::Doubt;

use super::system::System;
use crate::ops::harness::notification;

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

#[tokio::test]
async fn the_timer_reconciles_a_log_that_was_never_rotated() {
    let mut system = System::new().await;
    prepare(&mut system).await;
    let unit = include_str!("../../../../jobs/nuncio-mail-log.service").replace("\\\n", " ");
    let values = |key| unit.lines().filter_map(move |line| line.strip_prefix(key));
    let command: Vec<&str> = values("Environment=").chain(values("ExecStart=")).collect();
    let command = (command.join(" ").replace("$$", "$"))
        .replace("/usr/bin/", "")
        .replace("--config /etc/nuncio/nuncio.toml", "")
        .replace("--until 10m", "");
    let result = system.run(&command).await;
    assert_eq!(result.code, 0, "{}", result.output);
    assert_eq!(system.world.rows().await[0].phase.as_str(), "sent");
}
