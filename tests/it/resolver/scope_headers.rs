//! A header that moves an email out of the stream that lookups search.

use nuncio::domain::phase::Phase::{Parked, Queued};
use nuncio::domain::policy::Policy::AtMostOnce;

use super::account::{Account, COMPLETE};
use crate::harness::wait_until;

#[tokio::test]
async fn five_people_get_five_emails_from_another_stream_and_explain_names_the_remedy() {
    let five = [1, 2, 3, 4, 5].map(|n| format!("lost-response-{n}@broadcast"));
    let five = five.each_ref().map(String::as_str);
    let account = Account::new(AtMostOnce).await;
    account.send(&[&five[..], &["after"]].concat()).await;
    account.run(&["11 min"], COMPLETE).await;
    assert_eq!(account.copies(five), [1; 5]);
    account
        .assert_row(five[0], Parked, "X-PM-Message-Stream")
        .await;
    let explained = account.explain(five[0]).await;
    assert!(explained.contains("message_stream"), "{explained}");
}

#[tokio::test]
async fn only_emails_in_the_searched_stream_are_controls_even_after_keep_content() {
    for erases in [false, true] {
        let mut account = Account::new(AtMostOnce).await;
        account.settings = "server_token = \"t\"\nmessage_stream = \"shop\"";
        let keys = [
            "lost-request@shop",
            "1@broadcast",
            "2@broadcast",
            "3@broadcast",
            "after@shop",
        ];
        account.send(&keys).await;
        if erases {
            account.channel_settings = "keep_content = \"0s\"";
            let worker = account.world.start(&account.config()).await;
            wait_until("the sent emails are erased", async || {
                let query = sqlx::query("select from entry where is_content_erased(content)");
                let erased = query.fetch_all(&account.world.database.pool).await;
                (erased.unwrap().len() == 4).then_some(())
            })
            .await;
            worker.stop().await;
        }
        account.advance_time("11 min").await;
        account.resolve(COMPLETE).await;
        account.assert_row(keys[0], Queued, "accepted later").await;
        assert!(!account.blames_log().await);
    }
}

#[tokio::test]
async fn reconciliation_does_not_report_an_email_in_another_stream_as_missing() {
    let account = Account::new(AtMostOnce).await;
    account.send(&["plain", "1@broadcast"]).await;
    account.advance_time("30 min").await;
    account.fake.state().accepted.clear();
    let arguments = ["--full", "--since", "2h", "--json"];
    let ended = account.world.reconcile(&account.config(), &arguments).await;
    let report: serde_json::Value = serde_json::from_str(&ended.stdout).unwrap();
    let report = &report["providers"][0];
    assert_eq!(report["counts"]["missing"], 1, "{report}");
    assert_eq!(
        report["not_compared"][0]["reason"], "not_covered",
        "{report}"
    );
}
