//! SMTP and the HTTP API while a stopping process waits for a provider.

use nuncio::domain::phase::Phase::Queued;
use nuncio::simulation::sandbox::Fault;

use super::*;
use crate::harness::{body, reqwest_client};

fn request(address: &str, channel: &str, key: &str) -> reqwest::RequestBuilder {
    reqwest_client()
        .post(format!("http://{address}/v1/notifications"))
        .bearer_auth("secret")
        .header("Content-Type", "application/json")
        .body(body(channel, key).to_string())
}

async fn post(address: &str, key: &str) -> u16 {
    let request = request(address, "sms", key);
    request.send().await.unwrap().status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_draining_process_queues_new_submissions_and_replies_to_the_last_one() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let mut config = config(&world, &relay, LOCAL).grace("5m").pool(4);
    config
        .end
        .insert_str(0, "[intake]\nlisten = \"127.0.0.1:0\"\n");
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let line = worker.wait_for_log("listening for notifications").await;
    let api = line.split_once("address=").unwrap().1.trim();
    world.sandbox.script([("*", vec![Fault::Hang])]).await;
    assert_eq!(post(api, "hung").await, 202);
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "hung"), 1)
        .await;

    worker.terminate();
    worker.wait_for_log("waiting for messages in flight").await;
    let probe = format!("http://{}/readyz/listeners", worker.address().await);
    assert_eq!(reqwest::get(probe).await.unwrap().status(), 503);
    assert_eq!(post(api, "late").await, 202);
    let mut client = connect(&mut worker).await;
    let reply = client.send(FROM, &[ANN], &email("k", "Hi")).await;
    assert_eq!(reply.unwrap().code, 250);
    expect(&mut client, &[("QUIT", "221 ")]).await;

    // The listeners close while one more message is being stored.
    let mut session = world.database.session().await;
    let stall = sqlx::raw_sql(
        "create function stall() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(1); return null; end';
         create trigger stall after insert on entry for each row execute function stall();
         select pg_advisory_lock(1)",
    );
    stall.execute(&mut session).await.unwrap();
    let (status, ()) = tokio::join!(post(api, "last"), async {
        world.database.wait_for_blocked_claims(1).await;
        world.sandbox.release().await;
        worker.wait_for_log("closing the listeners").await;
        let unlock = sqlx::raw_sql("select pg_advisory_unlock(1)");
        unlock.execute(&mut session).await.unwrap();
    });
    assert_eq!(status, 202);
    assert_eq!(worker.ended().await.code, Some(0));
    let rows = world.rows().await;
    let unclaimed = rows
        .iter()
        .filter(|row| row.phase == Queued && row.attempt == 0);
    assert_eq!(unclaimed.count(), 3, "{rows:?}");

    let next = world.start(&config).await;
    let rows = world.wait_until_terminal(4).await;
    assert!(rows.iter().all(|row| row.phase == Sent), "{rows:?}");
    next.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_draining_process_neither_claims_a_submission_nor_waits_for_its_outcome() {
    let world = World::new().await;
    let channel = |name: &str| Channel::new(name, AtMostOnce, Supports::Nothing);
    let mut config = world
        .config()
        .channel(channel("idle"))
        .channel(channel("sms"))
        .grace("5m");
    let token = hex::encode(Sha256::digest("secret"));
    config.end =
        format!("[intake]\nlisten = \"127.0.0.1:0\"\n[intake.tokens.shop]\nsha256 = \"{token}\"\n");
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let line = worker.wait_for_log("listening for notifications").await;
    let api = line.split_once("address=").unwrap().1.trim();
    world.sandbox.script([("*", vec![Fault::Hang])]).await;
    assert_eq!(post(api, "hung").await, 202);
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "hung"), 1)
        .await;
    worker.terminate();
    worker.wait_for_log("waiting for messages in flight").await;

    // The drain holds the send slots of `sms`, but not those of `idle`. A claim would show as "sending", and waiting for
    // the next worker as "sent".
    let late = request(api, "idle", "late").header("Prefer", "wait=10");
    let (response, next) = tokio::join!(late.send(), async {
        world.wait_for_row("stored", "idle", "late", |_| true).await;
        world.start_with_roles(&config, "worker").await
    });
    let response = response.unwrap().text().await.unwrap();
    let status: serde_json::Value = serde_json::from_str(&response).unwrap();
    assert_eq!(status["phase"], "queued", "{status}");
    let sent = world
        .wait_for_row("sent", "idle", "late", |row| row.phase == Sent)
        .await;
    assert_eq!(sent.attempt, 1);

    world.sandbox.release().await;
    assert_eq!(worker.ended().await.code, Some(0));
    next.stop().await;
}
