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
/// The error for a national number without a region. Callers that have a way to name one replace it.
pub const NO_COUNTRY: &str = "is a phone number without a plus and country code, and there is no default region: write it as +442079460018, or name its country (default_region of the channel; some commands have --region)";
const NOT_INTERNATIONAL: &str = "does not begin with a country code, as default_region = \"international\" requires: write it as 442079460018 or +442079460018";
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
    let resolved = disambiguate(number, default_region)?;
    // A first zero that the plan has no use for: the end of the number is missing.
    if resolved.italian_leading_zero == Some(true) && !resolved.is_valid() {
        return Err(NO_NUMBER);
    }
    let canonical = e164(&resolved)?;
    // With a redundant prefix, canonicalizing again could yield another recipient.
    if canonical == number || e164(&parsed(&canonical, None)?).as_ref() == Ok(&canonical) {
        Ok(canonical)
    } else {
        Err(NO_NUMBER)
    }
}

/// Like [`phone`], for a number that begins with its country code, with or without a plus.
pub(super) fn international_phone(number: &str) -> Result<String, &'static str> {
    let bare = bare(number)?;
    if has_plus(&bare) {
        return phone(number, None);
    }
    // A trunk prefix, or an area code in brackets.
    if !bare.starts_with(|c| matches!(c, '1'..='9')) {
        return Err(NOT_INTERNATIONAL);
    }
    phone(&format!("+{bare}"), None)
}

/// The number in Twilio's `rcs:+44…`. It upgrades SMS to RCS by itself, and replies then arrive that way.
#[must_use]
pub fn without_rcs_prefix(address: &str) -> &str {
    address.strip_prefix("rcs:").unwrap_or(address)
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
    let consists_of = |text: &str, signs: &str| {
        text.starts_with(|c: char| c.is_ascii_digit() || signs.starts_with(c))
            && text
                .chars()
                .all(|c| c.is_ascii_digit() || signs.contains(c))
    };
    let text = text.strip_prefix('+').unwrap_or(text);
    text.split_once(['E', 'e'])
        .is_some_and(|(digits, suffix)| consists_of(digits, ".,") && consists_of(suffix, "+"))
}

/// 442079460018.0, as programs write a column of numbers in which one is missing, perhaps behind a plus or a zero that
/// they add themselves. Where there are more dots, each stands between two groups of digits.
fn without_decimals(text: &str) -> Result<&str, &'static str> {
    let Some((whole, suffix)) = text.split_once('.') else {
        return Ok(text);
    };
    let digits = whole.strip_prefix('+').unwrap_or(whole);
    match suffix {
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

/// Whether an international number is complete and in an assigned range.
#[must_use]
pub fn is_valid_number(number: &str) -> bool {
    parsed(number, None).is_ok_and(|number| number.is_valid())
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
#[path = "phone_tests.rs"]
mod tests;
