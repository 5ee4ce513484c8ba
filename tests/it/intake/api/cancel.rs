//! `DELETE` while a provider is failing.

use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::Fault;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_ends_a_row_in_doubt_unless_its_request_is_in_flight() {
    let world = World::new().await;
    let mut config = config(&world);
    config.channels[0] = Channel::new("sms", AtLeastOnce, Supports::Replay);
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    let delete = async |key: &str| {
        let response = send(shop.request(Method::DELETE, &format!("?key={key}"))).await;
        assert_eq!(response.status, 409, "{}", response.json);
        response.json["phase"].clone()
    };

    let in_flight = World::reference("sms", "in-flight");
    world.sandbox.script([(in_flight, vec![Fault::Hang])]).await;
    shop.post(&body("sms", "in-flight")).await;
    world.sandbox.wait_for_sends(in_flight, 1).await;
    assert_eq!(delete("in-flight").await, "sending");
    world.sandbox.release().await;

    for (key, state) in [
        ("resolving", "phase = 'sending'"),
        (
            "requeued",
            "phase = 'queued', due_at = now() + interval '5 minutes'",
        ),
        (
            "parked",
            "phase = 'parked', due_at = null, parked_at = now()",
        ),
    ] {
        let id = World::reference("sms", key);
        world.sandbox.script([(id, vec![Fault::Drop])]).await;
        shop.post(&body("sms", key)).await;
        world
            .wait_for_row("in doubt", "sms", key, |row| row.doubt_since.is_some())
            .await;
        let update = sqlx::AssertSqlSafe(format!("update entry set {state} where id = '{id}'"));
        sqlx::raw_sql(update)
            .execute(&world.database.pool)
            .await
            .expect(state);
        assert_eq!(delete(key).await, "unconfirmed", "{key}");
    }
    worker.stop().await;

    world.advance_time(std::time::Duration::from_mins(10)).await;
    let worker = world.start(&config).await;
    world.wait_until_terminal(4).await;
    worker.stop().await;
    assert_eq!(world.sandbox.summary().await["sent"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_and_forget_stop_the_resend_of_a_request_in_flight() {
    let world = World::new().await;
    let mut config = config(&world);
    config.channels[0] = Channel::new("sms", AtLeastOnce, Supports::Lookup).with_punctual_log();
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    let keys = ["forgotten", "deleted", "wanted"];
    for (index, key) in keys.into_iter().enumerate() {
        let id = World::reference("sms", key);
        let faults = vec![Fault::HangBefore, Fault::Ok];
        world.sandbox.script([(id, faults)]).await;
        let mut message = body("sms", key);
        message["to"] = json!(format!("+44207946001{index}"));
        shop.post(&message).await;
        world.sandbox.wait_for_requests(id, 1).await;
    }

    let response = send(shop.request(Method::DELETE, "?key=deleted")).await;
    assert_eq!(response.status, 409, "{}", response.json);
    assert_eq!(response.json["phase"], "sending");
    worker.kill().await;
    let forget = "forget +442079460010 --open cancel --reason asked --by ann --yes";
    let arguments: Vec<&str> = forget.split(' ').collect();
    let ended = world.nuncio(&config, &arguments).await;
    assert_eq!(ended.code, Some(3), "{ended:?}");

    world.advance_time(std::time::Duration::from_mins(10)).await;
    let _worker = world.start(&config).await;
    world.wait_until_terminal(3).await;
    let mut phases = Vec::new();
    for key in keys {
        phases.push(world.row("sms", key).await.phase);
    }
    assert_eq!(phases, [Cancelled, Cancelled, Sent]);
    assert_eq!(world.sandbox.summary().await["sent"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_is_recorded_between_a_receipt_and_the_end_of_the_doubt() {
    let world = World::new().await;
    let mut config = config(&world);
    config.channels[0] = Channel::new("sms", AtLeastOnce, Supports::Lookup);
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    let id = World::reference("sms", "k");
    world.sandbox.script([(id, vec![Fault::Drop])]).await;
    shop.post(&body("sms", "k")).await;
    world
        .wait_for_row("in doubt", "sms", "k", |row| row.doubt_since.is_some())
        .await;
    let pool = &world.database.pool;
    let receipt = sqlx::query("update entry set delivery = 'accepted', delivery_at = now()");
    receipt.execute(pool).await.unwrap();

    let response = send(shop.request(Method::DELETE, "?key=k")).await;
    assert_eq!(response.json["phase"], "sending");
    let cancels = sqlx::query("select from history where event = 'cancel'");
    assert_eq!(cancels.fetch_all(pool).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_resend_counts_and_skips_what_was_cancelled_by_key_after_it_failed() {
    for (fault, phase, selection) in [
        (Fault::BadNumber, "failed", "--phase failed"),
        (Fault::Ok, "sent", "--delivery undelivered"),
    ] {
        let world = World::new().await;
        let config = config(&world);
        let mut worker = world.start_with_roles(&config, "worker,intake").await;
        let shop = Application::connect(&mut worker, "secret").await;
        let keys = ["deleted", "cancelled", "filtered"];
        let scripts = keys.map(|key| (World::reference("sms", key), vec![fault, Fault::Ok]));
        world.sandbox.script(scripts).await;
        for key in keys {
            shop.post(&body("sms", key)).await;
        }
        world.wait_until_terminal(3).await;
        let receipts = sqlx::query(
            "with failed as (
                update entry set delivery = 'undelivered', delivery_at = now()
                where id in (select id from notification where phase = 'sent') returning *)
             insert into receipt_code select id, provider, delivery, false, 'none' from failed",
        );
        receipts.execute(&world.database.pool).await.unwrap();
        let run = async |line: &str, code| {
            let line = format!("{line} --channel sms --by ann --reason test");
            let ended = world
                .nuncio(&config, &Vec::from_iter(line.split(' ')))
                .await;
            assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
            ended.stdout
        };

        let response = send(shop.request(Method::DELETE, "?key=deleted")).await;
        assert_eq!(
            (response.status, &response.json["phase"]),
            (409, &json!(phase))
        );
        run("cancel cancelled --yes", 3).await;
        run("cancel filtered --dry-run", 3).await;
        let by_filter = run(
            "cancel --key-prefix filtered --phase queued --yes --expect 0",
            3,
        )
        .await;

        let resend = format!("resolve {selection} --resend");
        let preview = run(&format!("{resend} --dry-run"), 0).await;
        let skipped = "Skipping 2: The send gate would stop it: its key was cancelled.";
        assert!(preview.contains(skipped), "{preview}");
        assert!(by_filter.contains("This filter skips"), "{by_filter}");
        run(&format!("{resend} --yes --expect 1"), 0).await;
        world.wait_until_terminal(3).await;
        for (key, sends) in keys.into_iter().zip([1, 1, 2]) {
            assert_eq!(world.row("sms", key).await.sends, sends, "{key}");
        }
    }
}
