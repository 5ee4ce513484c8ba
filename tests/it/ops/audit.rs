//! The audit log has one entry per action, whatever reason the operator gives.

use std::time::Duration;

use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio::ledger::operator::pauses::PauseTarget;
use serde_json::json;

use crate::harness::execute;
use crate::harness::ledger::audit_entries;
use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};

/// Closes two parked notifications as decision 1.
async fn close_two(h: &Harness) -> [uuid::Uuid; 2] {
    let ids = [
        h.parked("a", Doubt::Timeout).await,
        h.parked("b", Doubt::Timeout).await,
    ];
    let (code, output) = h.resolve(&["--close", "--yes", "--expect", "2"]).await;
    assert_eq!(code, 0, "{output}");
    ids
}

/// Writes the history line of a single decision.
async fn write_line(h: &Harness, key: &str, actor: &str, reason: &str) -> uuid::Uuid {
    let id = h.parked(key, Doubt::WorkerLost).await;
    sqlx::query(
        "insert into history (notification_id, attempt, actor, event, detail)
         values ($1, 1, $2, 'person', 'closed while in doubt, will not be sent again. Reason: ' || $3)",
    )
    .bind(id)
    .bind(actor)
    .bind(reason)
    .execute(&h.pool)
    .await
    .unwrap();
    id
}

#[test]
fn a_reason_that_cites_a_bulk_decision_is_not_part_of_it() {
    on_a_fresh_ledger(async |h| {
        let bulk = h.parked("bulk", Doubt::Timeout).await;
        let (code, output) = h.resolve(&["--close", "--yes", "--expect", "1"]).await;
        assert_eq!(code, 0, "{output}");
        let cited = write_line(&h, "cited", "anna", "ticket 7 (decision 1)").await;
        let log = h.ledger.audit_log(None, None, 10).await.unwrap();
        let log = serde_json::to_value(log).unwrap();
        let entries = log.as_array().unwrap().iter();
        let keys: Vec<_> = entries
            .map(|entry| entry["notification"]["key"].as_str())
            .collect();
        assert_eq!(keys, [Some("cited"), None]);
        assert_eq!(log[1]["decision"], 1);

        let decision = h.ledger.decisions(Some(1), 1).await.unwrap().remove(0);
        let changed = h
            .ledger
            .changed_by(&decision, &[bulk, cited])
            .await
            .unwrap();
        assert_eq!(changed, [bulk].into());
    });
}

#[test]
fn only_a_real_resume_is_logged_as_one_whatever_its_reason() {
    on_a_fresh_ledger(async |h| {
        for by in ["anna", "ben"] {
            let paused = h
                .ledger
                .pause(PauseTarget::Channel, "sms", None, by, "ticket 7");
            paused.await.unwrap();
        }
        let resumed = h.ledger.resume(
            (PauseTarget::Channel, "sms"),
            None,
            "cleo",
            Some("paused anew"),
        );
        assert!(resumed.await.unwrap());
        let log = h.ledger.audit_log(None, None, 10).await.unwrap();
        let actors: Vec<&str> = log.iter().map(|entry| &*entry.actor).collect();
        assert_eq!(actors, ["cleo", "ben", "anna"]);
    });
}

#[test]
fn a_bulk_decision_stays_one_entry_after_erasure_and_pruning() {
    on_a_fresh_ledger(async |h| {
        let ids = close_two(&h).await;
        execute(&h, "update history set detail = 'erased'").await;
        let decision = h.ledger.decisions(Some(1), 1).await.unwrap().remove(0);
        assert_eq!(
            h.ledger.changed_by(&decision, &ids).await.unwrap(),
            ids.into()
        );

        while h.ledger.prune_decisions(Duration::ZERO, 10).await.unwrap() {}
        h.ledger.prune_bulk_actions(Duration::ZERO).await.unwrap();
        assert_eq!(h.ledger.decisions(Some(1), 1).await.unwrap(), []);
        assert_eq!(
            audit_entries(&h.url).await,
            [json!(["decision", "anna", 2])]
        );
        let log = h.ledger.audit_log(None, None, 10).await.unwrap();
        assert_eq!(log[0].decision, None);

        execute(&h, "delete from history").await;
        h.ledger
            .prune_bulk_actions(Duration::from_hours(1))
            .await
            .unwrap();
        assert_eq!(audit_entries(&h.url).await.len(), 1);
        h.ledger.prune_bulk_actions(Duration::ZERO).await.unwrap();
        assert_eq!(audit_entries(&h.url).await.len(), 0);
    });
}

