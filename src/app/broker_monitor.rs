//! Renews the broker's topology, probes for alarms, and records the incidents in the ledger.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use super::RunningProcess;
use nuncio_domain::health::FindingCode::{BrokerBlocked, QueueBlocked};
use nuncio_engine::broker::alarm::AlarmProbe;
use nuncio_engine::broker::topology::OnMismatch;
use nuncio_ledger::incident::broker_incidents::BrokerIncident;
use nuncio_runtime::periodic::{repeat, schedule};

/// How often alarms are probed, and lasting incidents recorded again. They expire after a minute.
const PROBE_INTERVAL: Duration = schedule::QUEUES.period;

/// From one renewal's start to the next. A deleted route is back within a minute, even if a renewal is slow.
const RENEWAL_INTERVAL: Duration = schedule::TOPOLOGY.period;

/// How soon a change is recorded. Without incidents, this costs no query.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
struct ReportState {
    /// The lasting incidents that were last recorded, and when.
    recorded: Vec<BrokerIncident>,
    recorded_at: Option<Instant>,
    /// Kept while the ledger is unreachable.
    recreated: Vec<BrokerIncident>,
}

impl RunningProcess {
    /// Starts a worker's renewals and probes. They do not depend on the consumers, so they go on during a pause.
    pub(super) fn start_broker_monitor(&self) {
        let has_bindings = self.config.channels.iter().any(|it| !it.bind.is_empty());
        if self.config.broker.declare || has_bindings {
            let (stop, this) = (self.stop.clone(), self.clone());
            self.spawn_background(repeat(stop, PROBE_INTERVAL, this, |this| {
                this.renew_topology().boxed()
            }));
        }
        let this = self.clone();
        self.spawn_background(async move {
            let mut probe = AlarmProbe::new(&this.config.broker);
            this.stop
                .run_until_cancelled(this.probe_alarms(&mut probe))
                .await;
            probe.close().await;
        });
    }

    /// Not only for workers: the role `events` declares an exchange too.
    pub(super) fn start_incident_reports(&self) {
        self.spawn_periodic((self.clone(), ReportState::default()), |(this, state)| {
            this.report_incidents(state).boxed()
        });
    }

    async fn renew_topology(&self) -> Duration {
        let (channels, began) = (&self.config.channels, Instant::now());
        let results = self
            .topology
            .declare_all(channels, OnMismatch::Continue)
            .await;
        let mut errors = results
            .unwrap_or_else(|error| vec![Err(error)])
            .into_iter()
            .filter_map(Result::err);
        if let Some(error) = errors.next() {
            tracing::warn!(%error, "cannot renew the queues and exchanges");
        }
        RENEWAL_INTERVAL
            .saturating_sub(began.elapsed())
            .max(PROBE_INTERVAL)
    }

    async fn probe_alarms(&self, probe: &mut AlarmProbe) {
        loop {
            let polled = probe.poll(&self.config.broker).await;
            let previous = self
                .alarm
                .send_replace(polled.as_ref().ok().cloned().flatten());
            match (previous, polled) {
                (_, Err(error)) => tracing::warn!(%error, "cannot probe the broker for alarms"),
                (None, Ok(Some(alarm))) => tracing::error!(%alarm, "the broker blocks publishing"),
                (Some(_), Ok(None)) => tracing::info!("the broker accepts messages again"),
                _ => {}
            }
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn report_incidents(&self, state: &mut ReportState) -> Duration {
        let (mut lasting, alarm) = (self.topology.problems(), self.alarm.borrow().clone());
        lasting.extend(alarm.map(|alarm| BrokerIncident::new(BrokerBlocked, None, alarm)));
        for (channel, (_, consumer)) in self.config.channels.iter().zip(&self.health.consumers) {
            // A paused consumer would not notice that the message is gone.
            if consumer.is_blocked.load(Relaxed) && !consumer.paused.load(Relaxed) {
                let name = Some(&*channel.name);
                lasting.push(BrokerIncident::new(QueueBlocked, name, &channel.queue));
            }
        }
        state.recreated.extend(self.topology.take_recreated());
        let is_fresh = state
            .recorded_at
            .is_some_and(|at| at.elapsed() < PROBE_INTERVAL);
        let is_recorded = lasting == state.recorded && (lasting.is_empty() || is_fresh);
        if is_recorded && state.recreated.is_empty() {
            return REPORT_INTERVAL;
        }
        let all = [&lasting[..], &state.recreated].concat();
        if let Err(error) = self.ledger.record_broker_incidents(&all).await {
            tracing::warn!(%error, "cannot record the broker's incidents");
            return PROBE_INTERVAL;
        }
        (state.recorded, state.recorded_at) = (lasting, Some(Instant::now()));
        state.recreated.clear();
        REPORT_INTERVAL
    }
}
