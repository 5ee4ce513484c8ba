//! Extended content from intake to erasure.

use axum::http::StatusCode;
use nuncio::domain::message::identity::of_generation;
use nuncio::domain::phase::Phase::{Failed, Sent, Suppressed};
use serde_json::{Value, json};

use super::intake::post;
use super::{Service, config, stored_files};
use crate::harness::{World, wait_until};

/// Has a body beyond 256 KiB and several things that the first releases refused.
fn newsletter(key: &str) -> Value {
    json!({
        "channel": "mail",
        "key": key,
        "to": format!("{key}@example.org"),
        "subject": "News",
        "html": "<p>Grüße</p>".repeat(25_000),
        "reply_to": ["ann@example.org", "bob@example.org"],
        "headers": { "Message-ID": "<1@example.org>", "X-Ci.Job": "7" },
        "attachments": [{ "filename": "forwarded.eml", "content": "U3ViamVjdDogYQ0KDQpiDQo=" }],
        "metadata": { "campaign": "spring" },
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn extended_email_arrives_by_every_way_in_and_is_replayed_unchanged() {
    let (world, service) = (World::new().await, Service::serve().await);
    let mut config = config(&world, "1MB", &[("resend", &service.url)]);
    let url = &world.database.url;
    config.end += &format!("[intake]\nlisten = \"127.0.0.1:0\"\n[outbox.shop]\nurl = \"{url}\"\n");
    world
        .nuncio(&config, &["outbox", "install", "--apply", "shop"])
        .await;
    service.state().failures.push_back(StatusCode::BAD_GATEWAY);
    let mut worker = world
        .start_with_roles(&config, "worker,resolver,intake,outbox")
        .await;

    let publisher = world.publisher(&config).await;
    publisher.json("mail", &newsletter("queue")).await;
    let (status, response) = post(&mut worker, &newsletter("http")).await;
    assert_eq!(status, 202, "{response}");
    let send = sqlx::query("select nuncio.send('mail', 'outbox', $1)")
        .bind(newsletter("outbox").to_string());
    send.execute(&world.database.pool).await.unwrap();
    let path = world.file(&config).with_extension("json");
    std::fs::write(&path, newsletter("publish").to_string()).unwrap();
    for command in ["preview", "publish"] {
        let line = [
            command,
            "--channel",
            "mail",
            "--message",
            path.to_str().unwrap(),
        ];
        let ended = world.nuncio(&config, &line).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    let rows = world.wait_until_terminal(4).await;
    assert!(
        rows.iter()
            .all(|row| row.phase == Sent && row.generation == 1)
    );
    let requests = service.state().requests.clone();
    assert_eq!(requests.len(), 5);
    assert!(requests[1..].contains(&requests[0]), "the replay differs");
    for request in requests {
        let request: Value = serde_json::from_slice(&request).unwrap();
        assert!(request["html"] == newsletter("")["html"]);
        assert_eq!(request["attachments"].as_array().unwrap().len(), 1);
    }
    assert_eq!(stored_files(&world).await.len(), 2, "the file and the body");
    let listed = ["list", "--metadata", "campaign=spring", "--json"];
    let listed = world.nuncio(&config, &listed).await;
    assert!(listed.stdout.contains("\"outbox\""), "{listed:?}");

    // An operator's resend has the same content.
    service
        .state()
        .failures
        .push_back(StatusCode::UNPROCESSABLE_ENTITY);
    post(&mut worker, &newsletter("refused")).await;
    world
        .wait_for_row("failed", "mail", "refused", |row| row.phase == Failed)
        .await;
    let resend = "resolve refused --channel mail --resend --reason fixed --by ann --yes";
    let ended = world
        .nuncio(&config, &Vec::from_iter(resend.split(' ')))
        .await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let row = world
        .wait_for_row("sent", "mail", "refused", |row| row.phase == Sent)
        .await;
    let requests = service.state().requests.clone();
    assert_eq!(requests.len(), 7);
    // A request may contain its send key.
    let second_key = of_generation(row.id, 2).to_string();
    let resent = String::from_utf8_lossy(&requests[6]).replace(&second_key, &row.id.to_string());
    assert!(resent.as_bytes() == &requests[5][..], "the resend differs");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn extended_email_is_erased_and_its_repeats_are_still_recognized() {
    let (world, service) = (World::new().await, Service::serve().await);
    let mut config = config(&world, "1MB", &[("resend", &service.url)]);
    let settings = "keep_content = \"0s\"\nsame_text_within = \"1h\"\nmax_attachments";
    config.end = config.end.replace("max_attachments", settings);
    config.end += "[intake]\nlisten = \"127.0.0.1:0\"\n";
    let mut worker = world
        .start_with_roles(&config, "worker,resolver,intake")
        .await;
    let mut message = newsletter("eve");
    assert_eq!(post(&mut worker, &message).await.0, 202);
    wait_until("its files are erased", async || {
        stored_files(&world).await.is_empty().then_some(())
    })
    .await;
    let content = sqlx::query_scalar("select convert_from(content, 'UTF8') from entry");
    let content: String = content.fetch_one(&world.database.pool).await.unwrap();
    // Of its Message-ID, only the fact that it had its own is kept.
    let kept = r#""segments":0,"metadata":{"\u0001headers":"{\"X-Erased-Message-ID\":\"erased\"}","campaign":"spring"}}"#;
    assert!(content.ends_with(kept), "{content}");

    message["headers"]["Message-ID"] = "<2@example.org>".into();
    let mut other_key = message.clone();
    other_key["key"] = "again".into();
    post(&mut worker, &other_key).await;
    world
        .wait_for_row("suppressed", "mail", "again", |row| row.phase == Suppressed)
        .await;

    let forget = [
        "forget",
        "eve@example.org",
        "--by",
        "ann",
        "--reason",
        "asked",
        "--yes",
    ];
    assert_eq!(world.nuncio(&config, &forget).await.code, Some(0));
    assert_eq!(post(&mut worker, &message).await.1["duplicate"], true);
    message["reply_to"][1] = "joe@example.org".into();
    assert_eq!(
        post(&mut worker, &message).await.1["reason"],
        "key_conflict"
    );
    assert_eq!(service.state().requests.len(), 1);
    worker.stop().await;
}
