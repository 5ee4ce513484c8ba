//! Findings about the database itself. `nuncio check` fails on them too.

use super::findings::HealthFinding;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::schema::database::DatabaseStatus;

pub fn findings(status: &DatabaseStatus) -> Vec<HealthFinding> {
    let mut all = Vec::new();
    let mut report = |code, headline: &str, details: String, command: &str| {
        let text = [headline.to_owned(), details, command.to_owned()];
        all.push(HealthFinding::new(code, text));
    };
    if !status.is_writable {
        report(
            FindingCode::DatabaseReadOnly,
            "The database is read-only",
            "Nothing can be accepted or sent. Its disk may be full, or the URL leads to a standby."
                .into(),
            "nuncio check",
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
            "nuncio check",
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
            "nuncio check",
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
            "nuncio migrate",
        );
    }
    for destination in &status.unrecorded_events {
        report(
            FindingCode::EventsNotRecorded,
            &format!("Events for the {destination} are not recorded"),
            "Their triggers are missing; sending is unaffected. Run `nuncio migrate` with this configuration, as the schema's owner.".into(),
            "nuncio migrate",
        );
    }
    all
}
