//! `nuncio stats`.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde::Serialize;
use serde_json::{Map, Value};

use super::filter::warn_if_json;
use crate::cli::exit::{COULD_NOT_RUN, DONE};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_domain::recipient::{country, destination};
use nuncio_domain::send::failure;
use nuncio_domain::stats::{Count, Dimension, GroupKey, Totals};
use nuncio_health::stopped::StoppedMessages;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Moment;
use nuncio_ledger::stats::{Coverage, StatsQuery, StatsReport};
use nuncio_ops::{OpsError, names, time};
use nuncio_output::table::{align_right, indented, table};
use nuncio_output::terminal::print_stderr;
use nuncio_output::{csv, format};

/// Count what was accepted, sent, delivered and lost, by channel, provider, country, domain, prefix or error.
///
/// ACCEPTED counts notifications by when they were received, and the other columns by when they were sent or ended.
/// P50 and P95 are percentiles of the time from stored (or from send_at) to sent, without any wait in RabbitMQ.
/// Running processes collect the figures, and the output says how current they are. The largest email domains and number prefixes are named, and the rest is "other".
/// By provider, SENT and the delivery columns count each accepted request of a resent notification.
/// Exits with 2 if there are none for the period.
#[derive(Clone, Debug, Args)]
pub struct StatsArgs {
    /// The start of the period: a duration (2h) or a time in UTC (04:12, 2026-02-11).
    #[arg(long, value_name = "WHEN", default_value = "24h", value_parser = time::parse_past)]
    since: Moment,
    /// The end of the period. [default: now]
    #[arg(long, value_name = "WHEN", value_parser = time::parse_past)]
    until: Option<Moment>,
    /// What to group by, separated by commas.
    #[arg(long, value_name = "GROUPS", default_value = "channel", value_delimiter = ',', value_parser = dimension())]
    by: Vec<Dimension>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Print CSV. Warnings go to standard error.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Only this channel.
    #[arg(long, value_name = "NAME", help_heading = "Filters")]
    channel: Option<String>,
    /// Only this provider.
    #[arg(long, value_name = "NAME", help_heading = "Filters")]
    provider: Option<String>,
    /// Only phone numbers of this ISO region, such as FR.
    #[arg(long, value_name = "REGION", value_parser = country::parse, help_heading = "Filters")]
    country: Option<String>,
    /// Only this email domain, as `--by domain` names it.
    #[arg(long, value_parser = destination::parse_domain, help_heading = "Filters")]
    domain: Option<String>,
    /// Only this number prefix, as `--by prefix` names it.
    #[arg(long, value_name = "DIGITS", value_parser = parse_counted_prefix, help_heading = "Filters")]
    prefix: Option<String>,
    /// Only this error, such as 30005.
    #[arg(long, value_name = "CODE", value_parser = failure::parse_filter, help_heading = "Filters")]
    error: Option<String>,
}

/// Refuses a prefix that is longer than any that statistics count, since it would select nothing.
fn parse_counted_prefix(text: &str) -> Result<String, String> {
    let prefix = destination::parse_prefix(text)?;
    match prefix.split_at_checked(country::MAX_PREFIX_LEN) {
        Some((counted, rest)) if !rest.is_empty() => Err(format!(
            "statistics count at most seven digits: use --prefix {counted}, or `nuncio list --prefix {prefix} --since 24h`"
        )),
        Some(_) | None => Ok(prefix),
    }
}

fn dimension() -> impl TypedValueParser<Value = Dimension> {
    PossibleValuesParser::new(Dimension::ALL.map(Dimension::as_str))
        .try_map(|name| Dimension::from_name(&name).ok_or("unknown group"))
}

