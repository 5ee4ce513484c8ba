//! Rules about the share of messages that go wrong: [`RULES`].
//!
//! The newest messages look healthy once the rule's `min_count` of them have succeeded, and the share that failed or
//! still lacks a result is at most half the threshold. With a minimum of 20 and a threshold of 50 %, 20 deliveries
//! among the last 26 messages are enough.
//!
//! `undelivered` and `deferred` leave out resends of undelivered messages and diverted codes. The other findings and
//! `nuncio stats` do count these messages. `refusals` counts people: if one person asks for 30 codes to an invalid
//! number, only the latest refusal counts.

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};
use serde::Deserialize;

use super::FindingCode::{
    self, Bounces, Complaints, Deferred, ReceiptsStopped, Refusals, Undelivered,
};
use super::Level::{self, Critical, Warning};
use super::acknowledgement::{Acknowledgement, acknowledged_at};
use super::failure_run::{self, LOOKBACK};

/// The longest window of any rule.
pub const MAX_WINDOW: TimeDelta = TimeDelta::hours(24);

/// A receipt is missing after this long. Most arrive within seconds, and providers retry callbacks for minutes.
pub const RECEIPT_GRACE: TimeDelta = TimeDelta::minutes(10);

/// A deferral counts once its period began this long ago. Greylisting has passed by then.
const DEFERRAL_GRACE: TimeDelta = TimeDelta::minutes(20);

/// A country is expected to have receipts once it has had this many.
pub(super) const MIN_RECEIPTS: u64 = 20;

/// More affected countries or domains than this have a common cause, and are one finding. This also bounds the metrics' labels.
pub const MAX_COUNTRIES: usize = 5;

/// A rule applies when at least `min_count` messages, and at least `share` of a sample within `window`, went wrong.
#[derive(Clone, Copy, Debug)]
pub struct RateRule {
    pub code: FindingCode,
    /// The level of its finding.
    pub level: Level,
    /// How far back it looks, by the time of sending.
    pub window: TimeDelta,
    /// Keeps chance on a quiet channel from raising a finding.
    pub min_count: u64,
    /// From 0 to 1.
    pub share: f64,
}

/// For each code, the first rule that applies decides.
///
/// Bounces and complaints are reported at 80 % of the rates at which Amazon SES reviews an account (5 % and 0.1 %) and
/// may pause it (10 % and 0.5 %).
pub const RULES: [RateRule; 10] = [
    rule(Undelivered, Critical, 1, 20, 0.5),
    rule(Undelivered, Warning, 6, 20, 0.25),
    rule(Deferred, Critical, 6, 20, 0.5),
    rule(Deferred, Warning, 24, 20, 0.25),
    rule(Refusals, Critical, 1, 20, 0.5),
    rule(Bounces, Critical, 24, 50, 0.08),
    rule(Bounces, Warning, 24, 10, 0.04),
    rule(Complaints, Critical, 24, 10, 0.004),
    rule(Complaints, Warning, 24, 5, 0.0008),
    rule(ReceiptsStopped, Warning, 24, 20, 0.9),
];

const fn rule(code: FindingCode, level: Level, hours: i64, min_count: u64, share: f64) -> RateRule {
    RateRule {
        code,
        level,
        window: TimeDelta::hours(hours),
        min_count,
        share,
    }
}

/// The messages that were sent or refused in one period, and what has become of them since.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cohort {
    /// The start of the period. Recent periods last a minute.
    pub start: DateTime<Utc>,
    pub channel: String,
    pub provider: String,
    /// The recipients' region, for SMS.
    pub country: Option<String>,
    /// The recipients' domain, if statistics name it.
    pub domain: Option<String>,
    /// Refused for good.
    pub refused: u64,
    /// Those of them whose recipient was refused again later. Counted only if [`has_many_refusals`].
    pub repeated_refusals: u64,
    /// Accepted by the provider. The counts below are parts of this one.
    pub sent: u64,
    /// Those with any delivery state.
    pub reported: u64,
    /// Those that arrived.
    pub delivered: u64,
    /// Emails that are still deferred.
    pub deferred: u64,
    /// Those that the provider gave up on, without hard bounces.
    pub undelivered: u64,
    /// Hard bounces.
    pub bounced: u64,
    /// Spam complaints.
    pub complained: u64,
    pub rescues: Rescues,
}

