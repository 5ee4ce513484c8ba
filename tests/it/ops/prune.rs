//! `nuncio prune`.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::quarantine::{Quarantined, StoredMessage};
use nuncio::ledger::query::filter::Filter;
use nuncio::ledger::transition::Move;
use nuncio::ledger::transition::templates::StoredTemplate;
use sqlx::AssertSqlSafe;
use uuid::Uuid;

use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::ledger::prune::run;
use crate::harness::{Channel, Supports, World};

/// Backdates a row's acceptance, and its settlement if it is final.
async fn backdate(h: &Harness, id: Uuid, days: u32) {
    h.set(
        id,
        &format!(
            "accepted_at = now() - interval '{days} d',
             settled_at = case when settled_at is not null then now() - interval '{days} d' end"
        ),
    )
    .await;
    for (table, condition) in [
        ("acceptance", "$1 = any(ids)"),
        ("provider_message", "notification_id = $1"),
    ] {
        let update =
            format!("update {table} set at = now() - make_interval(days => $2) where {condition}");
        sqlx::query(AssertSqlSafe(update))
            .bind(id)
            .bind(i32::try_from(days).unwrap())
            .execute(&h.pool)
            .await
            .unwrap();
    }
}

async fn remaining_keys(h: &Harness) -> Vec<String> {
    sqlx::query_scalar("select key from notification order by key")
        .fetch_all(&h.pool)
        .await
        .unwrap()
}

#[test]
fn pruning_never_touches_an_open_or_a_parked_row() {
    on_a_fresh_ledger(async |h| {
        let sending = h.sending("sending").await;
        let queued = h.sending("queued").await;
        let requeue = Move::new(queued, 1, Phase::Sending, Phase::Queued).unwrap();
        h.apply(requeue.wait(std::time::Duration::ZERO)).await;
        let parked = h.parked("parked", Doubt::Timeout).await;
        let closed = h.parked("closed", Doubt::Timeout).await;
        h.resolve(&["closed", "--attempt", "1", "--close"]).await;
        let young_closed = h.parked("young-closed", Doubt::Timeout).await;
        h.resolve(&["young-closed", "--attempt", "1", "--close"])
            .await;
        let mut old = vec![sending, queued, parked, closed];
        for key in ["a", "b", "c", "d", "e"] {
            old.push(h.sent(key).await);
        }
        for id in old {
            backdate(&h, id, 100).await;
        }
        backdate(&h, young_closed, 50).await;
        // Accepted long ago, but settled only now.
        let late = h.sent("late").await;
        h.set(late, "accepted_at = now() - interval '100 d'").await;

        let dry = run(&h, &["--dry-run"]).await;
        assert_eq!(remaining_keys(&h).await.len(), 11);
        let report = run(&h, &["--batch", "2"]).await;
        assert_eq!(
            remaining_keys(&h).await,
            ["late", "parked", "queued", "sending", "young-closed"]
        );
        assert_eq!(report.notifications, dry.notifications);
        assert_eq!(
            report.to_string(),
            "deleted 6 notifications (5 sent, 1 unconfirmed), 0 quarantined messages and 0 unknown receipts"
        );
        let orphans: i64 =
            sqlx::query_scalar("select count(*) from history where notification_id = $1")
                .bind(closed)
                .fetch_one(&h.pool)
                .await
                .unwrap();
        assert_eq!(orphans, 0);
        let side_rows: (i64, i64) = sqlx::query_as(
            "select (select count(*) from acceptance), (select count(*) from provider_message)",
        )
        .fetch_one(&h.pool)
        .await
        .unwrap();
        assert_eq!(side_rows, (1, 1), "only the late row's records remain");
    });
}

#[test]
fn quarantined_messages_are_pruned_only_on_request() {
    on_a_fresh_ledger(async |h| {
        let messages: Vec<_> = (0..5)
            .map(|n| Quarantined {
                queue: "q".to_owned(),
                reason: "r",
                detail: String::new(),
                detail_without_hashes: None,
                person: None,
                message: StoredMessage {
                    body: vec![n],
                    ..StoredMessage::default()
                },
            })
            .collect();
        h.ledger.quarantine(&messages).await.unwrap();
        sqlx::query("update quarantine set last_at = now() - interval '1 year' where id > 1")
            .execute(&h.pool)
            .await
            .unwrap();
        let report = run(&h, &[]).await;
        assert_eq!(report.quarantined, 0);
        let line = ["--quarantine-older-than", "30d", "--batch", "2"];
        let report = run(&h, &line).await;
        assert_eq!(report.quarantined, 4);
        assert_eq!(
            h.ledger
                .quarantined(&Filter::default(), None, None)
                .await
                .unwrap()
                .len(),
            1
        );
    });
}

