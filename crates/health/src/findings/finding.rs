//! A finding, and the formats that the texts of several subjects share.

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::urgency::{self, Extent};
use super::{definition, gaps};
use crate::step::Step;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_ledger::traffic::channel_stats::MAX_COUNTED;
use nuncio_output::format::number;
use nuncio_output::rich_text::RichText;

/// A health rule that applies.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct HealthFinding {
    pub code: FindingCode,
    pub level: Level,
    pub channel: Option<String>,
    pub provider: Option<String>,
    pub country: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outbox: Option<String>,
    /// The cause of the doubt, of the provider's outage, or of the loss. For a gap, `unacknowledged`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The file and line of the template or rule that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// The key of one affected notification.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<String>,
    /// For an exhausted budget: the messages that wait, and those of them that will expire before it resets. For a
    /// failing channel: those that wait for a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiring: Option<u64>,
    /// The affected messages, out of `total`.
    pub count: u64,
    pub total: u64,
    /// The start of the period that the counts cover.
    pub since: Option<DateTime<Utc>>,
    pub headline: String,
    /// The console shows this too, so a flag belongs in [`RichText::by_interface`].
    pub details: RichText,
    /// What to do next. JSON has it as a command.
    pub command: Step,
    pub runbook: &'static str,
}

impl HealthFinding {
    pub(crate) fn new(
        code: FindingCode,
        headline: impl Into<String>,
        details: impl Into<RichText>,
        command: Step,
    ) -> Self {
        Self {
            code,
            level: urgency::level(code, Extent::default()),
            channel: None,
            provider: None,
            country: None,
            domain: None,
            prefix: None,
            outbox: None,
            cause: None,
            location: None,
            example: None,
            waiting: None,
            expiring: None,
            count: 0,
            total: 0,
            since: None,
            headline: headline.into(),
            details: details.into(),
            command,
            runbook: definition(code).runbook,
        }
    }

    /// Sets the level of a finding whose rule has a threshold for each.
    pub(crate) fn rated(self, level: Level) -> Self {
        let extent = Extent {
            is_severe: level == Level::Critical,
            ..Extent::default()
        };
        Self {
            level: urgency::level(self.code, extent),
            ..self
        }
    }

    pub fn is_acknowledgeable(&self) -> bool {
        if self.code == FindingCode::LedgerGap {
            return self.cause.as_deref() == Some(gaps::UNACKNOWLEDGED);
        }
        // Held messages are a present state. Only the rate at which they arrive is about the past.
        definition(self.code).is_acknowledgeable
            && (self.code, self.level) != (FindingCode::Quarantined, Level::Warning)
    }

    /// Attributes the finding to `count` messages of a channel.
    pub(crate) fn on_channel(self, channel: &str, count: u64) -> Self {
        Self {
            channel: Some(channel.to_owned()),
            count,
            total: count,
            ..self
        }
    }
}

/// "100 %", "4.2 %", "0.08 %".
pub(crate) fn percent(count: u64, total: u64) -> String {
    let percent = 100.0 * count as f64 / total.max(1) as f64;
    let decimals = usize::from(percent < 10.0) + usize::from(percent < 1.0);
    format!("{percent:.decimals$} %")
}

/// "1 notification", "10,000 or more notifications".
pub(crate) fn notifications(count: i64) -> String {
    match count {
        1 => "1 notification".to_owned(),
        many if many > MAX_COUNTED => format!("{} or more notifications", number(MAX_COUNTED)),
        many => format!("{} notifications", number(many)),
    }
}
