//! What an export shows about each notification in doubt, by the rules of [`nuncio_domain::evidence::matching`]. Pure.
//!
//! An opt-out from a failed line is dated by the line's time, so it does not undo a later START.

use std::collections::{BTreeMap, HashMap, HashSet};

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::relay::RelayVerdicts;
use super::{ExportLine, ExportStatus, ProofFile, unnamed};
use nuncio_domain::evidence::matching::{Senders, identify};
use nuncio_domain::message::identity::{generation_of, notification_of};
use nuncio_domain::phase::Phase;
use nuncio_domain::request::ProviderRequest;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::reconcile::pages::ComparedRow;
use nuncio_provider::listing::ExportedStatus;

/// How long after its request a message may be delivered, where the file has only that time.
pub(super) const DELIVERED_WITHIN: TimeDelta = TimeDelta::hours(1);

/// What the ledger knows about notifications that are not in doubt.
#[derive(Debug, Default)]
pub struct LedgerContext {
    /// The provider that the file is from.
    pub provider: String,
    /// The senders on that provider's account.
    pub senders: Senders,
    /// The phases of the notifications that lines name.
    pub phases: HashMap<Uuid, Phase>,
    /// Notifications by provider id.
    pub by_provider_id: HashMap<String, Uuid>,
    /// What was or may have been sent at about the same time.
    pub sent: Vec<RequestedNotification>,
    /// The texts or subjects of all notifications to recipients in doubt.
    pub texts: HashMap<Uuid, String>,
    /// Those whose texts are left out, because the user must not be able to test guesses.
    pub hidden_texts: HashSet<Uuid>,
    /// When those were due, and which messages they have had.
    pub compared: HashMap<Uuid, ComparedRow>,
    /// The notifications whose queue ids are in a relay's log.
    pub listed: HashSet<Uuid>,
    /// Why those do not show that the relay keeps Message-IDs.
    pub message_id_problem: Option<&'static str>,
}

impl LedgerContext {
    /// The notifications that lines name, and that may have been requeued or closed while in doubt.
    pub fn open_ids(&self) -> impl Iterator<Item = Uuid> {
        let open = self.phases.iter();
        open.filter(|(_, phase)| matches!(phase, Phase::Queued | Phase::Unconfirmed))
            .map(|(id, _)| *id)
    }

    /// A resent notification's current requests to the file's provider.
    pub(super) fn requests(&self, id: Uuid) -> Vec<&ProviderRequest> {
        self.compared
            .get(&id)
            .map(|row| row.requests_at(&self.provider))
            .unwrap_or_default()
    }

    /// The row with the times of those requests, and the first of its send keys that is in doubt.
    fn as_requested(&self, row: &Row) -> Row {
        let mut row = row.clone();
        let requests = self.requests(row.id);
        if let (Some(first), Some(last), Some(compared)) = (
            requests.first(),
            requests.last(),
            self.compared.get(&row.id),
        ) {
            let keys = compared.current_requests().filter_map(|it| it.send_key);
            row.generation = keys.map(generation_of).fold(row.generation, Ord::min);
            if row.provider == self.provider {
                row.first_request_at = row.first_request_at.min(first.requested_at);
            } else {
                (row.first_request_at, row.last_request_at) = (first.requested_at, last.ended_at);
            }
        }
        row
    }

    /// The ids of a notification's messages that an operator has resent.
    pub(super) fn earlier_ids(&self, id: Uuid) -> &[String] {
        self.compared.get(&id).map_or(&[], |row| &row.earlier_ids)
    }
}

/// A notification that the provider has, or may have.
#[derive(Clone, Debug)]
pub struct RequestedNotification {
    pub id: Uuid,
    pub to: String,
    /// When requests for it can have been made.
    pub between: (DateTime<Utc>, DateTime<Utc>),
    /// The provider confirmed it, so a complete export lists it.
    pub is_control: bool,
}

/// What a file shows about a notification in doubt. One that it does not list has no verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExportVerdict {
    /// The provider has it.
    Sent {
        line: u64,
        provider_id: Option<String>,
        status: ExportStatus,
    },
    /// The provider says that it did not arrive.
    Failed { line: u64 },
    /// This line may be about it, or about another one, or has an unreadable error code.
    Unclear { line: u64 },
}

impl ExportVerdict {
    pub fn sent(file: &ProofFile, line: &ExportLine) -> Self {
        Self::Sent {
            line: line.number,
            provider_id: line.ids.first().filter(|_| file.has_ids).cloned(),
            status: line.status,
        }
    }
}

