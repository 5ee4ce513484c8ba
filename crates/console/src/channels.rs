//! The start page and the channel pages.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, Query, State};
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};

use super::Console;
use super::render::chart::Chart;
use super::render::figures::{FigureRow, count_link};
use super::render::page::{ConsoleError, ConsolePage, is_json};
use super::render::period::Period;
use super::render::problem_card::{StatusProblem, checks};
use super::render::samples::{MinuteSeries, backlog_chart};
use super::stats::DeliveryView;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::Level;
use nuncio_domain::health::acknowledgement::Acknowledgement;
use nuncio_domain::stats::{Count, Dimension, GroupKey, Totals};
use nuncio_health::finding_history::FindingHistory;
use nuncio_health::findings::backlog::paced::PacedChannel;
use nuncio_health::incident::{self, IncidentView};
use nuncio_health::list::concerns;
use nuncio_health::overdue::Overdue;
use nuncio_health::status::StatusSnapshot;
use nuncio_health::status::balance::Balance;
use nuncio_ledger::LedgerError;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::traffic::channel_stats::{ChannelCounts, ChannelSample, MAX_COUNTED};
use nuncio_ops::offers::ResendOffer;
use nuncio_ops::outages::{PauseJson, describe_provider};
use nuncio_ops::pause::affected_channels;
use nuncio_output::format;
use nuncio_output::rich_text::RichText;

/// The time range of the start page's samples.
const OVERVIEW_RANGE: Duration = Duration::from_hours(3);
/// The time range on a channel's page: all that the ledger keeps.
const CHANNEL_RANGE: Duration = Duration::from_hours(24);

/// The overview highlights these unless they are zero.
const NOTABLE_COUNTS: [Count; 4] = [
    Count::WaitingTooLong,
    Count::RefusedAtIntake,
    Count::Spam,
    Count::SentTwice,
];

const BY_PROVIDER: [Dimension; 2] = [Dimension::Channel, Dimension::Provider];

#[derive(Deserialize)]
pub(super) struct PeriodQuery {
    pub period: Option<String>,
}

#[derive(Serialize)]
struct StartPage<'a> {
    now: DateTime<Utc>,
    title: &'a str,
    /// The result of the request. An HTML page has it in its frame.
    notice: Option<&'a str>,
    urgent: usize,
    #[serde(skip_serializing_if = "is_json")]
    has_crash: bool,
    #[serde(skip_serializing_if = "is_json")]
    has_worker: bool,
    troubles: Vec<StatusProblem>,
    /// The same, by their cause.
    incidents: Vec<IncidentView<StatusProblem>>,
    ended_incidents: Vec<IncidentView<StatusProblem>>,
    /// Both kinds, as the page shows them.
    #[serde(skip_serializing_if = "is_json")]
    cards: Vec<IncidentView<StatusProblem>>,
    resend_offers: &'a [ResendOffer],
    acknowledged: &'a [Acknowledgement],
    history: FindingHistory,
    looked_at: Vec<&'static str>,
    has_broker: bool,
    balance: Vec<BalanceRow>,
    channels: Vec<ChannelView<'a>>,
    delivery: DeliveryView,
    groups: Vec<FigureRow>,
}

#[derive(Serialize)]
struct BalanceRow {
    #[serde(flatten)]
    balance: Balance,
    /// Those of the sent ones that were reported as undelivered or bounced.
    undelivered: u64,
    /// The channel is not stopped, and every figure is known to be zero.
    idle: bool,
    #[serde(skip_serializing_if = "is_json")]
    cells: Vec<CountCell>,
}

/// A cell of the overview's table.
#[derive(Serialize)]
struct CountCell {
    label: &'static str,
    /// `None` if it is unknown.
    value: Option<u64>,
    is_partial: bool,
    /// Its column is left out while it is zero on every channel.
    is_optional: bool,
    /// Its CSS class, unless it is zero.
    tone: &'static str,
    href: Option<String>,
}

#[derive(Serialize)]
struct ChannelPage<'a> {
    #[serde(flatten)]
    channel: ChannelView<'a>,
    can_stop: Vec<PauseControl<'a>>,
    delivery: DeliveryView,
    groups: Vec<FigureRow>,
    backlog: Chart,
    history: FindingHistory,
    /// Each reason with its count, within the last day.
    refused_at_intake: Vec<(String, u64)>,
}

/// The channel or one of its providers, as something to pause, resume or test.
#[derive(Serialize)]
pub(super) struct PauseControl<'a> {
    part: &'static str,
    name: &'a str,
    paused: bool,
    closed: bool,
    /// The channels that a pause would stop.
    stops: Vec<&'a str>,
}

#[derive(Serialize)]
struct ChannelView<'a> {
    #[serde(flatten)]
    counts: &'a ChannelCounts,
    paused: Option<PauseJson<'a>>,
    has_broker: bool,
    queue: Option<&'a String>,
    in_queue: Option<u32>,
    most: i64,
    a_minute: Option<i64>,
    paced: Option<PacedChannel>,
    providers: Vec<ProviderView<'a>>,
    minutes: MinuteSeries,
}

