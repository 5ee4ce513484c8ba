//! What applications, providers and operators have written is shown as they wrote it.

use super::rows::{Parked, park};
use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::{World, execute};

#[tokio::test]
async fn backticks_in_keys_reasons_and_responses_are_not_formatted() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let id = park(&world, "timeout", &[Parked::new("`quoted`")]).await[0];
    execute(
        &world,
        "update entry set phase = 'failed', settled_at = now(), parked_at = null, doubt_since = null, doubt_cause = null,
            doubt_generation = null, checks = 0, last_text = 'no `quoted` sender';
         insert into history (notification_id, attempt, actor, event, detail)
         select id, 1, 'ann', 'person', 'see `quoted`' from entry",
    )
    .await;
    let pause = Vec::from_iter("pause --channel sms --reason `quoted` --by ann --yes".split(' '));
    assert_eq!(world.nuncio(&config, &pause).await.code, Some(0));

    let cookie = console.log_in("annann").await;
    for path in [
        "/",
        "/channels/sms",
        "/decisions",
        "/list?phase=any",
        "/list?phase=failed",
        "/list?%60quoted%60=1",
        "/find?q=%60quoted%60-unknown",
        &format!("/notifications/{id}"),
    ] {
        let html = console.get(path, &[("cookie", &cookie)]).await.text;
        assert!(
            html.contains("`quoted`") && !html.contains("<code>quoted"),
            "{path}: {html}"
        );
    }
    process.stop().await;
}
