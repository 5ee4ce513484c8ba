//! Validates a message's W3C Trace Context `traceparent`.

/// The name of the field, the header and the entry of a notification's metadata.
pub const TRACEPARENT: &str = "traceparent";

/// Its length in version 00. Later ones only add to the end.
const LENGTH: usize = 55;

/// Returns a valid `traceparent`. It has only hexadecimal digits and hyphens, so it is safe to log.
#[must_use]
pub fn read(input: &str) -> Option<&str> {
    let (parent, more) = input.trim().split_at_checked(LENGTH)?;
    let parts: Vec<&str> = parent.split('-').collect();
    let [version, trace, span, flags] = parts[..] else {
        return None;
    };
    let is_hex = |part: &str| part.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let lengths = [version, trace, span, flags].map(str::len);
    let names_one = |id: &str| id.bytes().any(|b| b != b'0');
    let is_whole = match version {
        "00" => more.is_empty(),
        "ff" => false,
        _ => more.is_empty() || more.starts_with('-'),
    };
    let is_valid = lengths == [2, 32, 16, 2]
        && parts.into_iter().all(is_hex)
        && names_one(trace)
        && names_one(span)
        && is_whole;
    is_valid.then_some(parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn only_a_valid_traceparent_is_accepted() {
        assert_eq!(read(VALID), Some(VALID));
        assert_eq!(read(&format!(" {VALID} ")), Some(VALID));
        let later = VALID.replacen("00", "01", 1);
        assert_eq!(read(&format!("{later}-more")), Some(&*later));
        for invalid in [
            "",
            "Your code is 1234",
            &VALID[..54],
            &format!("{VALID}-more"),
            &format!("{later}more"),
            &VALID.to_uppercase(),
            &VALID.replacen("00", "ff", 1),
            &VALID.replace("4bf92f3577b34da6a3ce929d0e0e4736", &"0".repeat(32)),
            &VALID.replace("00f067aa0ba902b7", &"0".repeat(16)),
            &VALID.replace("4bf9", "4b\u{1b}9"),
            &"é".repeat(40),
        ] {
            assert_eq!(read(invalid), None, "{invalid:?}");
        }
    }
}
