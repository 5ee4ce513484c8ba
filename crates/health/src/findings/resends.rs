//! The finding about delivery resends that wait.

use chrono::{DateTime, Utc};

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, PhaseFilter, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_domain::request::resend_wait::{ResendWait, SPARE_WAIT};
use nuncio_ledger::request::waiting::WaitingResends;
use nuncio_output::format::number;
use nuncio_output::rich_text::{RichText, text};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::ResendsWaiting,
            Urgency::ByRule,
            "Undelivered messages wait to be resent",
            "runbook.md#task-resends-are-waiting",
        )
        .alert("NuncioResendsWaiting", 2)
        .remedy("End what the resends on {channel} wait for: add credit, resume the channel, raise its limit or start a worker."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    status
        .health
        .waiting_resends
        .iter()
        .filter_map(|it| waiting(it, now))
        .collect()
}

/// Only an operator can end the wait for an account. Any other is reported once it is longer than that for a spare.
fn waiting(resends: &WaitingResends, now: DateTime<Utc>) -> Option<HealthFinding> {
    let level = match resends.wait {
        Some(ResendWait::Credit) => Level::Critical,
        Some(ResendWait::Spare | ResendWait::Receipt) => return None,
        _ if now < resends.since + SPARE_WAIT => return None,
        _ => Level::Warning,
    };
    let (channel, count) = (&resends.channel, number(resends.count));
    let (cause, command) = match &resends.provider {
        Some(provider) => (
            format!(
                "{provider} accepted them, and its receipts blame the account. Check its credit and status. They are resent once it delivers a later message."
            ),
            Step::TryProvider(provider.clone()),
        ),
        None => (
            format!(
                "They are not reported as delivered, and wait for {}.",
                resends.wait.map_or("a worker", ResendWait::describe)
            ),
            Step::List(vec![
                Condition::Phase(PhaseFilter::ResendWaiting),
                Condition::Channel(channel.clone()),
            ]),
        ),
    };
    let headline = format!("{count} waiting to be resent on {channel}");
    let deadline = RichText::ago(resends.deadline, now);
    let details = text![cause, " The first is dropped at ", deadline, "."];
    let code = FindingCode::ResendsWaiting;
    Some(HealthFinding {
        provider: resends.provider.clone(),
        cause: resends.wait.map(|wait| wait.as_str().to_owned()),
        since: Some(resends.since),
        ..HealthFinding::new(code, headline, details, command)
            .rated(level)
            .on_channel(channel, resends.count)
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_wait_for_credit_is_critical_at_once_and_others_warn_after_a_minute() {
        for (wait, seconds, level) in [
            (Some(ResendWait::Credit), 0, Some(Level::Critical)),
            (Some(ResendWait::Pause), 59, None),
            (Some(ResendWait::Pause), 60, Some(Level::Warning)),
            (Some(ResendWait::Spare), 3600, None),
            (Some(ResendWait::Receipt), 600, None),
            (None, 60, Some(Level::Warning)),
        ] {
            let since = DateTime::UNIX_EPOCH;
            let resends = WaitingResends {
                channel: "sms".into(),
                wait,
                provider: None,
                count: 3,
                since,
                deadline: since,
            };
            let found = waiting(&resends, since + Duration::from_secs(seconds));
            assert_eq!(found.map(|it| it.level), level, "{wait:?} {seconds}");
        }
    }
}
