//! Where a message may be if the ledger has no notification for it: in a queue, in quarantine, or skipped.

use serde::Serialize;

use nuncio_config::ConfiguredNames;
use nuncio_ledger::quarantine::locate::QuarantineMatches;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::queues::{self, BrokerConfigLoader, QueueDepths};

/// The contents of the queues and the quarantine.
pub struct Elsewhere {
    pub queues: QueueDepths,
    pub quarantine: QuarantineMatches,
    pub channels_with_skip_rules: Vec<String>,
}

#[derive(Serialize)]
pub struct ElsewhereJson<'a> {
    queues: Option<Vec<QueueJson<'a>>>,
    quarantined: usize,
    quarantined_with_key: Vec<i64>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    channels_with_skip_rules: &'a [String],
}

#[derive(Serialize)]
struct QueueJson<'a> {
    channel: &'a str,
    queue: &'a str,
    messages: u32,
    dead_letters: Option<u32>,
}

impl Elsewhere {
    #[nuncio_runtime::boxed(?Send)]
    pub async fn read<'a>(
        ledger: &'a Ledger,
        names: &ConfiguredNames,
        config: BrokerConfigLoader<'a>,
        key: &str,
        channels: &[&str],
    ) -> Result<Self, LedgerError> {
        let skipping = names
            .channels
            .iter()
            .filter(|(name, it)| it.has_skip_rule && channels.contains(&name.as_str()));
        Ok(Self {
            channels_with_skip_rules: skipping.map(|(name, _)| name.clone()).collect(),
            quarantine: ledger.search_quarantine(key, channels).await?,
            queues: queues::fetch(config, channels).await.into(),
        })
    }

    pub fn json(&self) -> ElsewhereJson<'_> {
        let queues = self.queues.queues.iter().map(|queue| QueueJson {
            channel: &queue.own.channel,
            queue: &queue.own.queue,
            messages: queue.own.messages,
            dead_letters: queue.dead.as_ref().map(|dead| dead.messages),
        });
        ElsewhereJson {
            queues: self.queues.error.is_none().then(|| queues.collect()),
            channels_with_skip_rules: &self.channels_with_skip_rules,
            quarantined: self.quarantine.held,
            quarantined_with_key: self.quarantine.with_key.iter().map(|(id, _)| *id).collect(),
        }
    }
}
