//! The rules on generated weeks of a shop that sends from 10 messages a day to a million.

use chrono::{DateTime, TimeDelta, Utc};
use fastrand::Rng;

use super::intake::has_too_many_refusals;
use super::losses::{has_too_many_losses, is_dropped};
use super::{rates, receipts, silence};
use nuncio_domain::health::FindingCode::{
    self, Dropped, IntakeRefused, ReceiptsStopped, Refusals, Silent, Undelivered, Unsent,
};
use nuncio_domain::health::balance::{ChannelOutcomes, FinalGroup};
use nuncio_domain::health::cohort::Cohort;
use nuncio_domain::phase::Phase;
use nuncio_domain::policy::Policy;
use nuncio_ledger::doubt::evidence::ReceiptHistory;
use nuncio_ledger::traffic::silence::{SendHistory, Silence};

/// In hours.
const DAY: usize = 24;
const WEEK: usize = 7 * DAY;

/// The hour at which the judged weeks begin.
const START: usize = 6 * WEEK;

const SEEDS: u64 = 50;

/// One hour of a channel.
#[derive(Clone, Default)]
struct Hour {
    /// At home, and in France.
    routes: [Cohort; 2],
    refused_at_intake: u64,
    outside_regions: u64,
    expired: u64,
}

struct Shop {
    policy: Policy,
    hours: Vec<Hour>,
    silence: Option<Silence>,
}

fn time(hour: usize) -> DateTime<Utc> {
    DateTime::UNIX_EPOCH + TimeDelta::hours(hour as i64)
}

/// A Poisson variate, approximated by a normal one for large means.
fn draw(rng: &mut Rng, mean: f64) -> u64 {
    if mean > 30.0 {
        let normal = (-2.0 * rng.f64().ln()).sqrt() * (std::f64::consts::TAU * rng.f64()).cos();
        return (mean + normal * mean.sqrt()).round() as u64;
    }
    let (mut count, mut product) = (0, rng.f64());
    while product > (-mean).exp() {
        (count, product) = (count + 1, product * rng.f64());
    }
    count
}

/// The mean number of messages in each hour of eight weeks, with opening hours, weekends and campaigns.
fn demand(rng: &mut Rng, per_day: f64) -> Vec<f64> {
    let (weekend, open_hours) = ([0.0, 0.05, 0.3, 1.0][rng.usize(..4)], rng.usize(8..=DAY));
    // The chance of a campaign on Tuesdays, and on other days.
    let (weekly, other) = [(0.0, 0.0), (0.8, 0.0), (0.2, 0.2)][rng.usize(..3)];
    let mut hours = vec![0.0; START + 2 * WEEK];
    for (index, day) in hours.chunks_mut(DAY).enumerate() {
        let level = (0.7 + 0.6 * rng.f64()) * if index % 7 < 5 { 1.0 } else { weekend };
        day[..open_hours].fill(per_day * level / open_hours as f64);
        if rng.f64() < if index % 7 == 1 { weekly } else { other } {
            day[rng.usize(..6)..][..rng.usize(1..=3)].fill(per_day.max(50.0) * 20.0 * rng.f64());
        }
    }
    hours.rotate_left(rng.usize(..WEEK));
    hours
}

/// From `min` to a million, and more often small, where chance matters.
fn volume(rng: &mut Rng, min: f64) -> f64 {
    min * (1e6 / min).powf(rng.f64().powi(2))
}

impl Shop {
    /// A healthy shop: 1.5 % of its numbers are mistyped, 0.5 % foreign, and a few percent unreachable.
    fn new(rng: &mut Rng, per_day: f64) -> Self {
        let (policy, mistyped_at_intake) = (
            Policy::ALL[rng.usize(..2)],
            [0.0, 0.007, 0.015][rng.usize(..3)],
        );
        let hours = demand(rng, per_day)
            .into_iter()
            .enumerate()
            .map(|(hour, mean)| Hour {
                routes: [("DE", 0.8), ("FR", 0.2)].map(|(country, part)| {
                    let [delivered, undelivered, bounced, unreported, refused] =
                        [0.93, 0.03, 0.005, 0.015, 0.015 - mistyped_at_intake]
                            .map(|share| draw(rng, mean * part * share));
                    let reported = delivered + undelivered + bounced;
                    Cohort {
                        start: time(hour),
                        country: Some(country.to_owned()),
                        sent: reported + unreported,
                        reported,
                        delivered,
                        undelivered,
                        bounced,
                        refused,
                        ..Cohort::default()
                    }
                }),
                refused_at_intake: draw(rng, mean * mistyped_at_intake),
                outside_regions: draw(rng, mean * 0.005),
                expired: draw(rng, (mean * 0.0002).min(0.5)),
            });
        Self {
            policy,
            hours: hours.collect(),
            silence: None,
        }
    }

