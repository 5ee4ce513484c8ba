//! Which findings are grouped, and when incidents change.

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::{Evaluation, FaultSign, Observation, ProviderState};
use nuncio_domain::health::acknowledgement::Acknowledgement;
use nuncio_domain::health::failing_channel::{Reason, Stage};
use nuncio_domain::health::gap::GapPeriod;
use nuncio_domain::health::history::{FindingEvent, FindingKey};
use nuncio_domain::health::incident::cause::{Cause, CauseKind};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::{ChannelState, Incident, PendingDecisions};
use nuncio_domain::health::{FindingCode, Level};
use nuncio_ledger::incident::findings::OpenRecords;

pub(super) const START: DateTime<Utc> = DateTime::UNIX_EPOCH;

/// Each word is a finding, as `CODE/CHANNEL/PROVIDER` with `!` if it is critical, or a fact: `failing`, `accepted` and
/// `blamed` about `twilio`, which serves `sms`, `database` or `acknowledged`. `>NAME` says that the last
/// finding shows that route (`*` is all of them) or crash, with `?` while it is pending. `>sms` after `in_doubt` or `parked`
/// is the channel's doubt. `notable` and `decisions=COUNT@MINUTE` describe the last sign.
/// `@STAGE` is the commonest reason of the last finding, and `tolerated` says that it is not worth a post.
/// `revoked` is the cause at `twilio` and `second`, and `same-key` says that the two share their credentials.
/// `KIND:CODE` is the cause of the last sign if that is the last finding's, of `unsent`, or else at `twilio`.
/// `gap=SINCE-UNTIL` is an unacknowledged gap, in minutes, and comes before its finding.
pub(super) fn evaluation(words: &str, now: DateTime<Utc>) -> Evaluation {
    let (mut evaluation, mut twilio) = (Evaluation::default(), ProviderState::default());
    twilio
        .channels
        .insert("sms".into(), ChannelState::default());
    let mut last = FindingKey::default();
    for word in words.split_whitespace() {
        match word {
            "failing" => twilio.failing_since = Some(START + TimeDelta::minutes(10)),
            "accepted" => twilio.accepted_at = Some(now),
            "blamed" => twilio.refused_at = Some(now),
            "database" => evaluation.database_failed_at = Some(START),
            "same-key" => {
                let names = ["twilio", "second"].map(|it| (it.into(), "twilio".into()));
                evaluation.accounts = names.into();
            }
            "revoked" => {
                twilio.cause = Some(Cause::new(CauseKind::Credentials));
                evaluation.providers.insert("second".into(), twilio.clone());
            }
            "tolerated" => drop(evaluation.tolerated.insert(last.clone())),
            "@Refused" | "@Waiting" | "@InDoubt" | "@Quarantined" => {
                let stage = Stage::ALL.into_iter().find(|it| format!("@{it:?}") == word);
                let reason = Reason::without_request(stage.unwrap(), "");
                evaluation.failure_reasons.insert(last.clone(), reason);
            }
            "refused" => evaluation.refused_requests = 15,
            "unexamined" => evaluation.signs.last_mut().unwrap().decisions = None,
            "notable" => evaluation.signs.last_mut().unwrap().is_notable = true,
            _ if word.starts_with("decisions=") => {
                let (count, minute) = word
                    .trim_start_matches("decisions=")
                    .split_once('@')
                    .unwrap();
                evaluation.signs.last_mut().unwrap().decisions = Some(PendingDecisions {
                    count: count.parse().unwrap(),
                    requested_at: Some(START + TimeDelta::minutes(minute.parse().unwrap())),
                });
            }
            _ if word.starts_with("gap=") => {
                let (since, until) = word.trim_start_matches("gap=").split_once('-').unwrap();
                let [since, until] =
                    [since, until].map(|it| START + TimeDelta::minutes(it.parse().unwrap()));
                evaluation.gaps.push(GapPeriod { since, until });
            }
            "acknowledged_gap" => {
                let (since, until) = (START, START + TimeDelta::minutes(2));
                evaluation.latest_gap = Some(GapPeriod { since, until });
            }
            "acknowledged" => evaluation.acknowledgements.push(Acknowledgement {
                code: FindingCode::Undelivered,
                channel: Some("sms".into()),
                provider: Some("twilio".into()),
                headline: String::new(),
                at: now,
                by: String::new(),
                reason: String::new(),
            }),
            _ if word.contains(':') => {
                let (kind, code) = word.split_once(':').unwrap();
                let cause = Cause {
                    kind: CauseKind::from_name(kind).unwrap(),
                    code: Some(code.to_owned()).filter(|it| !it.is_empty()),
                };
                if let Some(sign) = evaluation.signs.last_mut().filter(|it| it.finding == last) {
                    (sign.cause, sign.failed_at) = (Some(cause), Some(now));
                } else if last.code == "unsent" {
                    evaluation.loss_causes.insert(last.clone(), cause);
                } else {
                    twilio.cause = Some(cause);
                }
            }
            _ if word.starts_with('>') => {
                let name = word.trim_matches(['>', '?']).to_owned();
                let fault = match &*last.code {
                    "undelivered" | "refusals" => Fault::Route {
                        provider: "twilio".into(),
                        destination: Some(name).filter(|it| it != "*"),
                    },
                    "quarantined" => Fault::Intake { channel: name },
                    _ if name == "sms" => Fault::Doubt { channel: name },
                    _ => Fault::Crash { process: name },
                };
                evaluation.signs.push(FaultSign {
                    is_pending: word.ends_with('?'),
                    failed_at: Some(START),
                    ..FaultSign::new(fault, last.clone())
                });
            }
            _ => {
                let mut parts = word.trim_end_matches('!').split('/').map(str::to_owned);
                let mut next = || parts.next().filter(|part| !part.is_empty());
                let key = FindingKey {
                    code: next().unwrap(),
                    channel: next(),
                    provider: next(),
                    ..FindingKey::default()
                };
                last.clone_from(&key);
                let since = evaluation.gaps.last().map(|it| it.since);
                let level = if word.ends_with('!') {
                    Level::Critical
                } else {
                    Level::Warning
                };
                evaluation.add(
                    key,
                    Observation {
                        level,
                        count: 1,
                        total: 1,
                        since,
                        sources: [].into(),
                    },
                );
            }
        }
    }
    evaluation.providers.insert("twilio".into(), twilio);
    evaluation
}

