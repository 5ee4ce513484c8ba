//! Divides a file's lines and the ledger's notifications into pages of whole recipients, and merges the lines of each
//! message into one record. The reconciler's judge takes such pages. Pure.
//!
//! In an export with a line for each event, an open or a click never matches by its time. It can only disprove a failure.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use uuid::Uuid;

use super::recipients::{fuzzy, normalize_recipient};
use super::{ExportLine, ExportStatus, LedgerContext, ProofFile};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::matching::identify;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::reconcile::pages::StagedRecord;
use nuncio_provider::listing::ExportedStatus;

/// The lines and notifications of an average page. It bounds the memory for matching them.
const PAGE_SIZE: usize = 10_000;

/// Notifications, and all lines that could belong to them.
#[derive(Clone, Default)]
pub struct ProofPage<'f> {
    pub ids: Vec<Uuid>,
    /// Each with the notification that it names.
    lines: Vec<(Option<Uuid>, &'f ExportLine)>,
}

/// The lines of one message.
pub struct ExportMessage<'f> {
    owner: Option<Uuid>,
    /// Never empty.
    pub lines: Vec<&'f ExportLine>,
}

impl ProofFile {
    /// Numbers that differ only in their prefix share a page. A relay's log is one page, because a line without a
    /// recipient is matched by its Message-ID.
    pub fn pages(&self, context: &LedgerContext, rows: &[Row]) -> Vec<ProofPage<'_>> {
        let is_relay_log = self.relay.is_some();
        let size = self.lines.len() + context.sent.len();
        let count = if is_relay_log {
            1
        } else {
            size / PAGE_SIZE + 1
        };
        // Not random, so that a plan equals its preview.
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let page_of = |to: &str| hasher.hash_one(fuzzy(&normalize_recipient(to))) as usize % count;
        let recipients: HashSet<String> = rows
            .iter()
            .map(|row| normalize_recipient(&row.recipient))
            .collect();
        let mut row_pages: HashMap<Uuid, usize> = context
            .sent
            .iter()
            .filter(|it| !is_relay_log || recipients.contains(&it.to))
            .map(|it| (it.id, page_of(&it.to)))
            .chain(rows.iter().map(|row| (row.id, page_of(&row.recipient))))
            .collect();
        let mut pages = vec![ProofPage::default(); count];
        for (index, line) in self.lines.iter().enumerate() {
            let exists = |id: &Uuid| row_pages.contains_key(id) || context.phases.contains_key(id);
            // A relay reuses its ids.
            let by_id = || context.owner_by_id(line).filter(|_| !is_relay_log);
            let owner = identify(line.key, exists, by_id);
            let page = line.to.as_deref().map_or(index % count, page_of);
            let page = owner.map_or(page, |id| *row_pages.entry(id).or_insert(page));
            pages[page].lines.push((owner, line));
        }
        for (id, page) in row_pages {
            pages[page].ids.push(id);
        }
        pages
    }

    /// The provider's id of a line's message.
    pub fn message_id<'l>(&self, line: &'l ExportLine) -> Option<&'l String> {
        line.ids.first().filter(|_| self.has_ids)
    }
}

impl<'f> ProofPage<'f> {
    /// Lines with neither an id nor a known send key are separate messages. So are those of a relay's log, which are
    /// merged already.
    pub fn messages(&self, file: &ProofFile) -> Vec<ExportMessage<'f>> {
        let mut messages = BTreeMap::new();
        for (index, &(owner, line)) in self.lines.iter().enumerate() {
            let id = file.message_id(line);
            let is_separate = file.relay.is_some() || owner.is_none() && id.is_none();
            let to = line.to.as_ref().filter(|_| owner.is_none());
            let identity = (is_separate.then_some(index), owner, line.key, id, to);
            let lines = Vec::new();
            let message = messages
                .entry(identity)
                .or_insert(ExportMessage { owner, lines });
            message.lines.push(line);
        }
        messages.into_values().collect()
    }
}

impl ExportMessage<'_> {
    /// Whether it has only opens and clicks, and names no notification.
    pub fn is_only_engagement(&self) -> bool {
        self.owner.is_none() && self.sends().next().is_none()
    }

    /// It has the status of its highest line, whose number is its identity, and the time of its earliest.
    pub fn record(&self, file: &ProofFile, context: &LedgerContext) -> StagedRecord {
        let lines = || self.lines.iter().copied();
        let highest = lines().rev().max_by_key(|it| (it.status, it.severity()));
        let highest = highest.unwrap_or(self.lines[0]);
        let known_id = highest
            .ids
            .iter()
            .find(|id| context.by_provider_id.contains_key(*id));
        let at = self.sends().filter_map(|it| it.at).min().or(highest.at);
        let record = LogRecord {
            provider_id: known_id.or(file.message_id(highest)).cloned(),
            reference: highest.key,
            to: highest.to.clone(),
            from: lines().find_map(|it| it.from.as_deref()).map(Into::into),
            text: lines().find_map(|it| it.text.as_deref()).map(Into::into),
            at: at.unwrap_or(LogRecord::UNDATED),
            ..highest.outcome()
        };
        StagedRecord {
            identity: highest.number.to_string(),
            owner: self.owner,
            ..record.into()
        }
    }

    fn sends(&self) -> impl Iterator<Item = &ExportLine> {
        let lines = self.lines.iter().copied();
        lines.filter(|it| it.reading != ExportedStatus::Engagement)
    }
}

impl ExportLine {
    /// Whether it has failed with a code that may be an opt-out or a filter.
    pub fn has_unreadable_code(&self) -> bool {
        self.reading == ExportedStatus::UnreadableCode
    }

    /// A record with only its status.
    fn outcome(&self) -> LogRecord {
        if let Some(failure) = &self.failure {
            return LogRecord::clone(failure);
        }
        LogRecord {
            delivery: Some(match self.status {
                ExportStatus::Accepted => Delivery::Accepted,
                ExportStatus::Failed => Delivery::Undelivered,
                ExportStatus::Arrived => Delivery::Delivered,
            }),
            rejected: self.has_unreadable_code(),
            cause: self.has_unreadable_code().then_some(FailureCause::Refused),
            ..LogRecord::default()
        }
    }
}
