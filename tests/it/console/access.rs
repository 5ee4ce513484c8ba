//! Who may look, who may decide, and who is turned away.

use reqwest::Method;

use super::rows::{Parked, park};
use super::{Asker, address, config, person};
use crate::harness::World;

/// Everything that changes something, or shows content.
const CHANGES: [&str; 12] = [
    "/quarantine/release",
    "/decisions",
    "/decisions/1",
    "/pause",
    "/resume",
    "/test",
    "/notifications/ID/decide",
    "/notifications/ID/content",
    "/quarantine/1/content",
    "/quarantine/1/drop",
    "/suppression/add",
    "/suppression/remove",
];

const DECISION: [(&str, &str); 5] = [
    ("decision", "close"),
    ("attempt", "2"),
    ("reason", "no"),
    ("to", "+442079460018"),
    ("channel", "sms"),
];

/// The decision, from a form that has this.
fn with_form(form: &str) -> Vec<(&str, &str)> {
    [&DECISION[..], &[("form", form)]].concat()
}

#[tokio::test]
async fn nobody_decides_without_the_role_and_a_form_of_our_own() {
    let world = World::new().await;
    let people = person("ann", "act") + &person("bob", "read");
    let config = config(&world, &people);
    let mut worker = world.start_as(&config, "console").await;
    let console = Asker::new(address(&mut worker).await);
    let id = park(&world, "timeout", &[Parked::new("order-1")]).await[0];
    let before = world.snapshot().await;

    let (ann, bob) = (
        console.log_in("annann").await,
        console.log_in("bobbob").await,
    );
    let (ann, bob) = (("cookie", &*ann), ("cookie", &*bob));
    let form = console.get("/", &[bob]).await.form().to_owned();
    for path in CHANGES {
        let path = path.replace("ID", &id.to_string());
        let unknown = console.post(&path, &[], &DECISION).await;
        assert_eq!(unknown.status, 401, "{path}");
        let reader = console.post(&path, &[bob], &with_form(&form)).await;
        assert_eq!(reader.status, 403, "{path}");
        let by_token = [("authorization", "Bearer bobbob")];
        assert_eq!(console.post(&path, &by_token, &DECISION).await.status, 403);
        for wrong in ["", "00", &*form] {
            let forged = console.post(&path, &[ann], &with_form(wrong)).await;
            assert_eq!(forged.status, 403, "{path}: {}", forged.text);
        }
        let own = console.get("/", &[ann]).await.form().to_owned();
        let elsewhere = [ann, ("sec-fetch-site", "cross-site")];
        let elsewhere = console.post(&path, &elsewhere, &with_form(&own)).await;
        assert_eq!(elsewhere.status, 403, "{path}");
    }
    assert_eq!(world.snapshot().await, before);

    // And with all that, it is done; by a program without a form.
    let headers = [
        ("authorization", "Bearer annann"),
        ("accept", "application/json"),
    ];
    let path = format!("/notifications/{id}/decide");
    let done = console.post(&path, &headers, &DECISION).await;
    assert_eq!(done.status, 200, "{}", done.text);
    assert_eq!(done.json()["phase"], "unconfirmed");
    let again = console.post(&path, &headers, &DECISION).await;
    assert_eq!(
        (again.status, &again.json()["changed"]),
        (409, &false.into())
    );
    let last = world.history("sms", "order-1").await.pop().expect("a line");
    assert_eq!(last.actor, "ann");
    worker.stop().await;
}

