//! The list page: stuck notifications by cause, or any others, with the filters of `nuncio list`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, State};
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, timeout, timeout_at};

use super::Console;
use super::forms::list_query::{ANY_PHASE, ListQuery, url_fields};
use super::forms::retry::form_values;
use super::render::figures::count_condition;
use super::render::filters::number;
use super::render::links::{self, Tab};
use super::render::page::{ConsoleError, ConsolePage};
use super::render::paging::{FETCH, Pager, Paging};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::{Doubt, describe_doubt};
use nuncio_domain::stats::Count;
use nuncio_health::list;
use nuncio_health::overdue::{
    CauseGroup, Overdue, OverdueCause, OverdueJson, OverduePosition, OverdueRow,
};
use nuncio_ledger::query::filter::{Filter, RowPosition};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::query::stuck::StuckGroup;
use nuncio_ledger::unsent::orphans::MAX_ORPHANS;
use nuncio_ops::json::RowJson;
use nuncio_ops::orphans::{MissingConfig, missing_config};
use nuncio_ops::outcome::OutcomeSummary;
use nuncio_ops::requests::RequestList;
use nuncio_ops::row_table::describe_cause;
use nuncio_toml::values::unknown_name;

/// Larger lists show "More than" this number: counting reads every match.
const MAX_COUNT: u32 = 10_000;

/// A filter without an index can take long to count on a large ledger. The page is then shown without its total.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// The first tabs and their filters. The overview divides open messages by their delay instead, which no filter selects.
const OPEN_TABS: [(&str, (&str, &str)); 4] = [
    ("All", ANY_PHASE),
    ("Not sent yet", ("phase", "queued")),
    ("Being sent", ("phase", "sending")),
    ("May have been sent (parked)", ("phase", "parked")),
];

/// The other tabs are columns of the overview.
const FINAL_TABS: [Count; 5] = [
    Count::Sent,
    Count::Delivered,
    Count::NotDelivered,
    Count::Stopped,
    Count::Lost,
];

const RECENT_ONLY: &str = "Only notifications accepted within the last hour are listed and decided about. Use “Since” to go further back. Exports have no such limit, and neither does stopping them on the tab “All”.";

#[derive(Serialize)]
struct ListPage<'a> {
    now: DateTime<Utc>,
    stuck: bool,
    wanted: BTreeMap<&'a str, Value>,
    recent_only: bool,
    warnings: Vec<&'a str>,
    phases: &'a [&'a str],
    deliveries: &'a [&'a str],
    channels: Vec<String>,
    groups: Vec<StuckGroupRow<'a>>,
    #[serde(flatten)]
    total: Total,
    rows: Vec<ListRow<'a>>,
    more: bool,
    /// What the stuck list has after `rows`. The fields above do not count it.
    #[serde(skip_serializing_if = "Option::is_none")]
    overdue: Option<OverdueJson<'a>>,
    paging: Pager,
    decisions: Vec<&'a str>,
    decide_on: Option<&'a str>,
}

/// The last row of a page.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(untagged)]
enum Cursor {
    Row(RowPosition),
    Overdue(OverduePosition),
}

#[derive(Serialize)]
struct StuckGroupRow<'a> {
    channel: &'a str,
    provider: &'a str,
    cause: &'a str,
    why: Option<&'a str>,
    parked: i64,
    past_lease: i64,
    oldest: DateTime<Utc>,
    href: String,
}

