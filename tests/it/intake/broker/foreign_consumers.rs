//! Another program reads a channel's queue.

use std::time::Duration;

use super::{sms, wait_for_findings};
use crate::harness::ledger::fresh::on_a_fresh_ledger;
use crate::harness::{World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_consumer_is_reported_after_five_minutes_and_can_be_acknowledged() {
    let world = World::new().await;
    let config = sms(&world);
    let worker = world.start(&config).await;
    let (_connection, amqp) = world.broker.channel().await;
    let queue = config.queue("sms");
    let consume = amqp.basic_consume(
        queue.as_str().into(),
        "staging".into(),
        Default::default(),
        Default::default(),
    );
    let _consumer = consume.await.expect("subscribed");
    worker.trigger_tasks();
    wait_until("the worker has seen the consumer", async || {
        let age = "update monitored_channel set foreign_consumers_since = foreign_consumers_since - interval '5 min'
            where foreign_consumers_since is not null";
        let aged = sqlx::query(age).execute(&world.database.pool).await;
        (aged.expect("updated").rows_affected() > 0).then_some(())
    })
    .await;
    let found = wait_for_findings(&world, &config, "foreign_consumers", 1).await;
    assert_eq!(found[0]["level"], "warning");

    let ack = "ack foreign_consumers --channel sms --reason migration --by ann";
    let acknowledged = world.nuncio(&config, &Vec::from_iter(ack.split(' '))).await;
    assert_eq!(acknowledged.code, Some(0), "{acknowledged:?}");
    wait_for_findings(&world, &config, "foreign_consumers", 0).await;
    worker.stop().await;
}

#[test]
fn only_a_lasting_surplus_over_the_running_workers_is_reported() {
    on_a_fresh_ledger(async |h| {
        let channels = ["sms".to_owned()];
        h.ledger
            .record_monitored_channels(&channels, Duration::from_hours(24))
            .await
            .unwrap();
        // Two running workers, whose heartbeats outlast the test.
        let processes = "insert into process (id, host, pid, version, roles, started_at, seen_at, stopped_at)
            select id, 'host', 1, '1', roles, now(), now() + seen::interval, stopped_at from (values
                ('first', 'worker', '1 h', null), ('second', 'resolver,worker', '1 h', null), ('api', 'intake', '1 h', null),
                ('crashed', 'worker', '-1 min', null), ('stopped', 'worker', '1 h', now())) p(id, roles, seen, stopped_at)";
        sqlx::query(processes).execute(&h.pool).await.unwrap();
        // The consumers, and for how many half minutes the queue has them.
        for (situation, consumers, steps, is_reported) in [
            ("only the workers", 2, 12, false),
            ("RabbitMQ still counts a lost host", 3, 7, false),
            ("its heartbeats have timed out", 2, 2, false),
            ("staging has just started", 3, 7, false),
            ("staging keeps running", 3, 4, true),
            ("staging has stopped", 2, 2, false),
        ] {
            for _ in 0..steps {
                let age = "update monitored_channel set foreign_consumers_since = foreign_consumers_since - interval '30 s',
                    foreign_consumers_seen_at = foreign_consumers_seen_at - interval '30 s'";
                sqlx::query(age).execute(&h.pool).await.unwrap();
                h.ledger
                    .record_consumers(&[("sms", consumers)])
                    .await
                    .unwrap();
            }
            let found = h.ledger.foreign_consumers(&channels).await.unwrap();
            assert_eq!(found.len(), usize::from(is_reported), "{situation}");
        }
    });
}
