//! What the ledger knows about the messages of a file, and whose opt-outs the file reports. Pure.
//!
//! An opt-out from a failed line is dated by the line's time, so it does not undo a later START.

use std::collections::{BTreeMap, HashMap, HashSet};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::{ExportLine, ProofFile};
use nuncio_domain::evidence::matching::identify;
use nuncio_domain::phase::Phase;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::reconcile::test_messages::TestMessageIds;
use nuncio_ledger::restore::report::RecordedGap;
use nuncio_output::rich_text::RichText;

/// What the ledger and the configuration know about a file's period.
#[derive(Default)]
pub struct LedgerContext {
    /// The provider that the file is from.
    pub provider: String,
    /// The keys of its configured senders.
    pub own_senders: HashSet<String>,
    /// The keys of the senders on lines with a known id.
    pub matched_senders: HashSet<String>,
    /// The senders of other applications on its account.
    pub other_senders: Vec<String>,
    /// The phases of the notifications that lines name.
    pub phases: HashMap<Uuid, Phase>,
    /// Notifications by provider id.
    pub by_provider_id: HashMap<String, Uuid>,
    /// What was requested at about the same time.
    pub sent: Vec<RequestedNotification>,
    /// The gaps that may have lost something.
    pub gaps: Vec<RecordedGap>,
    pub test_messages: Vec<TestMessageIds>,
    /// The notifications whose queue ids are in a relay's log.
    pub listed: HashSet<Uuid>,
    /// Why those do not show that the relay keeps Message-IDs.
    pub message_id_problem: Option<RichText>,
}

impl LedgerContext {
    /// The notifications that lines name, and that may have been requeued or closed while in doubt.
    pub fn open_ids(&self) -> impl Iterator<Item = Uuid> {
        let open = self.phases.iter();
        open.filter(|(_, phase)| matches!(phase, Phase::Queued | Phase::Unconfirmed))
            .map(|(id, _)| *id)
    }

    /// The notification that has one of a line's ids.
    pub fn owner_by_id(&self, line: &ExportLine) -> Option<Uuid> {
        let mut ids = line.ids.iter();
        ids.find_map(|id| self.by_provider_id.get(id)).copied()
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

impl ProofFile {
    /// The numbers of the lines that report an opt-out. Each has the notification that it names, or else those that may
    /// have been sent to its recipient at its time. An opt-out concerns the recipient, whatever the text.
    pub fn opt_outs(&self, others: &LedgerContext) -> BTreeMap<u64, Vec<Uuid>> {
        let exists = |id: &Uuid| others.phases.contains_key(id);
        let mut owners = BTreeMap::new();
        let mut unnamed: HashMap<&str, Vec<_>> = HashMap::new();
        let is_opt_out = |line: &&ExportLine| line.failure.as_ref().is_some_and(|it| it.opted_out);
        for line in self.lines.iter().filter(is_opt_out) {
            let named = identify(line.key, exists, || others.owner_by_id(line));
            owners.insert(line.number, Vec::from_iter(named));
            if let (None, None, Some(to), Some(at)) = (named, line.key, &line.to, line.at) {
                unnamed.entry(to).or_default().push((line.number, at));
            }
        }
        for sent in &others.sent {
            let (first, last) = sent.between;
            let times = first - self.tolerance..=last + self.late_tolerance() + self.queue_wait;
            for (line, at) in unnamed.get(&*sent.to).into_iter().flatten() {
                if times.contains(at) {
                    owners.entry(*line).or_default().push(sent.id);
                }
            }
        }
        owners
    }
}

/// The period in which a row's requests can have been made.
pub fn request_period(row: &Row) -> (DateTime<Utc>, DateTime<Utc>) {
    let first = row.first_request_at.unwrap_or(row.accepted_at);
    (first, row.last_request_at.unwrap_or(row.now).max(first))
}
