//! Exchanges, queues and bindings that disappear under a running worker.

use lapin::ExchangeKind;
use lapin::options::ExchangeDeleteOptions;
use lapin::types::FieldTable;
use nuncio::broker::publisher::{PublishError, Publisher};
use nuncio::broker::topology::{OnMismatch, Topology};
use nuncio::domain::phase::Phase;

use super::{
    add_restricted_user, assert_output, replace_exchange, sms, wait_for_findings,
    wait_for_reconnects,
};
use crate::harness::rabbitmqctl::{delete_user, set_permissions};
use crate::harness::{Proxy, World};

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_worker_recreates_what_was_deleted_and_warns_for_a_day() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let pause = [
        "pause",
        "--yes",
        "--channel",
        "sms",
        "--reason",
        "a test",
        "--by",
        "anna",
    ];
    assert_output(&world.nuncio(&config, &pause).await, 0, &[]);
    let worker = world.start(&config).await;
    let (_connection, amqp) = world.broker.channel().await;
    amqp.exchange_delete(config.exchange().into(), ExchangeDeleteOptions::default())
        .await
        .unwrap();
    for queue in world.broker.queues().await.keys() {
        world.broker.delete_queue(queue).await;
    }
    worker.trigger_tasks();
    crate::harness::wait_until("all are back", async || {
        (world.count_log_lines("recreated a deleted") == 3).then_some(())
    })
    .await;
    wait_for_findings(&world, &config, "topology_recreated", 3).await;
    worker.stop().await;

    assert_output(
        &world
            .nuncio(&config, &["resume", "--channel", "sms", "--by", "anna"])
            .await,
        0,
        &[],
    );
    let _worker = world.start(&config).await;
    publisher.send("sms", "order-1").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    for (hours, count) in [(23, 3), (1, 0)] {
        let age = "update broker_incident set expires_at = expires_at - make_interval(hours => $1)";
        sqlx::query(age)
            .bind(hours)
            .execute(&world.database.pool)
            .await
            .unwrap();
        let found = wait_for_findings(&world, &config, "topology_recreated", count).await;
        assert!(found.iter().all(|one| one["level"] == "warning"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bindings_are_renewed_without_a_report_but_not_to_an_exchange_of_another_type() {
    let world = World::new().await;
    let config = sms(&world);
    let (queue, exchange) = (config.queue("sms"), config.exchange());
    let loaded = nuncio::config::load(&world.file(&config), &|_| None)
        .unwrap_or_else(|errors| panic!("{errors}"));
    let topology = Topology::new(loaded.broker.clone());
    let (connection, amqp) = world.broker.channel().await;
    let publisher = Publisher::on_connection(&connection, &exchange)
        .await
        .unwrap();
    let renew_and_publish = async || {
        topology
            .declare_all(&loaded.channels, OnMismatch::Continue)
            .await
            .unwrap();
        publisher.publish("sms", b"{}", None).await
    };
    renew_and_publish().await.unwrap();
    amqp.queue_unbind(
        queue.into(),
        exchange.as_str().into(),
        "sms".into(),
        FieldTable::default(),
    )
    .await
    .unwrap();
    renew_and_publish().await.unwrap();

    replace_exchange(&world, &exchange, ExchangeKind::Fanout).await;
    assert!(matches!(
        renew_and_publish().await,
        Err(PublishError::Unroutable(_))
    ));
    assert_eq!(topology.problems().len(), 1);
    replace_exchange(&world, &exchange, ExchangeKind::Direct).await;
    renew_and_publish().await.unwrap();
    assert_eq!(
        (topology.problems(), topology.take_recreated()),
        (vec![], vec![])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_declaration_is_critical_until_repaired_and_stops_no_consumer() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let (user, restricted) = add_restricted_user(&world, &config).await;
    set_permissions(&world, &user, ["^$", ".*", ".*"]).await;
    let proxy = Proxy::for_url(&world.broker.url).await;
    let mut worker = world.start(&restricted.broker_via(proxy.address)).await;
    world
        .broker
        .delete_queue(&format!("{}.dead", config.queue("sms")))
        .await;
    // A consumer declares again when it reconnects.
    proxy.cut();
    wait_for_reconnects(&mut worker, 1).await;
    let found = wait_for_findings(&world, &config, "topology_broken", 1).await;
    assert_eq!(
        [&found[0]["level"], &found[0]["channel"]],
        ["critical", "sms"]
    );
    publisher.send("sms", "order-1").await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);

    drop(world.publisher(&config).await); // declares the queue
    proxy.cut();
    wait_for_findings(&world, &config, "topology_broken", 0).await;
    worker.stop().await;
    delete_user(&user).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_queue_that_may_not_be_bound_is_a_problem() {
    let world = World::new().await;
    let config = sms(&world);
    drop(world.publisher(&config).await);
    let (user, restricted) = add_restricted_user(&world, &config).await;
    set_permissions(&world, &user, [".*", ".*", "(sms|dead)$"]).await;
    let loaded = nuncio::config::load(&world.file(&restricted), &|_| None)
        .unwrap_or_else(|errors| panic!("{errors}"));
    let topology = Topology::new(loaded.broker.clone());
    let renew = async || {
        topology
            .declare_all(&loaded.channels, OnMismatch::Continue)
            .await
            .unwrap();
        (topology.take_recreated().len(), topology.problems().len())
    };
    assert_eq!(renew().await, (0, 0));
    world.broker.delete_queue(&config.queue("sms")).await;
    assert_eq!(renew().await, (1, 1));
    delete_user(&user).await;
}
