//! The messages in RabbitMQ that a search by recipient or filter has not seen. Reading one counts as its delivery.

use std::collections::BTreeMap;

use serde::Serialize;

use super::filter::take_flags;
use crate::queues::{self, BrokerConfigLoader, QueueDepths};
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::notification::Kind;
use nuncio_ledger::query::filter::Filter;
use nuncio_output::rich_text::{RichText, text};
use nuncio_output::terminal::shell_quote;

/// Counts by channel, of messages that may or may not match.
#[derive(Default, Serialize)]
pub struct Unsearched {
    pub(super) in_queue: BTreeMap<String, u32>,
    pub(super) in_dead_letters: BTreeMap<String, u32>,
    /// Why the counts are unknown.
    pub(super) broker_error: Option<String>,
}

impl Unsearched {
    /// Asks the broker about the channels that can send to a recipient.
    #[nuncio_runtime::boxed(?Send)]
    pub async fn fetch<'a>(
        names: &'a ConfiguredNames,
        config: BrokerConfigLoader<'a>,
        to: &str,
    ) -> Self {
        let channels = channels_for(names, to);
        if channels.is_empty() {
            return Self::default();
        }
        Self::on(&queues::fetch(config, &channels).await.into(), &channels)
    }

    pub fn on(depths: &QueueDepths, channels: &[&str]) -> Self {
        let mut all = Self {
            broker_error: depths.error.clone(),
            ..Self::default()
        };
        for queue in channels.iter().filter_map(|name| depths.get(name)) {
            let channel = || queue.own.channel.to_string();
            let dead = queue.dead.as_ref().map_or(0, |dead| dead.messages);
            all.in_queue
                .extend((queue.own.messages > 0).then(|| (channel(), queue.own.messages)));
            all.in_dead_letters
                .extend((dead > 0).then(|| (channel(), dead)));
        }
        all
    }

    /// One line for each place, with the command that brings the messages that match `filter` into reach.
    pub fn lines(&self, filter: &Filter) -> Vec<RichText> {
        let flags = take_flags(filter);
        let mut lines = Vec::new();
        for (counts, place, flag, advice) in [
            (
                &self.in_queue,
                "queue",
                "",
                "Wait for the workers, or pause the channel and run",
            ),
            (
                &self.in_dead_letters,
                "dead letters",
                " --dead-letters",
                "Before any redrive, run",
            ),
        ] {
            lines.extend(counts.iter().map(|(channel, count)| {
                let channel = shell_quote(channel);
                text![
                    format!("Not searched: {count} in the {place} of {channel}. {advice} "),
                    RichText::by_interface(
                        format!("`nuncio quarantine take --channel {channel}{flag}{flags}`"),
                        "`nuncio quarantine take` in a shell"
                    ),
                    ". Then repeat this."
                ]
            }));
        }
        lines.extend(self.broker_error.iter().map(|error| {
            format!("Not searched: queues and dead letters. They cannot be counted: {error}").into()
        }));
        lines
    }

    /// [`Self::lines`] as a paragraph for a terminal. Empty if there are none.
    pub fn render(&self, filter: &Filter) -> String {
        self.lines(filter)
            .iter()
            .map(|line| format!("\n{line}\n"))
            .collect()
    }
}

/// The channels of a recipient's kind.
pub fn channels_for<'n>(names: &'n ConfiguredNames, to: &str) -> Vec<&'n str> {
    let channels = names
        .channels
        .iter()
        .filter(|(_, it)| it.kind == Kind::of(to));
    channels.map(|(name, _)| name.as_str()).collect()
}
