//! What may still be sent after a bulk cancel, and the commands that stop it.

use std::collections::{BTreeMap, HashSet};

use serde::Serialize;
use uuid::Uuid;

use super::QuarantinedMatches;
use super::scope::{CancelScope, Reach};
use crate::unsearched::Unsearched;
use crate::{OpsError, bulk};
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::phase::Phase;
use nuncio_engine::outbox::count_waiting;
use nuncio_ledger::query::filter::Filter;
use nuncio_output::rich_text::{RichText, text};
use nuncio_output::terminal::shell_quote;
use nuncio_output::{agree, format};

/// What may still be sent after a bulk cancel.
#[derive(Default, Serialize)]
pub struct Remaining {
    /// Matching notifications that are open, by channel.
    in_ledger: BTreeMap<String, usize>,
    #[serde(flatten)]
    unsearched: Unsearched,
    /// By channel: why a queue that the cancel was to empty of its matches may still hold some.
    queue_errors: BTreeMap<String, Vec<RichText>>,
    /// Matching messages in quarantine that were kept, because they have other recipients too.
    in_quarantine: usize,
    /// The filter matches nothing at all, so it is probably mistyped.
    is_unmatched: bool,
    /// The filter cannot be evaluated on a message in RabbitMQ.
    #[serde(skip)]
    is_undecidable: bool,
    /// There is no broker, so there are no queues or prefetched deliveries.
    #[serde(skip)]
    is_without_broker: bool,
    /// Outboxes that may hold more.
    outboxes: Vec<String>,
    /// Their waiting rows for the selected channels, matching or not, by outbox.
    in_outbox: BTreeMap<String, u64>,
    /// Why an outbox's count is unknown.
    outbox_errors: BTreeMap<String, String>,
    unpaused: Vec<String>,
    /// Channels whose queue has a consumer. It may hold unacknowledged deliveries, which no count includes.
    still_consumed: Vec<String>,
    /// The cancel has named a channel, or has found a match or a backlog on one.
    #[serde(skip)]
    has_affected_channel: bool,
    /// To be run before the cancel is repeated.
    commands: Vec<String>,
    /// To be run after that.
    resume_commands: Vec<String>,
    /// The channels that those commands name.
    #[serde(skip)]
    to_pause: Vec<String>,
}

/// What a bulk cancel has found in the ledger.
#[derive(Default)]
pub struct CancelSelection<'a> {
    /// The description of its plan.
    pub about: &'a str,
    /// It need not be checked whether the filter matches anything.
    pub has_matches: bool,
    /// The channels on which it has found notifications.
    pub channels: HashSet<&'a str>,
    /// What a dry run would cancel.
    pub planned: HashSet<Uuid>,
}

