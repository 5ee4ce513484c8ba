//! Responses that match no configured rule.

use nuncio::domain::phase::Phase::{Failed, Parked, Queued, Sending, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;

use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};
use crate::harness::{Channel, Config, Row, Supports, World, recipient};

/// A gateway that returns one ID for each part of a text, and refuses landlines.
fn two_parts(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    let to = request.json()["to"].as_str().unwrap_or_default().to_owned();
    if to == recipient("landline") {
        return Reply::text(200, "ERR 12: no mobile number");
    }
    state.accept("", &to, request.json());
    Reply::text(200, &format!("OK: {},{}", state.accepted.len(), 9248))
}

/// A channel at that gateway, with these response rules.
fn config(world: &World, gateway: &Fake, rules: &str) -> Config {
    config_with(world, gateway, "", rules)
}

fn config_with(world: &World, gateway: &Fake, capabilities: &str, rules: &str) -> Config {
    let mut channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    let url = &gateway.url;
    channel.service = Some(format!(
        "kind = \"http\"\nrequest_timeout = \"3s\"\n{capabilities}\n\
         [providers.sms.send]\nurl = \"{url}send\"\nheaders = {{ Key = \"{{{{ send_key }}}}\" }}\n\
         json = {{ to = \"{{{{ to }}}}\", text = \"{{{{ text }}}}\" }}\n{rules}"
    ));
    world.config().channel(channel)
}

const SINGLE_PART_RULE: &str = "[[providers.sms.send.answers]]
text = '^OK: (?P<id>\\d+)$'
means = \"accepted\"
";

const COMPLETE_RULES: &str = "[[providers.sms.send.answers]]
text = '^OK: (?P<id>\\d+)(,\\d+)*$'
means = \"accepted\"
[[providers.sms.send.answers]]
text = '^ERR 12'
means = \"refused\"
";

#[tokio::test]
async fn an_unclassified_response_parks_the_message_until_a_new_rule_settles_it() {
    let world = World::new().await;
    let gateway = Fake::serve(two_parts).await;
    let wrong = config(&world, &gateway, SINGLE_PART_RULE);
    let mut worker = world.start(&wrong).await;
    let publisher = world.publisher(&wrong).await;
    for key in ["order-1", "order-2", "landline"] {
        publisher.send("sms", key).await;
        let parked = |row: &Row| row.phase == Parked;
        let row = world.wait_for_row("parked", "sms", key, parked).await;
        assert_eq!((row.sends, row.possible_duplicates), (1, 0));
        assert_eq!(row.doubt_cause.as_deref(), Some("unintelligible"));
    }
    assert_eq!(gateway.state().accepted.len(), 2);
    // Logged once, but counted each time.
    assert_eq!(
        world.count_log_lines("no rule matches the response \"OK: 1,9248\""),
        1
    );
    assert_eq!(world.count_log_lines("no rule matches"), 1);
    let metrics = worker.metrics().await;
    assert_eq!(
        metrics.sum("nuncio_unread_answers_total", "provider=\"sms\""),
        3.0
    );
    worker.stop().await;
    let output = world
        .nuncio(&wrong, &["explain", "order-1", "--channel", "sms"])
        .await;
    assert!(
        output.stdout.contains("HTTP 200\n  OK: 1,9248\n"),
        "{}",
        output.stdout
    );

    let fixed = config(&world, &gateway, COMPLETE_RULES);
    let worker = world.start(&fixed).await;
    let is_final = |row: &Row| row.phase.is_final();
    for (key, id) in [("order-1", "1"), ("order-2", "2")] {
        let row = world.wait_for_row("settled", "sms", key, is_final).await;
        assert_eq!((row.phase, row.sends), (Sent, 1));
        assert_eq!(row.provider_id.as_deref(), Some(id));
    }
    let refused = world
        .wait_for_row("settled", "sms", "landline", is_final)
        .await;
    assert_eq!((refused.phase, refused.sends), (Failed, 1));
    let details = crate::harness::ledger::open(&world, 1)
        .rows_by_id(vec![refused.id])
        .await
        .unwrap();
    assert_eq!(details[0].reason.as_deref(), Some("refused"));
    assert_eq!(details[0].error_code.as_deref(), Some("http_200"));
    assert_eq!(gateway.state().accepted.len(), 2);
    worker.stop().await;
}

