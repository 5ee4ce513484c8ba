//! Attachments by queue, HTTP and outbox, and their validation.

use std::fmt::Display;

use nuncio::domain::phase::Phase::Sent;
use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};

use super::{Service, config, file, invoice, stored_files};
use crate::harness::{Worker, World, body, execute, wait_until};

/// Exceeds the size limit of a message without attachments.
const LARGE: usize = 300_000;

pub(super) async fn post(worker: &mut Worker, message: &impl Display) -> (u16, Value) {
    let line = worker.wait_for_log("listening for notifications").await;
    let address = line.split_once("address=").unwrap().1.trim();
    let request =
        crate::harness::reqwest_client().post(format!("http://{address}/v1/notifications"));
    let request = request.header(CONTENT_TYPE, "application/json");
    let response = request.body(message.to_string()).send().await.unwrap();
    let status = response.status().as_u16();
    let body = response.bytes().await.unwrap();
    (status, serde_json::from_slice(&body).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_arrives_by_queue_http_and_outbox_and_is_stored_once() {
    let (world, service) = (World::new().await, Service::serve().await);
    let mut config = config(&world, "1MB", &[("resend", &service.url)]);
    let url = &world.database.url;
    config.end += &format!("[intake]\nlisten = \"127.0.0.1:0\"\n[outbox.shop]\nurl = \"{url}\"\n");
    let installed = world
        .nuncio(&config, &["outbox", "install", "--apply", "shop"])
        .await;
    assert_eq!(installed.code, Some(0), "{installed:?}");
    let mut worker = world
        .start_with_roles(&config, "worker,intake,outbox")
        .await;
    let pdf = file(1, LARGE);

    let publisher = world.publisher(&config).await;
    publisher.json("mail", &invoice("queue", &pdf)).await;
    assert_eq!(post(&mut worker, &invoice("http", &pdf)).await.0, 202);
    // Postgres breaks base64 into lines.
    let send = "select nuncio.send('mail', 'outbox', jsonb_build_object(
        'to', 'ann@example.org', 'subject', 'Invoice', 'text', 'Attached', 'attachments',
        jsonb_build_array(jsonb_build_object('filename', 'a.pdf', 'content', encode($1, 'base64')))))";
    let sent = sqlx::query(send).bind(&pdf).execute(&world.database.pool);
    sent.await.unwrap();

    assert!(
        world
            .wait_until_terminal(3)
            .await
            .iter()
            .all(|row| row.phase == Sent && row.generation == 1)
    );
    assert!(service.files() == [&pdf[..]; 3]);
    assert!(stored_files(&world).await == [pdf]);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_attachments_are_refused_with_their_cause_and_leave_no_file() {
    let (world, service) = (World::new().await, Service::serve().await);
    let mut config = config(&world, "100KB", &[("resend", &service.url)]);
    config.end += "[intake]\nlisten = \"127.0.0.1:0\"\n";
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let pdf = file(1, 100_000);
    let with = |field: &str, value: Value| {
        let mut message = invoice("a", b"%PDF");
        message["attachments"][0][field] = value;
        message
    };
    let mut sms = body("codes", "a");
    sms["attachments"] = invoice("a", b"%PDF")["attachments"].take();
    let mut long_text = invoice("a", b"%PDF");
    long_text["text"] = "x".repeat(LARGE).into();
    let mut long_metadata = invoice("a", b"%PDF");
    long_metadata["metadata"] = json!({ "a": "x".repeat(LARGE) });
    let mut refusals = String::new();
    for message in [
        invoice("a", &file(1, 100_001)),
        invoice("a", &file(1, 400_000)),
        long_text,
        long_metadata,
        sms,
        with("filename", json!("a.pdf\r\nBcc: eve@example.org")),
        with("filename", json!(1)),
        with("content_type", json!("application/pdf\r\nX: 1")),
        with("content", json!("")),
        with("content_id", json!("cid:logo")),
        with("content", json!("data:application/pdf;base64,JVBERg==")),
        with("path", json!("a.pdf")),
    ] {
        let (status, problem) = post(&mut worker, &message).await;
        let text = |name: &str| problem[name].as_str().unwrap_or("-").to_owned();
        refusals += &format!(
            "{status} {} {}: {}\n",
            text("reason"),
            text("field"),
            text("detail")
        );
    }
    insta::assert_snapshot!(refusals, @r#"
    422 too_large attachments: the attachments have 100001 bytes; `max_attachments` is 100000
    422 too_large -: 533498 bytes; the limit is 412144. For attachments, it follows the channel's `max_attachments`
    422 too_large html: text, html and attachments have 300026 bytes; `max_attachments` is 100000
    422 too_large -: 300117 bytes besides text, html and attachments; the limit is 262144
    422 bad_content attachments: an SMS has no attachments
    422 bad_content attachments[0].filename: attachments[0]: filename has a control character, a line break or an encoded word (=?...?=)
    422 wrong_shape attachments[0].filename: attachments[0]: filename must be a string
    422 bad_content attachments[0].content_type: attachments[0]: content_type must be a MIME type, such as application/pdf
    422 no_form attachments[0]: provider resend: attachments[0]: it cannot carry an empty file
    422 bad_content attachments[0].content_id: attachments[0]: content_id must have 1 to 250 characters as in an email address, without cid: or <>
    422 bad_content attachments[0].content: attachments[0]: content is not base64: use the standard alphabet, without a data: prefix
    422 wrong_shape attachments[0].path: attachments[0]: unknown field path: expected one of filename, content_type, content_id, content
    "#);
    assert!(world.rows().await.is_empty());

    // The same key with another file or name is a conflict.
    assert_eq!(post(&mut worker, &invoice("a", &pdf)).await.0, 202);
    assert_eq!(
        post(&mut worker, &invoice("a", &pdf)).await.1["duplicate"],
        true
    );
    let mut renamed = invoice("a", &pdf);
    renamed["attachments"][0]["filename"] = "other.pdf".into();
    for other in [invoice("a", &file(2, 100_000)), renamed] {
        assert_eq!(post(&mut worker, &other).await.1["reason"], "key_conflict");
    }
    world.wait_until_terminal(1).await;
    assert!(stored_files(&world).await == [pdf]);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quarantined_attachment_is_sent_after_the_limit_is_raised() {
    let (world, service) = (World::new().await, Service::serve().await);
    let [low, high] = ["250KB", "1MB"].map(|max| config(&world, max, &[("resend", &service.url)]));
    let pdf = file(1, LARGE);
    let publisher = world.publisher(&low).await;
    let mut only_a_file = invoice("a", &pdf);
    only_a_file["html"] = Value::Null;
    publisher.json("mail", &only_a_file).await;
    let worker = world.start(&low).await;
    let held = wait_until("it is quarantined", async || world.quarantine().await.pop()).await;
    assert_eq!(held.reason, "too_large");
    worker.stop().await;

    let worker = world.start(&high).await;
    let id = held.id.to_string();
    let released = world
        .nuncio(&high, &["quarantine", "release", &id, "--by", "ann"])
        .await;
    assert_eq!(released.code, Some(0), "{released:?}");
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    assert!(service.files() == [pdf]);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outbox_relays_codes_ahead_of_a_backlog_of_attachments() {
    let (world, service) = (World::new().await, Service::serve().await);
    let mut config = config(&world, "1MB", &[("resend", &service.url)]);
    config.end += &format!("[outbox.shop]\nurl = \"{}\"\n", world.database.url);
    world
        .nuncio(&config, &["outbox", "install", "--apply", "shop"])
        .await;
    // Whitespace fills the batches as a file would, and is quicker to read.
    let backlog = "select nuncio.send('mail', n::text, repeat(' ', 1500000) || '{}') from generate_series(1, 9) n";
    execute(&world, backlog).await;
    let send =
        sqlx::query("select nuncio.send('codes', 'a', $1)").bind(body("codes", "a").to_string());
    send.execute(&world.database.pool).await.unwrap();

    let worker = world.start_with_roles(&config, "worker,outbox").await;
    world.wait_until_terminal(1).await;
    let later = "select count(*) from nuncio.outbox, entry where set_aside_at > accepted_at";
    wait_until("most of the backlog is read after the code", async || {
        let later: i64 = sqlx::query_scalar(later)
            .fetch_one(&world.database.pool)
            .await
            .unwrap();
        (later >= 6).then_some(())
    })
    .await;
    worker.stop().await;
}
