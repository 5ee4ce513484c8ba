//! An incident's counts, their lists, and the resend of what failed.

use nuncio::domain::phase::Phase::{Failed, Queued};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use crate::harness::ledger::fresh::{notification, on_a_fresh_ledger};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::record_outage;
use crate::harness::wording::stdout_json;
use crate::harness::{Channel, HttpClient, Supports, World};

#[tokio::test(flavor = "multi_thread")]
async fn the_page_links_each_count_and_resends_only_what_failed_on_all_channels() {
    let world = World::new().await;
    let h = harness(&world);
    h.ledger.migrate().await.unwrap();
    let channel = |name| Channel::new(name, AtMostOnce, Supports::Nothing);
    let mut config = world
        .config()
        .channel(channel("sms"))
        .channel(channel("codes"))
        .channel(channel("other"));
    config.end = "[console]\nlisten = '127.0.0.1:0'\n".into();
    let (failed, exhausted) = ("phase = 'failed', settled_at = now()", "attempts_exhausted");
    let sent = "phase = 'sent', settled_at = now(), settled_by = 'answer'";
    let undelivered = &*format!("{sent}, delivery = 'undelivered', delivery_at = now()");
    let doubt = "doubt_since = now(), doubt_cause = 'timeout', doubt_generation = 1";
    for (channel, key, state, why) in [
        ("codes", "from-queue", sent, ""),
        ("codes", "prompt", sent, ""),
        ("codes", "failed-code", failed, exhausted),
        ("other", "failed-elsewhere", failed, exhausted),
        ("sms", "failed", failed, exhausted),
        (
            "sms",
            "failed-earlier",
            "phase = 'failed', settled_at = now() - interval '2 hours'",
            exhausted,
        ),
        (
            "sms",
            "failed-and-expired",
            &format!("{failed}, expires_at = now()"),
            exhausted,
        ),
        ("sms", "refused", failed, "refused"),
        ("sms", "route", undelivered, "route"),
        ("sms", "filtered", undelivered, "refused"),
        (
            "sms",
            "late",
            &format!("{sent}, accepted_at = now() - interval '5 min'"),
            "",
        ),
        (
            "sms",
            "expired",
            "phase = 'expired', settled_at = now()",
            "",
        ),
        (
            "sms",
            "cancelled",
            "phase = 'cancelled', settled_at = now()",
            "",
        ),
        (
            "sms",
            "parked",
            &format!("phase = 'parked', parked_at = now(), {doubt}"),
            "",
        ),
    ] {
        let id = h.accept(notification(channel, key)).await;
        let own_text = r#"content = convert_to('{"text":"' || key || '"}', 'UTF8')"#;
        h.set(id, &format!("{state}, provider = channel, {own_text}"))
            .await;
        let reasons = "with e as (select * from entry where id = $1), detail as (
                insert into error_detail select id, attempt, phase, settled_at, $2 from e where phase = 'failed'
            ), receipt as (
                insert into receipt_code select id, provider, delivery, false, 'none' from e where delivery is not null
            )
            insert into provider_request (notification_id, sends, provider, send_key, requested_at, ended_at, outcome, delivery, cause)
            select id, sends, provider, id, now(), now(), 'accepted', delivery, $2 from e where delivery is not null";
        sqlx::query(reasons)
            .bind(id)
            .bind(why)
            .execute(&h.pool)
            .await
            .unwrap();
    }
    let id = record_outage(&h).await;
    let mut process = world.start_with_roles(&config, "console").await;
    let (http, console) = (
        HttpClient::new(),
        format!(
            "http://{}",
            crate::harness::console::address(&mut process).await
        ),
    );
    let page = http
        .get(&format!("{console}/incidents/{id}.json"))
        .await
        .json();
    let mut counts = serde_json::Map::new();
    for one in page["messages"]["counts"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|one| one["count"] != 0)
    {
        let list = http
            .get(&format!(
                "{console}{}",
                one["href"].as_str().unwrap().replace("/list", "/list.json")
            ))
            .await;
        assert_eq!(
            one["count"],
            list.json()["rows"].as_array().unwrap().len(),
            "{one}"
        );
        counts.insert(one["effect"].as_str().unwrap().into(), one["count"].clone());
    }
    assert_eq!(
        Value::from(counts),
        json!({ "late": 2, "expired": 1, "failed": 3, "undelivered": 1, "parked": 1, "refused": 2, "cancelled": 1 })
    );
    let command = page["messages"]["resend"].as_str().unwrap();
    let html = http.get(&format!("{console}/incidents/{id}")).await.text;
    assert!(
        html.contains("<h2>Resend what failed</h2>") && !html.contains("--resend"),
        "{html}"
    );
    assert!(
        http.get(&format!("{console}/findings"))
            .await
            .text
            .contains(&format!("/incidents/{id}"))
    );
    assert_eq!(
        http.get(&format!("{console}/incidents/none")).await.status,
        404
    );

    let line = Vec::from_iter(
        command
            .split(' ')
            .skip(1)
            .chain(["--by", "ann", "--yes", "--expect", "3", "--json"]),
    );
    let exit = world.nuncio(&config, &line).await;
    let report: Value = serde_json::from_str(&exit.stdout).unwrap_or_else(|_| panic!("{exit:?}"));
    assert_eq!(
        report["refused"],
        json!({
            "They are in doubt, and may have been sent.": 1,
            "They have expired.": 2,
            "They were cancelled.": 1,
            "They were refused, or did not arrive for a cause that a resend would not avoid.": 2,
        })
    );
    let queued =
        sqlx::query_scalar::<_, String>("select key from entry where phase = 'queued' order by 1");
    assert_eq!(
        queued.fetch_all(&h.pool).await.unwrap(),
        ["failed", "failed-code", "route"]
    );
    assert!(
        world
            .nuncio(&config, &["decisions"])
            .await
            .stdout
            .contains("incident")
    );
}

#[test]
fn an_incident_of_one_country_resends_only_its_failures() {
    on_a_fresh_ledger(async |h| {
        let mut ids = Vec::new();
        for to in ["+491711234567", "+442079460018"] {
            let id = h.accept(notification("sms", to)).await;
            h.set(
                id,
                "recipient = key, provider = 'sms', phase = 'failed', settled_at = now()",
            )
            .await;
            ids.push(id);
        }
        let id = record_outage(&h).await.to_string();
        let setup = r#"
            insert into error_detail select id, attempt, phase, settled_at, 'attempts_exhausted' from entry;
            update incident set record = record - 'fault' || '{"key": {"code": "undelivered", "provider": "sms", "country": "DE"}}'"#;
        sqlx::raw_sql(setup).execute(&h.pool).await.unwrap();
        h.resolve(&["--incident", &id, "--resend", "--yes", "--expect", "1"])
            .await;
        assert_eq!(h.row(ids[0]).await.phase, Queued);
        assert_eq!(h.row(ids[1]).await.phase, Failed);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn findings_lists_an_incident_whose_count_times_out() {
    let world = World::new().await;
    let h = harness(&world);
    h.ledger.migrate().await.unwrap();
    record_outage(&h).await;
    let mut session = world.database.session().await;
    let lock = sqlx::raw_sql("begin; lock failed_request");
    lock.execute(&mut session).await.unwrap();
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let exit = world.nuncio(&config, &["findings", "--json"]).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    assert_eq!(stdout_json(&exit)["incidents"][0]["count_timed_out"], true);
}
