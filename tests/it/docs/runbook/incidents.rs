//! Incident fixtures with many messages.

use std::sync::Arc;
use std::time::Duration;

use chrono::{TimeDelta, Utc};
use lapin::BasicProperties;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use nuncio::domain::message::notification::Notification;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::breaker::TripCause;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::claim::NewClaim;
use nuncio::ledger::transition::{DoubtAfter, Move};
use serde_json::json;
use uuid::Uuid;

use super::system::System;
use crate::harness::ledger::first;
use crate::harness::ledger::fresh::{Harness, notification, terms};
use crate::harness::{Row, World, body, execute};

/// Claims a batch of notifications on one channel.
async fn claim(ledger: &Harness, notifications: Vec<Notification>) -> Vec<Uuid> {
    let ids = notifications.iter().map(|message| message.id).collect();
    let channel = notifications[0].channel.clone();
    let claims = notifications.into_iter().map(|notification| NewClaim {
        notification: Arc::new(notification),
        request_hash: [7; 32],
        redelivered: false,
        reschedule: false,
    });
    let claims: Vec<NewClaim> = claims.collect();
    let claimed = ledger
        .ledger
        .claim(&terms(channel), &claims, Uuid::new_v4())
        .await;
    assert_eq!(claimed.expect("the query succeeds").len(), claims.len());
    ids
}

/// Schedules notifications for tomorrow.
pub async fn schedule(ledger: &Harness, channel: &str, keys: impl Iterator<Item = String>) {
    let tomorrow = Utc::now() + TimeDelta::days(1);
    let later = keys.map(|key| Notification {
        send_at: Some(tomorrow),
        ..notification(channel, &key)
    });
    claim(ledger, later.collect()).await;
}

/// The provider rejects the credentials, so messages wait in both the ledger and the queue.
pub async fn credentials_expired(system: &mut System) {
    let ledger = &system.ledger;
    let (pause, detail) = (Duration::from_secs(40), "HTTP 401");
    let marked = ledger
        .ledger
        .mark_unavailable("gateway", TripCause::Account, detail, pause, 1);
    assert!(marked.await.expect("the query succeeds"));
    schedule(ledger, "sms", (0..64).map(|n| format!("order/{n}"))).await;
    execute(
        ledger,
        "update entry set due_at = now(), expires_at = now()
            + case when key < 'order/2' then interval '30 min' else interval '1 day' end",
    )
    .await;
    let publisher = system.world.publisher(&system.config).await;
    for n in 64..114 {
        publisher.send("sms", &format!("order/{n}")).await;
    }
    let worker = system.world.start(&system.config).await;
    system.workers.push(worker);
}

/// Another host's worker is killed every few seconds.
pub async fn crash_looping_worker(ledger: &Harness) {
    execute(
        ledger,
        "insert into process (id, host, pid, version, roles, started_at, seen_at, lost_claims)
         select n::text, host, pid, '0.9.0', 'worker,resolver,receipts,intake,outbox,events,console',
            now() - lived - seen, now() - seen, lost
         from (
            select 1 as n, 'web-1' as host, 4711 as pid, interval '6 h' as lived, interval '0' as seen, 0 as lost
            union all
            select 2, 'web-2', 9817, interval '3 s', interval '0', 0
            union all
            select 3 + n, 'web-2', 9790 - n, interval '4 s', interval '20 s' * (n + 1), case n when 0 then 16 else 0 end
            from generate_series(0, 23) n
         ) processes",
    )
    .await;
}

/// An hour ago the provider did not respond for eight minutes, and its support has sent an export of what arrived.
/// One more request was lost ten minutes ago.
pub async fn hundreds_in_doubt(system: &mut System) {
    const COUNT: usize = 800;
    let key = |n: usize| format!("order-{n:03}");
    let notifications = (0..COUNT).map(|n| Notification {
        to: format!("+447700{n:06}"),
        ..notification("sms", &key(n))
    });
    let ids = claim(&system.ledger, notifications.collect()).await;
    let park = |id: &Uuid| {
        let parked = Move::new(*id, 1, Phase::Sending, Phase::Parked).expect("a legal transition");
        parked
            .doubt(DoubtAfter::Because(Doubt::Timeout))
            .requested()
    };
    let moves: Vec<Move> = ids.iter().map(park).collect();
    let moved = system.ledger.ledger.apply(&moves).await;
    assert_eq!(moved.expect("the query succeeds").len(), COUNT);
    let start = Utc::now() - TimeDelta::hours(1);
    let times = format!(
        "update entry set accepted_at = at, first_request_at = at, last_request_at = at, doubt_since = at,
            parked_at = at + interval '5 min'
         from (select id, timestamptz '{}' + case n when 799 then interval '50 min'
                else n * interval '600 ms' end as at
            from (select id, right(key, 3)::int as n from entry) each) times
         where times.id = entry.id",
        start.to_rfc3339()
    );
    execute(&system.ledger, &times).await;
    let exported_at = (start + TimeDelta::minutes(30)).format("%Y-%m-%d %H:%M:%S");
    let mut file = format!("Report of {exported_at} (UTC)\nreference,to,status,sent\n");
    for n in (0..COUNT - 1).filter(|n| n % 5 != 2) {
        let (id, at) = (
            World::reference("sms", &key(n)),
            start + TimeDelta::milliseconds(n as i64 * 600 + 50),
        );
        let at = at.format("%Y-%m-%d %H:%M:%S%.3f");
        file += &format!("{id},+447700{n:06},delivered,{at}\n");
        if n == COUNT / 2 {
            // A confirmed notification, against which the file is checked for completeness.
            let id = system.ledger.parked("control", Doubt::Timeout).await;
            let confirmed = format!(
                "phase = 'sent', settled_by = 'answer', parked_at = null,
                 doubt_since = null, doubt_cause = null, doubt_generation = null,
                 accepted_at = '{at}Z', first_request_at = '{at}Z', last_request_at = '{at}Z', settled_at = '{at}Z'"
            );
            system.ledger.set(id, &confirmed).await;
            let to = system.ledger.row(id).await.recipient;
            file += &format!("{id},{to},delivered,{at}\n");
        }
    }
    system.write("support.csv", &file);
}

