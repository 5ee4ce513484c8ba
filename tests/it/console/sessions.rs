//! Logging out, and returning from a login to the same page.

use url::form_urlencoded;

use super::rows::{Parked, park};
use super::{ConsoleClient, config, token_config};
use crate::harness::World;
use crate::harness::console::address;

const HTML: (&str, &str) = ("accept", "text/html");

/// Where a link to the login page returns to.
fn return_url(login: &str) -> String {
    let query = login.strip_prefix("/login?").expect("the login page");
    let (_, then) = form_urlencoded::parse(query.as_bytes())
        .next()
        .expect("a parameter");
    then.into_owned()
}

#[tokio::test]
async fn logging_out_ends_that_session_in_every_process_and_a_login_continues_the_search() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let mut first = world.start_with_roles(&config, "console").await;
    let mut second = world.start_with_roles(&config, "console").await;
    let one = ConsoleClient::new(address(&mut first).await);
    let other = ConsoleClient::new(address(&mut second).await);
    park(&world, "timeout", &[Parked::new("order-1")]).await;
    let (desk, phone) = (one.log_in("annann").await, one.log_in("annann").await);
    let (desk, phone) = (("cookie", &*desk), ("cookie", &*phone));
    let page = other.get("/list", &[desk]).await;
    let form = [("form", page.csrf_token())];
    assert_eq!(one.post("/logout", &[desk], &[]).await.status, 403);
    assert_eq!(other.post("/list.csv", &[desk], &form).await.status, 200);

    for _ in 0..2 {
        assert_eq!(one.post("/logout", &[desk, HTML], &form).await.status, 303);
    }
    assert_eq!(other.post("/list.csv", &[desk], &form).await.status, 401);
    assert_eq!(other.get("/list.json", &[desk]).await.status, 401);
    let export = other.get("/list.csv", &[desk]).await;
    assert_eq!(return_url(export.header("location")), "/list.csv");
    assert_eq!(other.get("/list", &[phone]).await.status, 200);

    let referer = ("referer", "http://console.example/list?cause=timeout");
    let refused = other
        .post("/decisions", &[desk, HTML, referer], &form)
        .await;
    assert_eq!(refused.status, 401);
    for expected in ["Your token", "nothing was changed", "list?cause=timeout"] {
        assert!(refused.text.contains(expected), "{}", refused.text);
    }

    let login = one
        .submit("/find", &[desk, HTML], &[("q", "+442079460018")])
        .await;
    let then = return_url(login.header("location"));
    assert!(!then.contains("2079460018"), "{then}");
    let found = other.get(&then, &[phone]).await.text;
    assert!(found.contains("<h1>+442079460018</h1>"), "{found}");
    first.stop().await;
    second.stop().await;
}

#[tokio::test]
async fn entering_a_name_returns_to_the_same_filter_or_recipient() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    park(&world, "timeout", &[Parked::new("order-1")]).await;
    let then = async |path: &str| return_url(&console.get(path, &[]).await.link("Enter your name"));
    let list = "/list?channel=sms&cause=timeout";
    assert_eq!(then(list).await, list);
    let recipient = then("/find?q=%2B442079460018").await;
    assert!(!recipient.contains("2079460018"), "{recipient}");
    let page = console
        .submit("/login", &[], &[("who", "ann"), ("then", &recipient)])
        .await;
    assert!(
        page.text.contains("<h1>+442079460018</h1>"),
        "{}",
        page.text
    );
    process.stop().await;
}
