//! Durable acceptance over SMTP, by nuncio and by Postfix.
//!
//! Both reply after a flush to disk, and neither delivers during the measurement. The client is Postfix's `smtp-source`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use anyhow::Context as _;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::Instant;

use super::Subject;
use super::figure::{Figure, Sample};
use super::run::{Run, Setup};
use crate::message::CHANNEL;
use crate::worker::free_address;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// About the size of a password reset.
const BODY_BYTES: &str = "4000";

/// Not measured, because they pay for Postfix's processes and for nuncio's connections and query plans.
const WARM_UP_EMAILS_PER_CONNECTION: u64 = 20;

/// Postfix keeps every email in its hold queue, and does not slow down because nothing leaves.
const POSTFIX_SETTINGS: [&str; 2] = [
    "smtpd_end_of_data_restrictions = check_client_access static:HOLD",
    "in_flow_delay = 0",
];

#[derive(Clone, Copy)]
struct Load {
    connections: u64,
    emails: u64,
}

pub(super) async fn measure(
    setup: &Setup<'_>,
    connections: u64,
    emails: u64,
) -> anyhow::Result<Sample> {
    let load = Load {
        connections,
        emails,
    };
    match matches!(setup.subject, Subject::Postfix) {
        true => measure_postfix(load).await,
        false => measure_nuncio(setup, load).await,
    }
}

async fn measure_nuncio(setup: &Setup<'_>, load: Load) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    let address = free_address()?;
    run.configure("email", "text", &[CHANNEL]);
    run.config += &intake_section(address, CHANNEL);
    run.start_workers_with(1, &["--role", "intake"]).await?;
    let sample = load.measure(address).await?;
    run.stop_workers().await?;
    load.check_stored(run.count("select count(*) from notification").await?)?;
    Ok(sample)
}

pub(super) fn intake_section(listen: SocketAddr, channel: &str) -> String {
    format!("[intake.smtp]\nlisten = \"{listen}\"\nchannel = \"{channel}\"\n")
}

/// Submits each email to a different recipient.
pub(super) async fn submit_to_many(
    server: SocketAddr,
    connections: u64,
    emails: u64,
) -> anyhow::Result<()> {
    submit(server, connections, emails, &["-N"]).await
}

async fn measure_postfix(load: Load) -> anyhow::Result<Sample> {
    // On the same disk as the private Postgres. The system's temporary directory may be in memory.
    let directory = Path::new(ROOT).join(format!("target/postfix-bench-{}", std::process::id()));
    let mut postfix = Command::new(Path::new(ROOT).join("scripts/postfix"))
        .arg(&directory)
        .arg(free_address()?.port().to_string())
        .args(POSTFIX_SETTINGS)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let output = postfix.stdout.take().context("Postfix's output")?;
    let address = BufReader::new(output).lines().next_line().await?;
    let address = address.context("Postfix did not start")?.parse()?;
    let sample = load.measure(address).await;
    // Closes its standard input, which stops it.
    postfix.wait().await?;
    let stored = std::fs::read_dir(directory.join("queue/hold"))?.count();
    std::fs::remove_dir_all(directory)?;
    let sample = sample?;
    load.check_stored(stored.try_into()?)?;
    Ok(sample)
}

impl Load {
    async fn measure(self, server: SocketAddr) -> anyhow::Result<Sample> {
        submit(server, self.connections, self.warm_up(), &[]).await?;
        let start = Instant::now();
        submit(server, self.connections, self.emails, &[]).await?;
        let rate = self.emails as f64 / start.elapsed().as_secs_f64();
        Ok(Sample::default().with(Figure::Rate, rate))
    }

    fn warm_up(self) -> u64 {
        self.connections * WARM_UP_EMAILS_PER_CONNECTION
    }

    fn check_stored(self, stored: u64) -> anyhow::Result<()> {
        let sent = self.warm_up() + self.emails;
        anyhow::ensure!(
            stored == sent,
            "sent {sent} emails, but {stored} are stored"
        );
        Ok(())
    }
}

/// Runs `smtp-source`, which keeps its connections open, and fails at the first refusal.
async fn submit(
    server: SocketAddr,
    connections: u64,
    emails: u64,
    options: &[&str],
) -> anyhow::Result<()> {
    let postfix = Path::new(ROOT).join("target/postfix/usr");
    let output = Command::new(postfix.join("sbin/smtp-source"))
        .env("LD_LIBRARY_PATH", postfix.join("lib/postfix"))
        .args(["-d", "-s", &connections.to_string()])
        .args(options)
        .args(["-m", &emails.to_string(), "-l", BODY_BYTES])
        .args(["-M", "shop.example.com", "-S", "Reset your password"])
        .args(["-f", "shop@example.com", "-t", "ann@example.org"])
        .arg(server.to_string())
        .output()
        .await
        .context("cannot start smtp-source: use scripts/bench, which installs it")?;
    let error = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "smtp-source: {error}");
    Ok(())
}
