//! Writes an incident's record: its transitions, and what an evaluation knows about its fault.

use std::collections::BTreeMap;
use std::mem::discriminant;

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::machine::{Evidence, State};
use super::signs::is_shown_by;
use super::{Evaluation, FaultSign, ProviderState};
use nuncio_domain::health::FindingCode::{self, *};
use nuncio_domain::health::Level;
use nuncio_domain::health::gap::GapPeriod;
use nuncio_domain::health::history::{FindingEvent, FindingRecord};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::{Incident, IncidentChange, MAX_NAMED_MESSAGES, QueueBacklog};

/// A consumer has subscribed again this long after the database or the broker is back.
const RESUBSCRIBED_WITHIN: TimeDelta = TimeDelta::minutes(1);

/// The findings whose `since` is their first failure. That of the others is the start of a fixed period.
const DATED: [FindingCode; 6] = [
    ChannelFailing,
    ResendsWaiting,
    Undelivered,
    LateDelivery,
    Deferred,
    Refusals,
];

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

impl Evaluation {
    /// The incident that a finding begins, without an id. With a `sign` it is that of a fault.
    pub(super) fn open(&self, first: &FindingRecord, sign: Option<&FaultSign>) -> Incident {
        let code = FindingCode::from_name(&first.key.code);
        let is_dated = code.is_some_and(|code| DATED.contains(&code));
        let since = sign
            .and_then(|sign| sign.since)
            .or(first.tracking.counted_since.filter(|_| is_dated));
        let key = sign.map_or_else(|| first.key.clone(), FaultSign::incident_key);
        let mut incident = Incident::new(
            Uuid::nil(),
            key,
            first.level,
            since.unwrap_or(first.began_at),
        );
        incident.fault = sign.map(|sign| sign.fault.clone());
        incident.cause = sign.and_then(|sign| sign.cause.clone());
        if let Some(provider) = incident
            .failing_provider()
            .and_then(|name| self.providers.get(name))
        {
            incident.began_at = incident
                .began_at
                .min(provider.failing_since.unwrap_or(first.began_at));
        }
        self.refresh(&mut incident);
        incident
    }

    pub(super) fn update_command(&self, incident: &mut Incident) {
        let leading = self
            .commands
            .iter()
            .filter(|(key, _)| incident.findings.iter().any(|it| it.key == *key))
            .min_by_key(|(key, _)| incident.is_symptom(&key.code));
        if let Some((_, command)) = leading {
            incident.step.clone_from(command);
        }
    }

    /// Updates an incident's cause, and the channels whose messages it counts.
    pub(super) fn refresh(&self, incident: &mut Incident) {
        if let Some(provider) = incident
            .failing_provider()
            .and_then(|name| self.providers.get(name))
        {
            add_provider_state(incident, provider);
        } else if matches!(incident.fault, Some(Fault::Database | Fault::Broker)) {
            add_backlogs(incident, &self.backlogs);
        } else if let Some(channel) = &incident.key.channel
            && incident.key.code == ChannelFailing.as_str()
        {
            incident.channels.entry(channel.clone()).or_default();
        }
        if let Some(account) = incident
            .key
            .provider
            .as_ref()
            .and_then(|it| self.accounts.get(it))
        {
            incident.account = Some(account.clone());
        }
        let reason = incident
            .findings
            .iter()
            .map(|it| &it.key)
            .chain([&incident.key])
            .filter(|key| !self.is_of_other_cause(incident, key))
            .find_map(|key| self.failure_reasons.get(key));
        if let Some(reason) = reason {
            incident.failure_reason = Some(reason.clone());
        }
        // The most urgent finding comes first, and its cause wins.
        for sign in self.signs.iter().rev() {
            if is_shown_by(incident, sign) {
                add_sign(incident, sign);
            }
        }
    }

    /// The level that a finding gives one of its incidents. `None` if it is gone, or now shows only other faults of that kind.
    pub(super) fn level_for(&self, incident: &Incident, record: &FindingRecord) -> Option<Level> {
        let Some(fault) = &incident.fault else {
            return Some(record.level);
        };
        if self.is_of_other_cause(incident, &record.key) {
            return None;
        }
        // The most urgent level sorts first.
        let current = self.findings.get(&record.key)?.level.max(record.level);
        // A level that can fall follows the record, which does not flap.
        let level = if incident.is_channel_doubt() {
            record.level
        } else {
            current
        };
        let mut signs = self.signs_of(&record.key);
        signs.retain(|sign| {
            discriminant(&sign.fault) == discriminant(fault)
                || sign.fault.is_doubt() && fault.is_doubt()
        });
        let own = signs.iter().filter(|sign| is_shown_by(incident, sign));
        own.map(|sign| level.max(sign.max_level))
            .min()
            .or(signs.is_empty().then_some(level))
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

fn add_sign(incident: &mut Incident, sign: &FaultSign) {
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
fn add_backlogs(incident: &mut Incident, backlogs: &BTreeMap<String, Option<QueueBacklog>>) {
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

fn add_provider_state(incident: &mut Incident, provider: &ProviderState) {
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
