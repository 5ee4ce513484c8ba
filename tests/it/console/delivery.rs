//! Delivery statistics, health findings and reconciliation reports in the console.

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::traffic::intake_refusals::RefusalTally;
use serde_json::json;

use super::{ConsoleClient, config};
use crate::harness::console::address;
use crate::harness::ledger::harness;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, Supports, World, wait_until};

/// 90 undelivered texts to France, and 60 delivered ones to Germany.
const TEXTS: &str = "
    with sent as (
        insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider,
            request_hash, token, first_request_at, last_request_at, settled_by, settled_at, delivery, delivery_at)
        -- An id ends with its generation.
        select (left(md5(n::text), 28) || '0001')::uuid, 'sms', 'k-' || n,
            case when n <= 90 then '+33612345678' else '+491711234567' end,
            '{\"text\":\"Hello\"}', at, 'sent', 1, 1, 'sms', sha256('x'), gen_random_uuid(), at, at, 'answer', at,
            case when n <= 90 then 'undelivered' else 'delivered' end::delivery, at
        from generate_series(1, 150) n, (select now() - interval '5 minutes' as at) time
        returning id, delivery, delivery_at
    ), receipts as (
        insert into receipt_code (notification_id, provider, delivery, opted_out, result)
        select id, 'sms', delivery, false, 'recorded' from sent where delivery = 'undelivered')
    insert into error_detail (notification_id, attempt, status, at, reason, code)
    select id, 1, 'undelivered', delivery_at, 'undelivered', '30007' from sent where delivery = 'undelivered'";

/// The target of the first link after `marker`.
fn link_after(html: &str, marker: &str) -> String {
    let (_, rest) = html.split_once(marker).expect(marker);
    let href = rest.split("href=\"").nth(1).expect("a link");
    let href = href.split('"').next().expect("its target");
    href.replace("&amp;", "&").replace("&#x2f;", "/")
}

#[tokio::test]
async fn a_failing_country_is_reported_with_links_to_its_notifications() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let json = async |path: &str| {
        let page = console.get(path, &[("accept", "application/json")]).await;
        assert_eq!(page.status, 200, "{path}: {}", page.text);
        page.json()
    };
    // Backdated rows are counted only when counting starts again.
    for statement in [TEXTS, "delete from stats_state"] {
        let done = sqlx::query(statement).execute(&world.database.pool).await;
        done.expect("the fixture is valid");
    }
    let start = wait_until("the texts are counted", async || {
        Some(json("/").await).filter(|page| page["groups"][0]["sent"] == 150 && page["urgent"] != 0)
    });
    let start = start.await;
    let (group, problem) = (&start["groups"][0], &start["troubles"][0]);
    assert_eq!(
        json!([group["provider"], group["delivered"], group["undelivered"]]),
        json!(["sms", 60, 90])
    );
    assert_eq!(problem["code"], "undelivered");
    let listed = json(problem["href"].as_str().expect("a link")).await;
    assert_eq!(listed["count"], 90);

    for (by, name) in [("country", "FR"), ("error", "30007")] {
        let path = format!("/stats?by={by}&period=1h");
        let page = json(&path).await;
        assert_eq!(page["groups"][0][by], name);
        let series = &page["delivery"]["chart"]["series"][2];
        let values = series["values"].as_array().expect("values").iter();
        assert_eq!(values.filter_map(|value| value.as_u64()).sum::<u64>(), 90);
        let html = console.get(&path, &[]).await.text;
        let href = link_after(&html, "data-label=\"Not delivered\"");
        assert!(href.contains(&format!("{by}={name}")), "{href}");
        assert_eq!(json(&href).await["count"], 90, "{href}");
    }
    assert_eq!(json("/list?country=DE&phase=any").await["count"], 60);
    let id = &json("/list?error=30007").await["rows"][0]["id"];
    let path = format!("/notifications/{}", id.as_str().expect("an id"));
    assert!(console.get(&path, &[]).await.text.contains("30007"));
    for invalid in ["/stats?by=color", "/stats?contry=FR", "/?period=1y"] {
        assert_eq!(console.get(invalid, &[]).await.status, 400, "{invalid}");
    }
    process.stop().await;
}

