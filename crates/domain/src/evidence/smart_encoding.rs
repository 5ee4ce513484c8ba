//! Compares an SMS with its copy in a provider's log, which may have been rewritten to need fewer segments.

/// Whether the log shows the text that was sent.
///
/// "Smart encoding" replaces quotes, dashes, dots and spaces with GSM characters. Only letters and digits are stable.
#[must_use]
pub fn matches(sent: &str, shown: &str) -> bool {
    stable_part(sent) == stable_part(shown)
}

/// The characters that providers never rewrite, or the whole text if it has none.
pub(super) fn stable_part(text: &str) -> String {
    // Modifier letters are quotes of a kind.
    let is_kept = |c: &char| c.is_alphanumeric() && !('\u{2b0}'..='\u{2ff}').contains(c);
    let kept: String = text.chars().filter(is_kept).collect();
    if kept.is_empty() {
        text.trim().to_owned()
    } else {
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_match_by_their_letters_and_digits() {
        let sent = "“Zoë’s” code\u{a0}is 1234 – don\u{2bc}t share it…";
        for shown in [sent, "\"Zoë's\" code is 1234 - don't share it..."] {
            assert!(matches(sent, shown), "{shown}");
        }
        for shown in [
            "",
            "\"Zoë's\" code is 1235 - don't share it...",
            "\"Zoë's\" code is 1234",
            "Once more: \"Zoë's\" code is 1234 - don't share it...",
        ] {
            assert!(!matches(sent, shown), "{shown}");
        }
    }

    #[test]
    fn texts_without_letters_match_only_if_equal() {
        assert!(matches("👍", " 👍 "));
        assert!(!matches("👍", "🎉"));
    }
}
