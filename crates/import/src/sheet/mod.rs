//! Reads tables: xlsx, or CSV of any dialect and encoding, with optional titles above the header.
//!
//! [`lines`] decodes the text, [`rows`] splits it into cells, and `columns` finds the header and picks columns.

pub(crate) mod columns;
pub(crate) mod headings;
pub mod lines;
pub mod rows;
mod xlsx;
