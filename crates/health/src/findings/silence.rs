//! The finding about a regular channel that has stopped sending.

use chrono::{DateTime, TimeDelta, Utc};

use super::losses::describe;
use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::balance::{ChannelOutcomes, FinalClass};
use nuncio_domain::phase::Phase;
use nuncio_output::format::number;
use nuncio_output::rich_text::{RichText, text};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::Silent,
            Urgency::Warning,
            "A channel is silent",
            "runbook.md#task-a-channel-is-silent",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioSilent", 5)
        .remedy("Repair the application or the setting that keeps {channel} from sending, or acknowledge the silence if you expect it."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    status
        .health
        .outcomes
        .iter()
        .filter_map(|it| status.silent(names, it, now))
        .collect()
}

impl StatusSnapshot {
    pub(crate) fn silent(
        &self,
        names: &ConfiguredNames,
        outcomes: &ChannelOutcomes,
        now: DateTime<Utc>,
    ) -> Option<HealthFinding> {
        let (code, channel) = (FindingCode::Silent, &outcomes.channel);
        let silence = self.health.silence(channel)?;
        let is_paused = self
            .outages
            .stop_of(names, channel)
            .is_some_and(|stop| stop.pause.is_some());
        if is_paused
            || self.health.acknowledged_at(code, Some(channel), None) >= Some(silence.detected_at)
        {
            return None;
        }
        let (sent, since) = (
            outcomes.count(FinalClass::Sent),
            silence.detected_at - TimeDelta::days(1),
        );
        let (stopped, cause, obstacle) = self.main_obstacle(names, outcomes);
        let (cause, explanation) = if stopped >= silence.threshold {
            (
                cause,
                format!("Messages arrive, but are not sent: {obstacle}."),
            )
        } else {
            let amount = if sent + stopped == 0 {
                "Nothing"
            } else {
                "Almost nothing"
            };
            let advice = "check the application, and its routing key or connection. A holiday can also cause this";
            ("nothing_arrived", format!("{amount} arrived: {advice}."))
        };
        let details = text![
            "It has been quiet since ",
            RichText::since(since, now),
            format!(
                ", and sent {} within the last day, against at least {} in earlier weeks. {explanation}",
                number(sent),
                number(silence.usual)
            ),
        ];
        let headline = format!("The channel {channel} is silent");
        let command = format!("nuncio stats --since 24h --channel {channel} --by error");
        let finding = HealthFinding::with_times(code, headline, details, command);
        Some(HealthFinding {
            cause: Some(cause.to_owned()),
            since: Some(since),
            total: silence.usual,
            ..finding.on_channel(channel, sent)
        })
    }

    /// The largest group of messages that arrived and were not sent: its size, cause and description.
    fn main_obstacle<'a>(
        &self,
        names: &ConfiguredNames,
        outcomes: &'a ChannelOutcomes,
    ) -> (u64, &'a str, String) {
        let channel = &outcomes.channel;
        let counts = self.channels.iter().find(|one| one.channel == *channel);
        let in_ledger = counts.map_or(0, |one| {
            one.waiting + one.retrying + one.in_line + one.in_doubt + one.parked
        });
        let in_queue = u64::from(self.queues.waiting(channel).unwrap_or_default());
        let held = self
            .quarantined
            .iter()
            .find(|one| names.queue_of(channel) == Some(&one.queue));
        let refusals = self
            .health
            .intake_refusals
            .iter()
            .find(|one| one.channel == *channel);
        let others = [
            (in_ledger.unsigned_abs() + in_queue, "waiting", "waiting"),
            (
                held.map_or(0, |one| one.count.unsigned_abs()),
                "quarantined",
                "in quarantine",
            ),
            (
                refusals.map_or(0, |one| one.refused()),
                "intake_refused",
                "refused at intake",
            ),
        ];
        let others =
            others.map(|(count, cause, text)| (count, cause, format!("{} {text}", number(count))));
        let ended = outcomes
            .groups
            .iter()
            .filter(|one| one.phase != Phase::Sent);
        let ended = ended.map(|one| (one.count, one.cause.as_str(), describe(one)));
        ended.chain(others).max().unwrap_or_default()
    }
}
