//! Tells which fault a finding is about, so that it joins that incident.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use uuid::Uuid;

use super::StatusSnapshot;
use super::doubts::Doubts;
use crate::findings::HealthFinding;
use crate::lifecycle::FaultSign;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::failing_channel::{Reason, Stage};
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::cause::Cause;
use nuncio_domain::health::incident::fault::{Fault, ROUTE_CODES};
use nuncio_domain::health::{FindingCode, Level};
use nuncio_domain::recipient::destination;
use nuncio_ledger::incident::faults::{FailedMinute, RouteResult};
use nuncio_ledger::{Ledger, LedgerError};

/// A route may have failed on a quiet channel this long before a finding's first failure.
const ROUTE_LEAD_TIME: TimeDelta = TimeDelta::minutes(15);

/// A destination with this percentage of a finding's failures may be its cause. Statistics name only large domains.
const DOMINANT_PERCENT: usize = 90;

/// Healthy destinations have more successes than this for each failure. `undelivered` warns from one failure in four.
const SUCCESSES_PER_FAILURE: usize = 3;

/// A route's refusals have a cause if three quarters of this many of the latest share a code. A smaller majority would
/// change by chance, and each change is a new incident.
const LATEST_REFUSALS: usize = 20;

/// Except for crashes, each part is read only while the rest of the snapshot suggests its fault.
#[derive(Default)]
pub(crate) struct FaultData {
    pub(super) doubts: Doubts,
    route_results: Vec<RouteResult>,
    pub failed_minutes: Vec<FailedMinute>,
}

impl StatusSnapshot {
    pub(super) async fn read_faults(
        &self,
        ledger: &Ledger,
        names: &ConfiguredNames,
    ) -> Result<FaultData, LedgerError> {
        let mut data = FaultData {
            doubts: self.read_doubts(ledger).await?,
            ..FaultData::default()
        };
        for provider in names.providers.keys() {
            let open = self
                .health
                .open_rates
                .iter()
                .filter(|it| it.provider == *provider);
            if let Some(since) = open.map(|it| it.since).min() {
                data.route_results.extend(
                    ledger
                        .route_results(provider, since - ROUTE_LEAD_TIME)
                        .await?,
                );
            }
        }
        let mut channels = names.channel_names();
        channels.retain(|it| matches!(names.providers_of(it), [only] if self.outages.recent_run(only).is_some()));
        if !channels.is_empty() {
            data.failed_minutes = ledger.failed_minutes(&channels).await?;
        }
        Ok(data)
    }

    /// Up to `limit` messages whose requests or deliveries show the fault of an incident's provider or route.
    pub(crate) fn failed_ids(&self, incident: &Incident, limit: usize) -> Vec<Uuid> {
        let Some((provider, destination)) = incident.route() else {
            let runs = self.outages.runs.iter();
            let own = runs.filter(|run| Some(&*run.provider) == incident.failing_provider());
            return own.flat_map(|run| run.ids.clone()).collect();
        };
        let code = incident.cause.as_ref().and_then(|it| it.code.as_ref());
        let failures = self.faults.route_results.iter().filter(|it| {
            it.provider == provider
                && destination.is_none_or(|to| to == it.destination)
                && it.failure.map(FindingCode::as_str) == Some(&incident.key.code)
                && (code.is_none() || it.error_code.as_ref() == code)
        });
        failures.map(|it| it.id).take(limit).collect()
    }

    pub(super) fn fault_signs(
        &self,
        names: &ConfiguredNames,
        findings: &[HealthFinding],
    ) -> Vec<FaultSign> {
        let now = self.health.now.unwrap_or_default();
        findings
            .iter()
            .filter_map(|it| self.route_sign(names, it).or_else(|| intake_sign(it)))
            .chain(self.faults.doubts.signs(findings, now))
            .collect()
    }

    fn route_sign(&self, names: &ConfiguredNames, finding: &HealthFinding) -> Option<FaultSign> {
        let (code, since) = (finding.code, finding.since?);
        let provider = finding
            .provider
            .clone()
            .filter(|_| ROUTE_CODES.contains(&code))?;
        let results =
            |to: Option<&str>| {
                let all = self.faults.route_results.iter();
                Vec::from_iter(all.filter(|it| {
                    it.provider == provider && to.is_none_or(|to| to == it.destination)
                }))
            };
        let named = finding
            .country
            .as_deref()
            .or(finding.domain.as_deref().map(destination::of_domain));
        let mut failures = results(named);
        failures.retain(|it| {
            it.failure == Some(code)
                && it.at >= since
                && finding
                    .channel
                    .as_ref()
                    .is_none_or(|name| *name == it.channel)
        });
        let error_code = error_code(code, &failures);
        let mut recent = results(None);
        recent.retain(|it| it.at >= since);
        let destination = named.or_else(|| infer_destination(code, &failures, &recent));
        let first = results(destination)
            .into_iter()
            .filter(|it| (since - ROUTE_LEAD_TIME..since).contains(&it.at))
            .take_while(|it| !it.disproves(code.as_str()))
            .filter(|it| it.failure == Some(code))
            .last();
        let channels = names
            .channels
            .keys()
            .filter(|it| names.providers_of(it).contains(&provider));
        let destination = destination.map(str::to_owned);
        Some(FaultSign {
            max_level: finding.level,
            cause: Some(Cause::of_route(code, error_code)),
            since: Some(first.map_or(since, |it| it.at)),
            failed_at: failures.first().map(|it| it.at),
            channels: channels.cloned().collect(),
            ..FaultSign::new(
                Fault::Route {
                    provider,
                    destination,
                },
                finding.key(),
            )
        })
    }
}

