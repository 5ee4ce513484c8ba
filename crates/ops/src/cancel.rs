//! What a cancel drops from the quarantine, what it does not stop, and the commands that stop that.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use serde::Serialize;
use uuid::Uuid;

use crate::status::queues::{self, BrokerConfigLoader, QueueDepths};
use crate::unsearched::Unsearched;
use crate::{OpsError, bulk, filter, lookup, quarantine};
use nuncio_config::{Channel, ConfiguredNames};
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::phase::Phase;
use nuncio_engine::intake::summary::MessageSummary;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::row::Row;
use nuncio_output::terminal::shell_quote;
use nuncio_output::{agree, format};

/// Shown with the plan of a bulk cancel without a keys file. Counting these notifications would delay it.
pub const SKIPS_ENDED: &str = "A filter skips notifications that have ended, unless `nuncio status` offers to resend them. An operator can still resend the others that are failed, suppressed or undelivered. To prevent that, cancel each by its key.";

/// The held messages that match a cancel. A release would send them.
#[derive(Default)]
pub struct QuarantinedMatches {
    /// The cancel drops these.
    pub ids: Vec<i64>,
    /// It keeps these, because some of their recipients do not match.
    pub shared: Vec<i64>,
}

impl QuarantinedMatches {
    /// `filter.keys` takes the place of its ids. `channels` are needed to read events and national numbers.
    #[nuncio_runtime::boxed]
    pub async fn find(
        ledger: &Ledger,
        names: &ConfiguredNames,
        channels: &[Arc<Channel>],
        filter: &Filter,
    ) -> Result<Self, OpsError> {
        let mut found = Self::default();
        let queue = filter
            .channel
            .as_ref()
            .and_then(|name| names.queue_of(name));
        if !filter::applies_to_quarantine(filter) || filter.channel.is_some() && queue.is_none() {
            return Ok(found);
        }
        let held = Filter {
            queue: queue.cloned(),
            held: true,
            ..filter.clone()
        };
        if !filter::inspects_messages(&held) {
            found.ids.extend(
                ledger
                    .quarantined(&held, None, None)
                    .await?
                    .iter()
                    .map(|row| row.id),
            );
            return Ok(found);
        }
        for (row, summary) in
            quarantine::find_by_content(ledger, channels, &held, None, |_, _| {}).await?
        {
            let matches = |to: &String| {
                filter::matches(
                    &held,
                    &MessageSummary {
                        to: vec![to.clone()],
                        ..summary.clone()
                    },
                )
            };
            if summary.to.iter().all(matches) {
                found.ids.push(row.id);
            } else {
                found.shared.push(row.id);
            }
        }
        Ok(found)
    }

    /// The sentences for a plan.
    pub fn describe(&self) -> Vec<String> {
        let dropped = (!self.ids.is_empty()).then(|| {
            let count = quarantine::messages(self.ids.len());
            let them = agree(self.ids.len(), "it", "them");
            format!("{count} in quarantine will be dropped, so that no release sends {them}.")
        });
        let kept = self.shared.first().map(|id| {
            let count = quarantine::messages(self.shared.len());
            format!("Not stopped: {count} in quarantine with other recipients too, such as `nuncio quarantine show {id}`.")
        });
        dropped.into_iter().chain(kept).collect()
    }
}

/// The open copies that remain after one copy of a message was cancelled.
#[derive(Serialize)]
pub struct OtherCopies {
    ids: Vec<Uuid>,
    commands: Vec<String>,
    #[serde(skip)]
    lines: Vec<String>,
}

