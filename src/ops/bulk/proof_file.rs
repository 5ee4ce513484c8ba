//! Plans a bulk decision from a provider's export or listing. Notifications in the file were sent. Those that would be in it if
//! they had been sent are "the rest".

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{BufRead, BufReader};

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;
use uuid::Uuid;

use super::evidence::{earlier_providers, gather, moved, settled};
use super::{BulkPlan, BulkRequest, ProviderLogs};
use crate::config::ConfiguredNames;
use crate::domain::phase::Phase;
use crate::import::proof::{
    Controls, Coverage, Covers, ExportStatus, ExportVerdict, ExportVerdicts, NOT_A_RELAY,
    ProofFile, ProofOptions, request_period, verdicts,
};
use crate::import::region::Regions;
use crate::ledger::Ledger;
use crate::ledger::query::filter::Moment;
use crate::ledger::query::row::Row;
use crate::ops::OpsError;
use crate::ops::decision::{Decision, Declined};
use crate::output::format;
use crate::resolver::reconcile::hidden_emails;

/// The assumed lag of a provider's log, if it is not known. Most are faster.
const DEFAULT_LOG_LAG: TimeDelta = TimeDelta::minutes(5);

/// With this many controls, a file may be in any order: a missing part would show.
const MIN_CONTROLS_IF_UNSORTED: usize = 20;

const UNCONFIRMED: &str = "the provider confirmed no notification in its period, so nuncio cannot check that it is complete. \
    If it lists every message of that period, whatever the status, confirm that with --proof-complete; otherwise use --rest leave";

const UNCONFIRMED_LOG: &str = "a relay's log can lose lines without a trace. If these files are the whole log of every \
    host behind the provider, confirm that with --proof-complete; otherwise use --rest leave";

const UNVERIFIED_ZONE: &str = "its times have no zone, and no confirmed notification shows that they are in this \
    machine's: give --proof-zone, such as UTC or Europe/Berlin";

const IN_GAP: &str = "They may have been sent during a gap in the ledger, through any provider and under any send key. \
    Apply each provider's export with --rest leave, then use --resend without a file.";

const HIDDEN: &str = "A header of theirs keeps them out of the provider's listing. Use its export.";

/// What to do with notifications that are not in the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RestAction {
    Resend,
    Close,
    #[default]
    Leave,
}

impl RestAction {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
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

/// Parses the allowed difference between a file's times and those of the requests.
pub(crate) fn tolerance(text: &str) -> Result<TimeDelta, &'static str> {
    let span = crate::duration::parse(text).ok();
    span.and_then(|span| TimeDelta::from_std(span).ok())
        .filter(|span| *span <= TimeDelta::days(1))
        .ok_or("expected a duration of at most a day, such as 3m")
}

/// A provider's export, with the operator's options.
pub(crate) struct ProofRequest {
    /// The name that each proof cites.
    pub name: String,
    pub source: ProofSource,
    pub hints: ProofOptions,
    /// When the file was created. The database's clock turns this into the hints' `made_at`.
    pub made: Option<Moment>,
    pub rest: RestAction,
}

pub(crate) enum ProofSource {
    /// Several only for a relay's log.
    Files(Vec<ProofContent>),
    Listing(ProviderLogs),
}

pub(crate) enum ProofContent {
    Bytes(Vec<u8>),
    /// It is read once, as a stream.
    File(File),
}

impl ProofContent {
    fn reader(&self) -> Box<dyn BufRead + '_> {
        match self {
            Self::Bytes(bytes) => Box::new(&bytes[..]),
            Self::File(file) => Box::new(BufReader::new(file)),
        }
    }
}

/// What the file proves, and what it leaves open.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ProofReport {
    /// Lines that describe a message.
    pub lines: usize,
    /// Notifications skipped because they were requested too late to be in the file.
    pub newer: usize,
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
    /// Notifications that would be in the file if they had been sent.
    pub absent: usize,
    /// Notifications known to be sent, whose presence shows that the file is complete.
    pub controls: usize,
    /// Inbound lines, which are skipped.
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
    pub rest_refused: Option<String>,
    #[serde(skip)]
    pub rest: RestAction,
    /// How each column was interpreted.
    #[serde(skip)]
    pub read: Vec<String>,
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
    pub without_times: Option<String>,
}

