//! After a restore or a failover, compares the rows that may have been sent in the gap with the providers' logs.
//!
//! A gap counts as one request in doubt at each of a channel's providers. Each log is listed by a [`ListingSchedule`], even
//! if no row is in doubt: a listing also finds [the messages that the ledger has lost](nuncio_ledger::restore::arrivals),
//! and the resends that it has lost.
//!
//! | the logs | at-least-once | at-most-once |
//! |---|---|---|
//! | one has the row | sent, by that provider | the same |
//! | all lack it | resent by its deadline, and a scheduled row is counted once the logs have settled | parked when it is due |
//! | prove nothing | resent by its deadline | parked when it is due |
//!
//! A record counts if it has the send key, a known message id, or the exact text of an SMS at a time when the notification
//! was due. A receipt counts too.
//!
//! A resend at its deadline waits for the listing that is due, for at most `resolve_within`. A notification that would
//! expire first does not wait. [`resolve`] neither parks nor closes a row before the logs have settled. If the notification
//! is cancelled or expires, it ends as `unconfirmed`.
//!
//! nuncio looks a row up only if the listings do not cover it, or to confirm a candidate by its send key.
//!
//! [`resolve`]: nuncio_domain::evidence::resolve::resolve

use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use futures_util::future::join_all;

use super::reconcile::{Absences, GapListing, LISTING_MARGIN, ReconcileError};
use super::{Resolver, ResolverReport};
use nuncio_config::{Channel, ChannelSettings};
use nuncio_domain::evidence::absence_hold::{HoldReason, RETRY_PERIOD};
use nuncio_domain::evidence::absent_resend::settle_time;
use nuncio_domain::evidence::gap::ListingSchedule;
use nuncio_domain::evidence::resolve::{Case, Verdict};
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::phase::Phase;
use nuncio_ledger::restore::doubts::{GapDoubt, GapSelection, MAX_COMPARED};
use nuncio_ledger::restore::listings::{EndedListing, RecentGaps};
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Provider;
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::interval;
use nuncio_telemetry::metrics;

/// The longest wait for one page of a log, with its retries. Rows wait for the listing, so a log that hangs must fail.
const MAX_PAGE_TIME: Duration = Duration::from_mins(2);

/// A search of a gap's queued rows that takes longer than this is followed by a rest, as with a million scheduled rows.
const SLOW_SEARCH: Duration = Duration::from_secs(1);

/// The rest is this many times as long as the search, for each channel. Rows that come due meanwhile do not wait for it.
const REST_FACTOR: u32 = 20;

const RESENT_WHEN_DUE: &str =
    "no provider's log has it from the gap, so it is sent when it is due: a possible duplicate";

/// The logs that the resolver lists for a channel.
struct ChannelLogs<'c> {
    providers: Vec<&'c Provider>,
    /// How long after a gap the slowest may still change.
    settle: Duration,
    resend_within: Option<Duration>,
    is_paid: bool,
}

impl<'c> ChannelLogs<'c> {
    /// `None` if it lists none.
    fn of(channel: &'c Channel) -> Option<Self> {
        let listed = channel.providers.iter();
        let providers = Vec::from_iter(listed.filter(|it| it.is_listed_after_gap()));
        let settle = |it: &&Provider| settle_time(&it.adapter.capability(), it.listing_settle);
        Some(Self {
            settle: providers.iter().map(settle).max()?,
            resend_within: channel
                .resends
                .within
                .filter(|_| channel.allows_duplicates()),
            is_paid: providers.iter().any(|it| it.is_listing_paid),
            providers,
        })
    }

    /// For requests that `ended_at` this time.
    fn schedule(&self, noticed_at: DateTime<Utc>, ended_at: DateTime<Utc>) -> ListingSchedule {
        ListingSchedule {
            noticed_at,
            resend_within: self.resend_within,
            settles_at: ended_at + self.settle,
            is_paid: self.is_paid,
        }
    }

    /// `None` if an operator has confirmed that the row's gaps lost nothing.
    fn schedule_of(&self, doubt: &GapDoubt) -> Option<ListingSchedule> {
        Some(self.schedule(doubt.noticed_at?, doubt.period.1))
    }

    /// The earliest start of a current listing, if this free log is to be listed although no row needs it.
    fn due_from(&self, provider: &Provider, gaps: &RecentGaps) -> Option<DateTime<Utc>> {
        let schedule = ListingSchedule {
            is_paid: false,
            ..self.schedule(gaps.noticed_at, gaps.until)
        };
        let from = schedule.current_from(gaps.now)?;
        let has_just_failed = gaps.tried_at >= Some(from.max(gaps.now - interval(RETRY_PERIOD)));
        let is_due = gaps.listed_at < Some(from) && !has_just_failed;
        (provider.has_free_listing() && is_due).then_some(from)
    }
}

/// Whether a newer state of the row's stream may have been sent in the gap, and lost with it.
#[must_use]
pub fn may_be_outdated(doubt: &GapDoubt, channel: &ChannelSettings) -> bool {
    doubt.has_stream && channel.ordering == Some(Ordering::Latest)
}

