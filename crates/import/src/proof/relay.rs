//! Reads a Postfix log as a proof file.
//!
//! A log is much longer than an export. Only the emails that may concern a notification in doubt become lines; of the
//! others, just enough is kept to recognize the controls.
//!
//! nuncio detects a relay that replaces Message-IDs by the newest emails that the relay confirmed. If the content of
//! all those emails has been erased, it cannot check, and also refuses to resend.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};

use uuid::Uuid;

use super::verdicts::{ExportVerdict, ExportVerdicts, LedgerContext};
use super::{ExportLine, ExportStatus, Period, ProofFile, ProofOptions, normalize_recipient};
use crate::postfix::{Owner, PostfixLog, RelayMatcher, RelayRecord, RelayedEmail};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
use nuncio_domain::message::identity::notification_of;
use nuncio_ledger::query::row::Row;

/// What a relay's log has besides [`ProofFile::lines`].
#[derive(Default)]
pub struct RelayLog {
    /// The times of its earliest and its latest line, of any program.
    pub(super) period: Option<Period>,
    /// The part of it that the logs of all relays cover.
    pub(super) shared_period: Option<Period>,
    /// Whether its times have no zone, and the operator gave none.
    pub is_zone_assumed: bool,
    /// Its emails, counted once for each recipient.
    pub(super) emails: usize,
    /// The line and send key of each accepted email that is not among the lines.
    pub(super) other_keys: Vec<(u64, Uuid)>,
    /// By a hash of each email's queue id and recipient: a hash of its Message-ID, unless that has a send key.
    fingerprints: HashMap<u64, Option<u64>>,
    hasher: RandomState,
    /// The lines of emails that were neither accepted nor rejected, as far as the log shows.
    undecided: HashSet<u64>,
}

impl RelayLog {
    /// Finds the email with this queue id, to this [normalized](normalize_recipient) recipient or to an unknown one.
    /// Returns the hash of its Message-ID, if it has one without a send key.
    pub fn find(&self, queue_id: &str, to: &str) -> Option<Option<u64>> {
        let fingerprints = [Some(to), None].map(|to| self.hasher.hash_one((queue_id, to)));
        (fingerprints.iter()).find_map(|it| self.fingerprints.get(it).copied())
    }

    pub fn hash_message_id(&self, message_id: &str) -> u64 {
        self.hasher.hash_one(message_id)
    }
}

impl ProofFile {
    pub(super) fn read_relay_log(
        mut log: PostfixLog<'_>,
        hints: &ProofOptions,
        rows: &[Row],
    ) -> Result<Self, String> {
        let ids = rows
            .iter()
            .map(|row| (row.id, normalize_recipient(&row.recipient)));
        let ids: HashMap<Uuid, String> = ids.collect();
        let recipients: HashSet<&String> = ids.values().collect();
        let (mut relay, mut lines) = (RelayLog::default(), Vec::new());
        while let Some(page) = log.next_page().map_err(|error| error.to_string())? {
            for RelayRecord { line, record, .. } in page {
                let (id, to) = (record.provider_id.unwrap_or_default(), record.to);
                relay.emails += 1;
                let key = record.reference;
                let message_id = record.text.as_deref().filter(|_| key.is_none());
                relay.fingerprints.insert(
                    relay.hasher.hash_one((&*id, to.as_deref())),
                    message_id.map(|id| relay.hash_message_id(id)),
                );
                let is_relevant = key.is_some_and(|key| ids.contains_key(&notification_of(key)))
                    || to.as_ref().is_none_or(|to| recipients.contains(to));
                if !is_relevant {
                    relay.other_keys.extend(key.map(|key| (line, key)));
                    continue;
                }
                (relay.undecided).extend(record.delivery.is_none().then_some(line));
                lines.push(ExportLine {
                    ids: vec![id],
                    to,
                    text: record.text.map(Into::into),
                    at: Some(record.at),
                    status: match record.rejected {
                        true => ExportStatus::Failed,
                        false => ExportStatus::Accepted,
                    },
                    ..ExportLine::accepted(line, key)
                });
            }
        }
        // A forwarded email keeps its Message-ID, and is no copy.
        let is_original = |line: &ExportLine| {
            line.key.and_then(|key| ids.get(&notification_of(key))) == line.to.as_ref()
        };
        let originals = lines.iter().filter(|it| it.to.is_some() && is_original(it));
        let keys: HashSet<Uuid> = originals.filter_map(|it| it.key).collect();
        lines.retain(|it| {
            it.to.is_none() || is_original(it) || it.key.is_none_or(|key| !keys.contains(&key))
        });
        lines.sort_by_key(|line| line.number);
        (relay.period, relay.is_zone_assumed) = (log.summary.log_period, log.is_zone_assumed());
        relay.shared_period = log.sources.shared_period();
        Ok(Self {
            lines,
            read: vec![log.describe()],
            broken: log.summary.unreadable_lines,
            has_ids: true,
            tolerance: hints.tolerance.unwrap_or(MAX_CLOCK_SKEW),
            relay: Some(relay),
            ..Self::default()
        })
    }