/// Evaluates every minute until minute `end`. Each step holds from its minute on. Returns the incidents, and the minutes
/// in which findings ended.
pub(super) fn play(steps: &[(i64, &str)], end: i64) -> (Vec<Incident>, Vec<i64>) {
    let mut open = OpenRecords::default();
    let (mut ended, mut ends, mut ids) = (vec![], vec![], 1..);
    for minute in 0..=end {
        let now = START + TimeDelta::minutes(minute);
        let words = steps
            .iter()
            .rfind(|step| step.0 <= minute)
            .map_or("", |step| step.1);
        let new_id = || Uuid::from_u128(ids.next().unwrap());
        for change in evaluation(words, now).advance(&mut open, now, new_id) {
            let has_incident = open
                .incidents
                .iter()
                .any(|it| it.has_finding(change.finding.id));
            assert!(
                has_incident || change.event != FindingEvent::Began,
                "{change:?}"
            );
        }
        ends.extend(
            open.findings
                .extract_if(.., |it| it.ended_at.is_some())
                .map(|_| minute),
        );
        ended.extend(open.incidents.extract_if(.., |it| it.ended_at.is_some()));
    }
    ended.extend(open.incidents);
    (ended, ends)
}

/// "CODE from MINUTE, with FINDINGS: CHANGES".
fn describe(incident: &Incident) -> String {
    let minute = |at: DateTime<Utc>| (at - START).num_minutes();
    let changes = incident
        .changes
        .iter()
        .map(|it| format!(" {} {} {}", it.event, it.level.as_str(), minute(it.at)));
    let (code, began) = (&incident.key.code, minute(incident.began_at));
    format!(
        "{code} from {began}, with {}:{}",
        incident.findings.len(),
        Vec::from_iter(changes).join(",")
    )
}

