//! A post is no duplicate of itself when the database has stored it and the confirmation is lost.

use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::gap::GapSignal;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::restore::report::DeclaredGap;
use serde_json::{Value, json};

use super::{Application, config};
use crate::harness::{Channel, Cut, Proxy, Supports, World, body, ledger};

fn message(key: &str, fields: &Value) -> Value {
    let mut message = body("sms", key);
    for (name, value) in fields.as_object().expect("an object") {
        message[name] = value.clone();
    }
    message
}

#[tokio::test]
async fn a_stored_post_whose_confirmation_is_lost_is_no_duplicate() {
    let world = World::new().await;
    let hours = |count| Utc::now() + TimeDelta::hours(count);
    let gap = DeclaredGap {
        since: hours(-3),
        until: hours(-1),
        sign: GapSignal::Manual,
    };
    ledger::open(&world, 1).declare_gap(gap).await.unwrap();
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let strict = Channel::new("sms", AtMostOnce, Supports::Nothing)
        .without_listing()
        .setting("ordering = 'strict'");
    let mut proxied = world.config().channel(strict).database_via(proxy.address);
    proxied.end = config(&world).end;
    // Without the role `worker`, nothing is claimed at once.
    let mut intake = world.start_with_roles(&proxied, "intake").await;
    let shop = Application::connect(&mut intake, "secret").await;

    let in_gap = json!({ "occurred_at": hours(-2) });
    let cases = [
        ("queued", "claim each", json!({}), "queued"),
        (
            "scheduled",
            "claim each",
            json!({ "send_at": hours(1) }),
            "queued",
        ),
        (
            "in-line",
            "claim later",
            json!({ "stream": "s", "seq": 1 }),
            "queued",
        ),
        ("in-doubt", "claim later", in_gap.clone(), "sending"),
    ];
    for (cuts, (key, statement, fields, phase)) in (1..).zip(cases) {
        proxy.cut_around(Cut::After, &format!("/* {statement} */"));
        for is_repeat in [false, true] {
            let response = shop.post(&message(key, &fields)).await;
            assert_eq!(response.status, 202, "{key}: {}", response.json);
            assert_eq!(response.json["duplicate"], is_repeat, "{key}");
            assert_eq!(response.json["phase"], phase, "{key}");
            assert_eq!(proxy.traps_fired(), cuts, "{key}");
        }
    }

    // The two would be inserted by different statements, with one token.
    let twice = json!([message("twice", &in_gap), message("twice", &json!({}))]);
    let results = &shop.post(&twice).await.json["results"];
    assert_eq!(results[0]["duplicate"], false, "{results}");
    assert_eq!(results[1]["duplicate"], true, "{results}");
    intake.stop().await;
}
