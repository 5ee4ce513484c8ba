//! Delivery statistics: their own page, and the section that the start page and the channel pages share.
//!
//! The chart shows a stuck message at the time when it should have been sent. If that was before the chart's period,
//! the message is in the first column. Messages that are stuck in RabbitMQ are in the last column, because nuncio
//! cannot see their age. The chart of a channel's backlog reaches back at most one day.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State};
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};

use super::Console;
use super::decide::invalid;
use super::render::chart::{Chart, ChartData, Series};
use super::render::figures::{FigureRow, JSON_OUTCOMES, OUTCOMES, Outcome};
use super::render::links::{self, Tab};
use super::render::overdue;
use super::render::page::{ConsoleError, ConsolePage, is_html, is_json};
use super::render::paging::{Pager, Paging};
use super::render::period::Period;
use nuncio_domain::recipient::destination::OTHER;
use nuncio_domain::stats::{Dimension, GroupKey, Totals};
use nuncio_health::overdue::Overdue;
use nuncio_health::stopped::StoppedMessages;
use nuncio_ledger::LedgerError;
use nuncio_ledger::query::filter::{Filter, Moment};
use nuncio_ledger::stats::{Coverage, StatsGroup, StatsQuery};
use nuncio_ops::filter::FIELDS;
use nuncio_toml::values::unknown_name;

const PATH: &str = "/stats";

/// The outcomes that a chart lists even if they did not occur.
const ALWAYS_CHARTED: usize = 2;

const PARTIAL_OVERDUE: &str =
    "More messages may be waiting too long than were counted, so the other shares may be too high.";

#[derive(Deserialize)]
pub(super) struct StatsParams {
    by: Option<String>,
    period: Option<String>,
    after: Option<String>,
    channel: Option<String>,
    provider: Option<String>,
    country: Option<String>,
    domain: Option<String>,
    prefix: Option<String>,
    error: Option<String>,
    /// Rejected, since a misspelled filter would count too much.
    #[serde(flatten)]
    unknown: BTreeMap<String, String>,
}

/// The totals of a period, and their course over time.
#[derive(Serialize)]
pub(super) struct DeliveryView {
    period: &'static str,
    pub(super) coverage: Coverage,
    warnings: Vec<String>,
    total: FigureRow,
    #[serde(skip_serializing_if = "is_json")]
    chart: Chart,
    #[serde(rename = "chart", skip_serializing_if = "is_html")]
    json_chart: Chart,
    #[serde(skip_serializing_if = "is_json")]
    pub(super) periods: Vec<Tab>,
    /// The conditions of the query.
    #[serde(skip)]
    scope: GroupKey,
    #[serde(skip)]
    pub(super) groups: Vec<StatsGroup>,
}

