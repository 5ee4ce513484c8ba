//! The result of comparing a provider's whole log with the ledger.

use std::collections::BTreeMap;
use std::fmt;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::export_summary::ExportSummary;
use super::matching::Period;

/// The report of one run for one provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reconciliation {
    /// The provider's name in the configuration.
    pub provider: String,
    /// Whether the records came from an export instead of the provider's API.
    pub from_file: bool,
    /// What became of the export's lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub export: Option<ExportSummary>,
    /// The start of the period.
    pub since: DateTime<Utc>,
    /// The end of the period, exclusive.
    pub until: DateTime<Utc>,
    /// When the run ended.
    pub finished_at: DateTime<Utc>,
    /// The provider's `reconcile_every`, if it has one. A result much older than this is stale.
    pub every_seconds: Option<u64>,
    /// No notification was changed.
    pub dry_run: bool,
    /// It continued an interrupted run, and has that run's period.
    pub resumed: bool,
    pub status: ReconciliationStatus,
    /// Exact counts, also of findings that were omitted.
    pub counts: ReconciliationCounts,
    /// What could not be compared. Empty if the comparison is complete.
    pub not_compared: Vec<Limitation>,
    /// Sorted by channel and country.
    pub totals: Vec<ReconciliationTotal>,
    /// Findings beyond the limit of their kind, which are counted but not listed.
    pub findings_omitted: u64,
    /// What a later run must compare to clear the discrepancies. Broken guarantees do not count: no run clears them.
    #[serde(skip)]
    pub discrepancy_period: Option<Period>,
    /// The end of an earlier run that had found all of its broken guarantees. The ledger adds it to the stored report.
    #[serde(default, skip_serializing)]
    pub contradicted_since: Option<DateTime<Utc>>,
}

impl Reconciliation {
    /// Why it is incomplete. Messages that are too recent for the log are routine: the next run compares them.
    #[must_use]
    pub fn limitation(&self) -> Option<&Limitation> {
        self.not_compared
            .iter()
            .find(|one| one.reason != LimitationReason::SettleTime)
    }
}

/// The summary of a run, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReconciliationStatus {
    /// Everything was compared, and there is no discrepancy.
    Matches,
    /// There is no discrepancy in what could be compared.
    #[default]
    Incomplete,
    /// There are discrepancies. The comparison may be incomplete too.
    Discrepancies,
}

/// The counts of a run. Several records with one provider id are one message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReconciliationCounts {
    pub log_messages: u64,
    /// Notifications that the ledger has as sent through this provider, including those just settled.
    pub ledger_messages: u64,
    /// Those of them that are in the log.
    pub matched: u64,
    /// Notifications that the log proved sent.
    pub settled: u64,
    /// Notifications in doubt that were closed as unconfirmed, because the log shows a refusal that forbids a resend.
    pub refused: u64,
    /// Delivery states that no receipt had brought.
    pub deliveries: u64,
    /// Suppressions that those added. Always 0 in a dry run.
    pub suppressions: u64,
    /// Inbound texts that opt out or in, whether or not they were known.
    pub keywords: u64,
    /// Such texts that were not applied, because their number is not known to be ours.
    pub skipped_keywords: u64,
    /// Notifications that are in doubt and not in the log. A listing does not prove absence.
    pub in_doubt: u64,
    /// Notifications that are `sent` and not in the log.
    pub missing: u64,
    /// Notifications that are recorded as certainly not sent, and are in the log.
    pub contradicted: u64,
    /// Messages beyond the first of each notification, whether or not the ledger counted them.
    pub extra_copies: u64,
    /// Those of them that the ledger did not count.
    pub uncounted_copies: u64,
    /// Uncounted copies of notifications that were resent because a lookup did not find them.
    pub resent_on_absence: u64,
    /// Messages of a notification that no other count has: a send before a resend that has not gone out, a refused
    /// attempt, or a request in flight.
    pub other_attempts: u64,
    /// Messages that belong to no notification.
    pub only_in_log: u64,
    /// Messages of another configured provider that uses the same account.
    pub other_provider: u64,
    /// Messages of the provider's `other_senders` and `shared_senders`.
    pub other_senders: u64,
    /// Messages of `nuncio check --send-to`.
    pub test_messages: u64,
    /// Notifications for which the log has more SMS segments than their text needs.
    pub extra_segments: u64,
}

impl ReconciliationCounts {
    /// The sum of everything that an operator should investigate.
    #[must_use]
    pub const fn discrepancies(&self) -> u64 {
        self.missing
            + self.contradicted
            + self.uncounted_copies
            + self.only_in_log
            + self.extra_segments
    }

    /// The count of one kind of finding.
    #[must_use]
    pub const fn of(&self, kind: FindingKind) -> u64 {
        match kind {
            FindingKind::Contradicted => self.contradicted,
            FindingKind::UncountedCopies => self.uncounted_copies,
            FindingKind::Missing => self.missing,
            FindingKind::OnlyInLog => self.only_in_log,
            FindingKind::ExtraSegments => self.extra_segments,
            FindingKind::Settled => self.settled,
        }
    }
}

/// Something that could not be compared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limitation {
    pub reason: LimitationReason,
    /// The messages that are known to be affected. There may be more.
    pub messages: u64,
    /// The cause and its remedy, as a sentence.
    pub detail: String,
}

