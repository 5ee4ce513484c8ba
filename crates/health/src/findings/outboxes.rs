//! Whether an outbox is being relayed, judging by what its relays report.

use std::time::Duration;

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::outbox::{OutboxStatus, WaitingRows};
use nuncio_domain::health::{FindingCode, Level};
use nuncio_output::format;

/// A row that has waited this much longer than the poll interval is delayed. A restart or a failover takes less.
const DELAYED_AFTER: Duration = Duration::from_mins(5);

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::OutboxUnreadable,
            Urgency::ByRule,
            "An outbox cannot be read",
            "runbook.md#task-an-outbox-is-not-relayed",
        )
        // A failover of the application's database takes less than 5 minutes.
        .alert("NuncioOutboxNotRelayed", 5)
        .remedy("Give a process with the role `outbox` access to {outbox}: correct its URL, its schema or the table's privileges."),
        define(
            FindingCode::OutboxDelayed,
            Urgency::Critical,
            "An outbox is delayed",
            "runbook.md#task-an-outbox-is-not-relayed",
        )
        .alert("NuncioOutboxNotRelayed", 5)
        .remedy("End what slows the relay of {outbox}: a lock on its table, a trigger that prevents deletes, or a slow ledger."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    status.health.outboxes.iter().filter_map(finding).collect()
}

/// The finding for an outbox, if it has a problem.
fn finding(status: &OutboxStatus) -> Option<HealthFinding> {
    let (problem, name) = (problem(status)?, &status.name);
    let (headline, details, command) = match problem {
        OutboxProblem::NoRelay => (
            format!("No process reads outbox {name}"),
            "Its notifications wait in the application's database. Start a process with the role `outbox`.".to_owned(),
            Step::Workers,
        ),
        OutboxProblem::Failing(error) => (
            format!("Outbox {name} cannot be read"),
            format!("Its notifications wait in the application's database: {error}"),
            Step::Check,
        ),
        OutboxProblem::Delayed(rows) => (
            format!("Outbox {name} is {} behind", format::duration(rows.oldest)),
            format!(
                "At least {} wait in the application's database.",
                format::number(rows.count)
            ),
            Step::Check,
        ),
        OutboxProblem::PartlyFailing(error) => (
            format!("Some processes cannot read outbox {name}"),
            format!("Others still relay it. The error is: {error}"),
            Step::Workers,
        ),
        OutboxProblem::Restricted => (
            format!("Row-level security may hide rows of outbox {name}"),
            "Rows that its policies exclude are neither sent nor counted.".to_owned(),
            Step::Check,
        ),
    };
    let (code, level) = problem.classify();
    let count = status.waiting().map_or(0, |rows| rows.count);
    Some(HealthFinding {
        outbox: Some(name.clone()),
        count,
        total: count,
        since: status.failing_since,
        ..HealthFinding::new(code, headline, details, command).rated(level)
    })
}

/// What is wrong with an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OutboxProblem<'a> {
    /// No process relays it.
    NoRelay,
    /// Every relay fails; this is one of the errors.
    Failing(&'a str),
    /// Rows have waited too long.
    Delayed(WaitingRows),
    /// Some relays fail, and others work.
    PartlyFailing(&'a str),
    /// Row-level security may hide some rows.
    Restricted,
}

fn problem(status: &OutboxStatus) -> Option<OutboxProblem<'_>> {
    let reports = || status.reports.iter();
    if status.reports.is_empty() {
        return Some(OutboxProblem::NoRelay);
    }
    let error = reports().find_map(|report| report.error.as_deref());
    if reports().all(|report| report.error.is_some()) {
        return error.map(OutboxProblem::Failing);
    }
    let delayed = reports().find_map(|report| {
        let limit = DELAYED_AFTER.saturating_add(report.poll_interval);
        report.waiting.filter(|rows| rows.oldest > limit)
    });
    let is_restricted = reports().any(|report| report.is_restricted);
    (delayed.map(OutboxProblem::Delayed))
        .or(error.map(OutboxProblem::PartlyFailing))
        .or(is_restricted.then_some(OutboxProblem::Restricted))
}

impl OutboxProblem<'_> {
    /// The code and level of its finding.
    const fn classify(self) -> (FindingCode, Level) {
        match self {
            Self::NoRelay | Self::Failing(_) => (FindingCode::OutboxUnreadable, Level::Critical),
            Self::Delayed(_) => (FindingCode::OutboxDelayed, Level::Critical),
            Self::PartlyFailing(_) | Self::Restricted => {
                (FindingCode::OutboxUnreadable, Level::Warning)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::health::outbox::RelayReport;

    fn status(reports: &[&RelayReport]) -> OutboxStatus {
        OutboxStatus {
            reports: reports.iter().copied().cloned().collect(),
            ..OutboxStatus::default()
        }
    }

    #[test]
    fn an_outbox_is_unreadable_only_if_no_relay_works() {
        let working = RelayReport::default();
        let failing = RelayReport {
            error: Some("refused".into()),
            ..RelayReport::default()
        };
        assert_eq!(problem(&status(&[&working])), None);
        assert_eq!(
            problem(&status(&[&working, &failing])),
            Some(OutboxProblem::PartlyFailing("refused"))
        );
        assert_eq!(
            problem(&status(&[&failing, &failing])),
            Some(OutboxProblem::Failing("refused"))
        );
    }

    #[test]
    fn an_outbox_without_reports_is_unread() {
        assert_eq!(problem(&status(&[])), Some(OutboxProblem::NoRelay));
    }

    #[test]
    fn waiting_for_the_next_poll_is_not_a_delay() {
        let rows = WaitingRows {
            count: 1,
            oldest: Duration::from_secs(400),
        };
        let mut report = RelayReport {
            waiting: Some(rows),
            ..RelayReport::default()
        };
        assert_eq!(
            problem(&status(&[&report])),
            Some(OutboxProblem::Delayed(rows))
        );
        report.poll_interval = Duration::from_mins(10);
        assert_eq!(problem(&status(&[&report])), None);
    }
}
