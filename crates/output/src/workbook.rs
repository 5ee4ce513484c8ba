//! Renders a table as an xlsx workbook in which every cell is text.
//!
//! A spreadsheet guesses the types of CSV cells: it rounds long ids, drops the plus of a phone number, turns keys into
//! dates, and evaluates anything that starts with "=". Text cells leave nothing to guess.
//!
//! `rust_xlsxwriter` keeps every cell in memory or in a temporary file, and containers may have no writable directory.
//! So it renders only the empty sheets with their headers, and the rows are streamed into those.

use std::io::{self, Cursor, Write};
use std::sync::Arc;

use rust_xlsxwriter::utility::row_col_to_cell;
use rust_xlsxwriter::{Format, Workbook, XlsxError};
use zip::write::{SimpleFileOptions, StreamWriter};
use zip::{ZipArchive, ZipWriter};

use nuncio_runtime::lock::Mutex;

/// Excel's limit for a cell, in UTF-16 code units. Longer texts are truncated.
const MAX_CELL: usize = 32_767;

/// Excel's limit for a sheet, including the header. Further rows go to another sheet.
const MAX_ROWS: u32 = 1_048_576;

/// The range of column widths, in characters.
const WIDTHS: (usize, usize) = (8, 60);

/// Renders a workbook in memory. The caller bounds the rows.
pub fn render(name: &str, header: &[&str], rows: &[Vec<String>]) -> io::Result<Vec<u8>> {
    let mut writer = WorkbookWriter::new(name, header);
    let start = writer.write(rows)?;
    Ok([start, writer.finish()?].concat())
}

/// Renders a workbook of any size in parts.
pub struct WorkbookWriter {
    zip: ZipWriter<StreamWriter<SharedBuffer>>,
    output: SharedBuffer,
    name: String,
    /// Each column's title and width.
    columns: Vec<(String, usize)>,
    sheets: usize,
    /// The rows of the current sheet, and the XML that follows them.
    rows: u32,
    sheet_end: String,
}

impl WorkbookWriter {
    pub fn new(name: &str, header: &[&str]) -> Self {
        let output = SharedBuffer::default();
        Self {
            zip: ZipWriter::new_stream(output.clone()),
            output,
            name: name.to_owned(),
            columns: (header.iter().map(|it| ((*it).to_owned(), it.len()))).collect(),
            sheets: 0,
            rows: 0,
            sheet_end: String::new(),
        }
    }

    /// Adds rows, and returns the next part of the file. The first call, which is required, sets the column widths.
    pub fn write(&mut self, rows: &[Vec<String>]) -> io::Result<Vec<u8>> {
        if self.sheets == 0 {
            for row in rows {
                for ((_, width), cell) in self.columns.iter_mut().zip(row) {
                    *width = cell.chars().count().max(*width);
                }
            }
            self.start_sheet()?;
        }
        for row in rows {
            if self.rows == MAX_ROWS {
                self.start_sheet()?;
            }
            self.zip.write_all(row_xml(self.rows, row).as_bytes())?;
            self.rows += 1;
        }
        Ok(self.output.take())
    }

