//! An incident's page, the links to it, and its card once it has ended.

use serde_json::json;
use uuid::Uuid;

use super::forms::{Operator, assert_shows};
use super::rows::{Parked, park};
use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::ledger::fresh::{Harness, notification};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::{age, record_outage};
use crate::harness::ledger::stats::Sent;
use crate::harness::wording::stdout_json;
use crate::harness::{World, execute, wait_until};

#[tokio::test]
async fn the_resend_of_an_incident_is_previewed_and_confirmed_like_any_bulk_decision() {
    let world = World::new().await;
    let (h, config) = (harness(&world), config(&world, &token_config("ann", "act")));
    h.ledger.migrate().await.expect("migrated");
    for phase in ["failed", "expired"] {
        Sent {
            phase,
            ..Sent::new(2, None)
        }
        .insert(&h)
        .await;
    }
    let exhausted = "insert into error_detail
        select id, attempt, phase, settled_at, 'attempts_exhausted' from entry where phase = 'failed'";
    sqlx::query(exhausted)
        .execute(&h.pool)
        .await
        .expect("inserted");
    let id = record_outage(&h).await.to_string();
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let ann = [
        ("authorization", "Bearer annann"),
        ("accept", "application/json"),
    ];
    let page = console
        .get(&format!("/incidents/{id}"), &ann[..1])
        .await
        .text;
    assert!(
        page.contains(&format!(r#"name="incident" value="{id}""#)),
        "{page}"
    );

    for expected in ["class=\"chart", "Pause provider", "Pause channel sms"] {
        assert!(page.contains(expected), "{expected}: {page}");
    }
    assert_eq!(page.matches("action=\"/pause\"").count(), 1, "{page}");
    let target = [("target", "channel:sms"), ("reason", "ticket 7")];
    let paused = console.post("/pause", &ann, &target).await.json();
    assert!(paused["channels"][0]["paused"].is_object(), "{paused}");
    console.post("/resume", &ann, &target).await;

    let messages = park(&world, "timeout", &["during", "before"].map(Parked::new)).await;
    let earlier =
        sqlx::query("update entry set parked_at = now() - interval '1 day' where key = 'before'");
    earlier.execute(&h.pool).await.expect("updated");
    for (message, is_affected) in messages.iter().zip([true, false]) {
        let page = console
            .get(&format!("/notifications/{message}"), &ann[..1])
            .await
            .text;
        assert_eq!(
            page.contains(&format!("/incidents/{id}")),
            is_affected,
            "{page}"
        );
    }

    let form = [
        ("decision", "resend"),
        ("incident", &id),
        ("reason", "ticket 7"),
    ];
    let plan = console.post("/decisions", &ann, &form).await.json();
    assert_eq!(plan["refused"]["They have expired."], 2, "{plan}");
    let done = console
        .post(
            &format!("/decisions/{}", plan["id"]),
            &ann,
            &[("expect", "2")],
        )
        .await;
    assert_eq!(done.status, 200, "{}", done.text);
    let is_resent = async || {
        let queued =
            sqlx::query_scalar::<_, i64>("select count(*) from entry where phase = 'queued'");
        (queued.fetch_one(&h.pool).await.ok() == Some(2)).then_some(())
    };
    wait_until("both are queued", is_resent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incident_shows_the_step_of_status_as_its_only_primary_button_even_without_a_name() {
    let world = World::new().await;
    let (h, config) = (harness(&world), config(&world, ""));
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    park(&world, "timeout", &[Parked::new("lost")]).await;
    let incident = wait_until("its incident is recorded", async || {
        age(&h, 1).await;
        process.trigger_tasks();
        let status = world.nuncio(&config, &["status", "--json"]).await.stdout;
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        let mut incidents = status["incidents"].as_array()?.iter();
        incidents
            .find(|it| it["id"].is_string() && it["findings"][0]["code"] == "parked")
            .cloned()
    })
    .await;
    assert_eq!(incident["next_step"]["kind"], "log", "{incident}");

    let path = format!("/incidents/{}", incident["id"].as_str().expect("an id"));
    let json = console.get(&format!("{path}.json"), &[]).await.json();
    assert_eq!(
        json["next_step"]["command"],
        incident["next_step"]["command"]
    );
    let cookie = console.log_in("ann").await;
    for headers in [&[][..], &[("cookie", &*cookie)]] {
        let page = console.get(&path, headers).await.text;
        let primary = page.matches("<button>").count() + page.matches("class=\"button\"").count();
        assert!(
            primary == 1 && page.contains("Decide from the provider’s log"),
            "{page}"
        );
        assert!(!page.contains(" --"), "{page}");
    }
}

/// Records an outage that has just ended, and in which one message ran out of attempts.
async fn end_outage_with_a_failure(h: &Harness) -> Uuid {
    let message = h.accept(notification("sms", "order")).await;
    h.set(
        message,
        "provider = 'sms', phase = 'failed', settled_at = now()",
    )
    .await;
    let id = record_outage(h).await;
    let end = "insert into error_detail select id, attempt, phase, settled_at, 'attempts_exhausted' from entry;
        delete from finding;
        update incident set ended_at = now(), record = record || jsonb_build_object('ended_at', now())";
    sqlx::raw_sql(end).execute(&h.pool).await.unwrap();
    id
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ended_incident_is_shown_for_a_day_while_it_is_unacknowledged_and_can_be_resent() {
    let world = World::new().await;
    let (h, config) = (harness(&world), config(&world, &token_config("ann", "act")));
    h.ledger.migrate().await.unwrap();
    let id = end_outage_with_a_failure(&h).await.to_string();
    let is_shown = async || {
        let status = stdout_json(&world.nuncio(&config, &["status", "--json"]).await);
        assert_eq!(status["incidents"], json!([]));
        status["ended_incidents"][0]["id"] == id
    };
    for (change, expected) in [
        ("update entry set expires_at = now()", false),
        ("update entry set expires_at = null", true),
        (
            "update incident set ended_at = now() - interval '25 hours'",
            false,
        ),
        (
            "update incident set ended_at = now() - interval '23 hours'",
            true,
        ),
    ] {
        sqlx::raw_sql(change).execute(&h.pool).await.unwrap();
        assert_eq!(is_shown().await, expected, "{change}");
    }

    let ack = [
        "ack",
        "--incident",
        &id,
        "--reason",
        "too late",
        "--by",
        "ann",
    ];
    assert_eq!(world.nuncio(&config, &ack).await.code, Some(0));
    assert!(!is_shown().await);
    assert_eq!(world.nuncio(&config, &ack).await.code, Some(3));

    let undo = sqlx::raw_sql("update incident set acknowledged_at = null");
    undo.execute(&h.pool).await.unwrap();
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let ann = [
        ("authorization", "Bearer annann"),
        ("accept", "application/json"),
    ];
    let overview = console.get("/", &ann[..1]).await.text;
    assert!(
        overview.contains(&format!(r#"name="incident" value="{id}""#)),
        "{overview}"
    );
    let form = [("incident", &*id), ("reason", "out of date")];
    let overview = console.post("/ack", &ann, &form).await.json();
    assert_eq!(overview["ended_incidents"], json!([]));
    let audit = console.get("/decisions", &ann).await.text;
    assert!(
        audit.contains("too late") && audit.contains("out of date"),
        "{audit}"
    );

    // A cancel leaves the phase as it is, but forbids the resend.
    sqlx::raw_sql("update incident set acknowledged_at = null")
        .execute(&h.pool)
        .await
        .unwrap();
    let cancel = [
        "cancel",
        "order",
        "--channel",
        "sms",
        "--reason",
        "refunded",
        "--by",
        "ann",
        "--yes",
    ];
    let exit = world.nuncio(&config, &cancel).await;
    assert!(!is_shown().await, "{exit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_page_does_not_dismiss_an_incident_whose_fault_has_returned_since() {
    let world = World::new().await;
    let (h, config) = (harness(&world), config(&world, &token_config("ann", "act")));
    h.ledger.migrate().await.unwrap();
    let id = end_outage_with_a_failure(&h).await;
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let ann = Operator::new(&console, "ann");
    let outdated = ann.form("/", "Leave unsent").await;
    let end_again = "update incident set ended_at = now(), record = record || jsonb_build_object('ended_at', now())";
    execute(&world, end_again).await;

    let field = format!(r#"name="incident" value="{id}""#);
    assert_shows(
        &ann.submit(&outdated).await,
        &["its fault has returned", &field],
    );
    let page = ann.submit(&ann.form("/", "Leave unsent").await).await;
    assert_shows(&page, &["still offers the resend"]);
    assert!(!page.contains(&field), "{page}");
}
