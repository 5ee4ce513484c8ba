//! The data on which the delivery health rules decide.

use chrono::{DateTime, Utc};

use super::gaps::GapStatus;
use crate::findings::maintenance::PRUNE_GRACE;
use crate::findings::{failing_channels, losses, pumping, rates, silence};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::reconciliation::Reconciliation;
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::health::FindingCode::{self, Dropped, IntakeRefused, Silent, Unsent};
use nuncio_domain::health::acknowledgement::{Acknowledgement, acknowledged_at};
use nuncio_domain::health::balance::ChannelOutcomes;
use nuncio_domain::health::cohort::Cohort;
use nuncio_domain::health::outbox::OutboxStatus;
use nuncio_domain::health::paced::PacedBacklog;
use nuncio_domain::health::route::RouteProfiles;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::policy::Policy;
use nuncio_ledger::availability::failed_requests::FailedRequests;
use nuncio_ledger::claim::quota::BudgetUsage;
use nuncio_ledger::doubt::evidence::EvidenceStatus;
use nuncio_ledger::doubt::log_controls::MissingControl;
use nuncio_ledger::incident::broker_incidents::BrokerIncident;
use nuncio_ledger::process::consumers::ForeignConsumers;
use nuncio_ledger::receipt::uptime::TimerRest;
use nuncio_ledger::request::waiting::WaitingResends;
use nuncio_ledger::traffic::cohorts::OpenRate;
use nuncio_ledger::traffic::intake_failures::IntakeFailures;
use nuncio_ledger::traffic::intake_refusals::{ChannelRefusals, RejectedRequests};
use nuncio_ledger::traffic::losses::day_start;
use nuncio_ledger::traffic::ranges::DenseRange;
use nuncio_ledger::traffic::repeats::RepeatedMessage;
use nuncio_ledger::traffic::silence::{SendHistory, Silence};
use nuncio_ledger::unsent::expiry::ChannelExpiry;
use nuncio_ledger::unsent::former_names::LostCallbacks;
use nuncio_ledger::unsent::setbacks::IdleChannel;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::outages::{Outages, TRIPPED_FAILING_FOR};
use nuncio_settings::channel::ChannelSettings;

/// Recent outcomes and reconciliations of the configured channels and providers.
#[derive(Default)]
pub struct HealthData {
    /// The database's clock; `None` if this section was not loaded.
    pub now: Option<DateTime<Utc>>,
    pub cohorts: Vec<Cohort>,
    pub open_rates: Vec<OpenRate>,
    /// When the cohorts were last updated; `None` if never.
    pub counted_until: Option<DateTime<Utc>>,
    pub routes: RouteProfiles,
    /// The last result of each provider.
    pub reconciliations: Vec<Reconciliation>,
    pub(crate) continuous: Vec<Reconciliation>,
    pub(crate) contradictions: Vec<Reconciliation>,
    pub(crate) unresolved: Vec<Reconciliation>,
    pub budgets: Vec<(String, Quota, BudgetUsage)>,
    pub evidence: Vec<EvidenceStatus>,
    pub lost_callbacks: Vec<LostCallbacks>,
    pub waiting_resends: Vec<WaitingResends>,
    pub timer_rests: Vec<TimerRest>,
    /// Of each configured channel, since `day_start`.
    pub outcomes: Vec<ChannelOutcomes>,
    pub day_start: DateTime<Utc>,
    /// By provider, per second.
    pub learned_rates: Vec<(String, f64)>,
    pub paced: Vec<PacedBacklog>,
    pub failed_requests: Vec<FailedRequests>,
    /// Only at-least-once channels.
    pub idle_channels: Vec<IdleChannel>,
    pub dense_ranges: Vec<DenseRange>,
    pub repeated_messages: Vec<RepeatedMessage>,
    pub foreign_consumers: Vec<ForeignConsumers>,
    pub broker_incidents: Vec<(BrokerIncident, DateTime<Utc>)>,
    pub outboxes: Vec<OutboxStatus>,
    pub missing_controls: Vec<MissingControl>,
    /// Only the channels that have any.
    pub intake_refusals: Vec<ChannelRefusals>,
    pub intake_failures: Vec<IntakeFailures>,
    pub rejected_requests: Vec<RejectedRequests>,
    pub is_prune_overdue: bool,
    pub(crate) gaps: GapStatus,
    /// The channels that some running process evaluates.
    pub monitored_channels: Vec<String>,
    /// Of the channels that may be silent.
    pub send_histories: Vec<(String, SendHistory)>,
    /// Those that still have an effect, newest first.
    pub acknowledgements: Vec<Acknowledgement>,
    /// What `unsent` or `dropped` counts after an acknowledgement, and since when. The balance keeps the whole day.
    pub newer_outcomes: Vec<(FindingCode, ChannelOutcomes, DateTime<Utc>)>,
    /// What `intake_refused` counts.
    pub unacknowledged_refusals: Vec<ChannelRefusals>,
}

