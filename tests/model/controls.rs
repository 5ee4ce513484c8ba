//! A lookup between its controls, as in `crates/resolver/src/controls.rs`. The controls are not rows of the model: they may
//! have any age that puts one after the message's record and one before it.

use nuncio::domain::evidence::controls::ControlResult;
use nuncio::domain::evidence::resolve::Case;
use nuncio::domain::send::outcome::LookupResult;

use crate::scenario::{LogFault, Mutation, SETTLE, Scenario, ticks};
use crate::state::State;

/// Whether the log works for the opening control, the row and the closing control. It changes at most once.
const BLIND_SPELLS: [[bool; 3]; 5] = [
    [false, false, false],
    [false, false, true],
    [false, true, true],
    [true, false, false],
    [true, true, false],
];

/// Every result that the lookup may have, with that of its controls and the faults that it takes. `truth` is what the
/// log shows unless it is blind.
pub fn lookups(
    scenario: &Scenario,
    state: &State,
    case: &Case,
    truth: LookupResult,
) -> Vec<(LookupResult, ControlResult, u8)> {
    let mut all = Vec::new();
    if scenario.may_lack_controls() {
        let none_later = [ControlResult::None, ControlResult::FoundEarlier];
        all.extend(none_later.map(|controls| (truth.clone(), controls, 0)));
    }
    if scenario.log_fault.is_none() {
        all.push((truth, ControlResult::Found, 0));
        return all;
    }
    let mut spells = vec![([true; 3], 0)];
    if scenario.log_fault == Some(LogFault::Blind) {
        spells.extend(BLIND_SPELLS.map(|spell| (spell, 1)));
    }
    let control = |age, works: bool, skipped| match scenario.mutated(skipped) {
        true => ControlResult::None,
        false if works && scenario.shows(age) => ControlResult::Found,
        false => ControlResult::not_found(ticks(age), ticks(SETTLE)),
    };
    let (record, oldest) = (
        state.provider.record_age(),
        scenario.oldest_record().max(SETTLE),
    );
    // The model does not count a record's age beyond the point at which it matters.
    let max_following = record.filter(|age| *age < scenario.oldest_record());
    let min_preceding = record.unwrap_or(0).max(SETTLE);
    for ([opening, own, closing], faults) in spells {
        let result = if own {
            truth.clone()
        } else {
            LookupResult::Absent
        };
        for following in 0..=max_following.unwrap_or(oldest) {
            for preceding in min_preceding..=oldest {
                let controls =
                    match case.needs_controls() && result == LookupResult::Absent {
                        true => control(following, opening, Mutation::NoOpeningControl)
                            .max(control(preceding, closing, Mutation::NoClosingControl)),
                        false => ControlResult::None,
                    };
                // Otherwise a new young control could delay the row for ever.
                let waits = matches!(controls, ControlResult::Young(_));
                let lookup = (result.clone(), controls, faults + u8::from(waits));
                if !all.contains(&lookup) {
                    all.push(lookup);
                }
            }
        }
    }
    all
}
