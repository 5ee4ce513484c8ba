//! An email that its provider cannot carry as it is goes out simplified.

use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nuncio::domain::phase::Phase::Sent;
use serde_json::{Value, json};

use super::intake::post;
use super::{Service, config, invoice};
use crate::harness::fake::{Fake, Reply};
use crate::harness::{SmtpClient, World};

const EVENT: &str = "BEGIN:VCALENDAR\r\nMETHOD:REQUEST\r\nBEGIN:VEVENT\r\nSUMMARY:Table for two\r\nEND:VEVENT\r\nEND:VCALENDAR";

#[tokio::test(flavor = "multi_thread")]
async fn sendgrid_gets_an_invitation_from_smtp_as_a_file_and_explain_says_so() {
    let (requests, mut received) = tokio::sync::mpsc::unbounded_channel();
    let sendgrid = Fake::serve(move |_, request| {
        if request.path != "/v3/mail/send" {
            return Reply::json(200, json!({ "scopes": ["mail.send"] }));
        }
        requests.send(request.json()).unwrap();
        Reply::text(202, "").header("x-message-id", "first")
    });
    let (world, sendgrid) = tokio::join!(World::new(), sendgrid);
    let mut config = config(&world, "1MB", &[("sendgrid", sendgrid.url.as_str())]);
    config.end += "[intake.smtp]\nlisten = \"127.0.0.1:0\"\nchannel = \"mail\"\n";
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let mut client = SmtpClient::connect(worker.smtp_address(false).await)
        .await
        .unwrap();
    let email = format!(
        "From: shop@example.com\r\nTo: ann@example.org\r\nSubject: Your table\r\nIdempotency-Key: table\r\n\
         Content-Type: multipart/alternative; boundary=part\r\n\r\n--part\r\n\r\nUntil Friday.\r\n\
         --part\r\nContent-Type: text/calendar; method=REQUEST\r\n\r\n{EVENT}\r\n--part--\r\n"
    );
    for expected in ["250 2.0.0 queued", "250 2.0.0 duplicate"] {
        let reply = client.send("shop@example.com", &["ann@example.org"], &email);
        let reply = reply.await.unwrap().text;
        assert!(reply.starts_with(expected), "{reply}");
    }
    let row = world.wait_until_terminal(1).await.remove(0);
    assert_eq!(row.phase, Sent);
    let file = json!({ "filename": "invite.ics", "type": "text/calendar", "disposition": "attachment", "content": STANDARD.encode(EVENT) });
    assert_eq!(received.recv().await.unwrap()["attachments"], json!([file]));

    let text = world.nuncio(&config, &["explain", &row.key]).await.stdout;
    assert!(
        text.contains("the invitation is attached as an ordinary file"),
        "{text}"
    );
    let shown = world
        .nuncio(&config, &["explain", &row.key, "--json"])
        .await;
    assert!(shown.stdout.contains("\"calendar_as_file\""), "{shown:?}");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_email_keeps_its_changes_in_a_replay_and_beside_a_better_provider() {
    let (world, resend, sendgrid) = tokio::join!(World::new(), Service::serve(), Service::serve());
    let providers = [("resend", &*resend.url), ("sendgrid", &*sendgrid.url)];
    let [before, after] = [1, 2].map(|count| config(&world, "1MB", &providers[..count]));
    let mut message = invoice("a", b"%PDF");
    message["headers"] = json!({ "Sender": "robot@example.com" });
    message.as_object_mut().unwrap().remove("channel");

    let path = world.file(&before).with_extension("json");
    std::fs::write(&path, message.to_string()).unwrap();
    let preview = [
        "preview",
        "--channel",
        "mail",
        "--message",
        path.to_str().unwrap(),
    ];
    for (config, provider, is_simplified) in [
        (&before, "resend", true),
        (&after, "resend", true),
        (&after, "sendgrid", false),
    ] {
        let arguments = [&preview[..], &["--provider", provider]].concat();
        let shown = world.nuncio(config, &arguments).await;
        let has = |text| shown.stdout.contains(text);
        let found = (
            has("the Sender header is omitted"),
            has("robot@example.com"),
        );
        assert_eq!(found, (is_simplified, !is_simplified), "{shown:?}");
    }

    message["send_at"] = "2999-01-01T00:00:00Z".into();
    let worker = world.start(&before).await;
    world.publisher(&before).await.json("mail", &message).await;
    world.wait_for_row("scheduled", "mail", "a", |_| true).await;
    worker.stop().await;
    crate::harness::execute(&world, "update entry set due_at = now()").await;
    resend.state().failures.push_back(StatusCode::BAD_GATEWAY);
    let worker = world.start(&after).await;
    let row = world.wait_until_terminal(1).await.remove(0);
    assert_eq!((row.phase, &*row.provider), (Sent, "resend"));
    let requests = resend.state().requests.clone();
    assert_eq!(requests[0], requests[1]);
    let request: Value = serde_json::from_slice(&requests[0]).unwrap();
    assert_eq!(
        request["headers"],
        json!({ "Auto-Submitted": "auto-generated" })
    );
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_text_from_a_host_without_a_domain_goes_out_through_every_intake() {
    let (world, brevo) = tokio::join!(World::new(), Service::serve());
    let mut config = config(&world, "1MB", &[("brevo", &brevo.url)]);
    config.end += &format!(
        "[intake]\nlisten = \"127.0.0.1:0\"\n[intake.smtp]\nlisten = \"127.0.0.1:0\"\nchannel = \"mail\"\n\
         [outbox.shop]\nurl = \"{}\"\n",
        world.database.url
    );
    let install = ["outbox", "install", "--apply", "shop"];
    assert_eq!(world.nuncio(&config, &install).await.code, Some(0));
    let mut worker = world
        .start_with_roles(&config, "worker,intake,outbox")
        .await;
    let message = |key: &str| {
        format!(
            r#"{{"channel":"mail","key":"{key}","to":"{key}@example.org","from":"root@db2","subject":"Disk","text":"It is\u0000 full\ud83d"}}"#
        )
    };

    let publisher = world.publisher(&config).await;
    publisher
        .raw("mail", message("queue").as_bytes(), None)
        .await;
    assert_eq!(post(&mut worker, &message("http")).await.0, 202);
    let send =
        sqlx::query("select nuncio.send('mail', 'outbox', $1::text)").bind(message("outbox"));
    send.execute(&world.database.pool).await.unwrap();
    let body = message("command");
    let publish = ["publish", "--channel", "mail", "--json-body", &body];
    let published = world.nuncio(&config, &publish).await;
    assert_eq!(published.code, Some(0), "{published:?}");
    let address = worker.smtp_address(false).await;
    let mut client = SmtpClient::connect(address).await.unwrap();
    let email = "From: root (Cron Daemon)\r\nTo: root\r\nSubject: Disk\r\n\r\nIt is\0 full\r\n";
    let reply = client.send("root@db2", &["smtp@example.org"], email).await;
    assert_eq!(reply.unwrap().code, 250);

    let rows = world.wait_until_terminal(5).await;
    assert!(rows.iter().all(|row| row.phase == Sent), "{rows:?}");
    let requests = brevo.state().requests.clone();
    assert_eq!(requests.len(), 5);
    for request in requests {
        let request: Value = serde_json::from_slice(&request).unwrap();
        assert_eq!(request["sender"], json!({ "email": "shop@example.com" }));
        assert_eq!(
            request["textContent"].as_str().unwrap().trim(),
            "It is full"
        );
    }
    let shown = world.nuncio(&config, &["explain", "http", "--json"]).await;
    assert!(shown.stdout.contains("\"channel_sender\""), "{shown:?}");
    worker.stop().await;
}
