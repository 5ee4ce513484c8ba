//! Response bodies that are endless, oversized, or have the wrong length.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Supports, World, execute, wait_until};

/// The memory, in KiB, that about a hundred such responses may add to a worker.
const MAX_GROWTH_KIB: u64 = 20 * 1024;

#[tokio::test]
async fn endless_responses_use_bounded_memory_and_cause_no_resend() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(
            Channel::new("logged", AtMostOnce, Supports::Lookup)
                .timeouts("8s", "20s")
                .concurrency(50),
        )
        .channel(
            Channel::new("blind", AtMostOnce, Supports::Nothing)
                .timeouts("8s", "20s")
                .concurrency(50),
        );
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    // Measure the baseline with normal responses.
    for channel in ["logged", "blind"] {
        let warm = (0..50).map(|n| (channel.to_owned(), format!("warm-{n}")));
        publisher.send_all(warm).await;
    }
    world.wait_until_terminal(100).await;
    let before = worker.peak_kib();

    let faults = [Fault::Flood, Fault::Endless, Fault::WrongLength];
    let keys = || (0..48).map(|n| format!("order-{n}"));
    let fault_for = |n: usize| vec![faults[n % faults.len()]];
    let scripts = ["logged", "blind"].into_iter().flat_map(|channel| {
        keys()
            .enumerate()
            .map(move |(n, key)| (World::reference(channel, &key), n))
    });
    world
        .sandbox
        .script(scripts.map(|(reference, n)| (reference, fault_for(n))))
        .await;
    // Both use one sandbox, so a listing for `logged` also returns the messages of `blind`, and must not settle them.
    for channel in ["blind", "logged"] {
        publisher
            .send_all(keys().map(|key| (channel.to_owned(), key)))
            .await;
    }
    // Twenty failures trip the circuit breaker. Each message that is claimed after that would be a probe, which fails and
    // doubles the pause.
    wait_until("every message was requested", async || {
        execute(&world, "delete from closed_provider").await;
        (world.sandbox.summary().await["requests"].as_u64() >= Some(196)).then_some(())
    })
    .await;
    let rows = world.wait_until_terminal(196).await;
    let grown = worker.peak_kib() - before;
    assert!(grown < MAX_GROWTH_KIB, "{grown} KiB more");
    for row in rows.iter().filter(|row| row.key.starts_with("order")) {
        let settled = match &*row.channel {
            "logged" => (Phase::Sent, Some("look_up")),
            _ => (Phase::Parked, None),
        };
        assert_eq!((row.phase, row.settled_by.as_deref()), settled, "{row:?}");
    }
    let summary = world.sandbox.summary().await;
    assert_eq!(
        (&summary["requests"], &summary["sent"]),
        (&196.into(), &196.into())
    );
    worker.stop().await;
    world.audit(&config).await;
}
