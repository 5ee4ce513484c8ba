//! Tells which route, crash or intake a finding is about, so that it joins that incident.

use std::collections::BTreeMap;

use chrono::TimeDelta;

use super::StatusSnapshot;
use super::findings::HealthFinding;
use crate::config::ConfiguredNames;
use crate::domain::health::history::FindingKey;
use crate::domain::health::incident::cause::{Cause, CauseKind};
use crate::domain::health::incident::fault::{Fault, FaultSign, ROUTE_CODES};
use crate::domain::health::{FindingCode, Level};
use crate::domain::recipient::destination;
use crate::ledger::incident::faults::{FailedMinute, LostClaims, RouteResult};
use crate::ledger::{Ledger, LedgerError};

/// A route may have failed on a quiet channel this long before a finding's first failure.
const ROUTE_LEAD_TIME: TimeDelta = TimeDelta::minutes(15);

/// A destination with this percentage of a finding's failures may be its cause. Statistics name only large domains.
const DOMINANT_PERCENT: usize = 90;

/// Healthy destinations have more successes than this for each failure. `undelivered` warns from one failure in four.
const SUCCESSES_PER_FAILURE: usize = 3;

/// How long the resolver has to settle a crash in silence: a `resend.within` of five minutes, and the resend.
const CRASH_GRACE: TimeDelta = TimeDelta::minutes(6);

/// Each part is read only while the rest of the snapshot suggests its fault.
#[derive(Default)]
pub(super) struct FaultData {
    lost_claims: Vec<LostClaims>,
    route_results: Vec<RouteResult>,
    pub failed_minutes: Vec<FailedMinute>,
}

impl StatusSnapshot {
    pub(super) async fn read_faults(
        &self,
        ledger: &Ledger,
        names: &ConfiguredNames,
    ) -> Result<FaultData, LedgerError> {
        let mut data = FaultData::default();
        if !self.stuck.is_empty() || self.channels.iter().any(|it| it.doubt_since.is_some()) {
            data.lost_claims = ledger.lost_claims().await?;
        }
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

    pub(super) fn fault_signs(
        &self,
        names: &ConfiguredNames,
        findings: &[HealthFinding],
    ) -> Vec<FaultSign> {
        findings
            .iter()
            .filter_map(|it| self.route_sign(names, it).or_else(|| intake_sign(it)))
            .chain(self.crash_signs(findings))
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
        let error_code = commonest(failures.iter().map(|it| it.error_code.as_deref()))
            .and_then(|(code, _)| code);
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

    fn crash_signs(&self, findings: &[HealthFinding]) -> Vec<FaultSign> {
        let (all, mut signs) = (&self.faults.lost_claims, Vec::<FaultSign>::new());
        for lost in all {
            let crash = all.iter().filter(|it| it.process == lost.process);
            let left = [
                (lost.in_doubt, FindingCode::InDoubt, None),
                (
                    lost.parked,
                    FindingCode::Parked,
                    Some(lost.provider.clone()),
                ),
            ];
            let is_pending = lost.parked == 0 && self.health.now < Some(lost.at + CRASH_GRACE);
            for (count, code, provider) in left {
                let finding = FindingKey {
                    code: code.to_string(),
                    channel: Some(lost.channel.clone()),
                    provider,
                    ..FindingKey::default()
                };
                // The finding was read first, and the resolver may have settled its messages since.
                let may_be_stale = is_pending
                    && code == FindingCode::InDoubt
                    && findings.iter().any(|it| it.key() == finding);
                if count == 0 && !may_be_stale {
                    continue;
                }
                // If several crashes add up to a critical finding, only the first one pages.
                let is_first = signs.iter().all(|it| it.finding != finding);
                let process = lost.process.clone();
                signs.push(FaultSign {
                    max_level: if is_first {
                        Level::Critical
                    } else {
                        Level::Warning
                    },
                    cause: Some(Cause::new(CauseKind::Crash)),
                    since: Some(lost.at),
                    channels: crash.clone().map(|it| it.channel.clone()).collect(),
                    count: crash.clone().map(|it| it.count.unsigned_abs()).sum(),
                    is_pending,
                    ..FaultSign::new(Fault::Crash { process }, finding)
                });
            }
        }
        signs
    }
}

/// The destination of nearly all `failures`, if the provider's `results` show that the others are healthy or unused.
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
    Some(FaultSign {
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
                ..HealthFinding::new(FindingCode::Undelivered, Default::default())
            };
            let sign = status.route_sign(&names, &finding).unwrap();
            assert_eq!(
                format!(
                    "{} {}",
                    sign.fault.subject(),
                    sign.cause.unwrap().describe()
                ),
                expected
            );
            assert_eq!(Vec::from_iter(sign.channels), ["a", "b"]);
        }
    }

    #[test]
    fn a_crash_that_is_settled_while_the_snapshot_is_read_stays_pending() {
        let mut status = StatusSnapshot::default();
        status.health.now = Some(DateTime::UNIX_EPOCH);
        status.faults.lost_claims.push(LostClaims {
            channel: "sms".into(),
            ..LostClaims::default()
        });
        let finding = HealthFinding {
            channel: Some("sms".into()),
            ..HealthFinding::new(FindingCode::InDoubt, Default::default())
        };
        assert!(status.crash_signs(&[finding])[0].is_pending);
        assert!(status.crash_signs(&[]).is_empty());
    }

    #[test]
    fn a_crash_is_pending_for_six_minutes_unless_a_message_is_parked() {
        for (minutes, in_doubt, parked, expected) in [
            (5, 32, 0, Some(true)),
            (6, 1, 0, Some(false)),
            (0, 0, 1, Some(false)),
            (9, 0, 0, None),
        ] {
            let mut status = StatusSnapshot::default();
            status.health.now = Some(DateTime::UNIX_EPOCH + TimeDelta::minutes(minutes));
            status.faults.lost_claims.push(LostClaims {
                count: 32,
                in_doubt,
                parked,
                ..LostClaims::default()
            });
            assert_eq!(
                status.crash_signs(&[]).pop().map(|it| it.is_pending),
                expected,
                "{minutes}"
            );
        }
    }
}
