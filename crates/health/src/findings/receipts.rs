//! Findings about receipts that no longer arrive.
//!
//! The [rate](STOPPED) needs valid receipts within its window. [`judge_history`] covers the other cases.
//!
//! `receipts_rejected` needs 10 requests that failed authentication, and no receipt for the latest 20 or more messages.
//! If a provider has `receipts` and none has ever come, messages from before that setting also count, so
//! `receipts_stopped` can appear at once.

use chrono::{DateTime, TimeDelta, Utc};

use super::rates::rule::{MAX_WINDOW, Rate, Sampling, Scope, group, rule, since};
use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::status::health::HealthData;
use crate::step::{Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::health::cohort::Cohort;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_ledger::doubt::evidence::{EvidenceStatus, ReceiptHistory};
use nuncio_output::format::{self, number};
use nuncio_output::plural;

/// A receipt is missing after this long. Most arrive within seconds, and providers retry callbacks for minutes.
pub(super) const RECEIPT_GRACE: TimeDelta = TimeDelta::minutes(10);

/// A country is expected to have receipts once it has had this many.
const MIN_RECEIPTS: u64 = 20;

/// Fewer rejected requests are a scanner's.
const MIN_REJECTED: u64 = 10;

/// Shorter than [`RECEIPT_GRACE`], because the rejections show that the provider is already calling.
const REJECTED_GRACE: TimeDelta = TimeDelta::minutes(1);

pub(super) const STOPPED: Rate = Rate {
    code: FindingCode::ReceiptsStopped,
    rules: &[rule(Level::Warning, 24, 20, 0.9)],
    scope: Scope::PartOfAccount(with_receipts),
    sampling: Sampling::NewestOrRun,
    measure: |it, now| {
        if it.start + TimeDelta::minutes(1) + RECEIPT_GRACE > now {
            return (0, it.reported, it.reported);
        }
        (it.sent.saturating_sub(it.reported), it.reported, it.sent)
    },
    campaign_failures: None,
    describe: |it| {
        let (counts, period) = (it.counts(), it.period());
        (
            format!("Receipts from {} have stopped", it.provider),
            format!(
                "{counts} sent {period} have no receipt. Failed deliveries and opt-outs go unnoticed."
            ),
            reconcile(it.provider, it.sample.since, it.now),
        )
    },
};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::ReceiptsRejected,
            Urgency::Warning,
            "Receipts are rejected",
            "runbook.md#task-receipts-are-missing",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioReceiptsRejected", 5)
        .remedy("Give nuncio the receipt secret and URL that are set at {provider}, and restart it."),
        define(
            FindingCode::LostCallbacks,
            Urgency::Warning,
            "Callbacks use an old provider name",
            "runbook.md#task-rename-a-channel-or-provider",
        )
        .acknowledgeable()
        .alert("NuncioReceiptsRejected", 5)
        .remedy("Change the callback URLs of {provider} to its new name, or restore the old name, and then import its opt-outs."),
        define(
            FindingCode::ReceiptsStopped,
            Urgency::Warning,
            "Receipts are missing",
            "runbook.md#task-receipts-were-lost",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioReceiptsStopped", 5)
        .remedy("Correct the receipt URL in the settings of {provider}, or the proxy in front of nuncio."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    let health = &status.health;
    let mut all = stopped_by_rate(health, now, |provider| posts_receipts(names, provider));
    let expected = health
        .evidence
        .iter()
        .filter(|it| posts_receipts(names, &it.provider));
    all.extend(expected.filter_map(|it| missing_receipts(it, health, now)));
    all.extend(lost_callbacks(health, now));
    add_rests(&mut all, health, now);
    all
}

pub(super) fn stopped_by_rate(
    health: &HealthData,
    now: DateTime<Utc>,
    posts_receipts: impl Fn(&str) -> bool,
) -> Vec<HealthFinding> {
    let mut all = STOPPED.findings(health, now);
    all.retain(|it| it.provider.as_deref().is_some_and(&posts_receipts));
    all
}

/// A warning even if receipts are rejected, because anyone can cause rejections.
fn missing_receipts(
    status: &EvidenceStatus,
    health: &HealthData,
    now: DateTime<Utc>,
) -> Option<HealthFinding> {
    let provider = &status.provider;
    let own = Vec::from_iter(
        health
            .cohorts
            .iter()
            .filter(|one| one.provider == *provider),
    );
    let acknowledged_at = |code| health.acknowledged_at(code, None, Some(provider));
    let (code, missing) = judge_history(&status.receipts, &own, now, acknowledged_at)?;
    let (headline, cause) = if code == FindingCode::ReceiptsRejected {
        (
            format!("Receipts from {provider} are rejected"),
            format!(
                "{} requests failed authentication: compare the secret and the URL with the provider's settings.",
                number(status.receipts.rejected)
            ),
        )
    } else if status.receipts.has_worked {
        (
            format!("Receipts from {provider} have stopped"),
            "They arrived on earlier days.".to_owned(),
        )
    } else {
        (
            format!("No receipts arrive from {provider}"),
            "They are configured: check the URL in the provider's settings, and the proxy in front of nuncio.".to_owned(),
        )
    };
    let details = format!(
        "{} messages sent since {} have no receipt. {cause} Failed deliveries and opt-outs go unnoticed.",
        number(missing.count),
        format::since(missing.since, now)
    );
    let command = reconcile(provider, missing.since, now);
    Some(HealthFinding {
        provider: Some(provider.clone()),
        count: missing.count,
        total: missing.count,
        since: Some(missing.since),
        ..HealthFinding::new(code, headline, details, command)
    })
}

/// The messages that were sent after the last one with a receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MissingReceipts {
    count: u64,
    since: DateTime<Utc>,
}

/// Judges the cohorts of one provider that is configured to post receipts.
pub(super) fn judge_history(
    history: &ReceiptHistory,
    cohorts: &[&Cohort],
    now: DateTime<Utc>,
    acknowledged_at: impl Fn(FindingCode) -> Option<DateTime<Utc>>,
) -> Option<(FindingCode, MissingReceipts)> {
    let last_day = since(cohorts, Some(now - MAX_WINDOW));
    let unacknowledged = since(&last_day, acknowledged_at(FindingCode::ReceiptsRejected));
    let rejected = missing(&unacknowledged, now - REJECTED_GRACE).filter(|missing| {
        history.rejected >= MIN_REJECTED && history.last_rejected_at >= Some(missing.since)
    });
    if let Some(missing) = rejected {
        return Some((FindingCode::ReceiptsRejected, missing));
    }
    let reported: u64 = last_day.iter().map(|one| one.reported).sum();
    if !(history.has_worked || history.is_configured)
        || reported >= MIN_RECEIPTS
        || !with_receipts(cohorts, now).is_empty()
    {
        return None;
    }
    let code = FindingCode::ReceiptsStopped;
    let sample = STOPPED.judge(&since(cohorts, acknowledged_at(code)), now)?;
    let (count, since) = (sample.count, sample.since);
    Some((code, MissingReceipts { count, since }))
}

/// Counts only the cohorts whose first minute ended by `until`.
fn missing(cohorts: &[&Cohort], until: DateTime<Utc>) -> Option<MissingReceipts> {
    let with_receipts = cohorts.iter().filter(|one| one.reported > 0);
    let latest = with_receipts.map(|one| one.start).max();
    let without = cohorts.iter().filter(|one| {
        one.sent > 0 && Some(one.start) > latest && one.start + TimeDelta::minutes(1) <= until
    });
    let count: u64 = without.clone().map(|one| one.sent).sum();
    let since = without.map(|one| one.start).min()?;
    (count >= MIN_RECEIPTS).then_some(MissingReceipts { count, since })
}

/// The cohorts of the countries that have receipts: for at least half of their messages of the last day or week, up to
/// their latest receipt.
fn with_receipts<'a>(account: &[&'a Cohort], now: DateTime<Utc>) -> Vec<&'a Cohort> {
    let has_receipts = |cohorts: &[&Cohort]| {
        let with_any = cohorts.iter().filter(|one| one.reported > 0);
        let latest = with_any.map(|one| one.start).max();
        let until_then = cohorts.iter().filter(|one| Some(one.start) <= latest);
        let sent: u64 = until_then.map(|one| one.sent).sum();
        let reported: u64 = cohorts.iter().map(|one| one.reported).sum();
        reported >= MIN_RECEIPTS && reported * 2 >= sent
    };
    group(account.iter().copied(), |one| one.country.as_deref())
        .into_values()
        .filter(|all| has_receipts(all) || has_receipts(&since(all, Some(now - MAX_WINDOW))))
        .flatten()
        .collect()
}

