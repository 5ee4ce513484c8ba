//! What an incident did to its messages: counts with their lists, and the resend.

use std::collections::BTreeMap;

use serde::Serialize;
use uuid::Uuid;

use super::resend;
use crate::step::{Condition, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::incident::effect::Effect;
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::{Incident, MAX_NAMED_MESSAGES};
use nuncio_domain::phase::Phase;
use nuncio_ledger::query::incident::MAX_AFFECTED;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format::number;

/// A sentence names at most this many channels.
const MAX_CHANNELS: usize = 5;

#[derive(Clone, Serialize)]
pub struct IncidentCost {
    /// One for each effect.
    counts: Vec<EffectCount>,
    /// By channel, including RabbitMQ.
    waiting: BTreeMap<String, u64>,
    /// Those of them that are in RabbitMQ, and so on no list.
    in_queue: u64,
    /// There were too many to count.
    is_partial: bool,
    /// The HTTP and SMTP requests that a database outage refused.
    refused_requests: u64,
    /// Producers may have had to hold messages back, which nuncio cannot tell from new ones.
    #[serde(skip)]
    was_intake_down: bool,
    /// The command that resends what failed, if anything did.
    pub resend: Option<Step>,
    #[serde(skip)]
    pub remaining: RemainingWork,
}

/// What an incident's messages still need.
#[derive(Clone, Default)]
pub struct RemainingWork {
    /// Some that failed can be resent.
    pub can_resend: bool,
    /// Those that are being sent, in doubt or parked.
    pub unsettled: Vec<Uuid>,
}

#[derive(Clone, Serialize)]
struct EffectCount {
    effect: &'static str,
    label: &'static str,
    count: usize,
    command: Step,
    href: String,
}

impl IncidentCost {
    /// `None` for an incident that counts no messages.
    #[nuncio_runtime::boxed]
    pub async fn read(
        ledger: &Ledger,
        names: &ConfiguredNames,
        incident: &Incident,
    ) -> Result<Option<Self>, LedgerError> {
        if incident.channels.is_empty() {
            return Ok(None);
        }
        let (id, messages) = (incident.id, ledger.affected_messages(incident).await?);
        let stopped = incident
            .channels
            .iter()
            .filter(|(_, it)| it.is_stopped && incident.ended_at.is_none());
        let queues = stopped.filter_map(|(name, it)| Some((name.clone(), it.in_queue?.0)));
        let mut waiting: BTreeMap<String, u64> = queues.filter(|(_, count)| *count > 0).collect();
        let in_queue = waiting.values().sum();
        for message in messages.iter().filter(|it| it.has(Effect::Waiting)) {
            *waiting.entry(message.channel.clone()).or_default() += 1;
        }
        let counts = Effect::ALL.map(|effect| EffectCount {
            effect: effect.as_str(),
            label: wording(effect).0,
            count: messages.iter().filter(|it| it.has(effect)).count(),
            command: Step::List(vec![Condition::Incident(id, Some(effect))]),
            // The list offers the decisions of its phase.
            href: format!(
                "/list?incident={id}:{effect}&phase={}",
                if effect == Effect::Parked {
                    "parked"
                } else {
                    "any"
                }
            ),
        });
        let has_failures = messages
            .iter()
            .any(|it| it.effect().is_some_and(Effect::is_resendable));
        let can_resend = has_failures && resend::is_possible(ledger, names, incident).await?;
        Ok(Some(Self {
            counts: counts.into(),
            waiting,
            in_queue,
            is_partial: messages.len() >= MAX_AFFECTED
                || incident.messages.len() >= MAX_NAMED_MESSAGES,
            refused_requests: incident.refused_requests,
            was_intake_down: matches!(incident.fault, Some(Fault::Database | Fault::Broker)),
            remaining: RemainingWork {
                can_resend,
                unsettled: messages
                    .iter()
                    .filter(|it| matches!(it.phase, Phase::Sending | Phase::Parked))
                    .map(|it| it.id)
                    .collect(),
            },
            resend: has_failures.then_some(Step::ResendIncident(id)),
        }))
    }

    /// "18 messages wait on sms-codes, 9 on sms-transactional, and 3 are parked."
    pub(crate) fn describe_waiting(&self) -> String {
        let mut channels = Vec::from_iter(
            self.waiting
                .iter()
                .map(|(name, count)| (*count, name.clone())),
        );
        channels.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
        if channels.len() > MAX_CHANNELS {
            let others = channels
                .drain(MAX_CHANNELS - 1..)
                .map(|(count, _)| count)
                .sum();
            channels.push((others, "other channels".to_owned()));
        }
        let parts =
            channels
                .iter()
                .enumerate()
                .map(|(index, (count, name))| match (index, count) {
                    (0, 1) => format!("1 message waits on {name}"),
                    (0, _) => format!("{} messages wait on {name}", number(count)),
                    (_, _) => format!("{} on {name}", number(count)),
                });
        let mut parts = Vec::from_iter(parts);
        parts.extend(self.describe_effect(Effect::Parked, parts.is_empty()));
        self.sentence(parts, "No messages wait.")
    }

    /// "16 messages were sent late, 11 were lost (expired), and 2 may have arrived twice."
    pub fn describe(&self) -> String {
        let mut parts = Vec::new();
        for effect in Effect::ALL {
            parts.extend(self.describe_effect(effect, parts.is_empty()));
        }
        if !self.was_intake_down {
            return self.sentence(parts, "No message was late or lost.");
        }
        // A process that ended during the outage has lost its count.
        let refused = match self.refused_requests {
            0 => String::new(),
            1 => "At least 1 request was refused at intake: its message is lost unless your application retried. ".to_owned(),
            count => format!(
                "At least {} requests were refused at intake: their messages are lost unless your application retried. ",
                number(count)
            ),
        };
        let accepted = self.sentence(parts, "No accepted message was late or lost.");
        format!("{refused}{accepted} This omits what waited in your applications.")
    }

    /// "3 are parked", or as the first part of a sentence "3 messages are parked". `None` if there is nothing to report.
    fn describe_effect(&self, effect: Effect, is_first: bool) -> Option<String> {
        let count = self
            .counts
            .iter()
            .find(|it| it.effect == effect.as_str())?
            .count;
        let [one, many] = wording(effect).1?;
        Some(match (is_first, count) {
            (_, 0) => return None,
            (true, 1) => format!("1 message {one}"),
            (true, _) => format!("{} messages {many}", number(count)),
            (false, 1) => format!("1 {one}"),
            (false, _) => format!("{} {many}", number(count)),
        })
    }

    fn sentence(&self, mut parts: Vec<String>, if_empty: &str) -> String {
        let Some(last) = parts.pop() else {
            return if_empty.to_owned();
        };
        let start = if self.is_partial { "At least " } else { "" };
        if parts.is_empty() {
            format!("{start}{last}.")
        } else {
            format!("{start}{}, and {last}.", parts.join(", "))
        }
    }
}

/// The label, and what a sentence says of one message and of many. It omits what is no loss. An effect that is part of
/// one [`Count`](nuncio_domain::stats::Count) is named after it.
const fn wording(effect: Effect) -> (&'static str, Option<[&'static str; 2]>) {
    match effect {
        Effect::Waiting => ("Waiting", Some(["still waits", "still wait"])),
        Effect::Late => ("Sent late", Some(["was sent late", "were sent late"])),
        Effect::Expired => (
            "Lost: expired",
            Some(["was lost (expired)", "were lost (expired)"]),
        ),
        Effect::Failed => (
            "Lost: failed",
            Some(["was lost (failed)", "were lost (failed)"]),
        ),
        Effect::Undelivered => (
            "Not delivered",
            Some(["was not delivered", "were not delivered"]),
        ),
        Effect::Parked => (
            "Waiting too long: parked",
            Some(["is parked", "are parked"]),
        ),
        Effect::Unconfirmed => ("May have been sent", Some(["may have been sent"; 2])),
        Effect::Duplicate => (
            "May have arrived twice",
            Some(["may have arrived twice"; 2]),
        ),
        Effect::Refused => (
            "Refused or undeliverable",
            Some([
                "was refused or undeliverable",
                "were refused or undeliverable",
            ]),
        ),
        Effect::Cancelled => ("Stopped on purpose: cancelled", None),
        Effect::Overtaken => ("Stopped on purpose: replaced", None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two messages have this effect.
    fn cost(present: Effect) -> IncidentCost {
        let counts = Effect::ALL.map(|effect| EffectCount {
            effect: effect.as_str(),
            label: "",
            count: if effect == present { 2 } else { 0 },
            command: Step::Status,
            href: String::new(),
        });
        IncidentCost {
            counts: counts.into(),
            waiting: BTreeMap::new(),
            in_queue: 0,
            is_partial: false,
            refused_requests: 0,
            was_intake_down: false,
            resend: None,
            remaining: RemainingWork::default(),
        }
    }

    #[test]
    fn nothing_is_reported_as_lost_only_if_nothing_was() {
        for (present, expected) in [
            (Effect::Cancelled, "No message was late or lost."),
            (Effect::Refused, "2 messages were refused or undeliverable."),
        ] {
            assert_eq!(cost(present).describe(), expected);
        }
    }

    #[test]
    fn parked_messages_are_reported_with_those_that_wait() {
        assert_eq!(cost(Effect::Late).describe_waiting(), "No messages wait.");
        let mut cost = cost(Effect::Parked);
        assert_eq!(cost.describe_waiting(), "2 messages are parked.");
        cost.waiting.insert("sms".to_owned(), 1);
        assert_eq!(
            cost.describe_waiting(),
            "1 message waits on sms, and 2 are parked."
        );
    }
}
