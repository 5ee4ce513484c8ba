//! Turns the verdicts on a provider's export or listing into a plan, without I/O. Notifications in the file were sent. Those that it reports as
//! failed, or would list if they had been sent, are "the rest".

use std::collections::{BTreeMap, HashSet};

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;
use uuid::Uuid;

use crate::decision::{Decision, Declined, Remedy};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::phase::Phase;
use nuncio_import::field::Field;
use nuncio_import::proof::{
    Controls, Coverage, Covers, ExportStatus, LedgerContext, Period, ProofFile, ProofOptions,
    request_period,
};
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};
use nuncio_resolver::reconcile::{ListingCoverage, LogVerdict, ProofVerdicts};

/// With this many controls, a file may be in any order: a missing part would show.
const MIN_CONTROLS_IF_UNSORTED: usize = 20;

const IN_GAP: &str = "They may have been sent during a gap in the ledger, through any provider and under any send key. \
    Resend them without a file once each provider's export is applied.";

const IN_GAP_REMEDIES: &[Remedy] = &[Remedy::ApplyExport, Remedy::ReadLogs];

const HIDDEN: &str = "A header of theirs keeps them out of the provider's listing. Use its export.";

const QUEUED: &str = "They may still be in their sender's queue at the provider. Try again when a later message has left it.";

/// A file, with what the operator and the ledger say about it.
pub(super) struct FileEvidence<'e> {
    /// The name that each proof cites.
    pub name: &'e str,
    pub file: &'e ProofFile,
    pub hints: &'e ProofOptions,
    pub context: &'e LedgerContext,
    pub found: &'e ProofVerdicts,
    /// The period of the file's lines, or else that of the requests.
    pub period: Option<Period>,
    /// How long the provider's log may lag.
    pub log_lag: TimeDelta,
}

/// What follows from a file for each notification.
pub(super) struct FilePlan {
    /// An error says why one of the rest is left alone.
    pub decisions: Vec<(Row, Result<Decision, Declined>)>,
    pub report: ProofReport,
    /// Those that were requested too late to be in the file.
    pub newer: Vec<Uuid>,
    /// These wait for [`Self::decide_rest`].
    rest: Vec<Row>,
    /// Those of the rest that count as unsent because of what the file lacks.
    absent: HashSet<Uuid>,
}

impl FilePlan {
    /// Decides which rows were sent, and finds the rest among the first `in_doubt`. The file says nothing about the last
    /// request of the others, which have moved to another provider or were settled.
    pub(super) fn new(
        evidence: &FileEvidence<'_>,
        rows: Vec<Row>,
        in_doubt: usize,
        rest: RestAction,
    ) -> Self {
        let FileEvidence {
            file,
            hints,
            context,
            found,
            ..
        } = *evidence;
        let coverage = evidence.coverage();
        let range = coverage.as_ref().ok().and_then(Option::as_ref);
        let only_failures = evidence.lists_only_failures();
        let mut plan = Self {
            decisions: Vec::new(),
            report: ProofReport::of(file, found, range, rest),
            newer: Vec::new(),
            rest: Vec::new(),
            absent: HashSet::new(),
        };
        let mut taken = HashSet::new();
        for (index, row) in rows.into_iter().enumerate() {
            let Some(mut verdict) = found.by_row.get(&row.id).copied() else {
                continue; // It has been pruned meanwhile.
            };
            if let LogVerdict::Failed {
                record,
                is_exclusive,
            } = verdict
                && let Some(failure) = evidence.failure(&row, record)
            {
                let action = evidence.action_for(&failure, rest);
                plan.report.failures.insert(row.id, failure);
                if action == Some(Action::Sent) && index < in_doubt {
                    plan.report.undelivered += 1;
                    verdict = LogVerdict::Sent {
                        record,
                        is_exclusive,
                    };
                } else if action == Some(Action::Close)
                    && row.phase != Phase::Unconfirmed
                    && row.in_doubt_since().is_some()
                {
                    plan.report.blocked += 1;
                    // Cancelling a queued resend closes it too.
                    let decision = if row.phase == Phase::Queued {
                        Decision::Cancel
                    } else {
                        Decision::Close
                    };
                    plan.decisions.push((row, Ok(decision)));
                    continue;
                }
            }
            match verdict {
                LogVerdict::Sent {
                    record,
                    is_exclusive,
                } => {
                    // One id is proof for one notification.
                    let id = file.line(record).and_then(|line| file.message_id(line));
                    let provider_id = id.cloned().filter(|id| {
                        let owner = context.by_provider_id.get(id);
                        is_exclusive
                            && owner.is_none_or(|owner| *owner == row.id)
                            && taken.insert(id.clone())
                    });
                    let proof = evidence.cite(record);
                    plan.decisions
                        .push((row, Ok(Decision::Sent { proof, provider_id })));
                }
                LogVerdict::Unclear { .. } => {
                    if matches!(row.phase, Phase::Sending | Phase::Parked) {
                        plan.report.unclear.push(row.id);
                    }
                }
                _ if index >= in_doubt => {}
                LogVerdict::Failed {
                    is_exclusive: true, ..
                } if file.is_failure_conclusive(&row) => {
                    plan.report.failed += 1;
                    plan.rest.push(row);
                }
                _ if found
                    .listing
                    .as_ref()
                    .is_some_and(|it| it.may_be_queued(&row)) =>
                {
                    plan.decisions.push((row, Err(Declined::new(QUEUED, &[]))))
                }
                _ if only_failures => plan.report.unverified += 1,
                LogVerdict::Failed { .. } | LogVerdict::Absent => {
                    let settles_at = file
                        .listing
                        .as_ref()
                        .map(|log| request_period(&row).1 + log.settle);
                    plan.report.settles_at = plan
                        .report
                        .settles_at
                        .max(settles_at.filter(|at| Some(*at) > file.made_at));
                    let covers = range.map_or(Covers::Yes, |it| it.covers(&row, hints));
                    plan.add_absent(row, verdict != LogVerdict::Absent, covers)
                }
            }
        }
        if rest != RestAction::Leave {
            let unconfirmed =
                plan.report
                    .missing_confirmation(file, hints, !plan.absent.is_empty());
            // A listing that is only behind proves nothing absent, which needs no refusal.
            let listing = found.listing.as_ref().filter(|_| !plan.absent.is_empty());
            plan.report.rest_refused = coverage
                .err()
                .or(listing.and_then(ListingCoverage::flaw))
                .or(unconfirmed);
        }
        plan
    }

