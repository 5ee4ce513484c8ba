use nuncio::cli::jobs::prune::PruneArgs;
use nuncio::config::Retention;
use nuncio::domain::outcome::Doubt;
use nuncio::domain::phase::Phase;
use nuncio::ledger::quarantine::{Quarantined, StoredMessage};
use nuncio::ledger::query::notifications::Filter;
use nuncio::ledger::transition::Move;
use nuncio::ledger::transition::templates::StoredTemplate;
use nuncio::ops::prune::PruneReport;
use sqlx::AssertSqlSafe;
use uuid::Uuid;

use super::harness::{Harness, args, on_a_fresh_ledger};

/// A row that was accepted, and settled if it rests, this many days ago.
async fn age(h: &Harness, id: Uuid, days: u32) {
    h.set(
        id,
        &format!(
            "accepted_at = now() - interval '{days} d',
             settled_at = case when settled_at is not null then now() - interval '{days} d' end"
        ),
    )
    .await;
    for (table, about) in [
        ("acceptance", "$1 = any(ids)"),
        ("provider_message", "notification_id = $1"),
    ] {
        let then =
            format!("update {table} set at = now() - make_interval(days => $2) where {about}");
        sqlx::query(AssertSqlSafe(then))
            .bind(id)
            .bind(i32::try_from(days).unwrap())
            .execute(&h.pool)
            .await
            .unwrap();
    }
}

pub async fn run(h: &Harness, line: &[&str]) -> PruneReport {
    let keep = std::time::Duration::from_secs(90 * 86_400);
    let args = args::<PruneArgs>(line).request();
    let done = nuncio::ops::prune::run(
        &h.ledger,
        Retention {
            keep,
            quarantine: None,
        },
        &args,
    );
    done.await.expect("the ledger can be pruned")
}

async fn left(h: &Harness) -> Vec<String> {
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
        let back = Move::new(queued, 1, Phase::Sending, Phase::Queued).unwrap();
        h.apply(back.wait(std::time::Duration::ZERO)).await;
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
            age(&h, id, 100).await;
        }
        age(&h, young_closed, 50).await;
        // accepted long ago, settled only now
        let late = h.sent("late").await;
        h.set(late, "accepted_at = now() - interval '100 d'").await;

        let dry = run(&h, &["--dry-run"]).await;
        assert_eq!(left(&h).await.len(), 11);
        let report = run(&h, &["--batch", "2"]).await;
        assert_eq!(
            left(&h).await,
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
        let apart: (i64, i64) = sqlx::query_as(
            "select (select count(*) from acceptance), (select count(*) from provider_message)",
        )
        .fetch_one(&h.pool)
        .await
        .unwrap();
        assert_eq!(apart, (1, 1), "what was known of the late one");
    });
}

#[test]
fn quarantined_messages_are_forgotten_only_when_asked_for() {
    on_a_fresh_ledger(async |h| {
        let messages: Vec<_> = (0..5)
            .map(|n| Quarantined {
                queue: "q".to_owned(),
                reason: "r",
                detail: String::new(),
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
                .quarantined(&Filter::default(), None)
                .await
                .unwrap()
                .len(),
            1
        );
    });
}

#[test]
fn a_stream_is_forgotten_when_nothing_of_it_is_open_and_no_key_of_its_time_is_known() {
    on_a_fresh_ledger(async |h| {
        let waits = h.sending("waits").await;
        h.set(waits, "stream = 'has an open one', seq = 1").await;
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
        let left: Vec<String> = sqlx::query_scalar("select name from stream order by name")
            .fetch_all(&h.pool)
            .await
            .unwrap();
        assert_eq!(left, ["has an open one", "young"]);
    });
}

#[test]
fn how_requests_were_made_is_kept_for_as_long_as_the_notifications() {
    on_a_fresh_ledger(async |h| {
        let form = |form: &str| StoredTemplate {
            channel: "sms".to_owned(),
            provider: "gateway".to_owned(),
            hash: [form.len() as u8; 32],
            form: form.to_owned(),
            scope: "unknown".to_owned(),
        };
        let forms = [form("old"), form("in use"), form("younger")];
        h.ledger.record_templates(&forms).await.unwrap();
        sqlx::query(
            "update request_form set last_used = now() - interval '91 d' where form <> 'younger'",
        )
        .execute(&h.pool)
        .await
        .unwrap();
        h.ledger.record_templates(&forms[1..2]).await.unwrap();
        run(&h, &[]).await;
        let left = h
            .ledger
            .stored_templates("sms", "gateway", 10)
            .await
            .unwrap();
        assert_eq!(left, ["in use", "younger"]);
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
