//! The evidence that an incident is over.

use chrono::{DateTime, TimeDelta, Utc};

use super::Evaluation;
use super::incidents::advance;
use super::machine::Evidence;
use super::signs::is_shown_by;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::history::{FindingChange, FindingEvent, FindingRecord};
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::fault::{Fault, ROUTE_CODES};

/// A finding that disappears this soon after an acknowledgement has not shown a recovery. It spans two evaluations.
const ACKNOWLEDGEMENT_DELAY: TimeDelta = TimeDelta::minutes(2);

/// A route's failures leave the rates after a day, counted from the start of their hour.
const FORGOTTEN_AFTER: TimeDelta = TimeDelta::hours(23);

/// What is known about a fault that no finding shows any more.
enum Recovery {
    Proven,
    Unproven,
    /// Requests fail again, though too few for a finding.
    Relapsed,
    /// The incident ends on this evidence, without a proof.
    Waived(Evidence),
}

impl Evaluation {
    /// Ends an incident if its time has come. `changes` are those that this evaluation has made to the `records`.
    pub(super) fn end_if_over(
        &self,
        incident: &mut Incident,
        records: &[FindingRecord],
        changes: &[FindingChange],
        now: DateTime<Utc>,
    ) {
        let own = records.iter().find(|record| record.key == incident.key);
        let expired_at = changes
            .iter()
            .find(|it| it.event == FindingEvent::Expired && it.finding.key == incident.key)
            .and_then(|it| it.finding.ended_at);
        let evidence = match (expired_at, incident.fault.clone(), own) {
            (Some(since), _, _) => Some(Evidence::Unchecked { since }),
            (None, Some(fault), _) => self.track_fault(incident, &fault, records, now),
            (None, None, Some(record)) => record.ended_at.map(|at| Evidence::Closed { at }),
            // The records omit unknown codes.
            (None, None, None) => {
                FindingCode::from_name(&incident.key.code).map(|_| Evidence::Closed { at: now })
            }
        };
        if let Some(evidence) = evidence {
            advance(incident, evidence, now);
        }
        if incident.ended_at.is_none() {
            return;
        }
        let is_database = incident.fault == Some(Fault::Database);
        // A gap has its own incident, but the end of the outage that left it must not read as if all were well.
        let remaining = records
            .iter()
            .filter(|it| {
                incident.has_finding(it.id)
                    || is_database && it.key.code == FindingCode::LedgerGap.as_str()
            })
            .filter(|it| {
                self.findings.contains_key(&it.key) && !self.is_of_other_cause(incident, &it.key)
            });
        incident.remaining = remaining.map(|record| record.key.clone()).collect();
    }

    /// Tracks the fault's recovery. `None` while the fault may be present.
    fn track_fault(
        &self,
        incident: &mut Incident,
        fault: &Fault,
        records: &[FindingRecord],
        now: DateTime<Utc>,
    ) -> Option<Evidence> {
        let mut present = records
            .iter()
            .filter(|it| it.ended_at.is_none() && it.tracking.absent_since.is_none());
        let signs = Vec::from_iter(present.clone().flat_map(|it| self.signs_of(&it.key)));
        let mut signs = signs.iter().chain(&self.signs);
        let is_shown = signs.clone().any(|sign| is_shown_by(incident, sign));
        incident.is_superseded = !is_shown && signs.any(|sign| fault.covers(&sign.fault));
        if is_shown {
            (incident.absent_since, incident.recovered_at) = (None, None);
            return None;
        }
        // A process that cannot see a finding cannot tell whether it still shows the fault.
        if present.any(|it| {
            it.key.code == incident.key.code
                && incident.has_finding(it.id)
                && !it.tracking.sources.is_subset(&self.sources)
        }) {
            return None;
        }
        let absent_since = *incident.absent_since.get_or_insert(now);
        // It needs no proof of recovery, because the incident of the new cause waits for that.
        if incident.is_superseded {
            let since = incident.recovered_at.unwrap_or(absent_since);
            return Some(Evidence::Cleared { since });
        }
        match self.recovery(incident, fault, absent_since) {
            Recovery::Proven => incident.recovered_at = incident.recovered_at.or(Some(now)),
            Recovery::Unproven => {}
            Recovery::Relapsed => incident.recovered_at = None,
            Recovery::Waived(evidence) => return Some(evidence),
        }
        Some(match incident.recovered_at {
            Some(since) => Evidence::Cleared { since },
            None => Evidence::Unchecked {
                since: absent_since,
            },
        })
    }

    fn recovery(
        &self,
        incident: &Incident,
        fault: &Fault,
        absent_since: DateTime<Utc>,
    ) -> Recovery {
        let began_at = Some(incident.began_at);
        let is_acknowledged = self.acknowledgements.iter().any(|ack| {
            ROUTE_CODES.contains(&ack.code)
                && ack.provider.as_deref() == fault.provider()
                && absent_since - ack.at < ACKNOWLEDGEMENT_DELAY
                // An acknowledgement on any channel also hides the finding that names none.
                && incident.findings.iter().any(|it| {
                    it.key.code == ack.code.as_str()
                        && (it.key.channel.is_none() || it.key.channel == ack.channel)
                })
        });
        match fault {
            Fault::Provider { provider } => match self.providers.get(provider) {
                Some(it)
                    if it.failing_since.is_some()
                        && !incident.has_other_cause(it.cause.as_ref()) =>
                {
                    Recovery::Relapsed
                }
                Some(it) if it.accepted_at > began_at && it.refused_at < began_at => {
                    Recovery::Proven
                }
                Some(_) | None => Recovery::Unproven,
            },
            Fault::Route { .. } if is_acknowledged => Recovery::Waived(Evidence::Cleared {
                since: absent_since,
            }),
            Fault::Route { .. }
                if incident
                    .failed_at
                    .is_some_and(|at| absent_since - at >= FORGOTTEN_AFTER) =>
            {
                Recovery::Waived(Evidence::Forgotten {
                    since: absent_since,
                })
            }
            // The findings that show these last until their own test of recovery passes.
            Fault::Route { .. }
            | Fault::Crash { .. }
            | Fault::Doubt { .. }
            | Fault::Intake { .. }
            | Fault::Database
            | Fault::Broker => Recovery::Proven,
        }
    }
}
