//! Findings about the database itself. `nuncio check` fails on them too.

use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::schema::database::DatabaseStatus;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::DatabaseReadOnly,
            Urgency::Critical,
            "The database is read-only",
            "runbook.md#task-the-database-is-misconfigured",
        )
        .remedy("Free disk space on the database server, or point `database.url` at the primary."),
        define(
            FindingCode::SecondLedger,
            Urgency::Critical,
            "There is more than one ledger",
            "runbook.md#task-there-are-two-ledgers",
        )
        .alert("NuncioDatabaseMisconfigured", 5)
        .remedy("Stop all processes, and set the database role's `search_path` to the one ledger that you keep."),
        define(
            FindingCode::CommitsNotDurable,
            Urgency::Critical,
            "Commits are not durable",
            "runbook.md#task-the-database-is-misconfigured",
        )
        .alert("NuncioDatabaseMisconfigured", 5)
        .remedy("Raise `synchronous_commit` for nuncio's database role, and make the pooler reconnect."),
        define(
            FindingCode::SequencesBehind,
            Urgency::Critical,
            "Sequences are behind their tables",
            "runbook.md#task-the-database-is-misconfigured",
        )
        .alert("NuncioDatabaseMisconfigured", 5)
        .remedy("Migrate the database as the schema's owner, which advances the sequences."),
        define(
            FindingCode::EventsNotRecorded,
            Urgency::Critical,
            "Events are not recorded",
            "runbook.md#task-the-database-is-misconfigured",
        )
        .reads(&[Input::Events])
        .alert("NuncioDatabaseMisconfigured", 5)
        .remedy("Migrate the database as the schema's owner, with the configuration that has the events."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    status.database.iter().flat_map(findings).collect()
}

pub fn findings(status: &DatabaseStatus) -> Vec<HealthFinding> {
    let mut all = Vec::new();
    let mut report = |code, headline: &str, details: String, command| {
        all.push(HealthFinding::new(code, headline, details, command));
    };
    if !status.is_writable {
        report(
            FindingCode::DatabaseReadOnly,
            "The database is read-only",
            "Nothing can be accepted or sent. Its disk may be full, or the URL leads to a standby."
                .into(),
            Step::Check,
        );
    }
    if let [used, others @ ..] = &status.ledger_schemas[..]
        && !others.is_empty()
    {
        let others = others.join(", ");
        report(
            FindingCode::SecondLedger,
            "The search path has more than one ledger",
            format!(
                "The one in schema {used} is in use. Notifications and opt-outs in {others} are ignored, so repeats are sent again."
            ),
            Step::Check,
        );
    }
    if let Some(level) = status.required_commit_level {
        let role = &status.role;
        report(
            FindingCode::CommitsNotDurable,
            "A database crash would lose or duplicate messages",
            format!(
                "synchronous_commit cannot be raised through a pooler. Run `alter role {role} set synchronous_commit = {level}`, and let the pooler reconnect."
            ),
            Step::Check,
        );
    }
    if !status.sequences.behind.is_empty() {
        let tables: Vec<&str> = status
            .sequences
            .behind
            .iter()
            .map(|one| &*one.table)
            .collect();
        report(
            FindingCode::SequencesBehind,
            "Sequences are behind their tables",
            format!(
                "New rows of {} get ids that are taken, as after a move by logical replication. Run `nuncio migrate` as the schema's owner.",
                tables.join(", ")
            ),
            Step::Migrate,
        );
    }
    for destination in &status.unrecorded_events {
        report(
            FindingCode::EventsNotRecorded,
            &format!("Events for the {destination} are not recorded"),
            "Their triggers are missing; sending is unaffected. Run `nuncio migrate` with this configuration, as the schema's owner.".into(),
            Step::Migrate,
        );
    }
    all
}
