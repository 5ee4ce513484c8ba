//! The problems on the overview page, and the actions that it offers.

use serde_json::Value;

use super::{ConsoleClient, Response, config, token_config};
use crate::harness::console::address;
use crate::harness::{World, execute};

const ANN: [(&str, &str); 2] = [
    ("authorization", "Bearer annann"),
    ("accept", "application/json"),
];

fn problem_messages(page: &Response) -> Vec<String> {
    let page = page.json();
    let problems = page["troubles"].as_array().expect("a list");
    let message = |problem: &Value| problem["told"].as_str().expect("a string").to_owned();
    problems.iter().map(message).collect()
}

#[tokio::test]
async fn the_overview_reports_provider_and_worker_problems_with_their_actions() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    assert_eq!(problem_messages(&console.get("/", &ANN).await), [""; 0]);
    for statement in [
        "insert into closed_provider (provider, cause, detail, opens_at, times)
         values ('sms', 'account_refused', 'http 401', now() + interval '1 hour', 1)",
        "insert into process (id, host, pid, version, roles, started_at, seen_at)
         select 'dead-' || n, 'web-2', n, '1', 'worker', now() - n * interval '1 minute',
            now() - n * interval '50 seconds' from generate_series(1, 3) n",
    ] {
        let done = sqlx::query(statement).execute(&world.database.pool).await;
        done.expect("the statement succeeds");
    }
    let page = console.get("/", &ANN).await;
    let [crash_looping, unavailable] = &problem_messages(&page)[..] else {
        panic!("expected two problems: {}", page.text)
    };
    assert!(
        unavailable.contains("it refuses the account"),
        "{unavailable}"
    );
    assert!(
        crash_looping.contains("web-2 is crash-looping"),
        "{crash_looping}"
    );
    let headline = &page.json()["troubles"][1]["headline"];
    assert_eq!(headline, "Provider sms is unavailable");
    assert_eq!(page.json()["troubles"][1]["act"]["path"], "/test");

    let typo = [("channel", "smss"), ("reason", "ticket 7")];
    let typo = console.post("/pause", &ANN, &typo).await;
    assert_eq!(typo.status, 400);
    assert!(typo.text.contains("did you mean sms"), "{}", typo.text);
    let sms = ("provider", "sms");
    let invalid_end = [sms, ("reason", "ticket 7"), ("end", "soon")];
    assert_eq!(console.post("/pause", &ANN, &invalid_end).await.status, 400);
    let pause = [sms, ("reason", "ticket 7"), ("end", "2h")];
    let paused = console.post("/pause", &ANN, &pause).await;
    let last = problem_messages(&paused).pop().expect("a problem");
    assert!(last.contains("by ann: ticket 7. It resumes at"), "{last}");
    let html = console.get("/", &ANN[..1]).await.text;
    assert!(html.contains("It resumes at <time datetime="), "{html}");
    for path in ["/channels/sms", "/workers"] {
        assert_eq!(console.get(path, &ANN[..1]).await.status, 200, "{path}");
    }
    let tested = console.post("/test", &ANN, &[sms]).await;
    let notice = tested.json()["notice"].to_string();
    assert!(notice.contains("has been paused"), "{notice}");
    let resumed = console.post("/resume", &ANN, &[sms]).await;
    assert!(!resumed.text.contains("ticket 7"), "{}", resumed.text);
    let audit_log = console.get("/decisions", &ANN).await.json();
    assert_eq!(audit_log["deeds"][0]["detail"], "resumed the provider sms");
    process.stop().await;
}

#[tokio::test]
async fn a_shrinking_resolver_backlog_shows_an_estimate_and_is_not_urgent() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    crate::harness::ledger::backlog::seed(&world, "sms", 600).await;
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    assert_eq!(console.get("/", &ANN).await.json()["urgent"], 1);
    let progress = sqlx::query("insert into resolver_progress values ('sms', 60, 30)");
    progress
        .execute(&world.database.pool)
        .await
        .expect("written");
    let page = console.get("/", &ANN).await;
    assert_eq!(page.json()["urgent"], 0);
    let estimate = "Resolver backlog at sms: 600 to check. About 5 min left at 120 a minute.";
    assert!(
        problem_messages(&page)
            .iter()
            .any(|one| one.ends_with(estimate)),
        "{}",
        page.text
    );
    process.stop().await;
}

#[tokio::test]
async fn a_finding_is_acknowledged_on_its_card_and_stays_visible() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let refused = sqlx::query("insert into intake_refusal values ('sms', 'too_large', now(), 3)");
    refused
        .execute(&world.database.pool)
        .await
        .expect("the row is inserted");
    let fields = [
        ("code", "intake_refused"),
        ("channel", "sms"),
        ("reason", "ticket 7"),
    ];
    let html = console.get("/", &ANN[..1]).await.text;
    for (name, value) in &fields[..2] {
        assert!(
            html.contains(&format!(r#"name="{name}" value="{value}""#)),
            "{html}"
        );
    }
    assert_eq!(console.post("/ack", &ANN, &fields[..2]).await.status, 400);
    assert_eq!(
        problem_messages(&console.post("/ack", &ANN, &fields).await),
        [""; 0]
    );
    for path in ["/", "/decisions"] {
        assert!(
            console.get(path, &ANN[..1]).await.text.contains("ticket 7"),
            "{path}"
        );
    }
    process.stop().await;
}

#[tokio::test]
async fn pages_agree_with_the_pages_that_they_link_to_and_use_their_own_terms() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let html = async |path: &str| console.get(path, &ANN[..1]).await;
    let overview = html("/").await;
    assert!(
        overview.text.contains(">No worker is running</h1>"),
        "{}",
        overview.text
    );
    let workers = html(&overview.link("View workers")).await.text;
    assert!(workers.contains("Workers: 0 running"), "{workers}");

    execute(
        &world,
        "insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, due_at)
         select gen_random_uuid(), 'sms', 'k-' || n, '+442079460018', '{}', 'queued', 0, 0, 'sms',
            now() + case when n <= 6 then interval '1 hour' else '0' end
         from generate_series(1, 8) n",
    )
    .await;
    let channel = html("/channels/sms").await;
    for count in [2, 6] {
        let list = console
            .get(&channel.link(&count.to_string()), &ANN)
            .await
            .json();
        assert_eq!(list["count"], count, "{list}");
    }

    let error = html("/list?since=1h&until=2h").await.text;
    assert!(error.contains("“Until” is not after “Since”"), "{error}");
    let resend = [
        ("decision", "resend"),
        ("channel", "sms"),
        ("phase", "any"),
        ("reason", "ticket 7"),
    ];
    let plan = console.post("/decisions", &ANN, &resend).await.text;
    assert!(!plan.contains("queued,sending"), "{plan}");

    execute(
        &world,
        "insert into last_acceptance (provider, requested_at, failing_since, failed_at, failed_ids)
         select 'sms', '-infinity', now() - interval '2 minutes', now(), array_agg(id) from entry",
    )
    .await;
    let tested = console
        .submit("/test", &ANN[..1], &[("provider", "sms")])
        .await
        .text;
    for expected in [
        "Provider sms was not tested",
        "Provider sms is unavailable",
        "data-refresh=\"live\"",
    ] {
        assert!(tested.contains(expected), "{expected}: {tested}");
    }

    execute(
        &world,
        "delete from last_acceptance;
         insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
         values ('q', 'not_json', 'hint', 'x', 1, sha256('x'), sha256('x'))",
    )
    .await;
    assert_eq!(html("/").await.link("View the message"), "/quarantine/1");
    process.stop().await;
}
