//! The country of a recipient: the ISO 3166 region of a phone number, by its prefix.
//!
//! Statistics and the `--country` filter share this rule. It needs only the first digits, so it also holds for numbers
//! that are not assigned, and Postgres can evaluate it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use rlibphonenumber::PHONE_NUMBER_UTIL;

use crate::recipient::region;

/// The longest prefix, with its plus. The SQL function `phone_prefix` keeps as much.
pub const MAX_PREFIX_LEN: usize = 8;

/// Regions that share a calling code with a larger one, and their ranges. Saint Barthélemy and Saint Martin share their
/// mobile ranges with Guadeloupe, and count as that. Western Sahara counts as Morocco.
const SHARED_CODES: &[(&str, u16, &str)] = &[
    ("AG", 1, "268"),
    ("AI", 1, "264"),
    ("AS", 1, "684"),
    ("AX", 358, "18"),
    ("BB", 1, "246"),
    ("BM", 1, "441"),
    ("BQ", 599, "3 4 7"),
    ("BS", 1, "242"),
    (
        "CA",
        1,
        "204 226 236 249 250 257 263 273 289 306 343 354 365 367 368 382 403 416 418 428 431 437 438 450 468 474 506 \
         514 519 548 579 581 584 587 604 613 639 647 672 683 705 709 742 753 778 780 782 807 819 825 867 873 879 902 \
         905 942",
    ),
    ("CC", 61, "89162"),
    ("CX", 61, "89164"),
    ("DM", 1, "767"),
    ("DO", 1, "809 829 849"),
    ("GD", 1, "473"),
    ("GG", 44, "1481 7781 7839 79111 79117"),
    ("GU", 1, "671"),
    ("IM", 44, "1624 74576 7524 7620 7624"),
    ("JE", 44, "1534 7509 77003 77007 77008 7797 7829 7937"),
    ("JM", 1, "658 876"),
    ("KN", 1, "869"),
    ("KY", 1, "345"),
    ("KZ", 7, "7"),
    ("LC", 1, "758"),
    ("MP", 1, "670"),
    ("MS", 1, "664"),
    ("PR", 1, "787 939"),
    ("SJ", 47, "79"),
    ("SX", 1, "721"),
    ("TA", 290, "8"),
    ("TC", 1, "649"),
    ("TT", 1, "868"),
    ("VA", 39, "06698"),
    ("VC", 1, "784"),
    ("VG", 1, "284"),
    ("VI", 1, "340"),
    ("YT", 262, "2689 269 639 7093"),
];

/// Regions by prefix, such as `+44`. The longest matching prefix decides.
static REGIONS: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let codes = PHONE_NUMBER_UTIL.get_supported_regions();
    let codes = codes.filter_map(|region| PHONE_NUMBER_UTIL.get_country_code_for_region(region));
    let main = codes.filter_map(|code| {
        let region = PHONE_NUMBER_UTIL.get_region_for_country_code(code)?;
        Some((format!("+{code}"), region.to_string()))
    });
    let shared = SHARED_CODES.iter().flat_map(|(region, code, ranges)| {
        let ranges = ranges.split(' ');
        ranges.map(move |range| (format!("+{code}{range}"), (*region).to_owned()))
    });
    main.chain(shared).collect()
});

/// The region of a canonical recipient, such as `FR`. `None` for email addresses and numbers without a region.
#[must_use]
pub fn of(recipient: &str) -> Option<&'static str> {
    if recipient.contains('@') {
        return None;
    }
    let mut prefixes = (2..=MAX_PREFIX_LEN).rev();
    prefixes.find_map(|len| Some(REGIONS.get(recipient.get(..len)?)?.as_str()))
}

/// The regions that have numbers with this prefix. `None` if it is shorter than a calling code.
#[must_use]
pub fn in_range(prefix: &str) -> Option<BTreeSet<&'static str>> {
    // Codes without a region, such as +882, have three digits.
    let has_code = of(prefix).is_some() || prefix.len() >= "+882".len();
    let narrower = REGIONS.iter().filter(|(own, _)| own.starts_with(prefix));
    let narrower = narrower.map(|(_, region)| region.as_str());
    has_code.then(|| narrower.chain(of(prefix)).collect())
}

