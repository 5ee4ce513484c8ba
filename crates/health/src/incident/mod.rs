//! Incidents with their findings, as the console and the commands show them.
//!
//! If a worker crashes with messages in flight, the first line of `nuncio status` says so from 15 seconds after its
//! last heartbeat, until those messages are settled.

pub mod cost;
pub(crate) mod resend;

use std::cmp::Reverse;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use self::cost::{IncidentCost, RemainingWork};
use super::alerts::wording::title_at;
use super::findings::HealthFinding;
use super::next_step::example::Example;
use super::next_step::{self, NextStep, StepKind};
use super::status::StatusSnapshot;
use crate::causes::{self, Tense};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::history::{FindingEvent, FindingKey};
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::cause::Cause;
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

/// An incident with current or with recorded findings.
#[derive(Clone, Serialize)]
pub struct IncidentView<F> {
    /// `None` if it is not recorded.
    pub id: Option<Uuid>,
    #[serde(flatten)]
    pub key: FindingKey,
    pub level: Level,
    pub title: String,
    pub fault: Option<Fault>,
    pub cause: Option<Cause>,
    /// The channels whose messages it counts.
    #[serde(skip)]
    pub channels: Vec<String>,
    /// It can have several findings. Any other is shown as its finding.
    pub is_group: bool,
    pub began_at: DateTime<Utc>,
    pub ended_at: Option<DateTime<Utc>>,
    pub duration: String,
    /// Counted only where it is shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<IncidentCost>,
    /// It has no `messages`, because counting them or those of another incident timed out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub count_timed_out: bool,
    /// Computed only where it is shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_step: Option<NextStep>,
    pub findings: Vec<F>,
}

impl<F> IncidentView<F> {
    pub fn new(incident: &Incident, findings: Vec<F>, now: DateTime<Utc>) -> Self {
        Self {
            id: Some(incident.id).filter(|id| !id.is_nil()),
            key: incident.key.clone(),
            level: incident.highest_level,
            title: title(incident, now).replace('`', ""),
            fault: incident.fault.clone(),
            cause: incident.cause.clone(),
            channels: incident.channels.keys().cloned().collect(),
            is_group: incident.is_group(),
            began_at: incident.began_at,
            ended_at: incident.ended_at,
            duration: format::span(incident.ended_at.unwrap_or(now) - incident.began_at),
            messages: None,
            count_timed_out: false,
            next_step: None,
            findings,
        }
    }

    pub fn needs_operator(&self) -> bool {
        self.next_step.as_ref().is_some_and(|it| it.needs_operator)
    }

    /// Whether its step includes the resend of what failed.
    pub(crate) fn offers_resend(&self) -> bool {
        let step = self.next_step.as_ref();
        step.is_some_and(|it| it.kind == StepKind::Resend || it.resend.is_some())
    }

    /// Whether it is over, and only the resend of what failed is left.
    pub fn awaits_resend(&self) -> bool {
        self.findings.is_empty()
            && self
                .next_step
                .as_ref()
                .is_some_and(|it| it.kind == StepKind::Resend)
    }
}

impl IncidentView<HealthFinding> {
    pub fn has(&self, finding: &HealthFinding) -> bool {
        self.findings.iter().any(|it| it.key() == finding.key())
    }
}

/// The incidents as a person reads them: those that need an operator first, and each finding under only one. An
/// incident is left out if it needs nobody, and others have all its findings.
pub fn for_display<F: Clone + PartialEq>(incidents: &[IncidentView<F>]) -> Vec<IncidentView<F>> {
    let mut sorted = incidents.to_vec();
    sorted.sort_by_key(|it| {
        (
            !it.needs_operator(),
            it.level,
            it.awaits_resend(),
            Reverse(it.findings.len()),
        )
    });
    let mut shown = Vec::new();
    sorted.retain_mut(|incident| {
        let had_findings = !incident.findings.is_empty();
        incident.findings.retain(|it| !shown.contains(it));
        shown.extend_from_slice(&incident.findings);
        !had_findings || !incident.findings.is_empty() || incident.needs_operator()
    });
    sorted
}

