//! The steps of a bulk cancel, which the command line and the console share.
//!
//! 1. Measure the queues. A preview never reads one, because that counts as a delivery of every message in it.
//! 2. Cancel what waits in the ledger.
//! 3. Take the matches out of RabbitMQ.
//! 4. Search the sent and the ended notifications, which can be slow.
//! 5. Report what may remain. The ledger is checked last, because messages move there from queues and outboxes.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::queues::{self, ChannelQueues, QueueDepths};
use crate::{OpsError, bulk, filter};
use nuncio_config::outbox::Outbox;
use nuncio_config::{Broker, Channel, Config, ConfiguredNames};
use nuncio_domain::phase::Phase;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::BulkDecision;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::filter::{Filter, Subset};
use nuncio_output::rich_text::RichText;

/// How long the workers of a paused channel get to store what they have prefetched. They notice a pause within 2 s.
const MAX_PAUSE_DELAY: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Receives a participle such as "changed", and how many of how many are done.
pub type StepProgress<'a> = &'a mut (dyn FnMut(&'static str, u64, u64) + Send);

/// Where messages wait before they reach the ledger.
pub struct MessageSources {
    pub(super) broker: Broker,
    pub channels: Vec<Arc<Channel>>,
    pub(super) outboxes: Vec<Outbox>,
}

impl From<&Config> for MessageSources {
    fn from(config: &Config) -> Self {
        Self {
            broker: config.broker.clone(),
            channels: config.channels.clone(),
            outboxes: config.outboxes.clone(),
        }
    }
}

/// Whether a filter applies to a message that has not reached the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// It cannot match, for example because it has no error yet.
    LedgerOnly,
    /// It may match once it is accepted, but that cannot be read from the message.
    Undecidable,
    Decidable,
}

impl Reach {
    fn of(filter: &Filter) -> Self {
        let has_queued = filter.phases.is_empty() || filter.phases.contains(&Phase::Queued);
        if !has_queued
            || filter.subset.is_some_and(|it| it != Subset::Due)
            || filter.ids.is_some() && filter.keys.is_none()
            || filter.stuck
            || filter.cause.is_some()
            || filter.error.is_some()
            || filter.incident.is_some()
            || !filter.deliveries.is_empty()
        {
            Self::LedgerOnly
        } else if filter.subset.is_some()
            || filter.provider.is_some()
            || filter.since.or(filter.until).is_some()
        {
            Self::Undecidable
        } else {
            Self::Decidable
        }
    }
}

/// A bulk cancel's filter, and the state of the queues that it applies to.
pub struct CancelScope<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) names: &'a ConfiguredNames,
    /// A configuration that cannot be loaded does not prevent a cancel, whose report names that error.
    pub(super) sources: Result<&'a MessageSources, &'a str>,
    pub(super) filter: Filter,
    pub(super) reach: Reach,
    /// The counts leave out the messages that were read, and do not match.
    pub(super) depths: QueueDepths,
    pub(super) paused: Vec<String>,
    /// By channel: why a queue that was to be read may still hold matches.
    pub(super) queue_errors: Vec<(String, RichText)>,
}

impl<'a> CancelScope<'a> {
    /// Call it before the plan, which then has the messages that pausing workers store. `filter.keys` takes the place of
    /// its ids outside the ledger. Without those keys, a filter with ids applies only to the ledger.
    pub async fn measure(
        ledger: &'a Ledger,
        names: &'a ConfiguredNames,
        sources: Result<&'a MessageSources, &'a str>,
        filter: Filter,
    ) -> Result<Self, OpsError> {
        let mut scope = Self {
            ledger,
            names,
            sources,
            reach: Reach::of(&filter),
            filter: filter::with_fixed_times(filter, ledger.now().await?),
            depths: QueueDepths::default(),
            paused: Vec::new(),
            queue_errors: Vec::new(),
        };
        scope.measure_queues().await?;
        Ok(scope)
    }

    /// Confirms a stored cancel from the console. `None` for another decision, and once it is confirmed: by the
    /// time that a cancel is resumed, RabbitMQ may hold the corrected campaign.
    pub async fn confirm_stored(
        ledger: &'a Ledger,
        names: &'a ConfiguredNames,
        sources: &'a MessageSources,
        decision: &BulkDecision,
    ) -> Result<Option<Self>, OpsError> {
        let (Some(stored), None) = (&decision.cancel_filter, decision.confirmed_at) else {
            return Ok(None);
        };
        // At once, so that the progress page shows it while the queues are measured.
        ledger.confirm_decision(decision.id).await?;
        let filter = serde_json::from_str(stored)
            .map_err(|_| OpsError::Usage("another version stored this cancel: repeat it".into()))?;
        Self::measure(ledger, names, Ok(sources), filter)
            .await
            .map(Some)
    }

    /// The filter for [`Self::confirm_stored`]. `None` if it has a recipient, which must not be stored.
    pub fn stored_filter(&self) -> Option<String> {
        let filter = &self.filter;
        filter
            .to
            .is_none()
            .then(|| serde_json::json!(filter).to_string())
    }

    /// The messages in RabbitMQ that [`Self::apply`] is going to read, matching or not.
    pub fn readable(&self) -> u64 {
        let counts = self.depths.queues.iter().map(|it| self.readable_in(it));
        counts
            .map(|(own, dead)| u64::from(own) + u64::from(dead))
            .sum()
    }

    /// Leaves those messages out of the report, for a dry run.
    pub fn assume_read(&mut self) {
        for index in 0..self.depths.queues.len() {
            let (own, dead) = self.readable_in(&self.depths.queues[index]);
            self.mark_read(index, own > 0, dead > 0);
        }
    }

