//! The one next step of an incident, or of a notification in doubt. Posts, the console and the commands all show it.
//!
//! While nuncio can still end a doubt by itself, the step gives the time of the next resend, or the time at which
//! `resend_absent` will decide from the provider's log. If `resend_absent` has not decided 15 minutes after that time,
//! the decision becomes the operator's step, which says what prevented it.

mod doubt;
pub mod example;
mod outlooks;

use std::collections::BTreeMap;

use serde::Serialize;
use uuid::Uuid;

use self::example::Example;
use super::findings::HealthFinding;
use super::findings::gaps;
use super::incident::cost::RemainingWork;
use super::step::Step;
use crate::findings::definition;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::history::FindingKey;
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::posted_step::PostedStep;
use nuncio_domain::phase::Phase;
use nuncio_ledger::query::filter::{Filter, Subset};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::rich_text::RichText;

/// An incident's step follows from this many of its oldest doubts, which are the first to need an operator.
const MAX_DOUBTS: u32 = 500;

const AFTER_OUTAGE: &str = "runbook.md#task-messages-failed-during-an-outage";

#[derive(Clone, Debug, Serialize)]
pub struct NextStep {
    pub kind: StepKind,
    pub needs_operator: bool,
    /// Only [`current`](crate::incident::current) sets it, so no post has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<Example>,
    /// Whole sentences, without keys or recipients.
    pub text: RichText,
    pub command: Option<Step>,
    /// The command that resends what has failed so far, to be run after this step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resend: Option<Step>,
    pub runbook: &'static str,
    /// The filter that selects its notifications.
    filter: BTreeMap<&'static str, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StepKind {
    Wait,
    /// Decide from the provider's listing.
    Log,
    /// Send the rest after a gap.
    Gap,
    /// Any other task about notifications in doubt.
    Review,
    /// Resend what failed.
    Resend,
    /// Apply the remedy for the incident's cause, or for its leading finding.
    Finding,
}

impl NextStep {
    pub fn of_finding(finding: &HealthFinding) -> Self {
        Self::remedy(
            &finding.key(),
            gaps::remedy(finding),
            Some(finding.command.clone()),
        )
    }

    /// The sentence for the cause, or else the catalogue's, followed by the finding's command.
    fn remedy(key: &FindingKey, for_cause: Option<String>, command: Option<Step>) -> Self {
        let code = FindingCode::from_name(&key.code);
        let mut text = for_cause.unwrap_or_else(|| crate::remedy::of_finding(key));
        if matches!(command, Some(Step::Pause { .. })) {
            let pause = "Pause the campaign, because more of it is waiting";
            text = if matches!(code, Some(FindingCode::Bounces | FindingCode::Complaints)) {
                format!("{pause}, and then check its list of recipients.")
            } else {
                format!("{pause}. {text}")
            };
        }
        let runbook = code.map_or(AFTER_OUTAGE, |it| definition(it).runbook);
        Self {
            // No command lists what the intake has refused or dropped, because it was not stored.
            command: command.filter(|_| {
                !matches!(
                    code,
                    Some(FindingCode::IntakeRefused | FindingCode::TokenRejected)
                )
            }),
            needs_operator: code != Some(FindingCode::Paused),
            ..Self::new(StepKind::Finding, &text, runbook)
        }
    }

    fn new(kind: StepKind, text: &str, runbook: &'static str) -> Self {
        Self {
            kind,
            needs_operator: kind != StepKind::Wait,
            example: None,
            text: text.into(),
            command: None,
            resend: None,
            runbook,
            filter: BTreeMap::new(),
        }
    }

    pub(crate) fn has_messages(&self) -> bool {
        !self.filter.is_empty()
    }

    /// The lines that a command prints.
    pub fn render(&self) -> String {
        let mut text = String::new();
        if let Some(example) = &self.example {
            text += &format!("Example: {}\n", example.text);
            if self.command.as_ref() != Some(&example.command) {
                text += &format!("  {}\n", example.command);
            }
        }
        text += &format!("Next: {}\n", self.text);
        if let Some(command) = &self.command {
            text += &format!("  {command}\n");
        }
        if let Some(command) = &self.resend {
            text += &format!("Then resend what failed:\n  {command}\n");
        }
        text + &format!("See {}\n", self.runbook)
    }
}