/// Groups the current `findings`, critical ones first. Includes a provider that has yet to prove its recovery, a crash
/// whose doubts are too few and too recent for a finding, and the incidents that have left messages to resend. A finding
/// that shows several faults is in each of their incidents.
pub async fn current<F: From<HealthFinding>>(
    ledger: &Ledger,
    names: &ConfiguredNames,
    status: &StatusSnapshot,
    findings: &[HealthFinding],
) -> Result<Vec<IncidentView<F>>, LedgerError> {
    let now = match status.health.now {
        Some(now) => now,
        None => ledger.now().await?,
    };
    let mut incidents = status
        .evaluation(names, findings, &[])
        .preview(ledger.open_incidents().await?, now);
    let mut rest = findings.to_vec();
    let mut groups: Vec<(Level, Incident, Vec<HealthFinding>)> = Vec::new();
    while let Some(first) = rest.first() {
        let (key, level) = (first.key(), first.level);
        let has = |incident: &Incident, key: &FindingKey| {
            incident.findings.iter().any(|it| it.key == *key)
        };
        let found = incidents
            .iter()
            .position(|it| has(it, &key))
            .map(|index| incidents.remove(index));
        let incident = found.unwrap_or_else(|| Incident::new(Uuid::nil(), key.clone(), level, now));
        let own = rest.extract_if(.., |it| it.key() == key || has(&incident, &it.key()));
        let own = own.collect();
        groups.push((level, incident, own));
    }
    for incident in incidents
        .iter()
        .filter(|it| it.failing_provider().is_none() && it.absent_since.is_none())
    {
        let own = findings
            .iter()
            .filter(|one| incident.findings.iter().any(|it| it.key == one.key()));
        if let Some(first) = own.clone().next().filter(|_| incident.is_group()) {
            groups.push((
                first.level.max(incident.level),
                incident.clone(),
                own.cloned().collect(),
            ));
        }
    }
    groups.sort_by_key(|(level, ..)| *level);
    incidents.retain(|it| {
        let is_crash = matches!(it.fault, Some(Fault::Crash { .. }));
        it.failing_provider().is_some() && !it.is_over()
            || is_crash && !it.id.is_nil() && groups.iter().all(|(_, shown, _)| shown.id != it.id)
    });
    groups.extend(
        incidents
            .into_iter()
            .map(|it| (Level::Warning, it, Vec::new())),
    );
    for incident in &status.pending_resends {
        if groups.iter().all(|(_, shown, _)| shown.id != incident.id) {
            groups.push((Level::Warning, incident.clone(), Vec::new()));
        }
    }
    let is_stopped = !status.processes.iter().any(|it| it.is_running());
    let mut views = Vec::new();
    for (level, mut incident, mut own) in groups {
        if own.is_empty() && incident.failing_provider().is_some() {
            // The record learns of a repair only with the next evaluation.
            incident.absent_since.get_or_insert(now);
        }
        let is_doubt = incident.fault.as_ref().is_some_and(Fault::is_doubt);
        // Parked messages wait for an operator, whereas the resolver has the others.
        own.sort_by_key(|it| {
            if is_doubt {
                it.code != FindingCode::Parked
            } else {
                incident.is_symptom(it.code.as_str())
            }
        });
        // A channel that sends again is not failing, although the record of that finding lasts a few more minutes.
        if let Some(leading) = own.first()
            && incident.key.code == FindingCode::ChannelFailing.as_str()
            && leading.code != FindingCode::ChannelFailing
        {
            (incident.key, incident.failure_reason) = (leading.key(), None);
        }
        let remaining = RemainingWork {
            can_resend: status.pending_resends.iter().any(|it| it.id == incident.id),
            unsettled: Vec::new(),
        };
        let step = next_step::of_incident(ledger, names, &incident, own.first(), Some(&remaining));
        let mut step = match step.await {
            _ if is_stopped && incident.key.code == FindingCode::ReconcileStale.as_str() => {
                Some(next_step::start_process())
            }
            // A slow ledger must not hide the findings.
            Err(error) if error.is_timeout() && !own.is_empty() => {
                own.first().map(NextStep::of_finding)
            }
            result => result?,
        };
        if let Some(step) = step.as_mut().filter(|it| it.kind == StepKind::Finding) {
            let example = Box::pin(Example::read(ledger, names, status, &incident, &own));
            step.example = match example.await {
                Err(error) if error.is_timeout() => None,
                result => result?,
            };
        }
        let has_doubt = step.as_ref().is_some_and(NextStep::has_messages);
        if own.is_empty()
            && incident.failing_provider().is_none()
            && !has_doubt
            && !remaining.can_resend
        {
            continue;
        }
        views.push(IncidentView {
            level,
            next_step: step,
            ..IncidentView::new(&incident, own.into_iter().map(F::from).collect(), now)
        });
    }
    Ok(views)
}