#[derive(Serialize)]
struct ProviderView<'a> {
    name: &'a str,
    closed: Option<RichText>,
    paused: Option<PauseJson<'a>>,
}

pub(super) async fn start(
    State(console): State<Arc<Console>>,
    Query(PeriodQuery { period }): Query<PeriodQuery>,
) -> Result<ConsolePage, ConsoleError> {
    let period = Period::parse(period.as_deref())?;
    Ok(console.start(None, period).await?.live())
}

pub(super) async fn one(
    State(console): State<Arc<Console>>,
    Path(name): Path<String>,
    Query(PeriodQuery { period }): Query<PeriodQuery>,
) -> Result<ConsolePage, ConsoleError> {
    let period = Period::parse(period.as_deref())?;
    let status = console.status().await?;
    let Some(channel) = status.channels.iter().find(|one| one.channel == name) else {
        return Err(ConsoleError::not_found(
            "This process's configuration has no such channel.",
        ));
    };
    let mut minutes = console.ledger.channel_samples(CHANNEL_RANGE).await?;
    minutes.retain(|minute| minute.channel == name);
    let scope = GroupKey {
        channel: Some(name.clone()),
        ..GroupKey::default()
    };
    let filter = Filter {
        channel: Some(name.clone()),
        ..Filter::default()
    };
    let overdue = console.overdue(&filter).await?;
    let mut delivery = console
        .delivery(&scope, &BY_PROVIDER, period, &overdue)
        .await?;
    delivery.periods = period.tabs(&format!("/channels/{name}"), &[]);
    let providers = console.names.providers_of(&name).iter();
    let providers = providers.map(|provider| (PauseTarget::Provider, provider));
    let targets = std::iter::once((PauseTarget::Channel, &name)).chain(providers);
    let controls = targets.map(|(part, name)| console.pause_control(&status, part, name));
    let refusals = console
        .ledger
        .intake_refusals(std::slice::from_ref(&name), None);
    let refusals = refusals.await?.pop();
    let mut history = console.finding_history(period, channel.now).await?;
    history.findings.retain(|it| {
        concerns(
            &it.record.key.channel,
            &it.record.key.provider,
            &console.names,
            &filter,
        )
    });
    history
        .incidents
        .retain(|it| concerns(&it.key.channel, &it.key.provider, &console.names, &filter));
    let page = ChannelPage {
        history,
        refused_at_intake: refusals.map(|one| one.reasons).unwrap_or_default(),
        channel: console.channel_view(channel, &status, &minutes, CHANNEL_RANGE),
        can_stop: controls.collect(),
        groups: provider_rows(&delivery, std::slice::from_ref(&name), &console.names),
        backlog: backlog_chart(&minutes, period, channel.now),
        delivery,
    };
    let shown = context! { shown_at => Serde(status.read_at()) };
    Ok(ConsolePage::new("channel", format::name(&name), page)
        .with_context(shown)
        .live())
}

impl Console {
    /// The start page, with an optional notice about the last action.
    pub(super) async fn start(
        &self,
        notice: Option<&str>,
        period: Period,
    ) -> Result<ConsolePage, LedgerError> {
        let status = self.status().await?;
        let minutes = self.ledger.channel_samples(OVERVIEW_RANGE).await?;
        let findings = status.findings(&self.names);
        let balance = status.balances(&self.names, &findings);
        let (all, unfiltered) = (GroupKey::default(), Filter::default());
        let overdue =
            Overdue::read_with(&self.ledger, &status, balance.clone(), &unfiltered).await?;
        let mut delivery = self.delivery(&all, &BY_PROVIDER, period, &overdue).await?;
        delivery.periods = period.tabs("/", &[]);
        let balance = self.balance_rows(&status, balance);
        let all = incident::current::<StatusProblem>(&self.ledger, &self.names, &status, &findings)
            .await?;
        let cards = incident::for_display(&all);
        let (ended_incidents, incidents) = all.into_iter().partition(IncidentView::awaits_resend);
        let problems: Vec<_> = findings.into_iter().map(StatusProblem::from).collect();
        let urgent = problems.iter().filter(|problem| problem.urgent).count();
        // No finding reports this until messages have waited for longer than a restart takes.
        let has_worker = status.processes.iter().any(|it| it.is_running_worker());
        let title = match cards
            .iter()
            .filter(|it| it.level == Level::Critical)
            .count()
        {
            0 if cards.is_empty() && status.unsettled_after_crashes > 0 => {
                "A worker has died".to_owned()
            }
            0 if !has_worker => "No worker is running".to_owned(),
            0 if cards.is_empty() && status.resend_offers.is_empty() => "No problems".to_owned(),
            0 => "No urgent problems".to_owned(),
            1 => "1 urgent problem".to_owned(),
            several => format!("{several} urgent problems"),
        };
        let view = |channel| self.channel_view(channel, &status, &minutes, OVERVIEW_RANGE);
        let page = StartPage {
            now: delivery.coverage.now,
            title: &title,
            notice,
            urgent,
            has_crash: status.unsettled_after_crashes > 0,
            has_worker,
            troubles: problems,
            incidents,
            ended_incidents,
            cards,
            resend_offers: &status.resend_offers,
            acknowledged: &status.health.acknowledgements,
            history: self.finding_history(period, delivery.coverage.now).await?,
            looked_at: checks(self.queues.broker.is_enabled()),
            has_broker: self.queues.broker.is_enabled(),
            balance,
            channels: status.channels.iter().map(view).collect(),
            groups: provider_rows(&delivery, &self.names.channel_names(), &self.names),
            delivery,
        };
        let shown = context! { shown_at => Serde(status.read_at()) };
        Ok(ConsolePage::new("start", &title, page).with_context(shown))
    }

