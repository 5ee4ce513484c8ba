//! Describes the problem of an outbox.

use super::findings::HealthFinding;
use nuncio_domain::health::outbox::{OutboxProblem, OutboxStatus};
use nuncio_output::format;

/// The finding for an outbox, if it has a problem.
pub(super) fn finding(status: &OutboxStatus) -> Option<HealthFinding> {
    let (problem, name) = (status.problem()?, &status.name);
    let (headline, details, command) = match problem {
        OutboxProblem::NoRelay => (
            format!("No process reads outbox {name}"),
            "Its notifications wait in the application's database. Start a process with the role `outbox`.".to_owned(),
            "nuncio workers",
        ),
        OutboxProblem::Failing(error) => (
            format!("Outbox {name} cannot be read"),
            format!("Its notifications wait in the application's database: {error}"),
            "nuncio check",
        ),
        OutboxProblem::Delayed(rows) => (
            format!("Outbox {name} is {} behind", format::duration(rows.oldest)),
            format!(
                "At least {} wait in the application's database.",
                format::number(rows.count)
            ),
            "nuncio check",
        ),
        OutboxProblem::PartlyFailing(error) => (
            format!("Some processes cannot read outbox {name}"),
            format!("Others still relay it. The error is: {error}"),
            "nuncio workers",
        ),
        OutboxProblem::Restricted => (
            format!("Row-level security may hide rows of outbox {name}"),
            "Rows that its policies exclude are neither sent nor counted.".to_owned(),
            "nuncio check",
        ),
    };
    let (code, level) = problem.classify();
    let count = status.waiting().map_or(0, |rows| rows.count);
    Some(HealthFinding {
        outbox: Some(name.clone()),
        count,
        total: count,
        since: status.failing_since,
        ..HealthFinding::new(code, [headline, details, command.to_owned()]).rated(level)
    })
}
