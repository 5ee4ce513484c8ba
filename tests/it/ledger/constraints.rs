//! Check constraints reject invalid rows, on both sides of each condition.

use std::collections::BTreeSet;

use nuncio::domain::message::identity::GENERATIONS;
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use crate::harness::World;

const NOW: &str = "2027-01-31T09:00:00Z";

/// A valid row in `phase`, with `changes` applied.
fn row(phase: &str, changes: Value) -> Value {
    let mut row = json!({
        "id": uuid::Uuid::new_v4(), "channel": "sms", "key": "k", "recipient": "+442079460018",
        "content": "\\x7b7d", "accepted_at": NOW, "phase": phase, "attempt": 1, "sends": 1,
        "generation": 1, "provider": "p", "request_hash": "\\x00",
        "token": uuid::Uuid::new_v4(), "checks": 0, "empty_reads": 0, "possible_duplicates": 0,
    });
    let mut set = |name: &str, value: Value| row[name] = value;
    match phase {
        "queued" | "sending" => set("due_at", json!(NOW)),
        "parked" => set("parked_at", json!(NOW)),
        _ => set("settled_at", json!(NOW)),
    }
    if phase == "sent" {
        set("settled_by", json!("answer"));
    }
    if ["parked", "unconfirmed"].contains(&phase) {
        set("doubt_since", json!(NOW));
        set("doubt_cause", json!("timeout"));
        set("doubt_generation", json!(1));
    }
    for (name, value) in changes.as_object().expect("an object") {
        row[name] = value.clone();
    }
    row
}

/// The fields of a queued row that waits for its turn in a stream, with `changes` applied.
fn waiting_in_stream(changes: Value) -> Value {
    let mut fields = json!({
        "waits_since": NOW, "stream": "s", "seq": 1, "attempt": 0, "token": null, "due_at": null,
    });
    for (name, value) in changes.as_object().expect("an object") {
        fields[name] = value.clone();
    }
    fields
}

