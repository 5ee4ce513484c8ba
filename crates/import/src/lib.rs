//! Reads files from operators and providers: CSV, xlsx, plain lists and Postfix logs. Never prints.
//!
//! `keys`, `proof` and `recipients` each read one kind of file. They share the table reader and column picker in
//! `sheet`, and the rule for national phone numbers in `region`. `postfix` reads a relay's log for `proof`. Their
//! errors name an option as a `field`.
//!
//! It may depend on `nuncio-config` and the crates below it. Start with `keys`, the simplest reader.

pub mod field;
pub mod keys;
pub mod memory;
pub mod postfix;
pub mod proof;
pub mod recipients;
pub mod region;
pub mod sheet;
