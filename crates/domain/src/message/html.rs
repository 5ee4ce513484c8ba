//! HTML escaping, as Jinja2 does it.

/// Escapes text for an element or a quoted attribute.
#[must_use]
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&#34;"),
            '\'' => escaped.push_str("&#39;"),
            other => escaped.push(other),
        }
    }
    escaped
}

/// Whether two bodies differ at most in the entities that the rules of 0.5.0 wrote for `/`, `'` and `"`.
pub(super) fn is_same(a: &str, b: &str) -> bool {
    let current = |html: &str| {
        html.replace("&#x2f;", "/")
            .replace("&#x27;", "&#39;")
            .replace("&quot;", "&#34;")
    };
    current(a) == current(b)
}
