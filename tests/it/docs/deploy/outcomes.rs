//! The dashboard's top row, in a real Prometheus, against the console and `nuncio stats`.

use std::collections::BTreeMap;

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::Doubt;
use regex::Regex;
use serde_json::Value;

use super::DASHBOARD;
use super::prometheus::Prometheus;
use crate::harness::ledger::harness;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, HttpClient, Supports, World};

/// Each tile, with its value for [`fill_ledger`]. All differ, so no tile can pass with another's query.
const TILES: [(&str, f64); 10] = [
    ("Sent", 61.0),
    ("Delivered", 40.0),
    ("Not delivered", 6.0),
    ("Lost", 12.0),
    ("Stopped on purpose", 4.0),
    ("Waiting", 1.0),
    ("Waiting too long", 2.0),
    ("Refused at intake", 8.0),
    ("Resent", 5.0),
    ("Sent twice", 3.0),
];

/// A day of the channel `sms`, and of `codes`, which gets no receipts. No worker has seen any of it.
async fn fill_ledger(world: &World) {
    let ledger = harness(world);
    for (phase, delivery, count, minutes_ago) in [
        ("sent", Some("delivered"), 40, 600),
        ("sent", Some("undelivered"), 6, 90),
        ("sent", None, 15, 5),
        ("expired", None, 7, 1400),
        ("failed", None, 5, 200),
        ("cancelled", None, 4, 30),
        // Older than a day.
        ("sent", Some("delivered"), 9, 1500),
        ("expired", None, 9, 1500),
    ] {
        let rows = Sent {
            phase,
            ..Sent::new(count, delivery).ago(minutes_ago)
        };
        rows.insert(&ledger).await;
    }
    let statements = "
        update entry set channel = 'codes' where phase = 'expired' or phase = 'sent' and delivery is null;
        update entry set accepted_at = accepted_at - interval '3 s' * right(recipient, 4)::int;
        update entry set possible_duplicates = 1, sends = 2 where delivery = 'delivered'
            and right(recipient, 4)::int <= 5 and settled_at > now() - interval '1 day';
        insert into provider_request (notification_id, sends, provider, send_key, requested_at, ended_at, outcome)
            select id, n, provider, id, settled_at, settled_at, 'accepted' from entry, generate_series(1, 2) n
            where possible_duplicates = 1 and right(recipient, 4)::int <= 3;
        insert into intake_refusal (channel, reason, hour, count)
            values ('codes', 'bad_recipient', now() - interval '1 hour', 8)";
    let done = sqlx::raw_sql(statements).execute(&ledger.pool).await;
    done.expect("the fixture is valid");
    for key in ["parked/1", "parked/2"] {
        ledger.parked(key, Doubt::Timeout).await;
    }
    let scheduled = ledger.sending("scheduled").await;
    let later = "phase = 'queued', due_at = now() + interval '1 day'";
    ledger.set(scheduled, later).await;
    collect(&ledger).await;
}

/// The sum of a column in the overview's table of the last day.
fn column_sum(overview: &str, heading: &str) -> f64 {
    let (_, table) = overview.split_once("figures balance").expect("the table");
    let (table, _) = table.split_once("</table>").expect("its end");
    let cell = Regex::new(&format!(r#"data-label="{heading}"><a [^>]*>(\d+)"#)).unwrap();
    let cells = cell.captures_iter(table);
    cells.map(|found| found[1].parse::<f64>().unwrap()).sum()
}

fn value(series: &Value) -> f64 {
    series["value"][1].as_str().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_top_row_agrees_with_the_console_and_stats_when_several_processes_report() {
    let world = World::new().await;
    let [sms, codes] =
        ["sms", "codes"].map(|name| Channel::new(name, AtMostOnce, Supports::Nothing));
    let mut config = world.config().channel(sms).channel(codes);
    config.end = "[console]\nlisten = \"127.0.0.1:0\"\n".into();
    fill_ledger(&world).await;
    let (mut processes, mut addresses) = (Vec::new(), Vec::new());
    for roles in ["console", "worker", "worker"] {
        let mut process = world.start_with_roles(&config, roles).await;
        addresses.push(process.address().await);
        processes.push(process);
    }
    let prometheus = Prometheus::scraping(&addresses).await;
    let all_report = r#"count(nuncio_last_day_messages{channel="sms",result="sent"}) == 3"#;
    prometheus.wait_for_result(all_report).await;

    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let mut top_row = BTreeMap::new();
    for panel in panels[1..].iter().take_while(|it| it["type"] != "row") {
        let query = panel["targets"][0]["expr"].as_str().unwrap();
        let series = prometheus.wait_for_result(query).await;
        top_row.insert(panel["title"].as_str().unwrap(), series);
    }
    assert_eq!(top_row.len(), TILES.len() + 1);
    let tile = |title: &str| value(&top_row[title][0]);
    assert_eq!(TILES.map(|(title, _)| (title, tile(title))), TILES);

    let url = format!(
        "http://{}/",
        crate::harness::console::address(&mut processes[0]).await
    );
    let overview = HttpClient::new().get(&url).await.text;
    let columns = TILES.map(|(title, _)| (title, column_sum(&overview, title)));
    assert_eq!(columns, TILES, "{overview}");

    let stats = world.nuncio(&config, &["stats", "--json"]).await;
    let stats: Value = serde_json::from_str(&stats.stdout).unwrap();
    let total = |field: &str| stats["total"][field].as_f64().unwrap();
    for (title, expected) in [
        ("Sent", total("sent")),
        ("Delivered", total("delivered")),
        ("Not delivered", total("undelivered")),
        ("Lost", total("expired") + total("failed")),
        ("Stopped on purpose", total("cancelled")),
        ("Resent", total("resent")),
        ("Sent twice", total("sent_twice")),
    ] {
        assert_eq!((title, tile(title)), (title, expected));
    }
    let groups = stats["groups"].as_array().unwrap();
    assert_eq!(top_row["Stored to sent"].len(), 6);
    for series in &top_row["Stored to sent"] {
        let labels = &series["metric"];
        let group = groups.iter().find(|it| it["channel"] == labels["channel"]);
        let expected = &group.unwrap()["time_to_send"][labels["percentile"].as_str().unwrap()];
        assert_eq!(Some(value(series)), expected.as_f64(), "{labels}");
    }

    let unknown = r#"absent(nuncio_last_day_messages{channel="codes",result="delivered"})"#;
    prometheus.wait_for_result(unknown).await;
    for process in processes {
        process.stop().await;
    }
}
