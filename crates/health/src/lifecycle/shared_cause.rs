//! Posts only one of several incidents with the same cause, such as a revoked token that two providers share, or a
//! deployment that breaks every channel. The others stay separate incidents, and are posted if they outlast that one.
//!
//! Incidents share a post in two cases:
//!
//! - Their providers have the same server and credentials, and fail with the same cause. nuncio cannot compare the
//!   credentials of `http` and `smtp` providers.
//! - Their channels fail, or have a failing intake, for the same reason, and began to within an hour of each other.
//!   Messages that merely wait do not count as a reason.

use chrono::{DateTime, Utc};

use super::Evaluation;
use super::incidents::advance;
use super::machine::{CLEAR_AFTER, Evidence};
use crate::findings::failing_channels::WINDOW;
use nuncio_domain::health::failing_channel::Stage;
use nuncio_domain::health::history::FindingEvent;
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::cause::{Cause, CauseKind};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::{FindingCode, Level};

impl Evaluation {
    /// Withdraws the changes of this evaluation that another incident's post covers, and makes up for those that are no
    /// longer covered.
    pub(super) fn share_posts(&self, incidents: &mut [Incident], now: DateTime<Utc>) {
        // Of several new incidents, the first keeps its post.
        for index in (0..incidents.len()).rev() {
            let incident = &incidents[index];
            let is_new = has_new_alarm(incident, now);
            if !is_new && !has_withheld_alarm(incident) {
                continue;
            }
            let covering = incidents
                .iter()
                .position(|it| has_posted_for(it, incident, now));
            let is_present = incident.is_ongoing()
                && (incident.is_group() || self.findings.contains_key(&incident.key));
            let key = &incident.key;
            let name = key.provider.clone().or_else(|| key.channel.clone());
            if let Some(covering) = covering {
                incidents[covering].also_affects.extend(name);
            }
            let incident = &mut incidents[index];
            if covering.is_some() {
                incident.changes.pop_if(|_| is_new);
                incident.is_withheld = true;
            } else if is_new || is_present {
                advance(incident, Evidence::Renewed, now);
                incident.is_withheld = false;
            }
        }
    }
}

/// Whether this evaluation would post it for the first time, or at a higher level.
fn has_new_alarm(incident: &Incident, now: DateTime<Utc>) -> bool {
    can_share_post(incident)
        && incident.changes.last().is_some_and(|last| {
            last.at == now
                && (last.event != FindingEvent::Downgraded || incident.changes.len() == 1)
        })
}

/// A critical incident needs no `is_withheld`, which it loses when it continues another incident.
fn has_withheld_alarm(incident: &Incident) -> bool {
    can_share_post(incident)
        && (incident.is_withheld || incident.level == Level::Critical)
        && incident
            .changes
            .last()
            .is_none_or(|last| last.level > incident.level)
}

/// Doubt and outages of the database or the broker have their own rules for posts.
fn can_share_post(incident: &Incident) -> bool {
    incident.ended_at.is_none()
        && incident
            .fault
            .as_ref()
            .is_none_or(|it| it.provider().is_some() || matches!(it, Fault::Intake { .. }))
}

/// Whether it has the same cause as `other`, and a current post that is at least as urgent.
fn has_posted_for(incident: &Incident, other: &Incident, now: DateTime<Utc>) -> bool {
    incident.id != other.id
        && can_share_post(incident)
        && !incident.is_superseded
        && incident
            .absent_since
            .is_none_or(|at| now - at < CLEAR_AFTER)
        && incident
            .changes
            .last()
            .is_some_and(|last| last.level <= other.level)
        && (shares_account_fault(incident, other) || shares_reason(incident, other))
}

fn shares_account_fault(incident: &Incident, other: &Incident) -> bool {
    incident.account.is_some()
        && incident.account == other.account
        && account_fault(incident).is_some()
        && account_fault(incident) == account_fault(other)
}

/// Why its provider fails as a whole. The test of idle credentials records no code.
fn account_fault(incident: &Incident) -> Option<Cause> {
    let rejected = Cause::new(CauseKind::Credentials);
    if incident.key.code == FindingCode::CredentialsRejected.as_str() {
        return Some(rejected);
    }
    let cause = incident.failing_provider().and(incident.cause.clone())?;
    Some(if cause.kind == rejected.kind {
        rejected
    } else {
        cause
    })
}

/// An idle channel's old incident must not hide a new one. Messages wait for many different reasons.
fn shares_reason(incident: &Incident, other: &Incident) -> bool {
    incident.failure_reason == other.failure_reason
        && incident
            .failure_reason
            .as_ref()
            .is_some_and(|it| it.stage != Stage::Waiting)
        && (incident.began_at - other.began_at).abs() <= WINDOW
}
