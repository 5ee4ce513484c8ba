//! `nuncio restored`.

mod send_rest;

use chrono::{DateTime, Utc};
use clap::Args;
use serde::Serialize;

use crate::cli::OptionalOperatorArg;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::gap::GapSignal;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::query::filter::Moment;
use nuncio_ledger::restore::gaps::ByChannel;
use nuncio_ledger::restore::report::RecordedGap;
use nuncio_ops::queues::BrokerConfigLoader;
use nuncio_ops::restored::{GapPlan, plan_gap, plan_release};
use nuncio_ops::{OpsError, operator, time};
use nuncio_output::progress::Progress;
use nuncio_output::table::{indented, table};
use nuncio_output::{format, plural};

/// After a restore or failover, mark possibly sent messages as in doubt, release them, or send the rest.
///
/// `nuncio run` does this automatically after a restored dump, a promoted standby or a point-in-time recovery. It
/// cannot detect a restored disk snapshot: run this command with --since before you start the workers.
///
/// With --send-rest, exits with 3 if the gap still holds messages afterwards. It is safe to interrupt and to repeat.
#[derive(Clone, Debug, Args)]
pub struct RestoredArgs {
    /// When the backup was made, such as 5m or "2026-02-11 04:12:00" (UTC). [default: the ledger's last heartbeat]
    #[arg(long, value_name = "TIME", value_parser = time::parse_past)]
    since: Option<Moment>,
    /// When the last worker stopped. A time without seconds includes its whole minute. [default: now]
    #[arg(long, value_name = "TIME", value_parser = time::parse_past)]
    until: Option<Moment>,
    /// The last gap lost no writes: acknowledge it, and release what was neither claimed nor in doubt before it. With
    /// --since, applies to every gap noticed since then.
    #[arg(long, conflicts_with = "until")]
    nothing_lost: bool,
    /// No producer used `reschedule` in the last gap, or will in the next hour: release only what was scheduled for
    /// after the gap.
    #[arg(long, conflicts_with_all = ["until", "nothing_lost"])]
    nothing_rescheduled: bool,
    /// Wait until the providers' logs have settled, and send what a gap holds and every log lacks, on all channels. Needs
    /// the providers' secrets.
    #[arg(long, conflicts_with_all = NOT_FOR_SENDING)]
    send_rest: bool,
    /// With --send-rest: trust a log that no later message shows to be current, such as an idle spare's.
    #[arg(long, requires = "send_rest", conflicts_with_all = NOT_FOR_SENDING)]
    proof_complete: bool,
    /// With --send-rest: also send what cannot be checked against this provider's log. Can be repeated.
    #[arg(long, value_name = "PROVIDER", requires = "send_rest", conflicts_with_all = NOT_FOR_SENDING)]
    without_log: Vec<String>,
    /// With --send-rest: include messages that were already resent before the gap.
    #[arg(long, requires = "send_rest", conflicts_with_all = NOT_FOR_SENDING)]
    again: bool,
    /// With --send-rest: the reason, which is stored with each notification.
    #[arg(long, value_name = "TEXT", value_parser = operator::text, requires = "send_rest", conflicts_with_all = NOT_FOR_SENDING)]
    reason: Option<String>,
    /// Print the affected notifications by channel and the manual steps, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    operator: OptionalOperatorArg,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Clap ignores `requires` if the required flag conflicts with another, so each option of `--send-rest` names these.
const NOT_FOR_SENDING: [&str; 4] = ["since", "until", "nothing_lost", "nothing_rescheduled"];

/// What no provider lookup can recover.
const MANUAL_STEPS: &str = "
These changes made during the gap are not recovered automatically:
- Opt-outs. Export them from your providers, and add them:
  nuncio suppress add --file optouts.csv --reason \"opted out since the backup\"
- Pauses, cancellations, erasures and other decisions, except resends. Repeat them now. After a restore, start no worker before that:
  nuncio cancel KEY --channel NAME --in-advance --reason \"...\"
- Messages that were accepted but not sent. Have their producers republish that period. Messages that
  carry their event time are marked as in doubt instead of being treated as new.
Then, if no producer uses `reschedule` in the gap or the hour after it, release what is scheduled for later:
  nuncio restored --nothing-rescheduled
Workers mark as sent what a provider's log has. To send the rest, on all channels:
  nuncio restored --send-rest
Finally, acknowledge the gap:
  nuncio ack ledger_gap --reason \"...\"
If the database lost no writes, release the backlog instead: nuncio restored --nothing-lost
";

#[derive(Serialize)]
#[serde(untagged)]
enum RestoredReport<'a> {
    NoNewGap {
        missing: (),
        recorded: Vec<RecordedGapReport>,
    },
    NewGap {
        dry_run: bool,
        missing: GapReport,
        in_doubt: &'a ByChannel,
    },
    Released {
        dry_run: bool,
        gaps: Vec<RecordedGapReport>,
        released: &'a ByChannel,
    },
}