    /// Adds a row without an accepted message to the rest, unless its requests are outside the file's range.
    fn add_absent(&mut self, row: Row, has_failure: bool, covers: Covers) {
        match covers {
            Covers::Newer => {
                self.report.newer += 1;
                self.newer.push(row.id);
            }
            Covers::Older => self.report.older += 1,
            Covers::Beyond => self.report.behind_last_line += 1,
            Covers::Yes => {
                self.report.failed += usize::from(has_failure);
                self.report.absent += usize::from(!has_failure);
                self.absent.insert(row.id);
                self.rest.push(row);
            }
        }
    }

    /// The rows that [`Self::decide_rest`] needs to know more about.
    pub(super) fn absent_ids(&self) -> Vec<Uuid> {
        self.absent.iter().copied().collect()
    }

    /// The rows that are to be resent because the file lacks them.
    pub(super) fn absent_resends(&self) -> Vec<&Row> {
        self.decisions
            .iter()
            .filter(|(row, decision)| {
                *decision == Ok(Decision::Resend) && self.absent.contains(&row.id)
            })
            .map(|(row, _)| row)
            .collect()
    }

    /// Applies the operator's action to the rest, unless the file is insufficient. Absence proves nothing about a row
    /// that may have been sent `in_gap`, if no other log is read, or that is `hidden` from the listing.
    pub(super) fn decide_rest(&mut self, in_gap: &HashSet<Uuid>, hidden: &HashSet<Uuid>) {
        let (Some(decision), None) = (self.report.rest.decision(), &self.report.rest_refused)
        else {
            return;
        };
        for row in self.rest.drain(..) {
            let is_absent = self.absent.contains(&row.id);
            let decided = if is_absent && decision == Decision::Resend && in_gap.contains(&row.id) {
                Err(Declined::new(IN_GAP, IN_GAP_REMEDIES))
            } else if is_absent && hidden.contains(&row.id) {
                Err(Declined::new(HIDDEN, &[]))
            } else {
                Ok(decision.clone())
            };
            self.decisions.push((row, decided));
        }
    }
}

/// Where absence is evidence.
enum CoveredRange<'e> {
    File(Coverage, Controls),
    Listing(&'e ListingCoverage),
}

impl CoveredRange<'_> {
    fn covers(&self, row: &Row, hints: &ProofOptions) -> Covers {
        match self {
            Self::File(extent, controls) => extent.covers(row).max(controls.covers(row)),
            Self::Listing(listing) => listing.covers(row, hints.is_complete),
        }
    }
}