#[track_caller]
fn check(steps: &[(i64, &str)], expected: &[&str]) {
    assert_eq!(
        Vec::from_iter(play(steps, 200).0.iter().map(describe)),
        expected
    );
}

pub(super) const DOWN: &str = "failing provider_unavailable//twilio!";

#[test]
fn incidents_with_one_cause_share_a_post_while_that_is_current() {
    let (a, b) = ("channel_failing/a! @Refused", "channel_failing/b! @Refused");
    let both = &*format!("{a} {b}");
    let revoked = &*format!("{DOWN} revoked provider_unavailable//second!");
    // The minutes of each incident's changes, in the order in which the incidents end.
    for (steps, expected) in [
        (vec![(10, both), (30, "")], "11 35;"),
        (vec![(10, a), (20, both), (30, b), (33, "")], "11 35;"),
        (vec![(10, both), (30, b), (50, "")], "11 35;35 55"),
        (vec![(10, a), (80, both)], "11;81"),
        (
            vec![(10, &format!("{a} channel_failing/b! @Quarantined"))],
            "11;11",
        ),
        (vec![(10, &both.replace("Refused", "Waiting"))], "11;11"),
        (vec![(10, &format!("same-key {revoked}"))], "11;"),
        (vec![(10, revoked)], "11;11"),
        (
            vec![(
                10,
                &format!("same-key {DOWN} revoked credentials_rejected//second"),
            )],
            ";11",
        ),
        (
            vec![
                (10, "same-key credentials_rejected//second"),
                (
                    20,
                    &format!("same-key {DOWN} revoked credentials_rejected//second"),
                ),
            ],
            "11;21",
        ),
    ] {
        let minutes = |incident: &Incident| {
            let changes = incident.changes.iter();
            Vec::from_iter(changes.map(|it| (it.at - START).num_minutes().to_string())).join(" ")
        };
        let posts = Vec::from_iter(play(&steps, 200).0.iter().map(minutes));
        assert_eq!(posts.join(";"), expected, "{steps:?}");
    }
}

#[test]
fn an_outage_absorbs_its_symptoms_and_what_remains_is_not_posted_again() {
    let all = format!(
        "{DOWN} channel_failing/sms! in_doubt/sms lookups_failing//twilio parked/sms/twilio"
    );
    check(
        &[
            (11, "failing provider_unavailable//twilio"),
            (14, &all),
            (30, "accepted parked/sms/twilio"),
            (50, ""),
        ],
        &[
            "provider_unavailable from 10, with 5: began warning 12, escalated critical 14, ended critical 35",
            "parked from 14, with 1:",
        ],
    );
}

#[test]
fn a_critical_finding_that_remains_is_posted() {
    let all = format!("{DOWN} parked/sms/twilio!");
    check(
        &[(11, &all), (20, "accepted parked/sms/twilio!")],
        &[
            "provider_unavailable from 10, with 2: began critical 12, ended critical 25",
            "parked from 11, with 1: began critical 25",
        ],
    );
}

#[test]
fn a_provider_does_not_absorb_older_findings_or_those_of_other_channels_providers_or_kinds() {
    for (other, is_absorbed) in [
        ("in_doubt/sms", true),
        ("in_doubt/mail", false),
        ("undelivered/sms/vonage", false),
        ("dead_letters/sms", false),
    ] {
        let (incidents, _) = play(&[(11, &format!("{DOWN} {other}"))], 20);
        assert_eq!(incidents.len(), if is_absorbed { 1 } else { 2 }, "{other}");
    }
    let (incidents, _) = play(
        &[(9, "in_doubt/sms"), (11, &format!("{DOWN} in_doubt/sms"))],
        20,
    );
    assert_eq!(incidents.len(), 2);
}

