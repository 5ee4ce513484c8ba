//! Phone numbers in E.164, by the numbering plans of the regions.

use std::borrow::Cow;
use std::sync::LazyLock;

use rlibphonenumber::{
    NumberLengthType, PHONE_NUMBER_UTIL, ParseError, PhoneNumber, PhoneNumberFormat,
    PhoneNumberType, Region,
};

use super::bare;

/// In bytes. The longest spelling of 15 digits is far shorter.
const MAX_LENGTH: usize = 80;

const NO_NUMBER: &str = "is not a single phone number in international form, such as +442079460018, without extension or letters";
const NO_COUNTRY: &str = "is a phone number without a plus and country code, and there is no default region: write it as +442079460018, or set the region (default_region of the channel; some commands have --region)";
const AMBIGUOUS: &str = "is ambiguous without a plus, a number of the default region or one of another country: write it with plus and country code, such as +442079460018";
const SHORTENED: &str = "was shortened by a spreadsheet, such as 4.42E+11, which lost digits: export the column as text";

/// The E.164 form (`+` and 8 to 15 digits) of a phone number in any usual spelling.
///
/// A number without a plus is read as one of `default_region`, or as starting with its country code, as spreadsheets
/// and messengers write it. Without a region it is rejected. The numbering plan defines prefixes and lengths, which
/// excludes short and emergency numbers. Whether a number is assigned is not checked: new ranges open faster than
/// programs are updated.
///
/// # Errors
/// The problem, phrased to follow the field name and without the value.
pub fn phone(number: &str, default_region: Option<Region>) -> Result<String, &'static str> {
    // The library does not recognize typographic narrow spaces.
    let mut bare = bare(number)?;
    if bare.contains(char::is_whitespace) {
        bare = bare.replace(char::is_whitespace, " ").into();
    }
    if is_shortened(&bare) {
        return Err(SHORTENED);
    }
    let number = &*without_brackets(without_decimals(&bare)?);
    if number.len() > MAX_LENGTH || !number.chars().all(is_number_char) || has_late_plus(number) {
        return Err(NO_NUMBER);
    }
    let meant = disambiguate(number, default_region)?;
    // A first zero that the plan has no use for: the end of the number is missing.
    if meant.italian_leading_zero == Some(true) && !meant.is_valid() {
        return Err(NO_NUMBER);
    }
    let canonical = e164(&meant)?;
    // With a redundant prefix, canonicalizing again could yield another recipient.
    if canonical == number || e164(&parsed(&canonical, None)?).as_ref() == Ok(&canonical) {
        Ok(canonical)
    } else {
        Err(NO_NUMBER)
    }
}

/// Country code and the digits after it, of a number in canonical form.
#[must_use]
pub fn parts(canonical: &str) -> Option<(String, &str)> {
    let code = parsed(canonical, None).ok()?.country_code.to_string();
    let rest = canonical.strip_prefix('+')?.strip_prefix(&*code)?;
    Some((code, rest))
}

/// The number that is meant. Without a plus there may be two: 491711234567 is one of Leer in Germany, and the mobile
/// +49 171 1234567 as exports write it.
///
/// Prefers the only valid reading, then the only mobile one; otherwise the number is ambiguous. A number in the
/// region's own notation is always national, and so is any of its mobile numbers: most German ones without their
/// leading zero are also valid in America. A national number in a range newer than our plans must not be read as a
/// foreign one.
fn disambiguate(number: &str, region: Option<Region>) -> Result<PhoneNumber, &'static str> {
    let national = parsed(number, region);
    if region.is_none() || has_plus(number) {
        return national;
    }
    let Some(international) = international(number) else {
        return national;
    };
    let Ok(national) = national else {
        return Ok(international);
    };
    let is_abroad = national.country_code != international.country_code;
    if !national.is_valid() {
        let is_whole =
            is_abroad && can_be_mobile(&national) && is_in_national_form(number, &national);
        return match national.country_code {
            // North America opens area codes every few months.
            1 if is_whole => Ok(national),
            _ if is_whole => Err(AMBIGUOUS),
            _ => Ok(international),
        };
    }
    match (is_mobile(&national), is_mobile(&international)) {
        _ if e164(&national) == e164(&international) => Ok(national),
        _ if is_abroad && is_in_national_form(number, &national) => Ok(national),
        (true, false) => Ok(national),
        (true, true) if is_abroad => Ok(national),
        (false, true) => Ok(international),
        (false, false) | (true, true) => Err(AMBIGUOUS),
    }
}

