//! The order in which a backlog is resolved.

use std::time::Duration;

use nuncio::ledger::Ledger;
use nuncio::ledger::status::backlog::{BacklogSelection, ResolverStep, SelectedChannel};

use super::{execute, seed};
use crate::harness::World;

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn the_nearest_deadline_alternates_with_the_newest_doubt() {
    let world = World::new().await;
    let ids = seed(&world, "sms", 9).await;
    execute(
        &world,
        "update entry set first_request_at = now() - interval '25 hours' where key = '1';
         update entry set expires_at = now() - interval '1 minute' where key = '2';
         update entry set first_request_at = now() - interval '23 hours' where key = '3';
         update entry set expires_at = now() + interval '30 minutes' where key = '4';
         update entry set doubt_since = now(), due_at = now() where key = '5';
         update entry set first_request_at = now() - interval '10 minutes' where key = '6';
         update entry set first_request_at = now() - interval '40 minutes' where key = '7';
         update entry set empty_reads = 2 where key = '8';
         update entry set due_at = now() + interval '1 hour' where key = '9'",
    )
    .await;
    let ledger = Ledger::open(world.database.url.as_str()).unwrap();
    for (step, paused, keys) in [
        (ResolverStep::Lookup, false, &[4, 5, 3, 2, 1][..]),
        (ResolverStep::Replay, false, &[7, 6]),
        (ResolverStep::Replay, true, &[]),
        (ResolverStep::Policy, false, &[8]),
    ] {
        let selection = BacklogSelection {
            provider: "sms",
            step,
            channels: vec![SelectedChannel {
                name: "sms",
                paused,
                resolve_within: HOUR,
            }],
            replay_window: Some(HOUR),
            retention: Some(24 * HOUR),
            log_failing_for: Duration::ZERO,
            due_by: None,
        };
        let expected: Vec<_> = keys.iter().map(|key: &usize| ids[key - 1]).collect();
        assert_eq!(
            ledger.rank_backlog(&selection, 100).await.unwrap(),
            expected,
            "{step:?}"
        );
    }
}
