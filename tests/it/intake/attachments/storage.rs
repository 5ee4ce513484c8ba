//! A file is deleted with the last notification that uses it.

use nuncio::domain::phase::Phase::Sent;

use super::{Service, config, invoice, stored_files};
use crate::harness::{Config, World, execute, wait_until};

async fn forget(world: &World, config: &Config, recipient: &str) {
    let line = [
        "forget", recipient, "--by", "ann", "--reason", "asked", "--yes",
    ];
    let ended = world.nuncio(config, &line).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn forget_and_prune_delete_the_files_that_no_other_notification_uses() {
    let (world, service) = (World::new().await, Service::serve().await);
    let config = config(&world, "1MB", &[("resend", &service.url)]);
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for (key, file) in [
        ("ann", "own"),
        ("bob", "terms"),
        ("eve", "terms"),
        ("joe", "recent"),
    ] {
        publisher.json("mail", &invoice(key, file.as_bytes())).await;
    }
    world.wait_until_terminal(4).await;
    forget(&world, &config, "ann@example.org").await;
    forget(&world, &config, "bob@example.org").await;
    assert_eq!(stored_files(&world).await, [&b"terms"[..], b"recent"]);

    // Repeats of an erased notification are still compared, and do not bring a file back.
    publisher.json("mail", &invoice("ann", b"own")).await;
    publisher.json("mail", &invoice("ann", b"another")).await;
    wait_until("both repeats are read", async || {
        let duplicates = worker
            .metrics()
            .await
            .sum("nuncio_duplicates_dropped_total", "mail");
        (duplicates > 0.0 && world.quarantine().await.len() == 1).then_some(())
    })
    .await;
    worker.stop().await;
    assert_eq!(stored_files(&world).await, [&b"terms"[..], b"recent"]);

    execute(
        &world,
        "update attachment set stored_at = now() - interval '1 year';
         update entry set accepted_at = now() - interval '1 year', settled_at = now() - interval '1 year'
         where key = 'eve';
         -- As a worker leaves it between storing a file and claiming its row.
         select store_attachments(
            array[gen_random_uuid()], array[sha256('claiming')], array[8], array[sha256('claiming')], '{claiming}')",
    )
    .await;
    let pruned = world.prune(&config, &["--json"]).await;
    let report: serde_json::Value = serde_json::from_str(&pruned.stdout).unwrap();
    assert_eq!(report["attachments"], 1, "{report}");
    assert_eq!(stored_files(&world).await, [&b"recent"[..], b"claiming"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_arrives_during_its_deletion_is_stored_again() {
    let (world, service) = (World::new().await, Service::serve().await);
    let config = config(&world, "1MB", &[("resend", &service.url)]);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.json("mail", &invoice("ann", b"terms")).await;
    world.wait_until_terminal(1).await;

    let mut eraser = world.database.session().await;
    execute(&world, "update entry set content = '{}'").await;
    let release = "begin; select release_attachments(array(select id from entry))";
    sqlx::raw_sql(release).execute(&mut eraser).await.unwrap();
    publisher.json("mail", &invoice("bob", b"terms")).await;
    world
        .database
        .wait_for_blocked_session("the worker waits to store the file")
        .await;
    sqlx::raw_sql("commit").execute(&mut eraser).await.unwrap();

    world
        .wait_for_row("sent", "mail", "bob", |row| row.phase == Sent)
        .await;
    assert_eq!(service.files(), [b"terms"; 2]);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_content_also_erases_files_and_stored_responses() {
    let (world, service) = (World::new().await, Service::serve().await);
    let mut config = config(&world, "1MB", &[("resend", &service.url)]);
    let setting = "keep_content = \"1h\"\nmax_attachments";
    config.end = config.end.replace("max_attachments", setting);
    // A resolver would delete the responses of all final notifications.
    let worker = world.start_with_roles(&config, "worker").await;
    let publisher = world.publisher(&config).await;
    for key in ["old", "recent"] {
        publisher.json("mail", &invoice(key, key.as_bytes())).await;
    }
    world.wait_until_terminal(2).await;
    execute(
        &world,
        "insert into unread_answer (notification_id, provider, sends, repeated, older_doubt, status, headers, body)
         select id, 'resend', 1, false, false, 418, '', key from entry;
         update entry set accepted_at = now() - interval '2 hours', phase = 'sent', due_at = null,
            settled_by = 'answer', settled_at = now() - interval '2 hours'
         where key = 'old'",
    )
    .await;
    worker.trigger_tasks();
    let is_erased = async || (stored_files(&world).await == [b"recent"]).then_some(());
    wait_until("the old file is erased", is_erased).await;
    worker.stop().await;
    let responses = sqlx::query_scalar("select body from unread_answer");
    let responses: Vec<String> = responses.fetch_all(&world.database.pool).await.unwrap();
    assert_eq!(responses, ["recent"]);
}