/// The parts of a cohort's counts that are delivery resends or diverted messages. They go to those who are hard to
/// reach, so they say nothing about how a route delivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rescues {
    pub sent: u64,
    pub delivered: u64,
    pub deferred: u64,
    pub undelivered: u64,
}

/// The messages on which a finding rests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// The level of the rule that applies.
    pub level: Level,
    pub count: u64,
    pub total: u64,
    /// The start of the earliest period.
    pub since: DateTime<Utc>,
}

/// A rule that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateFinding<'a> {
    pub code: FindingCode,
    /// `None` if it concerns the provider's whole account.
    pub channel: Option<&'a str>,
    pub provider: &'a str,
    /// Set if the other countries are not affected.
    pub country: Option<&'a str>,
    /// Set if the other domains are not affected.
    pub domain: Option<&'a str>,
    pub sample: Sample,
}

/// A recorded finding about a route. Its rule looks back to its first failure, for up to [`MAX_WINDOW`], so falling
/// traffic cannot lower it.
#[derive(Clone, Debug, Deserialize)]
pub struct OpenRate {
    pub code: String,
    pub channel: Option<String>,
    pub provider: String,
    pub country: Option<String>,
    pub level: Level,
    pub since: DateTime<Utc>,
}

/// A country, a domain, or neither.
type Destination<'a> = (Option<&'a str>, Option<&'a str>);

const ANYWHERE: Destination<'static> = (None, None);

/// Applies [`RULES`]. `posts_receipts` says whether a provider is configured to post receipts.
pub fn evaluate<'a>(
    cohorts: &'a [Cohort],
    acknowledgements: &[Acknowledgement],
    open: &[OpenRate],
    now: DateTime<Utc>,
    posts_receipts: impl Fn(&str) -> bool,
) -> Vec<RateFinding<'a>> {
    let mut findings = Vec::new();
    for (provider, account) in group(cohorts, |one| one.provider.as_str()) {
        let unacknowledged = |code, channel, cohorts: &[&'a Cohort]| {
            since(
                cohorts,
                acknowledged_at(acknowledgements, code, channel, Some(provider)),
            )
        };
        let mut add = |code, channel, (country, domain), sample| {
            findings.push(RateFinding {
                code,
                channel,
                provider,
                country,
                domain,
                sample,
            });
        };
        for (channel, route) in group(account.iter().copied(), |one| one.channel.as_str()) {
            for code in [Undelivered, Deferred, Refusals] {
                let route = unacknowledged(code, Some(channel), &route);
                let open = Vec::from_iter(open.iter().filter(|it| {
                    (&*it.code, it.channel.as_deref(), &*it.provider)
                        == (code.as_str(), Some(channel), provider)
                }));
                for (destination, sample) in judge_destinations(code, &route, &open, now) {
                    add(code, Some(channel), destination, sample);
                }
            }
        }
        for (destination, sample) in judge_bounces(&unacknowledged(Bounces, None, &account), now) {
            add(Bounces, None, destination, sample);
        }
        let reporting = match posts_receipts(provider) {
            true => with_receipts(&account, now),
            false => Vec::new(),
        };
        for (code, cohorts) in [(Complaints, &account), (ReceiptsStopped, &reporting)] {
            if let Some(sample) = judge(code, &unacknowledged(code, None, cohorts), now) {
                add(code, None, ANYWHERE, sample);
            }
        }
    }
    findings
}

