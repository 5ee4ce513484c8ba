//! Collects the facts for the [send gate](nuncio_domain::gate), which every request passes.
//!
//! The statement that claims a row also reads its suppression and stream position. The gate reads them again only when
//! that snapshot is stale, so a message that does not wait costs no further statement. A channel with a category, a
//! send window, limits or `latest_only` needs one more, which its messages share: see [`nuncio_ledger::claim::gate_batch`].
//! So does a message with its own hours.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use tokio_util::sync::CancellationToken;

use super::breakers::Breakers;
use nuncio_config::Channel;
use nuncio_domain::gate::hours::{AllowedTimes, Opening};
use nuncio_domain::gate::quota::budget_units;
use nuncio_domain::gate::{Blocked, Facts, Path, evaluate};
use nuncio_domain::message::notification::Notification;
use nuncio_domain::policy::Policy;
use nuncio_domain::recipient::regions::RegionFault;
use nuncio_domain::send::outcome::NotSent;
use nuncio_ledger::claim::gate::{BudgetState, Snapshot};
use nuncio_ledger::claim::gate_batch::{GateQuery, GateTerms};
use nuncio_ledger::claim::quota::{RecipientQuota, RequestId};
use nuncio_ledger::claim::same_text::SameText;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Provider;
use nuncio_telemetry::metrics::{self, Metrics};

/// Bounds how long after an opt-out a request can start, unless the statement that refreshes the snapshot takes longer.
/// Its result is used however old it is: otherwise a slow database would stop all sending.
const MAX_SNAPSHOT_AGE: Duration = Duration::from_secs(1);

/// Bounds how long after a pause a request can start. Pauses are polled every second, so this is exceeded only after
/// trouble with the database.
const MAX_PAUSES_AGE: Duration = Duration::from_secs(2);

/// A statement that the gate may need.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Reads the category's list, the clock and newer messages, which a claim does not.
    ReadFacts,
    /// For the resend of `resend_absent` under at-most-once.
    FindReplacement,
    /// Applies `per_stream`.
    ReserveInStream,
    ReserveText,
    /// Applies `per_recipient` and `budget`, and reads all facts.
    ApplyLimits,
    RefreshSnapshot,
}

/// A notification that one step blocks uses up nothing of the later ones. The snapshot is last, so that it is fresh
/// however long the others took.
const STEPS: [Step; 6] = [
    Step::ReadFacts,
    Step::FindReplacement,
    Step::ReserveInStream,
    Step::ReserveText,
    Step::ApplyLimits,
    Step::RefreshSnapshot,
];

/// The gate for one notification that this process holds.
pub struct Gate<'a> {
    pub ledger: &'a Ledger,
    pub breakers: &'a Breakers,
    pub metrics: &'a Metrics,
    pub stop: &'a CancellationToken,
    pub channel: &'a Channel,
    /// `None` for a row in doubt whose provider is no longer configured.
    pub provider: Option<&'a Provider>,
    pub notification: &'a Notification,
    pub path: Path,
    /// It is a resend in doubt that may not leave this provider. A refusal must return it to the resolver, or it would be
    /// retried here without end.
    pub is_bound_resend: bool,
    /// The fence of the claim or takeover.
    pub attempt: u32,
    /// The number of the request among those of its notification. A replay has that of the original.
    pub sends: u32,
    pub lease_ends: Instant,
    pub expires: Option<Instant>,
    pub snapshot: Snapshot,
    /// Set by the first check: the numbering plans are too slow to search for each.
    pub region_fault: OnceLock<Option<RegionFault>>,
}

