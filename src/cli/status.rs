//! `nuncio status`.

use clap::Args;

use nuncio_domain::health::Level;
use nuncio_ops::incident::{IncidentView, for_display};
use nuncio_ops::list::Listing;
use nuncio_ops::status::findings::HealthFinding;

/// Show whether all is well, or what is wrong and what to do next.
///
/// The first line is the summary. Each incident that is open or has left messages to resend follows, with its findings
/// and one next step, and then the notifications that are stuck. `nuncio list --stuck` prints the same without the first
/// line, and takes more filters.
#[derive(Clone, Debug, Args)]
pub(super) struct StatusArgs {
    /// Exit with 1 where /health fails: a finding is critical, the ledger cannot be read,
    /// or no running process has evaluated a channel for 3 minutes.
    #[arg(long)]
    pub exit_code: bool,
    /// Show at most this many notifications.
    #[arg(long, value_name = "ROWS", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub limit: u32,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// Only what concerns this channel.
    #[arg(long, value_name = "NAME")]
    pub channel: Option<String>,
    /// Only what concerns this provider.
    #[arg(long, value_name = "NAME")]
    pub provider: Option<String>,
}

/// The first line. What has not been checked never counts as well.
pub(super) fn summary(listing: &Listing, health_problem: Option<String>) -> String {
    let is_running = listing
        .status
        .processes
        .iter()
        .any(|it| it.is_running_worker());
    let problem = if is_running {
        health_problem
    } else {
        Some("no worker is running: start `nuncio run`.".to_owned())
    };
    let is_critical = listing
        .incidents
        .iter()
        .any(|it| it.level == Level::Critical);
    if let Some(problem) = problem.filter(|_| !is_critical) {
        return format!("UNKNOWN: {problem}\n");
    }
    match &for_display(&listing.incidents)[..] {
        [first, others @ ..] => {
            let level = label(first);
            let count = match others.len() {
                0 => "1 incident".to_owned(),
                others => format!("{} incidents", others + 1),
            };
            let critical = if is_critical && first.level != Level::Critical {
                ", some critical"
            } else {
                ""
            };
            let action = if first.needs_operator() || !is_running {
                "action needed"
            } else {
                "no action needed"
            };
            format!("{level}: {} ({count}{critical}, {action})\n", first.title)
        }
        [] if !listing.rows.is_empty() || !listing.overdue_rows.is_empty() => {
            "No incident is open, but some notifications are delayed.\n".to_owned()
        }
        [] if listing.status.channels.iter().any(|it| it.in_doubt > 0) => {
            "No incident is open, but nuncio is checking notifications in doubt: `nuncio list --phase resolving`.\n".to_owned()
        }
        [] if !listing.status.resend_offers.is_empty() => {
            "No incident is open, but failed messages can be resent.\n".to_owned()
        }
        [] if !listing.status.queues.unmeasured().is_empty() => {
            "No incident is open, but dead letters could not be checked.\n".to_owned()
        }
        [] => "All is well.\n".to_owned(),
    }
}

/// The word before an incident's title.
pub(super) fn label(incident: &IncidentView<HealthFinding>) -> String {
    if incident.awaits_resend() {
        "ENDED".to_owned()
    } else {
        incident.level.as_str().to_uppercase()
    }
}
