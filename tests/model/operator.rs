//! An operator's steps: read a row, then act on that possibly stale snapshot.

use std::time::Duration;

use nuncio::domain::change::{Change, DoubtAfter};
use nuncio::domain::phase::Phase;
use nuncio::domain::send::settle::Source;

use crate::process::Operator;
use crate::row::Row;
use crate::scenario::Mutation;
use crate::state::State;
use crate::steps::Steps;

const WHO: &str = "operator";

pub fn steps(steps: &mut Steps<'_>) {
    match steps.state.operator {
        Operator::Idle => read_row(steps),
        Operator::Read {
            attempt,
            phase: Phase::Queued,
            in_doubt,
        } => cancel(steps, attempt, in_doubt),
        Operator::Read {
            attempt,
            phase: Phase::Failed,
            ..
        } => {
            let resend = Change {
                wait: Some(Duration::ZERO),
                new_key: true,
                ..Change::to(Phase::Queued)
            };
            write(
                steps,
                "resends the failed row",
                attempt,
                Phase::Failed,
                resend,
                |_| {},
            );
        }
        Operator::Read { attempt, phase, .. } => decide(steps, attempt, phase),
    }
}

fn read_row(steps: &mut Steps<'_>) {
    let Some(row) = steps.state.row else { return };
    // A row that the resolver is working on is eligible only while no request is in flight.
    let is_resolving = row.phase == Phase::Sending && row.doubt.is_some() && row.last_request >= 0;
    let decides =
        is_resolving || matches!(row.phase, Phase::Queued | Phase::Parked | Phase::Failed);
    if steps.state.operator_actions == 0 || !decides {
        return;
    }
    let mut next = steps.now();
    next.operator_actions -= 1;
    next.operator = Operator::Read {
        attempt: row.attempt,
        phase: row.phase,
        in_doubt: row.doubt.is_some(),
    };
    steps.add(WHO, "reads the row", 0, next);
}

fn cancel(steps: &mut Steps<'_>, attempt: u8, in_doubt: bool) {
    let to = if in_doubt {
        Phase::Unconfirmed
    } else {
        Phase::Cancelled
    };
    write(
        steps,
        "cancels the row",
        attempt,
        Phase::Queued,
        keeping_doubt(to),
        |next| {
            next.history.closed = true;
        },
    );
}

/// The operator is assumed to be truthful: only a message that was sent is marked as sent.
fn decide(steps: &mut Steps<'_>, attempt: u8, from: Phase) {
    if steps.state.provider.effects() > 0 {
        let sent = Change {
            source: Some(Source::Operator),
            ..Change::to(Phase::Sent)
        };
        write(steps, "marks the row as sent", attempt, from, sent, |_| {});
    }
    // A DELETE, and `keep_content` for an expired parked row, make the same fenced write.
    write(
        steps,
        "closes the row",
        attempt,
        from,
        keeping_doubt(Phase::Unconfirmed),
        |next| {
            next.history.closed = true;
        },
    );
    if from != Phase::Parked {
        return;
    }
    for new_key in [false, true] {
        let resend = Change {
            wait: Some(Duration::ZERO),
            new_key,
            possible_duplicate: true,
            ..keeping_doubt(Phase::Queued)
        };
        write(steps, "resends the row", attempt, from, resend, |next| {
            next.history.forced += 1;
        });
    }
}

fn keeping_doubt(to: Phase) -> Change {
    Change {
        doubt: DoubtAfter::Kept,
        ..Change::to(to)
    }
}

fn write(
    steps: &mut Steps<'_>,
    what: &'static str,
    attempt: u8,
    from: Phase,
    change: Change,
    then: impl Fn(&mut State),
) {
    let mut next = steps.now();
    next.operator = Operator::Idle;
    let in_flight = |row: Row| from == Phase::Sending && row.last_request < 0;
    if next.row.is_some_and(in_flight) {
        steps.add(WHO, "is refused: a request is in flight", 0, next);
        return;
    }
    if steps.scenario.mutated(Mutation::OperatorIgnoresTheVersion) {
        if let Some(row) = next.row {
            next.history.illegal_move |= row.phase.check_transition(change.to).is_err();
            next.write(steps.scenario, row.attempt, row.phase, &change);
        }
    } else if next.write(steps.scenario, attempt, from, &change) {
        then(&mut next);
    }
    steps.add(WHO, what, 0, next);
}
