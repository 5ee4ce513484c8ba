//! Commands and events treat the copies of a message together.

use chrono::{TimeDelta, Utc};
use nuncio::domain::event::Destination::Exchange;
use nuncio::ledger::Ledger;
use serde_json::json;

use super::{ANN, BOB, EVE, Office, invoice};
use crate::harness::{World, execute};

const CANCELLED: &str = "select recipient from entry where phase = 'cancelled' order by 1";
const FAIL: &str =
    "update entry set phase = 'failed', due_at = null, settled_at = now() where phase = 'queued'";

#[tokio::test]
async fn a_message_is_rescheduled_and_cancelled_by_its_key() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let at = |days| json!({ "send_at": Utc::now() + TimeDelta::days(days), "reschedule": true });
    assert_eq!(intake.result(&invoice(at(1)), &[]).await, "new");
    assert_eq!(intake.result(&invoice(at(9)), &[]).await, "duplicate");
    let moved = "select recipient from entry where due_at > now() + interval '8 days' order by 1";
    assert_eq!(office.texts(moved).await, [ANN, BOB, EVE]);

    let explained = office.run("explain invoice/1", 0).await;
    let copies = explained["notifications"].as_array().unwrap();
    assert_eq!((copies.len(), &copies[0]["key"]), (3, &json!("invoice/1")));
    let cancel = |key: &str| format!("cancel {key} --channel mail --yes --by joe");
    office
        .run(
            &cancel(&format!("copy:{}:1", copies[0]["id"].as_str().unwrap())),
            0,
        )
        .await;
    assert_eq!(office.texts(CANCELLED).await, [ANN]);
    let report = office.run(&cancel("invoice/1"), 0).await;
    assert_eq!(report["copies"][2]["changed"], true, "{report}");
    assert_eq!(office.texts(CANCELLED).await, [ANN, BOB, EVE]);

    // A relay's later recipients are stopped, whether or not the earlier one could be.
    let ledger = crate::harness::ledger::open(&office.world, 1);
    ledger.enable_events(Exchange, 1).await.unwrap();
    for (key, code, phase) in [("waiting", 0, "cancelled"), ("ended", 3, "failed")] {
        let message = invoice(json!({ "key": key }));
        assert_eq!(intake.result(&message, &[ANN]).await, "new");
        if code != 0 {
            execute(&office.world, FAIL).await;
        }
        assert_eq!(office.run(&cancel(key), code).await["phase"], phase);
        assert_eq!(intake.result(&message, &[BOB]).await, "cancelled");
    }
    // The row that stops them causes no event, which would say that the message was not sent.
    let events = "select phase::text from event order by 1";
    assert_eq!(
        office.texts(events).await,
        ["cancelled", "cancelled", "cancelled", "failed"]
    );
    let explain = format!("explain {}", World::reference("mail", "ended"));
    let marker = office.print(&explain, 0).await;
    assert!(
        marker.contains("has no recipient") && !marker.contains("not sent"),
        "{marker}"
    );
}

#[tokio::test]
async fn a_message_is_summarized_by_its_key_and_each_copy_is_decided_by_its_own() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    assert_eq!(intake.result(&invoice(json!({})), &[]).await, "new");
    let id = World::reference("mail", "invoice/1");
    let [ann, bob, eve] = [1, 2, 3].map(|position| format!("copy:{id}:{position}"));
    execute(&office.world, &format!("{FAIL} and recipient <> '{BOB}'")).await;

    let summary = office.print("explain invoice/1", 0).await;
    assert!(
        summary.starts_with("invoice/1 on mail: 3 copies (2 not sent, 1 not sent yet)"),
        "{summary}"
    );
    assert!(!summary.contains("History"), "{summary}");
    let listed = office.print("list --key-prefix invoice/", 0).await;
    let found = office.print(&format!("find {EVE}"), 0).await;
    for (text, copy) in [
        (&summary, &ann),
        (&summary, &bob),
        (&listed, &bob),
        (&found, &eve),
    ] {
        assert!(text.contains(&format!("{copy} of invoice/1")), "{text}");
    }
    for copy in [&ann, &eve] {
        let details = office.print(&format!("explain {copy}"), 0).await;
        assert!(details.contains("message key   invoice/1"), "{details}");
        assert!(
            details.contains(&format!("nuncio resolve {copy} ")),
            "{details}"
        );
    }
    for (message_id, is_hedged) in [("<1@example.org>", false), ("1@example.org", true)] {
        let missing = office.print(&format!("explain {message_id}"), 1).await;
        assert!(missing.contains("Use its Idempotency-Key"), "{missing}");
        assert_eq!(missing.contains("If this is a key"), is_hedged, "{missing}");
        assert_eq!(missing.contains("has not arrived"), is_hedged, "{missing}");
    }

    let resend = |what: &str| format!("resolve {what} --channel mail --resend --reason r --by joe");
    let refusal = office.print(&resend("invoice/1 --yes"), 64).await;
    let choices =
        format!(":\n  {ann}  a***@example.org, failed\n  {eve}  e***@example.org, failed\n");
    assert!(refusal.ends_with(&choices), "{refusal}");
    let file = office.world.file(&office.config).with_extension("txt");
    let by_file = resend(&format!("--keys {} --dry-run", file.display()));
    for key in ["invoice/1", ann.as_str()] {
        std::fs::write(&file, format!("{key}\n")).unwrap();
        let plan = office.print(&by_file, 0).await;
        assert!(plan.contains("Copies not selected: 2"), "{plan}");
    }
    office.run(&resend(&format!("{ann} --yes")), 0).await;
    let failed = "select recipient from entry where phase = 'failed'";
    assert_eq!(office.texts(failed).await, [EVE]);
}