impl HealthData {
    pub(super) async fn read(
        ledger: &Ledger,
        names: &ConfiguredNames,
        outages: &Outages,
    ) -> Result<Self, LedgerError> {
        let (channels, providers) = (names.channel_names(), names.provider_names());
        let settings = Vec::from_iter(names.channels.values());
        let queues = Vec::from_iter(settings.iter().map(|it| it.queue.clone()));
        let acknowledgements = ledger.acknowledgements().await?;
        let recent = ledger
            .cohorts(&channels, &providers, &acknowledgements, rates::PERIODS)
            .await?;
        let mut reconciliations = ledger.last_reconciliations().await?;
        reconciliations.retain(|run| providers.contains(&run.provider));
        let budgets = settings
            .iter()
            .filter_map(|it| Some((it.name.to_string(), it.limits.budget?)));
        let budgets = Vec::from_iter(budgets);
        let usages = ledger.budget_usages(&budgets).await?;
        let budgets = budgets.into_iter().zip(usages);
        let budgets = budgets.map(|((channel, budget), usage)| (channel, budget, usage));
        let mut sms_channels = channels.clone();
        sms_channels.retain(|name| names.channels[name].kind == Kind::Sms);
        let mut at_least_once = settings.clone();
        at_least_once.retain(|it| it.policy == Policy::AtLeastOnce);
        let day_start = day_start(recent.now);
        let mut timer_rests = ledger.timer_rests().await?;
        timer_rests.retain(|rest| providers.contains(&rest.provider));
        let mut data = Self {
            budgets: budgets.collect(),
            evidence: ledger.evidence_statuses(&providers).await?,
            lost_callbacks: ledger.lost_callbacks().await?,
            outcomes: read_outcomes(ledger, &settings, day_start).await?,
            day_start,
            waiting_resends: ledger.waiting_resends(&channels).await?,
            timer_rests,
            learned_rates: ledger.learned_rates(&providers).await?,
            paced: ledger.paced_backlogs(&settings).await?,
            failed_requests: ledger
                .failed_requests(
                    &channels,
                    &outages.stopped_channels(names),
                    recent.now - TRIPPED_FAILING_FOR,
                )
                .await?,
            idle_channels: ledger
                .idle_channels(&at_least_once, failing_channels::PERIODS)
                .await?,
            dense_ranges: ledger.dense_ranges(&sms_channels, pumping::RULE).await?,
            repeated_messages: ledger.repeated_messages(&channels).await?,
            foreign_consumers: ledger.foreign_consumers(&channels).await?,
            broker_incidents: ledger.broker_incidents(&channels).await?,
            outboxes: ledger.outbox_statuses(&names.outboxes).await?,
            missing_controls: ledger.missing_controls(&providers).await?,
            intake_refusals: ledger.intake_refusals(&channels, None).await?,
            intake_failures: ledger.intake_failures(&channels, &queues).await?,
            rejected_requests: ledger.rejected_requests(&channels).await?,
            is_prune_overdue: match names.keep {
                Some(keep) => {
                    ledger
                        .has_prunable(
                            keep.max(ledger.longest_keep(Some(PRUNE_GRACE)).await?) + PRUNE_GRACE,
                        )
                        .await?
                }
                None => false,
            },
            gaps: GapStatus::read(ledger, &channels, &providers).await?,
            monitored_channels: ledger.monitored_channels().await?,
            now: Some(recent.now),
            routes: ledger.route_profiles().await?,
            cohorts: recent.cohorts,
            open_rates: recent.open_rates,
            counted_until: recent.counted_until,
            reconciliations,
            continuous: ledger.last_continuous_reconciliations().await?,
            contradictions: ledger.recent_contradictions().await?,
            unresolved: ledger.unresolved_reconciliations().await?,
            send_histories: match recent.counted_until {
                Some(until) => {
                    ledger
                        .send_histories(&channels, until, silence::DROP_FACTOR)
                        .await?
                }
                None => Vec::new(),
            },
            ..Self::default()
        };
        for status in &mut data.evidence {
            let provider = names.providers.get(&status.provider);
            status.receipts.is_configured = provider.is_some_and(|it| it.has_receipts);
        }
        let has_effect = |ack: &Acknowledgement| {
            let channel = ack.channel.as_deref().filter(|_| ack.code == Silent);
            let silence = channel.and_then(|channel| data.silence(channel));
            let is_restricted = |it: &EvidenceStatus| {
                ack.provider.as_ref() == Some(&it.provider)
                    && it
                        .restriction
                        .as_ref()
                        .is_some_and(|(_, since)| *since <= ack.at)
            };
            recent.now - ack.at < rates::PERIODS.lookback
                || ack.code == FindingCode::AccountRestricted
                    && data.evidence.iter().any(is_restricted)
                || silence.is_some_and(|one| one.detected_at <= ack.at)
        };
        data.acknowledgements = acknowledgements.into_iter().filter(has_effect).collect();
        data.read_unacknowledged(ledger, names).await?;
        if rates::has_many_refusals(&data.cohorts, &data.open_rates, recent.now) {
            ledger
                .mark_repeated_refusals(&mut data.cohorts, &channels, rates::PERIODS.lookback)
                .await?;
        }
        Ok(data)
    }

