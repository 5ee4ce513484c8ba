//! Backup and restore. All processes end at the restore; their requests may still arrive.

use std::time::Duration;

use nuncio::domain::change::Change;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::domain::send::settle::Source;

use crate::process::{Resolver, Worker};
use crate::row::{InDoubt, Lease, Row};
use crate::scenario::{LEASE, Mutation, SETTLE, Scenario, ticks};
use crate::state::State;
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
        Backup::Restored if is_listing_due(scenario, steps.state) => list_logs(steps, true),
        Backup::Restored if awaits_first_listing(scenario, steps.state) => list_logs(steps, false),
        Backup::NotTaken | Backup::Restored => {}
    }
}

/// The time until the settled logs are listed for the row, if they have yet to be.
pub fn until_listing(scenario: &Scenario, state: &State) -> Option<Duration> {
    let row = state.row.filter(|row| {
        let is_open = matches!(row.phase, Phase::Sending | Phase::Parked);
        is_open && row.doubt.is_some_and(|it| it.generation == IN_GAP)
    })?;
    let left = u8::try_from(SETTLE as i8 - row.last_request).unwrap_or(0);
    let is_early = scenario.mutated(Mutation::GapIsListedEarly);
    (scenario.lists_gap && !state.is_gap_checked).then(|| ticks(if is_early { 0 } else { left }))
}

pub fn is_listing_due(scenario: &Scenario, state: &State) -> bool {
    until_listing(scenario, state) == Some(Duration::ZERO)
}

/// The first listing takes any time. It matters only to a deadline, because everything else waits for the settled logs.
pub fn awaits_first_listing(scenario: &Scenario, state: &State) -> bool {
    scenario.deadline.is_some() && !state.is_gap_listed && until_listing(scenario, state).is_some()
}

/// `crates/resolver/src/gap.rs`: the gap counts as one request at each provider.
fn list_logs(steps: &mut Steps<'_>, is_settled: bool) {
    let (scenario, mut next) = (steps.scenario, steps.now());
    let Some(row) = next.row else { return };
    (next.is_gap_listed, next.is_gap_checked) = (true, is_settled);
    let is_listed =
        |at: &u8| *at == row.provider || !scenario.mutated(Mutation::GapCoversOneProvider);
    if let Some(sender) = steps.state.provider.listed_at(scenario).find(is_listed) {
        let sent = Change {
            source: Some(Source::LookUp),
            next_provider: Some(sender.into()),
            ..Change::to(Phase::Sent)
        };
        next.write(scenario, row.attempt, row.phase, &sent);
        steps.add("listing", "finds the message in a provider's log", 0, next);
        return;
    }
    steps.add("listing", "finds the message in no provider's log", 0, next);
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
    let is_logged = next.provider.listed_at(steps.scenario).next().is_some();
    // A resend at its deadline does not wait for a record that appears later.
    next.history.may_repeat_gap_copy = steps.scenario.deadline.is_some() && !is_logged;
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