impl ProofRequest {
    /// A request to use the provider's listing. `is_complete`: the operator confirms that it has every message.
    pub(crate) fn listing(logs: ProviderLogs, is_complete: bool, rest: RestAction) -> Self {
        Self {
            name: "the provider's log".to_owned(),
            source: ProofSource::Listing(logs),
            hints: ProofOptions {
                is_complete,
                ..ProofOptions::default()
            },
            made: None,
            rest,
        }
    }

    fn read(
        &self,
        files: &[ProofContent],
        hints: &ProofOptions,
        rows: &[Row],
    ) -> Result<ProofFile, OpsError> {
        let files = files.iter().map(ProofContent::reader).collect();
        let file = ProofFile::read(files, hints, rows);
        file.map_err(|error| OpsError::Usage(format!("{}: {error}", self.name)))
    }

    /// The hints, with the creation time, and the channel's region as the default.
    async fn hints(
        &self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        channel: Option<&String>,
    ) -> Result<ProofOptions, OpsError> {
        let now = ledger.now().await?;
        let mut hints = self.hints.clone();
        hints.region = Regions::select(hints.region, channel.map(String::as_str), names).agreed();
        hints.made_at = self.made.map(|made| made.at(now));
        match hints.made_at > Some(now) {
            true => Err(OpsError::Usage(
                "--proof-made is in the future: give the time in UTC".to_owned(),
            )),
            false => Ok(hints),
        }
    }
}

