//! The listings of SMS vendors.

use chrono::TimeDelta;
use nuncio::domain::evidence::log_record::LogRecord;
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::provider::listing::PageQuery;
use serde_json::{Value, json};

use super::{REFERENCE, cost, hour, list, summary, time};
use crate::harness::fake::{FakeRequest, Reply, ServiceState};
use crate::providers::account::{Account, json_fault};

const TWILIO: &str = "kind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"env:TOKEN\"";

fn twilio_message(sid: &str, status: &str, code: Option<u32>) -> Value {
    json!({
        "sid": sid, "direction": "outbound-api", "to": "+442079460018", "from": "+442079460000",
        "body": "Sent from your Twilio trial account - Hello", "status": status, "error_code": code,
        "date_created": "Thu, 17 Dec 2026 09:10:00 +0000", "messaging_service_sid": null,
        "num_segments": "2", "price": "-0.01580", "price_unit": "USD"
    })
}

#[tokio::test]
async fn twilio_lists_pages_of_a_thousand_outbound_messages() {
    let twilio = |_: &mut ServiceState, request: &FakeRequest| {
        assert_eq!(request.path, "/2010-04-01/Accounts/AC0123/Messages.json");
        assert!(request.header("authorization").starts_with("Basic "));
        if request.query_param("PageToken").is_empty() {
            assert_eq!(request.query_param("DateSent>"), "2026-12-17T09:00:00Z");
            assert_eq!(request.query_param("DateSent<"), "2026-12-18T00:00:00Z");
            assert_eq!(request.query_param("PageSize"), "1000");
            let messages = vec![twilio_message("SM0", "delivered", None); 1000];
            let next = format!("{}?Page=1&PageToken=PA1", request.path);
            return Reply::json(200, json!({ "messages": messages, "next_page_uri": next }));
        }
        let mut inbound = twilio_message("SM1", "received", None);
        inbound["direction"] = json!("inbound");
        let messages = json!([
            inbound,
            { "sid": "SM2" },
            twilio_message("SM3", "undelivered", Some(30005)),
            twilio_message("SM4", "failed", Some(21610)),
            twilio_message("SM5", "failed", Some(30001)),
            twilio_message("SM6", "new", None),
        ]);
        Reply::json(200, json!({ "messages": messages, "next_page_uri": null }))
    };
    let account = Account::open(twilio, TWILIO).await;
    let (mut log, _) = list(&account, &hour()).await.unwrap();
    assert_eq!((log.unreadable, log.truncated), (1, false));
    let expected = LogRecord {
        provider_id: Some("SM0".into()),
        to: Some("+442079460018".into()),
        from: Some("+442079460000".into()),
        text: Some("Hello".into()),
        at: time("2026-12-17T09:10:00Z"),
        delivery: Some(Delivery::Delivered),
        segments: Some(2),
        cost: cost(15_800, "USD"),
        ..LogRecord::default()
    };
    assert!(log.records.drain(..1000).all(|record| record == expected));
    insta::assert_snapshot!(summary(&log), @r"
    SM3 undelivered 30005
    SM4 undelivered 21610 opted_out rejected
    SM5 undelivered 30001 rejected
    SM6
    ");
}

#[tokio::test]
async fn a_link_to_another_host_is_never_followed() {
    let mailgun = "kind = \"mailgun\"\ndomain = \"mg.example.com\"\napi_key = \"env:KEY\"";
    let link = "https://example.invalid/next";
    for (settings, page) in [
        (TWILIO, json!({ "messages": [], "next_page_uri": link })),
        (
            mailgun,
            json!({ "items": [{}], "paging": { "next": link } }),
        ),
    ] {
        let account = Account::open(move |_, _| Reply::json(200, page.clone()), settings).await;
        let error = list(&account, &hour()).await.unwrap_err();
        assert!(error.contains("another origin"), "{error}");
        // Nor if it was stored as a cursor.
        let (period, cursor) = (&hour(), Some(link));
        let listing = account.provider().adapter.listing().unwrap();
        assert!(listing.request(&PageQuery { period, cursor }).is_err());
    }
}

#[tokio::test]
async fn an_invalid_page_fails_the_listing_without_being_quoted() {
    let page = json!({ "result": [{ "to": "+442079460018" }] });
    let account = Account::open(move |_, _| Reply::json(200, page.clone()), TWILIO).await;
    let error = list(&account, &hour()).await.unwrap_err();
    assert!(!error.contains("2079460018"), "{error}");
    account
        .fake
        .inject(json_fault(503, json!({ "messages": [] })));
    assert!(list(&account, &hour()).await.unwrap_err().contains("503"));
}

#[tokio::test]
async fn infobip_lists_by_cursor_and_a_rejection_proves_nothing() {
    let infobip = |_: &mut ServiceState, request: &FakeRequest| {
        assert_eq!(request.path, "/sms/3/logs");
        assert_eq!(
            request.query_param("sentSince"),
            "2026-12-17T09:00:00.000+0000"
        );
        assert_eq!(
            request.query_param("sentUntil"),
            "2026-12-17T10:00:00.000+0000"
        );
        assert_eq!(request.query_param("useCursor"), "true");
        let message = |group: u32, id: u32, name: &str, error: &str| {
            json!({
                "messageId": REFERENCE, "sender": "ACME", "destination": "442079460018", "messageCount": 2,
                "sentAt": "2026-12-17T10:10:00.000+0100", "price": { "pricePerMessage": 0.07, "currency": "EUR" },
                "status": { "groupId": group, "id": id, "name": name }, "error": { "name": error }
            })
        };
        let page = match request.query_param("cursor") {
            "" => json!({
                "results": [message(2, 9, "UNDELIVERABLE_NOT_DELIVERED", "EC_ABSENT_SUBSCRIBER")],
                "cursor": { "limit": 1000, "nextCursor": "a+b=" }
            }),
            "a+b=" => json!({
                "results": [message(5, 6, "REJECTED_NETWORK", "NO_ERROR"), message(5, 23, "DUPLICATE", "")],
                "cursor": { "limit": 1000 }
            }),
            other => panic!("{other}"),
        };
        Reply::json(200, page)
    };
    let settings = "kind = \"infobip\"\nhost = \"abc12.api.infobip.com\"\napi_key = \"env:KEY\"";
    let account = Account::open(infobip, settings).await;
    let (log, _) = list(&account, &hour()).await.unwrap();
    insta::assert_snapshot!(summary(&log).replace(REFERENCE, "ID"), @r"
    ID ours undelivered EC_ABSENT_SUBSCRIBER
    ID ours undelivered REJECTED_NETWORK rejected
    ");
    let record = &log.records[0];
    assert_eq!(record.to.as_deref(), Some("+442079460018"));
    assert_eq!(record.at, time("2026-12-17T09:10:00Z"));
    assert_eq!(
        (record.segments, &record.cost),
        (Some(2), &cost(70_000, "EUR"))
    );
    assert!(!log.truncated);

    let full = json!({ "results": vec![json!({}); 1000] });
    account.fake.inject(json_fault(200, full));
    assert!(list(&account, &hour()).await.unwrap().0.truncated);
}

#[tokio::test]
async fn bird_lists_outbound_messages_by_cursor() {
    let bird = |_: &mut ServiceState, request: &FakeRequest| {
        assert_eq!(request.query_param("created_after"), "2026-12-17T09:00:00Z");
        assert_eq!(
            request.query_param("created_before"),
            "2026-12-17T10:00:00Z"
        );
        let mut message = json!({
            "id": "sms_1", "direction": "outbound", "status": "delivered", "to": "+442079460018",
            "created_at": "2026-12-17T09:10:00Z", "segments": { "count": 3 }, "metadata": { "ref": REFERENCE },
            "cost": { "amount": "0.12", "currency_code": "EUR" }, "last_error": null
        });
        if request.query_param("starting_after").is_empty() {
            return Reply::json(200, json!({ "data": [message], "next_cursor": "c1" }));
        }
        message["direction"] = json!("inbound");
        let rejected = json!({
            "id": "sms_2", "status": "rejected", "created_at": "2026-12-17T09:05:00Z", "cost": null,
            "last_error": { "code": "recipient_opted_out" }
        });
        Reply::json(
            200,
            json!({ "data": [message, rejected], "next_cursor": null }),
        )
    };
    let account = Account::open(bird, "kind = \"bird\"\napi_key = \"bk_eu1_key\"").await;
    let (log, _) = list(&account, &hour()).await.unwrap();
    insta::assert_snapshot!(summary(&log), @r"
    sms_1 ours delivered
    sms_2 undelivered recipient_opted_out opted_out
    ");
    let record = &log.records[0];
    assert_eq!(
        (record.segments, &record.cost),
        (Some(3), &cost(120_000, "EUR"))
    );
}

#[tokio::test]
async fn vonage_lists_segments_a_day_at_a_time() {
    let vonage = |_: &mut ServiceState, request: &FakeRequest| {
        assert_eq!(request.path, "/v2/reports/records");
        assert_eq!(request.query_param("account_id"), "abcd1234");
        let (start, end) = (
            time(request.query_param("date_start")),
            time(request.query_param("date_end")),
        );
        assert!(end - start <= TimeDelta::days(1));
        let segment = |id: &str, reference: &str, status: &str, code: &str| {
            json!({
                "message_id": id, "client_ref": reference, "to": "442079460018", "status": status, "error_code": code,
                "date_received": "2026-12-17T09:10:00+0000", "total_price": "0.03330000", "currency": "EUR"
            })
        };
        let next = "https://api.nexmo.com/v2/reports/records?account_id=abcd1234&cursor=a%2Fb&iv=1";
        let report = match (
            start == hour().start,
            request.query_param("cursor"),
            request.query_param("iv"),
        ) {
            (true, "", "") => json!({
                "records": [segment("1", REFERENCE, "delivered", "0"), segment("2", REFERENCE, "failed", "6")],
                "request_status": "SUCCESS", "_links": { "next": { "href": next } }
            }),
            (true, "a/b", "1") => json!({
                "records": [segment("3", "", "expired", "5"), segment("4", REFERENCE, "rejected", "9")]
            }),
            (false, "", "") => json!({ "records": [], "request_status": "TRUNCATED" }),
            other => panic!("{other:?}"),
        };
        Reply::json(200, report)
    };
    let settings = "kind = \"vonage-sms\"\napi_key = \"abcd1234\"\napi_secret = \"env:SECRET\"";
    let account = Account::open(vonage, settings).await;
    assert!(
        account
            .provider()
            .adapter
            .listing()
            .unwrap()
            .properties()
            .is_paid
    );
    let (log, _) = list(&account, &hour()).await.unwrap();
    insta::assert_snapshot!(summary(&log), @r"
    ours delivered
    ours undelivered 6
    3 undelivered 5
    4 undelivered 9 rejected
    ");
    let record = &log.records[0];
    assert_eq!(
        (record.segment_id.as_deref(), record.segments, &record.cost),
        (Some("1"), Some(1), &cost(33_300, "EUR"))
    );
    assert!(!log.truncated);

    let period = hour().start..hour().start + TimeDelta::hours(60);
    let (log, cursors) = list(&account, &period).await.unwrap();
    assert_eq!((cursors.len(), log.truncated), (3, true));
    assert!(!cursors.concat().contains("abcd1234"), "{cursors:?}");
}
