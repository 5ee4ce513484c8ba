//! Groups of recipients: the domain of an email address, and the number range of a phone number.
//!
//! A whole phone number is refused as the prefix of a blocked range. In some countries, such as Germany, one valid
//! number can also be the prefix of numbers that are four digits longer. nuncio accepts such a prefix.

use std::sync::LazyLock;

use super::{country, mailbox};
use crate::recipient;

/// The group of all domains or prefixes that statistics do not name.
pub const OTHER: &str = "other";

/// The longest phone number has four more digits. Prefixes are audited and appear in URLs, so they should not be numbers.
const MAX_PREFIX_DIGITS: usize = 11;

/// The domains that have a route of their own. Any other could identify a person.
const MAILBOX_DOMAINS: &str = "\
    126.com 163.com aol.com att.net bigpond.com bluewin.ch btinternet.com comcast.net daum.net docomo.ne.jp \
    fastmail.com free.fr freenet.de gmail.com gmx.at gmx.ch gmx.com gmx.de gmx.net googlemail.com hotmail.co.uk \
    hotmail.com hotmail.de hotmail.es hotmail.fr hotmail.it icloud.com laposte.net libero.it live.co.uk live.com \
    mac.com mail.com mail.ru me.com msn.com naver.com onet.pl orange.fr outlook.com outlook.de outlook.fr \
    privaterelay.appleid.com proton.me protonmail.com qq.com rediffmail.com sbcglobal.net seznam.cz sfr.fr \
    t-online.de ukr.net uol.com.br verizon.net wanadoo.fr web.de wp.pl yahoo.co.jp yahoo.co.uk yahoo.com yahoo.de \
    yahoo.fr yandex.ru ymail.com";

/// Where a recipient's route leads: to a country, a well-known mailbox domain, or [`OTHER`].
#[must_use]
pub fn of_route(recipient: &str) -> &'static str {
    match recipient.rsplit_once('@') {
        Some((_, domain)) => of_domain(domain),
        None => country::of(recipient).unwrap_or(OTHER),
    }
}

/// [`of_route`] for the addresses at a domain.
#[must_use]
pub fn of_domain(domain: &str) -> &'static str {
    static DOMAINS: LazyLock<Vec<&str>> = LazyLock::new(|| MAILBOX_DOMAINS.split(' ').collect());
    DOMAINS
        .iter()
        .copied()
        .find(|known| known.eq_ignore_ascii_case(domain))
        .unwrap_or(OTHER)
}

/// A result of [`of_route`] in words.
#[must_use]
pub fn describe_route(destination: &str) -> &str {
    if destination == OTHER {
        "other destinations"
    } else {
        destination
    }
}

/// Parses a domain, with or without `@`, into the form that canonical addresses have.
///
/// # Errors
/// If no address can have it.
pub fn parse_domain(text: &str) -> Result<String, String> {
    let domain = text.strip_prefix('@').unwrap_or(text);
    let address = mailbox::address(&format!("a@{domain}"), false).ok();
    let domain = address.as_deref().and_then(|to| to.strip_prefix("a@"));
    let domain = domain.filter(|domain| domain.contains('.') && !domain.contains(['@', '[']));
    (domain.map(str::to_owned)).ok_or_else(|| "expected a domain, such as gmail.com".to_owned())
}

/// Parses the first digits of international numbers. Spaces and hyphens are ignored.
///
/// # Errors
/// If it has no plus, because national digits would select another country, has too many digits, or is a whole
/// number.
pub fn parse_prefix(text: &str) -> Result<String, String> {
    let prefix = text.replace([' ', '-'], "");
    let digits = prefix.strip_prefix('+').unwrap_or_default();
    let is_valid = (1..=MAX_PREFIX_DIGITS).contains(&digits.len())
        && !digits.starts_with('0')
        && digits.bytes().all(|byte| byte.is_ascii_digit());
    // Where lengths vary, as in Germany, a valid number can also be the range that the pumping finding names.
    if recipient::is_valid_number(&prefix)
        && recipient::phone(&format!("{prefix}0000"), None).is_err()
    {
        return Err("this is a whole phone number: use `nuncio suppress` to block it, or select it as a recipient".into());
    }
    is_valid.then_some(prefix).ok_or_else(|| {
        format!("expected a plus and the first 1 to {MAX_PREFIX_DIGITS} digits of the numbers, such as +4917112")
    })
}