#[tokio::test]
async fn suppressed_messages_and_domains_have_figures_that_link_to_their_notifications() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let suppressed = "
        insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, settled_at)
        select gen_random_uuid(), 'sms', 'k-' || n, n || case when n <= 25 then '@large.example' else '@small.example' end,
            '{}', at, 'suppressed', 0, 0, 'sms', at
        from generate_series(1, 27) n, (select now() - interval '5 minutes' as at) time";
    for statement in [suppressed, "delete from stats_state"] {
        let done = sqlx::query(statement).execute(&world.database.pool).await;
        done.expect("the fixture is valid");
    }
    let json = async |path: &str| {
        console
            .get(path, &[("accept", "application/json")])
            .await
            .json()
    };
    wait_until("they are counted", async || {
        (json("/").await["groups"][0]["suppressed"] == 27).then_some(())
    })
    .await;
    for (path, marker, count) in [
        ("/", "data-label=\"Stopped on purpose\"", 27),
        ("/stats", "In detail:", 27),
        ("/stats?by=channel", "data-label=\"Stopped on purpose\"", 27),
        ("/stats?by=domain", "data-label=\"Stopped on purpose\"", 25),
    ] {
        let href = link_after(&console.get(path, &[]).await.text, marker);
        assert_eq!(json(&href).await["count"], count, "{href}");
    }
    let html = console.get("/stats?by=domain", &[]).await.text;
    assert!(html.contains(">Other</th>") && html.contains("<rect class=\"stopped\""));
    process.stop().await;
}

#[tokio::test]
async fn expired_messages_are_in_the_balance_the_tiles_and_the_share_of_delivered_ones() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let codes = "
        insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, settled_at,
            settled_by, delivery, delivery_at)
        select gen_random_uuid(), 'sms', 'k-' || n, '+4917112345' || n, '{}', at - interval '2 days',
            case when n <= 20 then 'sent' else 'expired' end::phase, 0, 0, 'sms', at, case when n <= 20 then 'answer' end,
            case when n <= 20 then 'delivered'::delivery end, case when n <= 20 then at end
        from generate_series(1, 100) n, (select now() - interval '65 minutes' as at) time";
    for statement in [codes, "delete from stats_state"] {
        let done = sqlx::query(statement).execute(&world.database.pool).await;
        done.expect("the fixture is valid");
    }
    let accept = [("accept", "application/json")];
    let start = wait_until("they are counted", async || {
        Some(console.get("/", &accept).await.json()).filter(|page| page["balance"][0]["lost"] == 80)
    })
    .await;
    assert_eq!(start["troubles"][0]["code"], "unsent");
    let html = console.get("/", &[]).await.text + &console.get("/stats", &[]).await.text;
    assert!(html.contains("20</a> <small>20.0%</small>"), "{html}");
    let markers = ["data-label=\"Lost\"", "<dt>Lost</dt>"];
    let finding = start["troubles"][0]["href"].as_str().expect("a link");
    for href in markers
        .map(|marker| link_after(&html, marker))
        .iter()
        .map(String::as_str)
        .chain([finding])
    {
        assert_eq!(
            console.get(href, &accept).await.json()["count"],
            80,
            "{href}"
        );
    }
    process.stop().await;
}

#[tokio::test]
async fn an_incomplete_reconciliation_says_why_and_is_not_green() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let summary = console.get("/reconciliation.json", &[]).await.json();
    assert_eq!(summary["not_reconciled"], json!(["sms"]));
    let limit =
        json!([{ "reason": "truncated", "messages": 7, "detail": "<b>A page</b> was cut." }]);
    for (status, limits, is_green) in [("matches", json!([]), true), ("incomplete", limit, false)] {
        let stored = sqlx::query(
            "insert into reconciliation (id, provider, is_continuous, report)
             values (gen_random_uuid(), 'sms', false,
                json_build_object('provider', 'sms', 'finished_at', now(), 'status', $1::text, 'not_compared', $2::json,
                    'totals', $3::json))",
        );
        let stored = stored.bind(status).bind(limits.to_string());
        let totals = json!([{ "channel": "sms", "cost_micros": { "XXX": 50_000 } }]);
        let stored = stored.bind(totals.to_string());
        stored.execute(&world.database.pool).await.expect("stored");
        let html = console.get("/reconciliation/sms", &[]).await.text;
        assert!(html.contains("0.0500 (currency unknown)"), "{html}");
        for path in ["/reconciliation", "/reconciliation/sms"] {
            let html = console.get(path, &[]).await.text;
            assert_eq!(html.contains("state good"), is_green, "{html}");
            assert_eq!(html.contains("&lt;b&gt;A page"), !is_green, "{html}");
        }
    }
    process.stop().await;
}

