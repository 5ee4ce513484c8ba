//! Codes at a channel's only provider: the quick resend, early probes, and what a fault costs.

use nuncio::domain::evidence::receipt::Delivery::{Delivered, Undelivered};
use nuncio::domain::evidence::receipt::ReceiptScope;
use nuncio::domain::phase::Phase::{Parked, Queued, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::domain::request::RequestOutcome::Accepted;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::breaker::always;
use super::delivery_resends::Shop;
use super::routes::{american, ledger, message, send};
use crate::harness::{Channel, Supports, World, execute, wait_until};

const CODES: &str = "latest_only = true\nexpires_after = \"1h\"";

#[tokio::test(flavor = "multi_thread")]
async fn an_error_response_gets_a_quick_resend_beyond_the_limit_of_duplicates() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).setting(
        "resend = { after_error = \"100ms\", first = \"1h\" }\nmax_possible_duplicates = 1",
    );
    let config = world.config().channel(channel);
    world.sandbox.plan(always(Fault::Fail500)).await;
    let _worker = world.start(&config).await;
    world
        .publisher(&config)
        .await
        .json("sms", &message("k", &american(0)))
        .await;
    let skip_the_wait =
        "update entry set due_at = now(), doubt_since = doubt_since - interval '1 h',
            last_request_at = last_request_at - interval '1 h'
        where possible_duplicates = 1 and due_at > now() + interval '30 min'";
    wait_until("it waits for the scheduled resend", async || {
        let mut transaction = world.database.pool.begin().await.unwrap();
        let skipped = sqlx::query(skip_the_wait)
            .execute(&mut *transaction)
            .await
            .unwrap();
        (skipped.rows_affected() == 1).then_some(())?;
        let age =
            sqlx::query("update provider_request set recorded_at = recorded_at - interval '1 h'");
        age.execute(&mut *transaction).await.unwrap();
        transaction.commit().await.ok()
    })
    .await;
    let row = world
        .wait_for_row("is parked", "sms", "k", |row| row.phase == Parked)
        .await;
    assert_eq!((row.sends, row.possible_duplicates), (3, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_credit_the_newest_code_probes_for_free_and_its_delivery_releases_the_others() {
    let mut shop = Shop::without_spare(&format!("{CODES}\nbudget = \"100/d\"")).await;
    let publisher = shop.world.publisher(&shop.config).await;
    shop.send("lost", &american(0)).await;
    shop.worker.stop().await;
    execute(&shop.world, "update budget_usage set used = used + 10").await;
    shop.worker = shop.world.start_with_roles(&shop.config, "resolver").await;
    for _ in 0..2 {
        shop.report_about("lost", 0, Undelivered, ReceiptScope::Account)
            .await;
    }
    let world = &shop.world;
    let used = sqlx::query_scalar::<_, i64>("select used from budget_usage");
    assert_eq!(used.fetch_one(&world.database.pool).await.unwrap(), 10);

    // No probe is due until both are stored.
    execute(world, "update closed_provider set probed_at = now() + interval '1 h', opens_at = now() + interval '1 h'").await;
    let mut worker = world.start(&shop.config).await;
    worker.wait_for_log("channel paused").await;
    // A probe comes due with no code to make it.
    for (change, paused) in [
        (
            "update closed_provider set probed_at = null, closed_since = now() - interval '1 h'",
            0.0,
        ),
        (
            "update closed_provider set probed_at = now() + interval '1 h'",
            1.0,
        ),
    ] {
        execute(world, change).await;
        wait_until("the consumer has seen it", async || {
            (worker.metrics().await.sum("nuncio_channel_paused", "") == paused).then_some(())
        })
        .await;
    }
    for (index, key) in (1..).zip(["older", "newest"]) {
        publisher.json("sms", &message(key, &american(index))).await;
        world
            .wait_for_row("waits", "sms", key, |row| row.phase == Queued)
            .await;
    }
    // After this probe, the next is a minute away.
    execute(
        world,
        "update closed_provider set probed_at = null, closed_since = now() - interval '1 h'",
    )
    .await;
    world
        .wait_for_row("probes", "sms", "newest", |row| row.phase == Sent)
        .await;
    assert_ne!(world.row("sms", "older").await.phase, Sent);
    assert_eq!(
        ledger(world).unavailable_providers().await.unwrap().len(),
        1
    );

    shop.report("newest", 0, Delivered).await;
    assert_eq!(ledger(world).unavailable_providers().await.unwrap(), []);
    world
        .wait_for_row("follows", "sms", "older", |row| row.phase == Sent)
        .await;
    shop.wait_for_resend("lost", Accepted).await;
    // Three more requests, and no second refund.
    shop.wait_for_rows("select from budget_usage where used = 13")
        .await;
    worker.wait_for_log("channel resumed").await;
    let log = worker.stop().await.stderr;
    assert_eq!(log.matches("channel paused").count(), 1, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_code_makes_no_early_probe_while_a_spare_can_take_it() {
    let shop = Shop::start(CODES).await;
    shop.worker.stop().await;
    let trip = "insert into closed_provider (provider, cause, detail, closed_since, opens_at, times)
        values ('sms', 'account_refused', 'HTTP 401', now() - interval '1 min', now() + interval '1 h', 1)";
    execute(&shop.world, trip).await;
    let _worker = shop.world.start(&shop.config).await;
    let publisher = shop.world.publisher(&shop.config).await;
    let row = send(&shop.world, &publisher, "sms", message("k", &american(0))).await;
    assert_eq!((row.phase, &*row.provider), (Sent, "spare"));
}

#[tokio::test(flavor = "multi_thread")]
async fn three_people_at_the_limit_of_a_code_channel_are_a_finding_and_one_who_insists_is_not() {
    let shop = Shop::without_spare(&format!(
        "{CODES}\nresend.within = \"20s\"\nper_recipient = \"1/h\""
    ))
    .await;
    let publisher = shop.world.publisher(&shop.config).await;
    for (person, presses, expected) in [
        (0, 3, json!([])),
        (1, 1, json!([])),
        (2, 1, json!([["warning", "over_recipient_limit", 5]])),
    ] {
        shop.send(&person.to_string(), &american(person)).await;
        for press in 0..presses {
            let again = message(&format!("{person}/{press}"), &american(person));
            assert_eq!(
                send(&shop.world, &publisher, "sms", again).await.phase,
                Suppressed
            );
        }
        wait_until("the statistics have them", async || {
            ledger(&shop.world).catch_up_stats().await.unwrap();
            (shop.findings("dropped").await == expected).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_was_refused_at_first_is_dated_from_its_acceptance() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing));
    let reference = World::reference("sms", "k");
    world
        .sandbox
        .script([(reference, vec![Fault::Refuse503])])
        .await;
    let _worker = world.start(&config).await;
    let (publisher, to) = (world.publisher(&config).await, american(0));
    send(&world, &publisher, "sms", message("k", &to)).await;
    execute(
        &world,
        "update entry set first_request_at = '2020-01-01 04:10:11Z', settled_at = '2020-01-01 04:50:22Z',
            delivery = 'undelivered', delivery_at = now()",
    )
    .await;
    for command in [["find", &to], ["explain", "k"]] {
        let text = world.nuncio(&config, &command).await.stdout;
        // The history rightly has the first claim.
        let text = text.split("History").next().unwrap();
        assert!(
            text.contains("01 04:50") && !text.contains("01 04:10"),
            "{text}"
        );
    }
    let file = world.file(&config).with_file_name("found.xlsx");
    let find = ["find", &to, "--json", "--xlsx", file.to_str().unwrap()];
    let found = crate::harness::wording::stdout_json(&world.nuncio(&config, &find).await);
    let found = &found["notifications"][0];
    assert_eq!(
        [&found["time"], &found["requested_at"]],
        ["2020-01-01T04:50:22Z", "2020-01-01T04:10:11Z"]
    );
    let mut workbook: calamine::Xlsx<_> = calamine::open_workbook(file).unwrap();
    let sheet = calamine::Reader::worksheet_range(&mut workbook, "nuncio").unwrap();
    let (_, _, last_cell) = sheet.cells().next_back().unwrap();
    assert_eq!(last_cell.to_string(), "2020-01-01 04:50:22.000");
}
