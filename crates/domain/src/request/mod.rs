//! The requests of one notification, and which of them a piece of evidence is about.
//!
//! A row describes its latest request, which is usually the only one. Once there is another, or a delivery fails, each
//! has a record. Earlier releases write none, and a restore loses some, so a missing record proves nothing.

pub mod delivery_resend;
#[cfg(test)]
mod fixture_tests;
pub mod resend_wait;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod wait_tests;

use std::fmt;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use self::resend_wait::ResendWait;
#[cfg(test)]
use crate as domain;
use crate::evidence::receipt::{Delivery, FailureCause, Receipt, ReceiptScope};
use crate::message::identity::generation_of;
use crate::phase::Phase;
use crate::send::outcome::codes;
use crate::send::settle::Source;

codes! {
    /// What is known about a request. A later variant is the likelier owner of a message at the provider.
    RequestOutcome {
        /// A resend that certainly sent nothing, or was dropped.
        NotSent = "not_sent",
        /// A delivery resend that waits for its claim.
        Pending = "pending",
        /// It is in flight, or may have been sent.
        Unknown = "unknown",
        /// The provider has it.
        Accepted = "accepted",
    }
}

codes! {
    /// Why a [delivery resend](delivery_resend) was queued.
    ResendReason {
        /// A receipt or a log reported a failure that another provider may not have.
        Undelivered = "undelivered",
        /// No final receipt came in time.
        Late = "late",
    }
}

/// One request with its replays. Requests may share a send key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ProviderRequest {
    /// The row's `sends` during this request. The row does not count a delivery resend, which has 0.
    pub sends: u32,
    /// Like the send key and both times, `None` until a delivery resend is claimed.
    pub provider: Option<String>,
    pub send_key: Option<Uuid>,
    /// It began at this time or later.
    pub requested_at: Option<DateTime<Utc>>,
    /// It had ended by this time.
    pub ended_at: Option<DateTime<Utc>>,
    pub outcome: RequestOutcome,
    pub provider_id: Option<String>,
    pub delivery: Option<Delivery>,
    pub delivery_at: Option<DateTime<Utc>>,
    pub error_code: Option<String>,
    pub cause: Option<FailureCause>,
    /// Its failure is the account's, as when credit has run out.
    pub blames_account: bool,
    /// `None` while only the row describes it.
    pub recorded_at: Option<DateTime<Utc>>,
    /// Set exactly for a delivery resend.
    pub resend_reason: Option<ResendReason>,
    /// The fence of a delivery resend's lease.
    pub attempt: u32,
    /// When a worker next acts on a delivery resend. `None` once it is closed.
    pub due_at: Option<DateTime<Utc>>,
    /// What a delivery resend last waited for, and since when.
    pub wait: Option<(ResendWait, DateTime<Utc>)>,
    /// `false` for a delivery resend at a provider that takes no receipts.
    pub expects_receipt: bool,
    /// When a complete listing of the provider's log last lacked it. Read it with [`ProviderRequest::absence`].
    pub absent_at: Option<DateTime<Utc>>,
}

impl ProviderRequest {
    /// A request that has not been made.
    pub const PENDING: Self = Self {
        sends: 0,
        provider: None,
        send_key: None,
        requested_at: None,
        ended_at: None,
        outcome: RequestOutcome::Pending,
        provider_id: None,
        delivery: None,
        delivery_at: None,
        error_code: None,
        cause: None,
        blames_account: false,
        recorded_at: None,
        resend_reason: None,
        attempt: 0,
        due_at: None,
        wait: None,
        expects_receipt: true,
        absent_at: None,
    };

    /// When the provider's log lacked it, unless evidence or a replay has come since. Only operators act on this.
    #[must_use]
    pub fn absence(&self) -> Option<DateTime<Utc>> {
        self.absent_at
            .filter(|at| self.outcome == RequestOutcome::Unknown && self.ended_at < Some(*at))
    }

    /// Whether it may have been in flight at this time. One that spans the start of a gap stands for all that the gap may hide.
    #[must_use]
    pub fn spans(&self, at: DateTime<Utc>) -> bool {
        self.requested_at.is_some_and(|start| start <= at) && self.ended_at > Some(at)
    }