fn reconcile(provider: &str, since: DateTime<Utc>, now: DateTime<Utc>) -> Step {
    Step::Reconcile {
        since: Since::covering(since, now),
        provider: provider.to_owned(),
        from_file: false,
    }
}

/// Also reported once the name is configured again, because the opt-outs among them are still missing.
fn lost_callbacks(health: &HealthData, now: DateTime<Utc>) -> Vec<HealthFinding> {
    let code = FindingCode::LostCallbacks;
    let mut findings = Vec::new();
    for lost in &health.lost_callbacks {
        if Some(lost.last_at) <= health.acknowledged_at(code, None, Some(&lost.provider)) {
            continue;
        }
        let (name, count) = (format::name(&lost.provider), lost.count.unsigned_abs());
        let headline = format!("{} for {name} lost", plural(lost.count, "callback"));
        let details = format!(
            "Requests to /receipts/{name} got 404, most recently at {}, because no provider had that name. They may \
                 include STOP replies. Restore the name or change the URL at the provider, and then import its opt-outs.",
            format::ago(lost.last_at, now)
        );
        findings.push(HealthFinding {
            provider: Some(lost.provider.clone()),
            count,
            total: count,
            ..HealthFinding::new(code, headline, details, Step::Check)
        });
    }
    findings
}

