//! Applies a [`Rate`] to the cohorts.
//!
//! The newest messages look healthy once the rule's `min_count` of them have succeeded, and the share that failed or
//! still lacks a result is at most half the threshold. With a minimum of 20 and a threshold of 50 %, 20 deliveries
//! among the last 26 messages are enough.

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};

use super::failure_run::{self, LOOKBACK};
use crate::findings::HealthFinding;
use crate::findings::finding::percent;
use crate::status::health::HealthData;
use crate::step::{Condition, Step};
use nuncio_domain::health::acknowledgement::{Acknowledgement, acknowledged_at};
use nuncio_domain::health::cohort::Cohort;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_ledger::traffic::cohorts::OpenRate;
use nuncio_output::format::{self, number};

/// The longest window of any rule.
pub const MAX_WINDOW: TimeDelta = TimeDelta::hours(24);

/// More affected countries or domains than this have a common cause, and are one finding. This also bounds the metrics' labels.
pub const MAX_COUNTRIES: usize = 5;

/// A finding about the share of messages that go wrong.
pub struct Rate {
    pub code: FindingCode,
    /// The first that applies decides.
    pub rules: &'static [RateRule],
    pub scope: Scope,
    pub sampling: Sampling,
    /// How many of a cohort's messages went wrong, how many went well, and how many there are. Messages without a
    /// receipt count in the total, because some routes report only failures.
    pub measure: fn(&Cohort, DateTime<Utc>) -> (u64, u64, u64),
    /// The failures that a campaign is blamed for, if a pause can be the step.
    pub campaign_failures: Option<fn(&Cohort) -> u64>,
    /// The headline, the details and the step.
    pub describe: fn(&RateFinding<'_>) -> (String, String, Step),
}

/// Which messages are judged together.
#[derive(Clone, Copy)]
pub enum Scope {
    /// Those of a channel at a provider, by country or domain.
    Route,
    /// Those of a provider, by domain.
    Domains,
    /// All of a provider.
    Account,
    /// Those that this function selects from the cohorts of a provider.
    PartOfAccount(for<'a> fn(&[&'a Cohort], DateTime<Utc>) -> Vec<&'a Cohort>),
}

/// Which periods a sample has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sampling {
    /// The whole window, for the rates that providers judge over long periods.
    Window,
    /// The newest ones, back to the start of the outage.
    Newest,
    /// Or else an unbroken [run of failures](failure_run).
    NewestOrRun,
    /// Or else such a run, or failures among successes.
    NewestOrMixedRun,
}

/// A rule applies when at least `min_count` messages, and at least `share` of a sample within `window`, went wrong.
#[derive(Clone, Copy, Debug)]
pub struct RateRule {
    /// The level of its finding.
    pub level: Level,
    /// How far back it looks, by the time of sending.
    pub window: TimeDelta,
    /// Keeps chance on a quiet channel from raising a finding.
    pub min_count: u64,
    /// From 0 to 1.
    pub share: f64,
}

pub const fn rule(level: Level, hours: i64, min_count: u64, share: f64) -> RateRule {
    RateRule {
        level,
        window: TimeDelta::hours(hours),
        min_count,
        share,
    }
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
    pub now: DateTime<Utc>,
}

impl RateFinding<'_> {
    /// "4.2 %".
    pub fn share(&self) -> String {
        percent(self.sample.count, self.sample.total)
    }

    /// "42 of 1,000 messages".
    pub fn counts(&self) -> String {
        let Sample { count, total, .. } = self.sample;
        format!("{} of {} messages", number(count), number(total))
    }

    /// "since 14:59 UTC".
    pub fn period(&self) -> String {
        format!("since {}", format::since(self.sample.since, self.now))
    }

    /// "sms to FR", without the parts that it lacks.
    pub fn route(&self) -> String {
        let mut route = self.channel.unwrap_or_default().to_owned();
        for name in self.country.into_iter().chain(self.domain) {
            route += &format!(" to {name}");
        }
        route
    }

    /// The conditions that select its route, between two others.
    pub fn conditions(&self, first: Condition, last: Condition) -> Vec<Condition> {
        let mut all = vec![first];
        all.extend(self.channel.map(|it| Condition::Channel(it.to_owned())));
        all.push(Condition::Provider(self.provider.to_owned()));
        all.extend(self.country.map(|it| Condition::Country(it.to_owned())));
        all.extend(self.domain.map(|it| Condition::Domain(it.to_owned())));
        all.push(last);
        all
    }

    /// Lists those of its messages that meet the condition.
    pub fn list(&self, condition: Condition) -> Step {
        Step::List(self.conditions(condition, Condition::EndedSince(self.sample.since)))
    }
}

/// A country, a domain, or neither.
type Destination<'a> = (Option<&'a str>, Option<&'a str>);

const ANYWHERE: Destination<'static> = (None, None);

impl Rate {
    pub fn findings(&self, health: &HealthData, now: DateTime<Utc>) -> Vec<HealthFinding> {
        let found = self.evaluate(
            &health.cohorts,
            &health.acknowledgements,
            &health.open_rates,
            now,
        );
        found.iter().map(|it| self.finding(it)).collect()
    }