fn invalid_rows() -> Vec<(&'static str, Value)> {
    let doubt = json!({"doubt_since": NOW, "doubt_cause": "timeout", "doubt_generation": 1});
    let mut list = vec![
        ("key_has_a_size", row("sent", json!({"key": ""}))),
        (
            "key_has_a_size",
            row("sent", json!({"key": "k".repeat(1025)})),
        ),
        ("seq_belongs_to_a_stream", row("sent", json!({"seq": 1}))),
        (
            "nobody_is_written_to",
            row("queued", json!({"recipient": ""})),
        ),
        (
            "seq_belongs_to_a_stream",
            row("sent", json!({"stream": "s"})),
        ),
        (
            "due_exactly_while_open",
            row("queued", json!({"due_at": null})),
        ),
        (
            "due_exactly_while_open",
            row("sending", json!({"due_at": null})),
        ),
        (
            "due_exactly_while_open",
            row("parked", json!({"due_at": NOW})),
        ),
        (
            "due_exactly_while_open",
            row("sent", json!({"due_at": NOW})),
        ),
        // Only a first claim that is not in doubt may have no due time.
        (
            "due_exactly_while_open",
            row(
                "sending",
                json!({"due_at": null, "last_request_at": NOW, "attempt": 2}),
            ),
        ),
        (
            "due_exactly_while_open",
            row(
                "sending",
                json!({"due_at": null, "last_request_at": NOW, "doubt_since": NOW,
                    "doubt_cause": "timeout", "doubt_generation": 1}),
            ),
        ),
        (
            "parked_at_exactly_while_parked",
            row("parked", json!({"parked_at": null})),
        ),
        (
            "parked_at_exactly_while_parked",
            row("sending", json!({"parked_at": NOW})),
        ),
        (
            "due_exactly_while_open",
            row("queued", waiting_in_stream(json!({"due_at": NOW}))),
        ),
        (
            "waits_before_the_first_attempt",
            row(
                "queued",
                waiting_in_stream(json!({"stream": null, "seq": null})),
            ),
        ),
        (
            "waits_before_the_first_attempt",
            row(
                "queued",
                waiting_in_stream(json!({"attempt": 1, "token": uuid::Uuid::new_v4()})),
            ),
        ),
        (
            "settled_exactly_at_rest",
            row("sending", json!({"settled_at": NOW})),
        ),
        (
            "settled_exactly_at_rest",
            row("queued", json!({"settled_at": NOW})),
        ),
        (
            "settled_exactly_at_rest",
            row("parked", json!({"settled_at": NOW})),
        ),
        (
            "sent_exactly_by_proof",
            row("sent", json!({"settled_by": null})),
        ),
        (
            "sent_exactly_by_proof",
            row("failed", json!({"settled_by": "answer"})),
        ),
        (
            "sent_exactly_by_proof",
            row("sending", json!({"settled_by": "answer"})),
        ),
        (
            "owned_exactly_once_attempted",
            row("sent", json!({"token": null})),
        ),
        (
            "owned_exactly_once_attempted",
            row("queued", json!({"attempt": 0})),
        ),
        (
            "doubt_is_whole",
            row("sending", json!({"doubt_since": NOW})),
        ),
        (
            "doubt_is_whole",
            row("sending", json!({"doubt_cause": "timeout"})),
        ),
        (
            "doubt_is_whole",
            row("parked", json!({"doubt_generation": null})),
        ),
        (
            "doubt_is_whole",
            row("parked", json!({"doubt_cause": null})),
        ),
        (
            "counts_do_not_go_below_zero",
            row("queued", json!({"attempt": -1, "token": null})),
        ),
        (
            "generation_fits_a_send_key",
            row("sent", json!({"generation": 0})),
        ),
        (
            "generation_fits_a_send_key",
            row("sent", json!({"generation": GENERATIONS + 1})),
        ),
        (
            "delivery_has_its_time",
            row("sent", json!({"delivery": "bounced"})),
        ),
        (
            "delivery_has_its_time",
            row("sent", json!({"delivery_at": NOW})),
        ),
    ];
    for phase in [
        "failed",
        "expired",
        "superseded",
        "suppressed",
        "cancelled",
        "unconfirmed",
        "sent",
    ] {
        list.push((
            "settled_exactly_at_rest",
            row(phase, json!({"settled_at": null})),
        ));
    }
    for phase in [
        "sent",
        "failed",
        "expired",
        "superseded",
        "suppressed",
        "cancelled",
    ] {
        list.push(("certain_phases_are_not_in_doubt", row(phase, doubt.clone())));
    }
    let none = json!({"doubt_since": null, "doubt_cause": null, "doubt_generation": null});
    for phase in ["parked", "unconfirmed"] {
        list.push((
            "parked_and_unconfirmed_are_in_doubt",
            row(phase, none.clone()),
        ));
    }
    for count in ["sends", "checks", "empty_reads", "possible_duplicates"] {
        list.push((
            "counts_do_not_go_below_zero",
            row("sent", json!({count: -1})),
        ));
    }
    list
}

