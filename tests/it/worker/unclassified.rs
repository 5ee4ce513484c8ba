//! Answers that no rule of the configuration fits.

use nuncio::domain::phase::Phase::{Failed, Parked, Queued, Sending, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;

use crate::harness::{Channel, Config, Gives, Row, World, recipient};
use crate::providers::fake::{Book, Fake, Fault, Reply, Seen};

/// A gateway that accepts everything, and names each part of a text.
fn two_parts(book: &mut Book, seen: &Seen) -> Reply {
    let to = seen.json()["to"].as_str().unwrap_or_default().to_owned();
    if to == recipient("landline") {
        return Reply::text(200, "ERR 12: no mobile number");
    }
    book.take("", &to, seen.json());
    Reply::text(200, &format!("OK: {},{}", book.taken.len(), 9248))
}

/// That gateway as the configuration describes it, with rules of its own.
fn config(world: &World, gateway: &Fake, rules: &str) -> Config {
    described(world, gateway, "", rules)
}

fn described(world: &World, gateway: &Fake, promises: &str, rules: &str) -> Config {
    let mut channel = Channel::new("sms", AtLeastOnce, Gives::Nothing);
    let url = &gateway.url;
    channel.service = Some(format!(
        "kind = \"http\"\nrequest_timeout = \"3s\"\n{promises}\n\
         [providers.sms.send]\nurl = \"{url}send\"\nheaders = {{ Key = \"{{{{ send_key }}}}\" }}\n\
         json = {{ to = \"{{{{ to }}}}\", text = \"{{{{ text }}}}\" }}\n{rules}"
    ));
    world.config().channel(channel)
}

const FOR_ONE_PART: &str = "[[providers.sms.send.answers]]
text = '^OK: (?P<id>\\d+)$'
means = \"accepted\"
";

const MENDED: &str = "[[providers.sms.send.answers]]
text = '^OK: (?P<id>\\d+)(,\\d+)*$'
means = \"accepted\"
[[providers.sms.send.answers]]
text = '^ERR 12'
means = \"refused\"
";

#[tokio::test]
async fn what_no_rule_fits_goes_out_once_and_is_settled_by_the_rule_that_was_missing() {
    let world = World::new().await;
    let gateway = Fake::serve(two_parts).await;
    let wrong = config(&world, &gateway, FOR_ONE_PART);
    let mut worker = world.start(&wrong).await;
    let publisher = world.publisher(&wrong).await;
    for key in ["order-1", "order-2", "landline"] {
        publisher.send("sms", key).await;
        let parked = |row: &Row| row.phase == Parked;
        let row = world.row_when("parked", "sms", key, parked).await;
        assert_eq!((row.sends, row.possible_duplicates), (1, 0));
        assert_eq!(row.doubt_cause.as_deref(), Some("unintelligible"));
    }
    assert_eq!(gateway.book().taken.len(), 2);
    // Said once, and counted each time.
    assert_eq!(world.said("no rule matches the response \"OK: 1,9248\""), 1);
    assert_eq!(world.said("no rule matches"), 1);
    let counted = worker.metrics().await;
    assert_eq!(
        counted.sum("nuncio_unread_answers_total", "provider=\"sms\""),
        3.0
    );
    worker.stop().await;
    let told = world
        .nuncio(&wrong, &["explain", "order-1", "--channel", "sms"])
        .await;
    assert!(
        told.stdout.contains("HTTP 200\n  OK: 1,9248\n"),
        "{}",
        told.stdout
    );

    let mended = config(&world, &gateway, MENDED);
    let worker = world.start(&mended).await;
    let rests = |row: &Row| row.phase.is_final();
    for (key, id) in [("order-1", "1"), ("order-2", "2")] {
        let row = world.row_when("settled", "sms", key, rests).await;
        assert_eq!((row.phase, row.sends), (Sent, 1));
        assert_eq!(row.provider_id.as_deref(), Some(id));
    }
    let refused = world.row_when("settled", "sms", "landline", rests).await;
    assert_eq!((refused.phase, refused.sends), (Failed, 1));
    let explained = crate::ledger::open(&world, 1)
        .rows_by_id(vec![refused.id])
        .await
        .unwrap();
    assert_eq!(explained[0].reason.as_deref(), Some("refused"));
    assert_eq!(explained[0].error_code.as_deref(), Some("http_200"));
    assert_eq!(gateway.book().taken.len(), 2);
    worker.stop().await;
}

/// A gateway that knows its keys, is busy at first, and then takes it.
fn busy_at_first(book: &mut Book, seen: &Seen) -> Reply {
    let request = seen.json();
    if book.busy.insert(seen.header("key").to_owned()) {
        return Reply::text(200, &format!("ERR 12: busy: {}", request["text"]));
    }
    let to = request["to"].as_str().unwrap_or_default();
    book.take(seen.header("key"), to, request.clone());
    Reply::text(200, &format!("OK: {},9248", book.taken.len()))
}

#[tokio::test]
async fn a_refusal_from_before_a_repeat_settles_nothing_and_the_repeats_acceptance_does() {
    let world = World::new().await;
    let gateway = Fake::serve(busy_at_first).await;
    let dedupes = "dedupe = { kind = \"replay\", window = \"24h\" }";
    let wrong = described(&world, &gateway, dedupes, FOR_ONE_PART);
    let worker = world.start(&wrong).await;
    world.publisher(&wrong).await.send("sms", "order-1").await;
    let parked = |row: &Row| row.phase == Parked;
    let row = world.row_when("parked", "sms", "order-1", parked).await;
    assert_eq!((row.sends, row.possible_duplicates), (1, 0));
    worker.stop().await;
    assert_eq!(world.said("content of order-1"), 0);

    let refusals = "[[providers.sms.send.answers]]\ntext = '^ERR 12'\nmeans = \"refused\"\n";
    let half = described(
        &world,
        &gateway,
        dedupes,
        &format!("{FOR_ONE_PART}{refusals}"),
    );
    let pass = world.reconcile(&half, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    assert_eq!(world.row("sms", "order-1").await.phase, Parked);

    let mended = described(&world, &gateway, dedupes, MENDED);
    let pass = world.reconcile(&mended, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    let row = world.row("sms", "order-1").await;
    assert_eq!((row.phase, row.provider_id.as_deref()), (Sent, Some("1")));
    assert_eq!(gateway.book().taken.len(), 1);
}

#[tokio::test]
async fn a_kept_refusal_waits_while_a_resolver_may_be_repeating_the_request() {
    let world = World::new().await;
    let gateway = Fake::serve(two_parts).await;
    let wrong = config(&world, &gateway, FOR_ONE_PART);
    let worker = world.start(&wrong).await;
    world.publisher(&wrong).await.send("sms", "landline").await;
    let parked = |row: &Row| row.phase == Parked;
    world.row_when("parked", "sms", "landline", parked).await;
    worker.stop().await;
    let change = async |change: &'static str| {
        let done = sqlx::query(change).execute(&world.database.pool).await;
        done.expect("the ledger can be written");
    };
    let mended = config(&world, &gateway, MENDED);
    change("update entry set phase = 'sending', parked_at = null, due_at = now() + interval '1 h'")
        .await;
    let pass = world.reconcile(&mended, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    assert_eq!(world.row("sms", "landline").await.phase, Sending);

    change("update entry set phase = 'parked', parked_at = now(), due_at = null").await;
    let pass = world.reconcile(&mended, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    assert_eq!(world.row("sms", "landline").await.phase, Failed);
}

#[tokio::test]
async fn a_stored_account_fault_of_a_replay_ends_doubt_only_if_the_original_got_one_too() {
    let world = World::new().await;
    let gateway = Fake::serve(two_parts).await;
    let dedupes = "dedupe = { kind = \"replay\", window = \"24h\" }";
    let wrong = described(&world, &gateway, dedupes, FOR_ONE_PART);
    let worker = world.start(&wrong).await;
    let publisher = world.publisher(&wrong).await;
    let no_credit = || Fault::Refuse(Reply::text(200, "ERR 12: no credit"));
    for (key, original) in [("accepted", Fault::LoseAnswer), ("refused", no_credit())] {
        gateway.next(original);
        gateway.next(no_credit());
        publisher.send("sms", key).await;
        let parked = |row: &Row| row.phase == Parked;
        world.row_when("parked", "sms", key, parked).await;
    }
    worker.stop().await;

    let rule = "[[providers.sms.send.answers]]\ntext = '^ERR 12'\nmeans = \"account\"\n";
    let mended = described(&world, &gateway, dedupes, &format!("{FOR_ONE_PART}{rule}"));
    let pass = world.reconcile(&mended, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stderr);
    assert_eq!(world.row("sms", "accepted").await.phase, Parked);
    assert_eq!(world.row("sms", "refused").await.phase, Queued);
}