impl OtherCopies {
    #[nuncio_runtime::boxed]
    pub async fn find(ledger: &Ledger, copy: &Row) -> Result<Option<Self>, OpsError> {
        let (Some(key), Some(message)) = (&copy.message_key, ledger.message_of(copy.id).await?)
        else {
            return Ok(None);
        };
        let mut rows = ledger.rows_with_copies(vec![message], usize::MAX).await?;
        rows.retain(|row| row.id != copy.id && !row.phase.is_final());
        let channel = shell_quote(&copy.channel);
        let command = |handle| format!("nuncio cancel {handle} --channel {channel}");
        let describe = |row: &Row| {
            let to = format::mask(&row.recipient);
            format!("{}  {to}, {}", lookup::handle(row), row.phase)
        };
        // A key that was redacted or cannot be typed does not name the message.
        let handle = format::handle(key, message);
        let names_all =
            notification_id(&copy.channel, key) == message && handle != message.to_string();
        Ok((!rows.is_empty()).then(|| Self {
            ids: rows.iter().map(|row| row.id).collect(),
            commands: match names_all {
                true => vec![command(handle)],
                false => rows.iter().map(lookup::handle).map(command).collect(),
            },
            lines: rows.iter().map(describe).collect(),
        }))
    }

    pub fn render(&self) -> String {
        let (copies, commands) = (self.lines.join("\n  "), self.commands.join("\n  "));
        format!(
            "Not stopped: other copies of this message.\n  {copies}\nTo stop them:\n  {commands}\n"
        )
    }
}

/// What may still be sent after a bulk cancel.
#[derive(Default, Serialize)]
pub struct Remaining {
    /// Matching notifications that are open, by channel.
    in_ledger: BTreeMap<String, usize>,
    #[serde(flatten)]
    unsearched: Unsearched,
    /// There is no broker, so there are no queues or prefetched deliveries.
    #[serde(skip)]
    is_without_broker: bool,
    /// Outboxes that may hold more.
    outboxes: Vec<String>,
    /// Their waiting rows for the selected channels, matching or not, by outbox.
    in_outbox: BTreeMap<String, u64>,
    /// Why an outbox's count is unknown.
    outbox_errors: BTreeMap<String, String>,
    /// Channels whose workers may hold unacknowledged deliveries, which neither count includes.
    unpaused: Vec<String>,
    /// Paused channels whose queue still has a consumer, which may hold such deliveries too.
    still_consumed: Vec<String>,
    /// The cancel has named a channel, or has found a match or a backlog on one.
    #[serde(skip)]
    has_affected_channel: bool,
    /// To be run before the cancel is repeated.
    commands: Vec<String>,
    /// To be run after that.
    resume_commands: Vec<String>,
}

/// What a bulk cancel has found in the ledger.
pub struct CancelSelection<'a> {
    /// The channel that it names, and those on which it has found notifications.
    pub channels: HashSet<&'a str>,
    /// What a dry run would cancel.
    pub planned: HashSet<Uuid>,
    /// The cancel also stops the messages that have not reached the ledger.
    pub is_in_advance: bool,
}

