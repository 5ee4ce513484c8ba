//! When a notification's pin, which keeps its resends from a spare, is set and cleared.

use std::time::Duration;

use nuncio::domain::phase::Phase::{Failed, Queued, Sending};
use nuncio::ledger::transition::Move;

use crate::harness::ledger::fresh::on_a_fresh_ledger;

#[test]
fn a_pin_outlasts_a_failure_and_ends_with_the_operators_resend() {
    on_a_fresh_ledger(async |h| {
        let is_pinned = async || -> bool {
            let query = sqlx::query_scalar("select is_pinned is true from entry");
            query.fetch_one(&h.pool).await.unwrap()
        };
        let id = h.doubtful("refused").await;
        assert!(!is_pinned().await);

        h.ledger.pin_resends(id).await.unwrap();
        h.apply(Move::new(id, 1, Sending, Failed).unwrap()).await;
        assert!(is_pinned().await);

        let resend = Move::new(id, 1, Failed, Queued).unwrap();
        h.apply(resend.wait(Duration::ZERO)).await;
        assert!(!is_pinned().await);
    });
}
