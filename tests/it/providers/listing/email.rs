//! The listings of email vendors that page by cursor or offset.

use chrono::TimeDelta;
use serde_json::{Value, json};

use super::{REFERENCE, hour, list, summary, time};
use crate::harness::fake::{FakeRequest, Reply, ServiceState};
use crate::providers::account::Account;

#[tokio::test]
async fn resend_lists_the_whole_period_and_a_bounce_suppresses_nobody() {
    let resend = |_: &mut ServiceState, request: &FakeRequest| {
        assert_eq!(
            (&*request.path, request.query_param("limit")),
            ("/emails", "100")
        );
        let email = |event: &str, at: &str| {
            json!({
                "id": format!("id-{event}"), "to": ["Ann <ann@example.org>"], "from": "Shop <shop@example.com>",
                "subject": "Hello", "created_at": format!("2026-12-17 {at}.674981+00"), "last_event": event
            })
        };
        let events = "bounced canceled clicked complained delivered delivery_delayed failed opened queued \
                      scheduled suppressed";
        let data: Vec<Value> = match request.query_param("after") {
            "" => events
                .split(' ')
                .map(|event| email(event, "09:10:00"))
                .collect(),
            "id-suppressed" => vec![email("sent", "08:59:00")],
            other => panic!("read past the period: {other}"),
        };
        Reply::json(
            200,
            json!({ "object": "list", "has_more": true, "data": data }),
        )
    };
    let account = Account::open(resend, "kind = \"resend\"\napi_key = \"env:KEY\"").await;
    let (log, _) = list(&account, &hour()).await.unwrap();
    insta::assert_snapshot!(summary(&log), @r"
    id-bounced undelivered bounced
    id-canceled undelivered canceled
    id-clicked delivered
    id-complained complained
    id-delivered delivered
    id-delivery_delayed forwarded deferred
    id-failed undelivered failed
    id-opened delivered
    id-queued accepted
    id-scheduled accepted
    id-suppressed undelivered suppressed
    id-sent accepted
    ");
    assert_eq!(log.records[0].to.as_deref(), Some("ann@example.org"));
    assert_eq!(log.records[0].at, time("2026-12-17T09:10:00.674981Z"));
}

#[tokio::test]
async fn mailgun_lists_outbound_events_until_an_empty_page() {
    let mailgun = |_: &mut ServiceState, request: &FakeRequest| {
        // "api:log_key"
        assert_eq!(request.header("authorization"), "Basic YXBpOmxvZ19rZXk=");
        let paging = json!({ "next": "/v3/mg.example.com/events/2" });
        if request.path.ends_with("/2") {
            return Reply::json(200, json!({ "items": [], "paging": paging }));
        }
        assert_eq!(
            request.query_param("begin"),
            hour().start.timestamp().to_string()
        );
        assert_eq!(
            request.query_param("end"),
            hour().end.timestamp().to_string()
        );
        let event = |id: &str, event: &str, variables: Value, flags: Value| {
            json!({
                "event": event, "timestamp": 1_797_498_600.5, "recipient": "ann@example.org", "flags": flags,
                "severity": "permanent", "reason": "bounce", "user-variables": variables,
                "message": { "headers": { "message-id": id, "from": "Shop <shop@example.com>" } }
            })
        };
        let ours = || json!({ "ref": REFERENCE });
        let items = json!([
            event("1", "accepted", ours(), json!({ "is-authenticated": true })),
            event("1", "opened", ours(), json!({})),
            event("1", "failed", ours(), json!({ "is-callback": true })),
            event("2", "failed", ours(), json!({ "is-authenticated": false, "is-delayed-bounce": true })),
            event("3", "accepted", json!([]), json!({ "is-authenticated": false })),
            event("3", "delivered", json!({}), json!({ "is-routed": true })),
            event("3", "stored", json!({}), json!({})),
            event("4", "rejected", ours(), json!({})),
            event("5", "delivered", json!([]), Value::Null),
            { "event": "delivered" },
        ]);
        Reply::json(200, json!({ "items": items, "paging": paging }))
    };
    let settings = "kind = \"mailgun\"\ndomain = \"mg.example.com\"\napi_key = \"env:KEY\"\nlog_key = \"env:LOG_KEY\"";
    let account = Account::open(mailgun, settings).await;
    let (log, cursors) = list(&account, &hour()).await.unwrap();
    insta::assert_snapshot!(summary(&log), @r"
    1 ours accepted
    2 ours bounced bounce
    4 ours undelivered bounce rejected
    5 delivered
    ");
    assert_eq!(
        (cursors.len(), log.unreadable, log.truncated),
        (1, 1, false)
    );
    assert_eq!(log.records[0].from.as_deref(), Some("shop@example.com"));
}

#[tokio::test]
async fn brevo_lists_events_by_offset_back_to_the_start_of_the_period() {
    let brevo = |_: &mut ServiceState, request: &FakeRequest| {
        assert_eq!(request.query_param("sort"), "desc");
        let event = |event: &str, date: &str| json!({ "messageId": event, "event": event, "date": date, "email": "ann@example.org", "tag": REFERENCE });
        let names = "bounces hardBounces softBounces delivered spam opened clicks invalid deferred blocked \
                     unsubscribed error loadedByProxy";
        let date = "2026-12-17T10:10:00.123+01:00";
        let events: Vec<Value> = match request.query_param("offset") {
            "0" => names.split(' ').map(|name| event(name, date)).collect(),
            "13" => vec![event("requests", "2026-12-17T08:00:00Z")],
            _ => return Reply::json(200, json!({})),
        };
        Reply::json(200, json!({ "events": events }))
    };
    let account = Account::open(brevo, "kind = \"brevo\"\napi_key = \"env:KEY\"").await;
    let (log, cursors) = list(&account, &hour()).await.unwrap();
    insta::assert_snapshot!(summary(&log), @r"
    bounces ours undelivered soft_bounce
    hardBounces ours bounced hard_bounce
    softBounces ours undelivered soft_bounce
    delivered ours delivered
    spam ours complained
    invalid ours bounced invalid_email
    deferred ours forwarded deferred
    blocked ours undelivered blocked
    unsubscribed ours accepted opted_out
    error ours undelivered error
    requests ours accepted
    ");
    assert_eq!(cursors, ["13"]);
    let day = hour().end - TimeDelta::days(1)..hour().end;
    assert_eq!(list(&account, &day).await.unwrap().1, ["13", "14"]);
}