#[test]
fn a_stream_is_pruned_once_it_is_old_and_has_no_open_rows() {
    on_a_fresh_ledger(async |h| {
        let open = h.sending("waits").await;
        h.set(open, "stream = 'has an open one', seq = 1").await;
        sqlx::query(
            "insert into stream (channel, name, seq, taken_by, taken_at)
             select 'sms', name, 2, gen_random_uuid(), now() - age from (values
                ('has an open one', interval '100 d'), ('old', '100 d'), ('young', '80 d'))
                as s(name, age)",
        )
        .execute(&h.pool)
        .await
        .unwrap();
        let report = run(&h, &[]).await;
        assert_eq!(report.streams, 1);
        let remaining: Vec<String> = sqlx::query_scalar("select name from stream order by name")
            .fetch_all(&h.pool)
            .await
            .unwrap();
        assert_eq!(remaining, ["has an open one", "young"]);
    });
}

#[test]
fn request_templates_are_kept_as_long_as_notifications() {
    on_a_fresh_ledger(async |h| {
        let template = |form: &str| StoredTemplate {
            channel: "sms".to_owned(),
            provider: "gateway".to_owned(),
            hash: [form.len() as u8; 32],
            form: form.to_owned(),
            scope: "unknown".to_owned(),
        };
        let templates = [template("old"), template("in use"), template("younger")];
        h.ledger.record_templates(&templates).await.unwrap();
        sqlx::query(
            "update request_form set last_used = now() - interval '91 d' where form <> 'younger'",
        )
        .execute(&h.pool)
        .await
        .unwrap();
        h.ledger.record_templates(&templates[1..2]).await.unwrap();
        run(&h, &[]).await;
        let remaining = h
            .ledger
            .stored_templates("sms", "gateway", 10)
            .await
            .unwrap();
        assert_eq!(remaining, ["in use", "younger"]);
        assert_eq!(
            h.ledger
                .stored_templates("sms", "gateway", 1)
                .await
                .unwrap()
                .len(),
            1
        );
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_outlast_the_retention_by_a_week_have_a_finding_until_they_are_pruned() {
    let world = World::new().await;
    let h = crate::harness::ledger::harness(&world);
    h.ledger.migrate().await.unwrap();
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let is_reported = async || {
        let list = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
        crate::harness::ledger::health::findings(&list.stdout)
            .contains(&"warning prune_overdue - 0".to_owned())
    };
    backdate(&h, h.parked("parked", Doubt::Timeout).await, 130).await;
    let sent = h.sent("sent").await;
    backdate(&h, sent, 96).await;
    assert!(!is_reported().await);
    backdate(&h, sent, 98).await;
    assert!(is_reported().await);
    run(&h, &[]).await;
    assert!(!is_reported().await);
    h.resolve(&["parked", "--attempt", "1", "--close"]).await;
    assert!(!is_reported().await);
    backdate(&h, World::reference("sms", "parked"), 130).await;
    assert!(is_reported().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn run_prunes_by_itself_and_keeps_what_the_file_of_a_stopped_process_keeps() {
    let world = World::new().await;
    let h = crate::harness::ledger::harness(&world);
    let config = |channel, line| {
        let mut config = world.config().channel(Channel::new(
            channel,
            nuncio::domain::policy::Policy::AtMostOnce,
            Supports::Nothing,
        ));
        config.end = format!("[console]\nlisten = \"127.0.0.1:0\"\n[retention]\n{line}\n");
        config
    };
    for (key, days) in [("kept", 100), ("pruned", 300)] {
        backdate(&h, h.sent(key).await, days).await;
    }
    let (other, _) = super::alerts::evaluate(&world, &config("sms", "keep = \"200d\"")).await;
    other.stop().await;
    let mut worker = world.start(&config("mail", "prune_every = \"1s\"")).await;
    worker.wait_for_log("pruned the ledger").await;
    assert_eq!(remaining_keys(&h).await, ["kept"]);
}

#[test]
fn a_scheduled_pass_is_claimed_once_and_waits_after_a_restore() {
    on_a_fresh_ledger(async |h| {
        h.ledger.beat().await.unwrap();
        let claim = async || {
            h.ledger
                .claim_prune(std::time::Duration::from_hours(24))
                .await
                .unwrap()
        };
        assert!(!claim().await && !claim().await, "the first pass waits");
        for (change, expected) in [
            ("", true),
            (
                "insert into gap (since, until, sends_end, sign, done) values (now(), now(), now(), 'manual', true)",
                false,
            ),
            ("update gap set released = 'all'", true),
            (
                "update gap set released = null, noticed_at = now() - interval '1 day'",
                true,
            ),
            ("update prune_schedule set finished_at = now()", false),
            // As in a restored dump.
            ("update heartbeat set written_by = '1'", false),
        ] {
            let due = "update prune_schedule set started_at = now() - interval '1 hour', finished_at = 'epoch'";
            sqlx::raw_sql(AssertSqlSafe(format!("{due}; {change}")))
                .execute(&h.pool)
                .await
                .unwrap();
            let (first, second) = tokio::join!(claim(), claim());
            assert_eq!(
                u8::from(first) + u8::from(second),
                u8::from(expected),
                "{change}"
            );
        }
    });
}
