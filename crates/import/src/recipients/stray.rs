//! Detects a bullet, label or id that was parsed as part of an address. The result is valid syntax, but suppressing it
//! would leave the intended recipient unprotected.

use rlibphonenumber::Region;

use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::{is_mobile_number, phone};

pub(crate) const STRAY_TEXT: &str = "seems to include a bullet, a label or a trailing id: remove that, or put the address in <angle brackets> if it is right";

/// `address` is the canonical form of `text`.
pub(crate) fn has_stray_text(
    text: &str,
    kind: Kind,
    address: &str,
    region: Option<Region>,
) -> bool {
    match kind {
        _ if text.contains('<') => false,
        Kind::Email => address
            .rsplit_once('@')
            .is_some_and(|(local, domain)| has_prefix(local) || has_suffix(domain)),
        Kind::Sms => {
            has_list_number(text.trim(), address, region) || has_trailing_id(text, address, region)
        }
    }
}

/// `•ann`, `-ann`, `1.ann`, `email=ann`.
fn has_prefix(local: &str) -> bool {
    // Unicode's blocks of punctuation and symbols.
    let is_symbol = |c| matches!(c, '\u{a1}'..='\u{bf}' | '\u{2010}'..='\u{2bff}' | '\u{3001}'..='\u{3004}' | '\u{3008}'..='\u{3020}' | '\u{ff01}'..='\u{ff20}');
    let after_label = local.trim_start_matches(|c: char| c.is_alphabetic() || "-_".contains(c));
    let after_number = local.trim_start_matches(|c: char| c.is_ascii_digit());
    !local.starts_with(|c: char| c.is_alphanumeric() || "_\"".contains(c))
        || local.contains(is_symbol)
        || after_label.starts_with(['=', '/', '#'])
        || (local.len() - after_number.len() <= 3 && after_number.starts_with(['.', '-', '/']))
}

/// `example.org-4711`: top-level domains have letters only, and do not mix scripts.
fn has_suffix(domain: &str) -> bool {
    let top = domain.rsplit_once('.').filter(|_| !domain.starts_with('['));
    top.is_some_and(|(_, top)| match top.strip_prefix("xn--") {
        Some(encoded) => encoded.contains('-'),
        None => !top.bytes().all(|byte| byte.is_ascii_alphabetic()),
    })
}

/// `1. 0171 1234567`.
fn has_list_number(text: &str, address: &str, region: Option<Region>) -> bool {
    let Some((first, rest)) = text.split_once([' ', '\t', '.', ')']) else {
        return false;
    };
    let is_counter = first
        .trim_start_matches('(')
        .starts_with(|c| matches!(c, '1'..='9'));
    is_counter
        && digits(rest) >= 10
        && phone(rest, region).is_ok_and(|other| other != address)
        && (!is_mobile_number(address) || text[first.len()..].starts_with(". "))
}

/// `+49 171 1234567 42`, in countries whose numbers vary in length.
fn has_trailing_id(text: &str, address: &str, region: Option<Region>) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let before_id = text
        .trim_end_matches(|c| !is_digit(c))
        .trim_end_matches(is_digit);
    let number = before_id.trim_end_matches(|c| !is_digit(c));
    if digits(number) < 10 {
        return false;
    }
    let separator = &before_id[number.len()..];
    let last_group = number.len() - number.trim_end_matches(is_digit).len();
    let is_set_apart = last_group >= 7 || separator.chars().count() > 1 || separator == "\t";
    phone(number, region).is_ok_and(|shorter| {
        shorter != address
            && (is_set_apart || (is_mobile_number(&shorter) && !is_mobile_number(address)))
    })
}

fn digits(text: &str) -> usize {
    text.bytes().filter(u8::is_ascii_digit).count()
}

#[cfg(test)]
mod tests {
    use super::super::addresses::canonical;
    use super::*;
    use crate::region::region;

    fn accepted(text: &str) -> Option<String> {
        let region = region("DE").ok();
        let (kind, address) = canonical(text, region).ok()?;
        (!has_stray_text(text, kind, &address, region)).then_some(address)
    }

    #[test]
    fn a_decorated_address_is_read_correctly_or_refused() {
        let mut random = fastrand::Rng::with_seed(26);
        for _ in 0..20 {
            let (id, number) = (random.u32(1..200), random.u32(1_000_000..10_000_000));
            for plain in [
                format!("ann{id}@example.org"),
                format!("0171 {number}"),
                format!("+49171{number}"),
            ] {
                let expected = accepted(&plain).expect("an address");
                for form in [
                    "•A", "-A", "- A", "*A", "–A", "N.A", "N. A", "N) A", "N A", "email=A",
                    "mail：A", "A N", "A-N", "A.N", "A_N", "A (N)", "A / N", "A\tN",
                ] {
                    let text = form.replace('N', &id.to_string()).replace('A', &plain);
                    assert!(
                        accepted(&text).is_none_or(|read| read == expected),
                        "{text}"
                    );
                }
            }
        }
    }

    #[test]
    fn ordinary_spellings_and_addresses_in_angle_brackets_are_accepted() {
        for text in [
            "o'neil@example.org",
            "12345678@example.com",
            "ann+news=x@example.org",
            "jörg@пример.рф",
            "<-ann@example.org>",
            "+49 171 123 45 67",
            "0176 123 456 78",
            "030 / 1234 5678",
            "+43 664 123 45 67",
            "+1 (415) 555-2671",
            "49 171 1234567",
            "44 7911 123456",
            "491711234567.0",
        ] {
            assert!(accepted(text).is_some(), "{text}");
        }
    }
}
