//! A provider or a route that fails for one cause after another.

use chrono::{DateTime, TimeDelta, Utc};

use super::incident_tests::{DOWN, START, evaluation, play};

/// Each incident's cause, with the minute of its beginning and those of its posts.
fn causes(steps: &[(i64, &str)]) -> Vec<String> {
    let minute = |at: DateTime<Utc>| (at - START).num_minutes();
    let incidents = play(steps, 60).0;
    Vec::from_iter(incidents.iter().map(|incident| {
        let code = incident.cause.as_ref().and_then(|it| it.code.as_ref());
        format!(
            "{} {} {:?}",
            code.unwrap_or(&incident.key.code),
            minute(incident.began_at),
            Vec::from_iter(incident.changes.iter().map(|it| minute(it.at)))
        )
    }))
}

const REVOKED: &str = "failing provider_unavailable//twilio! credentials:20003";

#[test]
fn another_cause_after_a_recovery_has_its_own_incident() {
    for (next, expected) in [
        ("refusals/sms/twilio! >* refused:21408", "21408 22 [23]"),
        ("undelivered/sms/twilio! >* undelivered:1", "1 22 [23]"),
        ("unsent/sms refused:21408", "unsent 22 [23]"),
        ("channel_failing/sms! @Refused", "channel_failing 22 [23]"),
        (
            "channel_failing/sms! @Quarantined",
            "channel_failing 22 [23]",
        ),
        (&*format!("{DOWN} refusals:21606"), "21606 20 [22]"),
    ] {
        let next = format!("accepted {next}");
        assert_eq!(
            causes(&[(11, REVOKED), (20, "accepted"), (22, &next)]),
            ["20003 10 [12, 25]", expected]
        );
    }
    let route = |code| format!("undelivered/sms/twilio! >FR undelivered:{code}");
    assert_eq!(
        causes(&[(11, &route(1)), (20, ""), (22, &route(2))]),
        ["1 11 [12, 25]", "2 20 [22]"]
    );
}

#[test]
fn a_routes_refusals_are_posted_once_for_each_code_however_often_those_alternate() {
    let [first, second] = [1, 2].map(|code| format!("refusals/sms/twilio! >* refused:{code}"));
    let mut steps = vec![(11, &*first)];
    steps.extend((20..=30).map(|at| (at, if at % 2 == 0 { &*second } else { &*first })));
    assert_eq!(causes(&steps), ["1 11 [12, 35]", "2 20 [20]"]);
}

#[test]
fn a_provider_whose_errors_vary_is_posted_once_until_it_recovers() {
    let errors = [
        "credentials:401",
        "timeout:",
        "credentials:401",
        "refusals:1",
        "account:403",
    ]
    .map(|cause| format!("{DOWN} {cause} overdue/sms!"));
    let mut steps = Vec::from_iter((11..).step_by(7).zip(errors.iter().map(String::as_str)));
    steps.push((50, "accepted"));
    assert_eq!(causes(&steps), ["403 10 [12, 55]"]);
}

#[test]
fn status_shows_a_new_cause_apart_before_it_is_recorded() {
    let open = play(&[(11, REVOKED), (20, "accepted")], 21).0;
    let now = START + TimeDelta::minutes(22);
    let shown = evaluation(&format!("{DOWN} refusals:21606"), now).preview(open, now);
    let findings = Vec::from_iter(shown.iter().map(|it| it.findings.len()));
    assert_eq!(findings, [0, 1]);
}