#[derive(Serialize)]
struct GapReport {
    since: DateTime<Utc>,
    until: DateTime<Utc>,
    sign: &'static str,
}

#[derive(Serialize)]
struct RecordedGapReport {
    #[serde(flatten)]
    gap: GapReport,
    noticed_at: DateTime<Utc>,
    in_doubt: i64,
    nothing_lost: bool,
}

impl From<&RecordedGap> for RecordedGapReport {
    fn from(recorded: &RecordedGap) -> Self {
        let (since, until, sign) = (
            recorded.gap.since,
            recorded.gap.until,
            recorded.sign.as_str(),
        );
        Self {
            gap: GapReport { since, until, sign },
            noticed_at: recorded.noticed_at,
            in_doubt: recorded.doubted,
            nothing_lost: recorded.nothing_lost,
        }
    }
}

/// Exits with [`NOT_CHANGED`] if the operator declines.
///
/// # Errors
/// When the times are out of order, confirmation is impossible, or the ledger or the terminal fails.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    config: BrokerConfigLoader<'_>,
    args: &RestoredArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    if args.send_rest {
        return Box::pin(send_rest::run(ledger, names, config, args, terminal)).await;
    }
    if args.nothing_lost || args.nothing_rescheduled {
        return release(ledger, args, terminal).await;
    }
    let Some(GapPlan {
        gap,
        mut counts,
        now,
    }) = plan_gap(ledger, args.since, args.until).await?
    else {
        return show_recorded(ledger, names, args, terminal).await;
    };
    let (since, until, dry_run) = (gap.since, gap.until, args.dry_run);
    if !args.json {
        terminal.print(&format_gap(since, until, gap.sign, now))?;
        terminal.print(&counts_table("MAY HAVE BEEN SENT", &counts))?;
    }
    let text = if dry_run {
        format!(
            "Would mark {} as in doubt.\nTo record the gap, run this command again without --dry-run.",
            total(&counts)
        )
    } else if args.confirm(&format!("\nMark {} as in doubt?", total(&counts)), terminal)? {
        counts = ledger.declare_gap(gap).await?;
        args.audit(ledger, BulkKind::GapDeclare, &counts).await?;
        format!(
            "Marked {} as in doubt. `nuncio run` will resolve them.",
            total(&counts)
        )
    } else {
        return Ok(NOT_CHANGED);
    };
    let (sign, in_doubt) = (gap.sign.as_str(), &counts);
    let missing = GapReport { since, until, sign };
    let report = RestoredReport::NewGap {
        dry_run,
        missing,
        in_doubt,
    };
    let steps = manual_steps(names, since);
    args.print(&report, &format!("{text}\n{steps}"), terminal)
}

/// [`MANUAL_STEPS`], and the logs that workers do not list by themselves.
fn manual_steps(names: &ConfiguredNames, since: DateTime<Utc>) -> String {
    let since = since.format("%Y-%m-%dT%H:%M:%SZ").to_string();
    let mut text = MANUAL_STEPS.to_owned();
    let providers = names.providers.values();
    for provider in providers.filter(|it| it.is_listable && !it.is_listed_after_gap()) {
        let name = format::name(&provider.name);
        text += &format!(
            "{name} charges for listings, so workers do not list its log. To find what it sent in the gap, run this before \
             they start, and again once producers have republished:\n  nuncio reconcile --full --provider {name} --since {since}\n"
        );
    }
    text
}

