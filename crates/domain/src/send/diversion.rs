//! Diversion: on a channel with `latest_only`, a person who asks again is served by another provider.
//!
//! It applies only to a message's first request, so it makes no duplicate.
//!
//! Suppose that someone asks for a third code 5 s after the second, whose request is in flight or whose receipt is not
//! yet overdue. The third code is then diverted if the *first* did not arrive. A missing receipt counts only if nuncio
//! could receive receipts all the time, and regardless of how quickly the route usually reports.
//!
//! A missing receipt is weak evidence against a route: SMS pumping requests codes for unusual countries, and must not
//! move them to the spare. So a code that merely had no receipt counts towards avoiding its route only if the provider
//! usually confirms deliveries there, or if the route has no history and the channel's `regions` lists the country.
//!
//! nuncio diverts a message if the previous request for that recipient:
//!
//! - was not delivered, with the cause *route* or *unclear*, and no resend was delivered either;
//! - is in doubt; or
//! - has had no final receipt for 15 s, on a channel with `resend.undelivered_after`.
//!
//! nuncio does not divert a message if that could bypass an opt-out or a deliberate refusal:
//!
//! - The channel has a `category`.
//! - One of the recipient's recent messages failed for another reason, such as a fraud guard, an opt-out or an error
//!   code that nuncio does not know.
//! - The database was restored less than `expires_after` ago, and may have lost the record of such a refusal.

use std::cmp::Reverse;

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use crate::evidence::receipt::{Delivery, FailureCause};
use crate::request::{ProviderRequest, RequestOutcome};

/// How long a request may lack a final receipt. Usual deliveries take seconds, and forms offer "send again" after 30.
pub const RECEIPT_PATIENCE: TimeDelta = TimeDelta::seconds(15);

/// A recipient's other messages on one channel, asked for within its `expires_after`.
#[derive(Clone, Debug, Default)]
pub struct RecipientHistory {
    pub messages: Vec<EarlierMessage>,
    /// The ledger has a gap in that time, which may hide a refusal.
    pub has_gap: bool,
    /// The database's clock, before the requests were read.
    pub now: DateTime<Utc>,
}

#[derive(Clone, Debug, Default)]
pub struct EarlierMessage {
    pub id: Uuid,
    /// It has failed, or a provider has refused one of its requests for good.
    pub is_refused: bool,
    pub requests: Vec<ProviderRequest>,
}

/// The request whose provider the next message leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedRequest {
    pub notification: Uuid,
    pub provider: String,
    /// What became of it, for the history.
    pub result: &'static str,
    /// A delivery by the spare counts towards avoiding its route.
    pub counts_as_rescue: bool,
}

/// What the lack of a final receipt says about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingReceipt {
    /// Nothing, since nuncio may have missed the receipt.
    Meaningless,
    /// Enough to divert a person who asks again, but its route may never confirm deliveries.
    Suspicious,
    /// It also counts against the route.
    BlamesRoute,
}

impl RecipientHistory {
    /// The previous request, if it has not arrived and another provider may try. One that is too young to tell is
    /// skipped.
    pub fn failed_request(
        &self,
        missing_receipt: impl Fn(&ProviderRequest) -> MissingReceipt,
    ) -> Option<FailedRequest> {
        if self.has_gap || self.messages.iter().any(EarlierMessage::forbids_diversion) {
            return None;
        }
        let (notification, previous) = self
            .messages
            .iter()
            .flat_map(|message| message.requests.iter().map(|it| (message.id, it)))
            .filter(|(_, request)| self.has_result(request))
            .min_by_key(|(_, request)| Reverse(request.requested_at))?;
        let missing = missing_receipt(previous);
        let (result, counts_as_rescue) = if previous.outcome == RequestOutcome::Unknown {
            ("is in doubt", true)
        } else if previous.delivery == Some(Delivery::Undelivered) {
            ("was not delivered", true)
        } else if !previous.has_final_receipt() && missing != MissingReceipt::Meaningless {
            (
                "has no final receipt",
                missing == MissingReceipt::BlamesRoute,
            )
        } else {
            return None;
        };
        Some(FailedRequest {
            notification,
            provider: previous.provider.clone()?,
            result,
            counts_as_rescue,
        })
    }

