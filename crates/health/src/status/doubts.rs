//! Assigns each message that is in doubt or parked to a crash, or else to its channel.

use chrono::{DateTime, TimeDelta, Utc};

use super::StatusSnapshot;
use crate::findings::HealthFinding;
use crate::findings::backlog::overdue::OVERDUE_AFTER;
use crate::lifecycle::FaultSign;
use crate::lifecycle::QUIET_PERIOD;
use crate::next_step::needing_operator;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::history::{CONFIRM_AFTER, FindingKey};
use nuncio_domain::health::incident::PendingDecisions;
use nuncio_domain::health::incident::cause::{Cause, CauseKind};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_ledger::incident::faults::{Crash, DoubtGroup};
use nuncio_ledger::{Ledger, LedgerError};

/// How long the post about a crash waits for its final counts: a `resend.within` of five minutes, and the resend.
const CRASH_GRACE: TimeDelta = TimeDelta::minutes(6);

/// Of a group's messages, this many are examined. Further parked ones count as decisions: so many are critical anyway.
const MAX_EXAMINED: usize = 100;

/// A resolver that has been gone for less than this is probably being restarted.
const RESTART_TIME: TimeDelta = TimeDelta::minutes(2);

#[derive(Default)]
pub(super) struct Doubts {
    crashes: Vec<Crash>,
    groups: Vec<(DoubtGroup, Option<PendingDecisions>)>,
}

impl StatusSnapshot {
    pub(super) async fn read_doubts(&self, ledger: &Ledger) -> Result<Doubts, LedgerError> {
        let (crashes, mut groups) = (ledger.crashes().await?, Vec::new());
        if !self.stuck.is_empty() || self.channels.iter().any(|it| it.doubt_since.is_some()) {
            let found = ledger.doubt_groups(&crashes).await?;
            groups.extend(found.into_iter().map(|it| (it, None)));
        }
        Ok(Doubts { crashes, groups })
    }

    /// Finds out which messages need an operator. Only an evaluation that is recorded depends on this.
    #[nuncio_runtime::boxed]
    pub async fn read_pending_decisions(&mut self, ledger: &Ledger, names: &ConfiguredNames) {
        if self.is_resolver_restarting() {
            return;
        }
        let mut groups = std::mem::take(&mut self.faults.doubts.groups);
        for (group, pending) in &mut groups {
            // Only a process that has the channel knows whether `resend_absent` applies.
            if self.is_foreign(names, &group.channel) {
                continue;
            }
            // The oldest doubts are the first to need an operator, whereas parked messages are news if they are recent.
            let size = group.ids.len().min(MAX_EXAMINED);
            let start = if group.is_parked {
                0
            } else {
                group.ids.len() - size
            };
            let examined = &group.ids[start..start + size];
            let needing = needing_operator(ledger, names, examined).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot tell which messages need an operator; assuming all");
                examined.to_vec()
            });
            let latest = examined.iter().position(|id| needing.contains(id));
            let pending = pending.insert(PendingDecisions::default());
            pending.count = needing.len() as u64;
            if group.is_parked {
                pending.count += (group.count - group.waiting)
                    .unsigned_abs()
                    .saturating_sub(examined.len() as u64);
            }
            pending.requested_at =
                latest.and_then(|index| group.requested_at.get(start + index).copied());
        }
        self.faults.doubts.groups = groups;
    }

    /// Without a resolver every doubt needs an operator, but a deployment must not cause a post.
    fn is_resolver_restarting(&self) -> bool {
        let mut resolvers = self
            .processes
            .iter()
            .filter(|it| it.roles.split(',').any(|role| role == "resolver"));
        resolvers.clone().all(|it| !it.is_running())
            && resolvers.any(|it| it.now - it.seen_at < RESTART_TIME)
    }
}

impl Doubts {
    pub(super) fn signs(&self, findings: &[HealthFinding], now: DateTime<Utc>) -> Vec<FaultSign> {
        let mut signs = Vec::<FaultSign>::new();
        for (group, pending) in &self.groups {
            let key = finding_key(group);
            let crash = self
                .crashes
                .iter()
                .find(|it| group.process.as_ref() == Some(&it.process));
            let is_shown = group.is_parked
                || now - group.since >= OVERDUE_AFTER
                || findings.iter().any(|it| it.key() == key);
            let sign = match crash {
                Some(crash) => crash_sign(crash, key),
                None if is_shown => FaultSign {
                    since: Some(group.since),
                    messages: group.ids.clone(),
                    ..channel_sign(&group.channel, key)
                },
                // A busy channel always has some brief doubt, which must not keep its incident open.
                None => continue,
            };
            // If several faults add up to a critical finding, only the one with the most messages pages.
            let is_largest = !signs.iter().any(|it| it.finding == sign.finding);
            signs.push(FaultSign {
                max_level: if is_largest {
                    Level::Critical
                } else {
                    Level::Warning
                },
                decisions: *pending,
                is_notable: group
                    .undecided_since
                    .is_some_and(|since| now - since >= QUIET_PERIOD),
                ..sign
            });
        }
        // The findings were read first, and the resolver may have settled their messages since.
        for finding in findings {
            if matches!(finding.code, FindingCode::InDoubt | FindingCode::Parked)
                && signs.iter().all(|it| it.finding != finding.key())
                && let Some(channel) = &finding.channel
            {
                signs.push(FaultSign {
                    is_pending: true,
                    ..channel_sign(channel, finding.key())
                });
            }
        }
        signs.extend(
            self.crashes
                .iter()
                .filter_map(|it| self.unreported(it, now)),
        );
        signs
    }

