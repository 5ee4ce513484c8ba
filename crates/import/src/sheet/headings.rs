//! Distinguishes headings and titles from malformed recipients.

/// Whether a text can be a heading or a title. A malformed recipient cannot.
pub(crate) fn is_heading(text: &str) -> bool {
    let letters = text.chars().filter(|c| c.is_alphabetic()).count();
    let digits = text.chars().filter(|c| c.is_numeric()).count();
    !text.contains(['@', '＠'])
        && (digits < 5 || letters * 2 > digits)
        && !has_number(text)
        // A title has more words.
        && !(text.split_whitespace().count() <= 3 && text.split_whitespace().any(is_domain))
}

/// Lower-case letters and digits only, so that `Opt-In`, `opt_in` and `OptIn` are equal.
pub(crate) fn squash(text: &str) -> String {
    text.to_lowercase()
        .replace(|c: char| !c.is_alphanumeric(), "")
}

/// Whether a part has enough digits for a phone number, and is not the date of a title.
fn has_number(text: &str) -> bool {
    let is_number_char = |c: char| c.is_ascii_digit() || "+ -/.()".contains(c);
    let mut parts = text.split(|c| !is_number_char(c));
    parts.any(|part| {
        let digits = part.chars().filter(char::is_ascii_digit).count();
        digits >= 9 && !part.split_whitespace().any(is_date)
    })
}

/// `ann.example.org`, `ann(at)example.org` and `ann#example.org` are addresses that lost their `@`; `user.email` is a
/// column name.
fn is_domain(word: &str) -> bool {
    const FIELDS: [&str; 9] = [
        "email", "mail", "phone", "mobile", "number", "address", "id", "name", "csv",
    ];
    let last = word.rsplit_once('.').map(|(_, last)| last.to_lowercase());
    last.is_some_and(|last| {
        last.len() > 1 && last.chars().all(char::is_alphabetic) && !FIELDS.contains(&&*last)
    })
}

/// 10.02.2026, 2026-02-10 and 2/10/26, which are valid phone numbers in some regions.
pub(crate) fn is_date(text: &str) -> bool {
    let parts: Vec<&str> = text.split(['.', '-', '/']).collect();
    let is_part = |part: &&str| matches!(part.len(), 1 | 2 | 4) && is_digits(part);
    parts.len() == 3 && parts.iter().all(is_part)
}

pub(crate) fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_recipient_is_not_a_heading() {
        for heading in [
            "Mobile",
            "user.email",
            "Opt-outs of 2026-02-10 04:12",
            "Exported 10.02.2026",
            "Adresse E-Mail",
            "Tel.",
        ] {
            assert!(is_heading(heading), "{heading}");
        }
        for person in [
            "whatsapp:+447911300001",
            "07700 900123 (mobile)",
            "ann.example.org",
            "ann(at)example.org",
            "ann at example.org",
            "ann＠example.org",
        ] {
            assert!(!is_heading(person), "{person}");
        }
    }
}
