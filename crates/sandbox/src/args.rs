//! The sandbox's settings and command line.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use url::Url;

use super::delivery::DeliveryFault;
use super::fault::Fault;
use super::limit::ApiLimit;
use super::plan::FaultPlan;
use super::receipts::{DEFAULT_TOKEN, Webhook, webhook_url};
use super::server::serve;
use nuncio_domain::duration;
use nuncio_output::terminal;

/// Settings of one sandbox. The durations, limits and `idempotency` can be overridden by `PUT /faults`.
#[derive(Debug, Clone)]
pub struct Settings {
    pub plan: FaultPlan,
    /// How long an idempotency key is remembered, from its first request.
    pub window: Duration,
    /// How long the log hides a record.
    pub log_lag: Duration,
    /// How long the log shows a record, from its acceptance.
    pub log_retention: Duration,
    /// Whether `Idempotency-Key` is honoured. Otherwise it is accepted and ignored.
    pub idempotency: bool,
    /// Time between acceptance and response of every request.
    pub latency: Duration,
    /// Response time of a lookup in the log.
    pub log_latency: Duration,
    /// Upper bound of a random time that is added to both latencies.
    pub jitter: Duration,
    /// Limits of `POST /send`.
    pub send_limit: ApiLimit,
    /// Limits of `GET /log` and `GET /messages` together.
    pub log_limit: ApiLimit,
    /// Keep totals only: no records, hence no log, no requests, no counts per reference, and rates
    /// drawn by arrival. For benchmarks.
    pub forget: bool,
    /// Keep the bytes of each request, for `GET /requests?bodies=true`. They count into memory.
    pub keep_bodies: bool,
    /// Where receipts are posted, until `PUT /receipts` changes it.
    pub webhook: Option<Webhook>,
    /// How long the receipt of a message with the fault `cut_after_accept` is held back.
    pub receipt_lag_after_cut: Duration,
    /// How many messages another application sent in the hour before the start.
    pub foreign: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            plan: FaultPlan::default(),
            window: Duration::from_hours(24),
            log_lag: Duration::ZERO,
            log_retention: Duration::from_hours(30 * 24),
            idempotency: true,
            latency: Duration::ZERO,
            log_latency: Duration::ZERO,
            jitter: Duration::ZERO,
            send_limit: ApiLimit::default(),
            log_limit: ApiLimit::default(),
            forget: false,
            keep_bodies: false,
            webhook: None,
            receipt_lag_after_cut: Duration::ZERO,
            foreign: 0,
        }
    }
}

/// Start a local test provider with fault injection.
///
/// It accepts messages at POST /send, remembers idempotency keys, serves a log at GET /log, and counts what it
/// physically sent at GET /counts. Inject faults by rate with the options below, or per request with PUT /faults.
/// Messages to +15550000001 (bad number) and +15550000002 (opted out) are refused. See docs/guides/sandbox.md.
#[derive(Debug, Clone, clap::Args)]
pub struct SandboxArgs {
    /// Address to listen on. Port 0 picks a free port and prints it.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8025")]
    pub listen: SocketAddr,

    /// Random seed. The same seed affects the same requests, whatever the concurrency.
    #[arg(long, value_name = "N", default_value_t = 34)]
    pub seed: u64,

    /// Share of requests lost before the provider sees them: the connection closes, nothing is
    /// sent. 0.1 is one in ten.
    #[arg(long, value_name = "RATE", default_value_t = 0.0, value_parser = rate)]
    pub drop: f64,

    /// Share of responses lost after the message was sent: the connection closes, and the caller
    /// cannot tell it from --drop.
    #[arg(long, value_name = "RATE", default_value_t = 0.0, value_parser = rate)]
    pub cut: f64,

    /// How long an Idempotency-Key is remembered. Within this time a repeat gets the first response; after it, the
    /// message is sent again.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = duration::parse)]
    pub window: Duration,

