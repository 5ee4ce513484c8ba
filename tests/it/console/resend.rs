//! Resending failed and suppressed notifications from the console.

use std::sync::Arc;

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::message::notification::Kind;
use nuncio::domain::phase::Phase;
use nuncio::ledger::suppression::{SuppressionCause, SuppressionReason};
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::simulation::sandbox::Fault;
use nuncio::telemetry::metrics::Metrics;

use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::receipts::receipt;
use crate::harness::{World, body, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn failed_notifications_are_resent_singly_and_in_bulk_after_a_warning() {
    let world = World::new().await;
    let mut config = config(&world, &token_config("ann", "act"));
    config.channels[0].max_sends = 1;
    let publisher = world.publisher(&config).await;
    let keys = ["a", "b", "c", "expired"];
    let faults = keys.map(|key| (World::reference("sms", key), vec![Fault::Refuse503]));
    world.sandbox.script(faults).await;
    for key in keys {
        publisher.send("sms", key).await;
    }
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    world.wait_until_terminal(4).await;
    sqlx::query("update entry set expires_at = now() where key = 'expired'")
        .execute(&world.database.pool)
        .await
        .expect("the update succeeds");
    let console = ConsoleClient::new(address(&mut worker).await);
    let cookie = console.log_in("annann").await;
    let ann = [("cookie", &*cookie)];

    let path = format!("/notifications/{}", world.row("sms", "a").await.id);
    let page = console.get(&path, &ann).await;
    assert!(page.text.contains("may have resent"), "{}", page.text);
    let resend = [
        ("form", page.csrf_token()),
        ("decision", "resend"),
        ("reason", "fixed"),
    ];
    let one = [&resend[..], &[("attempt", "1")]].concat();
    for _ in 0..2 {
        assert_eq!(
            console
                .post(&format!("{path}/decide"), &ann, &one)
                .await
                .status,
            303
        );
    }

    let all = [&resend[..], &[("channel", "sms"), ("phase", "failed")]].concat();
    let plan = console.submit("/decisions", &ann, &all).await;
    assert!(plan.text.contains("may have resent"), "{}", plan.text);
    let confirmation = [("form", page.csrf_token()), ("expect", "2")];
    let confirmed = console.post("/decisions/1", &ann, &confirmation).await;
    assert_eq!(confirmed.status, 303, "{}", confirmed.text);
    wait_until("all three are sent", async || {
        (world.sandbox.summary().await["sent"] == 3).then_some(())
    })
    .await;
    for row in world.wait_until_terminal(4).await {
        let expected = match &*row.key {
            "expired" => (Phase::Failed, 1),
            _ => (Phase::Sent, 2),
        };
        assert_eq!((row.phase, row.generation), expected, "{row:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn false_bounces_are_lifted_and_a_plan_obeys_an_opt_out_since_it_was_shown() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let publisher = world.publisher(&config).await;
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    let numbers = ["+447900100001".to_owned(), "+447900100002".to_owned()];
    let send = async |name: &str| {
        for (index, to) in numbers.iter().enumerate() {
            let mut message = body("sms", &format!("{name}/{index}"));
            message["to"] = to.as_str().into();
            publisher.json("sms", &message).await;
        }
    };
    send("bounced").await;
    world.wait_until_terminal(2).await;
    let ledger = crate::harness::ledger::open(&world, 1);
    let recorder = ReceiptRecorder {
        ledger: ledger.clone(),
        metrics: Arc::new(Metrics::new()),
    };
    let bounces = ["bounced/0", "bounced/1"].map(|key| {
        let mut bounce = receipt(Some(World::reference("sms", key)), None, Delivery::Bounced);
        bounce.provider = "sms".into();
        bounce
    });
    recorder.receive(&bounces).await.expect("they are recorded");
    send("later").await;
    world.wait_until_terminal(4).await;

    let console = ConsoleClient::new(address(&mut worker).await);
    let cookie = console.log_in("annann").await;
    let ann = [("cookie", &*cookie)];
    let list = console
        .get("/list?channel=sms&phase=suppressed", &ann)
        .await;
    for field in ["name=\"suppressed_by\"", "value=\"lift_bounces\""] {
        assert!(list.text.contains(field), "{}", list.text);
    }
    let common = [
        ("form", list.csrf_token()),
        ("channel", "sms"),
        ("reason", "false"),
    ];
    let resend = [
        ("decision", "resend"),
        ("phase", "suppressed"),
        ("suppressed_by", "bounced"),
    ];
    let resend = [&common[..], &resend].concat();
    let plan = console.submit("/decisions", &ann, &resend).await;
    assert!(plan.text.contains("Lift their bounces"), "{}", plan.text);

    let confirm = async |id: i64| {
        let form = [common[0], ("expect", "2")];
        let response = console.post(&format!("/decisions/{id}"), &ann, &form).await;
        assert_eq!(response.status, 303, "{}", response.text);
        wait_until("the decision is applied", async || {
            let decision = ledger.decisions(Some(id), 1).await.expect("a ledger").pop();
            decision
                .filter(|it| it.left() == 0)
                .map(|it| (it.done, it.refused))
        })
        .await
    };
    let lift = [
        &common[..],
        &[
            ("decision", "lift_bounces"),
            ("delivery", "bounced"),
            ("prefix", "+447900"),
        ],
    ]
    .concat();
    console.post("/decisions", &ann, &lift).await;
    assert_eq!(confirm(1).await, (2, 0));
    console.post("/decisions", &ann, &resend).await;
    let cause = SuppressionCause {
        reason: SuppressionReason::OptedOut,
        told_by: "sms",
        detail: "texted STOP",
    };
    let opted_out = ledger.suppress(Kind::Sms, &numbers[..1], cause).await;
    opted_out.expect("the opt-out is recorded");
    assert_eq!(confirm(2).await, (1, 1));
    world.wait_until_terminal(4).await;
    assert_eq!(world.row("sms", "later/0").await.phase, Phase::Suppressed);
    assert_eq!(world.row("sms", "later/1").await.phase, Phase::Sent);
}
