//! The totals of lists, and their downloads.

use std::collections::BTreeSet;
use std::time::Duration;

use nuncio::domain::send::breaker::TripCause;
use serde_json::{Value, json};

use super::rows::{Parked, park};
use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::ledger::harness;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{World, wait_until};
use crate::ops::list_export::{audit, column, read_table, send_campaign};

#[tokio::test]
async fn anyone_exports_a_whole_list_but_full_recipients_need_the_act_role() {
    let world = World::new().await;
    let tokens = token_config("ann", "act") + &token_config("bob", "read");
    let config = config(&world, &tokens);
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    send_campaign(&world.database.pool, "spring", 150).await;
    send_campaign(&world.database.pool, "other", 5).await;
    // They are three hours old: the page's default period hides them, and that of an export must not.
    let query = "phase=sent&metadata=campaign%3Dspring";
    let (csv, xlsx) = (format!("/list.csv?{query}"), format!("/list.xlsx?{query}"));
    let bob = [("authorization", "Bearer bobbob")];

    let page = console.get(&format!("/list?{query}"), &bob).await.text;
    assert!(page.contains("No notifications.") && page.contains("1h (default)"));
    assert!(page.contains("accepted within the last hour"), "{page}");
    let masked = console.get(&csv, &bob).await;
    assert!(masked.header("content-disposition").contains(".csv"));
    let path = world.file(&config).with_file_name("masked.csv");
    std::fs::write(&path, &masked.text).unwrap();
    let rows = read_table(&path).await;
    assert_eq!(column(&rows, "key").len(), 150);
    assert!(rows.iter().all(|row| row["to"].contains('*')));
    assert_eq!(console.post(&csv, &bob, &[]).await.status, 403);
    assert_eq!(console.get("/list.csv?chanel=sms", &bob).await.status, 400);
    assert!(audit(&world).await.is_empty());

    let url = format!("http://{}{xlsx}", console.address);
    let full = console.client.post(url).bearer_auth("annann").send().await;
    let path = path.with_file_name("full.xlsx");
    std::fs::write(&path, full.unwrap().bytes().await.unwrap()).unwrap();
    let expected = (1..=150).map(|n| format!("+49151{n:07}"));
    assert_eq!(
        column(&read_table(&path).await, "to"),
        expected.collect::<BTreeSet<_>>()
    );
    let entries = audit(&world).await;
    let entry = "ann: exported 150 notifications with full recipients: ";
    assert!(
        entries.len() == 1 && entries[0].starts_with(entry),
        "{entries:?}"
    );

    // A download that fails midway must not look complete.
    let failing = sqlx::query("alter table bulk_action add check (total = 0) not valid");
    failing.execute(&world.database.pool).await.unwrap();
    let url = format!("http://{}{csv}", console.address);
    if let Ok(response) = console.client.post(url).bearer_auth("annann").send().await {
        assert!(response.bytes().await.is_err());
    }
    process.stop().await;
}

#[tokio::test]
async fn lists_show_their_total_and_the_quarantine_its_reasons() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    send_campaign(&world.database.pool, "spring", 250).await;
    let fixture = sqlx::raw_sql(
        "update entry set recipient = '+442079460018' where key <> 'spring/1';
         insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
         select 'q', case when n <= 120 then 'not_json' else 'wrong_shape' end, '', 'x', 1, sha256('x'),
            sha256(n::text::bytea)
         from generate_series(1, 123) n",
    );
    fixture.execute(&world.database.pool).await.unwrap();
    for (path, total) in [
        ("/list?phase=sent&since=1d", "250 notifications"),
        ("/find?q=%2B442079460018", "249 notifications"),
        ("/quarantine", "123 messages"),
        ("/quarantine?reason=not_json", "120 messages"),
    ] {
        // A busy machine may give up counting.
        wait_until(total, async || {
            let page = console.get(path, &[]).await;
            page.text.contains(total).then_some(())
        })
        .await;
    }
    let page = console.get("/quarantine.json?reason=not_json", &[]).await;
    assert_eq!(
        page.json()["reasons"],
        json!([
            { "reason": "not_json", "count": 120, "href": "/quarantine?reason=not_json" },
            { "reason": "wrong_shape", "count": 3, "href": "/quarantine?reason=wrong_shape" },
        ])
    );
    process.stop().await;
}

#[tokio::test]
async fn the_stuck_list_and_its_export_have_the_rows_of_a_removed_channel_like_the_command() {
    let world = World::new().await;
    let config = config(&world, "");
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let parked = Vec::from_iter((0..30).map(|n| Parked::new(format!("k-{n}"))));
    park(&world, "timeout", &parked).await;
    let orphans = sqlx::raw_sql(
        "update entry set doubt_since = now() - interval '90 min';
         insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, due_at)
         select gen_random_uuid(), 'old', 'o-' || n, '+442079460018', '{}', now() - n % 3 * interval '1 hour', 'queued',
            0, 0, 'sms', now() + interval '1 day' from generate_series(1, 120) n",
    );
    orphans.execute(&world.database.pool).await.unwrap();
    let keys = |list: &Value| {
        Vec::from_iter(
            list["rows"]
                .as_array()
                .unwrap()
                .iter()
                .map(|row| row["key"].clone()),
        )
    };
    let accept = [("accept", "application/json")];
    let first = console.get("/list", &accept).await.json();
    let next = first["paging"]["next"].as_str().expect("a second page");
    let second = console.get(next, &accept).await.json();
    let command = ["list", "--stuck", "--json", "--limit=200"];
    let listed = serde_json::from_str(&world.nuncio(&config, &command).await.stdout).unwrap();
    assert_eq!([keys(&first), keys(&second)].concat(), keys(&listed));
    assert_eq!(first["count"], 150);
    assert_eq!(
        console.get("/list.csv", &[]).await.text.lines().count(),
        151
    );
    process.stop().await;
}

