//! Cross-site request forgery (CSRF) protection. A request that changes something must be same-origin and, unless it
//! has a bearer token, carry the user's CSRF token in the field `form`.

use aws_lc_rs::hmac::{Key, sign, verify};
use axum::http::header::{HOST, HeaderName, ORIGIN};
use axum::http::{HeaderMap, HeaderValue};
use url::Url;

/// The CSRF token of a user.
pub fn token(key: &Key, user: &str) -> String {
    hex::encode(sign(key, format!("form {user}").as_bytes()))
}

/// Verifies a [`token`] in constant time.
pub fn is_valid_token(key: &Key, user: &str, token: &str) -> bool {
    let token = hex::decode(token).unwrap_or_default();
    verify(key, format!("form {user}").as_bytes(), &token).is_ok()
}

/// Whether the request comes from one of the console's pages, or from a client that is not a browser.
pub fn is_same_origin(headers: &HeaderMap) -> bool {
    let text = |name| {
        headers
            .get(name)
            .map(|value: &HeaderValue| value.to_str().unwrap_or_default())
    };
    // Browsers set this header in secure contexts, and scripts cannot change it.
    if let Some(site) = text(HeaderName::from_static("sec-fetch-site")) {
        return site == "same-origin";
    }
    let Some(origin) = text(ORIGIN) else {
        return true;
    };
    let origin = Url::parse(origin).ok();
    let Some(origin) = origin.filter(Url::has_host) else {
        return false;
    };
    // Borrow the origin's scheme, so that default ports compare equal.
    let host =
        text(HOST).and_then(|host| Url::parse(&format!("{}://{host}/", origin.scheme())).ok());
    host.is_some_and(|host| host.origin() == origin.origin())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cross_site_requests_are_detected() {
        let table: [(&[(&str, &str)], bool); 9] = [
            (&[], true),
            (&[("sec-fetch-site", "same-origin")], true),
            (&[("sec-fetch-site", "same-site")], false),
            (&[("sec-fetch-site", "cross-site")], false),
            (&[("origin", "http://console.example:8083")], true),
            (&[("origin", "http://console.example:8084")], false),
            (&[("origin", "http://other.example:8083")], false),
            (&[("origin", "null")], false),
            (
                &[
                    ("sec-fetch-site", "cross-site"),
                    ("origin", "http://console.example:8083"),
                ],
                false,
            ),
        ];
        for (input, expected) in table {
            let mut headers = HeaderMap::new();
            headers.insert(HOST, HeaderValue::from_static("console.example:8083"));
            for (name, value) in input {
                headers.insert(
                    HeaderName::from_static(name),
                    HeaderValue::from_static(value),
                );
            }
            assert_eq!(is_same_origin(&headers), expected, "{input:?}");
        }
        let mut headers = HeaderMap::new();
        headers.insert(HOST, HeaderValue::from_static("console.example"));
        headers.insert(ORIGIN, HeaderValue::from_static("https://console.example"));
        assert!(is_same_origin(&headers));
    }

    #[test]
    fn a_csrf_token_is_valid_for_one_user() {
        let key = Key::new(aws_lc_rs::hmac::HMAC_SHA256, b"one");
        let token = token(&key, "ann");
        assert!(is_valid_token(&key, "ann", &token));
        assert!(!is_valid_token(&key, "bob", &token));
        assert!(!is_valid_token(&key, "ann", ""));
    }
}
