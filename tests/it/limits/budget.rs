//! A channel's `budget`.

use nuncio::domain::phase::Phase::{Failed, Queued, Sent};
use nuncio::sandbox::Fault;
use serde_json::json;

use super::{ANN, BAD_NUMBER, config, count, delivered, execute, message, send};
use crate::harness::{World, wait_until};

/// The units used and the units of a rejected message.
async fn usage(world: &World) -> Option<(i64, i64)> {
    let usage = sqlx::query_as("select used, rejected_units from budget_usage");
    usage
        .fetch_optional(&world.database.pool)
        .await
        .expect("readable")
}

async fn wait_for_exhaustion(world: &World, sent: usize) {
    wait_until("the budget is exhausted", async || {
        let (_, rejected) = usage(world).await?;
        (rejected > 0 && count(&world.rows().await, Sent) >= sent).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_over_the_budget_wait_until_it_is_raised_or_the_period_ends() {
    let world = World::new().await;
    let small = config(&world, "budget = \"11/d\"");
    let workers = [world.start(&small).await, world.start(&small).await];
    let publisher = world.publisher(&small).await;
    for number in 0..20 {
        let two_segments = message(&format!("k{number}"), json!({ "text": "x".repeat(200) }));
        publisher.json("sms", &two_segments).await;
    }
    wait_for_exhaustion(&world, 5).await;
    for mut worker in workers {
        worker.ready().await;
        worker.stop().await;
    }
    assert_eq!(
        (delivered(&world).await, usage(&world).await),
        (5, Some((10, 2)))
    );

    let stuck = world.nuncio(&small, &["list", "--stuck", "--json"]).await;
    let stuck: serde_json::Value = serde_json::from_str(&stuck.stdout).expect("JSON");
    let finding = &stuck["health"][0];
    assert_eq!(
        json!([finding["code"], finding["level"], finding["count"]]),
        json!(["budget", "critical", 10])
    );

    let rows = world.rows().await;
    let waiting = rows.iter().find(|row| row.phase == Queued).expect("a row");
    let explained = world.nuncio(&small, &["explain", &waiting.key]).await;
    assert!(
        explained.stdout.contains("`budget` is exhausted"),
        "{explained:?}"
    );

    let raised = config(&world, "budget = \"20/d\"");
    let worker = world.start(&raised).await;
    wait_for_exhaustion(&world, 10).await;
    assert_eq!(delivered(&world).await, 10);

    execute(
        &world,
        "update budget_usage set period_start = period_start - interval '1 day'",
    )
    .await;
    let rows = world.rest(20).await;
    assert_eq!((count(&rows, Sent), delivered(&world).await), (20, 20));
    // A held channel does not claim its rows again and again.
    assert!(
        rows.iter().all(|row| row.attempt < 10 && row.sends == 1),
        "{rows:#?}"
    );
    worker.stop().await;
    world.audit(&raised).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_may_have_been_sent_is_charged_and_a_replay_is_free() {
    let world = World::new().await;
    let config = config(&world, "budget = \"2/d\"\nmax_segments = 1");
    let faults = vec![Fault::Refuse503, Fault::Ok, Fault::Drop];
    world.sandbox.script([(ANN, faults)]).await;
    let worker = world.start(&config).await;
    for (key, to, phase) in [
        ("refused", BAD_NUMBER, Failed),
        ("retried", ANN, Sent),
        ("replayed", ANN, Sent),
    ] {
        assert_eq!(send(&world, &config, key, to).await.phase, phase, "{key}");
    }
    assert_eq!(usage(&world).await, Some((2, 0)));
    worker.stop().await;
}
