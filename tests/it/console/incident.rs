//! An incident's page, and the links to it.

use super::rows::{Parked, park};
use super::{ConsoleClient, address, config, token_config};
use crate::harness::{World, wait_until};
use crate::ops::alerts::age;
use crate::ops::health::{Sent, harness};
use crate::ops::incidents::resend::record_outage;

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
    let world = World::with_short_intervals().await;
    let (h, config) = (harness(&world), config(&world, ""));
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    park(&world, "timeout", &[Parked::new("lost")]).await;
    let incident = wait_until("its incident is recorded", async || {
        age(&h, 1).await;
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
