//! Next steps are links and forms, in the console's own terms.

use std::collections::BTreeSet;

use regex::Regex;

use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::ledger::harness;
use crate::harness::ledger::health::record_outage;
use crate::harness::{World, execute, wait_until};

/// An unavailable provider, refusals at the intake, and an overdue message.
const TROUBLE: &str = "
    insert into closed_provider (provider, cause, detail, opens_at, times)
    values ('sms', 'account_refused', 'http 401', now() + interval '1 hour', 1);
    insert into intake_refusal values ('sms', 'too_large', now(), 3);
    insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, due_at)
    values ('00000000-0000-8000-8000-000000000001', 'sms', 'waits', '+442079460018', '{}', 'queued', 0, 0, 'sms',
        now() - interval '1 hour')";

/// The test also follows their links.
const PAGES: [&str; 9] = [
    "/",
    "/findings",
    "/channels/sms",
    "/list?phase=queued",
    "/list?since=1h&until=2h",
    "/notifications/00000000-0000-8000-8000-000000000001",
    "/reconciliation",
    "/reconciliation/sms",
    "/login",
];

#[tokio::test]
async fn no_page_of_a_troubled_deployment_shows_a_flag_outside_the_runbook() {
    let world = World::new().await;
    let users = token_config("ann", "act") + &token_config("ben", "read");
    let mut process = world
        .start_with_roles(&config(&world, &users), "console")
        .await;
    let console = ConsoleClient::new(address(&mut process).await);
    execute(&world, TROUBLE).await;
    let [ann, ben] = ["Bearer annann", "Bearer benben"].map(|token| [("authorization", token)]);
    let flag = Regex::new(r"[\s>(`]--[a-z][a-z-]*").unwrap();
    let assert_no_flag = |path: &str, html: &str| {
        assert_eq!(
            flag.find(html).map(|it| it.as_str()),
            None,
            "{path}: {html}"
        );
    };

    let pause = [("channel", "sms"), ("reason", "ticket 7")];
    let overview = console.submit("/pause", &ann, &pause).await.text;
    assert!(
        overview.contains("<strong>Next:</strong>") && overview.contains(">Resume<"),
        "{overview}"
    );
    let pause = [("provider", "sms"), ("reason", "ticket 7")];
    console.submit("/pause", &ann, &pause).await;
    let tested = console.submit("/test", &ann, &pause[..1]).await.text;
    assert!(tested.contains("has been paused"), "{tested}");
    assert_no_flag("/test", &tested);
    for decision in ["resend", "close", "proof_listing", "gap"] {
        let form = [
            ("decision", decision),
            ("channel", "sms"),
            ("phase", "queued"),
            ("reason", "ticket 7"),
        ];
        assert_no_flag(
            decision,
            &console.submit("/decisions", &ann, &form).await.text,
        );
    }

    let incident = format!("/incidents/{}", record_outage(&harness(&world)).await);
    for user in [&ann, &ben] {
        let page = console.get(&incident, user).await;
        assert_eq!(page.status, 200, "{}", page.text);
        assert_no_flag(&incident, &page.text);
    }

    let link = Regex::new(r#"<a [^>]*href="(/[^"]*)""#).unwrap();
    let mut pending = Vec::from(PAGES.map(str::to_owned));
    let mut seen = BTreeSet::new();
    while let Some(path) = pending.pop() {
        // Exports and variants of a page differ only in their data.
        let page = path.split('?').next().unwrap().to_owned();
        let is_listed = PAGES.contains(&path.as_str());
        if page.starts_with("/runbook") || page.contains('.') || !(seen.insert(page) || is_listed) {
            continue;
        }
        assert_no_flag(&path, &console.get(&path, &ben).await.text);
        let html = console
            .get(&path, &ann)
            .await
            .text
            .replace("&#x2f;", "/")
            .replace("&amp;", "&");
        assert_no_flag(&path, &html);
        let links = link.captures_iter(&html).map(|it| it[1].to_owned());
        pending.extend(links.filter(|it| !PAGES.contains(&it.as_str())));
    }

    // A cancel cannot stop a request in flight, so it advises a pause.
    let resumed = console.submit("/resume", &ann, &[("channel", "sms")]).await;
    assert_eq!(resumed.status, 200, "{}", resumed.text);
    harness(&world).sending("in flight").await;
    let cancel = [
        ("decision", "cancel"),
        ("channel", "sms"),
        ("phase", "any"),
        ("reason", "ticket 7"),
    ];
    let preview = console.submit("/decisions", &ann, &cancel).await.text;
    assert_no_flag("the cancel's preview", &preview);
    let confirmation =
        Regex::new(r#"(?s)action="(/decisions/\d+)".*?name="expect" value="(\d+)""#).unwrap();
    let (_, [path, count]) = confirmation.captures(&preview).expect(&preview).extract();
    console.post(path, &ann, &[("expect", count)]).await;
    let result = wait_until("the page advises a pause", async || {
        let page = console.get(path, &ann).await.text;
        page.contains("To stop them, first pause sms.")
            .then_some(page)
    })
    .await;
    assert_no_flag(path, &result);
    process.stop().await;
}
