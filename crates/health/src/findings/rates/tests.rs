use chrono::{DateTime, TimeDelta, Utc};

use super::RATES;
use super::rule::{MAX_COUNTRIES, MAX_WINDOW, RateFinding};
use crate::findings::receipts::{STOPPED, stopped_by_rate};
use crate::status::health::HealthData;
use nuncio_domain::health::cohort::{Cohort, Rescues};
use nuncio_ledger::traffic::cohorts::OpenRate;

const NOW: DateTime<Utc> = DateTime::UNIX_EPOCH;

/// Applies every rate.
pub fn evaluate<'a>(
    cohorts: &'a [Cohort],
    open: &[OpenRate],
    now: DateTime<Utc>,
) -> Vec<RateFinding<'a>> {
    let rates = RATES.into_iter().chain([STOPPED]);
    rates
        .flat_map(|it| it.evaluate(cohorts, &[], open, now))
        .collect()
}

/// Messages without receipts, sent `age` minutes ago.
fn sent(age: i64, country: &str, sent: u64) -> Cohort {
    Cohort {
        start: NOW - TimeDelta::minutes(age),
        channel: "sms".into(),
        provider: "gateway".into(),
        country: (!country.is_empty()).then(|| country.to_owned()),
        sent,
        ..Cohort::default()
    }
}

fn reported(age: i64, country: &str, delivered: u64, undelivered: u64) -> Cohort {
    Cohort {
        reported: delivered + undelivered,
        delivered,
        undelivered,
        ..sent(age, country, delivered + undelivered)
    }
}

fn findings(cohorts: &[Cohort]) -> Vec<String> {
    let found = evaluate(cohorts, &[], NOW).into_iter().map(|one| {
        let (code, sample) = (one.code.as_str(), one.sample);
        let (level, country) = (
            sample.level.as_str(),
            one.country.or(one.domain).unwrap_or("all"),
        );
        format!("{level} {code} {country} {}/{}", sample.count, sample.total)
    });
    found.collect()
}

#[track_caller]
fn assert_healthy(cohorts: &[Cohort]) {
    assert_eq!(findings(cohorts), [""; 0]);
}

#[test]
fn earlier_healthy_traffic_does_not_hide_an_outage() {
    let cohorts = [
        reported(3, "", 100_000, 900),
        reported(2, "", 0, 150),
        reported(1, "", 0, 50),
    ];
    assert_eq!(findings(&cohorts), ["critical undelivered all 200/200"]);
}

#[test]
fn rescues_count_as_bounces_but_neither_raise_nor_dilute_a_delivery_rate() {
    let with_rescues = |cohort, delivered, undelivered, bounced| Cohort {
        rescues: Rescues {
            sent: delivered + undelivered + bounced,
            delivered,
            undelivered,
            deferred: 0,
        },
        ..cohort
    };
    assert_healthy(&[with_rescues(reported(1, "", 0, 50), 0, 50, 0)]);
    let diluted = with_rescues(reported(1, "", 900, 30), 900, 0, 0);
    assert_eq!(findings(&[diluted]), ["critical undelivered all 30/30"]);
    let bounced = Cohort {
        bounced: 50,
        reported: 50,
        ..sent(1, "", 50)
    };
    let found = findings(&[with_rescues(bounced, 0, 0, 50)]);
    assert_eq!(found, ["critical bounces all 50/50"]);
}

#[test]
fn messages_that_await_their_receipts_do_not_end_a_finding() {
    let cohorts = [reported(1, "", 0, 200), sent(0, "", 100)];
    assert_eq!(findings(&cohorts), ["critical undelivered all 200/300"]);
}

#[test]
fn a_finding_ends_when_newer_messages_arrive_or_its_window_has_passed() {
    let outage = |age| reported(age, "FR", 0, 5000);
    assert_healthy(&[outage(2), reported(0, "FR", 20, 1)]);
    let too_few = [outage(2), reported(0, "FR", 19, 0)];
    assert_eq!(findings(&too_few), ["critical undelivered FR 5000/5019"]);
    assert_eq!(
        findings(&[outage(61)]),
        ["warning undelivered FR 5000/5000"]
    );
    assert_healthy(&[outage(361)]);
}

