//! Resending failed notifications from the console.

use nuncio::domain::phase::Phase;
use nuncio::simulation::sandbox::Fault;

use super::{ConsoleClient, address, config, token_config};
use crate::harness::{World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn failed_notifications_are_resent_singly_and_in_bulk_after_a_warning() {
    let world = World::new().await;
    let mut config = config(&world, &token_config("ann", "act"));
    config.channels[0].max_sends = 1;
    let publisher = world.publisher(&config).await;
    let keys = ["a", "b", "c", "expired"];
    let faults = keys.map(|key| (World::reference("sms", key), vec![Fault::Refuse503]));
    world.sandbox.script(faults).await;
    for key in keys {
        publisher.send("sms", key).await;
    }
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    world.wait_until_terminal(4).await;
    sqlx::query("update entry set expires_at = now() where key = 'expired'")
        .execute(&world.database.pool)
        .await
        .expect("the update succeeds");
    let console = ConsoleClient::new(address(&mut worker).await);
    let cookie = console.log_in("annann").await;
    let ann = [("cookie", &*cookie)];

    let path = format!("/notifications/{}", world.row("sms", "a").await.id);
    let page = console.get(&path, &ann).await;
    assert!(page.text.contains("may have resent"), "{}", page.text);
    let resend = [
        ("form", page.csrf_token()),
        ("decision", "resend"),
        ("reason", "fixed"),
    ];
    let one = [&resend[..], &[("attempt", "1")]].concat();
    for status in [303, 409] {
        assert_eq!(
            console
                .post(&format!("{path}/decide"), &ann, &one)
                .await
                .status,
            status
        );
    }

    let all = [&resend[..], &[("channel", "sms"), ("phase", "failed")]].concat();
    let plan = console.post("/decisions", &ann, &all).await;
    assert!(plan.text.contains("may have resent"), "{}", plan.text);
    let confirmation = [("form", page.csrf_token()), ("expect", "2")];
    let confirmed = console.post("/decisions/1", &ann, &confirmation).await;
    assert_eq!(confirmed.status, 303, "{}", confirmed.text);
    wait_until("all three are sent", async || {
        (world.sandbox.summary().await["sent"] == 3).then_some(())
    })
    .await;
    for row in world.wait_until_terminal(4).await {
        let expected = match &*row.key {
            "expired" => (Phase::Failed, 1),
            _ => (Phase::Sent, 2),
        };
        assert_eq!((row.phase, row.generation), expected, "{row:#?}");
    }
}
