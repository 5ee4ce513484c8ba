//! Parses the prices, segment counts and error codes of an export, also as a spreadsheet writes them. Pure.

use nuncio_domain::evidence::log_record::Cost;

/// A price such as `-0.04`, `0,04 €` or `(USD 0.04)`. One message never costs thousands, so a comma is a decimal point.
pub(super) fn price(cell: &str, currency: &str) -> Option<Cost> {
    let is_sign = |c: char| c.is_whitespace() || "+-−()".contains(c);
    let (start, end) = (
        cell.find(|c: char| c.is_ascii_digit() || ".,".contains(c))?,
        cell.rfind(|c: char| c.is_ascii_digit())? + 1,
    );
    let unit = [&cell[..start], &cell[end..]].concat().replace(is_sign, "");
    let (unit, currency) = (currency_code(&unit), currency_code(currency));
    let currency = match (unit, currency) {
        (Cost::UNKNOWN_CURRENCY, code) | (code, Cost::UNKNOWN_CURRENCY) => code,
        _ => unit.eq_ignore_ascii_case(currency).then_some(currency)?,
    };
    Cost::parse(&cell.get(start..end)?.replace(',', "."), currency)
}

fn currency_code(unit: &str) -> &str {
    match unit {
        "€" => "EUR",
        "£" => "GBP",
        // Many currencies are dollars.
        "" | "$" => Cost::UNKNOWN_CURRENCY,
        code => code,
    }
}

/// A count such as `2` or `2.00`. Three zeros may be thousands.
pub(super) fn segments(cell: &str) -> Option<u32> {
    let (whole, fraction) = cell.split_once(['.', ',']).unwrap_or((cell, "0"));
    let count = whole.parse::<u16>().ok().map(u32::from);
    count.filter(|_| matches!(fraction, "0" | "00"))
}

/// An error code without the formatting of a number, as in `21610.0` or `21,610`. Any other cell is unchanged.
pub(super) fn error_code(cell: &str) -> String {
    if ["null", "none", "nan"].contains(&&*cell.to_lowercase()) {
        return String::new();
    }
    let decimal = cell
        .rsplit_once(['.', ','])
        .filter(|it| matches!(it.1, "0" | "00"));
    let whole = decimal.map_or(cell, |it| it.0);
    let digits = match whole.split_once(|c: char| c.is_whitespace() || ".,'’".contains(c)) {
        Some((thousands, rest)) if rest.len() == 3 => [thousands, rest].concat(),
        Some(_) | None => whole.to_owned(),
    };
    if digits.parse::<u32>().is_ok() {
        digits
    } else {
        cell.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_price_is_read_in_any_notation_or_not_at_all() {
        for (cell, currency, expected) in [
            ("-0.04000", "usd", Some("USD")),
            ("0,04 €", "", Some("EUR")),
            ("−£0.04", "GBP", Some("GBP")),
            ("(USD 0.04)", "", Some("USD")),
            ("$.04", "CAD", Some("CAD")),
            ("4e-2", "", Some("XXX")),
            ("0.04 EUR", "USD", None),
            ("4 cents", "", None),
            ("1,000.04", "USD", None),
            ("n/a", "USD", None),
        ] {
            let expected = expected.and_then(|code| Cost::parse("0.04", code));
            assert_eq!(price(cell, currency), expected, "{cell}");
        }
        let counts = ["2", "2,0", "2.00", "2.5", "2,000", "two"].map(segments);
        assert_eq!(counts, [Some(2), Some(2), Some(2), None, None, None]);
    }

    #[test]
    fn an_error_code_survives_any_number_format() {
        let mut random = fastrand::Rng::with_seed(6);
        for _ in 0..500 {
            let code = random.u32(10_000..100_000).to_string();
            let separator = ["", ",", ".", " ", "\u{202f}", "'"][random.usize(..6)];
            let fraction = ["", ".0", ",00"][random.usize(..3)];
            let cell = [&code[..2], separator, &code[2..], fraction].concat();
            assert_eq!(error_code(&cell), code, "{cell}");
        }
        for cell in ["", "5.1.0", "5.7.606", "21,61", "2.16E+04", "####"] {
            assert_eq!(error_code(cell), cell);
        }
    }

    #[test]
    fn no_cell_causes_a_panic_or_a_negative_price() {
        let mut random = fastrand::Rng::with_seed(5);
        for _ in 0..5000 {
            let characters = (0..random.usize(..8)).filter_map(|_| random.choice(ALPHABET));
            let cell: String = characters.collect();
            assert!(price(&cell, "").is_none_or(|it| it.micros >= 0), "{cell}");
            assert!(segments(&cell).is_none() || !cell.contains('-'), "{cell}");
        }
    }

    const ALPHABET: [char; 10] = ['0', '7', '.', ',', '-', '−', '€', 'e', ' ', '('];
}