    /// The findings at the start of an hour.
    fn findings(&mut self, now: usize) -> Vec<FindingCode> {
        let week = self.hours[now - WEEK..now]
            .iter()
            .flat_map(|hour| &hour.routes);
        let cohorts = Vec::from_iter(week.filter(|one| one.sent + one.refused > 0).cloned());
        let rates = rates::tests::evaluate(&cohorts, &[], time(now));
        let mut codes = Vec::from_iter(rates.iter().map(|one| one.code));
        let receipts = ReceiptHistory {
            has_worked: true,
            ..ReceiptHistory::default()
        };
        let missing =
            receipts::judge_history(&receipts, &Vec::from_iter(&cohorts), time(now), |_| None);
        codes.extend(missing.map(|(code, _)| code));

        let day = &self.hours[now - DAY..now];
        let sum = |count: fn(&Hour) -> u64| day.iter().map(count).sum();
        let sent = |hour: &Hour| hour.routes[0].sent + hour.routes[1].sent;
        let groups = [
            (Phase::Sent, "sent", sum(sent)),
            (
                Phase::Failed,
                "21211",
                sum(|hour| hour.routes[0].refused + hour.routes[1].refused),
            ),
            (
                Phase::Suppressed,
                "outside_regions",
                sum(|hour| hour.outside_regions),
            ),
            (Phase::Expired, "expired", sum(|hour| hour.expired)),
        ];
        let outcomes = ChannelOutcomes {
            channel: String::new(),
            policy: self.policy,
            ignores_suppression: false,
            has_lossy_limits: self.policy == Policy::AtLeastOnce,
            groups: groups
                .map(|(phase, cause, count)| FinalGroup {
                    phase,
                    cause: cause.into(),
                    count,
                })
                .into(),
            totals: Default::default(),
            locked_out: 0,
            route_refusals: 0,
            peak_hour: day.iter().map(|hour| hour.expired).max().unwrap(),
        };
        codes.extend(has_too_many_losses(&outcomes).then_some(Unsent));
        codes.extend(
            outcomes
                .groups
                .iter()
                .filter(|one| is_dropped(&outcomes, one))
                .map(|_| Dropped),
        );
        let refusals = [(
            "bad_recipient".to_owned(),
            sum(|hour| hour.refused_at_intake),
        )];
        codes
            .extend(has_too_many_refusals(&refusals, outcomes.intended()).then_some(IntakeRefused));

        let kept = now - 5 * WEEK;
        let history = SendHistory {
            start: time(kept),
            hours: self.hours[kept..now].iter().map(sent).chain([0]).collect(),
            recorded: self.silence,
        };
        self.silence = silence::judge(&history);
        codes.extend(self.silence.map(|_| Silent));
        codes
    }
}

#[test]
fn at_most_two_percent_of_healthy_weeks_have_a_finding() {
    let mut noisy = Vec::new();
    for seed in 0..SEEDS {
        let rng = &mut Rng::with_seed(seed);
        // Every tenth shop sends only campaigns.
        let per_day = if seed % 10 == 0 {
            0.0
        } else {
            volume(rng, 10.0)
        };
        let mut shop = Shop::new(rng, per_day);
        let mut findings = (START..START + WEEK).flat_map(|now| shop.findings(now));
        noisy.extend(findings.next().map(|code| (seed, per_day as u64, code)));
    }
    assert!(noisy.len() as u64 * 50 <= SEEDS, "{noisy:?}");
}

#[test]
fn a_route_that_fails_completely_has_a_finding_from_its_tenth_message_on() {
    for seed in 0..SEEDS {
        let rng = &mut Rng::with_seed(seed);
        let code = [Undelivered, Refusals, ReceiptsStopped][rng.usize(..3)];
        // Receipts are judged for a whole provider.
        let healthy_routes = usize::from(code != ReceiptsStopped && rng.bool());
        let per_day = volume(rng, [10.0, 30.0][healthy_routes]);
        let mut shop = Shop::new(rng, per_day);
        let (mut failed, mut first, mut due) = (0, None, None);
        for (index, hour) in shop.hours.iter_mut().enumerate().skip(START) {
            for one in hour.routes[healthy_routes..]
                .iter_mut()
                .filter(|one| one.sent > 0)
            {
                // Until France has had enough receipts, none are expected from there.
                if code != ReceiptsStopped || one.country.as_deref() == Some("DE") {
                    failed += one.sent;
                    if index > *first.get_or_insert(index) + 1 && failed >= 10 {
                        due.get_or_insert(index + 1);
                    }
                }
                (one.reported, one.delivered, one.undelivered, one.bounced) = (0, 0, 0, 0);
                if code == Undelivered {
                    (one.reported, one.undelivered) = (one.sent, one.sent);
                } else if code == Refusals {
                    one.refused += std::mem::take(&mut one.sent);
                }
            }
        }
        for now in (due.unwrap()..shop.hours.len()).step_by(97) {
            let found = shop.findings(now);
            assert!(
                found.contains(&code),
                "seed {seed}, hour {now}: {code} is not in {found:?}"
            );
        }
    }
}

#[test]
fn a_regular_channel_that_stops_is_silent_within_four_days_and_stays_so() {
    for seed in 0..SEEDS {
        let rng = &mut Rng::with_seed(seed);
        let per_day = volume(rng, 30.0);
        let mut shop = Shop::new(rng, per_day);
        shop.hours[START..].fill(Hour::default());
        // Two of them may be a weekend.
        for now in (START + 4 * DAY..shop.hours.len()).step_by(97) {
            assert_eq!(shop.findings(now), [Silent], "seed {seed}, hour {now}");
        }
    }
}
