//! The containers and hosts that wrote a log, and the period that each covers.

use std::collections::HashMap;

use chrono::{DateTime, Utc};

use crate::proof::Period;
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;

/// Sources by name. Files must be added in the order of their first lines.
#[derive(Default)]
pub(crate) struct LogSources {
    in_current_file: HashMap<String, LogSource>,
    in_earlier_files: HashMap<String, Vec<LogSource>>,
}

#[derive(Clone, Copy)]
struct LogSource {
    first_at: DateTime<Utc>,
    last_at: DateTime<Utc>,
    runs_postfix: bool,
}

impl LogSource {
    fn extend(&mut self, later: Self) {
        self.last_at = self.last_at.max(later.last_at);
        self.runs_postfix |= later.runs_postfix;
    }
}

impl LogSources {
    pub(super) fn add_line(&mut self, name: &str, at: DateTime<Utc>, runs_postfix: bool) {
        let line = LogSource {
            first_at: at,
            last_at: at,
            runs_postfix,
        };
        self.in_current_file
            .entry(name.to_owned())
            .or_insert(line)
            .extend(line);
    }

    /// Rotated files follow each other. Files that overlap may be from two relays with one name.
    pub(super) fn end_file(&mut self) {
        for (name, source) in self.in_current_file.drain() {
            let earlier = self.in_earlier_files.entry(name).or_default();
            let rotated = earlier
                .iter_mut()
                .filter(|other| other.last_at <= source.first_at + MAX_CLOCK_SKEW)
                .max_by_key(|other| other.last_at);
            match rotated {
                Some(rotated) => rotated.extend(source),
                None => earlier.push(source),
            }
        }
    }

    /// The period that every relay covers. Any of them may have taken an email, so only this one proves an absence.
    pub(crate) fn shared_period(&self) -> Option<Period> {
        self.in_earlier_files
            .values()
            .flatten()
            .filter(|source| source.runs_postfix)
            .map(|source| (source.first_at, source.last_at))
            .reduce(|all, one| (all.0.max(one.0), all.1.min(one.1)))
            .filter(|(first, last)| first <= last)
    }
}