    /// Where a rule applies, in the order of providers, channels and destinations.
    pub fn evaluate<'a>(
        &self,
        cohorts: &'a [Cohort],
        acknowledgements: &[Acknowledgement],
        open: &[OpenRate],
        now: DateTime<Utc>,
    ) -> Vec<RateFinding<'a>> {
        let (code, mut findings) = (self.code, Vec::new());
        let is_by_route = matches!(self.scope, Scope::Route);
        let groups = group(cohorts, |one| {
            (
                one.provider.as_str(),
                is_by_route.then_some(one.channel.as_str()),
            )
        });
        for ((provider, channel), mut own) in groups {
            if let Scope::PartOfAccount(select) = self.scope {
                own = select(&own, now);
            }
            let own = since(
                &own,
                acknowledged_at(acknowledgements, code, channel, Some(provider)),
            );
            let samples = match self.scope {
                Scope::Route => {
                    let open = Vec::from_iter(open.iter().filter(|it| {
                        (&*it.code, it.channel.as_deref(), &*it.provider)
                            == (code.as_str(), channel, provider)
                    }));
                    judge_destinations(self, &own, &open, now)
                }
                Scope::Domains => judge_domains(self, &own, now),
                Scope::Account | Scope::PartOfAccount(_) => {
                    Vec::from_iter(self.judge(&own, now).map(|sample| (ANYWHERE, sample)))
                }
            };
            findings.extend(
                samples
                    .into_iter()
                    .map(|((country, domain), sample)| RateFinding {
                        code,
                        channel,
                        provider,
                        country,
                        domain,
                        sample,
                        now,
                    }),
            );
        }
        findings
    }

    /// Applies the rules, and then looks for a run of failures.
    pub fn judge(&self, cohorts: &[&Cohort], now: DateTime<Utc>) -> Option<Sample> {
        judge_open(self, cohorts, &[], now)
    }

    fn finding(&self, found: &RateFinding<'_>) -> HealthFinding {
        let (headline, details, command) = (self.describe)(found);
        HealthFinding {
            channel: found.channel.map(str::to_owned),
            provider: Some(found.provider.to_owned()),
            country: found.country.map(str::to_owned),
            domain: found.domain.map(str::to_owned),
            count: found.sample.count,
            total: found.sample.total,
            since: Some(found.sample.since),
            ..HealthFinding::new(found.code, headline, details, command).rated(found.sample.level)
        }
    }
}

/// Blames single domains, unless that would understate the rate of the account, which its provider judges.
fn judge_domains<'a>(
    rate: &Rate,
    account: &[&'a Cohort],
    now: DateTime<Utc>,
) -> Vec<(Destination<'a>, Sample)> {
    let mut domains = judge_destinations(rate, account, &[], now);
    domains.retain(|((_, domain), _)| domain.is_some());
    match rate.judge(account, now) {
        Some(all) if domains.iter().all(|(_, one)| one.level > all.level) => vec![(ANYWHERE, all)],
        Some(_) | None => domains,
    }
}

/// Blames single countries or domains if the others are healthy, and otherwise the whole route.
fn judge_destinations<'a>(
    rate: &Rate,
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
        match judge_open(rate, &cohorts, &open_in(destination.0), now)
            .filter(|_| destination != ANYWHERE)
        {
            Some(sample) => affected.push((destination, sample)),
            None => others.extend(cohorts),
        }
    }
    let others = judge_open(rate, &others, &open_in(None), now);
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
pub fn since<'a>(cohorts: &[&'a Cohort], start: Option<DateTime<Utc>>) -> Vec<&'a Cohort> {
    cohorts
        .iter()
        .copied()
        .filter(|one| Some(one.start) >= start)
        .collect()
}

/// [`Rate::judge`], for cohorts that have these open findings.
fn judge_open(
    rate: &Rate,
    cohorts: &[&Cohort],
    open: &[&OpenRate],
    now: DateTime<Utc>,
) -> Option<Sample> {
    let has_runs = matches!(
        rate.sampling,
        Sampling::NewestOrRun | Sampling::NewestOrMixedRun
    );
    let start = now - if has_runs { LOOKBACK } else { MAX_WINDOW };
    let mut periods = Periods::new();
    for cohort in cohorts.iter().filter(|one| one.start >= start) {
        let (bad, good, total) = (rate.measure)(cohort, now);
        let sum = periods.entry(cohort.start).or_default();
        *sum = (sum.0 + bad, sum.1 + good, sum.2 + total);
    }
    let newest_first = || periods.iter().rev().map(|(since, sums)| (*since, *sums));
    match rate
        .rules
        .iter()
        .find_map(|rule| rule.apply(rate.sampling, &periods, open, now))
    {
        None if rate.sampling == Sampling::NewestOrMixedRun => {
            failure_run::find(newest_first()).or_else(|| failure_run::find_share(newest_first()))
        }
        None if has_runs => failure_run::find(newest_first()),
        sample => sample,
    }
}

/// The sums of [`Rate::measure`], by the start of their period.
type Periods = BTreeMap<DateTime<Utc>, (u64, u64, u64)>;

impl RateRule {
    /// Extends a sample from the newest period backwards, for as long as the rule applies or the sample is
    /// inconclusive. So earlier healthy traffic cannot hide an outage, and newer healthy traffic ends a finding.
    fn apply(
        &self,
        sampling: Sampling,
        periods: &Periods,
        open: &[&OpenRate],
        now: DateTime<Utc>,
    ) -> Option<Sample> {
        let start = open
            .iter()
            .filter(|it| it.level <= self.level)
            .map(|it| it.since.max(now - MAX_WINDOW))
            .fold(now - self.window, Ord::min);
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
            if sampling == Sampling::Window {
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

fn is_share(count: u64, total: u64, share: f64) -> bool {
    total == 0 || count as f64 / total as f64 >= share
}

pub fn group<'a, K: Ord>(
    cohorts: impl IntoIterator<Item = &'a Cohort>,
    key: impl Fn(&'a Cohort) -> K,
) -> BTreeMap<K, Vec<&'a Cohort>> {
    let mut groups: BTreeMap<K, Vec<&Cohort>> = BTreeMap::new();
    for cohort in cohorts {
        groups.entry(key(cohort)).or_default().push(cohort);
    }
    groups
}
