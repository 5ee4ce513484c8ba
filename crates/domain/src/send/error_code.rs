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

#[cfg(test)]
mod tests {
    use super::*;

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
