//! Which findings belong together. The incident of a [`Fault`] has the findings that show it or that it explains.
//!
//! An incident opens when its first finding is confirmed, and is dated from the first failure. The new incident for
//! findings that outlast another is posted only if it is critical, or if more messages need a decision.
//!
//! The incident of a crash appears about 30 seconds after nuncio finds that the process's leases have expired. It is a
//! warning, unless the finding `parked` is critical. Resends of undelivered messages do not count as messages in flight.
//!
//! A fault's incident absorbs the findings that the fault explains, unless they began before its first failure. A
//! provider's takes those that name the provider. It also takes those that name only a channel, if the provider is that
//! channel's first, or the channel has no healthy provider. None of them ends before the provider has recovered.
//!
//! Each [cause](nuncio_domain::health::incident::ownership) of a failure has its own incident. An incident ends 5 minutes
//! after another cause has replaced its own, and causes that alternate faster are posted once each.
//!
//! `channel_failing` shares an incident with the findings that report its commonest reason, and makes that incident
//! critical: it joins `no_worker` if the messages wait, and `refusals` if the provider refuses them. Whichever comes
//! first, the operator is paged once.
//!
//! A database outage cannot be recorded while it lasts. Once the database is back, one incident is recorded, which
//! absorbs the findings of the next 5 minutes. If no process is running by then, nothing is recorded.
//!
//! The decisions depend on the findings' records, not on their changes, because a stored finding may have no incident.

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::Evaluation;
use super::attention::request_attention;
use super::incidents::{add_gap, advance, follow_members};
use super::machine::Evidence;
use super::members::{is_continued_by, is_ledger_gap};
use super::signs::{covers, explains, is_shown_by};
use crate::findings::failing_channels::related_findings;
use nuncio_domain::health::FindingCode::ChannelFailing;
use nuncio_domain::health::Level;
use nuncio_domain::health::alert::DATABASE_UNREACHABLE;
use nuncio_domain::health::history::{FindingChange, FindingKey, FindingRecord};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::{Incident, IncidentFinding, PendingDecisions};

/// The doubt about an outage's first request can be recorded this long before the outage's first failure is.
const DOUBT_LEAD_TIME: TimeDelta = TimeDelta::minutes(1);

impl Evaluation {
    /// Updates the open `incidents` and adds new ones, after this evaluation has made its `changes` to the `records`.
    pub(super) fn group(
        &self,
        incidents: &mut Vec<Incident>,
        records: &mut [FindingRecord],
        changes: &[FindingChange],
        now: DateTime<Utc>,
        mut new_id: impl FnMut() -> Uuid,
    ) {
        self.add_database_outage(incidents, now, &mut new_id);
        for incident in incidents.iter_mut() {
            self.end_if_over(incident, records, changes, now);
        }
        self.add_faults_without_findings(incidents, now);
        let shown = self.shown_incidents(records);
        for record in records.iter().filter(|it| it.ended_at.is_none()) {
            if record.tracking.is_confirmed && self.findings.contains_key(&record.key) {
                self.adopt(incidents, record, &shown, now);
            }
        }
        let mut refused_requests = self.refused_requests;
        for incident in incidents.iter_mut().filter(|it| it.ended_at.is_none()) {
            if incident.id.is_nil() {
                incident.id = new_id();
            }
            self.refresh(incident);
            self.update_command(incident);
            if is_ledger_gap(&incident.key)
                && let Some(gap) = self.gaps.last().or(self.latest_gap.as_ref())
            {
                add_gap(incident, *gap, now);
            }
            let is_failing =
                incident.failing_provider().is_some() && incident.recovered_at.is_none();
            let mut levels = Vec::new();
            for record in records.iter_mut().filter(|it| it.ended_at.is_none()) {
                if !incident.has_finding(record.id) {
                    continue;
                }
                levels.extend(self.level_for(incident, record));
                if record.key == incident.key {
                    (incident.count, incident.total) = (record.count, record.total);
                }
                // A symptom that pauses has not ended: messages in doubt wait to be resent, or expire.
                if is_failing && record.tracking.absent_since.is_some() {
                    record.tracking.absent_since = Some(now);
                }
            }
            if let Some(level) = levels.into_iter().min() {
                follow_members(incident, level, now);
            }
            if self.findings.contains_key(&incident.key) && incident.changes.is_empty() {
                let is_tolerated = self.tolerated.contains(&incident.key);
                if std::mem::replace(&mut incident.is_tolerated, is_tolerated) && !is_tolerated {
                    advance(incident, Evidence::Renewed, now);
                }
            }
            match &incident.fault {
                Some(Fault::Database) => {
                    incident.refused_requests += std::mem::take(&mut refused_requests)
                }
                Some(fault) if fault.is_doubt() => {
                    let is_notable = self
                        .signs
                        .iter()
                        .any(|it| it.fault == *fault && it.is_notable);
                    let pending = self.pending_decisions(incident);
                    request_attention(incident, pending, is_notable, now);
                }
                Some(_) | None => {}
            }
        }
        self.share_posts(incidents, now);
    }