    /// Shows a crash without a finding, until it is recorded and its possible duplicates are posted.
    fn unreported(&self, crash: &Crash, now: DateTime<Utc>) -> Option<FaultSign> {
        let is_due = crash.count > crash.recorded
            || crash.resending + crash.duplicates > 0 && !crash.is_posted;
        let is_settling = crash.resending > 0
            || self
                .groups
                .iter()
                .any(|(it, _)| !it.is_parked && it.process.as_ref() == Some(&crash.process));
        // A process that was only cut off from the database has had a heartbeat by then.
        (is_due && now - crash.at >= CONFIRM_AFTER).then(|| FaultSign {
            is_notable: crash.duplicates > 0 && (!is_settling || now - crash.at >= CRASH_GRACE),
            ..crash_sign(crash, FindingKey::default())
        })
    }
}

fn finding_key(group: &DoubtGroup) -> FindingKey {
    let code = if group.is_parked {
        FindingCode::Parked
    } else {
        FindingCode::InDoubt
    };
    FindingKey {
        code: code.to_string(),
        channel: Some(group.channel.clone()),
        provider: group.is_parked.then(|| group.provider.clone()),
        ..FindingKey::default()
    }
}

fn crash_sign(crash: &Crash, finding: FindingKey) -> FaultSign {
    let process = crash.process.clone();
    FaultSign {
        cause: Some(Cause::new(CauseKind::Crash)),
        since: Some(crash.at),
        channels: crash.channels.iter().cloned().collect(),
        count: crash.count.unsigned_abs(),
        ..FaultSign::new(Fault::Crash { process }, finding)
    }
}

fn channel_sign(channel: &str, finding: FindingKey) -> FaultSign {
    let channel = channel.to_owned();
    FaultSign {
        channels: [channel.clone()].into(),
        ..FaultSign::new(Fault::Doubt { channel }, finding)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(minute: i64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH + TimeDelta::minutes(minute)
    }

    /// Each group is given by whether it belongs to the crash, and whether it is parked.
    fn doubts(groups: &[(bool, bool)]) -> Doubts {
        let groups = groups.iter().map(|&(is_of_crash, is_parked)| DoubtGroup {
            process: is_of_crash.then(String::new),
            is_parked,
            undecided_since: Some(at(0)),
            ..DoubtGroup::default()
        });
        Doubts {
            crashes: vec![Crash::default()],
            groups: groups.map(|it| (it, None)).collect(),
        }
    }

    #[test]
    fn a_finding_that_is_settled_while_the_snapshot_is_read_opens_no_incident() {
        let finding = HealthFinding::new(FindingCode::InDoubt, "", "", crate::step::Step::Status)
            .on_channel("sms", 1);
        assert!(doubts(&[]).signs(&[finding], at(0))[0].is_pending);
    }

    #[test]
    fn doubt_counts_after_five_minutes_and_is_notable_after_an_hour() {
        for (minute, expected) in [
            (4, None),
            (5, Some(false)),
            (59, Some(false)),
            (60, Some(true)),
        ] {
            let sign = doubts(&[(false, false)]).signs(&[], at(minute)).pop();
            assert_eq!(sign.map(|it| it.is_notable), expected, "{minute}");
        }
    }

    #[test]
    fn only_the_largest_share_of_a_critical_finding_pages() {
        let signs = doubts(&[(false, true), (true, true)]).signs(&[], at(0));
        assert_eq!(
            (signs[0].max_level, signs[1].max_level),
            (Level::Critical, Level::Warning)
        );
    }

    #[test]
    fn a_crash_is_shown_until_it_is_recorded_and_its_duplicates_are_posted() {
        for (minute, recorded, resending, duplicates, is_posted, expected) in [
            (0, 0, 0, 0, false, None),
            (1, 0, 0, 0, false, Some(false)),
            (1, 26, 0, 0, false, None),
            (9, 26, 13, 0, false, Some(false)),
            (5, 26, 12, 1, false, Some(false)),
            (6, 26, 12, 1, false, Some(true)),
            (1, 26, 0, 13, false, Some(true)),
            (1, 26, 0, 13, true, None),
        ] {
            let crash = Crash {
                count: 26,
                recorded,
                resending,
                duplicates,
                is_posted,
                ..Crash::default()
            };
            let sign = doubts(&[]).unreported(&crash, at(minute));
            assert_eq!(sign.map(|it| it.is_notable), expected, "{minute} {crash:?}");
        }
    }
}
