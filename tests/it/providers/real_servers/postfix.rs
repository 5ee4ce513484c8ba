//! A plain SMTP relay: Postfix, whose log is the only evidence.

use std::sync::{Arc, Mutex};

use nuncio::domain::evidence::receipt::Delivery::{Bounced, Delivered, Undelivered};
use nuncio::domain::phase::Phase::{Parked, Sent, Suppressed};
use serde_json::Value;
use tokio_util::task::AbortOnDropHandle;

use super::scenario::{CHANNEL, LOSSES, Protocol::Smtp, Scenario, message};
use crate::harness::{Postfix, wait_until};
use crate::providers::smtp::Relay;

#[tokio::test(flavor = "multi_thread")]
async fn the_log_settles_exactly_what_arrived_and_suppresses_only_an_unknown_mailbox() {
    let mut mailboxes = Relay::start(&["plain"]).await;
    let postfix = Postfix::start(mailboxes.port, &[]).await;
    let arrivals = Arc::new(Mutex::new(Vec::new()));
    let received = arrivals.clone();
    let _receiver = AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let to = mailboxes.mail().await["to"].as_str().unwrap().to_owned();
            received.lock().unwrap().push(to);
        }
    }));
    let provider = "kind = \"smtp\"\nurl = \"smtp://{address}\"\nplain = true\n";
    let scenario = Scenario::new(Smtp, postfix.address, provider).await;
    let (world, config) = (&scenario.world, &scenario.config);

    let rows = scenario.run().await;
    let parked = rows.iter().filter(|row| row.phase == Parked);
    assert!(parked.count() > 2 * LOSSES, "nothing else is evidence");
    let counts = reconcile(&scenario, &postfix).await;
    assert!(
        counts["in_doubt"].as_u64() >= Some(LOSSES as u64),
        "{counts}"
    );
    let rows = scenario.judge(async || arrivals.lock().unwrap().clone());
    for row in rows.await.iter().filter(|row| row.phase == Sent) {
        assert_eq!(row.delivery, Some(Delivered), "{}", row.key);
    }

    let worker = world.start(config).await;
    let publisher = world.publisher(config).await;
    let send = async |name: &str, round: u32| {
        let (mut email, key) = (message(Smtp, name), format!("{name}-{round}"));
        email["key"] = key.clone().into();
        publisher.json(CHANNEL, &email).await;
        let row = world.wait_for_row("is final", CHANNEL, &key, |row| row.phase.is_final());
        row.await.phase
    };
    assert_eq!([send("unknown", 1).await, send("spam", 1).await], [Sent; 2]);
    reconcile(&scenario, &postfix).await;
    for (name, delivery, next) in [
        ("unknown", Bounced, Suppressed),
        ("spam", Undelivered, Sent),
    ] {
        let row = world.row(CHANNEL, &format!("{name}-1")).await;
        assert_eq!((row.delivery, send(name, 2).await), (Some(delivery), next));
    }
    worker.stop().await;
}

/// Waits until Postfix has emptied its queue, and returns the counts of a run that found no discrepancy.
async fn reconcile(scenario: &Scenario, postfix: &Postfix) -> Value {
    let (world, config) = (&scenario.world, &scenario.config);
    let path = world.file(config).with_extension("log");
    let answered = world.rows().await.into_iter();
    let answered: Vec<String> = answered.filter_map(|row| row.provider_id).collect();
    let log = wait_until("the queue is empty", async || {
        let log = postfix.log();
        let is_empty = log.matches("(queue active)").count() == log.matches(": removed").count()
            && (answered.iter()).all(|id| log.contains(&format!("{id}: removed")));
        (is_empty && log.ends_with('\n')).then_some(log)
    });
    std::fs::write(&path, log.await).unwrap();
    let command = "reconcile --full --json --since 1h --proof-complete --file";
    let line: Vec<&str> = command.split(' ').chain(path.to_str()).collect();
    let ended = world.nuncio(config, &line).await;
    assert_eq!(ended.code, Some(0), "{}{}", ended.stdout, ended.stderr);
    let report: Value = serde_json::from_str(&ended.stdout).unwrap();
    report["providers"][0]["counts"].clone()
}
