//! What a post about an incident says. It has no key, recipient, content or text of a provider.
//!
//! A post refers to `nuncio status` or the console in place of a command that has `--proof-complete`, names a
//! recipient's domain or number, or releases messages without a preview, as `nuncio resume` does.

use url::Url;

use crate::causes;
use crate::incident::cost::IncidentCost;
use crate::incident::{describe_end, describe_fault};
use crate::next_step::{NextStep, StepKind};
use nuncio_domain::health::alert::plain_name;
use nuncio_domain::health::history::{FindingChange, FindingEvent, FindingRecord, Tracking};
use nuncio_domain::health::incident::{Incident, IncidentChange};
use nuncio_domain::health::{FindingCode, Level};

pub struct Post {
    /// The same for all posts about one incident.
    pub(super) key: String,
    pub(super) event: FindingEvent,
    /// `None` for a test.
    pub(super) level: Option<Level>,
    /// Ends with the next step.
    pub(super) text: String,
    pub(super) link: Option<String>,
}

impl Post {
    /// `console` is `console.url`.
    pub fn of_incident(
        incident: &Incident,
        change: IncidentChange,
        cost: Option<&IncidentCost>,
        step: Option<&NextStep>,
        console: Option<&Url>,
    ) -> Self {
        let is_last = matches!(change.event, FindingEvent::Ended | FindingEvent::Expired);
        let as_finding = FindingChange {
            event: change.event,
            at: change.at,
            finding: FindingRecord {
                id: incident.id,
                key: incident.key.clone(),
                level: change.level,
                highest_level: change.highest_level,
                count: incident.count,
                total: incident.total,
                began_at: incident.began_at,
                ended_at: incident.ended_at.filter(|_| is_last),
                tracking: Tracking::default(),
            },
        };
        let sentence = if is_last {
            describe_end(incident, change.event)
        } else {
            describe_fault(incident, change.at)
        };
        let mut parts = vec![match (sentence, causes::describe(incident)) {
            (Some(sentence), _) => format!("{}: {sentence}.", as_finding.label()),
            (None, Some(cause)) => format!("{} Cause: {cause}.", as_finding.summary()),
            (None, None) => as_finding.summary(),
        }];
        if is_last {
            parts.extend(cost.map(IncidentCost::describe));
            parts.extend(describe_remaining(incident));
        } else if let Some(gap) = incident.gap {
            parts.push(crate::findings::gaps::describe(gap));
        } else if incident.failing_provider().is_some() && incident.ended_at.is_none() {
            parts.extend(cost.map(IncidentCost::describe_waiting));
        } else if incident.fault.as_ref().is_some_and(|it| it.is_doubt())
            || incident.cause.is_some() && incident.ended_at.is_none()
        {
            // A crash or doubt is posted because of its counts, even if it has ended while the webhook was failing.
            parts.extend(cost.map(IncidentCost::describe));
        }
        parts.extend(describe_others(incident));
        let link = console.map(|url| {
            format!(
                "{}/incidents/{}",
                url.as_str().trim_end_matches('/'),
                incident.id
            )
        });
        let details = link.is_none().then(|| as_finding.next_command());
        parts.extend(describe_step(step, details));
        Self {
            key: incident.id.to_string(),
            event: change.event,
            level: Some(change.level),
            text: parts.join(" "),
            link,
        }
    }

    /// For a process that cannot use the ledger. All those of a `deployment` share the key, and so one page.
    pub fn of_local(change: &FindingChange, deployment: &str, host: &str) -> Self {
        let remedy = match change.finding.ended_at {
            Some(_) => String::new(),
            None => crate::remedy::of_finding(&change.finding.key) + " ",
        };
        Self {
            key: format!("{}-{deployment}", change.finding.key.code),
            event: change.event,
            level: Some(change.finding.level),
            text: format!(
                "{} Reported by `{}` (pid {}). Next: {remedy}`{}`",
                change.summary(),
                plain_name(host.split('.').next().unwrap_or(host)),
                std::process::id(),
                change.next_command()
            ),
            link: None,
        }
    }

    pub(super) fn test() -> Self {
        let text = "nuncio TEST: Alerts will arrive here.".to_owned();
        Self {
            key: "test".to_owned(),
            event: FindingEvent::Began,
            level: None,
            text,
            link: None,
        }
    }
}

/// `details` is the command that shows more, if there is no link. With a link, a button replaces a decision's command.
fn describe_step(step: Option<&NextStep>, details: Option<&str>) -> Option<String> {
    let Some(step) = step else {
        return details.map(|command| format!("Next: `{command}`"));
    };
    let mut parts = vec!["Next:".to_owned(), step.text.to_string()];
    if details.is_some() || step.kind == StepKind::Finding {
        parts.extend(step.command.iter().map(|command| format!("`{command}`")));
    }
    parts.extend(details.map(|command| format!("(details: `{command}`)")));
    Some(parts.join(" "))
}

/// Their incidents get no post of their own.
fn describe_others(incident: &Incident) -> Option<String> {
    let names = incident.also_affects.iter();
    let names = Vec::from_iter(names.map(|name| format!("`{}`", plain_name(name)))).join(", ");
    (!names.is_empty()).then(|| format!("Also affected: {names} (see `nuncio status`)."))
}

/// The warnings among them get no post of their own. `unsent` only repeats the counts.
fn describe_remaining(incident: &Incident) -> Option<String> {
    let remaining = incident
        .remaining
        .iter()
        .filter(|key| key.code != FindingCode::Unsent.as_str());
    let mut titles = Vec::from_iter(remaining.map(|key| key.title()));
    titles.sort_unstable();
    titles.dedup();
    (!titles.is_empty()).then(|| format!("Still open: {}.", titles.join("; ")))
}