async fn show_recorded(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &RestoredArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    if !args.dry_run {
        // The process that recorded a gap may have died while marking its rows.
        ledger.mark_gaps().await?;
    }
    let (gaps, now) = (ledger.gaps().await?, ledger.now().await?);
    let text = match gaps.iter().find(|gap| !gap.nothing_lost) {
        None => "Nothing is missing, as far as the ledger shows. After restoring a disk snapshot, give --since.\n".to_owned(),
        Some(last) => format!(
            "{}It was detected at {}. Marked as in doubt: {}.\n{}",
            format_gap(last.gap.since, last.gap.until, last.sign, now),
            format::ago(last.noticed_at, now),
            plural(last.doubted, "notification"),
            manual_steps(names, last.gap.since),
        ),
    };
    let (missing, recorded) = ((), gaps.iter().map(Into::into).collect());
    let report = RestoredReport::NoNewGap { missing, recorded };
    args.print(&report, &text, terminal)
}

/// `--nothing-lost` and `--nothing-rescheduled`.
async fn release(
    ledger: &Ledger,
    args: &RestoredArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let plan = plan_release(ledger, args.since, args.nothing_rescheduled).await?;
    let report = RestoredReport::Released {
        dry_run: args.dry_run,
        gaps: plan.gaps.iter().map(Into::into).collect(),
        released: &plan.counts,
    };
    let Some(release) = plan.release else {
        let text = "No gap was found, so there is nothing to release.\n";
        return args.print(&report, text, terminal);
    };
    if !args.json {
        for one in &plan.gaps {
            terminal.print(&format_gap(
                one.gap.since,
                one.gap.until,
                one.sign,
                plan.now,
            ))?;
        }
        terminal.print(&counts_table("TO RELEASE", &plan.counts))?;
    }
    let total = total(&plan.counts);
    let question = format!("\nAny that was sent in the gap will arrive twice. Release {total}?");
    let verb = if args.dry_run {
        "Would release"
    } else if args.confirm(&question, terminal)? {
        let (progress, all) = (
            Progress::counter("released"),
            plan.counts.values().sum::<usize>(),
        );
        ledger
            .release_gaps(release, |done| {
                progress.set_position(done as u64, all as u64)
            })
            .await?;
        progress.finish();
        args.audit(ledger, BulkKind::GapRelease, &plan.counts)
            .await?;
        "Released"
    } else {
        return Ok(NOT_CHANGED);
    };
    let text = format!(
        "{verb} {total}. Those that were claimed or in doubt before the gap stay in doubt, and so do parked ones \
         whose stream has moved on: see `nuncio list`.\n"
    );
    args.print(&report, &text, terminal)
}

impl RestoredArgs {
    async fn audit(
        &self,
        ledger: &Ledger,
        kind: BulkKind,
        counts: &ByChannel,
    ) -> Result<(), OpsError> {
        let action = BulkAction::new(kind, &self.operator.name(), "");
        let total: usize = counts.values().sum();
        Ok(ledger.record_bulk_action(&action, total as u64).await?)
    }

    fn confirm(&self, question: &str, terminal: &mut Terminal<'_>) -> Result<bool, OpsError> {
        let confirmed = terminal.confirm(&Confirmation {
            yes: self.yes,
            json: self.json,
            question,
            remedy: "check with --dry-run, then give --yes",
        })?;
        if !confirmed {
            terminal.print("Nothing was changed. Not confirmed.\n")?;
        }
        Ok(confirmed)
    }

    fn print(
        &self,
        report: &RestoredReport<'_>,
        text: &str,
        terminal: &mut Terminal<'_>,
    ) -> Result<u8, OpsError> {
        terminal.report(self.json, report, text)?;
        Ok(DONE)
    }
}

fn format_gap(
    since: DateTime<Utc>,
    until: DateTime<Utc>,
    sign: GapSignal,
    now: DateTime<Utc>,
) -> String {
    let [from, to] = [since, until].map(|at| format::time(at, now));
    let (span, sign) = (format::span(until - since), sign.describe());
    format!("The ledger has a gap from {from} to {to} ({span}): {sign}.\n")
}

fn total(counts: &ByChannel) -> String {
    plural(counts.values().sum::<usize>(), "notification")
}

fn counts_table(heading: &'static str, counts: &ByChannel) -> String {
    if counts.is_empty() {
        return String::new();
    }
    let mut table = table(["CHANNEL", heading]);
    for (channel, rows) in counts {
        table.add_row([format::name(channel), rows.to_string()]);
    }
    indented(&table)
}
