//! A producer publishes one message again and again, under new keys.

use std::time::Duration;

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::health::findings::repeats;
use serde_json::json;

use super::broker::wait_for_findings;
use crate::harness::ledger::fresh::{notification, on_a_fresh_ledger};
use crate::harness::ledger::stats::{collect, insert};
use crate::harness::{Channel, Supports, World};

#[tokio::test(flavor = "multi_thread")]
async fn a_loop_is_reported_without_personal_data_and_nothing_is_dropped() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    // After the acknowledgement, only the second round counts.
    for round in 1..=2 {
        for n in 0..20 {
            let key = format!("parcel/{round}/{n}");
            let message = json!({ "key": key, "to": "+442079460018", "text": "Shipped", "metadata": { "trace": key } });
            publisher.json("sms", &message).await;
        }
        let rows = world.wait_until_terminal(20 * round).await;
        assert!(rows.iter().all(|row| row.phase == Sent), "{rows:?}");
        worker.trigger_tasks();
        let finding = wait_for_findings(&world, &config, "repeated_messages", 1)
            .await
            .remove(0);
        assert_eq!(finding["level"], "warning");
        assert_eq!(finding["count"], 20);
        for private in ["2079460018", "Shipped", "parcel/"] {
            assert!(!finding.to_string().contains(private), "{finding}");
        }
        let command = finding["command"].as_str().expect("a command");
        let explained = world
            .nuncio(&config, &Vec::from_iter(command.split(' ').skip(1)))
            .await;
        assert!(explained.stdout.contains("parcel/"), "{explained:?}");

        let ack = "ack repeated_messages --channel sms --reason fixed --by ann";
        let acknowledged = world.nuncio(&config, &Vec::from_iter(ack.split(' '))).await;
        assert_eq!(acknowledged.code, Some(0), "{acknowledged:?}");
        wait_for_findings(&world, &config, "repeated_messages", 0).await;
    }
    worker.stop().await;
}

#[test]
fn only_copies_that_were_sent_to_one_person_within_ten_minutes_count() {
    on_a_fresh_ledger(async |h| {
        let channels = ["sms".to_owned()];
        h.ledger
            .record_monitored_channels(&channels, Duration::from_hours(24))
            .await
            .unwrap();
        let detect = async || {
            collect(&h).await;
            h.ledger
                .detect_repeated_messages(repeats::RULE)
                .await
                .unwrap();
            let found = h.ledger.repeated_messages(&channels).await.unwrap();
            found.first().map(|repeated| repeated.copies)
        };
        // These are only claimed, and a limit may still suppress them.
        for n in 0..20 {
            h.accept(notification("sms", &format!("claimed/{n}"))).await;
        }
        let ann = "'+442079460018'";
        insert(&h, 100, "'+4917112' || 10000 + n", 1).await;
        insert(&h, 30, ann, 11).await;
        insert(&h, 19, ann, 5).await;
        assert_eq!(detect().await, None);

        insert(&h, 3, ann, 1).await;
        assert_eq!(detect().await, Some(22));

        let age = "update entry set settled_at = settled_at - interval '1 h'";
        sqlx::query(age).execute(&h.pool).await.unwrap();
        assert_eq!(detect().await, Some(22));
        let age = "update monitored_channel set repeated_at = repeated_at - interval '24 h'";
        sqlx::query(age).execute(&h.pool).await.unwrap();
        assert_eq!(detect().await, None);
    });
}
