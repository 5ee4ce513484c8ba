//! `nuncio reconcile --full --file`: comparison with a provider's export.

use nuncio::domain::phase::Phase::{Parked, Sent};
use nuncio::domain::receipt::Delivery;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::{FULL, age_requests, count, counts, limitations, reconcile, send, sms};
use crate::harness::{World, recipient};

#[tokio::test]
async fn an_export_is_compared_like_a_listing() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    let lost = ["in-doubt", "refused"].map(|key| (World::reference("sms", key), vec![Fault::Drop]));
    world.sandbox.script(lost).await;
    let keys = ["fine", "in-doubt", "missing", "refused"];
    send(&world, &config, "worker,resolver", &keys).await;
    age_requests(&world).await;
    let fine = world.row("sms", "fine").await;
    let (id, at) = (
        fine.provider_id.unwrap(),
        fine.settled_at.unwrap().to_rfc3339(),
    );
    let line = |id: &str, key: &str, status: &str| {
        format!(
            "{id},{},content of {key},{status},{at},1,-0.05,EUR\n",
            recipient(key)
        )
    };
    let lines = [
        "Sid,To,Body,Status,SentDate,NumSegments,Price,PriceUnit\n".to_owned(),
        // Two events of one message, and a duplicate line.
        line(&id, "fine", "delivered"),
        line(&id, "fine", "sent"),
        line(&id, "fine", "sent"),
        line("SM000001", "in-doubt", "delivered"),
        line("SM000002", "refused", "failed"),
        line("SM000003", "stranger", "delivered"),
    ];
    let path = world.file(&config).with_extension("csv");
    let file = ["--file", path.to_str().unwrap()];

    std::fs::write(&path, lines.concat() + &line("SM000004", "fine", "odd")).unwrap();
    let before = world.snapshot().await;
    let refused = world.nuncio(&config, &[&FULL[..], &file].concat()).await;
    assert_eq!((refused.code, world.snapshot().await), (Some(64), before));
    assert_eq!(count(&world, "reconcile_run").await, 0);

    std::fs::write(&path, lines.concat()).unwrap();
    let (code, report) = reconcile(&world, &config, &file).await;
    assert_eq!((code, limitations(&report)), (1, vec!["not_covered"]));
    assert_eq!(
        counts(&report),
        "deliveries 2, in_doubt 1, ledger_messages 3, log_messages 4, matched 2, only_in_log 1, settled 1"
    );
    assert_eq!(
        world.row("sms", "fine").await.delivery,
        Some(Delivery::Delivered)
    );
    assert_eq!(world.row("sms", "in-doubt").await.phase, Sent);
    assert_eq!(world.row("sms", "refused").await.phase, Parked);

    let (_, report) = reconcile(&world, &config, &[file[0], file[1], "--proof-complete"]).await;
    assert_eq!(report["counts"]["missing"], 1);
    assert_eq!(report["not_compared"], json!([]));
}
