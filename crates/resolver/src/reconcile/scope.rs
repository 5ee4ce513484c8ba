//! What a run's records cover, and so whether an absence on either side means anything. Pure.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

use nuncio_domain::evidence::matching::Period;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::evidence::reconciliation::LimitationReason;
use nuncio_domain::recipient::mailbox;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedRecord};
use nuncio_ledger::reconcile::test_messages::TestMessageIds;

/// How far the listing extends beyond the period, so that a message at its edge is found despite clock skew, retries
/// and the provider's own queue.
pub const LISTING_MARGIN: TimeDelta = TimeDelta::minutes(10);

#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    pub(super) provider: String,
    /// Notifications count by their last request, and other messages by their own time.
    pub(super) period: Range<DateTime<Utc>>,
    /// The log was read for all requests in this period.
    pub(super) covered: Period,
    /// How long before and after its request a record may be dated.
    pub(super) tolerance: (TimeDelta, TimeDelta),
    /// How much later still, if an export has the times of leaving the provider's queue.
    pub(super) queue_wait: TimeDelta,
    /// Later requests may not be in the log yet.
    pub(super) settled_before: DateTime<Utc>,
    /// The log has dropped earlier records.
    pub(super) retained_from: Option<DateTime<Utc>>,
    /// The ledger may have dropped earlier rows.
    pub(super) pruned_before: Option<DateTime<Utc>>,
    /// Periods whose rows a restore may have lost.
    pub(super) gaps: Vec<Period>,
    /// An export's "failed" may mean that the provider refused the request.
    pub(super) from_file: bool,
    /// An operator has chosen this evidence for a decision.
    pub(super) is_chosen: bool,
    /// The records are those of a lookup, and not of a listing.
    pub(super) is_lookup: bool,
    /// The file is a relay's log. Its records have a Message-ID as their text, and ids that the relay reuses.
    pub(super) is_relay_log: bool,
    /// The addresses to which the relay has delivered since their last hard bounce.
    pub(super) recovered: HashSet<String>,
    /// The adapter has marked the refusals among the export's failures, as it does in a listing.
    pub(super) knows_refusals: bool,
    /// The records of nuncio's messages have the send key, so a similar record without it proves nothing.
    pub(super) has_references: bool,
    pub(super) unreadable: u64,
    pub(super) truncated: bool,
    /// Why the listing ended early.
    pub(super) failure: Option<String>,
    /// Why an export covers less than the period.
    pub(super) uncovered: Option<String>,
    /// The configured senders, as [`mailbox::sender_key`] has them.
    pub(super) own_senders: HashSet<String>,
    /// Likewise, the senders of the records that name a notification.
    pub(super) matched_senders: HashSet<String>,
    /// The senders of other applications on the account.
    pub(super) other_senders: Vec<String>,
    /// The senders that both nuncio and another application use.
    pub(super) shared_senders: Vec<String>,
    /// Two of the log's senders, if they are known. One page may have fewer than the log.
    pub(super) logged_senders: Vec<String>,
    pub(super) test_messages: Vec<TestMessageIds>,
}

impl Scope {
    /// Whether a record with this status may be that of a request that sent nothing.
    pub(super) fn may_be_refusal(&self, delivery: Option<Delivery>) -> bool {
        self.from_file && !self.knows_refusals && delivery == Some(Delivery::Undelivered)
    }

    /// The time by which a notification belongs to a period: that of its last request to this provider, or else to any.
    pub(super) fn sent_at(&self, row: &ComparedRow) -> DateTime<Utc> {
        let last = row
            .requests_at(&self.provider)
            .pop()
            .and_then(|it| it.ended_at);
        last.or(row.last_request_at).unwrap_or(row.accepted_at)
    }

    /// Why the log may lack a sent notification. `None` if it should be there.
    pub(super) fn excuse_for_row(&self, row: &ComparedRow) -> Option<LimitationReason> {
        let (first, last) = if row.is_answered && row.sends <= 1 {
            (self.sent_at(row), self.sent_at(row))
        } else {
            row.request_period()
        };
        let is_dropped = |retained: DateTime<Utc>| first - self.tolerance.0 < retained;
        if self.failure.is_some() {
            Some(LimitationReason::ListingFailed)
        } else if self.truncated {
            Some(LimitationReason::Truncated)
        } else if self.retained_from.is_some_and(is_dropped) {
            Some(LimitationReason::LogRetention)
        } else if last >= self.settled_before {
            Some(LimitationReason::SettleTime)
        } else if first < self.covered.0 || last > self.covered.1 {
            Some(LimitationReason::NotCovered)
        } else if self.is_relay_log && self.unreadable > 0 {
            Some(LimitationReason::Unreadable)
        } else {
            None
        }
    }