/// What an incident stores of a finding's step. A post takes any decision about messages from the current state instead.
pub(crate) fn posted_command(finding: &HealthFinding) -> Option<PostedStep> {
    let is_about_messages = matches!(finding.code, FindingCode::InDoubt | FindingCode::Parked)
        || matches!(
            finding.command,
            Step::Explain(_) | Step::PreviewGap | Step::SendRest
        );
    // Only the pause of a campaign is of use without the domain that a finding is about.
    let needs_domain = finding.domain.is_some() && !matches!(finding.command, Step::Pause { .. });
    finding
        .command
        .posted()
        .filter(|_| !is_about_messages && !needs_domain)
}

/// An incident's step: the repair until it has recovered, then the resend, then what is still in doubt. `None` if it
/// has ended and nothing is left to do. A caller that has evaluated the findings passes the `leading` one.
#[nuncio_runtime::boxed]
pub async fn of_incident(
    ledger: &Ledger,
    names: &ConfiguredNames,
    incident: &Incident,
    leading: Option<&HealthFinding>,
    remaining: Option<&RemainingWork>,
) -> Result<Option<NextStep>, LedgerError> {
    let unsettled = remaining.map_or(&[][..], |it| &it.unsettled[..]);
    let doubt = Box::pin(of_doubt(ledger, names, incident, leading, unsettled)).await?;
    let needs_decision = doubt.as_ref().is_some_and(|it| it.needs_operator);
    let resend = remaining
        .is_some_and(|it| it.can_resend)
        .then_some(Step::ResendIncident(incident.id));
    // The record is up to one evaluation behind the findings.
    let is_ongoing =
        incident.is_ongoing() || leading.is_some_and(|it| !incident.is_symptom(it.code.as_str()));
    if !is_ongoing && incident.is_over() && resend.is_some() {
        let text = if needs_decision {
            "Resend what failed. Messages in doubt need a decision too, which `nuncio status` shows."
        } else {
            "Resend what failed."
        };
        return Ok(Some(NextStep {
            command: resend,
            filter: [("incident", incident.id.to_string())].into(),
            ..NextStep::new(StepKind::Resend, text, AFTER_OUTAGE)
        }));
    }
    let step = match doubt {
        Some(step) if !is_ongoing || needs_decision || is_about_doubt(&incident.key) => Some(step),
        _ if is_ongoing => Some(Box::pin(repair(ledger, incident, leading)).await?),
        _ => leading
            .map(NextStep::of_finding)
            .or_else(|| incident.ended_at.is_none().then(await_recovery)),
    };
    Ok(step.map(|step| NextStep { resend, ..step }))
}

/// The remedy for an ongoing incident.
async fn repair(
    ledger: &Ledger,
    incident: &Incident,
    leading: Option<&HealthFinding>,
) -> Result<NextStep, LedgerError> {
    // Whichever finding shows a failing provider or route, the remedy is the same.
    let has_provider = incident
        .fault
        .as_ref()
        .is_some_and(|it| it.provider().is_some());
    let key = leading
        .filter(|_| !has_provider)
        .map_or_else(|| incident.key.clone(), HealthFinding::key);
    let command = match leading {
        Some(finding) => Some(finding.command.clone()),
        None => incident.step.clone().map(Step::from),
    };
    let for_cause = crate::remedy::of_incident(incident).or_else(|| leading.and_then(gaps::remedy));
    let mut step = NextStep::remedy(&key, for_cause, command);
    if let Some(provider) = incident.failing_provider()
        && holds_resends(ledger, provider).await?
    {
        step.text = step.text.then(" Its API fails nuncio's test, so further resends are held until it responds again, for up to an hour each.");
    }
    Ok(step)
}

