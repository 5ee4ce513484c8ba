//! A message fails over only if its earlier attempts certainly had no effect, or the copy is counted. Both providers
//! count what they send.

use std::collections::BTreeMap;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings};

use super::breaker::{always, keys, make_available, make_unavailable, wait_for_breaker};
use crate::harness::{Audit, Channel, Config, Row, Sandbox, Supports, World, wait_until};

/// A retry delay longer than any test, so a message that waits for a retry fails the test.
const NO_RETRY: &str = "retry = { first = \"10m\", longest = \"10m\" }";

/// Two channels, one of each policy, with the world's sandbox first and `spare` second.
fn config(world: &World, spare: &Sandbox, supports: Supports, retry: &str) -> Config {
    let channel = |name: &str, policy: Policy| {
        Channel::new(name, policy, supports)
            .timeouts("5s", "15s")
            .setting(retry)
            .fallback(&format!("{name}-spare"), spare.address)
    };
    let config = world.config();
    let config = config.channel(channel("once", AtMostOnce));
    config.channel(channel("again", AtLeastOnce))
}

pub(super) async fn audit(world: &World, config: &Config, spare: &Sandbox) {
    let audit = Audit {
        sent_elsewhere: spare.counts().await,
        ..Audit::default()
    };
    world.audit_with(config, &audit).await;
}

pub(super) async fn sent(sandbox: &Sandbox) -> u64 {
    let counts: BTreeMap<String, u64> = sandbox.counts().await;
    counts.values().sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_definite_rejection_fails_over_immediately_under_a_new_key() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let config = config(&world, &spare, Supports::Replay, NO_RETRY);
    let publisher = world.publisher(&config).await;
    world.sandbox.plan(always(Fault::Refuse503)).await;
    let worker = world.start(&config).await;
    publisher.send("once", "a").await;
    publisher.send("again", "b").await;
    for row in world.wait_until_terminal(2).await {
        let spare = format!("{}-spare", row.channel);
        assert_eq!((row.phase, row.provider), (Phase::Sent, spare));
        assert_eq!(
            (row.generation, row.sends, row.possible_duplicates),
            (2, 2, 0)
        );
        let history = world.history(&row.channel, &row.key).await;
        insta::allow_duplicates! {
        insta::assert_snapshot!(history[0].detail.replace(&row.channel, "CHANNEL"), @r#"CHANNEL: not sent, the provider did not process it: HTTP 503: {"code":"unavailable","status":"refused"}; next provider: CHANNEL-spare, under a new key"#);
        }
    }
    assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (0, 2));
    worker.stop().await;
    audit(&world, &config, &spare).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_waits_for_the_only_provider_that_can_render_it() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let channel = Channel::new("once", AtMostOnce, Supports::Nothing)
        .fallback("spare", spare.address)
        .field("shop", "at {{ metadata.shop }}");
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    make_unavailable(&world, "spare").await;
    let mut worker = world.start(&config).await;
    wait_for_breaker(&mut worker, "account_refused").await;
    publisher.send("once", "without a shop").await;
    let queued = |row: &Row| row.phase == Phase::Queued && row.attempt > 0;
    let key = "without a shop";
    world.wait_for_row("waiting", "once", key, queued).await;
    make_available(&world).await;
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, &*row.provider), (Phase::Sent, "spare"));
    assert_eq!(row.sends, 1);
    worker.stop().await;
    audit(&world, &config, &spare).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_unknown_outcome_only_a_counted_resend_goes_to_the_spare() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let config = config(&world, &spare, Supports::Nothing, "");
    let publisher = world.publisher(&config).await;
    // Accepted without a response.
    let doubt = || vec![Fault::Hang];
    let references = [("once", "a"), ("again", "b")].map(|(c, k)| World::reference(c, k));
    world
        .sandbox
        .script(references.map(|reference| (reference, doubt())))
        .await;
    let worker = world.start(&config).await;
    publisher.send("once", "a").await;
    publisher.send("again", "b").await;
    let rows = world.wait_until_terminal(2).await;
    let [again, once] = &rows[..] else {
        panic!("{rows:#?}");
    };
    assert_eq!(
        (once.phase, once.provider.as_str()),
        (Phase::Parked, "once")
    );
    assert_eq!(
        (again.phase, again.provider.as_str()),
        (Phase::Sent, "again-spare")
    );
    assert_eq!((again.generation, again.possible_duplicates), (2, 1));
    assert_eq!(spare.summary().await["requests"], 1);
    assert_eq!(sent(&world.sandbox).await, 2);
    worker.stop().await;
    audit(&world, &config, &spare).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unavailable_provider_is_skipped_by_new_messages_and_by_counted_resends() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let config = config(&world, &spare, Supports::Nothing, NO_RETRY);
    let publisher = world.publisher(&config).await;
    let reference = World::reference("again", "doubtful");
    world
        .sandbox
        .script([(reference, vec![Fault::CutAfterAccept])])
        .await;
    let mut worker = world.start_with_roles(&config, "worker").await;
    publisher.send("again", "doubtful").await;
    world
        .wait_for_row("in doubt", "again", "doubtful", |r| r.doubt_cause.is_some())
        .await;
    make_unavailable(&world, "again").await;
    wait_for_breaker(&mut worker, "account_refused").await;
    let resolver = world.start_with_roles(&config, "resolver").await;
    world.advance_time(std::time::Duration::from_hours(1)).await;
    publisher.send_all(keys("again", 20)).await;
    world.wait_until_terminal(21).await;
    assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (1, 21));
    worker.stop().await;
    resolver.stop().await;
    audit(&world, &config, &spare).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn traffic_returns_to_the_preferred_provider_after_a_successful_probe() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let config = config(&world, &spare, Supports::Replay, NO_RETRY);
    let publisher = world.publisher(&config).await;
    world.sandbox.plan(always(Fault::Forbidden)).await;
    let mut worker = world.start(&config).await;
    publisher.send_all(keys("once", 10)).await;
    worker
        .wait_for_log("the provider refuses the account")
        .await;
    world.wait_until_terminal(10).await;
    assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (0, 10));
    world.sandbox.plan(FaultPlan::default()).await;
    let mut number = 0;
    wait_until("traffic returns to the first provider", async || {
        number += 1;
        publisher.send("once", &format!("later {number}")).await;
        (sent(&world.sandbox).await >= 3).then_some(())
    })
    .await;
    world.wait_until_terminal(10 + number).await;
    worker.stop().await;
    audit(&world, &config, &spare).await;
}