#[tokio::test]
async fn each_page_is_for_those_who_are_known_and_may_be_framed_or_kept_by_nobody() {
    let world = World::new().await;
    let config = config(&world, &person("bob", "read"));
    let mut worker = world.start_as(&config, "console").await;
    let console = Asker::new(address(&mut worker).await);
    let id = park(&world, "timeout", &[Parked::new("order-1")]).await[0];
    let bob = console.log_in("bobbob").await;
    let bob = ("cookie", &*bob);
    let story = format!("/notifications/{id}");
    let pages = [
        "/",
        "/channels/sms",
        "/list",
        "/list?phase=queued",
        "/find?q=order-2",
        &*story,
        "/quarantine",
        "/suppression",
        "/decisions",
        "/workers",
        "/stats",
        "/reconciliation",
        "/list?phase=any",
    ];
    for path in pages {
        let unknown = console.get(path, &[]).await;
        assert_eq!(unknown.status, 303, "{path}");
        assert!(unknown.header("location").starts_with("/login?then="));
        assert!(!unknown.text.contains("order-1"));
        let known = console.get(path, &[bob]).await;
        assert_eq!(known.status, 200, "{path}: {}", known.text);
        assert!(known.text.contains("</html>"), "{path}");
        let policy = known.header("content-security-policy");
        for part in [
            "default-src 'none'",
            "script-src 'self'",
            "frame-ancestors 'none'",
        ] {
            assert!(policy.contains(part), "{policy}");
        }
        assert!(!policy.contains("unsafe"), "{policy}");
        assert_eq!(known.header("cache-control"), "no-store");
        assert_eq!(known.header("x-frame-options"), "DENY");
        assert_eq!(known.header("referrer-policy"), "same-origin");
        for secret in ["+442079460018", "918273"] {
            assert!(!known.text.contains(secret), "{path} shows {secret}");
        }
        // The same for programs.
        let (page, query) = path.split_once('?').unwrap_or((path, ""));
        let page = if page == "/" { "/start" } else { page };
        let json = console.get(&format!("{page}.json?{query}"), &[bob]).await;
        assert_eq!(json.header("content-type"), "application/json", "{path}");
        assert!(json.json().is_object());
        let unknown = console.get(path, &[("accept", "application/json")]).await;
        assert_eq!(unknown.status, 401, "{path}");
    }
    for path in ["/decisions/x.json", "/nothing.json"] {
        let none = console.get(path, &[bob]).await;
        assert_eq!(none.status, 404, "{path}");
        assert_eq!(none.json()["detail"], "There is no such page.", "{path}");
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_session_holds_at_every_process_until_its_token_is_removed() {
    let world = World::new().await;
    let with_ann = config(&world, &(person("ann", "act") + &person("bob", "read")));
    let mut one = world.start_as(&with_ann, "console").await;
    let mut other = world.start_as(&with_ann, "console").await;
    let ann = Asker::new(address(&mut one).await).log_in("annann").await;
    let ann = [("cookie", &*ann)];
    let console = Asker::new(address(&mut other).await);
    assert_eq!(console.get("/", &ann).await.status, 200);
    let wrong = console.post("/login", &[], &[("who", "annbob")]).await;
    assert_eq!(wrong.status, 401);
    assert!(wrong.text.contains("Invalid token"), "{}", wrong.text);
    other.stop().await;
    let without_ann = config(&world, &person("bob", "read"));
    let mut other = world.start_as(&without_ann, "console").await;
    let console = Asker::new(address(&mut other).await);
    assert_eq!(console.get("/", &ann).await.status, 303);
    one.stop().await;
    other.stop().await;
}

#[tokio::test]
async fn a_proxy_says_who_asks_and_nobody_else_can() {
    let world = World::new().await;
    let proxy = |from: &str| {
        let lines = "header = \"X-Forwarded-User\"\nact = [\"ann@example.org\"]\n";
        config(
            &world,
            &format!("[console.proxy]\nfrom = \"{from}\"\n{lines}"),
        )
    };
    let mut behind = world.start_as(&proxy("127.0.0.0/8"), "console").await;
    let console = Asker::new(address(&mut behind).await);
    let id = park(&world, "timeout", &[Parked::new("order-1")]).await[0];
    let path = format!("/notifications/{id}");
    let ann = [("x-forwarded-user", "ann@example.org")];
    let bob = [("x-forwarded-user", "bob@example.org")];
    assert_eq!(console.get("/", &[]).await.status, 303);
    let as_bob = console.get(&path, &bob).await;
    assert!(as_bob.text.contains("read-only"), "{}", as_bob.text);
    let own = console.get(&path, &ann).await.form().to_owned();
    let form = [("form", &*own)];
    let reveal = format!("{path}/content");
    assert_eq!(console.post(&reveal, &bob, &form).await.status, 403);
    let shown = console.post(&reveal, &ann, &form).await;
    assert!(shown.text.contains("918273") && shown.text.contains("+442079460018"));
    let last = world.history("sms", "order-1").await.pop().expect("a line");
    assert_eq!(last.actor, "ann@example.org");
    behind.stop().await;

    let mut apart = world.start_as(&proxy("192.0.2.7"), "console").await;
    let console = Asker::new(address(&mut apart).await);
    assert_eq!(console.get("/", &ann).await.status, 303);
    apart.stop().await;
}

#[tokio::test]
async fn without_tokens_this_machine_may_look_and_decides_under_a_name() {
    let world = World::new().await;
    let mut worker = world.start_as(&config(&world, ""), "console").await;
    let console = Asker::new(address(&mut worker).await);
    let id = park(&world, "timeout", &[Parked::new("order-1")]).await[0];
    // The name of another site that leads to this machine.
    let rebound = console.get("/", &[("host", "shop.example")]).await;
    assert_eq!(rebound.status, 403);
    let page = console.get("/", &[]).await;
    assert_eq!(page.status, 200);
    let path = format!("/notifications/{id}/decide");
    let nameless = [&DECISION[..], &[("form", page.form())]].concat();
    let nameless = console.post(&path, &[], &nameless).await;
    assert_eq!(nameless.status, 403);
    assert!(
        nameless.text.contains("Enter your name"),
        "{}",
        nameless.text
    );
    let reserved = console.post("/login", &[], &[("who", "resolver")]).await;
    assert_eq!(reserved.status, 401);
    let cookie = console.log_in("Ann B.").await;
    let ann = [("cookie", &*cookie)];
    let own = console.get("/", &ann).await.form().to_owned();
    let decision = [&DECISION[..], &[("form", &*own)]].concat();
    let done = console.ask(Method::POST, &path, &ann, &decision).await;
    assert_eq!(done.status, 303, "{}", done.text);
    let last = world.history("sms", "order-1").await.pop().expect("a line");
    assert_eq!(last.actor, "Ann B.");
    worker.stop().await;
}
