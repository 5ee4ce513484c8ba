//! One run: a new database, queue and provider, the worker processes, and the check that each message was sent once.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};
use sqlx::{AssertSqlSafe, Connection as _};
use tokio::process::{Child, Command};

use super::figure::{Figure, Sample};
use super::meter::{Meter, Reading, final_statements, wait_until};
use super::{Subject, WorkloadArgs};
use crate::bench::Bench;
use crate::message::CHANNEL;
use crate::nuncio_process::{channel_section, connections, provider_section};
use crate::process::peak_memory;
use crate::stub::Stub;
use crate::worker::free_address;

/// The first twentieth of a backlog is not measured, because it pays for connections and query plans.
const WARM_UP_DIVISOR: u64 = 20;

/// How long the provider takes to respond.
#[derive(Clone, Copy)]
pub(super) enum Latency {
    None,
    /// 50 to 150 ms. With a fixed latency, the messages of one batch would stay together for ever.
    Realistic,
}

/// What all runs of one workload and subject share.
pub(super) struct Setup<'a> {
    pub(super) bench: &'a Bench,
    pub(super) args: &'a WorkloadArgs,
    pub(super) subject: &'a Subject,
    pub(super) latency: Latency,
}

pub(super) struct Run<'a> {
    pub(super) bench: &'a Bench,
    pub(super) provider: Stub,
    /// The configuration, without the connections.
    pub(super) config: String,
    subject: &'a Subject,
    concurrency: u16,
    workers: Vec<Child>,
    /// The metrics listeners of the nuncio workers.
    listeners: Vec<SocketAddr>,
    statements_before: f64,
}

impl<'a> Run<'a> {
    /// Starts with an empty database and queue, and a configuration with one SMS channel.
    pub(super) async fn new(setup: &Setup<'a>) -> anyhow::Result<Self> {
        let options: &[&str] = match setup.latency {
            Latency::None => &[],
            Latency::Realistic => &["--latency=50ms", "--jitter=100ms"],
        };
        setup.bench.producer.empty_queue().await?;
        setup.bench.database.renew().await?;
        let mut run = Self {
            bench: setup.bench,
            provider: Stub::start_with(&setup.args.nuncio(), options).await?,
            config: String::new(),
            subject: setup.subject,
            concurrency: setup.args.concurrency,
            workers: Vec::new(),
            listeners: Vec::new(),
            statements_before: 0.0,
        };
        run.configure("sms", "text", &[CHANNEL]);
        if let Subject::Nuncio(_) = setup.subject {
            run.nuncio(&["migrate"]).await?;
        }
        Ok(run)
    }

    /// Replaces the configuration with one channel, whose providers all post the field `content` to the sandbox.
    pub(super) fn configure(&mut self, kind: &str, content: &str, providers: &[&str]) {
        let settings = format!("concurrency = {}", self.concurrency);
        self.config = channel_section(CHANNEL, kind, providers, &settings);
        for name in providers {
            self.config += &provider_section(name, &self.provider.url(), content, "");
        }
    }

    /// Turns on the HTTP API, and returns its address.
    pub(super) fn enable_api(&mut self) -> std::io::Result<SocketAddr> {
        let address = free_address()?;
        self.config += &format!("[intake]\nlisten = \"{address}\"\n");
        Ok(address)
    }

    /// Runs a command of the measured build.
    pub(super) async fn nuncio(&self, args: &[&str]) -> anyhow::Result<()> {
        self.nuncio_output(args).await.map(drop)
    }

    pub(super) async fn nuncio_output(&self, args: &[&str]) -> anyhow::Result<String> {
        self.nuncio_allowing(args, &[0]).await
    }

