//! Phase changes after a row's insertion.
//!
//! Every statement that sets a phase is checked against the table in [`nuncio_domain::phase`]: a [`Move`] when it is
//! built, any other statement at compile time, by binding its target phase with `transition!`. A test scans the
//! source for statements that do neither.

pub(crate) mod apply;
pub mod due;
pub mod operator;
pub mod resend;
pub mod takeover;
pub mod templates;
#[cfg(test)]
mod tests;
pub mod unclassified;

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use uuid::Uuid;

use super::claim::batch::{ClaimBatch, OwnClaim};
use super::receipt::IncomingReceipt;
use super::reconcile::pages::StagedRecord;
use super::seconds;
use nuncio_domain::change::Change;
pub use nuncio_domain::change::DoubtAfter;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause, Receipt, ReceiptScope};
use nuncio_domain::history::HistoryCode;
use nuncio_domain::message::identity::notification_of;
use nuncio_domain::phase::{IllegalTransition, Phase};
use nuncio_domain::send::failure::Failure;
use nuncio_domain::send::outcome::{NotSent, Outcome};
use nuncio_domain::send::settle::Source;

/// A line of a notification's history.
#[derive(Clone, Debug)]
pub struct HistoryNote {
    /// `worker`, `resolver`, or an operator's name.
    pub actor: String,
    /// The kind of event: `outcome`, `look-up`, `decision`, `person`.
    pub event: &'static str,
    /// What was tried or decided, and why.
    pub detail: String,
    /// Set if nuncio later acts on the line.
    pub code: Option<HistoryCode>,
}

/// A legal phase change, fenced by the attempt and phase that it was decided for.
#[derive(Clone, Debug)]
pub struct Move {
    pub(super) id: Uuid,
    attempt: u32,
    from: Phase,
    change: Change,
    pub(super) provider_id: Option<String>,
    /// The send key of the request that was accepted, if the proof shows it.
    proved_key: Option<Uuid>,
    provider: Option<Arc<str>>,
    pub(super) has_send_key_reference: bool,
    without_form: bool,
    /// The claim batch, if this move settles a first claim.
    pub(super) record: Option<Arc<ClaimBatch>>,
    /// It records only that a first claim was accepted.
    plain_acceptance: bool,
    /// The channel and the segments of an SMS, which a plain acceptance does not read from the row.
    pub(super) segments: Option<(Arc<str>, u32)>,
    /// The row's `first_request_at` is that of the claim that this move settles.
    started_window: bool,
    unless_expired: bool,
    /// The last outcome was certain to have no effect.
    sent_nothing: bool,
    /// The provider has asked for the wait.
    has_retry_after: bool,
    text: Option<String>,
    /// Set if `text` describes a wait instead of a response.
    wait_reason: Option<NotSent>,
    failure: Option<Failure>,
    note: Option<HistoryNote>,
}

impl Move {
    /// A move between two phases. Like every constructor, it fails if the transition is illegal.
    pub fn new(id: Uuid, attempt: u32, from: Phase, to: Phase) -> Result<Self, IllegalTransition> {
        Self::of(id, attempt, from, Change::to(to))
    }

    /// A move that applies `change` to a row in phase `from`.
    pub fn of(
        id: Uuid,
        attempt: u32,
        from: Phase,
        change: Change,
    ) -> Result<Self, IllegalTransition> {
        from.check_transition(change.to)?;
        Ok(Self {
            id,
            attempt,
            from,
            change,
            provider_id: None,
            proved_key: None,
            provider: None,
            has_send_key_reference: false,
            without_form: false,
            record: None,
            plain_acceptance: false,
            segments: None,
            started_window: false,
            unless_expired: false,
            sent_nothing: false,
            has_retry_after: false,
            text: None,
            wait_reason: None,
            failure: None,
            note: None,
        })
    }

    /// A move that settles a worker's own claim.
    pub fn of_claim(claim: OwnClaim, change: Change) -> Result<Self, IllegalTransition> {
        Ok(Self {
            record: claim.record,
            started_window: claim.starts_window,
            ..Self::of(claim.id, claim.attempt, Phase::Sending, change)?
        })
    }

