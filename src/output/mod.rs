//! Formats text for people: terminal-safe strings, tables, progress and spreadsheets.

pub(crate) mod csv;
pub(crate) mod format;
pub(crate) mod json;
pub(crate) mod progress;
pub(crate) mod rich_text;
pub mod table;
pub mod terminal;
pub(crate) mod workbook;

/// "1 notification", "2 notifications".
pub(crate) fn plural(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}