    /// Whether a receipt has said what became of it.
    #[must_use]
    pub fn has_final_receipt(&self) -> bool {
        self.delivery >= Some(Delivery::Undelivered)
    }

    /// Whether an operator has since resent its message as undelivered, which began `resent_generation`.
    #[must_use]
    pub fn is_replaced(&self, resent_generation: Option<u32>) -> bool {
        resent_generation.is_some()
            && (self.resend_reason.is_some()
                || self.send_key.map(generation_of) < resent_generation)
    }

    /// Whether it may still bring the message. A resend whose receipt is overdue counts as failed.
    fn may_arrive(&self) -> bool {
        let is_unreported = self.outcome == RequestOutcome::Accepted && !self.has_final_receipt();
        let has_deadline = self.resend_reason.is_some() && self.expects_receipt;
        self.due_at.is_some() || is_unreported && !has_deadline
    }

    fn accept(&mut self, provider_id: Option<&str>) {
        self.outcome = RequestOutcome::Accepted;
        self.provider_id = self.provider_id.take().or(provider_id.map(str::to_owned));
    }
}

/// What the decisions about requests need to know of their notification.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RequestOwner {
    pub id: Uuid,
    pub phase: Phase,
    pub sends: u32,
    pub send_key: Uuid,
    pub provider: String,
    pub provider_id: Option<String>,
    pub settled_by: Option<Source>,
    pub delivery: Option<Delivery>,
    pub possible_duplicates: u32,
    pub expires_at: Option<DateTime<Utc>>,
    pub is_erased: bool,
    /// It was refused, cancelled or closed, which forbids a copy at another provider.
    pub is_pinned: bool,
    /// The generation with which an operator last resent it as undelivered.
    pub resent_generation: Option<u32>,
    /// An operator has resent it, for any reason.
    pub is_resent_by_operator: bool,
    /// The providers that have refused this message rather than the account.
    pub refused_by: Vec<String>,
    /// When the ledger's latest gap was noticed.
    pub gap_noticed_at: Option<DateTime<Utc>>,
    /// Since when its channel has `resend.undelivered`.
    pub undelivered_since: Option<DateTime<Utc>>,
    /// Since when its channel has `resend.undelivered_after`.
    pub late_since: Option<DateTime<Utc>>,
    /// Its channel has more than one provider.
    pub has_spare: bool,
    /// Its provider has delivered nothing since a receipt last blamed the account, and it is not the probe.
    pub awaits_credit: bool,
}

/// A notification and its requests. The ledger stores what the methods change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Requests {
    pub row: RequestOwner,
    /// Oldest first.
    pub list: Vec<ProviderRequest>,
    /// The database's clock.
    pub now: DateTime<Utc>,
    /// New lines for the history.
    pub notes: Vec<String>,
    /// The request whose `undelivered` was withheld from the row, and no longer is.
    pub released: Option<ProviderRequest>,
}

/// How a report about a message reached nuncio.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReportSource {
    /// The provider posted it. Its reference is the request's own send key.
    Webhook,
    /// A log or a late response. Its reference may be any key of the row, and it may be old, so it queues no resend.
    Evidence,
    /// Evidence from a provider that posts receipts too. A failure queues the resend if it says all that its receipt
    /// would, and otherwise reserves the resend for that receipt.
    BeforeWebhook,
}

/// What a receipt means for the row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceiptMatch {
    /// The status for the row. `None` if an operator has since resent the message.
    pub delivery: Option<Delivery>,
    /// The send key of the request that explains it. Without one, a second id is a copy that nobody counted.
    pub send_key: Option<Uuid>,
}