    /// The last part of the file, without which it cannot be opened.
    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        self.zip.write_all(self.sheet_end.as_bytes())?;
        let template = self.template().map_err(io::Error::other)?;
        let mut template = ZipArchive::new(Cursor::new(template))?;
        for index in 0..template.len() {
            let mut part = template.by_index(index)?;
            let name = part.name()?.into_owned();
            if !name.starts_with("xl/worksheets/") {
                self.zip.start_file(name, SimpleFileOptions::default())?;
                io::copy(&mut part, &mut self.zip)?;
            }
        }
        self.zip.finish()?;
        Ok(self.output.take())
    }

    fn start_sheet(&mut self) -> io::Result<()> {
        if self.sheets > 0 {
            self.zip.write_all(self.sheet_end.as_bytes())?;
        }
        (self.sheets, self.rows) = (self.sheets + 1, 1);
        let path = format!("xl/worksheets/sheet{}.xml", self.sheets);
        let template = self.template().map_err(io::Error::other)?;
        let mut template = ZipArchive::new(Cursor::new(template))?;
        let xml = io::read_to_string(template.by_name(&path)?)?;
        // Some readers would stop at the template's `dimension`, which is optional.
        let parts = xml.split_once("<dimension ").and_then(|(start, rest)| {
            let (header, end) = rest.split_once("/>")?.1.split_once("</sheetData>")?;
            Some((format!("{start}{header}"), format!("</sheetData>{end}")))
        });
        let (start, end) = parts.ok_or_else(|| io::Error::other("a sheet has no header"))?;
        self.sheet_end = end;
        self.zip.start_file(path, SimpleFileOptions::default())?;
        self.zip.write_all(start.as_bytes())
    }

    /// The workbook without its rows.
    fn template(&self) -> Result<Vec<u8>, XlsxError> {
        // The text format keeps a cell text when it is edited. As the first format in use, it is style 1.
        let text = Format::new().set_num_format_index(49);
        let bold = text.clone().set_bold();
        let mut workbook = Workbook::new();
        for number in 1..=self.sheets {
            let name = match number {
                1 => self.name.clone(),
                _ => format!("{} {number}", self.name),
            };
            let sheet = workbook.add_worksheet();
            sheet.set_name(name)?.set_freeze_panes(1, 0)?;
            for (column, (title, width)) in (0..).zip(&self.columns) {
                let width = (*width).clamp(WIDTHS.0, WIDTHS.1) + 2;
                sheet.set_column_width(column, width as f64)?;
                sheet.set_column_format(column, &text)?;
                sheet.write_string_with_format(0, column, title, &bold)?;
            }
        }
        workbook.save_to_buffer()
    }
}

/// Collects a [`ZipWriter`]'s output, which cannot be reached through it.
#[derive(Clone, Default)]
struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

impl SharedBuffer {
    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut *self.0.lock())
    }
}

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn row_xml(index: u32, cells: &[String]) -> String {
    let mut xml = format!("<row r=\"{}\">", index + 1);
    for (column, cell) in (0..).zip(cells).filter(|(_, cell)| !cell.is_empty()) {
        let (at, text) = (row_col_to_cell(index, column), escape(&sanitize(cell)));
        xml += &format!(
            r#"<c r="{at}" s="1" t="inlineStr"><is><t xml:space="preserve">{text}</t></is></c>"#
        );
    }
    xml + "</row>"
}

/// Escapes XML, and text such as `_x0041_`, which Excel would read as the character with that code.
fn escape(text: &str) -> String {
    let is_code = |at: usize| match text.as_bytes().get(at..at + 7) {
        Some([_, b'x', digits @ .., b'_']) => digits.iter().all(u8::is_ascii_hexdigit),
        _ => false,
    };
    let mut xml = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '&' => xml += "&amp;",
            '<' => xml += "&lt;",
            '>' => xml += "&gt;",
            '_' if is_code(at) => xml += "_x005F_",
            _ => xml.push(c),
        }
    }
    xml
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

    #[test]
    fn rows_beyond_excels_limit_continue_on_another_sheet() {
        let mut writer = WorkbookWriter::new("test", &["KEY"]);
        let mut bytes = writer.write(&[]).expect("a part");
        writer.rows = MAX_ROWS - 1;
        let rows = ["last", "next"].map(|cell| vec![cell.to_owned()]);
        bytes.extend(writer.write(&rows).expect("a part"));
        bytes.extend(writer.finish().expect("a part"));
        let mut workbook = Xlsx::new(Cursor::new(bytes)).expect("readable");
        assert_eq!(workbook.sheet_names(), ["test", "test 2"]);
        for (name, row, text) in [("test", 1_048_575, "last"), ("test 2", 1, "next")] {
            let sheet = workbook.worksheet_range(name).expect("a sheet");
            assert_eq!(sheet.end(), Some((row, 0)));
            let cells = [0, row].map(|row| sheet.get_value((row, 0)).cloned());
            assert_eq!(cells, ["KEY", text].map(|it| Some(Data::String(it.into()))));
        }
    }
}