#[tokio::test]
async fn a_bulk_cancel_by_keys_includes_the_copies() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let keyed = |key: &str| invoice(json!({ "key": key }));
    intake.result(&keyed("a/1"), &[]).await;
    intake.result(&keyed("b/1"), &[ANN, BOB]).await;
    intake.result(&keyed("c/1"), &[]).await;
    let file = office.world.file(&office.config).with_extension("txt");
    std::fs::write(&file, "b/1\nd/1\n").unwrap();
    let by_file = format!("--keys {} --expect 2", file.display());
    for (selection, warns) in [("--key-prefix a/ --expect 3", false), (&by_file, true)] {
        let line = format!("cancel --channel mail {selection} --yes --by joe");
        let warnings = office.run(&line, 0).await["warnings"].to_string();
        assert_eq!(warnings.contains("line 2 matches no"), warns, "{warnings}");
    }
    assert_eq!(office.texts(CANCELLED).await, ["", ANN, ANN, BOB, BOB, EVE]);
}

#[tokio::test]
async fn forget_erases_an_address_from_final_copies_and_reports_open_ones() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let ledger = Ledger::open(office.world.database.url.as_str()).unwrap();
    assert!(ledger.enable_events(Exchange, 100).await.unwrap());
    let key = format!("invoice/{ANN}");
    let message = invoice(json!({ "key": key }));
    assert_eq!(intake.result(&message, &[]).await, "new");
    let invalid = invoice(json!({ "key": "bad", "to": BOB, "cc": [ANN], "send_at": "soon" }));
    let invalid = invalid.to_string().into_bytes();
    let invalid = super::RawMessage::new(invalid, usize::MAX, super::smtp(&[]), false);
    intake.0.deliver("mail", invalid).await.unwrap();
    execute(&office.world, &format!("{FAIL} and recipient <> '{EVE}'")).await;
    let message_keys = async || {
        let events = ledger
            .events(Exchange, 10, false)
            .await
            .unwrap()
            .into_iter();
        let keys = events.map(|event| event.details.unwrap().message_key.unwrap());
        keys.collect::<Vec<_>>()
    };
    assert_eq!(message_keys().await, [&*key, &*key]);
    assert_eq!(office.run(&format!("find {ANN}"), 0).await["shown_in"], 2);

    let forget = format!("forget {ANN} --reason asked --by joe --yes");
    let report = office.run(&forget, 3).await;
    office.run(&format!("{forget} --open cancel"), 3).await;
    office.run(&format!("{forget} --open leave"), 0).await;
    for count in [
        "erased",
        "erased_from_copies",
        "copies_left",
        "quarantined_for_others",
    ] {
        assert_eq!(report[count], 1, "{count}: {report}");
    }
    assert_eq!(office.world.quarantine().await[0].state, "held");
    assert_eq!(report["open_copies"].as_array().unwrap().len(), 1);
    let naming = "select recipient from entry e join message_copy c on c.notification_id = e.id
        where convert_from(content, 'UTF8') || key || message_key || recipient ~* '\\mann\\M'";
    assert_eq!(office.texts(naming).await, [EVE]);
    assert_eq!(message_keys().await, ["invoice/[recipient]"; 2]);

    execute(&office.world, FAIL).await;
    assert_eq!(office.run(&forget, 0).await["erased_from_copies"], 1);
    assert!(office.texts(naming).await.is_empty());
    assert_eq!(intake.result(&message, &[]).await, "duplicate");
    for changes in [
        json!({ "key": key, "bcc": null }),
        json!({ "key": key, "cc": null, "bcc": null }),
    ] {
        assert_eq!(intake.result(&invoice(changes), &[]).await, "key_conflict");
    }
}

