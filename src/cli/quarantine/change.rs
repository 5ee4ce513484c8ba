//! `nuncio quarantine release` and `nuncio quarantine drop`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;

use super::{NOT_CONFIRMED, QuarantineContext};
use crate::cli::OperatorArg;
use crate::cli::exit::{COULD_NOT_RUN, DONE, NOT_CHANGED, NOT_FOUND};
use crate::cli::filter::FilterArgs;
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_engine::intake::direct::DirectIntake;
use nuncio_ledger::{Ledger, LedgerSettings};
use nuncio_ops::decision::Remedy;
use nuncio_ops::filter::QUARANTINE;
use nuncio_ops::quarantine::release::{self, ReleaseOutcome, ReleaseRequest, obstacle};
use nuncio_ops::quarantine::{self, QuarantinePlan, messages};
use nuncio_ops::{OpsError, operator};
use nuncio_output::format;
use nuncio_output::progress::Progress;
use nuncio_output::table::{indented, table};
use nuncio_provider::client::Client;

#[derive(Clone, Debug, Args)]
pub(super) struct ReleaseArgs {
    #[command(flatten)]
    shared: SelectionArgs,
    /// Count their age from now, and also release those older than the retention period, which may have been sent. A message's
    /// own expires_at still applies.
    #[arg(long)]
    as_new: bool,
}

#[derive(Clone, Debug, Args)]
pub(super) struct DropArgs {
    #[command(flatten)]
    shared: SelectionArgs,
    /// The reason, which is stored in the history.
    #[arg(long, value_name = "TEXT", value_parser = operator::text)]
    reason: String,
}

#[derive(Clone, Debug, Args)]
struct SelectionArgs {
    /// Message ids, as `nuncio quarantine list` shows them.
    #[arg(value_name = "ID", required_unless_present = "all")]
    #[arg(conflicts_with_all = FilterArgs::<QUARANTINE>::ids().chain(["all"]))]
    ids: Vec<i64>,
    /// All that match the filters. Asks for confirmation.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filter: FilterArgs<QUARANTINE>,
    #[command(flatten)]
    operator: OperatorArg,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Show the plan without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct QuarantineReport<'a> {
    dry_run: bool,
    unchanged: Vec<UnchangedMessage>,
    unknown: &'a [i64],
    #[serde(flatten)]
    counts: ChangeCounts,
}

#[derive(Serialize)]
struct UnchangedMessage {
    id: i64,
    why: String,
}

#[derive(Serialize)]
#[serde(untagged)]
enum ChangeCounts {
    Released {
        #[serde(flatten)]
        outcome: ReleaseOutcome,
        without_bytes: usize,
        too_old_to_know: usize,
    },
    Dropped {
        dropped: u64,
        stopped: bool,
    },
}

#[derive(Serialize)]
struct DryRunReport<'a> {
    dry_run: bool,
    groups: Vec<ReasonGroup<'a>>,
}

#[derive(Default, Serialize)]
struct ReasonGroup<'a> {
    queue: &'a str,
    reason: &'a str,
    messages: u64,
    without_bytes: u64,
}

pub(super) async fn release(
    context: &QuarantineContext<'_>,
    ReleaseArgs {
        shared: args,
        as_new,
    }: &ReleaseArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let config = (context.config)()?;
    let mut plan = args.plan(context, terminal).await?;
    let is_blocked = |row: &_| obstacle(row, *as_new).is_some();
    if args.dry_run {
        let count = plan.held.iter().filter(|row| !is_blocked(row)).count();
        return args.print_dry_run("release", count, &plan, terminal);
    }
    // With --all, messages that cannot be released are counted instead of listed.
    let blocked: Vec<_> = (plan.held.extract_if(.., |row| args.all && is_blocked(row))).collect();
    let without_bytes = blocked.iter().filter(|row| !row.kept).count();
    let too_old_to_know = blocked.len() - without_bytes;
    if !args.confirm("Release", &plan, terminal)? {
        return terminal.print(NOT_CONFIRMED).map(|()| NOT_CHANGED);
    }
    let direct = match config.broker.is_enabled() {
        true => None,
        false => {
            let client = Client::new().map_err(|error| OpsError::Unreachable(error.to_string()))?;
            let ledger = Ledger::open(LedgerSettings::with_pool(&config, 1))?;
            Some(DirectIntake::new(&config, ledger, client))
        }
    };
    let request = ReleaseRequest {
        broker: &config.broker,
        direct: direct.as_ref(),
        channels: &config.channels,
        as_new: *as_new,
        by: &args.operator.by,
    };
    let (progress, stop) = (Progress::counter("released"), (context.stop)());
    let show = |done, all| progress.set_position(done, all);
    let outcome = release::apply(context.ledger, &request, &mut plan, show, &stop).await;
    progress.finish();
    let outcome = outcome?;
    let mut text = outcome.render(&plan, Remedy::flag);
    for (count, why) in [
        (
            without_bytes,
            "cannot be released: body not stored. See `nuncio quarantine list`",
        ),
        (
            too_old_to_know,
            "not released: too old to know whether already sent. See --as-new",
        ),
    ] {
        if count > 0 {
            text += &format!("{} {why}.\n", messages(count));
        }
    }
    let is_interrupted = outcome.not_tried > 0;
    let counts = ChangeCounts::Released {
        outcome,
        without_bytes,
        too_old_to_know,
    };
    args.report(&plan, counts, &text, is_interrupted, terminal)
}

