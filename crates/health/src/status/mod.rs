//! The system's status: one snapshot for `nuncio list`, the console and the metrics.
//!
//! Each consumer names the sections it needs, and only their queries run. [`crate::findings`] alone decides
//! what is wrong; the consumers render its result.

pub mod balance;
#[cfg(test)]
mod balance_tests;
mod doubts;
mod evaluation;
mod faults;
pub(crate) mod gaps;
pub(crate) mod health;

use chrono::{DateTime, Utc};

use self::faults::FaultData;
use self::health::{HealthData, read_expiries};
use crate::findings::backlog::progress::EXPIRY_HORIZON;
use crate::incident::resend;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::incident::Incident;
use nuncio_ledger::doubt::backlog::Backlog;
use nuncio_ledger::event::EventBacklog as WaitingEvents;
use nuncio_ledger::process::processes::ProcessRecord;
use nuncio_ledger::quarantine::review::HeldMessages;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::stuck::StuckGroup;
use nuncio_ledger::schema::database::DatabaseStatus;
use nuncio_ledger::schema::sequences::SequenceScope;
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_ledger::unsent::expiry::ChannelExpiry;
use nuncio_ledger::unsent::missing_template::MissingTemplate;
use nuncio_ledger::unsent::orphans::Orphans;
use nuncio_ledger::unsent::unsendable::UnsendableRun;
use nuncio_ledger::unsent::waiting::WaitingCounts;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::offers::{self, ResendOffer};
use nuncio_ops::outages::Outages;
use nuncio_ops::queues::QueueDepths;

/// A part of a [`StatusSnapshot`], named after the field it fills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusSection {
    Outages,
    /// Depends on `Outages`, which must be loaded first.
    Blocked,
    Channels,
    Stuck,
    Backlogs,
    MissingTemplates,
    Orphans,
    Processes,
    Quarantined,
    Events,
    /// Depends on `Outages`, which must be loaded first.
    Health,
    /// Not among [`Self::ALL`], because no finding depends on it.
    PendingResends,
}

impl StatusSection {
    pub const ALL: [Self; 11] = [
        Self::Outages,
        Self::Blocked,
        Self::Channels,
        Self::Stuck,
        Self::Backlogs,
        Self::MissingTemplates,
        Self::Orphans,
        Self::Processes,
        Self::Quarantined,
        Self::Events,
        Self::Health,
    ];
}

/// The status at one moment. Sections that were not loaded are empty.
#[derive(Default)]
pub struct StatusSnapshot {
    pub outages: Outages,
    /// What is waiting on the channels that the outages stop.
    pub blocked: Vec<WaitingCounts>,
    pub channels: Vec<ChannelCounts>,
    pub stuck: Vec<StuckGroup>,
    pub backlogs: Vec<Backlog>,
    pub missing_templates: Vec<MissingTemplate>,
    /// Loaded with `MissingTemplates`.
    pub(crate) unsendable_runs: Vec<UnsendableRun>,
    pub orphans: Vec<Orphans>,
    pub processes: Vec<ProcessRecord>,
    /// What dead processes had in flight, and is not settled yet. Loaded with `Processes`.
    pub unsettled_after_crashes: i64,
    pub quarantined: Vec<HeldMessages>,
    /// The channel to which `quarantined` is limited.
    pub(crate) quarantined_on: Option<String>,
    pub events: Vec<WaitingEvents>,
    pub health: HealthData,
    /// Loaded with `Health`. Crashes need `Stuck` or `Channels` before that.
    pub(crate) faults: FaultData,
    /// Loaded with `Health`.
    pub database: Option<DatabaseStatus>,
    /// Loaded with `Health`, and with `Blocked` if a channel is stopped.
    pub expiries: Vec<ChannelExpiry>,
    /// The incidents that have left messages to resend.
    pub pending_resends: Vec<Incident>,
    /// Loaded with `PendingResends`.
    pub resend_offers: Vec<ResendOffer>,
    /// Set by the caller: commands query RabbitMQ on demand, and the console polls it.
    pub queues: QueueDepths,
}

impl StatusSnapshot {
    /// A time before which the snapshot has every pause and failure, by the database's clock. Needs `Health`.
    pub fn read_at(&self) -> Option<DateTime<Utc>> {
        self.outages.now().or(self.health.now)
    }

    /// Reads `sections` in order. `filter` narrows the stuck groups, missing templates, orphans, crashes and the quarantine.
    #[nuncio_runtime::boxed]
    pub async fn read(
        ledger: &Ledger,
        names: &ConfiguredNames,
        filter: &Filter,
        sections: &[StatusSection],
    ) -> Result<Self, LedgerError> {
        let mut status = Self::default();
        for section in sections {
            status.load(ledger, names, filter, *section).await?;
        }
        Ok(status)
    }

    /// Reads one section.
    async fn load(
        &mut self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        filter: &Filter,
        section: StatusSection,
    ) -> Result<(), LedgerError> {
        match section {
            StatusSection::Outages => self.outages = Outages::read(ledger).await?,
            StatusSection::Blocked => {
                let channels = self.outages.stopped_channels(names);
                if let Some(now) = self.outages.now().filter(|_| !channels.is_empty()) {
                    self.blocked = ledger.waiting(&channels, now + EXPIRY_HORIZON).await?;
                    self.expiries = read_expiries(ledger, names, &self.outages).await?;
                }
            }
            StatusSection::Channels => {
                self.channels = ledger.channel_counts(&names.channel_names()).await?
            }
            StatusSection::Stuck => self.stuck = ledger.stuck_groups(filter).await?,
            // Channels share a provider's limits, so its whole backlog determines the time left.
            StatusSection::Backlogs => {
                self.backlogs = ledger.backlog(&names.channel_names()).await?
            }
            StatusSection::MissingTemplates => {
                let (channel, provider) = (filter.channel.as_deref(), filter.provider.as_deref());
                self.missing_templates = ledger.missing_templates(channel, provider).await?;
                self.unsendable_runs = ledger.unsendable_runs().await?;
            }
            StatusSection::Orphans => self.orphans = ledger.orphans(names, filter).await?,
            StatusSection::Processes => {
                self.processes = ledger.processes().await?;
                if self.processes.iter().any(|it| it.died) {
                    self.unsettled_after_crashes =
                        ledger.count_unsettled_after_crashes(filter).await?;
                }
            }
            StatusSection::Quarantined => {
                // A channel that is not configured has no queue.
                let queue = |channel| names.queue_of(channel).map_or("", String::as_str);
                let queue = filter.channel.as_deref().map(queue);
                self.quarantined = ledger.held_by_queue(queue).await?;
                self.quarantined_on.clone_from(&filter.channel);
            }
            StatusSection::Events => self.events = ledger.event_backlog().await?,
            StatusSection::PendingResends => {
                self.pending_resends = Box::pin(resend::pending(ledger, names)).await?;
                let found = offers::read(ledger, names, filter.channel.as_deref()).await;
                self.resend_offers = offers::unless_slow(found)?;
            }
            StatusSection::Health => {
                let database = ledger.database_status(&names.events, SequenceScope::Indexed);
                self.database = Some(database.await?);
                if self.expiries.is_empty() {
                    self.expiries = read_expiries(ledger, names, &self.outages).await?;
                }
                self.health = HealthData::read(ledger, names, &self.outages).await?;
                self.faults = self.read_faults(ledger, names).await?;
            }
        }
        Ok(())
    }
}
