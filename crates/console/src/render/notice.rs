//! The result of a form, which the page after its redirect shows.

use std::time::Duration;

use axum::http::Uri;
use axum::http::request::Parts;
use axum::response::Response;
use chrono::Utc;
use serde::{Deserialize, Serialize};

use super::page::{ConsoleError, redirect};
use crate::Console;
use crate::access::seal::Sealed;

/// Keeps the URL within the 8 KiB that proxies accept.
const MAX_BYTES: usize = 3000;

#[derive(Serialize, Deserialize)]
pub struct Notice(String);

impl Sealed for Notice {
    const PARAMETER: &'static str = "notice";
    /// Afterwards it may no longer be true, and a reload shows the page without it.
    const LIFETIME: Duration = Duration::from_mins(1);
}

impl Console {
    /// Redirects to a page of the console, which then shows the notice.
    pub(crate) async fn redirect_with_notice(
        &self,
        url: &str,
        notice: &str,
    ) -> Result<Response, ConsoleError> {
        let key = self.signing_key.key().await?;
        let sealed = Notice(shorten(notice.trim_end())).seal(&key, Utc::now());
        let separator = if url.contains('?') { '&' } else { '?' };
        Ok(redirect(&format!(
            "{url}{separator}{}={}",
            Notice::PARAMETER,
            sealed.unwrap_or_default()
        )))
    }

    /// Removes the notice from a request's URL, so that no handler takes it for a filter, and returns its text.
    pub(crate) async fn take_notice(&self, request: &mut Parts) -> Option<String> {
        let url = request.uri.path_and_query()?.to_string();
        let (url, sealed) = split(&url);
        let sealed = sealed?;
        request.uri = Uri::try_from(url).ok()?;
        let key = self.signing_key.key().await.ok()?;
        Some(Notice::open(&key, sealed, Utc::now())?.0)
    }
}

/// Splits a URL from its sealed notice, which is always the last parameter.
pub fn split(url: &str) -> (&str, Option<&str>) {
    let parts = url.rsplit_once(['?', '&']).and_then(|(rest, last)| {
        Some((
            rest,
            Some(last.strip_prefix(Notice::PARAMETER)?.strip_prefix('=')?),
        ))
    });
    parts.unwrap_or((url, None))
}

/// Keeps the beginning of a long notice, and its end, which has the total.
fn shorten(text: &str) -> String {
    if text.len() <= MAX_BYTES {
        return text.to_owned();
    }
    let start = &text[..text.floor_char_boundary(MAX_BYTES / 2)];
    let end = &text[text.ceil_char_boundary(text.len() - MAX_BYTES / 2)..];
    format!("{start} …\n(The rest is too long to show.)\n… {end}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_notice_is_split_from_a_url() {
        for (url, expected) in [
            ("/?notice=x", ("/", Some("x"))),
            ("/list?phase=any&notice=x", ("/list?phase=any", Some("x"))),
            ("/list?notices=x", ("/list?notices=x", None)),
            ("/list", ("/list", None)),
        ] {
            assert_eq!(split(url), expected);
        }
    }

    #[test]
    fn a_long_notice_keeps_its_total() {
        let short = shorten(&("é".repeat(MAX_BYTES) + "\nReleased 1 message."));
        assert!(short.len() < MAX_BYTES + 100 && short.ends_with("Released 1 message."));
    }
}