    /// Reads the daily sums of acknowledged findings again, from the time of the acknowledgement.
    async fn read_unacknowledged(
        &mut self,
        ledger: &Ledger,
        names: &ConfiguredNames,
    ) -> Result<(), LedgerError> {
        for day in &self.intake_refusals {
            let at = self.acknowledged_at(IntakeRefused, Some(&day.channel), None);
            let newer = if at > Some(day.since) {
                ledger
                    .intake_refusals(std::slice::from_ref(&day.channel), at)
                    .await?
            } else {
                vec![day.clone()]
            };
            self.unacknowledged_refusals.extend(newer);
        }
        for ack in &self.acknowledgements {
            if !matches!(ack.code, Unsent | Dropped) || ack.at < self.day_start {
                continue;
            }
            let only = ack.channel.as_ref().and_then(|it| names.channels.get(it));
            let since = ack.next_minute();
            for mut newer in read_outcomes(ledger, only.as_slice(), since).await? {
                // Until that minute begins, statistics return the current one.
                newer.groups.retain(|_| Some(since) <= self.now);
                self.newer_outcomes.push((ack.code, newer, since));
            }
        }
        Ok(())
    }

    pub(crate) fn acknowledged_at(
        &self,
        code: FindingCode,
        channel: Option<&str>,
        provider: Option<&str>,
    ) -> Option<DateTime<Utc>> {
        acknowledged_at(&self.acknowledgements, code, channel, provider)
    }

    pub(crate) fn silence(&self, channel: &str) -> Option<Silence> {
        let (_, history) = self
            .send_histories
            .iter()
            .find(|(name, _)| name == channel)?;
        silence::judge(history)
    }

    /// When a channel's budget resets, if it is exhausted.
    pub(crate) fn exhausted_budget(&self, channel: &str) -> Option<DateTime<Utc>> {
        let (.., usage) = self.budgets.iter().find(|(name, ..)| name == channel)?;
        usage.is_exhausted.then_some(usage.resets_at)
    }
}

pub(super) async fn read_expiries(
    ledger: &Ledger,
    names: &ConfiguredNames,
    outages: &Outages,
) -> Result<Vec<ChannelExpiry>, LedgerError> {
    let channels = names.channels.keys().map(|channel| {
        let stop = outages.stop_of(names, channel);
        (channel.as_str(), stop.map(|stop| stop.since))
    });
    ledger.channel_expiries(&channels.collect::<Vec<_>>()).await
}

/// The outcomes of each channel, with the costly counts only where they can decide a finding.
async fn read_outcomes(
    ledger: &Ledger,
    channels: &[&ChannelSettings],
    since: DateTime<Utc>,
) -> Result<Vec<ChannelOutcomes>, LedgerError> {
    let mut all = ledger.outcomes_since(channels, since).await?;
    for (outcomes, settings) in all.iter_mut().zip(channels) {
        if losses::depends_on_causes(outcomes) {
            outcomes.route_refusals = ledger
                .count_route_refusals(&outcomes.channel, since)
                .await?;
        }
        if losses::depends_on_peak(outcomes) {
            outcomes.peak_hour = ledger.peak_hour(outcomes, since).await?;
        }
        if settings.sends_codes() && losses::may_have_lockout(outcomes) {
            outcomes.locked_out = ledger.count_locked_out(&outcomes.channel, since).await?;
        }
    }
    Ok(all)
}