impl Remaining {
    /// Reads outboxes and queues first, since messages move from there to the ledger.
    pub async fn find(
        ledger: &Ledger,
        names: &ConfiguredNames,
        broker: BrokerConfigLoader<'_>,
        count_outbox: impl AsyncFn(&str, &[&str]) -> Result<u64, String>,
        filter: &Filter,
        take_flags: &str,
        selection: &CancelSelection<'_>,
    ) -> Result<Self, OpsError> {
        let mut remaining = Self::default();
        let mut channels: Vec<&str> = names.channels.keys().map(String::as_str).collect();
        channels.retain(|name| filter.channel.as_deref().is_none_or(|only| only == *name));
        // An unread message is not in doubt, has no receipt or error, and was not accepted in the past.
        if !selection.is_in_advance
            && filter.cause.is_none()
            && filter.deliveries.is_empty()
            && filter.error.is_none()
            && filter.until.is_none()
        {
            remaining.outboxes.clone_from(&names.outboxes);
            for outbox in &names.outboxes {
                match count_outbox(outbox, &channels).await {
                    Ok(0) => {}
                    Ok(count) => _ = remaining.in_outbox.insert(outbox.clone(), count),
                    Err(error) => _ = remaining.outbox_errors.insert(outbox.clone(), error),
                }
            }
            let depths = QueueDepths::from(queues::fetch(broker, &channels).await);
            remaining.is_without_broker = depths.is_without_broker() && !channels.is_empty();
            remaining.unsearched = Unsearched::on(&depths, &channels);
            let consumed = depths.queues.iter().filter(|queue| queue.own.consumers > 0);
            remaining.still_consumed = consumed
                .map(|queue| queue.own.channel.to_string())
                .collect();
        }
        let mut phases = vec![Phase::Queued, Phase::Sending, Phase::Parked];
        phases.retain(|phase| filter.phases.is_empty() || filter.phases.contains(phase));
        let open = Filter {
            phases,
            ..filter.clone()
        };
        let mut ids = ledger.row_ids(&open, bulk::MAX_NOTIFICATIONS).await?;
        ids.retain(|id| !selection.planned.contains(id));
        for channel in ledger.channels_of(&ids).await?.into_values() {
            *remaining.in_ledger.entry(channel).or_default() += 1;
        }
        if selection.is_in_advance {
            return Ok(remaining);
        }
        let pauses = ledger.availability_snapshot().await?.pauses;
        for channel in channels {
            let is_paused = pauses
                .iter()
                .any(|pause| pause.part == PauseTarget::Channel && pause.name == channel);
            remaining.add_commands(channel, is_paused, &selection.channels, take_flags);
        }
        Ok(remaining)
    }

    /// Whether a pause could help. A cancel without `--channel` must not advise stopping unrelated login codes.
    fn may_have_more(&self, channel: &str, matched: &HashSet<&str>) -> bool {
        let left = &self.unsearched;
        matched.contains(channel)
            || self.in_ledger.contains_key(channel)
            || left.in_queue.contains_key(channel)
            || left.in_dead_letters.contains_key(channel)
    }

    /// `matched`: see [`CancelSelection::channels`].
    fn add_commands(
        &mut self,
        channel: &str,
        is_paused: bool,
        matched: &HashSet<&str>,
        take_flags: &str,
    ) {
        let name = shell_quote(channel);
        if !is_paused {
            self.unpaused.push(channel.to_owned());
            self.still_consumed.retain(|consumed| consumed != channel);
        }
        if !self.may_have_more(channel, matched) {
            return;
        }
        self.has_affected_channel = true;
        if !is_paused {
            self.commands
                .push(format!("nuncio pause --channel {name} --reason cancelling"));
            self.resume_commands
                .push(format!("nuncio resume --channel {name}"));
        }
        let left = &self.unsearched;
        for (counts, flag) in [
            (&left.in_queue, ""),
            (&left.in_dead_letters, " --dead-letters"),
        ] {
            if left.broker_error.is_some() || counts.contains_key(channel) {
                self.commands.push(format!(
                    "nuncio quarantine take --channel {name}{flag}{take_flags}"
                ));
            }
        }
    }