/// The code that stands for a finding's `failures`, which are sorted newest first.
fn error_code<'a>(finding: FindingCode, failures: &[&'a RouteResult]) -> Option<&'a str> {
    let codes = failures.iter().map(|it| it.error_code.as_deref());
    if finding != FindingCode::Refusals {
        return commonest(codes)?.0;
    }
    let (code, count) = commonest(codes.take(LATEST_REFUSALS))?;
    code.filter(|_| count * 4 >= failures.len().min(LATEST_REFUSALS) * 3)
}

/// The destination of nearly all `failures`, if the provider's `results` show that the others are healthy or unused.
/// Without one, the incident of a finding that names no country or domain covers all of the provider's destinations.
fn infer_destination(
    code: FindingCode,
    failures: &[&RouteResult],
    results: &[&RouteResult],
) -> Option<&'static str> {
    let (name, _) = commonest(failures.iter().map(|it| it.destination))
        .filter(|(_, count)| count * 100 >= failures.len() * DOMINANT_PERCENT)?;
    let others = || results.iter().filter(|it| it.destination != name);
    let failed = others().filter(|it| it.failure == Some(code)).count();
    let succeeded = others().filter(|it| it.disproves(code.as_str())).count();
    (others().next().is_none() || succeeded > failed * SUCCESSES_PER_FAILURE).then_some(name)
}

fn intake_sign(finding: &HealthFinding) -> Option<FaultSign> {
    let is_intake = matches!(
        finding.code,
        FindingCode::Quarantined | FindingCode::IntakeRefused
    );
    let channel = finding
        .channel
        .clone()
        .filter(|_| is_intake && finding.level == Level::Critical)?;
    let stage = if finding.code == FindingCode::Quarantined {
        Stage::Quarantined
    } else {
        Stage::RefusedAtIntake
    };
    Some(FaultSign {
        reason: finding
            .cause
            .as_ref()
            .map(|name| Reason::without_request(stage, name)),
        cause: finding.location.as_deref().map(Cause::of_template),
        since: finding.since,
        ..FaultSign::new(Fault::Intake { channel }, finding.key())
    })
}

/// The most frequent value, with its count.
fn commonest<T: Ord>(values: impl Iterator<Item = T>) -> Option<(T, usize)> {
    let mut counts = BTreeMap::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count)
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    #[test]
    fn refusals_have_the_code_of_most_of_the_latest_and_none_if_those_are_mixed() {
        for (newer, older, expected) in [
            (5, 100, Some("old")),
            (6, 100, None),
            (14, 100, None),
            (15, 100, Some("new")),
            (3, 1, Some("new")),
        ] {
            let [new, old] = ["new", "old"].map(|code| RouteResult {
                error_code: Some(code.into()),
                ..RouteResult::default()
            });
            let failures = [vec![&new; newer], vec![&old; older]].concat();
            assert_eq!(error_code(FindingCode::Refusals, &failures), expected);
        }
    }

    #[test]
    fn a_route_has_its_commonest_code_and_names_only_a_well_known_domain() {
        let names = ConfiguredNames::of_sms(&[
            ("a", &["p"], ""),
            ("b", &["q", "p"], ""),
            ("c", &["q"], ""),
        ]);
        let gmail = ("gmail.com", "5.7.1", 9);
        let narrow = "p's route to `gmail.com` failed to deliver (5.7.1)";
        let wide = "p failed to deliver (5.7.1)";
        // An empty code is a message without a receipt.
        for (domain, other, delivered_elsewhere, expected) in [
            (None, ("web.de", "5.7.1", 0), 0, narrow),
            (None, ("web.de", "5.7.1", 1), 4, narrow),
            (None, ("web.de", "5.7.1", 1), 3, wide),
            (None, ("web.de", "5.7.1", 1), 0, wide),
            (None, ("web.de", "", 1), 0, wide),
            (None, ("web.de", "4.2.2", 8), 99, wide),
            (None, ("web.de", "5.7.1", 2), 99, wide),
            (
                Some("web.de"),
                ("web.de", "@all", 2),
                0,
                "p's route to `web.de` failed to deliver (?all)",
            ),
            (
                Some("ann.example"),
                ("other", "550", 2),
                0,
                "p's route to other destinations failed to deliver (550)",
            ),
        ] {
            let mut status = StatusSnapshot::default();
            for (destination, code, count) in [gmail, other, ("gmx.de", "250", delivered_elsewhere)]
            {
                let result = RouteResult {
                    provider: "p".into(),
                    destination,
                    failure: (!matches!(code, "" | "250")).then_some(FindingCode::Undelivered),
                    is_delivered: code == "250",
                    error_code: Some(code.into()),
                    ..RouteResult::default()
                };
                status.faults.route_results.extend(vec![result; count]);
            }
            let finding = HealthFinding {
                provider: Some("p".into()),
                domain: domain.map(str::to_owned),
                since: Some(DateTime::UNIX_EPOCH),
                ..HealthFinding::new(FindingCode::Undelivered, "", "", crate::step::Step::Status)
            };
            let sign = status.route_sign(&names, &finding).unwrap();
            assert_eq!(
                format!(
                    "{} {}",
                    crate::causes::fault_subject(&sign.fault),
                    crate::causes::predicate(&sign.cause.unwrap(), crate::causes::Tense::Perfect)
                ),
                expected
            );
            assert_eq!(Vec::from_iter(sign.channels), ["a", "b"]);
        }
    }
}