#[tokio::test]
async fn forget_redacts_another_recipient_from_the_key_of_the_first_copy() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let message = invoice(json!({ "key": format!("invite/{BOB}") }));
    assert_eq!(intake.result(&message, &[]).await, "new");
    let finish = "update entry set phase = 'failed', due_at = null, settled_at = now();
        insert into queued_event (destination, notification_id, event_id, at, body)
        select 'webhook', id, id, now(), json_build_object('data', json_build_object('key', key, 'message_key', message_key))
        from entry join message_copy on notification_id = id";
    execute(&office.world, finish).await;
    office
        .run(&format!("forget {BOB} --reason asked --by joe --yes"), 0)
        .await;
    let stored = office
        .texts("select key from entry union all select body from queued_event")
        .await;
    assert_eq!(stored.len(), 6);
    assert!(stored.iter().all(|text| !text.contains(BOB)), "{stored:?}");
    assert_eq!(intake.result(&message, &[]).await, "duplicate");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeats_are_compared_after_keep_content() {
    let office = Office::new("keep_content = \"0s\"").await;
    let intake = office.intake().await;
    assert_eq!(intake.result(&invoice(json!({})), &[]).await, "new");
    let worker = office.world.start(&office.config).await;
    crate::harness::wait_until("the content is erased", async || {
        let erased = office.texts("select key from entry where is_content_erased(content)");
        (erased.await.len() == 3).then_some(())
    })
    .await;
    worker.stop().await;
    assert_eq!(intake.result(&invoice(json!({})), &[]).await, "duplicate");
    for changes in [json!({ "bcc": null }), json!({ "text": "Another" })] {
        assert_eq!(intake.result(&invoice(changes), &[]).await, "key_conflict");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_commits_during_a_cancellation_is_not_taken_for_a_single_row() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    assert_eq!(intake.result(&invoice(json!({})), &[]).await, "new");
    execute(
        &office.world,
        "create table arriving as table entry; delete from entry",
    )
    .await;
    // Finding a message's ids does not read `stream`, but reading its rows does. So the message commits only if the
    // command reads a row that it has not found.
    let mut session = office.world.database.session().await;
    let arrive = sqlx::raw_sql("begin; lock table stream; insert into entry table arriving");
    arrive.execute(&mut session).await.unwrap();
    let commit = async {
        let database = &office.world.database;
        database.wait_for_blocked_session("rows are read").await;
        sqlx::raw_sql("commit").execute(&mut session).await.unwrap();
    };
    let line = [
        "cancel",
        "invoice/1",
        "--channel",
        "mail",
        "--yes",
        "--by",
        "joe",
    ];
    let mut cancel = std::pin::pin!(office.world.nuncio(&office.config, &line));
    let ended = tokio::select! {
        ended = &mut cancel => ended,
        () = commit => cancel.await,
    };
    assert_eq!(ended.code, Some(1), "it is not found yet: {ended:?}");
}

#[tokio::test]
async fn explain_shows_the_message_id_that_the_relay_gets() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    for (key, headers) in [
        ("own", json!({ "Message-ID": "<1@app>" })),
        ("none", json!({})),
    ] {
        let message =
            json!({ "key": key, "to": ANN, "subject": "s", "text": "t", "headers": headers });
        assert_eq!(intake.result(&message, &[]).await, "new");
        let explained = office.run(&format!("explain {key}"), 0).await;
        let id = explained["notifications"][0]["message_id"]
            .as_str()
            .unwrap();
        let request = office
            .print(&format!("preview --channel mail --json-body {message}"), 0)
            .await;
        assert!(
            request.contains(&format!("Message-ID: {id}")),
            "{id}: {request}"
        );
        assert!(
            office
                .print(&format!("explain {key}"), 0)
                .await
                .contains(id)
        );
    }
}