#[test]
fn an_open_finding_keeps_its_level_until_a_recovery_or_for_a_day() {
    use nuncio_domain::health::Level::{Critical, Warning};
    for code in ["undelivered", "refusals"] {
        for (age, country, level, successes, is_critical) in [
            (1440, "FR", Critical, 19, true),
            (1441, "FR", Critical, 0, false),
            (600, "FR", Critical, 20, false),
            (600, "DE", Critical, 0, false),
            (600, "FR", Warning, 0, false),
        ] {
            let failed = match code {
                "refusals" => Cohort {
                    refused: 43,
                    ..sent(age, "FR", 0)
                },
                _ => reported(age, "FR", 0, 43),
            };
            let open = OpenRate {
                code: code.into(),
                channel: Some("sms".into()),
                provider: "gateway".into(),
                country: Some(country.into()),
                level,
                since: failed.start,
            };
            let cohorts = [failed, reported(300, "FR", successes, 0)];
            let found = evaluate(&cohorts, &[open], NOW);
            assert_eq!(
                found.iter().any(|it| it.sample.level == Critical),
                is_critical,
                "{code} {age} {country} {successes}"
            );
        }
    }
}

#[test]
fn one_country_is_found_among_healthy_ones() {
    let cohorts = [reported(1, "DE", 9000, 200), reported(1, "FR", 1, 29)];
    assert_eq!(findings(&cohorts), ["critical undelivered FR 29/30"]);
}

#[test]
fn a_common_cause_is_one_finding() {
    let countries = ["FR", "DE", "IT", "ES", "PL", "NL"];
    let all = |count| countries.map(|country| reported(1, country, 0, count));
    assert_eq!(findings(&all(20)[..MAX_COUNTRIES]).len(), MAX_COUNTRIES);
    assert_eq!(findings(&all(20)), ["critical undelivered all 120/120"]);
    // No country has enough messages of its own.
    assert_eq!(findings(&all(5)), ["critical undelivered all 30/30"]);
}

#[test]
fn quiet_channels_and_routes_that_report_only_failures_are_healthy() {
    assert_healthy(&[]);
    assert_healthy(&[reported(1, "FR", 0, 19)]);
    let failures = |age| [sent(age, "US", 1000), reported(age, "US", 0, 40)];
    assert_healthy(&[failures(300), failures(30), failures(1)].concat());
}

#[test]
fn a_run_of_refusals_ends_when_messages_are_accepted_again() {
    let refused = Cohort {
        refused: 25,
        ..sent(2, "", 5)
    };
    let mut cohorts = vec![sent(3, "", 9000), refused];
    assert_eq!(findings(&cohorts), ["critical refusals all 25/30"]);
    cohorts.push(sent(0, "", 20));
    assert_healthy(&cohorts);
}

#[test]
fn bounces_and_complaints_are_judged_over_a_whole_day() {
    for (bounced, complained, expected) in [
        (399, 7, &[][..]),
        (400, 0, &["warning bounces all 400/10000"]),
        (800, 0, &["critical bounces all 800/10000"]),
        (0, 8, &["warning complaints all 8/10000"]),
        (0, 40, &["critical complaints all 40/10000"]),
    ] {
        let campaign = Cohort {
            bounced,
            complained,
            ..reported(600, "", 1000, 0)
        };
        let cohorts = [
            reported(900, "", 4000, 0),
            campaign,
            reported(1, "", 5000, 0),
        ];
        assert_eq!(findings(&cohorts), expected);
    }
    assert_healthy(&[Cohort {
        bounced: 9,
        complained: 4,
        ..sent(1, "", 20)
    }]);
}

#[test]
fn missing_receipts_are_reported_only_for_routes_that_had_them() {
    let before = reported(70, "DE", 100, 0);
    let mut cohorts = vec![before.clone(), sent(30, "DE", 50), sent(30, "US", 900)];
    assert_eq!(findings(&cohorts), ["warning receipts_stopped all 50/50"]);
    let mut health = HealthData::default();
    health.cohorts.clone_from(&cohorts);
    assert!(stopped_by_rate(&health, NOW, |_| false).is_empty());
    cohorts.push(reported(0, "DE", 20, 0));
    assert_healthy(&cohorts);
    assert_healthy(&[before.clone(), sent(30, "US", 900)]);
    assert_healthy(&[before, sent(10, "DE", 900)]);
}

