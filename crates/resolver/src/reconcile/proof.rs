//! Runs the [judge] on the file or listing of an operator's decision. The pages are in memory instead of the working
//! tables, because a preview writes nothing, and needs no secrets for a file.

use std::collections::{BTreeMap, HashMap, HashSet};

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::absence::Absences;
use super::apply::{excuse_hidden, load_texts};
use super::assign::Basis;
use super::judge::{JudgedPage, Judgement, Presence, judge};
use super::proof_listing::ListingCoverage;
use super::scope::Scope;
use super::verdict::{LogVerdict, severity};
use super::{LogPager, refusals, relay};
use nuncio_domain::evidence::absence_hold::HoldReason;
use nuncio_domain::evidence::matching::{MAX_CLOCK_SKEW, Period, stable_recipient};
use nuncio_domain::evidence::reconciliation::LimitationReason;
use nuncio_domain::message::identity::notification_of;
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_import::proof::{
    ExportMessage, ExportStatus, LedgerContext, ProofFile, ProofPage, request_period,
};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedPage, StagedRecord};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_settings::visibility::ContentSource;

/// Notifications read per statement.
const ROW_BATCH: usize = 2000;

/// What a file or a listing shows. Records are given by their line numbers.
#[derive(Default)]
pub struct ProofVerdicts {
    /// For the notifications of the decision that are still in the ledger.
    pub by_row: HashMap<Uuid, LogVerdict<u64>>,
    /// Lines that match no notification.
    pub unmatched: Vec<u64>,
    /// Opens and clicks that name no notification.
    pub skipped: usize,
    /// Other notifications that it names, with their phases.
    pub others: BTreeMap<Uuid, Phase>,
    /// Notifications of the decision for which the provider has several messages.
    pub twice: Vec<Uuid>,
    /// The median time from a request to its line.
    pub delay: TimeDelta,
    /// The requests of each control of a file, and whether the file lists it.
    pub controls: Vec<(Period, bool)>,
    /// `None` for a file.
    pub listing: Option<ListingCoverage>,
}

/// Judges `rows` by a file, or by a listing that was made with `pager`. Changes nothing.
#[nuncio_runtime::boxed]
pub async fn judge_proof<'a>(
    ledger: &'a Ledger,
    file: &'a ProofFile,
    context: &'a LedgerContext,
    rows: &'a [Row],
    pager: Option<LogPager<'a>>,
) -> Result<ProofVerdicts, LedgerError> {
    let mut run = ProofRun::new(file, context, rows);
    for source in file.pages(context, rows) {
        let mut compared = Vec::new();
        for ids in source.ids.chunks(ROW_BATCH) {
            compared.extend(ledger.compared_rows(ids).await?);
        }
        let (mut page, messages) = run.stage(&source, compared);
        if let Some(field) = file.text_field() {
            load_texts(ledger, &mut page, field).await?;
            // The user can write any text into an upload, and must not be able to test guesses that way.
            for row in &mut page.rows {
                if file.is_export() && ledger.hides_content(ContentSource::Channel(&row.channel)) {
                    (row.text, row.content_erased) = (None, true);
                }
            }
        }
        refusals::load_known(ledger, &mut page).await?;
        let mut judged = judge(&run.scope, &page);
        if let Some(pager) = pager {
            excuse_hidden(ledger, pager.provider, &mut judged.rows).await?;
        }
        run.add_page(&page, &messages, &judged);
    }
    if let Some(pager) = pager {
        run.absences.queues.fetch(pager).await;
        run.absences.finish(ledger, pager.provider).await?;
    }
    Ok(run.finish())
}

/// [`judge_proof`] for tests, with a ledger that has the `compared` rows.
#[doc(hidden)]
#[must_use]
pub fn judge_samples(
    file: &ProofFile,
    context: &LedgerContext,
    rows: &[Row],
    compared: &[ComparedRow],
) -> ProofVerdicts {
    let mut run = ProofRun::new(file, context, rows);
    for source in file.pages(context, rows) {
        let on_page = compared.iter().filter(|row| source.ids.contains(&row.id));
        let (page, messages) = run.stage(&source, on_page.cloned().collect());
        let judged = judge(&run.scope, &page);
        run.add_page(&page, &messages, &judged);
    }
    run.finish()
}

/// The sum of the pages so far. Pure.
struct ProofRun<'e> {
    file: &'e ProofFile,
    context: &'e LedgerContext,
    rows: HashMap<Uuid, &'e Row>,
    scope: Scope,
    /// Used only for a listing, like `senders`.
    absences: Absences,
    senders: HashMap<Uuid, String>,
    listed: HashSet<Uuid>,
    /// Notifications that an export neither lists nor lacks.
    ambiguous: HashSet<Uuid>,
    found: ProofVerdicts,
}

