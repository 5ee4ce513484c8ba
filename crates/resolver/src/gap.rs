//! After a restore or a failover, compares the rows that may have been sent in the gap with the providers' logs.
//!
//! A gap counts as one request in doubt at each of a channel's providers. Each log is listed once it has settled, and the
//! listing is kept for rows that arrive later. Until a row has been compared, [`resolve`] neither resends nor parks it.
//!
//! | the logs | at-least-once | at-most-once |
//! |---|---|---|
//! | one has the row | sent, by that provider | the same |
//! | all lack it | the policy resends it, and a scheduled row is counted now | resent like any absence, if [`gap_resend`] allows |
//! | prove nothing | the policy resends it when it is due | parked when it is due |
//!
//! A record counts if it has the send key, a known message id, or the exact text at a time when the notification was
//! due. A receipt counts too.
//!
//! If the notification is cancelled or expires, it ends as `unconfirmed`. If it would expire before the logs settle,
//! nuncio lists them once at the start, and then does not wait for them.
//!
//! At a provider without a listing, nuncio still tries a lookup.
//!
//! A log that cannot be read holds a notification until it has been in doubt for `resolve_within`.
//!
//! [`resolve`]: nuncio_domain::evidence::resolve::resolve

use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use uuid::Uuid;

use super::absent_resend::{MIN_PAUSE, likeness};
use super::reconcile::{Absences, FINAL_LOOKUPS, GapListing, ReconcileError};
use super::verdict::CheckResult;
use super::{Resolver, ResolverReport};
use nuncio_config::{Channel, ChannelSettings};
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};
use nuncio_domain::evidence::absent_resend::{AbsenceCase, settle_time};
use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::evidence::resolve::Verdict;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::phase::Phase;
use nuncio_domain::policy::Policy;
use nuncio_ledger::restore::doubts::{GapDoubt, GapSelection, MAX_COMPARED};
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::{LookupQuery, Provider, ProviderSettings};
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::interval;

/// The longest wait for one page of a log, with its retries. Rows wait for the listing, so a log that hangs must fail.
const MAX_PAGE_TIME: Duration = Duration::from_mins(2);

/// A search of a gap's queued rows that takes longer than this is followed by a rest, as with a million scheduled rows.
const SLOW_SEARCH: Duration = Duration::from_secs(1);

/// The rest is this many times as long as the search, for each channel. Rows that come due meanwhile do not wait for it.
const REST_FACTOR: u32 = 20;

const RESENT_WHEN_DUE: &str =
    "no provider's log has it from the gap, so it is sent when it is due: a possible duplicate";

/// The logs of a channel's providers, as compared with some of its rows.
type ComparedLogs<'p> = [(&'p Provider, Absences)];

/// How long after a gap the slowest of the logs that the resolver lists may still change. `None` if it lists none.
pub fn gap_settle<'p>(
    providers: impl IntoIterator<Item = &'p ProviderSettings>,
) -> Option<Duration> {
    providers
        .into_iter()
        .filter(|it| it.is_listed_after_gap())
        .map(|it| {
            settle_time(
                &it.capability.unwrap_or(Capability::NONE),
                it.listing_settle,
            )
        })
        .max()
}

/// Whether a newer state of the row's stream may have been sent in the gap, and lost with it.
#[must_use]
pub fn may_be_outdated(doubt: &GapDoubt, channel: &ChannelSettings) -> bool {
    doubt.has_stream && channel.ordering == Some(Ordering::Latest)
}

/// The conditions under which `resend_absent` resends an at-most-once row of a gap. `None` unless each of the channel's
/// providers has that setting.
pub fn gap_resend<'p>(
    doubt: &GapDoubt,
    channel: &ChannelSettings,
    providers: impl IntoIterator<Item = &'p ProviderSettings> + Clone,
) -> Option<AbsenceCase> {
    let mut history = doubt.row.history;
    history.is_outdated |= may_be_outdated(doubt, channel);
    let case = AbsenceCase {
        history,
        policy: channel.policy,
        max_sends: channel.max_sends,
        max_possible_duplicates: 0,
        capability: Capability::NONE,
        trust_absence: providers.clone().into_iter().next()?.trust_absence,
        listing_settle: gap_settle(providers.clone())?,
        is_in_scope: channel.provider_names.contains(&doubt.provider),
    };
    resends_absent(channel, providers).then_some(case)
}