#[tokio::test(flavor = "multi_thread")]
async fn every_constraint_rejects_invalid_rows_on_both_sides() {
    let world = World::new().await;
    for phase in [
        "queued",
        "sending",
        "parked",
        "sent",
        "failed",
        "expired",
        "superseded",
        "suppressed",
        "cancelled",
        "unconfirmed",
    ] {
        insert(&world, "entry", &row(phase, json!({})))
            .await
            .expect(phase);
    }
    let first_claim = json!({"due_at": null, "last_request_at": NOW});
    insert(&world, "entry", &row("sending", first_claim))
        .await
        .expect("a first claim");
    let longest = json!({"key": "k".repeat(1024)});
    insert(&world, "entry", &row("sent", longest))
        .await
        .expect("the longest key");
    insert(
        &world,
        "entry",
        &row("queued", waiting_in_stream(json!({}))),
    )
    .await
    .expect("a row that waits in a stream");
    let mut covered = BTreeSet::new();
    for (constraint, bad) in invalid_rows() {
        assert_eq!(
            violated_constraint(&world, "entry", &bad).await,
            constraint,
            "{bad}"
        );
        covered.insert(constraint.to_owned());
    }
    let message = |changes: Value| {
        let mut message = json!({
            "id": 1, "queue": "q", "reason": "r", "detail": "d", "body": "\\x", "body_size": 0,
            "body_sha256": format!("\\x{}", "00".repeat(32)),
            "digest": format!("\\x{}", "00".repeat(32)), "first_at": NOW, "last_at": NOW,
            "seen": 1, "state": "held", "is_erasable": true,
        });
        for (name, value) in changes.as_object().expect("an object") {
            message[name] = value.clone();
        }
        message
    };
    insert(&world, "quarantine", &message(json!({})))
        .await
        .expect("a valid row");
    for (constraint, changes) in [
        (
            "seen_at_least_once",
            json!({"id": 2, "reason": "s", "seen": 0}),
        ),
        (
            "hashes_are_sha256",
            json!({"id": 2, "body_sha256": "\\x00"}),
        ),
        ("hashes_are_sha256", json!({"id": 2, "digest": "\\x00"})),
        (
            "event_is_whole",
            json!({"id": 2, "reason": "s", "event_id": "e"}),
        ),
        (
            "state_is_known",
            json!({"id": 2, "reason": "s", "state": "gone"}),
        ),
        (
            "only_held_ones_keep_bytes",
            json!({"id": 2, "reason": "s", "state": "dropped", "body": "\\x00"}),
        ),
        ("origin_is_whole", json!({"id": 2, "routing_key": "k"})),
        ("origin_is_whole", json!({"id": 2, "headers": "{}"})),
        (
            "only_held_ones_keep_origin",
            json!({"id": 2, "state": "released", "routing_key": "k", "attributes": "{}", "recipients": ""}),
        ),
    ] {
        let refused = violated_constraint(&world, "quarantine", &message(changes)).await;
        assert_eq!(refused, constraint);
        covered.insert(constraint.to_owned());
    }
    let stream = json!({"channel": "sms", "name": "s", "taken_at": NOW, "seq": 1});
    let refused = violated_constraint(&world, "stream", &stream).await;
    assert_eq!(refused, "place_is_whole");
    covered.insert(refused);
    let accepted = |provider_ids: Value| {
        json!({"token": uuid::Uuid::new_v4(), "at": NOW, "ids": [uuid::Uuid::new_v4()],
            "provider_ids": provider_ids})
    };
    insert(&world, "acceptance", &accepted(json!([null])))
        .await
        .expect("a valid row");
    let refused = violated_constraint(&world, "acceptance", &accepted(json!([]))).await;
    assert_eq!(refused, "every_one_has_a_place");
    covered.insert(refused);
    let receipt = |provider_id: Value| {
        json!({
            "id": 1, "provider": "p", "provider_id": provider_id, "delivery": "delivered",
            "opted_out": false, "said": "", "received_at": NOW, "blames_account": false,
        })
    };
    insert(&world, "receipt", &receipt(json!("id")))
        .await
        .expect("a valid row");
    let refused = violated_constraint(&world, "receipt", &receipt(Value::Null)).await;
    assert_eq!(refused, "receipt_names_a_message");
    covered.insert(refused);
    let all: Vec<String> = sqlx::query_scalar(
        "select (regexp_matches(prosrc, 'then ''(\\w+)''', 'g'))[1] from pg_proc
         where oid = 'entry_is_sound'::regproc
         union select conname::text from pg_constraint where contype = 'c' and conname <> 'row_is_sound'
         and conrelid in ('entry'::regclass, 'acceptance'::regclass, 'quarantine'::regclass, 'receipt'::regclass,
                          'stream'::regclass)",
    )
    .fetch_all(&world.database.pool)
    .await
    .expect("the catalog can be read");
    assert_eq!(
        covered,
        all.into_iter().collect(),
        "every constraint needs an invalid row in this test"
    );
}

async fn insert(world: &World, table: &str, row: &Value) -> Result<(), sqlx::Error> {
    let statement = format!(
        "insert into {table} overriding system value
         select * from jsonb_populate_record(null::{table}, $1::jsonb)"
    );
    sqlx::query(AssertSqlSafe(statement))
        .bind(row.to_string())
        .execute(&world.database.pool)
        .await
        .map(|_| ())
}

async fn violated_constraint(world: &World, table: &str, row: &Value) -> String {
    let refused = insert(world, table, row).await;
    let error = refused.err().unwrap_or_else(|| panic!("accepted: {row}"));
    let error = error.as_database_error().expect("a database error");
    error.constraint().unwrap_or("none").to_owned()
}
