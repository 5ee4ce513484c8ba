//! An incident's page, and the links to it.

use super::rows::{Parked, park};
use super::{ConsoleClient, address, config, token_config};
use crate::harness::World;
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
    crate::harness::wait_until("both are queued", is_resent).await;
}
