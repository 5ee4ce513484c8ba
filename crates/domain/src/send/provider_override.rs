//! A channel's own sender and validity at one provider.

/// A channel's values for keys of one provider, which replace the provider's own.
#[derive(Clone, Debug)]
pub struct ProviderOverride {
    pub provider: String,
    pub from: Option<String>,
    /// In seconds.
    pub validity: Option<u64>,
}