#[test]
fn an_outage_ends_five_minutes_after_an_acceptance_or_after_a_delivery_if_receipts_began_it() {
    for (recovery, end) in [
        (&[(20, "accepted")][..], ", ended critical 25"),
        (&[(20, ""), (30, "accepted")], ", ended critical 35"),
        (
            &[(20, "accepted blamed"), (40, "accepted")],
            ", ended critical 45",
        ),
        (
            &[(20, "accepted"), (24, DOWN), (25, "accepted")],
            ", ended critical 30",
        ),
        (&[(20, "accepted failing")], ""),
        (&[(20, "accepted"), (24, "accepted failing")], ""),
    ] {
        let steps = [&[(11, DOWN)][..], recovery].concat();
        let incident = describe(&play(&steps, 60).0[0]);
        assert!(
            incident.ends_with(&format!("began critical 12{end}")),
            "{incident}"
        );
    }
    let (incidents, _) = play(&[(11, DOWN), (20, "")], 1500);
    assert!(describe(&incidents[0]).ends_with("expired critical 1460"));
}

#[test]
fn no_finding_of_an_outage_ends_while_it_lasts() {
    let (_, ends) = play(
        &[
            (11, &format!("{DOWN} in_doubt/sms")),
            (15, DOWN),
            (30, "accepted"),
        ],
        60,
    );
    assert_eq!(ends, [34, 35]);
}

#[test]
fn a_symptom_that_precedes_its_cause_becomes_the_outage() {
    let began = [
        "began critical 13",
        "began warning 12, escalated critical 16",
    ];
    for (steps, changes) in [
        (
            [
                (12, "failing in_doubt/sms!"),
                (13, "failing in_doubt/sms! provider_unavailable//twilio"),
            ],
            began[0],
        ),
        (
            [
                (11, "failing in_doubt/sms"),
                (15, "failing in_doubt/sms channel_failing/sms!"),
            ],
            began[1],
        ),
    ] {
        check(
            &steps,
            &[&format!("provider_unavailable from 10, with 2: {changes}")],
        );
    }
}

#[test]
fn a_failing_channel_shares_one_incident_with_the_findings_that_report_its_reason() {
    // What is open from minute 0, the commonest reason from minute 10, and what follows from minute 20.
    for (before, stage, after, expected) in [
        (
            "",
            "Refused",
            "refusals/sms/twilio! >*",
            &["refusals from 10, with 2: began critical 11"][..],
        ),
        (
            "",
            "Waiting",
            "overdue/sms!",
            &["channel_failing from 10, with 2: began critical 11"],
        ),
        (
            "no_worker/sms!",
            "Waiting",
            "",
            &["no_worker from 0, with 2: began critical 1"],
        ),
        (
            "in_doubt/sms >sms",
            "InDoubt",
            "",
            &["in_doubt from 0, with 2: began critical 11"],
        ),
        (
            "quarantined",
            "Quarantined",
            "",
            &["channel_failing from 10, with 2: began warning 1, escalated critical 11"],
        ),
        (
            "quarantined",
            "Quarantined",
            "channel_failing/mail! @Quarantined",
            &[
                "channel_failing from 10, with 2: began warning 1, escalated critical 11",
                "channel_failing from 20, with 1:",
            ],
        ),
        (
            "in_doubt/sms >sms",
            "Refused",
            "refusals/mail/twilio",
            &[
                "in_doubt from 0, with 1:",
                "channel_failing from 10, with 1: began critical 11",
                "refusals from 20, with 1: began warning 21",
            ],
        ),
    ] {
        let failing = format!("{before} channel_failing/sms! @{stage}");
        check(
            &[
                (0, before),
                (10, &failing),
                (20, &format!("{failing} {after}")),
            ],
            expected,
        );
    }
}

