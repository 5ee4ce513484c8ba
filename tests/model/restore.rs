//! Backup and restore. All processes end at the restore; their requests may still arrive.

use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;

use crate::process::{Resolver, Worker};
use crate::row::{InDoubt, Lease, Row};
use crate::scenario::{LEASE, Mutation, Scenario};
use crate::steps::Steps;

/// The doubt generation that stands for every send key at every provider.
pub const IN_GAP: u8 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Backup {
    NotTaken,
    /// The row as the restore will leave it, so that backups with the same result are one state.
    Taken(Option<Row>),
    Restored,
}

pub fn steps(steps: &mut Steps<'_>) {
    let scenario = steps.scenario;
    match steps.state.backup {
        Backup::NotTaken
            if scenario.may_restore && !steps.state.phase().is_some_and(Phase::is_final) =>
        {
            let mut next = steps.now();
            next.backup = Backup::Taken(next.row.map(|row| mark(scenario, row)));
            steps.add("operator", "takes a backup", 1, next);
        }
        Backup::Taken(row) => restore(steps, row),
        Backup::NotTaken | Backup::Restored => {}
    }
}

fn restore(steps: &mut Steps<'_>, row: Option<Row>) {
    let mut next = steps.now();
    for worker in std::mem::take(&mut next.workers) {
        if let Worker::Requesting(_, flight) = worker {
            next.provider.abandon(steps.scenario, flight);
        }
    }
    for resolver in std::mem::take(&mut next.resolvers) {
        if let Resolver::Replaying(_, flight) = resolver {
            next.provider.abandon(steps.scenario, flight);
        }
    }
    let counted = |row: Option<Row>| row.map_or(0, |row| row.possible_duplicates);
    next.history.lost_count = counted(next.row) - counted(row);
    next.history.proved = row.is_some_and(|row| row.proved);
    // The producer publishes what the ledger has lost.
    next.queue = u8::from(row.is_none());
    next.tokens = 0;
    next.absent_resend = None;
    next.row = row;
    next.backup = Backup::Restored;
    steps.add("operator", "restores the backup", 0, next);
}

/// `gaps.rs` and `unknown.rs`: the row may have been sent in the gap.
pub fn mark(scenario: &Scenario, row: Row) -> Row {
    let generation = if scenario.mutated(Mutation::GapCoversOneKey) {
        row.generation
    } else {
        IN_GAP
    };
    Row {
        phase: if row.phase == Phase::Parked {
            Phase::Parked
        } else {
            Phase::Sending
        },
        // No process survives, so any attempt after the first will do.
        attempt: 2,
        sends: row.sends + u8::from(row.phase == Phase::Queued),
        owner: 0,
        due: 0,
        lease: Lease::Other,
        first_request: Some(0),
        starts_window: false,
        last_request: -(LEASE as i8),
        empty_reads: 0,
        doubt: Some(InDoubt {
            age: 0,
            generation,
            cause: row.doubt.map_or(Doubt::LedgerRestored, |doubt| doubt.cause),
        }),
        ..row
    }
}
