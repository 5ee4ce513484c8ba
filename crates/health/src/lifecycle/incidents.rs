//! Writes an incident's record: its transitions, and what an evaluation knows about its fault.

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};

use super::machine::{Evidence, State};
use super::{FaultSign, ProviderState};
use nuncio_domain::health::Level;
use nuncio_domain::health::gap::GapPeriod;
use nuncio_domain::health::history::FindingEvent;
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::{Incident, IncidentChange, MAX_NAMED_MESSAGES, QueueBacklog};

/// A consumer has subscribed again this long after the database or the broker is back.
const RESUBSCRIBED_WITHIN: TimeDelta = TimeDelta::minutes(1);

/// Makes the transition that is due, and logs it. Changes at one moment are one entry, with the first event.
pub(super) fn advance(incident: &mut Incident, evidence: Evidence, now: DateTime<Utc>) {
    let mut state = State {
        // Its first member has waited for that.
        is_confirmed: true,
        level: incident.level,
        highest_level: incident.highest_level,
        ended_at: incident.ended_at,
    };
    let Some(event) = state.advance(evidence, now) else {
        return;
    };
    (incident.level, incident.highest_level) = (state.level, state.highest_level);
    incident.ended_at = state.ended_at;
    let is_first = incident.changes.is_empty();
    // An end is logged only after a beginning, but the processes have posted that of a database outage by themselves.
    if is_first && state.ended_at.is_some() && incident.fault != Some(Fault::Database) {
        return;
    }
    let event = match incident.changes.pop_if(|last| last.at == now) {
        Some(earlier) => earlier.event,
        None if is_first && event == FindingEvent::Escalated => FindingEvent::Began,
        None => event,
    };
    incident.changes.push(IncidentChange {
        event,
        at: now,
        level: state.level,
        highest_level: state.highest_level,
    });
}

/// Gives an incident the `level` of its most urgent member.
///
/// A fault keeps its highest level: its backlog comes and goes, and must not page each time. A channel's doubt can
/// last for weeks, so it falls back to a warning, from which it can page again.
pub(super) fn follow_members(incident: &mut Incident, level: Level, now: DateTime<Utc>) {
    // The most urgent level sorts first.
    if level < incident.level || !incident.is_group() || incident.is_channel_doubt() {
        advance(incident, Evidence::Assigned(level), now);
    }
}

/// A later gap is posted, and a gap that has only grown is not.
pub(super) fn add_gap(incident: &mut Incident, gap: GapPeriod, now: DateTime<Utc>) {
    if incident.gap.is_some_and(|known| gap.since > known.until) {
        advance(incident, Evidence::Renewed, now);
    }
    // A process may have read the gaps before another process recorded a later one.
    incident.gap = incident
        .gap
        .filter(|known| known.until > gap.until)
        .or(Some(gap));
}

pub(super) fn add_sign(incident: &mut Incident, sign: &FaultSign) {
    // Refusals with mixed codes name none, and must not erase the code that identifies the incident.
    if let Some(cause) = &sign.cause
        && (cause.code.is_some()
            || incident
                .cause
                .as_ref()
                .is_none_or(|it| it.kind != cause.kind))
    {
        incident.cause = Some(cause.clone());
    }
    incident.failure_reason = sign.reason.clone().or(incident.failure_reason.take());
    incident.count = incident.count.max(sign.count);
    incident.failed_at = incident.failed_at.max(sign.failed_at);
    for id in &sign.messages {
        if incident.messages.len() < MAX_NAMED_MESSAGES {
            incident.messages.insert(*id);
        }
    }
    for name in &sign.channels {
        incident.channels.entry(name.clone()).or_default();
    }
}

/// Keeps the longest queue that a consumer found after this outage.
pub(super) fn add_backlogs(
    incident: &mut Incident,
    backlogs: &BTreeMap<String, Option<QueueBacklog>>,
) {
    // The claims that waited for the database are stored before the queue is measured, and are in it too.
    let start = (incident.fault == Some(Fault::Database)).then_some(incident.began_at);
    for (name, backlog) in backlogs {
        let backlog = backlog.filter(|(_, at)| {
            *at >= incident.began_at
                && incident
                    .recovered_at
                    .is_none_or(|end| *at <= end + RESUBSCRIBED_WITHIN)
        });
        let known = &mut incident.channels.entry(name.clone()).or_default().in_queue;
        if backlog.map(|(count, _)| count) > known.map(|(count, _)| count) {
            *known = backlog.map(|(count, at)| (count, start.unwrap_or(at)));
        }
    }
}

pub(super) fn add_provider_state(incident: &mut Incident, provider: &ProviderState) {
    if provider.failing_since.is_some()
        && provider.cause.is_some()
        && !incident.has_other_cause(provider.cause.as_ref())
    {
        incident.cause.clone_from(&provider.cause);
        incident.is_intermittent = provider.is_intermittent;
    }
    for (name, new) in &provider.channels {
        let old = incident.channels.entry(name.clone()).or_default();
        (old.is_stopped, old.in_queue) = (new.is_stopped, new.in_queue.or(old.in_queue));
    }
}
