//! Converts an xlsx workbook to delimited text with one line per row, so that it is read like any other table.

use std::io::{self, Cursor, Read};
use std::iter::repeat_n;

use anyhow::{Result, ensure};
use calamine::{Data, Reader as _, SheetType, SheetVisible, Xlsx};
use zip::ZipArchive;

use nuncio_output::format;

/// The signature of a zip archive.
pub(super) const MAGIC: &[u8] = b"PK\x03\x04";

/// The limit for the file, its unpacked parts and the text, in bytes. 100,000 rows of 30 columns unpack to about half.
const MAX_SIZE: usize = 256 << 20;

/// The first delimiter that [`super::rows`] tries.
const DELIMITER: char = '\x1f';

/// Spreadsheets keep 15 digits of a number.
const MAX_EXACT: f64 = 1e15;

/// The only visible sheet that has data.
pub(super) fn to_text(file: impl Read) -> io::Result<String> {
    convert(file, MAX_SIZE).map_err(|error| {
        let cause = format::text(&error.to_string(), "");
        io::Error::other(format!(
            "cannot be read as an xlsx workbook ({cause}): save the sheet as CSV, or unpack it if it is a zip archive"
        ))
    })
}

fn convert(file: impl Read, max_size: usize) -> Result<String> {
    let mut bytes = Vec::new();
    file.take(max_size as u64).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() < max_size && unpacks_within(&bytes, max_size as u64)?,
        "it unpacks to more than {} MB",
        max_size >> 20
    );
    let mut workbook = Xlsx::new(Cursor::new(bytes))?;
    let mut found = String::new();
    for sheet in workbook.sheets_metadata().to_owned() {
        if sheet.visible != SheetVisible::Visible || sheet.typ != SheetType::WorkSheet {
            continue;
        }
        let text = sheet_text(&mut workbook, &sheet.name, max_size)?;
        ensure!(
            found.is_empty() || text.is_empty(),
            "several sheets have data"
        );
        if found.is_empty() {
            found = text;
        }
    }
    Ok(found)
}

/// Unpacks every part, since the sizes that an archive declares may be wrong.
fn unpacks_within(bytes: &[u8], mut budget: u64) -> Result<bool> {
    let mut archive = ZipArchive::new(Cursor::new(bytes))?;
    for index in 0..archive.len() {
        budget -= io::copy(&mut archive.by_index(index)?.take(budget), &mut io::sink())?;
    }
    Ok(budget > 0)
}

/// Streams the cells: a range would allocate the whole rectangle between two distant ones.
fn sheet_text(workbook: &mut Xlsx<Cursor<Vec<u8>>>, name: &str, max_size: usize) -> Result<String> {
    let mut cells = workbook.worksheet_cells_reader(name)?;
    let (mut text, mut previous) = (String::new(), None);
    while let Some(cell) = cells.next_cell()? {
        let value = format_cell(&cell.get_value().clone().into());
        if value.is_empty() {
            continue;
        }
        let (row, column) = cell.get_position();
        ensure!(previous < Some((row, column)), "its cells are out of order");
        let (last_row, last_column) = previous.replace((row, column)).unwrap_or_default();
        let down = (row - last_row) as usize;
        let right = (column - if down == 0 { last_column } else { 0 }) as usize;
        ensure!(
            text.len() + down + right + value.len() < max_size,
            "it has more than {} MB of text",
            max_size >> 20
        );
        text.extend(repeat_n('\n', down).chain(repeat_n(DELIMITER, right)));
        text.extend([
            "\"",
            &value.replace('"', "\"\"").replace(['\n', '\r'], " "),
            "\"",
        ]);
    }
    Ok(text)
}

fn format_cell(value: &Data) -> String {
    if let Data::DateTime(time) = value {
        let (year, month, day, hour, minute, second, milli) = time.to_ymd_hms_milli();
        let date = format!("{year}-{month:02}-{day:02}");
        let clock = format!("{hour:02}:{minute:02}:{second:02}.{milli:03}");
        return match time.as_f64() {
            ..1.0 => clock,
            days if days.fract() == 0.0 => date,
            _ => format!("{date} {clock}"),
        };
    }
    if let Data::Float(number @ MAX_EXACT..) = value {
        // In this form, readers recognize an id that lost digits.
        return format!("{number:E}").replace('E', "E+");
    }
    value.to_string()
}

#[cfg(test)]
mod tests {
    use calamine::{ExcelDateTime, ExcelDateTimeType};

    use super::super::lines::Lines;
    use super::super::rows::RowReader;
    use super::*;

    fn workbook(rows: &[Vec<String>]) -> Vec<u8> {
        nuncio_output::workbook::render("export", &["a", "b", "c"], rows).expect("a workbook")
    }

    #[test]
    fn random_cells_keep_their_text_column_and_row_number() {
        let mut random = fastrand::Rng::with_seed(26);
        let mut cell = || {
            (0..random.usize(..6))
                .filter_map(|_| random.choice(['a', 'ö', '"', ',', ';', '<', '&', '7']))
                .collect()
        };
        let written: Vec<Vec<String>> = (0..200)
            .map(|_| vec![cell(), cell(), "end".into()])
            .collect();
        let lines =
            Lines::new(Box::new(Cursor::new(workbook(&written))), None).expect("a workbook");
        let mut rows = RowReader::new(lines, &|cell| cell == "end", |_| false).expect("a table");
        let read = std::iter::from_fn(|| rows.next().expect("a row")).skip(1);
        assert!(read.map(|row| (row.line, row.cells)).eq((2..).zip(written)));
    }

    #[test]
    fn a_workbook_that_unpacks_to_more_than_the_limit_is_refused() {
        let bytes = workbook(&vec![vec!["x".repeat(1000); 3]; 100]);
        let error = convert(&*bytes, bytes.len() * 2).expect_err("too large");
        assert!(error.to_string().contains("unpacks"), "{error}");
    }

    #[test]
    fn typed_cells_are_formatted_for_the_readers() {
        let time =
            |days| Data::DateTime(ExcelDateTime::new(days, ExcelDateTimeType::DateTime, false));
        for (value, text) in [
            (time(46380.25), "2026-12-24 06:00:00.000"),
            (time(46380.0), "2026-12-24"),
            (time(0.25), "06:00:00.000"),
            (Data::Float(447_700_900_123.0), "447700900123"),
            (Data::Float(8.16e17), "8.16E+17"),
        ] {
            assert_eq!(format_cell(&value), text);
        }
    }
}