#[tokio::test]
async fn the_overview_has_one_row_per_active_channel_and_its_figures_are_links() {
    let world = World::new().await;
    let config = config(&world, "").channel(Channel::new("unused", AtMostOnce, Supports::Nothing));
    let h = harness(&world);
    for (count, delivery) in [(5, "delivered"), (2, "undelivered"), (1, "bounced")] {
        Sent::new(count, Some(delivery)).insert(&h).await;
    }
    let receipts = "insert into receipt_code select id, provider, delivery, false, 'recorded', delivery_at from entry";
    sqlx::query(receipts).execute(&h.pool).await.unwrap();
    let refusals = [(
        ("sms".into(), "too_large"),
        RefusalTally {
            count: 2,
            ..RefusalTally::default()
        },
    )]
    .into();
    h.ledger.record_intake_refusals(&refusals).await.unwrap();
    collect(&h).await;
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let html = console.get("/", &[]).await.text;
    let (active, idle) = html.split_once(" idle channel").expect(&html);
    assert_eq!(html.matches(">sms</a>").count(), 1);
    assert!(!active.contains(">unused</a>") && idle.contains(">unused</a>"));
    for (label, shown) in [
        ("Sent", "8 notifications"),
        ("Not delivered", "3 notifications"),
        ("Refused at intake", "2 <code>too_large"),
    ] {
        let href = link_after(active, &format!("data-label=\"{label}\""));
        assert!(console.get(&href, &[]).await.text.contains(shown), "{href}");
    }
    assert!(active.contains(">3</a>"), "{active}");
    process.stop().await;
}

#[tokio::test]
async fn the_overview_the_chart_the_statistics_and_the_lists_agree_on_what_is_lost() {
    assert_stopped_and_lost(false, 7, 56).await;
    // Lost doubts could hide an opt-out that is counted among the refusals.
    assert_stopped_and_lost(true, 23, 40).await;
}

async fn assert_stopped_and_lost(closes_all_doubts: bool, stopped: u64, lost: u64) {
    let world = World::new().await;
    let config = config(&world, "");
    let h = harness(&world);
    // Powers of two, so that a sum shows what it counts.
    let ended = "
        create temporary table ended as select gen_random_uuid() as id, kind.*, now() - interval '5 min' as at from (values
            (1, 'unconfirmed', 'opted_out', '21610', false), (2, 'unconfirmed', null, null, true),
            (4, 'suppressed', 'opted_out', '21610', false), (8, 'unconfirmed', 'refused', '30450', false),
            (16, 'unconfirmed', null, null, false), (32, 'failed', 'refused', '21211', false)
        ) kind(count, phase, reason, code, is_closed), generate_series(1, count);
        insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, settled_at,
            doubt_since, doubt_cause, doubt_generation)
        select id, 'sms', id, '+33612345678', '{}', at, phase::phase, 0, 0, 'sms', at, doubt.*
        from ended left join lateral (select at as since, 'timeout', 1) doubt on phase = 'unconfirmed';
        insert into error_detail select id, 0, phase, at, reason, code from ended where reason is not null;
        insert into history (notification_id, at, attempt, actor, event, detail)
        select id, at, 1, 'ann', 'person', 'closed' from ended where is_closed";
    let ended = format!("{ended} or {closes_all_doubts} and reason is null");
    sqlx::raw_sql(sqlx::AssertSqlSafe(ended))
        .execute(&h.pool)
        .await
        .unwrap();
    collect(&h).await;
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let accept = [("accept", "application/json")];
    for path in ["/", "/stats?by=country"] {
        let html = console.get(path, &[]).await.text;
        for (label, count) in [("Stopped on purpose", stopped), ("Lost", lost)] {
            let marker = format!("data-label=\"{label}\"");
            let cell = html
                .lines()
                .find(|line| line.contains(&marker))
                .expect(&html);
            assert!(cell.contains(&format!(">{count}</a>")), "{path}: {cell}");
            assert!(
                html.contains(&format!("{label} <strong>{count}<")),
                "the chart of {path}"
            );
            let listed = console.get(&link_after(&html, &marker), &accept).await;
            assert_eq!(listed.json()["count"], count, "{path}: {label}");
        }
    }
    assert_eq!(
        console.get("/list?phase=refused", &accept).await.json()["count"],
        40
    );
    let stats = world.nuncio(&config, &["stats"]).await.stdout;
    assert!(
        Vec::from_iter(stats.split_whitespace())
            .join(" ")
            .contains(&format!("sms 63 0 0 0 {stopped} {lost} ")),
        "{stats}"
    );
    process.stop().await;
}
