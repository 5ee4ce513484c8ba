//! The web console for operators: problems, backlogs, notification histories and decisions. It is documented in
//! `docs/operations/console.md`.
//!
//! Each page is one value (`render::page`), rendered as JSON or through an HTML template. Every request passes
//! `access::guard`. Queries and changes go through [`nuncio_ops`], as on the command line.
//!
//! It may depend on `nuncio-health` and the crates below it. Start with the routes in this file, and then read `health`,
//! the overview page.

mod access;
mod ack;
mod audit;
mod bulk;
mod channels;
mod decide;
mod export;
mod find;
mod findings;
mod forms;
mod health;
pub mod inbox;
mod incident;
mod list;
mod notification;
mod pause;
mod preview;
mod quarantine;
mod queues;
mod reconciliation;
mod render;
mod runbook;
mod stats;
mod suppression;
mod workers;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tower::util::MapRequest;

use self::access::audit_log::AuditLog;
use self::access::auth::Authenticator;
use self::access::guard::{ICON, LOGIN, SCRIPT, STYLE, guard};
use self::access::login;
use self::access::session::SigningKey;
use self::health::SharedHealth;
use self::inbox::Inbox;
use self::queues::QueuePoller;
use self::render::page::ConsoleError;
use nuncio_config::{Config, ConfiguredNames};
use nuncio_engine::http::limits::timeout_layer;
use nuncio_engine::http::server::ListeningSocket;
use nuncio_engine::intake::direct::DirectIntake;
use nuncio_ledger::{Ledger, LedgerError, LedgerSettings};
use nuncio_ops::bulk::ProviderLogs;
use nuncio_ops::cancel::MessageSources;
use nuncio_provider::client::Client;
use nuncio_runtime::lock::Mutex;
use nuncio_settings::visibility::ContentSource;

/// The console has its own pool, so its queries never delay claims.
const POOL_SIZE: u32 = 2;

/// Further requests get a 503.
const MAX_CONCURRENT: usize = 16;

/// Further exports get a 503. Each one keeps a connection busy, and holds a page of rows.
const MAX_EXPORTS: usize = 2;

/// Slightly above the statement timeout.
const TIMEOUT: Duration = Duration::from_secs(12);

/// For a plan, which may upload a large export or list a provider's log, whose pages take seconds each.
const PLAN_TIMEOUT: Duration = Duration::from_mins(2);

const MAX_FORM_BYTES: usize = 64 << 10;

/// Room for a provider export of 100,000 lines.
const MAX_UPLOAD_BYTES: usize = 48 << 20;

/// The state that all pages share.
pub struct Console {
    ledger: Ledger,
    names: ConfiguredNames,
    queues: QueuePoller,
    sources: MessageSources,
    health: SharedHealth,
    logs: ProviderLogs,
    /// Takes released messages if there is no broker.
    direct: Option<DirectIntake>,
    /// Only in `nuncio dev`.
    inbox: Option<Arc<Inbox>>,
    auth: Authenticator,
    audit_log: AuditLog,
    signing_key: SigningKey,
    permits: Semaphore,
    /// A download outlasts the permit of its request.
    exports: Arc<Semaphore>,
    /// The bulk decisions that this process is applying.
    under_way: Mutex<HashSet<i64>>,
}

impl Console {
    /// Returns `None` if the configuration has no `[console]` section. Fails if the database URL is invalid.
    pub fn new(
        config: &Config,
        client: &Client,
        inbox: Option<Arc<Inbox>>,
    ) -> Result<Option<Self>, LedgerError> {
        let Some(own) = &config.console else {
            return Ok(None);
        };
        let ledger = Ledger::open(LedgerSettings {
            visibility: config.console_visibility(),
            ..LedgerSettings::for_occasional_use(config, POOL_SIZE)
        })?;
        Ok(Some(Self {
            names: config.names.clone(),
            queues: QueuePoller::new(config.broker.clone(), config.channels.clone()),
            sources: config.into(),
            health: SharedHealth::default(),
            logs: ProviderLogs::new(config, &ledger, client.clone()),
            direct: (!config.broker.is_enabled())
                .then(|| DirectIntake::new(config, ledger.clone(), client.clone())),
            auth: Authenticator(own.clone()),
            audit_log: AuditLog::default(),
            signing_key: SigningKey::new(ledger.clone()),
            ledger,
            inbox,
            permits: Semaphore::new(MAX_CONCURRENT),
            exports: Arc::new(Semaphore::new(MAX_EXPORTS)),
            under_way: Mutex::default(),
        }))
    }

