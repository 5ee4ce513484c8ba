//! The balance of each channel: every message that is open, or ended within the last day, is in exactly one class.
//!
//! The counts have these limits:
//!
//! - The counts of final messages come from the statistics, which are seconds behind.
//! - The counts of waiting messages stop at 10,000 in the ledger, and omit what a worker has fetched from RabbitMQ but
//!   not yet stored.
//! - In a strict stream, one late message holds up its successors. So once any message of the channel has waited too
//!   long, every message that is waiting for its predecessor counts as waiting too long.
//! - The lost messages of a removed channel no longer appear in the balance. `nuncio stats` still counts them.

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::StatusSnapshot;
use crate::findings::HealthFinding;
use crate::findings::backlog::overdue::IN_QUEUE;
use crate::overdue::OverdueCause;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode::{self, InDoubt, NoWorker, Overdue, ResolverStalled};
use nuncio_domain::health::balance::{ChannelOutcomes, FinalClass};
use nuncio_domain::stats::{Count, Totals};
use nuncio_ledger::traffic::channel_stats::{ChannelCounts, MAX_COUNTED};
use nuncio_ledger::traffic::intake_refusals::ChannelRefusals;

/// The messages of one channel, by class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Balance {
    /// `None` for rows in outboxes, and for quarantined messages that belong to no channel.
    pub channel: Option<String>,
    /// The start of the period in which the final ones ended.
    pub since: DateTime<Utc>,
    /// The final ones are counted up to this time. `None` if statistics are not collected.
    pub counted_until: Option<DateTime<Utc>>,
    pub sent: u64,
    pub stopped: u64,
    pub waiting_on_time: u64,
    pub waiting_too_long: u64,
    pub lost: u64,
    /// Refused over HTTP or SMTP. They were never accepted, and so are in no class.
    pub refused_at_intake: u64,
    /// More may wait: counting stopped at its limit, or RabbitMQ could not be queried.
    pub waiting_is_partial: bool,
    #[serde(skip)]
    pub late: LateWaits,
    /// The channel's statistics for the same period.
    #[serde(skip)]
    pub totals: Totals,
}

/// Which messages wait too long, besides those that always do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LateWaits {
    /// Why due notifications do.
    pub due: Option<OverdueCause>,
    pub in_doubt: bool,
    /// Even those that came due less than 15 minutes ago.
    pub retries: bool,
    pub in_line: bool,
    pub outside: OutsideLedger,
}

/// The messages that wait too long, and have no notification yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct OutsideLedger {
    pub in_queue: u64,
    pub dead_letters: u64,
    pub quarantined: u64,
    pub in_outbox: u64,
}

impl OutsideLedger {
    pub const fn total(self) -> u64 {
        self.in_queue + self.dead_letters + self.quarantined + self.in_outbox
    }
}

impl Balance {
    /// Whether the channel is known to have had no messages.
    pub fn is_empty(&self) -> bool {
        let waiting = self.waiting_on_time + self.waiting_too_long;
        let ended = self.sent + self.stopped + self.lost + self.refused_at_intake;
        waiting + ended == 0 && self.counted_until.is_some() && !self.waiting_is_partial
    }

    /// The counts that the console's overview and the metrics show. A count is `None` if it is unknown, because there
    /// are no statistics or no receipts.
    pub fn counts(&self) -> [(Count, Option<u64>); 11] {
        let totals = &self.totals;
        let ended = |count: u64| self.counted_until.map(|_| count);
        let has_receipts = totals.sent == 0 || totals.without_receipt < totals.sent;
        let reported = |count: Count| ended(count.of(totals)).filter(|_| has_receipts);
        [
            (Count::Sent, ended(self.sent)),
            (Count::Delivered, reported(Count::Delivered)),
            (Count::NotDelivered, reported(Count::NotDelivered)),
            (Count::Waiting, Some(self.waiting_on_time)),
            (Count::WaitingTooLong, Some(self.waiting_too_long)),
            (Count::Stopped, ended(self.stopped)),
            (Count::Lost, ended(self.lost)),
            (Count::RefusedAtIntake, Some(self.refused_at_intake)),
            (Count::Spam, reported(Count::Spam)),
            (Count::Resent, ended(totals.resent)),
            (Count::SentTwice, ended(totals.sent_twice)),
        ]
    }

    /// Returns how many of them wait too long.
    fn add_waiting(&mut self, count: u64, is_late: bool) -> u64 {
        let late = if is_late { count } else { 0 };
        self.waiting_too_long += late;
        self.waiting_on_time += count - late;
        late
    }
}

