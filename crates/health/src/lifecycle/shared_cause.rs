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

use super::Incident;
use super::cause::{Cause, CauseKind};
use super::fault::Fault;
use crate::health::failing_channel::{Stage, WINDOW};
use crate::health::history::{CLEAR_AFTER, Evaluation, FindingEvent};
use crate::health::{FindingCode, Level};

impl Evaluation {
    /// Withdraws the changes of this evaluation that another incident's post covers, and makes up for those that are no
    /// longer covered.
    pub(super) fn share_posts(&self, incidents: &mut [Incident], now: DateTime<Utc>) {
        // Of several new incidents, the first keeps its post.
        for index in (0..incidents.len()).rev() {
            let incident = &incidents[index];
            let is_new = incident.has_new_alarm(now);
            if !is_new && !incident.has_withheld_alarm() {
                continue;
            }
            let covering = incidents
                .iter()
                .position(|it| it.has_posted_for(incident, now));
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
                incident.record(FindingEvent::Began, now);
                incident.is_withheld = false;
            }
        }
    }
}

impl Incident {
    /// Whether this evaluation would post it for the first time, or at a higher level.
    fn has_new_alarm(&self, now: DateTime<Utc>) -> bool {
        self.can_share_post()
            && self.changes.last().is_some_and(|last| {
                last.at == now
                    && (last.event != FindingEvent::Downgraded || self.changes.len() == 1)
            })
    }

    /// A critical incident needs no `is_withheld`, which it loses when it continues another incident.
    fn has_withheld_alarm(&self) -> bool {
        self.can_share_post()
            && (self.is_withheld || self.level == Level::Critical)
            && self
                .changes
                .last()
                .is_none_or(|last| last.level > self.level)
    }

    /// Doubt and outages of the database or the broker have their own rules for posts.
    fn can_share_post(&self) -> bool {
        self.ended_at.is_none()
            && self
                .fault
                .as_ref()
                .is_none_or(|it| it.provider().is_some() || matches!(it, Fault::Intake { .. }))
    }

    /// Whether it has the same cause as `other`, and a current post that is at least as urgent.
    fn has_posted_for(&self, other: &Self, now: DateTime<Utc>) -> bool {
        self.id != other.id
            && self.can_share_post()
            && self.absent_since.is_none_or(|at| now - at < CLEAR_AFTER)
            && self
                .changes
                .last()
                .is_some_and(|last| last.level <= other.level)
            && (self.shares_account_fault(other) || self.shares_reason(other))
    }

    fn shares_account_fault(&self, other: &Self) -> bool {
        self.account.is_some()
            && self.account == other.account
            && self.account_fault().is_some()
            && self.account_fault() == other.account_fault()
    }

    /// Why its provider fails as a whole. The test of idle credentials records no code.
    fn account_fault(&self) -> Option<Cause> {
        let rejected = Cause::new(CauseKind::Credentials);
        if self.key.code == FindingCode::CredentialsRejected.as_str() {
            return Some(rejected);
        }
        let cause = self.failing_provider().and(self.cause.clone())?;
        Some(if cause.kind == rejected.kind {
            rejected
        } else {
            cause
        })
    }

    /// An idle channel's old incident must not hide a new one. Messages wait for many different reasons.
    fn shares_reason(&self, other: &Self) -> bool {
        self.failure_reason == other.failure_reason
            && self
                .failure_reason
                .as_ref()
                .is_some_and(|it| it.stage != Stage::Waiting)
            && (self.began_at - other.began_at).abs() <= WINDOW
    }
}
