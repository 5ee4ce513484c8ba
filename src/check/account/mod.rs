//! `nuncio check --send-to`: tests what nuncio assumes about a provider account, with a real message.
//!
//! | step | module | |
//! |---|---|---|
//! | prepare | `message` | one test message per provider, decoded, rendered and guarded like any other |
//! | observe | `probe`, `watch` | it is sent, repeated, and awaited in the log, the listing and the receipts |
//! | decide | `verdict`, `assessment` | what the observations confirm or contradict |
//!
//! A test message has no row. With one, workers could resend it, and the application would get events for a key that it
//! never published.

mod assessment;
mod message;
mod probe;
mod verdict;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

pub(crate) use self::assessment::{Assessment, AssumptionVerdict};
pub(crate) use self::message::TestMessage;
use self::probe::Probe;
use self::watch::Watcher;
use nuncio_config::Config;
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_engine::http::capacity::ListenerKind;
use nuncio_engine::http::server::ListeningSocket;
use nuncio_engine::http::shared::HttpListener;
use nuncio_engine::receipts::ReceiptService;
use nuncio_engine::worker::limiter::Limiters;
use nuncio_ledger::Ledger;
use nuncio_output::terminal::print_stderr;
use nuncio_provider::client::Client;
use nuncio_telemetry::metrics::Metrics;

/// The result of `nuncio check --send-to`. Its JSON is meant to be shared, so it has no text from outside nuncio but the
/// names of providers and channels, and [error codes](nuncio_domain::send::error_code::clean).
#[derive(Serialize)]
pub(crate) struct AccountReport {
    /// Every assumption that the configuration makes is confirmed.
    pub ok: bool,
    version: &'static str,
    pub providers: Vec<ProviderReport>,
}

/// The assumptions about one provider.
#[derive(Serialize)]
pub(crate) struct ProviderReport {
    pub name: String,
    pub kind: String,
    pub assumptions: Vec<Assessment>,
}

/// Sends the messages and waits for their evidence: for at most `wait`, and until `stop`.
pub(crate) async fn run(
    config: &Config,
    (ledger, client): (&Ledger, &Client),
    messages: &[TestMessage<'_>],
    wait: Option<Duration>,
    stop: CancellationToken,
) -> AccountReport {
    let metrics = Arc::new(Metrics::new());
    let limiters = Limiters::new(config, ledger, &metrics);
    let watcher = Watcher::new(wait, stop);
    let done = CancellationToken::new();
    // Before the first request, which a receipt may follow at once.
    let listener = listen_for_receipts(config, messages, &metrics);
    let service = ReceiptService::new(config, ledger.clone(), client.clone(), metrics.clone());
    let serving = async {
        if let Some((service, listener)) = service.zip(listener)
            && let Err(error) = service
                .serve(HttpListener::Own(listener), done.clone())
                .await
        {
            print_stderr(&format_args!("cannot receive receipts: {error}"));
        }
    };
    let probing = async {
        let probes = messages.iter().map(|message| {
            let probe = Probe {
                message,
                ledger,
                client,
                limiters: &limiters,
                metrics: &metrics,
                watcher: &watcher,
            };
            async move {
                ProviderReport {
                    name: message.provider.name.to_string(),
                    kind: message.provider_kind().to_owned(),
                    assumptions: probe.run().await,
                }
            }
        });
        let _done = done.clone().drop_guard();
        join_all(probes).await
    };
    let (providers, (), ()) = tokio::join!(probing, serving, watcher.show_progress(&done));
    let mut all = providers.iter().flat_map(|it| &it.assumptions);
    AccountReport {
        ok: all.all(|it| {
            matches!(
                it.result,
                AssumptionVerdict::Confirmed | AssumptionVerdict::NotApplicable
            )
        }),
        version: env!("NUNCIO_VERSION"),
        providers,
    }
}

/// Takes the receipts address unless a worker has it. Whoever receives a test message's receipt stores it as unmatched,
/// so the evidence is read from the ledger in both cases, and receipts of other messages are not lost.
fn listen_for_receipts(
    config: &Config,
    messages: &[TestMessage<'_>],
    metrics: &Metrics,
) -> Option<ListeningSocket> {
    let expects_receipt =
        |it: &TestMessage<'_>| it.provider.adapter.capability().receipts != ReceiptSupport::None;
    let receipts = config.receipts.as_ref();
    let receipts = receipts.filter(|_| messages.iter().any(expects_receipt))?;
    let listener = ListeningSocket::bind(receipts.listen, ListenerKind::Receipts, metrics).ok();
    print_stderr(&match &listener {
        Some(listener) => format!("listening for receipts on {}", listener.address),
        None => format!(
            "{} is not available, so a running worker must receive the receipts",
            receipts.listen
        ),
    });
    listener
}