pub(super) async fn list(
    State(console): State<Arc<Console>>,
    Query(fields): Query<Vec<(String, String)>>,
) -> Result<ConsolePage, ConsoleError> {
    let (cursors, fields): (Vec<_>, Vec<_>) = (fields.iter())
        .map(|(name, value)| (&**name, &**value))
        .partition(|(name, _)| *name == "after");
    let with_form = |error: ConsoleError| {
        let form = context! {
            wanted => Serde(form_values(fields.iter().copied())),
            phases => Serde(Phase::ALL.map(Phase::as_str)),
            deliveries => Serde(Delivery::ALL.map(Delivery::as_str)),
            channels => Serde(console.names.channel_names()),
            expanded => true,
        };
        error.with_form("filter", form)
    };
    let query = parse(&fields).map_err(with_form)?;
    let mut filter = query.whole_filter(&console.names).map_err(with_form)?;
    let recent_only = list::apply_default_range(&mut filter);
    let cursor = cursors.first().map(|(_, cursor)| *cursor);
    let paging = Paging::new("/list", query.fields(), cursor);
    let orphans = list::orphans(&console.ledger, &console.names, &filter).await?;
    let ledger = &console.ledger;
    let (mut rows, after) = match paging.position()? {
        None => (list::rows(ledger, &filter, &orphans, FETCH).await?, None),
        Some(Cursor::Row(last)) => {
            let rest = filter.clone().starting_after(last);
            (list::rows(ledger, &rest, &orphans, FETCH).await?, None)
        }
        Some(Cursor::Overdue(last)) => (Vec::new(), Some(last)),
    };
    let overdue = if filter.stuck {
        console.overdue(&filter).await?
    } else {
        Overdue::default()
    };
    let mut overdue_rows = overdue.rows(ledger, &rows, after, FETCH as usize).await?;
    let more = rows.len() > paging.size;
    let paging = cut_page(&paging, &mut rows, &mut overdue_rows);
    let is_partial = !paging.is_only_page();
    let groups = match filter.stuck {
        true => console.ledger.stuck_groups(&filter).await?,
        false => Vec::new(),
    };
    let in_doubt: i64 = groups.iter().map(|it| it.parked + it.past_lease).sum();
    let orphaned: i64 = orphans.iter().map(|it| it.queued).sum();
    let total = match (filter.stuck, is_partial) {
        (_, false) => Total::exactly(rows.len()),
        (true, true) if orphaned >= MAX_ORPHANS => Total::above(MAX_ORPHANS as u32 - 1),
        (true, true) => Total::exactly(in_doubt + orphaned),
        (false, true) => console.total(&filter).await?,
    };
    let now = match rows.first() {
        Some(row) => row.now,
        None => console.ledger.now().await?,
    };
    let mut decisions = query.decisions();
    if rows.is_empty() || filter.stuck && in_doubt == 0 {
        // A paused campaign may wait in RabbitMQ as a whole.
        let may_be_in_queue = console.queues.broker.is_enabled()
            && filter.channel.is_some()
            && filter.phases.contains(&Phase::Queued);
        decisions.retain(|decision| may_be_in_queue && *decision == "cancel");
    }
    let (title, section) = match filter.stuck {
        true => ("What is stuck", "stuck"),
        false => ("Notifications", "list"),
    };
    let page = ListPage {
        now,
        stuck: filter.stuck,
        wanted: query.form_values(),
        recent_only,
        warnings: Vec::from_iter(recent_only.then_some(RECENT_ONLY)),
        phases: &Phase::ALL.map(Phase::as_str),
        deliveries: &Delivery::ALL.map(Delivery::as_str),
        channels: console.names.channel_names(),
        groups: groups.iter().map(group).collect(),
        total,
        rows: rows.iter().map(row).collect(),
        more,
        overdue: filter.stuck.then(|| overdue.json(&overdue_rows)),
        paging,
        decisions,
        decide_on: only_channel(&filter, &groups, &rows, is_partial, &console.names),
    };
    let fields: Vec<_> = query.fields().collect();
    let (csv, xlsx) = (
        links::href("/list.csv", &fields),
        links::href("/list.xlsx", &fields),
    );
    let logs = console
        .logs
        .deciding(rows.iter().chain(overdue_rows.iter().map(|it| &it.row)));
    let tabs = if filter.stuck {
        Vec::new()
    } else {
        console.outcome_tabs(&query).await?
    };
    let causes = CauseGroup::merge([list::groups(&groups, &orphans), overdue.groups()].concat());
    let outside = overdue
        .balances
        .iter()
        .filter(|one| one.late.outside.total() > 0);
    let outside = outside
        .map(|one| context! { channel => Serde(&one.channel), counts => Serde(one.late.outside) });
    let outside = Vec::from_iter(outside);
    let views = console.row_views(&rows, &overdue_rows).await?;
    let extra = context! {
        views, csv, xlsx, in_doubt, outside,
        logs => Serde(&logs),
        tabs => Serde(&tabs),
        causes => Vec::from_iter(causes.iter().map(cause_view)),
    };
    Ok(ConsolePage::new("list", title, page)
        .with_context(extra)
        .in_section(section)
        .live())
}

/// Cuts [`FETCH`] rows, of which the overdue ones come last, to one page.
fn cut_page(paging: &Paging<'_>, rows: &mut Vec<Row>, overdue: &mut Vec<OverdueRow>) -> Pager {
    let first = rows.iter().map(|row| Cursor::Row(row.position()));
    let last = overdue
        .iter()
        .map(|it| Cursor::Overdue((it.since, it.row.id)));
    let pager = paging.cut(&mut first.chain(last).collect(), |last| *last);
    rows.truncate(paging.size);
    overdue.truncate(paging.size - rows.len());
    pager
}

