//! What a post about an incident says. It has no key, recipient, content or text of a provider.
//!
//! A post shows a step only as a [`PostedStep`], and refers to `nuncio status` or the console for any other.

use url::Url;

use super::wording::{details_step, label, summary, title};
use crate::causes;
use crate::incident::cost::IncidentCost;
use crate::incident::{describe_end, describe_fault};
use crate::next_step::{NextStep, StepKind};
use crate::step::Step;
use nuncio_domain::health::alert::plain_name;
use nuncio_domain::health::history::{FindingChange, FindingEvent, FindingRecord, Tracking};
use nuncio_domain::health::incident::{Incident, IncidentChange};
use nuncio_domain::health::posted_step::PostedStep;
use nuncio_domain::health::{FindingCode, Level};

pub(super) struct Post {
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
    pub(super) fn of_incident(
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
            (Some(sentence), _) => format!("{}: {sentence}.", label(&as_finding)),
            (None, Some(cause)) => format!("{} Cause: {cause}.", summary(&as_finding)),
            (None, None) => summary(&as_finding),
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
        let details = link.is_none().then(|| details_step(&as_finding));
        parts.extend(describe_step(step.map(PostedAdvice::from), details));
        Self {
            key: incident.id.to_string(),
            event: change.event,
            level: Some(change.level),
            text: parts.join(" "),
            link,
        }
    }

    /// For a process that cannot use the ledger. All those of a `deployment` share the key, and so one page.
    pub(super) fn of_local(change: &FindingChange, deployment: &str, host: &str) -> Self {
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
                summary(change),
                plain_name(host.split('.').next().unwrap_or(host)),
                std::process::id(),
                details_step(change)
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

/// What a post may show of a [`NextStep`]. It has no example, because that quotes a provider.
struct PostedAdvice {
    text: String,
    step: Option<PostedStep>,
    /// A repair, as opposed to a decision about messages.
    is_remedy: bool,
}

impl From<&NextStep> for PostedAdvice {
    fn from(next: &NextStep) -> Self {
        Self {
            text: next.text.to_string(),
            step: next.command.as_ref().and_then(Step::posted),
            is_remedy: next.kind == StepKind::Finding,
        }
    }
}

/// `details` is the view that shows more, if there is no link. With a link, a button replaces a decision's command.
fn describe_step(advice: Option<PostedAdvice>, details: Option<Step>) -> Option<String> {
    let Some(advice) = advice else {
        return details.map(|command| format!("Next: `{command}`"));
    };
    let mut parts = vec!["Next:".to_owned(), advice.text];
    if details.is_some() || advice.is_remedy {
        parts.extend(advice.step.map(|step| format!("`{}`", Step::from(step))));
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
    let mut titles = Vec::from_iter(remaining.map(title));
    titles.sort_unstable();
    titles.dedup();
    (!titles.is_empty()).then(|| format!("Still open: {}.", titles.join("; ")))
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;
    use serde_json::json;
    use uuid::Uuid;

    use super::*;
    use crate::next_step::example::Example;
    use crate::next_step::start_process;
    use nuncio_domain::health::history::FindingKey;
    use nuncio_ledger::operator::pauses::PauseTarget;

    #[test]
    fn a_post_has_neither_the_example_nor_a_resume() {
        let resume = Step::Resume(PauseTarget::Channel, "news".into());
        for (command, posted) in [(resume, ""), (Step::Check, " `nuncio check`")] {
            let mut next = start_process();
            next.command = Some(command);
            next.example = Some(Example {
                text: "ann@example.com is inactive".into(),
                command: Step::ShowQuarantined(7),
                href: String::new(),
            });
            let text = describe_step(Some((&next).into()), None);
            assert_eq!(text, Some(format!("Next: {}{posted}", next.text)));
        }
    }

    #[test]
    fn an_incident_that_was_stored_with_a_command_opens_without_a_step() {
        let (key, now) = (FindingKey::default(), DateTime::UNIX_EPOCH);
        let incident = Incident::new(Uuid::nil(), key, Level::Warning, now);
        let mut stored = json!(incident);
        stored.as_object_mut().unwrap().remove("step");
        stored["command"] = json!("nuncio check");
        assert_eq!(
            serde_json::from_value::<Incident>(stored).unwrap(),
            incident
        );
    }
}
