//! Recipient normalization, and SMS segment counts and limits.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use crate::harness::{Channel, Supports, Worker, World, body, wait_until};

/// A channel's segment counter, once it has reached `min`. It is incremented just after the commit.
async fn segments(worker: &mut Worker, channel: &str, min: f64) -> f64 {
    let label = format!("channel=\"{channel}\"");
    wait_until("the segments are counted", async || {
        let metrics = worker.metrics().await;
        Some(metrics.sum("nuncio_sms_segments_total", &label)).filter(|sum| *sum >= min)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_are_counted_once_whatever_proves_the_send() {
    let world = World::new().await;
    let cases = [
        ("retry", Supports::Nothing, Fault::Refuse503),
        ("replay", Supports::Replay, Fault::CutAfterAccept),
        ("tombstone", Supports::Tombstone, Fault::CutAfterAccept),
        ("lookup", Supports::Lookup, Fault::CutAfterAccept),
    ];
    let config = cases
        .iter()
        .fold(world.config(), |config, (name, supports, _)| {
            config.channel(Channel::new(name, AtMostOnce, *supports))
        });
    let faults = cases.map(|(name, _, fault)| (World::reference(name, "k"), vec![fault]));
    world.sandbox.script(faults).await;
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for (name, ..) in cases {
        let mut message = body(name, "k");
        message["text"] = json!("x".repeat(200));
        publisher.json(name, &message).await;
    }
    world.wait_until_terminal(cases.len()).await;
    for (name, ..) in cases {
        assert_eq!(segments(&mut worker, name, 2.0).await, 2.0, "{name}");
    }
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_spellings_of_a_number_are_one_row_and_one_send() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).setting("default_region = \"GB\"");
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let spellings = ["+44 20 7946 0018", "0044 (0)20 7946 0018", " 020 7946 0018"];
    for to in spellings {
        let mut message = body("sms", "order-1");
        message["to"] = json!(to);
        publisher.json("sms", &message).await;
    }
    let mut worker = world.start(&config).await;
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, &*row.recipient), (Phase::Sent, "+442079460018"));
    wait_until("the other two are duplicates", async || {
        let metrics = worker.metrics().await;
        (metrics.sum("nuncio_duplicates_dropped_total", "") == 2.0).then_some(())
    })
    .await;
    worker.stop().await;
    assert_eq!(world.sandbox.requests_for(row.id).await.accepted, 1);
    assert!(world.quarantine().await.is_empty());
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_over_max_segments_is_quarantined_intact_and_counted_when_sent() {
    let world = World::new().await;
    let limited = |max: u32| {
        let line = format!("max_segments = {max}");
        let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).setting(&line);
        world.config().channel(channel)
    };
    let config = limited(2);
    let publisher = world.publisher(&config).await;
    let texts = [
        ("one", "€".repeat(80)),
        ("two", "a".repeat(161)),
        ("three", "ě".repeat(135)),
    ];
    for (key, text) in &texts {
        let mut message = body("sms", key);
        message["text"] = json!(text);
        publisher.json("sms", &message).await;
    }
    let mut worker = world.start(&config).await;
    world.wait_until_terminal(2).await;
    let quarantined = wait_until("the long text is quarantined", async || {
        world.quarantine().await.pop()
    })
    .await;
    assert_eq!(
        (&*quarantined.reason, &*quarantined.detail),
        ("too_many_segments", "the text needs 3 SMS; at most 2")
    );
    assert_eq!(segments(&mut worker, "sms", 3.0).await, 3.0);
    worker.stop().await;

    let config = limited(3);
    let mut worker = world.start(&config).await;
    let line = ["quarantine", "release", "--all", "--yes", "--by", "anna"];
    let done = world.nuncio(&config, &line).await;
    assert_eq!(done.code, Some(0), "{} {}", done.stdout, done.stderr);
    let rows = world.wait_until_terminal(3).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    assert_eq!(segments(&mut worker, "sms", 3.0).await, 3.0);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn domains_become_punycode_and_non_ascii_local_parts_require_smtputf8() {
    let world = World::new().await;
    let channel = |provider_settings: &str| {
        let mut channel = Channel::new("mail", AtMostOnce, Supports::Nothing);
        channel.kind = "email";
        channel.provider_extra = provider_settings.to_owned();
        world.config().channel(channel)
    };
    let config = channel("");
    let publisher = world.publisher(&config).await;
    for (key, to) in [
        ("idn", "info@BÜCHER.example"),
        ("local", "jörg@bücher.example"),
    ] {
        let message = json!({"key": key, "to": to, "subject": "Hello", "text": "Good morning"});
        publisher.json("mail", &message).await;
    }
    let worker = world.start(&config).await;
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!(row.recipient, "info@xn--bcher-kva.example");
    let quarantined = wait_until("the non-ASCII local part is quarantined", async || {
        world.quarantine().await.pop()
    })
    .await;
    assert_eq!(quarantined.reason, "bad_recipient");
    worker.stop().await;

    let config = channel("smtputf8 = true");
    let worker = world.start(&config).await;
    let line = ["quarantine", "release", "--all", "--yes", "--by", "anna"];
    assert_eq!(world.nuncio(&config, &line).await.code, Some(0));
    let rows = world.wait_until_terminal(2).await;
    let local = rows.iter().find(|row| row.key == "local");
    assert_eq!(
        local.map(|row| &*row.recipient),
        Some("jörg@xn--bcher-kva.example")
    );
    worker.stop().await;
    world.audit(&config).await;
}