/// Rejects unknown fields, since a misspelled filter would select too much.
pub(super) fn parse(fields: &[(&str, &str)]) -> Result<ListQuery, ConsoleError> {
    let known: Vec<String> = url_fields().map(|(name, _)| name).collect();
    let known: Vec<&str> = known.iter().map(String::as_str).collect();
    match fields.iter().find(|(name, _)| !known.contains(name)) {
        Some((name, _)) => Err(ConsoleError::bad_request(unknown_name(
            "filter", name, known,
        ))),
        None => ListQuery::parse(fields.iter().copied()),
    }
}

impl Console {
    /// Links to the list with each outcome that it has, and their counts. Those not counted in time have none.
    async fn outcome_tabs(&self, query: &ListQuery) -> Result<Vec<Tab>, ConsoleError> {
        let (mut selected, rest): (Vec<_>, Vec<_>) = query
            .fields()
            .partition(|(name, _)| ["phase", "delivery"].contains(name));
        if selected.len() > 1 {
            selected.retain(|field| *field != ANY_PHASE);
        }
        let counts = FINAL_TABS
            .into_iter()
            .filter_map(|count| Some((count.label(), count_condition(count)?)));
        let mut choices = Vec::from_iter(
            OPEN_TABS
                .into_iter()
                .chain(counts)
                .map(|(label, condition)| (label, vec![condition])),
        );
        // A narrower filter, such as the phase `expired`.
        let typed = describe_selection(&selected);
        if choices
            .iter()
            .all(|(_, conditions)| *conditions != selected)
        {
            choices.push((&typed, selected.clone()));
        }
        let deadline = Instant::now() + COUNT_TIMEOUT;
        let mut tabs = Vec::new();
        for (label, conditions) in choices {
            let fields = [&conditions[..], &rest[..]].concat();
            // `ended_since` applies only to some phases.
            let Ok(filter) = parse(&fields).and_then(|query| query.filter(&self.names)) else {
                continue;
            };
            let mut count = None;
            if conditions != [ANY_PHASE] && Instant::now() < deadline {
                let counting = timeout_at(deadline, self.ledger.count_rows(&filter, MAX_COUNT + 1));
                count = counting.await.ok().transpose()?;
            }
            let label = match count {
                Some(0) if conditions != selected => continue,
                Some(count) => format!("{label} {}", number(count as i64, Some(MAX_COUNT.into()))),
                None => label.to_owned(),
            };
            tabs.push(Tab::new(&label, "/list", &fields, conditions == selected));
        }
        Ok(tabs)
    }

    /// The rows for a template, with their outcomes as `nuncio find` words them.
    pub(super) async fn row_views(
        &self,
        rows: &[Row],
        overdue: &[OverdueRow],
    ) -> Result<Vec<minijinja::Value>, ConsoleError> {
        let rows = rows.iter().map(|row| {
            let is_orphan = missing_config(row, &self.names) == Some(MissingConfig::Channel);
            (
                row,
                is_orphan.then_some(OverdueCause::NotConfigured),
                row.in_doubt_since(),
            )
        });
        let all = Vec::from_iter(
            rows.chain(
                overdue
                    .iter()
                    .map(|it| (&it.row, Some(it.cause), Some(it.since))),
            ),
        );
        let ids = Vec::from_iter(all.iter().map(|(row, ..)| row.id));
        let mut requests = self.ledger.requests(&ids).await?;
        let views = all.into_iter().map(|(row, cause, since)| {
            let requests = RequestList::new(row, requests.remove(&row.id).unwrap_or_default());
            let outcome = OutcomeSummary::of(row, &requests);
            // The outcome explains a doubt.
            let cause = cause.filter(|it| *it != OverdueCause::InDoubt).map(OverdueCause::describe);
            context! {
                row => Serde(RowJson::from(row)),
                // Rows with the same value share a heading.
                group => format!("{:?}", (&row.channel, &row.provider, row.phase, outcome.label, cause, &outcome.shared_reason)),
                outcome => Serde(&outcome),
                cause => Serde(cause),
                stuck_since => Serde(since.unwrap_or(row.accepted_at)),
            }
        });
        Ok(views.collect())
    }