#[test]
fn a_tolerated_warning_is_posted_only_once_it_exceeds_the_tolerance() {
    let tolerated = (0, "quarantined tolerated");
    check(&[tolerated, (20, "")], &["quarantined from 0, with 1:"]);
    check(
        &[tolerated, (10, "quarantined"), (15, tolerated.1), (20, "")],
        &["quarantined from 0, with 1: began warning 10, ended warning 25"],
    );
}

#[test]
fn the_database_and_the_broker_absorb_what_follows_them() {
    check(
        &[
            (5, "database overdue/sms! stats_stale"),
            (6, "overdue/sms! stats_stale"),
            (8, ""),
        ],
        &["database_unreachable from 0, with 2: ended critical 10"],
    );
    check(
        &[
            (1, "broker_unreachable!"),
            (3, "broker_unreachable! events_late"),
            (9, ""),
        ],
        &["broker_unreachable from 1, with 2: began critical 2, ended critical 14"],
    );
}

#[test]
fn a_warning_that_outlasts_a_database_outage_is_named_by_its_end() {
    check(
        &[(5, "database parked/sms"), (6, "parked/sms")],
        &[
            "database_unreachable from 0, with 1: ended critical 10",
            "parked from 5, with 1:",
        ],
    );
}

const FRANCE: &str = "undelivered/sms/twilio! >FR";

#[test]
fn a_route_has_one_incident_that_stays_critical_and_can_widen() {
    let all = format!("{FRANCE} undelivered/codes/twilio! >FR late_delivery//twilio");
    check(
        &[(1, &all), (9, "undelivered/sms/twilio >FR"), (30, "")],
        &["undelivered from 1, with 3: began critical 2, ended critical 35"],
    );
    check(
        &[(1, FRANCE), (5, "undelivered/sms/twilio! >*"), (9, FRANCE)],
        &["undelivered from 1, with 1: began critical 2, began critical 5"],
    );
    check(
        &[
            (1, "undelivered/mail/twilio! >web.de >gmail.com"),
            (9, "undelivered/mail/twilio! >web.de"),
        ],
        &[
            "undelivered from 1, with 1: began critical 2, ended critical 14",
            "undelivered from 1, with 1: began critical 2",
        ],
    );
    check(
        &[(11, &format!("{FRANCE} {DOWN}"))],
        &["provider_unavailable from 10, with 2: began critical 12"],
    );
}

#[test]
fn neither_an_acknowledgement_nor_a_day_proves_that_a_route_has_recovered() {
    for (end, event, is_proven) in [
        ((9, ""), FindingEvent::Ended, true),
        ((9, "acknowledged"), FindingEvent::Ended, false),
        ((1440, ""), FindingEvent::Expired, false),
    ] {
        let incident = play(&[(1, FRANCE), end], 1500).0.remove(0);
        assert_eq!(
            (incident.changes[1].event, incident.recovered_at.is_some()),
            (event, is_proven)
        );
    }
}

#[test]
fn acknowledging_another_finding_does_not_hide_a_recovery() {
    for (finding, is_proven) in [
        ("undelivered/codes/twilio! >FR", true),
        ("refusals/sms/twilio! >FR", true),
        ("undelivered//twilio! >FR", false),
    ] {
        let incident = play(&[(1, finding), (9, "acknowledged")], 20).0.remove(0);
        assert_eq!(incident.recovered_at.is_some(), is_proven, "{finding}");
    }
}

#[test]
fn a_crash_lasts_while_its_messages_are_parked() {
    check(
        &[
            (1, "in_doubt/sms >a"),
            (31, "parked/sms >a decisions=1@31"),
            (40, "parked/sms >a decisions=1@31 >b decisions=1@40"),
            (50, "parked/sms >b decisions=1@40"),
        ],
        &[
            "in_doubt from 1, with 2: began warning 31, ended warning 55",
            "in_doubt from 31, with 1: began warning 40",
        ],
    );
}

