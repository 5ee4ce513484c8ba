//! Workers are killed in the middle of SMTP sessions, and clients retry under their keys.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::fleet::Fleet;
use crate::harness::{Channel, Supports, World, wait_until};
use crate::servers::SERVERS;
use crate::smtp_client;

/// Each is always in a session, so that every kill interrupts some.
const CLIENTS: usize = 8;

/// A kill rarely falls between a commit and its reply, so clients also ignore some replies.
const EMAILS_PER_LOST_REPLY: usize = 5;

const WORKERS: usize = 2;
const KILLS: usize = 6;

/// The most emails that are accepted between two kills, apart from those during a restart.
const MAX_EMAILS_PER_KILL: usize = 30;

/// Longer than a lease and its grace period.
const TIME_SKIP: Duration = Duration::from_mins(5);

#[derive(Default)]
struct Clients {
    servers: Mutex<Vec<String>>,
    emails: AtomicUsize,
    retries: AtomicUsize,
    stop: CancellationToken,
}

impl Clients {
    async fn send_until_stopped(&self) {
        while !self.stop.is_cancelled() {
            let number = self.emails.fetch_add(1, Relaxed);
            let [to, cc, bcc] = recipients(number);
            let message = json!({
                "channel": "mail", "key": format!("invoice/{number}"), "to": to, "cc": cc, "bcc": bcc,
                "subject": "Your invoice", "text": "It is due.",
            });
            self.submit(&message).await;
            if number.is_multiple_of(EMAILS_PER_LOST_REPLY) {
                let reply = self.submit(&message).await;
                assert!(reply.contains("duplicate of"), "{reply}");
            }
        }
    }

    /// Retries at any worker until the email is accepted.
    async fn submit(&self, message: &Value) -> String {
        wait_until("an email is accepted", async || {
            let server =
                self.servers.lock().expect("not poisoned")[fastrand::usize(..WORKERS)].clone();
            let reply = smtp_client::submit(&server, message).await;
            self.retries.fetch_add(reply.is_none().into(), Relaxed);
            reply
        })
        .await
    }

    async fn discover(&self, fleet: &mut Fleet<'_>) {
        let found = fleet.listeners("SMTP").await;
        *self.servers.lock().expect("not poisoned") = found;
    }
}

fn recipients(number: usize) -> [String; 3] {
    ["to", "cc", "bcc"].map(|field| format!("{field}-{number}@example.org"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_smtp_recipient_gets_one_copy_when_workers_are_killed_and_clients_retry() {
    let _shared = SERVERS.read().await;
    let world = World::new().await;
    let mut channel = Channel::new("mail", AtMostOnce, Supports::Replay)
        .setting("from = \"shop@example.com\"\nprivate_copies = true");
    channel.kind = "email";
    let mut config = world.config().channel(channel);
    config.end = smtp_client::intake_sections();
    let (mut fleet, clients) = (Fleet::new(&world, &config, 0), Clients::default());
    fleet.start(WORKERS);
    clients.discover(&mut fleet).await;

    let kills = async {
        for _ in 0..KILLS {
            let due = clients.emails.load(Relaxed) + fastrand::usize(1..=MAX_EMAILS_PER_KILL);
            wait_until("emails are accepted", async || {
                (clients.emails.load(Relaxed) >= due).then_some(())
            })
            .await;
            fleet.kill(fastrand::usize(..WORKERS)).await;
            clients.discover(&mut fleet).await;
        }
        clients.stop.cancel();
    };
    tokio::join!(
        kills,
        join_all((0..CLIENTS).map(|_| clients.send_until_stopped()))
    );
    let (emails, retries) = (clients.emails.load(Relaxed), clients.retries.load(Relaxed));
    assert!(retries > 0, "no kill disturbed a client");

    fleet.stop().await;
    world.advance_time(TIME_SKIP).await;
    fleet.start(1);
    let rows = world.wait_until_terminal(3 * emails).await;
    fleet.stop().await;
    let copies = world.sandbox.counts().await;
    for row in &rows {
        let sent = copies.get(&row.id.to_string());
        assert_eq!((row.phase, sent), (Phase::Sent, Some(&1)), "{row:?}");
    }
    assert_eq!(copies.values().sum::<u64>(), rows.len() as u64);
    let reached: BTreeSet<_> = rows.into_iter().map(|row| row.recipient).collect();
    assert_eq!(reached, (0..emails).flat_map(recipients).collect());
}