    pub(super) fn pause_control<'a>(
        &'a self,
        status: &StatusSnapshot,
        part: PauseTarget,
        name: &'a str,
    ) -> PauseControl<'a> {
        PauseControl {
            part: part.as_str(),
            name,
            paused: status.outages.pause(part, name).is_some(),
            closed: part == PauseTarget::Provider && status.outages.provider(name).is_some(),
            stops: affected_channels(&self.names, part, name),
        }
    }

    fn balance_rows(&self, status: &StatusSnapshot, balances: Vec<Balance>) -> Vec<BalanceRow> {
        let stopped = status.outages.stopped_channels(&self.names);
        let rows = balances.into_iter().map(|balance| BalanceRow {
            undelivered: Count::NotDelivered.of(&balance.totals),
            cells: count_cells(&balance),
            idle: balance.is_empty()
                && !stopped.contains(&balance.channel.as_deref().unwrap_or_default()),
            balance,
        });
        rows.collect()
    }

    fn channel_view<'a>(
        &'a self,
        counts: &'a ChannelCounts,
        status: &'a StatusSnapshot,
        minutes: &[ChannelSample],
        range: Duration,
    ) -> ChannelView<'a> {
        let (channel, outages) = (&counts.channel, &status.outages);
        let providers = self.names.providers_of(channel).iter();
        let providers = providers.map(|name| ProviderView {
            name,
            closed: outages.provider(name).map(describe_provider),
            paused: outages.pause(PauseTarget::Provider, name).map(Into::into),
        });
        let own: Vec<&ChannelSample> =
            (minutes.iter().filter(|one| one.channel == *channel)).collect();
        ChannelView {
            counts,
            paused: outages.pause(PauseTarget::Channel, channel).map(Into::into),
            has_broker: self.queues.broker.is_enabled(),
            queue: self.names.queue_of(channel),
            in_queue: status.queues.waiting(channel),
            most: MAX_COUNTED,
            paced: status.paced_channel(&self.names, channel),
            a_minute: own.last().map(|minute| minute.accepted),
            providers: providers.collect(),
            minutes: MinuteSeries::new(&own, counts.now, range),
        }
    }
}

fn count_cells(balance: &Balance) -> Vec<CountCell> {
    let since = balance.since.format("%F %R").to_string();
    let conditions = Vec::from_iter(balance.channel.as_deref().map(|name| ("channel", name)));
    let cells = balance.counts().map(|(count, value)| CountCell {
        label: count.label(),
        value,
        is_partial: balance.waiting_is_partial
            && matches!(count, Count::Waiting | Count::WaitingTooLong),
        is_optional: matches!(count, Count::Spam | Count::Resent | Count::SentTwice),
        tone: if count == Count::Lost {
            "bad"
        } else if NOTABLE_COUNTS.contains(&count) {
            "watch"
        } else {
            ""
        },
        href: count_link(count, (conditions.as_slice(), since.as_str())),
    });
    cells.into()
}

/// Each channel's totals, followed by those of its providers if it has had more than one.
fn provider_rows(
    delivery: &DeliveryView,
    channels: &[String],
    names: &ConfiguredNames,
) -> Vec<FigureRow> {
    let mut rows = Vec::new();
    for channel in channels {
        let configured = names.providers_of(channel).iter();
        let mut providers: Vec<(Option<&String>, Totals)> = configured
            .map(|name| (Some(name), Totals::default()))
            .collect();
        let mut total = Totals::default();
        let groups = delivery.groups.iter();
        for group in groups.filter(|group| group.key.channel.as_ref() == Some(channel)) {
            total.merge(&group.totals);
            let provider = group.key.provider.as_ref();
            match providers.iter_mut().find(|(name, _)| *name == provider) {
                Some((_, totals)) => totals.merge(&group.totals),
                None if provider.is_some() => providers.push((provider, group.totals.clone())),
                None => {}
            }
        }
        match &mut providers[..] {
            [(_, only)] => *only = total,
            _ => providers.insert(0, (None, total)),
        }
        rows.extend(providers.into_iter().map(|(provider, totals)| {
            let key = GroupKey {
                channel: Some(channel.clone()),
                provider: provider.cloned(),
                ..GroupKey::default()
            };
            delivery.row(key, totals)
        }));
    }
    rows
}
