//! The console. It runs apart from the worker, so that it can respond after a reset has restarted that.

use std::sync::Arc;

use anyhow::Context as _;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use nuncio_config::Config;
use nuncio_console::Console;
use nuncio_console::inbox::Inbox;
use nuncio_engine::http::capacity::ListenerKind;
use nuncio_engine::http::server::ListeningSocket;
use nuncio_provider::client::Client;
use nuncio_telemetry::metrics::Metrics;

pub(super) struct RunningConsole {
    stop: DropGuard,
    task: JoinHandle<std::io::Result<()>>,
}

impl RunningConsole {
    pub fn start(config: &Config, inbox: Arc<Inbox>) -> anyhow::Result<Self> {
        let console = Console::new(config, &Client::new()?, Some(inbox))?;
        let (console, settings) = console
            .zip(config.console.as_ref())
            .context("no console is configured")?;
        let socket =
            ListeningSocket::bind(settings.listen, ListenerKind::Console, &Metrics::new())?;
        let stop = CancellationToken::new();
        Ok(Self {
            task: tokio::spawn(console.serve(socket, stop.clone())),
            stop: stop.drop_guard(),
        })
    }

    /// Waits for the requests in flight. A reset among them fails, because it would wait for the caller.
    pub async fn stop(mut self, inbox: &Inbox) -> anyhow::Result<()> {
        drop(self.stop);
        loop {
            tokio::select! {
                result = &mut self.task => return Ok(result??),
                _ = inbox.next_resets() => {}
            }
        }
    }
}