#[derive(Serialize)]
struct StatsPage {
    now: DateTime<Utc>,
    by: &'static str,
    delivery: DeliveryView,
    groups: Vec<FigureRow>,
    paging: Pager,
}

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    Query(params): Query<StatsParams>,
) -> Result<ConsolePage, ConsoleError> {
    let (scope, by) = (params.scope()?, params.dimension()?);
    let period = Period::parse(params.period.as_deref())?;
    let (by_param, period_param) = (("by", by.as_str()), ("period", period.name));
    let conditions = conditions(&scope);
    let with = |extra: &[(&'static str, &'static str)]| [&conditions[..], extra].concat();

    let overdue = console.overdue(&overdue::filter(&scope)).await?;
    let mut delivery = console.delivery(&scope, &[by], period, &overdue).await?;
    delivery.periods = period.tabs(PATH, &with(&[by_param]));
    let mut groups = std::mem::take(&mut delivery.groups);
    groups.retain(|group| by != Dimension::Error || group.key.error.is_some());
    groups.sort_by_key(|StatsGroup { totals, .. }| {
        Reverse(totals.sent + totals.failed + totals.expired + totals.suppressed + totals.overdue)
    });
    let paging = Paging::new(
        PATH,
        with(&[by_param, period_param]),
        params.after.as_deref(),
    );
    let paging = paging.slice(&mut groups)?;

    // A group's name leads to its breakdown by the next dimension.
    let mut later = Dimension::ALL
        .into_iter()
        .skip_while(|one| *one != by)
        .skip(1);
    let is_destination = |one| matches!(one, Dimension::Domain | Dimension::Prefix);
    let next = later.find(|one| scope.get(*one).is_none() && !is_destination(*one));
    let next = next.unwrap_or(Dimension::Channel);
    let rows = groups.into_iter().map(|group| {
        // No filter selects the rest.
        let name = (group.key.get(by)).filter(|name| !is_destination(by) || *name != OTHER);
        let href = name.map(|name| {
            let mut params = with(&[("by", next.as_str()), period_param]);
            params.retain(|(other, _)| *other != by.as_str());
            links::href(PATH, &[&[(by.as_str(), name)], &params[..]].concat())
        });
        let mut row = match href {
            Some(_) => delivery.row(group.key, group.totals),
            None => FigureRow::new(group.key, group.totals, None),
        };
        row.href = href;
        row
    });
    let groups = rows.collect();

    let dimensions = Dimension::ALL.map(|one| {
        let params = with(&[("by", one.as_str()), period_param]);
        Tab::new(&format!("By {}", one.as_str()), PATH, &params, one == by)
    });
    // Each links to this page without its condition.
    let chips = conditions.iter().map(|(name, value)| {
        let mut params = with(&[by_param, period_param]);
        params.retain(|(other, _)| other != name);
        Tab::new(&format!("{name} {value}"), PATH, &params, false)
    });
    let chips: Vec<Tab> = chips.collect();
    let page = StatsPage {
        now: delivery.coverage.now,
        by: by.as_str(),
        delivery,
        groups,
        paging,
    };
    let links = context! { dimensions => Serde(&dimensions), chips => Serde(&chips) };
    let page = ConsolePage::new("stats", "Statistics", page);
    Ok(page.with_context(links).live())
}

impl StatsParams {
    fn dimension(&self) -> Result<Dimension, ConsoleError> {
        let name = self.by.as_deref().unwrap_or("channel");
        let found = Dimension::from_name(name);
        let names = Dimension::ALL.map(Dimension::as_str);
        found.ok_or_else(|| ConsoleError::bad_request(unknown_name("dimension", name, names)))
    }

    /// The conditions, parsed like those of the list.
    fn scope(&self) -> Result<GroupKey, ConsoleError> {
        if let Some(name) = self.unknown.keys().next() {
            let known = Dimension::ALL.map(Dimension::as_str).into_iter();
            let known = known.chain(["by", "period", "after"]);
            return Err(ConsoleError::bad_request(unknown_name(
                "parameter",
                name,
                known,
            )));
        }
        let parse = |name: &str, value: &Option<String>| {
            let field = FIELDS.iter().find(|field| field.flag == name);
            let Some((field, value)) = field.zip(value.as_ref().filter(|one| !one.is_empty()))
            else {
                return Ok(None);
            };
            let mut filter = Filter::default();
            (field.set)(&mut filter, value).map_err(|error| invalid(name, &error))?;
            Ok::<_, ConsoleError>((field.get)(&filter).pop())
        };
        Ok(GroupKey {
            channel: parse("channel", &self.channel)?,
            provider: parse("provider", &self.provider)?,
            country: parse("country", &self.country)?,
            domain: parse("domain", &self.domain)?,
            prefix: parse("prefix", &self.prefix)?,
            error: parse("error", &self.error)?,
        })
    }
}

