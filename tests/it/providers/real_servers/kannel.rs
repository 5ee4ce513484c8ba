//! An SMS gateway: Kannel, with `examples/kannel.toml`.

use nuncio::domain::evidence::receipt::Delivery::Delivered;
use nuncio::domain::message::segments::segments;
use nuncio::domain::phase::Phase::Parked;
use serde_json::json;

use super::scenario::{CHANNEL, LOSSES, Protocol::HttpGet, Scenario, channel, message};
use crate::harness::{Config, Kannel, Worker, World, recipient, wait_until};

const EXAMPLE: &str = include_str!("../../../../examples/kannel.toml");

/// It needs encoding both in the receipt's URL and in the request that carries that URL.
const TOKEN: &str = "SWORDFISH+/&%d=";

/// Starts Kannel with the settings that the example asks for, and returns the example's provider.
async fn start() -> (Kannel, String) {
    let kannel = Kannel::start(&["max-messages = 10", "concatenation = true"]).await;
    let (_, provider) = EXAMPLE.split_once("[providers.kannel]").expect("a table");
    let provider = provider
        .replace("providers.kannel", &format!("providers.{CHANNEL}"))
        .replace("127.0.0.1:13013", "{address}")
        .replace("env:KANNEL_PASSWORD", Kannel::PASSWORD)
        .replace("env:KANNEL_RECEIPTS_TOKEN", TOKEN)
        .replace("within = \"15m\"", "within = \"1s\"");
    (kannel, provider)
}

/// Starts a process that only takes receipts, and makes its address the public one.
async fn listen_for_receipts(world: &World, config: &mut Config) -> Worker {
    let section = |at: &str| format!("[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"http://{at}\"");
    config.end = section("127.0.0.1");
    let mut listener = world.start_with_roles(config, "receipts").await;
    let line = (listener.wait_for_log("listening for receipts address=")).await;
    let (_, address) = line.split_once("address=").expect("an address");
    config.end = section(address.split_whitespace().next().expect("an address"));
    listener
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_gets_two_sms_and_receipts_settle_lost_responses_and_a_killed_workers_messages() {
    let (kannel, provider) = start().await;
    let mut scenario = Scenario::new(HttpGet, kannel.address, &provider).await;
    let _listener = listen_for_receipts(&scenario.world, &mut scenario.config).await;
    scenario.run().await;
    let arrivals = async || {
        kannel
            .received()
            .into_iter()
            .map(|sms| sms.to)
            .collect::<Vec<_>>()
    };
    let rows = scenario.judge(arrivals).await;
    // Nothing proves that a request was lost.
    assert!(rows.iter().filter(|row| row.phase == Parked).count() >= LOSSES);

    let mut stored = scenario.world.snapshot().await;
    let templates = sqlx::query_scalar("select t::text from request_form t");
    let templates: Vec<String> =
        (templates.fetch_all(&scenario.world.database.pool).await).unwrap();
    assert!(templates.iter().any(|it| it.contains("receipts_url")));
    stored.extend(templates);
    assert!(!stored.concat().contains("SWORDFISH"));
    assert_eq!(scenario.world.count_log_lines("SWORDFISH"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn short_and_long_texts_arrive_intact_in_either_alphabet_in_as_many_sms_as_nuncio_counts() {
    let ((kannel, provider), world) = tokio::join!(start(), World::new());
    let channel = channel(HttpGet, &provider).provider_at(kannel.address);
    let mut config = world.config().channel(channel);
    let _listener = listen_for_receipts(&world, &mut config).await;
    let _worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let (gsm, unicode) = ("Grüße: 5 € + 10% & more. ", "Şifreniz: 1234 Привет 😀 ");
    for (key, text, is_unicode) in [
        ("short-gsm", gsm.to_owned(), false),
        ("short-unicode", unicode.to_owned(), true),
        ("long-gsm", gsm.repeat(20), false),
        ("long-unicode", unicode.repeat(20), true),
    ] {
        let text = text.trim_end();
        let mut sms = message(HttpGet, key);
        sms["text"] = json!(text);
        publisher.json(CHANNEL, &sms).await;
        let count = u8::try_from(segments(text)).unwrap();
        let parts = wait_until("every part arrives", async || {
            let mut parts = kannel.received();
            parts.retain(|part| part.to == recipient(key));
            (parts.len() >= usize::from(count)).then_some(parts)
        })
        .await;

        let numbers: Vec<_> = parts.iter().map(|sms| sms.part).collect();
        let expected = (1..=count).map(|number| (count > 1).then_some((number, count)));
        assert_eq!(numbers, expected.collect::<Vec<_>>(), "{key}");
        let expected: Vec<u8> = match is_unicode {
            true => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            false => text.into(),
        };
        let data: Vec<u8> = parts.into_iter().flat_map(|sms| sms.data).collect();
        assert_eq!(data, expected, "{key}");
        world
            .wait_for_row("is delivered", CHANNEL, key, |row| {
                row.delivery == Some(Delivered)
            })
            .await;
    }
}
