//! The delivery resend: one more copy of a message that was accepted and did not arrive. It goes through a spare, or
//! through the same provider once an account that a receipt blamed works again.
//!
//! The row stays `sent`, and the resend is a record beside it:
//!
//! | step | outcome | `due_at` |
//! |---|---|---|
//! | reserved, because a log shows the failure without its cause or id | pending | the end of the wait for that receipt |
//! | queued, by a receipt, a log or the timer | pending | now, or after a wait |
//! | leased, while a worker obtains its permits | pending | the end of the lease |
//! | claimed and counted | unknown, then accepted | the end of the wait for its receipt |
//! | closed | any but pending | none |
//!
//! Only the holder of a claim can make it pending again, so a crash never causes a further request. The resend is
//! retried only if its request certainly sent nothing.
//!
//! The timer of `resend.undelivered_after` may fire up to 5 s late. An account works again once the provider has
//! delivered a probe, or any message that was sent after the last receipt that blamed the account.
//!
//! A log's record queues the resend if it has the provider's id of the request and a cause that allows a resend. If its
//! code blames the account, as the logs of Twilio, Infobip, Bird and SendGrid can, the resend goes to a spare or waits
//! for the account. The provider stays available, because the record may be hours old. On a channel without a spare,
//! any other failure of the route waits for its receipt, which may yet blame the account. A logged failure is reported
//! at once if no resend can follow.
//!
//! If nuncio resends an undelivered message and the spare refuses it, that resend still counts in
//! `possible_duplicates`. The refused resend reached nobody, so `explain` and `find` do not describe it as a duplicate.
//!
//! The timer does not resend if nuncio may have missed the receipt. That is possible if, since the request, a receipt
//! listener has started, lost its database connection, or rejected a POST for that provider. Nor does it resend if it
//! is more than 10 min overdue, because no worker was running.
//!
//! A failure in the log causes no resend if the request is over a day old, or if the provider has no receipts
//! configured.

use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::resend_wait::{MAX_WAIT, ResendWait};
use super::{ProviderRequest, RequestOutcome, Requests, ResendReason};
use crate::evidence::receipt::{Delivery, FailureCause};
use crate::gate::final_phase;
use crate::message::identity::{GENERATIONS, generation_of, of_generation};
use crate::phase::Phase;
use crate::send::outcome::{NotSent, Outcome, describe};
use crate::send::settle::Source;

/// How long the row's `undelivered` waits for a final receipt: the resend's, or that of a failure which a log has shown.
pub const RECEIPT_WAIT: Duration = Duration::from_mins(10);

/// The timer rests once this many of its resends in a row have had no receipt for [`REST_AFTER`], while none came from
/// either provider. It is then more likely that receipts are lost than that both providers are late.
pub const REST_RESENDS: u32 = 3;

/// A healthy provider reports a message within seconds.
pub const REST_AFTER: Duration = Duration::from_secs(15);

/// A worker's exclusive right to claim a resend.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ResendLease {
    pub attempt: u32,
    /// New for each claim. Generations count down from the highest, so the row never uses the same key.
    pub send_key: Uuid,
    /// The providers that have accepted or refused the message.
    pub excluded: Vec<String>,
    /// The row's provider, while it must first show that its account works again.
    pub awaited: Option<String>,
    /// The provider of an earlier claim, which sent nothing.
    pub tried: Option<String>,
    /// An earlier claim has counted the possible duplicate.
    pub is_counted: bool,
}

impl Requests {
    /// The delivery resend, if one was ever queued.
    #[must_use]
    pub fn resend(&self) -> Option<&ProviderRequest> {
        self.list.iter().find(|it| it.resend_reason.is_some())
    }

    /// Queues the resend of a message whose final receipt is overdue.
    pub fn queue_late_resend(&mut self) {
        if let Some(index) = self.accepted_request()
            && self.row.phase == Phase::Sent
        {
            self.queue_resend(index, ResendReason::Late);
        }
    }