/// Prints the statistics. Exits with [`COULD_NOT_RUN`] if no part of the period is covered.
///
/// # Errors
/// When the period is empty or a name is unknown, or the ledger or the terminal fails.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &StatsArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    time::check_order(Some(args.since), args.until)?;
    let mut by = Vec::new();
    for dimension in &args.by {
        if !by.contains(dimension) {
            by.push(*dimension);
        }
    }
    let query = StatsQuery {
        since: args.since,
        until: args.until,
        by,
        scope: GroupKey {
            channel: args.channel.clone(),
            provider: args.provider.clone(),
            country: args.country.clone(),
            domain: args.domain.clone(),
            prefix: args.prefix.clone(),
            error: args.error.clone(),
        },
    };
    let mut report = ledger.stats(&query).await?;
    let mut warnings = Vec::new();
    if report.groups.is_empty() {
        let (channel, provider) = (args.channel.as_deref(), args.provider.as_deref());
        let known = names::require_exist(ledger, names, channel, provider).await;
        warnings = warn_if_json(known, args.json)?;
    }
    let has_data = report.coverage.has_data();
    if !has_data {
        report.groups.clear();
    }
    let mut caveat = None;
    if !args.json && !args.csv {
        caveat = Box::pin(StoppedMessages::add_to_report(
            ledger,
            names,
            &query,
            &mut report,
        ))
        .await?
        .warning;
    }
    // The busiest first.
    (report.groups)
        .sort_by_key(|group| std::cmp::Reverse(group.totals.accepted.max(group.totals.sent)));
    if args.json {
        let mut json = StatsJson::new(&report, &query.by);
        json.warnings.extend(warnings);
        terminal.print_json(&json)?;
    } else if args.csv {
        terminal.print(&csv(&report, &query.by))?;
        for warning in report.coverage.warnings() {
            print_stderr(&format_args!("nuncio: {warning}"));
        }
    } else {
        let mut text = render(&report, &query.by);
        text.extend(caveat.map(|caveat| caveat + "\n"));
        terminal.print(&text)?;
    }
    Ok(if has_data { DONE } else { COULD_NOT_RUN })
}

#[derive(Serialize)]
struct StatsJson<'r> {
    #[serde(flatten)]
    coverage: &'r Coverage,
    complete: bool,
    warnings: Vec<String>,
    groups: Vec<GroupJson<'r>>,
    /// `None` if no part of the period is covered.
    total: Option<Totals>,
}

#[derive(Serialize)]
struct GroupJson<'r> {
    #[serde(flatten)]
    key: Map<String, Value>,
    #[serde(flatten)]
    totals: &'r Totals,
}

impl<'r> StatsJson<'r> {
    fn new(report: &'r StatsReport, by: &[Dimension]) -> Self {
        let groups = report.groups.iter().map(|group| GroupJson {
            key: (by.iter())
                .map(|one| (one.as_str().to_owned(), group.key.get(*one).into()))
                .collect(),
            totals: &group.totals,
        });
        let coverage = &report.coverage;
        Self {
            coverage,
            complete: coverage.is_complete(),
            warnings: coverage.warnings(),
            groups: groups.collect(),
            total: coverage.has_data().then(|| report.total()),
        }
    }
}

