//! Renders a table as an xlsx workbook in which every cell is text.
//!
//! A spreadsheet guesses the types of CSV cells: it rounds long ids, drops the plus of a phone number, turns keys into
//! dates, and evaluates anything that starts with "=". Text cells leave nothing to guess.

use rust_xlsxwriter::{Format, Workbook, XlsxError};

/// Excel's limit for a cell, in UTF-16 code units. Longer texts are truncated.
const MAX_CELL: usize = 32_767;

/// The range of column widths, in characters.
const WIDTHS: (usize, usize) = (8, 60);

/// Renders a workbook with one sheet. The caller bounds the rows. The workbook is built in memory, since streaming needs
/// a temporary file, and containers may have no writable directory.
pub(crate) fn render(
    name: &str,
    header: &[&str],
    rows: &[Vec<String>],
) -> Result<Vec<u8>, XlsxError> {
    // The text format keeps a cell text when it is edited.
    let text = Format::new().set_num_format_index(49);
    let bold = text.clone().set_bold();
    let mut workbook = Workbook::new();
    let sheet = workbook.add_worksheet();
    sheet.set_name(name)?.set_freeze_panes(1, 0)?;
    for (column, title) in (0..).zip(header) {
        let cells = || {
            rows.iter()
                .map(|row| row.get(usize::from(column)).map_or("", String::as_str))
        };
        let widest = cells()
            .chain([*title])
            .map(|cell| cell.chars().count())
            .max();
        let width = widest.unwrap_or(0).clamp(WIDTHS.0, WIDTHS.1) + 2;
        sheet.set_column_width(column, width as f64)?;
        sheet.set_column_format(column, &text)?;
        sheet.write_string_with_format(0, column, *title, &bold)?;
        for (row, cell) in (1..).zip(cells()) {
            sheet.write_string_with_format(row, column, sanitize(cell), &text)?;
        }
    }
    workbook.save_to_buffer()
}

/// Truncates a cell, and replaces control characters and those that XML cannot represent.
fn sanitize(cell: &str) -> String {
    let mut length = 0;
    let chars = cell.chars().take_while(|c| {
        length += c.len_utf16();
        length <= MAX_CELL
    });
    let replace = |c| match c {
        '\t' | '\n' => c,
        '\u{fffe}' | '\u{ffff}' => char::REPLACEMENT_CHARACTER,
        _ if c.is_control() => char::REPLACEMENT_CHARACTER,
        _ => c,
    };
    chars.map(replace).collect()
}

#[cfg(test)]
mod tests {
    use calamine::{Data, Reader as _, Xlsx};

    use super::*;

    #[test]
    fn every_cell_is_written_as_text() {
        let (long, truncated) = ("🚀".repeat(MAX_CELL), "🚀".repeat(MAX_CELL / 2));
        let cells = [
            ("=1+2", "=1+2"),
            ("12345678901234567890", "12345678901234567890"),
            (
                "<b>&\u{1b} _x0041_ _x_ +4477",
                "<b>&\u{fffd} _x0041_ _x_ +4477",
            ),
            (&long, &truncated),
        ];
        let rows = cells.map(|(written, _)| vec![written.to_owned()]);
        let bytes = render("test", &["KEY"], &rows).expect("a workbook");
        let mut workbook = Xlsx::new(std::io::Cursor::new(bytes)).expect("readable");
        let sheet = workbook.worksheet_range("test").expect("a sheet");
        let read: Vec<Data> = sheet.rows().skip(1).map(|row| row[0].clone()).collect();
        assert_eq!(read, cells.map(|(_, text)| Data::String(text.to_owned())));
    }
}
