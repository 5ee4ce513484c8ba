use super::*;
use crate::message::notification::Content;

const HERE: &str = "100/00000002";

fn at(second: u32) -> DateTime<Utc> {
    DateTime::from_timestamp(i64::from(second), 0).expect("a time")
}

fn beat(identity: &str, second: u32) -> Heartbeat {
    Heartbeat {
        identity: identity.into(),
        at: at(second),
    }
}

fn gap(since: Option<u32>, sign: GapSignal) -> RestoreCheck {
    RestoreCheck::Gap {
        since: since.map(at),
        sign,
    }
}

/// A heartbeat written by its process.
fn own(identity: &str, second: u32) -> StoredHeartbeat {
    StoredHeartbeat {
        heartbeat: beat(identity, second),
        copied: false,
    }
}

/// A heartbeat written by a restore.
fn copy(identity: &str, second: u32) -> StoredHeartbeat {
    StoredHeartbeat {
        copied: true,
        ..own(identity, second)
    }
}

#[test]
fn a_restored_ledger_is_distinguished_from_an_idle_one() {
    let remembered = Some(beat(HERE, 6));
    let other = "90/00000002";
    let table: [(&str, &[StoredHeartbeat], &Option<Heartbeat>, RestoreCheck); 15] = [
        ("the first start", &[], &None, RestoreCheck::New),
        (
            "any other start",
            &[own(HERE, 5)],
            &None,
            RestoreCheck::Same,
        ),
        (
            "a living process",
            &[own(HERE, 6)],
            &remembered,
            RestoreCheck::Same,
        ),
        (
            "a dump",
            &[copy(other, 5)],
            &None,
            gap(Some(5), GapSignal::Restored),
        ),
        (
            "a dump on a new server, where all has the same oids",
            &[copy(HERE, 5)],
            &None,
            gap(Some(5), GapSignal::Restored),
        ),
        (
            "a dump without a heartbeat, beside the old one",
            &[own(other, 5)],
            &None,
            gap(None, GapSignal::Restored),
        ),
        (
            "a dump without a heartbeat, under a living process",
            &[],
            &remembered,
            gap(None, GapSignal::Restored),
        ),
        (
            "data put into a schema that a worker had made too early",
            &[own(HERE, 9), copy(other, 5)],
            &remembered,
            gap(Some(5), GapSignal::Restored),
        ),
        (
            "a promoted standby",
            &[own("100/00000001", 5)],
            &None,
            gap(Some(5), GapSignal::Promoted),
        ),
        (
            "a promoted standby, and a worker that lived through it",
            &[own("100/00000001", 5)],
            &remembered,
            gap(Some(5), GapSignal::Promoted),
        ),
        (
            "an upgraded server",
            &[own("100/00000007", 5)],
            &None,
            RestoreCheck::New,
        ),
        (
            "a snapshot of the disk, under a living process",
            &[own(HERE, 5)],
            &remembered,
            gap(Some(5), GapSignal::WentBack),
        ),
        (
            "a snapshot from an older timeline, under a living process",
            &[own(HERE, 5)],
            &Some(beat("100/00000003", 9)),
            gap(Some(5), GapSignal::WentBack),
        ),
        (
            "an upgrade of an outdated copy, under a living process",
            &[own("100/00000007", 5)],
            &Some(beat("100/00000007", 9)),
            gap(Some(5), GapSignal::WentBack),
        ),
        (
            "somebody else was quicker",
            &[own(HERE, 10)],
            &Some(beat(other, 9)),
            RestoreCheck::Same,
        ),
    ];
    for (what, found, remembered, expected) in table {
        assert_eq!(detect(found, HERE, remembered.as_ref()), expected, "{what}");
    }
}