    /// The length of a list that has more than one page.
    pub(super) async fn total(&self, filter: &Filter) -> Result<Total, ConsoleError> {
        let count = timeout(COUNT_TIMEOUT, self.ledger.count_rows(filter, MAX_COUNT + 1)).await;
        Ok(match count.ok().transpose()? {
            Some(count) if count <= MAX_COUNT as usize => Total::exactly(count),
            Some(_) => Total::above(MAX_COUNT),
            None => Total::above(FETCH - 1),
        })
    }
}

/// The length of a list: `count` if it is known, or else a lower bound.
#[derive(Serialize)]
pub(super) struct Total {
    count: Option<i64>,
    more_than: Option<u32>,
}

impl Total {
    pub(super) fn exactly(count: impl TryInto<i64>) -> Self {
        let (count, more_than) = (count.try_into().ok(), None);
        Self { count, more_than }
    }

    fn above(bound: u32) -> Self {
        let (count, more_than) = (None, Some(bound));
        Self { count, more_than }
    }
}

/// The label of a tab for phases and delivery statuses that have none of their own.
fn describe_selection(conditions: &[(&str, &str)]) -> String {
    let describe = |name: &str| match name {
        "queued" => "not sent yet".to_owned(),
        "sending" => "being sent".to_owned(),
        "resolving" => "in doubt".to_owned(),
        "offered" => "failed, can be resent".to_owned(),
        "resend_waiting" => "waiting to be resent".to_owned(),
        "resendable" => "may still be resent".to_owned(),
        other => other.replace('_', " "),
    };
    let names = conditions.iter().flat_map(|(_, value)| value.split(','));
    let mut label = Vec::from_iter(names.map(describe)).join(" or ");
    if let Some(first) = label.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    label
}

/// The channel for a bulk decision: the selected one, or the only one in the list.
fn only_channel<'a>(
    filter: &'a Filter,
    groups: &'a [StuckGroup],
    rows: &'a [Row],
    is_partial: bool,
    names: &'a ConfiguredNames,
) -> Option<&'a str> {
    if let Some(channel) = &filter.channel {
        return Some(channel);
    }
    let mut found: Vec<&str> = match (filter.stuck, is_partial) {
        (true, _) => groups.iter().map(|group| &*group.channel).collect(),
        (false, false) => rows.iter().map(|row| &*row.channel).collect(),
        (false, true) => names.channels.keys().map(String::as_str).collect(),
    };
    found.sort_unstable();
    found.dedup();
    match found[..] {
        [only] => Some(only),
        _ => None,
    }
}

fn group(group: &StuckGroup) -> StuckGroupRow<'_> {
    let (channel, provider, cause) = (&*group.channel, &*group.provider, &*group.cause);
    StuckGroupRow {
        channel,
        provider,
        cause,
        why: Doubt::from_name(cause).map(describe_doubt),
        parked: group.parked,
        past_lease: group.past_lease,
        oldest: group.oldest,
        href: links::list(&[
            ("channel", channel),
            ("provider", provider),
            ("cause", cause),
        ]),
    }
}

/// A row of the table "By cause". Queued notifications link to the list on which they can be stopped.
fn cause_view(group: &CauseGroup) -> minijinja::Value {
    let (why, condition) = match Doubt::from_name(&group.cause) {
        Some(doubt) => (Some(describe_doubt(doubt)), ("cause", &*group.cause)),
        None => (
            OverdueCause::from_name(&group.cause).map(OverdueCause::describe),
            ("phase", "queued"),
        ),
    };
    let href = links::list(&[
        ("channel", &group.channel),
        ("provider", &group.provider),
        condition,
    ]);
    context! { href, why => Serde(why), group => Serde(group) }
}

/// A row with the reason for its phase.
#[derive(Serialize)]
pub(super) struct ListRow<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    why: String,
}

pub(super) fn row(row: &Row) -> ListRow<'_> {
    let why = match row.cause() {
        Some(cause) => describe_doubt(cause).to_owned(),
        None => describe_cause(row),
    };
    let row = row.into();
    ListRow { row, why }
}

#[cfg(test)]
mod tests {
    use super::describe_selection;

    #[test]
    fn a_tab_for_a_typed_filter_has_a_label_in_words() {
        for (phase, expected) in [
            ("offered", "Failed, can be resent"),
            (
                "queued,sending,parked",
                "Not sent yet or being sent or parked",
            ),
            ("sent_twice", "Sent twice"),
        ] {
            assert_eq!(describe_selection(&[("phase", phase)]), expected);
        }
    }
}
