//! The console's Stop, and its decision from a provider's listing.

use nuncio::domain::phase::Phase::{Cancelled, Unconfirmed};
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::{World, body, recipient, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn stop_on_the_queued_list_also_stops_what_is_in_doubt_or_in_quarantine() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    world
        .sandbox
        .script([("*", vec![Fault::CutAfterAccept])])
        .await;
    let mut worker = world
        .start_with_roles(&config, "worker,resolver,console")
        .await;
    let publisher = world.publisher(&config).await;
    publisher.send("sms", "news/doubt").await;
    world.wait_until_terminal(1).await;
    let mut later = body("sms", "news/later");
    later["send_at"] = json!(chrono::Utc::now() + chrono::TimeDelta::hours(2));
    publisher.json("sms", &later).await;
    for key in ["news/bad", "order/bad"] {
        publisher
            .json("sms", &json!({ "key": key, "to": recipient(key) }))
            .await;
    }
    wait_until("all have arrived", async || {
        (world.rows().await.len() == 2 && world.quarantine().await.len() == 2).then_some(())
    })
    .await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let cookie = console.log_in("annann").await;
    let ann = [("cookie", &*cookie)];

    let stuck = console.get("/list?channel=sms", &ann).await;
    assert!(
        stuck.text.contains("action=\"/decisions/listing\""),
        "{}",
        stuck.text
    );
    let common = [
        ("form", stuck.csrf_token()),
        ("channel", "sms"),
        ("key_prefix", "news/"),
        ("reason", "wrong"),
    ];
    let listing = [&common[..], &[("decision", "proof_listing")]].concat();
    let plan = console.submit("/decisions/listing", &ann, &listing).await;
    assert!(
        plan.text.contains("Mark 1 notification as sent"),
        "{}",
        plan.text
    );

    let list = console
        .get("/list?channel=sms&phase=queued&key_prefix=news/", &ann)
        .await;
    assert!(
        list.text.contains("<input name=\"phase\" value=\"any\">"),
        "{}",
        list.text
    );
    let stop = [&common[..], &[("decision", "cancel"), ("phase", "any")]].concat();
    let plan = console.submit("/decisions", &ann, &stop).await;
    assert!(
        plan.text
            .contains("Cancel 2 notifications and drop 1 from quarantine"),
        "{}",
        plan.text
    );
    let confirm = [("form", list.csrf_token()), ("expect", "2")];
    assert_eq!(
        console.post("/decisions/2", &ann, &confirm).await.status,
        303
    );
    wait_until("the decision has ended", async || {
        let decision = console.get("/decisions/2.json", &ann).await.json();
        (decision["left"] == 0 && decision["dropped_from_quarantine"] == 1).then_some(())
    })
    .await;
    wait_until("the page says what may remain", async || {
        let page = console.get("/decisions/2", &ann).await.text;
        page.contains("To stop them, first pause sms.")
            .then_some(())
    })
    .await;
    assert_eq!(world.row("sms", "news/doubt").await.phase, Unconfirmed);
    assert_eq!(world.row("sms", "news/later").await.phase, Cancelled);
    for (key, is_held) in [("news/bad", false), ("order/bad", true)] {
        let page = console
            .submit(
                "/find",
                &ann,
                &[("form", list.csrf_token()), ("q", &recipient(key))],
            )
            .await;
        assert_eq!(
            page.text.contains("<h2>In quarantine"),
            is_held,
            "{}",
            page.text
        );
    }
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_holds_for_a_failed_message_and_for_a_message_that_fails_after_the_plan() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let h = crate::harness::ledger::harness(&world);
    h.ledger.migrate().await.unwrap();
    let (early, late) = (h.sending("early").await, h.sending("late").await);
    let failed = "phase = 'failed', settled_at = now()";
    h.set(early, failed).await;
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let cookie = console.log_in("annann").await;
    let ann = [("cookie", &*cookie)];
    let page = console.get(&format!("/notifications/{early}"), &ann).await;
    assert!(page.text.contains("Stop it"), "{}", page.text);
    let form = ("form", page.csrf_token());
    let stop = [form, ("decision", "cancel"), ("reason", "wrong")];

    let all = [&stop[..], &[("channel", "sms"), ("phase", "any")]].concat();
    let plan = console.submit("/decisions", &ann, &all).await;
    assert!(plan.text.contains("This filter skips"), "{}", plan.text);
    h.set(late, failed).await;
    console
        .post("/decisions/1", &ann, &[form, ("expect", "1")])
        .await;
    wait_until("the decision is applied", async || {
        let decisions = h.ledger.decisions(Some(1), 1).await.unwrap();
        (decisions[0].left() == 0).then_some(())
    })
    .await;
    let one = [&stop[..], &[("attempt", "1")]].concat();
    console
        .post(&format!("/notifications/{early}/decide"), &ann, &one)
        .await;

    let (_, preview) = h
        .resolve(&["--phase", "failed", "--resend", "--dry-run"])
        .await;
    let skipped = "Skipping 2: The send gate would stop it: its key was cancelled.";
    assert!(preview.contains(skipped), "{preview}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_takes_a_paused_campaign_out_of_rabbitmq_although_the_list_is_empty() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let publisher = world.publisher(&config).await;
    let h = crate::harness::ledger::harness(&world);
    h.ledger.migrate().await.unwrap();
    let conflicting = h
        .accept(crate::harness::ledger::fresh::notification("sms", "news/1"))
        .await;
    for (key, campaign) in [
        ("news/1", "spring"),
        ("order/1", "none"),
        ("news/2", "spring"),
    ] {
        let mut message = body("sms", key);
        message["metadata"] = json!({ "campaign": campaign });
        publisher.json("sms", &message).await;
    }
    let pause = "pause --channel sms --reason wrong --by ann --yes";
    let paused = world
        .nuncio(&config, &Vec::from_iter(pause.split(' ')))
        .await;
    assert_eq!(paused.code, Some(0), "{paused:?}");
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let cookie = console.log_in("annann").await;
    let ann = [("cookie", &*cookie)];

    let list = console
        .get(
            "/list?channel=sms&phase=queued&metadata=campaign%3Dspring",
            &ann,
        )
        .await;
    assert!(list.text.contains("Stop them"), "{}", list.text);
    let form = ("form", list.csrf_token());
    let stop = [
        form,
        ("decision", "cancel"),
        ("channel", "sms"),
        ("phase", "any"),
        ("metadata", "campaign=spring"),
        ("reason", "wrong"),
    ];
    let plan = console.submit("/decisions", &ann, &stop).await.text;
    assert!(
        plan.contains("Cancel the matches among 3 in RabbitMQ"),
        "{plan}"
    );
    console
        .post("/decisions/1", &ann, &[form, ("expect", "0")])
        .await;
    let decision = wait_until("the decision has ended", async || {
        let decision = console.get("/decisions/1.json", &ann).await.json();
        decision["ended_at"].is_string().then_some(decision)
    })
    .await;
    assert_eq!(
        json!([decision["taken_from_queue"], decision["not_stopped"]]),
        json!([2, ""])
    );
    assert_eq!(world.row("sms", "news/2").await.phase, Cancelled);
    let cancelled = h.ledger.find_cancelled(&[conflicting]).await.unwrap();
    assert!(cancelled.is_empty());
    let page = console.get("/decisions/1", &ann).await.text;
    assert!(page.contains("Nothing that matches is left"), "{page}");
    wait_until("the order is back in the queue", async || {
        (world.broker.ready(&config.queue("sms")).await.0 == 1).then_some(())
    })
    .await;

    // Resuming an interrupted cancel must not read the queue, which may hold the corrected campaign.
    console.post("/decisions", &ann, &stop).await;
    h.ledger.confirm_decision(2).await.unwrap();
    console
        .post("/decisions/2", &ann, &[form, ("expect", "0")])
        .await;
    let resumed = wait_until("the resumed decision has ended", async || {
        let decision = console.get("/decisions/2.json", &ann).await.json();
        decision["ended_at"].is_string().then_some(decision)
    })
    .await;
    assert!(
        resumed["not_stopped"]
            .to_string()
            .contains("has not finished"),
        "{resumed}"
    );
}