#[test]
fn a_history_id_reused_after_a_restore_is_still_listed() {
    on_a_fresh_ledger(async |h| {
        close_two(&h).await;
        execute(&h, "truncate history restart identity").await;
        for key in ["c", "d"] {
            write_line(&h, key, "ben", "ticket 8").await;
        }
        let single = json!(["notification", "ben", null]);
        let expected = [single.clone(), single, json!(["decision", "anna", 2])];
        assert_eq!(audit_entries(&h.url).await, expected);
    });
}

#[test]
fn paging_lists_every_entry_once_even_with_equal_timestamps() {
    on_a_fresh_ledger(async |h| {
        close_two(&h).await;
        // Rows as earlier releases write them, all with the same timestamp.
        execute(
            &h,
            "insert into history (notification_id, at, attempt, actor, event, detail)
             select id, now(), 1, 'ben', 'person', 'shown' from entry, generate_series(1, 60);
             insert into suppression_past (kind, recipient, reason, told_by, detail, since, removed_by, why)
             select 'sms', '', 'by_hand', 'ben', '', now(), 'ben', 'asked' from generate_series(1, 9);
             insert into erasure (kind, recipient, actor, reason, notifications, quarantined)
             values ('sms', '', 'cleo', 'asked', 0, 0);
             insert into pause (part, name, paused_by, reason)
             values ('channel', 'sms', 'ben', 'test'), ('channel', 'mail', 'ben', 'test')",
        )
        .await;
        for (by, total) in [(None, 133), (Some("ben"), 131)] {
            let all = h.ledger.audit_log(by, None, 1000).await.unwrap();
            assert_eq!(all.len(), total);
            for size in [3, 50] {
                let (mut paged, mut before) = (Vec::new(), None);
                loop {
                    let page = h.ledger.audit_log(by, before, size).await.unwrap();
                    let Some(last) = page.last() else { break };
                    before = Some(last.cursor.to_string().parse().unwrap());
                    paged.extend(page);
                    assert!(paged.len() <= total);
                }
                assert_eq!(paged, all);
            }
        }
    });
}

#[test]
fn each_kind_of_bulk_action_has_a_description() {
    on_a_fresh_ledger(async |h| {
        use BulkKind::*;
        for kind in [
            QuarantineTake,
            QuarantineRelease,
            QuarantineDrop,
            Redrive,
            SuppressAdd,
            SuppressRemove,
            Forget,
            GapDeclare,
            GapRelease,
        ] {
            let action = BulkAction::new(kind, "anna", "ticket 7").on_channel("sms");
            for changed in [500, 2] {
                h.ledger.record_bulk_action(&action, changed).await.unwrap();
            }
        }
        let log = h.ledger.audit_log(None, None, 10).await.unwrap();
        let lines = log
            .iter()
            .rev()
            .map(|entry| format!("{}: {}\n", entry.kind, entry.detail));
        insta::assert_snapshot!(lines.collect::<String>(), @r"
        quarantine_take: took 502 messages from the queue of sms: ticket 7
        quarantine_release: released 502 quarantined messages: ticket 7
        quarantine_drop: dropped 502 quarantined messages: ticket 7
        redrive: redrove 502 dead letters of sms: ticket 7
        suppress_add: added 502 recipients to the suppression list: ticket 7
        suppress_remove: removed 502 recipients from the suppression list: ticket 7
        forget: erased a recipient's data: ticket 7
        gap_declare: marked 502 notifications as in doubt after a restore: ticket 7
        gap_release: released 502 notifications after a restore: ticket 7
        ");
    });
}
