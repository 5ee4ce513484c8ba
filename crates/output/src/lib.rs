//! Formats text for people: terminal-safe strings, tables, progress and spreadsheets.
//!
//! It may depend on `nuncio-domain` and `nuncio-runtime`. Start with [`terminal`], through which every command prints.

pub mod csv;
pub mod format;
pub mod json;
pub mod progress;
pub mod rich_text;
pub mod table;
pub mod terminal;
pub mod typed;
pub mod workbook;

/// "1 notification", "2 notifications".
pub fn plural(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// The form of a verb or pronoun that agrees with a count: `agree(1, "is", "are")` is "is".
pub fn agree<'a>(count: impl std::fmt::Display, singular: &'a str, plural: &'a str) -> &'a str {
    if count.to_string() == "1" {
        singular
    } else {
        plural
    }
}
