//! What a pass of the resolver did, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::verdict::CheckResult;
use nuncio_ledger::doubt::backlog::Backlog;
use nuncio_ledger::unsent::orphans::{self, Orphans};
use nuncio_output::table::{align_right, table};

/// What one pass of the resolver did.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ResolverReport {
    /// Nothing was written.
    pub dry_run: bool,
    /// Rows taken over.
    pub taken: usize,
    /// Claims whose lease has just expired; their workers have a grace period.
    pub just_ended: u64,
    /// Notifications settled because their responses now match a rule.
    #[serde(rename = "read_again")]
    pub reclassified: usize,
    /// Notifications settled as sent because a listing of the log has them.
    pub settled_by_listing: u64,
    /// Decisions by channel and name.
    pub verdicts: BTreeMap<String, BTreeMap<&'static str, usize>>,
    /// Decisions that lost to a concurrent one.
    pub lost: usize,
    /// Rows that need an operator.
    pub parked: Vec<ReportedRow>,
    /// In a dry run, every row.
    pub rows: Vec<ReportedRow>,
    /// Rows that no pass with this configuration checks.
    pub orphaned: Vec<Orphans>,
    /// What is still due for a check.
    pub backlog: Vec<Backlog>,
    /// What remains on the configured channels after the pass.
    pub remaining: RemainingRows,
    /// Resends that exceeded `resolver.max_resends`.
    #[serde(skip)]
    pub(super) held_back: usize,
}

/// Notifications whose outcome is not known.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct RemainingRows {
    /// Claimed, with a lease that has not ended.
    pub claimed: i64,
    pub in_doubt: i64,
    pub parked: i64,
}

impl fmt::Display for RemainingRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = [
            (
                self.claimed,
                "still claimed by a worker. If it died, repeat this once the channel's `lease` has ended.",
            ),
            (self.in_doubt, "in doubt, and waiting for the next check."),
            (self.parked, "parked for an operator: `nuncio status`."),
        ];
        let mut lines = lines.iter().filter(|(rows, _)| *rows > 0);
        lines.try_for_each(|(rows, state)| write!(f, "\n{rows} {state}"))
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct ReportedRow {
    pub channel: String,
    /// The producer's key.
    pub key: String,
    /// What was decided and why.
    pub told: String,
}

impl ResolverReport {
    pub(super) fn add(&mut self, written: CheckResult) {
        if written.deferred.is_some() {
            return;
        }
        self.taken += 1;
        self.held_back += usize::from(written.held_back);
        if !written.applied {
            self.lost += 1;
            return;
        }
        let line = ReportedRow {
            channel: written.channel.to_string(),
            key: written.key,
            told: written.description,
        };
        *self
            .verdicts
            .entry(line.channel.clone())
            .or_default()
            .entry(written.name)
            .or_default() += 1;
        if written.name == "parked" {
            self.parked.push(line.clone());
        }
        if self.dry_run {
            self.rows.push(line);
        }
    }

    /// How many rows got this verdict.
    #[must_use]
    pub fn count(&self, verdict: &str) -> usize {
        let of = |by_name: &BTreeMap<&str, usize>| by_name.get(verdict).copied().unwrap_or(0);
        self.verdicts.values().map(of).sum()
    }
    fn write_remaining(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for summary in orphans::summarize(&self.orphaned) {
            write!(f, "\n{summary}")?;
        }
        self.backlog.iter().try_for_each(|one| write!(f, "\n{one}"))
    }
}

impl fmt::Display for ResolverReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.reclassified > 0 {
            writeln!(
                f,
                "{} settled, since their responses now match a rule.",
                self.reclassified
            )?;
        }
        if self.settled_by_listing > 0 {
            writeln!(
                f,
                "{} settled as sent by listing the provider's log.",
                self.settled_by_listing
            )?;
        }
        if self.just_ended > 0 {
            writeln!(
                f,
                "{} claims have just exceeded their lease; their workers have a few more seconds to report.",
                self.just_ended
            )?;
        }
        if self.taken == 0 && !self.backlog.is_empty() {
            write!(f, "Nothing was checked.")?;
            return self.write_remaining(f);
        }
        if self.taken == 0 {
            let more = match self.just_ended + self.settled_by_listing + self.reclassified as u64 {
                0 => "",
                _ => " else",
            };
            let whose = match self.orphaned.is_empty() {
                true => "",
                false => " on the configured channels",
            };
            write!(f, "Nothing{more} to settle{whose}.{}", self.remaining)?;
            return self.write_remaining(f);
        }
        let mut table = table(["channel", "decision", "rows"]);
        align_right(&mut table, 2);
        for (channel, verdicts) in &self.verdicts {
            for (verdict, rows) in verdicts {
                table.add_row([channel.clone(), (*verdict).to_owned(), rows.to_string()]);
            }
        }
        write!(f, "{}", table.trim_fmt())?;
        let lines = if self.dry_run {
            &self.rows
        } else {
            &self.parked
        };
        for line in lines {
            write!(f, "\n{} {:?}: {}", line.channel, line.key, line.told)?;
        }
        if self.lost > 0 {
            write!(
                f,
                "\n{} decisions were not applied, because the rows had changed meanwhile.",
                self.lost
            )?;
        }
        if self.dry_run {
            write!(f, "\nDry run: nothing was written and nothing was sent.")?;
        }
        self.write_remaining(f)
    }
}
