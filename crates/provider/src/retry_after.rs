//! Parses the `Retry-After` header.

use std::time::Duration;

use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};

/// Only prevents overflow. The channel's `retry.longest_asked` is a much lower cap.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(366 * 24);

/// The requested delay, or `None` if the header is absent or invalid.
///
/// A date is relative to the response's `Date` header, so clock skew does not matter; without that header it is
/// ignored. A past date or a negative number means no delay.
#[must_use]
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if value.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        let seconds: f64 = value
            .parse()
            .ok()
            .filter(|seconds: &f64| seconds.is_finite())?;
        return Some(Duration::from_secs_f64(
            seconds.ceil().clamp(0.0, MAX_RETRY_AFTER.as_secs_f64()),
        ));
    }
    let until = httpdate::parse_http_date(value).ok()?;
    let now = httpdate::parse_http_date(headers.get(DATE)?.to_str().ok()?.trim()).ok()?;
    Some(
        until
            .duration_since(now)
            .unwrap_or_default()
            .min(MAX_RETRY_AFTER),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested_seconds(retry_after_value: &str, date: Option<&str>) -> Option<u64> {
        let mut headers = HeaderMap::new();
        headers.insert(RETRY_AFTER, retry_after_value.parse().expect("header"));
        if let Some(date) = date {
            headers.insert(DATE, date.parse().expect("header"));
        }
        retry_after(&headers).map(|wait| wait.as_secs())
    }

    #[test]
    fn seconds_and_dates_are_parsed_and_invalid_values_are_ignored() {
        let their_clock = Some("Wed, 21 Oct 2026 07:28:00 GMT"); // Independent of our clock.
        let table = [
            ("2", None, Some(2)),
            ("2", their_clock, Some(2)),
            (" 7 ", None, Some(7)),
            ("0", None, Some(0)),
            ("2.5", None, Some(3)),
            ("Wed, 21 Oct 2026 07:28:03 GMT", their_clock, Some(3)),
            ("Wed, 21 Oct 2026 07:27:00 GMT", their_clock, Some(0)),
            (
                "Wed, 21 Oct 2037 07:28:00 GMT",
                their_clock,
                Some(MAX_RETRY_AFTER.as_secs()),
            ),
            ("Wednesday, 21-Oct-26 07:28:09 GMT", their_clock, Some(9)),
            ("Wed, 21 Oct 2037 07:28:00 GMT", None, None),
            ("Wed, 21 Oct 2037 07:28:00 GMT", Some("yesterday"), None),
            ("-1", None, Some(0)),
            ("1e9", None, Some(MAX_RETRY_AFTER.as_secs())),
            ("1e999", None, None),
            (
                "99999999999999999999999999",
                None,
                Some(MAX_RETRY_AFTER.as_secs()),
            ),
            ("-99999999999999999999999999", None, Some(0)),
            ("abc", None, None),
            ("", None, None),
            ("NaN", None, None),
            ("inf", None, None),
            ("2 minutes", None, None),
        ];
        for (value, date, expected) in table {
            assert_eq!(
                requested_seconds(value, date),
                expected,
                "{value:?} at {date:?}"
            );
        }
        assert_eq!(retry_after(&HeaderMap::new()), None);
    }

    #[test]
    fn a_non_ascii_header_is_ignored() {
        let mut headers = HeaderMap::new();
        let bytes = reqwest::header::HeaderValue::from_bytes(b"\xff\xfe").expect("header");
        headers.insert(RETRY_AFTER, bytes);
        assert_eq!(retry_after(&headers), None);
    }
}
