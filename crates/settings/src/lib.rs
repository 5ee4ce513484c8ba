//! The plain settings that `nuncio-config` produces and `nuncio-ledger` takes. Because both get them from here, neither
//! depends on the other: they compile in parallel, and an edit of an adapter does not rebuild the ledger.
//!
//! It may depend on `nuncio-toml` and the crates below it, so it knows no adapter. Start with [`ledger::LedgerSettings`]
//! and [`channel::ChannelSettings`].

pub mod channel;
pub mod ledger;
pub mod url;
pub mod url_file;
pub mod visibility;
