//! The spellings of phone numbers.

use super::*;

#[test]
fn every_spelling_of_a_number_has_the_same_canonical_form() {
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
    for (input, from, canonical) in table {
        let from = from.map(|code| region(code).expect("a region"));
        assert_eq!(phone(input, from), Ok(canonical.to_owned()), "{input}");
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
    for (input, from, canonical) in table {
        assert_eq!(
            phone(input, region(from)),
            Ok(canonical.to_owned()),
            "{input}"
        );
    }
    // Leer, or London
    assert_eq!(phone("442079460018", region("DE")), Err(AMBIGUOUS));
    // Denmark, or a new range of Greece's
    assert_eq!(phone("4522345678", region("GR")), Err(AMBIGUOUS));
    assert_eq!(phone("491711234567", None), Err(NO_COUNTRY));
}

#[test]
fn a_mobile_number_without_plus_or_country_code_never_resolves_to_another_recipient() {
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
            let intended = format!("+{}{national}", example.country_code);
            let Ok(number) = parsed(&intended, None) else {
                continue;
            };
            if !number.is_valid_for_region(region)
                || !is_mobile(&number)
                || e164(&number).as_ref() != Ok(&intended)
            {
                continue;
            }
            for spelling in [&national, &intended[1..]] {
                tried += 1;
                match phone(spelling, Some(region)) {
                    Ok(read) => assert_eq!(read, intended, "{spelling} in {region:?}"),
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
fn anything_but_one_complete_number_is_refused() {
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
fn any_mix_of_digits_and_separators_is_normalized_or_refused() {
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

#[test]
fn an_international_channel_reads_a_number_without_its_plus_as_that_number_or_not_at_all() {
    use crate::message::notification::Kind::Sms;
    use crate::recipient::{DefaultRegion, read_new};

    let read = |text: &str, region| read_new(Sms, text, DefaultRegion::parse(region), false);
    for (digits, misreading) in [
        ("4534412345", "US"),
        ("6581234567", "US"),
        ("33612345678", "IT"),
    ] {
        assert_eq!(read(digits, "international"), Ok(format!("+{digits}")));
        assert_ne!(read(digits, misreading), Ok(format!("+{digits}")));
    }
    for national in ["020 7946 0018", "(453) 441-2345", "00442079460018"] {
        assert_eq!(read(national, "international"), Err(NOT_INTERNATIONAL));
    }
    let refusal = read("4534412345", "").expect_err("no region");
    assert!(refusal.contains("\"international\"") && refusal.contains("\"GB\""));
    let mut random = fastrand::Rng::with_seed(7);
    for _ in 0..2000 {
        let digits: String = (0..random.usize(8..14)).map(|_| random.digit(10)).collect();
        let with_plus = format!("+{digits}");
        for text in [&digits, &with_plus] {
            assert_eq!(
                read(text, "international").ok(),
                phone(&with_plus, None).ok(),
                "{text}"
            );
        }
    }
}
