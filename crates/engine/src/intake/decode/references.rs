//! Finds the `cid:` links of an HTML body (RFC 2392).

use std::cell::OnceCell;

use percent_encoding::percent_decode_str;

/// The references of one body. In doubt an id counts as referred to, because a broken image is the worse mistake.
pub(super) struct References<'a> {
    html: &'a str,
    /// Built only for an id that does not occur literally.
    unescaped: OnceCell<String>,
}

impl<'a> References<'a> {
    pub(super) fn new(html: &'a str) -> Self {
        let unescaped = OnceCell::new();
        Self { html, unescaped }
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        let link = format!("cid:{id}");
        let unescaped = || self.unescaped.get_or_init(|| unescape(self.html));
        has_link(self.html, &link) || has_link(unescaped(), &link.to_ascii_lowercase())
    }
}

/// Whether `link` occurs other than as the start of a longer one.
fn has_link(html: &str, link: &str) -> bool {
    let continues = |c: char| c.is_ascii_alphanumeric() || "._-@+".contains(c);
    let mut after_each = html.split(link).skip(1);
    after_each.any(|after| !after.starts_with(continues))
}

/// Decodes character references and then percent escapes, and converts to lower case.
fn unescape(html: &str) -> String {
    let mut parts = html.split('&');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let reference = part.split_once(';');
        let decoded = reference.and_then(|(name, rest)| Some((character(name)?, rest)));
        let (first, rest) = decoded.unwrap_or(('&', part));
        text.push(first);
        text.push_str(rest);
    }
    let text = percent_decode_str(&text).decode_utf8_lossy();
    text.to_ascii_lowercase()
}

/// The character of a reference, as far as escaping libraries write it for the characters of an id.
fn character(name: &str) -> Option<char> {
    let code = match name {
        "amp" => return Some('&'),
        "apos" => return Some('\''),
        _ => name.strip_prefix('#')?,
    };
    let code = match code.strip_prefix(['x', 'X']) {
        Some(hexadecimal) => u32::from_str_radix(hexadecimal, 16),
        None => code.parse(),
    };
    char::from_u32(code.ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_found_however_it_is_escaped() {
        let mut random = fastrand::Rng::with_seed(37);
        for _ in 0..2000 {
            let id: String = (0..random.u8(1..8))
                .filter_map(|_| random.choice(*b"aZ7.@+&=/$'").map(char::from))
                .collect();
            let escape = |c: char| match (random.u8(..5), u32::from(c)) {
                (0, code) => format!("%{code:02X}"),
                (1, code) => format!("&#{code};"),
                (2, code) => format!("&#x{code:x};"),
                _ if c == '&' => "&amp;".into(),
                _ => c.into(),
            };
            let escaped: String = id.chars().map(escape).collect();
            let html = format!("<p>é & 100%</p><img src=\"CID:{escaped}\">");
            let references = References::new(&html);
            assert!(references.contains(&id), "{html}");
            assert!(!references.contains(&format!("{id}b")), "{html}");
        }
    }

    #[test]
    fn the_start_of_another_id_is_no_reference() {
        let references = References::new("<td style=\"background: url('cid:logo2')\">logo</td>");
        assert!(references.contains("logo2") && !references.contains("logo"));
    }
}
