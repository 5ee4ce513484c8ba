//! Writes CSV (RFC 4180) that is safe to open in a spreadsheet. A leading apostrophe marks a cell as text, and
//! `nuncio_import` removes it again.

use super::terminal::sanitize_lines;

/// A spreadsheet shows longer integers in scientific notation, and saves them that way.
const MAX_PLAIN_DIGITS: usize = 11;

/// The length of the longest date that a spreadsheet recognizes, "2026-02-11 04:12:03.123".
const MAX_DATE_CHARS: usize = 23;

/// Spreadsheets in some locales, such as Japanese, also evaluate the full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

pub fn line(cells: &[impl AsRef<str>]) -> String {
    let cells: Vec<String> = cells.iter().map(|text| cell(text.as_ref())).collect();
    cells.join(",") + "\r\n"
}

/// Quotes a cell, and keeps a spreadsheet from evaluating it as a formula.
pub fn cell(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(FORMULA_STARTS);
    let escape = if is_formula { "'" } else { "" };
    format!("\"{escape}{}\"", sanitize_lines(text).replace('"', "\"\""))
}

/// Marks an identifier as text if a spreadsheet would change it into a number or a date, as with `007`, `1e5` or `3/4`.
pub fn keep_text(text: String) -> String {
    let is_plain = text.len() <= MAX_PLAIN_DIGITS
        && (text.parse::<u64>()).is_ok_and(|number| number.to_string() == text);
    let is_date = text.len() <= MAX_DATE_CHARS
        && (text.chars()).all(|c| c.is_ascii_digit() || "-/.:,% ".contains(c));
    let is_numeric = text.contains(|c: char| c.is_ascii_digit())
        && (is_date || text.trim().parse::<f64>().is_ok());
    match text.starts_with('\'') || (is_numeric && !is_plain) {
        true => format!("'{text}"),
        false => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_is_never_a_formula_and_never_ends_early() {
        let cells = ["=1+2", "a\",\"b", " @x", "\r\u{1b}"];
        let expected = "\"'=1+2\",\"a\"\",\"\"b\",\"' @x\",\"\u{fffd}\u{fffd}\"\r\n";
        assert_eq!(line(&cells), expected);
    }

    #[test]
    fn only_cells_that_a_spreadsheet_would_change_get_one_apostrophe() {
        let written = |text: &str| cell(&keep_text(text.to_owned()));
        for text in [
            "007",
            "1e5",
            "3/4",
            "1.10",
            "123456789012",
            "+4915112345678",
            "-1",
            "'a",
            "＝1+2",
            "＋a",
            "－a",
            "\u{3000}＠a",
        ] {
            assert_eq!(written(text), format!("\"'{text}\""));
        }
        for text in [
            "",
            "0",
            "30007",
            "order/007",
            "inf",
            "2026-02-11T04:12:03.000Z",
        ] {
            assert_eq!(written(text), format!("\"{text}\""));
        }
    }
}
