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

use super::{ExportLine, LedgerContext, Period, ProofFile, ProofOptions, normalize_recipient};
use crate::postfix::{PostfixLog, RelayRecord};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::message::identity::notification_of;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::RichText;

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
    ) -> Result<Self, RichText> {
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
                // An accepted email counts as sent, whatever became of it. A rejection without a status is undecided.
                let rejection = record.delivery.filter(|_| record.rejected);
                let record = LogRecord {
                    provider_id: Some(id),
                    reference: key,
                    to,
                    text: record.text,
                    at: record.at,
                    rejected: record.rejected,
                    delivery: rejection.map(|_| Delivery::Undelivered),
                    ..LogRecord::default()
                };
                lines.push(ExportLine::new(line, record));
            }
        }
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
        self.lines.extend(keys.map(|(line, key)| ExportLine {
            key: Some(key),
            at: None,
            ..ExportLine::new(line, LogRecord::default())
        }));
        self.lines.sort_by_key(|line| line.number);
    }
}