/// The number, assuming that only its plus is missing.
fn international(number: &str) -> Option<PhoneNumber> {
    let read = parsed(&format!("+{number}"), None).ok()?;
    let first = number
        .strip_prefix('(')
        .and_then(|rest| rest.split_once(')'));
    // Brackets enclose a whole code, usually an area code.
    let is_whole = first.is_none_or(|(code, _)| code.trim() == read.country_code.to_string());
    (is_whole && read.is_valid()).then_some(read)
}

fn is_mobile(number: &PhoneNumber) -> bool {
    use PhoneNumberType::{FixedLineOrMobile, Mobile};
    matches!(number.get_type(), Mobile | FixedLineOrMobile)
}

/// Whether it has as many digits as mobile numbers of its country.
fn can_be_mobile(number: &PhoneNumber) -> bool {
    PHONE_NUMBER_UTIL.is_possible_number_for_type(number, PhoneNumberType::Mobile)
}

/// Whether it has all digits with which one dials it inside its country.
fn is_in_national_form(number: &str, national: &PhoneNumber) -> bool {
    let dialled = national.format_as(PhoneNumberFormat::National);
    let digits = |text: &str| {
        text.chars()
            .filter_map(|c| c.to_digit(10))
            .collect::<Vec<_>>()
    };
    digits(number) == digits(&dialled)
}

fn parsed(number: &str, region: Option<Region>) -> Result<PhoneNumber, &'static str> {
    let number = &*without_old_mobile_code(number);
    let parsed = PHONE_NUMBER_UTIL.parse(number, region);
    let parsed = parsed.map_err(|error| match error {
        ParseError::InvalidCountryCode if region.is_none() && !has_plus(number) => NO_COUNTRY,
        ParseError::InvalidCountryCode
        | ParseError::NotANumber(_)
        | ParseError::TooShortAfterIdd
        | ParseError::TooShortNsn
        | ParseError::TooLongNsn => NO_NUMBER,
    })?;
    match parsed.is_possible_with_reason() {
        Ok(NumberLengthType::IsPossible) => Ok(parsed),
        // A number that can only be dialled in its own town.
        Ok(NumberLengthType::IsPossibleLocalOnly) | Err(_) => Err(NO_NUMBER),
    }
}

fn e164(number: &PhoneNumber) -> Result<String, &'static str> {
    let e164 = number.format_as(PhoneNumberFormat::E164);
    match e164.strip_prefix('+').map(str::len) {
        Some(8..=15) => Ok(e164.into_owned()),
        Some(_) | None => Err(NO_NUMBER),
    }
}

/// 4.42079E+11, which is all that is left of a number once a spreadsheet has saved it so.
fn is_shortened(text: &str) -> bool {
    let is_of = |text: &str, signs: &str| {
        text.starts_with(|c: char| c.is_ascii_digit() || signs.starts_with(c))
            && text
                .chars()
                .all(|c| c.is_ascii_digit() || signs.contains(c))
    };
    let text = text.strip_prefix('+').unwrap_or(text);
    text.split_once(['E', 'e'])
        .is_some_and(|(digits, places)| is_of(digits, ".,") && is_of(places, "+"))
}

/// 442079460018.0, as programs write a column of numbers in which one is missing, perhaps behind a plus or a zero that
/// they add themselves. Where there are more dots, each stands between two groups of digits.
fn without_decimals(text: &str) -> Result<&str, &'static str> {
    let Some((whole, places)) = text.split_once('.') else {
        return Ok(text);
    };
    let digits = whole.strip_prefix('+').unwrap_or(whole);
    match places {
        "0" | "00" if digits.bytes().all(|byte| byte.is_ascii_digit()) => Ok(whole),
        // Or an extension, or the last two digits of a number that is written in pairs: another recipient.
        "0" | "00" => Err(NO_NUMBER),
        _ => Ok(text),
    }
}