    fn has_result(&self, request: &ProviderRequest) -> bool {
        let age = request.ended_at.map(|at| self.now - at);
        match request.outcome {
            RequestOutcome::NotSent | RequestOutcome::Pending => false,
            // One in flight ends now or later.
            RequestOutcome::Unknown => age > Some(TimeDelta::zero()),
            RequestOutcome::Accepted => {
                request.has_final_receipt() || age >= Some(RECEIPT_PATIENCE)
            }
        }
    }
}

impl EarlierMessage {
    /// Another provider must not bypass a fraud guard or an opt-out, and an unknown code may be one.
    fn forbids_diversion(&self) -> bool {
        let is_forbidding = |request: &ProviderRequest| {
            let has_failed = request.delivery.is_some_and(Delivery::is_failure);
            (has_failed || request.cause.is_some())
                && !request.cause.is_some_and(FailureCause::allows_resend)
        };
        self.is_refused || self.requests.iter().any(is_forbidding)
    }
}

#[cfg(test)]
mod tests {
    use super::Delivery::{Bounced, Complained, Delivered, Forwarded, Undelivered};
    use super::FailureCause::{Recipient, Refused, Route, Unclear};
    use super::RequestOutcome::{Accepted, NotSent, Unknown};
    use super::*;

    const NOW: DateTime<Utc> = DateTime::UNIX_EPOCH;

    fn request(provider: &str, age: i64, outcome: RequestOutcome) -> ProviderRequest {
        let at = Some(NOW - TimeDelta::seconds(age));
        ProviderRequest {
            provider: Some(provider.to_owned()),
            requested_at: at,
            ended_at: at,
            outcome,
            ..ProviderRequest::PENDING
        }
    }

    fn reported(age: i64, delivery: Delivery, cause: Option<FailureCause>) -> ProviderRequest {
        ProviderRequest {
            delivery: Some(delivery),
            cause,
            ..request("a", age, Accepted)
        }
    }

    fn history(requests: &[ProviderRequest]) -> RecipientHistory {
        let message = |request: &ProviderRequest| EarlierMessage {
            requests: vec![request.clone()],
            ..EarlierMessage::default()
        };
        RecipientHistory {
            messages: requests.iter().map(message).collect(),
            has_gap: false,
            now: NOW,
        }
    }

    /// Receipts work at the provider `a`.
    fn left(history: &RecipientHistory) -> Option<String> {
        let failed = history.failed_request(|it| match it.provider.as_deref() {
            Some("a") => MissingReceipt::Suspicious,
            _ => MissingReceipt::Meaningless,
        });
        failed.map(|it| it.provider)
    }

    #[test]
    fn the_previous_request_with_a_result_decides() {
        let failed = || reported(30, Undelivered, Some(Route));
        for (requests, expected) in [
            (vec![], None),
            (vec![failed()], Some("a")),
            (vec![reported(1, Undelivered, Some(Unclear))], Some("a")),
            (vec![request("b", 1, Unknown)], Some("b")),
            (vec![request("b", 0, Unknown)], None),
            (vec![request("a", 30, NotSent)], None),
            (vec![request("a", 14, Accepted)], None),
            (vec![request("a", 15, Accepted)], Some("a")),
            (vec![reported(15, Forwarded, None)], Some("a")),
            (vec![request("b", 15, Accepted)], None),
            (vec![reported(30, Delivered, None)], None),
            (vec![failed(), reported(5, Delivered, None)], None),
            (vec![reported(60, Delivered, None), failed()], Some("a")),
            (vec![failed(), request("b", 5, Accepted)], Some("a")),
            (vec![failed(), request("b", 5, Unknown)], Some("b")),
        ] {
            let found = left(&history(&requests));
            assert_eq!(found.as_deref(), expected, "{requests:?}");
        }
    }

    #[test]
    fn any_other_failure_or_a_gap_forbids_it() {
        let failed = reported(5, Undelivered, Some(Route));
        for (delivery, cause) in [
            (Undelivered, None),
            (Undelivered, Some(Refused)),
            (Undelivered, Some(Recipient)),
            (Bounced, None),
            (Complained, None),
            // An opt-out.
            (Delivered, Some(Refused)),
        ] {
            let requests = [reported(500, delivery, cause), failed.clone()];
            assert_eq!(left(&history(&requests)), None, "{delivery} {cause:?}");
        }
        let mut refused = history(&[failed]);
        let mut restored = refused.clone();
        refused.messages.push(EarlierMessage {
            is_refused: true,
            ..EarlierMessage::default()
        });
        restored.has_gap = true;
        assert_eq!((left(&refused), left(&restored)), (None, None));
    }
}
