//! The finding `channel_failing`. It has two triggers: requests that keep failing, and people who get nothing.
//!
//! The first trigger applies under either policy, and needs only one message: requests or connections have kept failing
//! for 10 minutes, and none was accepted. Throttling does not count, and recipients that an SMTP relay defers count
//! only from 5 messages on. If circuit breakers then stop the channel, the finding stays while a failed message waits
//! for its retry, and for at least an hour after the last failure.
//!
//! The second trigger applies to an at-least-once channel. It reads the statistics, and is delayed if they are behind.

use chrono::TimeDelta;

use crate::causes;
use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::next_step::example::explain_command;
use crate::status::StatusSnapshot;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::failing_channel::{self, ChannelFailure, Stage, StoppedQueue};
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::send::outcome::NotSent;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

/// Retries are at most five minutes apart by default, so a request that still fails has failed in each half of this.
const FAILING_AFTER: TimeDelta = TimeDelta::minutes(10);

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::ChannelFailing,
            Urgency::Critical,
            "Messages keep failing",
            "runbook.md#task-a-channel-sends-nothing",
        )
        .reads(&[Input::Queues, Input::Sending, Input::Statistics])
        .acknowledgeable()
        .remedy("Correct what stops the messages of {channel}, in your application, nuncio's configuration or the provider's account."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    status
        .channels
        .iter()
        .filter_map(|it| status.failing_channel(names, it))
        .collect()
}

impl StatusSnapshot {
    pub(crate) fn failing_channel(
        &self,
        names: &ConfiguredNames,
        counts: &ChannelCounts,
    ) -> Option<HealthFinding> {
        let by_requests = self.failing_requests(names, counts);
        let (channel, Some(failure)) = (
            &counts.channel,
            self.channel_failure(names, &counts.channel),
        ) else {
            return by_requests;
        };
        let details = text![
            "It has sent nothing since their messages began to fail at ",
            RichText::since(failure.since, counts.now),
            format!(
                ". The commonest reason: {}.",
                causes::describe_reason(&failure.reason)
            ),
        ];
        let headline = format!(
            "{} people get no messages on {channel}",
            number(failure.people)
        );
        let command = match (failure.reason.stage, &failure.example) {
            (_, Some(key)) => explain_command(notification_id(channel, key)),
            (Stage::Quarantined, None) => format!("nuncio quarantine list --channel {channel}"),
            (_, None) => "nuncio workers".to_owned(),
        };
        let finding =
            HealthFinding::with_times(FindingCode::ChannelFailing, headline, details, command);
        Some(HealthFinding {
            cause: Some(failure.reason.name),
            example: failure.example,
            since: Some(failure.since),
            waiting: by_requests.and_then(|it| it.waiting),
            ..finding.on_channel(channel, failure.people)
        })
    }

    /// Applies the rule of [`failing_channel`], unless an operator has paused the channel.
    pub(crate) fn channel_failure(
        &self,
        names: &ConfiguredNames,
        channel: &str,
    ) -> Option<ChannelFailure> {
        let idle = self
            .health
            .idle_channels
            .iter()
            .find(|it| it.channel == channel)?;
        let stop = self.outages.stop_of(names, channel);
        if stop.as_ref().is_some_and(|stop| stop.pause.is_some()) {
            return None;
        }
        // Throttling stops a channel that sends nothing, even though it does not keep the breaker open.
        let throttled = idle
            .setbacks
            .iter()
            .filter(|it| it.reason.name == NotSent::Throttled.as_str());
        let stopped_since = throttled
            .map(|it| it.at)
            .chain(stop.map(|it| it.since))
            .min();
        let queue = self.queues.waiting(channel).zip(stopped_since);
        let queue = queue.map(|(messages, since)| StoppedQueue {
            messages: messages.into(),
            since: since.max(idle.since),
        });
        // A paused provider may be the only one for some recipients.
        let mut providers = names.providers_of(channel).iter();
        let is_partly_paused =
            providers.any(|it| self.outages.pause(PauseTarget::Provider, it).is_some());
        let mut setbacks = idle.setbacks.clone();
        setbacks.retain(|it| {
            !(is_partly_paused && matches!(it.reason.stage, Stage::Waiting | Stage::Expired))
        });
        failing_channel::judge(&setbacks, queue, idle.until)
    }

    /// Reports an outage, whether or not it has tripped the circuit breakers.
    fn failing_requests(
        &self,
        names: &ConfiguredNames,
        counts: &ChannelCounts,
    ) -> Option<HealthFinding> {
        let channel = &counts.channel;
        let stop = self.outages.stop_of(names, channel);
        if stop.as_ref().is_some_and(|stop| stop.pause.is_some())
            || self.health.exhausted_budget(channel).is_some()
        {
            return None;
        }
        let failed = self
            .health
            .failed_requests
            .iter()
            .find(|one| one.channel == *channel)?;
        let keeps_failing = failed.last_at - failed.first_at >= FAILING_AFTER / 2
            && (!failed.is_over || counts.now - failed.last_at < FAILING_AFTER);
        let is_lasting =
            counts.now - failed.first_at >= FAILING_AFTER && (keeps_failing || stop.is_some());
        let details = text![
            "No provider has accepted one since they began to fail at ",
            RichText::since(failed.first_at, counts.now),
            RichText::verbatim(format!(
                ". The latest was for {}: {}.",
                format::key(&failed.key),
                failed.reason
            )),
        ];
        let headline = format!("Requests keep failing on {channel}");
        let command = explain_command(notification_id(channel, &failed.key));
        let code = FindingCode::ChannelFailing;
        let finding = HealthFinding::with_times(code, headline, details, command);
        is_lasting.then(|| HealthFinding {
            cause: Some(failed.reason.clone()),
            example: Some(failed.key.clone()),
            since: Some(failed.first_at),
            waiting: Some(failed.retrying.unsigned_abs()),
            ..finding.on_channel(channel, failed.messages.unsigned_abs())
        })
    }
}