/// The result of matching all lines.
#[derive(Debug, Default)]
pub struct ExportVerdicts {
    pub by_row: HashMap<Uuid, ExportVerdict>,
    /// Lines that match no notification.
    pub unmatched: Vec<u64>,
    /// Opens and clicks that name no notification.
    pub skipped: usize,
    /// Other notifications that the file lists, with their phases.
    pub others: BTreeMap<Uuid, Phase>,
    /// Rows for which the provider has several messages.
    pub twice: Vec<Uuid>,
    /// Notifications that are not in doubt, and match a line by recipient.
    pub(crate) listed: HashSet<Uuid>,
    /// The median time from a request to its line.
    pub delay: TimeDelta,
}

/// The lines under one key. A message may have a line per status, and a key may have produced several messages.
pub(super) struct ExportedMessage<'f> {
    /// For each of the provider's ids, the line with the highest status. Never empty.
    pub(super) each: Vec<&'f ExportLine>,
}

impl<'f> ExportedMessage<'f> {
    /// The line with the best status: one message that did not fail is enough.
    pub(super) fn outcome(&self) -> &'f ExportLine {
        let best = self.sent().max_by_key(|line| line.status);
        let failure = || self.each.iter().copied().max_by_key(|line| line.severity());
        best.or_else(failure).unwrap_or(self.each[0])
    }

    fn sent(&self) -> impl Iterator<Item = &'f ExportLine> {
        let each = self.each.iter().copied();
        each.filter(|line| line.status != ExportStatus::Failed)
    }
}

pub fn verdicts(file: &ProofFile, rows: &[Row], others: &LedgerContext) -> ExportVerdicts {
    let rows = &Vec::from_iter(rows.iter().map(|row| others.as_requested(row)));
    let mut found = ExportVerdicts::default();
    let in_doubt: HashMap<Uuid, &Row> = rows.iter().map(|row| (row.id, row)).collect();
    let exists = |id: &Uuid| in_doubt.contains_key(id) || others.phases.contains_key(id);
    let mut named: BTreeMap<Uuid, ExportedMessage<'_>> = BTreeMap::new();
    let mut left: Vec<&ExportLine> = Vec::new();
    let mut relay = RelayVerdicts::of(file, others);
    let failed = file
        .lines
        .iter()
        .filter(|line| line.status == ExportStatus::Failed);
    let failed: HashSet<_> = failed.map(|line| line.ids.first()).collect();
    for line in &file.lines {
        let by_id = || line.ids.iter().find_map(|id| others.by_provider_id.get(id));
        let owner = match &mut relay {
            Some(relay) => relay.identify(line, identify(line.key, exists, || None)),
            None => identify(line.key, exists, || by_id().copied()),
        };
        match owner {
            Some(id) => match in_doubt
                .get(&id)
                .map(|row| is_current_generation(file, row, others, line))
            {
                Some(Some(false)) => {}
                Some(None) => {
                    let line = line.number;
                    found.by_row.insert(id, ExportVerdict::Unclear { line });
                }
                Some(Some(true)) | None => record_line(file, &mut named, id, line),
            },
            // The time of an open says nothing about its email's request. It can only disprove a failure.
            None if line.reading == ExportedStatus::Engagement
                && !failed.contains(&line.ids.first()) =>
            {
                found.skipped += 1
            }
            None if line.to.is_some() && relay.is_none() => left.push(line),
            None => found.unmatched.push(line.number),
        }
    }
    for (id, message) in &named {
        if !in_doubt.contains_key(id) {
            let phase = others.phases.get(id).copied().unwrap_or(Phase::Sent);
            found.others.insert(*id, phase);
            continue;
        }
        if message.sent().count() > 1 {
            found.twice.push(*id);
        }
        found.by_row.insert(*id, verdict(file, message));
    }
    match relay {
        Some(relay) => relay.finish(&mut found),
        None => unnamed::add_verdicts(file, rows, others, &left, &named, &mut found),
    }
    found.delay = median_delay(file, rows, &found);
    found.unmatched.sort_unstable();
    found
}

