//! Lists notifications together with the status that explains why they are not being sent.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

use uuid::Uuid;

use super::findings::HealthFinding;
use super::findings::backlog::paced::PacedChannel;
use super::incident::{self, IncidentView};
use super::overdue::{CauseGroup, Overdue, OverdueCause, OverdueRow};
use super::status::balance::Balance;
use super::status::{StatusSection, StatusSnapshot};
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::ProviderRequest;
use nuncio_engine::broker::queue_depth::QueueDepth;
use nuncio_ledger::query::filter::{Filter, Moment, Subset};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::query::stuck::StuckGroup;
use nuncio_ledger::unsent::orphans::Orphans;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::offers::unless_slow;
use nuncio_ops::queues::ChannelQueues;
use nuncio_ops::row_table::TableRow;

/// The default time range for final phases: there can be millions of rows a day, with only a coarse index by time.
const DEFAULT_RANGE: Duration = Duration::from_hours(1);

/// The warning that `DEFAULT_RANGE` was applied.
pub const RECENT_ONLY: &str =
    "Only notifications accepted within the last hour are listed; use --since to go further back.";

/// The cause shown for queued notifications whose channel is not configured.
pub const NOT_CONFIGURED: &str = OverdueCause::NotConfigured.as_str();

/// The result of [`read`].
pub struct Listing {
    pub rows: Vec<Row>,
    /// More rows match than the limit allows.
    pub more: bool,
    /// What a list of stuck notifications has besides `rows`, and as many of them as the limit still allows.
    pub overdue: Overdue,
    pub overdue_rows: Vec<OverdueRow>,
    /// The requests of the listed rows whose outcomes depend on them.
    pub requests: HashMap<Uuid, Vec<ProviderRequest>>,
    /// The default time range was applied.
    pub is_recent: bool,
    pub status: StatusSnapshot,
    /// The findings that match the filter. Only a list of stuck notifications has every kind.
    pub findings: Vec<HealthFinding>,
    /// The same by their cause, and the incidents that await a resend. Only for a list of stuck notifications, or after
    /// [`Listing::add_steps`].
    pub incidents: Vec<IncidentView<HealthFinding>>,
    /// Of the channels that match the filter, for a list of stuck notifications.
    pub balances: Vec<Balance>,
    pub paced: Vec<PacedChannel>,
    /// `None` if they belong on the list and none was found, but not every queue could be measured.
    pub dead_letters: Option<Vec<QueueDepth>>,
}

/// Reads up to `limit` matching notifications. `queues` is called only if the list needs queue depths.
pub async fn read(
    ledger: &Ledger,
    names: &ConfiguredNames,
    queues: impl AsyncFnOnce(&[&str]) -> Result<Vec<ChannelQueues>, String>,
    mut filter: Filter,
    limit: u32,
) -> Result<Listing, LedgerError> {
    use StatusSection::{Backlogs, Blocked, Channels, MissingTemplates, Outages, Processes, Stuck};

    let is_recent = apply_default_range(&mut filter);
    // Orphans, findings and dead letters have no cause of doubt, and dead letters have no provider.
    let with_orphans = filter.includes_orphans();
    let with_dead_letters = with_orphans && filter.provider.is_none();

    let mut sections = vec![Outages, Blocked, MissingTemplates];
    if filter.stuck {
        sections.extend([Stuck, Backlogs, Processes, StatusSection::PendingResends]);
    }
    if with_orphans {
        sections.extend([Channels, StatusSection::Orphans, StatusSection::Health]);
    }
    if with_dead_letters {
        sections.push(StatusSection::Quarantined);
        sections.extend(filter.channel.is_none().then_some(StatusSection::Events));
    }
    let mut status = StatusSnapshot::read(ledger, names, &filter, &sections).await?;

    let mut rows = rows(ledger, &filter, &status.orphans, limit + 1).await?;
    let more = rows.len() > limit as usize;
    rows.truncate(limit as usize);

    let is_selected = |channel: &str| filter.channel.as_deref().is_none_or(|only| only == channel);
    let mut channels = status.outages.stopped_channels(names);
    let configured = names.channels.keys().map(String::as_str);
    channels.extend(configured.filter(|name| with_orphans && is_selected(name)));
    if with_dead_letters || !channels.is_empty() {
        status.queues = queues(&channels).await.into();
    }
    let mut findings = status.findings(names);
    let mut balances = status.balances(names, &findings);
    balances.retain(|one| one.channel.as_deref().is_none_or(is_selected));
    let overdue = if with_orphans {
        Overdue::read_with(ledger, &status, balances.clone(), &filter).await?
    } else if filter.stuck {
        Overdue::read(ledger, names, status.queues.clone(), &filter).await?
    } else {
        Overdue::default()
    };
    let overdue_rows = overdue.rows(ledger, &rows, None, limit as usize).await?;
    let requests = ledger
        .requests(&ids_with_notable_requests(&rows, &overdue_rows))
        .await?;
    findings.retain(|one| concerns(&one.channel, &one.provider, names, &filter));
    let mut incidents = Vec::new();
    if filter.stuck {
        incidents = current_incidents(ledger, names, &status, &findings, &filter).await?;
    }
    let has_provider = |channel: &String| concerns(&Some(channel.clone()), &None, names, &filter);
    status.resend_offers.retain(|it| has_provider(&it.channel));
    let acknowledgements = &mut status.health.acknowledgements;
    acknowledgements.retain(|one| concerns(&one.channel, &one.provider, names, &filter));
    status.events.retain(crate::findings::events::is_late);
    status.backlogs.retain(|backlog| {
        (status.stuck.iter()).any(|one| one.provider == backlog.provider && one.past_lease > 0)
    });
    let dead = status.queues.dead_letters();
    let dead = dead.filter(|dead| with_dead_letters && is_selected(&dead.channel));
    let dead: Vec<_> = dead.cloned().collect();
    let is_measured = !dead.is_empty() || status.queues.unmeasured().is_empty();
    let is_known = !with_dead_letters || status.queues.error.is_none() && is_measured;
    Ok(Listing {
        paced: names
            .channels
            .keys()
            .filter(|name| is_selected(name))
            .filter_map(|name| status.paced_channel(names, name))
            .collect(),
        findings,
        incidents,
        balances,
        rows,
        more,
        overdue,
        overdue_rows,
        requests,
        is_recent,
        dead_letters: is_known.then_some(dead),
        status,
    })
}

