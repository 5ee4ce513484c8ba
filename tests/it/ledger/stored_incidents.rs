//! Incidents, alerts and reconciliation findings that earlier releases stored.

use std::time::Duration;

use nuncio::domain::evidence::reconciliation::FindingKind;
use nuncio::domain::health::Level;
use nuncio::domain::health::alert::AlertQueue;
use nuncio::domain::health::history::FindingEvent;
use nuncio::domain::health::incident::fault::Fault;
use nuncio::health::lifecycle::Evaluation;
use nuncio::ledger::Ledger;
use nuncio::ledger::incident::alerts::{ClaimedAlert, LoggedChange};
use serde_json::json;
use uuid::Uuid;

use crate::harness::ledger::health::age;
use crate::harness::ledger::{harness, open};
use crate::harness::releases::{EIGHTH, Release, SEVENTH, TWELFTH};
use crate::harness::{World, execute};

/// Restores the release's ledger, runs `statements` on its schema, and migrates it.
async fn migrated(release: &Release, statements: &str) -> (World, Ledger) {
    let world = World::new().await;
    release.restore(&world).await;
    execute(&world, statements).await;
    let ledger = open(&world, 1);
    ledger.migrate().await.unwrap();
    (world, ledger)
}

fn queue(name: &str) -> AlertQueue {
    AlertQueue {
        name: name.into(),
        by_incident: !name.starts_with("webhook"),
        level: Level::Warning,
    }
}

async fn is_due(ledger: &Ledger, name: &str) -> bool {
    !ledger.due_alerts(&[&queue(name)]).await.unwrap().is_empty()
}

/// Marks a destination's due entries as posted, and returns their subjects, events and attempts.
async fn post_all(ledger: &Ledger, name: &str) -> Vec<(Uuid, FindingEvent, u32)> {
    let mut posts = Vec::new();
    while let Some(due) = ledger.due_alerts(&[&queue(name)]).await.unwrap().pop() {
        let claimed = ledger.claim_alert(&due, Duration::from_mins(1)).await;
        let ClaimedAlert { change, attempts } = claimed.unwrap().unwrap();
        posts.push(match change {
            LoggedChange::Incident(incident, change) => (incident.id, change.event, attempts),
            LoggedChange::Finding(change) => (change.finding.id, change.event, attempts),
        });
        ledger.finish_alert(&due, None).await.unwrap();
    }
    posts
}

#[tokio::test]
async fn open_incidents_keep_their_faults() {
    let provider = || Fault::Provider {
        provider: "sms".into(),
    };
    let crash = Fault::Crash {
        process: "a".into(),
    };
    let key = |code: &str, provider: Option<&str>, channel: Option<&str>| {
        let key = json!({"code": code, "provider": provider, "channel": channel});
        json!({"key": key})
    };
    #[rustfmt::skip]
    let cases = [
        (key("provider_unavailable", Some("sms"), None), Some(provider())),
        (key("resends_waiting", Some("sms"), Some("codes")), Some(provider())),
        (key("resends_waiting", None, Some("codes")), None),
        (key("provider_avoided", Some("sms"), None), Some(provider())),
        (key("provider_avoided", Some("sms"), Some("codes")), None),
        (key("undelivered", Some("sms"), None), None),
        (key("broker_unreachable", None, None), Some(Fault::Broker)),
        (key("broker_blocked", None, None), Some(Fault::Broker)),
        (key("database_read_only", None, None), Some(Fault::Database)),
        (json!({"key": {"code": "database_unreachable"}, "fault": null}), Some(Fault::Database)),
        (json!({"fault": {"kind": "unposted_crash", "process": "a"}}), Some(crash)),
    ];
    let id = |index: usize| Uuid::from_u128(index as u128);
    let copies = cases.iter().enumerate().map(|(index, (fields, _))| {
        format!(
            r#"insert into incident (id, began_at, record)
               select '{0}', began_at, record || '{fields}' || '{{"id": "{0}"}}' from incident where posted = 1;"#,
            id(index)
        )
    });
    let (_world, ledger) = migrated(&EIGHTH, &String::from_iter(copies)).await;

    let open = ledger.open_incidents().await.unwrap();
    assert_eq!(open.len(), 3 + cases.len());
    for (index, (fields, fault)) in cases.iter().enumerate() {
        let incident = open.iter().find(|it| it.id == id(index)).unwrap();
        assert_eq!(&incident.fault, fault, "{fields}");
    }
}