#[test]
fn a_gap_ends_at_detection_or_soon_after_a_surviving_process_s_last_heartbeat() {
    assert_eq!(end(at(10), at(100), None), at(100));
    let remembered = beat(HERE, 20);
    assert_eq!(end(at(10), at(100), Some(&remembered)), at(25));
    assert_eq!(end(at(10), at(22), Some(&remembered)), at(22));
    // The one that remembers had lost the ledger before the others.
    assert_eq!(end(at(30), at(100), Some(&remembered)), at(100));
    assert_eq!(end(at(21), at(100), Some(&remembered)), at(26));
    // The new server's clock is behind.
    assert_eq!(end(at(30), at(29), None), at(30));
}

fn notification(occurred: Option<u32>, send: Option<u32>) -> Notification {
    Notification {
        id: uuid::Uuid::nil(),
        channel: "sms".into(),
        key: "k".into(),
        to: "+44".into(),
        content: Content::default(),
        send_at: send.map(at),
        expires_at: None,
        occurred_at: occurred.map(at),
        stream: None,
        seq: None,
    }
}

#[test]
fn a_reschedule_may_concern_a_lost_notification_until_an_hour_after_the_gap() {
    for (occurred, is_recent, covers_scheduled, expected) in [
        (Some(3620), false, true, true),
        (Some(3621), true, true, false),
        (None, true, true, true),
        (None, false, true, false),
        (Some(21), true, false, false),
    ] {
        let gap = Gap {
            since: at(10),
            until: at(20),
            sends_end: at(80),
            covers_scheduled,
        };
        let reschedule = notification(occurred, Some(9000));
        let found = gap.may_have_sent_original(&reschedule, is_recent);
        assert_eq!(found, expected, "{occurred:?} {is_recent} {gap:?}");
    }
}

#[test]
fn only_what_may_have_been_sent_in_a_gap_counts_as_old() {
    let gap = Gap {
        since: at(10),
        until: at(20),
        sends_end: at(80),
        covers_scheduled: false,
    };
    let table = [
        ("from before its end", Some(19), None, false, true),
        ("from after it", Some(21), None, true, false),
        ("scheduled for later", Some(19), Some(21), false, false),
        ("scheduled for then", Some(5), Some(15), false, true),
        ("of no known age", None, None, false, false),
        (
            "of no known age, and delivered before",
            None,
            None,
            true,
            true,
        ),
    ];
    for (what, occurred, send, again, expected) in table {
        let notification = notification(occurred, send);
        assert_eq!(gap.may_have_sent(&notification, again), expected, "{what}");
        let wider = Gap {
            covers_scheduled: true,
            ..gap
        };
        assert_eq!(
            wider.may_have_sent(&notification, again),
            expected || send.is_some(),
            "{what}"
        );
    }
}

#[test]
fn a_process_survived_a_promotion_only_if_the_last_heartbeat_is_its_own_or_just_after_it() {
    let last = beat(HERE, 10);
    for (second, expected) in [(9, false), (10, true), (15, true), (16, false)] {
        assert_eq!(survived(&beat(HERE, second), &last), expected, "{second}");
    }
    assert!(!survived(&beat("100/00000003", 10), &last));
}

#[test]
fn logs_are_listed_at_once_when_resends_fall_due_and_when_they_have_settled() {
    let second = |second| DateTime::UNIX_EPOCH + TimeDelta::seconds(second);
    // The gap is noticed in second 100.
    for (within, settles_at, is_paid, now, expected) in [
        (Some(60), 900, false, 100, Some(100)),
        (Some(60), 900, false, 159, Some(100)),
        (Some(60), 900, false, 160, Some(160)),
        (Some(60), 900, false, 899, Some(160)),
        (Some(60), 900, false, 5000, Some(900)),
        (None, 900, false, 899, Some(100)),
        (Some(60), 120, false, 200, Some(120)),
        (Some(60), 50, false, 200, Some(100)),
        (Some(60), 900, true, 899, None),
        (Some(60), 900, true, 900, Some(900)),
    ] {
        let schedule = ListingSchedule {
            noticed_at: second(100),
            resend_within: within.map(Duration::from_secs),
            settles_at: second(settles_at),
            is_paid,
        };
        let current_from = schedule.current_from(second(now));
        assert_eq!(current_from, expected.map(second), "{schedule:?} {now}");
    }
}