impl Listing {
    /// Gives any other list the steps that `nuncio status` shows for its findings and its failed notifications.
    #[nuncio_runtime::boxed]
    pub async fn add_steps(
        &mut self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        filter: &Filter,
    ) -> Result<(), LedgerError> {
        let failed = self.rows.iter().filter(|row| row.phase == Phase::Failed);
        let failed_on = HashSet::<_>::from_iter(failed.map(|row| &row.channel));
        if self.findings.is_empty() && failed_on.is_empty() {
            return Ok(());
        }
        let read = async {
            let sections = [&StatusSection::ALL[..], &[StatusSection::PendingResends]].concat();
            let status = StatusSnapshot::read(ledger, names, &Filter::default(), &sections).await?;
            let findings = status.findings(names);
            let incidents = current_incidents(ledger, names, &status, &findings, filter).await?;
            Ok((incidents, status.resend_offers))
        };
        let (mut incidents, mut offers) = unless_slow(read.await)?;
        offers.retain(|it| failed_on.contains(&it.channel));
        incidents.retain(|it| {
            self.findings.iter().any(|finding| it.has(finding))
                || it.offers_resend() && it.channels.iter().any(|name| failed_on.contains(name))
        });
        (self.incidents, self.status.resend_offers) = (incidents, offers);
        Ok(())
    }
}

/// The incidents of these findings, and the others that concern the filter.
async fn current_incidents(
    ledger: &Ledger,
    names: &ConfiguredNames,
    status: &StatusSnapshot,
    findings: &[HealthFinding],
    filter: &Filter,
) -> Result<Vec<IncidentView<HealthFinding>>, LedgerError> {
    let mut incidents = incident::current(ledger, names, status, findings).await?;
    incidents.retain(|one| {
        let is_wanted =
            |channel: Option<String>| concerns(&channel, &one.key.provider, names, filter);
        // The key of a crash names neither a channel nor a provider.
        !one.findings.is_empty()
            || one.key.provider.is_some() && is_wanted(one.key.channel.clone())
            || one.channels.iter().cloned().map(Some).any(is_wanted)
    });
    Ok(incidents)
}

fn ids_with_notable_requests(rows: &[Row], overdue: &[OverdueRow]) -> Vec<Uuid> {
    rows.iter()
        .chain(overdue.iter().map(|it| &it.row))
        .filter(|row| {
            row.in_doubt_since().is_some() || row.not_delivered() || row.resend.is_waiting
        })
        .map(|row| row.id)
        .collect()
}