#[test]
fn a_crash_without_a_finding_is_recorded_and_is_posted_only_if_it_is_notable() {
    check(&[(1, ">a"), (3, "")], &["in_doubt from 1, with 0:"]);
    check(
        &[(1, ">a"), (3, ">a notable"), (5, "")],
        &["in_doubt from 1, with 0: began warning 3, ended warning 10"],
    );
}

const PARKED: &str = "parked/sms/twilio >sms";

#[test]
fn a_channels_doubt_is_one_incident_that_is_posted_when_it_needs_attention() {
    for (later, changes) in [
        (&[][..], ""),
        (&[(60, "notable")], " began warning 60"),
        (
            &[(30, "decisions=1@15"), (60, "decisions=1@15 notable")],
            " began warning 30",
        ),
        (
            &[(30, "decisions=1@15"), (40, ""), (50, "decisions=1@10")],
            " began warning 30, began warning 90",
        ),
        (
            &[
                (30, "decisions=1@15"),
                (40, "unexamined"),
                (50, "decisions=1@15"),
            ],
            " began warning 30",
        ),
        // The first decision does not wait for an hour to pass.
        (
            &[(60, "notable"), (65, "decisions=1@15")],
            " began warning 60, began warning 65",
        ),
        (
            &[(30, "decisions=1@15"), (40, "decisions=2@15")],
            " began warning 30, began warning 90",
        ),
        (
            &[(30, "decisions=5@15"), (99, "decisions=1@99")],
            " began warning 30, began warning 99",
        ),
        (
            &[(30, "decisions=5@15"), (40, "decisions=4@15")],
            " began warning 30",
        ),
    ] {
        let later = Vec::from_iter(
            later
                .iter()
                .map(|it: &(i64, &str)| (it.0, format!("{PARKED} {}", it.1))),
        );
        let mut steps = vec![(5, "in_doubt/sms >sms"), (15, PARKED)];
        steps.extend(
            later
                .iter()
                .map(|(minute, words)| (*minute, words.as_str())),
        );
        steps.push((190, ""));
        let end = if changes.is_empty() {
            ""
        } else {
            ", ended warning 195"
        };
        check(
            &steps,
            &[&format!("in_doubt from 5, with 2:{changes}{end}")],
        );
    }
}

#[test]
fn a_channels_doubt_pages_whenever_it_becomes_critical_but_not_with_a_reminder() {
    let critical = "parked/sms/twilio! >sms";
    let steps = [
        (1, critical),
        (10, PARKED),
        (20, "parked/sms/twilio >sms decisions=1@1"),
        (30, critical),
    ];
    check(
        &steps,
        &[
            "in_doubt from 1, with 1: began critical 2, downgraded warning 15, began warning 20, escalated critical 30",
        ],
    );
    let changes = play(&steps, 30).0.remove(0).changes;
    assert_eq!(
        [2, 3].map(|index| changes[index].highest_level),
        [Level::Warning, Level::Critical]
    );
}

#[test]
fn an_outage_takes_over_its_doubt_and_only_later_decisions_are_posted_again() {
    check(
        &[
            (10, "failing in_doubt/sms >sms"),
            (14, &format!("{DOWN} in_doubt/sms >sms")),
            (20, &format!("accepted {PARKED} decisions=3@20")),
            (70, &format!("{PARKED} decisions=3@20 notable")),
            (90, &format!("{PARKED} decisions=4@90")),
        ],
        &[
            "provider_unavailable from 10, with 3: began critical 15, ended critical 25",
            "in_doubt from 20, with 1: began warning 90",
        ],
    );
}

#[test]
fn a_pending_sign_opens_no_incident() {
    check(&[(1, "in_doubt/sms >sms?")], &[]);
    check(
        &[(1, "in_doubt/sms >sms?"), (5, "in_doubt/sms >sms")],
        &["in_doubt from 1, with 1:"],
    );
}