impl Requests {
    /// Puts the acceptance that made the row `sent` on its request. Every edit begins with this. `proved_key` is the
    /// send key under which a log has the message, which may be an earlier one than the row's.
    pub fn record_acceptance(&mut self, proved_key: Option<Uuid>) {
        let row = &self.row;
        let id = row.provider_id.clone();
        let is_response = matches!(row.settled_by, Some(Source::Response | Source::Replay));
        // Other evidence without an id may be about any of the providers.
        let is_unrecorded = match &id {
            Some(_) => self.list.iter().all(|request| request.provider_id != id),
            None => is_response,
        };
        let key = proved_key.or(is_response.then_some(row.send_key));
        if row.phase == Phase::Sent
            && is_unrecorded
            && let Some(index) =
                self.find(&row.provider, key, id.as_deref(), ReportSource::Evidence)
        {
            self.list[index].accept(id.as_deref());
        }
    }

    /// Records a receipt on its request, and queues or ends the delivery resend as that requires.
    pub fn record_receipt(
        &mut self,
        provider: &str,
        receipt: &Receipt,
        source: ReportSource,
    ) -> ReceiptMatch {
        let id = receipt.provider_id.as_deref();
        let index = self.find(provider, receipt.reference, id, source);
        let is_replaced = match index {
            Some(index) => self.is_replaced(&self.list[index]),
            None => source == ReportSource::Webhook && self.precedes_operator(receipt.reference),
        };
        // The receipt may put an earlier provider on the row. If it cannot, a claim may still choose another provider.
        let is_open = matches!(self.row.phase, Phase::Queued | Phase::Sending);
        if !is_open || !is_replaced && receipt.delivery != Delivery::Undelivered {
            self.store_all();
        }
        if let Some(index) = index {
            let was_withheld = self.withholds_failure();
            let has_id = id.is_some() && id == self.list[index].provider_id.as_deref();
            self.record_delivery(index, receipt);
            let is_current =
                self.row.phase == Phase::Sent || self.list[index].sends == self.row.sends;
            let may_resend = is_current
                && provider == self.row.provider
                && receipt.beyond != ReceiptScope::Expired;
            let is_failure = receipt.delivery == Delivery::Undelivered;
            let is_conclusive = match source {
                ReportSource::Webhook => true,
                ReportSource::BeforeWebhook => {
                    has_id
                        && receipt.cause.is_some()
                        && self.is_recent(index)
                        && self.needs_resend(index, ResendReason::Undelivered)
                }
                ReportSource::Evidence => false,
            };
            if is_conclusive && is_failure && self.awaits_receipt() {
                self.end_receipt_wait(index, may_resend);
            } else if is_conclusive && may_resend {
                self.queue_resend(index, ResendReason::Undelivered);
            } else if source == ReportSource::BeforeWebhook && may_resend && is_failure {
                self.await_receipt(index);
            }
            self.close_needless_resend();
            if was_withheld {
                self.release_failure();
            }
        }
        // The ledger ignores the failure of a provider that the row has left.
        let has_left = |request: &ProviderRequest| {
            provider != self.row.provider
                && request.send_key.map(generation_of) < Some(generation_of(self.row.send_key))
        };
        let is_withheld = index.is_some_and(|index| !has_left(&self.list[index]))
            && receipt.delivery == Delivery::Undelivered
            && self.may_arrive();
        let delivery = if is_withheld {
            Delivery::Accepted
        } else {
            receipt.delivery
        };
        ReceiptMatch {
            delivery: (!is_replaced).then_some(delivery),
            send_key: index.and_then(|index| self.list[index].send_key),
        }
    }

    /// Records that the log of `provider`, listed at `at`, lacks the requests in doubt that had ended by `ended_by`.
    pub fn record_absence(&mut self, provider: &str, ended_by: DateTime<Utc>, at: DateTime<Utc>) {
        // The resolver may still prove that the row's own request sent nothing, and a record would outlive that.
        let is_left_in_doubt = matches!(self.row.phase, Phase::Parked | Phase::Unconfirmed);
        for request in &mut self.list {
            if request.provider.as_deref() == Some(provider)
                && request.outcome == RequestOutcome::Unknown
                && request.ended_at.is_some_and(|end| end <= ended_by)
                && (is_left_in_doubt || request.recorded_at.is_some())
            {
                request.recorded_at.get_or_insert(self.now);
                request.absent_at = Some(at);
            }
        }
    }

