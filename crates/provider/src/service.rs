//! The description of a supported service.

use super::facts::VendorFacts;
use super::settings::{AdapterSetup, CommonSettings};
use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::message::notification::Kind;
use nuncio_toml::Section;

/// An SMS or email service: the `kind` of a `[providers.NAME]` table.
pub struct Service {
    /// The name in the configuration.
    pub name: &'static str,
    /// The kinds of channel that it supports.
    pub carries: &'static [Kind],
    /// Its documented guarantees, with receipts enabled. `None` if they depend on the configuration.
    pub capability: Option<Capability>,
    /// Caveats, in a sentence or two.
    pub remark: &'static str,
    pub facts: VendorFacts,
    /// Reads its service-specific settings.
    pub(crate) read:
        for<'s, 'r, 'de, 'c> fn(&'s mut Section<'r, 'de>, &'c CommonSettings) -> AdapterSetup,
}