    /// The provider accepted the request. For first claims this is written in bulk, without updating the entry.
    pub fn accepted(
        claim: OwnClaim,
        provider_id: Option<String>,
    ) -> Result<Self, IllegalTransition> {
        let sent = Change {
            source: Some(Source::Response),
            ..Change::to(Phase::Sent)
        };
        let first = claim.record.is_some();
        Ok(Self {
            provider_id,
            proved_key: Some(claim.send_key),
            plain_acceptance: first,
            ..Self::of_claim(claim, sent)?
        })
    }

    /// Due, or leased, for this long from now.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.change.wait = Some(wait);
        self
    }

    /// Sets the effect on doubt. By default, doubt ends.
    #[must_use]
    pub fn doubt(mut self, doubt: DoubtAfter) -> Self {
        self.change.doubt = doubt;
        self
    }

    /// Sets the evidence that it was sent, and the provider's id.
    #[must_use]
    pub fn proof(mut self, source: Source, provider_id: Option<String>) -> Self {
        self.change.source = Some(source);
        self.provider_id = provider_id;
        self
    }

    /// Sets the send key of the request that the proof is about. Without one, or with another notification's, the
    /// latest request is credited.
    #[must_use]
    pub fn under_key(mut self, send_key: Option<Uuid>) -> Self {
        self.proved_key = send_key.filter(|key| notification_of(*key) == self.id);
        self
    }

    /// Sets the provider's id.
    #[must_use]
    pub fn with_provider_id(mut self, provider_id: Option<String>) -> Self {
        self.provider_id = provider_id;
        self
    }

    /// Provides the segments of an SMS, for a plain acceptance.
    #[must_use]
    pub fn with_segments(mut self, channel: &Arc<str>, segments: Option<u32>) -> Self {
        self.segments = segments.map(|segments| (channel.clone(), segments));
        self
    }

    /// The provider's receipts and log carry our send key, so its id is not indexed.
    #[must_use]
    pub fn with_send_key_reference(mut self) -> Self {
        self.has_send_key_reference = true;
        self
    }

    /// No request template matches it, and it waits until one does.
    #[must_use]
    pub fn without_form(mut self, without_form: bool) -> Self {
        self.without_form = without_form;
        self
    }

    /// A request of this attempt may have had an effect until now.
    #[must_use]
    pub fn requested(mut self) -> Self {
        self.change.requested = true;
        self
    }

    /// The next request goes out under the next generation's send key.
    #[must_use]
    pub fn new_key(mut self, new_key: bool) -> Self {
        self.change.new_key = new_key;
        self
    }

    /// The next request goes to this provider, if it is available then. It gets a new send key, so that nothing which
    /// this provider says ends doubt about another. For a move to `sent`, it is the provider that has accepted it.
    #[must_use]
    pub fn with(mut self, provider: Arc<str>) -> Self {
        self.change.new_key |= self.change.to != Phase::Sent;
        self.provider = Some(provider);
        self
    }

    /// It is sent again although an earlier request may have brought it. For a row that has ended, that request is a resend
    /// which a gap may have lost. It is added to `sends`, because several rules assume a request for each possible duplicate.
    #[must_use]
    pub fn possible_duplicate(mut self) -> Self {
        self.change.possible_duplicate = true;
        self
    }

    /// Applies only if the notification has not expired, by the database's clock.
    #[must_use]
    pub fn unless_expired(mut self) -> Self {
        self.unless_expired = true;
        self
    }

    /// Sets the provider's last response text, already sanitized.
    #[must_use]
    pub fn text(mut self, text: &str) -> Self {
        if !text.is_empty() {
            self.text = Some(text.to_owned());
        }
        self
    }

    /// Records why it fails, is suppressed or stays open after a failed request, given the last outcome if that is known.
    #[must_use]
    pub fn caused_by(mut self, outcome: Option<&Outcome>) -> Self {
        self.failure = Failure::of(self.change.to, outcome);
        self.sent_nothing = matches!(
            outcome,
            Some(Outcome::Refused { .. } | Outcome::NotSent { .. })
        );
        self.has_retry_after =
            matches!(outcome, Some(Outcome::NotSent { retry_after, .. }) if retry_after.is_some());
        self.wait_reason = match outcome {
            Some(Outcome::NotSent { cause, .. }) if cause.is_planned_wait() => Some(*cause),
            Some(_) | None => None,
        };
        match outcome {
            Some(Outcome::Refused { text, .. }) if self.failure.is_some() => self.text(text),
            Some(_) | None => self,
        }
    }

    /// Records the logged refusal for which it ends, with the reason that the same refusal in a response has.
    #[must_use]
    pub fn refused_in_log(mut self, record: &StagedRecord) -> Self {
        self.failure = Some(Failure {
            reason: record.opted_out_at.map_or("refused", |_| "opted_out"),
            code: record.error_code.clone(),
            cause: record
                .opted_out_at
                .map(|_| FailureCause::Refused)
                .or(record.cause),
        });
        self.text(&format!(
            "the provider's log shows {}",
            record.describe_refusal()
        ))
    }

    /// Adds a history line, written only if the move applies. A repeat of the previous line only increments its
    /// count. A provider's text must follow a colon, because an erasure keeps what precedes the first one.
    #[must_use]
    pub fn note(mut self, actor: &str, event: &'static str, detail: String) -> Self {
        self.plain_acceptance = false;
        self.note = Some(HistoryNote {
            actor: actor.to_owned(),
            event,
            detail,
            code: None,
        });
        self
    }

    /// Fences it by the attempt that [`crate::Ledger::take_over_for_operator`] has returned.
    #[must_use]
    pub fn at_attempt(mut self, attempt: u32) -> Self {
        self.attempt = attempt;
        self
    }

    /// Sets the code of the history line that [`Move::note`] has added.
    #[must_use]
    pub fn with_code(mut self, code: Option<HistoryCode>) -> Self {
        if let Some(note) = &mut self.note {
            note.code = code;
        }
        self
    }

    /// Converts a move that proves acceptance by `provider` into a receipt, for when it lost its compare-and-set.
    #[must_use]
    pub fn as_evidence(&self, provider: &Arc<str>) -> Option<IncomingReceipt> {
        let proved = matches!(
            self.change.source,
            Some(Source::Response | Source::Replay | Source::LookUp)
        );
        proved.then(|| IncomingReceipt {
            provider: provider.clone(),
            receipt: Receipt {
                reference: self.proved_key.or(Some(self.id)),
                provider_id: self.provider_id.clone(),
                delivery: Delivery::Accepted,
                opted_out: false,
                at: None,
                text: "the response arrived late".into(),
                error_code: None,
                cause: None,
                beyond: ReceiptScope::Nothing,
            },
        })
    }

    /// Converts a lost move into one that only ends the request's lease, if a receipt can have blocked it. The resolver
    /// then sees the receipt at once. A lease that expired instead would count as a crash of its holder.
    #[must_use]
    pub fn as_release(&self) -> Option<Self> {
        if matches!(self.change.to, Phase::Sent | Phase::Sending) {
            return None;
        }
        let release = Self::new(self.id, self.attempt, Phase::Sending, Phase::Sending).ok()?;
        Some(Self {
            record: self.record.clone(),
            ..release.wait(Duration::ZERO).doubt(DoubtAfter::Kept)
        })
    }

    /// The notification's id.
    #[must_use]
    pub fn id(&self) -> Uuid {
        self.id
    }

    /// The attempt that it was decided for.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// The target phase.
    #[must_use]
    pub fn to(&self) -> Phase {
        self.change.to
    }

    /// Whether it records only that a first claim was accepted.
    #[must_use]
    pub fn is_plain_acceptance(&self) -> bool {
        self.plain_acceptance
    }

    /// The claim batch's token, for a plain acceptance.
    pub(super) fn acceptance(&self) -> Option<Uuid> {
        let record = self.record.as_ref().filter(|_| self.plain_acceptance);
        record.map(|record| record.token)
    }

    pub(super) fn row(&self) -> MoveRow<'_> {
        let change = &self.change;
        let note = self.note.as_ref();
        MoveRow {
            id: self.id,
            attempt: self.attempt,
            was: self.from.as_str(),
            becomes: change.to.as_str(),
            wait: change.wait.map(seconds),
            keeps_doubt: change.doubt == DoubtAfter::Kept,
            cause: match change.doubt {
                DoubtAfter::Because(cause) => Some(cause.as_str()),
                DoubtAfter::Ended | DoubtAfter::Kept => None,
            },
            proof: change.source.map(Source::as_str),
            provider: self.provider.as_deref(),
            provider_id: self.provider_id.as_deref(),
            last_text: self.text.as_deref(),
            wait_reason: self.wait_reason.map(NotSent::as_str),
            reason: self.failure.as_ref().map(|failure| failure.reason),
            error_code: self
                .failure
                .as_ref()
                .and_then(|failure| failure.code.as_deref()),
            failure_cause: self
                .failure
                .as_ref()
                .and_then(|failure| Some(failure.cause?.as_str())),
            uncounted: change.uncounted,
            requested: change.requested,
            resets_window: change.key_unused && self.started_window,
            new_key: change.new_key,
            checked: change.checked,
            routed: change.routed,
            empty_read: change.empty_read,
            possible_duplicate: change.possible_duplicate,
            is_failed_resend: self.sent_nothing
                && change.doubt == DoubtAfter::Kept
                && !change.uncounted,
            has_retry_after: self.has_retry_after,
            unless_expired: self.unless_expired,
            has_send_key_reference: self.has_send_key_reference,
            without_form: self.without_form,
            actor: note.map(|note| &*note.actor),
            event: note.map(|note| note.event),
            detail: note.map(|note| &*note.detail),
            code: note.and_then(|note| note.code).map(HistoryCode::as_str),
        }
    }

    /// The send key under which a log has the message. A response that takes effect is about the row's own key.
    pub(super) fn logged_key(&self) -> Option<Uuid> {
        let is_logged = self.change.source == Some(Source::LookUp);
        self.proved_key.filter(|_| is_logged)
    }

    /// The id of the provider record from which acceptance was inferred.
    pub(super) fn inferred(&self) -> Option<&str> {
        let is_inferred = self.change.source == Some(Source::Inferred);
        self.provider_id.as_deref().filter(|_| is_inferred)
    }
}

