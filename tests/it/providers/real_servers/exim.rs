//! Exim, which by default delivers only the first ten emails of a connection at once.

use std::os::fd::OwnedFd;

use nuncio::domain::send::outcome::label;
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio_util::task::AbortOnDropHandle;

use crate::harness::{environment, tools, wait_until};
use crate::providers::smtp::with_settings;

const EMAILS: usize = 25;

#[tokio::test(flavor = "multi_thread")]
async fn exim_holds_no_email_unless_a_higher_limit_is_configured() {
    assert_eq!(count_held("").await, 0);
    let held = count_held("max_emails_per_connection = 11").await;
    assert!(matches!(held, 1 | 2), "{held}");
}

/// Sends emails one after another, and returns how many Exim leaves for its next queue run.
async fn count_held(settings: &str) -> usize {
    tools::require("exim").await;
    let directory = std::env::temp_dir().join(environment::unique_name());
    std::fs::create_dir(&directory).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let account = with_settings(listener.local_addr().unwrap().port(), settings).await;
    let spool = directory.clone();
    let _server = AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let socket = listener.accept().await.unwrap().0.into_std().unwrap();
            socket.set_nonblocking(false).unwrap();
            let socket = OwnedFd::from(socket);
            Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/exim"))
                .arg(&spool)
                .stdin(socket.try_clone().unwrap())
                .stdout(socket)
                .spawn()
                .unwrap();
        }
    }));
    for _ in 0..EMAILS {
        let outcome = account.send().await;
        assert_eq!(label(&outcome), "accepted", "{outcome:?}");
    }
    let held = wait_until("each email is delivered or held", async || {
        let log = std::fs::read_to_string(directory.join("mainlog")).ok()?;
        let held = log.matches("no immediate delivery").count();
        (held + log.matches(" Completed").count() == EMAILS).then_some(held)
    })
    .await;
    std::fs::remove_dir_all(directory).unwrap();
    held
}