/// `(+44) 20 7946 0018` without the brackets around its country code.
fn without_brackets(text: &str) -> Cow<'_, str> {
    match text.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
        Some((code, rest)) if has_plus(code) => Cow::Owned(format!("{} {rest}", code.trim())),
        Some(_) | None => Cow::Borrowed(text),
    }
}

/// `+52 1 55 1234 5678` without the 1 that mobiles of Mexico had until 2019: messengers and older exports still
/// write it, and no number there has had eleven digits since.
fn without_old_mobile_code(number: &str) -> Cow<'_, str> {
    let digits = || number.chars().filter(char::is_ascii_digit);
    if digits().take(3).ne("521".chars()) || digits().count() != 13 || !has_plus(number) {
        return Cow::Borrowed(number);
    }
    Cow::Owned(format!("+52{}", digits().skip(3).collect::<String>()))
}

/// Whether a number in canonical form is in a range of mobiles, as far as its country keeps them apart.
#[must_use]
pub fn is_mobile_number(canonical: &str) -> bool {
    parsed(canonical, None).is_ok_and(|number| is_mobile(&number))
}

/// Whether a number in canonical form is in a premium-rate range.
#[must_use]
pub fn is_premium_rate(canonical: &str) -> bool {
    parsed(canonical, None).is_ok_and(|number| number.get_type() == PhoneNumberType::PremiumRate)
}

/// Loads the numbering plans, which takes 10 ms and 7 MB, before the first message has to wait for it.
pub fn load_plans() {
    LazyLock::force(&PHONE_NUMBER_UTIL);
}

/// A two-letter region that has a numbering plan, such as GB. Two countries have a second code in common use.
#[must_use]
pub fn region(code: &str) -> Option<Region> {
    let code = code.trim().to_ascii_uppercase();
    let region = match &*code {
        "UK" => "GB",
        "EL" => "GR",
        code => code,
    };
    let region = region.parse().ok()?;
    let mut known = PHONE_NUMBER_UTIL.get_supported_regions();
    known.any(|known| known == region).then_some(region)
}

/// Digits of any script and common separators. The library would ignore text around a number, which is too much
/// guessing here.
fn is_number_char(c: char) -> bool {
    c.is_ascii_digit() || "+ -().\u{a0}\u{202f}/".contains(c) || {
        !c.is_ascii()
            && (c.is_numeric()
                || matches!(
                    c,
                    '＋' | '\u{2010}'
                        ..='\u{2015}' | '−' | '（' | '）' | '．' | '／' | '－' | '\u{3000}'
                ))
    }
}

fn has_plus(number: &str) -> bool {
    number.contains(['+', '＋'])
}

