//! Overdue notifications: those that the balance counts as waiting too long, and those that wait for an unavailable
//! provider. The stuck list shows them, and the console's shares include them.
//!
//! For each channel, about 10,000 of the oldest due notifications are read, and 10,000 that wait in a stream, up to
//! 50,000 for all channels together. A filter searches only those notifications.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use super::status::balance::{Balance, LateWaits};
use super::status::{StatusSection, StatusSnapshot};
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::{Doubt, codes};
use nuncio_ledger::query::filter::{Filter, Subset};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::query::waiting::{Wait, WaitingQuery, WaitingRow};
use nuncio_ledger::traffic::channel_stats::{ChannelCounts, MAX_COUNTED};
use nuncio_ledger::unsent::waiting::MAX_WAITING;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::json::RowJson;
use nuncio_ops::queues::QueueDepths;

codes! {
    /// Why a notification is overdue.
    OverdueCause {
        InDoubt = "in_doubt",
        ProviderUnavailable = "provider_unavailable",
        Paused = "paused",
        Budget = "budget",
        NoWorker = "no_worker",
        Backlog = "backlog",
        Retrying = "retrying",
        Unrenderable = "unrenderable",
        InLine = "in_line",
        /// Only of [orphans](nuncio_ledger::unsent::orphans), which are listed apart.
        NotConfigured = "not_configured",
    }
}

impl OverdueCause {
    pub const fn describe(self) -> &'static str {
        match self {
            Self::InDoubt => "it is in doubt",
            Self::ProviderUnavailable => "its provider is unavailable",
            Self::Paused => "sending is paused",
            Self::Budget => "the channel's budget is exhausted",
            Self::NoWorker => "no worker serves its channel",
            Self::Backlog => "its channel has a backlog",
            Self::Retrying => "its requests keep failing",
            Self::Unrenderable => "no request can be built for it",
            Self::InLine => "its stream is held up",
            Self::NotConfigured => "its channel is not configured",
        }
    }

    /// `None` if such a notification is on time. `is_blocked`: it is in doubt at an unavailable provider.
    fn of(wait: Wait, is_blocked: bool, late: &LateWaits) -> Option<Self> {
        let is_unavailable = is_blocked || late.due == Some(Self::ProviderUnavailable);
        match wait {
            Wait::Stuck => Some(Self::InDoubt),
            Wait::InDoubt => (late.in_doubt || is_unavailable).then_some(Self::InDoubt),
            Wait::Unrenderable => Some(Self::Unrenderable),
            Wait::Resend => Some(Self::ProviderUnavailable),
            Wait::Due | Wait::InLine | Wait::Retry | Wait::LateRetry if is_unavailable => {
                Some(Self::ProviderUnavailable)
            }
            Wait::Due => late.due,
            Wait::InLine => late.in_line.then_some(Self::InLine),
            Wait::Retry => late.retries.then_some(Self::Retrying),
            Wait::LateRetry => Some(Self::Retrying),
        }
    }
}

/// Stuck notifications with the same channel, provider and cause.
#[derive(Clone, Serialize)]
pub struct CauseGroup {
    pub channel: String,
    pub provider: String,
    /// The name of a [`Doubt`], or for queued ones of an [`OverdueCause`].
    pub cause: String,
    pub parked: i64,
    pub past_lease: i64,
    pub queued: i64,
    pub oldest: DateTime<Utc>,
}

impl CauseGroup {
    /// Adds up groups with the same channel, provider and cause. The oldest comes first.
    pub fn merge(groups: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut merged = BTreeMap::<_, Self>::new();
        for one in groups {
            let key = (one.channel.clone(), one.provider.clone(), one.cause.clone());
            let add = |sum: &mut Self| {
                sum.parked += one.parked;
                sum.past_lease += one.past_lease;
                sum.queued += one.queued;
                sum.oldest = sum.oldest.min(one.oldest);
            };
            merged.entry(key).and_modify(add).or_insert(one);
        }
        let mut merged = Vec::from_iter(merged.into_values());
        merged.sort_by_key(|group| group.oldest);
        merged
    }
}

/// The overdue notifications that match a filter.
#[derive(Default)]
pub struct Overdue {
    /// Oldest first.
    pub waiting: Vec<(WaitingRow, OverdueCause)>,
    /// Reading may have stopped at a limit.
    pub is_partial: bool,
    /// Of the filter's channel, or of all. They also count what is outside the ledger.
    pub balances: Vec<Balance>,
}