pub(super) async fn plan_by_file(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &BulkRequest,
    export: &ProofRequest,
    mut rows: Vec<Row>,
    plan: &mut BulkPlan,
) -> Result<(), OpsError> {
    let mut providers: HashSet<&str> = rows.iter().map(|row| &*row.provider).collect();
    let earlier = earlier_providers(ledger, &rows).await?;
    if request.filter.provider.is_none() {
        providers.extend(earlier.iter().map(|(_, name)| &**name));
    }
    if providers.len() > 1 {
        let mut providers: Vec<String> = providers.into_iter().map(format::name).collect();
        providers.sort_unstable();
        return Err(OpsError::Usage(format!(
            "notifications are in doubt at several providers ({}): select the one that the file is from with --provider",
            providers.join(", ")
        )));
    }
    let channel = request.filter.channel.as_ref();
    let provider = (providers.into_iter().next())
        .or(request.filter.provider.as_deref())
        .or_else(|| names.providers_of(channel?).first().map(String::as_str))
        .unwrap_or_default()
        .to_owned();
    // Only these can be the rest. The file says nothing about the last request of a moved notification.
    let in_doubt = rows.len();
    rows.extend(moved(ledger, &request.filter).await?);
    let hints = export.hints(ledger, names, channel).await?;
    let requests = rows
        .iter()
        .map(request_period)
        .reduce(|all, one| (all.0.min(one.0), all.1.max(one.1)));
    let (listed, mut file) = match (&export.source, requests) {
        (ProofSource::Files(files), _) => (None, export.read(files, &hints, &rows)?),
        (ProofSource::Listing(_), None) => return Ok(()),
        (ProofSource::Listing(logs), Some((first, last))) => {
            // A row has only the times of its current send key.
            let resent = rows.iter().filter(|row| row.possible_duplicates > 0);
            let first = resent
                .map(|row| row.accepted_at.max(row.send_at.unwrap_or_default()))
                .fold(first, Ord::min);
            plan.now = ledger.now().await?;
            let (listed, file) = logs
                .read(&provider, (first, last), hints.is_complete, plan.now)
                .await?;
            (Some(listed), file)
        }
    };
    let is_other_kind = names
        .providers
        .get(&provider)
        .is_some_and(|it| it.kind != "smtp");
    if file.relay.is_some() && is_other_kind {
        return Err(OpsError::Usage(format!("{}: {NOT_A_RELAY}", export.name)));
    }
    let period = file.period().or(requests);
    let others = gather(ledger, &provider, &file, period, &rows).await?;
    file.resolve_recipients(&others.sent);
    file.add_open_lines(&others);

    // The file can also prove that a requeued or closed notification was sent.
    rows.extend(settled(ledger, request, &others).await?);
    let found = verdicts(&file, &rows, &others);
    let mut report = ProofReport::of(&file, &found, export.rest);
    let only_failures = !hints.is_complete
        && file.is_export()
        && file
            .lines
            .iter()
            .all(|line| line.status == ExportStatus::Failed);
    // The range, if any, in which absence from the file is evidence.
    let coverage = check_unmatched(&file, &found).and_then(|()| {
        let listing = file.listing.as_ref();
        if let Some(problem) = others
            .message_id_problem
            .or(listing.and_then(|it| it.problem))
        {
            return Err(problem.to_owned());
        }
        let Some(period) = file.covered_period().or(period).filter(|_| !only_failures) else {
            return Ok(None);
        };
        let controls = Controls::check(&file, period, &others.sent, &found)?;
        let is_dense = controls.listed >= MIN_CONTROLS_IF_UNSORTED;
        let lag = listing.map_or_else(|| log_lag(names, &provider), |it| it.settle);
        let extent = Coverage::of(&file, &hints, lag, is_dense)?;
        Ok(Some((extent.delayed_by(found.delay), controls)))
    });
    if let Ok(Some((extent, controls))) = &coverage {
        report.is_guessed = extent.is_guessed;
        report.until = Some(extent.complete_until());
        report.controls = controls.listed;
    }
    let mut rest = Vec::new();
    // Those of the rest that count as unsent because of what the file lacks.
    let mut by_absence = HashSet::new();
    let mut taken: HashSet<String> = HashSet::new();
    for (index, row) in rows.into_iter().enumerate() {
        match found.by_row.get(&row.id) {
            Some(ExportVerdict::Sent {
                line,
                provider_id,
                status,
            }) => {
                // One id is proof for one notification.
                let provider_id = provider_id.clone().filter(|id| {
                    others
                        .by_provider_id
                        .get(id)
                        .is_none_or(|owner| *owner == row.id)
                        && taken.insert(id.clone())
                });
                let status = match status {
                    ExportStatus::Arrived => "delivered",
                    ExportStatus::Accepted | ExportStatus::Failed => "accepted by the provider",
                };
                let proof = if listed.is_some() {
                    format!("the log of {provider}: {status}")
                } else {
                    format!("{}, line {line}: {status}", export.name)
                };
                plan.add(names, request, row, Decision::Sent { proof, provider_id });
            }
            Some(ExportVerdict::Unclear { .. })
                if matches!(row.phase, Phase::Sending | Phase::Parked) =>
            {
                report.unclear.push(row.id)
            }
            _ if index >= in_doubt => {}
            Some(ExportVerdict::Unclear { .. }) => {}
            Some(ExportVerdict::Failed { .. }) if file.is_failure_conclusive(&row) => {
                report.failed += 1;
                rest.push(row);
            }
            Some(ExportVerdict::Failed { .. }) | None if only_failures => report.unverified += 1,
            verdict @ (Some(ExportVerdict::Failed { .. }) | None) => {
                let covers = coverage
                    .iter()
                    .flatten()
                    .map(|(extent, controls)| extent.covers(&row).max(controls.covers(&row)))
                    .next();
                match covers {
                    Some(Covers::Newer) => report.newer += 1,
                    Some(Covers::Older) => report.older += 1,
                    Some(Covers::Beyond) => report.behind_last_line += 1,
                    Some(Covers::Yes) | None => {
                        report.failed += usize::from(verdict.is_some());
                        report.absent += usize::from(verdict.is_none());
                        by_absence.insert(row.id);
                        rest.push(row);
                    }
                }
            }
        }
    }
    if let Some(decision) = export.rest.decision() {
        let unconfirmed = report.missing_confirmation(&file, &hints, !by_absence.is_empty());
        report.rest_refused = coverage.err().or(unconfirmed.map(str::to_owned));
        let ids: Vec<Uuid> = rest.iter().map(|row| row.id).collect();
        let in_gap = ledger.in_gap(&ids).await?;
        let hidden = match listed {
            Some(provider) => hidden_emails(ledger, provider, &ids).await?,
            None => HashSet::new(),
        };
        for row in rest.into_iter().filter(|_| report.rest_refused.is_none()) {
            let is_absent = by_absence.contains(&row.id);
            if decision == Decision::Resend && is_absent && in_gap.contains(&row.id) {
                *plan.refused.entry(Declined::new(IN_GAP, &[])).or_default() += 1;
            } else if is_absent && hidden.contains(&row.id) {
                *plan.refused.entry(Declined::new(HIDDEN, &[])).or_default() += 1;
            } else {
                plan.add(names, request, row, decision.clone());
            }
        }
    }
    plan.file = Some(ProofReport { provider, ..report });
    Ok(())
}