/// Whether `refusals` may apply, so that it matters how many different people were refused.
#[must_use]
pub fn has_many_refusals(cohorts: &[Cohort], open: &[OpenRate], now: DateTime<Utc>) -> bool {
    cohorts.iter().any(|one| one.refused > 0)
        && evaluate(cohorts, &[], open, now, |_| false)
            .iter()
            .any(|it| it.code == Refusals)
}

/// Blames single domains, unless that would understate the rate of the account, which its provider judges.
fn judge_bounces<'a>(account: &[&'a Cohort], now: DateTime<Utc>) -> Vec<(Destination<'a>, Sample)> {
    let mut domains = judge_destinations(Bounces, account, &[], now);
    domains.retain(|((_, domain), _)| domain.is_some());
    match judge(Bounces, account, now) {
        Some(all) if domains.iter().all(|(_, one)| one.level > all.level) => vec![(ANYWHERE, all)],
        Some(_) | None => domains,
    }
}

/// Blames single countries or domains if the others are healthy, and otherwise the whole route.
fn judge_destinations<'a>(
    code: FindingCode,
    route: &[&'a Cohort],
    open: &[&OpenRate],
    now: DateTime<Utc>,
) -> Vec<(Destination<'a>, Sample)> {
    let open_in = |country| {
        Vec::from_iter(
            open.iter()
                .copied()
                .filter(|it| it.country.is_none() || it.country.as_deref() == country),
        )
    };
    let (mut affected, mut others) = (Vec::new(), Vec::new());
    let destinations = group(route.iter().copied(), |one| {
        (one.country.as_deref(), one.domain.as_deref())
    });
    for (destination, cohorts) in destinations {
        match judge_open(code, &cohorts, &open_in(destination.0), now)
            .filter(|_| destination != ANYWHERE)
        {
            Some(sample) => affected.push((destination, sample)),
            None => others.extend(cohorts),
        }
    }
    let others = judge_open(code, &others, &open_in(None), now);
    if others.is_none() && affected.len() <= MAX_COUNTRIES {
        return affected;
    }
    let samples = affected.into_iter().map(|(_, sample)| sample).chain(others);
    let merged = samples.reduce(|all, one| Sample {
        level: all.level.min(one.level),
        count: all.count + one.count,
        total: all.total + one.total,
        since: all.since.min(one.since),
    });
    merged
        .map(|sample| (ANYWHERE, sample))
        .into_iter()
        .collect()
}

/// The cohorts that began at `start` or later.
pub(super) fn since<'a>(cohorts: &[&'a Cohort], start: Option<DateTime<Utc>>) -> Vec<&'a Cohort> {
    cohorts
        .iter()
        .copied()
        .filter(|one| Some(one.start) >= start)
        .collect()
}

/// The cohorts of the countries that have receipts: for at least half of their messages of the last day or week, up to
/// their latest receipt.
pub(super) fn with_receipts<'a>(account: &[&'a Cohort], now: DateTime<Utc>) -> Vec<&'a Cohort> {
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

/// Applies the rules of a code, and then looks for a run of failures.
pub(super) fn judge(code: FindingCode, cohorts: &[&Cohort], now: DateTime<Utc>) -> Option<Sample> {
    judge_open(code, cohorts, &[], now)
}

/// [`judge`], for cohorts that have these open findings.
fn judge_open(
    code: FindingCode,
    cohorts: &[&Cohort],
    open: &[&OpenRate],
    now: DateTime<Utc>,
) -> Option<Sample> {
    let has_runs = matches!(code, Undelivered | Refusals | ReceiptsStopped);
    let start = now - if has_runs { LOOKBACK } else { MAX_WINDOW };
    let mut periods = Periods::new();
    for cohort in cohorts.iter().filter(|one| one.start >= start) {
        let (bad, good, total) = measure(code, cohort, now);
        let sum = periods.entry(cohort.start).or_default();
        *sum = (sum.0 + bad, sum.1 + good, sum.2 + total);
    }
    let mut rules = RULES.iter().filter(|rule| rule.code == code);
    let newest_first = || periods.iter().rev().map(|(since, sums)| (*since, *sums));
    match rules.find_map(|rule| rule.apply(&periods, open, now)) {
        None if code == Undelivered => {
            failure_run::find(newest_first()).or_else(|| failure_run::find_share(newest_first()))
        }
        None if has_runs => failure_run::find(newest_first()),
        sample => sample,
    }
}