pub(super) async fn drop(
    context: &QuarantineContext<'_>,
    DropArgs {
        shared: args,
        reason,
    }: &DropArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let plan = args.plan(context, terminal).await?;
    if args.dry_run {
        return args.print_dry_run("drop", plan.held.len(), &plan, terminal);
    }
    if !args.confirm("Drop", &plan, terminal)? {
        return terminal.print(NOT_CONFIRMED).map(|()| NOT_CHANGED);
    }
    let ids: Vec<i64> = plan.held.iter().map(|row| row.id).collect();
    let (progress, stop) = (Progress::counter("dropped"), (context.stop)());
    let show = |done, all| progress.set_position(done, all);
    let dropped = quarantine::drop(
        context.ledger,
        &ids,
        (&args.operator.by, reason),
        show,
        &stop,
    )
    .await;
    progress.finish();
    let (dropped, stopped) = (dropped?, stop.is_cancelled());
    let text = plan.render_result("Dropped", dropped, Remedy::flag);
    let counts = ChangeCounts::Dropped { dropped, stopped };
    args.report(&plan, counts, &text, stopped, terminal)
}

impl SelectionArgs {
    async fn plan(
        &self,
        context: &QuarantineContext<'_>,
        terminal: &mut Terminal<'_>,
    ) -> Result<QuarantinePlan, OpsError> {
        if !self.all {
            return QuarantinePlan::by_id(context.ledger, &self.ids).await;
        }
        let rows = context.find(&self.filter, true, None, self.json, terminal);
        Ok(QuarantinePlan::new(rows.await?.0))
    }

    fn print_dry_run(
        &self,
        verb: &str,
        count: usize,
        plan: &QuarantinePlan,
        terminal: &mut Terminal<'_>,
    ) -> Result<u8, OpsError> {
        let (dry_run, groups, count) = (true, groups(plan), messages(count));
        let text = format!("{}\nWould {verb} {count}.\n", render(&groups));
        terminal.report(self.json, &DryRunReport { dry_run, groups }, &text)?;
        Ok(DONE)
    }

    /// Only `--all` needs confirmation.
    fn confirm(
        &self,
        verb: &str,
        plan: &QuarantinePlan,
        terminal: &mut Terminal<'_>,
    ) -> Result<bool, OpsError> {
        let (groups, count) = (render(&groups(plan)), messages(plan.held.len()));
        terminal.confirm(&Confirmation {
            yes: self.yes || !self.all || plan.held.is_empty(),
            json: self.json,
            question: &format!("{groups}\n{verb} {count}?"),
            remedy: "check with --dry-run, then give --yes",
        })
    }

    fn report(
        &self,
        plan: &QuarantinePlan,
        counts: ChangeCounts,
        text: &str,
        is_interrupted: bool,
        terminal: &mut Terminal<'_>,
    ) -> Result<u8, OpsError> {
        let unchanged = plan.unchanged.iter().map(|(id, why)| UnchangedMessage {
            id: *id,
            why: why.render(Remedy::flag),
        });
        let report = QuarantineReport {
            dry_run: false,
            unchanged: unchanged.collect(),
            unknown: &plan.unknown,
            counts,
        };
        terminal.report(self.json, &report, text)?;
        Ok(match () {
            () if is_interrupted => COULD_NOT_RUN,
            () if !plan.unknown.is_empty() => NOT_FOUND,
            () if !plan.unchanged.is_empty() => NOT_CHANGED,
            () => DONE,
        })
    }
}

fn groups(plan: &QuarantinePlan) -> Vec<ReasonGroup<'_>> {
    let mut groups = BTreeMap::<_, ReasonGroup<'_>>::new();
    for row in &plan.held {
        let group = groups.entry((&row.queue, &row.reason)).or_default();
        (group.queue, group.reason) = (&row.queue, &row.reason);
        group.messages += 1;
        group.without_bytes += u64::from(!row.kept);
    }
    groups.into_values().collect()
}

fn render(groups: &[ReasonGroup<'_>]) -> String {
    let mut table = table(["QUEUE", "REASON", "MESSAGES", "WITHOUT BODY"]);
    for group in groups {
        table.add_row([
            format::name(group.queue),
            format::name(group.reason),
            group.messages.to_string(),
            group.without_bytes.to_string(),
        ]);
    }
    indented(&table)
}
