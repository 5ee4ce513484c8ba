//! Matches the messages of a resent notification to its requests. Pure.

use chrono::TimeDelta;

use super::assign::{Basis, Link};
use super::scope::Scope;
use nuncio_domain::evidence::receipt::{Delivery, Receipt};
use nuncio_domain::request::{ProviderRequest, RequestOutcome};
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedRecord};

/// A message in the log, and the request that sent it.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestMatch<'p> {
    pub(super) link: Link<'p>,
    request: &'p ProviderRequest,
}

/// Gives each request at this provider at most one message: by its id, or else by its send key or time.
pub(super) fn match_requests<'p>(
    scope: &Scope,
    row: &'p ComparedRow,
    links: &[Link<'p>],
) -> Vec<RequestMatch<'p>> {
    let mut requests = row.requests_at(&scope.provider);
    let (mut matches, mut left) = (Vec::new(), links.to_vec());
    let no_wait = TimeDelta::zero();
    for (by_id, wait) in [(true, no_wait), (false, no_wait), (false, scope.queue_wait)] {
        left.retain(|&link| {
            let record = link.record;
            let is_proof = !scope.may_be_refusal(record.delivery)
                && (link.basis == Basis::Named || !scope.has_references);
            let is_replaced = link.basis == Basis::Named && !link.is_current;
            let index = requests.iter().position(|request| {
                if by_id {
                    request.provider_id.is_some() && request.provider_id == record.provider_id
                } else {
                    is_proof && !is_replaced && may_have_sent(scope, request, record, wait)
                }
            });
            matches.extend(index.map(|index| RequestMatch {
                link,
                request: requests.remove(index),
            }));
            index.is_none()
        });
    }
    matches
}

/// Whether a request of a sent notification to this provider may have left this record, which has no known id.
pub(super) fn expects(scope: &Scope, row: &ComparedRow, record: &StagedRecord) -> bool {
    if row.counted_messages() == 1 {
        return row.provider == scope.provider
            && (row.provider_id.is_none() || record.provider_id.is_none());
    }
    row.requests_at(&scope.provider)
        .iter()
        .any(|request| may_have_sent(scope, request, record, TimeDelta::zero()))
}

/// The messages that other providers have confirmed, except the row's own and those in this log.
pub(super) fn confirmed_elsewhere(scope: &Scope, row: &ComparedRow, links: &[Link<'_>]) -> usize {
    // Providers may share an account, which only comparable ids rule out.
    let is_unlisted = |id: &&String| {
        !scope.from_file
            && links.iter().all(|it| {
                it.record
                    .provider_id
                    .as_ref()
                    .is_some_and(|listed| listed != *id)
            })
    };
    row.current_requests()
        .filter(|it| {
            it.provider.as_ref() != Some(&scope.provider) && it.provider_id != row.provider_id
        })
        .filter(|it| it.provider.as_ref() != Some(&row.provider) || row.provider_id.is_some())
        .filter_map(|it| it.provider_id.as_ref())
        .filter(is_unlisted)
        .count()
}

fn may_have_sent(
    scope: &Scope,
    request: &ProviderRequest,
    record: &StagedRecord,
    wait: TimeDelta,
) -> bool {
    let (early, late) = scope.tolerance;
    let has_key_or_time = match record.reference {
        Some(key) => request.send_key == Some(key),
        None => request
            .requested_at
            .zip(request.ended_at)
            .is_some_and(|(start, end)| (start - early..=end + late + wait).contains(&record.at)),
    };
    has_key_or_time && (request.provider_id.is_none() || record.provider_id.is_none())
}

impl RequestMatch<'_> {
    /// Whether the log has a delivery status that no receipt has brought.
    pub(super) fn has_new_delivery(&self) -> bool {
        self.link.basis != Basis::Interchangeable
            && self.link.record.delivery > self.request.delivery.max(Some(Delivery::Accepted))
    }

    /// Whether the log adds anything to the request's record.
    pub(super) fn has_news(&self) -> bool {
        let receipt = self.receipt();
        self.request.outcome != RequestOutcome::Accepted
            || self.request.provider_id.is_none() && receipt.provider_id.is_some()
            || self.has_new_delivery()
            || receipt.opted_out
    }

    pub(super) fn receipt(&self) -> Receipt {
        let record = self.link.record;
        if self.link.basis == Basis::Interchangeable {
            let accepted = StagedRecord {
                delivery_at: record.at,
                ..StagedRecord::default()
            };
            return super::judge::as_receipt(&accepted, self.request.send_key);
        }
        super::judge::as_receipt(record, self.request.send_key)
    }
}
