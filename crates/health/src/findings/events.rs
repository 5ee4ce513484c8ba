//! The finding about a destination that does not accept events.

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::event::EventBacklog;
use nuncio_output::format::{self, number};

/// Events are normally delivered within a second. A minute allows for a broker restart.
const LATE_AFTER_SECONDS: u64 = 60;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[define(
        FindingCode::EventsLate,
        Urgency::Warning,
        "Events are late",
        "runbook.md#task-events-are-delayed",
    )
    .remedy("Repair the webhook or exchange that does not accept events.")],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    status
        .events
        .iter()
        .filter(|it| is_late(it))
        .map(late_events)
        .collect()
}

pub(crate) const fn is_late(backlog: &EventBacklog) -> bool {
    backlog.oldest.as_secs() > LATE_AFTER_SECONDS
}

fn late_events(waiting: &EventBacklog) -> HealthFinding {
    let details = format!(
        "The {} is not accepting events: {} waiting, the oldest for {}. The application receives status changes late.",
        waiting.destination.as_str(),
        number(waiting.events),
        format::duration(waiting.oldest)
    );
    let headline = "Events are late";
    HealthFinding {
        count: waiting.events.unsigned_abs(),
        total: waiting.events.unsigned_abs(),
        ..HealthFinding::new(FindingCode::EventsLate, headline, details, Step::ListEvents)
    }
}
