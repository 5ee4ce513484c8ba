//! Provider responses, and constructors for their outcomes.

use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue, SET_COOKIE};
use serde::Deserialize;

use super::retry_after::retry_after;
use nuncio_domain::sanitize::{sanitize, sanitize_lines};
use nuncio_domain::send::attribution::names_recipient;
use nuncio_domain::send::outcome::{Blame, Doubt, NotSent, Outcome, UnclassifiedResponse};
use nuncio_domain::stored_text;

/// In characters. Real ids are shorter; this bounds what a hostile response can store.
const MAX_ID_CHARS: usize = 200;
/// How much of a provider's error text is kept, in characters.
pub const MAX_TEXT_CHARS: usize = 300;

/// How much of an unclassified response is stored for a corrected rule to read, in bytes.
const MAX_UNCLASSIFIED_BYTES: usize = 4096;

/// A complete response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The HTTP status or SMTP reply code.
    pub status: u16,
    pub headers: HeaderMap,
    /// Body, at most [`BODY_LIMIT`](super::client::MAX_RESPONSE_BYTES) bytes. Untrusted.
    pub body: Bytes,
    /// Copied from [`Request::own_sender`](super::Request::own_sender).
    pub own_sender: bool,
    /// `HTTP` or `SMTP`.
    pub protocol: &'static str,
}

impl Response {
    /// An HTTP response.
    #[must_use]
    pub fn new(status: u16, headers: HeaderMap, body: impl Into<Bytes>) -> Self {
        Self {
            status,
            headers,
            body: body.into(),
            own_sender: false,
            protocol: "HTTP",
        }
    }

    /// Whether the status is 2xx, which alone proves nothing.
    #[must_use]
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether the status is 400 or 422. With the vendor's own error body, that is a refusal whatever its code. Without
    /// one it may come from a proxy, after the message was sent.
    #[must_use]
    pub fn is_bad_request(&self) -> bool {
        matches!(self.status, 400 | 422)
    }

    /// Parses the body as a JSON object. serde alone would also accept an array for a struct.
    #[must_use]
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> Option<T> {
        let is_object = self.body.trim_ascii_start().first() == Some(&b'{');
        is_object.then(|| serde_json::from_slice(&self.body).ok())?
    }

    /// Like [`Response::json`], but `None` unless the status is 2xx.
    #[must_use]
    pub fn success_json<'a, T: Deserialize<'a>>(&'a self) -> Option<T> {
        self.json().filter(|_| self.is_success())
    }

    /// Accepted under this id. Without an id, the outcome is unknown.
    #[must_use]
    pub fn accepted(&self, id: Option<&str>) -> Outcome {
        match id.and_then(clean_id) {
            Some(id) => Outcome::Accepted {
                provider_id: Some(id),
                already: false,
            },
            None => self.unknown(Doubt::Unclassified, ""),
        }
    }

    /// An earlier request with the same key was accepted. The response proves it, even without an id.
    #[must_use]
    pub fn already_accepted(&self, id: Option<&str>) -> Outcome {
        Outcome::Accepted {
            provider_id: id.and_then(clean_id),
            already: true,
        }
    }

    /// Refused for a reason that the adapter does not know. Unless it names the recipient, it may be the account's.
    #[must_use]
    pub fn refused(&self, detail: &str) -> Outcome {
        match names_recipient(&self.text(detail)) {
            true => self.bad_recipient(detail),
            false => self.refusal(Blame::Unknown, detail),
        }
    }

    /// Refused for a documented fault of the recipient or the message, which only the text tells apart. Never trips
    /// the breaker.
    #[must_use]
    pub fn invalid(&self, detail: &str) -> Outcome {
        if names_recipient(&self.text(detail)) {
            return self.bad_recipient(detail);
        }
        self.blocked(detail)
    }

    /// The number or mailbox does not exist, or cannot receive. Never trips the breaker.
    #[must_use]
    pub fn bad_recipient(&self, detail: &str) -> Outcome {
        self.refusal(Blame::Recipient, detail)
    }

    /// Refused by a filter, a blocklist, or a rule about the content or the destination. Never trips the breaker.
    #[must_use]
    pub fn blocked(&self, detail: &str) -> Outcome {
        self.refusal(Blame::Message, detail)
    }

    /// Refused, but another provider may carry it. Never trips the breaker.
    #[must_use]
    pub fn unroutable(&self, detail: &str) -> Outcome {
        self.refusal(Blame::Route, detail)
    }

