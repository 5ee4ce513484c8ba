//! The rollups equal a direct count under any transitions and concurrent collectors.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::domain::send::settle::Source;
use nuncio::domain::stats::{Dimension, GroupKey};
use nuncio::ledger::stats::{StatsPass, StatsQuery};
use nuncio::ledger::transition::Move;
use sqlx::Connection;
use uuid::Uuid;

use super::{DAY, assert_matches_direct_count, forget, insert_sent, receipt, recorder, report};
use crate::harness::execute;
use crate::harness::ledger::first;
use crate::harness::ledger::fresh::{Harness, notification, on_a_fresh_ledger};

/// Creates a notification, or moves an existing one along a random legal transition.
async fn random_change(h: &Harness, random: &mut fastrand::Rng, claims: &mut Vec<(Uuid, Uuid)>) {
    if claims.len() < 10 || random.u8(..5) == 0 {
        let mut new = notification(
            ["sms", "mail"][random.usize(..2)],
            &claims.len().to_string(),
        );
        new.to = ["+33612345678", "+447797712345", "ada@example.org"][random.usize(..3)].into();
        match random.u8(..8) {
            0 => new.send_at = Some(Utc::now() + TimeDelta::hours(1)),
            1 => new.expires_at = Some(Utc::now() - TimeDelta::hours(1)),
            _ => {}
        }
        let token = Uuid::new_v4();
        claims.push((token, h.claim(new, token).await));
        return;
    }
    let (token, id) = claims[random.usize(..claims.len())];
    let row = h.row(id).await;
    let to = |phase| Move::new(id, row.attempt, row.phase, phase).unwrap();
    let change = match (row.phase, random.u8(..5)) {
        (Phase::Sending, 0..3) => Move::accepted(first(token, id), None).unwrap(),
        (Phase::Sending, 3) => to(Phase::Failed).caused_by(None),
        (Phase::Failed, 0..3) => to(Phase::Queued).wait(DAY).with("backup".into()),
        (Phase::Queued, 0..3) => to(Phase::Cancelled),
        (Phase::Sent, 0..2) if row.not_delivered() => {
            let again = to(Phase::Queued).with("backup".into());
            h.ledger.requeue_undelivered(&[again], None).await.unwrap();
            return;
        }
        (_, _) if row.attempt > 0 => {
            // A bounce would suppress the recipient for the rest of the test.
            let delivery = Delivery::ALL[random.usize(..4)];
            let code = [None, Some("30003"), Some("30005")][random.usize(..3)];
            recorder(&h.ledger)
                .receive(&[receipt(id, delivery, code)])
                .await
                .unwrap();
            return;
        }
        (_, _) => return,
    };
    h.ledger.apply(&[change]).await.unwrap();
}

#[test]
fn rollups_match_a_changing_ledger_with_two_concurrent_collectors() {
    on_a_fresh_ledger(async |h| {
        insert_sent(&h.pool, "old", 2940, "3 days", "2 seconds").await;
        insert_sent(&h.pool, "old-recent", 28, "1 minute", "5 minutes").await;
        let (mut random, mut claims) = (fastrand::Rng::with_seed(28), Vec::new());
        // Receipts as an earlier release writes them, up to three days late.
        for late in ["undelivered", "delivered", "complained"] {
            let is_done = AtomicBool::new(false);
            let collect = async || {
                while !is_done.load(Ordering::Relaxed) {
                    h.ledger.collect_stats(Duration::ZERO).await.unwrap();
                }
            };
            let change = async {
                for _ in 0..70 {
                    random_change(&h, &mut random, &mut claims).await;
                }
                let receipts = format!(
                    "update entry set delivery = '{late}', delivery_at = now()
                     where key like 'old-%' and hashtext(key || '{late}') % 5 < 0"
                );
                execute(&h.pool, &receipts).await;
                is_done.store(true, Ordering::Relaxed);
            };
            tokio::join!(collect(), collect(), change);
            assert_matches_direct_count(&h.ledger, &h.pool).await;
        }
        let sms = StatsQuery {
            scope: GroupKey {
                channel: Some("otp".into()),
                ..GroupKey::default()
            },
            ..StatsQuery::last(DAY * 10, &[])
        };
        let total = h.ledger.stats(&sms).await.unwrap().total();
        assert_eq!((total.sent, total.segments), (1484, 1484 + 212));
        let median = total.time_to_send.percentile(0.5).unwrap();
        assert!((180..220).contains(&median.as_millis()), "{median:?}");
    });
}