#[test]
fn a_database_outage_adds_up_its_refused_requests_and_names_the_gap_that_it_left() {
    let steps = [
        (1, "refused"),
        (5, "database refused"),
        (6, "refused"),
        (7, "gap=0-1 ledger_gap"),
    ];
    let outage = play(&steps, 20).0.remove(0);
    assert_eq!(outage.refused_requests, 30);
    assert_eq!(outage.remaining[0].code, "ledger_gap");
}

#[test]
fn a_gap_is_one_incident_while_it_grows_or_holds_messages() {
    let steps = [
        (10, "gap=8-9 ledger_gap"),
        (12, "gap=7-11 ledger_gap"),
        (20, "ledger_gap"),
        (30, ""),
    ];
    check(
        &steps,
        &["ledger_gap from 10, with 1: began warning 11, ended warning 35"],
    );
    let gap = play(&steps, 200).0[0].gap.unwrap();
    assert_eq!(gap.until - gap.since, TimeDelta::minutes(4));
}

#[test]
fn a_gap_that_is_acknowledged_before_its_post_still_has_its_times() {
    let incidents = play(&[(10, "acknowledged_gap ledger_gap")], 20).0;
    assert_eq!(incidents[0].gap.map(|it| it.since), Some(START));
}

#[test]
fn a_later_gap_is_a_new_incident_if_the_earlier_one_is_acknowledged() {
    // Whether or not the earlier gap still holds messages.
    for acknowledged in ["", "ledger_gap"] {
        check(
            &[
                (10, "gap=8-9 ledger_gap"),
                (20, acknowledged),
                (22, "gap=21-22 ledger_gap"),
            ],
            &[
                "ledger_gap from 10, with 1: began warning 11, ended warning 22",
                "ledger_gap from 23, with 1: began warning 24",
            ],
        );
    }
}

#[test]
fn a_later_gap_is_posted_once_in_the_incident_of_an_unacknowledged_one() {
    let (first, both) = ("gap=8-9 ledger_gap", "gap=8-9 gap=21-22 ledger_gap");
    check(
        &[(10, first), (22, both), (23, first), (24, both)],
        &["ledger_gap from 10, with 1: began warning 11, began warning 22"],
    );
}

#[test]
fn a_repaired_intake_ends_and_its_quarantine_is_not_posted_again() {
    check(
        &[(1, "quarantined/sms! >sms"), (10, "quarantined")],
        &[
            "quarantined from 1, with 2: began critical 2, ended critical 15",
            "quarantined from 10, with 1:",
        ],
    );
}

#[test]
fn any_other_finding_is_an_incident_that_follows_it() {
    check(
        &[
            (1, "budget/sms"),
            (5, "budget/sms!"),
            (10, "budget/sms"),
            (20, ""),
        ],
        &[
            "budget from 1, with 1: began warning 2, escalated critical 5, downgraded warning 15, ended warning 25",
        ],
    );
    check(
        &[(1, "quarantined"), (5, "quarantined/sms!"), (20, "")],
        &["quarantined from 1, with 2: began warning 2, escalated critical 6, ended critical 25"],
    );
}

#[test]
fn an_incident_expires_with_a_finding_that_disappeared_at_its_last_check() {
    let (mut open, mut ids) = (OpenRecords::default(), 1..);
    for (minute, words, is_checked) in [
        (0, "budget/sms", true),
        (1, "budget/sms", true),
        (2, "", true),
        (1442, "", false),
    ] {
        let now = START + TimeDelta::minutes(minute);
        let mut evaluation = evaluation(words, now);
        for seen in evaluation.findings.values_mut() {
            seen.sources.insert("queues".into());
        }
        evaluation
            .sources
            .extend(is_checked.then(|| "queues".into()));
        evaluation.advance(&mut open, now, || Uuid::from_u128(ids.next().unwrap()));
    }
    assert_eq!(
        describe(&open.incidents[0]),
        "budget from 0, with 1: began warning 1, expired warning 1442"
    );
}
