//! Logs the changes of findings, and posts them or those of incidents. These tasks share only the pool with sending, and hold no connection while
//! they wait for the webhook.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chrono::{DateTime, Utc};
use futures_util::FutureExt;
use secrecy::ExposeSecret as _;
use serde_json::Value;
use tokio::sync::{Mutex, mpsc};
use tokio::time::sleep;
use uuid::Uuid;

use super::RunningProcess;
use super::periodic::host_name;
use nuncio_config::AlertsConfig;
use nuncio_domain::health::alert::{
    DATABASE_UNREACHABLE, HEALTH_UNKNOWN, MAX_ALERT_AGE, retry_delay,
};
use nuncio_domain::health::history::{FindingChange, FindingEvent, FindingKey};
use nuncio_health::alerts::wording::title;
use nuncio_health::alerts::{POST_TIMEOUT, Post, deployment_key, finding_body, send};
use nuncio_health::incident::cost::IncidentCost;
use nuncio_health::lifecycle::local::{LocalFindings, REPEAT_AFTER, is_posted_by_incident};
use nuncio_health::next_step;
use nuncio_ledger::LedgerError;
use nuncio_ledger::incident::alerts::DueAlert;
use nuncio_runtime::periodic::schedule;

/// How soon a change is posted.
const POLL_INTERVAL: Duration = schedule::ALERTS.period;

/// Slack accepts one message a second.
const POST_INTERVAL: Duration = Duration::from_secs(1);

/// Covers a post and the statements around it. After that, another process may post the alert again.
const LEASE: Duration = POST_TIMEOUT.saturating_mul(6);

/// A change that the ledger cannot queue.
struct LocalAlert {
    change: FindingChange,
    expires_at: DateTime<Utc>,
}

struct LedgerWatch {
    findings: LocalFindings,
    /// One for each destination. Their alerts expire, which bounds them.
    queues: Vec<mpsc::UnboundedSender<LocalAlert>>,
}

impl RunningProcess {
    /// Starts before the ledger is ready, because it may never be.
    pub(super) fn start_ledger_watch(&self) {
        let queues = self.config.alerts.iter().map(|alerts| {
            let (sender, receiver) = mpsc::unbounded_channel();
            self.spawn_post(self.clone().post_local(alerts.clone(), receiver));
            sender
        });
        let watch = LedgerWatch {
            findings: LocalFindings::new(Utc::now()),
            queues: queues.collect(),
        };
        self.spawn_periodic((self.clone(), watch), |(this, watch)| {
            std::future::ready(this.watch_ledger(watch)).boxed()
        });
    }

    pub(super) fn start_alerts(&self) {
        if self.config.alerts.is_empty() {
            return;
        }
        let destinations = Vec::from_iter(
            self.config
                .alerts
                .iter()
                .cloned()
                .map(Mutex::new)
                .map(Arc::new),
        );
        self.spawn_periodic((self.clone(), destinations), |(this, destinations)| {
            this.start_due_posts(destinations).boxed()
        });
    }

    /// Each destination posts in a task of its own, so that a chat that hangs delays no page.
    fn spawn_post(&self, post: impl Future<Output = ()> + Send + 'static) {
        self.spawn_background(self.background_stop.clone().run_until_cancelled_owned(post));
    }