    /// Whether the records of its requests include one that a gap only assumes.
    pub(super) fn has_assumed_request(&self, row: &ComparedRow) -> bool {
        let mut starts = self.gaps.iter().map(|gap| gap.0);
        starts.any(|start| row.requests.iter().any(|it| it.spans(start)))
    }

    /// Whether a record of this time is from a gap. One from just before it is not, although clocks differ.
    pub(super) fn is_in_gap(&self, at: DateTime<Utc>) -> bool {
        let contains = |(start, end): &Period| (*start..=*end + self.tolerance.1).contains(&at);
        self.gaps.iter().any(contains)
    }

    /// Why the ledger may lack a message of this time. `None` if it should be there.
    pub(super) fn excuse_for_record(&self, at: DateTime<Utc>) -> Option<LimitationReason> {
        let (early, late) = self.tolerance;
        let is_in = |(start, end): &Period| (*start - early..=*end + late).contains(&at);
        if self.pruned_before.is_some_and(|horizon| at < horizon) {
            Some(LimitationReason::LedgerRetention)
        } else if self.gaps.iter().any(is_in) {
            Some(LimitationReason::LedgerGap)
        } else {
            None
        }
    }

    /// Whether the record's sender is declared as another application's. A relay serves others without a declaration.
    pub(super) fn has_other_sender(&self, record: &StagedRecord) -> bool {
        let sender = record.sender.as_deref();
        (self.is_relay_log && record.reference.is_none())
            || sender.is_some_and(|sender| mailbox::has_sender(&self.other_senders, sender))
    }

    /// Whether another application may have sent it under a sender of ours. Unlike with another sender, so may nuncio.
    pub(super) fn has_shared_sender(&self, record: &StagedRecord) -> bool {
        let sender = record
            .sender
            .as_deref()
            .filter(|_| record.reference.is_none());
        sender.is_some_and(|sender| mailbox::has_sender(&self.shared_senders, sender))
    }

    /// Whether the record has a send key, one of our senders, or no sender.
    pub(super) fn has_own_sender(&self, record: &StagedRecord) -> bool {
        let is_own = |sender| {
            let key = mailbox::sender_key(sender);
            self.own_senders.contains(&key) || self.matched_senders.contains(&key)
        };
        record.reference.is_some() || record.sender.as_deref().is_none_or(is_own)
    }

    /// Whether every record of the period was read.
    pub(super) const fn is_whole(&self) -> bool {
        !self.truncated && self.failure.is_none() && self.unreadable == 0
    }

    pub(super) fn is_test_message(&self, record: &StagedRecord) -> bool {
        self.test_messages.iter().any(|test| {
            record.reference == Some(test.send_key)
                || (test.provider_id.is_some() && record.provider_id == test.provider_id)
        })
    }

    /// How much longer the log may lack what was sent in a gap of the period. No row stands for a resend that a gap has
    /// lost, so only the time shows this.
    pub(super) fn time_until_gaps_settle(&self) -> Option<TimeDelta> {
        let Range { start, end } = self.period;
        let in_period = self.gaps.iter().filter(|gap| gap.0 < end && start < gap.1);
        let last_send = in_period.map(|gap| gap.1).max()?;
        (last_send.min(end) > self.settled_before).then(|| last_send - self.settled_before)
    }

    /// The limitations that apply even if no message is known to be affected.
    pub(super) fn limitations(&self) -> impl Iterator<Item = LimitationReason> {
        let cuts_period = |at: Option<DateTime<Utc>>| at.is_some_and(|at| at > self.period.start);
        let all = [
            (self.failure.is_some(), LimitationReason::ListingFailed),
            (self.truncated, LimitationReason::Truncated),
            (self.uncovered.is_some(), LimitationReason::NotCovered),
            (self.unreadable > 0, LimitationReason::Unreadable),
            (
                self.time_until_gaps_settle().is_some(),
                LimitationReason::SettleTime,
            ),
            (
                cuts_period(self.retained_from),
                LimitationReason::LogRetention,
            ),
            (
                cuts_period(self.pruned_before),
                LimitationReason::LedgerRetention,
            ),
        ];
        all.into_iter()
            .filter_map(|(applies, reason)| applies.then_some(reason))
    }
}

/// `duration` before `time`, but not before 1970.
pub(super) fn before(time: DateTime<Utc>, duration: Duration) -> DateTime<Utc> {
    let delta = TimeDelta::from_std(duration).ok();
    let earlier = delta.and_then(|delta| time.checked_sub_signed(delta));
    earlier.unwrap_or_default().max(DateTime::UNIX_EPOCH)
}
