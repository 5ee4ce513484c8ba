//! `check` and `run` on a broker that restricts its users.

use lapin::options::BasicGetOptions;
use nuncio::domain::policy::Policy::AtMostOnce;

use super::{IsolatedWorld, add_restricted_user, assert_output, sms};
use crate::harness::rabbitmqctl::{ctl, delete_user, set_permissions};
use crate::harness::{Channel, Supports};

#[tokio::test(flavor = "multi_thread")]
async fn check_tests_each_permission_without_creating_or_delivering_anything() {
    let isolated = IsolatedWorld::new().await;
    let world = &isolated.world;
    let mut config = sms(world);
    config.end = format!("[events]\nexchange = \"{}.events\"\n", config.exchange());
    let (user, restricted) = add_restricted_user(world, &config).await;
    let check = async |patterns: [&str; 3], code, parts: &[&str]| {
        set_permissions(world, &user, patterns).await;
        assert_output(&world.nuncio(&restricted, &["check"]).await, code, parts);
    };
    check(
        ["^$", ".*", ".*"],
        1,
        &[
            "declare the exchange",
            "declare the queue",
            "Grant `configure`",
        ],
    )
    .await;
    check(
        [".*", "dead$", ".*"],
        1,
        &["declare the binding", "publish to the exchange"],
    )
    .await;
    check(["^nuncio"; 3], 0, &["not tested: queue limits"]).await;
    let mut mail = Channel::new("mail", AtMostOnce, Supports::Nothing)
        .setting("from = 'shop@example.org'\nmax_attachments = '1MB'")
        .field("attachments", "{{ attachments }}");
    mail.kind = "email";
    let with_mail = restricted.clone().channel(mail);
    let checked = world.nuncio(&with_mail, &["check"]).await;
    assert_output(&checked, 0, &["not tested: the broker's size limit"]);
    assert!(world.broker.queues().await.is_empty());
    assert!(!ctl(world, &["list_exchanges"]).await.contains("nuncio"));

    world.publisher(&config).await.send("sms", "order-1").await;
    check(
        [".*", ".*", "^$"],
        1,
        &["consume the queue", "Grant `read`"],
    )
    .await;
    check(
        ["events$", "events$", ".*"],
        0,
        &[
            "not tested: bindings",
            "not tested: queue and exchange arguments",
        ],
    )
    .await;
    let (_connection, amqp) = world.broker.channel().await;
    let message = amqp.basic_get(config.queue("sms").into(), BasicGetOptions::default());
    let message = message.await.unwrap().expect("it is still there");
    assert_eq!((message.redelivered, message.message_count), (false, 0));
    delete_user(&user).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_limit_is_named_with_its_remedy() {
    let isolated = IsolatedWorld::new().await;
    let world = &isolated.world;
    ctl(world, &["set_vhost_limits", r#"{"max-queues": 1}"#]).await;
    let config = sms(world);
    let ended = world.nuncio(&config, &["run"]).await;
    assert_output(&ended, 1, &[&config.queue("sms"), "`max-queues`"]);
    assert!(!ended.stderr.contains("delete"), "{ended:?}");
}
