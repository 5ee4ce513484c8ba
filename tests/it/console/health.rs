//! The health result that the pages share, and their connections.

use reqwest::Method;

use super::rows::{Parked, park};
use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::{Proxy, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn pages_share_one_health_result_until_an_operator_acts() {
    let world = World::new().await;
    let config = config(&world, &token_config("ann", "act"));
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let ann = [
        ("authorization", "Bearer annann"),
        ("accept", "application/json"),
    ];
    let get = async |path| console.request(Method::GET, path, &ann, &[]).await.json();
    let parked = async || get("/channels/sms").await["parked"].clone();
    let park_one = async || park(&world, "timeout", &[Parked::new(uuid::Uuid::new_v4())]).await;
    // On a busy machine, the result may expire between two pages.
    wait_until("four pages use one result", async || {
        let before = parked().await;
        park_one().await;
        for path in ["/", "/stats", "/list"] {
            get(path).await;
        }
        (parked().await == before).then_some(())
    })
    .await;

    console.post("/test", &ann, &[("provider", "sms")]).await;
    assert_eq!(parked().await, world.rows().await.len());
    park_one().await;
    let pause = [
        "pause",
        "--channel",
        "sms",
        "--reason",
        "test",
        "--yes",
        "--by",
        "ann",
    ];
    let exit = world.nuncio(&config, &pause).await;
    assert_eq!(parked().await, world.rows().await.len(), "{exit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_page_after_a_database_outage_loads() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = config(&world, "").database_via(proxy.address);
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    assert_eq!(console.get("/", &[]).await.status, 200);
    proxy.cut();
    let page = console.get("/", &[]).await;
    assert_eq!(page.status, 200, "{}", page.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_say_how_long_a_campaign_will_take() {
    let world = World::new().await;
    let mut config = config(&world, "");
    config.whole = Some(
        config
            .toml()
            .replace("[channels.sms]\n", "[channels.sms]\nrate = \"1/m\"\n"),
    );
    let mut process = world.start_with_roles(&config, "worker,console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let publisher = world.publisher(&config).await;
    for key in 0..50 {
        let two_segments = serde_json::json!({"key": key.to_string(), "to": "+442079460018", "text": "a".repeat(200)});
        publisher.json("sms", &two_segments).await;
    }
    for path in ["/", "/channels/sms"] {
        wait_until(path, async || {
            let page = console.get(path, &[]).await.text;
            page.contains("waiting on sms. At its rate, that takes about 1 h 3")
                .then_some(())
        })
        .await;
    }
}