/// Whether the channel still has each provider, account and stream that it had during the gaps of these rows.
#[nuncio_runtime::boxed]
pub async fn has_same_accounts(
    ledger: &Ledger,
    channel: &Channel,
    doubts: &[GapDoubt],
) -> Result<bool, LedgerError> {
    let Some(since) = doubts.iter().map(|it| it.period.0).min() else {
        return Ok(true);
    };
    let scopes = ledger.log_scopes_since(&channel.name, since).await?;
    Ok(scopes.iter().all(|(name, scope)| {
        let mut providers = channel.providers.iter();
        providers.any(|it| *it.name == **name && channel.log_scope(it) == *scope)
    }))
}

impl Resolver {
    /// Adds to the case of a row of a gap what the listings mean for it.
    pub(super) async fn apply_gap_listings(
        &self,
        case: &mut Case,
        row: &StaleRow,
        channel: &Channel,
    ) -> Result<(), LedgerError> {
        let Some(logs) = row.in_gap.then(|| ChannelLogs::of(channel)).flatten() else {
            return Ok(());
        };
        let doubt = self.ledger.gap_doubts(&[row.notification.id]).await?.pop();
        let schedule = doubt.as_ref().and_then(|it| logs.schedule_of(it));
        let Some((doubt, schedule)) = doubt.zip(schedule) else {
            return Ok(());
        };
        let (now, (first, last)) = (doubt.row.now, doubt.row.requests);
        case.awaits_logs = (doubt.checked_at < Some(schedule.settles_at))
            .then(|| (schedule.settles_at - now).to_std().unwrap_or_default());
        // Nobody has listed a log while no resolver was running.
        let waited = doubt.row.history.doubt_age.min(self.started.elapsed());
        let waits_until = now + channel.resolve_within.saturating_sub(waited);
        let is_current =
            doubt.checked_at.is_some() && doubt.checked_at >= schedule.current_from(now);
        case.awaits_listing =
            !is_current && now < waits_until && doubt.expires_at.is_none_or(|at| at > waits_until);
        let is_covered = logs.providers.iter().any(|it| *it.name == *row.provider)
            && first >= doubt.period.0 - LISTING_MARGIN
            && last <= doubt.period.1
            && case.possible_duplicates == 0;
        case.is_listed = is_covered && (case.awaits_listing || is_current) && !doubt.was_unlisted;
        Ok(())
    }

    /// Lists those of a channel's logs that are due, and compares its rows and its new messages with them.
    pub(super) async fn check_gap(
        &self,
        channel: &Channel,
        report: &Mutex<ResolverReport>,
    ) -> Result<(), LedgerError> {
        let Some(logs) = ChannelLogs::of(channel) else {
            return Ok(());
        };
        let mut doubts = self.due_gap_rows(channel, &logs).await?;
        let read_at = doubts.first().map(|it| it.row.now);
        let released = doubts.extract_if(.., |it| it.noticed_at.is_none());
        let released = Vec::from_iter(released.map(|it| it.row.id));
        let listings = logs
            .providers
            .iter()
            .map(|it| self.list_log(it, channel, &logs, &doubts));
        let mut listed = Vec::new();
        for result in join_all(Vec::from_iter(listings)).await {
            match result {
                Ok(log) => listed.extend(log),
                Err(ReconcileError::Ledger(error)) => return Err(error),
                Err(ReconcileError::TakenOver | ReconcileError::File(_)) => {}
            }
        }
        report.lock().settled_by_listing += listed.iter().map(|log| log.settled).sum::<u64>();
        self.check_arrivals(channel, &logs).await?;
        let Some(read_at) = read_at else {
            return Ok(());
        };
        self.ledger
            .record_gap_checks(&released, read_at, false)
            .await?;
        // Otherwise another process is comparing one of the logs.
        if !doubts.is_empty() && listed.len() == logs.providers.len() {
            self.decide_gap_rows(channel, logs.settle, doubts, &listed, read_at)
                .await?;
        }
        Ok(())
    }

    async fn due_gap_rows(
        &self,
        channel: &Channel,
        logs: &ChannelLogs<'_>,
    ) -> Result<Vec<GapDoubt>, LedgerError> {
        let started = Instant::now();
        let selection = GapSelection {
            channel: &channel.name,
            with_queued: self.gap_rests.lock().get(&channel.name) <= Some(&started),
            settle: logs.settle,
            resend_within: logs.resend_within,
            is_paid: logs.is_paid,
        };
        let ids = self.ledger.due_gap_rows(&selection).await?;
        if selection.with_queued && started.elapsed() > SLOW_SEARCH && ids.len() < MAX_COMPARED {
            let until = started + started.elapsed() * REST_FACTOR * self.channels.len() as u32;
            self.gap_rests.lock().insert(channel.name.clone(), until);
        }
        self.ledger.gap_doubts(&ids).await
    }