#[test]
fn a_claim_counted_in_flight_is_later_counted_as_sent_once() {
    on_a_fresh_ledger(async |h| {
        let token = Uuid::new_v4();
        let id = h.claim(notification("sms", "slow"), token).await;
        assert_matches_direct_count(&h.ledger, &h.pool).await;
        // The receipt overtakes the response, and the response is written twice.
        let early = receipt(id, Delivery::Undelivered, Some("30003"));
        recorder(&h.ledger).receive(&[early]).await.unwrap();
        for _ in 0..2 {
            h.apply(Move::accepted(first(token, id), None).unwrap())
                .await;
        }
        assert_matches_direct_count(&h.ledger, &h.pool).await;
        let total = report(&h.ledger, 1, &[]).await.total();
        assert_eq!((total.accepted, total.sent, total.undelivered), (1, 1, 1));
    });
}

#[test]
fn a_notification_is_counted_however_late_its_transaction_commits() {
    on_a_fresh_ledger(async |h| {
        h.ledger.catch_up_stats().await.unwrap();
        let url = format!("{}?application_name=nuncio", h.url);
        let mut session = sqlx::PgConnection::connect(&url).await.unwrap();
        let mut slow = session.begin().await.unwrap();
        let insert = "insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, due_at)
            values (gen_random_uuid(), 'sms', 'late', '+33612345678', '', 'queued', 0, 0, 'gateway', now())
            returning accepted_at";
        let began: chrono::DateTime<Utc> = sqlx::query_scalar(insert)
            .fetch_one(&mut *slow)
            .await
            .unwrap();
        crate::harness::wait_until("the margin has passed", async || {
            let now = h.ledger.now().await.unwrap();
            h.ledger.collect_stats(Duration::ZERO).await.unwrap();
            (now - began > TimeDelta::milliseconds(1200)).then_some(())
        })
        .await;
        slow.commit().await.unwrap();
        assert_matches_direct_count(&h.ledger, &h.pool).await;
    });
}

#[test]
fn time_to_send_is_measured_from_due_time_to_request() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("scheduled", Doubt::Timeout).await;
        let times = "accepted_at = now() - interval '3 days', send_at = now() - interval '2 hours 10 seconds',
            last_request_at = now() - interval '2 hours'";
        h.set(id, times).await;
        let proved = Move::new(id, 1, Phase::Parked, Phase::Sent).unwrap();
        h.apply(proved.proof(Source::Operator, None)).await;
        h.ledger.catch_up_stats().await.unwrap();
        let total = report(&h.ledger, 1, &[]).await.total();
        assert_eq!((total.accepted, total.sent), (0, 1));
        let wait = total.time_to_send.percentile(0.5).unwrap();
        assert!((9000..11_000).contains(&wait.as_millis()), "{wait:?}");
        let last_hour = StatsQuery::last(DAY / 24, &[]);
        assert!(h.ledger.stats(&last_hour).await.unwrap().groups.is_empty());
    });
}

#[test]
fn erasure_removes_the_country_and_keeps_the_totals() {
    on_a_fresh_ledger(async |h| {
        insert_sent(&h.pool, "old", 21, "1 minute", "1 minute").await;
        h.ledger.catch_up_stats().await.unwrap();
        let before = report(&h.ledger, 1, &[]).await.total();
        forget(&h, "+447797712345").await;
        let log = "select string_agg(c::text, ' ') from stats_change c";
        let log: String = sqlx::query_scalar(log).fetch_one(&h.pool).await.unwrap();
        assert!(!log.contains("7797712345"));
        assert_matches_direct_count(&h.ledger, &h.pool).await;
        assert_eq!(report(&h.ledger, 1, &[]).await.total(), before);
    });
}

#[test]
fn a_backfill_starts_with_the_newest_rows_and_reports_its_coverage() {
    on_a_fresh_ledger(async |h| {
        insert_sent(&h.pool, "old", 2400, "0", "2 minutes").await;
        assert!(report(&h.ledger, 10, &[]).await.coverage.as_of.is_none());
        let partial = crate::harness::wait_until("a first batch is counted", async || {
            let pass = h.ledger.collect_stats(Duration::ZERO).await.unwrap();
            assert_eq!(pass, StatsPass::Backfilling);
            Some(report(&h.ledger, 10, &[]).await).filter(|it| !it.groups.is_empty())
        })
        .await;
        assert!(partial.coverage.backfilling && !partial.coverage.is_complete());
        assert_eq!(partial.total().accepted, 2000);
        let days = StatsQuery::last(DAY * 10, &[]);
        let series = h.ledger.stats_series(&days, DAY).await.unwrap();
        let points = &series.lines[0].points;
        assert!(points[5].is_none() && points[9].as_ref().is_some_and(|day| day.accepted == 720));

        h.ledger.catch_up_stats().await.unwrap();
        let whole = report(&h.ledger, 10, &[Dimension::Country]).await;
        assert!(whole.coverage.is_complete());
        let sent = whole.groups.iter();
        let sent = sent.map(|group| (group.key.country.as_deref().unwrap(), group.totals.sent));
        let expected = [("FR", 800), ("GB", 800), ("JE", 800)];
        assert_eq!(sent.collect::<Vec<_>>(), expected);
    });
}
