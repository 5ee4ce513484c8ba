//! A channel's offer to resend the failed messages that no incident has.

use chrono::TimeDelta;
use serde_json::{Value, json};
use uuid::Uuid;

use super::shop::Shop;
use crate::harness::ledger::harness;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{HttpClient, execute, recipient};
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::Level;
use nuncio_domain::health::history::{FindingEvent, FindingKey};
use nuncio_domain::health::incident::cause::Cause;
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::{ChannelState, Incident, IncidentChange};
use nuncio_domain::message::identity::notification_id;

const RESEND: &str = "resolve --channel orders --phase offered --resend --reason TEXT";
const ACK: &str = "ack offered --channel orders --reason TEXT";

/// Twilio's codes.
const COUNTRY_DISABLED: u32 = 21408;
const NO_ROUTE: u32 = 21612;
const INVALID_NUMBER: u32 = 21211;
const FRAUD_GUARD: u32 = 30450;
const UNKNOWN: u32 = 21999;

/// Posts an order, which Twilio refuses with `code` if there is one.
async fn order(shop: &mut Shop, key: &str, person: &str, code: Option<u32>) {
    shop.fail(code.map(|code| (400, code)));
    let message =
        json!({ "key": key, "to": recipient(person), "text": "Hello", "metadata": { "key": key } });
    assert_eq!(shop.post("orders", message).await, 202);
    shop.world
        .wait_for_row("is final", "orders", key, |row| row.phase.is_final())
        .await;
    shop.fail(None);
}

async fn offered_keys(shop: &Shop) -> Vec<String> {
    let list = shop.nuncio("list --phase offered --json").await;
    let list: Value = serde_json::from_str(&list).unwrap();
    let rows = list["rows"].as_array().unwrap().iter();
    let mut keys = Vec::from_iter(rows.map(|row| row["key"].as_str().unwrap().to_owned()));
    keys.sort();
    keys
}