impl<'e> ProofRun<'e> {
    fn new(file: &'e ProofFile, context: &'e LedgerContext, rows: &'e [Row]) -> Self {
        let mut listed = context.listed.clone();
        let mut found = ProofVerdicts::default();
        for id in file.other_keys().map(notification_of) {
            listed.insert(id);
            found
                .others
                .extend(context.phases.get(&id).map(|phase| (id, *phase)));
        }
        Self {
            file,
            context,
            rows: rows.iter().map(|row| (row.id, row)).collect(),
            scope: scope(file, context),
            absences: Absences::default(),
            senders: HashMap::new(),
            listed,
            ambiguous: HashSet::new(),
            found,
        }
    }

    /// The page as the working tables would have it, and the message of each record.
    fn stage<'f>(
        &mut self,
        source: &ProofPage<'f>,
        mut rows: Vec<ComparedRow>,
    ) -> (StagedPage, Vec<ExportMessage<'f>>) {
        for row in &mut rows {
            // The resolver may not have taken over the row of a lost worker yet.
            let selected = self.rows.get(&row.id);
            row.is_in_doubt |= selected.is_some_and(|it| it.in_doubt_since().is_some());
            // A request after the end of a listing is no control.
            row.is_answered &= row.first_request_at <= Some(self.scope.covered.1);
        }
        let mut messages = source.messages(self.file);
        self.found.skipped += skip_engagement(self.file, &mut messages);
        let by_id: HashMap<Uuid, &ComparedRow> = rows.iter().map(|row| (row.id, row)).collect();
        let mut records = Vec::new();
        for message in &messages {
            let mut record = message.record(self.file, self.context);
            let owner = record.owner.and_then(|id| by_id.get(&id));
            if owner.is_some_and(|row| has_reused_key(self.context, row, &record)) {
                record.owner = None;
            }
            if !self.scope.is_relay_log && (record.owner.is_some() || record.recipient.is_none()) {
                (record.recipient, record.content) = (None, None);
            }
            records.push(record);
        }
        let mut page = StagedPage {
            rows,
            records,
            ..StagedPage::default()
        };
        if self.scope.is_relay_log {
            relay::correct_records(&mut page, &self.scope);
        }
        (page, messages)
    }

    fn add_page(
        &mut self,
        page: &StagedPage,
        messages: &[ExportMessage<'_>],
        judged: &JudgedPage<'_>,
    ) {
        if self.file.listing.is_some() {
            self.absences.add_page(&self.scope, judged);
        }
        let owners: HashSet<Uuid> = page.records.iter().filter_map(|it| it.owner).collect();
        let mut matched = HashSet::new();
        for judgement in &judged.rows {
            let (row, links) = (judgement.row, &judgement.links);
            let records = links.iter().map(|it| it.record);
            let records = records.chain(judgement.rejections.iter().copied());
            matched.extend(records.map(|it| &it.identity));
            if self.rows.contains_key(&row.id) {
                self.add_verdict(judgement);
            } else if owners.contains(&row.id) || links.iter().any(|it| it.basis == Basis::Named) {
                self.found.others.insert(row.id, row.phase);
            }
            let is_ambiguous =
                judgement.presence == Presence::NotCompared(LimitationReason::Ambiguous);
            if judgement.is_listed() {
                self.listed.insert(row.id);
            } else if is_ambiguous && self.file.is_export() {
                self.ambiguous.insert(row.id);
            }
        }
        for (record, message) in page.records.iter().zip(messages) {
            if record.owner.is_none() && !matched.contains(&record.identity) {
                let numbers = message.lines.iter().map(|line| line.number);
                self.found.unmatched.extend(numbers);
            }
        }
    }

    fn add_verdict(&mut self, judged: &Judgement<'_>) {
        let row = judged.row;
        let mut verdict = judged
            .verdict
            .map(|record| record.identity.parse::<u64>().unwrap_or_default());
        if let LogVerdict::Failed { record, .. } = verdict
            && self
                .file
                .line(record)
                .is_some_and(|it| it.has_unreadable_code())
        {
            let (reason, record) = (HoldReason::Refused, Some(record));
            verdict = LogVerdict::Unclear { reason, record };
        }
        let sent: HashSet<&String> = judged
            .links
            .iter()
            .filter(|it| it.is_current && severity(it.record).is_none())
            .map(|it| {
                it.record
                    .provider_id
                    .as_ref()
                    .unwrap_or(&it.record.identity)
            })
            .collect();
        self.found.twice.extend((sent.len() > 1).then_some(row.id));
        self.found.by_row.insert(row.id, verdict);
        self.senders.insert(row.id, row.sender.clone());
    }

    fn finish(mut self) -> ProofVerdicts {
        self.found.unmatched.sort_unstable();
        self.found.twice.sort_unstable();
        self.found.delay = self.median_delay();
        if self.file.listing.is_some() {
            self.absences.listed_at = self.file.made_at.unwrap_or_default();
            self.found.listing = Some(ListingCoverage {
                scope: self.scope,
                absences: self.absences,
                senders: self.senders,
            });
        } else {
            self.found.controls = self
                .context
                .sent
                .iter()
                .filter(|it| it.is_control && !self.ambiguous.contains(&it.id))
                .map(|it| (it.between, self.listed.contains(&it.id)))
                .collect();
        }
        self.found
    }

    fn median_delay(&self) -> TimeDelta {
        let delays = self.found.by_row.iter().filter_map(|(id, verdict)| {
            let at = self.file.line(verdict.record()?)?.at?;
            let (first, last) = request_period(self.rows.get(id)?);
            Some((at - at.clamp(first, last)).num_seconds())
        });
        let mut delays: Vec<i64> = delays.collect();
        delays.sort_unstable();
        TimeDelta::seconds(delays.get(delays.len() / 2).copied().unwrap_or(0))
    }
}

