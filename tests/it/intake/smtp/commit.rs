//! The reply to the final dot during outages and shutdown.

use super::*;
use crate::harness::{Flow, Proxy, wait_until};

#[tokio::test]
async fn an_email_takes_six_round_trips() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = config(&world, &relay, LOCAL).database_via(proxy.address);
    let mut worker = world.start_with_roles(&config, "intake").await;
    let mut client = connect(&mut worker).await;
    let mut keys = 0_u32..;
    // Background tasks run statements too.
    wait_until("six statements are all that was sent", async || {
        let email = email(&keys.next()?.to_string(), "Hi");
        proxy.take_statements();
        assert_eq!(client.send(FROM, &[ANN], &email).await.unwrap().code, 250);
        (proxy.take_statements().len() == 6).then_some(())
    })
    .await;
    worker.stop().await;
}

#[tokio::test]
async fn an_email_that_got_a_451_is_not_stored_when_the_ledger_returns() {
    let (world, relay) = tokio::join!(World::new(), SmtpRelay::serve(Default::default()));
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = config(&world, &relay, LOCAL).database_via(proxy.address);
    let mut worker = world.start_with_roles(&config, "intake").await;
    let mut client = connect(&mut worker).await;

    proxy.set_flow(Flow::Hold);
    let reply = client.send(FROM, &[ANN], &email("k", "Hi")).await.unwrap();
    assert!(
        reply.code == 451 && reply.text.contains("nothing was stored"),
        "{reply:?}"
    );
    proxy.set_flow(Flow::Pass);
    wait_until("the retry is accepted", async || {
        let reply = client.send(FROM, &[ANN], &email("new", "Hi")).await;
        (reply.unwrap().code == 250).then_some(())
    })
    .await;
    // Shutdown waits for every claim.
    worker.stop().await;
    assert_eq!(world.rows().await.len(), 1);
}

#[tokio::test]
async fn a_write_that_fails_before_its_commit_is_abandoned_with_a_451() {
    let (world, mut worker) = start_intake().await;
    let mut client = connect(&mut worker).await;
    let mut session = world.database.session().await;
    let fail = sqlx::raw_sql(
        "create function fail() returns trigger language plpgsql as 'begin raise out_of_memory; end';
         create trigger fail before insert on message_copy execute function fail()",
    );
    fail.execute(&mut session).await.unwrap();
    let reply = client.send(FROM, &[ANN], &email("k", "Hi")).await.unwrap();
    assert!(
        reply.code == 451 && reply.text.contains("nothing was stored"),
        "{reply:?}"
    );

    let recover = sqlx::raw_sql("drop trigger fail on message_copy");
    recover.execute(&mut session).await.unwrap();
    let retry = client.send(FROM, &[ANN], &email("new", "Hi")).await;
    assert_eq!(retry.unwrap().code, 250);
    worker.stop().await;
    assert_eq!(world.rows().await.len(), 1);
}

#[tokio::test]
async fn shutdown_closes_idle_sessions_and_completes_a_commit() {
    let (world, mut worker) = start_intake().await;
    let (mut idle, mut busy) = (connect(&mut worker).await, connect(&mut worker).await);
    let mut session = world.database.session().await;
    let lock = sqlx::raw_sql("begin; lock table entry in share mode");
    lock.execute(&mut session).await.unwrap();
    assert_eq!(busy.begin(FROM, &[ANN]).await.unwrap().code, 354);
    worker.terminate();
    worker.wait_for_log("closing the listeners").await;
    busy.write(&(email("k", "Hi") + ".\r\n")).await.unwrap();
    world.database.wait_for_blocked_claims(1).await;

    // The commit outlasts the time that sessions get.
    assert!(idle.reply().await.unwrap().text.starts_with("421 4.3.2"));
    sqlx::raw_sql("commit").execute(&mut session).await.unwrap();
    assert_eq!(busy.reply().await.unwrap().code, 250);
    expect(&mut busy, &[("QUIT", "221 ")]).await;
    assert_eq!(worker.ended().await.code, Some(0));
    assert_eq!(world.rows().await.len(), 1);
}

#[tokio::test]
async fn shutdown_refuses_only_a_new_email() {
    let (world, mut worker) = start_intake().await;
    let (mut done, mut pooled) = (connect(&mut worker).await, connect(&mut worker).await);
    let reply = done.send(FROM, &[ANN], &email("k", "Hi")).await;
    assert_eq!(reply.unwrap().code, 250);

    worker.terminate();
    worker.wait_for_log("closing the listeners").await;
    expect(&mut done, &[("RSET", "250 "), ("QUIT", "221 ")]).await;
    expect(
        &mut pooled,
        &[(&format!("MAIL FROM:<{FROM}>"), "421 4.3.2")],
    )
    .await;
    assert_eq!(worker.ended().await.code, Some(0));
    assert_eq!(world.rows().await.len(), 1);
}