#[tokio::test]
async fn a_post_that_only_the_columns_recorded_is_not_repeated() {
    let (_world, ledger) = migrated(&SEVENTH, "select").await;
    assert!(!is_due(&ledger, "webhook 1").await);
    assert!(is_due(&ledger, "webhook 2").await);

    // The release posted only its critical incident.
    let (_world, ledger) = migrated(&EIGHTH, "select").await;
    for format in ["slack", "teams", "discord", "google-chat", "pagerduty"] {
        let mut pending = post_all(&ledger, &format!("{format} 1")).await;
        for incident in ledger.open_incidents().await.unwrap() {
            let own = pending.extract_if(.., |it| it.0 == incident.id).count();
            let posted = incident.changes.len() - own;
            assert_eq!(posted, usize::from(incident.level == Level::Critical));
        }
    }
}

/// 0.10.0's crash, after it has escalated. The chat has posted its beginning and failed twice since, and the pager has
/// posted both changes.
const ESCALATED: &str = r#"
    update incident set changed_at = now(),
        record = jsonb_set(record, '{changes}', record->'changes' || jsonb_build_object(
            'event', 'escalated', 'at', now(), 'level', 'critical', 'highest_level', 'critical'))
            || '{"level": "critical", "highest_level": "critical"}',
        alert_states = jsonb_build_object(
            'slack 1', jsonb_build_object('posted', 1, 'attempts', 2, 'due_at', now()),
            'pagerduty 1', jsonb_build_object('posted', 2, 'attempts', 0, 'due_at', now()))
    where record->'fault'->>'kind' = 'crash';
    update finding_change set alert_states = null, alert_due_at = at
    where finding_id = (select id from finding where code = 'parked')"#;

#[tokio::test]
async fn an_upgrade_makes_the_pending_posts_repeats_none_and_resolves_an_open_page() {
    use FindingEvent::{Began, Ended, Escalated};
    let (world, ledger) = migrated(&TWELFTH, ESCALATED).await;
    // The pager's `dedup_key` is the incident's id.
    let crash = Uuid::parse_str("b4098c5d-af9c-44d8-8737-787ad4b7e198").unwrap();
    let parked = Uuid::parse_str("ea69d879-2b68-4d3a-b4c9-56591131330d").unwrap();
    assert_eq!(ledger.open_incidents().await.unwrap().len(), 4);
    assert_eq!(post_all(&ledger, "slack 1").await, [(crash, Escalated, 3)]);
    assert_eq!(post_all(&ledger, "webhook 1").await, [(parked, Began, 1)]);

    let mut recovered = Evaluation::default();
    recovered
        .sources
        .extend(["channel offers".into(), "provider gateway".into()]);
    for _ in 0..2 {
        recovered.record(&ledger).await.unwrap();
        age(&harness(&world), 10).await;
    }
    let mut pages = post_all(&ledger, "pagerduty 1").await;
    pages.retain(|it| it.0 == crash);
    assert_eq!(pages, [(crash, Ended, 1)]);
    assert_eq!(post_all(&ledger, "webhook 1").await, [(parked, Ended, 1)]);
}

#[tokio::test]
async fn a_post_of_the_first_destination_does_not_count_for_the_others() {
    // As if the chat had been the first destination.
    let posted_to_chat = "update incident set posted = 1";
    let (_world, ledger) = migrated(&TWELFTH, posted_to_chat).await;
    assert!(!is_due(&ledger, "webhook 1").await);
    assert!(!is_due(&ledger, "slack 1").await);
    assert!(is_due(&ledger, "pagerduty 1").await);
}

#[tokio::test]
async fn a_finding_of_extra_segments_keeps_its_kind() {
    let findings = r#"
        with run as (
            insert into reconciliation (id, provider, is_continuous, report)
            values (gen_random_uuid(), 'stored', false, '{}') returning id)
        insert into reconciliation_finding (reconciliation_id, number, kind, finding)
        select id, number, kind, json_build_object(
            'kind', 'uncounted_copies', 'at', now(), 'messages', 3, 'expected', 1, 'provider_ids', '[]'::json)
        from run, unnest('{uncounted_copies,extra_segments}'::text[]) with ordinality f(kind, number)"#;
    let (_world, ledger) = migrated(&TWELFTH, findings).await;
    let stored = ledger.reconciliation_findings("stored", None, 0, 9).await;
    assert_eq!(
        Vec::from_iter(stored.unwrap().iter().map(|it| it.kind)),
        [FindingKind::UncountedCopies, FindingKind::ExtraSegments]
    );
}