/// Removes the opens and clicks that name no notification, and returns the number of their lines. Those that may disprove a
/// failure without an id remain.
fn skip_engagement(file: &ProofFile, messages: &mut Vec<ExportMessage<'_>>) -> usize {
    let failed: HashSet<&String> = messages
        .iter()
        .flat_map(|it| it.lines.iter().copied())
        .filter(|line| line.status == ExportStatus::Failed && file.message_id(line).is_none())
        .filter_map(|line| line.to.as_ref())
        .collect();
    messages
        .extract_if(.., |message| {
            let mut recipients = message.lines.iter().filter_map(|line| line.to.as_ref());
            message.is_only_engagement() && !recipients.any(|to| failed.contains(to))
        })
        .map(|message| message.lines.len())
        .sum()
}

/// A file's scope covers all time, because its coverage follows from its lines and its controls afterwards.
fn scope(file: &ProofFile, context: &LedgerContext) -> Scope {
    let mut senders = file.lines.iter().filter_map(|line| line.from.as_deref());
    let first = senders.next();
    let second =
        senders.find(|it| Some(*it) != first && Some(sender_key(it)) != first.map(sender_key));
    let gaps = context
        .gaps
        .iter()
        .map(|it| (it.gap.since, it.gap.sends_end));
    let mut scope = Scope {
        provider: context.provider.clone(),
        covered: (DateTime::<Utc>::MIN_UTC, DateTime::<Utc>::MAX_UTC),
        settled_before: DateTime::<Utc>::MAX_UTC,
        tolerance: (file.tolerance, file.late_tolerance()),
        queue_wait: file.queue_wait,
        gaps: gaps.collect(),
        from_file: file.listing.is_none(),
        is_chosen: true,
        is_relay_log: file.relay.is_some(),
        unreadable: file.broken.len() as u64,
        own_senders: context.own_senders.clone(),
        matched_senders: context.matched_senders.clone(),
        other_senders: context.other_senders.clone(),
        logged_senders: first.into_iter().chain(second).map(Into::into).collect(),
        test_messages: context.test_messages.clone(),
        ..Scope::default()
    };
    if let Some(log) = &file.listing {
        scope.covered = log.period;
        scope.settled_before = file.made_at.unwrap_or_default() - log.settle;
        (scope.has_references, scope.truncated) = (log.has_references, !log.is_whole);
    }
    scope
}

/// Whether a record from a gap has the send key of a later notification, but another recipient. The working tables use
/// `is_reused_key` in the schema for this.
fn has_reused_key(context: &LedgerContext, row: &ComparedRow, record: &StagedRecord) -> bool {
    let is_from_earlier_gap = context.gaps.iter().any(|it| {
        it.noticed_at < row.accepted_at
            && record.at <= it.gap.sends_end.max(it.noticed_at) + MAX_CLOCK_SKEW
    });
    if !is_from_earlier_gap || record.reference.is_none() || row.is_in_gap() {
        return false;
    }
    let logged = record.recipient.as_deref().and_then(stable_recipient);
    logged
        .zip(stable_recipient(&row.recipient))
        .is_some_and(|(logged, own)| logged != own)
}