#[tokio::test(flavor = "multi_thread")]
async fn status_offers_only_what_a_repair_can_cure_and_its_command_resends_that() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    for (key, person, code) in [
        ("country", "a", Some(COUNTRY_DISABLED)),
        ("route", "b", Some(NO_ROUTE)),
        ("typo", "c", Some(INVALID_NUMBER)),
        ("fraud", "d", Some(FRAUD_GUARD)),
        ("expired", "e", Some(COUNTRY_DISABLED)),
        ("cancelled", "f", Some(COUNTRY_DISABLED)),
        ("cancelled-repeat", "f", Some(COUNTRY_DISABLED)),
        ("sent-since", "g", Some(COUNTRY_DISABLED)),
        ("its-repeat", "g", None),
        ("first-try", "h", Some(COUNTRY_DISABLED)),
        ("second-try", "h", Some(COUNTRY_DISABLED)),
        ("failed-yesterday", "i", Some(COUNTRY_DISABLED)),
    ] {
        order(&mut shop, key, person, code).await;
    }
    let expire = "update entry set expires_at = now() where key = 'expired'";
    execute(&shop.world, expire).await;
    let backdate = "insert into error_detail select id, 0, 'failed', now() - interval '25 h', 'refused' from entry
        where key = 'failed-yesterday'";
    execute(&shop.world, backdate).await;
    let cancel =
        "cancel --channel orders --key-prefix cancelled --by ann --reason wrong --yes --expect 0";
    let cancel = Vec::from_iter(cancel.split(' '));
    let cancelled = shop.world.nuncio(&shop.config, &cancel).await;
    assert!(
        cancelled.stdout.contains("2 that are failed"),
        "{cancelled:?}"
    );

    assert_eq!(
        offered_keys(&shop).await,
        ["country", "route", "second-try"]
    );
    for command in ["status", "list --phase failed", "list --phase offered"] {
        let text = shop.nuncio(command).await;
        let suggests_list = text.contains("nuncio list --channel orders --phase offered\n");
        assert_eq!(suggests_list, !command.ends_with("offered"), "{text}");
        for line in ["3 failed messages on orders can be resent.", RESEND, ACK] {
            assert!(text.contains(&format!("{line}\n")), "{text}");
        }
    }
    let overview = shop.url("console listening").await;
    let page = HttpClient::new().get(&overview).await.text;
    assert!(page.contains("3 failed messages on orders"), "{page}");

    let resent = shop
        .nuncio(&format!("{RESEND} --by ann --yes --expect 3"))
        .await;
    let reasons = "Reasons: 21408 (2), 21612 (1). Countries: GB (3).";
    assert!(resent.contains(reasons), "{resent}");
    assert!(!resent.contains("Warning"), "{resent}");
    shop.wait_for("select count(*) = 4 from notification where phase = 'sent'")
        .await;
    assert_eq!(shop.incidents("resend_offers").await, [] as [Value; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_preview_warns_of_a_failure_whose_later_message_can_no_longer_be_compared() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    for (key, person, code) in [
        ("erased-earlier", "a", None),
        ("after-erased", "a", Some(COUNTRY_DISABLED)),
        ("before-erased", "b", Some(COUNTRY_DISABLED)),
        ("erased-repeat", "b", None),
    ] {
        order(&mut shop, key, person, code).await;
    }
    let erase = r#"update entry set content = '{"erased":{}}' where key like 'erased%'"#;
    execute(&shop.world, erase).await;
    let preview = shop.nuncio(&format!("{RESEND} --by ann --dry-run")).await;
    assert_eq!(offered_keys(&shop).await, ["after-erased", "before-erased"]);
    assert!(preview.contains("Warning: for 1 of these"), "{preview}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_ends_the_offer_only_of_what_has_failed_so_far() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    order(&mut shop, "before", "a", Some(COUNTRY_DISABLED)).await;
    let status = shop.nuncio("status --exit-code").await;
    let summary = "No incident is open, but failed messages can be resent.\n";
    assert!(status.starts_with(summary), "{status}");
    shop.nuncio(&format!("{ACK} --by ann")).await;
    assert_eq!(shop.nuncio("status").await, "All is well.\n");
    order(&mut shop, "after", "b", Some(COUNTRY_DISABLED)).await;
    assert_eq!(offered_keys(&shop).await, ["after"]);
    assert_eq!(shop.posted(), [] as [Value; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn three_refusals_for_the_route_are_a_finding_and_three_invalid_numbers_are_not() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    let h = harness(&shop.world);
    Sent::new(100, None).insert(&h).await;
    execute(&shop.world, "update entry set channel = 'orders'").await;
    for (code, is_reported) in [(INVALID_NUMBER, false), (NO_ROUTE, true)] {
        for n in 0..3 {
            let key = format!("{code}/{n}");
            order(&mut shop, &key, &key, Some(code)).await;
        }
        collect(&h).await;
        let findings = shop.incidents("health").await;
        let has_finding = findings.iter().any(|it| it["code"] == "unsent");
        assert_eq!(has_finding, is_reported, "{findings:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incident_resends_the_refusals_before_its_beginning_but_no_dismissed_or_other_failure() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    order(&mut shop, "dismissed", "a", Some(UNKNOWN)).await;
    shop.nuncio(&format!("{ACK} --by ann")).await;
    order(&mut shop, "sent", "b", None).await;
    order(&mut shop, "other", "c", Some(NO_ROUTE)).await;
    let first = ["1", "2", "3", "4"];
    for key in first {
        order(&mut shop, key, key, Some(UNKNOWN)).await;
    }
    let age = "update entry set accepted_at = accepted_at - interval '5 min', settled_at = settled_at - interval '5 min';
        update error_detail set at = at - interval '5 min';
        update acknowledgement set at = at - interval '5 min'";
    shop.pass(0, age).await;
    assert_eq!(offered_keys(&shop).await, ["1", "2", "3", "4", "other"]);

    // The fifth refusal in a row shows that the account is at fault.
    shop.fail(Some((400, UNKNOWN)));
    shop.send("orders", "5").await;
    shop.wait_for("exists (select from closed_provider)").await;
    shop.wait_for("select failure_code is not null from last_acceptance")
        .await;
    shop.confirm_findings().await;
    assert_eq!(offered_keys(&shop).await, ["other"]);

    let incidents = shop.incidents("incidents").await;
    let outage = incidents.iter().find(|it| it["provider"] == "twilio");
    let id = outage.unwrap()["id"].as_str().unwrap();
    shop.fail(None);
    shop.nuncio(&format!(
        "resolve --incident {id} --resend --reason fixed --by ann --yes --expect 4"
    ))
    .await;
    shop.wait_for(
        "select array_agg(key order by key) = '{dismissed,other}' from entry where phase = 'failed'",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_channels_offer_an_incident_has_its_whole_period_and_looks_back_only_briefly() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    for key in ["old", "recent"] {
        order(&mut shop, key, key, Some(NO_ROUTE)).await;
    }
    let age = "update entry set settled_at = settled_at - interval '1 hour' where key = 'old';
        update error_detail set at = settled_at from entry where id = notification_id";
    shop.pass(0, age).await;
    // This ledger knows no channel that makes offers.
    let ledger = harness(&shop.world).ledger;
    let began_at = ledger.now().await.unwrap();
    order(&mut shop, "other", "other", Some(UNKNOWN)).await;
    let mut incident = Incident {
        fault: Some(Fault::Route {
            provider: "twilio".into(),
            destination: None,
        }),
        cause: Some(Cause::of_route(FindingCode::Refusals, Some("21612"))),
        channels: [("orders".into(), ChannelState::default())].into(),
        ..Incident::new(
            Uuid::nil(),
            FindingKey::default(),
            Level::Critical,
            began_at,
        )
    };
    let [recent, other] = ["recent", "other"].map(|key| notification_id("orders", key));
    let found = ledger.failed_messages(&incident).await.unwrap();
    assert!(
        found.len() == 2 && found.contains(&recent) && found.contains(&other),
        "{found:?}"
    );

    // An operator dismisses the offer after the first failure, but before the incident is recorded.
    let dismissal = ledger.acknowledge_offer("orders", None, "offer", "ann", "unwanted");
    dismissal.await.unwrap();
    incident.changes.push(IncidentChange {
        event: FindingEvent::Began,
        at: began_at + TimeDelta::hours(1),
        level: Level::Critical,
        highest_level: Level::Critical,
    });
    assert_eq!(ledger.failed_messages(&incident).await.unwrap(), [other]);
}
