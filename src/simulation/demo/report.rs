//! The demo's result per channel, measured and predicted.

use std::path::PathBuf;

use serde::Serialize;

use super::args::DemoArgs;
use super::channels::{CONCURRENCY, DemoChannel};
use super::intakes::IntakeResult;
use super::observed::{ChannelObservation, Counts};
use super::promise::{Breach, breaches};
use super::render;
use crate::simulation::plan::{Prediction, Probability, predict};
use nuncio_domain::evidence::reconciliation::ReconciliationCounts;
use nuncio_domain::policy::Policy;
use nuncio_sandbox::ApiLimit;

/// What happened on one channel.
pub(super) struct ChannelReport {
    pub(super) channel: DemoChannel,
    pub(super) observed: ChannelObservation,
    pub(super) counts: Counts,
    pub(super) predicted: Prediction,
    /// Empty when the promise held.
    pub(super) breaches: Vec<Breach>,
}

/// The demo's result.
pub(super) struct DemoReport {
    pub(super) args: DemoArgs,
    pub(super) killed: u32,
    pub(super) seconds: f64,
    pub(super) config: PathBuf,
    pub(super) channels: Vec<ChannelReport>,
    /// One notification through each intake.
    pub(super) ways: Vec<IntakeResult>,
    /// Database, queues and folder are still there.
    pub(super) kept: bool,
}

#[derive(Serialize)]
struct DemoJson<'a> {
    seed: u64,
    send_limit: ApiLimit,
    log_limit: ApiLimit,
    requests_lost: Probability,
    answers_lost: Probability,
    kills: u32,
    workers: u32,
    seconds: f64,
    promises_held: bool,
    most_rows_in_doubt_by_kills_on_a_channel: u32,
    channels: Vec<DemoChannelJson<'a>>,
    ways: &'a [IntakeResult],
    kept: Option<String>,
}

#[derive(Serialize)]
struct DemoChannelJson<'a> {
    channel: &'static str,
    policy: Policy,
    provider: &'static str,
    published: u64,
    requests: u64,
    throttled: u64,
    quarantined: u64,
    measured: &'a Counts,
    predicted: Prediction,
    reconciled: Option<&'a ReconciliationCounts>,
    promise_held: bool,
    breaches: Vec<String>,
}

impl ChannelReport {
    pub(super) fn new(args: &DemoArgs, channel: DemoChannel, observed: ChannelObservation) -> Self {
        let counts = observed.counts();
        Self {
            channel,
            predicted: predict(args.messages, channel.policy, &channel.situation(args)),
            breaches: breaches(channel.promise, &observed, &counts),
            observed,
            counts,
        }
    }

    pub(super) fn held(&self) -> bool {
        self.breaches.is_empty()
    }

    fn json(&self) -> DemoChannelJson<'_> {
        DemoChannelJson {
            channel: self.channel.name,
            policy: self.channel.policy,
            provider: self.channel.capability(),
            published: self.observed.published,
            requests: self.observed.requests,
            throttled: self.observed.throttled,
            quarantined: self.observed.quarantined,
            measured: &self.counts,
            predicted: self.predicted,
            reconciled: self.observed.reconciled.as_ref(),
            promise_held: self.held(),
            breaches: self.breaches.iter().map(ToString::to_string).collect(),
        }
    }
}

impl DemoReport {
    /// Records whether the database, queues and folder were kept.
    pub(super) fn kept(self, kept: bool) -> Self {
        Self { kept, ..self }
    }

    /// Every channel's promise held.
    pub(super) fn held(&self) -> bool {
        self.channels.iter().all(ChannelReport::held)
    }

    /// Rows that a kill can leave in doubt on one channel.
    pub(super) fn doubt_by_kills(&self) -> u32 {
        self.killed * CONCURRENCY
    }

    pub(super) fn print(&self, as_json: bool) -> String {
        if !as_json {
            return render::text(self);
        }
        let json = DemoJson {
            seed: self.args.seed,
            send_limit: self.args.send_limit,
            log_limit: self.args.log_limit,
            requests_lost: self.args.drop,
            answers_lost: self.args.cut,
            kills: self.killed,
            workers: self.args.workers,
            seconds: (self.seconds * 10.0).round() / 10.0,
            promises_held: self.held(),
            most_rows_in_doubt_by_kills_on_a_channel: self.doubt_by_kills(),
            channels: self.channels.iter().map(ChannelReport::json).collect(),
            ways: &self.ways,
            kept: self.kept.then(|| self.config.display().to_string()),
        };
        // Numbers and strings always serialize.
        serde_json::to_string_pretty(&json).unwrap_or_default()
    }
}

#[cfg(test)]
#[path = "report_tests.rs"]
mod tests;
