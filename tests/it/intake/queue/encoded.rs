//! Messages that are compressed, or begin with a byte order mark.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder};
use lapin::BasicProperties;
use nuncio::domain::phase::Phase;
use serde_json::json;

use super::sms;
use crate::harness::{World, body, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn compressed_messages_are_sent_or_quarantined_decompressed() {
    let world = World::new().await;
    let config = sms(&world);
    let _declares = world.publisher(&config).await;
    let (_connection, amqp) = world.broker.channel().await;
    let publish = async |encoding: &str, bytes: Vec<u8>| {
        let properties = BasicProperties::default().with_content_encoding(encoding.into());
        let (exchange, options) = (config.exchange(), Default::default());
        amqp.basic_publish(exchange.into(), "sms".into(), options, &bytes, properties)
            .await
            .expect("published");
    };
    let deflate = |text: &str| {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(text.as_bytes()).expect("in memory");
        encoder.finish().expect("in memory")
    };
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(body("sms", "gzip").to_string().as_bytes())
        .expect("in memory");
    publish("gzip", gzip.finish().expect("in memory")).await;
    publish("deflate", deflate(&body("sms", "deflate").to_string())).await;
    let with_bom = format!("\u{feff}{}", body("sms", "marked"));
    publish("utf-8", with_bom.into_bytes()).await;
    let mut national = body("sms", "national");
    national["to"] = json!("020 7946 0018");
    publish("deflate", deflate(&national.to_string())).await;

    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(3).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    let quarantined = wait_until("the invalid message is quarantined", async || {
        world.quarantine().await.pop()
    })
    .await;
    assert_eq!(quarantined.reason, "bad_recipient");
    assert_eq!(quarantined.body, national.to_string().into_bytes());
    worker.stop().await;

    let mut config = sms(&world);
    let british = config.channels.remove(0).setting("default_region = \"GB\"");
    config.channels.push(british);
    let worker = world.start(&config).await;
    let id = quarantined.id.to_string();
    let line = ["quarantine", "release", &id, "--by", "ann"];
    let released = world.nuncio(&config, &line).await;
    assert_eq!(released.code, Some(0), "{released:?}");
    let row = world
        .wait_for_row("is sent", "sms", "national", |r| r.phase == Phase::Sent)
        .await;
    assert_eq!(row.recipient, "+442079460018");
    worker.stop().await;
    world.audit(&config).await;
}