/// A plus anywhere but at the beginning: two numbers, or a typing error.
fn has_late_plus(number: &str) -> bool {
    let mut chars = number.trim_start().chars();
    chars.next();
    has_plus(chars.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_number_gives_its_one_form() {
        let table = [
            ("+442079460018", None, "+442079460018"),
            ("+44 20 7946 0018", None, "+442079460018"),
            (" +442079460018", None, "+442079460018"),
            ("+44 (0)20 7946 0018", None, "+442079460018"),
            ("+4402079460018", None, "+442079460018"),
            (
                "+44\u{202f}20\u{2009}7946\u{2007}0018",
                None,
                "+442079460018",
            ),
            ("whatsapp:+442079460018", None, "+442079460018"),
            ("=\"+442079460018\"", None, "+442079460018"),
            (
                "\u{ff0b}\u{ff14}\u{ff14} 20 7946 0018",
                None,
                "+442079460018",
            ),
            ("+\u{664}\u{664}2079460018", None, "+442079460018"),
            ("0044 (0)20 7946 0018", Some("GB"), "+442079460018"),
            ("020 7946 0018", Some("GB"), "+442079460018"),
            ("020\u{2011}7946\u{2011}0018", Some("GB"), "+442079460018"),
            ("+442079460018", Some("US"), "+442079460018"),
            ("(415) 555-2671", Some("US"), "+14155552671"),
            ("1 415 555 2671", Some("US"), "+14155552671"),
            ("0171 234567", Some("DE"), "+49171234567"),
            // its zero is part of it
            ("06 1234 5678", Some("IT"), "+390612345678"),
            ("+39 06 1234 5678", None, "+390612345678"),
            ("\u{202a}+44 20 7946 0018\u{202c}", None, "+442079460018"),
            ("'+442079460018", None, "+442079460018"),
            ("\"020 7946 0018\"\n", Some("GB"), "+442079460018"),
            ("tel:+44-20-7946-0018", None, "+442079460018"),
            ("Ann <+442079460018>", None, "+442079460018"),
            ("(+44) 20 7946 0018", None, "+442079460018"),
            ("(+44 (0)20 7946 0018)", None, "+442079460018"),
            ("442079460018.0", Some("GB"), "+442079460018"),
            ("+442079460018.0", None, "+442079460018"),
            ("+442079460018.00", None, "+442079460018"),
            ("00442079460018.0", Some("GB"), "+442079460018"),
            ("02079460018.0", Some("GB"), "+442079460018"),
            ("+45.12.34.56.00", None, "+4512345600"),
            ("+52 1 55 1234 5678", None, "+525512345678"),
            ("5215512345678", Some("MX"), "+525512345678"),
            // no range of its plan, and as long as one: for the provider to say
            ("+15550001234", None, "+15550001234"),
        ];
        for (given, from, canonical) in table {
            let from = from.map(|code| region(code).expect("a region"));
            assert_eq!(phone(given, from), Ok(canonical.to_owned()), "{given}");
        }
    }

    #[test]
    fn a_number_without_its_plus_resolves_to_the_intended_recipient() {
        let table = [
            ("491711234567", "DE", "+491711234567"),
            ("4915112345678", "DE", "+4915112345678"),
            ("49 171 1234567", "DE", "+491711234567"),
            ("(49) 171 1234567", "DE", "+491711234567"),
            ("0491 711234567", "DE", "+49491711234567"),
            ("436641234567", "AT", "+436641234567"),
            ("393921234567", "IT", "+393921234567"),
            ("62812439710", "ID", "+62812439710"),
            // of another country
            ("447911123456", "DE", "+447911123456"),
            ("447911123456", "IT", "+447911123456"),
            // of the region, without the zero that a spreadsheet took or with none
            ("15122345678", "DE", "+4915122345678"),
            ("3921234567", "IT", "+393921234567"),
            ("9123456789", "IN", "+919123456789"),
            ("4794445555", "US", "+14794445555"),
            ("5550001234", "US", "+15550001234"),
            // an area code since 2025, and somebody's in Denmark
            ("4572234567", "US", "+14572234567"),
            ("(457) 223-4567", "US", "+14572234567"),
            // lines of Moscow and Prague, and mobiles of Vietnam and Greenland
            ("8 (495) 123-45-67", "RU", "+74951234567"),
            ("299 252 649", "CZ", "+420299252649"),
        ];
        for (given, from, canonical) in table {
            assert_eq!(
                phone(given, region(from)),
                Ok(canonical.to_owned()),
                "{given}"
            );
        }
        // Leer, or London
        assert_eq!(phone("442079460018", region("DE")), Err(AMBIGUOUS));
        // Denmark, or a new range of Greece's
        assert_eq!(phone("4522345678", region("GR")), Err(AMBIGUOUS));
        assert_eq!(phone("491711234567", None), Err(NO_COUNTRY));
    }

    #[test]
    fn no_mobile_number_of_any_region_becomes_somebody_elses_without_its_plus_or_its_country() {
        let mut random = fastrand::Rng::with_seed(7);
        let (mut tried, mut refused) = (0, 0);
        for region in PHONE_NUMBER_UTIL.get_supported_regions() {
            let example = PHONE_NUMBER_UTIL
                .get_example_number_for_type_and_region(region, PhoneNumberType::Mobile);
            let Ok(example) = example else { continue };
            let digits = example.get_national_significant_number();
            for _ in 0..60 {
                let kept = random.usize(..4);
                let length = (digits.len() + 2 - random.usize(..4)).max(kept);
                let digit = |i: usize, random: u8| match digits.as_bytes().get(i) {
                    Some(digit) if i < kept => char::from(*digit),
                    _ => char::from(random),
                };
                let national: String = (0..length)
                    .map(|i| digit(i, random.u8(b'0'..=b'9')))
                    .collect();
                let person = format!("+{}{national}", example.country_code);
                let Ok(number) = parsed(&person, None) else {
                    continue;
                };
                if !number.is_valid_for_region(region)
                    || !is_mobile(&number)
                    || e164(&number).as_ref() != Ok(&person)
                {
                    continue;
                }
                for spelling in [&national, &person[1..]] {
                    tried += 1;
                    match phone(spelling, Some(region)) {
                        Ok(read) => assert_eq!(read, person, "{spelling} in {region:?}"),
                        Err(_) => refused += 1,
                    }
                }
            }
        }
        assert!(
            tried > 4000 && refused * 100 < tried,
            "{refused} of {tried}"
        );
    }

    #[test]
    fn what_is_not_one_complete_number_is_refused() {
        let gb = region("GB");
        for invalid in [
            "",
            "+",
            "112",
            "999",
            "+112",
            "+00 000",
            "+0442079460018",
            "+4420794600181234",
            "+1 (415) 555-2671 x5",
            "+1415555267x5",
            "+14155552671;ext=5",
            "+14155552671,5",
            "+1 800 FLOWERS",
            "tel:+442079460018;ext=5",
            "call +442079460018",
            "+442079460018 or +442079460019",
            "+442079460018/+442079460019",
            "+44 20 79460018.00",
            "+49 30 901820.0",
            "+999 1234567890",
            "7946 0018",
            "079113000",
            &"1".repeat(1000),
        ] {
            assert!(phone(invalid, gb).is_err(), "{invalid}");
        }
        assert_eq!(phone("020 7946 0018", None), Err(NO_COUNTRY));
        assert_eq!(phone("0044 20 7946 0018", None), Err(NO_COUNTRY));
        assert_eq!(phone("4.42079E+11", gb), Err(SHORTENED));
        assert_eq!(phone("4,42079E+11", gb), Err(SHORTENED));
        assert_eq!(phone("+4.42079E+11", None), Err(SHORTENED));
        // dialled in one town
        assert_eq!(phone("555-2671", region("US")), Err(NO_NUMBER));
    }

    #[test]
    fn whatever_is_written_with_digits_and_separators_has_one_form_or_none() {
        let mut random = fastrand::Rng::with_seed(7);
        let regions = ["GB", "US", "DE", "IT", "RU", "AR", "MX", "BR"].map(region);
        let signs = [
            "+", "00", "0", "1", "8", " ", "-", "(", ")", "/", ".", "\u{664}",
        ];
        let mut taken = 0;
        for _ in 0..20_000 {
            let from = regions[random.usize(..regions.len())].filter(|_| random.bool());
            let mut number = String::new();
            for _ in 0..random.usize(..16) {
                match random.u8(..3) {
                    0 => number += signs[random.usize(..signs.len())],
                    _ => number += &random.u32(..100).to_string(),
                }
            }
            if let Ok(canonical) = phone(&number, from) {
                taken += 1;
                assert_eq!(phone(&canonical, None).as_ref(), Ok(&canonical), "{number}");
                assert_eq!(phone(&canonical, from).as_ref(), Ok(&canonical), "{number}");
            }
        }
        assert!(taken > 1000, "{taken} only");
    }

    #[test]
    fn a_region_is_two_letters_with_a_numbering_plan() {
        assert!(region("GB").is_some() && region("de").is_some());
        for same in ["UK", "uk", " gb "] {
            assert_eq!(region(same), region("GB"), "{same}");
        }
        for invalid in ["", "XX", "GBR", "001", "ZZ"] {
            assert_eq!(region(invalid), None, "{invalid}");
        }
    }
}