    /// Withdraws the absences at `provider`, whose log now has a message that may be this one.
    pub fn withdraw_absence(&mut self, provider: &str) {
        for request in &mut self.list {
            request
                .absent_at
                .take_if(|_| request.provider.as_deref() == Some(provider));
        }
    }

    /// The requests that an operator has not replaced.
    fn current(&self) -> impl Iterator<Item = &ProviderRequest> {
        self.list.iter().filter(|it| !self.is_replaced(it))
    }

    /// The row is not `undelivered` while any request may still bring the message.
    fn may_arrive(&self) -> bool {
        self.current().any(ProviderRequest::may_arrive)
    }

    fn withholds_failure(&self) -> bool {
        let has_failed = |it: &ProviderRequest| it.delivery == Some(Delivery::Undelivered);
        self.may_arrive() && self.current().any(has_failed)
    }

    /// Gives the row the failure that was withheld, if every request has now failed.
    fn release_failure(&mut self) {
        self.released = self
            .current()
            .filter(|it| {
                it.resend_reason.is_some() || it.provider.as_ref() == Some(&self.row.provider)
            })
            .max_by_key(|it| it.delivery)
            .filter(|it| it.delivery == Some(Delivery::Undelivered) && !self.may_arrive())
            .cloned();
    }

    fn record_delivery(&mut self, index: usize, receipt: &Receipt) {
        let request = &mut self.list[index];
        request.recorded_at.get_or_insert(self.now);
        request.accept(receipt.provider_id.as_deref());
        request.blames_account |=
            receipt.delivery == Delivery::Undelivered && receipt.beyond == ReceiptScope::Account;
        let cause = if receipt.opted_out {
            Some(FailureCause::Refused)
        } else {
            receipt.cause
        };
        let delivery = Some(receipt.delivery);
        // The parts of one SMS may fail differently. A cause that forbids a resend wins, in whatever order they come.
        let rank = |delivery, cause: Option<FailureCause>| {
            (
                delivery >= Some(Delivery::Delivered),
                cause.is_some_and(|it| !it.allows_resend()),
                delivery,
                cause,
            )
        };
        if rank(delivery, cause) > rank(request.delivery, request.cause) {
            request.cause = cause;
            request.error_code.clone_from(&receipt.error_code);
        }
        if delivery > request.delivery {
            request.delivery = delivery;
            request.delivery_at = receipt.at.or(Some(self.now));
        }
    }

    /// The request that explains a message at `provider`. Requests with one key are interchangeable, so a second one
    /// counts as accepted only for a second id.
    fn find(
        &self,
        provider: &str,
        key: Option<Uuid>,
        id: Option<&str>,
        source: ReportSource,
    ) -> Option<usize> {
        let candidates =
            self.list.iter().enumerate().filter_map(|(index, request)| {
                let has_id = id
                    .zip(request.provider_id.as_deref())
                    .map(|(one, other)| one == other);
                let has_key = key.is_none() || key == request.send_key;
                let matches = has_id.unwrap_or(match source {
                    ReportSource::Webhook => has_key,
                    ReportSource::Evidence | ReportSource::BeforeWebhook => {
                        !self.is_replaced(request)
                    }
                });
                // A further id is explained only by a request that was counted as possibly sent, or is still the row's.
                let is_possible = request.outcome != RequestOutcome::NotSent
                    || [0, self.row.sends].contains(&request.sends);
                (matches && is_possible && request.provider.as_deref() == Some(provider))
                    .then_some((has_id, has_key, request.outcome, index))
            });
        candidates.max().map(|(.., index)| index)
    }

    fn is_replaced(&self, request: &ProviderRequest) -> bool {
        request.is_replaced(self.row.resent_generation)
    }

    fn precedes_operator(&self, send_key: Option<Uuid>) -> bool {
        send_key.is_some_and(|key| Some(generation_of(key)) < self.row.resent_generation)
    }

    /// Call it before the row may show anything that is not about its own request.
    fn store_all(&mut self) {
        for request in &mut self.list {
            request.recorded_at.get_or_insert(self.now);
        }
    }
}
