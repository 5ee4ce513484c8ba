//! Reads lists of recipients, such as opt-out exports.

pub mod addresses;
mod ambiguity;
pub(crate) mod columns;
pub mod consent;
pub mod reader;
pub(crate) mod stray;
mod vocabulary;