    /// Empty if nothing remains.
    pub fn render(&self) -> String {
        let mut text = String::new();
        for (channel, count) in &self.in_ledger {
            let channel = format::name(channel);
            let state = agree(
                count,
                "matches is being sent, or has",
                "match are being sent, or have",
            );
            text += &format!("Not stopped: {count} on {channel} that {state} just arrived.\n");
        }
        for (channel, count) in &self.unsearched.in_queue {
            let (are, any) = (agree(count, "is", "are"), agree(count, "it", "any of them"));
            text += &format!(
                "Not stopped: {count} on {channel} {are} still in RabbitMQ, and {any} may match.\n"
            );
        }
        for (channel, count) in &self.unsearched.in_dead_letters {
            let letters = agree(
                count,
                "is a dead letter, and it",
                "are dead letters, and any of them",
            );
            let them = agree(count, "it", "them");
            text += &format!(
                "Not stopped: {count} on {channel} {letters} may match. A redrive would send {them}.\n"
            );
        }
        for channel in &self.still_consumed {
            text += &format!(
                "Not stopped: messages that a worker has prefetched on {channel}. It has not yet applied the pause; \
                 if this persists, stop that worker.\n"
            );
        }
        if let Some(error) = &self.unsearched.broker_error {
            text += &format!(
                "Not stopped: messages that are still in RabbitMQ. They cannot be counted: {error}\n"
            );
        }
        for (outbox, count) in &self.in_outbox {
            let (are, any) = (agree(count, "is", "are"), agree(count, "it", "any of them"));
            let them = agree(count, "it", "them");
            text += &format!(
                "Not stopped: {count} {are} still in the outbox {outbox}, and {any} may match. Let a relay move \
                 {them} to the ledger while the channel is paused.\n"
            );
        }
        for (outbox, error) in &self.outbox_errors {
            text += &format!(
                "Not stopped: rows that are still in the outbox {outbox}. They cannot be counted: {error}\n"
            );
        }
        if !text.is_empty() && !self.has_affected_channel {
            text += "For the commands that stop them, repeat this cancel with --channel NAME.\n";
        } else if !text.is_empty() {
            // Two blocks: pasted as one, the channel would resume before the cancel is repeated.
            for (heading, commands) in [
                ("To stop them, first run", &self.commands),
                ("Only after repeating this cancel", &self.resume_commands),
            ] {
                if !commands.is_empty() {
                    text += &format!("{heading}:\n  {}\n", commands.join("\n  "));
                }
            }
            text += "Repeat this cancel until it reports nothing as not stopped.\n";
        }
        let pause = match self.unpaused.is_empty() {
            true => "",
            false => "run `nuncio pause --channel NAME` and ",
        };
        if self.is_without_broker {
            text += &format!(
                "No broker is configured, so no queue was inspected. If the campaign is still arriving, {pause}repeat \
                 this cancel when it has ended.\n"
            );
        } else if !self.unpaused.is_empty() {
            text += "Messages that workers have fetched but not yet stored are not counted. If the campaign was still \
                     arriving, run `nuncio pause --channel NAME` and repeat this cancel.\n";
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_pause_is_advised_for_a_channel_without_a_match_or_a_backlog() {
        let mut remaining = Remaining::default();
        remaining.in_ledger.insert("orders".into(), 1);
        remaining.unsearched.in_queue.insert("offers".into(), 1);
        for channel in ["codes", "news", "offers", "orders"] {
            remaining.add_commands(channel, false, &["news"].into(), "");
        }
        let paused = remaining.commands.iter().filter_map(|it| {
            it.strip_prefix("nuncio pause --channel ")?
                .split(' ')
                .next()
        });
        assert_eq!(Vec::from_iter(paused), ["news", "offers", "orders"]);
        assert_eq!(remaining.unpaused.len(), 4);
    }

    #[test]
    fn an_unchecked_queue_gets_commands_only_for_a_named_or_matched_channel() {
        for matched in [&["offers"][..], &[]] {
            let mut remaining = Remaining::default();
            remaining.unsearched.broker_error = Some("connection refused".into());
            for channel in ["codes", "offers"] {
                remaining.add_commands(channel, false, &matched.iter().copied().collect(), "");
            }
            let text = remaining.render();
            assert!(
                text.contains("cannot be counted") && !text.contains("codes"),
                "{text}"
            );
            for command in ["pause --channel offers", "take --channel offers"] {
                assert_eq!(text.contains(command), !matched.is_empty(), "{text}");
            }
            assert_eq!(
                text.contains("with --channel NAME"),
                matched.is_empty(),
                "{text}"
            );
        }
    }

    #[test]
    fn a_pause_is_advised_only_if_the_channel_is_not_paused() {
        for is_without_broker in [true, false] {
            for is_paused in [true, false] {
                let mut remaining = Remaining {
                    is_without_broker,
                    ..Remaining::default()
                };
                remaining.add_commands("sms", is_paused, &HashSet::new(), "");
                let text = remaining.render();
                assert_eq!(text.contains("nuncio pause"), !is_paused, "{text}");
            }
        }
    }
}
