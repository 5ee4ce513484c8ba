//! The timings as a Markdown table and as JSON.

use serde::Serialize;

use super::Size;
use super::timer::Timing;
use crate::machine::Machine;
use crate::workloads::figure::rounded;
use crate::workloads::report::{cell, header, print_report};

/// The target: every login code reaches its provider sooner than this.
const CODE_TARGET_MS: f64 = 1000.0;

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) machine: Machine,
    pub(super) usual: Size,
    pub(super) tenfold: Size,
    pub(super) subjects: Vec<SubjectTimings>,
}

#[derive(Serialize)]
pub(super) struct SubjectTimings {
    pub(super) name: String,
    pub(super) usual: Vec<Timing>,
    pub(super) tenfold: Vec<Timing>,
}

impl Report {
    pub(super) fn print(&self, as_json: bool) -> anyhow::Result<()> {
        let mut text = format!(
            "\n{}\nUsual size: {} rows in the ledger, and {} messages for each action\n\n",
            self.machine, self.usual.ledger_rows, self.usual.messages
        );
        text += &header(&format!(
            "worker | action | time, s | at 10× | ratio | until sent, s | at 10× | ratio \
             | slowest code, ms | at 10× | under {CODE_TARGET_MS} ms"
        ));
        for subject in &self.subjects {
            for (usual, tenfold) in subject.usual.iter().zip(&subject.tenfold) {
                text += &row(&subject.name, usual, tenfold);
            }
        }
        print_report(&text, self, as_json)
    }
}

fn row(subject: &str, usual: &Timing, tenfold: &Timing) -> String {
    let is_met = usual.slowest_code_ms.max(tenfold.slowest_code_ms) < CODE_TARGET_MS;
    format!(
        "| {subject} | {} | {} | {} | {} | {} | {} |\n",
        usual.action,
        growth(Some(usual.seconds), Some(tenfold.seconds)),
        growth(usual.seconds_until_sent, tenfold.seconds_until_sent),
        rounded(usual.slowest_code_ms),
        rounded(tenfold.slowest_code_ms),
        if is_met { "met" } else { "missed" },
    )
}

/// Three cells: a figure at both sizes, and their ratio.
fn growth(usual: Option<f64>, tenfold: Option<f64>) -> String {
    let ratio = usual.zip(tenfold).map(|(usual, tenfold)| tenfold / usual);
    [usual, tenfold, ratio].map(cell).join(" | ")
}