#[test]
fn the_manual_states_every_rule() {
    let manual = nuncio_test_files::read("runbook.md");
    let rates = RATES.into_iter().chain([STOPPED]);
    for (code, rule) in rates.flat_map(|it| it.rules.iter().map(move |rule| (it.code, rule))) {
        assert!(rule.window <= MAX_WINDOW);
        let row = format!(
            "| `{}` | {} | {} % | {} | {} h |",
            code.as_str(),
            rule.level.as_str(),
            (rule.share * 10_000.0).round() / 100.0,
            rule.min_count,
            rule.window.num_hours()
        );
        assert!(manual.contains(&row), "{row}");
    }
}

/// 100 emails to a domain, of which those that are not deferred or bounced were delivered.
fn emails(age: i64, domain: &str, deferred: u64, bounced: u64) -> Cohort {
    Cohort {
        domain: Some(domain.into()),
        reported: 100,
        delivered: 100 - deferred - bounced,
        deferred,
        bounced,
        ..sent(age, "", 100)
    }
}

#[test]
fn a_domain_is_named_for_lasting_deferrals_and_not_for_greylisting() {
    let healthy = emails(45, "b.example", 0, 0);
    let lasting = [
        emails(45, "a.example", 60, 0),
        emails(1, "a.example", 0, 0),
        healthy.clone(),
    ];
    assert_eq!(findings(&lasting), ["critical deferred a.example 60/100"]);
    assert_healthy(&[emails(10, "a.example", 100, 0), healthy]);
    assert_healthy(&[
        emails(90, "a.example", 60, 0),
        emails(25, "a.example", 0, 0),
    ]);
}

#[test]
fn naming_a_domain_never_understates_the_bounces_of_the_account() {
    for (bounces, expected) in [
        ([30, 0], "warning bounces a.example 30/100"),
        ([6, 6], "warning bounces all 12/200"),
        ([45, 9], "critical bounces all 54/200"),
    ] {
        let cohorts = [
            emails(5, "a.example", 0, bounces[0]),
            emails(5, "b.example", 0, bounces[1]),
        ];
        assert_eq!(findings(&cohorts), [expected]);
    }
}

#[test]
fn a_quiet_route_is_judged_by_an_unbroken_run_of_ten_failures_over_more_than_an_hour() {
    let failed = |age, count| reported(age, "FR", 0, count);
    let run = [failed(9000, 9), failed(5, 1)];
    for harmless in [reported(1, "DE", 900, 0), reported(9001, "FR", 900, 0)] {
        assert_eq!(
            findings(&[&run[..], &[harmless]].concat()),
            ["warning undelivered FR 10/10"]
        );
    }
    for success in [
        reported(600, "FR", 1, 0),
        reported(0, "FR", 1, 0),
        sent(600, "FR", 11),
    ] {
        assert_healthy(&[&run[..], &[success]].concat());
    }
    for (age, count) in [(9000, 8), (65, 9), (7 * 1440 + 1, 9)] {
        assert_healthy(&[failed(age, count), failed(5, 1)]);
    }
    // It never had receipts.
    assert_healthy(&[sent(9000, "FR", 50), sent(600, "FR", 50)]);
}

#[test]
fn successes_do_not_hide_a_quiet_routes_share_of_failures() {
    let week = |delivered, undelivered| {
        Vec::from_iter((1..50).map(|index| reported(index * 180, "FR", delivered, undelivered)))
    };
    assert_eq!(findings(&week(2, 3)), ["warning undelivered FR 21/35"]);
    assert_eq!(findings(&week(3, 1)), ["warning undelivered FR 20/80"]);
    assert_healthy(&week(4, 1));
    assert_healthy(&[week(2, 3), vec![reported(1, "FR", 20, 0)]].concat());
}