    /// Adds to the open `incidents` the findings that they lack, as if those were recorded now. New ones have a nil id.
    #[must_use]
    pub fn preview(&self, mut incidents: Vec<Incident>, now: DateTime<Utc>) -> Vec<Incident> {
        let mut records = Vec::new();
        self.advance_members(&mut records, now, Uuid::nil);
        let shown = self.shown_incidents(&records);
        for incident in &mut incidents {
            let mut findings = std::mem::take(&mut incident.findings);
            findings.retain(|it| !self.is_of_other_cause(incident, &it.key));
            incident.findings = findings;
        }
        for record in &records {
            if !incidents
                .iter()
                .flat_map(|it| &it.findings)
                .any(|it| it.key == record.key)
            {
                self.adopt(&mut incidents, record, &shown, now);
            }
        }
        incidents
    }

    /// Records an outage that the process has posted by itself, so that it absorbs what follows.
    fn add_database_outage(
        &self,
        incidents: &mut Vec<Incident>,
        now: DateTime<Utc>,
        new_id: impl FnOnce() -> Uuid,
    ) {
        let Some(since) = self.database_failed_at else {
            return;
        };
        let key = FindingKey {
            code: DATABASE_UNREACHABLE.to_owned(),
            ..FindingKey::default()
        };
        if incidents.iter().all(|it| it.key != key) {
            incidents.push(Incident::new(new_id(), key.clone(), Level::Critical, since));
        }
        for incident in incidents.iter_mut().filter(|it| it.key == key) {
            incident.recovered_at = Some(now);
        }
    }

    /// Records a crash even if the resolver settles its messages before they become a finding.
    fn add_faults_without_findings(&self, incidents: &mut Vec<Incident>, now: DateTime<Utc>) {
        for sign in self
            .signs
            .iter()
            .filter(|it| it.finding == FindingKey::default())
        {
            if !incidents.iter().any(|it| is_shown_by(it, sign)) {
                let began_at = sign.since.unwrap_or(now);
                incidents.push(Incident {
                    fault: Some(sign.fault.clone()),
                    ..Incident::new(Uuid::nil(), sign.incident_key(), Level::Warning, began_at)
                });
            }
        }
    }

    fn pending_decisions(&self, incident: &Incident) -> Option<PendingDecisions> {
        let signs = self.signs.iter().filter(|sign| is_shown_by(incident, sign));
        signs.map(|sign| sign.decisions).sum()
    }

    /// The incidents that the findings would open. A symptom can be confirmed before the finding that shows its cause.
    fn shown_incidents(&self, records: &[FindingRecord]) -> Vec<Incident> {
        let mut shown = Vec::new();
        for record in records
            .iter()
            .filter(|it| self.findings.contains_key(&it.key))
        {
            let signs = self.signs_of(&record.key);
            shown.extend(signs.iter().map(|sign| self.open(record, Some(sign))));
        }
        shown
    }

    /// Adds a finding to the incidents of the faults that it shows, or else to one that explains it, or else to its own.
    fn adopt(
        &self,
        incidents: &mut Vec<Incident>,
        record: &FindingRecord,
        shown: &[Incident],
        now: DateTime<Utc>,
    ) {
        let finding = IncidentFinding::from(record);
        let open = incidents.iter().filter(|it| it.ended_at.is_none());
        let may_have = |it: &Incident| !self.is_of_other_cause(it, &record.key);
        let unopened = shown
            .iter()
            .filter(|new| !open.clone().any(|it| covers(it, new)));
        let explanation = open
            .clone()
            .chain(unopened)
            .filter(|it| explains(it, &record.key, record.began_at) && may_have(it))
            .min_by_key(|it| (it.is_over(), it.failing_provider().is_none()));
        // `channel_failing` takes over a lone warning instead, because it describes the fault better.
        let related = open.filter(|it| {
            self.shares_failure(it, &record.key)
                && may_have(it)
                && (it.is_group()
                    || it.level == Level::Critical
                    || record.key.code != ChannelFailing.as_str())
        });
        let is_outage = explanation.is_some();
        let explanation = explanation.or(related.min_by_key(|it| it.level)).cloned();
        let signs = self.signs_of(&record.key);
        for sign in &signs {
            // An outage explains failing routes and doubt.
            let is_explained =
                is_outage && matches!(sign.fault, Fault::Route { .. } | Fault::Doubt { .. });
            if !sign.is_pending && !is_explained {
                self.merge(incidents, self.open(record, Some(sign)), record, now);
            }
        }
        if !incidents
            .iter()
            .any(|it| it.ended_at.is_none() && it.findings.contains(&finding) && may_have(it))
            && let Some(incident) =
                explanation.or_else(|| signs.is_empty().then(|| self.open(record, None)))
        {
            self.merge(incidents, incident, record, now);
        }
    }

