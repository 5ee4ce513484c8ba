//! `nuncio status`.

use clap::Args;

use nuncio_domain::health::Level;
use nuncio_health::findings::HealthFinding;
use nuncio_health::incident::{IncidentView, for_display};
use nuncio_health::list::Listing;
use nuncio_output::format::number;

/// Show whether all is well, or what is wrong and what to do next.
///
/// The first line is the summary. Each incident that is open or has left messages to resend follows, with its findings
/// and one next step, and then the notifications that are stuck. `nuncio list --stuck` prints the same without the first
/// line, and takes more filters.
#[derive(Clone, Debug, Args)]
pub(super) struct StatusArgs {
    /// Exit with 1 where /health fails: a finding is critical, the ledger cannot be read or has an unrecorded gap,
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
    let first = for_display(&listing.incidents).into_iter().next();
    let is_about_crash = first
        .and_then(|it| it.fault)
        .is_some_and(|it| it.is_crash());
    let crash = match listing.status.unsettled_after_crashes {
        0 => None,
        _ if is_about_crash && health_problem.is_none() => None,
        1 => Some("A worker has died, and 1 of its messages is not settled yet.".to_owned()),
        count => Some(format!(
            "A worker has died, and {} of its messages are not settled yet.",
            number(count)
        )),
    };
    match (describe_problem(listing, health_problem), crash) {
        (Some(problem), Some(crash)) => format!("{}. {crash}\n", problem.trim_end_matches('.')),
        (Some(line), None) | (None, Some(line)) => format!("{line}\n"),
        (None, None) => format!("{}\n", describe_without_incidents(listing)),
    }
}

/// The first incident, or why there may be one that is not known.
fn describe_problem(listing: &Listing, health_problem: Option<String>) -> Option<String> {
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
        return Some(format!("UNKNOWN: {problem}"));
    }
    let incidents = for_display(&listing.incidents);
    let first = incidents.first()?;
    let count = match incidents.len() {
        1 => "1 incident".to_owned(),
        several => format!("{several} incidents"),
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
    let (level, title) = (label(first), &first.title);
    Some(format!("{level}: {title} ({count}{critical}, {action})"))
}

fn describe_without_incidents(listing: &Listing) -> &'static str {
    if !listing.rows.is_empty() || !listing.overdue_rows.is_empty() {
        "No incident is open, but some notifications are delayed."
    } else if listing.status.channels.iter().any(|it| it.in_doubt > 0) {
        "No incident is open, but nuncio is checking notifications in doubt: `nuncio list --phase resolving`."
    } else if !listing.status.resend_offers.is_empty() {
        "No incident is open, but failed messages can be resent."
    } else if !listing.status.queues.unmeasured().is_empty() {
        "No incident is open, but dead letters could not be checked."
    } else {
        "All is well."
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