    /// How long the log hides a message that was sent, as real logs do. "Not found" means nothing
    /// before this time has passed.
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = duration::parse)]
    pub log_lag: Duration,

    /// How long the log shows a message. "Not found" means nothing after this time either.
    #[arg(long, value_name = "TIME", default_value = "30d", value_parser = duration::parse)]
    pub log_retention: Duration,

    /// Accept Idempotency-Key and ignore it, as many providers do: every repeat is sent again.
    #[arg(long)]
    pub no_idempotency: bool,

    /// Response time of a send, counted from acceptance.
    #[arg(long, value_name = "TIME", default_value = "0ms", value_parser = duration::parse)]
    pub latency: Duration,

    /// Response time of a lookup in the log.
    #[arg(long, value_name = "TIME", default_value = "0ms", value_parser = duration::parse)]
    pub log_latency: Duration,

    /// Add a random time up to this to --latency and --log-latency.
    #[arg(long, value_name = "TIME", default_value = "0ms", value_parser = duration::parse)]
    pub jitter: Duration,

    /// Reject sends over this limit with 429: "30/s" or "30/s,burst=5" (token bucket), "25/s,window"
    /// (per clock second), "concurrency=3". Append ",retry-after" to send that header.
    #[arg(long, value_name = "LIMIT", default_value = "none")]
    pub send_limit: ApiLimit,

    /// Reject lookups in the log over this limit with 429. Same notation as --send-limit.
    #[arg(long, value_name = "LIMIT", default_value = "none")]
    pub log_limit: ApiLimit,

    /// Keep totals only, for benchmarks: no records, so no log, no counts per reference, and rates
    /// drawn by order of arrival.
    #[arg(long)]
    pub forget: bool,

    /// Keep the bytes of each request, to read them at GET /requests?reference=X&bodies=true.
    #[arg(long)]
    pub keep_bodies: bool,

    /// Report deliveries as failed: "+33" (a prefix), "@example.org", "0.1" (a share), or several
    /// parts, as in "+33,0.5,code=30005,status=undelivered". Repeatable.
    #[arg(long, value_name = "RULE")]
    pub undelivered: Vec<DeliveryFault>,

    /// Post a receipt for each message to this URL, which ends in /receipts/PROVIDER.
    #[arg(long, value_name = "URL", value_parser = webhook_url, conflicts_with = "forget")]
    pub receipts: Option<Url>,

    /// The bearer token of receipts.
    #[arg(long, value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
    pub receipts_token: String,

    /// Share of receipts that are never posted.
    #[arg(long, value_name = "RATE", default_value_t = 0.0, value_parser = rate)]
    pub drop_receipts: f64,

    /// Also log refused requests, with the status `failed`, as Twilio does.
    #[arg(long)]
    pub log_refusals: bool,

    /// Start with this many messages in the log that another application sent in the last hour.
    /// They take no memory.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub foreign: u64,
}

impl SandboxArgs {
    /// The settings these arguments stand for.
    pub fn settings(&self) -> Settings {
        let rates = [(Fault::Drop, self.drop), (Fault::CutAfterAccept, self.cut)];
        let rates: BTreeMap<_, _> = rates.into_iter().filter(|(_, rate)| *rate > 0.0).collect();
        Settings {
            plan: FaultPlan {
                seed: self.seed,
                rates,
                undelivered: self.undelivered.clone(),
                drop_receipts: self.drop_receipts,
                log_refusals: self.log_refusals,
                ..FaultPlan::default()
            },
            window: self.window,
            log_lag: self.log_lag,
            log_retention: self.log_retention,
            idempotency: !self.no_idempotency,
            latency: self.latency,
            log_latency: self.log_latency,
            jitter: self.jitter,
            send_limit: self.send_limit,
            log_limit: self.log_limit,
            forget: self.forget,
            keep_bodies: self.keep_bodies,
            webhook: self.receipts.clone().map(|url| Webhook {
                url,
                token: self.receipts_token.clone(),
            }),
            receipt_lag_after_cut: Duration::ZERO,
            foreign: self.foreign,
        }
    }
}

fn rate(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if (0.0..=1.0).contains(&rate) => Ok(rate),
        Ok(_) | Err(_) => Err("a rate is a number from 0.0 to 1.0".to_owned()),
    }
}

/// Runs `nuncio sandbox`: binds, prints the address and serves until `shutdown`.
///
/// # Errors
///
/// The address cannot be bound.
#[nuncio_runtime::boxed]
pub async fn run(args: SandboxArgs, shutdown: CancellationToken) -> io::Result<()> {
    let listener = TcpListener::bind(args.listen).await?;
    let address = listener.local_addr()?;
    // Serve even if stdout is closed.
    let _ = terminal::print_result(&format_args!("sandbox listening on http://{address}"), 0);
    serve(listener, args.settings(), shutdown).await
}
