//! The order in which a backlog is resolved.

use std::collections::HashSet;
use std::time::Duration;

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::Ledger;
use nuncio::ledger::doubt::backlog::{BacklogSelection, ResolverStep, SelectedChannel};

use super::{logged, wait_for_rows};
use crate::harness::ledger::backlog::seed;
use crate::harness::{Channel, Supports, World, execute};

const HOUR: Duration = Duration::from_hours(1);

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
    for (step, paused, newest_first, keys) in [
        (ResolverStep::Lookup, false, false, &[4, 5, 3, 2, 1][..]),
        (ResolverStep::Lookup, false, true, &[5, 4, 3, 2, 1]),
        (ResolverStep::Replay, false, false, &[7, 6]),
        (ResolverStep::Replay, true, false, &[]),
        (ResolverStep::Policy, false, false, &[8]),
    ] {
        let selection = BacklogSelection {
            provider: "sms",
            step,
            channels: vec![SelectedChannel {
                resends: false,
                first_check: None,
                has_spare: false,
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
        let ranked = ledger.rank_backlog(&selection, 100, newest_first).await;
        assert_eq!(ranked.unwrap(), expected, "{step:?}");
    }
}

#[tokio::test]
async fn both_orders_get_their_turn_when_the_log_serves_one_row_per_ranking() {
    let world = World::new().await;
    let mut channel = logged(Channel::new("sms", AtMostOnce, Supports::Lookup));
    channel.provider_extra = "lookup_rate = \"1/s\"".into();
    let mut config = world.config().channel(channel);
    config.whole = Some(config.toml().replace("[resolver]", "[resolver]\nbatch = 1"));
    seed(&world, "sms", 40).await;
    execute(
        &world,
        "update entry set doubt_since = now(), due_at = now() where key::int > 20",
    )
    .await;
    let mut resolver = world.start_with_roles(&config, "resolver").await;
    wait_for_rows(&world, "attempt > 1", 8).await;
    resolver.kill().await;

    let (urgent, newest): (i64, i64) = sqlx::query_as(
        "select count(*) filter (where key::int <= 20), count(*) filter (where key::int > 20)
         from entry where attempt > 1",
    )
    .fetch_one(&world.database.pool)
    .await
    .unwrap();
    assert!(
        urgent.abs_diff(newest) <= 1,
        "{urgent} urgent and {newest} new rows were taken over"
    );
}

#[tokio::test]
async fn the_newest_doubt_of_each_channel_at_a_provider_can_lead_a_ranking() {
    let world = World::new().await;
    let newest = [
        seed(&world, "sms", 1).await[0],
        seed(&world, "codes", 1).await[0],
    ];
    execute(
        &world,
        "update entry set provider = 'sms', doubt_since = now(), due_at = now()",
    )
    .await;
    let channel = |name| SelectedChannel {
        resends: false,
        first_check: None,
        has_spare: false,
        name,
        paused: false,
        resolve_within: HOUR,
    };
    let selection = BacklogSelection {
        provider: "sms",
        step: ResolverStep::Policy,
        channels: vec![channel("sms"), channel("codes")],
        replay_window: None,
        retention: None,
        log_failing_for: Duration::ZERO,
        due_by: None,
    };
    let ledger = Ledger::open(world.database.url.as_str()).unwrap();
    let mut leaders = HashSet::new();
    for _ in 0..64 {
        leaders.extend(ledger.rank_backlog(&selection, 1, true).await.unwrap());
    }
    assert_eq!(leaders, HashSet::from(newest));
}

#[tokio::test]
async fn a_stored_deadline_chooses_one_queue_and_a_row_without_one_is_offered_to_both() {
    let world = World::new().await;
    let ids = seed(&world, "sms", 3).await;
    execute(
        &world,
        "insert into recovery_wait (notification_id, attempt, checks, spares, delay, deadline)
         select id, attempt, 0, '{}', '1 h', case key when '1' then now() else 'infinity' end from entry where key <> '3'",
    )
    .await;
    let ledger = Ledger::open(world.database.url.as_str()).unwrap();
    for (step, own) in [
        (ResolverStep::Deadline, ids[0]),
        (ResolverStep::Lookup, ids[1]),
    ] {
        let selection = BacklogSelection {
            provider: "sms",
            step,
            channels: vec![SelectedChannel {
                resends: true,
                first_check: Some(Duration::ZERO),
                has_spare: false,
                name: "sms",
                paused: false,
                resolve_within: HOUR,
            }],
            replay_window: None,
            retention: Some(24 * HOUR),
            log_failing_for: Duration::ZERO,
            due_by: None,
        };
        let ranked = ledger.rank_backlog(&selection, 100, false).await.unwrap();
        assert_eq!(
            ranked.into_iter().collect::<HashSet<_>>(),
            HashSet::from([own, ids[2]]),
            "{step:?}"
        );
    }
}
