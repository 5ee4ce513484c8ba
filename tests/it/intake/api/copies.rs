//! Messages with several recipients.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use reqwest::Method;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{Application, ROLES, send};
use crate::harness::{Channel, Supports, World};
use crate::intake::copies::{Office, invoice};

fn each<'a>(response: &'a Value, field: &str) -> Vec<&'a str> {
    let copies = response["copies"].as_array().expect("copies");
    copies
        .iter()
        .map(|copy| copy[field].as_str().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_list_the_copies_and_a_cancel_reports_those_it_cannot_stop() {
    let hash = |token| hex::encode(Sha256::digest(token));
    let intake = format!(
        "[intake]\nlisten = \"127.0.0.1:0\"\n[intake.tokens.shop]\nsha256 = \"{}\"\n\
         [intake.tokens.slow]\nsha256 = \"{}\"\nrate = \"1/m\"",
        hash("secret"),
        hash("slow"),
    );
    let office = Office::new(&intake).await;
    let mut worker = office.world.start_with_roles(&office.config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    let later = |key: &str| invoice(json!({ "key": key, "send_at": "2999-01-01T00:00:00Z" }));

    let slow = Application::connect(&mut worker, "slow").await;
    assert_eq!(slow.post(&later("slow")).await.status, 202);
    let limited = slow.post(&later("slow")).await;
    let wait = limited.headers["retry-after"].to_str().unwrap();
    // One notification would cost a minute at most.
    assert!(wait.parse::<u32>().unwrap() > 60, "{wait}");
    let first = shop.post(&later("a")).await.json;
    assert_eq!(
        (&first["key"], &first["duplicate"]),
        (&json!("a"), &json!(false))
    );
    let recipients = ["ann@example.org", "bob@example.org", "eve@example.org"];
    assert_eq!(each(&first, "to"), recipients);
    // An array is one batch, in which a repeat follows its original.
    let single = invoice(json!({ "key": "single", "cc": null, "bcc": null }));
    let batch = shop
        .post(&json!([later("a"), later("b"), single, later("b")]))
        .await;
    let results = batch.json["results"].as_array().unwrap();
    let duplicates: Vec<_> = results.iter().map(|one| &one["duplicate"]).collect();
    assert_eq!(json!(duplicates), json!([true, false, false, true]));
    assert_eq!(results[0]["copies"], first["copies"]);
    assert_eq!(results[2].get("copies"), None);

    for (field, value, cause) in [
        ("bcc", "joe@example.org", "for other recipients"),
        (
            "text",
            "Another",
            "with other content, and the original was on its way",
        ),
    ] {
        let mut repeat = later("a");
        repeat[field] = value.into();
        let conflict = shop.post(&repeat).await.json;
        assert!(
            conflict["detail"].as_str().unwrap().contains(cause),
            "{conflict}"
        );
    }

    let status = send(shop.request(Method::GET, "?key=a")).await.json;
    assert_eq!(each(&status, "id"), each(&first, "id"));
    let cancelled = send(shop.request(Method::DELETE, "?key=a")).await;
    assert_eq!(cancelled.status, 200);
    assert_eq!(each(&cancelled.json, "phase"), ["cancelled"; 3]);

    let send_now = "update entry set due_at = now(), send_at = null where phase = 'queued' and recipient like 'bob%'";
    let pool = &office.world.database.pool;
    sqlx::raw_sql(send_now).execute(pool).await.unwrap();
    let bob = results[1]["copies"][1]["key"].as_str().unwrap();
    let sent = office
        .world
        .wait_for_row("sent", "mail", bob, |row| row.phase.is_final());
    sent.await;
    let refused = send(shop.request(Method::DELETE, "?key=b")).await;
    assert_eq!(
        (refused.status, &refused.json["phase"]),
        (409, &json!("sent"))
    );
    let status = send(shop.request(Method::GET, "?key=b")).await.json;
    assert_eq!(each(&status, "phase"), ["cancelled", "sent", "cancelled"]);
    assert_eq!(status["phase"], "sent");

    // The copy that most needs attention stands for the message.
    let end = async |phase: &str, condition: &str| {
        let end = format!(
            "update entry set phase = '{phase}', due_at = null, settled_at = now() where phase = 'queued' and {condition}"
        );
        let end = sqlx::raw_sql(sqlx::AssertSqlSafe(end)).execute(pool).await;
        assert!(end.unwrap().rows_affected() > 0);
    };
    let first = shop.post(&later("c")).await.json;
    end("cancelled", "key = 'c'").await;
    assert_eq!(shop.post(&later("c")).await.json["phase"], "queued");
    end("suppressed", "recipient like 'bob%'").await;
    end("failed", "recipient like 'eve%'").await;
    let status = send(shop.request(Method::GET, "?key=c")).await.json;
    assert_eq!(
        json!([status["phase"], status["to"], status["id"], status["key"]]),
        json!(["failed", "e***@example.org", first["id"], "c"])
    );
    assert!(
        status["standing"][0]
            .as_str()
            .unwrap()
            .starts_with("Not sent: ")
    );

    // A relay's later transaction is stopped too.
    let (intake, relayed) = (office.intake().await, later("relayed"));
    assert_eq!(intake.result(&relayed, &recipients[..1]).await, "new");
    let cancelled = send(shop.request(Method::DELETE, "?key=relayed")).await;
    assert_eq!(cancelled.status, 200);
    assert_eq!(intake.result(&relayed, &recipients[1..]).await, "cancelled");
    // Also if an earlier one cannot be cancelled.
    let by_id = format!("/{}", World::reference("mail", "by-id"));
    for (key, target) in [("by-key", "?key=by-key"), ("by-id", &*by_id)] {
        assert_eq!(intake.result(&later(key), &recipients[..1]).await, "new");
        end("failed", "true").await;
        assert_eq!(send(shop.request(Method::DELETE, target)).await.status, 409);
        assert_eq!(
            intake.result(&later(key), &recipients[1..]).await,
            "cancelled"
        );
        // The row that stops them is no copy.
        let status = send(shop.request(Method::GET, target)).await.json;
        assert_eq!(
            json!([status["phase"], each(&status, "phase")]),
            json!(["failed", ["failed", "cancelled", "cancelled"]])
        );
    }

    // A copy beyond those that are listed counts too.
    let crowd: Vec<String> = (0..1010).map(|n| format!("r{n}@example.org")).collect();
    let crowd: Vec<&str> = crowd.iter().map(String::as_str).collect();
    assert_eq!(intake.result(&later("crowd"), &crowd).await, "new");
    let last = "select notification_id from message_copy order by position desc limit 1";
    end("failed", &format!("id <> ({last})")).await;
    let status = send(shop.request(Method::GET, "?key=crowd")).await.json;
    assert_eq!(each(&status, "phase"), ["failed"; 1000]);
    assert_eq!(status["phase"], "queued");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_cancelled_after_a_restore_reports_only_its_logged_copies_as_sent() {
    for is_reconciled_first in [true, false] {
        let world = World::new().await;
        let mut channel = Channel::new("mail", AtMostOnce, Supports::Lookup)
            .max_sends(1000)
            .field("from", "{{ from }}")
            .setting("from = \"shop@example.com\"\nprivate_copies = true");
        channel.kind = "email";
        let mut config = world.config().channel(channel);
        let hash = hex::encode(Sha256::digest("secret"));
        config.end = format!(
            "[intake]\nlisten = \"127.0.0.1:0\"\n[intake.tokens.shop]\nsha256 = \"{hash}\"\n"
        );
        let throttled = vec![Fault::Throttle(std::time::Duration::from_secs(1)); 1000];
        world.sandbox.script([("bob@example.org", throttled)]).await;
        let message = invoice(json!({ "to": "ann@example.org", "bcc": null }));

        let mut worker = world.start_with_roles(&config, ROLES).await;
        let backup = world.database.dump().await;
        let shop = Application::connect(&mut worker, "secret").await;
        assert_eq!(shop.post(&message).await.status, 202);
        world
            .wait_for_row("sent", "mail", "invoice/1", |row| row.phase == Phase::Sent)
            .await;
        worker.stop().await;
        world.database.restore(&backup).await;
        let restored = world
            .nuncio(
                &config,
                &["restored", "--since", "1h", "--yes", "--by", "joe"],
            )
            .await;
        assert_eq!(restored.code, Some(0), "{restored:?}");

        let mut worker = world.start_with_roles(&config, ROLES).await;
        let shop = Application::connect(&mut worker, "secret").await;
        let cancel = send(shop.request(Method::DELETE, "?key=invoice/1")).await;
        assert_eq!(cancel.json["phase"], "unconfirmed");
        if !is_reconciled_first {
            assert_eq!(
                each(&shop.post(&message).await.json, "phase"),
                ["unconfirmed"; 2]
            );
            let status = send(shop.request(Method::GET, "?key=invoice/1")).await;
            assert_eq!(each(&status.json, "phase"), ["unconfirmed"; 2]);
        }
        crate::harness::wait_until("the log proves that Ann's copy was sent", async || {
            world
                .nuncio(&config, &["reconcile", "--full", "--since", "1h"])
                .await;
            (world.row("mail", "invoice/1").await.phase == Phase::Sent).then_some(())
        })
        .await;
        let posted = shop.post(&message).await.json;
        let repeated = shop.post(&message).await.json;
        assert_eq!(repeated["duplicate"], true);
        let status = send(shop.request(Method::GET, "?key=invoice/1")).await.json;
        for response in [posted, repeated, status] {
            assert_eq!(response["phase"], "unconfirmed", "{response}");
            assert_eq!(each(&response, "phase"), ["sent", "unconfirmed"]);
        }
        worker.stop().await;
        assert_eq!(world.sandbox.counts().await.values().sum::<u64>(), 1);
    }
}
