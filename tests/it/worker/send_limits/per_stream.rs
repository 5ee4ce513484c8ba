//! A channel's `per_stream`, and copies in a stream. `docs/examples/rules.rs` runs the manual's example.

use nuncio::domain::phase::Phase::{Failed, Queued, Sent, Superseded};
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::{ANN, BAD_NUMBER, config, count, delivered, message};
use crate::harness::{Row, World, execute, wait_until};

const BOB: &str = "+447400123457";
const LIMIT: &str = "ordering = \"latest\"\nper_stream = \"1/h\"";

fn alert(seq: u32, to: Value) -> Value {
    message(
        &format!("k{seq}"),
        json!({ "to": to, "stream": "van", "seq": seq }),
    )
}

fn is_postponed(row: &Row) -> bool {
    let is_later = |due| due > chrono::Utc::now() + chrono::TimeDelta::minutes(30);
    row.phase == Queued && row.due_at.is_some_and(is_later)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_was_sent_to_a_recipient_delays_their_next_message() {
    let world = World::new().await;
    let config = config(&world, LIMIT);
    world.sandbox.script([(ANN, vec![Fault::Refuse503])]).await;
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;

    // Ann's retry is not blocked by her first attempt, nor by the other copy.
    publisher
        .json("sms", &alert(1, json!([ANN, BAD_NUMBER])))
        .await;
    let rows = world.wait_until_terminal(2).await;
    assert_eq!((count(&rows, Sent), count(&rows, Failed)), (1, 1));
    for list in [json!([BAD_NUMBER, ANN]), json!([ANN, BOB])] {
        publisher.json("sms", &alert(1, list)).await;
    }
    let held = wait_until("the changed list is refused", async || {
        world.quarantine().await.pop()
    });
    assert_eq!(held.await.reason, "key_conflict");

    // A refusal has used up nothing, and Bob has had nothing.
    publisher
        .json("sms", &alert(2, json!([BAD_NUMBER, BOB])))
        .await;
    let rows = world.wait_until_terminal(4).await;
    assert_eq!((count(&rows, Sent), count(&rows, Failed)), (2, 2));

    for seq in [3, 4] {
        publisher.json("sms", &alert(seq, json!(ANN))).await;
        let key = format!("k{seq}");
        world
            .wait_for_row("postponed", "sms", &key, is_postponed)
            .await;
    }
    execute(
        &world,
        "update entry set expires_at = now(), due_at = now() where seq = 3",
    )
    .await;
    let expired = world.wait_for_row("final", "sms", "k3", |row| row.phase.is_final());
    assert_eq!(expired.await.phase, Superseded);
    worker.stop().await;
    assert_eq!(delivered(&world).await, 2);

    let unlimited = super::config(&world, "ordering = \"latest\"");
    let worker = world.start(&unlimited).await;
    let newest = world.wait_for_row("final", "sms", "k4", |row| row.phase.is_final());
    assert_eq!(newest.await.phase, Sent);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_over_the_limit_or_outside_its_hours_is_postponed_without_waiting_for_the_rate() {
    let world = World::new().await;
    let config = super::window::paced(&world, LIMIT);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.json("sms", &alert(1, json!(ANN))).await;
    assert_eq!(count(&world.wait_until_terminal(1).await, Sent), 1);

    let at = |hours| chrono::Utc::now() + chrono::TimeDelta::hours(hours);
    let hours = format!("{}-{}", at(5).format("%R"), at(7).format("%R"));
    for seq in 2..252 {
        let own =
            json!({ "stream": format!("s{seq}"), "seq": 1, "hours": hours, "time_zone": "UTC" });
        for mut body in [alert(seq, json!(ANN)), message(&format!("s{seq}"), own)] {
            body["send_at"] = json!(at(1));
            publisher.json("sms", &body).await;
        }
    }
    let wait_until_none_is_due = async || {
        wait_until("all are superseded or wait", async || {
            let mut rows = world.rows().await;
            rows.retain(|row| row.phase == Superseded || is_postponed(row));
            (rows.len() == 500).then_some(())
        })
        .await;
    };
    wait_until_none_is_due().await;
    execute(
        &world,
        "update entry set due_at = now() where phase = 'queued'",
    )
    .await;
    wait_until_none_is_due().await;
    worker.stop().await;
    assert_eq!(delivered(&world).await, 1);
}