impl Gate<'_> {
    /// Permits a request to start now. Call it again after every wait. Fails closed if the ledger is unreachable.
    #[nuncio_runtime::boxed]
    pub async fn pass(&mut self) -> Result<(), Blocked> {
        self.check()?;
        for step in STEPS {
            if self.needs(step) {
                // Boxed, so that only tasks that need the ledger need the memory for it.
                Box::pin(self.run(step))
                    .await
                    .map_err(|error| self.fail_closed(&error))?;
                self.check()?;
            }
        }
        // The statement applies no limit to a request that it finds blocked, and `check` should have agreed.
        let limits = &self.channel.limits;
        let is_unreserved =
            limits.per_recipient.is_some() && self.snapshot.recipient_quota.is_none();
        if is_unreserved || self.needs_charge() {
            return Err(unchecked("its limits were not applied"));
        }
        Ok(())
    }

    /// Evaluates the guards without I/O. This can block a request, but only [`Gate::pass`] permits one.
    pub fn check(&self) -> Result<(), Blocked> {
        let (now, snapshot) = (Instant::now(), &self.snapshot);
        let timeout = self.provider.map_or(Duration::ZERO, |p| p.request_timeout);
        let quota = snapshot.recipient_quota.map(|(quota, _)| quota);
        let opening = self.opening();
        let facts = Facts {
            cancelled: snapshot.cancelled,
            expired: self.expires.is_some_and(|end| end <= now),
            superseded: snapshot.superseded && self.channel.ordering.is_some(),
            overtaken: snapshot.has_newer,
            replaced: matches!(snapshot.replaced, Some((true, _))),
            suppressed: snapshot.suppressed,
            not_in_only_to: not_in_only_to(self.channel, self.notification),
            region_fault: *self
                .region_fault
                .get_or_init(|| region_fault(self.channel, self.notification)),
            range_blocked: snapshot.range_blocked
                || self.breakers.is_blocked(&self.notification.to),
            over_recipient_limit: quota == Some(RecipientQuota::Exhausted),
            recipient_limit_pending: quota == Some(RecipientQuota::Pending),
            over_budget: snapshot.budget == BudgetState::Exhausted,
            window_wait: match opening {
                Some((Opening::At(opens), now)) => {
                    Some(self.until_expiry((opens - now).to_std().unwrap_or_default()))
                }
                Some((Opening::Now | Opening::Never, _)) | None => None,
            },
            has_hours: self.notification.content.hours.is_some(),
            never_opens: matches!(opening, Some((Opening::Never, _))),
            stream_wait: snapshot
                .stream_wait
                .and_then(|(wait, _)| wait)
                .map(|wait| self.until_expiry(wait)),
            same_text_sent: match &snapshot.same_text {
                SameText::Sent { key, .. } => Some(key.as_str()),
                SameText::Unreserved
                | SameText::Reserved
                | SameText::Replacing
                | SameText::Pending
                | SameText::AwaitsOriginals(_) => None,
            },
            same_text_in_doubt: matches!(snapshot.same_text, SameText::Sent { in_doubt: true, .. }),
            same_text_pending: snapshot.same_text == SameText::Pending,
            gap_wait: if let SameText::AwaitsOriginals(wait) = snapshot.same_text {
                Some(wait)
            } else {
                None
            },
            stopping: self.stop.is_cancelled(),
            lease_too_short: self.lease_ends <= now + timeout,
            channel_paused: snapshot.channel_paused
                || self.breakers.channel_paused(&self.channel.name).is_some(),
            provider_paused: snapshot.provider_paused
                || self.provider.is_some_and(|p| self.breakers.is_paused(p)),
        };
        evaluate(self.path, &facts)
    }

    /// Counts a repeat that replaces its original. Call it last, when little else can prevent the request.
    pub(super) async fn count_replacement(&self) -> Result<(), Blocked> {
        if self.snapshot.same_text != SameText::Replacing {
            return Ok(());
        }
        let counted = Box::pin(self.ledger.count_replacement(self.notification.id)).await;
        if counted.map_err(|error| self.fail_closed(&error))? {
            let label = metrics::channel(&self.channel.name);
            self.metrics.possible_duplicates.get_or_create(&label).inc();
        }
        Ok(())
    }

    fn fail_closed(&self, error: &LedgerError) -> Blocked {
        self.metrics.ledger_errors.inc();
        unchecked(&error.to_string())
    }

    /// Reads all facts, for a request whose lease has read none.
    #[nuncio_runtime::boxed]
    pub async fn read_facts(&mut self) -> Result<(), LedgerError> {
        self.run(Step::ReadFacts).await
    }

    /// Reads whether `per_recipient` blocks it, and reserves nothing.
    #[nuncio_runtime::boxed]
    pub async fn inspect_recipient_quota(&mut self) -> Result<(), LedgerError> {
        if let Some(quota) = self.channel.limits.per_recipient
            && self
                .ledger
                .is_recipient_exhausted(self.notification, quota, self.channel.latest_only)
                .await?
        {
            self.snapshot.recipient_quota = Some((RecipientQuota::Exhausted, Instant::now()));
        }
        Ok(())
    }

    /// Reads the facts that a claim does not, and reserves nothing: for a row that may never come to a request.
    #[nuncio_runtime::boxed]
    pub async fn inspect(&mut self) -> Result<(), LedgerError> {
        if self.lacks_facts() {
            self.run(Step::ReadFacts).await?;
        }
        if self.channel.same_text_within.is_some()
            && let Some(sent) = self
                .ledger
                .find_same_text(self.notification, self.channel)
                .await?
        {
            self.snapshot.same_text = sent;
        }
        Ok(())
    }

    /// Whether the send window or the message's own hours are closed.
    pub fn is_outside_hours(&self) -> bool {
        self.opening()
            .is_some_and(|(opening, _)| opening != Opening::Now)
    }

    /// The next allowed time and the database's clock, if that matters and was read.
    fn opening(&self) -> Option<(Opening, DateTime<Utc>)> {
        let times = self.allowed_times();
        let (clock, read_at) = self.snapshot.clock.filter(|_| times.is_restricted())?;
        let now = clock + read_at.elapsed();
        Some((times.next_opening(now), now))
    }

    fn allowed_times(&self) -> AllowedTimes<'_> {
        AllowedTimes::of(
            self.channel.limits.send_window.as_ref(),
            &self.notification.content,
        )
    }

    /// Shortens a wait, so that the notification ends when it expires.
    fn until_expiry(&self, wait: Duration) -> Duration {
        let expires_in = |end: Instant| end.saturating_duration_since(Instant::now());
        self.expires.map_or(wait, |end| wait.min(expires_in(end)))
    }

    pub(super) fn request_id(&self) -> RequestId {
        RequestId {
            notification: self.notification.id,
            sends: self.sends,
            attempt: self.attempt,
        }
    }

    fn needs(&self, step: Step) -> bool {
        let is_old = |(_, at): (bool, Instant)| at.elapsed() > MAX_SNAPSHOT_AGE;
        match step {
            Step::ReadFacts => self.lacks_facts() && !self.can_read_with_limits(),
            Step::FindReplacement => {
                self.path == Path::Resend
                    && self.channel.policy == Policy::AtMostOnce
                    && self.snapshot.replaced.is_none_or(is_old)
            }
            // Renewed after a wait, like `per_recipient`.
            Step::ReserveInStream => {
                self.channel.limits.per_stream.is_some()
                    && self.notification.stream.is_some()
                    && matches!(self.path, Path::FirstClaim | Path::DueClaim)
                    && self
                        .snapshot
                        .stream_wait
                        .is_none_or(|(_, at)| at.elapsed() > MAX_SNAPSHOT_AGE)
            }
            Step::ReserveText => {
                self.channel.same_text_within.is_some()
                    && self.snapshot.same_text == SameText::Unreserved
            }
            Step::ApplyLimits => self.needs_reservation() || self.needs_charge(),
            Step::RefreshSnapshot => self.lacks_facts() || self.is_stale(),
        }
    }

    fn lacks_facts(&self) -> bool {
        let channel = self.channel;
        self.snapshot.clock.is_none()
            && (channel.latest_only
                || channel.suppression_category().is_some()
                || self.allowed_times().is_restricted())
    }

    /// Whether the facts can wait for [`Step::ApplyLimits`], whose statement knows nothing of the send window. An old
    /// clock is good enough for this guess: if the window has closed, the charge is refunded.
    fn can_read_with_limits(&self) -> bool {
        let times = self.allowed_times();
        let seems_open = |(clock, read_at): (DateTime<Utc>, Instant)| {
            times.next_opening(clock + read_at.elapsed()) == Opening::Now
        };
        self.needs(Step::ApplyLimits)
            && !self.needs(Step::ReserveText)
            && !self.needs(Step::ReserveInStream)
            && (!times.is_restricted() || self.ledger.last_gate_clock().is_some_and(seems_open))
    }

    /// Renewed after a wait, so that the notification counts from the time of its request.
    fn needs_reservation(&self) -> bool {
        let is_old = |(_, at): (RecipientQuota, Instant)| at.elapsed() > MAX_SNAPSHOT_AGE;
        self.channel.limits.per_recipient.is_some()
            && self.snapshot.recipient_quota.is_none_or(is_old)
    }

    fn needs_charge(&self) -> bool {
        self.channel.limits.budget.is_some() && self.snapshot.budget == BudgetState::Uncharged
    }

    async fn run(&mut self, step: Step) -> Result<(), LedgerError> {
        let (ledger, channel, notification) = (self.ledger, self.channel, self.notification);
        if step == Step::FindReplacement {
            let read_at = Instant::now();
            let found = ledger.is_absent_resend_replaced(notification.id).await?;
            self.snapshot.replaced = Some((found, read_at));
            return Ok(());
        }
        if let (Step::ReserveInStream, Some(quota)) = (step, channel.limits.per_stream) {
            let read_at = Instant::now();
            let wait = ledger.reserve_stream_quota(notification, quota).await?;
            self.snapshot.stream_wait = Some((wait, read_at));
            return Ok(());
        }
        if step == Step::ReserveText {
            self.snapshot.same_text = ledger.reserve_text(notification, channel).await?;
            return Ok(());
        }
        let dedupe = self.provider.map(|it| it.adapter.capability().dedupe);
        let window = dedupe.and_then(|dedupe| dedupe.window());
        let terms = GateTerms {
            channel: channel.name.clone(),
            provider: self.provider.map(|provider| provider.name.clone()),
            suppression: channel.suppression(),
            category: channel.suppression_category().map(str::to_owned),
            latest_only: channel.latest_only,
            doubt_stops_repeats: channel.doubt_stops_repeats(),
            per_recipient: channel.limits.per_recipient,
            budget: channel.limits.budget,
            keep_charge: channel.lease.saturating_add(window.unwrap_or_default()),
        };
        let stream = channel.ordering.and(notification.stream.clone());
        let applies_limits = step == Step::ApplyLimits;
        let query = GateQuery {
            request: self.request_id(),
            to: notification.to.clone(),
            position: stream.zip(notification.seq),
            reserves: applies_limits && self.needs_reservation(),
            units: (applies_limits && self.needs_charge())
                .then(|| budget_units(channel.kind, notification)),
        };
        self.snapshot.update(ledger.query_gate(terms, query).await?);
        Ok(())
    }

    fn is_stale(&self) -> bool {
        let pauses_read_at = self
            .breakers
            .pauses_read_at()
            .max(self.snapshot.pauses_read_at);
        self.snapshot.read_at.elapsed() > MAX_SNAPSHOT_AGE
            || pauses_read_at.is_none_or(|at| at.elapsed() > MAX_PAUSES_AGE)
    }
}

/// Releases the claim, so that the request is tried again.
fn unchecked(cause: &str) -> Blocked {
    Blocked {
        cause: NotSent::LedgerError,
        detail: format!("cannot check in the ledger whether it may be sent: {cause}"),
        retry_after: None,
    }
}

/// Why the channel's purpose, or its or its providers' `regions`, exclude the recipient, if they do.
#[must_use]
pub fn region_fault(channel: &Channel, notification: &Notification) -> Option<RegionFault> {
    let to = &notification.to;
    let mut providers = channel.providers.iter();
    let is_served = providers.any(|provider| provider.serves_region_of(to));
    channel.region_fault(to, is_served)
}

/// Whether the channel has an `only_to` that excludes the recipient.
#[must_use]
pub fn not_in_only_to(channel: &Channel, notification: &Notification) -> bool {
    channel
        .only_to
        .as_ref()
        .is_some_and(|only| !only.allows(&notification.to))
}