/// The name and value of a column of the CSV.
type Column = (&'static str, fn(&Totals) -> u64);

const COLUMNS: [Column; 13] = [
    ("accepted", |totals| totals.accepted),
    ("sent", |totals| totals.sent),
    ("delivered", |totals| totals.delivered),
    ("undelivered", |totals| totals.undelivered),
    ("bounced", |totals| totals.bounced),
    ("complained", |totals| totals.complained),
    ("failed", |totals| totals.failed),
    ("expired", |totals| totals.expired),
    ("suppressed", |totals| totals.suppressed),
    ("superseded", |totals| totals.superseded),
    ("cancelled", |totals| totals.cancelled),
    ("unconfirmed", |totals| totals.unconfirmed),
    ("segments", |totals| totals.segments),
];

/// With [`RESENDS`], the last columns of the CSV, whose other columns must keep their positions.
const DEFERRED: Column = ("deferred", |totals| totals.deferred);

const RESENDS: [Column; 2] = [
    ("resent", |totals| totals.resent),
    ("sent_twice", |totals| totals.sent_twice),
];

fn render(report: &StatsReport, by: &[Dimension]) -> String {
    let (coverage, total) = (&report.coverage, report.total());
    let mut out = String::new();
    if !report.groups.is_empty() {
        let columns = Count::STATISTICS
            .into_iter()
            .filter(|count| !count.is_optional() || count.of(&total) > 0);
        let names = by.iter().map(|one| one.as_str());
        let names = names.chain(columns.clone().map(Count::label));
        let mut table = table([]);
        table.set_header(
            names
                .chain(["segments", "p50", "p95"])
                .map(str::to_uppercase),
        );
        let mut add = |labels: Vec<String>, totals: &Totals| {
            let counts = columns.clone();
            let counts = counts
                .map(|count| count.of(totals))
                .chain([totals.segments])
                .map(format::number);
            let times = [0.5, 0.95].map(|share| totals.time_to_send.percentile(share));
            let times = times.map(|time| time.map_or_else(|| "-".to_owned(), format::latency));
            table.add_row(labels.into_iter().chain(counts).chain(times));
        };
        for group in &report.groups {
            let labels = by.iter().map(|one| group.key.get(*one).unwrap_or("-"));
            add(labels.map(format::name).collect(), &group.totals);
        }
        if report.groups.len() > 1 {
            let mut labels = vec!["Total".to_owned()];
            labels.resize(by.len(), String::new());
            add(labels, &total);
        }
        align_right(&mut table, by.len());
        out = indented(&table) + "\n";
    } else if coverage.has_data() && coverage.is_unnamed {
        out += "There are no figures under this name, but notifications may have gone to it.\n";
    } else if coverage.has_data() {
        out += "No notifications were counted.\n";
    }
    if let Some(as_of) = coverage.as_of {
        let [since, until] = [coverage.since, coverage.until].map(|at| at.format("%F %R"));
        let as_of = format::ago(as_of, coverage.now);
        out += &format!("From {since} to {until} UTC, as of {as_of}.\n");
    }
    let parts = Vec::from_iter(
        total
            .by_filter()
            .into_iter()
            .map(|(_, value, count)| format!("{} {value}", format::number(count))),
    );
    if !parts.is_empty() {
        out += &format!("In detail: {}.\n", parts.join(", "));
    }
    if total.without_receipt > 0 {
        let [without, sent] = [total.without_receipt, total.sent].map(format::number);
        out += &format!("Sent without a receipt: {without} of {sent}.\n");
    }
    if total.time_to_send.percentile(0.5).is_some() {
        out += "P50, P95: from stored (or send_at) to sent, without any wait in RabbitMQ.\n";
    }
    let warnings = coverage.warnings().into_iter();
    out + &warnings.map(|warning| warning + "\n").collect::<String>()
}

fn csv(report: &StatsReport, by: &[Dimension]) -> String {
    let names = by.iter().map(|one| one.as_str());
    let names = names.chain(COLUMNS.map(|(name, _)| name));
    let extra = [
        "without_receipt",
        "p50_seconds",
        "p95_seconds",
        "p99_seconds",
        DEFERRED.0,
    ];
    let mut out = names
        .chain(extra)
        .chain(RESENDS.map(|(name, _)| name))
        .collect::<Vec<_>>()
        .join(",")
        + "\n";
    for group in &report.groups {
        let totals = &group.totals;
        let labels = by
            .iter()
            .map(|one| csv::cell(&format::name(group.key.get(*one).unwrap_or_default())));
        let counts = COLUMNS.map(|(_, value)| value(totals)).into_iter();
        let counts = counts.chain([totals.without_receipt]);
        let times = [0.5, 0.95, 0.99].map(|share| {
            let time = totals.time_to_send.percentile(share);
            time.map_or_else(String::new, |time| format!("{:.3}", time.as_secs_f64()))
        });
        let cells = labels
            .chain(counts.map(|count| count.to_string()))
            .chain(times)
            .chain([totals.deferred.to_string()])
            .chain(RESENDS.map(|(_, value)| value(totals).to_string()));
        out += &(cells.collect::<Vec<_>>().join(",") + "\n");
    }
    out
}
