//! The roles of `nuncio run` except the console, on a runtime of their own, so that no task survives a restart.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::ValueEnum as _;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use url::Url;

use crate::app::{self, Role};
use nuncio_config::Config;
use nuncio_provider::Request;
use nuncio_provider::client::Client;

/// That of a main thread, on which `nuncio run` polls the same future.
const STACK_BYTES: usize = 8 << 20;

/// `nuncio run` would wait for its servers without end.
const START_TIMEOUT: Duration = Duration::from_mins(2);

const PROBE_INTERVAL: Duration = Duration::from_millis(25);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Worker {
    stop: CancellationToken,
    result: oneshot::Receiver<anyhow::Result<()>>,
}

impl Worker {
    /// Returns once it is ready, or has begun to stop.
    pub async fn start(config: Config, stop: CancellationToken) -> anyhow::Result<Self> {
        let readiness = Url::parse(&format!(
            "http://{}/readyz",
            super::ports::local(config.http.listen)
        ))?;
        let client = Client::new()?;
        let (sender, result) = oneshot::channel();
        // A failed start cancels its token, which must not look like a signal.
        let signal = stop.child_token();
        std::thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn(move || sender.send(run(config, signal)))?;
        let ready = async {
            while !matches!(
                client
                    .status(Request::get(readiness.clone()), PROBE_TIMEOUT)
                    .await,
                Ok(200)
            ) {
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
        };
        let mut worker = Self {
            stop: stop.clone(),
            result,
        };
        tokio::select! {
            biased;
            _ = stop.run_until_cancelled(ready) => Ok(worker),
            result = worker.ended() => result.and(Err(anyhow!("the worker stopped before it was ready"))),
            () = tokio::time::sleep(START_TIMEOUT) => {
                worker.stop().await?;
                bail!("the worker was not ready after {START_TIMEOUT:?}: see its warnings above")
            }
        }
    }

    pub async fn ended(&mut self) -> anyhow::Result<()> {
        (&mut self.result).await.context("the worker panicked")?
    }

    /// Waits for the requests in flight.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.stop.cancel();
        self.ended().await
    }
}

fn run(config: Config, signal: CancellationToken) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let mut roles = Role::value_variants().to_vec();
    roles.retain(|role| *role != Role::Console);
    let report = runtime.block_on(app::run(config, &roles, signal))?;
    ensure!(!report.panicked, "a task of the worker panicked");
    Ok(())
}
