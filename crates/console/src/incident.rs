//! The page of an incident, to which its posts and its messages link.

use std::sync::Arc;

use axum::extract::{Path, State};
use chrono::{DateTime, Utc};
use minijinja::value::Serde;
use minijinja::{Value, context};
use serde::Serialize;
use uuid::Uuid;

use super::Console;
use super::render::overdue;
use super::render::page::{ConsoleError, ConsolePage};
use super::render::period::Period;
use super::render::problem_card::StatusProblem;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::incident::Incident;
use nuncio_domain::stats::GroupKey;
use nuncio_health::finding_history::{self, PastFinding};
use nuncio_health::findings::definition;
use nuncio_health::incident::{IncidentView, current};
use nuncio_health::next_step;
use nuncio_ledger::LedgerError;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::row::Row;

/// A message is compared with this many of the incidents of its lifetime.
const MAX_CANDIDATES: u32 = 50;

#[derive(Serialize)]
struct IncidentPage {
    now: DateTime<Utc>,
    #[serde(flatten)]
    incident: IncidentView<PastFinding>,
    runbook: &'static str,
}

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    Path(id): Path<String>,
) -> Result<ConsolePage, ConsoleError> {
    let ledger = &console.ledger;
    let record = ledger
        .incident(Uuid::try_parse(&id).unwrap_or_default())
        .await?;
    let record = record
        .ok_or_else(|| ConsoleError::not_found("There is no such incident, or it was pruned."))?;
    let (mut incident, now) = (
        finding_history::read_incident(ledger, &console.names, &record).await?,
        ledger.now().await?,
    );
    let live = console.current_view(&record).await?;
    incident.next_step = match &live {
        Some(live) => live.next_step.clone(),
        None => {
            let remaining = incident.messages.as_ref().map(|it| &it.remaining);
            next_step::of_incident(ledger, &console.names, &record, None, remaining).await?
        }
    };
    let runbook = match FindingCode::from_name(&incident.key.code) {
        Some(code) if incident.ended_at.is_none() || !incident.is_group => definition(code).runbook,
        Some(_) | None => "runbook.md#task-after-an-outage",
    };
    let runbook = incident.next_step.as_ref().map_or(runbook, |it| it.runbook);
    let scope = chart_scope(&record);
    let overdue = console.overdue(&overdue::filter(&scope)).await?;
    let delivery = console
        .delivery(&scope, &[], Period::since(record.began_at, now), &overdue)
        .await?;
    let controls = console.pause_controls(&record).await?;
    let extra = context! {
        scope => Serde(&scope),
        delivery => Serde(&delivery),
        troubles => Serde(live.map(|it| it.findings).unwrap_or_default()),
        ..controls
    };
    let title = incident.title.clone();
    let page = ConsolePage::new(
        "incident",
        title,
        IncidentPage {
            now,
            incident,
            runbook,
        },
    );
    Ok(page.with_context(extra).in_section("findings").live())
}

/// A provider's or a route's incident spans channels.
fn chart_scope(incident: &Incident) -> GroupKey {
    let key = &incident.key;
    let destination = incident.route().and_then(|(_, destination)| destination);
    GroupKey {
        channel: key
            .channel
            .clone()
            .filter(|_| key.provider.is_none() || !incident.is_group()),
        provider: key.provider.clone(),
        country: key.country.clone(),
        domain: destination.filter(|it| it.contains('.')).map(str::to_owned),
        ..GroupKey::default()
    }
}

impl Console {
    /// What the overview says about an open incident.
    async fn current_view(
        &self,
        incident: &Incident,
    ) -> Result<Option<IncidentView<StatusProblem>>, LedgerError> {
        if incident.ended_at.is_some() {
            return Ok(None);
        }
        let status = self.status().await?;
        let findings = status.findings(&self.names);
        let all = current::<StatusProblem>(&self.ledger, &self.names, &status, &findings).await?;
        Ok(all.into_iter().find(|it| it.id == Some(incident.id)))
    }

    /// What an operator can pause or probe during an incident.
    async fn pause_controls(&self, incident: &Incident) -> Result<Value, LedgerError> {
        if incident.ended_at.is_some() {
            return Ok(context! {});
        }
        let status = self.status().await?;
        let providers = incident
            .key
            .provider
            .iter()
            .map(|name| (PauseTarget::Provider, name));
        let channels = self
            .names
            .channels
            .keys()
            .filter(|name| {
                incident.channels.contains_key(*name) || incident.key.channel.as_ref() == Some(name)
            })
            .map(|name| (PauseTarget::Channel, name));
        let controls = providers
            .chain(channels)
            .map(|(part, name)| self.pause_control(&status, part, name));
        Ok(
            context! { can_stop => Serde(Vec::from_iter(controls)), shown_at => Serde(status.read_at()) },
        )
    }

    /// The incidents that count this message.
    pub(super) async fn incidents_of(
        &self,
        row: &Row,
    ) -> Result<Vec<IncidentView<()>>, LedgerError> {
        let settled_at = row.settled_at.filter(|_| !row.resend.is_waiting);
        let end = settled_at.map_or(row.now, |at| at.max(row.delivery_at.unwrap_or(at)));
        // A message that waited in RabbitMQ was accepted after the recovery.
        let start = row.accepted_at - chrono::TimeDelta::days(1);
        let mut found = Vec::new();
        for incident in self
            .ledger
            .incident_history(start, end, MAX_CANDIDATES)
            .await?
        {
            if incident.channels.contains_key(&row.channel)
                && self.ledger.is_affected(&incident, row.id).await?
            {
                found.push(IncidentView::new(&incident, Vec::new(), row.now));
            }
        }
        Ok(found)
    }
}
