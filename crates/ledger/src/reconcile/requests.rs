//! What the records of a resent notification add to the comparison with a log. Pure.
//!
//! Each rule follows from a record that exists. A row that lacks some is therefore read by its counts alone.

use uuid::Uuid;

use super::pages::ComparedRow;
use nuncio_domain::request::{ProviderRequest, RequestOutcome};

impl ComparedRow {
    /// The requests whose messages would prove it sent, oldest first.
    pub fn current_requests(&self) -> impl Iterator<Item = &ProviderRequest> {
        self.requests
            .iter()
            .filter(|it| it.outcome >= RequestOutcome::Unknown && !self.is_replaced(it))
    }

    /// Those of them that went to this provider.
    #[must_use]
    pub fn requests_at(&self, provider: &str) -> Vec<&ProviderRequest> {
        self.current_requests()
            .filter(|it| it.provider.as_deref() == Some(provider))
            .collect()
    }

    /// Whether this provider may have its latest request: it is the row's, or a gap counts as a request at it.
    #[must_use]
    pub fn may_be_at(&self, provider: &str) -> bool {
        self.provider == provider || self.gap_providers.iter().any(|it| it == provider)
    }

    /// Whether this provider may have one of its current requests.
    #[must_use]
    pub fn has_used(&self, provider: &str) -> bool {
        self.may_be_at(provider) || !self.requests_at(provider).is_empty()
    }

    /// Whether it may have been sent in a gap of the ledger.
    #[must_use]
    pub fn is_in_gap(&self) -> bool {
        !self.gap_providers.is_empty()
    }

    /// Whether an operator has since resent this request's message as undelivered.
    #[must_use]
    pub fn is_replaced(&self, request: &ProviderRequest) -> bool {
        request.is_replaced(Some(self.first_generation).filter(|it| *it > 1))
    }

    /// A request with this send key or provider id.
    #[must_use]
    pub fn request_named(&self, key: Option<Uuid>, id: Option<&str>) -> Option<&ProviderRequest> {
        self.requests.iter().find(|it| {
            key.is_some() && it.send_key == key || id.is_some() && it.provider_id.as_deref() == id
        })
    }

    /// The known ids of its messages, except the row's own.
    pub fn other_ids(&self) -> impl Iterator<Item = &String> {
        self.requests
            .iter()
            .filter_map(|it| it.provider_id.as_ref())
            .filter(|id| self.provider_id.as_ref() != Some(id) && !self.earlier_ids.contains(id))
            .chain(&self.earlier_ids)
    }

    /// The id of its message at this provider.
    #[must_use]
    pub fn id_at(&self, provider: &str) -> Option<&String> {
        if self.provider == provider {
            return self.provider_id.as_ref();
        }
        self.requests_at(provider)
            .into_iter()
            .find_map(|it| it.provider_id.as_ref())
    }
}