/// Reports each rest as `receipts_stopped`, as part of the provider's finding if it has one already.
fn add_rests(all: &mut Vec<HealthFinding>, health: &HealthData, now: DateTime<Utc>) {
    let code = FindingCode::ReceiptsStopped;
    for rest in &health.timer_rests {
        let (provider, spare) = (&rest.provider, &rest.spare);
        let effect = format!(
            "No receipt has come from {provider} or {spare} since {}, not even for {} resends. `resend.undelivered_after` rests until the next one.",
            format::since(rest.since, now),
            number(rest.count)
        );
        let is_own =
            |it: &&mut HealthFinding| it.code == code && it.provider.as_ref() == Some(provider);
        if let Some(finding) = all.iter_mut().find(is_own) {
            finding.details = finding.details.clone().then(format!(" {effect}"));
        } else if health.acknowledged_at(code, None, Some(provider)) < Some(rest.since) {
            let headline = format!("Receipts from {provider} have stopped");
            let details = format!("{effect} Check the proxy in front of nuncio.");
            all.push(HealthFinding {
                provider: Some(provider.clone()),
                count: rest.count,
                total: rest.count,
                since: Some(rest.since),
                ..HealthFinding::new(code, headline, details, Step::Check)
            });
        }
    }
}

fn posts_receipts(names: &ConfiguredNames, provider: &str) -> bool {
    names
        .capability_of(provider)
        .is_none_or(|of| of.receipts != ReceiptSupport::None)
}

#[cfg(test)]
mod tests {
    use super::FindingCode::{ReceiptsRejected, ReceiptsStopped};
    use super::*;

    /// Each cohort is its age in minutes, its messages, and those with a receipt.
    fn judge(history: ReceiptHistory, cohorts: &[(i64, u64, u64)]) -> Option<(FindingCode, u64)> {
        let cohort = |&(age, sent, reported): &(i64, u64, u64)| Cohort {
            start: ago(age),
            sent,
            reported,
            ..Cohort::default()
        };
        let cohorts: Vec<Cohort> = cohorts.iter().map(cohort).collect();
        let found = judge_history(
            &history,
            &cohorts.iter().collect::<Vec<_>>(),
            ago(0),
            |_| None,
        );
        found.map(|(code, missing)| (code, missing.count))
    }

    fn ago(minutes: i64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH - TimeDelta::minutes(minutes)
    }

    fn rejected(count: u64, minutes_ago: i64) -> ReceiptHistory {
        ReceiptHistory {
            has_worked: false,
            is_configured: false,
            rejected: count,
            last_rejected_at: Some(ago(minutes_ago)),
        }
    }

    #[test]
    fn rejections_are_reported_while_sent_messages_get_no_receipts() {
        let expected = Some((ReceiptsRejected, 995));
        assert_eq!(judge(rejected(995, 0), &[(2, 995, 0)]), expected);
        assert_eq!(
            judge(rejected(10, 0), &[(9, 5000, 5000), (2, 995, 0)]),
            expected
        );
        assert_eq!(judge(rejected(995, 0), &[(2, 995, 0), (0, 1, 1)]), None);
    }

    #[test]
    fn configured_receipts_that_never_came_are_reported() {
        let configured = ReceiptHistory {
            is_configured: true,
            ..ReceiptHistory::default()
        };
        for (cohort, expected) in [
            ((15, 20, 0), Some((ReceiptsStopped, 20))),
            ((15, 19, 0), None),
            ((5, 900, 0), None),
            ((15, 20, 19), None),
        ] {
            assert_eq!(judge(configured, &[cohort]), expected, "{cohort:?}");
        }
    }

    #[test]
    fn junk_alone_is_not_reported() {
        for cohorts in [&[][..], &[(5, 900, 700)], &[(5, 19, 0)], &[(1, 900, 0)]] {
            assert_eq!(judge(rejected(1_000_000, 0), cohorts), None, "{cohorts:?}");
        }
        for junk in [rejected(9, 0), rejected(995, 6)] {
            assert_eq!(judge(junk, &[(5, 900, 0)]), None, "{junk:?}");
        }
    }

    #[test]
    fn receipts_that_stopped_before_the_window_are_still_reported() {
        let worked = ReceiptHistory {
            has_worked: true,
            ..ReceiptHistory::default()
        };
        assert_eq!(
            judge(worked, &[(600, 30, 0), (5, 7, 0)]),
            Some((ReceiptsStopped, 30))
        );
        assert_eq!(judge(worked, &[(600, 30, 0), (5, 7, 7)]), None);
        assert_eq!(judge(ReceiptHistory::default(), &[(600, 30, 0)]), None);
    }
}
