//! The text of recorded findings, and when their alerts are retried.

use std::time::Duration;

use serde::Serialize;

use super::history::{FindingChange, FindingEvent, FindingKey};
use super::{FindingCode, Level};
use crate::duration::span;

/// The code of the alert from a process that cannot write to the ledger. It has no record.
pub const DATABASE_UNREACHABLE: &str = "database_unreachable";

/// The same, if it can write its heartbeat, but cannot evaluate or record findings.
pub const HEALTH_UNKNOWN: &str = "health_unknown";

/// An older change is no longer posted. This also keeps a new webhook or a restored ledger from replaying the past.
pub const MAX_ALERT_AGE: Duration = Duration::from_hours(1);

/// What one destination is sent, and under which name the ledger tracks that.
#[derive(Clone, Debug, Serialize)]
pub struct AlertQueue {
    /// Its format, and its number among those with that format. Unlike its URL, this is no secret and is never rotated.
    pub name: String,
    /// Posts are about incidents, and not about findings.
    pub by_incident: bool,
    /// The least level that is posted.
    pub level: Level,
}

/// The pause after this many failed posts of one alert: from 5 seconds to 5 minutes.
#[must_use]
pub fn retry_delay(failures: u32) -> Duration {
    Duration::from_secs((5 << (failures.clamp(1, 7) - 1)).min(300))
}

/// Characters that no configured name has become `?`.
#[must_use]
pub fn plain_name(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "?")
}

impl FindingChange {
    /// One line for a chat. Slack gives `&`, `<` and `>` a meaning, Mattermost also `@` and Markdown, and both link what
    /// looks like a domain. Their escapes differ, so the line has none of these, and names are code spans.
    #[must_use]
    pub fn summary(&self) -> String {
        let finding = &self.finding;
        let (label, title) = (self.label(), finding.key.title_at(finding.level));
        let mut scope = finding.key.scope("`");
        if !scope.is_empty() {
            scope = format!(" ({scope})");
        }
        let mut count = String::new();
        if finding.count > 0 {
            count = format!(" Count: {}", finding.count);
            count.extend((finding.total > finding.count).then(|| format!(" of {}", finding.total)));
            count.push('.');
        }
        // A title is in the present tense, so by itself it would read like a new problem.
        if let (FindingEvent::Ended, Some(ended_at)) = (self.event, finding.ended_at) {
            let span = span(ended_at - finding.began_at);
            return format!("{label}: \"{title}\"{scope} has ended after {span}.{count}");
        }
        let text = format!("{label}: {title}{scope}.{count}");
        let began = finding.began_at.format("%F %R");
        match finding.ended_at.map(|at| at.format("%F %R")) {
            Some(ended) => format!("{text} From {began} to {ended} UTC."),
            None => format!("{text} Since {began} UTC."),
        }
    }

    /// "nuncio CRITICAL".
    #[must_use]
    pub fn label(&self) -> String {
        let level = self.finding.level.as_str().to_uppercase();
        match self.event {
            FindingEvent::Began => format!("nuncio {level}"),
            FindingEvent::Escalated | FindingEvent::Downgraded => format!("nuncio now {level}"),
            FindingEvent::Ended => "nuncio RESOLVED".into(),
            FindingEvent::Expired => "nuncio NO LONGER MONITORED".into(),
        }
    }

    #[must_use]
    pub fn next_command(&self) -> &'static str {
        match (
            self.finding.ended_at,
            FindingCode::from_name(&self.finding.key.code),
        ) {
            (Some(_), _) => "nuncio findings",
            (None, Some(_)) => "nuncio status",
            (None, None) => "nuncio check",
        }
    }
}

impl FindingKey {
    /// What is wrong, without names or counts.
    #[must_use]
    pub fn title(&self) -> &str {
        match self.code.as_str() {
            DATABASE_UNREACHABLE => "A process cannot write to the database",
            HEALTH_UNKNOWN => "A process cannot evaluate or record delivery health",
            code => FindingCode::from_name(code).map_or(code, |code| code.definition().title),
        }
    }

    /// The title, for a finding at this level.
    #[must_use]
    pub fn title_at(&self, level: Level) -> &str {
        if self.code == FindingCode::Budget.as_str() && level == Level::Critical {
            "A channel has stopped, because its budget is exhausted"
        } else {
            self.title()
        }
    }

    /// "channel sms, country FR", with `quote` around each name.
    #[must_use]
    pub fn scope(&self, quote: &str) -> String {
        let names = [
            ("channel", &self.channel),
            ("provider", &self.provider),
            ("country", &self.country),
            ("outbox", &self.outbox),
        ];
        let parts = names.into_iter().filter_map(|(kind, name)| {
            let name = plain_name(name.as_ref()?);
            Some(format!("{kind} {quote}{name}{quote}"))
        });
        Vec::from_iter(parts).join(", ")
    }
}
