//! When findings begin, change level and end.

use chrono::{DateTime, TimeDelta};
use uuid::Uuid;

use super::{Evaluation, Observation};
use nuncio_domain::health::Level::{Critical, Warning};
use nuncio_domain::health::history::{FindingChange, FindingKey};

/// `C` is critical, `W` a warning and `N` no finding. In lower case, the evaluation has not read the finding's source.
fn evaluation(letter: char) -> Evaluation {
    let mut evaluation = Evaluation::default();
    evaluation
        .sources
        .extend(letter.is_uppercase().then(|| "queues".to_owned()));
    let level = match letter.to_ascii_uppercase() {
        'C' => Critical,
        'W' => Warning,
        _ => return evaluation,
    };
    let key = FindingKey {
        code: "undelivered".into(),
        channel: Some("sms".into()),
        ..FindingKey::default()
    };
    evaluation.add(
        key,
        Observation {
            level,
            count: 20,
            total: 30,
            since: None,
            sources: ["queues".into()].into(),
        },
    );
    evaluation
}

/// Each step is a letter and a time in seconds.
fn play(steps: &str) -> Vec<FindingChange> {
    let (mut records, mut changes) = (Vec::new(), Vec::new());
    for step in steps.split(' ') {
        let now = DateTime::UNIX_EPOCH + TimeDelta::seconds(step[1..].parse().unwrap());
        changes.extend(evaluation(step.as_bytes()[0].into()).advance_members(
            &mut records,
            now,
            Uuid::nil,
        ));
        records.retain(|record| record.ended_at.is_none());
    }
    changes
}

#[test]
fn findings_change_only_when_evaluations_that_can_see_them_agree() {
    for (steps, expected) in [
        ("C0 C29", ""),
        ("C0 w30 C45", "began 45"),
        ("C0 C30 C45", "began 30"),
        ("C0 N15 N45 C60 N75 N900", ""),
        ("C0 N15 C30 N45 C300 N315 N614", "began 30"),
        (
            "C0 C30 N45 N345 C360 C390",
            "began 30, ended 345, began 390",
        ),
        ("W0 W30 c45 W60 C300 W315 W614", "began 30, escalated 45"),
        ("C0 C30 W45 N60 W345 W900", "began 30, downgraded 345"),
        ("C0 C30 w45 w900 n915 n9000", "began 30"),
        ("C0 C30 N45 n900 w915", "began 30"),
        // Downtime is no recovery.
        ("C0 C30 N90000 C90015", "began 30"),
        ("C0 C30 n86429 n86430", "began 30, expired 86430"),
        ("C0 n86400", ""),
    ] {
        let changes = Vec::from_iter(
            play(steps)
                .iter()
                .map(|it| format!("{} {}", it.event, it.at.timestamp())),
        );
        assert_eq!(changes.join(", "), expected, "{steps}");
    }
}

#[test]
fn a_record_has_the_times_at_which_the_finding_appeared_and_disappeared() {
    let finding = play("W5 W35 C50 W65 W365 N400 N700").pop().unwrap().finding;
    assert_eq!(
        (
            finding.began_at.timestamp(),
            finding.ended_at.unwrap().timestamp()
        ),
        (5, 400)
    );
    assert_eq!((finding.level, finding.highest_level), (Warning, Critical));
}

#[test]
fn a_finding_does_not_end_because_it_has_spread() {
    for (channel, country, is_open) in [
        (Some("sms"), Some("FR"), true),
        (None, None, true),
        (Some("mail"), None, false),
    ] {
        let change = play("C0 C30").remove(0);
        let mut records = vec![change.finding];
        records[0].key.channel = channel.map(str::to_owned);
        records[0].key.country = country.map(str::to_owned);
        for minutes in [1, 10] {
            evaluation('C').advance_members(
                &mut records,
                change.at + TimeDelta::minutes(minutes),
                Uuid::nil,
            );
        }
        assert_eq!(records[0].ended_at.is_none(), is_open, "{channel:?}");
    }
}

#[test]
fn a_second_record_of_one_finding_is_discarded() {
    let change = play("C0 C30").remove(0);
    let mut records = vec![change.finding; 2];
    assert!(
        evaluation('C')
            .advance_members(&mut records, change.at, Uuid::nil)
            .is_empty()
    );
    assert_eq!(records.len(), 1);
}
