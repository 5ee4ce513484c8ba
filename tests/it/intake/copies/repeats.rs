//! A repeat never adds a copy to a list, whatever happened to the ledger in between.

use nuncio::ledger::Ledger;
use serde_json::{Value, json};

use super::{ANN, BOB, EVE, Office, invoice};
use crate::harness::{Cut, Proxy, World, execute};

fn only(to: &str, key: &str) -> Value {
    invoice(json!({ "key": key, "to": to, "cc": null, "bcc": null }))
}

#[tokio::test]
async fn a_repeat_with_other_recipients_is_a_conflict() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let list = |to: &[&str], bcc: &[&str]| invoice(json!({ "to": to, "cc": null, "bcc": bcc }));
    for (message, expected) in [
        (list(&[ANN, BOB], &[EVE]), "new"),
        (list(&[ANN, BOB], &[EVE]), "duplicate"),
        (list(&[BOB, "Ann <ann@example.org>"], &[EVE]), "duplicate"),
        (list(&[ANN, BOB], &[]), "key_conflict"),
        (list(&[ANN, BOB, EVE], &[]), "key_conflict"),
        (list(&[ANN, BOB], &["joe@example.org"]), "key_conflict"),
        (list(&[ANN, BOB], &[EVE, "joe@example.org"]), "key_conflict"),
        (only(ANN, "invoice/1"), "key_conflict"),
        (only(ANN, "single"), "new"),
        (
            invoice(json!({ "key": "single", "cc": null })),
            "key_conflict",
        ),
    ] {
        assert_eq!(intake.result(&message, &[]).await, expected, "{message}");
    }
    assert_eq!(office.recipients().await, [ANN, ANN, BOB, EVE]);
}

#[tokio::test]
async fn a_reordered_list_keeps_its_keys_when_its_rows_are_lost() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let mut keys = Vec::new();
    for to in [[ANN, BOB], [BOB, ANN]] {
        execute(&office.world, "delete from entry").await;
        let message = invoice(json!({ "to": to, "cc": null }));
        assert_eq!(intake.result(&message, &[]).await, "new");
        keys.push(
            office
                .texts("select key from entry order by recipient")
                .await,
        );
    }
    assert_eq!(keys[0], keys[1]);
}

#[tokio::test]
async fn a_message_that_was_cancelled_ahead_gets_no_open_copy() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let ledger = Ledger::open(office.world.database.url.as_str()).unwrap();
    let cancelled = ledger.cancel_ahead("mail", "invoice/1", "relay", false);
    assert!(cancelled.await.unwrap());
    let message = invoice(json!({}));
    assert_eq!(intake.result(&message, &[]).await, "duplicate");
    assert_eq!(intake.result(&message, &[ANN, BOB]).await, "cancelled");
    assert_eq!(office.recipients().await, ["", ANN, BOB]);
    assert_eq!(
        office.texts("select phase::text from entry").await,
        ["cancelled"; 3]
    );
}

#[tokio::test]
async fn of_two_lists_that_race_for_a_key_one_is_stored_whole() {
    let office = Office::new("").await;
    let (one, other) = (office.intake().await, office.intake().await);
    assert_eq!(one.result(&only(ANN, "first"), &[]).await, "new");
    execute(&office.world, "delete from entry").await;
    // Both read that the key is new, and then wait.
    let database = &office.world.database;
    let mut session = database.session().await;
    let id = World::reference("mail", "invoice/1");
    let lock = sqlx::AssertSqlSafe(format!("begin; select lock_messages('{{{id}}}', true)"));
    sqlx::raw_sql(lock).execute(&mut session).await.unwrap();
    let (short, long) = (invoice(json!({ "cc": null })), invoice(json!({})));
    let release = async {
        database.wait_for_blocked_sessions(2).await;
        sqlx::raw_sql("commit").execute(&mut session).await.unwrap();
    };
    let (short, long, ()) =
        tokio::join!(one.result(&short, &[]), other.result(&long, &[]), release);
    match (short, long) {
        ("new", "key_conflict") => assert_eq!(office.recipients().await, [ANN, EVE]),
        ("key_conflict", "new") => assert_eq!(office.recipients().await, [ANN, BOB, EVE]),
        results => panic!("{results:?}"),
    }
}