fn title(incident: &Incident, now: DateTime<Utc>) -> String {
    let is_crash = matches!(incident.fault, Some(Fault::Crash { .. }));
    let superseded_at = incident.absent_since.filter(|_| incident.is_superseded);
    let until = incident.recovered_at.or(superseded_at);
    match (describe_fault(incident, now), until) {
        (None, _) => title_at(&incident.key, incident.highest_level).to_owned(),
        (Some(_), Some(_)) if incident.is_channel_doubt() => {
            format!("messages on {} were in doubt", causes::subject(incident))
        }
        (Some(text), None) if incident.is_channel_doubt() => text,
        (Some(_), _) if is_crash || incident.ended_at.is_some() => {
            causes::describe(incident).unwrap_or_default()
        }
        // What it has left behind can still be critical, so the title names the fault and not the recovery.
        (Some(_), Some(at)) => format!(
            "{} until {}",
            causes::describe(incident)
                .unwrap_or_else(|| format!("{} failed", causes::subject(incident))),
            minute(at, now)
        ),
        (Some(text), None) => text,
    }
}

/// "twilio has answered 502 since 14:59 UTC". `None` if the title of its finding says as much.
pub(super) fn describe_fault(incident: &Incident, now: DateTime<Utc>) -> Option<String> {
    let began = minute(incident.began_at, now);
    match incident.fault.as_ref()? {
        Fault::Provider { .. } | Fault::Route { .. } => {
            let cause = causes::predicate(
                &incident.cause.clone().unwrap_or(Cause::UNKNOWN),
                Tense::Perfect,
            );
            let how = if incident.is_intermittent {
                "intermittently "
            } else {
                ""
            };
            Some(format!(
                "{} has {how}{cause} since {began}",
                causes::subject(incident)
            ))
        }
        Fault::Crash { .. } => Some(format!("{} at {began}", causes::describe(incident)?)),
        Fault::Doubt { .. } => Some(format!(
            "messages on {} have been in doubt since {began}",
            causes::subject(incident)
        )),
        Fault::Intake { .. } | Fault::Database | Fault::Broker => None,
    }
}

/// How a fault ended. `None` as above.
pub(super) fn describe_end(incident: &Incident, event: FindingEvent) -> Option<String> {
    let (subject, span) = (
        causes::subject(incident),
        format::span(incident.ended_at? - incident.began_at),
    );
    Some(match (incident.fault.as_ref()?, event) {
        (Fault::Provider { .. } | Fault::Route { .. }, FindingEvent::Expired) => {
            format!("{subject} has had no message for a day that shows a recovery")
        }
        (Fault::Intake { .. }, _) | (_, FindingEvent::Expired) => return None,
        (Fault::Doubt { .. }, _) => {
            format!("messages on {subject} were in doubt for {span}, and none is left to settle")
        }
        (Fault::Crash { .. }, _) => {
            format!(
                "{}, and none is left to settle",
                causes::describe(incident)?
            )
        }
        (_, _) if incident.is_superseded => format!(
            "{} for {span}, and now fails for another cause",
            causes::describe(incident)?
        ),
        (Fault::Route { .. }, _) if incident.recovered_at.is_none() => {
            format!("the failure of {subject} was acknowledged after {span}")
        }
        (_, _) => format!("{subject} is back after {span}"),
    })
}

fn minute(at: DateTime<Utc>, now: DateTime<Utc>) -> String {
    at.format(if at.date_naive() == now.date_naive() {
        "%R UTC"
    } else {
        "%F %R UTC"
    })
    .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a finding.
    fn view(title: &str, findings: &str, needs_operator: bool) -> IncidentView<char> {
        let now = DateTime::UNIX_EPOCH;
        let incident = Incident::new(Uuid::nil(), FindingKey::default(), Level::Warning, now);
        let mut step = next_step::start_process();
        step.needs_operator = needs_operator;
        IncidentView {
            title: title.to_owned(),
            next_step: Some(step),
            ..IncidentView::new(&incident, findings.chars().collect(), now)
        }
    }

    #[test]
    fn each_finding_is_shown_once_and_what_needs_an_operator_comes_first() {
        for (needs_operator, expected) in [
            ([false, false, false], "crash:se quiet:"),
            ([false, true, false], "email:e crash:s quiet:"),
            ([true, false, true], "crash:se sms: quiet:"),
        ] {
            let all = [
                view("sms", "s", needs_operator[0]),
                view("email", "e", needs_operator[1]),
                view("crash", "se", needs_operator[2]),
                view("quiet", "", false),
            ];
            let shown = for_display(&all)
                .into_iter()
                .map(|it| format!("{}:{}", it.title, String::from_iter(it.findings)));
            assert_eq!(Vec::from_iter(shown).join(" "), expected);
        }
    }
}
