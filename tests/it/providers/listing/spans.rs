//! The listings that halve a span with too many records.

use std::collections::BTreeSet;
use std::ops::Range;

use chrono::{DateTime, NaiveDateTime, TimeDelta, Utc};
use nuncio::domain::gate::wall_clock;
use nuncio::provider::listing::LogPage;
use nuncio::time_zone::TimeZone;
use serde_json::{Value, json};

use super::{REFERENCE, hour, list, summary, time};
use crate::harness::fake::{FakeRequest, Reply, ServiceState};
use crate::providers::account::{Account, json_fault};

/// `count` times, evenly spread over `period`.
fn spread(period: &Range<DateTime<Utc>>, count: i32) -> Vec<DateTime<Utc>> {
    let step = (period.end - period.start) / count;
    (0..count)
        .map(|index| period.start + step * index)
        .collect()
}

fn distinct_ids(log: &LogPage) -> usize {
    let ids = log.records.iter().map(|record| &record.provider_id);
    ids.collect::<BTreeSet<_>>().len()
}

fn sendgrid_email(id: &str, at: DateTime<Utc>, status: &str, reason: &str) -> Value {
    json!({
        "sg_message_id": format!("{id}.recvd-1"), "to_email": "ann@example.org", "from_email": "shop@example.com",
        "subject": "Hello", "status": status, "reason": reason, "sg_message_id_created_at": at
    })
}

async fn sendgrid(times: Vec<DateTime<Utc>>) -> Account {
    let sendgrid = move |_: &mut ServiceState, seen: &FakeRequest| {
        let request = seen.json();
        assert_eq!((&*seen.path, &request["limit"]), ("/v3/logs", &json!(1000)));
        let query: Vec<&str> = request["query"].as_str().unwrap().split('"').collect();
        assert_eq!(query[0], "sg_message_id_created_at >= TIMESTAMP ");
        assert_eq!(query[2], " AND sg_message_id_created_at < TIMESTAMP ");
        let span = time(query[1])..time(query[3]);
        let matching = times.iter().enumerate().filter(|(_, at)| span.contains(at));
        let emails = matching.map(|(id, at)| sendgrid_email(&id.to_string(), *at, "delivered", ""));
        Reply::json(
            200,
            json!({ "messages": emails.take(1000).collect::<Vec<_>>() }),
        )
    };
    Account::open(sendgrid, "kind = \"sendgrid\"\napi_key = \"env:KEY\"").await
}

#[tokio::test]
async fn sendgrid_lists_each_email_once_by_halving_full_spans() {
    let burst = hour().start + TimeDelta::seconds(600)..hour().start + TimeDelta::seconds(604);
    let account = sendgrid([spread(&hour(), 500), spread(&burst, 1500)].concat()).await;
    let (log, cursors) = list(&account, &hour()).await.unwrap();
    assert_eq!((log.records.len(), distinct_ids(&log)), (2000, 2000));
    assert!(!log.truncated);
    // The spans grow again after the burst.
    assert!(cursors.len() < 45, "{cursors:?}");
}

#[tokio::test]
async fn an_overfull_second_is_truncated_and_the_rest_is_listed() {
    let (first, period) = (
        hour().start,
        hour().start..hour().start + TimeDelta::seconds(4),
    );
    let account = sendgrid([vec![first; 1001], vec![first + TimeDelta::seconds(3)]].concat()).await;
    let (log, _) = list(&account, &period).await.unwrap();
    assert_eq!((distinct_ids(&log), log.truncated), (1001, true));
}

#[tokio::test]
async fn sendgrids_listed_statuses_are_read_like_its_events() {
    let account = sendgrid(Vec::new()).await;
    let emails = [
        ("processed", ""),
        ("deferred", "421 4.7.0 Try again"),
        ("delivered", "250 2.0.0 OK"),
        ("dropped", "Bounced Address\n"),
        ("blocked", "550-5.7.1 Blocked"),
        ("bounced", "550 5.1.1 <ann@example.org> is unknown"),
    ];
    let emails =
        emails.map(|(status, reason)| sendgrid_email(status, hour().start, status, reason));
    account
        .fake
        .inject(json_fault(200, json!({ "messages": emails })));
    insta::assert_snapshot!(summary(&list(&account, &hour()).await.unwrap().0), @r"
    processed accepted
    deferred forwarded 4.7.0
    delivered delivered
    dropped undelivered bounced_address
    blocked undelivered 5.7.1
    bounced bounced 5.1.1
    ");
}

/// Postmark with emails at these times. It takes a repeated local time to be the later one.
async fn postmark(times: Vec<DateTime<Utc>>) -> Account {
    let postmark = move |_: &mut ServiceState, request: &FakeRequest| {
        assert_eq!(request.query_param("messagestream"), "billing");
        let number = |name| request.query_param(name).parse::<usize>().unwrap();
        let (count, offset) = (number("count"), number("offset"));
        assert!(count <= 500 && count + offset <= 10_000);
        let eastern = TimeZone::named("America/New_York").unwrap();
        let bound = |name| {
            let local: NaiveDateTime = request.query_param(name).parse().unwrap();
            wall_clock::occurrences(local, eastern).latest().unwrap()
        };
        let span = bound("fromdate")..=bound("todate");
        let matching = times
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, at)| span.contains(at));
        let total = matching.clone().count().min(10_000);
        let emails = matching.skip(offset).take(count).map(|(id, at)| {
            let local = wall_clock::local(*at, eastern);
            let hours_west = (at.naive_utc() - local).num_hours();
            let at = format!("{}-{hours_west:02}:00", local.format("%FT%T%.f"));
            format!(
                r#"{{"MessageID":"{id}","ReceivedAt":"{at}","Recipients":["ann@example.org"],"Metadata":{{"ref":"{REFERENCE}"}}}}"#
            )
        });
        let emails = emails.collect::<Vec<_>>().join(",");
        Reply::text(
            200,
            &format!(r#"{{"TotalCount":{total},"Messages":[{emails}]}}"#),
        )
    };
    let settings =
        "kind = \"postmark\"\nserver_token = \"env:TOKEN\"\nmessage_stream = \"billing\"";
    Account::open(postmark, settings).await
}

#[tokio::test]
async fn postmark_lists_more_than_ten_thousand_emails_in_eastern_time() {
    let account = postmark(spread(&hour(), 10_200)).await;
    let (log, _) = list(&account, &hour()).await.unwrap();
    assert_eq!((distinct_ids(&log), log.truncated), (10_200, false));
    assert!(log.records.iter().all(|record| {
        hour().contains(&record.at) && record.reference.is_some() && record.delivery.is_none()
    }));
}

#[tokio::test]
async fn postmark_lists_the_hour_that_occurs_twice_as_a_whole() {
    // 01:00 to 02:00 in New York, first in daylight saving time and then in standard time.
    let repeated = time("2026-11-01T05:00:00Z")..time("2026-11-01T07:00:00Z");
    let account = postmark(spread(&repeated, 120)).await;
    let period = time("2026-11-01T05:50:00Z")..time("2026-11-01T06:10:00Z");
    let (log, _) = list(&account, &period).await.unwrap();
    assert_eq!((distinct_ids(&log), log.truncated), (120, false));

    // It cannot be halved.
    let account = postmark(spread(&repeated, 10_001)).await;
    let (log, cursors) = list(&account, &period).await.unwrap();
    assert_eq!((distinct_ids(&log), log.truncated), (10_000, true));
    assert_eq!(cursors.len(), 19);
}