impl StatusSnapshot {
    /// The balances, if the sections `Channels` and `Health` were loaded. What one of the `findings` reports has waited
    /// too long, so the two cannot disagree.
    pub fn balances(&self, names: &ConfiguredNames, findings: &[HealthFinding]) -> Vec<Balance> {
        let empty = Balance {
            since: self.health.day_start,
            counted_until: self.health.counted_until,
            ..Balance::default()
        };
        let channels = self.channels.iter().zip(&self.health.outcomes);
        let mut all: Vec<_> = channels
            .map(|(counts, outcomes)| self.balance(names, findings, counts, outcomes, &empty))
            .collect();
        let mut rest = empty.clone();
        for outbox in &self.health.outboxes {
            let is_late = (findings.iter()).any(|one| one.outbox.as_ref() == Some(&outbox.name));
            rest.late.outside.in_outbox +=
                rest.add_waiting(outbox.waiting().map_or(0, |rows| rows.count), is_late);
        }
        for held in &self.quarantined {
            let channel = names.reader_of(&held.queue);
            let balance = all.iter_mut().find(|one| one.channel.as_ref() == channel);
            let balance = balance.unwrap_or(&mut rest);
            balance.late.outside.quarantined +=
                balance.add_waiting(held.count.unsigned_abs(), true);
        }
        all.extend((rest != empty).then_some(rest));
        all
    }

    fn balance(
        &self,
        names: &ConfiguredNames,
        findings: &[HealthFinding],
        counts: &ChannelCounts,
        outcomes: &ChannelOutcomes,
        empty: &Balance,
    ) -> Balance {
        let channel = &counts.channel;
        let own = || (findings.iter()).filter(|one| one.channel.as_ref() == Some(channel));
        let has = |code: FindingCode| own().any(|one| one.code == code);
        let hold = self
            .hold(names, channel)
            .or(has(NoWorker).then_some(OverdueCause::NoWorker));
        let is_overdue =
            |cause| own().any(|one| one.code == Overdue && one.cause.as_deref() == cause);
        let largest = counts.waiting.max(counts.later).max(counts.in_line);
        let mut balance = Balance {
            channel: Some(channel.clone()),
            sent: outcomes.count(FinalClass::Sent),
            stopped: outcomes.count(FinalClass::Stopped),
            lost: outcomes.count(FinalClass::Lost),
            refused_at_intake: (self.health.intake_refusals.iter())
                .find(|one| one.channel == *channel)
                .map_or(0, ChannelRefusals::refused),
            waiting_is_partial: largest > MAX_COUNTED || self.queues.error.is_some(),
            totals: outcomes.totals.clone(),
            ..empty.clone()
        };
        let unrenderable = own().filter(|one| one.code == FindingCode::Unrenderable);
        let unrenderable: u64 = unrenderable.map(|one| one.count).sum();
        let is_unavailable = hold == Some(OverdueCause::ProviderUnavailable);
        balance.late = LateWaits {
            due: hold.or(is_overdue(None).then_some(OverdueCause::Backlog)),
            in_doubt: is_unavailable || has(InDoubt) || has(ResolverStalled),
            retries: is_unavailable || has(FindingCode::ChannelFailing),
            ..LateWaits::default()
        };
        let late_retries = if balance.late.retries {
            // Only these include requests that never reached the provider.
            let failed = self.health.failed_requests.iter();
            let own = failed.filter(|it| it.channel == *channel);
            own.map(|it| it.retrying)
                .fold(counts.awaiting_retry, i64::max)
        } else {
            0
        };
        // The two may overlap, which errs towards waiting too long.
        let reported = counts.retrying.max(late_retries) + unrenderable.cast_signed();
        let retrying = (counts.retrying).max(counts.later.min(reported));
        for (count, is_late) in [
            (counts.in_flight, false),
            ((counts.later - retrying).max(0), false),
            (retrying, true),
            (counts.waiting, balance.late.due.is_some()),
            (counts.in_doubt, balance.late.in_doubt),
            (counts.parked, true),
        ] {
            balance.add_waiting(count.unsigned_abs(), is_late);
        }
        // They wait for the heads of their streams.
        balance.late.in_line = balance.waiting_too_long > 0;
        balance.add_waiting(counts.in_line.unsigned_abs(), balance.late.in_line);
        if let Some(queues) = self.queues.get(channel) {
            let is_late = hold.is_some() || is_overdue(Some(IN_QUEUE));
            balance.late.outside.in_queue =
                balance.add_waiting(queues.own.messages.into(), is_late);
            match &queues.dead {
                Some(dead) => {
                    balance.late.outside.dead_letters =
                        balance.add_waiting(dead.messages.into(), true)
                }
                None => balance.waiting_is_partial = true,
            }
        }
        balance
    }

    /// Whether a pause, an outage or a budget stops the channel. Each has a finding that says what waits.
    pub(crate) fn is_held(&self, names: &ConfiguredNames, channel: &str) -> bool {
        self.hold(names, channel).is_some()
    }

    fn hold(&self, names: &ConfiguredNames, channel: &str) -> Option<OverdueCause> {
        if !self.outages.is_stopped(names, channel) {
            return self
                .health
                .exhausted_budget(channel)
                .map(|_| OverdueCause::Budget);
        }
        let pause = self
            .outages
            .stop_of(names, channel)
            .and_then(|stop| stop.pause);
        Some(pause.map_or(OverdueCause::ProviderUnavailable, |_| OverdueCause::Paused))
    }
}