/// A campaign is queued ahead of three other messages. One of its messages is already in the ledger.
pub async fn campaign_in_queue(system: &System) {
    // More than a quorum queue delivers without a prefetch limit.
    const CAMPAIGN: usize = 2100;
    drop(system.world.publisher(&system.config).await); // declares the queues
    let (_connection, amqp) = system.world.broker.channel().await;
    let confirmed = amqp.confirm_select(ConfirmSelectOptions::default()).await;
    confirmed.expect("the broker confirms");
    let mut confirms = Vec::new();
    for n in 0..CAMPAIGN + 3 {
        let mut message = body("sms", &format!("news/{n}"));
        if n < CAMPAIGN {
            message["metadata"] = json!({ "campaign": "spring" });
        }
        let bytes = message.to_string().into_bytes();
        let published = amqp.basic_publish(
            system.config.exchange().into(),
            "sms".into(),
            BasicPublishOptions::default(),
            &bytes,
            BasicProperties::default(),
        );
        confirms.push(published.await.expect("published"));
    }
    for confirm in confirms {
        confirm.await.expect("confirmed");
    }
}

/// A campaign that is due tomorrow.
pub async fn campaign(ledger: &Harness, messages: usize) {
    let tomorrow = Utc::now() + TimeDelta::days(1);
    let notifications = (0..messages).map(|n| {
        let mut message = notification("sms", &format!("spring/{n}"));
        message.send_at = Some(tomorrow);
        let campaign = ("campaign".to_owned(), "spring".to_owned());
        message.content.metadata.extend([campaign]);
        message
    });
    claim(ledger, notifications.collect()).await;
}

/// A producer has published the same text under three keys.
pub async fn duplicate_texts(ledger: &Harness) {
    for (n, key) in ["parcel/17-a", "parcel/17-b", "parcel/17-c"]
        .into_iter()
        .enumerate()
    {
        let token = Uuid::new_v4();
        let mut message = notification("sms", key);
        message.to = "+447700900123".to_owned();
        let id = ledger.claim(message, token).await;
        let sent = Move::accepted(first(token, id), Some(format!("81f3c{n}")));
        ledger.apply(sent.expect("a legal transition")).await;
        let delivered = "delivery = 'delivered', delivery_at = now()";
        ledger.set(id, delivered).await;
    }
}

/// The configuration had no rule for the gateway's response, and has since been fixed.
pub async fn unclassified_response(system: &mut System) {
    let rule = "json = { \"$.status\" = \"accepted\" }\nid = \"$.id\"\nmeans = \"accepted\"\n";
    let whole = system
        .config
        .whole
        .take()
        .expect("the example configuration");
    // Remove the log and the idempotency keys, so that only the response can settle the notification.
    let (whole, _) = whole
        .split_once("[providers.gateway.lookup]")
        .expect("the example has a lookup section");
    let whole = whole.replace("dedupe = {", "# dedupe = {");
    let wrong = whole.replace(rule, &rule.replace("accepted\" }", "taken\" }"));
    assert_ne!(whole, wrong, "the example no longer has this rule");
    system.config.whole = Some(wrong);
    let worker = system.world.start(&system.config).await;
    let publisher = system.world.publisher(&system.config).await;
    publisher.send("sms", "order/42").await;
    let is_parked = |row: &Row| row.phase == Phase::Parked;
    let parked = system
        .world
        .wait_for_row("is parked", "sms", "order/42", is_parked);
    parked.await;
    worker.stop().await;
    system.config.whole = Some(whole);
}
