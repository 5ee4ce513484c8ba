//! `nuncio dev`: a worker with a temporary ledger, and a sandbox in place of each provider.
//!
//! | file | what |
//! |---|---|
//! | `source` | loads and validates the team's file, and notices changes |
//! | `isolation` | derives the configuration that runs, which reaches nothing that the file names |
//! | `providers`, `adapter` | the sandboxes, and the adapter that sends to them |
//! | `database`, `postgres`, `broker`, `ports` | what is created at the start and removed at the end |
//! | `worker`, `console` | run [`crate::app`] and the console, so that each can be restarted |
//! | `summary` | what is printed |
//!
//! With `--listen`, a request's `Host` header must be an IP address, a name without dots, or `host.docker.internal`.
//! This keeps out web pages that point their own domain at the developer's machine.

mod adapter;
mod broker;
mod console;
mod database;
mod isolation;
mod ports;
mod postgres;
mod providers;
mod source;
mod summary;
mod worker;

use std::net::IpAddr;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use url::Url;
use uuid::Uuid;

use self::broker::TemporaryQueues;
use self::console::RunningConsole;
use self::database::TemporaryDatabase;
use self::isolation::LocalServices;
use self::ports::Ports;
use self::providers::Sandboxes;
pub use self::source::{ConfigSource, InvalidConfig};
use self::summary::Summary;
use self::worker::Worker;
use nuncio_config::Config;
use nuncio_console::inbox::Inbox;
use nuncio_output::terminal::{print_result, print_stderr};

/// Start nuncio for development, with an inbox in place of real providers.
///
/// It runs your configuration, or else the channels of `nuncio init`, on 127.0.0.1 and with a temporary ledger. It needs
/// no secret, and contacts nothing that the file names. A changed configuration or template is validated and applied.
/// Ctrl-C removes what it created. See docs/guides/develop.md.
///
/// Exit codes: 0 stopped; 1 could not start or clean up; 64 the configuration is invalid.
#[derive(clap::Args)]
pub struct DevArgs {
    /// Listen on this address. 0.0.0.0, or the flag alone, serves other containers, and anyone else who can connect.
    #[arg(long, value_name = "IP", default_value_t = ports::LOOPBACK, num_args = 0..=1, default_missing_value = "0.0.0.0")]
    listen: IpAddr,
    /// Port of the HTTP API. For every port, 0 picks a free one.
    #[arg(long, value_name = "PORT", default_value_t = 8082)]
    http_port: u16,
    /// Port for SMTP.
    #[arg(long, value_name = "PORT", default_value_t = 2525)]
    smtp_port: u16,
    /// Port of the console and its inbox.
    #[arg(long, value_name = "PORT", default_value_t = 8083)]
    console_port: u16,
    /// Create a temporary database on this Postgres server, instead of starting a private one.
    #[arg(long, value_name = "URL")]
    database_url: Option<String>,
    /// Also take messages from this RabbitMQ, through temporary queues.
    #[arg(long, value_name = "URL")]
    amqp_url: Option<String>,
    /// Post events to this URL.
    #[arg(long, value_name = "URL", value_parser = webhook_url)]
    webhook: Option<Url>,
    /// Send at any time of day, whatever a channel's send_window.
    #[arg(long)]
    ignore_send_windows: bool,
    /// Print the addresses as one line of JSON, whenever it is ready.
    #[arg(long)]
    json: bool,
}

fn webhook_url(text: &str) -> Result<Url, &'static str> {
    Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
        .ok_or("expected a URL such as http://127.0.0.1:3000/events")
}

