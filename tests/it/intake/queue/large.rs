//! Bodies far above the size limit.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use sha2::{Digest, Sha256};

use crate::harness::{Channel, Supports, World, wait_until};

const MIB: usize = 1 << 20;
const MAX_BODY_BYTES: usize = 8 * MIB;

#[tokio::test(flavor = "multi_thread")]
async fn oversized_bodies_are_quarantined_as_size_and_hash_in_bounded_memory() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    // After freeing a large block, glibc retains later ones. A fixed threshold prevents that, so the test measures only
    // what the worker holds.
    let threshold = ("MALLOC_MMAP_THRESHOLD_", (128 * 1024).to_string());
    let mut worker = world.spawn_with(&config, &["--role", "worker,resolver"], &[threshold]);
    worker.ready().await;
    publisher.send("sms", "before").await;
    world.wait_until_terminal(1).await;
    let before = worker.peak_kib();

    // The first is valid apart from its size.
    let mut padded = super::body("sms", "padded").to_string().into_bytes();
    padded.resize(MIB + 1, b' ');
    let mut large = vec![padded];
    for letter in b'a'..=b'h' {
        large.push(vec![letter; MAX_BODY_BYTES]);
    }
    for (n, body) in large.iter().enumerate() {
        publisher.raw("sms", body, None).await;
        publisher.send("sms", &format!("behind-{n}")).await;
    }
    let quarantined = wait_until("all are quarantined", async || {
        let quarantined = world.quarantine().await;
        (quarantined.len() == large.len()).then_some(quarantined)
    })
    .await;
    for body in &large {
        let digest = Sha256::digest(body).to_vec();
        let found = quarantined
            .iter()
            .find(|message| message.body_sha256 == digest);
        let found = found.expect("its hash is stored");
        assert_eq!((&*found.reason, found.seen), ("too_large", 1));
        assert_eq!(found.body_size, body.len() as i64);
        assert!(found.body.is_empty(), "the body was stored");
    }
    let rows = world.wait_until_terminal(1 + large.len()).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    // The AMQP library holds two copies of a body while assembling it, plus half of the next one. All the bodies may be
    // in flight at once.
    let limit = 4 * MAX_BODY_BYTES / 1024;
    let growth = worker.peak_kib() - before;
    assert!(growth < limit as u64, "{growth} KiB more");
    worker.stop().await;
    world.audit(&config).await;
}
