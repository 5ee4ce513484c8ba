//! The marker for an unsubscribe link in an email's text or HTML.
//!
//! The ledger stores the marker, and each request replaces it with the link of the stored `List-Unsubscribe` header. So
//! no comparison sees the link, and every request for a copy has the same bytes.
//!
//! The marker is not replaced inside another URL. Otherwise, a user could write a comment with the marker in a link to
//! their own site, and an email that quotes the comment would leak the recipient's link. If nuncio replaces another
//! marker in the same email, it writes the skipped markers in lower case.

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

const SCHEMES: [&str; 2] = ["https://", "http://"];

/// What a mail program may turn into a link, from its scheme or host to the end of the word.
const URL: &str = r"(?i:https?:|mailto:|www\.|//|\w\.\w+(?::[0-9]+)?[/\\?#])[^\s<>]*";

/// Chinese and Japanese have no spaces, so these end a URL in their text.
const CJK_PUNCTUATION: &str = "、。，．：；！？（）「」『』【】〈〉《》・";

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
    rewrite_urls(body, is_html, false)
}

/// Like [`neutralize_in_urls`], but keeps the markers that only seem to be in another URL: directly after a scheme, which
/// link editors add, and after CJK punctuation. A rule's output has only markers that its template has placed.
#[must_use]
pub fn repair_markers(body: &str, is_html: bool, is_from_rule: bool) -> String {
    if is_from_rule {
        let remove_scheme = |part: &str| match part.strip_suffix(MARKER) {
            Some(before) => trim_scheme(before).to_owned() + MARKER,
            None => part.to_owned(),
        };
        return body.split_inclusive(MARKER).map(remove_scheme).collect();
    }
    rewrite_urls(body, is_html, true)
}

/// Removes the scheme from a URL that has nothing else but the marker and closing punctuation.
fn strip_scheme(url: &str) -> Option<&str> {
    let (before, after) = url.split_once(MARKER)?;
    let is_scheme = SCHEMES.iter().any(|it| it.eq_ignore_ascii_case(before));
    (is_scheme && !after.contains(char::is_alphanumeric)).then(|| &url[before.len()..])
}

/// Removes a scheme from the end of a text.
fn trim_scheme(text: &str) -> &str {
    let trimmed = SCHEMES.iter().find_map(|scheme| {
        let (rest, end) = text.split_at_checked(text.len().checked_sub(scheme.len())?)?;
        end.eq_ignore_ascii_case(scheme).then_some(rest)
    });
    trimmed.unwrap_or(text)
}

fn rewrite_urls(body: &str, is_html: bool, repairs: bool) -> String {
    let Some([url, part, value]) = &*PATTERNS else {
        return neutralize(body);
    };
    // The stored body may have these markers in lower case.
    let restore = |text: &str| text.replace(&neutralize(MARKER), MARKER);
    let in_clause = |text: &str| {
        let rewrite = |it: &Captures<'_>| {
            strip_scheme(&it[0]).map_or_else(|| neutralize(&it[0]), str::to_owned)
        };
        url.replace_all(text, rewrite).into_owned()
    };
    let in_url = |it: &Captures<'_>| {
        if !repairs {
            return neutralize(&it[0]);
        }
        let restored = restore(&it[0]);
        let mut clauses = restored
            .split_inclusive(|c| CJK_PUNCTUATION.contains(c))
            .map(in_clause);
        // The space keeps a mail program from joining the link to the URL before it.
        clauses.next().unwrap_or_default()
            + &String::from_iter(clauses).replace(MARKER, &format!(" {MARKER}"))
    };
    let in_text = |text: &str| url.replace_all(text, in_url).into_owned();
    if !is_html {
        return in_text(body);
    }
    // Entities can disguise a URL, so only a marker that begins the value is a link.
    let in_value = |it: &Captures<'_>| {
        let content = it[0][1..]
            .trim_start()
            .trim_start_matches(['"', '\''])
            .trim_start();
        if repairs && let Some(marker) = strip_scheme(&restore(content)) {
            return it[0][..it[0].len() - content.len()].to_owned() + marker;
        }
        let rest = content.strip_prefix(MARKER).unwrap_or(content);
        it[0][..it[0].len() - rest.len()].to_owned() + &neutralize(rest)
    };
    let in_part = |it: &Captures<'_>| {
        if !restore(&it[0]).contains(MARKER) {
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
        let repairs = extended.is_some_and(|it| it.repairs_markers);
        let is_from_rule = content.rendered_by.is_some();
        let Content { text, html, .. } = content.to_mut();
        for (body, is_html, link) in [(html, true, html::escape(&link)), (text, false, link)] {
            let Some(body) = body else { continue };
            if repairs {
                *body = repair_markers(body, is_html, is_from_rule);
            }
            *body = body.replace(MARKER, &link);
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
    fn a_marker_after_a_bare_scheme_or_cjk_punctuation_is_repaired() {
        #[rustfmt::skip]
        let table = [
            (true, r#"<a href="https://LINK">http://LINK</a>"#, r#"<a href="LINK">LINK</a>"#),
            (true, "INERT <a href=INERT>LINK", "INERT <a href=INERT>LINK"),
            (false, "[Stop](https://LINK).", "[Stop](LINK)."),
            (true, "<a href='HTTPS://LINK'>Http://LINK</a>", "<a href='LINK'>LINK</a>"),
            (false, "https://example.org/へ。配信停止：LINK", "https://example.org/へ。配信停止： LINK"),
            (false, "https://example.org/。https://example.net/LINK", "https://example.org/。https://example.net/INERT"),
            (false, "https://LINK.example.net", "https://INERT.example.net"),
            (false, "https://example.net/?u=https://LINK", "https://example.net/?u=https://INERT"),
            (true, "<img src='https://example.net/。LINK'>", "<img src='https://example.net/。INERT'>"),
        ];
        let expand = |text: &str| {
            text.replace("LINK", MARKER)
                .replace("INERT", &neutralize(MARKER))
        };
        for (is_html, body, expected) in table {
            for stored in [expand(body), neutralize_in_urls(&expand(body), is_html)] {
                assert_eq!(repair_markers(&stored, is_html, false), expand(expected));
            }
        }
    }

    #[test]
    fn a_rules_output_loses_only_the_schemes_before_its_markers() {
        let body = format!("HTTPS://{MARKER} 配信停止{MARKER} http://{MARKER} https://");
        let expected = format!("{MARKER} 配信停止{MARKER} {MARKER} https://");
        assert_eq!(repair_markers(&body, false, true), expected);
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
