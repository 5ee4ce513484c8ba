//! Sums a run's judgements up into its report, in bounded memory. Pure.

use std::collections::BTreeMap;

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};

use super::judge::{Judgement, Presence};
use super::scope::Scope;
use nuncio_domain::evidence::matching::Period;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::evidence::reconciliation::{
    Finding, FindingKind, Limitation, LimitationReason, Reconciliation, ReconciliationCounts,
    ReconciliationStatus, ReconciliationTotal,
};
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::country;
use nuncio_ledger::reconcile::pages::StagedRecord;
use nuncio_output::format;

/// The most findings of each kind that are listed. All are counted.
pub(super) const MAX_FINDINGS: usize = 10_000;

/// The most provider ids in a finding.
const MAX_IDS: usize = 20;

/// The provider ids that are shown as examples of ambiguous messages.
const MAX_EXAMPLES: usize = 3;

const MAY_BE_QUEUED: &str = "Sent messages are not in the log, but may still be in the provider's queue and could \
    not be fetched by id. Run it again later, through the API.";

const UNIDENTIFIED: &str = "Lines have neither a known id nor a readable recipient, so they may be about any \
    notification. Select the column of recipients or ids, or give the region of national numbers.";

const UNSETTLED_GAP: &str = "The log may not show recent messages yet, including those from a gap in the ledger. \
    Run it again after";

type Country = Option<&'static str>;

pub(super) struct Tally<'s> {
    scope: &'s Scope,
    pub(super) counts: ReconciliationCounts,
    limitations: BTreeMap<LimitationReason, u64>,
    /// By channel and country.
    totals: BTreeMap<(Option<String>, Country), ReconciliationTotal>,
    findings: BTreeMap<FindingKind, Vec<Finding>>,
    /// By hour, sender and country.
    only_in_log: BTreeMap<(DateTime<Utc>, Option<String>, Country), Finding>,
    omitted: u64,
    may_be_queued: u64,
    /// An export's messages with neither a known id nor a recipient.
    unidentified: u64,
    ambiguous_ids: Vec<String>,
    discrepancy_period: Option<Period>,
}

impl<'s> Tally<'s> {
    pub(super) fn new(scope: &'s Scope) -> Self {
        let mut limitations: BTreeMap<_, _> = scope.limitations().map(|it| (it, 0)).collect();
        limitations
            .entry(LimitationReason::Unreadable)
            .and_modify(|count| *count = scope.unreadable);
        Self {
            scope,
            counts: ReconciliationCounts::default(),
            limitations,
            totals: BTreeMap::new(),
            findings: BTreeMap::new(),
            only_in_log: BTreeMap::new(),
            omitted: 0,
            may_be_queued: 0,
            unidentified: 0,
            ambiguous_ids: Vec::new(),
            discrepancy_period: None,
        }
    }