    pub(super) fn queue_resend(&mut self, index: usize, reason: ResendReason) {
        if !(self.needs_resend(index, reason) && self.can_queue(index, reason)) {
            return;
        }
        // A failure has its receipt's line.
        if reason == ResendReason::Late {
            self.notes.push(format!(
                "{} gave no final receipt in time",
                self.row.provider
            ));
        }
        self.list.push(self.pending_resend(reason));
    }

    /// Reserves the resend for the receipt of a failure that a log has shown. That withholds the row's `undelivered`,
    /// after which no resend could follow.
    pub(super) fn await_receipt(&mut self, index: usize) {
        let (request, reason) = (&self.list[index], ResendReason::Undelivered);
        // The receipt may yet blame the account, and some logs, such as Resend's, give no cause.
        let may_need_resend = self.row.has_spare || request.cause != Some(FailureCause::Unclear);
        if may_need_resend
            && self.is_recent(index)
            && !self.may_arrive()
            && self.can_queue(index, reason)
        {
            let end = self.now + RECEIPT_WAIT;
            self.list.push(ProviderRequest {
                due_at: Some(self.row.expires_at.map_or(end, |expiry| expiry.min(end))),
                wait: Some((ResendWait::Receipt, self.now)),
                ..self.pending_resend(reason)
            });
        }
    }

    /// A log can show a failure long after the message has stopped being useful.
    pub(super) fn is_recent(&self, index: usize) -> bool {
        self.list[index].ended_at > Some(self.now - MAX_WAIT)
    }

    pub(super) fn awaits_receipt(&self) -> bool {
        self.resend().is_some_and(|it| {
            it.outcome == RequestOutcome::Pending
                && matches!(it.wait, Some((ResendWait::Receipt, _)))
        })
    }

    /// Makes the reserved resend due if the receipt would have queued it, and otherwise drops it.
    pub(super) fn end_receipt_wait(&mut self, index: usize, may_resend: bool) {
        let now = self.now;
        if !(may_resend && self.needs_resend(index, ResendReason::Undelivered)) {
            self.close_resend("the receipt gives no reason for one");
        } else if let Some(resend) = self.resend_mut() {
            (resend.wait, resend.due_at) = (None, Some(now));
        }
    }

    pub(super) fn needs_resend(&self, index: usize, reason: ResendReason) -> bool {
        let request = &self.list[index];
        match reason {
            ResendReason::Undelivered => {
                request.delivery == Some(Delivery::Undelivered)
                    && request.cause.is_some()
                    && (self.row.has_spare || request.blames_account)
            }
            ResendReason::Late => !request.has_final_receipt(),
        }
    }

    fn can_queue(&self, index: usize, reason: ResendReason) -> bool {
        let is_enabled = self
            .enabled_since(reason)
            .is_some_and(|since| self.list[index].ended_at >= Some(since));
        is_enabled && self.resend().is_none() && self.obstacle().is_none()
    }

    fn pending_resend(&self, reason: ResendReason) -> ProviderRequest {
        ProviderRequest {
            recorded_at: Some(self.now),
            resend_reason: Some(reason),
            due_at: Some(self.now),
            ..ProviderRequest::PENDING
        }
    }