/// The sums of [`measure`], by the start of their period.
type Periods = BTreeMap<DateTime<Utc>, (u64, u64, u64)>;

impl RateRule {
    /// Extends a sample from the newest period backwards, for as long as the rule applies or the sample is
    /// inconclusive. So earlier healthy traffic cannot hide an outage, and newer healthy traffic ends a finding.
    ///
    /// Providers judge bounces and complaints over long periods, so their sample is always the whole window.
    fn apply(&self, periods: &Periods, open: &[&OpenRate], now: DateTime<Utc>) -> Option<Sample> {
        let start = open
            .iter()
            .filter(|it| it.level <= self.level)
            .map(|it| it.since.max(now - MAX_WINDOW))
            .fold(now - self.window, Ord::min);
        let is_cumulative = matches!(self.code, Bounces | Complaints);
        let (mut bad, mut good, mut total) = (0, 0, 0);
        let mut found = None;
        for (&since, &(more_bad, more_good, more)) in periods.range(start..).rev() {
            (bad, good, total) = (bad + more_bad, good + more_good, total + more);
            let reaches =
                |count: u64, share: f64| count >= self.min_count && is_share(count, total, share);
            let sample = reaches(bad, self.share).then_some(Sample {
                level: self.level,
                count: bad,
                total,
                since,
            });
            if is_cumulative {
                found = sample;
            } else if found.is_some() {
                // The sample ends where the outage began.
                if !is_share(more_bad, more, self.share) {
                    break;
                }
                found = sample;
            } else if reaches(good, 1.0 - self.share / 2.0) {
                break;
            } else {
                found = sample;
            }
        }
        found
    }
}

/// How many messages went wrong, how many went well, and how many there are. Messages without a receipt count in
/// the total, because some routes report only failures.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "only these codes have a rule"
)]
fn measure(code: FindingCode, one: &Cohort, now: DateTime<Utc>) -> (u64, u64, u64) {
    let is_recent = || one.start + TimeDelta::minutes(1) + RECEIPT_GRACE > now;
    let rescues = one.rescues;
    let without_rescues = |bad: u64, bad_rescues: u64| {
        (
            bad.saturating_sub(bad_rescues),
            one.delivered.saturating_sub(rescues.delivered),
            one.sent.saturating_sub(rescues.sent),
        )
    };
    match code {
        Undelivered => without_rescues(one.undelivered, rescues.undelivered),
        Deferred if one.start + DEFERRAL_GRACE > now => (0, 0, 0),
        Deferred => without_rescues(one.deferred, rescues.deferred),
        Refusals => {
            let people = one.refused.saturating_sub(one.repeated_refusals);
            (people, one.sent, one.sent + people)
        }
        Bounces => (one.bounced, 0, one.sent),
        Complaints => (one.complained, 0, one.sent),
        ReceiptsStopped if is_recent() => (0, one.reported, one.reported),
        ReceiptsStopped => (
            one.sent.saturating_sub(one.reported),
            one.reported,
            one.sent,
        ),
        _ => (0, 0, 0),
    }
}

fn is_share(count: u64, total: u64, share: f64) -> bool {
    total == 0 || count as f64 / total as f64 >= share
}

fn group<'a, K: Ord>(
    cohorts: impl IntoIterator<Item = &'a Cohort>,
    key: impl Fn(&'a Cohort) -> K,
) -> BTreeMap<K, Vec<&'a Cohort>> {
    let mut groups: BTreeMap<K, Vec<&Cohort>> = BTreeMap::new();
    for cohort in cohorts {
        groups.entry(key(cohort)).or_default().push(cohort);
    }
    groups
}
