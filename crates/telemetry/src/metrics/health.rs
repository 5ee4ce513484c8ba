//! Delivery health metrics. Every process reads them from the ledger.

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};
use prometheus_client::registry::Registry;

use super::{
    ByFinding, ByOutbox, ByPercentile, ByProvider, ByProviderResult, ByResult, ByRouteResult,
    LabelValue, SnapshotGauge,
};
use nuncio_domain::evidence::reconciliation::Reconciliation;
use nuncio_domain::health::balance::ChannelOutcomes;
use nuncio_domain::health::cohort::Cohort;
use nuncio_domain::health::outbox::OutboxStatus;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_domain::stats::Count;

/// The period that `recent_messages` covers.
const RECENT: TimeDelta = TimeDelta::hours(1);

/// A finding's code and level, and its channel, provider, country and outbox.
pub type FindingLabels<'a> = (FindingCode, Level, [Option<&'a str>; 4]);

/// Gauges for the findings of the health rules, and for the data behind them.
#[derive(Debug, Default)]
pub struct HealthMetrics {
    findings: SnapshotGauge<ByFinding>,
    recent: SnapshotGauge<ByRouteResult>,
    last_day: SnapshotGauge<ByResult>,
    time_to_send: SnapshotGauge<ByPercentile, f64>,
    reconciled: SnapshotGauge<ByProviderResult>,
    reconciled_at: SnapshotGauge<ByProvider>,
    outbox_rows: SnapshotGauge<ByOutbox>,
    outbox_oldest: SnapshotGauge<ByOutbox, f64>,
}

impl HealthMetrics {
    pub(super) fn register(&self, r: &mut Registry) {
        r.register(
            "health_finding",
            "1 for each delivery health finding that nuncio status shows",
            self.findings.clone(),
        );
        r.register(
            "recent_messages",
            "Messages sent or refused within the last hour, by current result; sent includes all but refused",
            self.recent.clone(),
        );
        r.register(
            "last_day_messages",
            "Messages that wait now or ended within the last day, as the console's overview counts them; the same in every worker",
            self.last_day.clone(),
        );
        r.register(
            "last_day_time_to_send_seconds",
            "Time from stored (or send_at) to sent within the last day, without any wait in RabbitMQ, as nuncio stats reports it; the same in every process",
            self.time_to_send.clone(),
        );
        r.register(
            "reconciled_messages",
            "Counts of the last reconciliation of a provider's log",
            self.reconciled.clone(),
        );
        r.register(
            "reconciled_timestamp_seconds",
            "Unix time at which the last reconciliation of a provider's log finished",
            self.reconciled_at.clone(),
        );
        r.register(
            "outbox_waiting_rows",
            "Rows that wait in an outbox, counted up to 100,000; absent while it cannot be read",
            self.outbox_rows.clone(),
        );
        r.register(
            "outbox_oldest_row_seconds",
            "Age of the oldest row that waits in an outbox; absent while it cannot be read",
            self.outbox_oldest.clone(),
        );
    }

    /// Removes all series, because the ledger cannot be read.
    pub fn clear(&self) {
        self.findings.clear();
        self.recent.clear();
        self.last_day.clear();
        self.time_to_send.clear();
        self.reconciled.clear();
        self.reconciled_at.clear();
        self.set_outboxes(&[]);
    }

