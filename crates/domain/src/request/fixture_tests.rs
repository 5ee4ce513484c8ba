//! Samples for the tests of this module, which the model checker includes too.

use chrono::DateTime;

use super::domain::evidence::receipt::{Delivery, FailureCause, Receipt, ReceiptScope};
use super::domain::message::identity::send_key;
use super::domain::phase::Phase;
use super::domain::request::{ProviderRequest, RequestOutcome, RequestOwner, Requests};
use super::domain::send::settle::Source;

/// A notification that the provider `first` has just accepted as `A`, on a channel with both kinds of delivery resend.
pub fn sent() -> Requests {
    let (id, now) = (send_key("sms", "k", 1), DateTime::UNIX_EPOCH);
    let row = RequestOwner {
        id,
        phase: Phase::Sent,
        sends: 1,
        send_key: id,
        provider: "first".into(),
        provider_id: Some("A".into()),
        settled_by: Some(Source::Response),
        delivery: None,
        possible_duplicates: 0,
        expires_at: None,
        is_erased: false,
        is_pinned: false,
        resent_generation: None,
        is_resent_by_operator: false,
        refused_by: Vec::new(),
        gap_noticed_at: None,
        undelivered_since: Some(now),
        late_since: Some(now),
        has_spare: true,
        awaits_credit: false,
    };
    let request = ProviderRequest {
        sends: 1,
        provider: Some("first".into()),
        send_key: Some(id),
        requested_at: Some(now),
        ended_at: Some(now),
        outcome: RequestOutcome::Accepted,
        provider_id: Some("A".into()),
        ..ProviderRequest::PENDING
    };
    Requests {
        row,
        list: vec![request],
        now,
        notes: Vec::new(),
        released: None,
    }
}

pub fn receipt(
    generation: u32,
    id: Option<&str>,
    delivery: Delivery,
    cause: Option<FailureCause>,
) -> Receipt {
    Receipt {
        reference: Some(send_key("sms", "k", generation)),
        provider_id: id.map(str::to_owned),
        delivery,
        opted_out: false,
        at: None,
        text: String::new(),
        error_code: None,
        cause,
        beyond: ReceiptScope::Nothing,
    }
}