impl ProofFile {
    /// The numbers of the lines that report an opt-out. Each has the notification that it names, or else those that may
    /// have been sent to its recipient at its time. An opt-out concerns the recipient, whatever the text.
    pub fn opt_outs(&self, others: &LedgerContext) -> BTreeMap<u64, Vec<Uuid>> {
        let exists = |id: &Uuid| others.compared.contains_key(id) || others.phases.contains_key(id);
        let mut owners = BTreeMap::new();
        let mut unnamed: HashMap<&str, Vec<_>> = HashMap::new();
        let is_opt_out = |line: &&ExportLine| line.failure.as_ref().is_some_and(|it| it.opted_out);
        for line in self.lines.iter().filter(is_opt_out) {
            let by_id = || line.ids.iter().find_map(|id| others.by_provider_id.get(id));
            let named = identify(line.key, exists, || by_id().copied());
            owners.insert(line.number, Vec::from_iter(named));
            if let (None, None, Some(to), Some(at)) = (named, line.key, &line.to, line.at) {
                unnamed.entry(to).or_default().push((line.number, at));
            }
        }
        for sent in &others.sent {
            let (first, last) = sent.between;
            let times = first - self.tolerance..=last + late(self) + self.queue_wait;
            for (line, at) in unnamed.get(&*sent.to).into_iter().flatten() {
                if times.contains(at) {
                    owners.entry(*line).or_default().push(sent.id);
                }
            }
        }
        owners
    }
}

/// Whether a line is about the generation in doubt. An undelivered notification is resent under its next key, and the
/// provider lists both. `None` if unknown.
fn is_current_generation(
    file: &ProofFile,
    row: &Row,
    others: &LedgerContext,
    line: &ExportLine,
) -> Option<bool> {
    if let Some(compared) = others.compared.get(&row.id)
        && let Some(request) =
            compared.request_named(line.key, line.ids.first().map(String::as_str))
        && (compared.is_replaced(request)
            || request.provider.as_ref() != Some(&others.provider)
                && line.status == ExportStatus::Failed)
    {
        return Some(false);
    }
    if row.generation == 1 {
        return Some(true);
    }
    if let Some(key) = line.key.filter(|key| notification_of(*key) == row.id) {
        return Some(generation_of(key) >= row.generation);
    }
    if (others.earlier_ids(row.id).iter()).any(|id| line.ids.contains(id)) {
        return Some(false);
    }
    let (first, last) = request_period(row);
    let times = first - file.tolerance..=last + late(file);
    line.at
        .filter(|at| at <= times.end())
        .map(|at| times.contains(&at))
}

pub(super) fn record_line<'f, K: Ord>(
    file: &ProofFile,
    messages: &mut BTreeMap<K, ExportedMessage<'f>>,
    key: K,
    line: &'f ExportLine,
) {
    let ExportedMessage { each } = messages
        .entry(key)
        .or_insert_with(|| ExportedMessage { each: vec![line] });
    match each
        .iter_mut()
        .find(|it| !file.has_ids || it.ids.first() == line.ids.first())
    {
        Some(kept) if (line.status, line.severity()) > (kept.status, kept.severity()) => {
            *kept = line
        }
        Some(_) => {}
        None => each.push(line),
    }
}

pub(super) fn verdict(file: &ProofFile, message: &ExportedMessage<'_>) -> ExportVerdict {
    let best = message.outcome();
    match best.status {
        _ if best.reading == ExportedStatus::UnreadableCode => {
            ExportVerdict::Unclear { line: best.number }
        }
        ExportStatus::Failed => ExportVerdict::Failed { line: best.number },
        ExportStatus::Accepted | ExportStatus::Arrived => ExportVerdict::sent(file, best),
    }
}

fn median_delay(file: &ProofFile, rows: &[Row], found: &ExportVerdicts) -> TimeDelta {
    let delays = rows.iter().filter_map(|row| {
        let (ExportVerdict::Sent { line, .. }
        | ExportVerdict::Failed { line }
        | ExportVerdict::Unclear { line }) = found.by_row.get(&row.id)?;
        let (at, (first, last)) = (file.line(*line)?.at?, request_period(row));
        Some((at - at.clamp(first, last)).num_seconds())
    });
    let mut delays: Vec<i64> = delays.collect();
    delays.sort_unstable();
    TimeDelta::seconds(delays.get(delays.len() / 2).copied().unwrap_or(0))
}

/// How long after its request a line may be dated.
pub(super) fn late(file: &ProofFile) -> TimeDelta {
    match file.times_are_late {
        true => DELIVERED_WITHIN.max(file.tolerance),
        false => file.tolerance,
    }
}

/// The period in which a row's requests can have been made.
pub fn request_period(row: &Row) -> (DateTime<Utc>, DateTime<Utc>) {
    let first = row.first_request_at.unwrap_or(row.accepted_at);
    (first, row.last_request_at.unwrap_or(row.now).max(first))
}