impl CancelScope<'_> {
    /// Finds what may still be sent, and stores it with the decision, if one was applied.
    pub async fn finish(
        self,
        decision: Option<i64>,
        selection: &CancelSelection<'_>,
    ) -> Result<Remaining, OpsError> {
        let (ledger, channels) = (self.ledger, self.channels());
        let consumed = self.depths.queues.iter().filter(|it| it.own.consumers > 0);
        let mut remaining = Remaining {
            unsearched: Unsearched::on(&self.depths, &channels),
            is_undecidable: self.reach == Reach::Undecidable,
            still_consumed: consumed.map(|it| it.own.channel.to_string()).collect(),
            in_quarantine: self.count_shared().await?,
            ..Remaining::default()
        };
        for (channel, error) in &self.queue_errors {
            let errors = remaining.queue_errors.entry(channel.clone());
            errors.or_default().push(error.clone());
        }
        if self.reach != Reach::LedgerOnly {
            remaining.is_without_broker = self.depths.is_without_broker() && !channels.is_empty();
            remaining.outboxes.clone_from(&self.names.outboxes);
            for outbox in &self.names.outboxes {
                match self.count_outbox(outbox, &channels).await {
                    Ok(0) => {}
                    Ok(count) => _ = remaining.in_outbox.insert(outbox.clone(), count),
                    Err(error) => _ = remaining.outbox_errors.insert(outbox.clone(), error),
                }
            }
        }
        for channel in self.find_open(&selection.planned).await? {
            *remaining.in_ledger.entry(channel).or_default() += 1;
        }
        let mut matched = selection.channels.clone();
        matched.extend(self.filter.channel.as_deref());
        for channel in channels {
            remaining.add_commands(channel, self.is_paused(channel), &matched);
        }
        if remaining.is_empty() && !selection.has_matches {
            remaining.is_unmatched = !self.matches_anything(selection.about).await?;
        }
        if let Some(id) = decision {
            // The console shows the stored text, so it has no commands. A repeat of the cancel prints them.
            let text = (!remaining.is_empty()).then(|| remaining.render().for_console());
            ledger.finish_cancel(id, &text.unwrap_or_default()).await?;
        }
        Ok(remaining)
    }

    async fn count_outbox(&self, name: &str, channels: &[&str]) -> Result<u64, String> {
        let outbox = self.sources?.outboxes.iter().find(|it| *it.name == *name);
        count_waiting(outbox.ok_or("its URL is not available here")?, channels).await
    }

    async fn count_shared(&self) -> Result<usize, OpsError> {
        let Filter {
            to,
            country,
            domain,
            prefix,
            ..
        } = &self.filter;
        if [to, country, domain, prefix].iter().all(|it| it.is_none()) {
            return Ok(0);
        }
        let channels = self.sources.map_or(&[][..], |it| &it.channels);
        let found = QuarantinedMatches::find(self.ledger, self.names, channels, &self.filter);
        Ok(found.await?.shared.len())
    }

    /// Whether a notification in any phase matches. A message that this cancel or an earlier run of it has removed leaves
    /// at most its key, so for the other conditions that run is the evidence.
    async fn matches_anything(&self, about: &str) -> Result<bool, OpsError> {
        if self.filter.ids.is_none() && self.ledger.has_removed_messages(about).await? {
            return Ok(true);
        }
        let any = Filter {
            phases: Vec::new(),
            subset: None,
            with_markers: true,
            ..self.ledger_filter()
        };
        Ok(!self.ledger.row_ids(&any, 1).await?.is_empty())
    }

    /// The filter with the ids of all its keys, because the ledger may have got unknown ones since the plan.
    fn ledger_filter(&self) -> Filter {
        let mut filter = self.filter.clone();
        if let (Some(ids), Some(keys)) = (&mut filter.ids, filter.keys.take()) {
            for channel in self.channels() {
                ids.extend(keys.iter().map(|key| notification_id(channel, key)));
            }
            ids.sort_unstable();
            ids.dedup();
        }
        filter
    }

    /// The channel of each open match.
    async fn find_open(&self, planned: &HashSet<Uuid>) -> Result<Vec<String>, OpsError> {
        let mut phases = vec![Phase::Queued, Phase::Sending, Phase::Parked];
        phases.retain(|it| self.filter.phases.is_empty() || self.filter.phases.contains(it));
        if phases.is_empty() {
            return Ok(Vec::new());
        }
        let open = Filter {
            phases,
            ..self.ledger_filter()
        };
        let mut ids = self.ledger.row_ids(&open, bulk::MAX_NOTIFICATIONS).await?;
        ids.retain(|id| !planned.contains(id));
        Ok(self.ledger.channels_of(&ids).await?.into_values().collect())
    }
}

impl Remaining {
    /// Whether the filter has matched something, and no match can still be sent.
    pub fn is_empty(&self) -> bool {
        !self.is_unmatched && self.describe().to_string().is_empty()
    }

    /// Whether a pause could help. A cancel without `--channel` must not advise stopping unrelated login codes.
    fn may_have_more(&self, channel: &str, matched: &HashSet<&str>) -> bool {
        let left = &self.unsearched;
        matched.contains(channel)
            || self.in_ledger.contains_key(channel)
            || self.queue_errors.contains_key(channel)
            || left.in_queue.contains_key(channel)
            || left.in_dead_letters.contains_key(channel)
    }

    /// `matched`: the channel that the cancel names, and those of its matches.
    fn add_commands(&mut self, channel: &str, is_paused: bool, matched: &HashSet<&str>) {
        let name = shell_quote(channel);
        if !is_paused {
            self.unpaused.push(channel.to_owned());
        }
        if !self.may_have_more(channel, matched) {
            return;
        }
        self.has_affected_channel = true;
        if !is_paused {
            self.to_pause.push(format::name(channel));
            self.commands
                .push(format!("nuncio pause --channel {name} --reason cancelling"));
            self.resume_commands
                .push(format!("nuncio resume --channel {name}"));
        }
    }

