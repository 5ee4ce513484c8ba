//! Notifications for which a changed configuration can build no request.

use nuncio::domain::phase::Phase::{Queued, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::{Channel, Gives, World, body};

const KEY: &str = "order-1";

#[tokio::test]
async fn what_has_no_form_any_more_says_so_once_and_is_on_the_list_until_it_has() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Gives::Replay)
        .line("retry = { first = \"100ms\", longest = \"100ms\" }");
    let config = world.config().channel(channel.clone());
    let worker = world.start(&config).await;
    let mut message = body("sms", KEY);
    message["send_at"] = "2126-01-31T09:00:00Z".into();
    world.publisher(&config).await.json("sms", &message).await;
    world
        .row_when("queued", "sms", KEY, |row| row.phase == Queued)
        .await;
    worker.stop().await;
    sqlx::query("update entry set due_at = now()")
        .execute(&world.database.pool)
        .await
        .expect("the ledger can be written");

    let changed = channel.field("priority", "p{{ metadata.priority }}");
    let changed = world.config().channel(changed);
    let worker = world.start(&changed).await;
    let many = "three tries more";
    let tried = world.row_when(many, "sms", KEY, |row| row.attempt > 3);
    let tried = tried.await.attempt;
    worker.stop().await;
    let lines = world.history("sms", KEY).await;
    assert_eq!(lines.len(), 1, "{lines:#?}");
    let story = world.nuncio(&changed, &["explain", KEY]).await.stdout;
    let said = story
        .lines()
        .find(|line| line.contains("no request can be built"));
    let said = said.unwrap_or_else(|| panic!("{story}"));
    assert!(said.contains("attempt 1 "), "{story}");
    assert!(said.contains(" times, last at "), "{tried}: {story}");
    for command in [&["list"][..], &["list", "--stuck"]] {
        let list = world.nuncio(&changed, command).await.stdout;
        assert!(
            list.contains("No request can be built") && list.contains(KEY),
            "{list}"
        );
    }

    let worker = world.start(&config).await;
    let sent = world.rest(1).await;
    assert_eq!((sent[0].phase, sent[0].sends), (Sent, 1));
    worker.stop().await;
    let list = world.nuncio(&config, &["list", "--stuck"]).await.stdout;
    assert_eq!(list, "Nothing is stuck.\n");
    world.audit(&config).await;
}
