//! A cancellation accounts for every copy of its message.

use serde_json::json;

use super::{ANN, BOB, EVE, Office, invoice};
use crate::harness::execute;

async fn listed_phases(office: &Office) -> Vec<String> {
    let list = office.run("list", 0).await;
    let rows = list["rows"].as_array().unwrap().iter();
    rows.map(|row| row["phase"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test]
async fn recipients_that_arrive_after_a_late_cancel_by_keys_are_recorded() {
    for phase in ["cancelled", "unconfirmed"] {
        let office = Office::new("").await;
        let (intake, message) = (office.intake().await, invoice(json!({})));
        assert_eq!(intake.result(&message, &[ANN]).await, "new");
        let send = "update entry set phase = 'sent', settled_by = 'answer', due_at = null, settled_at = now()";
        execute(&office.world, send).await;
        let file = office.world.file(&office.config).with_extension("txt");
        std::fs::write(&file, "invoice/1\n").unwrap();
        for (flags, code, closed) in [
            (" --yes --dry-run", 0, 0),
            ("", 3, 0),
            (" --yes --expect 1", 3, 0),
            (" --yes --expect 0 --domain example.net", 3, 0),
            (" --yes --expect 0", 0, 1),
        ] {
            let line = format!("cancel --keys {} --by joe{flags}", file.display());
            assert_eq!(
                office.run(&line, code).await["closed_keys"],
                closed,
                "{flags}"
            );
        }
        if phase == "unconfirmed" {
            office.run("restored --since 2d --yes --by joe", 0).await;
        }

        let intake = office.intake().await;
        for expected in ["cancelled", "duplicate"] {
            assert_eq!(intake.result(&message, &[ANN, BOB, EVE]).await, expected);
        }
        assert_eq!(listed_phases(&office).await, [phase, phase, "sent"]);
    }
}

#[tokio::test]
async fn a_marker_is_listed_until_its_message_has_copies() {
    for (in_doubt, phase) in [(false, "cancelled"), (true, "unconfirmed")] {
        let office = Office::new("").await;
        let (intake, ledger) = (
            office.intake().await,
            crate::harness::ledger::open(&office.world, 1),
        );
        ledger
            .cancel_ahead("mail", "invoice/1", "relay", in_doubt)
            .await
            .unwrap();
        assert_eq!(listed_phases(&office).await, [phase]);
        intake.result(&invoice(json!({})), &[ANN, BOB]).await;
        assert_eq!(listed_phases(&office).await, [phase; 2]);
        let summary = office.print("explain invoice/1", 0).await;
        assert!(summary.contains(": 2 copies"), "{summary}");
    }
}

#[tokio::test]
async fn cancelling_one_copy_names_the_others_and_the_command_that_stops_them() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    intake.result(&invoice(json!({})), &[ANN, BOB, EVE]).await;
    let plan = office.run("cancel invoice/1 --dry-run --by joe", 0).await;
    assert_eq!(plan["changed"], false);
    assert_eq!(
        office.texts("select phase::text from entry").await,
        ["queued"; 3]
    );
    let ids = office
        .texts("select id::text from entry order by recipient")
        .await;
    let keys = office
        .texts("select key from entry order by recipient")
        .await;
    let cancel = format!("cancel {} --channel mail --yes --by joe", keys[0]);
    let text = office.print(&cancel, 0).await;
    assert_eq!(text.matches("***@example.org, queued").count(), 2, "{text}");
    assert_eq!(
        office.run(&cancel, 3).await["other_copies"]["ids"],
        json!(ids[1..])
    );

    let (_, command) = text.trim().split_once("\n  nuncio ").unwrap();
    office.run(&format!("{command} --yes --by joe"), 0).await;
    assert_eq!(listed_phases(&office).await, ["cancelled"; 3]);
    assert!(office.run(&cancel, 3).await["other_copies"].is_null());
}

#[tokio::test]
async fn the_id_of_a_message_cancels_all_its_copies() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    for (key, envelope) in [("listed", &[][..]), ("relayed", &[ANN, BOB, EVE][..])] {
        let message = invoice(json!({ "key": key }));
        let stored = intake
            .submit(&message, super::smtp(envelope))
            .await
            .unwrap();
        // The id that an HTTP response or an SMTP reply gives.
        let cancel = format!("cancel {} --yes --by joe", stored.notification.id);
        assert_eq!(office.run(&cancel, 0).await["phase"], "cancelled");
    }
    assert_eq!(listed_phases(&office).await, ["cancelled"; 6]);
    let late = invoice(json!({ "key": "relayed" }));
    assert_eq!(
        intake.result(&late, &["dan@example.org"]).await,
        "cancelled"
    );
}

#[tokio::test]
async fn a_messages_id_in_a_keys_file_cancels_all_copies_and_a_copys_key_only_one() {
    for envelope in [&[][..], &[ANN, BOB, EVE][..]] {
        let office = Office::new("").await;
        let intake = office.intake().await;
        intake.result(&invoice(json!({})), envelope).await;
        let first = "select notification_id::text from message_copy order by position limit 1";
        let id = office.texts(first).await.remove(0);
        let file = office.world.file(&office.config).with_extension("txt");
        for (key, count) in [(format!("copy:{id}:1"), 1), (id, 2)] {
            std::fs::write(&file, format!("{key}\n")).unwrap();
            let line = format!(
                "cancel --keys {} --expect {count} --yes --by joe",
                file.display()
            );
            office.run(&line, 0).await;
        }
        assert_eq!(listed_phases(&office).await, ["cancelled"; 3]);
    }
}
