//! Another provider only when the earlier attempts certainly had no effect: the counts of both say so.

use std::collections::BTreeMap;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings};

use super::breaker::{always, close, keys, knows, open};
use crate::harness::{Audit, Channel, Config, Gives, Row, Sandbox, World, wait_until};

/// Longer than any test: who waits for another try has waited in vain.
const NO_RETRY: &str = "retry = { first = \"10m\", longest = \"10m\" }";

/// Two channels, one of each policy, with the world's sandbox first and `spare` second.
fn config(world: &World, spare: &Sandbox, gives: Gives, retry: &str) -> Config {
    let channel = |name: &str, policy: Policy| {
        Channel::new(name, policy, gives)
            .times("5s", "15s")
            .line(retry)
            .then(&format!("{name}-spare"), spare.address)
    };
    let config = world.config();
    let config = config.channel(channel("once", AtMostOnce));
    config.channel(channel("again", AtLeastOnce))
}

async fn audit(world: &World, config: &Config, spare: &Sandbox) {
    let audit = Audit {
        sent_elsewhere: spare.counts().await,
        ..Audit::default()
    };
    world.audit_with(config, &audit).await;
}

async fn sent(sandbox: &Sandbox) -> u64 {
    let counts: BTreeMap<String, u64> = sandbox.counts().await;
    counts.values().sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certain_no_goes_to_the_next_provider_at_once_and_under_a_new_key() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let config = config(&world, &spare, Gives::Replay, NO_RETRY);
    let publisher = world.publisher(&config).await;
    world.sandbox.plan(always(Fault::Refuse503)).await;
    let worker = world.start(&config).await;
    publisher.send("once", "a").await;
    publisher.send("again", "b").await;
    for row in world.rest(2).await {
        let spare = format!("{}-spare", row.channel);
        assert_eq!((row.phase, row.provider), (Phase::Sent, spare));
        assert_eq!(
            (row.generation, row.sends, row.possible_duplicates),
            (2, 2, 0)
        );
        let told = world.history(&row.channel, &row.key).await;
        insta::allow_duplicates! {
        insta::assert_snapshot!(told[0].detail.replace(&row.channel, "CHANNEL"), @r#"CHANNEL: not sent, the provider did not process it: HTTP 503: {"code":"unavailable","status":"refused"}; next provider: CHANNEL-spare, under a new key"#);
        }
    }
    assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (0, 2));
    worker.stop().await;
    audit(&world, &config, &spare).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_only_one_of_the_providers_has_a_form_for_waits_for_that_one() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let channel = Channel::new("once", AtMostOnce, Gives::Nothing)
        .then("spare", spare.address)
        .field("shop", "at {{ metadata.shop }}");
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    close(&world, "spare").await;
    let mut worker = world.start(&config).await;
    knows(&mut worker, "account_refused").await;
    publisher.send("once", "without a shop").await;
    let waits = |row: &Row| row.phase == Phase::Queued && row.attempt > 0;
    let key = "without a shop";
    world.row_when("waits", "once", key, waits).await;
    open(&world).await;
    let row = &world.rest(1).await[0];
    assert_eq!((row.phase, &*row.provider), (Phase::Sent, "spare"));
    assert_eq!(row.sends, 1);
    worker.stop().await;
    audit(&world, &config, &spare).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_outcome_never_goes_to_another_provider_whatever_the_policy() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let config = config(&world, &spare, Gives::Nothing, "");
    let publisher = world.publisher(&config).await;
    // Accepted and no answer; and then a certain no, which says nothing about the first.
    let doubt = || vec![Fault::Hang, Fault::Refuse503];
    let references = [("once", "a"), ("again", "b")].map(|(c, k)| World::reference(c, k));
    world
        .sandbox
        .script(references.map(|reference| (reference, doubt())))
        .await;
    let worker = world.start(&config).await;
    publisher.send("once", "a").await;
    publisher.send("again", "b").await;
    let rows = world.rest(2).await;
    let [again, once] = &rows[..] else {
        panic!("{rows:#?}");
    };
    assert_eq!(
        (once.phase, once.provider.as_str()),
        (Phase::Parked, "once")
    );
    assert_eq!(
        (again.phase, again.provider.as_str()),
        (Phase::Sent, "again")
    );
    assert_eq!((once.sends, again.sends), (1, 3));
    assert_eq!(spare.summary().await["requests"], 0);
    assert_eq!(sent(&world.sandbox).await, 3);
    worker.stop().await;
    audit(&world, &config, &spare).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_provider_is_passed_over_but_by_what_is_in_doubt_about_it() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let config = config(&world, &spare, Gives::Nothing, NO_RETRY);
    let publisher = world.publisher(&config).await;
    let doubtful = World::reference("again", "doubtful");
    world
        .sandbox
        .script([(doubtful, vec![Fault::CutAfterAccept])])
        .await;
    let mut worker = world.start_as(&config, "worker").await;
    publisher.send("again", "doubtful").await;
    world
        .row_when("in doubt", "again", "doubtful", |r| r.doubt_cause.is_some())
        .await;
    close(&world, "again").await;
    knows(&mut worker, "account_refused").await;
    let resolver = world.start_as(&config, "resolver").await;
    world.let_pass(std::time::Duration::from_secs(3600)).await;
    world
        .row_when("to be sent again", "again", "doubtful", |row| {
            row.phase == Phase::Queued
        })
        .await;
    publisher.send_all(keys("again", 20)).await;
    wait_until("the others are sent", async || {
        (sent(&spare).await == 20).then_some(())
    })
    .await;
    let waits = world.row("again", "doubtful").await;
    assert_eq!(
        (waits.phase, waits.provider.as_str()),
        (Phase::Queued, "again")
    );
    open(&world).await;
    let sent_again = world
        .row_when("sent", "again", "doubtful", |row| row.phase == Phase::Sent)
        .await;
    assert_eq!(sent_again.provider, "again");
    assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (2, 20));
    worker.stop().await;
    resolver.stop().await;
    audit(&world, &config, &spare).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_preferred_provider_gets_the_messages_again_once_a_probe_was_taken() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let config = config(&world, &spare, Gives::Replay, NO_RETRY);
    let publisher = world.publisher(&config).await;
    world.sandbox.plan(always(Fault::Forbidden)).await;
    let mut worker = world.start(&config).await;
    publisher.send_all(keys("once", 10)).await;
    worker.says("the provider refuses the account").await;
    world.rest(10).await;
    assert_eq!((sent(&world.sandbox).await, sent(&spare).await), (0, 10));
    world.sandbox.plan(FaultPlan::default()).await;
    let mut number = 0;
    wait_until("messages go to the first again", async || {
        number += 1;
        publisher.send("once", &format!("later {number}")).await;
        (sent(&world.sandbox).await >= 3).then_some(())
    })
    .await;
    world.rest(10 + number).await;
    worker.stop().await;
    audit(&world, &config, &spare).await;
}