    /// Replaces the findings. Each code and level also has a series without further labels, so that a healthy system
    /// differs from one that is not evaluated.
    pub fn set_findings<'a>(&self, findings: impl Iterator<Item = FindingLabels<'a>>) {
        let mut series = BTreeMap::new();
        for code in FindingCode::ALL {
            for level in [Level::Critical, Level::Warning] {
                series.insert((code, level, [None; 4]), 0);
            }
        }
        series.extend(findings.map(|labels| (labels, 1)));
        let series = series.into_iter().map(|((code, level, scope), value)| {
            let [channel, provider, country, outbox] =
                scope.map(|name| label(name.unwrap_or_default()));
            let labels = ByFinding {
                code: code.as_str().into(),
                level: level.as_str().into(),
                channel,
                provider,
                country,
                outbox,
            };
            (labels, value)
        });
        self.findings.replace(series);
    }

    /// Replaces the recent counts. Countries are not a label, because there are over 200.
    pub fn set_recent(&self, cohorts: &[Cohort], now: DateTime<Utc>) {
        let mut totals: BTreeMap<(&str, &str, &'static str), u64> = BTreeMap::new();
        for one in cohorts.iter().filter(|one| now - one.start <= RECENT) {
            for (result, count) in [
                ("sent", one.sent),
                ("delivered", one.delivered),
                ("undelivered", one.undelivered),
                ("bounced", one.bounced),
                ("complained", one.complained),
                ("without_receipt", one.sent.saturating_sub(one.reported)),
                ("refused", one.refused),
            ] {
                *totals
                    .entry((&one.channel, &one.provider, result))
                    .or_default() += count;
            }
        }
        let series = totals
            .into_iter()
            .map(|((channel, provider, result), count)| {
                let labels = ByRouteResult {
                    channel: label(channel),
                    provider: label(provider),
                    result: result.into(),
                };
                (labels, count.cast_signed())
            });
        self.recent.replace(series);
    }

    /// Replaces the counts of the last day. Messages that have no channel yet get an empty label.
    pub fn set_last_day<'a>(&self, counts: impl Iterator<Item = (Option<&'a str>, Count, u64)>) {
        self.last_day.replace(counts.map(|(channel, count, value)| {
            let (channel, result) = (label(channel.unwrap_or_default()), count.as_str().into());
            (ByResult { channel, result }, value.cast_signed())
        }));
    }

    /// Replaces the percentiles of the last day. A channel that sent nothing has none.
    pub fn set_times_to_send(&self, channels: &[ChannelOutcomes]) {
        self.time_to_send.replace(channels.iter().flat_map(|one| {
            let percentiles = one.totals.time_to_send.percentile_seconds();
            percentiles.into_iter().filter_map(|(name, seconds)| {
                let (channel, percentile) = (label(&one.channel), name.into());
                Some((
                    ByPercentile {
                        channel,
                        percentile,
                    },
                    seconds?,
                ))
            })
        }));
    }

    /// Replaces the backlogs of the outboxes.
    pub fn set_outboxes(&self, outboxes: &[OutboxStatus]) {
        let backlogs = || {
            outboxes.iter().filter_map(|status| {
                let outbox = label(&status.name);
                Some((ByOutbox { outbox }, status.waiting()?))
            })
        };
        let counts = backlogs().map(|(outbox, rows)| (outbox, rows.count.cast_signed()));
        self.outbox_rows.replace(counts);
        let ages = backlogs().map(|(outbox, rows)| (outbox, rows.oldest.as_secs_f64()));
        self.outbox_oldest.replace(ages);
    }

    /// Replaces the results of the last reconciliations.
    pub fn set_reconciliations(&self, runs: &[Reconciliation]) {
        self.reconciled_at.replace(runs.iter().map(|run| {
            let provider = label(&run.provider);
            (ByProvider { provider }, run.finished_at.timestamp())
        }));
        self.reconciled.replace(runs.iter().flat_map(|run| {
            let counts = run.counts;
            let not_compared = run.not_compared.iter().map(|one| one.messages).sum();
            let results = [
                ("matched", counts.matched),
                ("settled", counts.settled),
                ("missing", counts.missing),
                ("contradicted", counts.contradicted),
                ("uncounted_copies", counts.uncounted_copies),
                ("only_in_log", counts.only_in_log),
                ("extra_segments", counts.extra_segments),
                ("not_compared", not_compared),
            ];
            results.map(|(result, count)| {
                let (provider, result) = (label(&run.provider), result.into());
                (ByProviderResult { provider, result }, count.cast_signed())
            })
        }));
    }
}

fn label(name: &str) -> LabelValue {
    LabelValue::Configured(name.into())
}