/// Whether a canonical recipient is an address at exactly this domain.
#[must_use]
pub fn in_domain(recipient: &str, domain: &str) -> bool {
    (recipient.rsplit_once('@')).is_some_and(|(_, actual)| actual == domain)
}

/// Whether a canonical recipient is a phone number with this prefix.
#[must_use]
pub fn in_range(recipient: &str, prefix: &str) -> bool {
    recipient.starts_with(prefix) && !recipient.contains('@')
}

/// [`in_domain`] as a Postgres regular expression.
#[must_use]
pub fn domain_pattern(domain: &str) -> String {
    format!("@{}$", domain.replace('.', r"\."))
}

/// [`in_range`] as a Postgres regular expression.
#[must_use]
pub fn range_pattern(prefix: &str) -> String {
    format!(r"^\{prefix}[^@]*$")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_names_only_a_country_or_a_well_known_domain() {
        for (recipient, destination) in [
            ("+14155552000", "US"),
            ("+49@GMail.com", "gmail.com"),
            ("ann@ann-smith.example", OTHER),
            ("ann@smith.gmail.com", OTHER),
            ("", OTHER),
        ] {
            assert_eq!(of_route(recipient), destination);
        }
    }

    #[test]
    fn a_domain_is_parsed_like_that_of_an_address() {
        for (text, domain) in [
            ("GMail.com", "gmail.com"),
            ("@gmail.com", "gmail.com"),
            ("BÜCHER.example", "xn--bcher-kva.example"),
        ] {
            assert_eq!(parse_domain(text).as_deref(), Ok(domain));
        }
        for text in ["", "@", OTHER, "ann@gmail.com", "*.com", "[127.0.0.1]"] {
            assert!(parse_domain(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_prefix_is_international_and_shorter_than_a_long_number() {
        assert_eq!(parse_prefix("+49 171-12").as_deref(), Ok("+4917112"));
        for text in ["", "+", "49171", "0171", "+0171", "+49*", "+491711234567"] {
            assert!(parse_prefix(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_whole_number_is_no_prefix_but_its_range_is() {
        for number in ["+14155552671", "+33612345678", "+4520123456"] {
            assert!(
                parse_prefix(number).is_err_and(|error| error.contains("suppress")),
                "{number}"
            );
        }
        let mut ranges = 0;
        for code in 1..1000 {
            for digits in ["30123456789012", "66412345678901", "21234567890123"] {
                for length in 4..=digits.len() {
                    if let Ok(to) = recipient::phone(&format!("+{code}{}", &digits[..length]), None)
                    {
                        assert!(parse_prefix(&to[..to.len() - 4]).is_ok(), "{to}");
                        ranges += 1;
                    }
                }
            }
        }
        assert!(ranges > 1000);
    }

    #[test]
    fn patterns_select_the_same_recipients_as_the_predicates() {
        let recipients = ["+4917", "+49171", "+4917@a.b", "x@a.b", "x@a-b", "x@c.a.b"];
        let alphabet = ["", "+", "49", "1", "a", ".", "b", "@", "*", "(", "\\", " "];
        let mut accepted = 0;
        for index in 0..alphabet.len().pow(3) {
            let part = |position| alphabet[index / alphabet.len().pow(position) % alphabet.len()];
            let text = [0, 1, 2].map(part).concat();
            let mut compare = |pattern: String, predicate: &dyn Fn(&str) -> bool| {
                let pattern = regex::Regex::new(&pattern).expect("a valid pattern");
                for to in recipients {
                    assert_eq!(pattern.is_match(to), predicate(to), "{text} {to}");
                }
                accepted += 1;
            };
            if let Ok(domain) = parse_domain(&text) {
                compare(domain_pattern(&domain), &|to| in_domain(to, &domain));
            }
            if let Ok(prefix) = parse_prefix(&text) {
                compare(range_pattern(&prefix), &|to| in_range(to, &prefix));
            }
        }
        assert!(accepted > 10);
    }
}