impl ProofReport {
    /// What the evidence is called in messages.
    pub(crate) const fn noun(&self) -> &'static str {
        if self.is_listing { "log" } else { "file" }
    }

    /// What the operator must confirm before an absence counts.
    fn missing_confirmation(
        &self,
        file: &ProofFile,
        hints: &ProofOptions,
        uses_absence: bool,
    ) -> Option<&'static str> {
        let is_checked = self.controls > 0;
        match &file.relay {
            Some(_) if self.rest == RestAction::Resend && !hints.is_complete => {
                Some(UNCONFIRMED_LOG)
            }
            _ if !uses_absence || is_checked => None,
            _ if !hints.is_complete => Some(UNCONFIRMED),
            Some(log) if log.is_zone_assumed => Some(UNVERIFIED_ZONE),
            Some(_) | None => None,
        }
    }

    fn of(file: &ProofFile, found: &ExportVerdicts, rest: RestAction) -> Self {
        let mut others: BTreeMap<&str, usize> = BTreeMap::new();
        for phase in found.others.values() {
            *others.entry(phase.as_str()).or_default() += 1;
        }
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
                .filter(|_| !found.unmatched.is_empty()),
            sent_twice: found.twice.clone(),
            others,
            rest,
            ..Self::default()
        }
    }
}

fn log_lag(names: &ConfiguredNames, provider: &str) -> TimeDelta {
    let times = names
        .capability_of(provider)
        .and_then(|promise| promise.look_up.times());
    times
        .and_then(|(settle, _)| TimeDelta::from_std(settle).ok())
        .unwrap_or(DEFAULT_LOG_LAG)
}

/// An unmatched line with a recipient only affects that recipient. One without could be about any notification.
fn check_unmatched(file: &ProofFile, found: &ExportVerdicts) -> Result<(), String> {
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
        return Err(format!(
            "{}: {why}",
            lines(unmatched, "can only be matched by recipient and time")
        ));
    }
    let anonymous = file
        .lines
        .iter()
        .filter(|line| line.to.is_none())
        .map(|line| line.number);
    let anonymous: Vec<u64> = anonymous
        .filter(|number| unmatched.binary_search(number).is_ok())
        .collect();
    if !anonymous.is_empty() && file.listing.is_some() {
        let count = anonymous.len();
        return Err(format!(
            "{count} records have no known id and no recipient, and could be about any notification. Use --rest leave"
        ));
    }
    if !anonymous.is_empty() {
        return Err(format!(
            "{}, for lack of a known id or a readable recipient. Use --region or --proof-column to=COLUMN, or --rest leave. Do \
             not delete lines: their messages would be sent again",
            lines(&anonymous, "could be about any notification")
        ));
    }
    if file.is_export() && unmatched.len() == file.lines.len() {
        return Err("no line matches a notification. Check that it is the right export; if its times are off, use --proof-zone \
                    or --proof-tolerance; if none of its senders is recognized, --proof-column from=none".to_owned());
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
