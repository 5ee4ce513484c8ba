//! Checks on text that is stored or displayed.

/// Bounded, and free of characters that break storage (NUL) or terminals (escapes), or that disguise a line (bidi
/// controls, line separators).
pub(super) fn is_clean(text: &str, max_length: usize) {
    let harmful = |c: char| {
        c.is_control()
            || matches!(c, '\u{2028}' | '\u{2029}' | '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}')
    };
    assert!(!text.contains(harmful), "not clean: {text:?}");
    let length = text.chars().count();
    assert!(
        length <= max_length,
        "{length} characters, {max_length} at most: {text:?}"
    );
}