impl<'e> FileEvidence<'e> {
    /// `None` if the file has no period or lists only failures. An error says why absence from it proves nothing.
    fn coverage(&self) -> Result<Option<CoveredRange<'e>>, RichText> {
        let (file, found) = (self.file, self.found);
        let problem = file.listing.as_ref().and_then(|it| it.problem.as_ref());
        if let Some(problem) = self.context.message_id_problem.as_ref().or(problem) {
            return Err(problem.clone());
        }
        if let Some(listing) = &found.listing {
            return Ok(Some(CoveredRange::Listing(listing)));
        }
        check_unmatched(file, found)?;
        let period = file.covered_period().or(self.period);
        let Some(period) = period.filter(|_| !self.lists_only_failures()) else {
            return Ok(None);
        };
        let controls = Controls::check(file, period, &found.controls, found.delay)?;
        let is_dense = controls.listed >= MIN_CONTROLS_IF_UNSORTED;
        let extent = Coverage::of(file, self.hints, self.log_lag, is_dense)?;
        Ok(Some(CoveredRange::File(
            extent.delayed_by(found.delay),
            controls,
        )))
    }

    /// Whether the export may have been filtered by status.
    fn lists_only_failures(&self) -> bool {
        let mut lines = self.file.lines.iter();
        !self.hints.is_complete
            && self.file.is_export()
            && lines.all(|line| line.status == ExportStatus::Failed)
    }

    /// The proof that a line gives, for the history.
    fn cite(&self, line: u64) -> String {
        let status = match self.file.line(line).map(|it| it.status) {
            Some(ExportStatus::Arrived) => "delivered",
            Some(ExportStatus::Accepted | ExportStatus::Failed) | None => {
                "accepted by the provider"
            }
        };
        if self.file.listing.is_some() {
            format!("the log of {}: {status}", self.context.provider)
        } else {
            format!("{}, line {line}: {status}", self.name)
        }
    }
}

/// What to do with notifications that are not in the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestAction {
    Resend,
    Close,
    #[default]
    Leave,
}

impl RestAction {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        match text {
            "resend" => Ok(Self::Resend),
            "close" => Ok(Self::Close),
            "leave" => Ok(Self::Leave),
            _ => Err("expected resend, close or leave"),
        }
    }

    const fn decision(self) -> Option<Decision> {
        match self {
            Self::Resend => Some(Decision::Resend),
            Self::Close => Some(Decision::Close),
            Self::Leave => None,
        }
    }
}

/// What the file proves, and what it leaves open.
#[derive(Debug, Default, Serialize)]
pub struct ProofReport {
    /// Lines that describe a message.
    pub lines: usize,
    /// Notifications skipped because they were requested too late to be in the file.
    pub newer: usize,
    /// When a listing will have settled for all that it lacks, if it has not yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settles_at: Option<DateTime<Utc>>,
    /// The listing has settled for the `newer` ones, and the provider has accepted nothing since that it could show.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub can_trust: bool,
    /// The operator vouches for the listing.
    #[serde(skip)]
    pub is_trusted: bool,
    /// Skipped because they precede its first line.
    pub older: usize,
    /// Skipped because they sort after its last line.
    pub behind_last_line: usize,
    /// Skipped because a line may describe them or another message to the same recipient.
    pub unclear: Vec<Uuid>,
    /// Skipped because a file that lists only failures may lack one of their requests.
    pub unverified: usize,
    /// Notifications that the file reports as not delivered.
    pub failed: usize,
    /// Closed whatever `rest` says, because of an opt-out or a filter.
    pub blocked: usize,
    /// Marked as sent, with a failed delivery.
    pub undelivered: usize,
    /// The opt-outs that the decision records, by notification.
    #[serde(skip)]
    pub opt_outs: BTreeMap<Uuid, LogRecord>,
    /// Lines with an opt-out that match no notification, or whose sender or provider is unknown. The decision does not
    /// record those.
    pub other_opt_outs: usize,
    /// What the decision records besides the phase.
    #[serde(skip)]
    pub failures: BTreeMap<Uuid, LogRecord>,
    /// Notifications that would be in the file if they had been sent.
    pub absent: usize,
    /// Notifications known to be sent, whose presence shows that the file is complete.
    pub controls: usize,
    /// Inbound lines and automatic replies, which are skipped.
    pub inbound: usize,
    /// Lines that match no notification.
    pub unmatched_lines: Vec<u64>,
    /// Other notifications in the file, by phase.
    pub others: BTreeMap<&'static str, usize>,
    /// Notifications that are in the file more than once.
    pub sent_twice: Vec<Uuid>,
    /// The provider that the file is from.
    #[serde(skip)]
    pub provider: String,
    #[serde(skip)]
    pub is_listing: bool,
    /// Why `rest` cannot be applied.
    pub rest_refused: Option<RichText>,
    #[serde(skip)]
    pub rest: RestAction,
    /// How each column was interpreted.
    #[serde(skip)]
    pub read: Vec<RichText>,
    /// The times of its first and last messages.
    #[serde(skip)]
    pub times: Option<(DateTime<Utc>, DateTime<Utc>)>,
    /// The creation time is unknown, and the last line's time is used instead.
    #[serde(skip)]
    pub is_guessed: bool,
    /// Later requests may be missing from the file.
    #[serde(skip)]
    pub until: Option<DateTime<Utc>>,
    /// Why lines could not be matched by recipient and time.
    #[serde(skip)]
    pub without_times: Option<RichText>,
}