    pub(super) async fn nuncio_allowing(
        &self,
        args: &[&str],
        exit_codes: &[i32],
    ) -> anyhow::Result<String> {
        let output = self
            .nuncio_command(free_address()?)?
            .args(args)
            .stdout(Stdio::piped())
            .output()
            .await?;
        let error = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(
            output
                .status
                .code()
                .is_some_and(|code| exit_codes.contains(&code)),
            "nuncio {} ended with {}: {error}",
            args.join(" "),
            output.status
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    fn nuncio_command(&self, listen: SocketAddr) -> anyhow::Result<Command> {
        let Subject::Nuncio(binary) = self.subject else {
            anyhow::bail!("only nuncio can run this workload");
        };
        let file: PathBuf = self.bench.folder.0.join(format!("{}.toml", listen.port()));
        std::fs::write(&file, connections(&listen.to_string()) + &self.config)?;
        let mut command = self.command(binary);
        command.env("NUNCIO_CONFIG", file).env("RUST_LOG", "error");
        Ok(command)
    }

    /// A command that knows the servers, and is killed when its handle is dropped.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command
            .env("BENCH_AMQP_URL", &self.bench.amqp)
            .env("BENCH_DATABASE_URL", &self.bench.database.url)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .kill_on_drop(true);
        command
    }

    pub(super) async fn execute(&self, sql: &str) -> anyhow::Result<()> {
        let mut connection = self.bench.database.connect().await?;
        sqlx::raw_sql(AssertSqlSafe(sql))
            .execute(&mut connection)
            .await?;
        Ok(connection.close().await?)
    }

    /// Runs a query that returns one `bigint`.
    pub(super) async fn count(&self, query: &'static str) -> anyhow::Result<u64> {
        let mut connection = self.bench.database.connect().await?;
        let count: i64 = sqlx::query_scalar(query).fetch_one(&mut connection).await?;
        connection.close().await?;
        Ok(count.try_into()?)
    }

    /// Ends the preparation: statements count from here on.
    pub(super) async fn begin(&mut self) -> anyhow::Result<Meter> {
        self.statements_before = final_statements(self.bench).await?;
        Meter::open(self.bench).await
    }

    pub(super) fn spawn(&mut self, command: &mut Command) -> anyhow::Result<()> {
        let program = command.as_std().get_program().display().to_string();
        let worker = command
            .spawn()
            .with_context(|| format!("cannot start {program}"))?;
        self.workers.push(worker);
        Ok(())
    }

    /// Starts nuncio workers with the default roles, and waits until they are ready.
    pub(super) async fn start_workers(&mut self, count: usize) -> anyhow::Result<()> {
        self.start_workers_with(count, &[]).await
    }

    pub(super) async fn start_workers_with(
        &mut self,
        count: usize,
        args: &[&str],
    ) -> anyhow::Result<()> {
        for _ in 0..count {
            let listen = free_address()?;
            self.spawn(self.nuncio_command(listen)?.arg("run").args(args))?;
            self.listeners.push(listen);
        }
        let client = reqwest::Client::new();
        for (worker, listen) in self.workers.iter_mut().zip(&self.listeners) {
            // `/readyz` does not wait for the HTTP API or SMTP.
            for probe in ["readyz", "readyz/listeners"] {
                wait_until("a worker to be ready", async || {
                    if let Some(status) = worker.try_wait()? {
                        anyhow::bail!("a worker ended with {status}");
                    }
                    let response = client.get(format!("http://{listen}/{probe}")).send().await;
                    Ok(response.is_ok_and(|response| response.status().is_success()))
                })
                .await?;
            }
        }
        Ok(())
    }

    /// Stops the workers gracefully, so that a message that was about to be sent twice still is.
    pub(super) async fn stop_workers(&mut self) -> anyhow::Result<()> {
        for pid in self.workers.iter().filter_map(Child::id) {
            let pid = Pid::from_raw(pid.try_into()?).context("invalid process id")?;
            kill_process(pid, Signal::TERM)?;
        }
        for mut worker in self.workers.drain(..) {
            wait_until("a worker to stop", async || {
                Ok(worker.try_wait()?.is_some())
            })
            .await?;
        }
        self.listeners.clear();
        Ok(())
    }

    /// The sum of a metric over all labels and workers.
    pub(super) async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        let mut sum = 0.0;
        for listen in &self.listeners {
            let response = reqwest::get(format!("http://{listen}/metrics")).await?;
            let page = response.error_for_status()?.text().await?;
            anyhow::ensure!(page.contains(name), "the worker has no metric {name}");
            for line in page.lines().filter(|line| line.starts_with(name)) {
                sum += line.rsplit(' ').next().unwrap_or(line).parse::<f64>()?;
            }
        }
        Ok(sum)
    }