    /// Changes always count. The rest counts if the notification belongs to the period, or an unexpected message does.
    pub(super) fn add_row(&mut self, judged: &Judgement<'_>) {
        let (row, period) = (judged.row, &self.scope.period);
        let delivery = judged.receipt.as_ref().map(|receipt| receipt.delivery);
        self.counts.deliveries += u64::from(delivery > row.delivery.max(Some(Delivery::Accepted)));
        self.counts.deliveries += judged
            .requests
            .iter()
            .filter(|it| it.has_new_delivery())
            .count() as u64;
        let is_unexpected =
            judged.presence == Presence::Contradicted || judged.uncounted_copies > 0;
        // Without a response, the request may have been made at any time of its lease.
        let (first, last) = row.request_period();
        let may_be_in_period =
            row.phase != Phase::Sent && first < period.end && period.start <= last;
        let is_in_period = period.contains(&self.scope.sent_at(row))
            || (may_be_in_period
                && (row.is_held || row.is_in_doubt || row.phase == Phase::Sending))
            || (is_unexpected && judged.links.iter().any(|it| period.contains(&it.record.at)));
        if judged.proof.is_some() {
            self.counts.settled += 1;
            self.add_finding(FindingKind::Settled, judged);
        }
        self.counts.refused += u64::from(judged.is_closed);
        if !is_in_period {
            return;
        }
        let is_sent = judged.is_sender && (row.phase == Phase::Sent || judged.proof.is_some());
        match judged.presence {
            Presence::Present => self.counts.matched += u64::from(is_sent),
            Presence::Contradicted => {
                self.counts.contradicted += 1;
                self.add_finding(FindingKind::Contradicted, judged);
            }
            Presence::Missing => {
                self.counts.missing += 1;
                self.add_finding(FindingKind::Missing, judged);
            }
            Presence::MayBeQueued => self.may_be_queued += 1,
            Presence::InDoubt => self.counts.in_doubt += u64::from(!judged.is_closed),
            Presence::OtherProvider => self.counts.other_provider += judged.links.len() as u64,
            Presence::NotCompared(reason) => *self.limitations.entry(reason).or_default() += 1,
            Presence::NotExpected => {}
        }
        let counted = match judged.presence {
            Presence::Present => usize::from(is_sent),
            Presence::Contradicted | Presence::NotCompared(_) => 1,
            Presence::OtherProvider => judged.links.len(),
            Presence::Missing
            | Presence::MayBeQueued
            | Presence::InDoubt
            | Presence::NotExpected => 0,
        };
        let rest = (judged.links.len()).saturating_sub(counted + judged.extra_copies);
        self.counts.other_attempts += rest as u64;
        self.counts.extra_copies += judged.extra_copies as u64;
        self.counts.uncounted_copies += judged.uncounted_copies as u64;
        if row.resent_on_absence {
            self.counts.resent_on_absence += judged.uncounted_copies as u64;
        }
        if judged.uncounted_copies > 0 {
            self.add_finding(FindingKind::UncountedCopies, judged);
        }
        let (expected, logged) = judged.segments().unwrap_or_default();
        if logged > expected {
            self.counts.extra_segments += 1;
            self.add_finding(FindingKind::ExtraSegments, judged);
        }
        if !is_sent && judged.links.is_empty() {
            return;
        }
        let key = (Some(row.channel.clone()), country::of(&row.recipient));
        let total = self.totals.entry(key).or_default();
        total.segments_over += logged.saturating_sub(expected);
        total.segments_under += expected.saturating_sub(logged);
        if is_sent {
            total.ledger_messages += 1;
            total.ledger_segments += u64::from(row.segments);
        }
        for link in &judged.links {
            add_message(total, link.record);
        }
    }

    /// Adds a message that belongs to no notification.
    pub(super) fn add_record(&mut self, record: &StagedRecord, excuse: Option<LimitationReason>) {
        if !self.scope.period.contains(&record.at) {
            return;
        }
        let country = record.recipient.as_deref().and_then(country::of);
        add_message(self.totals.entry((None, country)).or_default(), record);
        if self.scope.is_test_message(record) {
            self.counts.test_messages += 1;
            return;
        }
        if excuse.is_none() && self.scope.has_other_sender(record) {
            self.counts.other_senders += 1;
            return;
        }
        if let Some(reason) = excuse.or_else(|| self.scope.excuse_for_record(record.at)) {
            *self.limitations.entry(reason).or_default() += 1;
            if reason == LimitationReason::Ambiguous && self.ambiguous_ids.len() < MAX_EXAMPLES {
                self.ambiguous_ids
                    .extend(record.provider_id.as_deref().map(format::name));
            }
            return;
        }
        if self.scope.from_file && !self.scope.is_relay_log && record.recipient.is_none() {
            self.unidentified += 1;
            return;
        }
        if self.scope.has_shared_sender(record) {
            self.counts.other_senders += 1;
            return;
        }
        self.counts.only_in_log += 1;
        self.add_discrepancy_time(record.at);
        let hour = record.at.duration_trunc(TimeDelta::hours(1));
        let key = (hour.unwrap_or(record.at), record.sender.clone(), country);
        if self.only_in_log.len() == MAX_FINDINGS && !self.only_in_log.contains_key(&key) {
            self.omitted += 1;
            return;
        }
        let group = self.only_in_log.entry(key);
        let group = group.or_insert_with_key(|(at, sender, _)| Finding {
            kind: FindingKind::OnlyInLog,
            at: *at,
            notification_id: None,
            channel: None,
            key: None,
            phase: None,
            sender: sender.clone(),
            country: country.map(str::to_owned),
            messages: 0,
            expected: 0,
            provider_ids: Vec::new(),
            resent_on_absence: false,
        });
        group.messages += 1;
        if group.provider_ids.len() < MAX_IDS {
            group.provider_ids.extend(record.provider_id.clone());
        }
    }