impl ProofReport {
    /// What the evidence is called in messages.
    pub(crate) const fn noun(&self) -> &'static str {
        if self.is_listing { "log" } else { "file" }
    }

    /// Whether a settled listing leaves notifications open, because it has no later message.
    pub fn is_unproven(&self) -> bool {
        self.is_listing && self.newer > 0 && self.settles_at.is_none()
    }

    /// What the operator must confirm before an absence counts.
    fn missing_confirmation(
        &self,
        file: &ProofFile,
        hints: &ProofOptions,
        uses_absence: bool,
    ) -> Option<RichText> {
        let is_checked = self.controls > 0;
        match &file.relay {
            Some(_) if self.rest == RestAction::Resend && !hints.is_complete => Some(text![
                "a relay's log can lose lines without a trace. If these files are the whole log of every host \
                 behind the provider, confirm that with ",
                Field::Complete,
                "; otherwise use ",
                Field::LeaveRest
            ]),
            _ if !uses_absence || is_checked => None,
            _ if !hints.is_complete => Some(text![
                "the provider confirmed no notification in its period, so nuncio cannot check that it is \
                 complete. Publish a message to yourself, and try again once the provider lists that. If you \
                 know that it lists every message of that period, whatever the status, confirm that with ",
                Field::Complete,
                "; otherwise use ",
                Field::LeaveRest
            ]),
            Some(log) if log.is_zone_assumed => Some(text![
                "its times have no zone, and no confirmed notification shows that they are in this machine's: \
                 give ",
                Field::Zone,
                ", such as UTC or Europe/Berlin"
            ]),
            Some(_) | None => None,
        }
    }

    fn of(
        file: &ProofFile,
        found: &ProofVerdicts,
        range: Option<&CoveredRange<'_>>,
        rest: RestAction,
    ) -> Self {
        let mut others: BTreeMap<&str, usize> = BTreeMap::new();
        for phase in found.others.values() {
            *others.entry(phase.as_str()).or_default() += 1;
        }
        let (extent, controls) = match range {
            Some(CoveredRange::File(extent, controls)) => (Some(extent), controls.listed),
            Some(CoveredRange::Listing(listing)) => (None, listing.controls()),
            None => (None, 0),
        };
        let damage = file.broken.first().filter(|_| file.is_export());
        Self {
            lines: file.records(),
            is_listing: file.listing.is_some(),
            read: file.read.clone(),
            times: file.covered_period().or(file.period()),
            inbound: file.inbound,
            unmatched_lines: found.unmatched.clone(),
            without_times: file
                .without_times
                .clone()
                .or(damage.map(|line| format!("line {line} is damaged").into()))
                .filter(|_| !found.unmatched.is_empty()),
            sent_twice: found.twice.clone(),
            is_guessed: extent.is_some_and(|it| it.is_guessed),
            until: extent.map(Coverage::complete_until),
            controls,
            others,
            rest,
            ..Self::default()
        }
    }
}

