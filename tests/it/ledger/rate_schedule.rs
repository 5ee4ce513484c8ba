//! The schedule of a provider's time.

use std::time::Duration;

use nuncio::ledger::control::pace::{Span, SpanRequest};

use super::{execute, open};
use crate::harness::World;

const WANTED: SpanRequest = SpanRequest {
    span: Duration::from_secs(1),
    ahead: Duration::from_secs(3600),
    longest: Duration::from_secs(1),
};

async fn free_at(world: &World) -> f64 {
    sqlx::query_scalar("select extract(epoch from free_at)::float8 from provider_pace")
        .fetch_one(&world.database.pool)
        .await
        .expect("the schedule is there")
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_taken_at_once_follow_each_other() {
    let world = World::new().await;
    let ledger = open(&world, 4);
    let first = ledger.take_span("p", WANTED).await.expect("a span");
    assert_eq!(first, Span::Granted(Duration::ZERO));
    let before = free_at(&world).await;
    let takes = (0..40).map(|_| ledger.take_span("p", WANTED));
    for taken in futures_util::future::join_all(takes).await {
        assert!(
            matches!(taken, Ok(Span::Granted(begins)) if !begins.is_zero()),
            "{taken:?}"
        );
    }
    assert!((free_at(&world).await - before - 40.0).abs() < 0.001);
}

#[tokio::test]
async fn nothing_is_taken_too_far_ahead_and_what_was_not_used_is_gone() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    execute(
        &world,
        "insert into provider_pace values ('p', now() + interval '10 min')",
    )
    .await;
    let before = free_at(&world).await;
    let near = SpanRequest {
        ahead: Duration::from_secs(300),
        longest: Duration::from_secs(3600),
        ..WANTED
    };
    let full = ledger.take_span("p", near).await.expect("an answer");
    assert!(
        matches!(full, Span::Full(room_in) if room_in <= Duration::from_secs(300)),
        "{full:?}"
    );
    assert_eq!(free_at(&world).await, before);
    // Of another clock, and of the past: both begin with the present.
    for strange in [
        "update provider_pace set free_at = now() + interval '1 day'",
        "update provider_pace set free_at = now() - interval '1 day'",
    ] {
        execute(&world, strange).await;
        let taken = ledger.take_span("p", near).await.expect("a span");
        assert_eq!(taken, Span::Granted(Duration::ZERO));
    }
}
