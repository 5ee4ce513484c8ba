//! The text of recorded findings and of their changes.

use crate::step::Step;
use nuncio_domain::duration::span;
use nuncio_domain::health::alert::{DATABASE_UNREACHABLE, HEALTH_UNKNOWN, plain_name};
use nuncio_domain::health::history::{FindingChange, FindingEvent, FindingKey};
use nuncio_domain::health::{FindingCode, Level};

/// One line for a chat. Slack gives `&`, `<` and `>` a meaning, Mattermost also `@` and Markdown, and both link what
/// looks like a domain. Their escapes differ, so the line has none of these, and names are code spans.
pub(super) fn summary(change: &FindingChange) -> String {
    let finding = &change.finding;
    let (label, title) = (label(change), title_at(&finding.key, finding.level));
    let mut scope = scope(&finding.key, "`");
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
    if let (FindingEvent::Ended, Some(ended_at)) = (change.event, finding.ended_at) {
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
pub(super) fn label(change: &FindingChange) -> String {
    let level = change.finding.level.as_str().to_uppercase();
    match change.event {
        FindingEvent::Began => format!("nuncio {level}"),
        FindingEvent::Escalated | FindingEvent::Downgraded => format!("nuncio now {level}"),
        FindingEvent::Ended => "nuncio RESOLVED".into(),
        FindingEvent::Expired => "nuncio NO LONGER MONITORED".into(),
    }
}

/// The view that shows more about a change.
pub(super) fn details_step(change: &FindingChange) -> Step {
    match (
        change.finding.ended_at,
        FindingCode::from_name(&change.finding.key.code),
    ) {
        (Some(_), _) => Step::Findings,
        (None, Some(_)) => Step::Status,
        (None, None) => Step::Check,
    }
}

/// What is wrong, without names or counts.
pub fn title(key: &FindingKey) -> &str {
    match key.code.as_str() {
        DATABASE_UNREACHABLE => "A process cannot write to the database",
        HEALTH_UNKNOWN => "A process cannot evaluate or record delivery health",
        code => FindingCode::from_name(code)
            .map_or(code, |code| crate::findings::definition(code).title),
    }
}

/// The title, for a finding at this level.
pub fn title_at(key: &FindingKey, level: Level) -> &str {
    if key.code == FindingCode::Budget.as_str() && level == Level::Critical {
        "A channel has stopped, because its budget is exhausted"
    } else {
        title(key)
    }
}

/// "channel sms, country FR", with `quote` around each name.
pub fn scope(key: &FindingKey, quote: &str) -> String {
    let names = [
        ("channel", &key.channel),
        ("provider", &key.provider),
        ("country", &key.country),
        ("outbox", &key.outbox),
    ];
    let parts = names.into_iter().filter_map(|(kind, name)| {
        let name = plain_name(name.as_ref()?);
        Some(format!("{kind} {quote}{name}{quote}"))
    });
    Vec::from_iter(parts).join(", ")
}

#[cfg(test)]
mod tests {
    use chrono::{DateTime, TimeDelta};
    use uuid::Uuid;

    use super::*;
    use nuncio_domain::health::history::{FindingRecord, Tracking};

    fn began(code: FindingCode, level: Level) -> FindingChange {
        FindingChange {
            event: FindingEvent::Began,
            at: DateTime::UNIX_EPOCH,
            finding: FindingRecord {
                id: Uuid::nil(),
                key: FindingKey {
                    code: code.to_string(),
                    channel: Some("sms".into()),
                    ..FindingKey::default()
                },
                level,
                highest_level: level,
                count: 20,
                total: 30,
                began_at: DateTime::UNIX_EPOCH,
                ended_at: None,
                tracking: Tracking::default(),
            },
        }
    }

    #[test]
    fn no_name_becomes_a_mention_a_link_or_markup() {
        let mut change = began(FindingCode::Undelivered, Level::Critical);
        assert_eq!(
            summary(&change),
            "nuncio CRITICAL: Messages are undelivered (channel `sms`). Count: 20 of 30. Since 1970-01-01 00:00 UTC."
        );
        change.finding.key.channel = Some("`<!here> @all [a](http://b.co) &\n".into());
        let text = summary(&change);
        assert!(
            text.contains("`???here???all??a??http???b?co????`"),
            "{text}"
        );
    }

    #[test]
    fn a_resolved_finding_says_that_it_has_ended_and_how_long_it_lasted() {
        let mut change = began(FindingCode::Undelivered, Level::Critical);
        change.event = FindingEvent::Ended;
        change.finding.ended_at = Some(change.finding.began_at + TimeDelta::minutes(20));
        assert_eq!(
            summary(&change),
            "nuncio RESOLVED: \"Messages are undelivered\" (channel `sms`) has ended after 20 min. Count: 20 of 30."
        );
    }

    #[test]
    fn an_exhausted_budget_says_that_the_channel_has_stopped() {
        for (level, expected) in [
            (Level::Warning, "is running out"),
            (Level::Critical, "has stopped"),
        ] {
            let text = summary(&began(FindingCode::Budget, level));
            assert!(text.contains(expected), "{text}");
        }
    }
}