pub struct OverdueRow {
    pub row: Row,
    pub cause: OverdueCause,
    /// When it first came due.
    pub since: DateTime<Utc>,
}

/// A position in [`Overdue::waiting`].
pub type OverduePosition = (DateTime<Utc>, Uuid);

/// The field `overdue` of a stuck list.
#[derive(Serialize)]
pub struct OverdueJson<'a> {
    count: usize,
    is_partial: bool,
    groups: Vec<CauseGroup>,
    rows: Vec<OverdueRowJson<'a>>,
}

#[derive(Serialize)]
struct OverdueRowJson<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    overdue_cause: &'static str,
}

impl Overdue {
    /// With [`Filter::stuck`], omits the notifications that the filter itself selects.
    pub(crate) async fn read(
        ledger: &Ledger,
        names: &ConfiguredNames,
        queues: QueueDepths,
        filter: &Filter,
    ) -> Result<Self, LedgerError> {
        let all = Filter::default();
        let mut status = StatusSnapshot::read(ledger, names, &all, &StatusSection::ALL).await?;
        status.queues = queues;
        let balances = status.balances(names, &status.findings(names));
        Self::read_with(ledger, &status, balances, filter).await
    }

    /// `Overdue::read` for a caller that has the balances already.
    #[nuncio_runtime::boxed]
    pub async fn read_with(
        ledger: &Ledger,
        status: &StatusSnapshot,
        mut balances: Vec<Balance>,
        filter: &Filter,
    ) -> Result<Self, LedgerError> {
        balances.retain(|one| filter.channel.is_none() || one.channel == filter.channel);
        let late: HashMap<&str, &LateWaits> = balances
            .iter()
            .filter_map(|one| Some((one.channel.as_deref()?, &one.late)))
            .collect();
        let channels = |has: fn(&LateWaits) -> bool| {
            Vec::from_iter(late.keys().copied().filter(|name| has(late[name])))
        };
        let query = WaitingQuery {
            channels: channels(|_| true),
            with_due: channels(|late| late.due.is_some()),
            with_lines: channels(|late| late.in_line || late.due.is_some()),
        };
        let mut rows = ledger.waiting_rows(&query, filter).await?;
        let is_capped = |counts: &ChannelCounts| {
            counts.waiting > MAX_COUNTED && query.with_due.contains(&&*counts.channel)
                || counts.in_line > MAX_COUNTED && query.with_lines.contains(&&*counts.channel)
        };
        let is_partial = rows.len() as i64 >= MAX_WAITING || status.channels.iter().any(is_capped);
        // There are usually none, and matching the details of every open row is slow.
        if !rows.is_empty()
            && let Some(ids) = ledger.matching_ids(filter, false).await?
        {
            let ids = HashSet::<Uuid>::from_iter(ids);
            rows.retain(|row| ids.contains(&row.id));
        }
        let waiting = rows.into_iter().filter_map(|row| {
            let is_blocked =
                row.doubt.is_some() && status.outages.provider(&row.provider).is_some();
            let cause = OverdueCause::of(row.wait, is_blocked, late.get(&*row.channel)?)?;
            Some((row, cause))
        });
        let mut waiting = Vec::from_iter(waiting);
        waiting.sort_by_key(|(row, _)| (row.since, row.id));
        Ok(Self {
            waiting,
            is_partial,
            balances,
        })
    }

    /// Up to `limit` of them, to follow `listed` on a page. One that has ended since it was read keeps its position.
    #[nuncio_runtime::boxed]
    pub async fn rows(
        &self,
        ledger: &Ledger,
        listed: &[Row],
        after: Option<OverduePosition>,
        limit: usize,
    ) -> Result<Vec<OverdueRow>, LedgerError> {
        let listed: HashSet<Uuid> = listed.iter().map(|row| row.id).collect();
        let page: Vec<_> = self
            .waiting
            .iter()
            .filter(|(row, _)| Some((row.since, row.id)) > after && !listed.contains(&row.id))
            .take(limit.saturating_sub(listed.len()))
            .collect();
        if page.is_empty() {
            return Ok(Vec::new());
        }
        let rows = ledger.rows_by_id(page.iter().map(|(row, _)| row.id).collect());
        let mut rows: HashMap<Uuid, Row> =
            rows.await?.into_iter().map(|row| (row.id, row)).collect();
        let page = page.into_iter().filter_map(|(waiting, cause)| {
            Some(OverdueRow {
                row: rows.remove(&waiting.id)?,
                cause: *cause,
                since: waiting.since,
            })
        });
        Ok(page.collect())
    }