    /// Adds a finding to the open incident that covers `new`, or else opens that.
    fn merge(
        &self,
        incidents: &mut Vec<Incident>,
        mut new: Incident,
        record: &FindingRecord,
        now: DateTime<Utc>,
    ) {
        let finding = IncidentFinding::from(record);
        if let Some(open) = incidents
            .iter_mut()
            .find(|it| it.ended_at.is_none() && covers(it, &new))
        {
            if !open.findings.contains(&finding) {
                open.findings.push(finding);
                // A quiet channel may have failed first, and show it last.
                if matches!(new.fault, Some(Fault::Route { .. })) {
                    open.began_at = open.began_at.min(new.began_at);
                }
            }
            return;
        }
        // The findings of the previous cause go on, so their times are not those of this one.
        for previous in incidents.iter().filter(|it| {
            it.ended_at.is_none() && it.fault == new.fault && it.absent_since.is_some()
        }) {
            let provider = new.failing_provider().and_then(|it| self.providers.get(it));
            let failing_since = provider.and_then(|it| it.failing_since);
            new.began_at = new
                .began_at
                .max(failing_since.unwrap_or(new.began_at))
                .max(previous.absent_since.unwrap_or(now));
            if previous.recovered_at.is_none() {
                new.findings.clone_from(&previous.findings);
            }
        }
        new.level = self.level_for(&new, record).unwrap_or(record.level);
        new.highest_level = new.level;
        let is_crash = new.fault.as_ref().is_some_and(Fault::is_crash);
        let earlier = incidents.iter().position(|it| {
            let is_lone = it.ended_at.is_none() && !it.is_group();
            !is_crash
                && (self.has_become(it, &new) || is_lone && self.shares_failure(it, &record.key))
        });
        let (mut escalated_from, mut has_paged) = (None, false);
        if let Some(earlier) = earlier.map(|index| incidents.remove(index)) {
            let level = new.level.min(earlier.level);
            escalated_from = (level < earlier.level).then_some(earlier.level);
            has_paged = earlier.key.code == ChannelFailing.as_str() && !earlier.changes.is_empty();
            // The warning that a failing channel takes over may have been open for days.
            if new.key.code != ChannelFailing.as_str() {
                new.began_at = new.began_at.min(earlier.began_at);
            }
            (new.level, new.highest_level) = (level, level.min(earlier.highest_level));
            (new.id, new.findings, new.changes) = (earlier.id, earlier.findings, earlier.changes);
        }
        if !new.findings.contains(&finding) {
            new.findings.push(finding);
        }
        // The post about an incident's end has covered the warnings that remain.
        let is_covered = !is_crash
            && incidents.iter().any(|it| {
                it.has_finding(record.id)
                    && it.remaining.contains(&record.key)
                    && !it.changes.is_empty()
            });
        let is_quiet = new.fault.as_ref().is_some_and(Fault::is_doubt);
        let is_due = new.level == Level::Critical
            || !is_covered && !is_quiet && !self.tolerated.contains(&new.key);
        if is_due && !has_paged {
            let evidence = match escalated_from {
                Some(from) => Evidence::Assigned(std::mem::replace(&mut new.level, from)),
                None => Evidence::Renewed,
            };
            advance(&mut new, evidence, now);
        } else if is_covered {
            new.reported = self.pending_decisions(&new);
        }
        incidents.push(new);
    }

    /// Whether this finding and one of the incident's are `channel_failing` and another report of its commonest reason.
    fn shares_failure(&self, incident: &Incident, key: &FindingKey) -> bool {
        let is_related = |failing: &FindingKey, other: &FindingKey| {
            self.failure_reasons.get(failing).is_some_and(|reason| {
                related_findings(reason.stage)
                    .iter()
                    .any(|code| code.as_str() == other.code)
                    && (other.channel.is_none() || other.channel == failing.channel)
            })
        };
        // A finding without a channel must not link the failures of two channels.
        let channels = incident
            .findings
            .iter()
            .filter(|it| it.key.code == ChannelFailing.as_str())
            .map(|it| &it.key.channel);
        let is_about_other = channels
            .chain([&incident.key.channel])
            .any(|it| it.is_some() && *it != key.channel);
        (key.channel.is_none() || !is_about_other)
            && incident
                .findings
                .iter()
                .any(|it| is_related(&it.key, key) || is_related(key, &it.key))
    }

    /// Whether `earlier` has spread to `new`, or was a symptom that appeared before its cause.
    fn has_become(&self, earlier: &Incident, new: &Incident) -> bool {
        let key = &earlier.key;
        let has_spread = match earlier.fault {
            None => {
                is_continued_by(key, &new.key) && !self.findings.contains_key(key)
                    || self.signs_of(key).iter().any(|sign| is_shown_by(new, sign))
            }
            Some(Fault::Route { .. }) => covers(new, earlier),
            Some(Fault::Doubt { .. }) => explains(new, key, earlier.began_at + DOUBT_LEAD_TIME),
            Some(_) => return false,
        };
        earlier.ended_at.is_none()
            && (has_spread || explains(new, key, earlier.began_at))
            && !new.has_other_cause(earlier.cause.as_ref())
            && !(earlier.is_over() && earlier.has_other_cause(new.cause.as_ref()))
    }
}
