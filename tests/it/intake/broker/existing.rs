//! Exchanges, queues and policies that somebody else has created.

use lapin::options::{BasicGetOptions, BasicRejectOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, ExchangeKind};
use nuncio::broker::publisher::{PublishError, Publisher};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::json;

use super::{
    IsolatedWorld, add_restricted_user, assert_output, replace_exchange, sms, wait_for_findings,
};
use crate::harness::rabbitmqctl::{ctl, delete_user, rabbitmqctl, set_permissions};
use crate::harness::wording::stdout_json;
use crate::harness::{Channel, Supports, World, wait_until};

fn body(key: &str) -> Vec<u8> {
    json!({ "key": key, "to": "+442079460018", "text": key })
        .to_string()
        .into()
}

#[tokio::test(flavor = "multi_thread")]
async fn check_and_run_name_a_conflicting_exchange_or_dead_letter_queue() {
    let world = World::new().await;
    let config = sms(&world);
    replace_exchange(&world, &config.exchange(), ExchangeKind::Topic).await;
    let exchange = format!("declare the exchange {}:", config.exchange());
    for command in ["check", "run"] {
        let ended = world.nuncio(&config, &[command]).await;
        assert_output(
            &ended,
            1,
            &[&exchange, "`broker.exchange`", "`broker.declare = false`"],
        );
    }
    assert!(world.broker.queues().await.is_empty());

    replace_exchange(&world, &config.exchange(), ExchangeKind::Direct).await;
    let (_connection, amqp) = world.broker.channel().await;
    let dead = format!("{}.dead", config.queue("sms"));
    let durable = QueueDeclareOptions::durable();
    amqp.queue_declare(dead.as_str().into(), durable, FieldTable::default())
        .await
        .unwrap();
    for command in ["check", "run"] {
        let ended = world.nuncio(&config, &[command]).await;
        assert_output(
            &ended,
            1,
            &[&dead, "`queue_type`", "`broker.declare = false`"],
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_declaring_any_kind_of_queue_is_consumed_and_a_missing_one_is_critical() {
    let world = World::new().await;
    let mut config = world.config();
    config.declare = false;
    let text = |text: &str| AMQPValue::LongString(text.into());
    let kinds = [
        ("classic", "x-queue-type", text("classic")),
        ("dlx", "x-dead-letter-exchange", text("theirs")),
        ("lazy", "x-queue-mode", text("lazy")),
        ("limited", "x-max-length", 10.into()),
        ("priority", "x-max-priority", 5.into()),
        ("quorum", "x-queue-type", text("quorum")),
        ("single", "x-single-active-consumer", true.into()),
    ];
    let (connection, amqp) = world.broker.channel().await;
    let publisher = Publisher::on_connection(&connection, "").await.unwrap();
    for (name, argument, value) in &kinds {
        config = config.channel(Channel::new(name, AtMostOnce, Supports::Nothing));
        let (queue, mut arguments) = (config.queue(name), FieldTable::default());
        arguments.insert((*argument).into(), value.clone());
        let durable = QueueDeclareOptions::durable();
        amqp.queue_declare(queue.as_str().into(), durable, arguments)
            .await
            .unwrap();
        publisher.publish(&queue, &body(name), None).await.unwrap();
    }
    let mut worker = world.start(&config).await;
    let rows = world.wait_until_terminal(kinds.len()).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    let no_exchange = format!("the exchange {} does not exist", config.exchange());
    let unseen = [&no_exchange, "not tested: bindings", "not measured"];
    assert_output(&world.nuncio(&config, &["check"]).await, 0, &unseen);
    assert_output(
        &world.nuncio(&config, &["list", "--stuck"]).await,
        0,
        &["not measured"],
    );
    let listed = stdout_json(&world.nuncio(&config, &["list", "--stuck", "--json"]).await);
    assert_eq!(
        (&listed["health"], &listed["dead_letters"]),
        (&json!([]), &json!(null))
    );
    assert_eq!(
        listed["dead_letters_not_measured"],
        json!(kinds.map(|kind| kind.0))
    );
    assert_eq!(
        worker
            .metrics()
            .await
            .value("nuncio_dead_letters{channel=\"lazy\"}"),
        None
    );

    world.broker.delete_queue(&config.queue("lazy")).await;
    worker.wait_for_log("cannot consume the queue").await;
    let found = wait_for_findings(&world, &config, "topology_broken", 1).await;
    assert_eq!(
        [&found[0]["level"], &found[0]["channel"]],
        ["critical", "lazy"]
    );
    assert_output(&world.nuncio(&config, &["check"]).await, 1, &["NOT_FOUND"]);
    assert_eq!(world.broker.queues().await.len(), rows.len() - 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_definitions_match_and_lose_nothing_under_a_catch_all_policy() {
    let isolated = IsolatedWorld::new().await;
    let world = &isolated.world;
    let mut config = sms(world);
    config.end = format!("[events]\nexchange = \"{}.events\"\n", config.exchange());
    let definitions = include_str!("../../../../examples/rabbitmq.json")
        .replace("nuncio", &config.exchange())
        .replace("\"/\"", &format!("{:?}", isolated.vhost))
        .replace("1000000", "5");
    let file = world.file(&config).with_extension("json");
    std::fs::write(&file, definitions).unwrap();
    ctl(world, &["set_policy", "all", ".*", r#"{"max-length": 1}"#]).await;
    rabbitmqctl(&["import_definitions", file.to_str().unwrap()]).await;
    let checked = world.nuncio(&config, &["check"]).await;
    assert_output(&checked, 0, &[]);
    assert!(!checked.stdout.contains("yet to create"), "{checked:?}");

    let (connection, amqp) = world.broker.channel().await;
    let publisher = Publisher::on_connection(&connection, &config.exchange())
        .await
        .unwrap();
    let mut confirmed = 0;
    let refusal = wait_until("the queue is full", async || {
        let result = publisher
            .publish("sms", &body(&format!("order-{confirmed}")), None)
            .await;
        confirmed += u32::from(result.is_ok());
        result.err()
    });
    assert!(matches!(refusal.await, PublishError::Refused(_)));
    for _ in 0..confirmed {
        let message = amqp.basic_get(config.queue("sms").into(), BasicGetOptions::default());
        let message = message.await.unwrap().expect("none was dropped");
        message.reject(BasicRejectOptions::default()).await.unwrap();
    }
    let dead = format!("{}.dead", config.queue("sms"));
    wait_until("all are dead letters", async || {
        (world.broker.ready(&dead).await.0 == confirmed).then_some(())
    })
    .await;

    config.declare = false;
    let (user, reader) = add_restricted_user(world, &config).await;
    set_permissions(world, &user, ["^$", "^$", "sms$"]).await;
    let _worker = world.start(&reader).await;
    let redrive = ["redrive", "--channel", "sms", "--limit", "1"];
    assert_output(&world.nuncio(&config, &redrive).await, 0, &["1 rejected"]);
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    delete_user(&user).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn redrive_reports_the_reasons_of_the_messages_that_it_reads() {
    let world = World::new().await;
    let mut config = sms(&world);
    config.channels[0].queue_type = "classic";
    let queue = config.queue("sms");
    ctl(
        &world,
        &[
            "set_policy",
            &queue,
            &format!("^{queue}$"),
            r#"{"max-length": 1}"#,
        ],
    )
    .await;
    let publisher = world.publisher(&config).await;
    let (connection, _) = world.broker.channel().await;
    let expiring = Publisher::on_connection(&connection, &config.exchange())
        .await
        .unwrap();
    let at_once = BasicProperties::default().with_expiration("0".into());
    expiring
        .publish_with("sms", &body("a"), at_once)
        .await
        .unwrap();
    let wait_for_dead = async |count| {
        let dead = format!("{queue}.dead");
        wait_until("they are dead letters", async || {
            (world.broker.ready(&dead).await.0 == count).then_some(())
        })
        .await;
    };
    wait_for_dead(1).await;
    for key in ["b", "c", "d"] {
        publisher.send("sms", key).await;
    }
    wait_for_dead(3).await;
    let line = ["redrive", "--channel", "sms", "--json", "--dry-run"];
    assert_eq!(
        stdout_json(&world.nuncio(&config, &line).await)["reasons"],
        json!({})
    );
    let report = stdout_json(&world.nuncio(&config, &line[..4]).await);
    assert_eq!(report["reasons"], json!({ "expired": 1, "maxlen": 2 }));
}