    /// Settles the rows that the log has. `None` if no listing is due, or if another process is comparing the log.
    async fn list_log(
        &self,
        provider: &Provider,
        channel: &Channel,
        logs: &ChannelLogs<'_>,
        doubts: &[GapDoubt],
    ) -> Result<Option<Absences>, ReconcileError> {
        let Some(log) = self.logs.get(&provider.name) else {
            return Ok(None); // Unreachable: every provider of a channel has one.
        };
        let _turn = log.gap_turn.lock().await;
        let recent = self.ledger.recent_gaps(&provider.name).await?;
        let for_rows = doubts
            .iter()
            .filter_map(|it| logs.schedule_of(it)?.current_from(it.row.now));
        let keep_from = for_rows
            .chain(recent.and_then(|it| logs.due_from(provider, &it)))
            .max();
        let listing = GapListing::of(doubts, |it| it.period, recent);
        let Some(mut listing) = listing.filter(|_| keep_from.is_some()) else {
            return Ok(None);
        };
        listing.keep_from = keep_from;
        listing.is_kept = self.may_keep_listing(provider);
        listing.page_time = MAX_PAGE_TIME.min(channel.resolve_within);
        let listed = self.reconciler.list_gap(provider, &listing).await?;
        if let Some((listed, gaps)) = listed.as_ref().zip(recent)
            && gaps.listed_at < Some(listed.listed_at)
        {
            self.ledger.match_arrivals().await?;
            let ended = EndedListing {
                started_at: listed.listed_at,
                has_failed: listed.has_failed,
                is_settled: gaps.until + logs.settle <= listed.listed_at,
            };
            self.ledger
                .record_gap_listing(&provider.name, &gaps, ended)
                .await?;
        }
        Ok(listed)
    }

    /// Whether a listing can be kept without a text that `keep_content` should erase.
    fn may_keep_listing(&self, provider: &Provider) -> bool {
        let listing = provider.adapter.listing();
        listing.is_some_and(|it| it.properties().has_reference)
            || self.channels.values().all(|channel| {
                channel.keep_content.is_none()
                    || channel.providers.iter().all(|it| it.name != provider.name)
            })
    }

    /// Acts on the records that match new messages, and lets the others go.
    async fn check_arrivals(
        &self,
        channel: &Channel,
        logs: &ChannelLogs<'_>,
    ) -> Result<(), LedgerError> {
        let counted = self.ledger.apply_lost_records(&channel.name).await?;
        if counted > 0 {
            let (counter, label) = (
                &self.metrics.possible_duplicates,
                metrics::channel(&channel.name),
            );
            counter.get_or_create(&label).inc_by(counted);
        }
        let free = logs.providers.iter().filter(|it| it.has_free_listing());
        let free = Vec::from_iter(free.map(|it| &*it.name));
        self.ledger.end_listing_waits(&channel.name, &free).await
    }

    /// Records the comparison of the rows that no log has, and counts the resends of scheduled ones.
    async fn decide_gap_rows(
        &self,
        channel: &Channel,
        settle: Duration,
        mut doubts: Vec<GapDoubt>,
        logs: &[Absences],
        read_at: DateTime<Utc>,
    ) -> Result<(), LedgerError> {
        let ledger = &self.ledger;
        let has_failed = logs.iter().any(|log| log.has_failed);
        doubts.retain(|it| {
            let has_waited =
                it.phase != Phase::Queued && it.row.history.doubt_age >= channel.resolve_within;
            // One complete listing is enough for a resend at its deadline.
            let was_listed = it.checked_at.is_some() && read_at < it.period.1 + settle;
            // If a log has it and it is still open, another process changed it meanwhile. The next pass settles it.
            let is_found = logs.iter().any(|log| log.found.contains(&it.row.id));
            !is_found && (!has_failed || has_waited || was_listed)
        });
        if channel.allows_duplicates()
            && channel.max_sends > 1
            && logs.len() == channel.providers.len()
            && has_same_accounts(ledger, channel, &doubts).await?
        {
            let scheduled = doubts.iter().filter(|it| {
                it.phase == Phase::Queued
                    && !may_be_outdated(it, channel)
                    && logs.iter().all(|log| lacks(log, it))
            });
            let scheduled = Vec::from_iter(scheduled.map(|it| it.row.id));
            let resent = ledger.resend_when_due(&scheduled, RESENT_WHEN_DUE, read_at, None);
            for _ in 0..resent.await?.len() {
                self.count(&channel.name, &Verdict::SendAgain { new_key: false });
            }
        }
        let is_incomplete = has_failed || logs.iter().any(|log| log.is_incomplete);
        let ids = Vec::from_iter(doubts.iter().map(|it| it.row.id));
        ledger
            .record_gap_checks(&ids, read_at, is_incomplete)
            .await?;
        tracing::info!(
            channel = %channel.name,
            rows = ids.len(),
            is_complete = !is_incomplete,
            "compared the notifications of a gap with the providers' logs"
        );
        Ok(())
    }
}

/// Whether a settled log lacks the row. It needs no later control: the policy would resend it whatever that showed.
fn lacks(log: &Absences, doubt: &GapDoubt) -> bool {
    let hold = log
        .covered_requests(doubt.row.id, doubt.row.requests.1)
        .err();
    hold.is_none_or(|it| it.reason == HoldReason::NoLaterControl)
}
