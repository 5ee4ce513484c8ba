//! The migration finishes or removes what earlier releases left for each other.

use sqlx::AssertSqlSafe;

use crate::harness::releases::{PREVIOUS, Release};
use crate::harness::{World, execute};

/// Changes the release's ledger with `setup`, and migrates it.
pub(super) async fn migrated(release: &Release, setup: &str) -> World {
    let world = World::new().await;
    release.restore(&world).await;
    execute(&world, setup).await;
    let ledger = crate::harness::ledger::open(&world, 1);
    ledger.migrate().await.unwrap();
    world
}

pub(super) async fn texts(world: &World, query: &str) -> Vec<String> {
    let query = sqlx::query_scalar(AssertSqlSafe(query.to_owned()));
    query.fetch_all(&world.database.pool).await.unwrap()
}

#[tokio::test]
async fn the_copy_of_a_pause_leaves_the_circuit_breaker_and_the_pause_stays() {
    let world = migrated(
        &PREVIOUS,
        "truncate pause, closed_provider;
         insert into pause (part, name, until, paused_by, reason)
         select 'provider', name, case name when 'timed' then now() + interval '5 hours' end, 'ann', 'a test'
         from unnest(array['healthy', 'timed', 'endless', 'throttled']) name;
         insert into closed_provider (provider, cause, detail, opens_at, times)
         select name, 'throttled', case name when 'healthy' then 'paused' else 'throttled' end,
            case name when 'throttled' then now() + interval '1 hour' else coalesce(until, now() + interval '10 years') end, 1
         from pause",
    )
    .await;
    let breakers = "select provider || ' ' || (opens_at > now()) from closed_provider order by 1";
    assert_eq!(
        texts(&world, breakers).await,
        ["endless false", "throttled true", "timed false"]
    );
    let pauses = "select name from pause where ended_at is null";
    assert_eq!(texts(&world, pauses).await.len(), 4);
}

#[tokio::test]
async fn the_search_for_unscrubbed_rows_is_finished_from_where_it_can_be_trusted() {
    const ERASE: &str = r#"
        update entry set content = '{"content_erased":{}}', request_hash = 'unkeyed', accepted_at = now() - case key
            when 'login/1/1' then interval '2 days' else '0' end
        where key in ('login/1/1', 'offer/3');
        truncate erasure_backlog, content_cursor;
        insert into content_cursor values ('', true, now() - interval '1 day');"#;
    for (change, expected) in [
        ("", &["offer/3"][..]),
        (
            "drop trigger queue_for_scrubbing on entry",
            &["login/1/1", "offer/3"],
        ),
    ] {
        let world = migrated(&PREVIOUS, &format!("{ERASE} {change}")).await;
        let backlog =
            "select key from erasure_backlog join entry on id = notification_id order by 1";
        assert_eq!(texts(&world, backlog).await, expected, "{change}");
        let cursors = texts(&world, "select channel from content_cursor").await;
        assert_eq!(cursors, [""; 0]);
    }
}

#[tokio::test]
async fn only_the_records_of_pruned_messages_are_deleted() {
    let world = migrated(
        &PREVIOUS,
        "truncate provider_request, quarantined_event, quarantine cascade;
         insert into provider_request (notification_id, sends, provider, send_key, requested_at, ended_at, outcome)
         select id, 1, name, id, now(), now(), 'accepted'
         from (values (gen_random_uuid(), 'pruned'), ((select id from entry limit 1), 'kept')) r (id, name);
         insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
         values ('kept', 'invalid', '', '', 0, sha256(''), sha256(''));
         insert into quarantined_event (queue, digest, reason, routing_key, attributes, recipients)
         select queue, sha256(''), 'invalid', '', '', '' from unnest(array['kept', 'pruned']) queue",
    )
    .await;
    let left = "select provider from provider_request union all select queue from quarantine where routing_key is not null";
    assert_eq!(texts(&world, left).await, ["kept", "kept"]);
}
