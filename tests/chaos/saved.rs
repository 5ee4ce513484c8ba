//! Saves a failed round, and judges it again without any server: `scripts/chaos --judge DIRECTORY`.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use chrono::Utc;
use futures_util::FutureExt as _;
use serde::{Deserialize, Serialize};

use crate::features::CaseHistory;
use crate::guarantees::ScheduleHistory;
use crate::harness::World;

const HISTORY_FILE: &str = "history.json";

/// Everything that the verdict on a round depends on.
#[derive(Default, Serialize, Deserialize)]
pub struct History {
    /// The command that runs the same faults again.
    pub command: String,
    /// The judge's input in a feature round.
    pub cases: Vec<CaseHistory>,
    /// The judge's input in a round with a schedule.
    pub schedule: Option<ScheduleHistory>,
    /// The results of checks that need the running system, and so cannot be judged again.
    pub observed: Vec<Violation>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Violation {
    pub rule: String,
    pub evidence: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "VIOLATION {}: {}", self.rule, self.evidence)
    }
}

impl History {
    pub fn new(command: String) -> Self {
        Self {
            command,
            ..Self::default()
        }
    }

    pub fn violations(&self) -> Vec<Violation> {
        let cases = self.cases.iter().flat_map(CaseHistory::violations);
        let schedule = self.schedule.iter().flat_map(ScheduleHistory::violations);
        cases.chain(schedule).chain(self.observed.clone()).collect()
    }

    /// Records one violation of a rule for each piece of evidence.
    pub fn record(&mut self, rule: &str, evidence: Vec<String>) {
        self.observed
            .extend(evidence.into_iter().map(|evidence| Violation {
                rule: rule.to_owned(),
                evidence,
            }));
    }

    /// Records the failed assertion or the timeout that ended a round early.
    pub fn record_panic(&mut self, panic: &(dyn Any + Send)) {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or(panic.downcast_ref::<&str>().copied());
        self.record(
            "round aborted",
            vec![message.unwrap_or_default().to_owned()],
        );
    }

    /// If the round has violations, prints them, saves the round and returns its directory.
    pub async fn save_if_failed(
        &self,
        name: &str,
        world: &World,
        journal: &str,
    ) -> Option<PathBuf> {
        let report = self.report()?;
        eprint!("{report}");
        let parent = std::env::var_os("NUNCIO_CHAOS_SAVE_TO").map_or_else(
            || Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("chaos"),
            PathBuf::from,
        );
        let directory = parent.join(format!("{name}-{}", Utc::now().format("%Y%m%dT%H%M%S")));
        let written = self.write(&directory, world, journal, &report).await;
        written.unwrap_or_else(|error| panic!("cannot save {}: {error}", directory.display()));
        eprintln!(
            "saved; judge it again with: scripts/chaos --judge {}",
            directory.display()
        );
        Some(directory)
    }

    async fn write(
        &self,
        directory: &Path,
        world: &World,
        journal: &str,
        report: &str,
    ) -> io::Result<()> {
        let logs = directory.join("logs");
        fs::create_dir_all(&logs)?;
        fs::write(directory.join("violations.txt"), report)?;
        fs::write(directory.join("journal.txt"), journal)?;
        fs::write(directory.join(HISTORY_FILE), serde_json::to_vec(self)?)?;
        for file in fs::read_dir(world.folder())? {
            let file = file?;
            // Most commands log nothing.
            if file.metadata()?.len() > 0 {
                fs::copy(file.path(), logs.join(file.file_name()))?;
            }
        }
        // The round may have failed because Postgres did not come back.
        let Ok(dump) = AssertUnwindSafe(world.database.dump()).catch_unwind().await else {
            eprintln!("the ledger is not saved, because pg_dump failed");
            return Ok(());
        };
        fs::copy(dump.path(), directory.join("ledger.dump")).map(drop)
    }

    pub fn load(directory: &Path) -> Self {
        let path = directory.join(HISTORY_FILE);
        let read = || -> io::Result<Self> { Ok(serde_json::from_slice(&fs::read(&path)?)?) };
        read().unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
    }

    /// Every violation with its evidence. `None` if all guarantees held.
    pub fn report(&self) -> Option<String> {
        let text: String = self.violations().iter().map(Violation::to_string).collect();
        (!text.is_empty()).then(|| format!("failed round: {}\n{text}", self.command))
    }
}

#[test]
#[ignore = "needs a saved round: scripts/chaos --judge DIRECTORY"]
fn guarantees_hold_in_a_saved_round() {
    let directory =
        std::env::var_os("NUNCIO_CHAOS_JUDGE").expect("scripts/chaos sets NUNCIO_CHAOS_JUDGE");
    if let Some(report) = History::load(directory.as_ref()).report() {
        panic!("{report}");
    }
}