    /// A run of the same period finds the same discrepancies, so times in the margins count as its ends.
    fn add_discrepancy_time(&mut self, at: DateTime<Utc>) {
        let at = at.max(self.scope.period.start).min(self.scope.period.end);
        let (first, last) = self.discrepancy_period.unwrap_or((at, at));
        self.discrepancy_period = Some((first.min(at), last.max(at)));
    }

    fn add_finding(&mut self, kind: FindingKind, judged: &Judgement<'_>) {
        if !matches!(kind, FindingKind::Contradicted | FindingKind::Settled) {
            self.add_discrepancy_time(self.scope.sent_at(judged.row));
            // A copy may be hours younger than its request.
            for link in &judged.links {
                self.add_discrepancy_time(link.record.at);
            }
        }
        let list = self.findings.entry(kind).or_default();
        if list.len() == MAX_FINDINGS {
            self.omitted += 1;
            return;
        }
        let row = judged.row;
        let listed = judged.links.iter().map(|link| &link.record.provider_id);
        let mut ids: Vec<String> = listed.flatten().take(MAX_IDS).cloned().collect();
        // That of a missing message, or of the copy at another provider.
        let recorded = if kind == FindingKind::Missing {
            row.id_at(&self.scope.provider)
        } else {
            row.provider_id.as_ref()
        };
        ids.extend(recorded.filter(|id| !ids.contains(id)).cloned());
        let is_expected = judged.presence != Presence::Contradicted;
        let copies = match judged.uncounted_copies {
            0 => judged.extra_copies + usize::from(judged.extra_copies > 0),
            uncounted => row.counted_messages() + uncounted,
        };
        let segments = judged
            .segments()
            .filter(|_| kind == FindingKind::ExtraSegments);
        let (expected, messages) = segments.unwrap_or((
            row.counted_messages() as u64 - u64::from(!is_expected),
            judged.links.len().max(copies) as u64,
        ));
        list.push(Finding {
            kind,
            at: self.scope.sent_at(row),
            notification_id: Some(row.id),
            channel: Some(row.channel.clone()),
            key: Some(row.key.clone()),
            phase: Some(row.phase.to_string()),
            sender: None,
            country: country::of(&row.recipient).map(str::to_owned),
            messages,
            expected,
            provider_ids: ids,
            resent_on_absence: row.resent_on_absence,
        });
    }