    /// Applies a stored cancel.
    pub async fn apply(
        &mut self,
        id: i64,
        progress: StepProgress<'_>,
    ) -> Result<Option<BulkDecision>, OpsError> {
        let (ledger, names) = (self.ledger, self.names);
        let mut changed = |done, all| progress("changed", done, all);
        let Some(decision) = bulk::apply_items(ledger, names, id, &mut changed).await? else {
            return Ok(None);
        };
        self.measure_queues().await?;
        Box::pin(self.take_matches(&decision, progress)).await?;
        bulk::apply_search(ledger, names, id, &mut |done, all| {
            progress("changed", done, all)
        })
        .await
    }

    async fn take_matches(
        &mut self,
        decision: &BulkDecision,
        progress: StepProgress<'_>,
    ) -> Result<(), OpsError> {
        for index in 0..self.depths.queues.len() {
            let queues = &self.depths.queues[index];
            let (own, dead) = self.readable_in(queues);
            // A message may expire into the dead letters before its own queue is read.
            let (reads_own, reads_dead) = (own > 0, dead > 0 || own > 0 && queues.dead.is_some());
            let channel = queues.own.channel.to_string();
            for (is_read, is_dead) in [(reads_own, false), (reads_dead, true)] {
                if is_read {
                    let errors = self
                        .take_from(&channel, is_dead, decision, progress)
                        .await?;
                    let errors = errors.into_iter().map(|error| (channel.clone(), error));
                    self.queue_errors.extend(errors);
                }
            }
            self.mark_read(index, reads_own, reads_dead);
        }
        // If a pause has ended meanwhile, workers may hold messages that were not read.
        let paused = self.paused_channels().await?;
        for queues in &mut self.depths.queues {
            let is_in = |list: &[String]| list.iter().any(|name| *name == *queues.own.channel);
            if is_in(&self.paused) && !is_in(&paused) {
                queues.own.consumers += 1;
            }
        }
        self.paused = paused;
        Ok(())
    }

    /// How many of a channel's waiting messages and dead letters can be read. No worker consumes the dead letters.
    fn readable_in(&self, queues: &ChannelQueues) -> (u32, u32) {
        if self.reach != Reach::Decidable {
            return (0, 0);
        }
        let is_paused = self.is_paused(&queues.own.channel);
        let own = if is_paused { queues.own.messages } else { 0 };
        (own, queues.dead.as_ref().map_or(0, |dead| dead.messages))
    }

    fn mark_read(&mut self, index: usize, own: bool, dead: bool) {
        let queues = &mut self.depths.queues[index];
        if own {
            queues.own.messages = 0;
        }
        if let Some(letters) = queues.dead.as_mut().filter(|_| dead) {
            letters.messages = 0;
        }
    }

    pub(super) fn is_paused(&self, channel: &str) -> bool {
        self.paused.iter().any(|name| name == channel)
    }

    /// The configured channels that the filter allows.
    pub(super) fn channels(&self) -> Vec<&'a str> {
        let only = self.filter.channel.as_deref();
        let all = self.names.channels.keys().map(String::as_str);
        all.filter(|name| only.is_none_or(|only| only == *name))
            .collect()
    }

    async fn paused_channels(&self) -> Result<Vec<String>, OpsError> {
        let pauses = self.ledger.availability_snapshot().await?.pauses;
        let channels = pauses.iter().filter(|it| it.part == PauseTarget::Channel);
        Ok(channels.map(|it| it.name.to_string()).collect())
    }

    /// Waits briefly for the workers to unsubscribe from the paused channels.
    async fn measure_queues(&mut self) -> Result<(), OpsError> {
        self.paused = self.paused_channels().await?;
        let selected = self.channels();
        if self.reach == Reach::LedgerOnly || selected.is_empty() {
            return Ok(());
        }
        let sources = match self.sources {
            Ok(sources) => sources,
            Err(error) => {
                self.depths = Err(error.to_owned()).into();
                return Ok(());
            }
        };
        let mut channels = sources.channels.clone();
        channels.retain(|it| selected.contains(&&*it.name));
        let deadline = Instant::now() + MAX_PAUSE_DELAY;
        loop {
            self.depths = queues::fetch_from(&sources.broker, &channels).await.into();
            let mut own = self.depths.queues.iter().map(|it| &it.own);
            let is_pausing = own.any(|it| it.consumers > 0 && self.is_paused(&it.channel));
            if !is_pausing || Instant::now() >= deadline {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_reaches_the_queue_only_if_a_message_there_can_be_matched() {
        for (flag, value, expected) in [
            ("channel", "sms", Reach::Decidable),
            ("key-prefix", "sale/", Reach::Decidable),
            ("since", "2h", Reach::Undecidable),
            ("phase", "queued,parked", Reach::Decidable),
            ("phase", "due", Reach::Undecidable),
            ("provider", "twilio", Reach::Undecidable),
            ("until", "2h", Reach::Undecidable),
            ("phase", "parked", Reach::LedgerOnly),
            ("phase", "retrying", Reach::LedgerOnly),
            ("cause", "timeout", Reach::LedgerOnly),
            ("error", "30005", Reach::LedgerOnly),
            ("delivery", "bounced", Reach::LedgerOnly),
            (
                "incident",
                "00000000-0000-0000-0000-000000000001",
                Reach::LedgerOnly,
            ),
        ] {
            let mut filter = Filter::default();
            let field = filter::FIELDS.iter().find(|it| it.flag == flag).unwrap();
            (field.set)(&mut filter, value).unwrap();
            assert_eq!(Reach::of(&filter), expected, "{flag} {value}");
            let stored = serde_json::json!(filter).to_string();
            assert_eq!(serde_json::from_str::<Filter>(&stored).unwrap(), filter);
        }
    }
}
