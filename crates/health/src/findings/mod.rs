//! Everything that can be wrong. If accepted messages are not reaching people, or evidence that was configured has
//! stopped, there is a finding; on a healthy day there is none.
//!
//! Each subject has one file, with the thresholds of its findings, their definitions, and a function that evaluates them
//! on a [`StatusSnapshot`] without any I/O. `nuncio status`, the console, the posts and the metrics all report the result
//! of [`StatusSnapshot::findings`], so they cannot disagree. `events.rs` is a short example.

pub mod backlog;
mod broker;
mod budgets;
mod configuration;
pub mod database;
pub mod definition;
mod doubt;
pub(crate) mod events;
pub mod failing_channels;
#[cfg(test)]
mod failing_channels_tests;
pub(crate) mod finding;
pub mod gaps;
mod intake;
mod logs;
pub(crate) mod losses;
pub(crate) mod maintenance;
mod outboxes;
mod pauses;
pub mod processes;
pub mod providers;
pub mod pumping;
pub mod rates;
mod receipts;
pub mod repeats;
mod resends;
pub mod silence;
mod tokens;
pub mod urgency;
#[cfg(test)]
mod weeks_tests;

use self::definition::Definition;
pub use self::finding::HealthFinding;
use crate::status::StatusSnapshot;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;

const SUBJECTS: &[Subject] = &[
    backlog::SUBJECT,
    backlog::expiry::SUBJECT,
    backlog::overdue::SUBJECT,
    broker::SUBJECT,
    budgets::SUBJECT,
    configuration::SUBJECT,
    database::SUBJECT,
    doubt::SUBJECT,
    events::SUBJECT,
    failing_channels::SUBJECT,
    gaps::SUBJECT,
    intake::SUBJECT,
    logs::SUBJECT,
    losses::SUBJECT,
    maintenance::SUBJECT,
    outboxes::SUBJECT,
    pauses::SUBJECT,
    processes::SUBJECT,
    providers::SUBJECT,
    providers::avoided::SUBJECT,
    providers::credentials::SUBJECT,
    pumping::SUBJECT,
    rates::SUBJECT,
    receipts::SUBJECT,
    repeats::SUBJECT,
    resends::SUBJECT,
    silence::SUBJECT,
    tokens::SUBJECT,
];

/// Related findings.
struct Subject {
    definitions: &'static [Definition],
    /// Returns only findings that `definitions` has, so the order of subjects does not matter.
    evaluate: fn(&StatusSnapshot, &ConfiguredNames) -> Vec<HealthFinding>,
}

impl StatusSnapshot {
    /// The findings of the sections that were loaded, critical ones first.
    pub fn findings(&self, names: &ConfiguredNames) -> Vec<HealthFinding> {
        let mut all = Vec::new();
        for subject in SUBJECTS {
            let found = (subject.evaluate)(self, names);
            debug_assert!(
                found
                    .iter()
                    .all(|finding| subject.definitions.iter().any(|it| it.code == finding.code))
            );
            all.extend(found);
        }
        urgency::set_levels(self, &mut all);
        all.sort_by_key(|it| (it.level, it.code));
        all
    }
}

/// The title, remedy, urgency and alert of a finding.
pub fn definition(code: FindingCode) -> &'static Definition {
    static BY_CODE: [&Definition; FindingCode::ALL.len()] = {
        let mut all = [&SUBJECTS[0].definitions[0]; FindingCode::ALL.len()];
        let mut index = 0;
        while index < all.len() {
            all[index] = only_definition(FindingCode::ALL[index]);
            index += 1;
        }
        all
    };
    BY_CODE[code as usize]
}

/// Runs at compile time, and fails the build with the code's name unless exactly one subject defines it.
const fn only_definition(code: FindingCode) -> &'static Definition {
    let (mut found, mut count, mut subjects) = (None, 0, SUBJECTS);
    while let [subject, other_subjects @ ..] = subjects {
        let mut definitions = subject.definitions;
        while let [definition, others @ ..] = definitions {
            if definition.code as usize == code as usize {
                found = Some(definition);
                count += 1;
            }
            definitions = others;
        }
        subjects = other_subjects;
    }
    match found {
        Some(definition) if count == 1 => definition,
        _ => panic!("{}", code.as_str()), // This code needs exactly one definition.
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_finds_its_own_definition_and_no_remedy_names_a_flag() {
        for code in FindingCode::ALL {
            assert_eq!(definition(code).code, code);
            assert!(!definition(code).remedy.contains("--"), "{code}");
        }
    }
}
