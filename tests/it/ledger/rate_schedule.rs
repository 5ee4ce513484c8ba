//! Reserving time spans of a provider's rate limit.

use std::time::Duration;

use nuncio::ledger::availability::pace::{Span, SpanRequest};

use super::open;
use crate::harness::{World, execute};

const REQUEST: SpanRequest = SpanRequest {
    span: Duration::from_secs(1),
    ahead: Duration::from_hours(1),
    longest: Duration::from_secs(1),
};

async fn free_at(world: &World) -> f64 {
    sqlx::query_scalar("select extract(epoch from free_at)::float8 from provider_pace")
        .fetch_one(&world.database.pool)
        .await
        .expect("the schedule exists")
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrently_reserved_spans_are_consecutive() {
    let world = World::new().await;
    let ledger = open(&world, 4);
    let first = ledger.take_span("p", REQUEST).await.expect("a span");
    assert_eq!(first, Span::Granted(Duration::ZERO));
    let before = free_at(&world).await;
    let takes = (0..40).map(|_| ledger.take_span("p", REQUEST));
    for taken in futures_util::future::join_all(takes).await {
        assert!(
            matches!(taken, Ok(Span::Granted(begins)) if !begins.is_zero()),
            "{taken:?}"
        );
    }
    assert!((free_at(&world).await - before - 40.0).abs() < 0.001);
}

#[tokio::test]
async fn reservations_have_a_horizon_and_unused_time_does_not_accumulate() {
    let world = World::new().await;
    let ledger = open(&world, 1);
    execute(
        &world,
        "insert into provider_pace values ('p', now() + interval '10 min')",
    )
    .await;
    let before = free_at(&world).await;
    let near = SpanRequest {
        ahead: Duration::from_mins(5),
        longest: Duration::from_hours(1),
        ..REQUEST
    };
    let full = ledger.take_span("p", near).await.expect("a result");
    assert!(
        matches!(full, Span::Full(retry_in) if retry_in <= Duration::from_mins(5)),
        "{full:?}"
    );
    assert_eq!(free_at(&world).await, before);
    // A schedule from a skewed clock, or from the past, restarts at the current time.
    for skew in [
        "update provider_pace set free_at = now() + interval '1 day'",
        "update provider_pace set free_at = now() - interval '1 day'",
    ] {
        execute(&world, skew).await;
        let taken = ledger.take_span("p", near).await.expect("a span");
        assert_eq!(taken, Span::Granted(Duration::ZERO));
    }
}
