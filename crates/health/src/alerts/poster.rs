//! Posts the entries of a log of changes. It shares only the pool with sending, and holds no connection while it waits
//! for a webhook.

use std::sync::Arc;
use std::time::Duration;

use chrono::Utc;
use secrecy::ExposeSecret as _;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::local_log::LocalLog;
use super::{POST_TIMEOUT, Post, deployment_key, finding_body, send};
use crate::incident::cost::IncidentCost;
use crate::next_step;
use nuncio_config::{AlertsConfig, Config};
use nuncio_domain::health::alert::AlertQueue;
use nuncio_domain::health::incident::{Incident, IncidentChange};
use nuncio_ledger::incident::alerts::{ClaimedAlert, DueAlert, LoggedChange};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::client::Client;
use nuncio_runtime::periodic::schedule;

/// How soon a change is posted.
const POLL_INTERVAL: Duration = schedule::ALERTS.period;

/// Slack accepts one message a second.
pub const POST_INTERVAL: Duration = Duration::from_secs(1);

/// Covers a post and the statements around it. After that, another process may post the alert again.
const LEASE: Duration = POST_TIMEOUT.saturating_mul(6);

/// Serves every destination from one log. Dropping it cancels the posts in progress.
pub struct Poster {
    context: Arc<PostContext>,
    /// A destination is locked while it posts.
    destinations: Vec<Arc<Mutex<AlertsConfig>>>,
    posts: JoinSet<()>,
}

/// Where the entries are.
pub enum ChangeLog {
    /// All processes share it.
    Stored(Arc<Ledger>),
    Local(Arc<LocalLog>),
}

struct PostContext {
    log: ChangeLog,
    config: Arc<Config>,
    client: Client,
}

impl Poster {
    pub fn new(log: ChangeLog, config: Arc<Config>, client: Client) -> Self {
        let destinations = config
            .alerts
            .iter()
            .map(|it| Arc::new(Mutex::new(it.clone())))
            .collect();
        Self {
            destinations,
            context: Arc::new(PostContext {
                log,
                config,
                client,
            }),
            posts: JoinSet::new(),
        }
    }

    /// Starts the next post of each idle destination, and returns the pause before the next pass. Each post is a task
    /// of its own, so that a chat that hangs delays no page.
    #[nuncio_runtime::boxed]
    pub async fn run_once(&mut self) -> Duration {
        while let Some(result) = self.posts.try_join_next() {
            if let Err(Ok(panic)) = result.map_err(tokio::task::JoinError::try_into_panic) {
                std::panic::resume_unwind(panic);
            }
        }
        let idle = Vec::from_iter(
            self.destinations
                .iter()
                .filter_map(|it| it.clone().try_lock_owned().ok()),
        );
        let queues = Vec::from_iter(idle.iter().map(|it| &it.queue));
        let mut due = self.context.log.due(&queues).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read pending alerts");
            Vec::new()
        });
        let pause = if due.is_empty() {
            POLL_INTERVAL
        } else {
            POST_INTERVAL
        };
        for alerts in idle {
            let Some(index) = due
                .iter()
                .position(|it| it.destination == alerts.queue.name)
            else {
                continue;
            };
            let (context, due) = (self.context.clone(), due.swap_remove(index));
            self.posts.spawn(async move {
                if let Err(error) = context.post(&alerts, &due).await {
                    tracing::warn!(%error, "cannot update a pending alert");
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            });
        }
        pause
    }
}

impl PostContext {
    async fn post(&self, alerts: &AlertsConfig, due: &DueAlert) -> Result<(), LedgerError> {
        let Some(ClaimedAlert { change, attempts }) = self.log.claim(due).await? else {
            return Ok(());
        };
        let body = self.render(alerts, &change).await?;
        let retry_in = send(&self.client, alerts, &body).await.err().map(|error| {
            let code = match &change {
                LoggedChange::Incident(incident, _) => &incident.key.code,
                LoggedChange::Finding(change) => &change.finding.key.code,
            };
            tracing::warn!(%error, code, attempt = attempts, "cannot post an alert; it is retried until it is an hour old");
            retry_delay(attempts)
        });
        self.log.finish(due, retry_in).await
    }

    async fn render(
        &self,
        alerts: &AlertsConfig,
        change: &LoggedChange,
    ) -> Result<Value, LedgerError> {
        Ok(match (&self.log, change) {
            (ChangeLog::Stored(ledger), LoggedChange::Incident(incident, change)) => {
                self.render_incident(ledger, alerts, incident, *change)
                    .await
            }
            (ChangeLog::Stored(ledger), LoggedChange::Finding(change)) => finding_body(
                change,
                ledger.incident_of(change.finding.id).await?.as_ref(),
            ),
            (ChangeLog::Local(log), LoggedChange::Finding(change)) => {
                let deployment = deployment_key(self.config.database.url.expose_secret());
                Post::of_local(change, &deployment, &log.host)
                    .body(alerts)
                    .unwrap_or_else(|| finding_body(change, None))
            }
            (ChangeLog::Local(_), LoggedChange::Incident(..)) => {
                unreachable!("a local log has only findings")
            }
        })
    }

    async fn render_incident(
        &self,
        ledger: &Ledger,
        alerts: &AlertsConfig,
        incident: &Incident,
        change: IncidentChange,
    ) -> Value {
        // A post without counts is better than none.
        let cost = IncidentCost::read(ledger, &self.config.names, incident)
            .await
            .unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot count the messages of an incident");
                None
            });
        let remaining = cost.as_ref().map(|it| &it.remaining);
        let step = next_step::of_incident(ledger, &self.config.names, incident, None, remaining)
            .await
            .unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot find the next step of an incident");
                None
            });
        let console = self
            .config
            .console
            .as_ref()
            .and_then(|console| console.url.as_ref());
        Post::of_incident(incident, change, cost.as_ref(), step.as_ref(), console)
            .body(alerts)
            .unwrap_or_default()
    }
}

impl ChangeLog {
    async fn due(&self, queues: &[&AlertQueue]) -> Result<Vec<DueAlert>, LedgerError> {
        match self {
            Self::Stored(ledger) => ledger.due_alerts(queues).await,
            Self::Local(log) => Ok(log.due(queues, Utc::now())),
        }
    }

    async fn claim(&self, due: &DueAlert) -> Result<Option<ClaimedAlert>, LedgerError> {
        match self {
            Self::Stored(ledger) => ledger.claim_alert(due, LEASE).await,
            Self::Local(log) => Ok(log.claim(due)),
        }
    }

    async fn finish(&self, due: &DueAlert, retry_in: Option<Duration>) -> Result<(), LedgerError> {
        match self {
            Self::Stored(ledger) => ledger.finish_alert(due, retry_in).await?,
            Self::Local(log) => log.finish(due, retry_in, Utc::now()),
        }
        Ok(())
    }
}

/// The pause after this many failed posts of one alert: from 5 seconds to 5 minutes.
fn retry_delay(failures: u32) -> Duration {
    Duration::from_secs((5 << (failures.clamp(1, 7) - 1)).min(300))
}