#[tokio::test]
async fn the_overviews_table_and_chart_both_count_retries_during_an_outage_and_the_quarantine() {
    let world = World::new().await;
    let h = harness(&world);
    let waiting = sqlx::raw_sql(
        "insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, due_at,
            token, request_hash)
         select gen_random_uuid(), 'sms', 'q-' || n, '+33612345678', '{}', now() - interval '3 min', 'queued', 1, 1, 'sms',
            now() + interval '1 hour', gen_random_uuid(), sha256('') from generate_series(1, 40) n;
         insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
         select 'former', 'not_json', '', '', 0, hash, hash from generate_series(1, 60) n, sha256(int4send(n)) hash",
    );
    waiting.execute(&h.pool).await.unwrap();
    let hour = Duration::from_hours(1);
    let marked = h
        .ledger
        .mark_unavailable("sms", TripCause::Failing, "timeout", hour, 1);
    assert!(marked.await.unwrap());
    collect(&h).await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let page = console
        .get("/", &[("accept", "application/json")])
        .await
        .json();
    let rows = page["balance"].as_array().unwrap().iter();
    let table = rows.filter_map(|it| it["waiting_too_long"].as_u64());
    assert_eq!(Vec::from_iter(table.filter(|it| *it > 0)), [40, 60]);
    for path in ["/", "/stats", "/stats?by=provider"] {
        let html = console.get(path, &[]).await.text;
        assert!(html.contains("Waiting too long <strong>100<"), "{html}");
    }
    process.stop().await;
}

#[tokio::test]
async fn an_outage_is_in_the_stuck_list_the_shares_and_the_chart() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let h = harness(&world);
    park(&world, "timeout", &[Parked::new("parked")]).await;
    // 119 are due, and one is scheduled.
    let queued = sqlx::raw_sql(
        "insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, due_at)
         select gen_random_uuid(), 'sms', 'q-' || n, '+33612345678', '{}', now() - interval '3 min', 'queued', 0, 0, 'sms',
            now() + (n = 120)::int * interval '1 day' from generate_series(1, 120) n",
    );
    queued.execute(&h.pool).await.unwrap();
    Sent::new(30, Some("delivered")).insert(&h).await;
    let marked = h.ledger.mark_unavailable(
        "sms",
        TripCause::Account,
        "HTTP 401",
        Duration::from_hours(1),
        1,
    );
    assert!(marked.await.unwrap());
    collect(&h).await;
    let accept = [("accept", "application/json")];
    let json = async |path: &str| console.get(path, &accept).await.json();

    let first = json("/list").await;
    let second = json(first["paging"]["next"].as_str().expect("a second page")).await;
    assert_eq!(
        json!([first["count"], first["more"], first["overdue"]["count"]]),
        json!([1, false, 119])
    );
    assert_eq!(
        first["overdue"]["groups"][0]["cause"],
        "provider_unavailable"
    );
    let pages = [
        &first["rows"],
        &first["overdue"]["rows"],
        &second["overdue"]["rows"],
    ];
    let pages = pages.map(|rows| rows.as_array().unwrap());
    assert_eq!(pages.map(Vec::len), [1, 99, 20]);
    let keys = pages
        .into_iter()
        .flatten()
        .map(|row| row["key"].to_string());
    assert_eq!(BTreeSet::from_iter(keys).len(), 120);
    assert_eq!(
        console.get("/list.csv", &[]).await.text.lines().count(),
        121
    );
    let html = console.get("/list", &[]).await.text;
    for expected in [
        "queued 119",
        "120 notifications",
        "Not sent yet</span> its provider is unavailable",
    ] {
        assert!(html.contains(expected), "{expected}: {html}");
    }
    // A busy machine may give up counting.
    wait_until("the outcomes are counted", async || {
        let html = console.get("/list?phase=any&since=1d", &[]).await.text;
        let tabs = [
            ">Not sent yet 120<",
            ">May have been sent (parked) 1<",
            ">Sent 30<",
        ];
        (tabs.iter().all(|tab| html.contains(tab)) && !html.contains(">Lost")).then_some(())
    })
    .await;
    for (filter, tab) in [
        ("phase=any", "All"),
        ("phase=lost", "Lost"),
        ("phase=any&delivery=undelivered,bounced", "Not delivered"),
        ("phase=expired", "Expired"),
    ] {
        let html = console.get(&format!("/list?{filter}"), &[]).await.text;
        assert!(
            html.contains(&format!("aria-current=\"true\">{tab}")),
            "{filter}: {html}"
        );
    }

    for path in ["/", "/channels/sms", "/stats"] {
        let html = console.get(path, &[]).await.text;
        assert!(
            html.contains("Waiting too long <strong>120<")
                && (path == "/"
                    || html.contains("30</a> <small>20.0%")
                        && html.contains("120</a> <small>80.0%")),
            "{html}"
        );
        let page = json(path).await;
        let series = page["delivery"]["chart"]["series"]
            .as_array()
            .unwrap()
            .last()
            .unwrap();
        let values = series["values"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(Value::as_u64);
        assert_eq!(
            (&series["label"], values.sum::<u64>()),
            (&json!("Overdue"), 120)
        );
    }
    let by_country = json("/stats?by=country").await;
    let mut groups = by_country["groups"].as_array().unwrap().iter();
    assert_eq!(
        groups.find(|group| group["country"] == "FR").unwrap()["overdue"],
        119
    );
    assert_eq!(
        json("/stats?country=GB").await["delivery"]["total"]["overdue"],
        1
    );
    process.stop().await;
}