    /// Acts on a resend that is due: leases, postpones or closes it.
    pub fn lease_resend(&mut self, max_duplicates: u32, lease: Duration) -> Option<ResendLease> {
        self.close_needless_resend();
        let now = self.now;
        let resend = self
            .resend()
            .filter(|it| it.due_at.is_some_and(|due| due <= now))?;
        let is_counted = resend.requested_at.is_some();
        if resend.outcome != RequestOutcome::Pending {
            self.close_resend("it had no final receipt");
        } else if self.awaits_receipt() {
            self.close_resend("no receipt has confirmed the failure in the log");
        } else if !is_counted && self.row.possible_duplicates >= max_duplicates {
            self.close_resend("`max_possible_duplicates` is reached");
        } else if self.resend_age() >= MAX_WAIT {
            self.close_resend("it has waited for a day");
        } else if self.row.phase != Phase::Sent {
            // The receipt has overtaken the response.
            self.postpone_resend(None);
        } else {
            let accepted = self
                .list
                .iter()
                .filter(|it| it.outcome == RequestOutcome::Accepted);
            let mut excluded: Vec<String> = accepted.filter_map(|it| it.provider.clone()).collect();
            excluded.push(self.row.provider.clone());
            let mut awaited = None;
            if self.is_account_blamed() {
                excluded.retain(|name| *name != self.row.provider);
                awaited = self.row.awaits_credit.then(|| self.row.provider.clone());
            }
            excluded.extend_from_slice(&self.row.refused_by);
            let id = self.row.id;
            let resend = self.resend_mut()?;
            resend.attempt += 1;
            resend.due_at = Some(now + lease);
            let generation = resend
                .send_key
                .map_or(GENERATIONS, |key| generation_of(key) - 1);
            return Some(ResendLease {
                attempt: resend.attempt,
                send_key: of_generation(id, generation),
                excluded,
                awaited,
                tried: resend.provider.clone(),
                is_counted,
            });
        }
        None
    }

    /// Claims a leased resend for one request to `provider`, and counts it. No request may be made on `false`.
    #[must_use]
    pub fn claim_resend(
        &mut self,
        lease: &ResendLease,
        provider: &str,
        expects_receipt: bool,
    ) -> bool {
        self.close_needless_resend();
        if provider == self.row.provider && (self.row.awaits_credit || !self.is_account_blamed()) {
            return false;
        }
        let now = self.now;
        let Some(resend) = self.resend_mut().filter(|it| {
            it.attempt == lease.attempt
                && it.outcome == RequestOutcome::Pending
                && it.due_at > Some(now)
        }) else {
            return false;
        };
        resend.outcome = RequestOutcome::Unknown;
        resend.provider = Some(provider.to_owned());
        resend.send_key = Some(lease.send_key);
        resend.expects_receipt = expects_receipt;
        (resend.requested_at, resend.ended_at) = (Some(now), resend.due_at);
        resend.due_at = resend.due_at.map(|end| end + RECEIPT_WAIT);
        if !lease.is_counted {
            self.row.possible_duplicates += 1;
            self.notes.push(format!(
                "sending it again through {provider}, under a new key and as a possible duplicate"
            ));
        }
        self.store_all();
        true
    }

    /// Ends a lease with the outcome of its request, or the reason why none was made.
    pub fn finish_resend(&mut self, lease: &ResendLease, outcome: &Outcome) {
        let now = self.now;
        let Some(resend) = self.resend_mut().filter(|it| it.attempt == lease.attempt) else {
            return;
        };
        // A claim whose commit was delayed must not follow its own outcome.
        resend.attempt += 1;
        let was_claimed = resend.send_key == Some(lease.send_key);
        if was_claimed {
            resend.ended_at = Some(now);
            resend.due_at = resend.due_at.and(Some(now + RECEIPT_WAIT));
        }
        let is_open = resend.due_at.is_some();
        let description = describe(outcome).1;
        match outcome {
            Outcome::Accepted { provider_id, .. } => {
                resend.accept(provider_id.as_deref());
                if !resend.expects_receipt {
                    resend.due_at = None;
                }
            }
            Outcome::Unknown { .. } => {}
            // A receipt outweighs the response.
            Outcome::Refused { .. } | Outcome::NotSent { .. }
                if resend.outcome == RequestOutcome::Accepted =>
            {
                return;
            }
            Outcome::NotSent {
                cause, retry_after, ..
            } if is_open && *cause != NotSent::ProviderLeft && final_phase(*cause).is_none() => {
                resend.outcome = RequestOutcome::Pending;
                if !self.record_wait(*cause) {
                    return self.close_resend("it has found no healthy spare for a minute");
                }
                self.postpone_resend(*retry_after);
                // It may be tried hundreds of times.
                if lease.attempt == 1 || was_claimed && !lease.is_counted {
                    let wait = self.resend().and_then(|it| it.wait);
                    let wait = wait.map_or("its next try", |(wait, _)| wait.describe());
                    let mut note = format!("the resend waits for {wait}");
                    note.extend(was_claimed.then(|| format!(", {description}")));
                    self.notes.push(note);
                }
                return;
            }
            Outcome::Refused { .. } | Outcome::NotSent { .. } => {
                resend.outcome = RequestOutcome::NotSent;
                return self.close_resend(&description);
            }
        }
        self.notes.push(format!("the resend is {description}"));
    }