    /// Adds the lines of notifications that were requeued or closed while in doubt, which were unknown during the reading.
    pub fn add_open_lines(&mut self, others: &LedgerContext) {
        let Some(relay) = &mut self.relay else { return };
        let open: HashSet<Uuid> = others.open_ids().collect();
        let is_open = |(_, key): &mut (u64, Uuid)| open.contains(&notification_of(*key));
        let keys = relay.other_keys.extract_if(.., is_open);
        (self.lines).extend(keys.map(|(line, key)| ExportLine::accepted(line, Some(key))));
        self.lines.sort_by_key(|line| line.number);
    }
}

impl ExportLine {
    fn accepted(number: u64, key: Option<Uuid>) -> Self {
        Self {
            key,
            at: None,
            ..Self::new(number, LogRecord::default())
        }
    }
}

/// Matches the lines of a relay's log that have no known send key.
pub(super) struct RelayVerdicts<'a> {
    log: &'a RelayLog,
    others: &'a LedgerContext,
    matcher: RelayMatcher<'a>,
    /// Notifications that a line may be about, or whose email may still go out.
    unclear: Vec<(Uuid, u64)>,
}

impl<'a> RelayVerdicts<'a> {
    pub(super) fn of(file: &'a ProofFile, others: &'a LedgerContext) -> Option<Self> {
        let rows = others.compared.values();
        let rows = rows.map(|row| (row, others.texts.get(&row.id).map(String::as_str)));
        Some(Self {
            log: file.relay.as_ref()?,
            others,
            matcher: RelayMatcher::new(rows, file.tolerance),
            unclear: Vec::new(),
        })
    }

    /// The notification of a line, given the one that its send key names.
    pub(super) fn identify(&mut self, line: &ExportLine, by_key: Option<Uuid>) -> Option<Uuid> {
        let owner = match by_key {
            Some(id) => Owner::Certain(id),
            None => self.matcher.owner(RelayedEmail {
                queue_id: line.ids.first().map(String::as_str),
                message_id: line.text.as_deref(),
                to: line.to.as_deref(),
                at: line.at?,
            }),
        };
        let is_undecided = self.log.undecided.contains(&line.number);
        let (certain, unclear) = match owner {
            Owner::Certain(id) => (Some(id), Vec::from_iter(is_undecided.then_some(id))),
            Owner::Possible(ids) if is_undecided || line.status != ExportStatus::Failed => {
                (None, ids)
            }
            Owner::Possible(_) => (None, Vec::new()),
        };
        (self.unclear).extend(unclear.into_iter().map(|id| (id, line.number)));
        certain
    }

    pub(super) fn finish(self, found: &mut ExportVerdicts) {
        // A rejection is that of one request. Only a log that covers them all shows that no other was accepted.
        (found.by_row).retain(|_, verdict| !matches!(verdict, ExportVerdict::Failed { .. }));
        for (id, line) in self.unclear {
            (found.by_row.entry(id)).or_insert(ExportVerdict::Unclear { line });
        }
        let ids = self.log.other_keys.iter().map(|it| notification_of(it.1));
        (found.others).extend(ids.filter_map(|id| Some((id, *self.others.phases.get(&id)?))));
        found.listed.clone_from(&self.others.listed);
    }
}
