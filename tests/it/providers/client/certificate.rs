//! A provider whose certificate has run out.

use std::sync::{Arc, Mutex};

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};

use crate::harness::tls::{Authority, Clients, before};
use crate::harness::{Channel, Gives, Row, World};

#[tokio::test(flavor = "multi_thread")]
async fn behind_an_expired_certificate_nothing_is_sent_and_all_once_it_is_renewed() {
    let world = World::new().await;
    let authority = Authority::new();
    let shown = Arc::new(Mutex::new(authority.server(2021, Clients::All)));
    let address = before(world.sandbox.address, shown.clone()).await;
    let channel = |name, policy| {
        let mut channel = Channel::new(name, policy, Gives::Nothing).through(address);
        channel.scheme = "https";
        channel
    };
    let config = world
        .config()
        .channel(channel("once", AtMostOnce))
        .channel(channel("again", AtLeastOnce));
    let publisher = world.publisher(&config).await;
    // The authority is trusted: nothing is wrong with the certificate but its age.
    let trusted = world.file(&config).with_extension("pem");
    std::fs::write(&trusted, &authority.pem).expect("a file");
    let trusted = trusted.to_str().expect("the path is text").to_owned();
    let mut worker = world.spawn_with(&config, &[], &[("SSL_CERT_FILE", trusted)]);
    worker.ready().await;
    for name in ["once", "again"] {
        publisher.send(name, "order-1").await;
    }
    for name in ["once", "again"] {
        let tried = |row: &Row| row.phase == Phase::Queued && row.attempt >= 2;
        let row = world
            .row_when("was tried twice", name, "order-1", tried)
            .await;
        assert_eq!(row.doubt_since, None, "{row:#?}");
        let said = row.last_text.expect("said");
        assert!(said.contains("expired"), "{said}");
    }
    let summary = world.sandbox.summary().await;
    assert_eq!(summary["requests"], 0, "nothing came through");

    *shown.lock().expect("no holder of it panics") = authority.server(2100, Clients::All);
    let rows = world.rest(2).await;
    assert!(
        rows.iter()
            .all(|row| row.phase == Phase::Sent && row.possible_duplicates == 0),
        "{rows:#?}"
    );
    for row in &rows {
        assert_eq!(world.sandbox.so_far(row.id).await.requests.len(), 1);
    }
    worker.stop().await;
    world.audit(&config).await;
}