#[tokio::test]
async fn a_cancellation_that_overtakes_an_envelope_stops_its_copies() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    // The first message installs a trigger, which would wait for the transaction below.
    assert_eq!(intake.result(&invoice(json!({})), &[]).await, "new");
    execute(&office.world, "delete from entry").await;
    let database = &office.world.database;
    let mut session = database.session().await;
    let id = World::reference("mail", "invoice/1");
    let cancel = sqlx::AssertSqlSafe(format!(
        "begin; select lock_messages('{{{id}}}', true);
         insert into entry (id, channel, key, recipient, content, provider, phase, attempt, sends, settled_at)
         values ('{id}', 'mail', 'invoice/1', '', '{{}}', 'relay', 'cancelled', 0, 0, now())"
    ));
    sqlx::raw_sql(cancel).execute(&mut session).await.unwrap();
    let commit = async {
        database.wait_for_blocked_sessions(1).await;
        sqlx::raw_sql("commit").execute(&mut session).await.unwrap();
    };
    let message = only(ANN, "invoice/1");
    let (result, ()) = tokio::join!(intake.result(&message, &[ANN]), commit);
    assert_eq!(result, "cancelled");
    assert_eq!(
        office.texts("select phase::text from entry").await,
        ["cancelled"; 2]
    );
}

#[tokio::test]
async fn a_lost_connection_leaves_all_copies_or_none() {
    let mut office = Office::new("").await;
    let proxy = Proxy::for_postgres(&office.world.database.url).await;
    office.config = office.config.clone().database_via(proxy.address);
    let intake = office.intake().await;
    for (key, statement) in [
        ("rolled back", "insert into message_copy"),
        ("unconfirmed", "COMMIT"),
    ] {
        proxy.cut_around(Cut::After, statement);
        let message = invoice(json!({ "key": key }));
        assert_eq!(intake.result(&message, &[]).await, "new", "{key}");
        assert_eq!(intake.result(&message, &[]).await, "duplicate", "{key}");
    }
    assert_eq!(proxy.traps_fired(), 2);
    assert_eq!(office.recipients().await, [ANN, ANN, BOB, BOB, EVE, EVE]);
}

#[tokio::test]
async fn a_list_stays_known_until_its_last_copy_is_pruned() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let message = invoice(json!({}));
    assert_eq!(intake.result(&message, &[]).await, "new");
    let prune = async |condition: &str| {
        let backdate = format!(
            "update message_copy set stored_at = now() - interval '1 year';
             update entry set phase = 'cancelled', due_at = null, accepted_at = now() - interval '1 year',
                settled_at = now() - interval '1 year' where {condition}"
        );
        execute(&office.world, &backdate).await;
        let ended = office.world.prune(&office.config, &[]).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    };
    prune("recipient <> 'eve@example.org'").await;
    assert_eq!(intake.result(&message, &[]).await, "duplicate");
    let without_eve = invoice(json!({ "bcc": null }));
    assert_eq!(intake.result(&without_eve, &[]).await, "key_conflict");
    assert_eq!(office.recipients().await, [EVE]);
    prune("true").await;
    assert!(
        office
            .texts("select message_key from message_copy")
            .await
            .is_empty()
    );
}

#[tokio::test]
async fn messages_with_their_own_key_stay_duplicates_under_another_list_key() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let (list, relayed) = (invoice(json!({})), only(ANN, "relayed"));
    assert_eq!(intake.result(&list, &[]).await, "new");
    assert_eq!(intake.result(&relayed, &[ANN]).await, "new");
    execute(&office.world, "delete from suppression_key").await;
    let intake = office.intake().await;
    assert_eq!(intake.result(&list, &[]).await, "duplicate");
    let other = invoice(json!({ "cc": "joe@example.org" }));
    assert_eq!(intake.result(&other, &[]).await, "key_conflict");
    assert_eq!(intake.result(&relayed, &[ANN]).await, "duplicate");
    assert_eq!(intake.result(&relayed, &[ANN, BOB]).await, "new");
    assert_eq!(office.recipients().await, [ANN, ANN, BOB, BOB, EVE]);
    assert_eq!(office.run(&format!("find {BOB}"), 0).await["shown_in"], 2);
}