    /// Filters that select them, in parts of up to `page` ids. Those for a backlog are not limited to what was read.
    pub(crate) fn filters(&self, filter: &Filter, page: usize) -> Vec<Filter> {
        let backlogs = self.balances.iter().filter(|one| one.late.due.is_some());
        let backlogs = Vec::from_iter(backlogs.filter_map(|one| one.channel.as_ref()));
        let ids = self
            .waiting
            .iter()
            .filter(|(row, _)| row.wait != Wait::Due || !backlogs.contains(&&row.channel))
            .map(|(row, _)| row.id);
        let ids = Vec::from_iter(ids);
        let by_id = ids.chunks(page).map(|ids| Filter {
            ids: Some(ids.to_vec()),
            ..Filter::default()
        });
        let due = backlogs.into_iter().map(|channel| Filter {
            stuck: false,
            channel: Some(channel.clone()),
            phases: vec![Phase::Queued],
            subset: Some(Subset::Due),
            ..filter.clone()
        });
        due.chain(by_id).collect()
    }

    pub fn groups(&self) -> Vec<CauseGroup> {
        CauseGroup::merge(self.waiting.iter().map(|(row, cause)| {
            let doubt = row.doubt.filter(|_| *cause == OverdueCause::InDoubt);
            CauseGroup {
                channel: row.channel.clone(),
                provider: row.provider.clone(),
                cause: doubt.map_or(cause.as_str(), Doubt::as_str).to_owned(),
                parked: 0,
                past_lease: doubt.is_some().into(),
                queued: doubt.is_none().into(),
                oldest: row.since,
            }
        }))
    }

    pub fn json<'a>(&self, rows: &'a [OverdueRow]) -> OverdueJson<'a> {
        let rows = rows.iter().map(|one| OverdueRowJson {
            row: RowJson::from(&one.row),
            overdue_cause: one.cause.as_str(),
        });
        OverdueJson {
            count: self.waiting.len(),
            is_partial: self.is_partial,
            groups: self.groups(),
            rows: rows.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::OverdueCause::{Backlog, InDoubt, InLine, Paused, ProviderUnavailable, Retrying};
    use super::*;

    #[test]
    fn a_wait_is_overdue_if_the_balance_says_so_or_its_provider_is_unavailable() {
        let late = |change: fn(&mut LateWaits)| {
            let mut late = LateWaits::default();
            change(&mut late);
            late
        };
        let (healthy, down) = (late(|_| ()), Some(ProviderUnavailable));
        let all_down = [Some(InDoubt), down, down, down];
        for (late, is_blocked, expected) in [
            (healthy.clone(), false, [None; 4]),
            (healthy.clone(), true, all_down),
            (
                late(|it| it.due = Some(ProviderUnavailable)),
                false,
                all_down,
            ),
            (
                late(|it| it.in_doubt = true),
                false,
                [Some(InDoubt), None, None, None],
            ),
            (
                late(|it| it.due = Some(Backlog)),
                false,
                [None, Some(Backlog), None, None],
            ),
            (
                late(|it| it.due = Some(Paused)),
                false,
                [None, Some(Paused), None, None],
            ),
            (
                late(|it| it.in_line = true),
                false,
                [None, None, Some(InLine), None],
            ),
            (
                late(|it| it.retries = true),
                false,
                [None, None, None, Some(Retrying)],
            ),
        ] {
            let waits = [Wait::InDoubt, Wait::Due, Wait::InLine, Wait::Retry];
            let causes = waits.map(|wait| OverdueCause::of(wait, is_blocked, &late));
            assert_eq!(causes, expected, "{late:?} {is_blocked}");
        }
        for wait in [
            Wait::Stuck,
            Wait::LateRetry,
            Wait::Unrenderable,
            Wait::Resend,
        ] {
            assert!(OverdueCause::of(wait, false, &healthy).is_some(), "{wait}");
        }
    }
}
