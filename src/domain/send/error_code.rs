//! A provider's code for a refusal or a failed delivery, such as Twilio's `30005` or SMTP's `5.1.1`.

/// SMTP's code for an email that exceeds the size limit of a relay (RFC 3463).
pub const TOO_LARGE: &str = "5.3.4";

/// The longest code, in bytes.
const MAX_LEN: usize = 48;

/// Phone numbers have at least this many digits, and codes have fewer.
const PHONE_DIGITS: usize = 7;

/// Returns `code` if it is safe to store, group by and publish in events. Free text, phone numbers and email addresses
/// are rejected, because a code outlives the erasure of its recipient. So is the success code "0".
#[must_use]
pub fn clean(code: &str) -> Option<String> {
    let code = code.trim();
    let is_token = code
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._-:/".contains(&byte));
    let digits = code.bytes().filter(u8::is_ascii_digit).count();
    let is_error = code.bytes().any(|byte| byte != b'0');
    (is_token && is_error && (1..=MAX_LEN).contains(&code.len()) && digits < PHONE_DIGITS)
        .then(|| code.to_owned())
}

/// The code in a response's text, such as `HTTP 400: 21606 Invalid sender`, or else its status, such as `http_400`. For
/// a refusal that was first attributed to the account, and so has only its text.
#[must_use]
pub fn in_response_text(text: &str) -> Option<String> {
    let mut words = text.split([' ', ':']).filter(|word| !word.is_empty());
    let (protocol, status) = (words.next()?, words.next()?.parse::<u16>().ok()?);
    let is_numeric = |word: &&str| word.split('.').all(|part| part.parse::<u32>().is_ok());
    let code = words.next().filter(is_numeric).and_then(clean);
    code.or_else(|| clean(&format!("{}_{status}", protocol.to_lowercase())))
}

/// The status with which a response's text begins, such as `HTTP 401` or `SMTP 535`.
#[must_use]
pub fn response_status(text: &str) -> Option<&str> {
    let status = text.split(':').next()?;
    let (protocol, code) = status.split_once(' ')?;
    (matches!(protocol, "HTTP" | "SMTP") && code.parse::<u16>().is_ok()).then_some(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_text_yields_its_numeric_code_or_its_status() {
        for (text, code) in [
            ("HTTP 400: 21606 Invalid sender", Some("21606")),
            ("SMTP 550: 5.7.1 Denied", Some("5.7.1")),
            ("HTTP 401: bad key 17", Some("http_401")),
            ("HTTP 403: 491711110009 is barred", Some("http_403")),
            ("HTTP 403", Some("http_403")),
            ("no token", None),
        ] {
            assert_eq!(in_response_text(text).as_deref(), code, "{text}");
        }
    }

    #[test]
    fn codes_are_kept_and_personal_data_is_not() {
        for code in [
            "30005",
            "5.1.1",
            "EC_ABSENT_SUBSCRIBER",
            "Permanent/General",
        ] {
            assert_eq!(clean(code).as_deref(), Some(code));
        }
        for text in [
            "",
            "0",
            "ada@example.org",
            "491711110009",
            "0171-111-0009",
            "no such user",
        ] {
            assert_eq!(clean(text), None, "{text}");
        }
    }
}