/// The step for the `unsettled` messages of an ended incident, or for those of an open one that is about doubt.
async fn of_doubt(
    ledger: &Ledger,
    names: &ConfiguredNames,
    incident: &Incident,
    leading: Option<&HealthFinding>,
    unsettled: &[Uuid],
) -> Result<Option<NextStep>, LedgerError> {
    if incident.ended_at.is_some() {
        if unsettled.is_empty() {
            return Ok(None);
        }
        let filter = Filter {
            ids: Some(unsettled.to_vec()),
            ..Filter::default()
        };
        return of_matching(ledger, names, filter, Some(incident.id)).await;
    }
    let key = leading.map_or_else(|| incident.key.clone(), HealthFinding::key);
    if !is_about_doubt(&key) {
        return Ok(None);
    }
    // Finding the messages of an outage takes too long for a page that refreshes.
    let has_own_messages = incident.key.code == FindingCode::InDoubt.as_str()
        && !incident.id.is_nil()
        && !incident.channels.is_empty();
    let id = has_own_messages.then_some(incident.id);
    let filter = Filter {
        incident: id.map(|id| (id, None)),
        channel: key.channel.filter(|_| id.is_none()),
        provider: key.provider.filter(|_| id.is_none()),
        ..Filter::default()
    };
    let step = of_matching(ledger, names, filter, id).await?;
    let text = "Nothing: none of its messages needs a decision now.";
    Ok(
        step.or_else(|| {
            has_own_messages.then(|| NextStep::new(StepKind::Wait, text, AFTER_OUTAGE))
        }),
    )
}

fn is_about_doubt(key: &FindingKey) -> bool {
    matches!(
        FindingCode::from_name(&key.code),
        Some(FindingCode::InDoubt | FindingCode::Parked)
    )
}

/// The step for periodic work that is overdue because no process runs.
pub(crate) fn start_process() -> NextStep {
    let runbook = definition(FindingCode::NoWorker).runbook;
    NextStep {
        command: Some(Step::Run),
        ..NextStep::new(
            StepKind::Finding,
            "Start a worker. No process is running.",
            runbook,
        )
    }
}

/// The step of an open incident that no finding shows any more.
fn await_recovery() -> NextStep {
    let text = "No repair is needed: no finding shows this problem now. The incident stays open until its recovery is confirmed.";
    NextStep::new(StepKind::Wait, text, AFTER_OUTAGE)
}

/// `None` unless the notification is parked, or in doubt and with the resolver.
#[nuncio_runtime::boxed]
pub async fn of_message(
    ledger: &Ledger,
    names: &ConfiguredNames,
    row: &Row,
) -> Result<Option<NextStep>, LedgerError> {
    let found = Box::pin(outlooks::read(ledger, names, vec![row.clone()]))
        .await?
        .pop();
    Ok(found.map(|it| doubt::step(&it, None)))
}

/// Those of these notifications whose doubt nuncio will not end by itself.
pub(crate) async fn needing_operator(
    ledger: &Ledger,
    names: &ConfiguredNames,
    ids: &[Uuid],
) -> Result<Vec<Uuid>, LedgerError> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let rows = ledger.rows_by_id(ids.to_vec()).await?;
    let found = Box::pin(outlooks::read(ledger, names, rows)).await?;
    Ok(found
        .into_iter()
        .filter(|it| it.outlook.needs_operator())
        .map(|it| it.row.id)
        .collect())
}

async fn holds_resends(ledger: &Ledger, provider: &str) -> Result<bool, LedgerError> {
    if !ledger.api_record(provider).await?.is_down {
        return Ok(false);
    }
    let filter = Filter {
        provider: Some(provider.to_owned()),
        phases: vec![Phase::Sending],
        ..Filter::default()
    };
    let ids = ledger.open_ids(&filter, MAX_DOUBTS).await?;
    Ok(ledger
        .doubt_waits(&ids)
        .await?
        .iter()
        .any(|it| it.is_resend_held))
}

async fn of_matching(
    ledger: &Ledger,
    names: &ConfiguredNames,
    filter: Filter,
    incident: Option<Uuid>,
) -> Result<Option<NextStep>, LedgerError> {
    let stuck = Filter {
        stuck: true,
        ..filter.clone()
    };
    let mut rows = ledger.rows(&stuck, MAX_DOUBTS).await?;
    if rows.is_empty() {
        let recent = Filter {
            phases: vec![Phase::Sending],
            subset: Some(Subset::Resolving),
            ..filter
        };
        rows = ledger.rows(&recent, MAX_DOUBTS).await?;
    }
    let found = outlooks::read(ledger, names, rows).await?;
    let first = found.into_iter().min_by_key(|it| it.outlook);
    Ok(first.map(|it| doubt::step(&it, incident)))
}