    /// One line for each place that may hold a match.
    fn describe(&self) -> RichText {
        let mut text = RichText::default();
        for (channel, count) in &self.in_ledger {
            let channel = format::name(channel);
            let state = agree(
                count,
                "matches is being sent, or has",
                "match are being sent, or have",
            );
            text = text.then(format!(
                "Not stopped: {count} on {channel} that {state} just arrived.\n"
            ));
        }
        for (channel, count) in &self.unsearched.in_queue {
            let (are, any) = (agree(count, "is", "are"), agree(count, "it", "any of them"));
            text = text.then(format!(
                "Not stopped: {count} on {channel} {are} still in RabbitMQ, and {any} may match.\n"
            ));
        }
        for (channel, count) in &self.unsearched.in_dead_letters {
            let letters = agree(
                count,
                "is a dead letter, and it",
                "are dead letters, and any of them",
            );
            let them = agree(count, "it", "them");
            text = text.then(format!(
                "Not stopped: {count} on {channel} {letters} may match. A redrive would send {them}.\n"
            ));
        }
        for (channel, errors) in &self.queue_errors {
            text = text.then(format!(
                "Not stopped: messages on {channel} that may be in RabbitMQ."
            ));
            for error in errors {
                text = text![text, " ", error.clone()];
            }
            text = text.then("\n");
        }
        if let count @ 1.. = self.in_quarantine {
            text = text.then(format!(
                "Not stopped: {count} in quarantine with other recipients too, which a release would send. \
                 `nuncio quarantine drop` stops a message for all its recipients.\n"
            ));
        }
        for channel in &self.still_consumed {
            let why = if self.unpaused.contains(channel) {
                "They cannot be counted unless the channel is paused."
            } else {
                "It has not yet applied the pause; if this persists, stop that worker."
            };
            text = text.then(format!(
                "Not stopped: any messages that a worker has prefetched on {channel}. {why}\n"
            ));
        }
        if let Some(error) = &self.unsearched.broker_error {
            text = text.then(format!(
                "Not stopped: messages that are still in RabbitMQ. They cannot be counted: {error}\n"
            ));
        }
        for (outbox, count) in &self.in_outbox {
            let (are, any) = (agree(count, "is", "are"), agree(count, "it", "any of them"));
            let them = agree(count, "it", "them");
            text = text.then(format!(
                "Not stopped: {count} {are} still in the outbox {outbox}, and {any} may match. Let a relay move \
                 {them} to the ledger while the channel is paused.\n"
            ));
        }
        for (outbox, error) in &self.outbox_errors {
            text = text.then(format!(
                "Not stopped: rows that are still in the outbox {outbox}. They cannot be counted: {error}\n"
            ));
        }
        text
    }

    /// What remains, and what to do about it.
    pub fn render(&self) -> RichText {
        let (mut text, left) = (self.describe(), &self.unsearched);
        if self.is_undecidable && !(left.in_queue.is_empty() && left.in_dead_letters.is_empty()) {
            text = text.then("A message in RabbitMQ has no provider, due time or time of acceptance yet. To take it out, cancel \
                     without those filters.\n");
        }
        let has_matches = !text.to_string().is_empty();
        if has_matches && !self.has_affected_channel {
            text = text.then(RichText::by_interface(
                "For the commands that stop them, repeat this cancel with --channel NAME.\n",
                "To stop them, repeat this cancel for one channel.\n",
            ));
        } else if has_matches {
            if !self.to_pause.is_empty() {
                text = text.then(self.advise_pause());
            }
            text = text.then("Repeat this cancel until it lists nothing under \"Not stopped\".\n");
        }
        if self.is_unmatched {
            text = text.then("Nothing has matched: check the filter.\n");
        }
        if self.is_without_broker {
            text = text.then("No broker is configured, so no queue was inspected. If the campaign is still arriving, ");
            if !self.unpaused.is_empty() {
                text = text.then(RichText::by_interface(
                    "run `nuncio pause --channel NAME` and ",
                    "pause its channel and ",
                ));
            }
            text = text.then("repeat this cancel when it has ended.\n");
        }
        text
    }

    /// Two steps: pasted as one block, the channel would resume before the cancel is repeated.
    fn advise_pause(&self) -> RichText {
        let (pause, resume) = (
            self.commands.join("\n  "),
            self.resume_commands.join("\n  "),
        );
        let channels = self.to_pause.join(", ");
        let later = "Only after a repeat of this cancel has stopped everything";
        RichText::by_interface(
            format!("To stop them, first run:\n  {pause}\n{later}:\n  {resume}\n"),
            &format!("To stop them, first pause {channels}.\n{later}, resume {channels}.\n"),
        )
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
            remaining.add_commands(channel, false, &["news"].into());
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
                remaining.add_commands(channel, false, &matched.iter().copied().collect());
            }
            assert!(!remaining.render().for_console().contains("--"));
            let text = remaining.render().to_string();
            assert!(
                text.contains("cannot be counted") && !text.contains("codes"),
                "{text}"
            );
            assert!(!remaining.is_empty());
            assert_eq!(
                text.contains("pause --channel offers"),
                !matched.is_empty(),
                "{text}"
            );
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
                    still_consumed: Vec::from_iter((!is_without_broker).then(|| "sms".into())),
                    ..Remaining::default()
                };
                remaining.add_commands("sms", is_paused, &["sms"].into());
                assert!(!remaining.render().for_console().contains("--"));
                let text = remaining.render().to_string();
                assert_eq!(text.contains("nuncio pause"), !is_paused, "{text}");
                assert_eq!(remaining.is_empty(), is_without_broker);
            }
        }
    }
}
