//! Which notifications hold a recipient's quota.

use nuncio::domain::phase::Phase::{
    Failed, Queued, Sending, Sent, Superseded, Suppressed, Unconfirmed,
};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::{ANN, BAD_NUMBER, config, delivered, message};
use crate::harness::{Channel, Supports, World, execute};

#[tokio::test(flavor = "multi_thread")]
async fn a_pending_retry_holds_no_quota_and_passes_the_gate_again() {
    for (ordering, expected) in [("", Suppressed), ("ordering = \"latest\"", Superseded)] {
        let world = World::new().await;
        let retry = "retry = { first = \"10m\", longest = \"10m\" }";
        let lines = format!("per_recipient = \"1/h\"\n{retry}\n{ordering}");
        let config = config(&world, &lines);
        world.sandbox.script([(ANN, vec![Fault::Refuse503])]).await;
        let worker = world.start(&config).await;
        let publisher = world.publisher(&config).await;
        let code = |key, seq| match ordering {
            "" => message(key, json!({ "to": ANN })),
            _ => message(key, json!({ "to": ANN, "stream": "ann", "seq": seq })),
        };
        publisher.json("sms", &code("first", 1)).await;
        let queued = world.wait_for_row("waiting", "sms", "first", |row| {
            row.phase == Queued && row.sends == 1
        });
        queued.await;

        publisher.json("sms", &code("second", 2)).await;
        let second = world.wait_for_row("final", "sms", "second", |row| row.phase.is_final());
        assert_eq!(second.await.phase, Sent);

        let retry_now = "update entry set due_at = now() where phase = 'queued'";
        execute(&world, retry_now).await;
        assert_eq!(world.wait_until_terminal(2).await[0].phase, expected);
        assert_eq!(delivered(&world).await, 1);
        worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_in_flight_blocks_the_next_and_suppresses_it_if_accepted() {
    for (to, expected) in [(ANN, [Sent, Suppressed]), (BAD_NUMBER, [Failed, Failed])] {
        let world = World::new().await;
        let mut config = config(&world, "per_recipient = \"1/h\"").grace("120s");
        config.channels[0] = config.channels[0].clone().timeouts("100s", "120s");
        world.sandbox.script([(to, vec![Fault::HangBefore])]).await;
        let worker = world.start(&config).await;
        let publisher = world.publisher(&config).await;
        let code = |key| message(key, json!({ "to": to }));
        publisher.json("sms", &code("first")).await;
        let first = World::reference("sms", "first");
        world.sandbox.wait_for_requests(first, 1).await;

        publisher.json("sms", &code("second")).await;
        let second = world.wait_for_row("blocked", "sms", "second", |row| {
            row.attempt > 0 && row.sends == 0
        });
        assert_eq!(second.await.phase, Queued);

        world.sandbox.release().await;
        let rows = world.wait_until_terminal(2).await;
        assert_eq!([rows[0].phase, rows[1].phase], expected);
        worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_resend_ends_unconfirmed_and_counts_no_duplicate() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtLeastOnce, Supports::Nothing).setting("per_recipient = \"1/h\"");
    let config = world.config().channel(channel);
    let worker = world.start(&config).await;
    let first = message("first", json!({ "to": "+447900100001" }));
    world.publisher(&config).await.json("sms", &first).await;
    world.wait_until_terminal(1).await;
    // In doubt for two hours, and to the same recipient.
    crate::harness::ledger::backlog::seed(&world, "sms", 1).await;
    let row = world.wait_for_row("settled", "sms", "1", |row| {
        !matches!(row.phase, Queued | Sending)
    });
    let row = row.await;
    assert_eq!((row.phase, row.possible_duplicates), (Unconfirmed, 0));
    assert_eq!(delivered(&world).await, 1);
    worker.stop().await;
}
