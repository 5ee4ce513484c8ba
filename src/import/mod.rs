//! Reads files from operators and providers: CSV, xlsx, plain lists and Postfix logs. Never prints.
//!
//! `keys`, `proof` and `recipients` each read one kind of file. They share the table reader and column picker in
//! `sheet`, and the rule for national phone numbers in `region`. `postfix` reads a relay's log for `proof`.

pub(crate) mod keys;
pub mod postfix;
pub(crate) mod proof;
pub(crate) mod recipients;
pub(crate) mod region;
pub(crate) mod sheet;