/// Why something could not be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitationReason {
    /// The provider's log cannot be listed.
    NoListing,
    /// The listing ended with an error.
    ListingFailed,
    /// The provider withheld records.
    Truncated,
    /// Records could not be parsed.
    Unreadable,
    /// The period starts before the log's retention.
    LogRetention,
    /// The period starts before the ledger's retention.
    LedgerRetention,
    /// A restore may have lost the rows, or a change of provider.
    LedgerGap,
    /// Messages are in flight, or too recent to be in the log.
    SettleTime,
    /// Requests were made outside the time that the listing or export covers.
    NotCovered,
    /// Messages have no known key or id, and no unique match by recipient and time.
    Ambiguous,
}

/// Ledger beside log, for one channel and country.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReconciliationTotal {
    /// `None` for messages that match no notification.
    pub channel: Option<String>,
    /// The ISO 3166 code. `None` for email, and if it is unknown.
    pub country: Option<String>,
    /// Sent notifications.
    pub ledger_messages: u64,
    /// Their SMS segments, computed from the text.
    pub ledger_segments: u64,
    pub log_messages: u64,
    /// Their SMS segments. `None` if the log has none.
    pub log_segments: Option<u64>,
    /// The segments that the log has beyond the ledger's, summed over the notifications that have more.
    pub segments_over: u64,
    /// The same for those that have fewer, as after the provider has replaced characters.
    pub segments_under: u64,
    /// Their cost by currency, in millionths.
    pub cost_micros: BTreeMap<String, i64>,
    /// The messages in the log that have a price.
    pub priced_messages: u64,
}

/// One notification, or one group of messages that are only in the log. It has no recipient or content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: FindingKind,
    /// When it was sent. For a group, the start of its hour.
    pub at: DateTime<Utc>,
    pub notification_id: Option<Uuid>,
    pub channel: Option<String>,
    /// Its key. Never stored with the finding, because a key may name its recipient.
    pub key: Option<String>,
    /// Its phase before the run.
    pub phase: Option<String>,
    /// The sender of a group.
    pub sender: Option<String>,
    /// The recipients' country.
    pub country: Option<String>,
    /// Messages in the log. For [`FindingKind::ExtraSegments`], this and `expected` count segments.
    pub messages: u64,
    /// Messages that the ledger accounts for.
    pub expected: u64,
    /// The provider's ids, or the first few of many.
    pub provider_ids: Vec<String>,
    /// It was resent because a lookup did not find it.
    #[serde(default)]
    pub resent_on_absence: bool,
}

/// The kinds of findings, most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// Recorded as certainly not sent, and in the log.
    Contradicted,
    /// More copies than the ledger counted.
    UncountedCopies,
    /// `sent`, and not in the log.
    Missing,
    /// Messages of one sender, country and hour that belong to no notification.
    OnlyInLog,
    /// More SMS segments in the log than its text needs.
    ExtraSegments,
    /// In doubt, and proved sent by the log. Not a discrepancy.
    Settled,
}

impl FindingKind {
    /// Every kind, in order.
    pub const ALL: [Self; 6] = [
        Self::Contradicted,
        Self::UncountedCopies,
        Self::Missing,
        Self::OnlyInLog,
        Self::ExtraSegments,
        Self::Settled,
    ];

    /// The name in JSON and in the ledger.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Contradicted => "contradicted",
            Self::UncountedCopies => "uncounted_copies",
            Self::Missing => "missing",
            Self::OnlyInLog => "only_in_log",
            Self::ExtraSegments => "extra_segments",
            Self::Settled => "settled",
        }
    }

    /// What an operator should do about it. `None` if it is no discrepancy.
    #[must_use]
    pub const fn next_step(self, counts: &ReconciliationCounts) -> Option<&'static str> {
        Some(match self {
            Self::Contradicted => {
                "Do not resend these. Correct the response rule that treated them as refused, or report the bug. After a \
                 restore, first check whether an operator resent them in the gap."
            }
            Self::UncountedCopies if counts.resent_on_absence > 0 => {
                "nuncio resent messages that the log did not show yet: raise the provider's `settle`, or set \
                 `trust_absence = \"never\"`. Where the history has no such resend, disable retries in any proxy."
            }
            Self::UncountedCopies => {
                "Disable retries in any proxy before the provider, or give the provider these ids. After a restore, first \
                 check whether an operator resent them in the gap, and do not resend them again."
            }
            Self::Missing => {
                "Check that this is the right account's log, then ask the provider about these ids."
            }
            Self::OnlyInLog => {
                "Add senders of other applications to the provider's `other_senders`, or to `shared_senders` if nuncio \
                 uses them too. Otherwise rotate the key now."
            }
            Self::ExtraSegments => {
                "Check whether the provider adds text or changes the encoding, and compare its bill."
            }
            Self::Settled => return None,
        })
    }
}

/// The label for operators.
impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Contradicted => "Recorded as not sent, but in the log",
            Self::UncountedCopies => "Copies that the ledger did not count",
            Self::Missing => "Sent, but not in the log",
            Self::OnlyInLog => "Only in the log",
            Self::ExtraSegments => "More segments in the log",
            Self::Settled => "Settled as sent",
        })
    }
}