fn resends_absent<'p>(
    channel: &ChannelSettings,
    providers: impl IntoIterator<Item = &'p ProviderSettings>,
) -> bool {
    channel.policy == Policy::AtMostOnce && providers.into_iter().all(|it| it.resends_absent())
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

fn settings(channel: &Channel) -> impl Iterator<Item = &ProviderSettings> + Clone {
    channel.providers.iter().map(|it| &it.settings)
}

/// Whether it expires before the logs have settled, so that an early listing is all that it can get.
fn is_urgent(doubt: &GapDoubt, settle: Duration) -> bool {
    doubt
        .expires_at
        .is_some_and(|end| end < doubt.period.1 + settle)
}

impl Resolver {
    /// See [`Case::awaits_logs`](nuncio_domain::evidence::resolve::Case::awaits_logs).
    pub(super) async fn wait_for_logs(
        &self,
        row: &StaleRow,
        channel: &Channel,
    ) -> Result<Option<Duration>, LedgerError> {
        let Some(settle) = gap_settle(settings(channel)).filter(|_| row.in_gap) else {
            return Ok(None);
        };
        let doubt = self.ledger.gap_doubts(&[row.notification.id]).await?.pop();
        let unchecked = doubt.filter(|it| it.noticed_at.is_some() && it.checked_at.is_none());
        Ok(unchecked.map(|it| {
            let left = (it.period.1 + settle - it.row.now).to_std();
            left.ok()
                .filter(|_| !is_urgent(&it, settle))
                .unwrap_or_default()
        }))
    }

    /// Compares those of a channel's rows with the logs whose time has come, and resends what it may.
    pub(super) async fn check_gap(
        &self,
        channel: &Channel,
        report: &Mutex<ResolverReport>,
    ) -> Result<(), LedgerError> {
        let ledger = &self.ledger;
        let Some(settle) = gap_settle(settings(channel)) else {
            return Ok(());
        };
        let started = Instant::now();
        let selection = GapSelection {
            channel: &channel.name,
            with_queued: self.gap_rests.lock().get(&channel.name) <= Some(&started),
            settle,
            retry: resends_absent(channel, settings(channel))
                .then(|| (&channel.provider_names[..], interval(MIN_PAUSE))),
        };
        let ids = ledger.due_gap_rows(&selection).await?;
        if selection.with_queued && started.elapsed() > SLOW_SEARCH && ids.len() < MAX_COMPARED {
            let until = started + started.elapsed() * REST_FACTOR * self.channels.len() as u32;
            self.gap_rests.lock().insert(channel.name.clone(), until);
        }
        let mut doubts = ledger.gap_doubts(&ids).await?;
        let Some(read_at) = doubts.first().map(|it| it.row.now) else {
            return Ok(());
        };
        let released = doubts.extract_if(.., |it| it.noticed_at.is_none());
        let mut checks = Vec::from_iter(released.map(|it| (it.row.id, None)));
        let Some(logs) = self.list_gap(channel, &doubts, settle).await? else {
            ledger.record_gap_checks(&checks, read_at).await?;
            return Ok(());
        };
        report.lock().settled_by_listing += logs.iter().map(|(_, log)| log.settled).sum::<u64>();
        let has_failed = logs.iter().any(|(_, log)| log.has_failed);
        doubts.retain(|it| {
            let has_waited = is_urgent(it, settle)
                || it.phase != Phase::Queued && it.row.history.doubt_age >= channel.resolve_within;
            // If a log has it and it is still open, another process changed it meanwhile. The next pass settles it.
            let is_found = logs.iter().any(|(_, log)| log.found.contains(&it.row.id));
            !is_found && (!has_failed || has_waited)
        });
        let is_covered = logs.len() == channel.providers.len()
            && has_same_accounts(ledger, channel, &doubts).await?;
        let (mut scheduled, mut absent) = (Vec::new(), Vec::new());
        for doubt in &doubts {
            let hold = first_hold(&logs, doubt).filter(|_| is_covered);
            let hold = hold.or_else(|| (!is_covered).then(|| HoldReason::Unlisted.into()));
            let case = gap_resend(doubt, channel, settings(channel));
            if case.is_some_and(|it| it.is_ready()) {
                match hold {
                    None => absent.push(doubt),
                    hold => checks.push((doubt.row.id, hold)),
                }
                continue;
            }
            // The policy would resend it whatever a later control showed.
            if channel.allows_duplicates()
                && channel.max_sends > 1
                && hold.is_none_or(|it| it.reason == HoldReason::NoLaterControl)
                && doubt.phase == Phase::Queued
                && !may_be_outdated(doubt, channel)
            {
                scheduled.push(doubt.row.id);
            }
            checks.push((doubt.row.id, None));
        }
        let resent = ledger.resend_when_due(&scheduled, RESENT_WHEN_DUE, read_at, None);
        for _ in 0..resent.await?.len() {
            self.count(&channel.name, &Verdict::SendAgain { new_key: false });
        }
        ledger.record_gap_checks(&checks, read_at).await?;
        tracing::info!(
            channel = %channel.name,
            rows = doubts.len(),
            absent = absent.len(),
            is_complete = !has_failed,
            "compared the notifications of a gap with the providers' logs"
        );
        for result in self.resend_from_gap(channel, &absent, &logs).await? {
            report.lock().add(result);
        }
        Ok(())
    }

    /// `None` if there are no rows, or if another process is comparing one of the logs.
    async fn list_gap<'c>(
        &self,
        channel: &'c Channel,
        doubts: &[GapDoubt],
        settle: Duration,
    ) -> Result<Option<Vec<(&'c Provider, Absences)>>, LedgerError> {
        let Some(mut listing) = GapListing::of(doubts, |it| it.period) else {
            return Ok(None);
        };
        listing.page_time = MAX_PAGE_TIME.min(channel.resolve_within);
        for doubt in doubts {
            let settles_at = doubt.period.1 + settle;
            let held_at = doubt.checked_at.filter(|_| doubt.was_held);
            listing.keep_from = listing
                .keep_from
                .max(doubt.noticed_at)
                .max(Some(settles_at).filter(|at| *at <= doubt.row.now))
                .max(held_at);
            if held_at.is_some() {
                listing.period.end = doubt.row.now; // It may need a later control.
            }
        }
        let listed = Vec::from_iter(
            channel
                .providers
                .iter()
                .filter(|it| it.is_listed_after_gap()),
        );
        let listings: Vec<_> = listed
            .iter()
            .map(|provider| self.list_log(provider, &listing))
            .collect();
        let mut logs = Vec::new();
        for (provider, result) in listed.into_iter().zip(join_all(listings).await) {
            match result {
                Ok(Some(log)) => logs.push((provider, log)),
                Err(ReconcileError::Ledger(error)) => return Err(error),
                Ok(None) | Err(ReconcileError::TakenOver | ReconcileError::File(_)) => {
                    return Ok(None);
                }
            }
        }
        Ok(Some(logs))
    }

    async fn list_log(
        &self,
        provider: &Provider,
        listing: &GapListing,
    ) -> Result<Option<Absences>, ReconcileError> {
        let Some(log) = self.logs.get(&provider.name) else {
            return Ok(None); // Unreachable: every provider of a channel has one.
        };
        let _turn = log.gap_turn.lock().await;
        self.reconciler.list_gap(provider, listing).await
    }

    /// Applies the remaining guards of `resend_absent` to the rows that every listing lacks. A row counts as compared only
    /// afterwards, so that it is not parked while it waits for its turn here.
    async fn resend_from_gap(
        &self,
        channel: &Channel,
        absent: &[&GapDoubt],
        logs: &ComparedLogs<'_>,
    ) -> Result<Vec<CheckResult>, LedgerError> {
        let (ledger, mut results) = (&self.ledger, Vec::new());
        let ids = Vec::from_iter(absent.iter().map(|it| it.row.id));
        let replaced = ledger.hold_replaced(&ids).await?;
        for batch in absent.chunks(FINAL_LOOKUPS) {
            let resends: Vec<_> = batch
                .iter()
                .map(|it| self.resend_gap_row(channel, it, logs, &replaced))
                .collect();
            let mut checks = Vec::new();
            for (doubt, result) in batch.iter().zip(join_all(resends).await) {
                match result? {
                    GapResend::Decided(result) => {
                        results.extend(result);
                        checks.push((doubt.row.id, None));
                    }
                    GapResend::Held(hold) => checks.push((doubt.row.id, Some(hold))),
                    GapResend::Changed => {}
                }
            }
            ledger.record_gap_checks(&checks, batch[0].row.now).await?;
        }
        Ok(results)
    }

    async fn resend_gap_row(
        &self,
        channel: &Channel,
        listed: &GapDoubt,
        logs: &ComparedLogs<'_>,
        replaced: &HashSet<Uuid>,
    ) -> Result<GapResend, LedgerError> {
        let (ledger, id) = (&self.ledger, listed.row.id);
        let is_paused = || {
            self.breakers.channel_paused(&channel.name).is_some()
                || logs.iter().any(|(it, _)| self.breakers.is_paused(it))
        };
        if replaced.contains(&id) {
            return Ok(GapResend::Held(HoldReason::Replaced.into()));
        } else if is_paused() {
            return Ok(GapResend::Decided(None)); // A pause leaves the decision to its operator, until a later pass.
        }
        let Some(notification) = ledger.sendable_notification(id).await? else {
            return Ok(GapResend::Held(HoldReason::Unsendable.into()));
        };
        let message = likeness(&notification, channel);
        for (_, log) in logs {
            if let Err(hold) = log.prove(id, listed.row.requests.1, &message) {
                return Ok(GapResend::Held(hold));
            }
        }
        if listed.phase != Phase::Queued {
            self.await_resend_budget().await;
        }
        let query = LookupQuery {
            message: channel.message(&notification, listed.row.generation),
            from: listed.row.requests.0,
            until: ledger.now().await?,
        };
        // A lookup by send key would cover only one of the keys that the gap may have used.
        for (provider, _) in logs {
            if provider.adapter.capability().look_up.is_by_recipient()
                && let Some(pager) = self.reconciler.pager(provider)
                && let Some(hold) = pager
                    .final_lookup(ledger, &notification, &query, &HashSet::new())
                    .await?
            {
                return Ok(GapResend::Held(hold));
            }
        }
        // The resolver's own checks have changed the fence meanwhile.
        let doubt = ledger.gap_doubts(&[id]).await?.pop();
        let doubt = doubt.filter(|it| it.row.requests == listed.row.requests && !is_paused());
        let case = doubt
            .as_ref()
            .and_then(|it| gap_resend(it, channel, settings(channel)));
        let Some((doubt, case)) = doubt.zip(case.filter(AbsenceCase::is_ready)) else {
            return Ok(GapResend::Changed);
        };
        if doubt.phase == Phase::Queued {
            let resent = ledger
                .resend_when_due(&[id], RESENT_WHEN_DUE, listed.row.now, None)
                .await?;
            if resent.is_empty() {
                return Ok(GapResend::Changed);
            }
            self.count(&channel.name, &Verdict::SendAgain { new_key: false });
            return Ok(GapResend::Decided(None));
        }
        let names = channel.provider_names.join(" and ");
        let written = self.write_absence(&doubt.row, &case, &notification, channel, &names, None);
        Ok(match written.await? {
            Some(result) => GapResend::Decided(Some(result)),
            // The gate has stopped it, and the resolver closes it.
            None if self
                .inspect_gate(&doubt.row, &notification, channel)
                .await?
                .is_some() =>
            {
                GapResend::Decided(None)
            }
            None => GapResend::Changed,
        })
    }
}

/// What became of a row that every listing lacks.
enum GapResend {
    Decided(Option<CheckResult>),
    Held(AbsenceHold),
    /// Another process changed it, so the next pass decides.
    Changed,
}

/// Why one of the listings does not prove the row absent. A missing later control is the mildest reason, and comes last.
fn first_hold(logs: &ComparedLogs<'_>, doubt: &GapDoubt) -> Option<AbsenceHold> {
    logs.iter()
        .filter_map(|(_, log)| {
            log.covered_requests(doubt.row.id, doubt.row.requests.1)
                .err()
        })
        .min_by_key(|hold| hold.reason == HoldReason::NoLaterControl)
}