    /// Serves until `stop`, then completes the requests in flight.
    #[nuncio_runtime::boxed]
    pub async fn serve(
        self,
        listener: ListeningSocket,
        stop: CancellationToken,
    ) -> std::io::Result<()> {
        let console = Arc::new(self);
        let polling = console.queues.poll(stop.clone());
        let auditing = console.audit_log.run(stop.clone());
        let routes = MapRequest::new(routes(console.clone()), rewrite_json_suffix as fn(_) -> _);
        let (served, (), ()) = tokio::join!(listener.serve(routes, stop), polling, auditing);
        console.audit_log.end_window();
        console.ledger.close().await;
        served
    }

    fn require_visible(&self, source: ContentSource<'_>) -> Result<(), ConsoleError> {
        if self.ledger.hides_content(source) {
            let message = "The setting hide_content hides this content from the console. Only the command line can show it.";
            return Err(ConsoleError::new(StatusCode::FORBIDDEN, message));
        }
        Ok(())
    }
}

fn routes(console: Arc<Console>) -> Router {
    let file = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(CONTENT_TYPE, HeaderValue::from_static(kind))], text) })
    };
    Router::new()
        .route("/", get(channels::start))
        .route("/channels/{name}", get(channels::one))
        .route("/findings", get(findings::list))
        .route("/incidents/{id}", get(incident::show))
        .route("/runbook", get(runbook::whole))
        .route("/runbook/{task}", get(runbook::task))
        .route("/stats", get(stats::show))
        .route("/reconciliation", get(reconciliation::list))
        .route("/reconciliation/{provider}", get(reconciliation::show))
        .route("/list", get(list::list))
        .route(
            "/list.csv",
            get(export::masked).post(export::with_recipients),
        )
        .route(
            "/list.xlsx",
            get(export::masked).post(export::with_recipients),
        )
        .route(find::PATH, get(find::show).post(find::submit))
        .route("/find/content", post(find::reveal))
        .route("/notifications/{id}", get(notification::show))
        .route("/notifications/{id}/content", post(notification::reveal))
        .route("/notifications/{id}/decide", post(decide::one))
        .route("/decisions", get(audit::list))
        .route("/decisions/{id}", get(bulk::show).post(bulk::confirm))
        .route("/previews/{id}", get(preview::show))
        .route("/ack", post(ack::acknowledge))
        .route("/pause", post(pause::pause))
        .route("/resume", post(pause::resume))
        .route("/test", post(pause::test))
        .route("/workers", get(workers::list))
        .route("/quarantine", get(quarantine::list))
        .route("/quarantine/release", post(quarantine::release))
        .route("/quarantine/drop", post(quarantine::drop_many))
        .route("/quarantine/{id}", get(quarantine::show))
        .route("/quarantine/{id}/content", post(quarantine::reveal))
        .route("/quarantine/{id}/drop", post(quarantine::drop))
        .route(
            "/suppression",
            get(suppression::list).post(suppression::lookup),
        )
        .route("/suppression/add", post(suppression::add))
        .route("/suppression/remove", post(suppression::remove))
        .route(LOGIN, get(login::form).post(login::log_in))
        .route("/logout", post(login::log_out))
        .route(
            ICON,
            file("image/svg+xml", include_str!("pages/console.svg")),
        )
        .route(
            STYLE,
            file("text/css; charset=utf-8", include_str!("pages/console.css")),
        )
        .route(
            SCRIPT,
            file(
                "text/javascript; charset=utf-8",
                include_str!("pages/console.js"),
            ),
        )
        .merge(
            console
                .inbox
                .clone()
                .map(inbox::pages::routes)
                .unwrap_or_default(),
        )
        .fallback(async || ConsoleError::not_found("There is no such page."))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .layer(timeout_layer(TIMEOUT))
        .route(
            "/decisions",
            post(bulk::prepare).layer((
                timeout_layer(PLAN_TIMEOUT),
                DefaultBodyLimit::max(MAX_UPLOAD_BYTES),
            )),
        )
        .route(
            "/decisions/listing",
            post(bulk::prepare).layer((
                timeout_layer(PLAN_TIMEOUT),
                DefaultBodyLimit::max(MAX_FORM_BYTES),
            )),
        )
        .layer(from_fn_with_state(console.clone(), guard))
        .with_state(console)
}

/// Treats `/list.json` as `/list` with `Accept: application/json`, for clients that cannot set headers.
fn rewrite_json_suffix(mut request: Request) -> Request {
    let uri = request.uri();
    let Some(path) = uri.path().strip_suffix(".json") else {
        return request;
    };
    let path = if path == "/start" { "/" } else { path };
    let query = uri.query().map(|query| format!("?{query}"));
    let target = format!("{path}{}", query.unwrap_or_default());
    if let Ok(target) = PathAndQuery::try_from(target) {
        *request.uri_mut() = Uri::from(target);
        let json = HeaderValue::from_static("application/json");
        request.headers_mut().insert(ACCEPT, json);
    }
    request
}
