//! Authentication, roles, CSRF protection and security headers.

use reqwest::Method;

use super::rows::{Parked, park};
use super::{ConsoleClient, config, token_config};
use crate::harness::World;
use crate::harness::console::address;

/// Every route that changes state or reveals content.
const PRIVILEGED_ROUTES: [&str; 14] = [
    "/ack",
    "/quarantine/drop",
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

/// The decision's fields, with this CSRF token.
fn with_csrf_token(csrf_token: &str) -> Vec<(&str, &str)> {
    [&DECISION[..], &[("form", csrf_token)]].concat()
}

#[tokio::test]
async fn changes_require_the_act_role_and_a_valid_csrf_token() {
    let world = World::new().await;
    let users = token_config("ann", "act") + &token_config("bob", "read");
    let config = config(&world, &users);
    let mut worker = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let id = park(&world, "timeout", &[Parked::new("order-1")]).await[0];
    let before = world.snapshot().await;

    let (ann, bob) = (
        console.log_in("annann").await,
        console.log_in("bobbob").await,
    );
    let (ann, bob) = (("cookie", &*ann), ("cookie", &*bob));
    let csrf_token = console.get("/", &[bob]).await.csrf_token().to_owned();
    for path in PRIVILEGED_ROUTES {
        let path = path.replace("ID", &id.to_string());
        let anonymous = console.post(&path, &[], &DECISION).await;
        assert_eq!(anonymous.status, 401, "{path}");
        // Ann's token as a password, which only the API accepts.
        let basic = [("authorization", "Basic YW5uOmFubmFubg==")];
        assert_eq!(console.post(&path, &basic, &DECISION).await.status, 401);
        let reader = console
            .post(&path, &[bob], &with_csrf_token(&csrf_token))
            .await;
        assert_eq!(reader.status, 403, "{path}");
        let by_token = [("authorization", "Bearer bobbob")];
        assert_eq!(console.post(&path, &by_token, &DECISION).await.status, 403);
        for wrong in ["", "00", &*csrf_token] {
            let forged = console.post(&path, &[ann], &with_csrf_token(wrong)).await;
            assert_eq!(forged.status, 403, "{path}: {}", forged.text);
        }
        let own_token = console.get("/", &[ann]).await.csrf_token().to_owned();
        let cross_site = [ann, ("sec-fetch-site", "cross-site")];
        let cross_site = console
            .post(&path, &cross_site, &with_csrf_token(&own_token))
            .await;
        assert_eq!(cross_site.status, 403, "{path}");
    }
    assert_eq!(world.snapshot().await, before);

    // An authorized request succeeds. With a bearer token it needs no CSRF token.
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
    let last = world
        .history("sms", "order-1")
        .await
        .pop()
        .expect("a history entry");
    assert_eq!(last.actor, "ann");
    worker.stop().await;
}

#[tokio::test]
async fn pages_require_login_and_forbid_framing_and_caching() {
    let world = World::new().await;
    let config = config(&world, &token_config("bob", "read"));
    let mut worker = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let id = park(&world, "timeout", &[Parked::new("order-1")]).await[0];
    let bob = console.log_in("bobbob").await;
    let bob = ("cookie", &*bob);
    let detail_page = format!("/notifications/{id}");
    let pages = [
        "/",
        "/channels/sms",
        "/list",
        "/list?phase=queued",
        "/find?q=order-2",
        &*detail_page,
        "/quarantine",
        "/suppression",
        "/decisions",
        "/workers",
        "/stats",
        "/reconciliation",
        "/list?phase=any",
    ];
    for path in pages {
        let anonymous = console.get(path, &[]).await;
        assert_eq!(anonymous.status, 303, "{path}");
        assert!(anonymous.header("location").starts_with("/login?then="));
        assert!(!anonymous.text.contains("order-1"));
        let authenticated = console.get(path, &[bob]).await;
        assert_eq!(authenticated.status, 200, "{path}: {}", authenticated.text);
        assert!(authenticated.text.contains("</html>"), "{path}");
        let policy = authenticated.header("content-security-policy");
        for part in [
            "default-src 'none'",
            "script-src 'self'",
            "frame-ancestors 'none'",
        ] {
            assert!(policy.contains(part), "{policy}");
        }
        assert!(!policy.contains("unsafe"), "{policy}");
        assert_eq!(authenticated.header("cache-control"), "no-store");
        assert_eq!(authenticated.header("x-frame-options"), "DENY");
        assert_eq!(authenticated.header("referrer-policy"), "same-origin");
        for secret in ["+442079460018", "918273"] {
            assert!(
                !authenticated.text.contains(secret),
                "{path} shows {secret}"
            );
        }
        // The same page as JSON.
        let (page, query) = path.split_once('?').unwrap_or((path, ""));
        let page = if page == "/" { "/start" } else { page };
        let json = console.get(&format!("{page}.json?{query}"), &[bob]).await;
        assert_eq!(json.header("content-type"), "application/json", "{path}");
        assert!(json.json().is_object());
        let anonymous = console.get(path, &[("accept", "application/json")]).await;
        assert_eq!(anonymous.status, 401, "{path}");
    }
    for path in ["/decisions/x.json", "/nothing.json"] {
        let missing = console.get(path, &[bob]).await;
        assert_eq!(missing.status, 404, "{path}");
        assert_eq!(missing.json()["detail"], "There is no such page.", "{path}");
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_session_is_valid_on_every_process_until_its_token_is_removed() {
    let world = World::new().await;
    let with_ann = config(
        &world,
        &(token_config("ann", "act") + &token_config("bob", "read")),
    );
    let mut one = world.start_with_roles(&with_ann, "console").await;
    let mut other = world.start_with_roles(&with_ann, "console").await;
    let ann = ConsoleClient::new(address(&mut one).await)
        .log_in("annann")
        .await;
    let ann = [("cookie", &*ann)];
    let console = ConsoleClient::new(address(&mut other).await);
    assert_eq!(console.get("/", &ann).await.status, 200);
    let wrong = console.post("/login", &[], &[("who", "annbob")]).await;
    assert_eq!(wrong.status, 401);
    assert!(wrong.text.contains("Invalid token"), "{}", wrong.text);
    other.stop().await;
    let without_ann = config(&world, &token_config("bob", "read"));
    let mut other = world.start_with_roles(&without_ann, "console").await;
    let console = ConsoleClient::new(address(&mut other).await);
    assert_eq!(console.get("/", &ann).await.status, 303);
    one.stop().await;
    other.stop().await;
}

#[tokio::test]
async fn only_a_trusted_proxy_can_set_the_user_header() {
    let world = World::new().await;
    let proxy = |from: &str| {
        let lines = "header = \"X-Forwarded-Email\"\nact = [\"Ann@Example.org\"]\n";
        config(
            &world,
            &format!("[console.proxy]\nfrom = \"{from}\"\n{lines}"),
        )
    };
    let mut trusting = world
        .start_with_roles(&proxy("127.0.0.0/8"), "console")
        .await;
    let console = ConsoleClient::new(address(&mut trusting).await);
    let id = park(&world, "timeout", &[Parked::new("order-1")]).await[0];
    let path = format!("/notifications/{id}");
    let ann = [("x-forwarded-email", "ann@example.org")];
    let bob = [("x-forwarded-email", "bob@example.org")];
    assert_eq!(console.get("/", &[]).await.status, 303);
    let as_bob = console.get(&path, &bob).await;
    assert!(as_bob.text.contains("read-only"), "{}", as_bob.text);
    let own_token = console.get(&path, &ann).await.csrf_token().to_owned();
    let form = [("form", &*own_token)];
    let reveal = format!("{path}/content");
    assert_eq!(console.post(&reveal, &bob, &form).await.status, 403);
    let shown = console.post(&reveal, &ann, &form).await;
    assert!(shown.text.contains("918273") && shown.text.contains("+442079460018"));
    let last = world
        .history("sms", "order-1")
        .await
        .pop()
        .expect("a history entry");
    assert_eq!(last.actor, "ann@example.org");
    trusting.stop().await;

    let mut distrusting = world.start_with_roles(&proxy("192.0.2.7"), "console").await;
    let console = ConsoleClient::new(address(&mut distrusting).await);
    assert_eq!(console.get("/", &ann).await.status, 303);
    distrusting.stop().await;
}

#[tokio::test]
async fn without_tokens_localhost_can_read_and_needs_a_name_to_act() {
    let world = World::new().await;
    let mut worker = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let id = park(&world, "timeout", &[Parked::new("order-1")]).await[0];
    // DNS rebinding: another site's name that resolves to this machine.
    let rebound = console.get("/", &[("host", "shop.example")]).await;
    assert_eq!(rebound.status, 403);
    let page = console.get("/", &[]).await;
    assert_eq!(page.status, 200);
    let path = format!("/notifications/{id}/decide");
    let nameless = [&DECISION[..], &[("form", page.csrf_token())]].concat();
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
    let own_token = console.get("/", &ann).await.csrf_token().to_owned();
    let decision = [&DECISION[..], &[("form", &*own_token)]].concat();
    let done = console.request(Method::POST, &path, &ann, &decision).await;
    assert_eq!(done.status, 303, "{}", done.text);
    let last = world
        .history("sms", "order-1")
        .await
        .pop()
        .expect("a history entry");
    assert_eq!(last.actor, "Ann B.");
    worker.stop().await;
}
