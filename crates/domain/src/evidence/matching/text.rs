//! Compares a record's text with the texts of notifications.

use crate::evidence::smart_encoding::stable_part;

/// How a record's text compares with a notification's, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TextMatch {
    Different,
    /// One of them is missing, redacted or erased.
    Unknown,
    /// A provider may add a footer, and an export may truncate.
    Similar,
    /// Apart from the characters that a provider replaces to save segments.
    Exact,
}

impl TextMatch {
    pub(super) fn of(ours: Option<&ComparableText>, logged: Option<&ComparableText>) -> Self {
        let Some((ours, logged)) = ours.zip(logged) else {
            return Self::Unknown;
        };
        if ours.stable == logged.stable {
            Self::Exact
        } else if !logged.words.trim().is_empty()
            && (logged.words.contains(&ours.words)
                || logged.is_truncated && ours.words.starts_with(logged.words.trim_end()))
        {
            Self::Similar
        } else {
            Self::Different
        }
    }
}

/// A text that is prepared for many comparisons.
pub(super) struct ComparableText {
    /// Equal for texts that match exactly.
    pub(super) stable: String,
    /// Lower-case words with a space on each side, so that a substring search finds whole words.
    words: String,
    is_truncated: bool,
}

impl ComparableText {
    /// `None` for a redacted text.
    pub(super) fn new(text: &str) -> Option<Self> {
        let words = plain(text);
        let is_masked = text.trim().chars().all(|c| "*-".contains(c));
        (!is_masked && words != "redacted").then(|| Self {
            stable: stable_part(text),
            words: format!(" {words} "),
            is_truncated: text.ends_with("...") || text.ends_with('…'),
        })
    }
}

/// The part of a text that is equal for texts that match exactly. `None` for a redacted text.
#[must_use]
pub fn exact_text(text: &str) -> Option<String> {
    ComparableText::new(text).map(|it| it.stable)
}

/// Lower case, with single spaces between words.
#[must_use]
pub fn plain(text: &str) -> String {
    let text = text.to_lowercase();
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '\'');
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join(" ")
}