impl Console {
    /// The statistics of the notifications in `scope`, with the `overdue` ones among them.
    pub(super) async fn delivery(
        &self,
        scope: &GroupKey,
        by: &[Dimension],
        period: Period,
        overdue: &Overdue,
    ) -> Result<DeliveryView, LedgerError> {
        let start = period.start(self.ledger.now().await?);
        let query = |by: &[Dimension]| StatsQuery {
            since: Moment::At(start),
            until: None,
            by: by.to_vec(),
            scope: scope.clone(),
        };
        let mut report = self.ledger.stats(&query(by)).await?;
        let stopped = Box::pin(StoppedMessages::add_to_report(
            &self.ledger,
            &self.names,
            &query(by),
            &mut report,
        ))
        .await?;
        // The groups of providers count requests, but the total counts notifications, like the chart.
        let mut total = report.total();
        if by.contains(&Dimension::Provider) && total.resent > 0 {
            total = Totals {
                on_purpose: total.on_purpose,
                ..self.ledger.stats(&query(&[])).await?.total()
            };
        }
        let series = (self
            .ledger
            .stats_series(&query(&[]), period.step_duration()))
        .await?;
        let mut points = series
            .lines
            .into_iter()
            .next()
            .map_or_else(Vec::new, |line| line.points);
        stopped
            .add_to_points(
                &query(&[]),
                period.step_duration(),
                &series.starts,
                &mut points,
            )
            .await?;
        let mut warnings = report.coverage.warnings();
        warnings.extend(stopped.warning);
        // Without statistics, everything would seem overdue.
        if report.coverage.as_of.is_some() {
            let late = overdue::in_scope(overdue, &self.names, scope, by, &report);
            total.overdue = late.iter().map(|one| one.count).sum();
            overdue::add_to_points(&late, &series.starts, &mut points);
            overdue::add_to_groups(late, &mut report.groups);
            warnings.extend(overdue.is_partial.then(|| PARTIAL_OVERDUE.to_owned()));
        }
        let (all, since) = (GroupKey::default(), report.coverage.since);
        Ok(DeliveryView {
            period: period.name,
            warnings,
            total: linked_row(scope, since, all, total),
            chart: outcome_chart(&OUTCOMES, start, period, &points),
            json_chart: outcome_chart(&JSON_OUTCOMES, start, period, &points),
            periods: Vec::new(),
            scope: scope.clone(),
            coverage: report.coverage,
            groups: report.groups,
        })
    }
}

impl DeliveryView {
    /// A group's figures, linked to its notifications of this period.
    pub(super) fn row(&self, key: GroupKey, totals: Totals) -> FigureRow {
        linked_row(&self.scope, self.coverage.since, key, totals)
    }
}

fn linked_row(scope: &GroupKey, since: DateTime<Utc>, key: GroupKey, totals: Totals) -> FigureRow {
    let since = since.format("%F %R").to_string();
    let value = |one| key.get(one).or_else(|| scope.get(one));
    let conditions = Dimension::ALL.into_iter();
    let conditions = conditions.filter_map(|one| Some((one.as_str(), value(one)?)));
    let filter: Vec<(&str, &str)> = conditions.collect();
    FigureRow::new(key.clone(), totals, Some((&filter, &since)))
}

fn conditions(scope: &GroupKey) -> Vec<(&'static str, &str)> {
    let all = Dimension::ALL.into_iter();
    all.filter_map(|one| Some((one.as_str(), scope.get(one)?)))
        .collect()
}

fn outcome_chart(
    outcomes: &[Outcome],
    start: DateTime<Utc>,
    period: Period,
    points: &[Option<Totals>],
) -> Chart {
    let mut series = Vec::new();
    for (index, (label, color, count)) in outcomes.iter().copied().enumerate() {
        let value = |point: &Option<Totals>| i64::try_from(count(point.as_ref()?)).ok();
        let values: Vec<_> = points.iter().map(value).collect();
        if index < ALWAYS_CHARTED || values.iter().any(|value| *value > Some(0)) {
            series.push(Series {
                label,
                color,
                values,
            });
        }
    }
    Chart(ChartData {
        title: "Outcomes",
        is_gauge: false,
        start,
        step_seconds: period.step.num_seconds(),
        series,
    })
}