    pub(super) async fn read(&self, meter: &mut Meter) -> anyhow::Result<Reading> {
        let pids: Vec<_> = self.workers.iter().map(Child::id).collect();
        meter.read(&pids).await
    }

    /// Measures a backlog from the end of the warm-up until it is settled.
    pub(super) async fn drain(&self, meter: &mut Meter, messages: u64) -> anyhow::Result<Sample> {
        let (warm_up, _) = self
            .provider
            .reached(messages.div_ceil(WARM_UP_DIVISOR))
            .await?;
        anyhow::ensure!(
            warm_up <= messages / 2,
            "{warm_up} of {messages} messages were sent before the measurement began: raise --scale"
        );
        let start = self.read(meter).await?;
        let end = self.settled(meter, messages).await?;
        Ok(end.per_message(&start, messages - warm_up))
    }

    /// Waits until the provider has received this many messages and their outcomes are recorded.
    pub(super) async fn settled(
        &self,
        meter: &mut Meter,
        messages: u64,
    ) -> anyhow::Result<Reading> {
        self.provider.reached(messages).await?;
        let is_settled = match self.subject {
            Subject::Nuncio(_) => {
                "select not exists (select from open_notification where channel = 'bench')"
            }
            Subject::Peer(_) => "select not exists (select from naive where state = 'sending')",
            Subject::Postfix => anyhow::bail!("Postfix runs only the SMTP workloads"),
        };
        meter.wait_for(is_settled).await?;
        self.read(meter).await
    }

    /// Stops the workers, adds the statement count, and fails unless every message was sent exactly once.
    pub(super) async fn finish(
        &mut self,
        meter: Meter,
        messages: u64,
        sample: Sample,
    ) -> anyhow::Result<Sample> {
        let peaks = self.workers.iter().map(|worker| peak_memory(worker.id()?));
        let sample = sample.with(
            Figure::Memory,
            peaks.sum::<Option<f64>>().unwrap_or(f64::NAN),
        );
        self.stop_workers().await?;
        meter.close().await?;
        let statements = final_statements(self.bench).await? - self.statements_before;

        let count_sent = match self.subject {
            Subject::Nuncio(_) => {
                "select count(*) from notification where channel = 'bench' and phase = 'sent'"
            }
            Subject::Peer(_) => "select count(*) from naive where state = 'sent'",
            Subject::Postfix => anyhow::bail!("Postfix runs only the SMTP workloads"),
        };
        self.check_sent_once(messages, count_sent).await?;
        Ok(sample.with(Figure::Statements, statements / messages as f64))
    }

    /// Fails unless the provider got this many messages, all distinct, and the query `count_sent` returns that number.
    pub(super) async fn check_sent_once(
        &self,
        messages: u64,
        count_sent: &'static str,
    ) -> anyhow::Result<()> {
        let totals = self.provider.totals().await?;
        let (sent, distinct) = (totals.sent, totals.references.unwrap_or_default());
        let recorded = self.count(count_sent).await?;
        anyhow::ensure!(
            [sent, distinct, recorded] == [messages; 3],
            "expected {messages} messages, but the provider got {sent} ({distinct} distinct), and {recorded} are recorded as sent"
        );
        Ok(())
    }

    /// Starts one worker on a prepared backlog, and measures it to the end.
    pub(super) async fn measure_backlog(&mut self, messages: u64) -> anyhow::Result<Sample> {
        let mut meter = self.begin().await?;
        self.start_workers(1).await?;
        let sample = self.drain(&mut meter, messages).await?;
        self.finish(meter, messages, sample).await
    }
}