    /// Completes the report, and returns the findings by kind and time.
    pub(super) fn finish(mut self, report: &mut Reconciliation) -> Vec<Finding> {
        let scope = self.scope;
        if self.unidentified > 0 {
            // Each of those lines may be that of a notification that seems to be missing. With three such lines,
            // notifications are reported as missing only if four or more are unmatched.
            if self.counts.missing <= self.unidentified {
                self.counts.missing = 0;
                self.findings.remove(&FindingKind::Missing);
                self.discrepancy_period
                    .take_if(|_| self.counts.discrepancies() == 0);
            }
            report.not_compared.push(Limitation {
                reason: LimitationReason::Ambiguous,
                messages: self.unidentified,
                detail: UNIDENTIFIED.to_owned(),
            });
        }
        (report.since, report.until) = (scope.period.start, scope.period.end);
        (report.counts, report.findings_omitted) = (self.counts, self.omitted);
        report.discrepancy_period = self.discrepancy_period;
        for ((channel, country), total) in self.totals {
            report.counts.ledger_messages += total.ledger_messages;
            report.counts.log_messages += total.log_messages;
            report.totals.push(ReconciliationTotal {
                channel,
                country: country.map(str::to_owned),
                ..total
            });
        }
        for (reason, messages) in self.limitations {
            let detail = match (reason, &scope.failure, &scope.uncovered) {
                (LimitationReason::ListingFailed, Some(why), _) => {
                    format!("{} {why}", explain(reason))
                }
                (LimitationReason::NotCovered, _, Some(why)) => why.clone(),
                (LimitationReason::SettleTime, ..)
                    if let Some(left) = scope.time_until_gaps_settle() =>
                {
                    let at = report.finished_at + left + TimeDelta::seconds(1);
                    format!("{UNSETTLED_GAP} {} UTC.", at.format("%F %T"))
                }
                (LimitationReason::Ambiguous, ..) if !self.ambiguous_ids.is_empty() => {
                    let ids = self.ambiguous_ids.join(", ");
                    format!("{} Look them up at the provider: {ids}.", explain(reason))
                }
                _ => explain(reason).to_owned(),
            };
            report.not_compared.push(Limitation {
                reason,
                messages,
                detail,
            });
        }
        report
            .not_compared
            .extend((self.may_be_queued > 0).then(|| Limitation {
                reason: LimitationReason::NotCovered,
                messages: self.may_be_queued,
                detail: MAY_BE_QUEUED.to_owned(),
            }));
        report.status = match (report.counts.discrepancies(), report.not_compared.len()) {
            (1.., _) => ReconciliationStatus::Discrepancies,
            (0, 1..) => ReconciliationStatus::Incomplete,
            (0, 0) => ReconciliationStatus::Matches,
        };
        let findings = self.findings.into_values().flatten();
        let mut findings: Vec<Finding> = findings.chain(self.only_in_log.into_values()).collect();
        findings.sort_by_key(|finding| (finding.kind, finding.at));
        findings
    }
}

fn add_message(total: &mut ReconciliationTotal, record: &StagedRecord) {
    total.log_messages += 1;
    if let Some(segments) = record.segments {
        *total.log_segments.get_or_insert(0) += u64::from(segments.unsigned_abs());
    }
    if let (Some(micros), Some(currency)) = (record.cost_micros, &record.currency) {
        let sum = total.cost_micros.entry(currency.clone()).or_default();
        *sum = sum.saturating_add(micros);
        total.priced_messages += 1;
    }
}

/// The cause of a limitation, and its remedy.
pub(super) const fn explain(reason: LimitationReason) -> &'static str {
    match reason {
        LimitationReason::NoListing => {
            "This provider's log cannot be listed. Compare its export instead."
        }
        LimitationReason::ListingFailed => "The log could not be read to its end:",
        LimitationReason::Truncated => {
            "The provider did not return all records. Use a shorter period, or its export."
        }
        LimitationReason::Unreadable => {
            "Some records could not be parsed. Their notifications may seem to be missing."
        }
        LimitationReason::LogRetention => {
            "The provider's log no longer has the start of the period. Use a later start, or its export."
        }
        LimitationReason::LedgerRetention => {
            "The ledger has been pruned beyond the start of the period. Use a later start."
        }
        LimitationReason::LedgerGap => {
            "Messages fall into a gap in the ledger. Their rows may be lost."
        }
        LimitationReason::SettleTime => {
            "Messages are in flight, or too recent to be in the log. Run it again later, or use an earlier end."
        }
        LimitationReason::NotCovered => {
            "Notifications were requested outside the time that the records cover, or with a header that hides them from the listing. Use a wider period, confirm that an export has all of it, or use `message_stream` instead of the header."
        }
        LimitationReason::Ambiguous => {
            "Messages have no known key or id, and their recipient, time and text do not identify one notification. If `keep_content` has erased the text, they may be duplicates, or be recorded as not sent. After a restore, they may be lost resends, which must not be repeated."
        }
    }
}