/// A move as a statement parameter. Defaults are omitted to keep the JSON small.
#[derive(Serialize)]
pub(super) struct MoveRow<'m> {
    id: Uuid,
    attempt: u32,
    was: &'static str,
    becomes: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    wait: Option<f64>,
    #[serde(skip_serializing_if = "is_false")]
    keeps_doubt: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proof: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    provider: Option<&'m str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    provider_id: Option<&'m str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_text: Option<&'m str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wait_reason: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_code: Option<&'m str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure_cause: Option<&'static str>,
    #[serde(skip_serializing_if = "is_false")]
    uncounted: bool,
    #[serde(skip_serializing_if = "is_false")]
    requested: bool,
    #[serde(skip_serializing_if = "is_false")]
    resets_window: bool,
    #[serde(skip_serializing_if = "is_false")]
    new_key: bool,
    #[serde(skip_serializing_if = "is_false")]
    checked: bool,
    #[serde(skip_serializing_if = "is_false")]
    routed: bool,
    #[serde(skip_serializing_if = "is_false")]
    empty_read: bool,
    #[serde(skip_serializing_if = "is_false")]
    possible_duplicate: bool,
    #[serde(skip_serializing_if = "is_false")]
    is_failed_resend: bool,
    #[serde(skip_serializing_if = "is_false")]
    has_retry_after: bool,
    #[serde(skip_serializing_if = "is_false")]
    unless_expired: bool,
    #[serde(skip_serializing_if = "is_false")]
    has_send_key_reference: bool,
    #[serde(skip_serializing_if = "is_false")]
    without_form: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    actor: Option<&'m str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<&'m str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'static str>,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde requires this signature"
)]
fn is_false(value: &bool) -> bool {
    !value
}