    fn refusal(&self, blames: Blame, detail: &str) -> Outcome {
        Outcome::Refused {
            opted_out: false,
            blames,
            error_code: None,
            text: self.text(detail),
        }
    }

    /// The recipient has opted out.
    #[must_use]
    pub fn opted_out(&self, detail: &str) -> Outcome {
        Outcome::Refused {
            opted_out: true,
            blames: Blame::Message,
            error_code: None,
            text: self.text(detail),
        }
    }

    /// The sender is not allowed. A message's own sender says nothing about other messages. The channel's sender may
    /// be refused for every message, or only for this destination.
    #[must_use]
    pub fn bad_sender(&self, detail: &str) -> Outcome {
        match self.own_sender {
            true => self.unroutable(detail),
            false => self.not_sent(NotSent::Unattributed, detail),
        }
    }

    /// The request certainly had no effect, and may be retried.
    #[must_use]
    pub fn not_sent(&self, cause: NotSent, detail: &str) -> Outcome {
        Outcome::NotSent {
            cause,
            retry_after: self.retry_after(),
            text: self.text(detail),
        }
    }

    #[must_use]
    pub fn unknown(&self, cause: Doubt, detail: &str) -> Outcome {
        Outcome::Unknown {
            cause,
            check_after: self.retry_after(),
            text: self.text(detail),
        }
    }

    /// Classifies an undocumented response by HTTP semantics alone. A 2xx proves nothing, and an undocumented error may
    /// come from a proxy after the message was sent.
    #[must_use]
    pub fn undocumented(&self, detail: &str) -> Outcome {
        match self.status {
            // The account or URL is wrong for every message. Redirects are not followed.
            300..=399 | 401..=405 => self.not_sent(NotSent::Account, detail),
            // Transient: a replay may settle it.
            408 | 425 | 429 | 500.. => self.unknown(Doubt::ServerError, detail),
            _ => self.unknown(Doubt::Unclassified, detail),
        }
    }

    /// [`Response::undocumented`], for a service whose 429 means that the request was not processed, whatever its body.
    #[must_use]
    pub fn throttled_or_undocumented(&self, detail: &str) -> Outcome {
        match self.status {
            429 => self.not_sent(NotSent::Throttled, detail),
            _ => self.undocumented(detail),
        }
    }

    /// Converts an unclassified response for storage.
    #[must_use]
    pub fn to_stored(&self) -> UnclassifiedResponse {
        let line = |(name, value): (&HeaderName, &HeaderValue)| {
            let value = String::from_utf8_lossy(value.as_bytes());
            format!("{name}: {}\n", value.replace('\n', " "))
        };
        // Cookies may be secrets, and no rule needs them.
        let headers = self.headers.iter().filter(|(name, _)| **name != SET_COOKIE);
        let headers: String = headers.map(line).collect();
        UnclassifiedResponse {
            status: self.status,
            headers: sanitize_lines(headers, MAX_UNCLASSIFIED_BYTES),
            body: sanitize_lines(&self.body, MAX_UNCLASSIFIED_BYTES),
        }
    }

    /// Restores a stored response.
    #[must_use]
    pub fn from_stored(unclassified: &UnclassifiedResponse) -> Self {
        let lines = unclassified.headers.lines();
        let headers = lines.filter_map(|line| {
            let (name, value) = line.split_once(": ")?;
            let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
            Some((name, HeaderValue::from_bytes(value.as_bytes()).ok()?))
        });
        Self::new(
            unclassified.status,
            headers.collect(),
            unclassified.body.clone(),
        )
    }

    /// The delay that the provider requests.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        retry_after(&self.headers)
    }

    /// The status and `detail`, or the body if that is empty; sanitized and truncated. Operators need the raw code to
    /// look it up.
    #[must_use]
    pub fn text(&self, detail: &str) -> String {
        let message = match detail {
            "" => sanitize(&self.body, MAX_TEXT_CHARS),
            detail => sanitize(detail, MAX_TEXT_CHARS),
        };
        stored_text::response(self.protocol, self.status, &message)
    }
}

/// Sanitizes a provider's message id. `None` if nothing remains.
#[must_use]
pub fn clean_id(id: &str) -> Option<String> {
    Some(sanitize(id, MAX_ID_CHARS)).filter(|id| !id.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_response_keeps_a_header_that_is_not_ascii() {
        let value = HeaderValue::from_bytes("refusé".as_bytes()).unwrap();
        let headers = HeaderMap::from_iter([(HeaderName::from_static("x-reason"), value)]);
        let stored = Response::new(400, headers.clone(), "").to_stored();
        assert_eq!(Response::from_stored(&stored).headers, headers);
    }
}