/// Parses a region code in any case.
///
/// # Errors
/// If no phone number has that region.
pub fn parse(text: &str) -> Result<String, String> {
    let region = region(text).ok_or("expected a two-letter ISO region code, such as FR")?;
    let code = region.to_string();
    match REGIONS.values().any(|known| *known == code) {
        true => Ok(code),
        false => Err(
            "its numbers count as those of a larger region: use GP for BL and MF, and MA for EH"
                .to_owned(),
        ),
    }
}

/// A Postgres regular expression for the recipients for which [`of`] returns this region.
#[must_use]
pub fn pattern(country: &str) -> String {
    let own = REGIONS.iter().filter(|(_, region)| *region == country);
    let alternatives = own.map(|(prefix, _)| {
        let longer = REGIONS.keys();
        let longer = longer.filter_map(|other| other.strip_prefix(prefix.as_str()));
        let longer: Vec<&str> = longer.filter(|rest| !rest.is_empty()).collect();
        match longer.is_empty() {
            true => format!("\\{prefix}"),
            false => format!("\\{prefix}(?!{})", longer.join("|")),
        }
    });
    // Without an alternative it matches nothing, since canonical recipients are not all digits.
    format!("^(?:{})[0-9]+$", alternatives.collect::<Vec<_>>().join("|"))
}

#[cfg(test)]
mod tests {
    use rlibphonenumber::{PhoneNumberFormat, PhoneNumberType};

    use super::*;

    #[test]
    fn regions_that_share_a_calling_code_are_distinguished() {
        for (recipient, country) in [
            ("+447400123456", Some("GB")),
            ("+447700900123", Some("GB")),
            ("+447797712345", Some("JE")),
            ("+12015550123", Some("US")),
            ("+15062345678", Some("CA")),
            ("+77710009998", Some("KZ")),
            ("+33612345678", Some("FR")),
            ("+80012345678", None),
            ("+33612345678@example.org", None),
            ("", None),
        ] {
            assert_eq!(of(recipient), country, "{recipient}");
        }
        assert!(REGIONS.keys().all(|prefix| prefix.len() <= MAX_PREFIX_LEN));
    }

    #[test]
    fn a_range_has_the_regions_of_all_its_numbers_and_needs_a_calling_code() {
        for (prefix, regions) in [
            ("+4", None),
            ("+87", None),
            ("+7", Some(vec!["KZ", "RU"])),
            ("+44", Some(vec!["GB", "GG", "IM", "JE"])),
            ("+4917112", Some(vec!["DE"])),
            ("+882", Some(vec![])),
        ] {
            assert_eq!(in_range(prefix).map(Vec::from_iter), regions, "{prefix}");
        }
    }

    /// Fails when an update of the library assigns a range differently.
    #[test]
    fn the_prefixes_agree_with_the_numbering_plans() {
        let examples = PHONE_NUMBER_UTIL.get_supported_regions();
        let examples = examples.flat_map(|region| {
            [PhoneNumberType::Mobile, PhoneNumberType::FixedLine].map(|kind| {
                let number = PHONE_NUMBER_UTIL.get_example_number_for_type_and_region(region, kind);
                number.ok()
            })
        });
        let american = (200..1000).map(|area| format!("+1{area}2345678"));
        let british = (70_000..80_000).map(|range| format!("+44{range}12345"));
        let ranges = american.chain(british);
        let ranges = ranges.map(|number| PHONE_NUMBER_UTIL.parse(number, None).ok());
        let mut compared = 0;
        for number in examples.chain(ranges).flatten() {
            let Some(region) = number.get_region_code() else {
                continue;
            };
            let (region, text) = (
                region.to_string(),
                number.format_as(PhoneNumberFormat::E164),
            );
            // 600, 622 and 633 are Canadian service codes that receive no SMS.
            let is_service = ["+1600", "+1622", "+1633"].map(|code| text.starts_with(code));
            if !is_service.contains(&true) && !["BL", "MF"].contains(&&*region) {
                assert_eq!(of(&text), Some(&*region), "{text}");
                compared += 1;
            }
        }
        assert!(compared > 5000);
    }

    #[test]
    fn a_region_is_parsed_in_any_case_and_an_unknown_one_is_rejected() {
        assert_eq!(parse("je").as_deref(), Ok("JE"));
        for text in ["BL", "France", "+33", "", "XX"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
