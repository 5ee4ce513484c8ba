//! Compares a record's text with the texts of notifications.

/// How a record's text compares with the texts of its recipient's notifications.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextMatch<'c> {
    Matches(&'c str),
    Differs,
    Unknown,
}

/// Whether a log has exactly this text, apart from what a provider does to it: it may redact the text, or replace
/// characters to save segments.
#[must_use]
pub fn is_same_text(ours: &str, logged: &str) -> bool {
    let logged = logged.trim();
    logged.is_empty() || crate::domain::evidence::smart_encoding::matches(ours, logged)
}

/// Lower case, with single spaces between words.
#[must_use]
pub fn plain(text: &str) -> String {
    let text = text.to_lowercase();
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '\'');
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join(" ")
}

/// Lower-case words with a space on each side, so that a substring search finds whole words. `None` for a redacted text.
pub(super) fn normalize(text: &str) -> Option<String> {
    let words = plain(text);
    (!matches!(&*words, "" | "redacted")).then(|| format!(" {words} "))
}

/// Compares with [normalized](normalize) texts. A provider may add a footer, and an export may truncate.
pub(super) fn compare<'c>(
    raw: Option<&str>,
    ours: impl Iterator<Item = Option<&'c str>>,
) -> TextMatch<'c> {
    let Some((raw, text)) = raw.zip(raw.and_then(normalize)) else {
        return TextMatch::Unknown;
    };
    let ours: Option<Vec<&str>> = ours.collect();
    let Some(ours) = ours.filter(|ours| !ours.is_empty()) else {
        return TextMatch::Unknown;
    };
    if let Some(equal) = ours.iter().find(|ours| **ours == text) {
        return TextMatch::Matches(equal);
    }
    let is_truncated = raw.ends_with("...") || raw.ends_with('…');
    let mut similar = ours
        .into_iter()
        .filter(|ours| text.contains(ours) || (is_truncated && ours.starts_with(text.trim_end())));
    match similar.next() {
        Some(first) if similar.all(|other| other == first) => TextMatch::Matches(first),
        Some(_) => TextMatch::Unknown,
        None => TextMatch::Differs,
    }
}