/// An unmatched line with a recipient only affects that recipient. One without could be about any notification.
fn check_unmatched(file: &ProofFile, found: &ProofVerdicts) -> Result<(), RichText> {
    let unmatched = &found.unmatched;
    // Its lines have a Message-ID or a recipient, and so are never about any notification. Its controls are checked.
    if file.relay.is_some() {
        return Ok(());
    }
    if let Some(why) = file
        .without_times
        .as_ref()
        .filter(|_| !unmatched.is_empty())
    {
        return Err(text![
            lines(unmatched, "can only be matched by recipient and time"),
            ": ",
            why.clone()
        ]);
    }
    let anonymous = file
        .lines
        .iter()
        .filter(|line| line.to.is_none())
        .map(|line| line.number);
    let anonymous: Vec<u64> = anonymous
        .filter(|number| unmatched.binary_search(number).is_ok())
        .collect();
    if !anonymous.is_empty() {
        return Err(text![
            format!(
                "{}, for lack of a known id or a readable recipient. Use ",
                lines(&anonymous, "could be about any notification")
            ),
            Field::Region,
            " or ",
            Field::Column,
            " to=COLUMN, or ",
            Field::LeaveRest,
            ". Do not delete lines: their messages would be sent again"
        ]);
    }
    if file.broken.is_empty() && unmatched.len() + found.skipped == file.lines.len() {
        return Err(text![
            "no line matches a notification. Check that it is the right export; if its times are off, use ",
            Field::Zone,
            " or ",
            Field::Tolerance,
            "; if none of its senders is recognized, ",
            Field::Column,
            " from=none"
        ]);
    }
    Ok(())
}

/// "3 lines match no notification (lines 4, 7, 9)".
fn lines(numbers: &[u64], what: &str) -> String {
    let first: Vec<String> = numbers.iter().take(20).map(u64::to_string).collect();
    let more = if numbers.len() > first.len() {
        ", …"
    } else {
        ""
    };
    match &first[..] {
        [one] => format!("line {one} {what}"),
        _ => format!(
            "{} lines {what} (lines {}{more})",
            numbers.len(),
            first.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::message::identity::send_key;
    use nuncio_import::proof::samples::{compared, rows};
    use nuncio_resolver::reconcile::judge_samples;

    /// The decisions about rows 0 and 5 to 8, from an export of every tenth row. Row 6 is in a gap, 7 is hidden, and 8
    /// has moved to another provider.
    fn decisions(status: &str, is_complete: bool, rest: RestAction) -> Vec<&'static str> {
        let rows = rows(21);
        let ids = Vec::from_iter(rows.iter().map(|row| row.id));
        let mut text = "Reference,Sent,Status\n".to_owned();
        for row in rows.iter().step_by(10) {
            let (key, at) = (send_key("sms", &row.key, 1), row.accepted_at.to_rfc3339());
            text += &format!("{key},{at},{status}\n");
        }
        let hints = ProofOptions {
            made_at: Some(rows[0].now),
            is_complete,
            ..ProofOptions::default()
        };
        let file = ProofFile::read(vec![Box::new(text.as_bytes())], &hints, &rows)
            .expect("a valid export");
        let context = LedgerContext {
            provider: rows[0].provider.clone(),
            ..LedgerContext::default()
        };
        let ledger = Vec::from_iter(rows.iter().map(compared));
        let found = judge_samples(&file, &context, &rows, &ledger);
        let evidence = FileEvidence {
            name: "export.csv",
            file: &file,
            hints: &hints,
            context: &context,
            found: &found,
            period: file.period(),
            log_lag: TimeDelta::minutes(5),
        };
        let mut plan = FilePlan::new(&evidence, rows, 8, rest);
        plan.decide_rest(&HashSet::from([ids[6]]), &HashSet::from([ids[7]]));
        Vec::from_iter([0, 5, 6, 7, 8].map(|index| {
            match plan.decisions.iter().find(|(row, _)| row.id == ids[index]) {
                Some((_, Ok(Decision::Sent { .. }))) => "sent",
                Some((_, Ok(Decision::Resend))) => "resend",
                Some((_, Ok(Decision::Close))) => "close",
                Some((_, Err(why))) if *why == Declined::new(IN_GAP, IN_GAP_REMEDIES) => "gap",
                Some((_, Err(why))) if *why == Declined::new(HIDDEN, &[]) => "hidden",
                Some((_, other)) => panic!("{other:?}"),
                None => "-",
            }
        }))
    }

    #[test]
    fn absence_decides_only_what_a_complete_file_would_list() {
        use RestAction::{Close, Leave, Resend};
        for (status, is_complete, rest, expected) in [
            ("delivered", true, Resend, "sent resend gap hidden -"),
            ("delivered", true, Close, "sent close close hidden -"),
            ("delivered", true, Leave, "sent - - - -"),
            ("delivered", false, Resend, "sent - - - -"),
            ("failed", false, Resend, "resend - - - -"),
            ("failed", true, Resend, "resend resend gap hidden -"),
        ] {
            let found = decisions(status, is_complete, rest).join(" ");
            assert_eq!(found, expected, "{status} {is_complete} {rest:?}");
        }
    }
}
