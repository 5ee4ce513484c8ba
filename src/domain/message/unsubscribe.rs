//! The marker for an unsubscribe link in an email's text or HTML.
//!
//! The ledger stores the marker, and each request replaces it with the link of the stored `List-Unsubscribe` header. So
//! no comparison sees the link, and every request for a copy has the same bytes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::notification::Content;
use super::{email_headers, html};

/// No template engine, URL encoder or provider changes it, and no ordinary text contains it.
pub const MARKER: &str = "NUNCIO_UNSUBSCRIBE_URL";

/// A link has up to 1 kB, so this bounds what the markers add to a request.
pub const MAX_MARKERS: usize = 100;

/// What a mail program may turn into a link, from its scheme or host to the end of the word.
const URL: &str = r"(?i:https?:|mailto:|www\.|//|\w\.\w+(?::[0-9]+)?[/\\?#])[^\s<>]*";

/// The value of an HTML attribute. Between quotes, a URL may have spaces.
const VALUE: &str = r#"=\s*(?:"[^"]*"|'[^']*'|[^\s>]*)"#;

/// A URL, a tag or the text up to the next one, and an attribute's value.
static PATTERNS: LazyLock<Option<[Regex; 3]>> = LazyLock::new(|| {
    let part = format!("<[a-zA-Z](?:{VALUE}|[^>])*|[^<]+");
    Some([
        Regex::new(URL).ok()?,
        Regex::new(&part).ok()?,
        Regex::new(VALUE).ok()?,
    ])
});

/// Counts the markers in a text and an HTML body.
#[must_use]
pub fn count_markers(bodies: [&Option<String>; 2]) -> usize {
    bodies
        .into_iter()
        .flatten()
        .map(|body| body.matches(MARKER).count())
        .sum()
}

/// Writes the markers in lower case, in which they make no link.
#[must_use]
pub fn neutralize(text: &str) -> String {
    text.replace(MARKER, &MARKER.to_lowercase())
}

/// Neutralizes the markers inside another URL, whose owner would otherwise get the recipient's link.
#[must_use]
pub fn neutralize_in_urls(body: &str, is_html: bool) -> String {
    let Some([url, part, value]) = &*PATTERNS else {
        return neutralize(body);
    };
    let in_text = |text: &str| {
        url.replace_all(text, |it: &Captures<'_>| neutralize(&it[0]))
            .into_owned()
    };
    if !is_html {
        return in_text(body);
    }
    // Entities can disguise a URL, so only a marker that begins the value is a link.
    let in_value = |it: &Captures<'_>| {
        let content = it[0][1..]
            .trim_start()
            .trim_start_matches(['"', '\''])
            .trim_start();
        let rest = content.strip_prefix(MARKER).unwrap_or(content);
        it[0][..it[0].len() - rest.len()].to_owned() + &neutralize(rest)
    };
    let in_part = |it: &Captures<'_>| {
        if !it[0].contains(MARKER) {
            it[0].to_owned()
        } else if it[0].starts_with('<') {
            value.replace_all(&it[0], in_value).into_owned()
        } else {
            Vec::from_iter(it[0].split("&nbsp;").map(in_text)).join("&nbsp;")
        }
    };
    part.replace_all(body, in_part).into_owned()
}

/// The web link of the `List-Unsubscribe` header, or else its `mailto:` link.
#[must_use]
pub fn link(headers: &BTreeMap<String, String>) -> Option<&str> {
    let header = email_headers::find(headers, email_headers::UNSUBSCRIBE)?;
    let links = header
        .split('<')
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('>')?.0.trim()))
        .filter(|link| link.bytes().all(|byte| byte.is_ascii_graphic()));
    ["https://", "http://", "mailto:"]
        .into_iter()
        .find_map(|scheme| links.clone().find(|link| link.starts_with(scheme)))
}

/// Replaces the markers in whole bodies. Intake ensures a link, so only a preview keeps them.
#[must_use]
pub fn insert_link(mut content: Cow<'_, Content>) -> Cow<'_, Content> {
    let extended = content.extended.as_ref();
    if extended.is_some_and(|it| it.has_unsubscribe_marker)
        && let Some(link) = link(&content.headers).map(str::to_owned)
    {
        let Content { text, html, .. } = content.to_mut();
        for (body, link) in [(html, html::escape(&link)), (text, link)] {
            *body = body.as_ref().map(|body| body.replace(MARKER, &link));
        }
    }
    content
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_marker_outside_other_urls_stays_a_link() {
        for (is_html, body) in [
            (
                false,
                "LINK Stop:LINK (LINK) [Stop](LINK) <LINK> 配信停止：LINK",
            ),
            (
                false,
                "https://example.org/?u=INERT&v=INERT LINK\nHTTP://INERT\nLINK",
            ),
            (
                false,
                "example.org/INERT www.example.org?INERT mailto:a@example.org?body=INERT",
            ),
            (
                true,
                r#"<a href="https://example.org">Shop</a>|<a href=" LINK">LINK</a><a href=LINK>"#,
            ),
            (
                true,
                r#"<img src="https://example.org/?a=> 'INERT"><a href='LINK'>"#,
            ),
            (
                true,
                "<a href = 'h&#116;tps&colon;x\nINERT'><img src=//example.org/INERT>",
            ),
            (
                true,
                "<p>https:&#x2F;&#x2F;example.org&#x2F;INERT&nbsp;LINK</p>",
            ),
            (
                true,
                r#"1 < 2, it's <!--[if mso]><v:rect href="LINK"><![endif]-->"#,
            ),
        ] {
            let body = body.replace("LINK", MARKER);
            assert_eq!(
                neutralize_in_urls(&body.replace("INERT", MARKER), is_html),
                body.replace("INERT", &neutralize(MARKER))
            );
        }
    }

    #[test]
    fn neutralizing_changes_nothing_but_the_case_of_markers() {
        let parts = [
            MARKER, "<a ", "<", ">", "=", "\"", "'", " ", "\u{a0}", "https://", "ü", "&nbsp;",
        ];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..1000 {
            let body = String::from_iter((0..12).map(|_| parts[random.usize(..parts.len())]));
            assert_eq!(
                neutralize(&neutralize_in_urls(&body, random.bool())),
                neutralize(&body)
            );
        }
    }
}