    /// Closes the resend if it is open, which may release the row's `undelivered`. `why` explains it if nothing was sent.
    pub fn close_resend(&mut self, why: &str) {
        let was_withheld = self.withholds_failure();
        let Some(resend) = self.resend_mut().filter(|it| it.due_at.is_some()) else {
            return;
        };
        resend.due_at = None;
        if resend.outcome <= RequestOutcome::Pending {
            resend.outcome = RequestOutcome::NotSent;
            self.notes.push(format!("the resend is dropped, {why}"));
        }
        if was_withheld {
            self.release_failure();
        }
    }

    /// Closes a resend that has its final receipt, or must not be made after all.
    pub fn close_needless_resend(&mut self) {
        let Some(resend) = self.resend() else { return };
        let why = if resend.outcome != RequestOutcome::Pending {
            resend.has_final_receipt().then_some("it has its receipt")
        } else if resend
            .resend_reason
            .and_then(|it| self.enabled_since(it))
            .is_none()
        {
            Some(TURNED_OFF)
        } else {
            self.obstacle()
        };
        if let Some(why) = why {
            self.close_resend(why);
        }
    }

    /// Why the message must not be resent, whatever the settings. The send gate has further reasons.
    fn obstacle(&self) -> Option<&'static str> {
        let row = &self.row;
        let reported = self
            .list
            .iter()
            .filter_map(|it| it.delivery)
            .chain(row.delivery)
            .max();
        let is_forbidden = self
            .list
            .iter()
            .filter_map(|it| it.cause)
            .any(|cause| !cause.allows_resend());
        // The gap may hide a resend, a receipt or an opt-out.
        let precedes_gap = self
            .list
            .iter()
            .filter_map(|it| it.requested_at)
            .any(|at| Some(at) <= row.gap_noticed_at);
        let obstacles = [
            (
                reported == Some(Delivery::Delivered),
                "the message was delivered",
            ),
            (
                is_forbidden || reported > Some(Delivery::Delivered),
                "the recipient cannot or will not receive it",
            ),
            // The application may have acted on that itself.
            (
                row.delivery == Some(Delivery::Undelivered),
                "the message is already reported as undelivered",
            ),
            (
                row.phase.is_final() && row.phase != Phase::Sent,
                "the notification has ended",
            ),
            (
                row.expires_at.is_some_and(|end| end <= self.now),
                "the message has expired",
            ),
            (row.is_erased, "the content is erased"),
            (
                row.is_pinned,
                "the message was cancelled, closed or refused",
            ),
            (
                row.settled_by == Some(Source::Operator),
                "an operator has marked it as sent",
            ),
            (
                row.is_resent_by_operator,
                "an operator has resent the message",
            ),
            (
                precedes_gap,
                "the ledger has a gap since the message was sent",
            ),
        ];
        obstacles
            .into_iter()
            .find_map(|(applies, why)| applies.then_some(why))
    }

    const fn enabled_since(&self, reason: ResendReason) -> Option<DateTime<Utc>> {
        match reason {
            ResendReason::Undelivered => self.row.undelivered_since,
            ResendReason::Late => self.row.late_since,
        }
    }

    fn accepted_request(&self) -> Option<usize> {
        self.list.iter().rposition(|it| {
            it.outcome == RequestOutcome::Accepted
                && it.provider.as_ref() == Some(&self.row.provider)
        })
    }

    pub(super) fn resend_mut(&mut self) -> Option<&mut ProviderRequest> {
        self.list.iter_mut().find(|it| it.resend_reason.is_some())
    }
}

/// Why a resend is dropped after its setting or its channel was removed.
pub const TURNED_OFF: &str = "the channel no longer resends";
