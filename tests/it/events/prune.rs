//! Pruning while events are pending.

use std::time::Duration;

use nuncio::config::Retention;
use nuncio::domain::event::Destination::Exchange;
use nuncio::ops::prune::{self, PruneRequest};

use super::{config, count, sent};
use crate::harness::ledger::fresh::on_a_fresh_ledger;
use crate::harness::{World, execute};

#[test]
fn a_notification_with_a_pending_event_is_not_pruned() {
    on_a_fresh_ledger(async |h| {
        assert!(h.ledger.enable_events(Exchange, 1).await.unwrap());
        h.sent("old").await;
        sqlx::raw_sql(
            "update entry set accepted_at = accepted_at - interval '100 days';
             update acceptance set at = at - interval '100 days';
             update event set at = at - interval '100 days'",
        )
        .execute(&h.pool)
        .await
        .unwrap();
        let retention = Retention {
            keep: Duration::from_hours(90 * 24),
            quarantine: None,
            prune_every: None,
        };
        let args = PruneRequest {
            quarantine_older_than: None,
            dry_run: false,
            batch: 1000,
        };
        let pruned = async || {
            let report = prune::run(&h.ledger, retention, &args).await.unwrap();
            report.notifications.values().sum::<u64>()
        };
        assert_eq!(pruned().await, 0);
        let waiting = h.ledger.events(Exchange, 10, false).await.unwrap();
        assert!(waiting[0].details.is_some());
        let rows = [waiting[0].row];
        h.ledger.delete_events(Exchange, &rows).await.unwrap();
        assert_eq!(pruned().await, 1);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn events_for_an_abandoned_destination_do_not_block_pruning() {
    let world = World::new().await;
    let with = config(&world, "");
    let mut without = with.clone();
    without.end = String::new();
    world.nuncio(&with, &["migrate"]).await;
    sent(&world, "old").await;
    let age = "update entry set accepted_at = accepted_at - interval '500 days';
        update acceptance set at = at - interval '500 days';
        update event set at = at - interval '500 days'";
    execute(&world, age).await;
    sent(&world, "new").await;
    for (config, lease, remaining) in [
        (&with, "-infinity", 2),
        (&without, "infinity", 2),
        (&without, "-infinity", 1),
    ] {
        execute(
            &world,
            format!("update event_destination set owner = gen_random_uuid(), until = '{lease}'"),
        )
        .await;
        let pruned = world.prune(config, &[]).await;
        assert_eq!(pruned.code, Some(0), "{pruned:?}");
        assert_eq!(count(&world, "select count(*) from entry").await, remaining);
        assert_eq!(count(&world, "select count(*) from event").await, remaining);
    }
}