    /// Polls for all destinations with one statement. A destination is locked while it posts.
    async fn start_due_posts(&self, destinations: &[Arc<Mutex<AlertsConfig>>]) -> Duration {
        let idle = Vec::from_iter(
            destinations
                .iter()
                .filter_map(|it| it.clone().try_lock_owned().ok()),
        );
        let queues = Vec::from_iter(idle.iter().map(|it| &it.queue));
        let mut due = self
            .ledger
            .due_alerts(&queues)
            .await
            .unwrap_or_else(|error| {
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
            let (this, due) = (self.clone(), due.swap_remove(index));
            self.spawn_post(async move {
                let posted = if alerts.queue.by_incident {
                    this.post_incident(&alerts, due.id).await
                } else {
                    this.post_finding(&alerts, &due).await
                };
                if let Err(error) = posted {
                    tracing::warn!(%error, "cannot update a pending alert");
                    sleep(POLL_INTERVAL).await;
                }
            });
        }
        pause
    }

    async fn post_finding(&self, alerts: &AlertsConfig, due: &DueAlert) -> Result<(), LedgerError> {
        let Some(claimed) = self.ledger.claim_alert(&alerts.queue, due, LEASE).await? else {
            return Ok(());
        };
        let finding = &claimed.change.finding;
        let body = finding_body(
            &claimed.change,
            self.ledger.incident_of(finding.id).await?.as_ref(),
        );
        let retry_in = self
            .post_alert(alerts, &finding.key, &body, claimed.attempts)
            .await;
        self.ledger
            .finish_alert(&alerts.queue, &claimed.change, retry_in)
            .await
    }

    async fn post_incident(&self, alerts: &AlertsConfig, id: Uuid) -> Result<(), LedgerError> {
        let Some(claimed) = self
            .ledger
            .claim_incident_alert(&alerts.queue, id, LEASE)
            .await?
        else {
            return Ok(());
        };
        let incident = &claimed.incident;
        let (mut posted, mut retry_in) = (incident.changes.len(), None);
        if let Some((index, change)) = incident.next_alert(
            claimed.posted,
            alerts.queue.level,
            claimed.now - MAX_ALERT_AGE,
        ) {
            // A post without counts is better than none.
            let cost = IncidentCost::read(&self.ledger, &self.config.names, incident)
                .await
                .unwrap_or_else(|error| {
                    tracing::warn!(%error, "cannot count the messages of an incident");
                    None
                });
            let remaining = cost.as_ref().map(|it| &it.remaining);
            let step =
                next_step::of_incident(&self.ledger, &self.config.names, incident, None, remaining)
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
            let body = Post::of_incident(incident, change, cost.as_ref(), step.as_ref(), console)
                .body(alerts)
                .unwrap_or_default();
            retry_in = self
                .post_alert(alerts, &incident.key, &body, claimed.attempts)
                .await;
            posted = index + usize::from(retry_in.is_none());
        }
        self.ledger
            .finish_incident_alert(&alerts.queue, id, posted, retry_in)
            .await
    }

    /// The next evaluation of health records an incident from the earliest such time.
    pub(super) fn record_database_failure(&self, at: DateTime<Utc>) {
        self.database_failed_at
            .send_modify(|known| *known = Some(known.unwrap_or(at).min(at)));
    }

    fn watch_ledger(&self, watch: &mut LedgerWatch) -> Duration {
        let code = if self.health.ledger.load(Ordering::Relaxed) {
            (!self.health.delivery().is_known()).then_some(HEALTH_UNKNOWN)
        } else {
            // The older release is still sending, and reports its own outages.
            (!self.awaits_stop.load(Ordering::Relaxed)).then_some(DATABASE_UNREACHABLE)
        };
        let changes = watch.findings.observe(code, Utc::now(), Uuid::new_v4);
        if code == Some(DATABASE_UNREACHABLE)
            && let Some(outage) = watch.findings.confirmed(DATABASE_UNREACHABLE)
        {
            self.record_database_failure(outage.began_at);
        }
        changes.for_all.iter().for_each(log_change);
        for (alerts, queue) in self.config.alerts.iter().zip(&watch.queues) {
            // The receiver is gone only during shutdown.
            let push = |change: &FindingChange, expires_at| {
                drop(queue.send(LocalAlert {
                    change: change.clone(),
                    expires_at,
                }))
            };
            for change in &changes.for_all {
                let is_chat = alerts.queue.by_incident && !alerts.is_pager();
                if !is_chat || !is_posted_by_incident(change) {
                    push(change, change.at + MAX_ALERT_AGE);
                }
            }
            for change in changes.for_pagers.iter().filter(|_| alerts.is_pager()) {
                let is_repeat = change.event == FindingEvent::Began;
                push(
                    change,
                    if is_repeat {
                        change.at + REPEAT_AFTER
                    } else {
                        change.at + MAX_ALERT_AGE
                    },
                );
            }
        }
        POST_INTERVAL
    }

    async fn post_local(
        self,
        alerts: AlertsConfig,
        mut queue: mpsc::UnboundedReceiver<LocalAlert>,
    ) {
        let deployment = deployment_key(self.config.database.url.expose_secret());
        while let Some(LocalAlert { change, expires_at }) = queue.recv().await {
            for attempt in (1..).take_while(|_| Utc::now() < expires_at) {
                let body = Post::of_local(&change, &deployment, &host_name())
                    .body(&alerts)
                    .unwrap_or_else(|| finding_body(&change, None));
                let retry_in = self
                    .post_alert(&alerts, &change.finding.key, &body, attempt)
                    .await;
                // A longer pause would delay the trigger that waits behind this post.
                sleep(
                    retry_in
                        .unwrap_or(POST_INTERVAL)
                        .min(REPEAT_AFTER.to_std().unwrap_or_default()),
                )
                .await;
                if retry_in.is_none() {
                    break;
                }
            }
        }
    }

    /// Returns the pause before the next attempt, if this one fails.
    async fn post_alert(
        &self,
        alerts: &AlertsConfig,
        key: &FindingKey,
        body: &Value,
        attempt: u32,
    ) -> Option<Duration> {
        let error = send(&self.client, alerts, body).await.err()?;
        tracing::warn!(%error, code = key.code, attempt, "cannot post an alert; it is retried until it is an hour old");
        Some(retry_delay(attempt))
    }
}

/// Ends are warnings too, so that no filter shows a beginning without its end.
pub(super) fn log_change(FindingChange { event, finding, .. }: &FindingChange) {
    let key = &finding.key;
    tracing::warn!(
        code = key.code,
        severity = finding.level.as_str(),
        channel = key.channel,
        provider = key.provider,
        country = key.country,
        outbox = key.outbox,
        count = finding.count,
        total = finding.total,
        "finding {event}: {}",
        key.title()
    );
}