/// Whether a finding concerns the filter's channel and provider, directly or because the channel uses the provider.
pub fn concerns(
    channel: &Option<String>,
    provider: &Option<String>,
    names: &ConfiguredNames,
    filter: &Filter,
) -> bool {
    let uses = |channel: &Option<String>, provider: &Option<String>| {
        (channel.as_ref().zip(provider.as_ref())).is_none_or(|(channel, provider)| {
            // The providers of a channel that is not configured are unknown.
            !names.channels.contains_key(channel) || names.providers_of(channel).contains(provider)
        })
    };
    let has_channel = match (channel, &filter.channel) {
        (Some(own), Some(wanted)) => own == wanted,
        (_, wanted) => uses(wanted, provider),
    };
    let has_provider = match (provider, &filter.provider) {
        (Some(own), Some(wanted)) => own == wanted,
        (_, wanted) => uses(channel, wanted),
    };
    has_channel && has_provider
}

/// Limits a filter to `DEFAULT_RANGE` if it needs a time range and has none. Returns whether it did.
pub fn apply_default_range(filter: &mut Filter) -> bool {
    // Open rows are few and have their own indexes, as do keys.
    let is_open = !filter.phases.is_empty() && filter.phases.iter().all(|phase| !phase.is_final());
    let has_start = filter.since.or(filter.ended_since).is_some()
        || filter.incident.is_some()
        || filter.subset == Some(Subset::Offered);
    let applies = !has_start && filter.ids.is_none() && !filter.stuck && !is_open;
    if applies {
        filter.since = Some(Moment::Ago(DEFAULT_RANGE));
    }
    applies
}

/// The orphans that belong on this filter's list because their channel is not configured.
#[nuncio_runtime::boxed]
pub async fn orphans(
    ledger: &Ledger,
    names: &ConfiguredNames,
    filter: &Filter,
) -> Result<Vec<Orphans>, LedgerError> {
    if !filter.includes_orphans() {
        return Ok(Vec::new());
    }
    let mut orphans = ledger.orphans(names, filter).await?;
    orphans.retain(|one| !one.has_channel);
    Ok(orphans)
}

/// A page of the list: up to `limit` matching rows, including those that wait on the missing channels of `orphans`.
#[nuncio_runtime::boxed]
pub async fn rows(
    ledger: &Ledger,
    filter: &Filter,
    orphans: &[Orphans],
    limit: u32,
) -> Result<Vec<Row>, LedgerError> {
    let mut rows = ledger.rows(filter, limit).await?;
    let without = orphans.iter().filter(|one| !one.has_channel);
    let mut channels: Vec<String> = without.map(|one| one.channel.clone()).collect();
    channels.dedup();
    if channels.is_empty() {
        return Ok(rows);
    }
    let waiting = ledger.waiting_on(&channels, filter, limit).await?;
    rows.extend(ledger.rows_by_id(waiting).await?);
    // An orphan in lasting doubt is in both results, and a row may have changed between the queries.
    let mut seen = HashSet::new();
    rows.retain(|row| !row.phase.is_final() && seen.insert(row.id));
    rows.sort_by_key(|row| (row.position().doubt_since, Reverse(row.accepted_at), row.id));
    rows.truncate(limit as usize);
    Ok(rows)
}

/// The groups of the stuck list's [`rows`].
pub fn groups(stuck: &[StuckGroup], orphans: &[Orphans]) -> Vec<CauseGroup> {
    let in_doubt = stuck.iter().map(|group| CauseGroup {
        channel: group.channel.clone(),
        provider: group.provider.clone(),
        cause: group.cause.clone(),
        parked: group.parked,
        past_lease: group.past_lease,
        queued: 0,
        oldest: group.oldest,
    });
    let queued = orphans.iter().filter(|group| group.queued > 0);
    let queued = queued.map(|group| CauseGroup {
        channel: group.channel.clone(),
        provider: group.provider.clone(),
        cause: NOT_CONFIGURED.to_owned(),
        parked: 0,
        past_lease: 0,
        queued: group.queued,
        oldest: group.oldest,
    });
    in_doubt.chain(queued).collect()
}

/// The listed rows, followed by the overdue ones, each with what it waits for.
pub fn table_rows<'a>(
    rows: &'a [Row],
    overdue: &'a [OverdueRow],
    stuck: bool,
) -> Vec<TableRow<'a>> {
    let listed = rows.iter().map(|row| TableRow {
        wait: (stuck && row.cause().is_none()).then(|| OverdueCause::NotConfigured.describe()),
        ..row.into()
    });
    let overdue = overdue.iter().map(|one| TableRow {
        row: &one.row,
        overdue_since: Some(one.since),
        wait: (one.cause != OverdueCause::InDoubt).then(|| one.cause.describe()),
    });
    listed.chain(overdue).collect()
}