/// Runs until `stop`, and then removes what it created.
///
/// # Errors
/// [`InvalidConfig`], or why something could not be started or removed.
pub async fn run(
    args: DevArgs,
    mut source: ConfigSource,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let file = source.load().await?;
    let ports = Ports::reserve(&args)?;
    if ports.is_exposed() {
        print_stderr(&format_args!(
            "warning: listening on {} without authentication. Anyone who can connect can read the inbox and use the console.",
            args.listen
        ));
    }
    let name = format!("nuncio-dev-{:08x}", Uuid::new_v4().as_fields().0);
    let queues = args.amqp_url.map(|url| TemporaryQueues::new(url, &name));
    let queues = queues.transpose()?;
    let database = TemporaryDatabase::create(args.database_url.as_deref(), &name).await?;
    let inbox = Arc::new(Inbox::default());
    let mut session = Session {
        services: LocalServices {
            database: database.url.clone(),
            sandboxes: Sandboxes::new(inbox.clone(), ports.http),
            inbox: inbox.clone(),
            ignores_send_windows: args.ignore_send_windows,
            ports,
            queues,
            webhook: args.webhook,
        },
        source,
        inbox,
        console: None,
        json: args.json,
        stop,
    };
    let served = session.serve(file).await;
    drop(session.console);
    if session.stop.is_cancelled() {
        print_stderr(&"Stopped. Removing the ledger.");
    }
    let queues_removed = match session.services.queues {
        Some(queues) => queues.remove().await,
        None => Ok(()),
    };
    let results = [served, queues_removed, database.remove().await];
    let errors: Vec<_> = results
        .into_iter()
        .filter_map(Result::err)
        .map(|it| it.to_string())
        .collect();
    anyhow::ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// What outlives the restarts of the worker.
struct Session {
    source: ConfigSource,
    services: LocalServices,
    inbox: Arc<Inbox>,
    console: Option<RunningConsole>,
    json: bool,
    stop: CancellationToken,
}

impl Session {
    async fn serve(&mut self, mut file: Config) -> anyhow::Result<()> {
        let config = self.prepare(&file).await?;
        let mut worker = self.start(config).await?;
        let mut shown = self.announce(&file, "");
        loop {
            tokio::select! {
                result = worker.ended() => return result,
                () = self.source.changed() => {}
                requests = self.inbox.next_resets() => {
                    worker = self.reset(worker, &file).await?;
                    for request in requests {
                        // Its client may have left.
                        let _ = request.send(());
                    }
                    continue;
                }
            }
            let (changed, config) = match self.reload().await {
                Ok(loaded) => loaded,
                Err(error) => {
                    self.report(&error);
                    continue;
                }
            };
            worker.stop().await?;
            worker = match self.start(config).await {
                Ok(worker) => {
                    file = changed;
                    shown = self.announce(&file, &shown);
                    worker
                }
                Err(error) => {
                    let config = self.prepare(&file).await?;
                    let worker = self.start(config).await?;
                    self.report(&error);
                    worker
                }
            };
        }
    }

    /// Returns the changed file, and the configuration that runs in its place.
    async fn reload(&mut self) -> anyhow::Result<(Config, Config)> {
        let file = self.source.load().await?;
        let config = self.prepare(&file).await?;
        Ok((file, config))
    }

    async fn prepare(&mut self, file: &Config) -> anyhow::Result<Config> {
        let config = self.services.isolate(file)?;
        if let Some(queues) = &mut self.services.queues {
            queues.prepare(&file.broker, &config.channels).await?;
        }
        Ok(config)
    }

    /// Starts a worker, and replaces the console.
    async fn start(&mut self, config: Config) -> anyhow::Result<Worker> {
        if let Some(console) = self.console.take() {
            console.stop(&self.inbox).await?;
        }
        self.console = Some(RunningConsole::start(&config, self.inbox.clone())?);
        Worker::start(config, self.stop.child_token()).await
    }

    /// Forgets everything. The worker is replaced, because it keeps circuit breakers and rates in memory.
    async fn reset(&mut self, worker: Worker, file: &Config) -> anyhow::Result<Worker> {
        worker.stop().await?;
        self.services.sandboxes.clear();
        database::empty(&self.services.database).await?;
        if let Some(queues) = &self.services.queues {
            queues.delete_queues().await?;
        }
        self.inbox.clear();
        Worker::start(self.services.isolate(file)?, self.stop.child_token()).await
    }

    /// Prints the summary, unless it is the one already `shown`, and returns it.
    fn announce(&self, file: &Config, shown: &str) -> String {
        if self.stop.is_cancelled() {
            return String::new();
        }
        let summary = Summary::new(&self.source, file, &self.services);
        self.inbox
            .set_running(summary.example.clone(), summary.overrides.clone());
        let text = summary.to_string();
        let output = if self.json {
            serde_json::to_string(&summary).unwrap_or_default()
        } else if text == shown {
            "Restarted with your changes.".to_owned()
        } else {
            text.clone()
        };
        // Serve even if stdout is closed.
        let _ = print_result(&output, 0);
        text
    }

    fn report(&self, error: &anyhow::Error) {
        self.inbox.set_error(error.to_string());
        print_stderr(&format_args!(
            "{error}\nThe last valid configuration stays in use."
        ));
    }
}
