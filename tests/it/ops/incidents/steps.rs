//! The next step, from the repair to the resend, in posts, `status` and the console.

use serde_json::{Value, json};

use super::shop::Shop;
use crate::harness::{HttpClient, reqwest_client};

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_domain_asks_for_the_repair_and_then_for_the_resend_until_that_is_done() {
    let mut shop = Shop::open("format = 'slack'\nlevel = 'critical'", "").await;
    shop.add_email().await;
    for number in 0..25 {
        shop.email("invoices", &format!("u{number}@gmail.com"), "Bounce")
            .await;
    }
    let post = shop.posts(1).await.remove(0);
    let incident = shop.incidents("incidents").await.remove(0);
    let step = &incident["next_step"];
    let [repair, resend] = ["text", "resend"].map(|field| step[field].as_str().unwrap());
    assert!(repair.contains("correct the SPF"), "{repair}");
    assert!(post["text"].as_str().unwrap().contains(repair), "{post}");
    let status = shop.nuncio("status").await;
    let (before, _) = status.split_once(resend).expect(&status);
    assert!(before.contains(repair), "{status}");

    let (http, console) = (HttpClient::new(), shop.url("console listening").await);
    let link = "/runbook/task-messages-are-not-being-delivered";
    let own_page = format!("incidents/{}", incident["id"].as_str().unwrap());
    for (path, resend) in [
        (
            "",
            &*format!("Then resend what failed on <a href=\"/{own_page}\">"),
        ),
        (&own_page, "<h2>Resend what failed</h2>"),
    ] {
        let page = http.get(&format!("{console}/{path}")).await.text;
        for expected in [
            "correct the SPF",
            "Example:",
            resend,
            &format!("href=\"{link}\""),
        ] {
            assert!(page.contains(expected), "{expected}: {page}");
        }
    }
    let markdown = http.get(&format!("{console}{link}")).await.text;
    assert!(markdown.starts_with("## Task: messages"), "{markdown}");
    assert!(markdown.contains("](/runbook/task-"), "{markdown}");
    let request = reqwest_client().get(format!("{console}{link}"));
    let response = request.header("accept", "text/html").send().await.unwrap();
    let task = response.text().await.unwrap();
    for expected in [
        "<h1>Task: messages are not being delivered</h1>",
        "<a href=\"/runbook/task-",
        "<table>",
    ] {
        assert!(task.contains(expected), "{expected}: {task}");
    }
    assert_eq!(
        http.get(&format!("{console}/runbook/task-none"))
            .await
            .status,
        404
    );

    // A route is judged by a sample, which may take too few of a quick burst to show the recovery.
    shop.pass(2, "delete from route_profile").await;
    for number in 100..145 {
        shop.email("invoices", &format!("u{number}@gmail.com"), "Delivery")
            .await;
    }
    shop.posts(2).await;
    let ended = shop.incidents("ended_incidents").await;
    assert_eq!(
        json!([ended[0]["id"], ended[0]["next_step"]["command"]]),
        json!([incident["id"], resend])
    );
    let status = shop.nuncio("status --exit-code").await;
    assert!(
        status.contains("ENDED: postmark's route to gmail.com"),
        "{status}"
    );
    let overview = http.get(&shop.url("console listening").await).await.text;
    assert!(
        overview.contains("Resend what failed.")
            && overview.matches("gmail.com failed").count() == 1,
        "{overview}"
    );

    let command = resend.trim_start_matches("nuncio ");
    shop.nuncio(&format!("{command} --by ann --yes --expect 25"))
        .await;
    assert_eq!(shop.incidents("ended_incidents").await, [Value::Null; 0]);
}
