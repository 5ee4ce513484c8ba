//! Paging through every list.

use std::collections::HashSet;

use serde_json::Value;

use super::rows::{Parked, park};
use super::{ConsoleClient, config};
use crate::harness::World;
use crate::harness::console::address;

/// Every list has this many rows, with equal timestamps.
const ROWS: usize = 250;

const FIXTURES: [&str; 6] = [
    // Two ages of doubt, so that the stuck list's order differs from that by time.
    "update entry set doubt_since = doubt_since - interval '1 second' where key like '%7'",
    "insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
     select 'q', 'not_json', '', 'x', 1, sha256('x'), sha256(n::text::bytea) from generate_series(1, 250) n",
    "insert into suppression (kind, recipient, reason, told_by, detail)
     select 'sms', sha256(n::text::bytea), 'by_hand', 'operator-' || n, '' from generate_series(1, 250) n",
    "insert into history (notification_id, attempt, actor, event, detail)
     select id, 1, 'ann', 'person', 'content shown to ann' from entry",
    "with made as (
        insert into decision (actor, reason, about, total, moved, confirmed_at, ended_at)
        values ('bob', 'test', 'channel sms', 250, 250, now(), now()) returning id)
     insert into decided (decision_id, place, notification_id, phase, attempt, sends, action, outcome)
     select made.id, row_number() over (), entry.id, 'parked', 1, 1, 'close', 'moved' from made, entry",
    r#"with made as (
        insert into reconciliation (id, provider, is_continuous, report) values (gen_random_uuid(), 'sms', false,
            '{"provider": "sms", "status": "discrepancies", "counts": {"only_in_log": 250}}') returning id)
     insert into reconciliation_finding (reconciliation_id, number, kind, finding)
     select id, n, 'only_in_log', json_build_object(
        'kind', 'only_in_log', 'at', now(), 'sender', n::text, 'messages', 1, 'expected', 0, 'provider_ids', '[]'::json)
     from made, generate_series(1, 250) n"#,
];

#[tokio::test]
async fn paging_returns_each_row_of_every_list_once() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let rows: Vec<Parked> = (0..ROWS).map(|n| Parked::new(format!("k-{n}"))).collect();
    park(&world, "timeout", &rows).await;
    // The first look-up creates the suppression list's key, which must exist before its entries.
    let found = console.get("/find?q=%2B442079460018", &[]).await;
    assert_eq!(found.status, 200, "{}", found.text);
    for statement in FIXTURES {
        let done = sqlx::query(statement).execute(&world.database.pool).await;
        done.expect("the fixture is valid");
    }

    for (first, list, identity) in [
        ("/list", "rows", "/id"),
        ("/list?phase=parked&channel=sms", "rows", "/id"),
        ("/list?phase=any", "rows", "/id"),
        ("/find?q=%2B442079460018", "notifications", "/id"),
        ("/quarantine?reason=not_json", "rows", "/id"),
        ("/suppression", "groups", "/told_by"),
        ("/decisions?by=ann", "deeds", "/notification/id"),
        ("/decisions/1", "untouched", "/id"),
        (
            "/reconciliation/sms?kind=only_in_log",
            "findings",
            "/sender",
        ),
    ] {
        let (mut next, mut sizes, mut seen) = (Some(first.to_owned()), Vec::new(), HashSet::new());
        while let Some(path) = next.filter(|_| sizes.len() < 5) {
            let page = console.get(&path, &[("accept", "application/json")]).await;
            assert_eq!(page.status, 200, "{path}: {}", page.text);
            let page = page.json();
            let rows = page[list].as_array().expect("a list");
            sizes.push(rows.len());
            seen.extend(
                rows.iter()
                    .map(|row| row.pointer(identity).map(Value::to_string)),
            );
            next = page["paging"]["next"].as_str().map(str::to_owned);
            let html = console.get(&path, &[]).await.text;
            assert_eq!(html.contains("Next page"), next.is_some(), "{path}");
            assert!(!html.contains("q=%2B44"), "a link has the recipient");
        }
        let expected = if list == "deeds" {
            vec![200, 50]
        } else {
            vec![100, 100, 50]
        };
        assert_eq!((sizes, seen.len()), (expected, ROWS), "{first}");
        let separator = if first.contains('?') { '&' } else { '?' };
        let malformed = format!("{first}{separator}after=x");
        assert_eq!(console.get(&malformed, &[]).await.status, 400, "{first}");
    }
    process.stop().await;
}