/// A gateway that is busy for the first request with each idempotency key, and accepts the second.
fn busy_at_first(state: &mut ServiceState, seen: &FakeRequest) -> Reply {
    let request = seen.json();
    if state.busy.insert(seen.header("key").to_owned()) {
        return Reply::text(200, &format!("ERR 12: busy: {}", request["text"]));
    }
    let to = request["to"].as_str().unwrap_or_default();
    state.accept(seen.header("key"), to, request.clone());
    Reply::text(200, &format!("OK: {},9248", state.accepted.len()))
}

#[tokio::test]
async fn a_replays_acceptance_settles_the_row_but_an_earlier_refusal_does_not() {
    let world = World::new().await;
    let gateway = Fake::serve(busy_at_first).await;
    let dedupes = "dedupe = { kind = \"replay\", window = \"24h\" }";
    let wrong = config_with(&world, &gateway, dedupes, SINGLE_PART_RULE);
    let worker = world.start(&wrong).await;
    world.publisher(&wrong).await.send("sms", "order-1").await;
    let parked = |row: &Row| row.phase == Parked;
    let row = world.wait_for_row("parked", "sms", "order-1", parked).await;
    assert_eq!((row.sends, row.possible_duplicates), (1, 0));
    worker.stop().await;
    assert_eq!(world.count_log_lines("content of order-1"), 0);

    let refusals = "[[providers.sms.send.answers]]\ntext = '^ERR 12'\nmeans = \"refused\"\n";
    let partly_fixed = config_with(
        &world,
        &gateway,
        dedupes,
        &format!("{SINGLE_PART_RULE}{refusals}"),
    );
    let pass = world.reconcile(&partly_fixed, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    assert_eq!(world.row("sms", "order-1").await.phase, Parked);

    let fixed = config_with(&world, &gateway, dedupes, COMPLETE_RULES);
    let pass = world.reconcile(&fixed, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    let row = world.row("sms", "order-1").await;
    assert_eq!((row.phase, row.provider_id.as_deref()), (Sent, Some("1")));
    assert_eq!(gateway.state().accepted.len(), 1);
}

#[tokio::test]
async fn a_stored_refusal_is_not_applied_while_a_replay_may_be_in_flight() {
    let world = World::new().await;
    let gateway = Fake::serve(two_parts).await;
    let wrong = config(&world, &gateway, SINGLE_PART_RULE);
    let worker = world.start(&wrong).await;
    world.publisher(&wrong).await.send("sms", "landline").await;
    let parked = |row: &Row| row.phase == Parked;
    world
        .wait_for_row("parked", "sms", "landline", parked)
        .await;
    worker.stop().await;
    let change = async |change: &'static str| {
        let done = sqlx::query(change).execute(&world.database.pool).await;
        done.expect("the ledger can be written");
    };
    let fixed = config(&world, &gateway, COMPLETE_RULES);
    change("update entry set phase = 'sending', parked_at = null, due_at = now() + interval '1 h'")
        .await;
    let pass = world.reconcile(&fixed, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    assert_eq!(world.row("sms", "landline").await.phase, Sending);

    change("update entry set phase = 'parked', parked_at = now(), due_at = null").await;
    let pass = world.reconcile(&fixed, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    assert_eq!(world.row("sms", "landline").await.phase, Failed);
}

#[tokio::test]
async fn a_stored_account_fault_of_a_replay_ends_doubt_only_if_the_original_got_one_too() {
    let world = World::new().await;
    let gateway = Fake::serve(two_parts).await;
    let dedupes = "dedupe = { kind = \"replay\", window = \"24h\" }";
    let wrong = config_with(&world, &gateway, dedupes, SINGLE_PART_RULE);
    let worker = world.start(&wrong).await;
    let publisher = world.publisher(&wrong).await;
    let no_credit = || Fault::Refuse(Reply::text(200, "ERR 12: no credit"));
    for (key, original) in [("accepted", Fault::LoseResponse), ("refused", no_credit())] {
        gateway.inject(original);
        gateway.inject(no_credit());
        publisher.send("sms", key).await;
        let parked = |row: &Row| row.phase == Parked;
        world.wait_for_row("parked", "sms", key, parked).await;
    }
    worker.stop().await;

    let rule = "[[providers.sms.send.answers]]\ntext = '^ERR 12'\nmeans = \"account\"\n";
    let fixed = config_with(
        &world,
        &gateway,
        dedupes,
        &format!("{SINGLE_PART_RULE}{rule}"),
    );
    let pass = world.reconcile(&fixed, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    assert_eq!(world.row("sms", "accepted").await.phase, Parked);
    assert_eq!(world.row("sms", "refused").await.phase, Queued);
}
